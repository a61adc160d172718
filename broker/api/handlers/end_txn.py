"""EndTxn (key 26), versions 0–5: commits or aborts a transaction.

2   PRODUCER_FENCED (KIP-588) instead of INVALID_PRODUCER_EPOCH
5   the response contains the producer's next epoch (KIP-890)

The response is sent once the coordinator has committed the outcome to its own log. The commit or
abort markers are written to the partitions afterwards.
"""

from __future__ import annotations

from broker.api.handlers.late_requests import refuse_if_possibly_stale
from broker.api.handlers.spec import HandlerSpec, RequestContext
from broker.api.security.access import Operation, RequiredAccess, ResourceType
from broker.coordinators.transactions.records import TRANSACTION_VERSION_0, TRANSACTION_VERSION_2
from broker.coordinators.transactions.requests import ProducerIdentity, fenced_code_for_version
from ottla.core.errors import ProtocolError
from ottla.protocol.api import ApiKey
from ottla.protocol.messages.end_txn_request import EndTxnRequest
from ottla.protocol.messages.end_txn_response import EndTxnResponse
lazy from broker.api.handlers.services import BrokerServices


async def handle(
    services: BrokerServices, context: RequestContext, request: EndTxnRequest
) -> EndTxnResponse:
    bumps_epoch = context.api_version >= 5
    identity = ProducerIdentity(request.producer_id, request.producer_epoch)
    try:
        # Refuse a stale request from an older connection of the producer.
        refuse_if_possibly_stale(
            services.transactions.connections, context, request.transactional_id, identity
        )
        identity = await services.transactions.end(
            request.transactional_id,
            identity,
            is_commit=request.committed,
            client_version=TRANSACTION_VERSION_2 if bumps_epoch else TRANSACTION_VERSION_0,
        )
    except ProtocolError as error:
        code = fenced_code_for_version(error.code, is_new=context.api_version >= 2)
        return EndTxnResponse(error_code=int(code))
    if not bumps_epoch:
        return EndTxnResponse()
    return EndTxnResponse(producer_id=identity.producer_id, producer_epoch=identity.producer_epoch)


HANDLER = HandlerSpec(
    ApiKey.END_TXN,
    0,
    5,
    handle,
    access=(RequiredAccess(Operation.WRITE, ResourceType.TRANSACTIONAL_ID),),
)
