"""Keeps the members of a queue polling.

A *queue* is a listener that reads through a share group (KIP-932), and a *member* is one share
consumer. A *delivery* is the records of one poll. It is *overdue* when the broker's locks on its
records are about to expire. Records that have to wait are *postponed* to retry topics.

A member cannot poll while one of its records is unfinished. So a listener has one member for each
worker, up to a limit, and one more for the retry topics.
"""

from __future__ import annotations

import asyncio
import logging
import math
import threading
import time
from typing import Final

from confluent_kafka import KafkaException

from ottla.app.error_texts import error_message
from ottla.app.interfaces import Services
from ottla.app.listener import Listener
from ottla.app.queues.delivery import ADMISSION_SECONDS, Delivery, QueueContext
from ottla.app.queues.member import Member
from ottla.app.queues.preparation import prepare
from ottla.app.stalls import NeedsRestart
from ottla.app.topics import check_cluster
from ottla.core.errors import OttlaError

logger = logging.getLogger("ottla.app")

_MEMBERS_MAX: Final = 8
_POLL_RECORDS_MIN: Final = 16
_JOIN_REJECTION_WAIT_SECONDS: Final = 0.3
"""How long a start waits to see whether the share group rejects the members."""
_PAUSE_SECONDS: Final = 0.1
_BACKOFF_SECONDS: Final = 1.0
_REPORT_FAILURE_FOR_SECONDS: Final = 5.0
"""How long the health check reports a failure.

The report must expire, since the consumer gives no sign when it has joined successfully.
"""
_CLUSTER_PROBE_SECONDS: Final = 10.0
_CLOSE_SECONDS: Final = 5.0
_UNPOLLED_SECONDS_MAX: Final = 30.0
"""A member leaves its group if it has to stop polling for longer than this.

Other members then receive its partitions.
"""
_IDLE_BREAKER_RESET_SECONDS: Final = 30.0
"""A handler's circuit breaker closes if no record has arrived for this long to test it with."""
_LOCK_EXPIRED_MESSAGE: Final = (
    "a record is unfinished at the end of its lock, so other processes may repeat it; if the "
    "handler needs that long, raise share.record.lock.duration.ms of its groups"
)


