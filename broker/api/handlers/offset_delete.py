"""OffsetDelete (key 47), version 0: delete committed offsets of a group (KIP-496).

Errors of the whole request are GROUP_ID_NOT_FOUND and, if the group has members that are not
consumers, NON_EMPTY_GROUP. Errors of a partition are GROUP_SUBSCRIBED_TO_TOPIC and
UNKNOWN_TOPIC_OR_PARTITION.
"""

from __future__ import annotations

from functools import partial
from typing import Final

from broker.api.handlers.spec import HandlerSpec, Reply, RequestContext
from broker.api.security.access import Operation, RequiredAccess, ResourceType
from broker.api.security.permissions import PermissionChecker
from broker.coordinators.runtime.responses import respond_when_done
from ottla.core.errors import ErrorCode
from ottla.protocol.api import ApiKey
from ottla.protocol.messages.offset_delete_request import OffsetDeleteRequest
from ottla.protocol.messages.offset_delete_response import (
    OffsetDeleteResponse,
    OffsetDeleteResponsePartition,
    OffsetDeleteResponseTopic,
)
from storage.process.slicing import paced
lazy from broker.api.handlers.services import BrokerServices

_READ_TOPIC_ACCESS: Final = RequiredAccess(
    Operation.READ, ResourceType.TOPIC, checked_by_handler=True
)


def handle(
    services: BrokerServices, context: RequestContext, request: OffsetDeleteRequest
) -> Reply[OffsetDeleteResponse]:
    may_read = PermissionChecker(services.authorizer, context.session, _READ_TOPIC_ACCESS)
    state = services.metadata.state
    partitions_to_delete: list[tuple[str, int]] = []
    codes: list[ErrorCode | None] = []  # one per partition; None if it is to be deleted
    for requested in request.topics:
        topic = state.topic_named(requested.name)
        for partition in paced(requested.partitions):
            index = partition.partition_index
            if not may_read.covers(requested.name):
                codes.append(ErrorCode.TOPIC_AUTHORIZATION_FAILED)
            elif topic is None or not 0 <= index < len(topic.partitions):
                codes.append(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION)
            else:
                codes.append(None)
                partitions_to_delete.append((requested.name, index))
    return respond_when_done(
        services.groups.delete_offsets(request.group_id, partitions_to_delete),
        partial(_deletion_response, request, codes),
        lambda code, _: OffsetDeleteResponse(error_code=int(code)),
    )


def _deletion_response(
    request: OffsetDeleteRequest, codes: list[ErrorCode | None], deleted: list[ErrorCode]
) -> OffsetDeleteResponse:
    """Create the response. Each None in `codes` is replaced by the next code of `deleted`."""
    results = iter(deleted)
    remaining_codes = iter([next(results) if code is None else code for code in codes])
    return OffsetDeleteResponse(
        topics=[
            OffsetDeleteResponseTopic(
                requested.name,
                [
                    OffsetDeleteResponsePartition(
                        partition.partition_index, int(next(remaining_codes))
                    )
                    for partition in paced(requested.partitions)
                ],
            )
            for requested in request.topics
        ]
    )


HANDLER = HandlerSpec(
    ApiKey.OFFSET_DELETE,
    0,
    0,
    handle,
    access=(
        RequiredAccess(Operation.DELETE, ResourceType.GROUP),
        _READ_TOPIC_ACCESS,
    ),
)
