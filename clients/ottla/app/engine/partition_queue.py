"""Tracks the unfinished records of one partition, and decides which of them may start.

This module does no I/O and reads no clock. A *run* is a list of records for one worker.

Several workers handle one partition at once, but records with the same key stay in order. A key is
*locked* while a run contains a record with that key. An unfinished record is *fresh* (its key has
not been examined yet), in a *run*, or *parked* behind an earlier record of its key.

The *bookmark* is what gets committed: the first unfinished offset, and metadata of limited size
that lists the other unfinished offsets (bookmark.py). A *batch* is a run that the user's handler
receives as one list. Invariants:

1. At most one run has records of a key, and they are the oldest unfinished ones of that key.
2. The bookmark's metadata has room for the offsets of all records that are not fresh. A fresh
   record is examined only if its offset would fit too.

The fast path: if there is only one run and no parked record, the run is simply a slice of the fresh
records, and its keys are not read. The keys are locked only when a second run is requested. The
sizes of values are also summed only on demand, so most records finish without being measured.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from dataclasses import dataclass, field
from heapq import heappop, heappush
from typing import Any, Final, Protocol, TypeAlias, TypeVar

from ottla.app.engine.bookmark import Bookmark, fits
from ottla.app.engine.coverage import Coverage
from ottla.app.outages import FailureHistory

Partition: TypeAlias = tuple[str, int]
OrderKey: TypeAlias = bytes | int

_OFFSETS_ALWAYS_FITTING_BOOKMARK: Final = 256
"""A bookmark's metadata can list at least this many offsets, however far apart they are."""
_SCAN_RECORDS_MIN: Final = 64
"""The fewest fresh records that one search for unlocked keys asks for."""


class FetchedRecord(Protocol):
    """A record as confluent-kafka returns it. Its length is the size of its value."""

    def offset(self) -> Any: ...
    def key(self) -> bytes | None: ...
    def __len__(self) -> int: ...


R = TypeVar("R", bound=FetchedRecord)
RecordFilter: TypeAlias = Callable[[list[R], Coverage], list[R]]
"""Returns those of a partition's fetched records that need a call."""


@dataclass(slots=True, eq=False)
class Run[R: FetchedRecord]:
    """Records of one partition, in ascending order, that one worker handles in turn."""

    queue: PartitionQueue[R]
    records: list[R]
    keys: set[OrderKey] = field(default_factory=set)
    attempt: int = 1
    started_at: float = 0.0
    history: FailureHistory | None = None
    """The failures of the run's only record."""


