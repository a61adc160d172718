"""TxnOffsetCommit (key 28), versions 0–6: offsets that are committed with a transaction.

2   leader epochs (KIP-320)
3   generation and member id fence a member that was replaced (KIP-447)
5   this request adds the group's partition to the transaction (KIP-890)
6   topics by id; GROUP_ID_NOT_FOUND and STALE_MEMBER_EPOCH for ILLEGAL_GENERATION (KIP-1319)

Below version 5, AddOffsetsToTxn adds the partition, which is the group's partition of
__consumer_offsets. This request then asks the transaction's coordinator to verify that the
partition was added (KIP-890). Without this check, an offset could stay pending for ever, because no
commit or abort marker would reach the partition.

Normally only a transaction's first request is verified. For librdkafka, every request is, because
the verification tells `TxnOffsetsWatchdog` (librdkafka.py) that the offsets have arrived.
"""

from __future__ import annotations

from functools import partial

from broker.api.handlers.late_requests import refuse_if_possibly_stale
from broker.api.handlers.librdkafka import is_librdkafka
from broker.api.handlers.spec import HandlerSpec, Reply, RequestContext
from broker.api.security.access import Operation, RequiredAccess, ResourceType
from broker.coordinators.groups.requests import CommitRequest, OffsetToCommit
from broker.coordinators.runtime.internal_topic import TOPIC
from broker.coordinators.runtime.replicated_partition import to_coordinator_error
from broker.coordinators.transactions.admission import (
    VERIFICATION_ATTEMPTS_MAX,
    producer_error_code,
)
from broker.coordinators.transactions.interfaces import TopicPartition
from broker.coordinators.transactions.requests import ProducerIdentity
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.protocol.api import ApiKey
from ottla.protocol.messages.txn_offset_commit_request import TxnOffsetCommitRequest
from ottla.protocol.messages.txn_offset_commit_response import (
    TxnOffsetCommitResponse,
    TxnOffsetCommitResponsePartition,
    TxnOffsetCommitResponseTopic,
)
from storage.process.slicing import paced
lazy from broker.api.handlers.services import BrokerServices

_TOPIC_ID_VERSION = 6
_IMPLICIT_ADD_VERSION = 5
_ABORTABLE_VERSION = 4


def handle(
    services: BrokerServices, context: RequestContext, request: TxnOffsetCommitRequest
) -> Reply[TxnOffsetCommitResponse]:
    """Commit offsets in a transaction.

    The topics are looked up before any wait. The dispatcher checks no right for an unknown topic
    id, so a topic that appeared during a wait would bypass authorization.
    """
    version = context.api_version
    offsets: list[OffsetToCommit] = []
    codes: list[ErrorCode | None] = []  # one per partition; None if it is to be committed
    state = services.metadata.state
    by_id = version >= _TOPIC_ID_VERSION
    for requested in paced(request.topics):
        topic = state.topics.get(requested.topic_id) if by_id else state.topic_named(requested.name)
        if topic is None and by_id:
            codes += [ErrorCode.UNKNOWN_TOPIC_ID] * len(requested.partitions)
            continue
        for partition in paced(requested.partitions):
            index = partition.partition_index
            if topic is None or not 0 <= index < len(topic.partitions):
                codes.append(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION)
                continue
            codes.append(None)
            offsets.append(
                OffsetToCommit(
                    topic.name,
                    index,
                    partition.committed_offset,
                    partition.committed_leader_epoch,
                    partition.committed_metadata or "",
                    topic.topic_id,
                )
            )
    commit = CommitRequest(
        group_id=request.group_id,
        member_id=request.member_id,
        instance_id=request.group_instance_id,
        generation=request.generation_id,
        offsets=tuple(offsets),
        is_old=not by_id,
    )
    return _respond(services, context, request, commit, codes)


async def _respond(
    services: BrokerServices,
    context: RequestContext,
    request: TxnOffsetCommitRequest,
    commit: CommitRequest,
    codes: list[ErrorCode | None],
) -> TxnOffsetCommitResponse:
    respond = partial(_response, request)
    try:
        committed = await _commit(services, context, request, commit)
    except ProtocolError as error:
        services.errors.on_error(ApiKey.TXN_OFFSET_COMMIT, error.code, request.group_id)
        return respond([error.code] * len(codes))
    results = iter(committed)
    return respond([next(results) if code is None else code for code in codes])


