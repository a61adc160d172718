"""Reads the groups and committed offsets of a mirrored cluster.

The functions block, and run in the thread of a `Source` client. The *link's user* is the principal
with which the mirror logs in. A *fault* is a sentence that explains why some offsets may be
missing.

The broker that lists a group is its coordinator. A broker or a group that fails is reported, and
the others are still read. All brokers are asked at once, each for all its groups.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from typing import Any, Final, TypeAlias

from broker.mirror.source import missing_permission_text, read_topics
from ottla.client.administration.acls import describe_acls
from ottla.client.connections.cluster import Cluster
from ottla.client.connections.connection import Connection
from ottla.client.connections.leaders import TopicPartition
from ottla.client.consuming.offsets import list_offsets
from ottla.client.errors import (
    ClientError,
    UnsupportedApiError,
    check_code,
    protocol_error,
    sentence,
)
from ottla.client.model import IsolationLevel, OffsetSpec
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.security.acls import AclFilter, ResourceType
from ottla.protocol.api import ApiKey
from ottla.protocol.messages.describe_share_group_offsets_request import (
    DescribeShareGroupOffsetsRequest,
    DescribeShareGroupOffsetsRequestGroup,
)
from ottla.protocol.messages.describe_share_group_offsets_response import (
    DescribeShareGroupOffsetsResponse,
)
from ottla.protocol.messages.list_groups_request import ListGroupsRequest
from ottla.protocol.messages.list_groups_response import ListedGroup, ListGroupsResponse
from ottla.protocol.messages.offset_fetch_request import OffsetFetchRequest, OffsetFetchRequestGroup
from ottla.protocol.messages.offset_fetch_response import OffsetFetchResponse

Commits: TypeAlias = dict[TopicPartition, tuple[int, str]]
"""Offsets with their metadata."""


NAMES_PER_REQUEST: Final = 200
_OFFSETS_TOPIC: Final = "__consumer_offsets"
_REQUIRE_STABLE_VERSION: Final = 7
_BATCHED_GROUPS_VERSION: Final = 8


@dataclass(slots=True)
class SourceGroupOffsets:
    offsets: dict[str, Commits] = field(default_factory=dict)
    """The committed offsets by group id. For a share group, these are its start offsets."""
    shares: set[str] = field(default_factory=set)
    """The ids of the share groups."""
    faults: list[str] = field(default_factory=list)
    """Why some offsets may be missing."""
    forbidden: set[str] = field(default_factory=set)
    """The groups that the link's user may not describe."""

    def offset_sums(self) -> dict[tuple[str, str], int]:
        """Return the sums of the offsets by group and topic. They change while a group consumes."""
        sums: dict[tuple[str, str], int] = {}
        for group_id, commits in self.offsets.items():
            for (name, _), (offset, _) in commits.items():
                sums[group_id, name] = sums.get((group_id, name), 0) + offset
        return sums


def split_into_requests[T](items: Sequence[T]) -> list[list[T]]:
    starts = range(0, len(items), NAMES_PER_REQUEST)
    return [[*items[start : start + NAMES_PER_REQUEST]] for start in starts]


def query_coordinators[T](
    cluster: Cluster,
    ask: Callable[[Connection, list[ListedGroup]], T],
    faults: list[str],
    *,
    checks_coordinators: bool = True,
) -> list[T]:
    """Call `ask` with each coordinator and its groups, and add failures to `faults`.

    With `checks_coordinators`, this may have to list all topics.
    """

    def ask_broker(broker_id: int) -> T | Exception:
        try:
            connection = cluster.connection(broker_id)
            listed = connection.request(ApiKey.LIST_GROUPS, ListGroupsRequest(), ListGroupsResponse)
            check_code(listed.error_code, f"a group of broker {broker_id}")
            return ask(connection, listed.groups)
        except (ClientError, ProtocolError) as error:
            return error

    coordinator_ids = (
        _offsets_topic_leaders(cluster) if checks_coordinators or not cluster.brokers else []
    )
    broker_ids = sorted(cluster.brokers)
    results = cluster.for_brokers(broker_ids, ask_broker)
    for broker_id, result in zip(broker_ids, results, strict=True):
        # A fenced broker stays in the list for a moment, and has no groups.
        if isinstance(result, Exception) and (not coordinator_ids or broker_id in coordinator_ids):
            faults.append(f"at the source, {sentence(result)}")
    # Two kinds of group are missing from all listings: a group without a coordinator, and a group
    # that moved between two brokers while they were asked.
    if None in coordinator_ids or (
        coordinator_ids and coordinator_ids != _offsets_topic_leaders(cluster)
    ):
        faults.append("some groups of the source have no coordinator at the moment")
    return [result for result in results if not isinstance(result, Exception)]


