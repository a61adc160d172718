"""ApiVersions (key 18), versions 0–5: the APIs and features that this broker supports.

    3   the client's name and version (KIP-511), features (KIP-584)
    4   also features with minimum version 0
    5   the cluster and node that the client expects at this address (KIP-1242)

A client that expects another cluster or node receives REBOOTSTRAP_REQUIRED. It then drops its
metadata and starts again from its bootstrap addresses.

The APIs of client telemetry (KIP-714) are reported only while a subscription requests metrics,
since librdkafka logs a line on each connection that offers them. Kafka reports these APIs only if
it has a receiver for metrics. The broker serves them even while it does not report them, so a
client that learned of them earlier can continue.

OttlaCall, the API for Ottla's own admin requests, is reported only to a client that asks for it
(`ottla.protocol.calls.call`).

If the version of the request is not supported, the response body has *version 0*. It contains
UNSUPPORTED_VERSION and the supported versions of this API alone, so that a newer client can retry.
The response header always has version 0.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import Final

from broker.api.handlers.spec import Handler, HandlerSpec, RequestContext
from controller.decisions.features import (
    CONSTANT_FEATURE_LEVELS,
    DEPENDENT_FEATURES,
    FEATURES,
    dependent_levels,
    finalized_levels,
)
from ottla.core.errors import ErrorCode
from ottla.protocol.api import ApiKey
from ottla.protocol.calls.call import SOFTWARE_NAME
from ottla.protocol.messages.api_versions_request import ApiVersionsRequest
from ottla.protocol.messages.api_versions_response import (
    ApiVersion,
    ApiVersionsResponse,
    FinalizedFeatureKey,
    SupportedFeatureKey,
)
lazy from broker.api.handlers.services import BrokerServices

MIN_VERSION: Final = 0
MAX_VERSION: Final = 5
_TELEMETRY_APIS: Final = frozenset({ApiKey.GET_TELEMETRY_SUBSCRIPTIONS, ApiKey.PUSH_TELEMETRY})
_SUPPORTED_FEATURES: Final = (
    *(
        SupportedFeatureKey(name, feature.level_min, feature.level_max)
        for name, feature in FEATURES.items()
    ),
    *(
        SupportedFeatureKey(name, 0, level)
        for name, level in {**DEPENDENT_FEATURES, **CONSTANT_FEATURE_LEVELS}.items()
    ),
)
"""The range of levels that this release supports for each feature."""
_SOFTWARE_PATTERN: Final = re.compile(r"[a-zA-Z0-9](?:[a-zA-Z0-9\-.]*[a-zA-Z0-9])?")


def api_versions_handler(others: Sequence[Handler]) -> HandlerSpec:
    """Return the ApiVersions handler. It reports the APIs of `others`, and ApiVersions itself."""
    table = [(spec.api_key, spec.min_version, spec.max_version) for spec in others]
    table.append((ApiKey.API_VERSIONS, MIN_VERSION, MAX_VERSION))
    with_ottla_call = [ApiVersion(int(key), low, high) for key, low, high in sorted(table)]
    kafka_apis = [api for api in with_ottla_call if api.api_key != ApiKey.OTTLA_CALL]
    without_telemetry = [api for api in kafka_apis if api.api_key not in _TELEMETRY_APIS]

    def handle(
        services: BrokerServices, context: RequestContext, request: ApiVersionsRequest
    ) -> ApiVersionsResponse:
        # This special software name asks for a list that includes OttlaCall.
        asks_for_calls = request.client_software_name == SOFTWARE_NAME
        if context.api_version >= 3 and not asks_for_calls:
            name, version = request.client_software_name, request.client_software_version
            context.session.client_software = f"{name}/{version}"
            if not (_SOFTWARE_PATTERN.fullmatch(name) and _SOFTWARE_PATTERN.fullmatch(version)):
                return ApiVersionsResponse(error_code=int(ErrorCode.INVALID_REQUEST))
        code = _cluster_and_node_error_code(services, request)
        if code is not ErrorCode.NONE:
            return ApiVersionsResponse(error_code=int(code))
        # Clients below version 4 fail on a supported feature whose range begins with 0.
        accepts_level_zero = context.api_version >= 4
        stored_features = services.metadata.state.features
        levels = {
            **finalized_levels(stored_features),
            **dependent_levels(stored_features),
            **CONSTANT_FEATURE_LEVELS,
        }
        telemetry = services.telemetry
        is_subscribed = telemetry is not None and telemetry.instances.has_subscriptions
        offered = kafka_apis if is_subscribed else without_telemetry
        return ApiVersionsResponse(
            api_keys=with_ottla_call if asks_for_calls else offered,
            supported_features=[
                feature
                for feature in _SUPPORTED_FEATURES
                if feature.min_version > 0 or accepts_level_zero
            ],
            finalized_features_epoch=max(services.metadata.offset, 0),
            finalized_features=[
                FinalizedFeatureKey(name, level, level)
                for name, level in levels.items()
                if level > 0
            ],
        )

    return HandlerSpec(
        ApiKey.API_VERSIONS,
        MIN_VERSION,
        MAX_VERSION,
        handle,
        refuse=unsupported_version_response,
        access=(),
    )


def _cluster_and_node_error_code(
    services: BrokerServices, request: ApiVersionsRequest
) -> ErrorCode:
    """Check the cluster and node that the client expects. A request must name both or neither."""
    if (request.cluster_id is None) != (request.node_id == -1):
        return ErrorCode.INVALID_REQUEST
    expected = request.cluster_id, request.node_id
    if request.cluster_id is None or expected == (services.cluster_id, services.node_id):
        return ErrorCode.NONE
    return ErrorCode.REBOOTSTRAP_REQUIRED


def unsupported_version_response(body: memoryview, version: int) -> bytes:
    """Return the encoded response to a version that is not supported."""
    return ApiVersionsResponse(
        error_code=int(ErrorCode.UNSUPPORTED_VERSION),
        api_keys=[ApiVersion(int(ApiKey.API_VERSIONS), MIN_VERSION, MAX_VERSION)],
    ).encode(0)
