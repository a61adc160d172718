"""Suggests names for a misspelt setting, and warns if a suggestion has another unit. Pure.

The warning matters: a user who changes retention.hours=24 to retention.ms=24 and keeps the number
would delete every record.
"""

from __future__ import annotations

import difflib
import re
from collections.abc import Iterable
from typing import Final

from ottla.core.text.units import parse_duration_ms, parse_size

_UNITS: Final = {"ms": "milliseconds", "seconds": "seconds", "minutes": "minutes", "bytes": "bytes"}


def did_you_mean(
    typed: str, known: Iterable[str], *, count: int = 1, cutoff: float = 0.6, quote: str = ""
) -> str | None:
    """Return a question with up to `count` similar names, or None if there are none.

    The names may also be those of environment variables. A time is never suggested for a size, nor
    a size for a time.
    """
    ending = _last_word(typed)
    quantity = _unit_kind(ending)
    fitting = [
        name for name in known if not quantity or _unit_kind(_last_word(name)) in (quantity, None)
    ]
    names = difflib.get_close_matches(typed, fitting, count, cutoff)
    if not names:
        return None
    question = f"did you mean {' or '.join(quote + name + quote for name in names)}?"
    units = [
        f"{name} is in {_UNITS[unit]}"
        for name in names
        if (unit := _last_word(name)) in _UNITS and unit != ending
    ]
    if not units:
        return question
    usual = "GB" if _last_word(names[0]) == "bytes" else "h"
    example = f"24{unit_of(typed) or usual}"
    return f"{question} {' and '.join(units)}, so write the value with its unit, as in {example}"


def unit_of(name: str) -> str | None:
    """Return the unit of time or size with which `name` ends, or None."""
    return _last_word(name) if _unit_kind(_last_word(name)) else None


def _last_word(name: str) -> str:
    return re.split(r"[._-]", name.lower())[-1]


def _unit_kind(ending: str) -> str | None:
    if not ending.isalpha():
        return None
    if parse_duration_ms(f"1{ending}"):
        return "time"
    return "size" if parse_size(f"1{ending}") else None
