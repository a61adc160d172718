"""Reads text files, which must be UTF-8. Line ends become LF.

A byte-order mark is dropped at the start of each line, since files may have been joined.
"""

from __future__ import annotations

import codecs
import io
from pathlib import Path
from typing import Final

from ottla.core.errors import ConfigError
from ottla.core.text.terminal_input import untruncated_input

BYTES_MAX: Final = 64 * 1024 * 1024
"""Maximum size of a file, inclusive."""


def read_text_file(path: str | Path, errors: str = "strict", *, accepts_utf16: bool = False) -> str:
    """Return a file's text, with ``\\n`` as line end. A ConfigError names file and cause."""
    try:
        with open(path, "rb") as file, untruncated_input(file) as stream:
            data = stream.read(BYTES_MAX + 1)
    except OSError as error:
        raise ConfigError(f"cannot read {path}: {error.strerror}") from None
    return decode_text(data, str(path), errors, accepts_utf16=accepts_utf16)


def decode_text(
    data: bytes, name: str, errors: str = "strict", *, accepts_utf16: bool = False
) -> str:
    """Decode `data` to text with ``\\n`` as line end. Raises a ConfigError that contains `name`.

    With `accepts_utf16`, UTF-16 with a byte-order mark is read too. Windows PowerShell writes that
    when it redirects a command's output.
    """
    if len(data) > BYTES_MAX:
        raise ConfigError(f"{name} has more than {BYTES_MAX} bytes")
    if accepts_utf16 and data.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)):
        try:
            data = data.decode("utf-16").encode()
        except UnicodeDecodeError as error:
            raise ConfigError(f"{name} is damaged UTF-16: {error.reason}") from None
    if b"\0" in data:  # UTF-16 without a byte-order mark can be valid UTF-8.
        raise ConfigError(
            f"{name} contains zero bytes, so it is UTF-16 or not text; save the file as UTF-8"
        )
    try:
        text = io.TextIOWrapper(io.BytesIO(data), "utf-8-sig", errors).read()
    except UnicodeDecodeError as error:
        line = len(error.object[: error.end].splitlines())
        raise ConfigError(
            f"{name}, line {line}: the byte 0x{error.object[error.start]:02X} is not UTF-8; "
            "save the file as UTF-8"
        ) from None
    return text.replace("\n\ufeff", "\n")
