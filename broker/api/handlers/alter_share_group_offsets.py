"""AlterShareGroupOffsets (key 91), version 0: set the start offsets of an empty share group.

The group's acknowledgements and delivery counts in each named partition are discarded. The start
offset -1 makes the group start where share.auto.offset.reset specifies. A group that does not exist
is created.
"""

from __future__ import annotations

from typing import Final

from broker.api.handlers.spec import HandlerSpec, RequestContext
from broker.api.security.access import Operation, RequiredAccess, ResourceType
from broker.api.security.permissions import PermissionChecker
from broker.shares.state.interfaces import SharePartitionKey
from ottla.core.errors import ErrorCode
from ottla.core.identifiers import NIL_UUID
from ottla.protocol.api import ApiKey
from ottla.protocol.messages.alter_share_group_offsets_request import AlterShareGroupOffsetsRequest
from ottla.protocol.messages.alter_share_group_offsets_response import (
    AlterShareGroupOffsetsResponse,
    AlterShareGroupOffsetsResponsePartition,
    AlterShareGroupOffsetsResponseTopic,
)
from storage.process.slicing import paced
lazy from broker.api.handlers.services import BrokerServices

_NO_OFFSET: Final = -1
_READ_TOPIC_ACCESS: Final = RequiredAccess(
    Operation.READ, ResourceType.TOPIC, checked_by_handler=True
)


async def handle(
    services: BrokerServices, context: RequestContext, request: AlterShareGroupOffsetsRequest
) -> AlterShareGroupOffsetsResponse:
    may_read = PermissionChecker(services.authorizer, context.session, _READ_TOPIC_ACCESS)
    # The id and the partition count of each topic, by name.
    topics_by_name = services.groups.topics_view().topics
    start_offsets: dict[SharePartitionKey, int | None] = {}
    topics = []
    for requested in request.topics:
        name = requested.topic_name
        is_allowed = may_read.covers(name)
        topic_id, count = (
            topics_by_name[name] if is_allowed and name in topics_by_name else (NIL_UUID, 0)
        )
        partitions = []
        for partition in paced(requested.partitions):
            index, offset = partition.partition_index, partition.start_offset
            code, message = ErrorCode.NONE, None
            if not is_allowed:
                code = ErrorCode.TOPIC_AUTHORIZATION_FAILED
            elif not 0 <= index < count:
                code = ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
            elif offset < _NO_OFFSET:
                code, message = ErrorCode.INVALID_REQUEST, "the start offset must be at least -1"
            else:
                key = SharePartitionKey(request.group_id, topic_id, index)
                start_offsets[key] = None if offset == _NO_OFFSET else offset
            partitions.append(AlterShareGroupOffsetsResponsePartition(index, int(code), message))
        topics.append(AlterShareGroupOffsetsResponseTopic(name, topic_id, partitions))
    if start_offsets:
        await services.share_groups.open().reset(request.group_id, start_offsets)
    return AlterShareGroupOffsetsResponse(responses=topics)


def fail(
    request: AlterShareGroupOffsetsRequest, version: int, code: ErrorCode, message: str | None
) -> AlterShareGroupOffsetsResponse:
    return AlterShareGroupOffsetsResponse(error_code=int(code), error_message=message)


HANDLER = HandlerSpec(
    ApiKey.ALTER_SHARE_GROUP_OFFSETS,
    0,
    0,
    handle,
    fail,
    access=(RequiredAccess(Operation.READ, ResourceType.GROUP), _READ_TOPIC_ACCESS),
)