def read_groups(
    cluster: Cluster,
    is_wanted: Callable[[str], bool],
    has_topic: Callable[[str], bool] = lambda name: True,
    *,
    require_stable: bool = False,
    checks_coordinators: bool = True,
) -> SourceGroupOffsets:
    """Read the offsets of the wanted groups.

    With `require_stable`, an offset that an open transaction may change is a fault.
    """
    collector = _OffsetCollector(is_wanted, has_topic, require_stable)
    groups = collector.found
    query_coordinators(
        cluster, collector.read, groups.faults, checks_coordinators=checks_coordinators
    )
    if collector.caught_up_partitions:
        # In Kafka, a share group's stored start offset can trail its acknowledged records. If the
        # group has no lag, it has finished all records that existed before the request. So read the
        # log ends, then the groups again, and use the log end where there is still no lag.
        ends = _last_stable_offsets(
            cluster, {key for _, key in collector.caught_up_partitions}, groups.faults
        )
        second_collector = _OffsetCollector(groups.shares.__contains__, has_topic, require_stable)
        query_coordinators(cluster, second_collector.read, groups.faults, checks_coordinators=False)
        groups.faults += second_collector.found.faults
        groups.offsets |= second_collector.found.offsets
        for group_id, key in second_collector.caught_up_partitions:
            commits = groups.offsets[group_id]
            commits[key] = max(commits[key][0], ends.get(key) or 0), ""
    groups.faults.sort()
    return groups


def forbidden_group_text(group_id: str) -> str:
    return missing_permission_text("Describe", f"group '{group_id}'") + ", or use --exclude-group"


def hidden_groups_notes(cluster: Cluster) -> list[str]:
    """Return a note if the source may hide groups from the link's user.

    Without Describe on the cluster, ListGroups omits forbidden groups and reports no error.
    """
    try:
        describe_acls(cluster, AclFilter(ResourceType.CLUSTER))  # it needs the same right
    except UnsupportedApiError:
        pass
    except ProtocolError as error:
        if error.code is ErrorCode.CLUSTER_AUTHORIZATION_FAILED:
            reason = missing_permission_text("Describe", "the cluster")
            return [f"Groups may be hidden, and their offsets missing here: {reason}."]
    return []


def _offsets_topic_leaders(cluster: Cluster) -> list[int | None]:
    """Return the leader of each partition of the offsets topic.

    The list is empty if the topic does not exist, or if the link's user may not describe it.
    """
    # The source logs each request that names a forbidden topic.
    names = [_OFFSETS_TOPIC] if _OFFSETS_TOPIC in cluster.topics else None
    topic = read_topics(cluster, names).found.get(_OFFSETS_TOPIC)
    return [] if topic is None else [partition.leader_id for partition in topic.partitions]


def _last_stable_offsets(
    cluster: Cluster, partitions: set[TopicPartition], faults: list[str]
) -> dict[TopicPartition, int | None]:
    read_topics(cluster, {name for name, _ in partitions})
    wanted = dict.fromkeys(partitions, OffsetSpec.LATEST)
    try:
        listed = list_offsets(cluster, wanted, IsolationLevel.READ_COMMITTED)
    except (ClientError, ProtocolError) as error:
        faults.append(f"at the source, {sentence(error)}")
        return {}
    return {key: result.offset for key, result in listed.items()}


