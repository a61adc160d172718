"""DescribeClientQuotas (key 48), versions 0–1: find quotas by their entity (KIP-546).

Each component of the filter matches one type of entity: an exact name, the default, or both. An
entity must match all components. With `strict`, it must not have further types.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from broker.api.handlers.spec import HandlerSpec, RequestContext
from broker.api.security.access import Operation, RequiredAccess, ResourceType
from controller.metadata.state import QuotaEntity
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.security.quota_types import IP, QUOTA_TYPES
from ottla.protocol.api import ApiKey
from ottla.protocol.messages.describe_client_quotas_request import (
    ComponentData,
    DescribeClientQuotasRequest,
)
from ottla.protocol.messages.describe_client_quotas_response import (
    DescribeClientQuotasResponse,
    EntityData,
    EntryData,
    ValueData,
)
from storage.process.slicing import paced
lazy from broker.api.handlers.services import BrokerServices

_MATCH_EXACT: Final = 0
_MATCH_DEFAULT: Final = 1
_MATCH_ANY: Final = 2


def handle(
    services: BrokerServices, context: RequestContext, request: DescribeClientQuotasRequest
) -> DescribeClientQuotasResponse:
    _check_filter(request.components)
    return DescribeClientQuotasResponse(
        error_message=None,
        entries=[
            EntryData(
                [EntityData(kind, name) for kind, name in entity],
                [ValueData(key, value) for key, value in sorted(values.items())],
            )
            for entity, values in paced(services.metadata.state.quotas.copy().items())
            if _matches(entity, request)
        ],
    )


def fail(
    request: DescribeClientQuotasRequest, version: int, code: ErrorCode, message: str | None
) -> DescribeClientQuotasResponse:
    return DescribeClientQuotasResponse(error_code=int(code), error_message=message, entries=None)


def _check_filter(components: Sequence[ComponentData]) -> None:
    """Raise INVALID_REQUEST, or UNSUPPORTED_VERSION if the type of an entity is unknown."""
    entity_types: set[str] = set()
    for component in components:
        kind = component.entity_type
        if not kind:
            raise ProtocolError(ErrorCode.INVALID_REQUEST, "the type of an entity is empty")
        if kind not in QUOTA_TYPES:
            raise ProtocolError(
                ErrorCode.UNSUPPORTED_VERSION, f"the entity type '{kind[:40]}' is unknown"
            )
        if kind in entity_types:
            raise ProtocolError(
                ErrorCode.INVALID_REQUEST, f"the filter contains {kind} more than once"
            )
        entity_types.add(kind)
        if component.match_type not in (_MATCH_EXACT, _MATCH_DEFAULT, _MATCH_ANY):
            raise ProtocolError(
                ErrorCode.INVALID_REQUEST, f"match type {component.match_type} of {kind} is unknown"
            )
        if (component.match is None) == (component.match_type == _MATCH_EXACT):
            raise ProtocolError(
                ErrorCode.INVALID_REQUEST,
                "an exact match needs a name, and other matches must have none",
            )
    if IP in entity_types and len(entity_types) > 1:
        raise ProtocolError(
            ErrorCode.INVALID_REQUEST,
            "Invalid entity filter component combination: quotas of addresses have neither a user "
            "nor a client id",
        )


def _matches(entity: QuotaEntity, request: DescribeClientQuotasRequest) -> bool:
    names = dict(entity)
    for component in request.components:
        if component.entity_type not in names:
            return False
        name = names[component.entity_type]
        if component.match_type == _MATCH_EXACT and name != component.match:
            return False
        if component.match_type == _MATCH_DEFAULT and name is not None:
            return False
    return not request.strict or len(names) == len(request.components)


HANDLER = HandlerSpec(
    ApiKey.DESCRIBE_CLIENT_QUOTAS,
    0,
    1,
    handle,
    fail,
    access=(RequiredAccess(Operation.DESCRIBE_CONFIGS, ResourceType.CLUSTER),),
    always_runs_in_time_slices=True,
)
