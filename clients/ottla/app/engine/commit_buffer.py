"""Collects the outputs of finished records, and passes them to the writer in commit batches.

*Outputs* are the records that a listener writes: *answers*, which its handler returns, and *dead
letters*, which are copies of records that were given up. A *commit batch* has the answers and dead
letters that are written before one offset commit. A *bookmark* is the offset to commit for a
partition (bookmark.py).

A record's outputs enter the buffer in the same step of the loop in which the scheduler learns that
the record is finished. So a bookmark never marks a record as finished unless the record's outputs
are in the same commit batch or an earlier one.
"""

from __future__ import annotations

import asyncio
import contextlib
import math
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from typing import Final

from confluent_kafka import Message

from ottla.app.engine.bookmark import Bookmark
from ottla.app.engine.member import Member
from ottla.app.engine.partition_queue import Partition, PartitionQueue
from ottla.app.engine.scheduler import Scheduler
from ottla.app.engine.writer import CommitBatch, Writer
from ottla.app.outputs import Output, Outputs

COMMIT_SECONDS: Final = 0.2
BATCH_RECORDS_MAX: Final = 16_000
TRANSACTION_RECORDS_MAX: Final = 20_000
"""The most records in a commit batch with `exactly_once`.

The limit is higher, since each transaction costs several round trips.
"""
BATCH_BYTES_MAX: Final = 8 * 2**20
BATCH_SOURCE_BYTES_MAX: Final = 64 * 2**20
"""The most bytes of the consumed records whose outputs are in one commit batch.

These records stay in memory, since a record becomes a dead letter if a broker rejects its answer.
"""
AHEAD_SECONDS_MAX: Final = 1.0
"""How long handlers may continue while one commit batch is being written.

This limits the work that is repeated after a crash.
"""
_WAIT_TO_DETECT_EXPIRY_SECONDS: Final = 0.5


class CommitBuffer:
    """Fills one commit batch while the previous batch is being written."""

    def __init__(self, writer: Writer, scheduler: Scheduler[Message], exactly_once: bool) -> None:
        self.held: dict[PartitionQueue[Message], float] = {}
        """The revoked partitions whose next owner must wait for a call in progress (handover.py).

        Each maps to the time at which the wait began.
        """
        self._hold_changed: set[PartitionQueue[Message]] = set()
        self._records_max = TRANSACTION_RECORDS_MAX if exactly_once else BATCH_RECORDS_MAX
        self._writer = writer
        self._scheduler = scheduler
        self._thread = ThreadPoolExecutor(1, "ottla-writer")
        self._batch = CommitBatch()
        self._is_due = asyncio.Event()
        self._waiters: list[asyncio.Event] = []
        self._writing_since = math.inf

    @property
    def seconds_since_write_began(self) -> float:
        """The seconds since the write of the latest commit batch began.

        Even empty batches are written regularly, so a high value means that a write is stuck.
        """
        return time.monotonic() - self._writing_since

    @property
    def has_capacity(self) -> bool:
        """Whether the commit batch is below its limits, so that handlers may start more calls."""
        return (
            len(self._batch.answers) + len(self._batch.dead_letters) < self._records_max
            and self._batch.value_bytes < BATCH_BYTES_MAX
            and self._batch.source_bytes < BATCH_SOURCE_BYTES_MAX
            and self.seconds_since_write_began < AHEAD_SECONDS_MAX
        )

    def add_answers(self, outputs: Outputs, sources: list[Message]) -> None:
        """Add outputs to the commit batch.

        `sources` includes the records whose calls produced the outputs.
        """
        if outputs:
            self._batch.source_bytes += sum(map(len, sources))
            self._batch.answers.extend(outputs)
            self._batch.value_bytes += sum(map(len, filter(None, outputs.values)))
            self._is_due.set()

    def add_dead_letter(self, letter: Output) -> None:
        _, _, value, _, headers, _ = letter
        self._batch.dead_letters.append(letter)
        self._batch.value_bytes += len(value or b"") + sum(len(v or b"") for _, v in headers or ())
        self._is_due.set()

    def hold(self, queue: PartitionQueue[Message]) -> None:
        """Make the next owner of a revoked partition wait for a call that is still in progress.

        This applies from the next commit on.
        """
        self.held.setdefault(queue, time.monotonic())
        self._hold_changed.add(queue)

    def end_handover_hold(self, queue: PartitionQueue[Message]) -> None:
        """Let the next owner of the partition start, from the next commit on."""
        del self.held[queue]
        self._hold_changed.add(queue)

    async def open(self) -> None:
        await asyncio.wrap_future(self._thread.submit(self._writer.open))

    async def commit(self) -> None:
        """Wait until everything that is finished is committed."""
        self._waiters.append(committed := asyncio.Event())
        self._is_due.set()
        await committed.wait()

    async def run(self, member: Member, on_capacity: Callable[[], None]) -> None:
        """Write commit batches until the task is cancelled or the writer fails.

        `on_capacity` is called each time an empty batch replaces the one that is about to be
        written.
        """
        commit_at = self._writing_since = time.monotonic()
        while True:
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(commit_at - time.monotonic()):
                    await self._is_due.wait()
            if self.seconds_since_write_began > member.session_seconds / 2:
                # The process may have been frozen, and another member may own its partitions by
                # now. Give the consumer time to notice an expired membership. Otherwise outdated
                # answers could be written after the answers of the new owner.
                await asyncio.sleep(_WAIT_TO_DETECT_EXPIRY_SECONDS)
            self._is_due.clear()
            batch, self._batch = self._batch, CommitBatch()
            waiters, self._waiters = self._waiters, []
            batch.bookmarks = self._take_bookmarks(member)
            self._writing_since = time.monotonic()
            commit = bool(waiters) or self._writing_since >= commit_at
            on_capacity()
            await asyncio.wrap_future(
                self._thread.submit(self._writer.write, batch, member, commit)
            )
            if commit:
                commit_at = time.monotonic() + COMMIT_SECONDS
            for waiter in waiters:
                waiter.set()

    def close(self) -> asyncio.Future[None]:
        """Abandon the write in progress, and begin to disconnect."""
        self._writer.abandoned.set()
        closed = asyncio.wrap_future(self._thread.submit(self._writer.close))
        self._thread.shutdown(wait=False)
        return closed

    def _take_bookmarks(self, member: Member) -> dict[Partition, Bookmark]:
        """Return the bookmarks that changed.

        Those of held partitions name this member as the holder.
        """
        bookmarks = self._scheduler.pop_changed_bookmarks()
        while self._hold_changed:
            queue = self._hold_changed.pop()
            bookmarks[queue.partition] = queue.bookmark()
        for partition in bookmarks.keys() & {queue.partition for queue in self.held}:
            bookmarks[partition] = replace(bookmarks[partition], holder=member.holder_name)
        return bookmarks
