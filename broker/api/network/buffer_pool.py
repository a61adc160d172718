"""The receive buffers that all connections share."""

from __future__ import annotations

from typing import Final

from storage.runtime.memory import UNLIMITED

POOLED_BUFFER_BYTES: Final = 128 * 1024
"""The size of a pooled receive buffer. It takes five requests with Java's default batch in one
read. A larger frame gets a buffer of exactly its size."""
SMALL_BUFFER_BYTES: Final = 4 * 1024
"""The size of a receive buffer while all pooled ones are in use. Small requests never wait."""


class BufferPool:
    """Receive buffers of one size. The buffer that was returned last is used next: it is most
    likely still in the CPU's cache."""

    __slots__ = ("_free", "_free_max", "used", "used_max")

    def __init__(self, free_max: int) -> None:
        self._free: list[memoryview] = []
        self._free_max = free_max
        self.used = 0
        self.used_max = UNLIMITED
        """With so many buffers in use, the next ones have only SMALL_BUFFER_BYTES."""

    def peek(self) -> memoryview:
        """The buffer that `take` returns next. A read that finds nothing then keeps none."""
        free = self._free
        size = POOLED_BUFFER_BYTES if self.used < self.used_max else SMALL_BUFFER_BYTES
        if not free or len(free[-1]) != size:
            free[-1:] = [memoryview(bytearray(size))]
        return free[-1]

    def take(self) -> memoryview:
        """A writable view of arbitrary bytes, the caller's until `give`."""
        if not self._free:
            self.peek()
        self.used += 1
        return self._free.pop()

    def give(self, buffer: memoryview, *, is_borrowed: bool = False) -> None:
        """Return a buffer of `take`. `is_borrowed`: a slice of it is still in use."""
        self.used -= 1
        if len(self._free) < self._free_max and not is_borrowed:
            self._free.append(buffer)

    @property
    def free_count(self) -> int:
        return len(self._free)
