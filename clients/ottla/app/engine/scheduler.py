"""Decides which records run next, when to fetch, and what may be committed.

This module does no I/O and reads no clock. A *run* is a list of records for one worker, and a
*bookmark* is the offset to commit for a partition.

The scheduler combines the queues of all assigned partitions of one listener (partition_queue.py).
Records are *held* from their fetch until they are finished, and *fresh* until their queue first
considers them for a run. A *batch* is a run that the user's handler receives as one list.
"""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Collection
from heapq import heapify, heappop, heappush
from itertools import count
from typing import Final

from ottla.app.engine.bookmark import Bookmark
from ottla.app.engine.partition_queue import (
    FetchedRecord,
    Partition,
    PartitionQueue,
    RecordFilter,
    Run,
)
from ottla.core.errors import OttlaError

# A fetch starts only below these limits, so one fetch can exceed them. The byte limits count only
# the values of records.
AHEAD_RECORDS_MAX: Final = 1_000
"""The most records that are fetched ahead.

A higher limit is slower, since waiting records leave the CPU's cache.
"""
AHEAD_BYTES_MAX: Final = 32 * 2**20
BLOCKED_PARTITION_BYTES_MAX: Final = 16 * 2**20
"""A partition in which no record may start is paused once it holds this many bytes."""
HELD_RECORDS_MAX: Final = 200_000
HELD_BYTES_MAX: Final = 256 * 2**20