class PartitionQueue[R: FetchedRecord]:
    """The unfinished records of one partition, starting at `bookmark`.

    Records must be added in ascending order. With `is_serial`, all records are ordered as if they
    had one key.
    """

    def __init__(
        self, partition: Partition, bookmark: Bookmark, *, is_serial: bool = False
    ) -> None:
        self.partition = partition
        self.coverage = Coverage(bookmark)
        self.order_key = _constant_order_key if is_serial else _order_key
        # A record is *held* from its arrival until it is finished.
        self.unfinished_record_count = 0
        self.last_offset: int | None = None
        """The offset of the last record that was added."""
        self._held_bytes: int | None = 0
        """The size of the values of the unfinished records, or None if they are not counted.

        If it is None, all these records are fresh or in the run of the fast path.
        """
        # Every record below this offset is finished, unless it is in `_tracked_offsets`.
        self._end_offset = bookmark.end_offset
        self._inherited_offsets = deque(bookmark.unfinished)
        """The offsets that the previous owner left unfinished, and that have not arrived yet."""
        self._tracked_offsets = set(bookmark.unfinished)
        """The offsets that are inherited and not fetched yet, parked, or in a run with locked keys.
        """
        self._fresh_records: list[R] = []
        self._fast_path_run: Run[R] | None = None
        self._locked_keys: set[OrderKey] = set()
        self._parked: dict[OrderKey, deque[R]] = {}
        self._ready_heap: list[tuple[int, OrderKey]] = []
        """A heap with the oldest waiting record of each unlocked key.

        It may have outdated entries.
        """
        self._run_sizes: dict[int, int] = {}
        """For each offset of a failed batch, the largest run that may begin with it."""
        self._arrivals: deque[tuple[float, int]] = deque()
        """Pairs of a time and an offset.

        At that time, the records up to the offset (inclusive) have waited long enough for a batch.
        """
        # The records up to this offset (inclusive) have waited long enough for a full batch.
        self._due_offset = -1

    @property
    def unstarted_record_count(self) -> int:
        return len(self._fresh_records)

    def held_bytes(self) -> int:
        """Return the size of the values of all unfinished records."""
        if self._held_bytes is None:
            running = self._fast_path_run.records if self._fast_path_run else ()
            self._held_bytes = sum(map(len, self._fresh_records)) + sum(map(len, running))
        return self._held_bytes

    def has_records_blocked_by(self, run: Run[R]) -> bool:
        """Return whether other records wait for the run, because they have one of its keys."""
        return any(key in self._parked for key in run.keys)

    def bookmark(self) -> Bookmark:
        """Return the progress to commit."""
        end = self._end_offset
        return Bookmark(
            end,
            tuple(sorted(filter(end.__gt__, self._tracked_offsets))),
            read_from=self.coverage.read_from,
            gapless_from=self.coverage.gapless_from,
        )

    def add(self, records: list[R], wanted: RecordFilter[R] | None = None) -> None:
        """Append the `wanted` fetched records, except those that the previous owner finished."""
        self.coverage.add(records)
        first = records[0].offset()
        if self.last_offset is None and first < self.bookmark().offset:
            # The first record lies below the committed offset, so the consumer has reset an offset
            # that was out of range. The bookmark describes an earlier log, and is discarded.
            self._end_offset = first
            self._inherited_offsets.clear()
            self._tracked_offsets.clear()
        self.last_offset = records[-1].offset()
        if self._inherited_offsets or first < self._end_offset:
            records = self._apply_inherited_bookmark(records)
        if wanted is not None:
            records = wanted(records, self.coverage)
        self._update_unfinished_totals(records, 1)
        self._fresh_records += records

    def skip_to(self, offset: int) -> bool:
        """Advance the bookmark to `offset`, past offsets without records such as transaction
        markers. This happens only if all records are finished. Returns whether the bookmark moved.
        """
        if self.last_offset is None or self.unfinished_record_count or offset <= self._end_offset:
            return False
        self._end_offset = offset
        self.coverage.skip_to(offset)
        return True

    def take(self, size: int) -> Run[R] | None:
        """Start a run of up to `size` records, oldest first.

        Returns None if no record may start.
        """
        if not (self._fresh_records or self._ready_heap):
            return None
        if self._fast_path_run is None and not self._tracked_offsets and self._fresh_records:
            count = self._count_startable_in_bookmark(size)
            self._fast_path_run = Run(self, self._fresh_records[:count])
            del self._fresh_records[:count]
            return self._fast_path_run
        self._leave_fast_path()
        run: Run[R] = Run(self, [])
        self._add_fresh_records(run, self._add_parked_records(run, size))
        self._locked_keys |= run.keys
        return run if run.records else None

    def set_batch_deadline(self, due_ms: float) -> None:
        """Let the records added since the last call wait for a full batch until `due_ms`."""
        if self.last_offset is not None:
            self._arrivals.append((due_ms, self.last_offset))

    def waits_for_full_batch(self, size: int, now_ms: float) -> bool:
        """Return whether the records that may start should wait for a fuller batch."""
        while self._arrivals and self._arrivals[0][0] <= now_ms:
            self._due_offset = self._arrivals.popleft()[1]
        if (
            self._run_sizes
            or len(self._fresh_records) >= size
            or not (self._ready_heap or self._fresh_records)
        ):
            return False
        oldest_offset = (
            self._ready_heap[0][0] if self._ready_heap else self._fresh_records[0].offset()
        )
        waiting_count = len(self._fresh_records) + sum(map(len, self._parked.values()))
        return oldest_offset > self._due_offset and waiting_count < size

    def settle(self, run: Run[R], finished: int, kept: int) -> None:
        """Finish the first `finished` records of the run, and keep the next `kept` records in it.

        The remaining records return to the queue.
        """
        done, returned_records = run.records[:finished], run.records[finished + kept :]
        run.records = run.records[finished : finished + kept]
        if done:
            self._end_offset = max(self._end_offset, done[-1].offset() + 1)
            self._update_unfinished_totals(done, -1)
        if run is self._fast_path_run:
            self._fresh_records[:0] = returned_records
            self._fast_path_run = run if kept else None
            return
        offsets = [record.offset() for record in done]
        self._tracked_offsets.difference_update(offsets)
        if self._run_sizes:
            for offset in offsets:
                self._run_sizes.pop(offset, None)
        for record in reversed(returned_records):
            self._parked.setdefault(self.order_key(record), deque()).appendleft(record)
        unlocked_keys = run.keys.difference(map(self.order_key, run.records))
        run.keys -= unlocked_keys
        self._locked_keys -= unlocked_keys
        for key in self._parked.keys() & unlocked_keys:
            heappush(self._ready_heap, (self._parked[key][0].offset(), key))

    def split(self, run: Run[R]) -> None:
        """Let the records of a failed batch start again in runs of half its size."""
        self._leave_fast_path()
        half = (len(run.records) + 1) // 2
        for record in run.records:
            self._run_sizes[record.offset()] = half
        self.settle(run, 0, 0)

    def _apply_inherited_bookmark(self, records: list[R]) -> list[R]:
        """Skip the records that the previous owner finished, and park its unfinished ones."""
        for index, record in enumerate(records):
            offset = record.offset()
            while self._inherited_offsets and self._inherited_offsets[0] < offset:
                self._tracked_offsets.discard(
                    self._inherited_offsets.popleft()
                )  # the record was compacted away or deleted
            if offset >= self._end_offset:
                return records[index:]
            if self._inherited_offsets and self._inherited_offsets[0] == offset:
                self._inherited_offsets.popleft()
                key = self.order_key(record)
                self._parked.setdefault(key, deque()).append(record)
                heappush(self._ready_heap, (offset, key))
                self._update_unfinished_totals([record], 1)
        return []

    def _add_parked_records(self, run: Run[R], size: int) -> int:
        """Add parked records to the run, and return the size that the run may have."""
        while self._ready_heap and len(run.records) < size:
            offset, key = heappop(self._ready_heap)
            parked = self._parked.get(key)
            if parked is None or key in self._locked_keys or parked[0].offset() != offset:
                continue
            if not run.records:
                size = min(size, self._run_sizes.get(offset, size))
            run.records.append(parked.popleft())
            run.keys.add(key)
            if parked:
                heappush(self._ready_heap, (parked[0].offset(), key))
            else:
                del self._parked[key]
        return size

    def _add_fresh_records(self, run: Run[R], size: int) -> None:
        """Fill the run up to `size` with fresh records, and park those whose key is locked."""
        while len(run.records) < size and (
            fitting_count := self._count_startable_in_bookmark(max(size, _SCAN_RECORDS_MIN))
        ):
            examined = 0
            for record in self._fresh_records[:fitting_count]:
                examined += 1
                self._tracked_offsets.add(record.offset())
                key = self.order_key(record)
                if key in self._locked_keys:
                    self._parked.setdefault(key, deque()).append(record)
                    continue
                run.records.append(record)
                run.keys.add(key)
                if len(run.records) == size:
                    break
            del self._fresh_records[:examined]

    def _count_startable_in_bookmark(self, wanted: int) -> int:
        """Return how many of `wanted` fresh records may start without overflowing the bookmark."""
        count = min(wanted, len(self._fresh_records))
        if not count or len(self._tracked_offsets) + count <= _OFFSETS_ALWAYS_FITTING_BOOKMARK:
            return count
        first = min(self._tracked_offsets, default=self._fresh_records[0].offset())
        while count and not fits(
            len(self._tracked_offsets) + count, self._fresh_records[count - 1].offset() - first
        ):
            count //= 2
        return count

    def _leave_fast_path(self) -> None:
        """Lock the keys and track the offsets of the fast path's run, so that another run can
        start.
        """
        self._held_bytes = self.held_bytes()
        if (run := self._fast_path_run) is not None:
            self._fast_path_run = None
            run.keys = set(map(self.order_key, run.records))
            self._locked_keys |= run.keys
            self._tracked_offsets.update([record.offset() for record in run.records])

    def _update_unfinished_totals(self, records: list[R], sign: int) -> None:
        """Add the records to the held totals if `sign` is 1, or subtract them if it is -1."""
        self.unfinished_record_count += sign * len(records)
        if self._tracked_offsets:
            self._held_bytes = self.held_bytes() + sign * sum(map(len, records))
        else:
            self._held_bytes = None


def _order_key(record: FetchedRecord) -> OrderKey:
    """Return the key that orders a record.

    A record without a key uses its offset, so such records have no order among each other.
    """
    key = record.key()
    return record.offset() if key is None else key


def _constant_order_key(_: FetchedRecord) -> OrderKey:
    return b""
