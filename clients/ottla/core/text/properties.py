"""The formats of Kafka's settings files: Java's properties, and a JAAS entry as a value."""

from __future__ import annotations

import re
from typing import Final

from ottla.core.errors import ConfigError
from ottla.core.text.text_files import read_text_file

_PROPERTY_LINE_PATTERN: Final = re.compile(r"((?:\\.|[^\\=:\s])+)\s*[=:]?\s*(.*)")
_PROPERTY_NAME_PATTERN: Final = re.compile(r"[A-Za-z][\w.\-]*")
_INDENT_PATTERN: Final = re.compile(r"^[\s\ufeff\u200b]+")
"""Also matches the byte-order mark of a joined file, and a pasted zero-width space."""
_JOINED_SETTING_PATTERN: Final = re.compile(r"\ufeff[A-Za-z][\w.\-]*\s*[=:]")
_ESCAPES: Final = {"t": "\t", "n": "\n", "r": "\r", "f": "\f"}
_JAAS_OPTION: Final = r"""\s*+([\w.$-]++)\s*=\s*("(?:\\.|[^"\\])*"|'(?:\\.|[^'\\])*'|[\w.$-]++)"""
_JAAS_ENTRY: Final = re.compile(rf"([\w.$]+)\s+[A-Za-z]++((?:{_JAAS_OPTION})*)\s*;?")


def read_properties_text(path: str) -> str:
    """Return the text of a properties file. Only its comments may have bytes that are not UTF-8.

    Java's editors save such files as Latin-1, and a comment must not stop a node.
    """
    text = read_text_file(path, errors="replace")
    is_continued = False
    for number, line in enumerate(text.split("\n"), 1):
        content = _INDENT_PATTERN.sub("", line)
        if _JOINED_SETTING_PATTERN.search(content):
            raise ConfigError(
                f"{path}, line {number}: a joined file begins inside this line, with a byte-order "
                "mark; put its first setting on a line of its own"
            )
        is_comment = not is_continued and content.startswith(("#", "!"))
        if not is_comment and "\N{REPLACEMENT CHARACTER}" in line:
            raise ConfigError(f"{path}, line {number}: a byte is not UTF-8; save the file as UTF-8")
        is_continued = not is_comment and line.endswith("\\")
    return text


def parse_properties(text: str) -> dict[str, str]:
    """Parse the format of java.util.Properties.load. Values are trimmed, as Kafka trims them."""
    properties = {}
    lines = (_INDENT_PATTERN.sub("", line) for line in re.split(r"\r\n?|\n", text))
    for line in lines:
        if line.startswith(("#", "!")):  # a comment ends with its line, also after a backslash
            continue
        joined_line = line
        while (len(joined_line) - len(joined_line.rstrip("\\"))) % 2:
            joined_line = joined_line[:-1] + next(lines, "")
        match = _PROPERTY_LINE_PATTERN.fullmatch(joined_line)
        if match is None:
            continue
        name = _unescape(match[1])
        if _PROPERTY_NAME_PATTERN.fullmatch(name):
            properties[name] = _unescape(match[2]).strip()
    return properties


def property_value(text: str) -> str:
    """Return the value that Kafka reads if a script writes `text` after `name=` into its file.

    A line end without a backslash stays in the value, although Java would drop what follows it.
    """
    joined = re.sub(r"(\\\\)|\\(?:(?:\r\n?|\n)[ \t\f]*|\Z)", r"\1", text)
    return _unescape(joined).strip()


def jaas_options(value: str) -> tuple[str, dict[str, str]]:
    """Return the login module and the options of a `sasl.jaas.config`.

    Raises a ConfigError that quotes no part of the value.
    """
    entry = _JAAS_ENTRY.fullmatch(value.strip())
    if entry is None:
        raise ConfigError(
            "sasl.jaas.config is not one login module with its options; put each value in straight "
            "quotes, and leave no blank after a backslash that continues the line"
        )
    module, options_text = entry[1], entry[2]
    options: dict[str, str] = {}
    for name, text in re.findall(_JAAS_OPTION, options_text):
        is_quoted = text[0] in "\"'"
        options[name] = _unescape(text[1:-1]) if is_quoted else text
    return module, options


def _unescape(text: str) -> str:
    def character(found: re.Match[str]) -> str:
        hex_digits, escaped = found[1], found[2]
        if hex_digits:
            return chr(int(hex_digits, 16))
        return _ESCAPES.get(escaped, escaped)

    units = re.sub(r"\\(?:u([0-9a-fA-F]{4})|(.))", character, text)
    # Java writes a character above U+FFFF as two escapes.
    return units.encode("utf-16", "surrogatepass").decode("utf-16", "replace")
