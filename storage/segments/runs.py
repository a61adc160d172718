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

from collections import defaultdict, deque
from dataclasses import dataclass
from struct import Struct
from struct import error as struct_error
from typing import Final, TypeAlias

from ottla.core.errors import DecodeError
from ottla.record.batch import (
    CONTROL_BIT,
    LENGTH_OVERHEAD,
    TRANSACTIONAL_BIT,
    BatchHeader,
    read_header,
)

# Length, leader epoch, the low byte of the attributes, largest timestamp, producer id.
_BATCH_HEADER_STRUCT: Final = Struct(">8xIi6xB12xqq")
# Base offset, last offset delta.
_OFFSET_FIELDS_STRUCT: Final = Struct(">q15xi")
_TRANSACTION_BITS: Final = TRANSACTIONAL_BIT | CONTROL_BIT
_RECENT_TRANSACTIONAL_MAX: Final = 100
"""This many of the last transactional batches are reported too.

The log needs them to exclude aborted records from consumer lag.
"""

IndexCandidate: TypeAlias = tuple[int, int, int, int, int]
"""A batch that may get an index entry or end a block: its position, its end, its last offset, the
largest timestamp of the run so far, and the last offset of that timestamp's batch."""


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
        return _read_batch_run(data, size_max, first.leader_epoch, gap, batches_kept)
    except struct_error:
        raise DecodeError("a batch has an incomplete header") from None


def _read_batch_run(
    data: memoryview, size_max: int, run_epoch: int, gap: int, batches_kept: int
) -> BatchRun:
    unpack = _BATCH_HEADER_STRUCT.unpack_from
    by_producer: defaultdict[int, list[int]] = defaultdict(list)
    transactions = _TransactionPositions()
    marks: list[IndexCandidate] = []
    max_timestamp, max_timestamp_position = -1, 0
    position, last_position, mark_after = 0, 0, gap
    while position < size_max:
        length, leader_epoch, attributes, timestamp, producer_id = unpack(data, position)
        end = position + length + LENGTH_OVERHEAD
        if end > size_max or leader_epoch != run_epoch:
            break
        if timestamp > max_timestamp:
            max_timestamp, max_timestamp_position = timestamp, position
        if not attributes & _TRANSACTION_BITS or transactions.note(
            position, producer_id, attributes
        ):
            by_producer[producer_id].append(position)
        if position > mark_after:
            marks.append(
                _read_index_candidate(data, position, end, max_timestamp, max_timestamp_position)
            )
            mark_after = position + gap
        last_position, position = position, end
    # The last batch is always marked.
    if mark_after != last_position + gap or not marks:
        marks.append(
            _read_index_candidate(
                data, last_position, position, max_timestamp, max_timestamp_position
            )
        )
    count = transactions.marker_count + sum(map(len, by_producer.values()))
    latest_positions = (
        at
        for key, batch_positions in by_producer.items()
        if key >= 0
        for at in batch_positions[-batches_kept:]
    )
    positions = {*latest_positions, *transactions.ends, *transactions.recent}
    return BatchRun(data[:position], count, marks, sorted(positions))


def _read_index_candidate(
    data: memoryview, position: int, end: int, newest: int, newest_position: int
) -> IndexCandidate:
    base_offset, delta = _OFFSET_FIELDS_STRUCT.unpack_from(data, position)
    newest_base_offset, newest_delta = _OFFSET_FIELDS_STRUCT.unpack_from(data, newest_position)
    return position, end, base_offset + delta, newest, newest_base_offset + newest_delta


class _TransactionPositions:
    """Collects the positions of transactional batches.

    `ends` has the first batch and the marker of each transaction, and `recent` has the latest
    batches with records.
    """

    __slots__ = ("_begun", "ends", "marker_count", "recent")

    def __init__(self) -> None:
        self.ends: list[int] = []
        self.recent: deque[int] = deque(maxlen=_RECENT_TRANSACTIONAL_MAX)
        self.marker_count = 0
        self._begun: set[int] = set()

    def note(self, position: int, producer_id: int, attributes: int) -> bool:
        """Note a batch of a transaction. Returns whether it has records, and not a marker."""
        if attributes & CONTROL_BIT:
            self._begun.discard(producer_id)
            self.ends.append(position)
            self.marker_count += 1
            return False
        if producer_id not in self._begun:
            self._begun.add(producer_id)
            self.ends.append(position)
        self.recent.append(position)
        return True
