"""Mirrors the topics of another cluster, with unchanged offsets (README.md)."""
