"""Reads text files with different encodings and line ends. The result is the same text for all.

A byte-order mark shows how a file is encoded (Windows writes one). Without a mark, a file is UTF-8,
or UTF-16 if every second byte is zero. Anything else is refused, and the error names the line: the
bytes do not show which code page they use. Line ends become ``\\n``.
"""

from __future__ import annotations

import codecs
from pathlib import Path
from typing import Final

from ottla.core.errors import ConfigError
from ottla.core.text.terminal_input import untruncated_input

BYTES_MAX: Final = 64 * 1024 * 1024
"""Maximum size of a file, inclusive."""

MARKS: Final = (
    (codecs.BOM_UTF8, "utf-8"),
    (codecs.BOM_UTF32_LE, "utf-32-le"),  # begins with the mark of UTF-16, so it is checked first
    (codecs.BOM_UTF32_BE, "utf-32-be"),
    (codecs.BOM_UTF16_LE, "utf-16-le"),
    (codecs.BOM_UTF16_BE, "utf-16-be"),
)
"""The byte-order marks, each with its encoding."""
MARK_BYTES_MAX: Final = 4
SAMPLE_BYTES: Final = 4096


def read_text_file(path: str | Path, fallback: str | None = None) -> str:
    """Return a file's text, with ``\\n`` as line end. A ConfigError names the file and the fault.

    `fallback` is the encoding that the file's format prescribes, for a file that is not Unicode.
    """
    try:
        with open(path, "rb") as file, untruncated_input(file) as stream:
            data = stream.read(BYTES_MAX + 1)
    except OSError as error:
        raise ConfigError(f"cannot read {path}: {error.strerror}") from None
    if len(data) > BYTES_MAX:
        raise ConfigError(f"{path} has more than {BYTES_MAX} bytes")
    try:
        return decode_text(data, str(path))
    except ConfigError:
        if fallback is None or encoding_of(data[:SAMPLE_BYTES]) != ("utf-8", 0):
            raise
        return decode_text(data.decode(fallback).encode(), str(path))


def decode_text(data: bytes, name: str) -> str:
    """Decode `data` to text with ``\\n`` as line end. Raises a ConfigError that contains `name`."""
    encoding, mark_bytes = encoding_of(data[:SAMPLE_BYTES])
    try:
        text = data[mark_bytes:].decode(encoding)
    except UnicodeDecodeError as error:
        good = data[mark_bytes : mark_bytes + error.start].decode(encoding, "replace")
        line = len(good.replace("\r\n", "\n").replace("\r", "\n").split("\n"))
        if encoding == "utf-8":
            raise ConfigError(
                f"{name}, line {line}: the byte 0x{error.object[error.start]:02X} is not UTF-8; "
                "save the file as UTF-8"
            ) from None
        raise ConfigError(f"{name}, line {line}: broken {encoding.upper()} text") from None
    if "\0" in text:
        raise ConfigError(f"{name} contains zero bytes: it is not a text file")
    return text.replace("\r\n", "\n").replace("\r", "\n")


def encoding_of(sample: bytes) -> tuple[str, int]:
    """Return the encoding of a file that begins with `sample`, and the length of its byte-order
    mark.
    """
    for mark, encoding in MARKS:
        if sample.startswith(mark):
            return encoding, len(mark)
    even, odd = sample[0::2], sample[1::2]
    if odd and b"\0" not in even and odd.count(0) * 2 > len(odd):
        return "utf-16-le", 0
    if odd and b"\0" not in odd and even.count(0) * 2 > len(even):
        return "utf-16-be", 0
    return "utf-8", 0
