"""UnregisterController (key 94), version 0: forget a controller that has left the quorum.

A voter is refused with INVALID_REQUEST, an unknown node with CONTROLLER_ID_NOT_REGISTERED. The
active controller decides (controller/active/voters.py).
"""

from __future__ import annotations

from typing import Final

from broker.api.handlers.spec import HandlerSpec, RequestContext
from broker.api.security.access import Operation, RequiredAccess, ResourceType
from broker.control.commands import await_controller
from ottla.core.errors import ProtocolError
from ottla.protocol.api import ApiKey
from ottla.protocol.messages.unregister_controller_request import UnregisterControllerRequest
from ottla.protocol.messages.unregister_controller_response import UnregisterControllerResponse
lazy from broker.api.handlers.services import BrokerServices

CONTROLLER_TIMEOUT_MS: Final = 20_000
"""How long a response waits for the controller. The request has no time-out of its own."""


async def handle(
    services: BrokerServices, context: RequestContext, request: UnregisterControllerRequest
) -> UnregisterControllerResponse:
    call = services.controller.voters.unregister(request.controller_id, CONTROLLER_TIMEOUT_MS)
    try:
        await await_controller(call, CONTROLLER_TIMEOUT_MS)
    except ProtocolError as error:
        return UnregisterControllerResponse(error_code=int(error.code), error_message=error.message)
    return UnregisterControllerResponse(error_message=None)


HANDLER = HandlerSpec(
    ApiKey.UNREGISTER_CONTROLLER,
    0,
    0,
    handle,
    access=(RequiredAccess(Operation.ALTER, ResourceType.CLUSTER),),
)
