"""Parses and applies `ottla consume --format`, with the placeholders of kcat and rpk. It does no
I/O.

As in both tools, only the format is printed, and no newline is added. Where the two tools differ,
kcat's meaning applies: %T is the timestamp, and the length of a null key or value is -1. A
backslash before an ordinary character is dropped, and a backslash before a number is that byte.
"""

from __future__ import annotations

import base64
import os
import re
from collections.abc import Callable
from typing import Final

from ottla.core.errors import ConfigError
lazy from ottla.client.consuming.fetcher import ConsumerRecord

type _Field = Callable[[ConsumerRecord], bytes]

PLACEHOLDERS_HELP: Final = (
    "%t topic, %p partition, %o offset, %T timestamp, %k key, %s value, %h headers, %K and %S "
    "lengths, %% a percent sign"
)


def _length(data: bytes | None) -> int:
    return -1 if data is None else len(data)


def _format_headers(record: ConsumerRecord) -> bytes:
    return b",".join(
        name.encode(errors="backslashreplace") + b"=" + (b"NULL" if value is None else value)
        for name, value in record.headers
    )


_GETTER_BY_PLACEHOLDER: Final[dict[str, _Field]] = {
    "t": lambda record: record.topic.encode(),
    "p": lambda record: b"%d" % record.partition,
    "o": lambda record: b"%d" % record.offset,
    "T": lambda record: b"%d" % record.timestamp,
    "k": lambda record: record.key or b"",
    "s": lambda record: record.value or b"",
    "K": lambda record: b"%d" % _length(record.key),
    "S": lambda record: b"%d" % _length(record.value),
    "R": lambda record: _length(record.value).to_bytes(4, "big", signed=True),
    "h": _format_headers,
    "H": lambda record: b"%d" % len(record.headers),
}
_RPK_PLACEHOLDER_ALIASES: Final = {"v": "s", "V": "S", "d": "T"}
_ENCODINGS: Final[dict[str, Callable[[bytes], bytes]]] = {
    "hex": lambda data: data.hex().encode(),
    "base64": base64.b64encode,
}
_ESCAPES: Final = {
    "\\n": "\n",
    "\\r": "\r",
    "\\t": "\t",
    "%%": "%",
    "%{": "{",
    "%}": "}",
}
_TOKEN_PATTERN: Final = re.compile(
    r"\\0?x(?P<hex>[0-9a-fA-F]{1,2})|\\(?P<octal>0[0-7]*)|\\(?P<decimal>[0-9]{1,9})|\\[^%]"
    r"|%[%{}]|%(?P<letter>.?)(?:\{(?P<modifier>[^\"}]*)\})?|.",
    re.DOTALL,
)


class RecordFormat:
    """A parsed --format. Raises ConfigError if the text has an unknown placeholder, or none."""

    def __init__(self, text: str) -> None:
        self._parts: list[bytes | _Field] = []
        for token in _TOKEN_PATTERN.finditer(text):
            if token["letter"] is not None:
                self._parts.append(_parse_placeholder(token))
                continue
            literal = _parse_literal(token)
            if self._parts and isinstance(self._parts[-1], bytes):
                self._parts[-1] += literal
            else:
                self._parts.append(literal)
        if all(isinstance(part, bytes) for part in self._parts):
            raise ConfigError(f"it has no placeholder; use {PLACEHOLDERS_HELP}")

    def apply(self, record: ConsumerRecord, escape: Callable[[bytes], bytes] = bytes) -> bytes:
        """Format a record. `escape` is applied to the parts that come from the record."""
        return b"".join(
            part if isinstance(part, bytes) else escape(part(record)) for part in self._parts
        )


def _parse_literal(token: re.Match[str]) -> bytes:
    for group, base in (("hex", 16), ("octal", 8), ("decimal", 10)):
        if token[group]:
            return bytes([int(token[group], base) % 256])
    return os.fsencode(_ESCAPES.get(token[0], token[0][-1]))


def _parse_placeholder(token: re.Match[str]) -> _Field:
    letter, modifier = (
        _RPK_PLACEHOLDER_ALIASES.get(token["letter"], token["letter"]),
        token["modifier"],
    )
    if letter not in _GETTER_BY_PLACEHOLDER:
        raise ConfigError(f"'%{letter}' is no placeholder; use {PLACEHOLDERS_HELP}")
    field = _GETTER_BY_PLACEHOLDER[letter]
    if modifier is None:
        return field
    if letter not in "tks" or modifier not in _ENCODINGS:
        raise ConfigError(
            f"'{token[0]}' is not supported; only %t, %k and %s take {{hex}} or {{base64}}, and "
            "%{ prints a brace"
        )
    encode = _ENCODINGS[modifier]
    return lambda record: encode(field(record))
