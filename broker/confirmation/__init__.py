"""Finds out whether this broker is current, or may have been replaced (README.md)."""
