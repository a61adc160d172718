"""AddPartitionsToTxn and AddOffsetsToTxn: add partitions to a transaction, or verify them.

A partition is stored in __transaction_state before the producer's first record is appended to that
partition. The coordinator that ends the transaction therefore knows which partitions need a marker.

A *ticket* identifies the request to respond to, and a *turn* collects the resulting records and
responses.
"""

from __future__ import annotations

from dataclasses import replace

from broker.coordinators.runtime.machine import DecisionEffects, RequestTicket
from broker.coordinators.transactions.identities import check_producer
from broker.coordinators.transactions.records import Record, StoredTransaction
from broker.coordinators.transactions.requests import AddPartitionsRequest
from broker.coordinators.transactions.settings import TransactionSettings
from broker.coordinators.transactions.states import TransactionState
from ottla.core.errors import ErrorCode, ProtocolError


def decide_add_partitions(
    stored: StoredTransaction | None,
    request: AddPartitionsRequest,
    ticket: RequestTicket,
    turn: DecisionEffects[Record],
    settings: TransactionSettings,
) -> None:
    """Add or verify partitions. The result is an ErrorCode for each partition.

    The errors are those of `check_producer`, CONCURRENT_TRANSACTIONS, and INVALID_REQUEST for more
    partitions than a transaction may have.
    """
    if stored is not None and stored.state.is_prepared and not request.verify_only:
        # Check this before the producer's identity. The producer may already use the id and epoch
        # that it gets after the completion, and must not be fenced for that.
        raise ProtocolError(
            ErrorCode.CONCURRENT_TRANSACTIONS, "the previous transaction is being completed"
        )
    current = check_producer(stored, request.identity)
    if request.verify_only:
        is_open = current.state is TransactionState.ONGOING
        turn.respond(
            ticket,
            [
                ErrorCode.NONE
                if is_open and partition in current.partitions
                else ErrorCode.INVALID_TXN_STATE
                for partition in request.partitions
            ],
        )
        return
    added = current.partitions.union(request.partitions)
    codes = [ErrorCode.NONE] * len(request.partitions)
    if current.state is TransactionState.ONGOING and len(added) == len(current.partitions):
        turn.respond(ticket, codes)
        return
    if len(added) > settings.partitions_max:
        raise ProtocolError(
            ErrorCode.INVALID_REQUEST,
            f"a transaction has at most {settings.partitions_max} partitions",
        )
    now_ms = turn.moment.timestamp_ms
    is_first = current.state is not TransactionState.ONGOING
    opened = replace(
        current,
        state=TransactionState.ONGOING,
        partitions=added,
        start_timestamp_ms=now_ms if is_first else current.start_timestamp_ms,
        update_timestamp_ms=now_ms,
        client_version=request.client_version,
    )
    turn.append(Record(request.transactional_id, opened))
    turn.respond(ticket, codes)
