"""OffsetForLeaderEpoch (key 23), versions 2–4: where a leader epoch ended (KIP-101, KIP-320).

Consumers use it after a change of leader, to detect that records which they have read were lost.
"""

from __future__ import annotations

from broker.api.handlers.spec import HandlerSpec, RequestContext
from broker.api.security.access import Operation, RequiredAccess, ResourceType
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.protocol.api import ApiKey
from ottla.protocol.messages.offset_for_leader_epoch_request import OffsetForLeaderEpochRequest
from ottla.protocol.messages.offset_for_leader_epoch_response import (
    EpochEndOffset,
    OffsetForLeaderEpochResponse,
    OffsetForLeaderTopicResult,
)
from storage.process.slicing import paced
lazy from broker.api.handlers.services import BrokerServices


def handle(
    services: BrokerServices, context: RequestContext, request: OffsetForLeaderEpochRequest
) -> OffsetForLeaderEpochResponse:
    topics = []
    for topic in request.topics:
        results = []
        for requested in paced(topic.partitions):
            result = EpochEndOffset(partition=requested.partition)
            results.append(result)
            try:
                partition = services.replicas.partition(topic.topic, requested.partition)
                partition.serving.check_leader(requested.current_leader_epoch)
                epoch_end = partition.consumer_view.offset_for_leader_epoch(requested.leader_epoch)
                if epoch_end is not None:  # for an unknown epoch, both fields stay -1
                    result.leader_epoch, result.end_offset = epoch_end
            except ProtocolError as error:
                result.error_code = int(error.code)
        topics.append(OffsetForLeaderTopicResult(topic.topic, results))
    return OffsetForLeaderEpochResponse(topics=topics)


def fail(
    request: OffsetForLeaderEpochRequest, version: int, code: ErrorCode, message: str | None
) -> OffsetForLeaderEpochResponse:
    """Return a response with the same error for every partition."""
    return OffsetForLeaderEpochResponse(
        topics=[
            OffsetForLeaderTopicResult(
                topic.topic,
                [
                    EpochEndOffset(int(code), requested.partition)
                    for requested in paced(topic.partitions)
                ],
            )
            for topic in request.topics
        ]
    )


HANDLER = HandlerSpec(
    ApiKey.OFFSET_FOR_LEADER_EPOCH,
    2,
    4,
    handle,
    fail,
    access=(
        RequiredAccess(
            Operation.DESCRIBE, ResourceType.TOPIC, or_cluster_operation=Operation.CLUSTER_ACTION
        ),
    ),
)
