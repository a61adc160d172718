"""Handles InitProducerId: which id and epoch a transactional producer gets (KIP-98, KIP-360).

In this table, the rows are the stored state of the transactional id, and the columns are the
producer id and epoch in the request. "The same" repeats the cell to its left. *Idle* means that no
transaction is under way.

    state       the request names no id      it names the stored   it names the previous ones and
                (the producer has started)   id and epoch          may continue
                                                                   (`accepts_previous_identity`)
    none        a new id, epoch 0            the same              the same
    idle        the next epoch               the next epoch        the stored epoch
    ONGOING     CONCURRENT_TRANSACTIONS, and the transaction is    PRODUCER_FENCED
                aborted with the next epoch
    PREPARE_*   CONCURRENT_TRANSACTIONS      the same              the same

After the last epoch, the producer gets a new id with epoch 0. A request that fits no column
gets PRODUCER_FENCED.

A producer id is *stale* if any log may have lost its end since the id was allocated, for example in
a power cut. A partition may then have an open transaction or a later epoch of this id that the
coordinator does not know, so no epoch of it is safe (SAFETY.md, rule 64). The producer gets a new
id, with the epoch from the table. Epoch 0 would not do: Flink takes it as the sign of an unused
transactional id, and stops looking for transactions to abort.

A producer repeats its request after CONCURRENT_TRANSACTIONS and after a lost response, with the
same id and epoch as the first time. If the end of its own transaction has raised the epoch since,
this does not fence it.

Difference from Kafka: a producer that was replaced does not abort the transaction of its successor.
Kafka compares the epoch only after the abort.

A *ticket* identifies the request to respond to, and a *turn* collects the resulting records and
responses.
"""

from __future__ import annotations

from dataclasses import replace

from broker.coordinators.runtime.machine import DecisionEffects, RequestTicket
from broker.coordinators.transactions.end import to_prepared_state
from broker.coordinators.transactions.identities import (
    accepts_previous_identity,
    identity_of,
    producer_fenced_error,
)
from broker.coordinators.transactions.records import (
    NO_PRODUCER_ID,
    USABLE_EPOCH_MAX,
    Record,
    StoredTransaction,
)
from broker.coordinators.transactions.requests import (
    InitProducerRequest,
    NeedsProducerId,
    ProducerIdentity,
)
from broker.coordinators.transactions.states import TransactionState
from ottla.core.errors import ErrorCode, ProtocolError


def decide_init_producer_id(
    stored: StoredTransaction | None,
    request: InitProducerRequest,
    ticket: RequestTicket,
    turn: DecisionEffects[Record],
) -> None:
    """Decide the identity of a producer. The result is a ProducerIdentity, or NeedsProducerId.

    Raises CONCURRENT_TRANSACTIONS or PRODUCER_FENCED.
    """
    name, expected, now_ms = request.transactional_id, request.expected, turn.moment.timestamp_ms
    if stored is None:
        if request.fresh_producer_id is None:
            turn.respond(ticket, NeedsProducerId())
            return
        created = StoredTransaction(
            request.fresh_producer_id, 0, request.timeout_ms, TransactionState.EMPTY, now_ms
        )
        turn.append(Record(name, created))
        turn.respond(ticket, identity_of(created))
        return
    if stored.state.is_prepared:
        # Check this before the producer's identity. The producer may already use the id and epoch
        # that it gets after the completion, and must not be fenced for that.
        raise ProtocolError(ErrorCode.CONCURRENT_TRANSACTIONS, "a transaction is being completed")
    wants_next_epoch = expected is None or expected == identity_of(stored)
    if stored.state is TransactionState.ONGOING and wants_next_epoch:
        turn.append(Record(name, to_prepared_state(stored, turn, is_commit=False, is_bumped=True)))
        turn.note(f"transactional id {name} starts again: its open transaction is aborted")
        turn.respond(
            ticket,
            ProtocolError(ErrorCode.CONCURRENT_TRANSACTIONS, "an open transaction is aborted"),
        )
        return
    producer_epoch = stored.producer_epoch + 1
    if expected is not None and not wants_next_epoch:
        if not accepts_previous_identity(stored, expected):
            raise producer_fenced_error(stored, expected)
        producer_epoch = stored.producer_epoch
    is_exhausted = producer_epoch > USABLE_EPOCH_MAX
    is_stale = stored.producer_id < request.stale_producer_id_end
    if not (is_exhausted or is_stale):
        identity = ProducerIdentity(stored.producer_id, producer_epoch)
    elif request.fresh_producer_id is None:
        turn.respond(ticket, NeedsProducerId())
        return
    else:
        first_epoch = 0 if is_exhausted else producer_epoch
        identity = ProducerIdentity(request.fresh_producer_id, first_epoch)
    _assign_identity(stored, identity, request, ticket, turn)


def _assign_identity(
    stored: StoredTransaction,
    identity: ProducerIdentity,
    request: InitProducerRequest,
    ticket: RequestTicket,
    turn: DecisionEffects[Record],
) -> None:
    """Give the producer its new `identity`."""
    if identity.producer_id != stored.producer_id:
        previous_producer_id = stored.producer_id
    elif identity.producer_epoch == stored.producer_epoch:
        previous_producer_id = stored.previous_producer_id
    else:  # Forget it, or a producer with that id could pass for the one that asks here.
        previous_producer_id = NO_PRODUCER_ID
    started = replace(
        stored,
        producer_id=identity.producer_id,
        producer_epoch=identity.producer_epoch,
        previous_producer_id=previous_producer_id,
        next_producer_id=NO_PRODUCER_ID if request.expected is None else identity.producer_id,
        timeout_ms=request.timeout_ms,
        state=TransactionState.EMPTY,
        start_timestamp_ms=-1,
        update_timestamp_ms=turn.moment.timestamp_ms,
    )
    turn.append(Record(request.transactional_id, started))
    turn.respond(ticket, identity)
