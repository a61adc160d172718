"""Repairs the faults of a .proto file that other registries accept, and protoc does not. Pure.

No repair changes how a record is read: an unknown option or an unavailable import is removed, or
the import of a well-known type is added.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Final

from ottla.schemas.protobuf_well_known import file_of

_TOKEN_PATTERN: Final = re.compile(
    r"""//[^\n]*+ | /\*.*?(?:\*/|\Z)
    | ( "(?:[^"\\\n]|\\.)*+"? | '(?:[^'\\\n]|\\.)*+'? | (?>[\w.]|(?<=\d[eE])[-+])++ | \S )""",
    re.S | re.X,
)
_UNKNOWN_OPTION_PATTERN: Final = re.compile(r'Option "([^"]+)" (?:unknown|is resolved to)')
_UNKNOWN_TYPE_PATTERN: Final = re.compile(r'"([\w.]+)" (?:is not defined|seems to be defined)')
_UNKNOWN_IMPORT_PATTERN: Final = re.compile(r"the import '([^']+)' is not among")
_OPTION_NAME_TOKENS_MAX: Final = 32


def compact(text: str) -> str:
    """Return the text without comments, and with one space between its tokens."""
    return " ".join(_tokenize(text))


def repair(text: str, error: str) -> str | None:
    """Return the text without the faults that `error` names, or None if none can be repaired."""
    tokens = _tokenize(text)
    kept = [*_without_options(tokens, _UNKNOWN_OPTION_PATTERN.findall(error))]
    repaired = " ".join(kept)
    for name in _UNKNOWN_IMPORT_PATTERN.findall(error):
        repaired = re.sub(rf"""\bimport (?:\w+ )?["']{re.escape(name)}["'] ;""", "", repaired)
    for file in map(file_of, _UNKNOWN_TYPE_PATTERN.findall(error)):
        if file and file not in repaired:
            repaired += f' import "{file}" ;'
    return None if repaired == " ".join(tokens) else repaired


def _tokenize(text: str) -> list[str]:
    return [token for token in _TOKEN_PATTERN.findall(text) if token]


def _without_options(tokens: list[str], names: list[str]) -> Iterator[str]:
    """Yield the tokens, except those of the options with these names."""
    starts = tuple(name + end for name in names for end in "=.")
    position = 0
    while position < len(tokens):
        token, position = tokens[position], position + 1
        while token in ("option", "[", ",") and "".join(
            tokens[position : position + _OPTION_NAME_TOKENS_MAX]
        ).startswith(starts):
            position = _option_end(tokens, position)
            if tokens[position - 1] != ",":  # the option was the last of its list, or a statement
                token = tokens[position - 1] if token == "," else ""
        if token:
            yield token


def _option_end(tokens: list[str], start: int) -> int:
    """Return the position after the comma, semicolon or bracket that ends the option."""
    depth = 0
    for position in range(start, len(tokens)):
        if depth == 0 and tokens[position] in ",;]}":
            return position + 1
        depth += (tokens[position] in "[{<") - (tokens[position] in "]}>")
    return len(tokens)
