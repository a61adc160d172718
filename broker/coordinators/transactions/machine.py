"""All transactional ids of one partition of __transaction_state, rebuilt by replaying its log.

The runtime calls one method of `TransactionStateMachine` per request. A *ticket* identifies the
request, and a *turn* collects the resulting records and responses. A transaction is *prepared* once
its commit or abort is decided. The coordinator then *claims* it, which means that a task takes on
writing its markers. An id is *restored* if it was copied from the backup of another cluster, the
*old cluster*.

`paced` lets the event loop run during a long loop, and `@no_pauses` forbids that within a method.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import replace
from functools import partial
from typing import Final

from broker.coordinators.runtime.deadlines import DeadlineQueue, PeriodicKeyScan, earlier_deadline
from broker.coordinators.runtime.machine import DecisionEffects, DecisionTime, RequestTicket
from broker.coordinators.transactions import records, restored
from broker.coordinators.transactions.end import decide_end, to_completed_state, to_prepared_state
from broker.coordinators.transactions.identities import identity_of
from broker.coordinators.transactions.partitions import decide_add_partitions
from broker.coordinators.transactions.producer import decide_init_producer_id
from broker.coordinators.transactions.records import BackupRestoreMarker, Record, StoredTransaction
from broker.coordinators.transactions.requests import (
    AddPartitionsRequest,
    EndTransactionRequest,
    InitProducerRequest,
    PreparedTransaction,
    ProducerIdentity,
    TransactionListing,
)
from broker.coordinators.transactions.settings import TransactionSettings
from broker.coordinators.transactions.states import VALID_PREVIOUS_STATES, TransactionState
from ottla.core.checks import check
from ottla.core.errors import ErrorCode, ProtocolError
from storage.process.slicing import no_pauses, paced

IDS_PER_DEADLINE_CALL: Final = 200
"""The most ids that one call of `on_deadline` checks. Later calls check the rest."""
LEADERSHIP_PROOF_RECORD: Final = Record("", None)
"""A record that changes nothing, because no transactional id is empty. Its commit proves that this
broker was the coordinator when it decided."""
_FATAL_PRODUCER_ERRORS: Final = frozenset(
    {
        ErrorCode.INVALID_PRODUCER_ID_MAPPING,
        ErrorCode.PRODUCER_FENCED,
        ErrorCode.INVALID_TXN_STATE,
    }
)


@contextmanager
def _with_leadership_proof(turn: DecisionEffects[Record]) -> Iterator[None]:
    """Append `LEADERSHIP_PROOF_RECORD` if the result is fatal for the producer.

    See `TransactionStateMachine`.
    """
    try:
        yield
    except ProtocolError as error:
        if error.code in _FATAL_PRODUCER_ERRORS:
            turn.append(LEADERSHIP_PROOF_RECORD)
        raise
    if any(
        isinstance(codes, list) and not _FATAL_PRODUCER_ERRORS.isdisjoint(codes)
        for _, codes in turn.responses
    ):
        turn.append(LEADERSHIP_PROOF_RECORD)  # verifying gives a code for each partition


class TransactionStateMachine:
    """The `Coordinator` of transactions, which the runtime runs.

    Every request is a method (request, ticket, turn), as the runtime requires. `claim` is a
    request too. Its response, like every other, waits until the state that it saw is committed.
    Therefore no marker is written for an end that could still be lost.

    An error that is fatal to a producer is sent only after the dummy record
    `LEADERSHIP_PROOF_RECORD` is committed. This broker may have been replaced as coordinator
    without knowing it. Its state would then lack the newer producers and transactions, and the
    error would be wrong. Such a broker cannot commit the record, so it responds with
    COORDINATOR_NOT_AVAILABLE, and the producer finds the current coordinator.
    """

    __slots__ = (
        "_added_offsets",
        "_deadlines",
        "_is_live",
        "_open_since",
        "_prepared",
        "_settings",
        "_sweep",
        "_unclaimed",
        "mark",
        "transactions",
    )

    def __init__(self, settings: TransactionSettings) -> None:
        self.transactions: dict[str, StoredTransaction] = {}
        # The mark of the last restore from a backup. The old cluster's producer ids are below its
        # `producer_id_end`.
        self.mark = BackupRestoreMarker()
        self._settings = settings
        self._prepared: dict[str, None] = {}
        """Ids in PREPARE_*, in the order in which they were decided."""
        self._unclaimed: dict[str, None] = {}
        """The ids in PREPARE_* whose markers nobody is writing. Claims are not in the log."""
        self._deadlines: DeadlineQueue[str] = DeadlineQueue()
        self._open_since: dict[str, tuple[int, int]] = {}
        """For each open transaction, its start timestamp and the monotonic time when it was first
        seen.
        """
        self._added_offsets: dict[str, int] = {}
        """For each open transaction, the log offset after its last record in __transaction_state.

        A transaction that was loaded from the log has no entry.
        """
        self._is_live = False
        self._sweep = PeriodicKeyScan(settings.cleanup_interval_ms)
        """Tracks which ids the periodic search for unused ids has yet to check."""

    # ---- the log

    def encode(self, record: Record) -> tuple[bytes, bytes | None]:
        return records.encode(record)

    def decode(self, key: bytes, value: bytes | None) -> Record | None:
        return records.decode(key, value)

    @no_pauses
    def replay(self, record: Record, producer_id: int | None = None) -> None:
        name, stored = record.transactional_id, record.transaction
        self.mark = record.mark or self.mark
        if self._is_live:
            self._check_transition(name, stored)
        self._prepared.pop(name, None)
        self._unclaimed.pop(name, None)
        self._added_offsets.pop(name, None)
        if stored is None or stored.state is not TransactionState.ONGOING:
            self._open_since.pop(name, None)
        if stored is None:
            self.transactions.pop(name, None)
            self._deadlines.forget(name)
            return
        self.transactions[name] = stored
        if stored.state.is_prepared:
            self._prepared[name] = self._unclaimed[name] = None

    @no_pauses
    def replay_end(self, producer_id: int, *, is_commit: bool) -> bool:
        """Does nothing, because the records of this log are not transactional themselves."""
        return False

    def loaded(self, moment: DecisionTime) -> None:
        self._is_live = True
        for name, stored in paced(self.transactions.items()):
            self._schedule(name, stored, moment)
        self._sweep.start(moment.now_ms)

    def _check_transition(self, name: str, target: StoredTransaction | None) -> None:
        before = self.transactions.get(name)
        if target is None:
            check(before is None or before.state.is_idle, "only an idle id is forgotten", id=name)
        elif before is not None:
            check(
                before.state in VALID_PREVIOUS_STATES[target.state],
                "a transaction cannot make this transition",
                transactional_id=name,
                state=before.state,
                target=target.state,
            )

    # ---- requests

    def init(
        self, request: InitProducerRequest, ticket: RequestTicket, turn: DecisionEffects[Record]
    ) -> None:
        """Handle InitProducerId.

        A restored id starts anew, unless a producer of the old cluster asks.
        """
        stored = self.transactions.get(request.transactional_id)
        with _with_leadership_proof(turn):
            if stored is not None and stored.is_restored:
                if request.expected is not None:
                    raise restored.restored_producer_error()
                stored = None
            decide_init_producer_id(stored, request, ticket, turn)

    def add(
        self, request: AddPartitionsRequest, ticket: RequestTicket, turn: DecisionEffects[Record]
    ) -> None:
        """Add partitions to a transaction, or verify that it contains them."""
        stored = self.transactions.get(request.transactional_id)
        with _with_leadership_proof(turn):
            self._check_not_restored(stored, request.identity)
            decide_add_partitions(stored, request, ticket, turn, self._settings)
        for record in turn.records:
            if record.transaction is not None:
                self._schedule(record.transactional_id, record.transaction, turn.moment)
                turn.on_replayed = partial(self._remember_add_end_offset, record.transactional_id)
        # Nothing was appended. The response then needs to wait only until this transaction's own
        # last record is committed, not for the later records of other transactions.
        if not turn.records:
            turn.depends_on_end_offset = self._added_offsets.get(request.transactional_id)

    def _remember_add_end_offset(self, transactional_id: str, end_offset: int) -> None:
        self._added_offsets[transactional_id] = end_offset

    def end(
        self, request: EndTransactionRequest, ticket: RequestTicket, turn: DecisionEffects[Record]
    ) -> None:
        """Handle EndTxn."""
        stored = self.transactions.get(request.transactional_id)
        if stored and stored.is_restored and restored.is_repeated_commit(stored, request):
            turn.respond(ticket, identity_of(stored))
            return
        with _with_leadership_proof(turn):
            self._check_not_restored(stored, request.identity)
            decide_end(stored, request, ticket, turn)

    def abandon(self, ticket: RequestTicket, turn: DecisionEffects[Record]) -> None:
        """Does nothing, because no request is kept waiting inside this machine."""

    # ---- restores

    def adopt(
        self, ticket: RequestTicket, turn: DecisionEffects[Record], *, new: Sequence[Record]
    ) -> None:
        """Append the restored transactional ids that are not in use, and the restore mark.

        The expiry time of each id restarts.

        `new` has the records to append. The mark is the record without a transaction.
        """
        for record in new:
            if record.transaction is None:
                turn.append(record)
            elif record.transactional_id not in self.transactions:
                renewed = replace(record.transaction, update_timestamp_ms=turn.moment.timestamp_ms)
                turn.append(Record(record.transactional_id, renewed))
        turn.respond(ticket, None)

    def _check_not_restored(
        self, stored: StoredTransaction | None, identity: ProducerIdentity
    ) -> None:
        """Raise PRODUCER_FENCED for a producer of the old cluster, even if the backup lacks its id.

        An unknown producer would otherwise get INVALID_PRODUCER_ID_MAPPING, after which a Flink job
        restarts for ever.
        """
        if stored is not None and stored.is_restored:
            raise restored.restored_producer_error()
        producer_id = identity.producer_id
        if 0 <= producer_id < self.mark.producer_id_end and not (
            stored
            and producer_id
            in (stored.producer_id, stored.previous_producer_id, stored.next_producer_id)
        ):
            raise restored.restored_producer_error()

    # ---- markers

    @property
    def has_unclaimed_prepared(self) -> bool:
        return bool(self._unclaimed)

    def claim(self, ticket: RequestTicket, turn: DecisionEffects[Record]) -> None:
        """Respond with the prepared transactions that need markers. Later calls omit them."""
        turn.respond(
            ticket, [PreparedTransaction(name, self.transactions[name]) for name in self._unclaimed]
        )
        self._unclaimed.clear()

    def unclaim(self, transactional_id: str | None = None) -> None:
        """Let `claim` return this prepared transaction again, or all of them."""
        if transactional_id is None:
            self._unclaimed.update(self._prepared)
        elif transactional_id in self._prepared:
            self._unclaimed[transactional_id] = None

    def is_prepared(self, prepared: PreparedTransaction) -> bool:
        """Whether this very transaction still waits for its completion.

        Check this before writing markers. Without KIP-890, a producer's transactions share one
        epoch, so a repeated marker for a complete transaction would end the producer's next
        transaction.
        """
        return self.transactions.get(prepared.transactional_id) is prepared.transaction

    def decided_commits(self) -> list[tuple[str, StoredTransaction]]:
        """Return the transactions in PREPARE_COMMIT, even if that record is not committed yet."""
        decided = ((name, self.transactions[name]) for name in self._prepared)
        return [item for item in decided if item[1].state is TransactionState.PREPARE_COMMIT]

    def completed(
        self, done: PreparedTransaction, ticket: RequestTicket, turn: DecisionEffects[Record]
    ) -> None:
        """Complete a transaction whose markers are all committed. The result is False if it has
        changed since `done` was read."""
        stored = self.transactions.get(done.transactional_id)
        is_unchanged = stored == done.transaction
        if stored is not None and is_unchanged:
            finished = to_completed_state(stored, turn.moment.timestamp_ms)
            turn.append(Record(done.transactional_id, finished))
        turn.respond(ticket, is_unchanged)

    # ---- tools

    def describe(
        self, transactional_id: str, ticket: RequestTicket, turn: DecisionEffects[Record]
    ) -> None:
        """Respond with a StoredTransaction. Raises TRANSACTIONAL_ID_NOT_FOUND for an unknown id."""
        stored = self.transactions.get(transactional_id)
        if stored is None:
            raise ProtocolError(ErrorCode.TRANSACTIONAL_ID_NOT_FOUND)
        turn.respond(ticket, stored)

    def list_transactions(self, ticket: RequestTicket, turn: DecisionEffects[Record]) -> None:
        """Respond with a list of TransactionListing."""
        timestamp_ms = turn.moment.timestamp_ms
        turn.respond(
            ticket,
            [
                TransactionListing(
                    name,
                    stored.producer_id,
                    stored.state.shown,
                    max(timestamp_ms - stored.start_timestamp_ms, 0)
                    if stored.start_timestamp_ms >= 0
                    else 0,
                )
                for name, stored in paced(self.transactions.items())
            ],
        )

    # ---- time

    def _schedule(self, name: str, stored: StoredTransaction, moment: DecisionTime) -> None:
        if stored.state is TransactionState.ONGOING:
            due_ms = moment.now_ms + self._time_left_ms(name, stored, moment)
            # Rounded up to the next multiple of the interval.
            self._deadlines.schedule_no_later_than(
                name, due_ms + -due_ms % self._settings.abort_interval_ms
            )

    def _time_left_ms(self, name: str, stored: StoredTransaction, moment: DecisionTime) -> int:
        """Return the time until a transaction times out.

        The start timestamp may come from a wall clock that was ahead, which would postpone the
        time-out. The age is therefore at least the monotonic time since this coordinator first saw
        the transaction.
        """
        start_ms, since = stored.start_timestamp_ms, self._open_since.get(name)
        if since is None or since[0] != start_ms:
            since = self._open_since[name] = start_ms, moment.now_ms
        age_ms = max(moment.timestamp_ms - start_ms, moment.now_ms - since[1])
        return max(stored.timeout_ms - age_ms, 0)

    def next_deadline(self) -> int | None:
        return earlier_deadline(self._deadlines.next_deadline(), self._sweep.due_ms)

    def on_deadline(self, turn: DecisionEffects[Record]) -> None:
        moment = turn.moment
        for _ in range(IDS_PER_DEADLINE_CALL):
            name = self._deadlines.pop_due(moment.now_ms)
            if name is None:
                break
            stored = self.transactions.get(name)
            if stored is None or stored.state is not TransactionState.ONGOING:
                continue
            if self._time_left_ms(name, stored, moment):
                # The deadline belonged to an earlier transaction.
                self._schedule(name, stored, moment)
                continue
            turn.append(
                Record(name, to_prepared_state(stored, turn, is_commit=False, is_bumped=True))
            )
            turn.count("timed_out")
            turn.note(
                f"transactional id {name}: open for more than {stored.timeout_ms} ms, aborted"
            )
        # If this turn has appended records, the expiry of unused ids waits until they are replayed.
        if self._sweep.is_due(moment.now_ms) and not turn.records:
            self._expire_unused_ids(turn)

    def on_time_jump(self, turn: DecisionEffects[Record]) -> None:
        """Schedule all time-outs and the expiry of ids again, after a test has moved the
        wall time.
        """
        for name, stored in self.transactions.items():
            self._schedule(name, stored, turn.moment)
        self._sweep.restart(turn.moment.now_ms)

    def abort_or_forget_all(self, turn: DecisionEffects[Record]) -> None:
        """Abort open transactions and remove idle ids, because a test resets the cluster."""
        for name, stored in self.transactions.items():
            if stored.state is TransactionState.ONGOING:
                turn.append(
                    Record(name, to_prepared_state(stored, turn, is_commit=False, is_bumped=True))
                )
            elif stored.state.is_idle:
                turn.append(Record(name, None))

    def _expire_unused_ids(self, turn: DecisionEffects[Record]) -> None:
        """Remove ids that nobody has used for `id_expiration_ms`. Each call checks a part of
        them."""
        oldest_ms = turn.moment.expiry_timestamp_ms - self._settings.id_expiration_ms
        now_ms = turn.moment.now_ms
        for name in self._sweep.part(lambda: self.transactions, IDS_PER_DEADLINE_CALL, now_ms):
            stored = self.transactions.get(name)
            if stored is None or not stored.state.is_idle:
                continue
            if stored.update_timestamp_ms <= oldest_ms:
                turn.append(Record(name, None))
                turn.note(f"transactional id {name} was not used for long: forgotten")
