"""Runs a listener as a member of a consumer group. ../README.md describes the design."""
