"""Drops the pages of followers from the page cache, which leaves it to the consumers.

Nobody reads what a follower has written, and filling fresh pages takes a third of the CPU under
bulk load. A follower keeps these parts of its log:

    part                                    who reads it
    the last TAIL_BYTES                     followers and consumers, after a failover
    all from the last producer snapshot     a truncation, on the event loop
      below the high watermark on
    all above the index point               a start after a crash
    the first bytes of each file            a start, and checks of the file's identity

The index point follows only with a recovery snapshot, so a follower takes one every STEP_BYTES.
Internal, compacted and damaged logs keep all pages, and so do logs that somebody reads below the
tail, such as for a move. With write caching nothing is dropped, because that would force syncs.
"""

from __future__ import annotations

import contextlib
from collections.abc import Iterable, Iterator, Sequence
from typing import Final, NamedTuple

from ottla.core.system.operating_system import drop_cached_pages
from storage.log.log import Log
from storage.log.reader import TAIL_BYTES
from storage.producers.snapshots import INTERVAL_BYTES_PER_PRODUCER
from storage.segments.write_queue import QueuedFile

STEP_BYTES: Final = 16 << 20
READ_PAUSE_MS: Final = 60_000
"""A log keeps its pages for this long after a read of its older part."""
_ALIGNMENT_BYTES: Final = 2 << 20
"""The kernel drops only whole folios, which have at most this size."""
_HEAD_BYTES: Final = 64 << 10


class PageRange(NamedTuple):
    file: QueuedFile
    start: int
    end: int


def choose_logs(logs: Iterable[Log], now_ms: int) -> list[Log]:
    """Return the logs that have pages to drop, and make their recovery snapshots due."""
    chosen = []
    for log in logs:
        if log.writes.appended_bytes < TAIL_BYTES + STEP_BYTES or not _may_drop_pages(log, now_ms):
            continue
        ranges = _cached_ranges(log, log.log_end_offset)
        step_bytes = max(STEP_BYTES, len(log.producers) * INTERVAL_BYTES_PER_PRODUCER)
        if sum(end - start for _, start, end in ranges) >= step_bytes:
            chosen.append(log)
            if log.index_point < log.log_end_offset:
                log.snapshots.request_snapshot()
    return chosen


def take_ranges(log: Log, high_watermark: int) -> list[PageRange]:
    """Return the ranges that `drop_pages` may drop, and count them as dropped."""
    end_offset = log.snapshots.stored.keep_newest_below(min(high_watermark, log.index_point))
    ranges = [*_cached_ranges(log, end_offset)]
    for file, _, end in ranges:
        file.dropped_size = end
    return ranges


def drop_pages(ranges: Sequence[PageRange]) -> None:
    """Drop the pages. Blocks."""
    for file, start, end in ranges:
        with contextlib.suppress(OSError):  # this is only advice
            first = max(start, _HEAD_BYTES)
            drop_cached_pages(file.fileno(), first, end - first)


def _may_drop_pages(log: Log, now_ms: int) -> bool:
    read_ms = log.reader.lagging_read_ms
    is_read = read_ms is not None and now_ms < read_ms + READ_PAUSE_MS
    is_special = log.topic.startswith("__") or log.config.compacts or log.damage.ranges
    return log.is_follower() and log.writes.keeps_unsynced and not (is_special or is_read)


def _cached_ranges(log: Log, end_offset: int) -> Iterator[PageRange]:
    """Yield the ranges below `end_offset` and the tail that this process has written and kept."""
    kept_bytes = TAIL_BYTES
    for segment in reversed(log.segments):
        if not isinstance(file := segment.files.log, QueuedFile):
            return
        end, kept_bytes = segment.size - kept_bytes, max(kept_bytes - segment.size, 0)
        if end_offset < segment.next_offset:
            # A truncation begins to read a little before the batch that it looks for.
            end = min(end, segment.indexes.position_in_memory(end_offset) - _HEAD_BYTES)
        if end < segment.size:
            end -= end % _ALIGNMENT_BYTES
        if end > max(file.dropped_size, _HEAD_BYTES):
            yield PageRange(file, file.dropped_size, end)
