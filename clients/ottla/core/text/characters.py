"""Characters that a user cannot see, or that a terminal cannot show."""

from __future__ import annotations

import io
import re
import sys
import unicodedata
from typing import Final

_INVISIBLE_CHARACTER_PATTERN: Final = re.compile(
    r"[\u00a0\u00ad\u2000-\u200b\u200e\u200f\u2028-\u202f\u205f\u2060\u3000\ufeff]"
)
"""Invisible characters, except the joiners U+200C and U+200D, which Persian and emoji need."""


def invisible_warning(subject: str, text: str) -> str | None:
    """Return a warning if `text` has an invisible character, or None. It does not quote `text`."""
    if (match := _INVISIBLE_CHARACTER_PATTERN.search(text)) is None:
        return None
    return (
        f"{subject} contains the invisible character U+{ord(match[0]):04X} "
        f"({unicodedata.name(match[0]).lower()}); if that is a mistake, type the text again"
    )


def escape_unencodable_output() -> None:
    """Escape characters that the locale lacks on standard output, so that printing them raises no
    error.

    Standard error does this by itself.
    """
    if isinstance(sys.stdout, io.TextIOWrapper):
        sys.stdout.reconfigure(errors="backslashreplace")
