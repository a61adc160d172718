"""UnregisterBroker (key 64), version 0: remove a broker that has left for good (KIP-631).

The request is refused with INVALID_REQUEST if the broker is alive. A live broker that was
unregistered would register again only at its next start, and serve nothing until then. The request
is also refused if the broker may have the only copy of committed records.
"""

from __future__ import annotations

from typing import Final

from broker.api.handlers.spec import HandlerSpec, RequestContext
from broker.api.security.access import Operation, RequiredAccess, ResourceType
from broker.api.security.visible_topics import DESCRIBE_TOPIC_ACCESS, TopicNameMasker
from broker.control.commands import await_controller
from ottla.core.errors import ProtocolError
from ottla.protocol.api import ApiKey
from ottla.protocol.messages.unregister_broker_request import UnregisterBrokerRequest
from ottla.protocol.messages.unregister_broker_response import UnregisterBrokerResponse
lazy from broker.api.handlers.services import BrokerServices

CONTROLLER_TIMEOUT_MS: Final = 30_000


async def handle(
    services: BrokerServices, context: RequestContext, request: UnregisterBrokerRequest
) -> UnregisterBrokerResponse:
    call = services.controller.partitions.unregister_broker(
        request.broker_id, CONTROLLER_TIMEOUT_MS
    )
    try:
        await await_controller(call, CONTROLLER_TIMEOUT_MS)
    except ProtocolError as error:
        topics = services.metadata.state.topic_ids
        visible = TopicNameMasker(
            services.authorizer, context.session, topics, DESCRIBE_TOPIC_ACCESS
        )
        message = error.message and visible.text(error.message)
        return UnregisterBrokerResponse(error_code=int(error.code), error_message=message)
    return UnregisterBrokerResponse(error_message=None)


HANDLER = HandlerSpec(
    ApiKey.UNREGISTER_BROKER,
    0,
    0,
    handle,
    access=(RequiredAccess(Operation.ALTER, ResourceType.CLUSTER),),
)
