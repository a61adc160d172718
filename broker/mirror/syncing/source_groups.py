"""Reads the groups of a source. All functions run in the thread of a `Source`.

The broker that lists a group is its coordinator. A broker or a group that fails is reported, and
the others are still read.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field
from functools import partial
from typing import Final, TypeAlias

from broker.mirror.source import lacks_right, read_topics
from ottla.client.administration.acls import describe_acls
from ottla.client.connections.cluster import Cluster
from ottla.client.connections.connection import Connection, Pending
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
from ottla.protocol.messages.offset_fetch_request import OffsetFetchRequest
from ottla.protocol.messages.offset_fetch_response import OffsetFetchResponse

Commits: TypeAlias = dict[TopicPartition, tuple[int, str]]
"""Offsets with their metadata."""

REQUESTS_IN_FLIGHT_MAX: Final = 32
_OFFSETS_TOPIC: Final = "__consumer_offsets"
_FETCH_WITH_STABLE: Final = 7


@dataclass(slots=True)
class SourceGroups:
    offsets: dict[str, Commits] = field(default_factory=dict)
    """By group id. A share group has its start offsets here."""
    shares: set[str] = field(default_factory=set)
    """The ids of the share groups."""
    faults: list[str] = field(default_factory=list)
    """Why some offsets may be missing."""

    def sums(self) -> dict[tuple[str, str], int]:
        """By group and topic. They change while a group consumes."""
        sums: dict[tuple[str, str], int] = {}
        for group_id, commits in self.offsets.items():
            for (name, _), (offset, _) in commits.items():
                sums[group_id, name] = sums.get((group_id, name), 0) + offset
        return sums


def list_groups(
    cluster: Cluster, faults: list[str], *, checks_coordinators: bool = True
) -> Iterator[tuple[Connection, list[ListedGroup]]]:
    """Yield each coordinator with its groups. The check may have to list all topics."""
    before = _coordinators(cluster) if checks_coordinators else []
    for broker_id in sorted(cluster.brokers):
        try:
            connection = cluster.connection(broker_id)
            listed = connection.request(ApiKey.LIST_GROUPS, ListGroupsRequest(), ListGroupsResponse)
            check_code(listed.error_code, f"a group of broker {broker_id}")
        except (ClientError, ProtocolError) as error:
            faults.append(f"at the source, {sentence(error)}")
        else:
            yield connection, listed.groups
    # No broker lists a group that has no coordinator, and one that moves can escape both lists.
    if None in before or (before and before != _coordinators(cluster)):
        faults.append("some groups of the source have no coordinator at the moment")


def read_groups(
    cluster: Cluster,
    is_wanted: Callable[[str], bool],
    has_topic: Callable[[str], bool] = lambda name: True,
    *,
    require_stable: bool = False,
    checks_coordinators: bool = True,
) -> SourceGroups:
    """With `require_stable`, an offset that an open transaction may change is a fault."""
    found = SourceGroups()
    for connection, listed in list_groups(
        cluster, found.faults, checks_coordinators=checks_coordinators
    ):
        wanted = [one for one in listed if is_wanted(one.group_id)]
        found.shares.update(one.group_id for one in wanted if one.protocol_type == "share")
        try:
            for at in range(0, len(wanted), REQUESTS_IN_FLIGHT_MAX):
                some = wanted[at : at + REQUESTS_IN_FLIGHT_MAX]
                read = partial(_read, connection, has_topic, require_stable, found)
                if not (finished := read(some)):
                    continue
                # Kafka stores a start offset before the latest acknowledged records. A share
                # group without lag has finished all that the log had before the request.
                ends = _stable_ends(cluster, {key for _, key in finished}, found.faults)
                for group_id, key in read([g for g in some if g.group_id in found.shares]):
                    commits = found.offsets[group_id]
                    commits[key] = max(commits[key][0], ends.get(key) or 0), ""
        except (ClientError, ProtocolError) as error:
            connection.close()
            found.faults.append(f"at the source, {sentence(error)}")
    return found


def note_hidden_groups(cluster: Cluster) -> list[str]:
    """Without Describe on the cluster, ListGroups omits forbidden groups and reports no error."""
    try:
        describe_acls(cluster, AclFilter(ResourceType.CLUSTER))  # it needs the same right
    except UnsupportedApiError:
        pass
    except ProtocolError as error:
        if error.code is ErrorCode.CLUSTER_AUTHORIZATION_FAILED:
            reason = lacks_right("Describe", "the cluster")
            return [f"Groups may be hidden, and their offsets missing here: {reason}."]
    return []


def _coordinators(cluster: Cluster) -> list[int | None]:
    """Empty if the topic does not exist, or if the link's user may not describe it."""
    # The source logs each request that names a forbidden topic.
    names = [_OFFSETS_TOPIC] if _OFFSETS_TOPIC in cluster.topics else None
    topic = read_topics(cluster, names).found.get(_OFFSETS_TOPIC)
    return [] if topic is None else [one.leader_id for one in topic.partitions]