@dataclass(slots=True)
class _OffsetCollector:
    """Collects the responses of all coordinators. Their threads only add to it."""

    is_wanted: Callable[[str], bool]
    has_topic: Callable[[str], bool]
    require_stable: bool
    found: SourceGroupOffsets = field(default_factory=SourceGroupOffsets)
    caught_up_partitions: list[tuple[str, TopicPartition]] = field(default_factory=list)
    """The partitions in which a share group has no lag."""

    def read(self, connection: Connection, listed: Sequence[ListedGroup]) -> None:
        """Read the offsets of the wanted groups among those that one coordinator has listed."""
        wanted = [group for group in listed if self.is_wanted(group.group_id)]
        if others := [group.group_id for group in wanted if group.protocol_type != "share"]:
            self._read_commits(connection, others)
        if shares := [group.group_id for group in wanted if group.protocol_type == "share"]:
            self._read_share_group_offsets(connection, shares)

    def _read_commits(self, connection: Connection, group_ids: Sequence[str]) -> None:
        for group_id, group in _fetch_offsets(connection, group_ids, self.require_stable):
            codes, commits = {group.error_code}, {}
            for topic in group.topics:
                for partition in topic.partitions if self.has_topic(topic.name) else ():
                    codes.add(partition.error_code)
                    if partition.committed_offset >= 0 and not partition.error_code:
                        key = topic.name, partition.partition_index
                        commits[key] = partition.committed_offset, partition.metadata or ""
            self._add(group_id, commits, codes)

    def _read_share_group_offsets(self, connection: Connection, group_ids: Sequence[str]) -> None:
        self.found.shares.update(group_ids)
        request_groups = [
            DescribeShareGroupOffsetsRequestGroup(group_id, None) for group_id in group_ids
        ]
        responses = connection.request_all(
            ApiKey.DESCRIBE_SHARE_GROUP_OFFSETS,
            [
                DescribeShareGroupOffsetsRequest(chunk)
                for chunk in split_into_requests(request_groups)
            ],
            DescribeShareGroupOffsetsResponse,
        )
        for group in (group for response in responses for group in response.groups):
            codes, commits = {group.error_code}, {}
            for topic in group.topics:
                for partition in topic.partitions if self.has_topic(topic.topic_name) else ():
                    codes.add(partition.error_code)
                    if partition.start_offset >= 0 and not partition.error_code:
                        key = topic.topic_name, partition.partition_index
                        commits[key] = partition.start_offset, ""
                        if not partition.lag:
                            self.caught_up_partitions.append((group.group_id, key))
            self._add(group.group_id, commits, codes)

    def _add(self, group_id: str, commits: Commits, codes: set[int]) -> None:
        """Store a group's offsets, and turn the error `codes` of its response into faults."""
        found, subject = self.found, f"group '{group_id}'"
        if commits:
            found.offsets.setdefault(group_id, {}).update(commits)
        for code in codes - {ErrorCode.NONE, ErrorCode.GROUP_ID_NOT_FOUND}:
            if code == ErrorCode.GROUP_AUTHORIZATION_FAILED:
                found.forbidden.add(group_id)
                found.faults.append(forbidden_group_text(group_id))
            elif code == ErrorCode.UNSTABLE_OFFSET_COMMIT:
                found.faults.append(f"an open transaction at the source has offsets of {subject}")
            else:
                found.faults.append(f"at the source, {sentence(protocol_error(code, subject))}")


def _fetch_offsets(
    connection: Connection, group_ids: Sequence[str], require_stable: bool
) -> list[tuple[str, Any]]:
    """Return each group's part of the responses. Before Kafka 3.0, a request names one group."""
    key = ApiKey.OFFSET_FETCH
    if not connection.serves(key, _BATCHED_GROUPS_VERSION):
        is_stable = require_stable and connection.version_of(key) >= _REQUIRE_STABLE_VERSION
        requests = [
            OffsetFetchRequest(group_id, None, require_stable=is_stable) for group_id in group_ids
        ]
        responses = connection.request_all(key, requests, OffsetFetchResponse)
        return [*zip(group_ids, responses, strict=True)]
    request_groups = [OffsetFetchRequestGroup(group_id, topics=None) for group_id in group_ids]
    requests = [
        OffsetFetchRequest(groups=chunk, require_stable=require_stable)
        for chunk in split_into_requests(request_groups)
    ]
    responses = connection.request_all(
        key, requests, OffsetFetchResponse, version=_BATCHED_GROUPS_VERSION
    )
    return [(group.group_id, group) for response in responses for group in response.groups]
