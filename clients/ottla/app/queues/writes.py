"""Writes the answers, retry copies and dead letters of a listener in a share group.

An *answer* is a record that the user's handler returns. A *copy* is a record that waits in a retry
topic, and a *dead letter* is a record that was given up.

Each method returns after the cluster has acknowledged the record.

An `Output` is the tuple (source record, topic, value, key, headers, partition).
"""

from __future__ import annotations

import asyncio
import logging
import time
from typing import Final

from confluent_kafka import KafkaError

from ottla.app.cluster_watch import STALE_ID_REASON, ClusterWatch
from ottla.app.errors import SendError
from ottla.app.failures import dead_letter, report_failure, smaller
from ottla.app.interfaces import Services
from ottla.app.listener import Listener
from ottla.app.outputs import ANY_PARTITION, Output
from ottla.app.queues.jobs import Job, retry_topic
from ottla.app.send_order import SendOrder
from ottla.app.sender import Sender
from ottla.app.topics import create_dead_letter_topic

logger = logging.getLogger("ottla.app")

_BACKOFF_SECONDS: Final = 0.5
_INVALID_RECORD_ERRORS: Final = (
    KafkaError.MSG_SIZE_TOO_LARGE,
    KafkaError.RECORD_LIST_TOO_LARGE,
    KafkaError.INVALID_RECORD,
)


class QueueWriter:
    """Writes the outputs of a queue.

    If a write fails and its record is not at fault, the write is repeated until its task is
    cancelled.
    """

    def __init__(self, listener: Listener, services: Services) -> None:
        self.trouble: str | None = None
        """Why a write is being repeated."""
        self._listener = listener
        self._services = services
        self._watch = ClusterWatch.of(services.connection.common())
        # Brokers reject and deliver whole batches. With one record in each batch, a rejection
        # identifies its record, and copies spread over all members.
        self._unbatched_sender = Sender(services.connection, {"batch.num.messages": 1})
        self._order = SendOrder()
        self._topic_creation_lock = asyncio.Lock()
        self._created_topics: set[str] = set()

    async def answer(self, output: Output) -> SendError | None:
        """Write an answer. Returns the error if the topic can never accept this answer."""
        sender = self._services.sender
        replacements = sender.replacements() if sender.may_have_id(output[2]) else None
        try:
            await self._deliver(sender, output)
        except SendError:
            if (refusal := await self._write(output, replacements)) is not None:
                return refusal
        # The producer may have reconnected before the app noticed the outage.
        if (refusal := await self._stale_id_error(output, replacements)) is not None:
            return refusal
        for observer in self._services.observers:
            observer.sent(output[1], 1)
        return None

    async def copy(self, job: Job) -> None:
        """Write a job's record to its retry topic, or as a dead letter if that topic rejects it."""
        record, headers = job.original, job.headers_for_retry_copy(time.time_ns() // 1_000_000)
        topic = retry_topic(str(record.topic()), self._listener.group)
        output = (record, topic, record.value(), record.key(), headers, ANY_PARTITION)
        if (refusal := await self._write(output)) is not None:
            await self.dead_letter(job, refusal)

    async def dead_letter(self, job: Job, error: BaseException) -> None:
        """Write a job's record as a dead letter, and shorten it if the broker rejects it."""
        report_failure(self._listener, self._services, job.original, error, None)
        letter = dead_letter(self._listener, job.original, error)
        topic, source = letter[1], str(job.original.topic())
        async with self._topic_creation_lock:
            if topic not in self._created_topics:
                connection = self._services.connection
                await asyncio.to_thread(create_dead_letter_topic, connection, topic, source)
                self._created_topics.add(topic)
        while (refusal := await self._write(letter)) is not None:
            if (shorter := smaller(letter)) is None:
                await self._back_off(refusal)
            letter = shorter or letter
        for observer in self._services.observers:
            observer.dead_lettered(self._listener, 1)

    async def close(self) -> None:
        await asyncio.to_thread(self._unbatched_sender.close, 0.0)

    async def _deliver(self, sender: Sender, output: Output) -> None:
        """Send an output in its turn, so that it overtakes no tombstone. Raises SendError."""
        with self._order.turn(output[1]) as turn:
            if not turn.is_first:
                await turn.wait(sender.wait_seconds_max)
            await sender.deliver(*output[1:], on_queued=turn.end)

    async def _write(self, output: Output, replacements: int | None = None) -> SendError | None:
        """Write an output, with retries.

        Returns the error if the record itself is invalid, or else None. An output with a schema id
        passes `Sender.replacements` from the time of its encoding. If that changes, it is invalid.
        """
        while True:
            if (refusal := await self._stale_id_error(output, replacements)) is not None:
                return refusal
            try:
                await self._deliver(self._unbatched_sender, output)
            except SendError as error:
                if error.code in _INVALID_RECORD_ERRORS:
                    return error
                await self._back_off(error)
            else:
                self.trouble = None
                return None

    async def _stale_id_error(self, output: Output, replacements: int | None) -> SendError | None:
        """Return an error if the output has a schema id of a replaced cluster, or else None.

        After an outage, this waits until the cluster's id is known.
        """
        if replacements is None or self._watch is None:
            return None
        if self._watch.awaits_cluster():
            outage = SendError(f"cannot send to topic {output[1]}: no broker responds")
            while self._watch.awaits_cluster():
                await self._back_off(outage)
            self.trouble = None
        if replacements == self._watch.replacements:
            return None
        return SendError(f"cannot send to topic {output[1]}: {STALE_ID_REASON}")

    async def _back_off(self, error: SendError) -> None:
        if self.trouble is None:
            logger.warning("listener %s: %s; trying again", self._listener.name, error)
        self.trouble = str(error)
        await asyncio.sleep(_BACKOFF_SECONDS)
