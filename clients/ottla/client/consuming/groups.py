"""The data that consumers exchange through the group protocol: subscriptions, assignments, offsets.

The coordinator does not read subscriptions and assignments. Each is a two-byte version followed by
the message of that version. The range assignor is Kafka's, so a group can mix this client with
clients in other languages.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping
from struct import Struct

from ottla.client.connections.coordinator import GroupCoordinatorLink
from ottla.client.connections.leaders import TopicPartition, indexes_by_topic, partition_subject
from ottla.client.errors import check_code
from ottla.core.errors import DecodeError
from ottla.protocol.api import ApiKey
from ottla.protocol.messages.consumer_protocol_assignment import (
    ConsumerProtocolAssignment,
)
from ottla.protocol.messages.consumer_protocol_assignment import (
    TopicPartition as AssignedTopic,
)
from ottla.protocol.messages.consumer_protocol_subscription import (
    ConsumerProtocolSubscription,
)
from ottla.protocol.messages.offset_fetch_request import (
    OffsetFetchRequest,
    OffsetFetchRequestTopic,
)
from ottla.protocol.messages.offset_fetch_response import OffsetFetchResponse

PROTOCOL_TYPE = "consumer"
RANGE = "range"
_VERSION_STRUCT = Struct(">h")


def encode_subscription(topics: Iterable[str]) -> bytes:
    """Encode a member's subscription in version 0, which every client can read."""
    return _VERSION_STRUCT.pack(0) + ConsumerProtocolSubscription(sorted(topics)).encode(0)


def decode_subscription(data: bytes) -> list[str]:
    """Return the topics of a subscription of any version. Raises DecodeError."""
    version = _read_version(data)
    readable_version = min(version, ConsumerProtocolSubscription.MAX_VERSION)
    return ConsumerProtocolSubscription.decode(data, readable_version, _VERSION_STRUCT.size).topics


def encode_assignment(partitions: Iterable[TopicPartition]) -> bytes:
    """Encode a member's assignment in version 0."""
    topics = indexes_by_topic(sorted(partitions))
    assigned = [AssignedTopic(topic, indexes) for topic, indexes in topics.items()]
    return _VERSION_STRUCT.pack(0) + ConsumerProtocolAssignment(assigned).encode(0)


def decode_assignment(data: bytes) -> list[TopicPartition]:
    """Return the partitions of an assignment of any version.

    Empty data means no partitions. Raises DecodeError.
    """
    if not data:
        return []
    readable_version = min(_read_version(data), ConsumerProtocolAssignment.MAX_VERSION)
    assignment = ConsumerProtocolAssignment.decode(data, readable_version, _VERSION_STRUCT.size)
    return [
        (topic.topic, index)
        for topic in assignment.assigned_partitions
        for index in topic.partitions
    ]


def _read_version(data: bytes) -> int:
    if len(data) < _VERSION_STRUCT.size:
        raise DecodeError("a group member's data is too short for a version")
    (version,) = _VERSION_STRUCT.unpack_from(data)
    if version < 0:
        raise DecodeError(f"a group member's data has version {version}")
    return int(version)


def assign_ranges(
    subscriptions: Mapping[str, Collection[str]], partition_counts: Mapping[str, int]
) -> dict[str, list[TopicPartition]]:
    """Assign consecutive partitions of a topic to each subscriber, like Kafka's RangeAssignor.

    `subscriptions` maps member ids to topics. If the partitions do not divide evenly, the first
    members, by id, get one more. A topic that is missing from `partition_counts` is left out.
    """
    assignment: dict[str, list[TopicPartition]] = {member: [] for member in subscriptions}
    for topic in sorted({topic for topics in subscriptions.values() for topic in topics}):
        members = sorted(member for member, topics in subscriptions.items() if topic in topics)
        per_member, extra = divmod(partition_counts.get(topic, 0), len(members))
        first = 0
        for number, member in enumerate(members):
            count = per_member + (1 if number < extra else 0)
            assignment[member] += [(topic, index) for index in range(first, first + count)]
            first += count
    return assignment


def read_committed_offsets(
    link: GroupCoordinatorLink,
    partitions: Collection[TopicPartition] | None,
    *,
    require_stable: bool = False,
) -> dict[TopicPartition, int]:
    """Request a group's committed offsets, without retries. If `partitions` is None, all partitions
    are requested.

    Partitions without a committed offset are left out. A ProtocolError has the coordinator's code.
    With `require_stable` (KIP-447) this can be UNSTABLE_OFFSET_COMMIT: an open transaction may
    still change an offset.
    """
    commits = read_commits(link, partitions, require_stable=require_stable)
    return {key: offset for key, (offset, _) in commits.items()}


def read_commits(
    link: GroupCoordinatorLink,
    partitions: Collection[TopicPartition] | None,
    *,
    require_stable: bool = False,
) -> dict[TopicPartition, tuple[int, str]]:
    """Read offsets like `read_committed_offsets`, with the metadata of each commit."""
    topics: list[OffsetFetchRequestTopic] | None = None
    if partitions is not None:
        topics = [OffsetFetchRequestTopic(*topic) for topic in indexes_by_topic(partitions).items()]
    request = OffsetFetchRequest(
        group_id=link.group_id, topics=topics, require_stable=require_stable
    )
    response = link.ask(ApiKey.OFFSET_FETCH, request, OffsetFetchResponse)
    link.check(response.error_code)
    committed: dict[TopicPartition, tuple[int, str]] = {}
    for topic_result in response.topics:
        for partition in topic_result.partitions:
            index = partition.partition_index
            check_code(partition.error_code, partition_subject(topic_result.name, index))
            if partition.committed_offset >= 0:
                committed[topic_result.name, index] = (
                    partition.committed_offset,
                    partition.metadata or "",
                )
    return committed
