"""Scans many verified batches at once for a follower's append, without an object for each. Pure.

A *run* is whole batches of one leader epoch whose bytes a checksum has checked. One pass over their
headers finds the few batches that need further work: the batches for the sparse indexes (the
*marks*), the last batches of each producer, and the first batch and the marker of each transaction.
The follower thus derives its indexes and its producer state from the same bytes that it writes.
Both are complete after every append, so nothing has to be rebuilt later, after a crash or when the
follower becomes the leader.

A *block* is about 32 KiB of a segment's batches, with one checksum.
"""

from __future__ import annotations

from dataclasses import dataclass
from struct import error as struct_error
from typing import Final

from ottla.core.errors import DecodeError
from ottla.record.batch import BatchHeader, read_header
from storage.loops import loops
lazy from storage.loops.batches import IndexCandidate

_RECENT_TRANSACTIONAL_MAX: Final = 100
"""This many of the last transactional batches are reported too.

The log needs them to exclude aborted records from consumer lag.
"""


@dataclass(frozen=True, slots=True)
class BatchRun:
    """Consecutive batches of one leader epoch, with the positions of those that need work."""

    batches: memoryview
    count: int
    marks: list[IndexCandidate]
    """The batches that may get an index entry or end a block. The last mark is the run's last
    batch.
    """
    producer_batch_positions: list[int]
    """The positions of the batches that determine the producers' state, ascending."""

    @property
    def last(self) -> BatchHeader:
        position, *_ = self.marks[-1]
        return read_header(self.batches, position)


def read_batch_run(data: memoryview, size_max: int, gap: int, batches_kept: int) -> BatchRun:
    """Return the run at the start of `data`: its first batch, and more up to `size_max` bytes.

    A batch is marked if it begins more than `gap` bytes after the last marked one. The last
    `batches_kept` batches of each producer determine its state. Raises DecodeError if the first
    batch or a header is incomplete.
    """
    first = read_header(data)
    if first.size > len(data):
        raise DecodeError("a batch is incomplete")
    size_max = min(max(size_max, first.size), len(data))
    try:
        marks, by_producer, transactional, beginnings, markers = loops.scan_headers(
            data, size_max, first.leader_epoch, gap
        )
    except IndexError, struct_error:
        raise DecodeError("a batch has an incomplete header") from None
    positions = {*beginnings, *markers}
    positions.update(transactional[max(0, len(transactional) - _RECENT_TRANSACTIONAL_MAX) :])
    for producer_id, producer_positions in by_producer.items():
        if producer_id >= 0:
            positions.update(producer_positions[-batches_kept:])
    count = len(markers) + sum(map(len, by_producer.values()))
    _, end, *_ = marks[-1]
    return BatchRun(data[:end], count, marks, sorted(positions))
