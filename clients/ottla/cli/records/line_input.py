"""Reads the lines of `ottla produce`, and converts them to UTF-8.

A file is read twice. The first pass checks every line. If a line has a fault, nothing of the file
is sent, so that the command can be repeated. A pipe can be read only once, and its lines are sent
as they arrive.

| the input has | result |
|---|---|
| a byte-order mark | it sets the encoding and is removed, also inside joined files |
| a byte-order mark of another encoding than the named one | it is refused |
| lines that end with CR LF | the same as with LF |
| empty lines where keys are expected, or at the end of a file | they are skipped |
| bytes that are not UTF-8, or zero bytes | they are refused, unless an encoding is named |
| a CR inside the first line | it is refused, since all lines may end with CR |
| anything, with the encoding `binary` | the bytes of each line, unchanged |
"""

from __future__ import annotations

import codecs
import os
import select
import stat
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from io import BufferedReader
from typing import Final, Protocol

from ottla.core.errors import ConfigError, OttlaError

CHUNK_BYTES = 64 * 1024
LINE_BYTES_MAX = 64 * 1024 * 1024

BINARY: Final = "binary"
MARKS: Final = (
    (codecs.BOM_UTF8, "utf-8"),
    (codecs.BOM_UTF32_LE, "utf-32-le"),  # begins with the mark of UTF-16, so it is checked first
    (codecs.BOM_UTF32_BE, "utf-32-be"),
    (codecs.BOM_UTF16_LE, "utf-16-le"),
    (codecs.BOM_UTF16_BE, "utf-16-be"),
)
"""The byte-order marks, each with its encoding."""
_MARK_BYTES_MAX: Final = 4
_BINARY_ADVICE: Final = "or send the bytes as they are with --encoding binary"


class InvalidLineError(ConfigError):
    """A line is not text. The message begins with the number of the line."""


class ByteStream(Protocol):
    def read1(self, size: int, /) -> bytes: ...

    def fileno(self) -> int: ...


def read_lines(
    stream: ByteStream,
    on_idle: Callable[[], None],
    on_read: Callable[[int], None] = lambda count: None,
) -> Iterator[bytes]:
    """Yield the lines of a stream without their newline. The last line need not have one.

    Calls `on_idle` when nothing more can be read at once, and `on_read` with each number of bytes
    read.
    """
    pieces: list[bytes] = []
    pending_bytes = 0
    while chunk := stream.read1(CHUNK_BYTES):
        on_read(len(chunk))
        first, newline, rest = chunk.partition(b"\n")
        pieces.append(first)
        pending_bytes += len(first)
        if pending_bytes > LINE_BYTES_MAX:
            raise OttlaError(
                f"a line has more than {LINE_BYTES_MAX} bytes; no broker accepts that. If it is a "
                "JSON array, --array sends each element as a record"
            )
        if newline:
            yield b"".join(pieces)
            *lines, last = rest.split(b"\n")
            yield from lines
            pieces, pending_bytes = [last], len(last)
        if not is_readable(stream):
            on_idle()
    if pending_bytes:
        yield b"".join(pieces)


def is_readable(stream: ByteStream) -> bool:
    """Return whether a read would return at once."""
    try:
        descriptor = stream.fileno()
    except OSError, ValueError:  # a stream in memory
        return True
    # A terminal may have typed characters that never become a complete line.
    if os.isatty(descriptor):
        return False
    try:
        return bool(select.select([descriptor], [], [], 0)[0])
    except OSError, ValueError:  # Windows can wait only for sockets
        return os.path.isfile(descriptor)


@dataclass(frozen=True, slots=True)
class Form:
    """The format of an input: its encoding and, for a file, its number of lines."""

    encoding: str | None = None
    """The input's encoding. None means that of the byte-order mark, or else UTF-8."""
    line_count: int | None = None
    """The number of lines up to the last that is not empty, or None if it is unknown."""
    trailing_empty_lines: int = 0
    """The number of empty lines at the end of the file."""


class Utf8Stream:
    """Converts the text of a stream to UTF-8, and removes the byte-order mark."""

    def __init__(self, stream: ByteStream, form: Form) -> None:
        self._stream = stream
        self._form = form
        self._decoder: codecs.IncrementalDecoder | None = None
        self._has_begun = form.encoding == BINARY

    def fileno(self) -> int:
        return self._stream.fileno()

    def read1(self, size: int, /) -> bytes:
        while chunk := self._stream.read1(size):
            if not self._has_begun:
                self._has_begun = True
                chunk = self._apply_mark(chunk)
            if self._decoder is not None:
                chunk = self._decoder.decode(chunk).encode()
            if chunk:
                return chunk
        return b"" if self._decoder is None else self._decoder.decode(b"", final=True).encode()

    def _apply_mark(self, chunk: bytes) -> bytes:
        """Choose the encoding, and return the first chunk without its byte-order mark.

        Raises InvalidLineError if the mark contradicts the named encoding.
        """
        while len(chunk) < _MARK_BYTES_MAX and any(mark.startswith(chunk) for mark, _ in MARKS):
            more = self._stream.read1(_MARK_BYTES_MAX - len(chunk))
            if not more:
                break
            chunk += more
        encoding = self._form.encoding
        marked_encoding, mark_bytes = next(
            ((e, len(m)) for m, e in MARKS if chunk.startswith(m)), (None, 0)
        )
        if marked_encoding is not None:
            # The name "utf-16" fits both byte orders.
            if encoding and not marked_encoding.startswith(encoding.removesuffix("-sig")):
                raise InvalidLineError(
                    f"line 1 begins with the byte-order mark of {marked_encoding.upper()}, so it "
                    f"is not {encoding}; use --encoding {marked_encoding}"
                )
            encoding, chunk = marked_encoding, chunk[mark_bytes:]
        elif encoding in ("utf-16", "utf-32"):
            raise InvalidLineError(
                "line 1 has no byte-order mark; name the byte order, as in --encoding "
                f"{encoding}-le"
            )
        if encoding not in (None, "utf-8"):
            self._decoder = codecs.getincrementaldecoder(encoding)()
        return chunk


