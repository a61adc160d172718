"""Runs one share consumer on its own thread, since the consumer blocks and is not thread-safe.

A share consumer reads through a share group (KIP-932). A `Job` is one delivered record, and to
*accept* it is to acknowledge it as processed.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
from concurrent.futures import ThreadPoolExecutor
from typing import Any, Final

from confluent_kafka import AcknowledgeType, KafkaError, KafkaException, ShareConsumer

from ottla.app import rights
from ottla.app.connection import Connection
from ottla.app.errors import describe
from ottla.app.queues.jobs import Job, read_job
from ottla.app.queues.preparation import ShareGroup
from ottla.app.stalls import Stalls

logger = logging.getLogger("ottla.app")

_POLL_SECONDS: Final = 0.1
_COMMIT_SECONDS: Final = 10.0
_FETCH_WAIT_MS: Final = 100
"""The longest wait of a fetch.

The consumer fetches from one leader at a time, so each leader without records adds this delay.
"""
_NOT_FOR_SHARE_GROUPS: Final = (
    "allow.auto.create.topics",
    "auto.offset.reset",
    "enable.partition.eof",
    "fetch.error.backoff.ms",
    "fetch.queue.backoff.ms",
    "group.",
    "heartbeat.interval.ms",
    "isolation.level",
    "partition.assignment.strategy",
    "queued.",
    "session.timeout.ms",
)
"""Prefixes of the settings that are removed from the user's `config`.

The app's ordinary consumers may need these settings, but a share consumer rejects them.
"""


class _FetchErrorLogAdapter:
    """Forwards the log of a share consumer, which reports failed fetches nowhere else."""

    def __init__(self, target: logging.Logger, stalls: Stalls) -> None:
        self._target = target
        self._stalls = stalls

    def log(self, level: int, template: str, *arguments: object) -> None:
        if level >= logging.INFO and "SHAREFETCH" in arguments:
            self._stalls.note("fetch", f"it cannot fetch: {arguments[-1]}")
        self._target.log(level, template, *arguments)


class Member:
    """A member of a share group. It joins at the first poll, and again after `leave`.

    After an empty poll the consumer keeps fetching in the background, and locks records. So the
    next call must be `poll` or `leave`, without a pause.
    """

    def __init__(self, connection: Connection, group: ShareGroup, records_max: int) -> None:
        self.group = group
        self._connection = connection
        common = connection.common().items()
        self._settings = {
            "check.crcs": True,
            "fetch.wait.max.ms": _FETCH_WAIT_MS,
            "max.poll.records": records_max,
            **{name: value for name, value in common if not name.startswith(_NOT_FOR_SHARE_GROUPS)},
            "group.id": group.name,
            "share.acknowledgement.mode": "explicit",
        }
        # `Stalls` collects the reasons why the consumer makes no progress, for the health check.
        self.stalls = Stalls(self._settings)
        self.stalls.expects_assignment = True
        self._settings["logger"] = _FetchErrorLogAdapter(self._settings["logger"], self.stalls)
        self._thread = ThreadPoolExecutor(1, "ottla-queue")
        self._consumer: Any = None

    async def poll(self) -> list[Job]:
        """Fetch the next jobs. All jobs of the previous poll must be accepted first."""
        return await asyncio.wrap_future(self._thread.submit(self._poll))

    async def accept(self, jobs: list[Job]) -> list[Job]:
        """Accept the jobs, and return those whose acceptance the broker has not confirmed."""
        return await asyncio.wrap_future(self._thread.submit(self._accept, jobs))

    async def leave(self) -> None:
        """Leave the group. The broker releases the records that are not accepted."""
        await asyncio.wrap_future(self._thread.submit(self._leave))

    def close(self) -> asyncio.Future[None]:
        left = asyncio.wrap_future(self._thread.submit(self._leave))
        self._thread.shutdown(wait=False)
        return left

    def _poll(self) -> list[Job]:
        if self._consumer is None:
            self._consumer = ShareConsumer(self._settings)
            self._consumer.subscribe(list(self.group.topics))
        try:
            messages = self._consumer.poll(_POLL_SECONDS)
        except KafkaException as error:
            if error.args[0].code() != KafkaError.UNKNOWN_TOPIC_OR_PART:
                needed = rights.to_join(self.group.name), *map(rights.to_read, self.group.topics)
                raise rights.explained(self._connection, error, *needed) from None
            return []
        jobs = []
        for message in messages:
            if message.error() is None:
                jobs.append(read_job(message, self.group.topics[message.topic()]))
            else:
                logger.error("cannot read %s: %s", describe(message), message.error().str())
                self._consumer.acknowledge(message, AcknowledgeType.RELEASE)
        if jobs:
            self.stalls.note("fetch", None)
        return jobs

    def _accept(self, jobs: list[Job]) -> list[Job]:
        for job in jobs:
            self._consumer.acknowledge(job.delivered, AcknowledgeType.ACCEPT)
        try:
            results = self._consumer.commit_sync(_COMMIT_SECONDS)
        except KafkaException:
            return jobs
        confirmed = {
            (partition.topic, partition.partition)
            for partition, error in results.items()
            if error is None
        }
        # A job's identity begins with its topic and partition.
        return [job for job in jobs if job.identity[:2] not in confirmed]

    def _leave(self) -> None:
        consumer, self._consumer = self._consumer, None
        if consumer is not None:
            with contextlib.suppress(KafkaException):
                consumer.close()
