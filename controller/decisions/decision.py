"""The type of a decision, and the functions that all kinds of decisions share.

A *command* is a request in the Raft log. Its *decision* is the result for the caller, and the
records that change the metadata. Every controller computes the same decision from the same state.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Hashable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, fields, replace
from operator import attrgetter
from typing import Final

from controller.generated import metadata_pb2 as pb
from controller.metadata.state import (
    BrokerRegistration,
    ClusterState,
    PartitionMetadata,
    Record,
    TopicMetadata,
    partition_records,
)
from controller.partitions.elections import ElectionRules
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.identifiers import Uuid

IDS_SHOWN_MAX: Final = 20


@dataclass(frozen=True, slots=True)
class Decision:
    """The result of a command, and the records that it writes. A result with an error changes
    nothing. Commands about several topics or partitions have a separate result for each of them."""

    result: pb.Result
    records: list[Record] = field(default_factory=list)


@dataclass(frozen=True, slots=True)
class CommandPosition:
    """Where a command is in the metadata log, and the term of the controller that proposed it."""

    index: int
    controller_epoch: int


def error_result(error: ProtocolError) -> pb.Result:
    return pb.Result(error_code=error.code, message=error.message or "")


def current_registration(
    state: ClusterState, broker_id: int, broker_epoch: int
) -> BrokerRegistration:
    """Return the registration of a broker, if it still has this broker epoch (SAFETY.md, rule 12).

    Raises BROKER_ID_NOT_REGISTERED, or STALE_BROKER_EPOCH if another incarnation is registered.
    """
    broker = state.brokers.get(broker_id)
    if broker is None:
        raise ProtocolError(
            ErrorCode.BROKER_ID_NOT_REGISTERED, f"broker {broker_id} is not registered"
        )
    if broker.broker_epoch != broker_epoch:
        raise ProtocolError(
            ErrorCode.STALE_BROKER_EPOCH,
            f"broker {broker_id} is registered with epoch {broker.broker_epoch}, not "
            f"{broker_epoch}: another process has taken its id",
        )
    return broker


_IDENTITY_FIELDS: Final = ("topic_id", "index", "leader_epoch", "partition_epoch")
_shared_fields_of: Final = attrgetter(
    *(f.name for f in fields(PartitionMetadata) if f.name not in _IDENTITY_FIELDS)
)


class _MemoizedChange:
    """Computes a change once, and reuses it for all partitions that differ only in topic, index and
    epochs.

    A broker has thousands of partitions, but most are alike. Speed matters, because the quorum's
    thread sends no heartbeat while it elects their leaders.
    """

    def __init__(
        self, change: Callable[[PartitionMetadata, ElectionRules], PartitionMetadata]
    ) -> None:
        self._change = change
        # For each cache key, the first partition that had it, before and after the change.
        self._examples: dict[object, tuple[PartitionMetadata, PartitionMetadata]] = {}

    def __call__(self, partition: PartitionMetadata, rules: ElectionRules) -> PartitionMetadata:
        # The cache key is every field except the partition's identity and epochs.
        kind = (_shared_fields_of(partition), rules)
        example = self._examples.get(kind)
        if example is None:
            after = self._change(partition, rules)
            self._examples[kind] = (partition, after)
            return after
        before, after = example
        if after is before:
            return partition
        return replace(
            after,
            topic_id=partition.topic_id,
            index=partition.index,
            leader_epoch=partition.leader_epoch + after.leader_epoch - before.leader_epoch,
            partition_epoch=partition.partition_epoch
            + after.partition_epoch
            - before.partition_epoch,
        )


def change_matching_partitions(
    state: ClusterState,
    concerns: Callable[[PartitionMetadata], bool],
    change: Callable[[PartitionMetadata, ElectionRules], PartitionMetadata],
    *,
    group_of: Callable[[PartitionMetadata], Hashable] | None = None,
) -> list[Record]:
    """Apply `change` to all partitions for which `concerns` is true, and return the records of
    those that changed.

    `change` must not depend on the identity or the epochs of a partition, because partitions that
    are alike share one result. If `change` also depends on data outside the `PartitionMetadata`,
    `group_of` must return that data. Only partitions for which it is equal then share a result.
    """
    change = _MemoizedChange(change) if group_of is None else _memoize_per_group(change, group_of)
    records: list[Record] = []
    for topic in state.topics.values():
        records += change_topic_partitions(state, topic, concerns, change)
    return records


def _memoize_per_group(
    change: Callable[[PartitionMetadata, ElectionRules], PartitionMetadata],
    group_of: Callable[[PartitionMetadata], Hashable],
) -> Callable[[PartitionMetadata, ElectionRules], PartitionMetadata]:
    groups: defaultdict[Hashable, _MemoizedChange] = defaultdict(lambda: _MemoizedChange(change))
    return lambda partition, rules: groups[group_of(partition)](partition, rules)


def change_topic_partitions(
    state: ClusterState,
    topic: TopicMetadata,
    concerns: Callable[[PartitionMetadata], bool],
    change: Callable[[PartitionMetadata, ElectionRules], PartitionMetadata],
    rules: ElectionRules | None = None,
) -> Iterator[Record]:
    """Apply `change` to the topic's partitions for which `concerns` is true, and yield the records
    of those that changed.

    `rules` defaults to the topic's own rules.
    """
    changed: list[PartitionMetadata] = []
    for partition in topic.partitions:
        if concerns(partition):
            if rules is None:
                rules = ElectionRules.of(state, topic.name)
            after = change(partition, rules)
            if after is not partition:
                changed.append(after)
    yield from partition_records(topic.topic_id, changed)


def changed_partition_records(
    changed: Mapping[Uuid, Mapping[int, PartitionMetadata]],
) -> list[Record]:
    """Return the records of partitions that changed, by topic id and index."""
    return [
        record
        for topic_id, partitions in changed.items()
        for record in partition_records(topic_id, partitions.values())
    ]


def format_ids(broker_ids: Sequence[int]) -> str:
    """Return a list of broker ids for a message, shortened if it is long."""
    if len(broker_ids) <= IDS_SHOWN_MAX:
        return str(list(broker_ids))
    return f"{list(broker_ids[:IDS_SHOWN_MAX])}… ({len(broker_ids)} brokers)"