def lines_of(
    stream: ByteStream,
    form: Form,
    on_idle: Callable[[], None] = lambda: None,
    on_read: Callable[[int], None] = lambda count: None,
) -> Iterator[tuple[int, bytes]]:
    """Yield the lines with their numbers, from 1.

    Raises InvalidLineError, or UnicodeError if an encoding other than UTF-8 does not fit.
    """
    garbled_mark = _garbled_utf8_mark(form.encoding)
    for number, line in enumerate(read_lines(Utf8Stream(stream, form), on_idle, on_read), start=1):
        if form.line_count is not None and number > form.line_count:
            return
        if form.encoding == BINARY:
            yield number, line
            continue
        if garbled_mark and line.startswith(garbled_mark):
            raise InvalidLineError(
                f"line {number} begins with the byte-order mark of UTF-8, so it is not "
                f"{form.encoding}; send the joined files one by one"
            )
        text = line.removeprefix(codecs.BOM_UTF8).removesuffix(b"\r")
        if form.encoding is None and 0 in text:
            raise InvalidLineError(
                f"line {number} contains zero bytes; name the encoding, for example --encoding "
                f"utf-16-le, {_BINARY_ADVICE}"
            )
        if not _is_utf8(text):
            raise InvalidLineError(
                f"line {number} is not UTF-8; name the encoding, for example --encoding cp1252, "
                f"{_BINARY_ADVICE}"
            )
        if number == 1 and b"\r" in text:
            raise InvalidLineError(
                f"line 1 contains a CR that ends no line; end the lines with LF, {_BINARY_ADVICE}"
            )
        yield number, text


def _garbled_utf8_mark(encoding: str | None) -> bytes:
    """Return the letters that `encoding` reads in the mark of UTF-8, or b"" if it reads none."""
    if encoding is None or encoding in (BINARY, "utf-8"):
        return b""
    try:
        return codecs.BOM_UTF8.decode(encoding).encode()
    except UnicodeError:
        return b""


def whole_of(stream: ByteStream, encoding: str | None) -> bytes:
    """Return all bytes of a stream, converted to UTF-8 if `encoding` names a text encoding.

    Raises InvalidLineError or UnicodeError if the bytes are not in that encoding.
    """
    source = stream if encoding is None else Utf8Stream(stream, Form(encoding))
    data = bytearray()
    while chunk := source.read1(CHUNK_BYTES):
        data += chunk
        if len(data) > LINE_BYTES_MAX:
            raise OttlaError(
                f"the input has more than {LINE_BYTES_MAX} bytes; no broker accepts such a record"
            )
    return bytes(data)


def is_file(stream: ByteStream) -> bool:
    """Return whether the stream is a file, which can be read twice."""
    try:
        return stat.S_ISREG(os.fstat(stream.fileno()).st_mode)
    except OSError, ValueError:
        return False


def examine(
    stream: BufferedReader,
    name: str,
    encoding: str | None,
    check: Callable[[int, bytes], object],
    guard: Callable[[Iterator[tuple[int, bytes]]], Iterator[tuple[int, bytes]]],
) -> Form:
    """Check every line of a file, rewind it, and return how its lines must be read.

    Raises ConfigError for the first line with a fault. `check` receives each line that is not
    empty, and raises ConfigError for a fault. `guard` passes all lines on, or refuses the file.
    """
    start = stream.tell()
    last_filled_line = number = 0
    try:
        for number, line in guard(lines_of(stream, Form(encoding))):
            if not line:
                continue
            last_filled_line = number
            try:
                check(number, line)
            except ConfigError as error:
                raise ConfigError(f"{name}, line {number} {error}; nothing was sent") from None
    except InvalidLineError as error:
        raise ConfigError(f"{name}, {error}; nothing was sent") from None
    except UnicodeError:
        raise ConfigError(
            f"{name}, after line {number}: this is not {encoding or 'UTF-16'} text; nothing was "
            "sent"
        ) from None
    stream.seek(start)
    return Form(encoding, last_filled_line, number - last_filled_line)


def _is_utf8(line: bytes) -> bool:
    if line.isascii():
        return True
    try:
        line.decode()
    except UnicodeDecodeError:
        return False
    return True
