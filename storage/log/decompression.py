"""Decompresses a producer's records for the leader's checks (SAFETY.md, rule 19).

Most formats do not declare the size of their output. So each way is tried until one has room:

| records | decompressed by | in memory at a time |
|---|---|---|
| up to `_INLINE_BYTES_MAX` | the event loop | one batch, in a buffer that is used again |
| up to USUAL_DECOMPRESSED_BYTES_MAX | a thread of `codec_pool` | a few batches |
| larger | the one thread of `_large_batch_pool` | one batch |

A decompression bomb therefore delays only other batches of the last kind, unless the broker has
memory for only one usual batch. It uses at most the caller's limit and one window of its codec.
"""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import Final

from ottla.record.compression import (
    Buffer,
    Compression,
    TooLarge,
    decompress_to_view,
    decompress_with_buffer,
    new_buffer,
)
from ottla.record.frames import check_whole_frame
from storage.process.slicing import Pace
from storage.process.threads import (
    INLINE_COMPRESSED_BYTES_MAX,
    USUAL_DECOMPRESSED_BYTES_MAX,
    decompressed_records,
    decompression_slot,
)

_INLINE_PACKED_BYTES_MAX: Final = 128 << 10
"""Larger input goes to a thread. The slower gzip has the limit INLINE_COMPRESSED_BYTES_MAX."""
_INLINE_BYTES_MAX: Final = 1 << 20
_BYTES_PER_STEP: Final = 2048
_STEPS_PER_BATCH: Final = 32

_large_batch_pool: Final = ThreadPoolExecutor(1, "large-batches")
_free_buffers: Final[list[memoryview | None]] = [None]
"""The inline buffer, unless a check is using it. It is None until its first use."""


def check_decompressed[T](
    packed: memoryview, codec: Compression, bytes_max: int, pace: Pace, check: Callable[[Buffer], T]
) -> T:
    """Decompress the records of a batch, and return the result of `check` for them.

    `check` borrows the records until it returns, and may pause. `bytes_max` must be at least 1 MiB.
    Raises TooLarge if the records have more bytes, and DecodeError if they do not decompress.
    """
    pace.step(_STEPS_PER_BATCH)
    check_whole_frame(packed, codec, pace.step)
    is_slow = codec is Compression.GZIP
    if len(packed) <= (INLINE_COMPRESSED_BYTES_MAX if is_slow else _INLINE_PACKED_BYTES_MAX):
        with contextlib.suppress(TooLarge), _borrow_buffer() as buffer:
            if buffer is not None:
                data = decompress_with_buffer(packed, codec, buffer, pace.step)
                pace.step(len(data) // _BYTES_PER_STEP)
                return check(data)
    usual_bytes_max = min(bytes_max, USUAL_DECOMPRESSED_BYTES_MAX)
    try:
        with decompressed_records(packed, codec, usual_bytes_max, pace) as data:
            return check(data)
    except TooLarge:
        if usual_bytes_max == bytes_max:
            raise
    decompress = partial(decompress_to_view, packed, codec, bytes_max, expected_bytes=bytes_max)
    with decompression_slot(1, pace):
        return check(pace.in_thread(_large_batch_pool, decompress))


@contextlib.contextmanager
def _borrow_buffer() -> Iterator[memoryview | None]:
    """Provide the inline buffer, or None if a paused check is using it."""
    try:
        buffer = _free_buffers.pop() or new_buffer(_INLINE_BYTES_MAX)
    except IndexError:
        buffer = None
    try:
        yield buffer
    finally:
        if buffer is not None:
            _free_buffers.append(buffer)
