"""Runs a coordinator on one partition of an internal topic while this broker leads it.

The *machine* is the coordinator's in-memory state for the partition. A *decision* is a function
that handles one request or deadline. It puts records and responses into a *turn*, and identifies
each request by a *ticket*. A *step* runs one decision, appends its records to the log and replays
them on the machine. The responses are sent once the records are committed.

A long step may *pause*, which lets the event loop run other tasks. Steps never overlap.

`pause(n)` counts `n` units of work, and lets other tasks run if the time slice is used up. Work
never pauses within its first `STEPS_BEFORE_FIRST_PAUSE` units. `@no_pauses` forbids `pause` within
a function. Such a function can be a generator (`Steps`) that yields where its caller may pause.
"""

from __future__ import annotations

import asyncio
import logging
from collections import Counter, deque
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from typing import Any, Final

from broker.coordinators.runtime.deadlines import earlier_deadline
from broker.coordinators.runtime.machine import (
    CoordinatorStateMachine,
    DatedRecord,
    DecisionEffects,
    DecisionTime,
    RequestTicket,
)
from broker.coordinators.runtime.replicated_partition import (
    ReplicatedPartition,
    to_coordinator_error,
)
from broker.replication.interfaces import TransactionMarker
from ottla.core.backoff import Backoff
from ottla.core.clock import Clock, expiry_timestamp_ms
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.record.build import RECORD_OVERHEAD_MAX, BatchBuilder
from storage.process.slicing import STEPS_BEFORE_FIRST_PAUSE, Steps, detach, no_pauses, pause

logger = logging.getLogger(__name__)

ACKS_ALL: Final = -1
RESPONSES_PER_LOOP_ITERATION: Final = 32
"""The most responses of one decision that are released in one iteration of the event loop.

Each response is then encoded and sent, which takes time. The join phase of a classic group's
rebalance ends with one response for every member.
"""

WRITE_CHUNK_BYTES: Final = 32 * 1024
"""The size of the parts in which a large decision is written, with pauses in between. A commit of
100,000 offsets would otherwise occupy the event loop for a second.
"""

PRODUCER_FENCING_ERRORS: Final = frozenset(
    {ErrorCode.TRANSACTION_COORDINATOR_FENCED, ErrorCode.INVALID_PRODUCER_EPOCH}
)


@dataclass(frozen=True, slots=True)
class ShardLimits:
    """The limits of one shard."""

    commit_timeout_ms: int = 5_000
    """How long a response may wait for the high watermark (Kafka's offsets.commit.timeout.ms)."""
    batch_bytes_max: int = 1_000_000
    """The most bytes of records in one batch; must be below the topic's max.message.bytes. The
    records of a larger decision form several batches. No record is split."""


class _AppendFailed(Exception):
    """An append failed for a reason other than a fenced producer, so the state is discarded."""

    def __init__(self, error: ProtocolError) -> None:
        super().__init__(str(error))
        self.error = error


@dataclass(slots=True, eq=False)
class _PendingCommit:
    """Responses that wait for the high watermark."""

    outcomes: list[tuple[asyncio.Future[Any], object]]
    deadline_ms: int
    committed: asyncio.Future[None]
    is_resolved: bool = False


