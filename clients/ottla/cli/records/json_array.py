"""Reads the elements of one JSON array, for `ottla produce --array`.

Memory holds one element and the chunk after it, however long the array is. An element is checked,
but never converted: only the white space between its tokens is removed. So numbers keep all their
digits, and strings keep their characters and escapes.
"""

from __future__ import annotations

import codecs
import json
import re
from collections.abc import Callable, Iterator
from typing import Final

from ottla.cli.records.line_input import (
    CHUNK_BYTES,
    LINE_BYTES_MAX,
    ByteStream,
    Form,
    Utf8Stream,
    is_readable,
)
from ottla.core.errors import ConfigError

_NOT_SPACE_PATTERN: Final = re.compile(r"[^ \t\r\n]")
_TOKENS_PATTERN: Final = re.compile(r'(?:"(?:[^"\\]++|\\.)*+"|[^ \t\r\n"]++)++')
"""Matches tokens that have no white space between them."""
_CUT_TOKEN_PATTERN: Final = re.compile(r'[^\s,:"\]}]{0,12}\Z')
"""Matches the end of a text that may stop inside a number, a literal or an escape."""
_SMALL_ELEMENT_CHARACTERS: Final = 1024 * 1024
"""Up to this size, an unfinished element is parsed again after each chunk. A larger one is parsed
again when its text has doubled, so that the time stays linear.
"""


class InvalidArrayError(ConfigError):
    """The input is not one JSON array. The message begins with the number of a line."""


def _reject_constant(name: str) -> None:
    raise ValueError(f"{name} is not JSON")


_SYNTAX_DECODER: Final = json.JSONDecoder(
    parse_float=len, parse_int=len, parse_constant=_reject_constant, object_pairs_hook=len
)
_LENIENT_DECODER: Final = json.JSONDecoder(parse_float=len, parse_int=len, object_pairs_hook=len)


def json_state(data: bytes) -> str:
    """Return whether JSON that ends at a line end is "complete", "unfinished" or "invalid"."""
    text = data.decode(errors="replace").strip()
    try:
        _LENIENT_DECODER.decode(text)
    except json.JSONDecodeError as error:
        return "unfinished" if error.pos == len(text) else "invalid"
    except RecursionError:
        return "invalid"
    return "complete"


def compact(text: str) -> bytes:
    """Return valid JSON in UTF-8, without the white space between its tokens."""
    return "".join(_TOKENS_PATTERN.findall(text)).encode()


def elements_of(
    stream: ByteStream,
    form: Form,
    on_idle: Callable[[], None] = lambda: None,
    on_read: Callable[[int], None] = lambda count: None,
) -> Iterator[tuple[int, bytes]]:
    """Yield the elements with their numbers, from 1. Raises InvalidArrayError.

    Calls `on_idle` before a read that would wait, and `on_read` with each number of bytes read.
    """
    text = _ArrayText(stream, form, on_idle, on_read)
    if not text.skip("["):
        raise text.error(
            "--array needs input that begins with '['; omit it for JSON lines, and select an array "
            "inside an object first, as with 'jq .items'"
            if text.peek()
            else "the input is empty, but --array needs a JSON array"
        )
    number = 0
    while not text.skip("]"):
        if number and text.peek() and not text.skip(","):
            raise text.error(f"',' or ']' must follow element {number}")
        number += 1
        yield number, text.element(number)
    if text.peek():
        raise text.error(
            "text follows the end of the array; if each line is a record, omit --array"
        )


