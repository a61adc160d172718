"""Writes the responses of one connection to its socket, with sendfile where possible.

A response consists of *parts*: bytes, and *slices*, which are byte ranges of log files. The writer
sends slices with sendfile, and other bytes through the transport. The transport's write buffer has
a high-water mark of 0, so `pause_writing` means that the buffer is not empty, and `resume_writing`
that it is empty. Sendfile bypasses this buffer: it copies from the page cache to the socket. The
writer uses it only while the buffer is empty, so that the bytes stay in order. uvloop has no
sendfile of its own and allows no watcher on a transport's descriptor. The writer therefore
duplicates the descriptor, and watches the duplicate until the socket is writable.

With TLS, and on systems without a reliable sendfile, slices are read in chunks and written like
other bytes.

Sendfile would block the event loop while it reads from the disk. So the writer first checks whether
all of a chunk is in the page cache. If it is not, a small pool of threads reads the chunk ahead,
and the writer continues when that is done.

When a slice of a log arrives here, it was either just appended or just *checked* against its
checksums (storage/segments/checking.py). If the peer is slow, that check can become outdated before
the slice is sent. The writer then reads and checks the rest again, and sends the checked bytes from
memory. If it finds damage, it closes the connection, so that the client discards the response and
fetches again.
"""

from __future__ import annotations

import asyncio
import copy
import os
import socket
from collections import deque
from collections.abc import Callable, Sequence
from concurrent.futures import Executor
from functools import partial
from typing import Final, Protocol, TypeAlias, cast, runtime_checkable
from weakref import WeakValueDictionary

from ottla.core.system.operating_system import HAS_SENDFILE, SEND_MORE, send_file
from storage.process.memory import budget
from storage.segments.checking import CheckedSlice, SliceCrcChecker, needs_crc_check
from storage.segments.slices import LogSlice
from storage.vfs import is_cached, read_if_cached

CHUNK_BYTES: Final = 1024 * 1024
"""The most that the writer sends or reads ahead at once. After sending that much to a fast peer, it
lets other connections run."""
TLS_CHUNK_BYTES: Final = 256 * 1024
INLINE_SLICE_BYTES_MAX: Final = 16 * 1024
"""A cached slice up to this size is copied into the response, which saves a system call."""
CONCURRENT_READS_MAX: Final = 8
_read_semaphores: Final[WeakValueDictionary[asyncio.AbstractEventLoop, asyncio.Semaphore]] = (
    WeakValueDictionary()
)


@runtime_checkable
class FileSlice(Protocol):
    """A range of a file. The writer reads `fileno()` and `position` again for each chunk."""

    @property
    def size(self) -> int: ...
    @property
    def position(self) -> int: ...
    def fileno(self) -> int: ...


ResponsePart: TypeAlias = "bytes | bytearray | memoryview | FileSlice"


class _SliceProgress:
    """How far a slice has been sent, and how far it has been found in the page cache.

    `sent` and `cached` are byte counts from the start of the slice. `check` is the progress of
    verifying its checksums again, or None if that has not begun.
    """

    __slots__ = ("cached", "check", "sent", "source")

    def __init__(self, source: FileSlice) -> None:
        self.source = source
        self.sent = 0
        self.cached = 0
        self.check: SliceCrcChecker | None = None


