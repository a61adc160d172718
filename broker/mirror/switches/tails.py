"""Asks this cluster's leaders how the logs of mirrored topics end, before the topics become
writable.

A *tail* describes the end of one log, with its open transactions. On request, the leaders also
abort those transactions. A *fault* is the reason why a partition is not ready for a switch.

Before a broker responds, it waits until its metadata is as recent as the caller's. If a topic is
neither being copied nor writable in that metadata, nothing more is appended. A committed end offset
is then final, whichever replica leads later.
"""

from __future__ import annotations

import asyncio
import contextlib
import heapq
from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Mapping
from dataclasses import dataclass, replace
from typing import Any, Final, TypeAlias

from broker.mirror.source_network import slow_response_bytes
from broker.replication.leader.copied_batches import abort_open_transactions
from controller.metadata.mirror_state import MirroredTopic
from ottla.client.connections.leaders import TopicPartition
from ottla.core.errors import ProtocolError
from ottla.core.health.problems import named
from ottla.core.text.typed_json import from_json
from ottla.protocol.calls.mirror_switch import OpenTransaction
from storage.process.slicing import for_each_in_slices
from storage.producers.state import DERIVED_ID_MIN, MIRRORED_ID_MIN
lazy from broker.mirror.context import MirrorContext
lazy from broker.mirror.copying.copier import Copier
lazy from broker.mirror.copying.partition_copy import PartitionCopyProgress
lazy from broker.replication.partition import Partition

LISTED_TRANSACTIONS_MAX: Final = 20
"""How many transactions of each kind are named for a partition, and for a topic."""
CALL_MS_MAX: Final = 5_000
POLL_MS: Final = 100
_CLOCK_SLACK_MS: Final = 1_000
_READ_CALL: Final = "tails.read"


@dataclass(frozen=True, slots=True, kw_only=True)
class LogEndState:
    """The end of one partition's log and its open transactions, as its leader reports them."""

    topic: str
    index: int
    start_offset: int
    end_offset: int
    is_committed: bool = True
    has_enough_replicas: bool = True
    open_count: int = 0
    open: tuple[OpenTransaction, ...] = ()
    ended: tuple[tuple[int, ...], ...] = ()
    """The latest producers that have a marker, as (wall time of the last batch here, id)."""
    is_verified: bool = False
    """Whether the log was compared with the source. This and later fields repeat
    `PartitionCopyProgress`.
    """
    source_end_offset: int | None = None
    complete_timestamp_ms: int = 0
    problem: str = ""
    arriving_bytes: int = 0
    """A count that grows while a slow response of the source reaches the leader's broker."""


NotReadyReasons: TypeAlias = dict[TopicPartition, str]
"""The reason why each partition is not ready for a switch."""


class LogEndStateReader:
    """Reads the ends of the logs of a link's topics from their leaders in this cluster."""

    def __init__(self, context: MirrorContext, copier: Copier) -> None:
        self._context = context
        self._copier = copier
        context.serve(_READ_CALL, self._serve)

    async def wait(
        self,
        link_name: str,
        topics: Collection[str],
        fault_of: Callable[[LogEndState], str],
        wait_ms: int,
        *,
        aborting: Iterable[MirroredTopic] = (),
        while_copying: bool = False,
    ) -> tuple[dict[TopicPartition, LogEndState], NotReadyReasons]:
        """Poll the leaders until no partition has a fault, or for `wait_ms`.

        Returns the last responses and faults. Leaders abort the open transactions of each topic in
        `aborting`, unless the topic's revision has changed. With `while_copying`, the wait restarts
        whenever bytes arrive for a faulty partition. `fault_of` returns a tail's fault, or "" if
        the partition is ready.
        """
        context = self._context
        deadline_ms = context.clock.now_ms() + wait_ms
        revisions = {topic.topic_id.hex(): topic.revision for topic in aborting}
        tails: dict[TopicPartition, LogEndState] = {}
        while True:
            previous_tails = tails
            tails = await self._read((context.metadata.offset, link_name, [*topics], revisions))
            faults: NotReadyReasons = {}
            for name in topics:
                topic = context.state.topic_named(name)
                for index in range(1 if topic is None else len(topic.partitions)):
                    tail = tails.get((name, index))
                    fault = fault_of(tail) if tail else "no leader responds; run 'ottla doctor'"
                    if fault:
                        faults[name, index] = fault
            if while_copying and any(
                _has_advanced(previous_tails.get(k), tails.get(k)) for k in faults
            ):
                deadline_ms = context.clock.now_ms() + wait_ms
            if not faults or context.clock.now_ms() >= deadline_ms:
                return tails, faults
            await asyncio.sleep(POLL_MS / 1000)

    async def _read(self, arguments: object) -> dict[TopicPartition, LogEndState]:
        """Ask all live brokers for tails.

        Keep those that come from the partition's current leader.
        """
        context = self._context
        tails: dict[TopicPartition, LogEndState] = {}

        async def read_from_broker(broker_id: int) -> None:
            def add_tail(parsed: Any) -> None:
                tail = from_json(LogEndState, parsed)
                topic_id = context.state.topic_ids.get(tail.topic, b"")
                partition = context.state.partition(topic_id, tail.index)
                if partition is not None and partition.leader_id == broker_id:
                    tails[tail.topic, tail.index] = tail

            with contextlib.suppress(ProtocolError):  # its partitions are missing in the result
                await for_each_in_slices(
                    await context.call(broker_id, _READ_CALL, arguments, CALL_MS_MAX), add_tail
                )

        await asyncio.gather(
            *(read_from_broker(i) for i, b in context.state.brokers.items() if not b.fenced)
        )
        return tails

    async def _serve(self, arguments: Any) -> list[LogEndState]:
        """Return the tails of the requested partitions that this broker leads.

        Abort transactions if asked.
        """
        context = self._context
        metadata_offset, link_name, topics, revisions = arguments
        await context.metadata.wait_offset(metadata_offset, CALL_MS_MAX)
        copies = {
            (report.topic_id, report.index): report for report in self._copier.reports(link_name)
        }
        names, tails = set(topics), []

        def read(partition: Partition) -> None:
            with contextlib.suppress(ProtocolError):
                partition.serving.check_leader(-1)
                stored = context.state.mirrored_topics.get(partition.topic_id)
                if stored is not None and stored.revision == revisions.get(stored.topic_id.hex()):
                    abort_open_transactions(partition)
                copy = copies.get((partition.topic_id, partition.index))
                tail = _read_log_end_state(
                    partition, copy, stored.since_timestamp_ms if stored else 0
                )
                tails.append(replace(tail, arriving_bytes=slow_response_bytes(link_name)))

        await for_each_in_slices(
            (partition for partition in context.replicas.partitions if partition.topic in names),
            read,
        )
        return tails


