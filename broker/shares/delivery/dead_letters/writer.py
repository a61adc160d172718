"""Writes the dead letters of the share partitions that this broker leads (KIP-1191).

A *share partition* is one partition as one share group (KIP-932) consumes it. If the group rejects
a record or exceeds its delivery limit, a *dead letter* (or *letter*) is written to the group's dead
letter topic. A letter identifies the record, and may contain a *copy* of it.
"""

from __future__ import annotations

import asyncio
import logging
from collections import deque
from collections.abc import Iterator
from typing import Final

from broker.generated.shares_pb2 import DeadLetterBatch
from broker.rpc.links import InterBrokerTransport, call_with_idle_timeout
from broker.shares.delivery.dead_letters import destination
from broker.shares.delivery.dead_letters.destination import (
    COMMIT_WAIT_SECONDS_MAX,
    DeadLetterNotAllowed,
    append_dead_letters,
)
from broker.shares.delivery.dead_letters.letters import (
    DeadLetterEntry,
    Source,
    build_dead_letter_batch,
)
from ottla.core.backoff import Backoff
from ottla.core.clock import client_timestamp_ms
from ottla.core.configs.group_configs import DEAD_LETTER_COPY_RECORD_ENABLE, DEAD_LETTER_TOPIC_NAME
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.health.problems import Problem, ProblemKind
from ottla.core.health.steps import Action, manual_step
from ottla.core.rate_limited_log import RateLimitedLogger
from ottla.core.share_letters import Copy
from storage.log.expiry import retention_start_ms
from storage.log.retention import RetentionLimits
from storage.lookups import run_lookup
lazy from broker.coordinators.runtime.internal_topic import TopicCreator
lazy from broker.coordinators.runtime.topic_settings import MetadataSource
lazy from broker.replication.manager import ReplicaManager
lazy from broker.shares.delivery.settings import DeadLetterSettings
lazy from broker.shares.state.interfaces import DeadLetterCause, SharePartitionKey
lazy from controller.metadata.state import TopicMetadata
lazy from ottla.core.clock import Clock
lazy from ottla.core.security.authorization import AccessRules
lazy from storage.log.log import Log
lazy from storage.segments.slices import LogSlice

logger = logging.getLogger(__name__)

DEAD_LETTERS_PER_BATCH_MAX: Final = 200
"""The most letters in one batch."""
IN_FLIGHT_BATCHES_MAX: Final = 16
"""The most batches that one broker has in flight."""
READ_BYTES_MAX: Final = 512 * 1024
WARNED_GROUPS_MAX: Final = 100
UNAVAILABLE_MS_MAX: Final = 60_000
"""Letters that wait this long for an unavailable topic are a problem. A failover is shorter."""

_BATCH_REFUSAL_CODES: Final = frozenset(
    {
        ErrorCode.INVALID_RECORD,
        ErrorCode.INVALID_TIMESTAMP,
        ErrorCode.MESSAGE_TOO_LARGE,
        ErrorCode.RECORD_LIST_TOO_LARGE,
    }
)


class _PendingRange:
    """The offsets of one call that have no dead letter yet."""

    __slots__ = ("cause", "delivery_count", "finished", "offsets")

    def __init__(self, offsets: range, delivery_count: int, cause: DeadLetterCause) -> None:
        self.offsets = offsets
        self.delivery_count = delivery_count
        self.cause = cause
        self.finished: asyncio.Future[None] = asyncio.get_running_loop().create_future()


