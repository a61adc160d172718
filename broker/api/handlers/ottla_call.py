"""OttlaCall (key 17000), version 0: carries the admin requests that Ottla has and Kafka lacks.

Such a request is named a call (`ottla.protocol.calls.call`), and calls/serving.py serves it. The
call `PROBE` only tests whether this API reaches the broker, and gets an empty response.
"""

from __future__ import annotations

from broker.api.handlers.spec import HandlerSpec, RequestContext
from broker.api.security.access import Operation, RequiredAccess, ResourceType
from ottla.protocol.api import ApiKey
from ottla.protocol.calls.call import PROBE
from ottla.protocol.messages.ottla_call_request import OttlaCallRequest
from ottla.protocol.messages.ottla_call_response import OttlaCallResponse
from storage.process.interpreter import import_in_thread
lazy from broker.api.handlers.calls.serving import serve
lazy from broker.api.handlers.services import BrokerServices


async def handle(
    services: BrokerServices, context: RequestContext, request: OttlaCallRequest
) -> OttlaCallResponse:
    # This imports the table of calls, which takes about 80 ms. The audit log needs that table too,
    # even for a probe.
    await import_in_thread("broker.api.handlers.calls.serving")
    if request.name == PROBE:
        return OttlaCallResponse()
    return await serve(services, context.session, request)


HANDLER = HandlerSpec(
    ApiKey.OTTLA_CALL,
    0,
    0,
    handle,
    access=(
        RequiredAccess(
            Operation.ALTER,
            ResourceType.CLUSTER,
            checked_by_handler=True,
            note="Or DESCRIBE: see [Ottla's own calls](#ottlas-own-calls).",
        ),
    ),
)