async def _commit(
    services: BrokerServices,
    context: RequestContext,
    request: TxnOffsetCommitRequest,
    commit: CommitRequest,
) -> list[ErrorCode]:
    """Verify the transaction, commit the offsets, and return the error code of each."""
    groups = services.groups
    coordinator_partition = await groups.wait_partition(request.group_id)
    connections = services.transactions.offset_connections
    identity = ProducerIdentity(request.producer_id, request.producer_epoch)
    refuse_if_possibly_stale(connections, context, request.transactional_id, identity)
    await _wait_until_in_transaction(
        services, context, request, (TOPIC, coordinator_partition.index)
    )
    # The producer may have repeated the request meanwhile, and begun its next transaction.
    refuse_if_possibly_stale(connections, context, request.transactional_id, identity)
    return await groups.commit_in_transaction(commit, request.producer_id, request.producer_epoch)


async def _wait_until_in_transaction(
    services: BrokerServices,
    context: RequestContext,
    request: TxnOffsetCommitRequest,
    key: TopicPartition,
) -> None:
    """Return once the group's partition is known to be part of the transaction.

    A commit or abort marker of the producer may arrive while the transaction's coordinator is being
    asked. The response may then describe a transaction that has ended, so the coordinator is asked
    again. Usually, the marker belongs to the previous transaction.
    """
    version, even_if_open = context.api_version, is_librdkafka(context.session)
    for _ in range(VERIFICATION_ATTEMPTS_MAX):
        try:
            partition = services.replicas.partition(*key)
            if not services.admissions.verifies and version < _IMPLICIT_ADD_VERSION:
                return
            # An *admission* tracks one verification, and notices markers that arrive during it. It
            # is None if no verification is needed.
            admission = partition.begin_admission(
                request.producer_id, request.producer_epoch, even_if_open=even_if_open
            )
        except ProtocolError as error:
            # After an error such as NOT_LEADER_OR_FOLLOWER, clients would not look for the group's
            # coordinator again. Convert it to a coordinator's error.
            raise to_coordinator_error(error) from error
        if admission is None:
            return
        try:
            codes = await services.transaction_gate.admit(
                request.transactional_id,
                request.producer_id,
                request.producer_epoch,
                [key],
                verify_only=version < _IMPLICIT_ADD_VERSION,
            )
            is_admitted = partition.admissions.is_admitted(admission)
        finally:
            partition.admissions.end(admission)
        code = codes[key]
        if code is not ErrorCode.NONE:
            raise ProtocolError(_group_error_code(code, version))
        if is_admitted:
            return
    raise ProtocolError(_group_error_code(ErrorCode.CONCURRENT_TRANSACTIONS, version))


def _group_error_code(code: ErrorCode, version: int) -> ErrorCode:
    """Translate an error of the transaction coordinator into one of a group coordinator."""
    code = producer_error_code(
        code,
        is_implicit=version >= _IMPLICIT_ADD_VERSION,
        is_abortable=version >= _ABORTABLE_VERSION,
    )
    if code is ErrorCode.NOT_ENOUGH_REPLICAS:
        return ErrorCode.COORDINATOR_NOT_AVAILABLE
    if code is ErrorCode.CONCURRENT_TRANSACTIONS and version < _IMPLICIT_ADD_VERSION:
        return ErrorCode.COORDINATOR_LOAD_IN_PROGRESS
    return code


def _response(request: TxnOffsetCommitRequest, codes: list[ErrorCode]) -> TxnOffsetCommitResponse:
    """Create the response from the `codes` of all partitions, in the order of the request."""
    remaining_codes = iter(codes)
    return TxnOffsetCommitResponse(
        topics=[
            TxnOffsetCommitResponseTopic(
                requested.name,
                [
                    TxnOffsetCommitResponsePartition(
                        partition.partition_index, int(next(remaining_codes))
                    )
                    for partition in paced(requested.partitions)
                ],
                requested.topic_id,
            )
            for requested in request.topics
        ]
    )


def fail(
    request: TxnOffsetCommitRequest, version: int, code: ErrorCode, message: str | None
) -> TxnOffsetCommitResponse:
    """Return a response with the same error for every partition."""
    return _response(
        request, [code] * sum(len(requested.partitions) for requested in request.topics)
    )


HANDLER = HandlerSpec(
    ApiKey.TXN_OFFSET_COMMIT,
    0,
    6,
    handle,
    fail,
    access=(
        RequiredAccess(Operation.WRITE, ResourceType.TRANSACTIONAL_ID),
        RequiredAccess(Operation.READ, ResourceType.GROUP),
        RequiredAccess(Operation.READ, ResourceType.TOPIC),
    ),
)
