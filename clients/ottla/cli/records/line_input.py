"""Reads the lines of `ottla produce`, with different encodings, line ends and empty lines.

A file is read twice. The first pass checks every line. If a line has a fault, nothing of the file
is sent, so that the command can be repeated. A pipe can be read only once, and its lines are sent
as they arrive.

| the input has | result |
|---|---|
| a byte-order mark | it sets the encoding and is removed, also inside joined files |
| UTF-16 without a mark | it is recognized by its zero bytes |
| lines that end with CR LF, or a file whose lines all end with CR | the same as with LF |
| empty lines where keys are expected, or at the end of a file | they are skipped |
| a file of text that is not UTF-8 | it is refused: the bytes do not show their encoding |
| other bytes, and everything with the encoding `binary` | the bytes of each line, unchanged |
"""

from __future__ import annotations

import codecs
import os
import re
import select
import stat
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from io import BufferedReader
from typing import Final, Protocol

from ottla.core.errors import ConfigError, OttlaError
from ottla.core.text.text_files import MARK_BYTES_MAX, MARKS, SAMPLE_BYTES, encoding_of

CHUNK_BYTES = 64 * 1024
LINE_BYTES_MAX = 64 * 1024 * 1024


BINARY: Final = "binary"
_SCAN_BYTES: Final = 64 * 1024
_CONTROL_CHARACTERS: Final = re.compile(rb"[\x00-\x08\x0e-\x1f]")
"""Control characters that text does not contain. Tabs and line ends are not among them."""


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
    except (OSError, ValueError):  # a stream in memory
        return True
    # A terminal may have typed characters that never become a complete line.
    if os.isatty(descriptor):
        return False
    try:
        return bool(select.select([descriptor], [], [], 0)[0])
    except (OSError, ValueError):  # Windows can wait only for sockets
        return os.path.isfile(descriptor)


@dataclass(frozen=True, slots=True)
class Form:
    """The format of an input: its encoding, its line ends and, for a file, its number of lines."""

    encoding: str | None = None
    """The input's encoding, or None to detect it.

    With None, a byte-order mark selects the encoding. Without a mark, the bytes are left unchanged
    unless they are recognized as UTF-16.
    """
    has_cr_line_ends: bool = False
    """Whether lines end with CR alone."""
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
                chunk = self._detect_encoding(chunk)
            if self._decoder is not None:
                chunk = self._decoder.decode(chunk).encode()
            if chunk:
                return chunk.replace(b"\r", b"\n") if self._form.has_cr_line_ends else chunk
        return b"" if self._decoder is None else self._decoder.decode(b"", final=True).encode()

    def _detect_encoding(self, chunk: bytes) -> bytes:
        """Choose the encoding, and return the first chunk without its byte-order mark."""
        while len(chunk) < MARK_BYTES_MAX and any(mark.startswith(chunk) for mark, _ in MARKS):
            more = self._stream.read1(MARK_BYTES_MAX - len(chunk))
            if not more:
                break
            chunk += more
        encoding = self._form.encoding
        marked_encoding, mark_bytes = next(
            ((e, len(m)) for m, e in MARKS if chunk.startswith(m)), (None, 0)
        )
        if marked_encoding is not None and encoding in (None, marked_encoding):
            encoding, chunk = marked_encoding, chunk[mark_bytes:]
        elif encoding is None:
            encoding = _detect_utf16_without_bom(chunk[:SAMPLE_BYTES])
        if encoding not in (None, "utf-8"):
            self._decoder = codecs.getincrementaldecoder(encoding)()
        return chunk


def _detect_utf16_without_bom(sample: bytes) -> str | None:
    """Return the encoding if the first bytes of a pipe look like UTF-16 text, or else None.

    UTF-16 without a byte-order mark is recognized by its zero bytes. Binary data with small numbers
    has zero bytes too, so a sample that decodes to control characters is not treated as text.
    """
    encoding, _ = encoding_of(sample)
    if encoding == "utf-8" or len(sample) < 4 or len(sample) % 2:
        return None
    return (
        None
        if _CONTROL_CHARACTERS.search(sample.decode(encoding, "replace").encode())
        else encoding
    )


def lines_of(
    stream: ByteStream,
    form: Form,
    on_idle: Callable[[], None] = lambda: None,
    on_read: Callable[[int], None] = lambda count: None,
) -> Iterator[tuple[int, bytes]]:
    """Yield the lines with their numbers, from 1. Raises UnicodeError for a wrong encoding."""
    for number, line in enumerate(read_lines(Utf8Stream(stream, form), on_idle, on_read), start=1):
        if form.line_count is not None and number > form.line_count:
            return
        if form.encoding == BINARY:
            yield number, line
        else:
            yield number, line.removeprefix(codecs.BOM_UTF8).removesuffix(b"\r")


def whole_of(stream: ByteStream, encoding: str | None) -> bytes:
    """Return all bytes of a stream, converted to UTF-8 if `encoding` names a text encoding.

    Raises UnicodeError if the bytes are not in that encoding.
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
    except (OSError, ValueError):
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
    if encoding is None:
        detected, mark_bytes = encoding_of(stream.read(SAMPLE_BYTES))
        stream.seek(start)
        if detected != "utf-8" and not mark_bytes:
            encoding = detected  # UTF-16 without a mark
    cr_ends = encoding != BINARY and _has_cr_only_line_ends(Utf8Stream(stream, Form(encoding)))
    stream.seek(start)
    form = Form(encoding, cr_ends)
    last_filled_line = number = 0
    first_non_utf8_line: int | None = None
    is_text = True
    try:
        for number, line in guard(lines_of(stream, form)):
            if not line:
                continue
            last_filled_line = number
            try:
                check(number, line)
            except ConfigError as error:
                raise ConfigError(f"{name}, line {number} {error}; nothing was sent") from None
            if encoding is None and not _is_utf8(line):
                first_non_utf8_line = first_non_utf8_line or number
                is_text = is_text and _CONTROL_CHARACTERS.search(line) is None
    except UnicodeError:
        raise ConfigError(
            f"{name}, after line {number}: this is not {encoding or 'UTF-16'} text; nothing was "
            "sent"
        ) from None
    if first_non_utf8_line is not None and is_text:
        raise ConfigError(
            f"{name}, line {first_non_utf8_line} is not UTF-8, and nothing was sent; name the "
            "encoding, for example --encoding cp1252, or send the bytes as they are with "
            "--encoding binary"
        )
    stream.seek(start)
    return Form(encoding, cr_ends, last_filled_line, number - last_filled_line)


def _has_cr_only_line_ends(stream: ByteStream) -> bool:
    """Return whether lines end with CR alone, as on old Macs."""
    has_cr = False
    try:
        while chunk := stream.read1(_SCAN_BYTES):
            if b"\n" in chunk:
                return False
            has_cr = has_cr or b"\r" in chunk
    except UnicodeError:
        return False
    return has_cr


def _is_utf8(line: bytes) -> bool:
    if line.isascii():
        return True
    try:
        line.decode()
    except UnicodeDecodeError:
        return False
    return True
