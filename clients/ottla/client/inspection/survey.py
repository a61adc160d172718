"""Collects the data for health reports, such as `ottla doctor`, `ottla status` and topic tables.

The check whether a node can be stopped (stopping.py) uses these functions too. A *move* is a
partition reassignment in progress. A replica that a move is adding is expected to be out of sync,
so the reports must tell it from a replica that lags.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from functools import partial
from typing import Final

from ottla.client.admin import Admin
from ottla.client.configs import ResourceKind
from ottla.client.errors import UnsupportedApiError
from ottla.client.model import PartitionDescription, TopicDescription
from ottla.client.reassignments import OngoingReassignment
from ottla.core.errors import ErrorCode, OttlaError, ProtocolError
from ottla.core.health.definitions import PartitionState
from ottla.core.health.unseen import UncheckedReason
from ottla.protocol.api import ApiKey
from ottla.protocol.messages.describe_configs_request import (
    DescribeConfigsRequest,
    DescribeConfigsResource,
)
from ottla.protocol.messages.describe_configs_response import DescribeConfigsResponse
from ottla.protocol.messages.describe_topic_partitions_request import (
    Cursor,
    DescribeTopicPartitionsRequest,
    TopicRequest,
)
from ottla.protocol.messages.describe_topic_partitions_response import (
    DescribeTopicPartitionsResponse,
)

MIN_ISR: Final = "min.insync.replicas"
_TOPICS_PER_REQUEST: Final = 1_000


def topic_settings(
    admin: Admin, topics: Sequence[str], names: Sequence[str]
) -> dict[str, dict[str, str]]:
    """Return the values of settings by topic and name, omitting forbidden and deleted topics."""
    resources = [DescribeConfigsResource(ResourceKind.TOPIC, topic, [*names]) for topic in topics]
    settings = {}
    for first in range(0, len(resources), _TOPICS_PER_REQUEST):
        request = DescribeConfigsRequest(resources[first : first + _TOPICS_PER_REQUEST])
        ask = partial(admin.cluster.ask, ApiKey.DESCRIBE_CONFIGS, request, DescribeConfigsResponse)
        for result in admin.cluster.retry("describing the settings of topics", ask).results:
            if not result.error_code:
                settings[result.resource_name] = {
                    entry.name: entry.value or "" for entry in result.configs
                }
    return settings


def with_moves(
    topics: Iterable[TopicDescription], moves: Iterable[OngoingReassignment]
) -> list[TopicDescription]:
    """Return the topics with the `adding_replicas` of their partitions."""
    by_topic: dict[str, dict[int, OngoingReassignment]] = {}
    for move in moves:
        by_topic.setdefault(move.topic, {})[move.index] = move

    def add_moves(topic: TopicDescription) -> TopicDescription:
        topic_moves = by_topic[topic.name]
        partitions = (
            _with_adding_replicas(partition, topic_moves[partition.index])
            if partition.index in topic_moves
            else partition
            for partition in topic.partitions
        )
        return replace(topic, partitions=tuple(partitions))

    return [add_moves(topic) if topic.name in by_topic else topic for topic in topics]


def _with_adding_replicas(
    partition: PartitionDescription, move: OngoingReassignment
) -> PartitionDescription:
    adding = {*move.adding}
    if {*move.target} <= {*partition.isr}:
        # After a move is cancelled, its new replicas are listed only as being removed. If all
        # target replicas are in sync, treat the removed replicas that are out of sync as such new
        # replicas.
        adding |= {*move.removing} - {*partition.isr}
    # The move and the partition were described at different moments, so keep only the replicas that
    # the partition lists.
    return replace(partition, adding_replicas=tuple(r for r in partition.replicas if r in adding))


def with_known_moves(admin: Admin, topics: Sequence[TopicDescription]) -> list[TopicDescription]:
    """Return the topics with their `adding_replicas`, if the cluster lists its moves.

    Otherwise every replica that is out of sync counts as lagging.
    """
    try:
        if any(partition.under_replicated for topic in topics for partition in topic.partitions):
            return with_moves(topics, admin.list_reassignments())
    except OttlaError:
        pass
    return [*topics]


def partition_states(
    topics: Iterable[TopicDescription], settings: Mapping[str, Mapping[str, str]]
) -> Iterator[PartitionState]:
    """Yield each partition's state, from the results of `with_moves` and `topic_settings`."""
    for topic in topics:
        min_isr = int(settings.get(topic.name, {}).get(MIN_ISR) or 1)
        for partition in topic.partitions:
            placement = (
                topic.name,
                partition.index,
                partition.leader_id,
                partition.replicas,
                partition.isr,
            )
            yield PartitionState(*placement, min_isr, partition.adding_replicas)


def eligible_replicas(
    admin: Admin, topics: Sequence[TopicDescription]
) -> dict[tuple[str, int], frozenset[int]]:
    """Return the ELR and the last-known ELR of each partition that has no leader (KIP-966)."""
    leaderless_topics = [
        TopicRequest(topic.name)
        for topic in topics
        if any(partition.leader_id is None for partition in topic.partitions)
    ]
    eligible: dict[tuple[str, int], frozenset[int]] = {}
    cursor = None
    while leaderless_topics:
        request = DescribeTopicPartitionsRequest(leaderless_topics, cursor=cursor)
        api = ApiKey.DESCRIBE_TOPIC_PARTITIONS
        ask = partial(admin.cluster.ask, api, request, DescribeTopicPartitionsResponse)
        response = admin.cluster.retry("describing partitions", ask)
        for topic in response.topics:
            for row in topic.partitions:
                replicas = [*(row.eligible_leader_replicas or ()), *(row.last_known_elr or ())]
                if row.leader_id < 0:
                    eligible[topic.name or "", row.partition_index] = frozenset(replicas)
        if (next_cursor := response.next_cursor) is None:
            break
        cursor = Cursor(next_cursor.topic_name, next_cursor.partition_index)
    return eligible


def why_unseen(error: OttlaError) -> UncheckedReason:
    """Return why a health report lacks the result of a request: for lack of rights, an old version,
    or no response.
    """
    code = error.code if isinstance(error, ProtocolError) else None
    if code is not None and code.name.endswith("_AUTHORIZATION_FAILED"):
        return UncheckedReason.RIGHTS
    if code is ErrorCode.UNSUPPORTED_VERSION or isinstance(error, UnsupportedApiError):
        return UncheckedReason.OLD_VERSION
    return UncheckedReason.NO_RESPONSE


def hosts_other_topics(admin: Admin, broker_id: int, known: Collection[str]) -> bool:
    """Return whether the broker hosts topics that are not in `known`.

    Metadata silently omits topics that the user may not see. DescribeLogDirs does not.
    """
    directories = admin.describe_log_directories([broker_id])[broker_id]
    return any(topic not in known for directory in directories for topic, _ in directory.sizes)