class Scheduler[R: FetchedRecord]:
    """Schedules the partitions of one listener round-robin. Retries that are due come first."""

    def __init__(self) -> None:
        self._queues: dict[Partition, PartitionQueue[R]] = {}
        self._ready_queues: OrderedDict[PartitionQueue[R], None] = OrderedDict()
        """The queues that may have a record to start."""
        # The queues whose bookmarks have changed since `pop_changed_bookmarks`.
        self._changed: set[PartitionQueue[R]] = set()
        self._paused: set[Partition] = set()
        # A heap of (due time in ms, sequence number that breaks ties, run).
        self._retries: list[tuple[float, int, Run[R]]] = []
        self._sequence = count()
        self._is_serial = False
        self._batch_size = 0
        """The size that batches wait for, or 0 if batches do not wait."""
        self._batch_wait_ms = 0.0
        self._queues_with_arrivals: set[PartitionQueue[R]] = set()

    def configure(self, *, is_serial: bool, batch: int | None, batch_wait_ms: float) -> None:
        """Set the listener's options.

        Call this method before `assign`. With `is_serial`, a partition has one run at a time, in
        offset order.
        """
        self._is_serial = is_serial
        self._batch_size = batch if batch and batch_wait_ms else 0
        self._batch_wait_ms = batch_wait_ms

    @property
    def unfinished_record_count(self) -> int:
        return sum(queue.unfinished_record_count for queue in self._queues.values())

    @property
    def partitions(self) -> list[Partition]:
        return list(self._queues)

    def assign(self, partition: Partition, bookmark: Bookmark) -> None:
        self._queues[partition] = PartitionQueue(partition, bookmark, is_serial=self._is_serial)

    def revoke(self, partitions: Collection[Partition]) -> None:
        """Start no more runs in these partitions. Their runs in progress can still finish."""
        for partition in partitions:
            if (queue := self._queues.pop(partition, None)) is not None:
                self._ready_queues.pop(queue, None)
                self._paused.discard(partition)
        self._retries = [retry for retry in self._retries if self.owns(retry[2])]
        heapify(self._retries)

    def owns(self, run: Run[R]) -> bool:
        """Whether the partition of the run is still assigned."""
        return self._queues.get(run.queue.partition) is run.queue

    def set_log_start_offset(self, partition: Partition, offset: int) -> None:
        if (queue := self._queues.get(partition)) is not None:
            queue.coverage.log_start_offset = offset

    def add(
        self, partition: Partition, records: list[R], wanted: RecordFilter[R] | None = None
    ) -> None:
        """Accept fetched records. Those that `wanted` omits count as finished.

        Raises OttlaError if the offsets of the partition went backwards.
        """
        if (queue := self._queues.get(partition)) is None:
            return
        first, last = records[0].offset(), records[-1].offset()
        is_repeated = queue.last_offset is not None and first <= queue.last_offset
        # Ascending offsets span at least as many positions as there are records.
        if is_repeated or last - first < len(records) - 1:
            raise OttlaError(
                f"the offsets of topic {partition[0]}, partition {partition[1]} went backwards: "
                "the topic was truncated or created again"
            )
        queue.add(records, wanted)
        if self._batch_size:
            self._queues_with_arrivals.add(queue)
        self._ready_queues[queue] = None

    def skip_to(self, partition: Partition, offset: int) -> None:
        """Report that the consumer has delivered all records below `offset`.

        The bookmark can then pass a transaction marker, so that the marker does not count as lag.
        """
        if (queue := self._queues.get(partition)) is not None and queue.skip_to(offset):
            self._changed.add(queue)

    def take(self, size: int, now_ms: float) -> Run[R] | None:
        """Start a run of up to `size` records. Returns None if no record may start."""
        if self._retries and self._retries[0][0] <= now_ms:
            return heappop(self._retries)[2]
        self.start_batch_waits(now_ms)
        for _ in range(len(self._ready_queues)):
            queue = self._ready_queues.popitem(last=False)[0]
            if self._batch_size and queue.waits_for_full_batch(size, now_ms):
                self._ready_queues[queue] = None
            elif (run := queue.take(size)) is not None:
                self._ready_queues[queue] = None
                return run
        return None

    def start_batch_waits(self, now_ms: float) -> None:
        """Begin the wait for a full batch, for the records added since the last call."""
        while self._queues_with_arrivals:
            self._queues_with_arrivals.pop().set_batch_deadline(now_ms + self._batch_wait_ms)

    def put_back(self, run: Run[R]) -> None:
        """Undo `take`. A record that has never failed can then join a batch again."""
        if run.attempt == 1:
            self.settle(run, 0)
        elif self.owns(run):
            heappush(self._retries, (0.0, next(self._sequence), run))

    def settle(self, run: Run[R], finished: int, kept: int = 0) -> None:
        """Finish the first `finished` records of the run, and keep the next `kept` records in it.

        The remaining records return to their queue.
        """
        run.queue.settle(run, finished, kept)
        if finished:
            self._changed.add(run.queue)
        if self.owns(run):
            self._ready_queues[run.queue] = None

    def retry(self, run: Run[R], due_ms: float) -> None:
        """Start a run again at `due_ms`. Its keys stay locked."""
        if self.owns(run):
            run.attempt += 1
            heappush(self._retries, (due_ms, next(self._sequence), run))

    def split(self, run: Run[R]) -> None:
        """Let a failed batch start again in halves. This does not count as an attempt."""
        if self.owns(run):
            run.queue.split(run)
            self._ready_queues[run.queue] = None
            self._ready_queues.move_to_end(
                run.queue, last=False
            )  # The halves go first, since an outage is detected only when single records fail.

    def pop_changed_bookmarks(self) -> dict[Partition, Bookmark]:
        """Return the bookmarks that changed since the last call."""
        changed, self._changed = self._changed, set()
        return {queue.partition: queue.bookmark() for queue in changed}

    def next_fetch_exclusions(self) -> frozenset[Partition] | None:
        """Return the partitions to leave out of the next fetch, or None if a limit forbids it."""
        nonempty_queues = [
            queue for queue in self._queues.values() if queue.unfinished_record_count
        ]
        self._paused = {queue.partition for queue in nonempty_queues if self._must_pause(queue)}
        runnable_queues = [
            queue
            for queue in nonempty_queues
            if queue in self._ready_queues and queue.partition not in self._paused
        ]
        fresh_counts = [
            queue.unstarted_record_count
            for queue in runnable_queues
            if queue.unstarted_record_count >= self._batch_size
        ]
        # The byte limits come last, since a queue may have to sum its records' sizes.
        has_capacity = (
            sum(fresh_counts) < AHEAD_RECORDS_MAX
            and sum(queue.unfinished_record_count for queue in nonempty_queues) < HELD_RECORDS_MAX
            and sum(queue.held_bytes() for queue in runnable_queues) < AHEAD_BYTES_MAX
            and sum(queue.held_bytes() for queue in nonempty_queues) < HELD_BYTES_MAX
        )
        return frozenset(self._paused) if has_capacity else None

    def _must_pause(self, queue: PartitionQueue[R]) -> bool:
        """Return whether to pause the fetches of a partition.

        A partition is paused if none of its records may start, and it still has fresh records or
        holds `BLOCKED_PARTITION_BYTES_MAX`. It stays paused until it has no fresh records and is
        below that size.
        """
        if queue in self._ready_queues and queue.partition not in self._paused:
            return False
        return queue.unstarted_record_count > 0 or queue.held_bytes() >= BLOCKED_PARTITION_BYTES_MAX
