"""Writes the lines of the audit log to a topic, which it creates on demand."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Mapping, Sequence
from typing import Final

from broker.control.requests import NewPartitions, NewTopic
from broker.control.topic_creation import too_few_brokers_text
from controller.metadata.state import TopicMetadata
from controller.partitions.cordons import cordoned_brokers
from controller.partitions.demotion import drained_brokers
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.identifiers import AUDIT_TOPIC
from ottla.record.build import build_batch
lazy from broker.control.client import ControllerClient
lazy from broker.control.metadata_cache import MetadataCache
lazy from broker.replication.manager import ReplicaManager
lazy from broker.replication.partition import Partition
lazy from broker.rpc.links import InterBrokerTransport
lazy from ottla.core.clock import Clock

BATCH_BYTES_MAX: Final = 500_000
"""The most bytes of lines in one batch. Topics accept 1 MiB by default."""
PARTITIONS_MAX: Final = 1_000
LEADER_WAIT_SECONDS: Final = 20.0
"""How long a write waits until the broker leads a partition."""
SEND_SECONDS_MAX: Final = 45.0
"""The time limit for a write.

By default, a stalled follower leaves the ISR within this time, and the write then completes. A
shorter limit would cause a retry, which duplicates the entries.
"""
_POLL_SECONDS: Final = 0.1
_TIMEOUT_MS: Final = 5_000
_ACKS_ALL: Final = -1
_CONCURRENT_CREATION_CODES: Final = (ErrorCode.TOPIC_ALREADY_EXISTS, ErrorCode.INVALID_PARTITIONS)
"""The errors that mean that another broker created the topic or added its partition at the same
moment.
"""

AUDIT_TOPIC_CONFIGS: Final[Mapping[str, str]] = {
    "cleanup.policy": "delete",
    "retention.ms": str(90 * 24 * 3_600_000),
    "retention.bytes": str(1024**3),
}
"""The settings of a new audit topic. retention.bytes applies to each partition."""
DEFAULT_TOPIC_CONFIGS: Final[Mapping[str, str]] = {
    **AUDIT_TOPIC_CONFIGS,
    "retention.bytes": str(64 * 1024**2),
    "segment.bytes": str(8 * 1024**2),
    "max.message.bytes": str(1024**2),
}
"""The settings of a new `__ottla_audit`. Retention deletes only whole segments, so they are small.
A low default of the cluster for max.message.bytes must not refuse a batch forever.
"""


class AuditTopic:
    """Appends lines to the topic.

    Each broker writes to a partition that it leads, with acks=all. It therefore needs neither a
    connection nor a password, and its own writes are not requests that it would have to log. A
    broker that is the preferred leader of no partition adds one for itself, unless an operator has
    excluded it from new replicas (it is *drained* or *cordoned*).

    After a restart or a demotion, another broker may lead this broker's partition. This broker then
    sends its entries to that leader. If `metadata.version` is below 27, the entries instead wait in
    memory (audit_queue.py) until this broker leads again. An entry is written twice if its
    partition loses its leader before all in-sync replicas have it.

    `__ottla_audit` differs: all brokers share one partition, which the controller places. Its size
    therefore does not grow with the cluster, and a broker that is added gets no replica by itself.

    `replica_count` is called if the topic has to be created.
    """

    def __init__(
        self,
        name: str,
        replica_count: Callable[[], int],
        node_id: int,
        replicas: ReplicaManager,
        metadata: MetadataCache,
        controller: ControllerClient,
        clock: Clock,
        links: InterBrokerTransport,
    ) -> None:
        self._links = links
        self._name = name
        self._replica_count = replica_count
        self._node_id = node_id
        self._replicas = replicas
        self._metadata = metadata
        self._controller = controller
        self._clock = clock

    async def write(self, lines: Sequence[bytes]) -> int:
        """Write the first lines as one batch, and return how many.

        Raises ProtocolError if the lines may be missing. They then have to be written again.
        """
        leader = self._local_leader_partition() or await self._wait_for_led_partition()
        size = count = 0
        for line in lines:
            size += len(line)
            if count and size > BATCH_BYTES_MAX:
                break
            count += 1
        now_ms = self._clock.timestamp_ms()
        batch = build_batch((None, line.rstrip(b"\n"), (), now_ms) for line in lines[:count])
        # An int is the id of another broker, whose `serve` appends the batch.
        if isinstance(leader, int):
            await _with_timeout(self._links.call(leader, bytes(batch)))
        else:
            await _append(leader, batch)
        return count

    async def serve(self, batch: bytes) -> bytes:
        """Append the batch of another broker, and return once it is committed."""
        partition = self._local_leader_partition()
        if partition is None:
            raise _not_leader_error()
        await _with_timeout(_append(partition, bytearray(batch)))
        return b""

    def _local_leader_partition(self) -> Partition | None:
        """Return a partition of the topic that this broker leads, or None."""
        topic = self._metadata.state.topic_named(self._name)
        for info in topic.partitions if topic is not None else ():
            partition = self._replicas.maybe_partition(self._name, info.index)
            if partition is not None and partition.is_leader:
                return partition
        return None

    async def _wait_for_led_partition(self) -> Partition | int:
        """Wait until this broker leads a partition of the topic, and return that partition. If
        another broker leads this broker's partition, return that broker's id instead.

        A partition is added if this broker is the preferred leader of none. Raises ProtocolError if
        the wait takes too long, or the controller refuses the new partition.
        """
        for _ in range(int(LEADER_WAIT_SECONDS / _POLL_SECONDS)):
            topic = self._metadata.state.topic_named(self._name)
            partitions = () if topic is None else topic.partitions
            own_partition = next(
                (info for info in partitions if info.replicas[0] == self._node_id), None
            )
            if own_partition is None and (
                self._name == AUDIT_TOPIC or self._node_id in self._drained_or_cordoned()
            ):
                # This broker may not add a partition. Use an existing one, preferably with a
                # leader.
                own_partition = min(
                    partitions, key=lambda info: info.leader_id is None, default=None
                )
            if own_partition is None:
                await self._add_partition(topic)
            elif own_partition.leader_id not in (None, self._node_id):
                assert own_partition.leader_id is not None
                return own_partition.leader_id
            partition = self._local_leader_partition()
            if partition is not None:
                return partition
            await asyncio.sleep(_POLL_SECONDS)
        raise _not_leader_error()

    def _drained_or_cordoned(self) -> frozenset[int]:
        """Return the brokers that are drained or cordoned."""
        return drained_brokers(self._metadata.state) | cordoned_brokers(self._metadata.state)

    async def _add_partition(self, topic: TopicMetadata | None) -> None:
        """Add a partition whose preferred leader is this broker. Create the topic if it is None."""
        if topic is None:
            results = await self._controller.create_topics(
                [self._new_topic()], timeout_ms=_TIMEOUT_MS
            )
        elif len(topic.partitions) < PARTITIONS_MAX:
            replicas = self._choose_replicas(len(topic.partitions[0].target_replicas))
            new_partitions = NewPartitions(self._name, len(topic.partitions) + 1, [replicas])
            results = await self._controller.create_partitions(
                [new_partitions], timeout_ms=_TIMEOUT_MS
            )
        else:
            raise ProtocolError(ErrorCode.INVALID_PARTITIONS, "the topic has too many partitions")
        for result in results:
            if result.code and result.code not in _CONCURRENT_CREATION_CODES:
                raise ProtocolError(result.code, result.message)

    def _new_topic(self) -> NewTopic:
        count = self._replica_count()
        if self._name == AUDIT_TOPIC:
            return NewTopic(self._name, 1, count, configs=DEFAULT_TOPIC_CONFIGS)
        assignments = {0: self._choose_replicas(count)}
        return NewTopic(self._name, assignments=assignments, configs=AUDIT_TOPIC_CONFIGS)

    def _choose_replicas(self, count: int) -> list[int]:
        """Return this broker and the next brokers by id as replicas, so that brokers share the
        work.

        Brokers that are down or drained are chosen only if the others are too few. Cordoned brokers
        are never chosen.
        """
        brokers = self._metadata.state.brokers.values()
        drained = drained_brokers(self._metadata.state)
        cordoned = cordoned_brokers(self._metadata.state)
        others = sorted(
            (
                broker.broker_id in drained,
                broker.fenced,
                broker.broker_id <= self._node_id,
                broker.broker_id,
            )
            for broker in brokers
            if broker.broker_id != self._node_id
        )
        ranked = [self._node_id, *(broker_id for *_, broker_id in others)]
        usable = [broker_id for broker_id in ranked if broker_id not in cordoned]
        if len(usable) < count:
            raise ProtocolError(
                ErrorCode.INVALID_REPLICATION_FACTOR,
                too_few_brokers_text(self._name, count, len(usable), "default.replication.factor"),
            )
        return usable[:count]


async def _append(partition: Partition, batch: bytearray) -> None:
    appended = partition.append(memoryview(batch), acks=_ACKS_ALL)
    await partition.wait_committed(appended.last_offset + 1, appended.leader_epoch)


async def _with_timeout(work: Awaitable[object]) -> None:
    try:
        async with asyncio.timeout(SEND_SECONDS_MAX):
            await work
    except TimeoutError:
        raise ProtocolError(
            ErrorCode.REQUEST_TIMED_OUT, "the replicas of the topic did not respond"
        ) from None


def _not_leader_error() -> ProtocolError:
    return ProtocolError(
        ErrorCode.NOT_LEADER_OR_FOLLOWER, "this broker leads no partition of the topic"
    )
