"""PushTelemetry (key 72), version 0: metrics of a client (KIP-714).

The payload is decoded before the response is sent, so that the response can report an error in it.
After INVALID_RECORD, clients stop sending metrics. After TELEMETRY_TOO_LARGE, they may send less.
"""

from __future__ import annotations

from broker.api.handlers.get_telemetry_subscriptions import (
    telemetry_client,
    telemetry_receiver_or_raise,
)
from broker.api.handlers.spec import HandlerSpec, RequestContext
from ottla.protocol.api import ApiKey
from ottla.protocol.messages.push_telemetry_request import PushTelemetryRequest
from ottla.protocol.messages.push_telemetry_response import PushTelemetryResponse
lazy from broker.api.handlers.services import BrokerServices


async def handle(
    services: BrokerServices, context: RequestContext, request: PushTelemetryRequest
) -> PushTelemetryResponse:
    await telemetry_receiver_or_raise(services).push(
        request.client_instance_id,
        telemetry_client(context),
        request.subscription_id,
        request.compression_type,
        request.metrics,
        terminating=request.terminating,
    )
    return PushTelemetryResponse()


HANDLER = HandlerSpec(ApiKey.PUSH_TELEMETRY, 0, 0, handle, access=())
