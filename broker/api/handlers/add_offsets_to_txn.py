"""AddOffsetsToTxn (key 25), versions 0–4: a transaction will commit offsets of a group.

2   PRODUCER_FENCED (KIP-588) instead of INVALID_PRODUCER_EPOCH

The group's partition of __consumer_offsets is added to the transaction, so that this partition also
receives the commit or abort marker. A librdkafka producer can hang after this request, and never
send its offsets. The broker then closes its connection, which makes it continue (librdkafka.py).
"""

from __future__ import annotations

from functools import partial

from broker.api.handlers.late_requests import refuse_if_possibly_stale
from broker.api.handlers.librdkafka import is_librdkafka
from broker.api.handlers.spec import HandlerSpec, RequestContext
from broker.api.security.access import Operation, RequiredAccess, ResourceType
from broker.coordinators.runtime.internal_topic import TOPIC
from broker.coordinators.transactions.requests import ProducerIdentity, fenced_code_for_version
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.protocol.api import ApiKey
from ottla.protocol.messages.add_offsets_to_txn_request import AddOffsetsToTxnRequest
from ottla.protocol.messages.add_offsets_to_txn_response import AddOffsetsToTxnResponse
lazy from broker.api.handlers.services import BrokerServices


async def handle(
    services: BrokerServices, context: RequestContext, request: AddOffsetsToTxnRequest
) -> AddOffsetsToTxnResponse:
    try:
        # Create __consumer_offsets if it does not exist.
        await services.groups.topic.ensure()
        partition = services.groups.partition_of(request.group_id)
        if partition is None:
            raise ProtocolError(ErrorCode.COORDINATOR_NOT_AVAILABLE)
        transactions = services.transactions
        identity = ProducerIdentity(request.producer_id, request.producer_epoch)
        # Refuse a stale request from an older connection of the producer.
        refuse_if_possibly_stale(
            transactions.connections, context, request.transactional_id, identity
        )
        codes = await transactions.add_partitions(
            request.transactional_id, identity, [(TOPIC, partition.index)]
        )
    except ProtocolError as error:
        code = fenced_code_for_version(error.code, is_new=context.api_version >= 2)
        return AddOffsetsToTxnResponse(error_code=int(code))
    session = context.session
    # The broker notices the offsets only if transactions are verified (KIP-890).
    if codes[0] is ErrorCode.NONE and is_librdkafka(session) and services.admissions.verifies:
        has_coordinator = partial(_has_coordinator, services, request.group_id)
        services.txn_offsets_watchdog.expect(request.transactional_id, session, has_coordinator)
    return AddOffsetsToTxnResponse(error_code=int(codes[0]))


def _has_coordinator(services: BrokerServices, group_id: str) -> bool:
    partition = services.groups.partition_of(group_id)
    return partition is not None and partition.leader_id is not None


HANDLER = HandlerSpec(
    ApiKey.ADD_OFFSETS_TO_TXN,
    0,
    4,
    handle,
    access=(
        RequiredAccess(Operation.WRITE, ResourceType.TRANSACTIONAL_ID),
        RequiredAccess(Operation.READ, ResourceType.GROUP),
    ),
)
