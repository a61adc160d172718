"""The replication state machine of one partition on one broker. No I/O, no clock.

Invariants, checked by property tests:

- The high watermark never falls within a leader epoch. It does not advance while the ISR is smaller
  than min(min.insync.replicas, replication factor) (tests/SAFETY.md, rule 6).
- It advances only to an offset that the whole maximal ISR has reached (SAFETY rule 5). The *maximal
  ISR* is the committed ISR plus a member that the leader has proposed to add.
- At most one ISR change is pending. It never times out, but stays pending until the controller
  responds or metadata with a higher partition epoch arrives.
- A waiting request succeeds only in the leader epoch in which it began (SAFETY rule 8).
- A leader resigns to a replica outside the ISR only if all records that it has acknowledged are
  committed. While a resignation is pending, it acknowledges only committed records (rule 65).

Only the `on_…`, `wait…` and `forget` methods change the state. The `on_…` methods return *effects*:
actions such as sending an ISR change to the controller, which partition.py performs in order.
README.md lists the states.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import replace
from enum import Enum
from itertools import count

from broker.replication.state.commit_waiters import LowWatermark, OffsetWaiters
from broker.replication.state.disk_delay import (
    LEAVE_ISR_AFTER_MS,
    NO_DELAY,
    SLOW_WRITE_MS,
    DiskWriteLatency,
)
from broker.replication.state.isr import (
    BecameFollower,
    BecameLeader,
    CommittedIsr,
    Effect,
    HighWatermarkMoved,
    IsrChange,
    IsrState,
    PendingExpand,
    PendingShrink,
    ProposeIsr,
    WaitersFailed,
    WaitersReleased,
)
from broker.replication.state.isr_change import (
    IsrDecisionInputs,
    decide_isr_change,
    is_disk_too_slow_for_isr,
    would_resign_to_elr,
)
from broker.replication.state.progress import BrokerView, FollowerProgress, PartitionView
from broker.replication.state.resignation_pause import NO_PAUSE
from ottla.core import checked
from ottla.core.checks import check
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.health.definitions import effective_min_isr

ISR_REFUSAL_BACKOFF_MS = 500
"""After the controller refuses an ISR change, the leader proposes no other for this long, so that
newer broker metadata can arrive."""
_UNKNOWN_PROGRESS = FollowerProgress()
_NO_BROKERS: frozenset[int] = frozenset()


class Role(Enum):
    OFFLINE = "offline"
    """No usable log: nothing is appended or read."""
    FOLLOWER = "follower"
    """Another broker leads, or none does."""
    LEADER = "leader"


class PartitionMachine:
    """Decides a partition's role, ISR and high watermark.

    `log_end_offset` is the end of this broker's written data. `counted_end` is the end of the data
    that counts for the high watermark. It is the end of the synced data. With write caching it
    equals `log_end_offset` (SAFETY rules 9 and 67).

    A follower does not fetch. It *subscribes* to the partition, and the leader then pushes batches.

    A *waiter* is the id of a request that waits for an offset. The *low watermark* is the lowest
    log start offset that the live replicas have saved, for which DeleteRecords waits. A leader
    *resigns* by proposing an ISR without itself. The ELR are the replicas outside the ISR that may
    still be elected (KIP-966). `disk.now_ms` is a disk's current write delay, not a point in time.
    """

    __slots__ = (
        "_awaited_followers",
        "_brokers",
        "_elr",
        "_full_replicas",
        "_no_proposal_until_ms",
        "_own_disk",
        "_resignation_pause",
        "_silent_brokers",
        "_slow_since_ms",
        "_unreachable",
        "_waiters",
        "_write_waiters",
        "acknowledged_end",
        "adding_replicas",
        "counted_end",
        "enough_replicas",
        "epoch_start_offset",
        "followers",
        "high_watermark",
        "is_suspended",
        "isr_state",
        "leader_epoch",
        "leader_id",
        "log_end_offset",
        "low_watermark",
        "maximal_isr",
        "min_insync_replicas",
        "node_id",
        "partition_epoch",
        "replica_lag_ms_max",
        "replicas",
        "resume_offset",
        "role",
    )

    def __init__(
        self,
        node_id: int,
        *,
        high_watermark: int,
        log_end_offset: int,
        min_insync_replicas: int | None,
        replica_lag_ms_max: int,
        brokers: Mapping[int, BrokerView],
    ) -> None:
        self.node_id = node_id
        self.role = Role.FOLLOWER
        self.is_suspended = False
        """True while the replica must first copy missing records from the archive (object storage).
        It stays a follower meanwhile, even if the metadata names it as leader."""
        self.leader_id: int | None = None
        self.leader_epoch = -1
        self.partition_epoch = -1
        self.replicas: tuple[int, ...] = ()
        self.adding_replicas: tuple[int, ...] = ()
        # The replicas whose disk is full.
        self._full_replicas: tuple[int, ...] = ()
        self.isr_state: IsrState = CommittedIsr(())
        self.min_insync_replicas = min_insync_replicas
        self.replica_lag_ms_max = replica_lag_ms_max
        self.high_watermark = high_watermark
        self.log_end_offset = log_end_offset
        self.counted_end = log_end_offset
        self.acknowledged_end = 0
        """The end of the records that this process has acknowledged with acks=1, in any leader
        epoch, and that are still in its log."""
        self.resume_offset = 0
        """After an accepted loss, the lowest offset that a new record may get (SAFETY rule 66)."""
        self.epoch_start_offset = 0
        self.followers: dict[int, FollowerProgress] = {}
        self._brokers = brokers
        self._unreachable: frozenset[int] = _NO_BROKERS
        self._silent_brokers: frozenset[int] = _NO_BROKERS
        self._elr: tuple[int, ...] = ()
        self._resignation_pause = NO_PAUSE
        ids = count(1)
        self._waiters = OffsetWaiters(ids)
        self._write_waiters = OffsetWaiters(ids)
        self.low_watermark = LowWatermark(ids)
        self._no_proposal_until_ms: int | None = None
        self._own_disk = NO_DELAY
        # For each ISR member whose disk is far slower than the others, since when it has been so.
        self._slow_since_ms: dict[int, int] | None = None
        self._refresh_cached_isr_state()

    # ---- values that each append needs, cached when the ISR, the followers or the settings change

    def _refresh_cached_isr_state(self) -> None:
        self.maximal_isr, self.enough_replicas, self._awaited_followers = self._compute_isr_state()

    def _compute_isr_state(self) -> tuple[frozenset[int], bool, tuple[FollowerProgress, ...]]:
        """Return the maximal ISR, whether the committed ISR is large enough, and the followers for
        which the high watermark waits.

        The ISR needs min(min.insync.replicas, replication factor) members. The factor excludes
        replicas that a reassignment is adding. The controller counts the same way (SAFETY rule 6).
        """
        maximal = self.isr_state.maximal
        required = effective_min_isr(self, self.min_insync_replicas)
        awaited_followers = (
            self.followers.get(replica, _UNKNOWN_PROGRESS)
            for replica in sorted(maximal - {self.node_id})
        )
        return maximal, len(self.isr_state.members) >= required, tuple(awaited_followers)

    def compare_cached_isr_state(self) -> None:
        """Verify the cached values against fresh ones. This runs only if self-checks are on."""
        cached_values = self.maximal_isr, self.enough_replicas, self._awaited_followers
        checked.compare("the ISR", cached_values, self._compute_isr_state())

    # ---- state

    @property
    def is_leader(self) -> bool:
        return self.role is Role.LEADER

    @property
    def isr(self) -> tuple[int, ...]:
        """The committed ISR."""
        return self.isr_state.members

    @property
    def is_settled(self) -> bool:
        """Whether the state cannot change with time alone, so that `on_tick` can be skipped.

        A follower has a `mark` while it is behind the leader's log end.
        """
        if self.role is not Role.LEADER:
            return True
        if self.log_end_offset < self.resume_offset:
            return False
        for follower in self.followers.values():
            if (
                follower.mark
                or follower.log_end_offset is None
                or follower.disk.now_ms >= SLOW_WRITE_MS
            ):
                return False
        are_all_in_isr = len(self.followers) < len(self.isr_state.members)
        return are_all_in_isr and self._own_disk.now_ms < SLOW_WRITE_MS and not self._slow_since_ms

    @property
    def low_watermark_offset(self) -> int:
        return self.low_watermark.offset(self.followers, self._brokers)

    @property
    def low_watermark_of_followers(self) -> int:
        return self.low_watermark.min_follower_log_start_offset(self.followers, self._brokers)

    @property
    def pending_isr_change(self) -> IsrChange | None:
        state = self.isr_state
        return None if isinstance(state, CommittedIsr) else state.change

    @property
    def is_resigning(self) -> bool:
        """Whether this leader has proposed an ISR without itself, and the outcome is unknown."""
        return isinstance(self.isr_state, PendingShrink) and self.node_id in self.isr_state.removed

    @property
    def stays_for_acknowledged_records(self) -> bool:
        """Whether this leader would resign, if that did not discard acknowledged records."""
        if not (self._elr and self.is_leader and self.acknowledged_end > self.high_watermark):
            return False
        facts = self._with_elr_successors(self._isr_decision_inputs())
        return not self.is_resigning and would_resign_to_elr(facts, self.followers, self._brokers)

    @property
    def has_slow_disk(self) -> bool:
        """Whether an ISR member has a slow disk. The caller then runs `on_tick` more often, so that
        the member is removed promptly."""
        return self._own_disk.now_ms >= SLOW_WRITE_MS or any(
            follower.disk.now_ms >= SLOW_WRITE_MS and replica in self.maximal_isr
            for replica, follower in self.followers.items()
        )

    def is_excluded_for_full_disk(self, replica: int) -> bool:
        """Whether the replica is outside the ISR, and cannot join because its disk is full."""
        return replica in self._full_replicas and replica not in self.maximal_isr

    # ---- metadata

    def on_metadata(
        self,
        view: PartitionView,
        *,
        log_end_offset: int,
        now_ms: int,
        counted_end: int | None = None,
        queued_end: int | None = None,
    ) -> Sequence[Effect]:
        """Apply committed metadata, unless it is stale (SAFETY rule 13).

        `queued_end` is the log end including batches still queued for writing. If this broker
        becomes leader, its epoch starts there. `counted_end` is the end of the data that counts for
        the high watermark. Both default to `log_end_offset`.
        """
        if view.leader_epoch < self.leader_epoch or view.partition_epoch <= self.partition_epoch:
            return ()
        effects: list[Effect] = []
        new_epoch = view.leader_epoch > self.leader_epoch
        if not view.elr:
            self._resignation_pause = NO_PAUSE
        elif new_epoch and self.is_resigning:
            # This leader has resigned. Wait longer before resigning again.
            self._resignation_pause = self._resignation_pause.doubled(now_ms)
        self._elr = view.elr
        self.leader_id = view.leader_id
        self.leader_epoch = view.leader_epoch
        self.partition_epoch = view.partition_epoch
        self.replicas = view.replicas
        self.adding_replicas = view.adding_replicas
        self._full_replicas = view.full_replicas
        self._set_isr(CommittedIsr(view.isr))
        if self.role is Role.OFFLINE:
            return effects
        if new_epoch:
            self._fail_all(effects, ErrorCode.NOT_LEADER_OR_FOLLOWER)
            self.log_end_offset = log_end_offset
            self.counted_end = log_end_offset if counted_end is None else counted_end
            self._forget_followers()
            self._no_proposal_until_ms = self._slow_since_ms = None
            self._silent_brokers = _NO_BROKERS
            if view.leader_id == self.node_id and not self.is_suspended:
                self.role = Role.LEADER
                self.epoch_start_offset = log_end_offset if queued_end is None else queued_end
                effects.append(BecameLeader(view.leader_epoch, self.epoch_start_offset))
            else:
                self.role = Role.FOLLOWER
                effects.append(BecameFollower(view.leader_epoch, view.leader_id))
        if self.role is Role.LEADER:
            self._sync_followers(now_ms)
            self._after_isr_change(effects, now_ms)
            self._release_delete_records_waiters(effects)
        return effects

    def on_suspended(self) -> Sequence[Effect]:
        """Stop leading until `on_resumed`, even if elected. Meanwhile the replica can restore
        missing records from the archive in object storage, for example after a power loss."""
        self.is_suspended = True
        if self.role is not Role.LEADER:
            return ()
        effects: list[Effect] = []
        self._fail_all(effects, ErrorCode.NOT_LEADER_OR_FOLLOWER)
        self.role = Role.FOLLOWER
        self._forget_followers()
        return [*effects, BecameFollower(self.leader_epoch, None)]

    def on_resumed(
        self, *, log_end_offset: int, counted_end: int, queued_end: int, now_ms: int
    ) -> Sequence[Effect]:
        """Undo `on_suspended`, and lead if elected. The arguments are as in `on_metadata`."""
        self.is_suspended = False
        if self.role is not Role.FOLLOWER or self.leader_id != self.node_id:
            return ()
        self.role, self.epoch_start_offset = Role.LEADER, queued_end
        self.log_end_offset, self.counted_end = log_end_offset, counted_end
        effects: list[Effect] = [BecameLeader(self.leader_epoch, queued_end)]
        self._sync_followers(now_ms)
        self._after_isr_change(effects, now_ms)
        return effects

    def on_brokers(self, brokers: Mapping[int, BrokerView], now_ms: int) -> Sequence[Effect]:
        """Apply new broker registrations and recheck the ISR. Keeps a reference to `brokers`."""
        self._brokers = brokers
        for replica, follower in self.followers.items():
            broker = brokers.get(replica)
            subscribed_broker_epoch = follower.broker_epoch
            if (
                broker is not None
                and subscribed_broker_epoch is not None
                and broker.broker_epoch > subscribed_broker_epoch
            ):
                follower.forget_position()  # the follower restarted and may have lost records
        effects: list[Effect] = []
        if self.role is Role.LEADER:
            self._after_isr_change(effects, now_ms)
            self._release_delete_records_waiters(effects)
        return effects

    def on_min_insync_replicas(self, value: int | None, now_ms: int) -> Sequence[Effect]:
        self.min_insync_replicas = value
        self._refresh_cached_isr_state()
        return self.on_brokers(self._brokers, now_ms)

    def on_resume_offset(self, offset: int) -> None:
        """Record the offset that a follower must reach before it joins this leader's ISR."""
        self.resume_offset = offset

    def on_offline(self, code: ErrorCode = ErrorCode.KAFKA_STORAGE_ERROR) -> Sequence[Effect]:
        """Go offline for good, because the log failed or the replica was removed from this broker.
        All waiting requests fail with `code`."""
        effects: list[Effect] = []
        self._fail_all(effects, code)
        self.role = Role.OFFLINE
        self._forget_followers()
        self._set_isr(CommittedIsr(self.isr_state.members))
        return effects

    # ---- the log

    def on_leader_log_end(
        self, log_end_offset: int, counted_end: int, now_ms: int
    ) -> Sequence[Effect]:
        """Record the leader's own write progress, and recheck the high watermark.

        `log_end_offset` is the end of the written data. `counted_end` caps the high watermark.
        """
        if self.role is not Role.LEADER:
            return ()
        effects: list[Effect] = []
        if log_end_offset != self.log_end_offset:
            self.log_end_offset = log_end_offset
            for follower in self.followers.values():
                follower.on_leader_appended(log_end_offset, now_ms)
            if released := self._write_waiters.release(log_end_offset):
                self._note_acknowledged(self._write_waiters.last_released_offset)
                effects.append(WaitersReleased(released))
        self.counted_end = counted_end
        self._maybe_advance_high_watermark(effects, now_ms)
        return effects

    def on_log_started_at(self, offset: int, now_ms: int) -> Sequence[Effect]:
        """Start the leader's empty log at `offset`, to mirror another cluster's partition.

        The high watermark moves to `offset` at once, since there are no records to replicate. All
        followers must subscribe again.
        """
        self.log_end_offset = self.counted_end = offset
        self.high_watermark = self.epoch_start_offset = offset
        for follower in self.followers.values():
            follower.on_leader_appended(offset, now_ms)
            follower.forget_position()
        return (HighWatermarkMoved(offset),)

    def on_unwritten_batches_dropped(self) -> Sequence[Effect]:
        """Handle a failed write: fail the requests that wait for batches above `log_end_offset`.

        The log has dropped those batches. Some may have been queued while this broker still
        followed the previous leader, so other replicas may have them. All followers must therefore
        subscribe again, to compare their logs with this one.
        """
        end = self.log_end_offset
        self.epoch_start_offset = min(self.epoch_start_offset, end)
        for follower in self.followers.values():
            follower.forget_position()
        waiters = (*self._waiters.pop_above(end), *self._write_waiters.pop_above(end))
        return [WaitersFailed(waiters, ErrorCode.KAFKA_STORAGE_ERROR)] if waiters else ()

    def on_damage_placeholder_sent(self, base_offset: int, end_offset: int) -> Sequence[Effect]:
        """Fail the requests that wait for records in or after a damaged range of the log.

        The leader has sent a follower a placeholder batch, which covers the offsets [base_offset,
        end_offset) but lacks their records. That follower's acknowledgements therefore do not prove
        that the records are replicated. Requests for later offsets fail too: only the end offset of
        a request is known here, so its records might begin inside the range.
        """
        if end_offset <= self.high_watermark:
            return ()
        waiters = self._waiters.pop_above(base_offset)
        return [WaitersFailed(waiters, ErrorCode.KAFKA_STORAGE_ERROR)] if waiters else ()

    def on_leader_high_watermark(
        self, high_watermark: int, log_end_offset: int
    ) -> Sequence[Effect]:
        """Raise a follower's high watermark to the leader's, but not past its own log end."""
        self.log_end_offset = self.counted_end = log_end_offset
        reachable = min(high_watermark, log_end_offset)
        if self.role is not Role.FOLLOWER or reachable <= self.high_watermark:
            return ()
        self.high_watermark = reachable
        return (HighWatermarkMoved(reachable),)

    def on_truncated(self, log_end_offset: int, log_start_offset: int) -> None:
        """Lower a follower's offsets, including its high watermark, to fit its truncated log."""
        check(self.role is not Role.LEADER, "a leader truncates nothing", log_end=log_end_offset)
        self.log_end_offset = self.counted_end = log_end_offset
        self.high_watermark = min(self.high_watermark, log_end_offset)
        self.acknowledged_end = min(self.acknowledged_end, log_end_offset)
        self.low_watermark.saved = min(self.low_watermark.saved, log_start_offset)

    def on_log_start_saved(self, log_start_offset: int) -> Sequence[Effect]:
        """Record the log start offset that this broker has saved to disk. Waiting DeleteRecords
        requests may then complete."""
        self.low_watermark.saved = log_start_offset
        effects: list[Effect] = []
        self._release_delete_records_waiters(effects)
        return effects

    # ---- followers

    def on_subscribe_request(self, replica: int, broker_epoch: int, request: int) -> bool:
        """Record a SUBSCRIBE request. Return False if the follower has already sent a newer one.

        Requests are ordered by (broker epoch, request number). `replica` must be in `followers`.
        """
        follower = self.followers[replica]
        request_order = (broker_epoch, request)
        if request_order <= follower.asked:
            return False
        follower.asked = request_order
        return True

    def on_subscribed(
        self, replica: int, broker_epoch: int, log_end_offset: int | None, now_ms: int
    ) -> Sequence[Effect]:
        """Record a follower's new subscription. `log_end_offset` replaces the follower's previous
        offset, even if the previous one was higher: the follower may have truncated or lost records
        since (SAFETY rule 10).

        If `log_end_offset` is None, the offset stays unknown until `on_progress`.
        """
        follower = self.followers.get(replica)
        if follower is None:
            return ()
        broker = self._brokers.get(replica)
        if broker is not None and broker.broker_epoch > broker_epoch:
            return ()  # a late request from before the follower's restart
        follower.subscribe(broker_epoch, self.log_end_offset, now_ms)
        if log_end_offset is None:
            return ()
        return self.on_progress(replica, log_end_offset, now_ms)

    def on_unsubscribed(self, replica: int) -> None:
        follower = self.followers.get(replica)
        if follower is not None:
            follower.forget_position()

    def on_progress(self, replica: int, log_end_offset: int, now_ms: int) -> Sequence[Effect]:
        """Record a follower's acknowledged offset, then recheck the ISR and the high watermark."""
        follower = self.followers.get(replica)
        if follower is None or follower.broker_epoch is None:
            return ()  # a late acknowledgement: the follower is not subscribed
        follower.advance(log_end_offset, self.log_end_offset, now_ms)
        effects: list[Effect] = []
        if replica not in self.maximal_isr and isinstance(self.isr_state, CommittedIsr):
            self._maybe_change_isr(effects, now_ms)
        self._maybe_advance_high_watermark(effects, now_ms)
        return effects

    def on_follower_log_start(self, replica: int, log_start_offset: int) -> Sequence[Effect]:
        """Record the log start offset that a subscribed follower has saved to disk."""
        follower = self.followers.get(replica)
        effects: list[Effect] = []
        if follower is not None and follower.broker_epoch is not None:
            follower.log_start_offset = log_start_offset
            self._release_delete_records_waiters(effects)
        return effects

    def on_follower_disk_full(self, replica: int, log_start_offset: int) -> Sequence[Effect]:
        """Record the log start offset of a follower whose disk is full. DeleteRecords waits for
        this follower too, although it receives no data."""
        follower = self.followers[replica]
        follower.log_start_offset = log_start_offset
        follower.silent = False
        effects: list[Effect] = []
        self._release_delete_records_waiters(effects)
        return effects

    def on_caught_up(self, replica: int) -> None:
        """Record that a follower has nearly caught up, and is leaving the catch-up stream.

        That stream is a separate connection for lagging followers outside the ISR. A throttled
        follower is normally moved there if it lags by more than 64 KiB. After this call its limit
        is 4 MiB, so that a small burst of writes does not move it straight back.
        """
        follower = self.followers.get(replica)
        if follower is not None:
            follower.arrived = True

    def on_cannot_append(self, replica: int, now_ms: int) -> Sequence[Effect]:
        """Propose at once an ISR without this follower, which cannot append (SAFETY rule 9)."""
        follower = self.followers.get(replica)
        if follower is None:
            return ()
        follower.forget_position()
        follower.cannot_append = True
        effects: list[Effect] = []
        self._maybe_change_isr(effects, now_ms)
        return effects

    def on_longer_log(self, replica: int, broker_epoch: int, now_ms: int) -> Sequence[Effect]:
        """Resign in favour of a follower whose log extends this leader's (probation.py)."""
        effects: list[Effect] = []
        if self.role is Role.LEADER and self._may_propose(now_ms):
            change = IsrChange(self.leader_epoch, self.partition_epoch, ((replica, broker_epoch),))
            self._propose(effects, PendingShrink(self.isr, frozenset(self.isr), change))
        return effects

    def on_disk_delay(self, replica: int, delay: DiskWriteLatency) -> None:
        """Record how long the leader's or a follower's disk writes take, for the next ISR check."""
        if replica == self.node_id:
            self._own_disk = delay
        elif (follower := self.followers.get(replica)) is not None:
            follower.disk = delay

    def on_silent_followers(self, replicas: frozenset[int]) -> None:
        """Mark `replicas` as unresponsive, so that `on_tick` proposes an ISR without them.

        Subscribed followers are skipped. The caller has closed each unresponsive follower's main
        connection, so a subscription is on a new or a catch-up connection, and is a sign of life.
        """
        for replica, follower in self.followers.items():
            if replica in replicas and follower.broker_epoch is None:  # else it is subscribed
                follower.silent = True

    def on_silent_brokers(self, broker_ids: frozenset[int]) -> None:
        """Record which live brokers do not respond as followers at present. If the ISR is too small
        without them, `on_tick` proposes to hand the leadership to one of them that has all
        committed records (an eligible leader replica, KIP-966).
        """
        self._silent_brokers = broker_ids

    def on_unreachable(self, replicas: frozenset[int]) -> None:
        """Record which brokers do not respond when this broker connects to follow their partitions.

        If this partition's preferred leader is among them, it is kept out of the ISR. Otherwise it
        would be elected, and this broker could not follow it. The controller knows these brokers
        and does not elect them, so it may still join if the ISR is below min.insync.replicas.
        """
        self._unreachable = replicas

    def on_tick(self, now_ms: int) -> Sequence[Effect]:
        """Propose an ISR change if one is due, and try to advance the high watermark."""
        effects: list[Effect] = []
        if self.role is Role.LEADER:
            self._maybe_change_isr(effects, now_ms)
            self._maybe_advance_high_watermark(effects, now_ms)
        return effects

    # ---- the controller's responses

    def on_isr_change_accepted(
        self, change: IsrChange, view: PartitionView, now_ms: int
    ) -> Sequence[Effect]:
        """Handle the controller's acceptance of an ISR change.

        The caller must first pass the resulting metadata, `view`, to `on_metadata`, which normally
        clears the pending change. This method clears a change that altered nothing: the partition
        epoch then stays the same, so `on_metadata` ignores `view`.
        """
        effects: list[Effect] = []
        if self.pending_isr_change is change and view.partition_epoch == self.partition_epoch:
            # The change was a no-op, so the partition epoch is the same.
            self._set_isr(CommittedIsr(view.isr))
            self._after_isr_change(effects, now_ms)
        return effects

    def on_refused(self, change: IsrChange, now_ms: int) -> Sequence[Effect]:
        """Drop a change that the controller refused, and pause before the next proposal."""
        if self.pending_isr_change is not change:
            return ()
        self._set_isr(CommittedIsr(self.isr_state.members))
        self._no_proposal_until_ms = now_ms + ISR_REFUSAL_BACKOFF_MS
        effects: list[Effect] = []
        self._maybe_advance_high_watermark(effects, now_ms)
        return effects

    # ---- waiters

    def wait(self, next_offset: int, leader_epoch: int) -> int | None:
        """Register a wait until the high watermark reaches `next_offset`.

        Returns the waiter's id, or None if the offset is already reached.

        Raises NOT_LEADER_OR_FOLLOWER if `leader_epoch` has ended, even if this broker leads in a
        later epoch (SAFETY rule 8). Raises NOT_ENOUGH_REPLICAS_AFTER_APPEND if the ISR is too small
        to commit.
        """
        self._check_epoch(leader_epoch)
        if self.high_watermark >= next_offset:
            return None
        if not self.enough_replicas:
            raise ProtocolError(ErrorCode.NOT_ENOUGH_REPLICAS_AFTER_APPEND)
        return self._waiters.add(next_offset)

    def wait_written(self, next_offset: int, leader_epoch: int) -> int | None:
        """Register a wait for the leader's own write (acks=1), as `wait` does. Ignores the ISR
        size.

        A leader that is resigning waits for the commit instead, because its successor would
        discard any other record.
        """
        if self.is_resigning:
            return self.wait(next_offset, leader_epoch)
        self._check_epoch(leader_epoch)
        if self.log_end_offset < next_offset:
            return self._write_waiters.add(next_offset)
        self._note_acknowledged(next_offset)
        return None

    def wait_deleted(self, before_offset: int, leader_epoch: int) -> int | None:
        """Register a wait for DeleteRecords, as `wait` does, but ignore the ISR size.

        The wait ends when the leader and all live followers have saved a log start offset of at
        least `before_offset`.
        """
        self._check_epoch(leader_epoch)
        if self.low_watermark_offset >= before_offset:
            return None
        return self.low_watermark.add(before_offset)

    def forget(self, waiter: int) -> None:
        self._waiters.forget(waiter)
        self._write_waiters.forget(waiter)
        self.low_watermark.forget(waiter)

    # ---- internals

    def _check_epoch(self, leader_epoch: int) -> None:
        if self.role is not Role.LEADER or leader_epoch != self.leader_epoch:
            raise ProtocolError(ErrorCode.NOT_LEADER_OR_FOLLOWER, "leadership changed meanwhile")

    def _note_acknowledged(self, next_offset: int) -> None:
        self.acknowledged_end = max(self.acknowledged_end, next_offset)

    def _set_isr(self, state: IsrState) -> None:
        self.isr_state = state
        self._refresh_cached_isr_state()

    def _forget_followers(self) -> None:
        self.followers.clear()
        self._refresh_cached_isr_state()

    def _sync_followers(self, now_ms: int) -> None:
        follower_ids = {*self.replicas, *self.isr_state.members} - {self.node_id}
        for replica in [*self.followers]:
            if replica not in follower_ids:
                del self.followers[replica]
        for replica in follower_ids - self.followers.keys():
            # ISR members get `replica_lag_ms_max` to subscribe to a new leader.
            in_sync = replica in self.isr_state.members
            self.followers[replica] = FollowerProgress(
                last_caught_up_ms=now_ms if in_sync else None
            )
        self._refresh_cached_isr_state()

    def _after_isr_change(self, effects: list[Effect], now_ms: int) -> None:
        if not self.enough_replicas:
            self._fail_waiters(effects, ErrorCode.NOT_ENOUGH_REPLICAS_AFTER_APPEND)
        # Advance the high watermark first. Otherwise a follower just removed for lag would still be
        # at the high watermark, and would rejoin at once.
        self._maybe_advance_high_watermark(effects, now_ms)
        self._maybe_change_isr(effects, now_ms)
        self._maybe_advance_high_watermark(effects, now_ms)

    def _fail_waiters(self, effects: list[Effect], code: ErrorCode) -> None:
        if waiters := self._waiters.pop_all():
            effects.append(WaitersFailed(waiters, code))

    def _fail_all(self, effects: list[Effect], code: ErrorCode) -> None:
        self._fail_waiters(effects, code)
        if waiters := (*self._write_waiters.pop_all(), *self.low_watermark.pop_all()):
            effects.append(WaitersFailed(waiters, code))

    def _release_delete_records_waiters(self, effects: list[Effect]) -> None:
        if released := self.low_watermark.release(self.followers, self._brokers):
            effects.append(WaitersReleased(released))

    def _maybe_advance_high_watermark(self, effects: list[Effect], now_ms: int) -> None:
        """Advance the high watermark to the lowest log end offset in the maximal ISR."""
        lowest = self.counted_end
        for follower in self._awaited_followers:
            if follower.log_end_offset is None or follower.log_end_offset <= self.high_watermark:
                return
            lowest = min(lowest, follower.log_end_offset)
        if checked.is_on:
            self.compare_cached_isr_state()
        if len(self.followers) > len(self._awaited_followers):
            lowest = min(lowest, self._lowest_end_of_joining(now_ms))
        if lowest <= self.high_watermark or not (self.role is Role.LEADER and self.enough_replicas):
            return
        self.high_watermark = lowest
        effects.append(HighWatermarkMoved(lowest))
        if released := self._waiters.release(lowest):
            effects.append(WaitersReleased(released))

    def _lowest_end_of_joining(self, now_ms: int) -> int:
        """The lowest log end offset of the leader and the followers about to join the ISR.

        These are the followers outside the ISR that have caught up within replica.lag.time.max.ms,
        unless their broker is ineligible or their disk too slow. The high watermark waits for them
        too, because a follower must reach it to join. Under load, the follower might never do so if
        the high watermark kept moving ahead.
        """
        lowest = self.counted_end
        for replica, follower in self.followers.items():
            if replica in self.maximal_isr or follower.log_end_offset is None:
                continue
            delay_ms = follower.disk.recent_ms
            if delay_ms and is_disk_too_slow_for_isr(
                self._isr_decision_inputs(), self.followers, replica, delay_ms
            ):
                continue
            if follower.is_keeping_up(now_ms, self.replica_lag_ms_max) and follower.eligible(
                self._brokers.get(replica)
            ):
                lowest = min(lowest, follower.log_end_offset)
        return lowest

    def _may_propose(self, now_ms: int) -> bool:
        if self.is_suspended or not isinstance(self.isr_state, CommittedIsr):
            return False
        return self._no_proposal_until_ms is None or now_ms >= self._no_proposal_until_ms

    def _propose(self, effects: list[Effect], pending: PendingExpand | PendingShrink) -> None:
        self._set_isr(pending)
        effects.append(ProposeIsr(pending.change))
        if self.is_resigning and (waiters := self._write_waiters.pop_all()):
            effects.append(WaitersFailed(waiters, ErrorCode.NOT_LEADER_OR_FOLLOWER))

    def _maybe_change_isr(self, effects: list[Effect], now_ms: int) -> None:
        if not self._may_propose(now_ms):
            return
        self._no_proposal_until_ms = None
        is_slow, members = self._slow_since_ms or self.has_slow_disk, self.isr_state.members
        if not is_slow and all(
            replica in members and follower.is_keeping_up(now_ms, self.replica_lag_ms_max)
            for replica, follower in self.followers.items()
        ):
            return  # the usual case: all followers are in sync
        facts = self._isr_decision_inputs()
        if is_slow:
            facts = replace(facts, slow=self._find_member_with_slow_disk(facts, now_ms))
        if self._elr and self._silent_brokers and self._may_resign_to_elr(now_ms):
            facts = self._with_elr_successors(facts)
        pending = decide_isr_change(facts, self.followers, self._brokers, now_ms)
        if pending is not None:
            self._propose(effects, pending)

    def _may_resign_to_elr(self, now_ms: int) -> bool:
        """Whether the pause is over, and the ELR has all records that this leader acknowledged.

        An eligible leader replica is only known to have the records below the high watermark.
        """
        is_committed = self.acknowledged_end <= self.high_watermark
        return is_committed and self._resignation_pause.is_over(now_ms)

    def _with_elr_successors(self, facts: IsrDecisionInputs) -> IsrDecisionInputs:
        electable = tuple(r for r in self._elr if r not in self._full_replicas)
        return replace(facts, silent_brokers=self._silent_brokers, electable=electable)

    def _find_member_with_slow_disk(self, facts: IsrDecisionInputs, now_ms: int) -> int | None:
        """Return an ISR member whose disk has stayed far slower than the others' for 5 s."""
        before, since_ms = self._slow_since_ms or {}, {}
        for member in facts.members:
            disk = self._own_disk if member == self.node_id else self.followers[member].disk
            if is_disk_too_slow_for_isr(facts, self.followers, member, disk.now_ms):
                since_ms[member] = before.get(member, now_ms)
        self._slow_since_ms = since_ms or None
        return next(
            (member for member, ms in since_ms.items() if now_ms - ms >= LEAVE_ISR_AFTER_MS), None
        )

    def _isr_decision_inputs(self) -> IsrDecisionInputs:
        return IsrDecisionInputs(
            self.node_id,
            self.leader_epoch,
            self.partition_epoch,
            self.replicas,
            self.isr_state.members,
            self.high_watermark,
            self.epoch_start_offset,
            self.replica_lag_ms_max,
            effective_min_isr(self, self.min_insync_replicas),
            self._unreachable,
            self._own_disk,
            resume_offset=self.resume_offset,
        )
