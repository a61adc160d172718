"""UpdateFeatures (key 57), versions 0–2: the finalized levels of features (KIP-584).

    1   upgrade types, and a check without a change (KIP-778)
    2   one result for all features: either all change, or none (KIP-1022)

Ottla changes all features or none in every version. Below version 2, the response repeats the same
result for each feature.
"""

from __future__ import annotations

from typing import Final

from broker.api.handlers.spec import HandlerSpec, RequestContext
from broker.api.security.access import Operation, RequiredAccess, ResourceType
from broker.control.commands import await_controller, clamp_client_timeout_ms
from controller.decisions.bounds import check_item_count
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.protocol.api import ApiKey
from ottla.protocol.messages.update_features_request import (
    FeatureUpdateKey,
    UpdateFeaturesRequest,
)
from ottla.protocol.messages.update_features_response import (
    UpdatableFeatureResult,
    UpdateFeaturesResponse,
)
from storage.process.slicing import paced
lazy from broker.api.handlers.services import BrokerServices

_UPGRADE_TYPE: Final = 1
_DOWNGRADE_TYPES: Final = (2, 3)  # safe and unsafe; in Ottla, no downgrade loses metadata


async def handle(
    services: BrokerServices, context: RequestContext, request: UpdateFeaturesRequest
) -> UpdateFeaturesResponse:
    version = context.api_version
    timeout_ms = clamp_client_timeout_ms(request.timeout_ms)
    try:
        check_item_count(request.feature_updates, "features")
        call = services.controller.features.update(
            [
                (update.feature, update.max_version_level, _is_downgrade(update, version))
                for update in request.feature_updates
            ],
            validate_only=request.validate_only,
            timeout_ms=timeout_ms,
        )
        await await_controller(call, timeout_ms)
    except ProtocolError as error:
        return fail(request, version, error.code, error.message)
    # With the code NONE, `fail` builds the response of a success.
    return fail(request, version, ErrorCode.NONE, None)


def fail(
    request: UpdateFeaturesRequest, version: int, code: ErrorCode, message: str | None
) -> UpdateFeaturesResponse:
    """Return a response with the same error for every feature."""
    response = UpdateFeaturesResponse(error_code=int(code), error_message=message)
    if version < 2:
        response.results = [
            UpdatableFeatureResult(update.feature, int(code), message)
            for update in paced(request.feature_updates)
        ]
    return response


def _is_downgrade(update: FeatureUpdateKey, version: int) -> bool:
    if version == 0:
        return update.allow_downgrade
    if update.upgrade_type not in (_UPGRADE_TYPE, *_DOWNGRADE_TYPES):
        raise ProtocolError(
            ErrorCode.INVALID_UPDATE_VERSION, f"upgrade type {update.upgrade_type} is unknown"
        )
    return update.upgrade_type in _DOWNGRADE_TYPES


HANDLER = HandlerSpec(
    ApiKey.UPDATE_FEATURES,
    0,
    2,
    handle,
    fail,
    access=(RequiredAccess(Operation.ALTER, ResourceType.CLUSTER),),
)
