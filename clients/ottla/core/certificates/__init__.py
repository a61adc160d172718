"""Certificates for the nodes and the clients of a cluster: what `ottla certs` does.

Only `names` can be imported without the library cryptography.
"""
