"""InitProducerId (key 22), versions 0–5, for idempotent and transactional producers.

3   the producer's previous id and epoch (KIP-360); a transactional producer gets the next epoch, an
    idempotent producer gets a new id
4   PRODUCER_FENCED (KIP-588) instead of INVALID_PRODUCER_EPOCH

A request with only one of id and epoch is refused with INVALID_REQUEST.
"""

from __future__ import annotations

import asyncio
from typing import Final

from broker.api.handlers.late_requests import refuse_if_possibly_stale
from broker.api.handlers.spec import HandlerSpec, Reply, RequestContext
from broker.api.security.access import CLUSTER_NAME, Operation, RequiredAccess, ResourceType
from broker.api.security.permissions import PermissionChecker
from broker.coordinators.transactions.records import NO_EPOCH, NO_PRODUCER_ID
from broker.coordinators.transactions.requests import ProducerIdentity, fenced_code_for_version
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.protocol.api import ApiKey
from ottla.protocol.messages.init_producer_id_request import InitProducerIdRequest
from ottla.protocol.messages.init_producer_id_response import InitProducerIdResponse
lazy from broker.api.handlers.services import BrokerServices

_ALLOCATION_TIMEOUT_MS: Final = 5_000
_WRITE_IDEMPOTENTLY_ACCESS: Final = RequiredAccess(
    Operation.IDEMPOTENT_WRITE,
    ResourceType.CLUSTER,
    or_any_topic_operation=Operation.WRITE,  # KIP-679
    checked_by_handler=True,
    note="Producers without a transactional id.",
)


def handle(
    services: BrokerServices, context: RequestContext, request: InitProducerIdRequest
) -> Reply[InitProducerIdResponse]:
    if (request.producer_id == NO_PRODUCER_ID) is not (request.producer_epoch == NO_EPOCH):
        return _error_response(ErrorCode.INVALID_REQUEST)
    if request.transactional_id is not None:
        return _init_transactional(services, context, request)
    PermissionChecker(services.authorizer, context.session, _WRITE_IDEMPOTENTLY_ACCESS).check(
        CLUSTER_NAME
    )
    # Use an id from the range that this broker has reserved, if one is left.
    producer_id = services.producer_ids.maybe_take()
    if producer_id is not None:
        return InitProducerIdResponse(producer_id=producer_id, producer_epoch=0)
    return _allocate_producer_id(services)


async def _init_transactional(
    services: BrokerServices, context: RequestContext, request: InitProducerIdRequest
) -> InitProducerIdResponse:
    transactional_id, expected = request.transactional_id or "", None
    if request.producer_id != NO_PRODUCER_ID:
        expected = ProducerIdentity(request.producer_id, request.producer_epoch)
    try:
        if expected is not None:
            # Refuse a stale request from an older connection of the producer.
            refuse_if_possibly_stale(
                services.transactions.connections, context, transactional_id, expected
            )
        identity = await services.transactions.init_producer_id(
            transactional_id, request.transaction_timeout_ms, expected
        )
    except ProtocolError as error:
        return _error_response(fenced_code_for_version(error.code, is_new=context.api_version >= 4))
    return InitProducerIdResponse(
        producer_id=identity.producer_id, producer_epoch=identity.producer_epoch
    )


async def _allocate_producer_id(services: BrokerServices) -> InitProducerIdResponse:
    """Respond with a new producer id, after reserving another range of ids from the controller."""
    try:
        async with asyncio.timeout(_ALLOCATION_TIMEOUT_MS / 1000):
            producer_id = await services.producer_ids.take(
                services.controller.allocate_producer_ids
            )
    except ProtocolError, TimeoutError:
        # The controller is only temporarily unavailable, and this code makes every client retry.
        return _error_response(ErrorCode.COORDINATOR_LOAD_IN_PROGRESS)
    return InitProducerIdResponse(producer_id=producer_id, producer_epoch=0)


def _error_response(code: ErrorCode) -> InitProducerIdResponse:
    return InitProducerIdResponse(error_code=int(code), producer_id=-1, producer_epoch=-1)


HANDLER = HandlerSpec(
    ApiKey.INIT_PRODUCER_ID,
    0,
    5,
    handle,
    access=(
        RequiredAccess(
            Operation.WRITE,
            ResourceType.TRANSACTIONAL_ID,
            note="Producers with a transactional id.",
        ),
        _WRITE_IDEMPOTENTLY_ACCESS,
    ),
)
