"""Connects the consumer, scheduler, workers and commit buffer for one membership in a group.

A session does not recover. If it loses its partitions or cannot know what was committed, it ends,
and everything that it has not committed is discarded.

A *bookmark* is a partition's committed offset with its metadata. If a partition is revoked during a
slow call, the session *holds* it: the bookmark tells the next owner to wait for that call
(handover.py). The `on_…` methods receive the events of the consumer's thread (member.py).
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import time
from collections.abc import Callable, Coroutine
from functools import partial
from typing import Any, Final

from confluent_kafka import KafkaException, Message

from ottla.app import rights
from ottla.app.calls import Caller
from ottla.app.engine.bookmark import Bookmark
from ottla.app.engine.commit_buffer import CommitBuffer
from ottla.app.engine.member import Member, TopicDenied
from ottla.app.engine.origin import StartPositions
from ottla.app.engine.partition_queue import Partition
from ottla.app.engine.redeliveries import records_for
from ottla.app.engine.scheduler import Scheduler
from ottla.app.engine.workers import Workers
from ottla.app.engine.writer import Writer
from ottla.app.interfaces import Services
from ottla.app.listener import Listener
from ottla.core.errors import OttlaError

logger = logging.getLogger("ottla.app")

STUCK_SECONDS: Final = 30.0
"""A write that lasts longer than this makes the listener unhealthy.

During a rebalance, such a write ends the session.
"""
HANDOVER_SECONDS: Final = 10.0
"""The listener is unhealthy if it waits longer than this for a partition's previous owner."""
_REVOKE_CALL_WAIT_SECONDS: Final = 0.5
"""How long a rebalance waits for calls. Partitions with slower calls are held (handover.py)."""
_TICK_SECONDS: Final = 0.025
_CLOSE_SECONDS: Final = 3.0
_RECORDS_PER_FETCH_PLAN: Final = 500
"""Planning a fetch examines every partition, so it waits until this many records are finished."""


