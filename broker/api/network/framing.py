"""The receive buffer of one connection, and the complete frames in it.

A frame is a length, followed by that many bytes (Kafka protocol guide, "Protocol primitives"):

    size      int32, big-endian, without these four bytes; 8 … `socket.request.max.bytes`
    content   `size` bytes: request header and body

Bytes are received into a pooled buffer. The buffer is returned to the pool as soon as it holds no
part of a frame, so an idle connection has none. A frame that does not fit gets a buffer of exactly
its size, which is allocated only after the length has been checked.

This module does no I/O. The connection reads into `writable()` and calls `received(count)`. Then it
calls `next_frame()` until that returns None, and `compact()` at the end.
"""

from __future__ import annotations

from struct import Struct
from typing import Final, TypeAlias

from broker.api.network.buffer_pool import BufferPool
from broker.api.network.proxy_protocol import UNEXPECTED_HEADER_MESSAGE, starts_proxy_header
from ottla.core.errors import DecodeError
from storage.process.buffers import single_use_buffer

_FRAME_SIZE_STRUCT: Final = Struct(">i")
SIZE_PREFIX_BYTES: Final = 4
API_KEY_STRUCT: Final = Struct(">h")
"""The first field of a frame's content."""
READ_BYTES_PER_LOOP_ITERATION: Final = 256 * 1024
"""After receiving this many bytes, a connection stops reading for one iteration (turn) of the event
loop, so that other connections are served.
"""
PLAINTEXT_READ_BYTES_MAX: Final = 4 * READ_BYTES_PER_LOOP_ITERATION
"""The most bytes of one read without TLS. The bytes of a large frame then count only a quarter
towards READ_BYTES_PER_LOOP_ITERATION, since they are only copied.
"""
REQUEST_BYTES_MIN: Final = 8
"""Every request header starts with an API key, a version and a correlation id."""

FrameBounds: TypeAlias = tuple[int, int]
"""The start (inclusive) and the end (exclusive) of a frame's content in its buffer."""


