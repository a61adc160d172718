"""ListPartitionReassignments (key 46), version 0: the current reassignments (KIP-455).

The response is based on this broker's metadata. It includes every reassignment that
AlterPartitionReassignments has confirmed. Partitions that do not exist or are not being reassigned
are omitted.
"""

from __future__ import annotations

from collections.abc import Iterator

from broker.api.handlers.spec import HandlerSpec, RequestContext
from broker.api.security.access import Operation, RequiredAccess, ResourceType
from controller.metadata.state import PartitionMetadata, TopicMetadata
from ottla.protocol.api import ApiKey
from ottla.protocol.messages.list_partition_reassignments_request import (
    ListPartitionReassignmentsRequest,
)
from ottla.protocol.messages.list_partition_reassignments_response import (
    ListPartitionReassignmentsResponse,
    OngoingPartitionReassignment,
    OngoingTopicReassignment,
)
from storage.process.slicing import paced
lazy from broker.api.handlers.services import BrokerServices


def handle(
    services: BrokerServices, context: RequestContext, request: ListPartitionReassignmentsRequest
) -> ListPartitionReassignmentsResponse:
    topics = []
    for topic, partitions in _requested_partitions(services, request):
        ongoing = [
            OngoingPartitionReassignment(
                partition.index,
                [*partition.replicas],
                [*partition.joining_replicas],
                [*partition.removing_replicas],
            )
            for partition in paced(partitions)
            if partition.is_reassigning
        ]
        if ongoing:
            topics.append(OngoingTopicReassignment(topic.name, ongoing))
    return ListPartitionReassignmentsResponse(error_message=None, topics=topics)


def _requested_partitions(
    services: BrokerServices, request: ListPartitionReassignmentsRequest
) -> Iterator[tuple[TopicMetadata, list[PartitionMetadata]]]:
    state = services.metadata.state
    if request.topics is None:
        for topic in [*state.topics.values()]:
            yield topic, [*topic.partitions]
        return
    for requested in paced(request.topics):
        existing_topic = state.topic_named(requested.name)
        if existing_topic is not None:
            count = len(existing_topic.partitions)
            indexes = {index for index in requested.partition_indexes if 0 <= index < count}
            yield existing_topic, [existing_topic.partitions[index] for index in sorted(indexes)]


HANDLER = HandlerSpec(
    ApiKey.LIST_PARTITION_REASSIGNMENTS,
    0,
    0,
    handle,
    access=(RequiredAccess(Operation.DESCRIBE, ResourceType.CLUSTER),),
    always_runs_in_time_slices=True,
)