class CoordinatorShard[MachineT: CoordinatorStateMachine[Any]]:
    """A state machine with three states. All methods run on the event loop and return at once.

        LOADING   `machine` is None: the log is being replayed, or will be at `retry_at_ms`
        ACTIVE    `machine` has exactly the state of the log up to the offset `tail`
        CLOSED    the leader epoch has ended

    A failed append leads from ACTIVE back to LOADING, because the machine and the log may differ.
    Responses whose records were appended earlier still wait for the high watermark. All other
    waiting requests fail at once.

    A long decision pauses, so that the event loop serves others. The shard is then busy: later
    steps wait in the order of their arrival, and none sees a step that is half done.
    """

    __slots__ = (
        "_backoff",
        "_clock",
        "_commits",
        "_counts",
        "_is_deadline_queued",
        "_limits",
        "_on_progress",
        "_steps",
        "_waiting",
        "failure_count",
        "index",
        "is_closed",
        "is_loading",
        "leader_epoch",
        "machine",
        "partition",
        "pending_marker_producers",
        "retry_at_ms",
        "tail",
    )

    def __init__(
        self,
        index: int,
        leader_epoch: int,
        partition: ReplicatedPartition,
        clock: Clock,
        limits: ShardLimits,
        counts: Counter[tuple[str, str]],
        on_progress: Callable[[CoordinatorShard[MachineT]], None] = lambda shard: None,
    ) -> None:
        """Create a shard that has yet to load.

        `on_progress` is called after each step, which may have changed the next deadline.
        """
        self.index = index
        self.leader_epoch = leader_epoch
        self.partition = partition
        self.machine: MachineT | None = None
        self.is_closed = False
        self.is_loading = False
        """Whether a task is replaying the log."""
        self.retry_at_ms = clock.now_ms()
        """When to load the state, while `machine` is None."""
        self.failure_count = 0
        """Failed loads and appends since the last append that succeeded."""
        self._backoff = Backoff(first_ms=50, max_ms=5_000)
        self.pending_marker_producers: list[int] = []
        """The producer id of each transaction marker that is queued but not yet appended."""
        self.tail = 0
        """Offset after the last record that the machine has replayed (exclusive)."""
        self._clock = clock
        self._limits = limits
        self._counts = counts
        self._waiting: dict[
            RequestTicket, asyncio.Future[Any]
        ] = {}  # the machine has not responded yet
        self._commits: deque[_PendingCommit] = deque()
        self._on_progress = on_progress
        self._steps: deque[Callable[[], None]] = deque()  # the first one is running
        self._is_deadline_queued = False

    @property
    def is_busy(self) -> bool:
        """Whether a step has paused. `machine` may then have replayed only a part of it."""
        return bool(self._steps)

    # ---- requests

    def submit(
        self,
        ticket: RequestTicket,
        future: asyncio.Future[Any],
        decide: Callable[[MachineT, RequestTicket, DecisionEffects[Any]], None],
    ) -> None:
        """Run one request, at once unless the shard is busy. `future` receives the outcome.

        `decide` may raise a ProtocolError instead of responding, but only if it has changed
        nothing.
        """
        machine = self.machine
        if self.is_closed or not self._is_leader():
            future.set_exception(
                ProtocolError(ErrorCode.NOT_COORDINATOR, "the leadership of the partition changed")
            )
            return
        if machine is None:
            future.set_exception(
                ProtocolError(
                    ErrorCode.COORDINATOR_LOAD_IN_PROGRESS, "the coordinator is loading its log"
                )
            )
            return
        self._waiting[ticket] = future
        self._queue(partial(self._run_step, machine, partial(decide, machine, ticket), ticket))
        if ticket in self._waiting:
            future.add_done_callback(partial(self._abandon_if_cancelled, ticket))

    def tell(self, decide: Callable[[MachineT, DecisionEffects[Any]], None]) -> bool:
        """Run a decision that has no response. Return False if the shard is not active."""
        machine = self.machine
        if machine is None or self.is_closed or not self._is_leader():
            return False
        self._queue(partial(self._run_step, machine, partial(decide, machine), None))
        return True

    def _is_leader(self) -> bool:
        return self.partition.is_leader and self.partition.leader_epoch == self.leader_epoch

    def _abandon_if_cancelled(self, ticket: RequestTicket, future: asyncio.Future[Any]) -> None:
        """If the client has cancelled a waiting request, report that to the machine."""
        if not future.cancelled() or self._waiting.pop(ticket, None) is None:
            return
        self.tell(lambda machine, turn: machine.abandon(ticket, turn))

    # ---- one step

    def _queue(self, step: Callable[[], None]) -> None:
        self._steps.append(step)
        if len(self._steps) == 1:
            # This runs the steps at once. If one pauses, a task runs the rest.
            detach(self._run_queued_steps)

    def _run_queued_steps(self) -> None:
        while self._steps:
            try:
                self._steps[0]()
            except _AppendFailed as failure:
                self.discard(failure.error)
            except Exception as error:
                # The machine or the log may have applied only a part of the step. Discard the
                # machine, and load it again from the log.
                if not isinstance(error, ProtocolError | OSError):
                    logger.exception("%s failed; its state is discarded", self)
                self.discard(error)
            self._steps.popleft()
            self._on_progress(self)
            if self._steps:
                pause(STEPS_BEFORE_FIRST_PAUSE)

    def _run_step(
        self,
        machine: MachineT,
        decide: Callable[[DecisionEffects[Any]], None],
        ticket: RequestTicket | None,
    ) -> None:
        """Decide, append and replay; no other step runs in between."""
        if machine is not self.machine:
            return  # The machine was discarded while the step waited, and the request has failed.
        turn: DecisionEffects[Any] = DecisionEffects(self._decision_time())
        try:
            decide(turn)
        except ProtocolError as error:
            if ticket is None:
                raise
            turn.respond(ticket, error)
        for _ in self._apply_turn(machine, turn, ticket):
            pause(STEPS_BEFORE_FIRST_PAUSE + 1)
        for note in turn.notes:
            pause()
            logger.info("%s: %s", self, note)

    @no_pauses
    def _apply_turn(
        self, machine: MachineT, turn: DecisionEffects[Any], ticket: RequestTicket | None
    ) -> Steps[None]:
        """Append, replay and respond. Yields only between the parts of a large decision."""
        if turn.records:
            refusal = yield from self._append(machine, turn)
            if refusal is not None:
                turn.responses = [] if ticket is None else [(ticket, refusal)]
        for what, label, number in turn.counts:
            self._counts[what, label] += number
        self._respond(
            turn.responses,
            self.tail if turn.depends_on_end_offset is None else turn.depends_on_end_offset,
        )

    def _append(self, machine: MachineT, turn: DecisionEffects[Any]) -> Steps[ProtocolError | None]:
        """Append all records, then replay them.

        Return an error if the log refused the records because of their producer. Nothing has
        changed in that case, so a producer that was replaced does not force the shard to reload.
        """
        end = self.tail
        producer = turn.producer
        # `part_ends` collects the positions of the records after which this generator yields.
        builder, part_bytes, part_ends = BatchBuilder(), 0, set()
        try:
            for number, record in enumerate(turn.records):
                key, value = machine.encode(record)
                size = len(key) + len(value or b"") + RECORD_OVERHEAD_MAX
                if builder.count and builder.size + size > self._limits.batch_bytes_max:
                    end = self._append_batch(builder, producer)
                    builder = BatchBuilder()
                builder.append(key, value, (), turn.moment.timestamp_ms)
                part_bytes += size
                if part_bytes > WRITE_CHUNK_BYTES:
                    part_bytes = 0
                    part_ends.add(number)
                    yield
            end = self._append_batch(builder, producer)
        except ProtocolError as error:
            if producer is None or end != self.tail or error.code not in PRODUCER_FENCING_ERRORS:
                raise
            return error
        producer_id = None if producer is None else producer[0]
        for number, record in enumerate(turn.records):
            if isinstance(record, DatedRecord):
                machine.replay(record.written_at(turn.moment.timestamp_ms), producer_id)
            else:
                machine.replay(record, producer_id)
            if number in part_ends:
                yield
        self.tail = end
        if turn.on_replayed is not None:
            turn.on_replayed(end)
        self.failure_count = 0
        self._backoff.reset()
        return None

    def end_transaction(
        self, ticket: RequestTicket, future: asyncio.Future[Any], marker: TransactionMarker
    ) -> None:
        """Append the marker that ends a producer's transaction, and replay it in the same step.

        `future` is done once the marker is committed. It can fail with the errors of `submit`,
        TRANSACTION_COORDINATOR_FENCED or INVALID_PRODUCER_EPOCH.
        """

        def decide(machine: MachineT, ticket: RequestTicket, turn: DecisionEffects[Any]) -> None:
            self.pending_marker_producers.remove(marker.producer_id)
            try:
                appended = self.partition.append_marker(marker)
            except ProtocolError as error:
                if error.code in PRODUCER_FENCING_ERRORS:
                    raise
                # It is unknown what the log has appended, so the state is discarded.
                raise _AppendFailed(error) from error
            while machine.replay_end(marker.producer_id, is_commit=marker.is_commit):
                pause(STEPS_BEFORE_FIRST_PAUSE)
            self.tail = appended.last_offset + 1
            turn.respond(ticket, None)

        if self.machine is not None and self._is_leader():
            self.pending_marker_producers.append(marker.producer_id)
        self.submit(ticket, future, decide)

    def _append_batch(self, builder: BatchBuilder, producer: tuple[int, int] | None) -> int:
        if self.is_closed:  # The shard was closed during a pause.
            raise ProtocolError(ErrorCode.NOT_COORDINATOR)
        if producer is None:
            batch = builder.build()
        else:
            batch = builder.build(
                producer_id=producer[0],
                producer_epoch=producer[1],
                base_sequence=0,  # in every batch, as in Kafka: sequences are not compared here
                transactional=True,
            )
        appended = self.partition.append(
            memoryview(batch),
            acks=ACKS_ALL,
            internal=True,
            expected_leader_epoch=self.leader_epoch,
        )
        return appended.last_offset + 1

    # ---- responses

    def _respond(self, responses: list[tuple[RequestTicket, object]], seen_offset: int) -> None:
        """Send responses once the high watermark has reached `seen_offset`, the end of what their
        decision saw.
        """
        outcomes = []
        for ticket, result in responses:
            future = self._waiting.pop(ticket, None)
            if future is not None and not future.done():
                outcomes.append((future, result))
        if not outcomes:
            return
        if self.partition.high_watermark >= seen_offset and self._is_leader():
            _deliver_outcomes(outcomes)
            return
        committed = self.partition.wait_committed(seen_offset, self.leader_epoch)
        deadline_ms = self._clock.now_ms() + self._limits.commit_timeout_ms
        commit = _PendingCommit(outcomes, deadline_ms, committed)
        self._commits.append(commit)
        committed.add_done_callback(partial(self._on_committed, commit))

    def _on_committed(self, commit: _PendingCommit, committed: asyncio.Future[None]) -> None:
        if commit.is_resolved:
            if not committed.cancelled():
                committed.exception()  # retrieved, so that asyncio does not log it
            return
        commit.is_resolved = True
        self._commits.remove(commit)
        if committed.cancelled():
            _fail_commit(commit, ProtocolError(ErrorCode.NOT_COORDINATOR, "the broker is stopping"))
        elif (error := committed.exception()) is not None:
            _fail_commit(commit, to_coordinator_error(error))
        else:
            _deliver_outcomes(commit.outcomes)

    # ---- time

    def next_deadline(self) -> int | None:
        """Return when `on_deadline` must be called or a load must begin, in monotonic ms.

        While a task is loading, only the deadlines of waiting responses count.
        """
        deadline = self._commits[0].deadline_ms if self._commits else None
        if self.machine is not None:
            other = None if self._is_deadline_queued else self.machine.next_deadline()
        elif self.is_loading:
            other = None
        else:
            other = self.retry_at_ms
        return earlier_deadline(deadline, other)

    def on_deadline(self, now_ms: int) -> None:
        """Fail requests that waited too long, and do a bounded part of the machine's due work."""
        while self._commits and self._commits[0].deadline_ms <= now_ms:
            commit = self._commits.popleft()
            commit.is_resolved = True
            commit.committed.cancel()
            _fail_commit(
                commit,
                ProtocolError(
                    ErrorCode.COORDINATOR_NOT_AVAILABLE,
                    "the coordinator's records were not replicated within "
                    f"{self._limits.commit_timeout_ms} ms",
                ),
            )
        if self.machine is not None and not self._is_deadline_queued:
            due = self.machine.next_deadline()
            if due is not None and due <= now_ms and self._is_leader():
                self._is_deadline_queued = True
                self.tell(partial(self._apply_deadlines, self._decision_time()))

    def _apply_deadlines(
        self, moment: DecisionTime, machine: MachineT, turn: DecisionEffects[Any]
    ) -> None:
        """Let the machine apply the deadlines that had passed at `moment`, when the step was
        queued.

        While the shard is busy, heartbeats may queue up behind this step. With the current time
        instead of `moment`, the step could expire sessions whose heartbeats arrived in time.
        """
        self._is_deadline_queued = False
        turn.moment = moment
        machine.on_deadline(turn)

    def _decision_time(self) -> DecisionTime:
        timestamp_ms = self._clock.timestamp_ms()
        # This is how far the local wall clock is ahead of the time that the cluster has confirmed.
        unconfirmed_ms = max(timestamp_ms - expiry_timestamp_ms(self._clock), 0)
        return DecisionTime(self._clock.now_ms(), timestamp_ms, unconfirmed_ms)

    # ---- life cycle

    def is_load_due(self, now_ms: int) -> bool:
        return self.machine is None and not self.is_loading and self.retry_at_ms <= now_ms

    def activate(self, machine: MachineT, end_offset: int) -> None:
        """Begin to serve. The state is loaded and committed up to `end_offset` (exclusive)."""
        self.tail = end_offset
        self.machine = machine
        self._is_deadline_queued = False
        self.tell(lambda machine, turn: machine.loaded(turn.moment))

    def note_failure(self) -> int:
        """Count a failure, schedule the next load, and return the delay before it in ms.

        The delay grows with each failure.
        """
        wait_ms = self._backoff.next_delay_ms()
        self.failure_count += 1
        self.retry_at_ms = self._clock.now_ms() + wait_ms
        return wait_ms

    def discard(self, error: BaseException) -> None:
        """Discard the state, plan to load it again, and fail the requests that wait for it."""
        self.machine = None
        self.pending_marker_producers.clear()
        wait_ms = self.note_failure()
        if not self.is_closed:
            logger.warning(
                "%s discards its state and loads it again in %d ms: %s", self, wait_ms, error
            )
        self._fail_waiting(to_coordinator_error(error))

    def close(self) -> None:
        """Stop serving and fail all waiting requests, because the leader epoch has ended."""
        self.is_closed = True
        self.machine = None
        error = ProtocolError(ErrorCode.NOT_COORDINATOR, "the leadership of the partition changed")
        self._fail_waiting(error)
        commits, self._commits = self._commits, deque()
        for commit in commits:
            commit.is_resolved = True
            commit.committed.cancel()
            _fail_commit(commit, error)

    def _fail_waiting(self, error: ProtocolError) -> None:
        waiting, self._waiting = self._waiting, {}
        for future in waiting.values():
            if not future.done():
                future.set_exception(error)

    def __str__(self) -> str:
        return f"coordinator partition {self.index}, epoch {self.leader_epoch}"


def _deliver_outcomes(outcomes: list[tuple[asyncio.Future[Any], object]]) -> None:
    if len(outcomes) > RESPONSES_PER_LOOP_ITERATION:
        asyncio.get_running_loop().call_soon(
            _deliver_outcomes, outcomes[RESPONSES_PER_LOOP_ITERATION:]
        )
    for future, result in outcomes[:RESPONSES_PER_LOOP_ITERATION]:
        if future.done():
            continue
        if isinstance(result, ProtocolError):
            future.set_exception(result)
        else:
            future.set_result(result)


def _fail_commit(commit: _PendingCommit, error: ProtocolError) -> None:
    for future, _ in commit.outcomes:
        if not future.done():
            future.set_exception(error)
