"""Parses the TOML that users write, within limits. Pure."""

from __future__ import annotations

import re
import tomllib
from typing import Any, Final

CHARACTERS_MAX: Final = 1024 * 1024
DEPTH_MAX: Final = 50
"""The most levels of tables and lists (inclusive). Each dot in a key without quotes adds one."""

_TOO_DEEP_MESSAGE: Final = f"more than {DEPTH_MAX} levels are nested"
_KEY_PART: Final = r"""[ \t]*+(?:[\w-]++|"(?:\\.|[^"\\\n])*+"|'[^'\n]*+')[ \t]*+"""
_TOO_MANY_KEY_PARTS_PATTERN: Final = re.compile(
    rf"(?m)(?:^|[\[{{,])(?:{_KEY_PART}\.){{{DEPTH_MAX}}}"
)
"""Finds a key with too many parts. The parser's time and memory grow with their number squared."""


def parse_toml(text: str) -> dict[str, Any]:
    """Parse TOML. Raises ValueError if the text is not TOML, or exceeds a limit."""
    if len(text) > CHARACTERS_MAX:
        raise ValueError(f"it has more than {CHARACTERS_MAX:,} characters")
    if _TOO_MANY_KEY_PARTS_PATTERN.search(text):
        raise ValueError(_TOO_DEEP_MESSAGE)
    try:
        table = tomllib.loads(text)
    except RecursionError:
        raise ValueError(_TOO_DEEP_MESSAGE) from None
    _check_depth(table, 0)
    return table


def _check_depth(value: object, depth: int) -> None:
    if depth > DEPTH_MAX:
        raise ValueError(_TOO_DEEP_MESSAGE)
    if isinstance(value, dict | list):
        for child in value.values() if isinstance(value, dict) else value:
            _check_depth(child, depth + 1)
