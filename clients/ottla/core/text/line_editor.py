"""Edits typed lines as the line mode of a terminal does, without its limit of length. Pure.

terminal_input.py turns the terminal's line mode (ICANON) off, and passes the raw keys to
`LineEditor`.
"""

from __future__ import annotations

import re
import unicodedata
from typing import Final, NamedTuple

from ottla.core.errors import ConfigError

LINE_BYTES_MAX: Final = 64 * 1024 * 1024
"""Maximum length of an unfinished line, inclusive."""

_NEWLINE: Final = ord("\n")
_TAB_COLUMNS: Final = 8
_CONTROL_CHARACTER: Final = re.compile(rb"[\x00-\x08\x0b-\x1f\x7f]")


class EditingKeys(NamedTuple):
    """The byte that each key sends. None means that the key is disabled."""

    erase: int | None = 0x7F  # Backspace
    erase_word: int | None = 0x17  # Ctrl-W
    erase_line: int | None = 0x15  # Ctrl-U
    literal_next: int | None = 0x16  # Ctrl-V
    end: int | None = 0x04  # Ctrl-D


class LineEditor:
    """Turns keys into finished lines. Ctrl-D finishes a line, or ends the input in an empty one."""

    def __init__(self, keys: EditingKeys) -> None:
        self.finished = bytearray()
        """The text that cannot be edited any more. The reader removes what it has read."""
        self.has_ended = False
        self._keys = keys
        self._line = bytearray()
        self._is_next_literal = False

    @property
    def has_unfinished_line(self) -> bool:
        return bool(self._line)

    def drop_unfinished_line(self) -> None:
        self._line.clear()

    def add_type_ahead(self, data: bytes) -> None:
        """Add *type-ahead*: text that was typed while the line mode was still on.

        The terminal has already edited and echoed this text. Linux delivers a Ctrl-D in it as a
        zero byte.
        """
        for byte in data:
            if self.has_ended:
                break
            if byte in (0, self._keys.end):
                self._finish_line()
                continue
            self._line.append(byte)
            if byte == _NEWLINE:
                self._finish_line()

    def add_keys(self, data: bytes) -> bytes:
        """Process typed keys, and return the bytes to echo.

        Raises ConfigError if the line exceeds `LINE_BYTES_MAX`.
        """
        keys, echo = self._keys, bytearray()
        for byte in data:
            if self.has_ended:
                break
            if self._is_next_literal or byte not in keys:
                self._is_next_literal = False
                self._line.append(byte)
                echo += _ECHO_BY_BYTE[byte]
                if byte == _NEWLINE:
                    self._finish_line()
            elif byte == keys.literal_next:
                self._is_next_literal = True
            elif byte == keys.end:
                self._finish_line()
            elif byte == keys.erase:
                echo += self._erase_from(self._last_character_start())
            elif byte == keys.erase_word:
                words = self._line.rstrip()
                echo += self._erase_from(max(words.rfind(b" "), words.rfind(b"\t")) + 1)
            else:
                echo += self._erase_from(0)
        if len(self._line) > LINE_BYTES_MAX:
            raise ConfigError(f"a line has more than {LINE_BYTES_MAX} bytes")
        return bytes(echo)

    def _finish_line(self) -> None:
        self.has_ended = not self._line
        self.finished += self._line
        self._line.clear()

    def _last_character_start(self) -> int:
        last = self._line[-4:].decode(errors="surrogateescape")[-1:]
        return len(self._line) - len(last.encode(errors="surrogateescape"))

    def _erase_from(self, start: int) -> bytes:
        erased = self._line[start:]
        if b"\t" in erased:  # the width of a tab depends on the text before it
            columns = _display_width(self._line) - _display_width(self._line[:start])
        else:
            columns = _display_width(erased)
        del self._line[start:]
        return b"\b \b" * columns


def _caret_notation(text: bytes | bytearray) -> bytes:
    """Return text with its control characters in the form ^A."""
    return _CONTROL_CHARACTER.sub(lambda found: bytes((ord("^"), found[0][0] ^ 0x40)), bytes(text))


_ECHO_BY_BYTE: Final = [_caret_notation(bytes((byte,))) for byte in range(256)]


def _display_width(text: bytearray) -> int:
    columns = 0
    for character in _caret_notation(text).decode(errors="replace"):
        if character == "\t":
            columns += _TAB_COLUMNS - columns % _TAB_COLUMNS
        elif unicodedata.category(character) not in ("Mn", "Me", "Cf"):
            columns += 2 if unicodedata.east_asian_width(character) in ("W", "F") else 1
    return columns
