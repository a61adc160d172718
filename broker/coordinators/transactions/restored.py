"""The rules for transactional ids that were restored from another cluster's backup.

The *restore point* is the moment that the backup captures. A producer of the old cluster may have
written more records after that point. If it continued in this cluster, it would commit only a part
of a transaction. Such a producer is therefore fenced, and a producer that starts anew gets a new
producer id.

The only request of an old producer that succeeds is a repeated commit, and only if the backup
provably contains that transaction. With KIP-890, each transaction has its own epoch, so the request
identifies it. Without KIP-890, the commit of a later transaction, which the backup lacks, looks
exactly the same. Such a commit succeeds only if the old cluster stopped at the restore point.
"""

from __future__ import annotations

from dataclasses import replace

from broker.coordinators.transactions.end import to_completed_state
from broker.coordinators.transactions.identities import accepts_previous_identity, identity_of
from broker.coordinators.transactions.records import (
    EPOCH_MAX,
    RESTORED_ID_TIMEOUT_SENTINEL,
    TRANSACTION_VERSION_2,
    StoredTransaction,
)
from broker.coordinators.transactions.requests import EndTransactionRequest
from broker.coordinators.transactions.states import TransactionState
from ottla.core.errors import ErrorCode, ProtocolError


def state_after_restore(
    stored: StoredTransaction, *, is_whole: bool, is_final: bool
) -> StoredTransaction:
    """Return the state with which a transactional id is restored.

    An unfinished transaction is completed. Unless the outcome is proven, the epoch becomes
    `EPOCH_MAX`, so that a repeated commit is rejected.

    `is_whole` means that the restore aborts no record of this producer, and lacks no partition.
    `is_final` means that the cluster stopped at the point, and completed its decided commits.
    """
    state = stored.state
    has_unique_epoch = stored.is_restored or stored.client_version >= TRANSACTION_VERSION_2
    is_proven = is_whole and (
        is_final or (has_unique_epoch and state is TransactionState.COMPLETE_COMMIT)
    )
    if not state.is_idle:
        if state is not TransactionState.PREPARE_COMMIT or not is_whole:
            stored = replace(stored, state=TransactionState.PREPARE_ABORT)
        stored = to_completed_state(stored, stored.update_timestamp_ms)
    producer_epoch = stored.producer_epoch if is_proven else EPOCH_MAX
    return replace(stored, producer_epoch=producer_epoch, timeout_ms=RESTORED_ID_TIMEOUT_SENTINEL)


def is_repeated_commit(stored: StoredTransaction, request: EndTransactionRequest) -> bool:
    is_committed = stored.state is TransactionState.COMPLETE_COMMIT and not stored.has_fencing_epoch
    if not (request.is_commit and is_committed):
        return False
    if stored.client_version >= TRANSACTION_VERSION_2:
        return accepts_previous_identity(stored, request.identity)
    return request.identity == identity_of(stored)


def restored_producer_error() -> ProtocolError:
    return ProtocolError(
        ErrorCode.PRODUCER_FENCED,
        "the cluster was restored after this producer started; start the producer again",
    )
