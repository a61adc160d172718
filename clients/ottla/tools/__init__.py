"""Operations on a cluster that the `ottla` commands, the web console and `ottla.testing` share.

This package is not public.
"""
