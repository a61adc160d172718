"""AddPartitionsToTxn (key 24), versions 0–5: partitions that a transaction will write to.

2   PRODUCER_FENCED (KIP-588) instead of INVALID_PRODUCER_EPOCH
4   several transactions at once, or only a check whether they have the partitions (KIP-890). Only
    brokers of Kafka use it, so it needs the right of a broker.

Either all partitions are added, or none. If a partition does not exist, its error is
UNKNOWN_TOPIC_OR_PARTITION, and the error of the others is OPERATION_NOT_ATTEMPTED.
"""

from __future__ import annotations

import asyncio
from collections.abc import Coroutine, Iterable, Mapping
from typing import Final

from broker.api.handlers.late_requests import refuse_if_possibly_stale
from broker.api.handlers.spec import HandlerSpec, RequestContext
from broker.api.security.access import CLUSTER_NAME, Operation, RequiredAccess, ResourceType
from broker.api.security.permissions import PermissionChecker
from broker.coordinators.transactions.requests import ProducerIdentity, fenced_code_for_version
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.protocol.api import ApiKey
from ottla.protocol.messages.add_partitions_to_txn_request import (
    AddPartitionsToTxnRequest,
    AddPartitionsToTxnTopic,
    AddPartitionsToTxnTransaction,
)
from ottla.protocol.messages.add_partitions_to_txn_response import (
    AddPartitionsToTxnPartitionResult,
    AddPartitionsToTxnResponse,
    AddPartitionsToTxnResult,
    AddPartitionsToTxnTopicResult,
)
from storage.process.slicing import paced
lazy from broker.api.handlers.services import BrokerServices
lazy from broker.coordinators.transactions.interfaces import TopicPartition

_BATCHED_VERSION = 4
_PRODUCER_FENCED_VERSION = 2
_CLIENT_VERSIONS_NOTE: Final = "Versions 0 to 3."
_WRITE_TRANSACTION_ACCESS: Final = RequiredAccess(
    Operation.WRITE,
    ResourceType.TRANSACTIONAL_ID,
    checked_by_handler=True,
    note=_CLIENT_VERSIONS_NOTE,
)
_WRITE_TOPIC_ACCESS: Final = RequiredAccess(
    Operation.WRITE, ResourceType.TOPIC, checked_by_handler=True, note=_CLIENT_VERSIONS_NOTE
)
_CLUSTER_ACTION_ACCESS: Final = RequiredAccess(
    Operation.CLUSTER_ACTION,
    ResourceType.CLUSTER,
    checked_by_handler=True,
    note="Version 4 and later.",
)


async def handle(
    services: BrokerServices, context: RequestContext, request: AddPartitionsToTxnRequest
) -> AddPartitionsToTxnResponse:
    version = context.api_version
    if version >= _BATCHED_VERSION:
        PermissionChecker(services.authorizer, context.session, _CLUSTER_ACTION_ACCESS).check(
            CLUSTER_NAME
        )
    transactions = _transactions(request, version)
    adding = [_add_partitions(services, context, requested) for requested in transactions]
    return _response(version, [await added for added in paced(adding)])


def _transactions(
    request: AddPartitionsToTxnRequest, version: int
) -> list[AddPartitionsToTxnTransaction]:
    """Return the transactions of the request, in the form of version 4 and later."""
    if version >= _BATCHED_VERSION:
        return request.transactions
    return [
        AddPartitionsToTxnTransaction(
            request.v3_and_below_transactional_id,
            request.v3_and_below_producer_id,
            request.v3_and_below_producer_epoch,
            False,
            request.v3_and_below_topics,
        )
    ]


def _add_partitions(
    services: BrokerServices, context: RequestContext, requested: AddPartitionsToTxnTransaction
) -> Coroutine[object, object, AddPartitionsToTxnResult]:
    """Add the partitions at once, and return a coroutine that waits until the change is committed.

    A client that aborts sends EndTxn without waiting for this response. If the partitions were
    added later, EndTxn would find no transaction. It would fail with INVALID_TXN_STATE, which is
    fatal for the producer.
    """
    partitions = _partitions(requested.topics)
    faults = _authorization_errors(
        services, context, requested, partitions
    ) or _unknown_partition_errors(services, partitions)
    added = None
    if not faults:
        transactions = services.transactions
        identity = ProducerIdentity(requested.producer_id, requested.producer_epoch)
        if (
            context.api_version < _BATCHED_VERSION
        ):  # brokers are exempt from the check for stale connections
            refuse_if_possibly_stale(
                transactions.connections, context, requested.transactional_id, identity
            )
        added = transactions.add_partitions(
            requested.transactional_id, identity, partitions, verify_only=requested.verify_only
        )
    return _await_result(services, requested, partitions, faults, added, context.api_version)