class FrameBuffer:
    """The received bytes of one connection. Slices of `view` are borrowed until `compact`."""

    __slots__ = (
        "_end",
        "_is_large",
        "_pool",
        "_start",
        "limit_name",
        "read_bytes_max",
        "request_bytes_max",
        "request_bytes_min",
        "view",
    )

    def __init__(self, pool: BufferPool, request_bytes_max: int) -> None:
        self._pool = pool
        self.read_bytes_max = READ_BYTES_PER_LOOP_ITERATION
        self.request_bytes_min = REQUEST_BYTES_MIN
        self.request_bytes_max = request_bytes_max
        self.limit_name = "socket.request.max.bytes"
        """The setting that `request_bytes_max` comes from."""
        self._is_large = False
        self._start = 0  # the start of the first frame that `next_frame` has not returned
        self._end = 0  # the end of the received bytes
        self.view = _NO_BUFFER
        """The buffer to which the positions of frames refer."""

    def writable(self) -> memoryview:
        """Return free space of 1 to `read_bytes_max` bytes. Fill it and call `received` at once."""
        if self.view is _NO_BUFFER:
            return self._pool.spare or self._pool.allocate_spare_buffer()
        return self.view[self._end : self._end + self.read_bytes_max] if self._end else self.view

    def received(self, count: int) -> bool:
        """Record that `count` bytes were received, and return whether `writable()` had space for
        more.
        """
        if self.view is _NO_BUFFER:
            self.view, self._pool.spare = self._pool.spare or _NO_BUFFER, None
        self._end += count
        return count < self.read_bytes_max and self._end < len(self.view)

    def next_frame(self) -> FrameBounds | None:
        """Return the start and end of the next complete frame's content in `view`, or None if there
        is none.

        Raises DecodeError if the length is out of bounds, even before the content has arrived.
        """
        start = self._start + SIZE_PREFIX_BYTES
        if self._end < start:
            return None
        (size,) = _FRAME_SIZE_STRUCT.unpack_from(self.view, self._start)
        if not self.request_bytes_min <= size <= self.request_bytes_max:
            raise DecodeError(
                _wrong_protocol_message(bytes(self.view[self._start : start]))
                or f"a frame of {size} bytes; the limits are {self.request_bytes_min} and "
                f"{self.request_bytes_max} ({self.limit_name})"
            )
        if start + size > self._end:
            return None
        self._start = start + size
        return start, self._start

    def put_back(self, start: int) -> None:
        """Let `next_frame` return its last frame again. `start` is the start of that frame's
        content.
        """
        self._start = start - SIZE_PREFIX_BYTES

    def release_if_served(self) -> bool:
        """If every received byte was served, return the buffer to the pool as its `spare`, and
        return True. This is a fast alternative to `compact`.

        If this returns False, the caller must use `compact`.
        """
        if not 0 < self._start == self._end or self._is_large or self._pool.spare is not None:
            return False
        self._pool.spare, self.view = self.view, _NO_BUFFER
        self._start = self._end = 0
        return True

    def required_buffer_bytes(self) -> int:
        """Return the size of the buffer that the frame in progress needs; 0 if it needs no larger
        one.
        """
        if self._is_large or self._end - self._start < SIZE_PREFIX_BYTES:
            return 0
        (size,) = _FRAME_SIZE_STRUCT.unpack_from(self.view, self._start)
        total: int = SIZE_PREFIX_BYTES + size
        return total if total > len(self.view) else 0

    def starts_with(self, content: bytes) -> bool:
        """Return whether the frame in progress begins with these bytes, as far as it has
        arrived.
        """
        start = self._start + SIZE_PREFIX_BYTES
        return content.startswith(self.view[start : min(start + len(content), self._end)])

    def grow(self, total: int) -> None:
        """Move the frame in progress to a buffer of `total` bytes, the result of
        `required_buffer_bytes`.
        """
        rest = self.view[self._start : self._end]
        buffer = single_use_buffer(total)
        buffer[: len(rest)] = rest
        self._pool.release(self.view)
        self.view = buffer
        self._is_large = True
        self._start, self._end = 0, len(rest)

    def compact(self) -> int:
        """Release the buffer if it is empty, or else free space at its end.

        Call this after `next_frame` has returned None. Earlier frames must not be used afterwards.
        Returns the size of a large buffer that was released, else 0.
        """
        rest = self._end - self._start
        if rest == 0:
            return self.release()
        if self._start and not self._is_large:
            self.view[:rest] = self.view[self._start : self._end]
            self._start, self._end = 0, rest
        return 0

    def release(self, *, is_borrowed: bool = False) -> int:
        """Discard all received bytes. Return the size of a released large buffer, else 0.

        `is_borrowed` means that a request still uses the buffer, so no other connection may get it.
        """
        if self.view is _NO_BUFFER:
            return 0
        freed = 0
        if self._is_large:
            freed = len(self.view)
            self._is_large = False
        else:
            self._pool.release(self.view, is_borrowed=is_borrowed)
        self.view = _NO_BUFFER
        self._start = self._end = 0
        return freed

    @property
    def pending_bytes(self) -> int:
        """The number of received bytes that `next_frame` has not returned."""
        return self._end - self._start


def _wrong_protocol_message(first: bytes) -> str | None:
    """Return a message that names the client's protocol if it is not Kafka's, or None if it is
    unknown.
    """
    if first[:2] == b"\x16\x03":
        return "the client speaks TLS, but this listener does not; correct its security.protocol"
    if first in (b"GET ", b"HEAD", b"POST", b"PUT ", b"OPTI"):
        return "the client speaks HTTP, but this port is for Kafka's protocol"
    if starts_proxy_header(first):
        return UNEXPECTED_HEADER_MESSAGE
    return None


_NO_BUFFER: Final = memoryview(b"")
