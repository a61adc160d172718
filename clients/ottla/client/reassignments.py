"""Reassigns partitions, describes log directories, elects leaders and unregisters brokers."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field

from ottla.client.connections.cluster import Cluster
from ottla.client.connections.leaders import TopicPartition, partition_subject
from ottla.client.errors import check_code, protocol_error
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.protocol.api import ApiKey
from ottla.protocol.messages.alter_partition_reassignments_request import (
    AlterPartitionReassignmentsRequest,
    ReassignablePartition,
    ReassignableTopic,
)
from ottla.protocol.messages.alter_partition_reassignments_response import (
    AlterPartitionReassignmentsResponse,
)
from ottla.protocol.messages.alter_replica_log_dirs_request import (
    AlterReplicaLogDir,
    AlterReplicaLogDirsRequest,
    AlterReplicaLogDirTopic,
)
from ottla.protocol.messages.alter_replica_log_dirs_response import AlterReplicaLogDirsResponse
from ottla.protocol.messages.describe_log_dirs_request import DescribeLogDirsRequest
from ottla.protocol.messages.describe_log_dirs_response import DescribeLogDirsResponse
from ottla.protocol.messages.elect_leaders_request import ElectLeadersRequest, TopicPartitions
from ottla.protocol.messages.elect_leaders_response import ElectLeadersResponse
from ottla.protocol.messages.list_partition_reassignments_request import (
    ListPartitionReassignmentsRequest,
)
from ottla.protocol.messages.list_partition_reassignments_response import (
    ListPartitionReassignmentsResponse,
)
from ottla.protocol.messages.unregister_broker_request import UnregisterBrokerRequest
from ottla.protocol.messages.unregister_broker_response import UnregisterBrokerResponse

_NON_RETRIABLE_ERRORS = frozenset(
    {
        ErrorCode.UNKNOWN_TOPIC_OR_PARTITION,
        ErrorCode.ELECTION_NOT_NEEDED,
        ErrorCode.PREFERRED_LEADER_NOT_AVAILABLE,
        ErrorCode.ELIGIBLE_LEADERS_NOT_AVAILABLE,
    }
)
"""The error codes that are not retried here, although other requests retry some of them."""


@dataclass(frozen=True, slots=True)
class OngoingReassignment:
    """A reassignment in progress. `replicas` includes the replicas that are being added or
    removed."""

    topic: str
    index: int
    replicas: tuple[int, ...]
    adding: tuple[int, ...]
    removing: tuple[int, ...]

    @property
    def target(self) -> tuple[int, ...]:
        """The replicas that the partition has after the reassignment."""
        return tuple(broker for broker in self.replicas if broker not in self.removing)


@dataclass(frozen=True, slots=True)
class LogDirectoryDescription:
    """One log directory of a broker. The sizes of its disk are -1 if they are not known."""

    path: str
    error: str | None
    sizes: Mapping[TopicPartition, int]
    """Size in bytes of each log in the directory. A copy that is still moving here from another
    directory is not included."""
    total_bytes: int
    usable_bytes: int
    is_cordoned: bool = False
    """Whether `cordoned.log.dirs` keeps new replicas out of the directory."""
    future_sizes: Mapping[TopicPartition, int] = field(default_factory=dict)
    """Bytes copied so far of each log that is moving here from another directory."""


def alter_reassignments(
    cluster: Cluster, targets: Mapping[TopicPartition, Sequence[int] | None], timeout_ms: int
) -> None:
    """Begin to move partitions to the given replicas. A target of None cancels the partition's
    reassignment.

    After trying all partitions, raise the ProtocolError of the first that was refused:
    UNKNOWN_TOPIC_OR_PARTITION, INVALID_REPLICA_ASSIGNMENT, NO_REASSIGNMENT_IN_PROGRESS.
    """
    _raise_if_error(next(iter(_alter(cluster, targets, timeout_ms).values()), None))


def cancel_reassignments(
    cluster: Cluster, partitions: Iterable[TopicPartition], timeout_ms: int
) -> dict[TopicPartition, ProtocolError]:
    """Cancel the moves of these partitions, and return the errors of those that were refused."""
    return _alter(cluster, dict.fromkeys(partitions), timeout_ms)


def _alter(
    cluster: Cluster, targets: Mapping[TopicPartition, Sequence[int] | None], timeout_ms: int
) -> dict[TopicPartition, ProtocolError]:
    """Send the reassignments, and return the error of each partition that was refused."""
    topics: dict[str, list[ReassignablePartition]] = {}
    for (topic, index), replicas in sorted(targets.items(), key=lambda item: item[0]):
        topics.setdefault(topic, []).append(
            ReassignablePartition(index, None if replicas is None else [*replicas])
        )
    request = AlterPartitionReassignmentsRequest(
        timeout_ms=timeout_ms,
        topics=[ReassignableTopic(name, partitions) for name, partitions in topics.items()],
    )

    def attempt() -> dict[TopicPartition, ProtocolError]:
        refused: dict[TopicPartition, ProtocolError] = {}
        response = cluster.ask(
            ApiKey.ALTER_PARTITION_REASSIGNMENTS, request, AlterPartitionReassignmentsResponse
        )
        check_code(response.error_code, "the reassignment", response.error_message)
        for topic in response.responses:
            for partition in topic.partitions:
                subject = partition_subject(topic.name, partition.partition_index)
                if partition.error_code:
                    error = protocol_error(partition.error_code, subject, partition.error_message)
                    if error.retriable and error.code not in _NON_RETRIABLE_ERRORS and not refused:
                        raise error
                    refused[topic.name, partition.partition_index] = error
        return refused

    return cluster.retry("reassigning partitions", attempt)


def list_reassignments(cluster: Cluster) -> list[OngoingReassignment]:
    """Return all reassignments in progress, sorted by topic and partition."""

    def attempt() -> list[OngoingReassignment]:
        response = cluster.ask(
            ApiKey.LIST_PARTITION_REASSIGNMENTS,
            ListPartitionReassignmentsRequest(topics=None),
            ListPartitionReassignmentsResponse,
        )
        check_code(response.error_code, "the reassignments", response.error_message)
        ongoing = [
            OngoingReassignment(
                topic.name,
                partition.partition_index,
                tuple(partition.replicas),
                tuple(partition.adding_replicas),
                tuple(partition.removing_replicas),
            )
            for topic in response.topics
            for partition in topic.partitions
        ]
        return sorted(ongoing, key=lambda reassignment: (reassignment.topic, reassignment.index))

    return cluster.retry("listing the reassignments", attempt)


def describe_log_directories(
    cluster: Cluster, broker_ids: Iterable[int], timeout_ms: int | None = None
) -> dict[int, list[LogDirectoryDescription]]:
    """Return the log directories of each broker, with the size of every log."""
    return {
        broker_id: _describe_broker_directories(cluster, broker_id, timeout_ms)
        for broker_id in broker_ids
    }


def _describe_broker_directories(
    cluster: Cluster, broker_id: int, timeout_ms: int | None
) -> list[LogDirectoryDescription]:
    def attempt() -> list[LogDirectoryDescription]:
        cluster.metadata([])
        response = cluster.connection(broker_id, timeout_ms).request(
            ApiKey.DESCRIBE_LOG_DIRS,
            DescribeLogDirsRequest(topics=None),
            DescribeLogDirsResponse,
            timeout_ms=timeout_ms,
        )
        check_code(response.error_code, f"the log directories of broker {broker_id}")
        return [
            LogDirectoryDescription(
                directory.log_dir,
                ErrorCode(directory.error_code).name if directory.error_code else None,
                {
                    (topic.name, partition.partition_index): partition.partition_size
                    for topic in directory.topics
                    for partition in topic.partitions
                    if not partition.is_future_key
                },
                directory.total_bytes,
                directory.usable_bytes,
                directory.is_cordoned,
                {
                    (topic.name, partition.partition_index): partition.partition_size
                    for topic in directory.topics
                    for partition in topic.partitions
                    if partition.is_future_key
                },
            )
            for directory in response.results
        ]

    what = f"describing the log directories of broker {broker_id}"
    return cluster.retry(what, attempt, timeout_ms)


def move_between_disks(
    cluster: Cluster, broker_id: int, paths: Mapping[TopicPartition, str]
) -> dict[TopicPartition, ProtocolError]:
    """Begin to move a broker's replicas to these log directories, and return the refusals."""
    indexes: dict[str, dict[str, list[int]]] = {}
    for (topic, index), path in sorted(paths.items()):
        indexes.setdefault(path, {}).setdefault(topic, []).append(index)
    request = AlterReplicaLogDirsRequest(
        [
            AlterReplicaLogDir(path, [AlterReplicaLogDirTopic(*item) for item in topics.items()])
            for path, topics in indexes.items()
        ]
    )

    def attempt() -> dict[TopicPartition, ProtocolError]:
        cluster.metadata([])
        response = cluster.connection(broker_id).request(
            ApiKey.ALTER_REPLICA_LOG_DIRS, request, AlterReplicaLogDirsResponse
        )
        return {
            (topic.topic_name, result.partition_index): protocol_error(
                result.error_code, partition_subject(topic.topic_name, result.partition_index)
            )
            for topic in response.results
            for result in topic.partitions
            if result.error_code
        }

    return cluster.retry(f"moving replicas between the disks of broker {broker_id}", attempt)


