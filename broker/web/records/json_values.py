"""The old place of two names."""

from ottla.tools.search.json_text import PARSED_BYTES_MAX, parse

__all__ = ["PARSED_BYTES_MAX", "parse"]
