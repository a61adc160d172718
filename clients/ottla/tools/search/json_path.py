"""Paths into JSON values, such as ``$.order.items[0].name``. Pure.

The search for records uses these paths. A path is parsed into *steps*, each of which is a field
name, a list index, or `EVERY` for all items.
"""

from __future__ import annotations

import contextlib
import json
import re
from collections.abc import Iterator
from typing import Any, Final

from ottla.core.errors import ConfigError

STEPS_MAX: Final = 32
EVERY: Final = None
"""The step ``[*]``."""
QUOTED_NAME: Final = r"""\["[^"]*"]|\['[^']*']"""

Step = str | int | None

_PATH_STEP_PATTERN: Final = re.compile(
    r"""\[(-?[0-9]{1,9})\]|(\[\*?\]|\.\*)|\["([^"]*)"\]|\['([^']*)'\]|\.([^][.]+)"""
)
_SEPARATORS_PATTERN: Final = re.compile(r"[\s,:]*")
_SKIPPING_DECODER: Final = json.JSONDecoder(parse_float=len, parse_int=len, object_pairs_hook=len)
"""Finds where a value ends. It builds no numbers and objects, only their lengths."""


def parse_path(text: str) -> tuple[Step, ...]:
    """Parse a path into steps. Raises ConfigError if it is not valid.

    ``[*]`` and ``[]`` select every item. ``["a.b"]`` is a name with a dot.
    """
    rest = text.strip()
    rest = rest[1:] if rest[:1] == "$" and rest[1:2] in ("", ".", "[") else rest
    rest = rest if rest[:1] in ("", ".", "[") else "." + rest
    steps: list[Step] = []
    while rest:
        match = _PATH_STEP_PATTERN.match(rest)
        if match is None or len(steps) == STEPS_MAX:
            raise ConfigError(f"'{text}' is no JSON path; write it like $.order.items[0].name")
        number, every, *names = match.groups()
        if "=" in (names[-1] or "") and not re.search("[<>!~]", names[-1]):
            raise ConfigError(f"'{text}' is no JSON path; put the wanted value into 'equals'")
        if re.search("[<>=]", names[-1] or ""):
            raise ConfigError(
                f"'{text}' is no JSON path; a comparison belongs in the filter. If the sign is "
                'part of a name, write it like $["a>b"]'
            )
        if number is not None:
            steps.append(int(number))
        else:
            steps.append(EVERY if every else next(name for name in names if name is not None))
        rest = rest[match.end() :]
    return tuple(steps)


def select(value: Any, steps: tuple[Step, ...]) -> Iterator[Any]:
    """Yield what the path leads to."""
    if not steps:
        yield value
        return
    step, rest = steps[0], steps[1:]
    if step is EVERY:
        if isinstance(value, dict | list):
            for item in value.values() if isinstance(value, dict) else value:
                yield from select(item, rest)
    elif isinstance(step, str):
        if isinstance(value, dict) and step in value:
            yield from select(value[step], rest)
    elif isinstance(value, list) and -len(value) <= step < len(value):
        yield from select(value[step], rest)


def locate(text: str, steps: tuple[Step, ...], place: range | None = None) -> Iterator[range]:
    """Like `select`, but yield the character ranges of the values in a JSON text.

    The text may be truncated.
    """
    place = place or range(len(text) - len(text.lstrip()), len(text))
    if not steps:
        yield place
        return
    for member in select(_member_ranges(text, place.start), steps[:1]):
        yield from locate(text, steps[1:], member)


def _member_ranges(text: str, start: int) -> dict[str, range] | list[range]:
    """Return the places of the values in the object or list that begins at `start`."""
    opening, stop = text[start : start + 1], start + 1
    places, names = [], []
    with contextlib.suppress(ValueError, RecursionError):  # the text is truncated, or is not JSON
        while opening in ("{", "[") and (gap := _SEPARATORS_PATTERN.match(text, stop)):
            if text.startswith(("}", "]"), gap.end()):  # an error would be slow: it counts lines
                break
            name, stop = _SKIPPING_DECODER.raw_decode(text, gap.end())
            places.append(range(gap.end(), stop))
            names.append(name if isinstance(name, str) else "")
    return dict(zip(names[::2], places[1::2], strict=False)) if opening == "{" else places