class DeadLetterWriter:
    """Writes dead letters in batches, and retries them. It implements `DeadLetters`.

    Each share partition has a queue of offset ranges. The group's limit on records in flight bounds
    this queue. Each attempt reads the records from the log again, so a waiting queue keeps no
    records in memory. Failures are handled as follows:

        the topic is unavailable        retry until the caller cancels
        a record is damaged             retry too; if the log drops it, its letter has no copy
        the topic refuses the batch     halve it; send one letter with less of its copy; then retry
        the settings forbid the topic   retry; the group keeps the records, and `problems` says so
        the group has opted out         skip the letters
        the record is in that topic     skip its letter, which the group would receive without end

    `transport` delivers requests to `serve` on other brokers. `settings` may be replaced at run
    time.
    """

    def __init__(
        self,
        node_id: int,
        replicas: ReplicaManager,
        metadata: MetadataSource,
        controller: TopicCreator,
        transport: InterBrokerTransport,
        settings: DeadLetterSettings,
        clock: Clock,
    ) -> None:
        self.settings = settings
        self.access_rules: AccessRules | None = None
        """The authorizer's current rules. The broker sets them before it serves, if it has any."""
        self.written = 0
        """Dead letters that are committed."""
        self.skipped = 0
        """Records that the group has given up (archived) without a dead letter."""
        self.retries = 0
        """Attempts that failed because the topic was unavailable or refused the letters."""
        self._node_id = node_id
        self._replicas = replicas
        self._metadata = metadata
        self._controller = controller
        self._transport = transport
        self._clock = clock
        self._queues: dict[SharePartitionKey, deque[_PendingRange]] = {}
        self._tasks: dict[SharePartitionKey, asyncio.Task[None]] = {}
        self._problem_from_ms: dict[SharePartitionKey, int] = {}
        """For each queue whose last attempt has failed, the time from which that is reported."""
        self._slots = asyncio.Semaphore(IN_FLIGHT_BATCHES_MAX)
        self._copying = asyncio.Lock()  # one decompressed batch at a time
        self._group_log = RateLimitedLogger(logger, self._clock.now_ms, keys_max=WARNED_GROUPS_MAX)

    def is_enabled(self, group_id: str) -> bool:
        """Whether the group has a dead letter topic, which is the default."""
        return bool(self._topic_name(group_id))

    def group_defaults(self, group_id: str) -> dict[str, str]:
        """Return the values that apply to a group that has not set its dead letter settings.

        With an authorizer, copies depend on each topic's ACLs. The value is then false, so that a
        tool which stores the reported values discloses no record.
        """
        return {
            DEAD_LETTER_TOPIC_NAME: self._topic_name(group_id),
            DEAD_LETTER_COPY_RECORD_ENABLE: str(self.access_rules is None).lower(),
        }

    def is_stuck(self, key: SharePartitionKey) -> bool:
        """Whether a share partition's letters are refused, or have waited for a long time."""
        return key in self._problem_from_ms and self._problem_from_ms[key] <= self._clock.now_ms()

    def problems(self) -> Iterator[Problem]:
        """Report the letters that cannot be written.

        The report names no group, since its readers may lack the right to see the name.
        """
        if count := sum(map(self.is_stuck, self._problem_from_ms)):
            text = (
                "correct the dead letter topic; the broker's log names the group and the reason "
                "after 'dead letters have to wait'"
            )
            yield Problem.with_steps(
                ProblemKind.BACKGROUND_WORK_FAILS,
                f"share groups cannot write their dead letters (share partitions: {count}), so "
                "they keep the failed records and can stall",
                manual_step(Action.CHANGE_SETTINGS, text, node_ids=[self._node_id]),
            )

    def _topic_name(self, group_id: str) -> str:
        return destination.topic_name(self._metadata.state, self.settings, group_id)

    async def write(
        self,
        key: SharePartitionKey,
        first_offset: int,
        last_offset: int,
        delivery_count: int,
        cause: DeadLetterCause,
    ) -> None:
        """Write a dead letter for each offset (inclusive), as `DeadLetters.write` describes."""
        if key not in self._queues:
            self._queues[key] = deque()
            self._tasks[key] = asyncio.create_task(self._drain(key, self._queues[key]))
        waiting = _PendingRange(range(first_offset, last_offset + 1), delivery_count, cause)
        self._queues[key].append(waiting)
        await waiting.finished

    async def serve(self, request: bytes) -> bytes:
        """Append the dead letters of another broker."""
        await append_dead_letters(
            self._replicas, self._metadata, request, self._clock.timestamp_ms()
        )
        return b""

    def close(self) -> None:
        """Cancel all writes, because the broker stops."""
        for key, task in self._tasks.items():
            task.cancel()
            for waiting in self._queues[key]:
                waiting.finished.cancel()

    async def _drain(self, key: SharePartitionKey, queue: deque[_PendingRange]) -> None:
        """Write one queue's letters until it is empty. The batch size halves after a refusal."""
        backoff = Backoff(first_ms=20, max_ms=1_000)
        count_max = DEAD_LETTERS_PER_BATCH_MAX
        try:
            while letters := _first_letters(queue, count_max):
                try:
                    async with self._slots:
                        count = await self._deliver(key, letters)
                except Exception as error:  # The records must keep waiting, even after a bug.
                    self.retries += 1
                    is_refused = isinstance(error, DeadLetterNotAllowed)
                    from_ms = self._clock.now_ms() + (0 if is_refused else UNAVAILABLE_MS_MAX)
                    self._problem_from_ms[key] = min(
                        from_ms, self._problem_from_ms.get(key, from_ms)
                    )
                    if is_refused or backoff.is_at_max:
                        self._warn(key, f"dead letters have to wait: {str(error) or repr(error)}")
                else:
                    if count:
                        self._problem_from_ms.pop(key, None)
                    _remove_letters(queue, count)
                    count_max = (
                        min(2 * count_max, DEAD_LETTERS_PER_BATCH_MAX)
                        if count
                        else len(letters) // 2
                    )
                    backoff.reset()
                    await asyncio.sleep(0)
                    continue
                await asyncio.sleep(backoff.next_delay_seconds())
        finally:
            del self._queues[key], self._tasks[key]
            self._problem_from_ms.pop(key, None)

    async def _deliver(self, key: SharePartitionKey, letters: list[DeadLetterEntry]) -> int:
        """Return how many letters are written or skipped; 0 if a batch of several was refused."""
        name = self._topic_name(key.group_id)
        if not name:
            return self._skip(key, letters, f"{DEAD_LETTER_TOPIC_NAME} is empty")
        source = self._replicas.partition_by_id(key.topic_id, key.index)
        if name == source.topic:
            return self._skip(key, letters, f"they are in '{name}' already")
        topic = await self._find_or_create_topic(key.group_id, source.usable_log)
        copies = destination.allowed_copies(
            self._metadata.state, self.access_rules, key.group_id, source.topic, topic.name
        )
        while True:
            copy = copies.pop(0)
            try:
                return await self._send(key, letters, topic, copy)
            except ProtocolError as error:
                if error.code not in _BATCH_REFUSAL_CODES:
                    raise
                if len(letters) > 1:
                    return 0
                if not copies:
                    raise DeadLetterNotAllowed(
                        f"'{topic.name}' refuses a letter: {error}"
                    ) from error
                self._warn(key, f"the copy of a record was refused as a dead letter: {error}")

    async def _find_or_create_topic(self, group_id: str, source_log: Log) -> TopicMetadata:
        name = self._topic_name(group_id)
        topic = destination.find_topic(self._metadata.state, self.settings, name)
        if topic is None:
            await destination.create_topic(
                self._controller,
                self._metadata.state,
                self.settings,
                group_id,
                source_log.config.max_message_bytes,
            )
            name = self._topic_name(group_id)
            topic = destination.find_topic(self._metadata.state, self.settings, name)
        if topic is None or not topic.partitions:
            raise ProtocolError(ErrorCode.LEADER_NOT_AVAILABLE, f"'{name}' is being created")
        return topic

    async def _send(
        self,
        key: SharePartitionKey,
        letters: list[DeadLetterEntry],
        topic: TopicMetadata,
        copy: Copy,
    ) -> int:
        """Append one batch to the dead letter topic, and return how many letters it had."""
        target = topic.partitions[key.index % len(topic.partitions)]
        if target.leader_id is None:
            raise ProtocolError(
                ErrorCode.LEADER_NOT_AVAILABLE, f"{topic.name}-{target.index} has no leader"
            )
        records, count = await self._build_letter_batch(key, letters, copy)
        request = DeadLetterBatch(
            topic_id=topic.topic_id, partition=target.index, records=bytes(records)
        ).SerializeToString()
        if target.leader_id == self._node_id:
            await self.serve(request)
        else:
            await call_with_idle_timeout(
                self._transport, target.leader_id, request, COMMIT_WAIT_SECONDS_MAX + 1
            )
        self.written += count
        return count

    async def _build_letter_batch(
        self, key: SharePartitionKey, letters: list[DeadLetterEntry], copy: Copy
    ) -> tuple[bytearray, int]:
        """Read the records and build their letters. One without a copy needs the timestamp too."""
        partition = self._replicas.partition_by_id(key.topic_id, key.index)
        timestamp_ms = client_timestamp_ms(self._clock)

        def find() -> tuple[LogSlice | None, int | None]:
            offset = min(
                max(letters[0].offset, partition.consumer_view.start_offset),
                partition.log_end_offset,
            )
            # A new leader's high watermark may still be below records that were delivered.
            log_slice = partition.read(
                offset, READ_BYTES_MAX, committed_only=False, at_least_one=True, to_log_end=True
            )
            return log_slice, _retention_start_ms(partition.usable_log, offset)

        async with self._copying:
            log_slice, start_ms = await run_lookup(find)
            config = partition.usable_log.config
            source = Source(
                key,
                partition.topic,
                batches=b"" if log_slice is None else await asyncio.to_thread(log_slice.read),
                retention_ms=config.retention_ms if config.deletes else None,
                retention_start_ms=start_ms,
            )
            return await asyncio.to_thread(
                build_dead_letter_batch, source, letters, copy, timestamp_ms
            )

    def _skip(self, key: SharePartitionKey, letters: list[DeadLetterEntry], reason: str) -> int:
        self.skipped += len(letters)
        self._warn(key, f"records are archived without dead letters: {reason}")
        return len(letters)

    def _warn(self, key: SharePartitionKey, text: str) -> None:
        self._group_log.warning("share group %.200r: %s", key.group_id, text, key=key.group_id)


