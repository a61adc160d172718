"""Re-exports `parse` and `PARSED_BYTES_MAX` under their former module name."""

from ottla.tools.search.json_text import PARSED_BYTES_MAX, parse

__all__ = ["PARSED_BYTES_MAX", "parse"]
