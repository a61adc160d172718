"""Reads and decompresses batches: small ones on the event loop, and large ones in threads.

The caller passes a `Pace` (slicing/pace.py), which determines what happens with a large batch.
`PAUSING_PACE` waits for a thread while other tasks run, `NEVER_PAUSING_PACE` does the work
directly, and `BriefPace` raises WorkTooLong.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Awaitable, Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any, Final
from weakref import WeakValueDictionary

from ottla.record.compression import (
    DECOMPRESSED_BYTES_MAX,
    Buffer,
    Compression,
    TooLarge,
    decompress,
    decompress_to_view,
)
from storage.process.memory import MIB, BufferKind, budget
from storage.process.slicing import PAUSING_PACE, Pace, wait
from storage.vfs import NotCached, run_from_page_cache

type ThreadRunner = Callable[[Callable[[], Any]], Awaitable[Any]]
"""Runs a function away from the event loop, as `asyncio.to_thread` does."""

INLINE_READ_BYTES_MAX: Final = 128 * 1024
"""A larger read is made by a thread, even from the page cache."""
INLINE_COMPRESSED_BYTES_MAX: Final = 16 * 1024
INLINE_DECOMPRESSED_BYTES_MAX: Final = 128 * 1024
"""Records within this limit and INLINE_COMPRESSED_BYTES_MAX are decompressed on the event loop,
which is cheaper than a thread.
"""
CONCURRENT_DECOMPRESSIONS_MAX: Final = 4
"""How many larger batches are decompressed in memory at a time. The others wait."""
USUAL_DECOMPRESSED_BYTES_MAX: Final = 17 * MIB
"""A size that covers a decompressed batch of a topic with the default `max.message.bytes`."""
_EXPECTED_RATIO: Final = 8
"""Records that expand by more than this are decompressed again, into a larger buffer."""
_BYTES_PER_STEP: Final = 256
"""Decompressing this many bytes counts as one step of a `Pace`."""

reader_pool: Final = ThreadPoolExecutor(4, "look-up")  # the threads start with the first work
codec_pool: Final = ThreadPoolExecutor(2, "codec")
_decompression_semaphores: Final[
    WeakValueDictionary[tuple[asyncio.AbstractEventLoop, int], asyncio.Semaphore]
] = WeakValueDictionary()


def read_bytes[T](read: Callable[[], T], size: int, pace: Pace) -> T:
    """Call a function that reads `size` bytes of an open file."""
    if size <= INLINE_READ_BYTES_MAX:
        if pace is not PAUSING_PACE:
            return read()
        with contextlib.suppress(NotCached):
            return run_from_page_cache(read)
    return pace.in_thread(reader_pool, read)


@contextlib.contextmanager
def decompressed_records(
    packed: memoryview, codec: Compression, bytes_max: int, pace: Pace
) -> Iterator[Buffer]:
    """Provide the decompressed records of a batch. Raises the errors of `decompress`."""
    data: Buffer | None = None
    if codec is Compression.NONE:
        data = decompress_to_view(packed, codec, bytes_max)
    elif len(packed) <= INLINE_COMPRESSED_BYTES_MAX:
        with contextlib.suppress(TooLarge):
            data = decompress(packed, codec, min(bytes_max, INLINE_DECOMPRESSED_BYTES_MAX))
            pace.step(len(data) // _BYTES_PER_STEP)
    if data is not None:
        yield data
        return
    is_usual = bytes_max <= USUAL_DECOMPRESSED_BYTES_MAX
    size = USUAL_DECOMPRESSED_BYTES_MAX if is_usual else DECOMPRESSED_BYTES_MAX
    count = budget.item_limit_for(BufferKind.DECOMPRESSION, size, CONCURRENT_DECOMPRESSIONS_MAX)
    expected_bytes = len(packed) * _EXPECTED_RATIO
    with decompression_slot(count, pace):
        yield pace.in_thread(
            codec_pool,
            lambda: decompress_to_view(packed, codec, bytes_max, expected_bytes=expected_bytes),
        )


@contextlib.contextmanager
def decompression_slot(count: int, pace: Pace) -> Iterator[None]:
    """Wait until another large batch may be in memory.

    All callers with the same `count` share that many slots. Only work that can pause needs one.
    """
    with contextlib.ExitStack() as undo:
        if pace is PAUSING_PACE:
            key = asyncio.get_running_loop(), count
            semaphore = _decompression_semaphores.setdefault(key, asyncio.Semaphore(count))

            async def acquire() -> None:
                await semaphore.acquire()
                undo.callback(semaphore.release)

            wait(acquire())  # `wait` may raise even after the acquisition; `undo` then releases
        yield