def elect_leaders(
    cluster: Cluster,
    partitions: Collection[TopicPartition] | None,
    *,
    unclean: bool,
    timeout_ms: int,
) -> dict[TopicPartition, ProtocolError | None]:
    """Elect the preferred leaders or, with `unclean`, any live replica where no leader exists.

    If `partitions` is None, this covers all partitions, and the result lacks those that need no
    election.
    """
    by_topic: dict[str, list[int]] = {}
    for topic, index in sorted(partitions or ()):
        by_topic.setdefault(topic, []).append(index)
    request = ElectLeadersRequest(
        election_type=int(unclean),
        topic_partitions=None
        if partitions is None
        else [TopicPartitions(topic, indexes) for topic, indexes in by_topic.items()],
        timeout_ms=timeout_ms,
    )

    def attempt() -> dict[TopicPartition, ProtocolError | None]:
        response = cluster.ask(ApiKey.ELECT_LEADERS, request, ElectLeadersResponse)
        check_code(response.error_code, "the election")
        return {
            (topic.topic, result.partition_id): protocol_error(
                result.error_code,
                partition_subject(topic.topic, result.partition_id),
                result.error_message,
            )
            if result.error_code
            else None
            for topic in response.replica_election_results
            for result in topic.partition_result
        }

    return cluster.retry("electing leaders", attempt)


def unregister_broker(cluster: Cluster, broker_id: int) -> None:
    """Remove a broker that is stopped for good.

    Raises BROKER_ID_NOT_REGISTERED or INVALID_REQUEST.
    """

    def attempt() -> None:
        response = cluster.ask(
            ApiKey.UNREGISTER_BROKER, UnregisterBrokerRequest(broker_id), UnregisterBrokerResponse
        )
        check_code(response.error_code, f"broker {broker_id}", response.error_message)

    cluster.retry(f"unregistering broker {broker_id}", attempt)


def _raise_if_error(failure: ProtocolError | None) -> None:
    if failure is not None:
        raise failure