def _has_advanced(before: LogEndState | None, after: LogEndState | None) -> bool:
    if before is None or after is None or after.problem or not after.has_enough_replicas:
        return False
    return (after.end_offset, after.arriving_bytes) != (before.end_offset, before.arriving_bytes)


def uncommitted_fault(tail: LogEndState) -> str:
    return "" if tail.is_committed else "the last records are not replicated; run 'ottla doctor'"


def min_isr_fault(tail: LogEndState) -> str:
    if tail.has_enough_replicas:
        return ""
    return "fewer replicas are in sync than min.insync.replicas; run 'ottla doctor'"


def fault_sentences(faults: Mapping[TopicPartition, str]) -> list[str]:
    """Return one sentence for each fault, naming all partitions that have it."""
    partitions: dict[str, list[str]] = defaultdict(list)
    for (name, index), fault in sorted(faults.items()):
        partitions[fault].append(f"{name}-{index}")
    return [f"in {named('partition', names)}, {fault}" for fault, names in partitions.items()]


def _read_log_end_state(
    partition: Partition, copy: PartitionCopyProgress | None, since_timestamp_ms: int
) -> LogEndState:
    producers, index = partition.usable_log.producers, partition.index
    opened = [
        OpenTransaction(
            producer_id=_source_producer_id(producer_id), partition=index, first_offset=offset
        )
        for producer_id, producer in producers.producers_with_open_txn().items()
        if (offset := producer.transaction_first_offset) is not None
    ]
    ended = (
        (p.seen_ms, _source_producer_id(i))
        for i, p in producers.items()
        if p.coordinator_epoch >= 0
    )
    tail = LogEndState(
        topic=partition.topic,
        index=index,
        start_offset=partition.consumer_view.start_offset,
        end_offset=partition.log_end_offset,
        is_committed=partition.high_watermark == partition.log_end_offset,
        has_enough_replicas=partition.machine.enough_replicas,
        open_count=len(opened),
        open=tuple(opened[:LISTED_TRANSACTIONS_MAX]),
        ended=tuple(heapq.nlargest(LISTED_TRANSACTIONS_MAX, ended)),
    )
    if copy is None:
        return tail
    complete_ms = copy.complete_timestamp_ms
    if complete_ms <= since_timestamp_ms + _CLOCK_SLACK_MS:  # the first copy may not have ended
        newest_ms = max(segment.max_timestamp for segment in partition.usable_log.segments[-2:])
        complete_ms = max(min(complete_ms, newest_ms), 0)
    return replace(
        tail,
        is_verified=copy.is_verified,
        source_end_offset=copy.source_end,
        complete_timestamp_ms=complete_ms,
        problem=copy.problem,
    )


def _source_producer_id(producer_id: int) -> int:
    """Return a producer's id at the source. This reverses `batches.renumber_producer_id`."""
    is_renumbered = MIRRORED_ID_MIN <= producer_id < DERIVED_ID_MIN
    return producer_id - MIRRORED_ID_MIN if is_renumbered else producer_id
