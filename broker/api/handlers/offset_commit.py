"""OffsetCommit (key 8), versions 2–10.

2–4  a retention time for the offsets
6    leader epochs (KIP-320)
7    static members (KIP-345)
9    errors of the consumer protocol (KIP-848): GROUP_ID_NOT_FOUND, STALE_MEMBER_EPOCH
10   topics by id

A topic that this broker does not know gets UNKNOWN_TOPIC_OR_PARTITION, or UNKNOWN_TOPIC_ID from
version 10 on. The offsets of the other topics are committed. Each is stored with its topic's id.
"""

from __future__ import annotations

from functools import partial
from typing import Final

from broker.api.handlers.spec import HandlerSpec, Reply, RequestContext
from broker.api.security.access import Operation, RequiredAccess, ResourceType
from broker.coordinators.groups.requests import CommitRequest, OffsetToCommit
from broker.coordinators.runtime.responses import respond_when_done
from ottla.core.errors import ErrorCode
from ottla.protocol.api import ApiKey
from ottla.protocol.messages.offset_commit_request import (
    OffsetCommitRequest,
    OffsetCommitRequestTopic,
)
from ottla.protocol.messages.offset_commit_response import (
    OffsetCommitResponse,
    OffsetCommitResponsePartition,
    OffsetCommitResponseTopic,
)
from storage.process.slicing import paced
lazy from broker.api.handlers.services import BrokerServices
lazy from controller.metadata.state import TopicMetadata

_MEMBER_EPOCH_VERSION: Final = 9
_TOPIC_ID_VERSION: Final = 10


def handle(
    services: BrokerServices, context: RequestContext, request: OffsetCommitRequest
) -> Reply[OffsetCommitResponse]:
    version = context.api_version
    offsets: list[OffsetToCommit] = []
    codes: list[ErrorCode | None] = []  # one per partition; None if it is to be committed
    for requested in request.topics:
        topic = _find_topic(services, version, requested)
        # Java's consumer retries UNKNOWN_TOPIC_ID for minutes before it gives up its partitions. A
        # topic that is known to be deleted therefore gets UNKNOWN_TOPIC_OR_PARTITION.
        is_deleted = requested.topic_id in services.metadata.state.deleted_topics
        may_be_new_id = version >= _TOPIC_ID_VERSION and not is_deleted
        for partition in paced(requested.partitions):
            code = _partition_error(topic, partition.partition_index, may_be_new_id=may_be_new_id)
            codes.append(code)
            if topic is None or code is not None:
                continue
            offsets.append(
                OffsetToCommit(
                    topic=topic.name,
                    partition=partition.partition_index,
                    offset=partition.committed_offset,
                    leader_epoch=partition.committed_leader_epoch,
                    metadata=partition.committed_metadata or "",
                    topic_id=topic.topic_id,
                )
            )
    commit = CommitRequest(
        group_id=request.group_id,
        member_id=request.member_id,
        instance_id=request.group_instance_id,
        generation=request.generation_id_or_member_epoch,
        offsets=tuple(offsets),
        retention_ms=request.retention_time_ms if request.retention_time_ms >= 0 else None,
        is_old=version < _MEMBER_EPOCH_VERSION,
    )
    return respond_when_done(
        services.groups.commit(commit),
        partial(_commit_response, request, codes),
        partial(_count_error_and_respond, services, request, version),
    )


def _count_error_and_respond(
    services: BrokerServices,
    request: OffsetCommitRequest,
    version: int,
    code: ErrorCode,
    message: str | None,
) -> OffsetCommitResponse:
    """Count the error in the metrics, and return it for every partition."""
    services.errors.on_error(ApiKey.OFFSET_COMMIT, code, request.group_id)
    return fail(request, version, code, message)


def _find_topic(
    services: BrokerServices, version: int, requested: OffsetCommitRequestTopic
) -> TopicMetadata | None:
    state = services.metadata.state
    if version >= _TOPIC_ID_VERSION:
        return state.topics.get(requested.topic_id)
    return state.topic_named(requested.name)


def _partition_error(
    topic: TopicMetadata | None, index: int, *, may_be_new_id: bool
) -> ErrorCode | None:
    if topic is None and may_be_new_id:
        return ErrorCode.UNKNOWN_TOPIC_ID
    if topic is None or not 0 <= index < len(topic.partitions):
        return ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
    return None


def _commit_response(
    request: OffsetCommitRequest, codes: list[ErrorCode | None], committed: list[ErrorCode]
) -> OffsetCommitResponse:
    """Create the response. Each None in `codes` is replaced by the next code of `committed`."""
    results = iter(committed)
    return _response(request, [next(results) if code is None else code for code in codes])


def _response(request: OffsetCommitRequest, codes: list[ErrorCode]) -> OffsetCommitResponse:
    """Create the response from the `codes` of all partitions, in the order of the request."""
    remaining_codes = iter(codes)
    return OffsetCommitResponse(
        topics=[
            OffsetCommitResponseTopic(
                requested.name,
                requested.topic_id,
                [
                    OffsetCommitResponsePartition(
                        partition.partition_index, int(next(remaining_codes))
                    )
                    for partition in paced(requested.partitions)
                ],
            )
            for requested in request.topics
        ]
    )


def fail(
    request: OffsetCommitRequest, version: int, code: ErrorCode, message: str | None
) -> OffsetCommitResponse:
    """Return the same error for every partition, since the response has no overall error."""
    return _response(
        request, [code] * sum(len(requested.partitions) for requested in request.topics)
    )


HANDLER = HandlerSpec(
    ApiKey.OFFSET_COMMIT,
    2,
    10,
    handle,
    fail,
    access=(
        RequiredAccess(Operation.READ, ResourceType.GROUP),
        RequiredAccess(Operation.READ, ResourceType.TOPIC),
    ),
)
