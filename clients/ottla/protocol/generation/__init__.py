"""Generates the codecs of `ottla.protocol.messages` from schema tables.

It is unused at run time.
"""
