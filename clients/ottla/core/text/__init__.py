"""Parses and formats the text that users write and read."""
