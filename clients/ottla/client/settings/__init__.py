"""Reads the address of a cluster and the credentials from files, variables and options."""
