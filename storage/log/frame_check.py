"""Decompresses a producer's records only to learn whether that works (SAFETY.md, rule 19).

The output is discarded, so a batch may have any decompressed size:

| records | decompressed by | into |
|---|---|---|
| few | the event loop | a buffer of `_INLINE_BYTES_MAX` |
| usual | a thread of `codec_pool` | that thread's buffer of `_THREAD_BYTES_MAX` |
| larger | the one thread of `_stream_pool` | nothing: they are read as a stream |

A decompression bomb therefore delays only other batches of the last kind. It uses the memory of
one codec window, which is at most 128 MiB for zstd, or of one snappy block.
"""

from __future__ import annotations

import contextlib
import threading
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import Final

from ottla.core.errors import DecodeError
from ottla.record.compression import Compression, TooLarge, decompressed_size, new_buffer
from ottla.record.frames import check_whole_frame
from storage.process.slicing import Pace
from storage.process.threads import INLINE_COMPRESSED_BYTES_MAX, codec_pool

_INLINE_PACKED_BYTES_MAX: Final = 128 << 10
"""Larger input goes to a thread. The slower gzip has the limit INLINE_COMPRESSED_BYTES_MAX."""
_INLINE_BYTES_MAX: Final = 1 << 20
_THREAD_BYTES_MAX: Final = 4 << 20
_BYTES_PER_STEP: Final = 2048
_RECORD_BYTES_MIN: Final = 7

_stream_pool: Final = ThreadPoolExecutor(1, "large-batches")
_buffers: Final = threading.local()


def check_decompresses(
    packed: memoryview, codec: Compression, record_count: int, pace: Pace
) -> None:
    """Raise DecodeError if the records do not decompress, or are too short for their count."""
    check_whole_frame(packed, codec, pace.step)
    size = _measure(packed, codec, pace)
    if size < record_count * _RECORD_BYTES_MIN:
        raise DecodeError(f"{record_count} records cannot decompress to only {size} bytes")


def _measure(packed: memoryview, codec: Compression, pace: Pace) -> int:
    """Return the decompressed size, by the first way that has room for the output."""
    is_slow = codec is Compression.GZIP
    if len(packed) <= (INLINE_COMPRESSED_BYTES_MAX if is_slow else _INLINE_PACKED_BYTES_MAX):
        with contextlib.suppress(TooLarge):
            size = decompressed_size(packed, codec, _buffer()[:_INLINE_BYTES_MAX], pace.step)
            pace.step(size // _BYTES_PER_STEP)
            return size
    with contextlib.suppress(TooLarge):
        return pace.in_thread(codec_pool, lambda: decompressed_size(packed, codec, _buffer()))
    return pace.in_thread(_stream_pool, partial(decompressed_size, packed, codec, None))


def _buffer() -> memoryview:
    """Return this thread's output buffer. Nobody reads it, so paused checks may share it."""
    buffer: memoryview | None = getattr(_buffers, "output", None)
    if buffer is None:
        buffer = _buffers.output = new_buffer(_THREAD_BYTES_MAX)
    return buffer
