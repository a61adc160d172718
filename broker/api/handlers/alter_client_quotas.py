"""AlterClientQuotas (key 49), versions 0–1: set quotas of users, clients, addresses (KIP-546)."""

from __future__ import annotations

from typing import Final

from broker.api.handlers.spec import HandlerSpec, RequestContext
from broker.api.security.access import Operation, RequiredAccess, ResourceType
from broker.control.commands import await_controller, duplicate_names
from controller.decisions.bounds import check_item_count
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.security.quota_types import QUOTA_TYPES
from ottla.protocol.api import ApiKey
from ottla.protocol.messages import alter_client_quotas_response as wire
from ottla.protocol.messages.alter_client_quotas_request import AlterClientQuotasRequest, EntryData
from storage.process.slicing import paced
lazy from broker.api.handlers.services import BrokerServices

CONTROLLER_TIMEOUT_MS: Final = 30_000
"""How long a response waits for the controller. The request has no time-out of its own."""
_ENTITY_PARTS_MAX: Final = len(QUOTA_TYPES) + 1
"""How many parts of an entity are forwarded to the controller.

A valid entity has fewer parts, so the controller still refuses an entity that was truncated to this
length.
"""
_DUPLICATE_QUOTA_ERROR: Final = (
    ErrorCode.INVALID_REQUEST,
    "the request names a quota of the entity twice",
)


async def handle(
    services: BrokerServices, context: RequestContext, request: AlterClientQuotasRequest
) -> wire.AlterClientQuotasResponse:
    check_item_count(request.entries, "entities")
    call = services.controller.quotas.alter(
        [
            (
                tuple(
                    (part.entity_type, part.entity_name)
                    for part in entry.entity[:_ENTITY_PARTS_MAX]
                ),
                {op.key: None if op.remove else op.value for op in paced(entry.ops)},
            )
            for entry in request.entries
            if not _names_a_quota_twice(entry)
        ],
        validate_only=request.validate_only,
        timeout_ms=CONTROLLER_TIMEOUT_MS,
    )
    try:
        outcomes = await await_controller(call, CONTROLLER_TIMEOUT_MS)
    except ProtocolError as error:
        return fail(request, context.api_version, error.code, error.message)
    controller_results = iter(outcomes)
    return wire.AlterClientQuotasResponse(
        entries=[
            _entry(
                entry,
                *(
                    _DUPLICATE_QUOTA_ERROR
                    if _names_a_quota_twice(entry)
                    else next(controller_results)
                ),
            )
            for entry in request.entries
        ]
    )


def _names_a_quota_twice(entry: EntryData) -> bool:
    return bool(duplicate_names(op.key for op in entry.ops))


def fail(
    request: AlterClientQuotasRequest, version: int, code: ErrorCode, message: str | None
) -> wire.AlterClientQuotasResponse:
    """Return a response with the same error for every entity."""
    return wire.AlterClientQuotasResponse(
        entries=[_entry(entry, code, message) for entry in request.entries]
    )


def _entry(entry: EntryData, code: ErrorCode, message: str | None) -> wire.EntryData:
    return wire.EntryData(
        int(code),
        message,
        [wire.EntityData(part.entity_type, part.entity_name) for part in paced(entry.entity)],
    )


HANDLER = HandlerSpec(
    ApiKey.ALTER_CLIENT_QUOTAS,
    0,
    1,
    handle,
    fail,
    access=(RequiredAccess(Operation.ALTER_CONFIGS, ResourceType.CLUSTER),),
)
