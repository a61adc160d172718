"""The end of a transaction: EndTxn, the time-out, and the completion after all markers are written.

The PREPARE_* record decides the end, and the coordinator responds once this record is committed.
The markers follow. The COMPLETE_* record means that nothing is left to do.

Epochs (KIP-890): with transaction.version 2 every end gives the producer a new epoch, which the
markers carry too. Batches that the producer sent before the end and that arrive late can then not
become part of its next transaction. If the coordinator itself aborts a transaction, it raises the
epoch in every version, to fence the producer.

An *identity* is a producer id with its epoch. A *ticket* identifies the request to respond to, and
a *turn* collects the records and responses that result from it.
"""

from __future__ import annotations

from dataclasses import replace

from broker.coordinators.runtime.machine import DecisionEffects, RequestTicket
from broker.coordinators.transactions.identities import (
    accepts_previous_identity,
    check_producer,
    identity_after_completion,
    identity_of,
)
from broker.coordinators.transactions.records import (
    EPOCH_MAX,
    NO_PRODUCER_ID,
    TRANSACTION_VERSION_0,
    TRANSACTION_VERSION_2,
    Record,
    StoredTransaction,
)
from broker.coordinators.transactions.requests import EndTransactionRequest, NeedsProducerId
from broker.coordinators.transactions.states import TransactionState
from ottla.core.errors import ErrorCode, ProtocolError


def to_prepared_state(
    stored: StoredTransaction,
    turn: DecisionEffects[Record],
    *,
    is_commit: bool,
    is_bumped: bool,
    next_producer_id: int = NO_PRODUCER_ID,
) -> StoredTransaction:
    """Return the transaction with its end decided, in PREPARE_COMMIT or PREPARE_ABORT."""
    return replace(
        stored,
        producer_epoch=min(stored.producer_epoch + is_bumped, EPOCH_MAX),
        state=TransactionState.PREPARE_COMMIT if is_commit else TransactionState.PREPARE_ABORT,
        next_producer_id=next_producer_id,
        update_timestamp_ms=turn.moment.timestamp_ms,
        client_version=TRANSACTION_VERSION_2 if is_bumped else TRANSACTION_VERSION_0,
    )


def decide_end(
    stored: StoredTransaction | None,
    request: EndTransactionRequest,
    ticket: RequestTicket,
    turn: DecisionEffects[Record],
) -> None:
    """Decide the end of a transaction. The result is the producer's next identity, or
    NeedsProducerId.

    The errors are those of `check_producer`, INVALID_TXN_STATE and CONCURRENT_TRANSACTIONS. A
    commit also gets PRODUCER_FENCED if the coordinator has aborted the transaction, as in Kafka
    4.3.2 and later.
    """
    bumps = request.client_version >= TRANSACTION_VERSION_2
    is_retry = False
    if bumps and stored is not None and stored.state is not TransactionState.EMPTY:
        if stored.state.is_prepared and request.identity == identity_after_completion(stored):
            raise ProtocolError(
                ErrorCode.CONCURRENT_TRANSACTIONS, "the previous transaction is being completed"
            )
        is_retry = accepts_previous_identity(stored, request.identity)
    current = stored if is_retry and stored else check_producer(stored, request.identity)
    state = current.state
    done = (
        TransactionState.COMPLETE_COMMIT if request.is_commit else TransactionState.COMPLETE_ABORT
    )
    if state is TransactionState.ONGOING:
        _prepare(current, request, ticket, turn, bumps=bumps)
    elif state.is_prepared:
        raise ProtocolError(ErrorCode.CONCURRENT_TRANSACTIONS, "the transaction is being completed")
    elif state is done and (is_retry or not bumps) and not current.has_fencing_epoch:
        turn.respond(ticket, identity_of(current))
    elif (
        bumps
        and not request.is_commit
        and _may_abort_without_transaction(current, is_retry=is_retry)
    ):
        # No partition was added, or a request to add one failed. The new epoch makes sure that no
        # late request adds one.
        _prepare(current, request, ticket, turn, bumps=True)
    elif is_retry and state is TransactionState.COMPLETE_ABORT:
        # No client retries an abort as a commit, so the coordinator aborted. Clients recover from
        # this code, while INVALID_TXN_STATE is fatal to them.
        raise ProtocolError(
            ErrorCode.PRODUCER_FENCED, "the coordinator aborted the transaction before its commit"
        )
    else:
        # Without KIP-890, a producer also gets this fatal error if it commits, begins a new
        # transaction, and aborts before it has added a partition. The coordinator cannot tell that
        # request from an abort of the committed transaction. Kafka does the same.
        raise ProtocolError(
            ErrorCode.INVALID_TXN_STATE, f"the transaction is in state {state.shown}"
        )


def _may_abort_without_transaction(stored: StoredTransaction, *, is_retry: bool) -> bool:
    """Whether an abort may bump the epoch although no transaction is open.

    A retried abort may not, because it must get the result of the first request. The exception is a
    transaction that the coordinator aborted with the highest epoch. No producer may use that epoch,
    so the producer still needs a new producer id.
    """
    if not stored.state.is_idle:
        return False
    return not is_retry or (
        stored.has_fencing_epoch and stored.state is TransactionState.COMPLETE_ABORT
    )


def _prepare(
    current: StoredTransaction,
    request: EndTransactionRequest,
    ticket: RequestTicket,
    turn: DecisionEffects[Record],
    *,
    bumps: bool,
) -> None:
    next_producer_id = NO_PRODUCER_ID
    if bumps and current.is_epoch_exhausted:
        if request.fresh_producer_id is None:
            turn.respond(ticket, NeedsProducerId())
            return
        next_producer_id = request.fresh_producer_id
    prepared = to_prepared_state(
        current,
        turn,
        is_commit=request.is_commit,
        is_bumped=bumps,
        next_producer_id=next_producer_id,
    )
    turn.append(Record(request.transactional_id, prepared))
    turn.respond(ticket, identity_after_completion(prepared))


def to_completed_state(stored: StoredTransaction, timestamp_ms: int) -> StoredTransaction:
    """Return the transaction as it is after all its markers are committed.

    As in Kafka, it keeps its start time.
    """
    identity = identity_after_completion(stored)
    is_rotated = identity.producer_id != stored.producer_id
    return replace(
        stored,
        producer_id=identity.producer_id,
        producer_epoch=identity.producer_epoch,
        previous_producer_id=stored.producer_id if is_rotated else stored.previous_producer_id,
        next_producer_id=NO_PRODUCER_ID,
        state=(
            TransactionState.COMPLETE_COMMIT
            if stored.state is TransactionState.PREPARE_COMMIT
            else TransactionState.COMPLETE_ABORT
        ),
        partitions=frozenset(),
        update_timestamp_ms=timestamp_ms,
    )
