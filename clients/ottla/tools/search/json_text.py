"""JSON in records: recognising, parsing and formatting it. Pure.

Formatting works on the text, so numbers of any length and repeated names stay as they were written.
"""

from __future__ import annotations

import json
import re
import unicodedata
from collections.abc import Iterator
from decimal import Decimal
from functools import lru_cache
from typing import Any, Final

PARSED_BYTES_MAX: Final = 1_100_000
"""The largest value that is parsed, inclusive. It is above Kafka's default limit of a record.
Parsing holds the GIL for up to 0.1 s.
"""
NOT_JSON = sentinel("NOT_JSON")

_TOKEN_PATTERN: Final = re.compile(
    r'"[^"\\]*(?:\\.[^"\\]*)*"|\{\s*\}|\[\s*\]|[][{},:]|[^][{},:"\s]+', re.S
)
_ESCAPE_PATTERN: Final = re.compile(
    r"\\(?:ud[89ab][0-9a-f]{2}\\ud[c-f][0-9a-f]{2}|u[0-9a-f]{4}|.)", re.I
)
_INVISIBLE_UNICODE_CATEGORIES: Final = ("Cc", "Cf", "Cs", "Zl", "Zp")
_ZERO_WIDTH_JOINERS: Final = "\u200c\u200d"  # parts of words in Persian, and of emojis


def _reject_constant(name: str) -> None:
    raise ValueError(f"{name} is not JSON")


_PARSER: Final = json.JSONDecoder(parse_float=Decimal)
_SYNTAX_ONLY_DECODER: Final = json.JSONDecoder(
    parse_float=len, parse_int=len, parse_constant=_reject_constant, object_pairs_hook=len
)


def parse(data: bytes | str) -> Any:
    """Parse JSON, and return the value or NOT_JSON. Fractions become exact `Decimal` values.

    A byte-order mark and NaN are accepted.
    """
    try:
        text = data if isinstance(data, str) else data.decode()
        return _PARSER.decode(text.removeprefix("\ufeff"))
    except ValueError, ArithmeticError, RecursionError:
        return NOT_JSON


def is_json(data: bytes) -> bool:
    """Return whether `data` can be put into a JSON document as it is."""
    try:
        _SYNTAX_ONLY_DECODER.decode(data.decode())
    except ValueError, RecursionError:
        return False
    return True


def formatted(text: str, *, indent: bool) -> Iterator[str]:
    """Yield valid JSON in pieces, indented or on one line, with `readable` strings."""
    depth = 0
    for match in _TOKEN_PATTERN.finditer(text):
        token = match[0]
        if token in ("{", "["):
            depth += 1
            yield token + "\n" + "  " * depth if indent else token
        elif token in ("}", "]"):
            depth -= 1
            yield "\n" + "  " * depth + token if indent else token
        elif token == ",":
            yield ",\n" + "  " * depth if indent else ", "
        elif token[0] in "{[":
            yield token[0] + token[-1]
        else:
            yield ": " if token == ":" else readable(token)


def readable(text: str) -> str:
    r"""Replace ``\u00fc`` by ``ü``. JSON stays valid, and invisible characters stay escaped."""
    return (
        _ESCAPE_PATTERN.sub(lambda match: _readable_escape(match[0]), text)
        if "\\" in text
        else text
    )


def unescaped(text: str) -> str:
    """Replace every escape by its character."""
    return (
        _ESCAPE_PATTERN.sub(lambda match: _decode_escape(match[0]), text) if "\\" in text else text
    )


@lru_cache(4_096)
def _decode_escape(escape: str) -> str:
    try:
        return str(json.loads(f'"{escape}"'))
    except ValueError:
        return escape


@lru_cache(4_096)
def _readable_escape(escape: str) -> str:
    character = _decode_escape(escape)
    if character in ('"', "\\"):
        return "\\" + character
    if (
        unicodedata.category(character[0]) in _INVISIBLE_UNICODE_CATEGORIES
        and character not in _ZERO_WIDTH_JOINERS
    ):
        return escape
    return character
