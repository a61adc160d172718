"""Compares the identity of a producer, its id and epoch, with the identity in the log.

    identity in the request       what it means                  response
    the stored one                the producer                   served
    the previous one              a response was lost            served, see
                                                                 `accepts_previous_identity`
    an older one, another id      the producer was replaced      PRODUCER_FENCED,
                                                                 INVALID_PRODUCER_ID_MAPPING
    the stored id, a later epoch  the log lacks its end          PRODUCER_FENCED

A request can have a later epoch than the log for two reasons. First, another coordinator may have
taken over and raised the epoch. A fatal error is sent only after a dummy record is committed (see
`TransactionStateMachine`), which this outdated coordinator cannot do. The producer therefore gets a
retriable error and finds the new coordinator. Second, a power failure may have lost the record with
that epoch, and then no retry can succeed.

The log contains everything that these comparisons need, so the next coordinator also recognises a
retry. Kafka keeps the previous epoch only in memory (`lastProducerEpoch`).
"""

from __future__ import annotations

from broker.coordinators.transactions.records import (
    NO_PRODUCER_ID,
    TRANSACTION_VERSION_2,
    USABLE_EPOCH_MAX,
    StoredTransaction,
)
from broker.coordinators.transactions.requests import ProducerIdentity
from broker.coordinators.transactions.states import TransactionState
from ottla.core.errors import ErrorCode, ProtocolError


def identity_of(stored: StoredTransaction) -> ProducerIdentity:
    """Return the stored producer id and epoch.

    In PREPARE_COMMIT and PREPARE_ABORT, this is the identity that the markers carry. In other
    states, it is the last identity that the producer received.
    """
    return ProducerIdentity(stored.producer_id, stored.producer_epoch)


def identity_after_completion(stored: StoredTransaction) -> ProducerIdentity:
    """Return the identity of the producer once the ending transaction `stored` is complete."""
    if stored.next_producer_id != NO_PRODUCER_ID:
        return ProducerIdentity(stored.next_producer_id, 0)
    return identity_of(stored)


def accepts_previous_identity(stored: StoredTransaction, identity: ProducerIdentity) -> bool:
    """Whether a producer with the previous `identity` may continue with the stored identity.

    The stored identity must have been created for the same producer: by its InitProducerId, or by
    the end of its transaction (KIP-890). Returns False once another producer has started, and in
    ONGOING, because the end is not decided yet.
    """
    has_epoch_before = 0 <= identity.producer_epoch == stored.producer_epoch - 1
    if identity.producer_id == stored.producer_id:
        is_before = has_epoch_before
    elif identity.producer_id != stored.previous_producer_id:
        is_before = False
    elif stored.producer_epoch == 0:  # the previous id had used up its epochs
        is_before = identity.producer_epoch >= USABLE_EPOCH_MAX
    else:  # InitProducerId has replaced a stale id
        is_before = has_epoch_before and stored.state is TransactionState.EMPTY
    match stored.state:
        case TransactionState.ONGOING:
            return False
        case TransactionState.EMPTY:
            return is_before and stored.next_producer_id == stored.producer_id
        case _:
            return is_before and stored.client_version >= TRANSACTION_VERSION_2


def check_producer(
    stored: StoredTransaction | None, identity: ProducerIdentity
) -> StoredTransaction:
    """Returns `stored` if `identity` is its producer. Otherwise raises INVALID_PRODUCER_ID_MAPPING
    or PRODUCER_FENCED."""
    if stored is None or stored.producer_id != identity.producer_id:
        raise ProtocolError(
            ErrorCode.INVALID_PRODUCER_ID_MAPPING,
            f"producer {identity.producer_id} does not belong to the transactional id",
        )
    if stored.producer_epoch != identity.producer_epoch:
        raise producer_fenced_error(stored, identity)
    return stored


def producer_fenced_error(stored: StoredTransaction, identity: ProducerIdentity) -> ProtocolError:
    """Return the error that refuses `identity`, which is not the identity in `stored`."""
    is_later = (
        identity.producer_id == stored.producer_id
        and identity.producer_epoch > stored.producer_epoch
    )
    if is_later:
        return ProtocolError(
            ErrorCode.PRODUCER_FENCED,
            f"producer {identity.producer_id} has epoch {identity.producer_epoch}, but the "
            f"coordinator's log ends with epoch {stored.producer_epoch}; start the producer again",
        )
    return ProtocolError(
        ErrorCode.PRODUCER_FENCED,
        f"producer {identity.producer_id} with epoch {identity.producer_epoch} was replaced by "
        f"producer {stored.producer_id} with epoch {stored.producer_epoch}",
    )
