"""The delivery state of one share partition (KIP-932). Pure: no I/O and no clock.

A *share partition* is one partition as one share group (KIP-932) consumes it. A member *locks*
(acquires) the records that it receives. A *run* is a range of consecutive offsets in the same
state. A *dead letter* reports a failed record in another topic. Each record passes through these
states:

    AVAILABLE ── acquire ──▶ ACQUIRED ── accept ──▶ ACKNOWLEDGED
      │   ▲                   │    │
      │   └─ release, expiry ─┘    └─ reject, limit ──▶ ARCHIVING (only with dead letters)
      │                                                     ▼
      └──── no record for consumers at this offset ─────▶ ARCHIVED

Locks exist only in memory. Every other change must be written to the share coordinator, and its
offsets do not change again until `on_written`. A change is never undone: a failed write may have
been stored, so the next write repeats it. Before a record is delivered for the nth time, the count
n - 1 is therefore stored. A new leader never delivers the record with a count below n.

A record is in flight from its first delivery until its final state is stored. New records are
delivered only while both the records in flight and the runs are fewer than the limit.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Hashable, Iterable, Sequence
from dataclasses import dataclass
from typing import Final, NamedTuple, assert_never

from broker.shares.delivery.acknowledgements import Acknowledgement, AcknowledgeType
from broker.shares.delivery.rules import ShareGroupRules
from broker.shares.delivery.runs import (
    FINISHED_STATES,
    OffsetSpan,
    SameStateOffsetRange,
    SameStateOffsetRanges,
    choose_spans,
)
from broker.shares.state.interfaces import DeadLetterCause, DeliveryState, StateBatch
from ottla.core.errors import ErrorCode, ProtocolError

_AVAILABLE: Final = DeliveryState.AVAILABLE
_ACQUIRED: Final = DeliveryState.ACQUIRED
_ARCHIVING: Final = DeliveryState.ARCHIVING
_ARCHIVED: Final = DeliveryState.ARCHIVED


@dataclass(slots=True)
class RecordCounts:
    """Counters of records by outcome, for metrics. The partitions of a topic share one object."""

    acquired: int = 0
    accepted: int = 0
    released: int = 0
    """The records released by an acknowledgement, or by the end of a share session."""
    rejected: int = 0
    renewed: int = 0
    lock_timeouts: int = 0
    past_limit: int = 0
    """The records that were given up because they reached the delivery count limit."""
    dead_letters: int = 0


class DeliveryPlan(NamedTuple):
    """Where the next delivery begins, and how many records it needs from the log."""

    offset: int
    counted_offset: int
    """The offset from which `records_max` is counted.

    The available records between `offset` and this offset are delivered too, and were already
    subtracted from `records_max`.
    """
    records_max: int
    is_suspect: bool = False
    """Whether these records have failed so often that they are delivered apart from others. Such
    *suspects* may be crashing their consumer.
    """


class AcquiredRange(NamedTuple):
    """Offsets that a member has locked. Both are inclusive."""

    first_offset: int
    last_offset: int
    delivery_count: int


class StateWrite(NamedTuple):
    """One write to the share coordinator, with all changes that are not known to be stored."""

    number: int
    start_offset: int
    batches: list[StateBatch]


class DeadLetterRange(NamedTuple):
    """Offsets that are stored as ARCHIVING. Both are inclusive."""

    first_offset: int
    last_offset: int
    delivery_count: int
    cause: DeadLetterCause


class ShareDeliveryMachine:
    """Tracks the state and the delivery count of each offset.

    Others may read `runs`, but only the machine changes them.
    """

    __slots__ = ("_may_redeliver", "_next_write", "counts", "has_changes", "in_flight", "runs")

    def __init__(
        self,
        start_offset: int,
        stored: Iterable[StateBatch],
        rules: ShareGroupRules,
        counts: RecordCounts,
    ) -> None:
        """Begin with `stored`, which must be sorted, disjoint and not below `start_offset`."""
        self.runs = SameStateOffsetRanges(start_offset)
        self.counts = counts
        self.has_changes = False
        """Whether anything has changed since the last `begin_write`."""
        self.in_flight = 0
        self._next_write = 1
        self._may_redeliver = False  # False saves the search for an available run
        for first_offset, last_offset, state, delivery_count in stored:
            if first_offset > self.runs.end_offset:
                self.runs.extend_to(first_offset - 1)
            run = self.runs.extend_to(last_offset)
            run.state, run.delivery_count = state, delivery_count
            if state is _ARCHIVING:  # the cause is not stored
                is_spent = delivery_count >= rules.delivery_count_limit
                run.cause = DeadLetterCause.DELIVERY_LIMIT if is_spent else DeadLetterCause.REJECTED
        self._advance_start(self._first_unfinished())

    # ---- delivering

    def offer(self, records_max: int, rules: ShareGroupRules) -> DeliveryPlan | None:
        """Return what to read for `acquire`, or None if too many records are in flight."""
        if self._may_redeliver:
            following = iter(self.runs)
            if (first := next(filter(_is_available, following), None)) is None:
                self._may_redeliver = False
            elif rules.is_suspect(first.delivery_count):
                suspects = min(records_max, first.size_when_suspected_poison or first.size)
                records_max = rules.poison_suspects_per_delivery_max(first.delivery_count, suspects)
                return DeliveryPlan(
                    first.first_offset, first.first_offset, records_max, is_suspect=True
                )
            else:
                return self._plan_redelivery(first, following, records_max)
        offset, capacity = self.runs.end_offset, self._capacity(rules)
        return DeliveryPlan(offset, offset, min(records_max, capacity)) if capacity > 0 else None

    def _plan_redelivery(
        self,
        first: SameStateOffsetRange,
        following: Iterable[SameStateOffsetRange],
        records_max: int,
    ) -> DeliveryPlan:
        """Plan a delivery that begins with `first`, and continues with later available runs and new
        records.

        The response also carries the locked and finished records in between, which the member
        discards. To limit that waste, the plan ends once it would skip more than `records_max` such
        records.
        """
        last, records_left, skipped_records = first, records_max, 0
        for run in following:
            if last.size >= records_left or skipped_records > records_max:
                break
            if _is_available(run):
                last, records_left = run, records_left - last.size
            else:
                skipped_records += run.size
        if last.size < records_left and skipped_records <= records_max:
            return DeliveryPlan(first.first_offset, self.runs.end_offset, records_left - last.size)
        return DeliveryPlan(first.first_offset, last.first_offset, records_left)

    def acquire(
        self,
        owner: Hashable,
        offer: DeliveryPlan,
        batches: Iterable[OffsetSpan],
        rules: ShareGroupRules,
        now_ms: int,
        *,
        is_strict: bool,
    ) -> list[AcquiredRange]:
        """Lock available records, and archive the offsets that have no record for consumers.

        `batches` are consecutive batches of the log, starting with the first one that ends at or
        above `offer.offset`. `is_strict` is the acquire mode record_limit (KIP-1206).
        """
        runs = self.runs
        if offer.is_suspect:
            (run,) = runs.overlapping(offer.offset, offer.offset)
            run.size_when_suspected_poison = run.size_when_suspected_poison or run.size
        acquired: list[AcquiredRange] = []
        for first_offset, last_offset, is_deliverable in choose_spans(
            batches,
            offer.offset,
            records_max=offer.records_max,
            counted_offset=offer.counted_offset,
            new_offset=runs.end_offset,
            new_records_max=self._capacity(rules),
            is_strict=is_strict or offer.is_suspect,
        ):
            for run in filter(_is_available, runs.split_range(first_offset, last_offset)):
                if not is_deliverable:
                    self._change_state(run, _ARCHIVED)
                elif run.first_offset > offer.offset and rules.is_suspect(run.delivery_count):
                    return acquired
                else:
                    acquired.append(self._lock(run, owner, now_ms + rules.lock_duration_ms))
                if offer.is_suspect:
                    return acquired
            if last_offset >= runs.end_offset:
                run = runs.extend_to(last_offset)
                if is_deliverable:
                    self.in_flight += run.size
                    acquired.append(self._lock(run, owner, now_ms + rules.lock_duration_ms))
                else:
                    self._change_state(run, _ARCHIVED)
        return acquired

    def _capacity(self, rules: ShareGroupRules) -> int:
        """Return how many more records may be in flight. The result is not positive if none may."""
        limit = rules.in_flight_records_max
        return limit - self.in_flight if len(self.runs) < limit else 0

    def _lock(self, run: SameStateOffsetRange, owner: Hashable, expires_ms: int) -> AcquiredRange:
        run.state, run.owner, run.expires_ms = _ACQUIRED, owner, expires_ms
        run.delivery_count += 1
        self.counts.acquired += run.size
        return AcquiredRange(run.first_offset, run.last_offset, run.delivery_count)

    # ---- ending locks

    def acknowledge(
        self,
        owner: Hashable,
        ranges: Sequence[Acknowledgement],
        rules: ShareGroupRules,
        now_ms: int,
    ) -> None:
        """Apply all of the ascending `ranges`, or none. Offsets below the start are ignored.

        Raises INVALID_RECORD_STATE if `owner` has no lock on an offset, or if the group forbids
        renewals.
        """
        for acknowledgement in ranges:
            self._check_locked(owner, acknowledgement, rules)
        counts = self.counts
        for first_offset, last_offset, outcome in ranges:
            for run in self.runs.split_range(first_offset, last_offset):
                match outcome:
                    case AcknowledgeType.ACCEPT:
                        counts.accepted += run.size
                        self._change_state(run, DeliveryState.ACKNOWLEDGED)
                    case AcknowledgeType.RELEASE:
                        counts.released += run.size
                        self._release(run, rules)
                    case AcknowledgeType.REJECT:
                        counts.rejected += run.size
                        self._archive(run, DeadLetterCause.REJECTED, rules)
                    case AcknowledgeType.RENEW:
                        counts.renewed += run.size
                        run.expires_ms = now_ms + rules.lock_duration_ms
                    case AcknowledgeType.GAP:
                        if run.state is _ACQUIRED:
                            self._change_state(run, _ARCHIVED)
                    case _:
                        assert_never(outcome)

    def _check_locked(
        self, owner: Hashable, acknowledged: Acknowledgement, rules: ShareGroupRules
    ) -> None:
        first_offset, last_offset, outcome = acknowledged
        if outcome is AcknowledgeType.RENEW and not rules.allows_lock_renewal:
            raise ProtocolError(
                ErrorCode.INVALID_RECORD_STATE,
                "the group forbids renewals: share.renew.acknowledge.enable is false",
            )
        if last_offset >= self.runs.end_offset:
            raise not_locked_error(last_offset)
        for run in self.runs.overlapping(first_offset, last_offset):
            is_known_gap = outcome is AcknowledgeType.GAP and run.state is _ARCHIVED
            if run.owner != owner and not is_known_gap:
                raise not_locked_error(max(first_offset, run.first_offset))

    def release_all(self, owner: Hashable, rules: ShareGroupRules) -> None:
        """Release all records of `owner`, whose share session has ended."""
        for run in self.runs:
            if run.owner == owner:
                self.counts.released += run.size
                self._release(run, rules)

    def expire_locks(self, rules: ShareGroupRules, now_ms: int) -> None:
        for run in self.runs:
            if run.state is _ACQUIRED and run.expires_ms <= now_ms:
                self.counts.lock_timeouts += run.size
                self._release(run, rules)

    def _release(self, run: SameStateOffsetRange, rules: ShareGroupRules) -> None:
        """Make the records available again, or give them up if they have reached the delivery
        limit.
        """
        if run.delivery_count < rules.delivery_count_limit:
            self._change_state(run, _AVAILABLE)
        else:
            self.counts.past_limit += run.size
            self._archive(run, DeadLetterCause.DELIVERY_LIMIT, rules)

    def _archive(
        self, run: SameStateOffsetRange, cause: DeadLetterCause, rules: ShareGroupRules
    ) -> None:
        if rules.has_dead_letters:
            self._change_state(run, _ARCHIVING, cause)
        else:
            self._change_state(run, _ARCHIVED)

    def _change_state(
        self, run: SameStateOffsetRange, state: DeliveryState, cause: DeadLetterCause | None = None
    ) -> None:
        """Change a run's state, end its lock, and include it in the next write."""
        run.state, run.owner, run.expires_ms, run.cause = state, None, 0, cause
        run.awaited_write_number = self._next_write
        self.has_changes = True

    # ---- the log, dead letters and the stored state

    def on_log_start(self, log_start_offset: int) -> None:
        """Forget the records that the log has deleted, whatever their state."""
        if log_start_offset > self.runs.start_offset:
            self.has_changes = True
            self._advance_start(log_start_offset)

    def dead_letters(self) -> list[DeadLetterRange]:
        """Return the dead letters to write. Each is returned until `on_dead_letter_written` reports
        it.
        """
        return [
            DeadLetterRange(run.first_offset, run.last_offset, run.delivery_count, run.cause)
            for run in self.runs
            if run.cause is not None and run.awaited_write_number is None
        ]

    def on_dead_letter_written(self, written: DeadLetterRange) -> None:
        """Archive the offsets whose dead letters have been written."""
        for run in self.runs.split_range(written.first_offset, written.last_offset):
            self.counts.dead_letters += run.size
            self._change_state(run, _ARCHIVED)

    def begin_write(self) -> StateWrite:
        """Return what to store. If the write fails, begin another one."""
        start_offset = self._first_unfinished()
        batches = [
            StateBatch(run.first_offset, run.last_offset, run.state, run.delivery_count)
            for run in self.runs
            if run.awaited_write_number is not None and run.first_offset >= start_offset
        ]
        self.has_changes = False
        self._next_write += 1
        return StateWrite(self._next_write - 1, start_offset, batches)

    def on_written(self, write: StateWrite) -> None:
        """Record that the share coordinator has stored `write`."""
        for run in self.runs:
            if run.awaited_write_number is not None and run.awaited_write_number <= write.number:
                run.awaited_write_number = None
        self._advance_start(write.start_offset)

    def _first_unfinished(self) -> int:
        for run in self.runs:
            if run.state not in FINISHED_STATES:
                return run.first_offset
        return self.runs.end_offset

    def _advance_start(self, start_offset: int) -> None:
        """Drop the runs below `start_offset`, merge equal runs, and count the records in flight
        again.
        """
        self.runs.drop_below(start_offset)
        self.runs.merge_equal_runs()
        self._may_redeliver = True
        self.in_flight = sum(
            run.size
            for run in self.runs
            if run.state not in FINISHED_STATES
            or (run.awaited_write_number is not None and run.delivery_count)
        )

    # ---- views

    def next_lock_expiry_ms(self) -> int | None:
        return min((run.expires_ms for run in self.runs if run.state is _ACQUIRED), default=None)

    def locked_records(self) -> int:
        return sum(run.size for run in self.runs if run.state is _ACQUIRED)

    def unfinished_by_delivery_count(self) -> dict[int, int]:
        """Return the numbers of delivered records that are not finished, by delivery count."""
        record_counts: Counter[int] = Counter()
        for run in self.runs:
            if run.delivery_count and run.state not in FINISHED_STATES:
                record_counts[run.delivery_count] += run.size
        return record_counts


def _is_available(run: SameStateOffsetRange) -> bool:
    """Return whether the run can be delivered: it is available, and that state is stored."""
    return run.state is _AVAILABLE and run.awaited_write_number is None


def not_locked_error(offset: int) -> ProtocolError:
    return ProtocolError(
        ErrorCode.INVALID_RECORD_STATE,
        f"the member has no lock on offset {offset}: the record is already acknowledged, its lock "
        "has expired (share.record.lock.duration.ms), or the partition's leader has changed",
    )
