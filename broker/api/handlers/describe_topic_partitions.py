"""DescribeTopicPartitions (key 75), version 0: partitions of topics in pages (KIP-966).

Topics are sorted by name. A request without names returns all topics. A response has at most
`response_partition_limit` partitions, followed by a cursor at which the next request continues. In
addition to the fields of Metadata, it has the eligible leader replicas. The operations that the
client may carry out are reported for every topic that it may describe.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from broker.api.handlers.metadata import (
    add_authorized_operations,
    partition_entry,
    reachable_brokers,
)
from broker.api.handlers.spec import HandlerSpec, RequestContext
from broker.api.security.access import Operation, RequiredAccess, ResourceType
from broker.api.security.permissions import PermissionChecker
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.identifiers import AUDIT_TOPIC, topic_name_fault
from ottla.protocol.api import ApiKey
from ottla.protocol.messages.describe_topic_partitions_request import (
    DescribeTopicPartitionsRequest,
)
from ottla.protocol.messages.describe_topic_partitions_response import (
    Cursor,
    DescribeTopicPartitionsResponse,
    DescribeTopicPartitionsResponsePartition,
    DescribeTopicPartitionsResponseTopic,
)
from storage.process.slicing import paced, sorted_with_pauses
lazy from broker.api.handlers.services import BrokerServices
lazy from controller.metadata.state import PartitionMetadata, TopicMetadata

RESPONSE_PARTITIONS_MAX: Final = 2_000
"""The most partitions in one response. Kafka's setting is max.request.partition.size.limit."""
_ERROR_CODES_METADATA_VERSION: Final = 13
"""The version of Metadata whose partition error codes this API uses."""
_DESCRIBE_TOPIC_ACCESS: Final = RequiredAccess(
    Operation.DESCRIBE,
    ResourceType.TOPIC,
    checked_by_handler=True,
    note="A list of all topics omits the others.",
)


def handle(
    services: BrokerServices, context: RequestContext, request: DescribeTopicPartitionsRequest
) -> DescribeTopicPartitionsResponse:
    partitions_left = max(min(request.response_partition_limit, RESPONSE_PARTITIONS_MAX), 1)
    # `dead` are the brokers that refuse connections, and that the controller has not fenced yet.
    live, dead = reachable_brokers(services, context.session)
    response = DescribeTopicPartitionsResponse()
    state = services.metadata.state
    may_describe = PermissionChecker(services.authorizer, context.session, _DESCRIBE_TOPIC_ACCESS)
    for name, start in _topics_from_cursor(services, request):
        if not may_describe.covers(name):
            if request.topics:  # a request for all topics omits this topic instead
                code = int(ErrorCode.TOPIC_AUTHORIZATION_FAILED)
                response.topics.append(DescribeTopicPartitionsResponseTopic(code, name))
            continue
        topic = state.topic_named(name)
        if topic is None:
            if request.topics:  # otherwise the topic was deleted while other tasks ran
                response.topics.append(_unknown_topic_entry(name))
            continue
        if partitions_left == 0:
            response.next_cursor = Cursor(name, start)
            break
        page = topic.partitions[start : start + partitions_left]
        partitions_left -= len(page)
        response.topics.append(
            _topic_entry(topic, [_describe_partition(p, live, dead) for p in paced(page)]),
        )
        if start + len(page) < len(topic.partitions):
            response.next_cursor = Cursor(name, start + len(page))
            break
    add_authorized_operations(services, context, response.topics)
    return response


def fail(
    request: DescribeTopicPartitionsRequest, version: int, code: ErrorCode, message: str | None
) -> DescribeTopicPartitionsResponse:
    """Return a response with the same error for every requested topic."""
    return DescribeTopicPartitionsResponse(
        topics=[
            DescribeTopicPartitionsResponseTopic(error_code=int(code), name=topic.name)
            for topic in paced(request.topics)
        ]
    )


def _topics_from_cursor(
    services: BrokerServices, request: DescribeTopicPartitionsRequest
) -> Iterable[tuple[str, int]]:
    """Return each topic with its first partition. Raises INVALID_REQUEST for a bad cursor."""
    names = {topic.name for topic in paced(request.topics)}
    cursor = request.cursor
    if cursor is None:
        return (
            (name, 0) for name in sorted_with_pauses(names or services.metadata.state.topic_ids)
        )
    if cursor.partition_index < 0:
        raise ProtocolError(
            ErrorCode.INVALID_REQUEST, f"the cursor is at partition {cursor.partition_index}"
        )
    if names and cursor.topic_name not in names:
        raise ProtocolError(
            ErrorCode.INVALID_REQUEST,
            f"the cursor is at topic '{cursor.topic_name[:250]}', which the request does not name",
        )
    return (
        (name, cursor.partition_index if name == cursor.topic_name else 0)
        for name in sorted_with_pauses(names or services.metadata.state.topic_ids)
        if name >= cursor.topic_name
    )


def _unknown_topic_entry(name: str) -> DescribeTopicPartitionsResponseTopic:
    code = ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
    if topic_name_fault(name) is not None:
        code = ErrorCode.INVALID_TOPIC_EXCEPTION
    return DescribeTopicPartitionsResponseTopic(error_code=int(code), name=name)


def _topic_entry(
    topic: TopicMetadata, partitions: list[DescribeTopicPartitionsResponsePartition]
) -> DescribeTopicPartitionsResponseTopic:
    return DescribeTopicPartitionsResponseTopic(
        name=topic.name,
        topic_id=topic.topic_id,
        is_internal=topic.internal or topic.name == AUDIT_TOPIC,
        partitions=partitions,
    )


def _describe_partition(
    partition: PartitionMetadata, live: set[int], dead: frozenset[int]
) -> DescribeTopicPartitionsResponsePartition:
    entry = partition_entry(partition, live, dead, _ERROR_CODES_METADATA_VERSION)
    return DescribeTopicPartitionsResponsePartition(
        error_code=entry.error_code,
        partition_index=entry.partition_index,
        leader_id=entry.leader_id,
        leader_epoch=entry.leader_epoch,
        replica_nodes=entry.replica_nodes,
        isr_nodes=entry.isr_nodes,
        eligible_leader_replicas=list(partition.elr),
        last_known_elr=_last_known_elr(partition),
        offline_replicas=entry.offline_replicas,
    )


def _last_known_elr(partition: PartitionMetadata) -> list[int]:
    """Return the value of the field LastKnownElr.

    As in Kafka, the field has only the last leader, and only while the partition has no leader.
    Below `metadata.version` 29, the metadata does not record the last leader. If it is not
    recorded, the field has the replicas that may have lost data.
    """
    if partition.leader_id is not None:
        return []
    if partition.last_leader_id is not None:
        return [partition.last_leader_id]
    return list(partition.last_known_elr)


HANDLER = HandlerSpec(
    ApiKey.DESCRIBE_TOPIC_PARTITIONS,
    0,
    0,
    handle,
    fail,
    access=(_DESCRIBE_TOPIC_ACCESS,),
    always_runs_in_time_slices=True,
)