class QueueRunner:
    """The `Runner` of a listener in a share group."""

    def __init__(self, listener: Listener, services: Services) -> None:
        self._listener = listener
        self._connection = services.connection
        self._context = QueueContext(listener, services)
        self._tasks: list[asyncio.Task[None]] = []
        self._members: list[Member] = []
        self._deliveries: set[Delivery] = set()
        self._is_stopping = False
        self._failure: str | None = None
        self._failed_at = 0.0
        self._probe_task: asyncio.Task[None] | None = None
        # Why the cluster did not respond to the latest probe, or None.
        self._outage: str | None = None

    async def start(self) -> None:
        listener = self._listener
        await self._context.caller.register_answer_schemas()
        try:
            main_group, retry_group = await asyncio.to_thread(prepare, listener, self._connection)
        except (OttlaError, KafkaException) as error:
            raise self._start_error(_error_text(error)) from error
        capacity = listener.workers * (listener.batch or 1)
        for group, member_count in (
            (main_group, min(listener.workers, _MEMBERS_MAX)),
            (retry_group, 1),
        ):
            # Divide the capacity among the members, rounding up.
            records_max = max(_POLL_RECORDS_MIN, -(-capacity // member_count))
            for _ in range(member_count):
                member = Member(self._connection, group, records_max)
                self._members.append(member)
                self._tasks.append(asyncio.create_task(self._run_member(member)))
        await asyncio.sleep(_JOIN_REJECTION_WAIT_SECONDS)
        if self._failure is not None:
            raise self._start_error(self._failure)
        self._probe_task = asyncio.create_task(self._probe_cluster_reachable())

    async def stop(self, timeout: float) -> bool:
        self._is_stopping = True
        if self._probe_task is not None:
            self._probe_task.cancel()
        for delivery in self._deliveries:
            delivery.close()
        try:
            if self._tasks:
                await asyncio.wait(self._tasks, timeout=timeout)
            return not self._deliveries
        finally:
            if cancelled := [task for task in self._tasks if task.cancel()]:
                await asyncio.wait(cancelled, timeout=_CLOSE_SECONDS)
            self._context.admission.end_outages(time.monotonic())
            self._context.threads.shutdown(wait=False, cancel_futures=True)
            await self._context.writer.close()

    def problem(self) -> str | None:
        """Return the first reason why the listener is unhealthy, or None."""
        if not self._tasks or any(task.done() for task in self._tasks):
            return NeedsRestart("it does not run")
        problems = (
            *(delivery.hanging() for delivery in tuple(self._deliveries)),
            self._outage,
            self._context.writer.trouble,
            _LOCK_EXPIRED_MESSAGE if self._has_expiring_locks() else None,
            self._recent_failure(),
            *(member.stalls.problem() for member in self._members),
        )
        return next(filter(None, problems), None)

    async def _probe_cluster_reachable(self) -> None:
        """Check periodically that the cluster responds.

        A poll is empty both when there are no records and when there are no brokers.
        """
        ended = threading.Event()
        try:
            while True:
                await asyncio.sleep(_BACKOFF_SECONDS if self._outage else _CLUSTER_PROBE_SECONDS)
                try:
                    await asyncio.to_thread(
                        check_cluster, self._connection, _CLUSTER_PROBE_SECONDS, ended
                    )
                    self._outage = None
                except OttlaError as error:
                    self._outage = str(error)
        finally:
            ended.set()

    async def _run_member(self, member: Member) -> None:
        try:
            while not self._is_stopping:
                try:
                    await self._poll_and_handle(member)
                except Exception as error:
                    self._report_failure(member, error)
                    await member.leave()
                    await asyncio.sleep(_BACKOFF_SECONDS)
        finally:
            await asyncio.wait([member.close()], timeout=_CLOSE_SECONDS)

    async def _poll_and_handle(self, member: Member) -> None:
        # Close the circuit breakers that have had no record to test for a long time.
        self._context.admission.end_outages(time.monotonic(), _IDLE_BREAKER_RESET_SECONDS)
        # The lock of an overdue record expires while its call still runs. Every member that polled
        # would receive that record again and raise its delivery count, so the members leave.
        if self._has_expiring_locks():
            await member.leave()
            await asyncio.sleep(_PAUSE_SECONDS)
        elif jobs := await member.poll():
            delivery = Delivery(self._context, member, jobs)
            if self._is_stopping:
                delivery.close()
            self._deliveries.add(delivery)
            try:
                await delivery.run()
            finally:
                self._deliveries.remove(delivery)
            if delivery.is_overdue:
                logger.warning("listener %s: %s", self._listener.name, _LOCK_EXPIRED_MESSAGE)
            async with self._context.workers:
                pass  # wait for a free worker before polling more records
            await self._wait_until_calls_allowed(member)

    async def _wait_until_calls_allowed(self, member: Member) -> None:
        """Wait until calls may start again.

        Call this only after a delivery has finished, when the member has no locked records. After
        an empty poll the consumer keeps fetching in the background. The locks of those records
        would expire during the wait, which would raise their delivery counts.
        """
        admission = self._context.admission
        leave_at = time.monotonic() + _UNPOLLED_SECONDS_MAX
        while not self._is_stopping and not self._context.admits(now := time.monotonic()):
            admission.refresh(now)
            if now > leave_at:
                leave_at = math.inf
                await member.leave()
            await asyncio.sleep(ADMISSION_SECONDS)

    def _has_expiring_locks(self) -> bool:
        return any(delivery.is_overdue for delivery in tuple(self._deliveries))

    def _recent_failure(self) -> str | None:
        return (
            self._failure
            if time.monotonic() < self._failed_at + _REPORT_FAILURE_FOR_SECONDS
            else None
        )

    def _report_failure(self, member: Member, error: Exception) -> None:
        failure = f"share group {member.group.name!r}: {_error_text(error)}"
        if self._recent_failure() is None:
            trace = None if isinstance(error, KafkaException) else error
            logger.warning("listener %s: %s", self._listener.name, failure, exc_info=trace)
        self._failure, self._failed_at = failure, time.monotonic()

    def _start_error(self, reason: str) -> OttlaError:
        return OttlaError(f"listener {self._listener.name} cannot start as a queue: {reason}")


def _error_text(error: Exception) -> str:
    return str(error.args[0].str()) if isinstance(error, KafkaException) else error_message(error)
