"""Administration of share groups: their start offsets, their lag and their records in flight."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Mapping

from ottla.client.configs import ResourceKind
from ottla.client.connections.cluster import Cluster
from ottla.client.connections.coordinator import GroupCoordinatorLink
from ottla.client.connections.leaders import TopicPartition, indexes_by_topic, partition_subject
from ottla.client.errors import ConnectionLostError, check_code, protocol_error
from ottla.client.model import ShareOffset
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.protocol.api import ApiKey
from ottla.protocol.extensions.in_flight import (
    ENTRIES_PER_REQUEST_MAX,
    InFlight,
    entry_name,
    partition_named,
)
from ottla.protocol.messages.alter_share_group_offsets_request import (
    AlterShareGroupOffsetsRequest,
    AlterShareGroupOffsetsRequestPartition,
    AlterShareGroupOffsetsRequestTopic,
)
from ottla.protocol.messages.alter_share_group_offsets_response import (
    AlterShareGroupOffsetsResponse,
)
from ottla.protocol.messages.delete_share_group_offsets_request import (
    DeleteShareGroupOffsetsRequest,
    DeleteShareGroupOffsetsRequestTopic,
)
from ottla.protocol.messages.delete_share_group_offsets_response import (
    DeleteShareGroupOffsetsResponse,
)
from ottla.protocol.messages.describe_configs_request import (
    DescribeConfigsRequest,
    DescribeConfigsResource,
)
from ottla.protocol.messages.describe_configs_response import DescribeConfigsResponse
from ottla.protocol.messages.describe_share_group_offsets_request import (
    DescribeShareGroupOffsetsRequest,
    DescribeShareGroupOffsetsRequestGroup,
)
from ottla.protocol.messages.describe_share_group_offsets_response import (
    DescribeShareGroupOffsetsResponse,
)


def share_offsets(cluster: Cluster, group_id: str) -> dict[TopicPartition, ShareOffset]:
    """Return the start offset and the lag of each partition of a share group."""
    request = DescribeShareGroupOffsetsRequest(
        [DescribeShareGroupOffsetsRequestGroup(group_id, None)]
    )

    def attempt(link: GroupCoordinatorLink) -> dict[TopicPartition, ShareOffset]:
        group = link.ask(
            ApiKey.DESCRIBE_SHARE_GROUP_OFFSETS, request, DescribeShareGroupOffsetsResponse
        ).groups[0]
        link.check(group.error_code, message=group.error_message)
        offsets = {}
        for topic in group.topics:
            for result in topic.partitions:
                partition = (topic.topic_name, result.partition_index)
                link.check(result.error_code, partition_subject(*partition), result.error_message)
                offsets[partition] = ShareOffset(
                    result.start_offset if result.start_offset >= 0 else None,
                    result.lag if result.lag >= 0 else None,
                )
        return offsets

    return _retry_at_coordinator(cluster, group_id, "reading the offsets", attempt)


def set_share_offsets(
    cluster: Cluster, group_id: str, offsets: Mapping[TopicPartition, int]
) -> None:
    """Set the start offsets of a share group; see `Admin.set_share_offsets`."""
    request = AlterShareGroupOffsetsRequest(group_id)
    for name, indexes in indexes_by_topic(sorted(offsets)).items():
        partitions = [AlterShareGroupOffsetsRequestPartition(i, offsets[name, i]) for i in indexes]
        request.topics.append(AlterShareGroupOffsetsRequestTopic(name, partitions))

    def attempt(link: GroupCoordinatorLink) -> ProtocolError | None:
        response = link.ask(
            ApiKey.ALTER_SHARE_GROUP_OFFSETS, request, AlterShareGroupOffsetsResponse
        )
        link.check(response.error_code, message=response.error_message)
        return _check_results(
            link,
            (
                (p.error_code, partition_subject(t.topic_name, p.partition_index), p.error_message)
                for t in response.responses
                for p in t.partitions
            ),
        )

    if failure := _retry_at_coordinator(cluster, group_id, "setting the offsets", attempt):
        raise failure


def delete_share_offsets(cluster: Cluster, group_id: str, topics: Iterable[str]) -> None:
    """Delete a share group's progress in whole topics; see `Admin.delete_share_offsets`."""
    request = DeleteShareGroupOffsetsRequest(
        group_id, [DeleteShareGroupOffsetsRequestTopic(name) for name in topics]
    )

    def attempt(link: GroupCoordinatorLink) -> ProtocolError | None:
        response = link.ask(
            ApiKey.DELETE_SHARE_GROUP_OFFSETS, request, DeleteShareGroupOffsetsResponse
        )
        link.check(response.error_code, message=response.error_message)
        return _check_results(
            link,
            (
                (t.error_code, f"topic '{t.topic_name}'", t.error_message)
                for t in response.responses
            ),
        )

    if failure := _retry_at_coordinator(cluster, group_id, "deleting offsets", attempt):
        raise failure


def records_in_flight(
    cluster: Cluster, group_id: str, partitions: Collection[TopicPartition]
) -> dict[TopicPartition, InFlight]:
    """Ask each partition leader once for a share group's unfinished deliveries."""
    topics = {topic for topic, _ in partitions}
    cluster.retry("looking up leaders", lambda: cluster.refresh(topics))
    by_leader: dict[int, list[str]] = defaultdict(list)
    for partition in partitions:
        description = cluster.leader(*partition)
        if description is not None and description.leader_id is not None:
            by_leader[description.leader_id].append(entry_name(*partition))
    in_flight: dict[TopicPartition, InFlight] = {}
    for leader_id, names in by_leader.items():
        for start in range(0, len(names), ENTRIES_PER_REQUEST_MAX):
            chunk = names[start : start + ENTRIES_PER_REQUEST_MAX]
            # Ottla's brokers report the records in flight as if they were settings of the group.
            resource = DescribeConfigsResource(ResourceKind.GROUP, group_id, chunk)
            try:
                response = cluster.connection(leader_id).request(
                    ApiKey.DESCRIBE_CONFIGS,
                    DescribeConfigsRequest([resource]),
                    DescribeConfigsResponse,
                )
            except ConnectionLostError:
                break
            result = response.results[0]
            check_code(result.error_code, f"group '{group_id}'", result.error_message)
            for entry in result.configs:
                if entry.value and (reported_partition := partition_named(entry.name)):
                    in_flight[reported_partition] = InFlight.decode(entry.value)
    return in_flight


def _retry_at_coordinator[Result](
    cluster: Cluster, group_id: str, what: str, attempt: Callable[[GroupCoordinatorLink], Result]
) -> Result:
    link = GroupCoordinatorLink(cluster, group_id)
    try:
        return cluster.retry(f"{what} of {link.subject}", lambda: attempt(link))
    finally:
        link.forget()


def _check_results(
    link: GroupCoordinatorLink, results: Iterable[tuple[int, str, str | None]]
) -> ProtocolError | None:
    """Raise the first error among (code, subject, message). If that is an unknown topic, return it
    instead, so that it is not retried."""
    for code, subject, message in results:
        if code == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
            return protocol_error(code, subject, message)
        link.check(code, subject, message)
    return None