def _stable_ends(
    cluster: Cluster, partitions: set[TopicPartition], faults: list[str]
) -> dict[TopicPartition, int | None]:
    read_topics(cluster, {name for name, _ in partitions})
    wanted = dict.fromkeys(partitions, OffsetSpec.LATEST)
    try:
        listed = list_offsets(cluster, wanted, IsolationLevel.READ_COMMITTED)
    except (ClientError, ProtocolError) as error:
        faults.append(f"at the source, {sentence(error)}")
        return {}
    return {key: one.offset for key, one in listed.items()}


def _read(
    connection: Connection,
    has_topic: Callable[[str], bool],
    require_stable: bool,
    found: SourceGroups,
    groups: Sequence[ListedGroup],
) -> list[tuple[str, TopicPartition]]:
    """Add to `found`, and return the partitions in which a share group has no lag."""
    return [
        (group_id, key)
        for group_id, pending in _send(connection, groups, require_stable)
        for key in _receive(connection, pending, group_id, has_topic, found)
    ]


def _send(
    connection: Connection, groups: Sequence[ListedGroup], require_stable: bool
) -> list[tuple[str, Pending]]:
    require_stable &= connection.version_of(ApiKey.OFFSET_FETCH) >= _FETCH_WITH_STABLE
    sent = []
    for one in groups:
        if one.protocol_type == "share":
            asked = [DescribeShareGroupOffsetsRequestGroup(one.group_id, None)]
            key = ApiKey.DESCRIBE_SHARE_GROUP_OFFSETS
            pending = connection.send(key, DescribeShareGroupOffsetsRequest(asked))
        else:
            request = OffsetFetchRequest(one.group_id, None, require_stable=require_stable)
            pending = connection.send(ApiKey.OFFSET_FETCH, request)
        sent.append((one.group_id, pending))
    return sent


def _receive(
    connection: Connection,
    pending: Pending,
    group_id: str,
    has_topic: Callable[[str], bool],
    found: SourceGroups,
) -> set[TopicPartition]:
    finished: set[TopicPartition] = set()
    if pending.key is ApiKey.OFFSET_FETCH:
        response = connection.receive(pending, OffsetFetchResponse)
        codes = {response.error_code}
        rows = [
            (topic.name, one.partition_index, one.committed_offset, one.metadata, one.error_code)
            for topic in response.topics
            for one in topic.partitions
        ]
    else:
        groups = connection.receive(pending, DescribeShareGroupOffsetsResponse).groups
        codes = {group.error_code for group in groups}
        shared = [(t.topic_name, one) for g in groups for t in g.topics for one in t.partitions]
        rows = [(name, p.partition_index, p.start_offset, "", p.error_code) for name, p in shared]
        finished = {(name, p.partition_index) for name, p in shared if not (p.lag or p.error_code)}
    for name, index, offset, metadata, code in rows:
        if has_topic(name):
            codes.add(code)
            if offset >= 0 and not code:
                found.offsets.setdefault(group_id, {})[name, index] = offset, metadata or ""
    subject = f"group '{group_id}'"
    for code in codes - {ErrorCode.NONE, ErrorCode.GROUP_ID_NOT_FOUND}:
        if code == ErrorCode.GROUP_AUTHORIZATION_FAILED:
            found.faults.append(f"{lacks_right('Describe', subject)}, or use --exclude-group")
        elif code == ErrorCode.UNSTABLE_OFFSET_COMMIT:
            found.faults.append(f"an open transaction at the source has offsets of {subject}")
        else:
            found.faults.append(f"at the source, {sentence(protocol_error(code, subject))}")
    return finished & found.offsets.get(group_id, {}).keys()
