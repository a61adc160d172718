"""GetTelemetrySubscriptions (key 71), version 0: which metrics a client should send (KIP-714).

A client without an instance id receives one. The broker requests counters as totals, not as
differences, since it publishes them as totals. ApiVersions reports this API only while there is a
subscription. Without a subscription, the response requests no metrics.
"""

from __future__ import annotations

import random
from typing import Final

from broker.api.handlers.spec import HandlerSpec, RequestContext
from broker.api.telemetry.receiver import ACCEPTED_COMPRESSIONS, TelemetryClient, TelemetryReceiver
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.identifiers import NIL_UUID, random_uuid
from ottla.protocol.api import ApiKey
from ottla.protocol.messages.get_telemetry_subscriptions_request import (
    GetTelemetrySubscriptionsRequest,
)
from ottla.protocol.messages.get_telemetry_subscriptions_response import (
    GetTelemetrySubscriptionsResponse,
)
lazy from broker.api.handlers.services import BrokerServices

_CLIENT_ID_CHARACTERS_MAX: Final = 255
_RANDOM: Final = random.SystemRandom()


def handle(
    services: BrokerServices, context: RequestContext, request: GetTelemetrySubscriptionsRequest
) -> GetTelemetrySubscriptionsResponse:
    receiver = telemetry_receiver_or_raise(services)
    instance_id = request.client_instance_id
    if instance_id == NIL_UUID:
        instance_id = random_uuid(_RANDOM)
    instance = receiver.get(instance_id, telemetry_client(context))
    return GetTelemetrySubscriptionsResponse(
        client_instance_id=instance_id,
        subscription_id=instance.subscription_id,
        accepted_compression_types=[int(codec) for codec in ACCEPTED_COMPRESSIONS],
        push_interval_ms=instance.wanted.interval_ms,
        telemetry_max_bytes=receiver.bytes_max,
        delta_temporality=False,
        requested_metrics=list(instance.wanted.prefixes),
    )


def telemetry_receiver_or_raise(services: BrokerServices) -> TelemetryReceiver:
    if services.telemetry is None:
        raise ProtocolError(
            ErrorCode.UNSUPPORTED_VERSION, "this node accepts no metrics from clients"
        )
    return services.telemetry


def telemetry_client(context: RequestContext) -> TelemetryClient:
    """Return the client that sent the request."""
    return TelemetryClient(
        (context.client_id or "")[:_CLIENT_ID_CHARACTERS_MAX],
        context.session.client_software[:_CLIENT_ID_CHARACTERS_MAX],
        context.session.host,
        context.session.port,
    )


HANDLER = HandlerSpec(ApiKey.GET_TELEMETRY_SUBSCRIPTIONS, 0, 0, handle, access=())