class ResponseWriter:
    """Sends parts in order. All methods must be called on the event loop's thread.

    `on_drained` is called when bytes that had to wait were sent. `on_failure` is called once, with
    a reason, if the rest of a response cannot be sent.
    """

    __slots__ = (
        "_chunk_bytes",
        "_closed",
        "_duplicate_socket",
        "_executor",
        "_file_bytes",
        "_is_blocked",
        "_is_waiting",
        "_is_watching_writable",
        "_loop",
        "_on_drained",
        "_on_failure",
        "_queue",
        "_queued_bytes",
        "_transport",
        "_uses_sendfile",
    )

    def __init__(
        self,
        loop: asyncio.AbstractEventLoop,
        transport: asyncio.Transport,
        executor: Executor,
        *,
        on_drained: Callable[[], None],
        on_failure: Callable[[str], None],
    ) -> None:
        self._loop = loop
        self._transport = transport
        self._executor = executor
        self._on_drained = on_drained
        self._on_failure = on_failure
        self._queue: deque[bytes | bytearray | memoryview | _SliceProgress] = deque()
        self._queued_bytes = 0
        self._file_bytes = 0  # the part of the queued bytes that is in slices
        self._is_blocked = False  # the transport holds bytes that the socket has not accepted
        # A slice waits for a writable socket, a read-ahead or the next iteration of the loop.
        self._is_waiting = False
        self._is_watching_writable = False
        self._closed = False
        self._duplicate_socket: socket.socket | None = None
        is_plain = transport.get_extra_info("sslcontext") is None
        self._uses_sendfile = is_plain and HAS_SENDFILE
        self._chunk_bytes = CHUNK_BYTES if self._uses_sendfile else TLS_CHUNK_BYTES
        # A TLS transport pauses when its buffer reaches the high-water mark, and other transports
        # pause when it exceeds the mark.
        transport.set_write_buffer_limits(high=0 if is_plain else 1, low=0)

    @property
    def unsent_bytes(self) -> int:
        """Bytes that the socket has not accepted. Slices count too, though they use no memory."""
        if not self._is_blocked:
            return self._queued_bytes
        return self._queued_bytes + self._transport.get_write_buffer_size()

    @property
    def held_bytes(self) -> int:
        """The unsent bytes that are in memory."""
        return self.unsent_bytes - self._file_bytes

    @property
    def is_empty(self) -> bool:
        return not self._is_blocked and not self._queue

    def write(self, data: bytes | bytearray) -> bool:
        """Send `data`, which the writer owns from now on. Return `is_empty`."""
        if self._closed or self._is_blocked or self._queue or len(data) > self._chunk_bytes:
            self.write_parts((data,))
        else:
            self._transport.write(data)
        return not self._is_blocked and not self._queue

    def write_parts(self, parts: Sequence[ResponsePart]) -> None:
        """Send the parts of one response."""
        if self._closed:
            return
        for part in parts:
            if isinstance(part, bytes | bytearray | memoryview):
                self._queue.append(part)
                self._queued_bytes += len(part)
            elif part.size:
                self._queue.append(_SliceProgress(part))
                self._queued_bytes += part.size
                self._file_bytes += part.size
        self._drain()

    def pause(self) -> None:
        """Stop sending, because the transport's buffer is not empty."""
        self._is_blocked = True

    def resume(self) -> None:
        self._is_blocked = False
        self._drain()
        self._report_drained()

    def close(self) -> None:
        """Discard unsent data, and close the duplicated descriptor."""
        self._closed = True
        self._queue.clear()
        self._queued_bytes = self._file_bytes = 0
        if self._duplicate_socket is not None:
            self._unwatch_writable()
            self._duplicate_socket.close()
            self._duplicate_socket = None

    def _report_drained(self) -> None:
        if not self._closed:
            self._on_drained()

    def _fail(self, reason: str) -> None:
        self.close()
        self._on_failure(reason)

    def _drain(self) -> None:
        """Send queued parts until the socket is full, a slice has to wait, or one chunk was
        sent.
        """
        queue = self._queue
        bytes_left = chunk_bytes = self._chunk_bytes
        while queue and not self._is_blocked and not self._is_waiting:
            part = queue[0]
            if bytes_left <= 0:
                self._is_waiting = True
                self._loop.call_soon(self._continue_sending)
            elif isinstance(part, _SliceProgress):
                bytes_left -= max(
                    self._send_slice_chunk(part), INLINE_SLICE_BYTES_MAX
                )  # short slices cost system calls too
            elif len(part) > chunk_bytes:
                queue[0] = memoryview(part)[chunk_bytes:]
                queue.appendleft(memoryview(part)[:chunk_bytes])
            elif self._uses_sendfile and len(queue) > 1 and isinstance(queue[1], _SliceProgress):
                self._send_bytes_before_slice(part)
            else:
                queue.popleft()
                self._queued_bytes -= len(part)
                bytes_left -= max(len(part), INLINE_SLICE_BYTES_MAX)
                self._transport.write(part)

    def _continue_sending(self) -> None:
        """Continue after the wait that `_is_waiting` marks."""
        self._is_waiting = False
        if not self._closed:
            self._drain()
            self._report_drained()

    def _send_bytes_before_slice(self, data: bytes | bytearray | memoryview) -> None:
        """Send the bytes that precede a slice directly to the socket."""
        # The flag keeps the kernel from sending the few header bytes in a packet of their own.
        try:
            sent = self._socket().send(data, SEND_MORE)
        except BlockingIOError, InterruptedError:
            self._watch_writable()
            return
        except OSError as error:
            self._fail(f"sending failed: {error.strerror}")
            return
        self._queued_bytes -= sent
        if sent == len(data):
            self._queue.popleft()
        else:
            self._queue[0] = memoryview(data)[sent:]
            self._watch_writable()

    def _send_slice_chunk(self, sending: _SliceProgress) -> int:
        """Send up to one chunk of a slice. Return the number of bytes sent."""
        source = sending.source
        unsent_bytes = source.size - sending.sent
        try:
            if sending.check is not None or needs_crc_check(source):
                return self._verify_next_slice_piece(sending)
            descriptor = source.fileno()
            position = source.position + sending.sent
            count = sending.cached - sending.sent
            if not count:
                count = min(unsent_bytes, self._chunk_bytes)
                sending.cached += count
                if isinstance(source, CheckedSlice):
                    if not (source.is_cached or is_cached(descriptor, position, count)):
                        return self._verify_next_slice_piece(sending)
                elif not is_cached(descriptor, position, count):
                    self._read_ahead(descriptor, position, count)
                    return 0
            if self._uses_sendfile:
                sent = send_file(self._socket(), descriptor, position, count)
            else:
                data = os.pread(descriptor, min(count, budget.response_bytes_max), position)
                sent = len(data)
                self._transport.write(data)
        except BlockingIOError, InterruptedError:
            self._watch_writable()
            return 0
        except (OSError, ValueError) as error:
            self._fail(f"sending records failed: {error}")
            return 0
        if sent == 0:
            # The response has announced its size, so the peer would wait forever for the rest.
            self._fail("sending records failed: the log segment was cut short")
            return 0
        sending.sent += sent
        self._file_bytes -= sent
        self._queued_bytes -= sent
        if sending.sent == source.size and self._queue:
            self._queue.popleft()
        return sent

    def _verify_next_slice_piece(self, sending: _SliceProgress) -> int:
        """Verify the next piece of a slice, and queue its unsent bytes.

        Returns the number of bytes to charge against the limit for one `_drain` call.
        """
        sending.check = sending.check or SliceCrcChecker(cast(LogSlice, sending.source))
        # Work on a copy, so that the check advances only once the whole piece is queued.
        check = copy.copy(sending.check)
        if (batches := check.check_cached_piece()) is not None:
            self._queue_verified_batches(sending, check, batches)
        else:
            self._is_waiting = True
            reading = self._loop.create_task(self._read_and_verify_piece(check))
            reading.add_done_callback(partial(self._on_piece_verified, sending, check))
        return self._chunk_bytes // 2

    async def _read_and_verify_piece(self, check: SliceCrcChecker) -> memoryview:
        """Read and check a piece in a thread, with at most CONCURRENT_READS_MAX such reads at a
        time.

        Without the limit, the threads could load a batch into memory for every connection while the
        event loop is too busy to send any.
        """
        async with _read_semaphores.setdefault(self._loop, asyncio.Semaphore(CONCURRENT_READS_MAX)):
            return await self._loop.run_in_executor(self._executor, check.read_and_check_piece)

    def _on_piece_verified(
        self, sending: _SliceProgress, check: SliceCrcChecker, reading: asyncio.Future[memoryview]
    ) -> None:
        error = "the broker stops" if reading.cancelled() else reading.exception()
        if self._closed:
            return
        if error is not None:
            self._fail(f"sending records failed: {error}")
            return
        self._queue_verified_batches(sending, check, reading.result())
        self._continue_sending()

    def _queue_verified_batches(
        self, sending: _SliceProgress, check: SliceCrcChecker, batches: memoryview
    ) -> None:
        """Queue the unsent bytes of checked batches.

        While memory is short, only a part of a large batch is queued, at least an eighth. The batch
        is then read and checked again for each further part.
        """
        size_max = max(budget.response_bytes_max, len(batches) // 8 + 1)
        piece_start = check.checked_bytes - len(batches)
        unsent = batches[sending.sent - piece_start :]
        data = unsent[:size_max]
        sending.sent += len(data)
        self._file_bytes -= len(data)
        if sending.sent >= check.checked_bytes:
            sending.check = check
        if sending.sent == sending.source.size:
            self._queue.popleft()
        step = min(self._chunk_bytes, budget.response_bytes_max)  # each is freed when it is sent
        for start in reversed(range(0, len(data), step)):
            self._queue.appendleft(data[start : start + step].tobytes())

    def _socket(self) -> socket.socket:
        """Return the duplicate of the transport's socket, which is created at its first use."""
        if self._duplicate_socket is None:
            original = self._transport.get_extra_info("socket")
            self._duplicate_socket = socket.socket(
                original.family, original.type, original.proto, fileno=os.dup(original.fileno())
            )
            self._duplicate_socket.setblocking(False)
        return self._duplicate_socket

    def _watch_writable(self) -> None:
        self._is_waiting = True
        self._is_watching_writable = True
        self._loop.add_writer(self._socket().fileno(), self._on_writable)

    def _unwatch_writable(self) -> None:
        if self._is_watching_writable and self._duplicate_socket is not None:
            self._is_watching_writable = False
            self._loop.remove_writer(self._duplicate_socket.fileno())

    def _on_writable(self) -> None:
        self._unwatch_writable()
        self._continue_sending()

    def _read_ahead(self, descriptor: int, position: int, count: int) -> None:
        """Load a range of a file into the page cache on a thread, and then continue."""
        self._is_waiting = True
        # The thread reads from a duplicate, since the segment may be closed meanwhile.
        duplicate = os.dup(descriptor)

        def read() -> None:
            try:
                os.pread(duplicate, count, position)
            finally:
                os.close(duplicate)
                self._loop.call_soon_threadsafe(self._continue_sending)

        self._executor.submit(read)


def read_if_in_page_cache(source: FileSlice) -> bytes | None:
    """Return the bytes of a slice of up to INLINE_SLICE_BYTES_MAX if they are in the page cache,
    else None.
    """
    size = source.size
    if (
        size > INLINE_SLICE_BYTES_MAX
        or budget.response_bytes_max <= INLINE_SLICE_BYTES_MAX
        or needs_crc_check(source)
    ):
        return None
    try:
        data = read_if_cached(source.fileno(), source.position, size)
    except OSError, ValueError:
        return None  # the writer meets the same error and closes the connection with its reason
    return data if data is not None and len(data) == size else None