async def _await_result(
    services: BrokerServices,
    requested: AddPartitionsToTxnTransaction,
    partitions: list[TopicPartition],
    faults: Mapping[TopicPartition, ErrorCode],
    added: asyncio.Future[list[ErrorCode]] | None,
    version: int,
) -> AddPartitionsToTxnResult:
    """Return the result of one transaction. `added` is None if `faults` prevented the attempt."""
    if added is None:
        codes = {p: faults.get(p, ErrorCode.OPERATION_NOT_ATTEMPTED) for p in paced(partitions)}
        return _result(requested, codes)
    try:
        added_codes = await added
    except ProtocolError as error:
        code = fenced_code_for_version(error.code, is_new=version >= _PRODUCER_FENCED_VERSION)
        services.errors.on_error(ApiKey.ADD_PARTITIONS_TO_TXN, code, requested.transactional_id)
        return _result(requested, dict.fromkeys(partitions, code))
    # Kafka reports a partition that fails the verification as TRANSACTION_ABORTABLE.
    added_codes = [
        ErrorCode.TRANSACTION_ABORTABLE if code is ErrorCode.INVALID_TXN_STATE else code
        for code in added_codes
    ]
    return _result(requested, dict(zip(partitions, added_codes, strict=True)))


def _partitions(topics: Iterable[AddPartitionsToTxnTopic]) -> list[TopicPartition]:
    return [(topic.name, index) for topic in topics for index in paced(topic.partitions)]


def _authorization_errors(
    services: BrokerServices,
    context: RequestContext,
    requested: AddPartitionsToTxnTransaction,
    partitions: Iterable[TopicPartition],
) -> dict[TopicPartition, ErrorCode]:
    """Return the partitions that the client may not write to, with their errors.

    All partitions are refused if the client may not use the transactional id.
    """
    if context.api_version >= _BATCHED_VERSION:
        return {}
    may_write = PermissionChecker(services.authorizer, context.session, _WRITE_TRANSACTION_ACCESS)
    if not may_write.covers(requested.transactional_id):
        return dict.fromkeys(partitions, ErrorCode.TRANSACTIONAL_ID_AUTHORIZATION_FAILED)
    may_write = PermissionChecker(services.authorizer, context.session, _WRITE_TOPIC_ACCESS)
    return {
        (name, index): ErrorCode.TOPIC_AUTHORIZATION_FAILED
        for name, index in paced(partitions)
        if not may_write.covers(name)
    }


def _unknown_partition_errors(
    services: BrokerServices, partitions: Iterable[TopicPartition]
) -> dict[TopicPartition, ErrorCode]:
    state = services.metadata.state
    faults = {}
    for name, index in paced(partitions):
        topic = state.topic_named(name)
        if topic is None or not 0 <= index < len(topic.partitions):
            faults[name, index] = ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
    return faults


def _result(
    requested: AddPartitionsToTxnTransaction, codes: dict[TopicPartition, ErrorCode]
) -> AddPartitionsToTxnResult:
    return AddPartitionsToTxnResult(
        requested.transactional_id,
        [
            AddPartitionsToTxnTopicResult(
                topic.name,
                [
                    AddPartitionsToTxnPartitionResult(index, int(codes[topic.name, index]))
                    for index in paced(topic.partitions)
                ],
            )
            for topic in requested.topics
        ],
    )


def _response(version: int, results: list[AddPartitionsToTxnResult]) -> AddPartitionsToTxnResponse:
    if version >= _BATCHED_VERSION:
        return AddPartitionsToTxnResponse(results_by_transaction=results)
    return AddPartitionsToTxnResponse(
        results_by_topic_v3_and_below=results[0].topic_results,
    )


def fail(
    request: AddPartitionsToTxnRequest, version: int, code: ErrorCode, message: str | None
) -> AddPartitionsToTxnResponse:
    """Return the same error for every partition and, from version 4 on, for the whole request."""
    response = _response(
        version,
        [
            _result(requested, dict.fromkeys(_partitions(requested.topics), code))
            for requested in _transactions(request, version)
        ],
    )
    if version >= _BATCHED_VERSION:
        response.error_code = int(code)
    return response


HANDLER = HandlerSpec(
    ApiKey.ADD_PARTITIONS_TO_TXN,
    0,
    5,
    handle,
    fail,
    access=(_WRITE_TRANSACTION_ACCESS, _WRITE_TOPIC_ACCESS, _CLUSTER_ACTION_ACCESS),
)