class Session:
    """One membership of a listener in its group.

    Use a session only on the event loop, and always call `close`.
    """

    def __init__(
        self, listener: Listener, services: Services, caller: Caller, transactional_id: str
    ) -> None:
        # The result of this future is the first error, which ends the session.
        self.failure: asyncio.Future[BaseException] = asyncio.get_running_loop().create_future()
        self._listener = listener
        self._services = services
        self._scheduler: Scheduler[Message] = Scheduler()
        self._writer = Writer(listener, services, transactional_id)
        self._buffer = CommitBuffer(self._writer, self._scheduler, listener.exactly_once)
        self._workers = Workers(
            listener, services, caller, self._scheduler, self._buffer, self._on_progress
        )
        self._member: Member | None = None
        self._tasks: set[asyncio.Task[None]] = set()
        # The partitions that the requested fetch omits, or None if no fetch is requested.
        self._pending_fetch_exclusions: frozenset[Partition] | None = None
        self._unplanned_records = 0
        self._is_ending = False
        self._is_closed = False

    @property
    def has_joined(self) -> bool:
        return self._member is not None and self._member.has_joined and not self.failure.done()

    @property
    def is_preparing(self) -> bool:
        return self._member is not None and self._member.is_preparing

    def problem(self) -> str | None:
        """Return why the listener is unhealthy, or None."""
        if self._workers.hanging is not None:
            return self._workers.hanging
        if self._member is not None and (problem := self._member.problem()):
            return problem
        if self._member is not None and (
            overdue_partitions := self._member.overdue_handovers(HANDOVER_SECONDS)
        ):
            return (
                f"the handover of {_format_partitions(overdue_partitions)} has waited over "
                f"{HANDOVER_SECONDS:g} s for a call in the previous owner"
            )
        if self._buffer.seconds_since_write_began < STUCK_SECONDS:
            return None
        # `trouble` is the reason why the writer is repeating a write.
        return self._writer.trouble or "the cluster does not acknowledge records or offsets"

    async def open(self, start_positions: StartPositions) -> None:
        await self._buffer.open()
        self._member = Member(self._services.connection, self._listener, start_positions, self)
        self._spawn(self._buffer.run(self._member, self._workers.wake))
        self._spawn(self._member.raise_if_brokers_moved())
        self._spawn(self._tick())
        for _ in range(self._listener.workers):
            self._spawn(self._workers.work())

    async def finish(self, timeout: float) -> bool:
        """Start no more calls, wait for those in progress, and commit.

        Returns whether all of that succeeded.
        """
        self._stop_scheduling()
        deadline = asyncio.get_running_loop().time() + timeout
        name = self._listener.name
        is_finished = True
        try:
            async with asyncio.timeout_at(deadline):
                await self._workers.wait_for_revoked_calls()
        except TimeoutError:
            is_finished = False
            logger.warning("listener %s: handlers still run; their records will be repeated", name)
        if self._member is None or self.failure.done():
            return False
        self._end_handover_holds()
        commit = self._spawn(self._buffer.commit())
        seconds = max(deadline - asyncio.get_running_loop().time(), _CLOSE_SECONDS)
        awaited: list[asyncio.Future[Any]] = [commit, self.failure]
        await asyncio.wait(awaited, timeout=seconds, return_when="FIRST_COMPLETED")
        if not commit.done():
            logger.warning("listener %s: the last commit failed; records will be repeated", name)
        return is_finished and commit.done()

    async def close(self) -> None:
        """Cancel the handlers, and leave the group."""
        self._is_closed = True
        self._stop_scheduling()
        for task in self._tasks:
            task.cancel()
        self._workers.close()
        awaited = [*self._tasks, self._buffer.close()]
        if self._member is not None:
            self._member.close()
            awaited.append(asyncio.wrap_future(self._member.closed))
        await asyncio.wait(awaited, timeout=_CLOSE_SECONDS)

    async def leave_through_bootstrap(self) -> None:
        """Leave the group after `close`, if the brokers have moved."""
        if self._member is not None:
            await self._member.leave_through_bootstrap()

    def on_assigned(self, bookmarks: dict[Partition, Bookmark]) -> None:
        if bookmarks and not self._is_ending:
            logger.info(
                "listener %s reads %s", self._listener.name, _format_partitions(list(bookmarks))
            )
            for partition, bookmark in bookmarks.items():
                self._scheduler.assign(partition, bookmark)

    def on_records(self, fetched: list[tuple[Partition, list[Message]]]) -> None:
        self._pending_fetch_exclusions = None
        try:
            for partition, records in fetched:
                self._scheduler.add(partition, records, partial(records_for, self._listener.group))
        except Exception as error:  # later records must not overtake those that were not added
            self.on_failure(error)
        self._plan_fetch()
        self._workers.wake()

    def on_log_starts(self, offsets: dict[Partition, int]) -> None:
        for partition, offset in offsets.items():
            self._scheduler.set_log_start_offset(partition, offset)

    def on_positions(self, positions: dict[Partition, int]) -> None:
        """Advance the bookmarks past offsets without records, such as transaction markers."""
        for partition, offset in positions.items():
            self._scheduler.skip_to(partition, offset)

    def on_revoked(self, partitions: list[Partition], release: Callable[[], None]) -> None:
        if not (self.failure.done() or self._is_closed):  # otherwise `close` releases the member
            logger.info(
                "listener %s hands over %s", self._listener.name, _format_partitions(partitions)
            )
            self._scheduler.revoke(partitions)
            self._spawn(self._commit_revoked_partitions(partitions, release))

    def on_failure(self, error: BaseException) -> None:
        if not self.failure.done():
            if isinstance(error, KafkaException):
                group = self._listener.group
                topics = error.args[1:] if isinstance(error, TopicDenied) else self._listener.topics
                needed = [
                    rights.to_join(group),
                    rights.to_transact(group),
                    *map(rights.to_read, topics),
                ]
                if rights.refuses_producer_id(error.args[0]):
                    needed += map(rights.to_write, self._writer.topics())
                error = rights.explained(self._services.connection, error, *needed)
            self.failure.set_result(error)
            self._writer.abandoned.set()
            self._stop_scheduling()

    async def _commit_revoked_partitions(
        self, partitions: list[Partition], release: Callable[[], None]
    ) -> None:
        """Commit the revoked partitions, holding those with slow calls, and then call `release`."""
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(_REVOKE_CALL_WAIT_SECONDS):
                await self._workers.wait_for_revoked_calls()
        for queue in self._workers.queues_with_running_calls():
            if queue.partition in partitions:
                self._buffer.hold(queue)
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(STUCK_SECONDS):
                await self._buffer.commit()
            return release()
        raise OttlaError("the commit before a rebalance timed out")

    def _end_handover_holds(self) -> None:
        """End each hold whose call has finished. Fail the session if a hold has lasted too long."""
        if self._member is None or not self._buffer.held:
            return
        busy = self._workers.queues_with_running_calls()
        for queue, since in list(self._buffer.held.items()):
            if queue not in busy:
                self._buffer.end_handover_hold(queue)
            elif time.monotonic() - since > self._member.hold_seconds_max:
                reason = (
                    f"a call has delayed the handover of {_format_partitions([queue.partition])}"
                )
                self.on_failure(OttlaError(f"{reason} for max.poll.interval.ms"))
                self._member.close()

    async def _tick(self) -> None:
        while True:
            self._end_handover_holds()
            self._workers.tick()
            self._plan_fetch()
            await asyncio.sleep(_TICK_SECONDS)

    def _on_progress(self, records: int) -> None:
        """Count finished records, and plan a fetch after enough of them. 0 means that the workers
        are idle.
        """
        self._unplanned_records += records
        if self._pending_fetch_exclusions is None and (
            not records or self._unplanned_records >= _RECORDS_PER_FETCH_PLAN
        ):
            self._plan_fetch()

    def _plan_fetch(self) -> None:
        """Ask the member for more records, if the scheduler can accept them."""
        self._unplanned_records = 0
        if self._member is None or self._is_ending:
            return
        left_out = self._scheduler.next_fetch_exclusions()
        if left_out is not None and left_out != self._pending_fetch_exclusions:
            self._pending_fetch_exclusions = left_out
            self._member.fetch(left_out)

    def _stop_scheduling(self) -> None:
        """Revoke all partitions in the scheduler, so that no further call starts."""
        self._is_ending = True
        self._scheduler.revoke(self._scheduler.partitions)

    def _spawn(self, coroutine: Coroutine[Any, Any, None]) -> asyncio.Task[None]:
        task = asyncio.create_task(coroutine, name=f"listener {self._listener.name}")
        self._tasks.add(task)
        task.add_done_callback(self._on_task_end)
        return task

    def _on_task_end(self, task: asyncio.Task[None]) -> None:
        self._tasks.discard(task)
        if task.cancelled():
            self.on_failure(OttlaError("a task of the listener was cancelled"))
        elif (error := task.exception()) is not None:
            self.on_failure(error)


def _format_partitions(partitions: list[Partition]) -> str:
    return ", ".join(f"{topic}-{index}" for topic, index in sorted(partitions))
