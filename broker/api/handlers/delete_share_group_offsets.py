"""DeleteShareGroupOffsets (key 92), version 0: delete an empty share group's offsets in topics.

If members subscribe to such a topic again, share.auto.offset.reset decides where they start.
"""

from __future__ import annotations

from typing import Final

from broker.api.handlers.spec import HandlerSpec, RequestContext
from broker.api.security.access import Operation, RequiredAccess, ResourceType
from broker.api.security.permissions import PermissionChecker
from ottla.core.errors import ErrorCode
from ottla.protocol.api import ApiKey
from ottla.protocol.messages.delete_share_group_offsets_request import (
    DeleteShareGroupOffsetsRequest,
)
from ottla.protocol.messages.delete_share_group_offsets_response import (
    DeleteShareGroupOffsetsResponse,
    DeleteShareGroupOffsetsResponseTopic,
)
from storage.process.slicing import paced
lazy from broker.api.handlers.services import BrokerServices

_READ_TOPIC_ACCESS: Final = RequiredAccess(
    Operation.READ, ResourceType.TOPIC, checked_by_handler=True
)


async def handle(
    services: BrokerServices, context: RequestContext, request: DeleteShareGroupOffsetsRequest
) -> DeleteShareGroupOffsetsResponse:
    may_read = PermissionChecker(services.authorizer, context.session, _READ_TOPIC_ACCESS)
    # The id and the partition count of each topic, by name.
    topics_by_name = services.groups.topics_view().topics
    names = dict.fromkeys(topic.topic_name for topic in paced(request.topics))
    readable_names = set(filter(may_read.covers, paced(names)))
    deleted_topic_ids = set()
    if readable_names:
        topic_ids = frozenset(
            topics_by_name[name][0] for name in readable_names if name in topics_by_name
        )
        deleted_topic_ids = await services.share_groups.open().delete_offsets(
            request.group_id, topic_ids
        )
    topics = []
    for name in paced(names):
        topic = DeleteShareGroupOffsetsResponseTopic(name)
        if name not in readable_names:
            topic.error_code = int(ErrorCode.TOPIC_AUTHORIZATION_FAILED)
        elif name in topics_by_name and topics_by_name[name][0] in deleted_topic_ids:
            topic.topic_id = topics_by_name[name][0]
        else:
            topic.error_code = int(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION)
            topic.error_message = (
                "the group has no offsets in the topic" if name in topics_by_name else None
            )
        topics.append(topic)
    return DeleteShareGroupOffsetsResponse(responses=topics)


def fail(
    request: DeleteShareGroupOffsetsRequest, version: int, code: ErrorCode, message: str | None
) -> DeleteShareGroupOffsetsResponse:
    return DeleteShareGroupOffsetsResponse(error_code=int(code), error_message=message)


HANDLER = HandlerSpec(
    ApiKey.DELETE_SHARE_GROUP_OFFSETS,
    0,
    0,
    handle,
    fail,
    access=(RequiredAccess(Operation.DELETE, ResourceType.GROUP), _READ_TOPIC_ACCESS),
)