def _retention_start_ms(log: Log, offset: int) -> int | None:
    """Return the time from which a record's retention counts. Returns None if it is not local."""
    segment = log.segment_list.at(offset)
    if not segment.base_offset <= offset < segment.next_offset:
        return None
    limits = RetentionLimits(counts_arrival=log.config.counts_arrival)
    return retention_start_ms(log, segment, limits)


def _first_letters(queue: deque[_PendingRange], count_max: int) -> list[DeadLetterEntry]:
    """Return the letters at the front of the queue, up to the first one whose offset does not
    increase.
    """
    while queue and queue[0].finished.cancelled():
        queue.popleft()
    letters: list[DeadLetterEntry] = []
    for waiting in queue:
        if len(letters) == count_max or waiting.finished.cancelled():
            break
        if letters and waiting.offsets.start <= letters[-1].offset:
            break
        for offset in waiting.offsets[: count_max - len(letters)]:
            letters.append(DeadLetterEntry(offset, waiting.delivery_count, waiting.cause))
    return letters


def _remove_letters(queue: deque[_PendingRange], count: int) -> None:
    """Remove `count` letters from the front of the queue, and complete each `write` call that has
    no letters left.
    """
    while queue and count >= len(queue[0].offsets):
        waiting = queue.popleft()
        count -= len(waiting.offsets)
        if not waiting.finished.done():
            waiting.finished.set_result(None)
    if count:
        queue[0].offsets = queue[0].offsets[count:]
