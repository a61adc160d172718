"""StreamsGroupTopologyDescriptionUpdate (key 93), version 0: stores a description (KIP-1331).

A member sends the description of its topology when a heartbeat response asks for it.
StreamsGroupDescribe returns the stored description.
"""

from __future__ import annotations

from functools import partial

from broker.api.handlers.spec import HandlerSpec, Reply, RequestContext
from broker.api.security.access import Operation, RequiredAccess, ResourceType
from broker.coordinators.groups.streams.description import (
    DESCRIPTION_BYTES_MAX,
    DESCRIPTION_NAMES_MAX,
    pack_description,
)
from broker.coordinators.groups.streams.requests import (
    StoreTopologyDescription,
)
from broker.coordinators.runtime.responses import respond_when_done
from ottla.core.errors import ErrorCode
from ottla.protocol.api import ApiKey
from ottla.protocol.messages.streams_group_topology_description_update_request import (
    StreamsGroupTopologyDescriptionUpdateRequest as Request,
)
from ottla.protocol.messages.streams_group_topology_description_update_response import (
    StreamsGroupTopologyDescriptionUpdateResponse as UpdateResponse,
)
lazy from broker.api.handlers.services import BrokerServices


def handle(
    services: BrokerServices, context: RequestContext, request: Request
) -> Reply[UpdateResponse]:
    failed = partial(fail, request, context.api_version)
    data = pack_description(request.topology_description)
    response = UpdateResponse()
    if data is None:  # too large; the group records the refusal, so that it stops asking
        response = failed(
            ErrorCode.STREAMS_TOPOLOGY_DESCRIPTION_UPDATE_FAILED,
            f"a description may have at most {DESCRIPTION_NAMES_MAX} names and "
            f"{DESCRIPTION_BYTES_MAX} bytes",
        )
    store = StoreTopologyDescription(
        request.group_id, request.member_id, request.topology_epoch, data
    )
    return respond_when_done(services.groups.ask(store), lambda _: response, failed)


def fail(request: Request, version: int, code: ErrorCode, message: str | None) -> UpdateResponse:
    return UpdateResponse(error_code=int(code), error_message=message)


HANDLER = HandlerSpec(
    ApiKey.STREAMS_GROUP_TOPOLOGY_DESCRIPTION_UPDATE,
    0,
    0,
    handle,
    fail,
    access=(RequiredAccess(Operation.READ, ResourceType.GROUP),),
)
