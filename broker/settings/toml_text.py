"""Parses and writes the TOML text of a settings file.

A name like ``log.segment.bytes`` may be one dotted key, one quoted key, or a key of a table.
"""

from __future__ import annotations

import re
import tomllib
from collections.abc import Iterable, Iterator, Mapping
from typing import Any, Final

from ottla.core.errors import ConfigError

_TYPOGRAPHIC_CHARACTERS: Final = re.compile(
    "[\u2018\u2019\u201c\u201d\u201e\u00ab\u00bb\u00a0\u202f]"
)


def parse(text: str, file_name: str) -> dict[str, Any]:
    """Return the value of each setting by its full name. Raises ConfigError for invalid TOML."""
    try:
        return dict(_flatten(tomllib.loads(text)))
    except (ValueError, RecursionError) as error:
        raise ConfigError(
            f"{file_name} is not valid TOML: {error}{_typographic_hint(text, error)}"
        ) from None


def format_assignment_line(name: str, value: str | int, names: Iterable[str]) -> str:
    """Return the line that sets `name`. A name that is a prefix of one in `names` is quoted."""
    if any(other.startswith(f"{name}.") for other in names):
        name = f'"{name}"'
    if isinstance(value, int):
        return f"{name} = {value}"
    escaped = value.replace("\\", "\\\\").replace('"', '\\"')
    text = "".join(
        character if character.isprintable() else f"\\U{ord(character):08X}"
        for character in escaped
    )
    return f'{name} = "{text}"'


def is_toml(text: str) -> bool:
    """Whether `text` can be parsed at all."""
    try:
        tomllib.loads(text)
    except ValueError, RecursionError:
        return False
    return True


def line_number_of_setting(text: str, name: str) -> int:
    """Return the number of the line that sets `name`, or 1 if there is none.

    The name may be quoted, dotted or inside a table.
    """
    table = ""
    for number, line in enumerate(text.splitlines(), start=1):
        stripped = line.strip()
        if header := re.match(r"\[([^\[\]]+)\]", stripped):
            table = _unquote_key(header[1]) + "."
        elif assignment := re.match(r"([^=#]+)=", stripped):
            full_name = table + _unquote_key(assignment[1])
            if full_name == name:
                return number
    return 1


def _unquote_key(key: str) -> str:
    return re.sub(r"[\s\"']", "", key)


def _flatten(table: Mapping[str, Any], prefix: str = "") -> Iterator[tuple[str, Any]]:
    for key, value in table.items():
        name = f"{prefix}{key}"
        if isinstance(value, dict):
            yield from _flatten(value, f"{name}.")
        else:
            yield name, value


def _typographic_hint(text: str, error: Exception) -> str:
    """Return a hint if the faulty line has a typographic quote or space, and otherwise "".

    Word processors and web pages insert such characters.
    """
    line_match = re.search(r"at line (\d+)", str(error))
    lines = text.split("\n")
    if line_match is None or int(line_match[1]) > len(lines):
        return ""
    character_match = _TYPOGRAPHIC_CHARACTERS.search(lines[int(line_match[1]) - 1])
    if character_match is None:
        return ""
    plain = "a plain blank" if character_match[0].isspace() else "a plain quotation mark"
    return f"; the line holds U+{ord(character_match[0]):04X}: type {plain} in its place"
