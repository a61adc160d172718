"""Reads what is typed or pasted into a terminal, and refuses a line that may be incomplete.

A terminal in line mode (ICANON) drops the end of a long line without an error: Linux keeps 4,095
bytes, macOS about 1,024. `readline` is no remedy, since the line mode is on before and between its
calls. A terminal whose line mode is off, such as a raw serial line, cuts no line.

Windows has no line mode. Its console is read unchanged.
"""

from __future__ import annotations

import contextlib
import io
import os
import select
import sys
import time
import warnings
from collections.abc import Iterator
from importlib import import_module
from typing import Any, BinaryIO, Final, cast
lazy import getpass

from ottla.core.errors import ConfigError

termios: Any = None
_has_long_lines = False
with contextlib.suppress(ImportError, OSError):  # Windows has no termios
    termios = import_module("termios")
    # Linux reports POSIX's minimum instead of its real limit.
    _has_long_lines = cast(Any, os).pathconf("/dev/tty", "PC_MAX_CANON") == 255

TYPED_LINE_BYTES_MAX: Final = 4_000 if _has_long_lines else 1_000
"""The longest line that is accepted from a terminal, inclusive and without its line end.

It is below the terminal's limit, because Backspace shortens a line that was already cut.
"""
_LOCAL_FLAGS: Final = 3
"""A position in the result of `termios.tcgetattr`."""
_PASTE_PAUSE_SECONDS: Final = 0.1
_PASTE_DISCARD_SECONDS_MAX: Final = 2.0


class TruncatedLineError(ConfigError):
    """The terminal may have dropped a part of a line."""


@contextlib.contextmanager
def untruncated_input(stream: BinaryIO) -> Iterator[io.BufferedReader]:
    """Yield `stream`. If it is a terminal, reading a long line raises TruncatedLineError."""
    if not (termios and stream.isatty()):
        yield cast(io.BufferedReader, stream)
        return
    try:
        yield cast(io.BufferedReader, io.BufferedReader(_CheckedTerminal(stream.fileno())))
    except Exception:
        _discard_paste(stream.fileno())
        raise


def standard_input() -> io.BufferedReader:
    """Return standard input. Raises ConfigError if the caller has closed it."""
    if sys.stdin is None:
        raise ConfigError("cannot read standard input: it is closed")
    return cast(io.BufferedReader, sys.stdin.buffer)


def read_standard_input(bytes_max: int = -1) -> bytes:
    """Read standard input to its end, or up to `bytes_max`. Raises ConfigError."""
    try:
        with untruncated_input(standard_input()) as stream:
            return stream.read(bytes_max)
    except OSError as error:
        raise ConfigError(f"cannot read standard input: {error.strerror}") from None


def ask_password(prompt: str) -> str:
    """Read one line from the terminal without showing it. Raises EOFError for Ctrl-D."""
    try:
        # Without a terminal that can hide the input, getpass warns and then reads it visibly.
        with warnings.catch_warnings(action="error", category=getpass.GetPassWarning):
            password = getpass.getpass(prompt)
        size_bytes = len(password.encode())
    except getpass.GetPassWarning:
        raise ConfigError("there is no terminal that hides a password; use a file") from None
    except UnicodeError:
        raise ConfigError("the password is not text in the terminal's encoding") from None
    if size_bytes > TYPED_LINE_BYTES_MAX:
        raise TruncatedLineError(
            f"the terminal may have cut a password of more than {TYPED_LINE_BYTES_MAX:,} bytes; "
            "use a file"
        )
    return password


class _CheckedTerminal(io.RawIOBase):
    """Checks the length of each line that is read. The caller keeps `descriptor` open."""

    def __init__(self, descriptor: int) -> None:
        self._descriptor = descriptor
        self._unfinished_line = b""
        self._has_ended = False

    def readable(self) -> bool:
        return True

    def isatty(self) -> bool:
        return True

    def fileno(self) -> int:
        return self._descriptor

    def readinto(self, buffer: Any) -> int:
        # A terminal reports Ctrl-D only once, and another read would wait.
        data = b"" if self._has_ended else os.read(self._descriptor, len(buffer))
        self._has_ended = not data
        if data and termios.tcgetattr(self._descriptor)[_LOCAL_FLAGS] & termios.ICANON:
            lines = (self._unfinished_line + data).split(b"\n")
            self._unfinished_line = lines[-1]
            if max(map(len, lines)) > TYPED_LINE_BYTES_MAX:
                raise TruncatedLineError(
                    f"the terminal may have cut a line of more than {TYPED_LINE_BYTES_MAX:,} "
                    "bytes; use a pipe or a file, as in 'ottla produce --file'"
                )
        buffer[: len(data)] = data
        return len(data)


def _discard_paste(descriptor: int) -> None:
    """Read the rest of a paste after an error. Otherwise the shell would run its lines."""
    deadline = time.monotonic() + _PASTE_DISCARD_SECONDS_MAX
    with contextlib.suppress(OSError, termios.error):
        while (
            time.monotonic() < deadline
            and select.select([descriptor], [], [], _PASTE_PAUSE_SECONDS)[0]
        ):
            os.read(descriptor, io.DEFAULT_BUFFER_SIZE)
        termios.tcflush(descriptor, termios.TCIFLUSH)
