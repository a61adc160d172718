"""The receive buffers that all connections share."""

from __future__ import annotations

from typing import Final

from storage.process.memory import UNLIMITED

POOLED_BUFFER_BYTES: Final = 128 * 1024
"""The size of a pooled receive buffer. Five produce requests with the Java client's default batch
size fit into it. A larger frame gets a buffer of exactly its size.
"""
SMALL_BUFFER_BYTES: Final = 4 * 1024
"""The size of a receive buffer while all pooled ones are in use. Small requests never wait."""


class BufferPool:
    """A pool of receive buffers, with one `spare` buffer that is ready for the next socket read.

    Most reads contain only whole requests, so their buffer is free again right after the read. A
    connection takes the buffer by setting `spare` to None, and returns it by assigning it to
    `spare`. The pool needs a further buffer only if another read happens while `spare` is taken.
    """

    __slots__ = ("_free", "_free_max", "_lent_count", "_used_max", "spare")

    def __init__(self, free_max: int) -> None:
        self.spare: memoryview | None = None
        self._free: list[memoryview] = []
        self._free_max = free_max
        self._lent_count = 0
        """The number of buffers outside the free list: those of connections, and `spare`."""
        self._used_max = UNLIMITED

    @property
    def used(self) -> int:
        return self._lent_count - (self.spare is not None)

    def limit(self, used_max: int) -> None:
        """Limit the buffers in use. Beyond `used_max`, further buffers have only
        SMALL_BUFFER_BYTES.
        """
        self._used_max = used_max
        self._release_spare()

    def allocate_spare_buffer(self) -> memoryview:
        """Set `spare` to a buffer for the next read, and return it."""
        if self._lent_count >= self._used_max:
            self.spare = memoryview(bytearray(SMALL_BUFFER_BYTES))
        else:
            self.spare = self._free.pop() if self._free else _new_buffer()
        self._lent_count += 1
        return self.spare

    def release(self, buffer: memoryview, *, is_borrowed: bool = False) -> None:
        """Return a buffer to the pool. `is_borrowed` means that a slice of it is still in use."""
        self._release_spare()
        self._lent_count -= 1
        is_wanted = len(self._free) < self._free_max and len(buffer) == POOLED_BUFFER_BYTES
        if is_wanted and not is_borrowed:
            self._free.append(buffer)

    def _release_spare(self) -> None:
        """Return the spare buffer to the pool, so that the next read chooses the size of its buffer
        again.
        """
        spare, self.spare = self.spare, None
        if spare is not None:
            self.release(spare)


def _new_buffer() -> memoryview:
    return memoryview(bytearray(POOLED_BUFFER_BYTES))
