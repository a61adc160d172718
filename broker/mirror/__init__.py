"""Follows another cluster, and keeps its offsets (README.md)."""
