"""Removes the bytes of deleted records from the segment that contains the log start offset. Pure.

Retention deletes only whole segments. An *erasure* is a pass of the compactor that replaces the
batches below the log start offset with batches that have no records:

    before    [ deleted batches ........................ | kept batches ]
    after     [ filler | header | marker | filler ] [ kept batches ]

A *header* is an emptied batch that keeps its producer's sequences. The last headers of each
producer stay with their markers, so a replay from any producer snapshot leads to the right state.
*Fillers* cover the other offsets, each within one leader epoch. The segment therefore gets no gap,
which a log without compaction would treat as damage. The batch that contains the log start offset
loses its deleted records, as in a compaction.
"""

from __future__ import annotations

from collections import defaultdict, deque
from collections.abc import Iterator
from itertools import chain
from typing import Final, NamedTuple

from ottla.record.batch import BatchHeader, iter_headers, read_header
from ottla.record.build import empty_batch
from ottla.record.compression import Buffer
from storage.compaction.filter import emptied_batch, read_record_spans, rebuild_batch

HEADERS_PER_PRODUCER: Final = 5
"""A producer can retry this many batches."""


class _KeptBatch(NamedTuple):
    """A deleted batch that a producer's state needs. `marker` is None unless it is a marker."""

    header: BatchHeader
    marker: bytes | None


class DeletedBatches:
    """Collects what must stay of the batches below `start_offset`."""

    def __init__(self, start_offset: int) -> None:
        self.record_count = 0
        """How many deleted records these batches contain, without markers."""
        self._start_offset = start_offset
        self._by_producer: defaultdict[int, deque[_KeptBatch]] = defaultdict(deque)
        self._epoch_ends: list[tuple[BatchHeader, BatchHeader]] = []
        """The first and the last batch of each leader epoch."""

    def add(self, batches: bytes) -> bytes:
        """Note the deleted batches at the start of `batches`, and return the other batches.

        Raises RewriteError.
        """
        for position, header in iter_headers(batches):
            if header.next_offset > self._start_offset:
                rest = without_records_below(batches[position:], self._start_offset)
                self.record_count += header.record_count - read_header(rest).record_count
                return rest
            marker = None
            if header.is_control:
                marker = batches[position : position + header.size]
            else:
                self.record_count += header.record_count
            if header.producer_id >= 0:
                history = self._by_producer[header.producer_id]
                _add_keeping_last_batches(history, _KeptBatch(header, marker))
            first = header
            if self._epoch_ends and self._epoch_ends[-1][0].leader_epoch == header.leader_epoch:
                first, _ = self._epoch_ends.pop()
            self._epoch_ends.append((first, header))
        return b""

    def replacements(self) -> Iterator[Buffer]:
        """Yield the batches that replace the deleted ones, in offset order."""
        batches = chain.from_iterable(self._by_producer.values())
        kept = deque(sorted(batches, key=lambda batch: batch.header.base_offset))
        for first, last in self._epoch_ends:
            offset = first.base_offset
            while kept and kept[0].header.base_offset < last.next_offset:
                header, marker = kept.popleft()
                if offset < header.base_offset:
                    yield _filler(offset, header.base_offset, header)
                yield marker or emptied_batch(header)
                offset = header.next_offset
            if offset < last.next_offset:
                yield _filler(offset, last.next_offset, last)


def without_records_below(batches: bytes, start_offset: int) -> bytes:
    """Return `batches` without those records of the first batch that lie below `start_offset`.

    The batch keeps its offsets and sequences, as in a compaction. It stays unchanged if its records
    cannot be read. Raises RewriteError.
    """
    header = read_header(batches)
    if header.base_offset >= start_offset:
        return batches
    data, spans = read_record_spans(batches[: header.size], header)
    kept_spans = [span for span in spans if header.base_offset + span[2] >= start_offset]
    if len(kept_spans) == len(spans):
        return batches
    first = rebuild_batch(header, data, kept_spans) if kept_spans else emptied_batch(header)
    return b"".join([first, batches[header.size :]])


def _add_keeping_last_batches(history: deque[_KeptBatch], kept: _KeptBatch) -> None:
    """Add a producer's batch. Keep its last headers, the marker after each, and the last one."""
    if len(history) > 1 and all(each.marker for each in (history[-2], history[-1], kept)):
        history.pop()
    history.append(kept)
    while sum(not each.header.is_control for each in history) > HEADERS_PER_PRODUCER:
        history.popleft()


def _filler(base_offset: int, end_offset: int, neighbour: BatchHeader) -> Buffer:
    return empty_batch(
        base_offset, end_offset - 1, neighbour.leader_epoch, max_timestamp=neighbour.max_timestamp
    )
