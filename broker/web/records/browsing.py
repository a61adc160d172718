"""One page of a topic's records, in the order of time, newest or oldest first.

Each partition is read in chunks, and the chunks are merged by timestamp. Within a partition, the
order is always that of the offsets. A search ends at a limit of time, bytes or records, and its
cursor continues exactly behind the last record that it has looked at.
"""

from __future__ import annotations

import heapq
import time
from collections import deque
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field
from typing import Final, Protocol

from ottla.client.fetcher import ConsumerRecord

SEARCH_SECONDS: Final = 3.0
SEARCH_BYTES: Final = 64 * 1024 * 1024
SEARCH_RECORDS: Final = 100_000
PAGE_BYTES: Final = 4 * 1024 * 1024
"""The record with which a page reaches this size is its last."""
CHUNK_RECORDS_MAX: Final = 1_000
CHUNKS_BYTES: Final = 8 * 1024 * 1024
"""For the chunks of all partitions together. Each may have one record, whatever its size."""


class Source(Protocol):
    """reading.Reader."""

    unpacked_bytes: int

    def read(self, index: int, offsets: range) -> Iterator[ConsumerRecord]: ...


@dataclass(slots=True)
class Page:
    """`cursor` continues the page. It is None if no record is left."""

    records: list[ConsumerRecord] = field(default_factory=list)
    searched: int = 0
    cursor: dict[int, int] | None = None


def browse(
    source: Source,
    ranges: Mapping[int, range],
    *,
    newest_first: bool,
    limit: int,
    matches: Callable[[ConsumerRecord], bool],
    size_of: Callable[[ConsumerRecord], int],
) -> Page:
    """Return up to `limit` matching records from these offsets of each partition."""
    deadline = time.monotonic() + SEARCH_SECONDS
    first = limit // max(len(ranges), 1) + 2
    chunks = _Chunks(source, first, CHUNKS_BYTES // max(len(ranges), 1), size_of)
    walk = chunks.backwards if newest_first else chunks.forwards
    merged = heapq.merge(
        *(walk(index, offsets) for index, offsets in ranges.items()),
        key=lambda record: record.timestamp,
        reverse=newest_first,
    )
    cursor = {index: one.stop if newest_first else one.start for index, one in ranges.items()}
    page = Page()
    size_bytes = 0
    for record in merged:
        if page.searched and (
            len(page.records) >= limit
            or size_bytes >= PAGE_BYTES
            or page.searched >= SEARCH_RECORDS
            or source.unpacked_bytes >= SEARCH_BYTES
            or time.monotonic() >= deadline
        ):
            page.cursor = cursor
            break
        page.searched += 1
        cursor[record.partition] = record.offset + (not newest_first)
        if matches(record):
            page.records.append(record)
            size_bytes += size_of(record)
    return page


@dataclass(frozen=True, slots=True)
class _Chunks:
    """Walks through a partition. Chunks begin with `first` offsets, and grow."""

    source: Source
    first: int
    bytes_max: int
    size_of: Callable[[ConsumerRecord], int]

    def forwards(self, index: int, offsets: range) -> Iterator[ConsumerRecord]:
        count = self.first
        while offsets:
            chunk: list[ConsumerRecord] = []
            size_bytes = 0
            for record in self.source.read(index, offsets):
                chunk.append(record)
                size_bytes += self.size_of(record)
                if len(chunk) >= count or size_bytes >= self.bytes_max:
                    offsets = range(record.offset + 1, offsets.stop)
                    break
            else:
                offsets = range(0)
            yield from chunk
            count = min(count * 4, CHUNK_RECORDS_MAX)

    def backwards(self, index: int, offsets: range) -> Iterator[ConsumerRecord]:
        """A log can only be read forwards, and compaction leaves gaps of any length in it."""
        width = self.first
        while offsets:
            low = max(offsets.start, offsets.stop - width)
            chunk: deque[ConsumerRecord] = deque()
            size_bytes = 0
            is_cut = False
            for record in self.source.read(index, range(low, offsets.stop)):
                chunk.append(record)
                size_bytes += self.size_of(record)
                if len(chunk) > 1 and (
                    len(chunk) > CHUNK_RECORDS_MAX or size_bytes > self.bytes_max
                ):
                    is_cut = True
                    break
            if is_cut:  # the records do not fit, so look closer to the end
                width = max(1, min(width // 2, offsets.stop - chunk[1].offset))
                continue
            yield from reversed(chunk)
            offsets = range(offsets.start, low)
            if len(chunk) * 4 <= CHUNK_RECORDS_MAX and size_bytes * 4 <= self.bytes_max:
                width *= 4