class _ArrayText:
    """The part of the input that was read from the stream, but not yet consumed."""

    def __init__(
        self,
        stream: ByteStream,
        form: Form,
        on_idle: Callable[[], None],
        on_read: Callable[[int], None],
    ) -> None:
        self._stream = Utf8Stream(stream, form)
        self._decoder = codecs.getincrementaldecoder("utf-8")()
        self._on_idle = on_idle
        self._on_read = on_read
        self._text = ""
        self._position = 0
        self._first_line = 1
        """The number of the line in which `_text` begins."""

    def peek(self) -> str:
        """Skip white space, and return the next character, or "" at the end of the input."""
        while not (match := _NOT_SPACE_PATTERN.search(self._text, self._position)):
            self._position = len(self._text)
            if not self._read():
                return ""
        self._position = match.start()
        return match[0]

    def skip(self, character: str) -> bool:
        """Consume `character` if it comes next, and return whether it did."""
        is_next = self.peek() == character
        self._position += is_next
        return is_next

    def element(self, number: int) -> bytes:
        """Consume one JSON value, and return its compact text."""
        if self.peek() == "]":
            raise self.error("JSON allows no comma after the last element")
        while (end := self._element_end(number)) is None:
            pending = len(self._text) - self._position
            if pending > LINE_BYTES_MAX:
                raise self.error(
                    f"element {number} has more than {LINE_BYTES_MAX} bytes; no broker accepts that"
                )
            wanted = 1 if pending < _SMALL_ELEMENT_CHARACTERS else pending
            if not self._read(min(wanted, LINE_BYTES_MAX + 1 - pending)):
                raise self.error(
                    f"the array is cut off at element {number}, and has no closing ']'"
                )
        start, self._position = self._position, end
        return compact(self._text[start:end])

    def error(self, problem: str, position: int | None = None) -> InvalidArrayError:
        """Return an error that names the line of `position`, by default the current line."""
        lines = self._text.count("\n", 0, self._position if position is None else position)
        return InvalidArrayError(f"line {self._first_line + lines}: {problem}")

    def _element_end(self, number: int) -> int | None:
        """Return where the next value ends, or None if that depends on text that is not read."""
        text = self._text
        try:
            _, end = _SYNTAX_DECODER.raw_decode(text, self._position)
        except json.JSONDecodeError as error:
            if error.msg.startswith("Unterminated") or _CUT_TOKEN_PATTERN.match(text, error.pos):
                return None
            found = text[error.pos : error.pos + 20]
            problem = f"element {number} is not JSON ({error.msg.removesuffix(' at')}: {found!r})"
            raise self.error(problem, error.pos) from None
        except ValueError as error:
            raise self.error(f"element {number} is invalid: {error}") from None
        except RecursionError:
            raise self.error(f"element {number} is nested too deeply") from None
        if text[end - 1].isdigit():  # A number has no closing character.
            if _CUT_TOKEN_PATTERN.match(text, end):
                return None
            if text[end] not in ",] \t\r\n":
                raise self.error(f"element {number} is not a JSON number")
        return end

    def _read(self, characters_min: int = 1) -> bool:
        """Drop the consumed text, and read more. Return False at the end of the input."""
        self._first_line += self._text.count("\n", 0, self._position)
        pieces, count = [self._text[self._position :]], 0
        self._text, self._position = "", 0
        try:
            while count < characters_min:
                if not is_readable(self._stream):
                    self._on_idle()
                chunk = self._stream.read1(CHUNK_BYTES)
                self._on_read(len(chunk))
                pieces.append(self._decoder.decode(chunk, final=not chunk))
                if "\0" in pieces[-1]:
                    self._text = "".join(pieces).partition("\0")[0]
                    raise self.error(
                        "the input contains zero bytes; name the encoding, for example --encoding "
                        "utf-16-le",
                        len(self._text),
                    )
                count += len(pieces[-1])
                if not chunk:
                    break
        except UnicodeDecodeError as error:
            self._text = "".join(pieces) + error.object[: error.start].decode(
                error.encoding, "replace"
            )
            problem = (
                "the array is cut off inside a character"
                if error.reason in ("unexpected end of data", "truncated data")
                else f"this is not {error.encoding.upper()} text; name the encoding, for example "
                "--encoding cp1252"
            )
            raise self.error(problem, len(self._text)) from None
        self._text = "".join(pieces)
        return count > 0
