"""Replication of one partition to one follower, on the leader.

Followers do not fetch. A follower *subscribes* to a partition, and the leader then pushes batches
over a *stream*, a connection that many partitions share. A follower has two streams to a leader.
The *catch-up stream* carries the partitions that are far behind or throttled, and the *in-sync
stream* carries all others.

The *maximal ISR* is the ISR plus a member that the leader has proposed to add. `partition.run`
carries out the actions that the partition's state machine returns.
"""

from __future__ import annotations

from collections import OrderedDict, deque
from dataclasses import dataclass
from typing import NoReturn

from broker.replication.compaction import CompactionProgressReport, is_outdated
from broker.replication.feed import Batches, LeaderSessionLike
from broker.replication.leader.cold_reads import CheckedBatches
from broker.replication.leader.disputes import check_leader_batch_is_trusted
from broker.replication.partition import Partition
from broker.replication.state.disk_delay import SLOW_WRITE_MS, DiskWriteLatency
from broker.replication.state.probation import LeaderProbation, LongerLog
from broker.replication.stream.frames import Subscribe
from broker.replication.stream.truncation import (
    SET_ASIDE_LOG_EPOCH,
    Diverging,
    FollowerLogMatches,
    LogComparison,
    ResetTo,
    compare_logs,
    extends_log,
    leader_may_have_lost_records,
)
from broker.replication.throttle import NOT_THROTTLED
from ottla.core.errors import ErrorCode, ProtocolError
from storage.damage.log_damage import NotRepaired
from storage.manifest.deletions import RemovedTombstones, TombstoneRemovalLimits
lazy from storage.log.log import LogSlice

FAR_BEHIND_BYTES = 16 * 1024 * 1024
"""A follower outside the ISR moves to the catch-up stream if it lags by more than this. Such a
backlog is more than a stream may have in flight, and more than the leader keeps in memory."""
BACKLOG_BYTES = 256 * 1024
"""A follower that has not caught up yet moves to the catch-up stream if it lags by more than this.

The small backlogs of many partitions would otherwise delay the in-sync stream as much as a large
one.
"""
CAUGHT_UP_BYTES = 4 * 1024 * 1024
"""An unthrottled follower returns to the in-sync stream once it has copied its initial backlog and
lags by at most this many bytes."""
THROTTLED_CAUGHT_UP_BYTES = 64 * 1024
"""A throttled follower that lags by more than this moves to the catch-up stream, where throttling
delays no commits. After it has caught up and returned to the in-sync stream, it moves again only if
it lags by more than CAUGHT_UP_BYTES."""


@dataclass(slots=True)
class UnacknowledgedBytes:
    """Sent and unacknowledged bytes that share one limit."""

    bytes: int = 0


class SendGroup(OrderedDict["Subscription", None]):
    """The subscriptions of one priority that wait to send, in order (send_queue.py)."""

    def __init__(self, in_flight: UnacknowledgedBytes) -> None:
        super().__init__()
        self.in_flight = in_flight


_NO_GROUP = SendGroup(UnacknowledgedBytes())


class Subscription:
    """The leader's state for sending one partition to one follower.

    Nothing is sent until `admit` has verified that the follower's log is a prefix of the leader's.
    The subscription then reads the batches to send, and chooses the stream for them
    (tests/SAFETY.md, rule 11). LeaderSession decides when they are sent.

    `position` is the next offset to send. Methods that use the log can raise KAFKA_STORAGE_ERROR.
    """

    __slots__ = (
        "active",
        "backlog_end_offset",
        "catch_up",
        "follower_id",
        "gathered_bytes",
        "group",
        "has_readers",
        "in_flight",
        "in_flight_bytes",
        "large",
        "limits",
        "linger_until_ms",
        "loads",
        "number",
        "partition",
        "position",
        "read",
        "reading",
        "removed",
        "session",
        "slow",
        "throttled",
    )

    def __init__(
        self,
        session: LeaderSessionLike,
        number: int,
        partition: Partition,
        follower_id: int,
        position: int,
    ) -> None:
        self.session = session
        self.catch_up = session.catch_up
        self.number = number
        self.partition = partition
        self.follower_id = follower_id
        self.position = position
        # The leader's log end offset when the subscription began.
        self.backlog_end_offset = partition.machine.log_end_offset
        self.in_flight: deque[tuple[int, int, int]] = deque()
        """Unacknowledged *frames* (sent batches), oldest first: (end offset, bytes, time sent)."""
        self.in_flight_bytes = 0
        self.gathered_bytes = 0
        """Bytes appended to the leader's log since the last frame was sent."""
        self.linger_until_ms = 0
        """Data may be held back for batching until this time, unless an acks=all producer waits."""
        self.group = _NO_GROUP
        self.has_readers = False
        """Whether consumers read from the follower, and so wait for each new high watermark."""
        self.large = False
        """Whether the last frame, or an append since then, had at least 128 KiB (LARGE_FRAME_BYTES
        in send_queue.py). If so, other partitions send first."""
        self.slow = False
        """Whether the follower's disk is slow."""
        self.throttled = False
        """The cached result of `is_throttled`. Always False on the in-sync stream."""
        self.loads = 0  # page cache misses of the current search for the next batches
        self.reading = False
        """True while a thread reads this subscription's data from disk."""
        self.read: CheckedBatches | None = None
        """Unsent batches that a thread has read, starting at `position`."""
        self.limits: TombstoneRemovalLimits | None = None
        """Which tombstones and transaction markers the follower's compaction may remove, as last
        sent to the follower."""
        self.removed = RemovedTombstones()
        """How far the leader's compaction had removed tombstones and transaction markers when the
        subscription began. Used to detect later removals that the follower would miss."""
        self.active = True

    # ---- life cycle

    def admit(
        self, subscribe: Subscribe, request: int, *, has_other_batch: bool = False
    ) -> LogComparison:
        """Compare the follower's log with the leader's, to respond to a SUBSCRIBE request.
        `request` is the sequence number of `subscribe`.

        Return Matched if the follower's log is a prefix of the leader's, Diverging if the follower
        must truncate its log, or ResetTo if it must start again with an empty log. In two cases the
        result is Diverging with SET_ASIDE_LOG_EPOCH, which makes the follower keep its log in a
        renamed folder and copy the leader's. Either a reset would discard records that the leader
        has lost rather than deleted. Or the epochs match, but the follower's last batch differs
        from the leader's batch at that offset (`has_other_batch`).

        Raises:
        - INVALID_UPDATE_VERSION if a newer request from the follower has already arrived.
        - NOT_LEADER_OR_FOLLOWER if the leader does not yet know the follower as a replica, or is
          still verifying its own log after a crash (probation.py, last_batch.py). The follower
          retries.
        - FENCED_LEADER_EPOCH or UNKNOWN_LEADER_EPOCH if the leader epochs differ.
        """
        partition = self.partition
        machine = partition.machine
        if self.follower_id not in machine.followers:
            partition.serving.check_leader(subscribe.leader_epoch)
            raise ProtocolError(
                ErrorCode.NOT_LEADER_OR_FOLLOWER, f"broker {self.follower_id} is no replica yet"
            )
        if not machine.on_subscribe_request(self.follower_id, subscribe.broker_epoch, request):
            raise ProtocolError(ErrorCode.INVALID_UPDATE_VERSION, "it has asked anew since")
        self.on_disk_delay_report(subscribe.disk)
        probation = partition.serving.probation
        if probation and probation.leader_epoch == subscribe.leader_epoch == machine.leader_epoch:
            self._inform_probation(probation, subscribe, has_other_batch=has_other_batch)
        partition.serving.check_leader(subscribe.leader_epoch)
        log, comparison = partition.usable_log, self._compare_follower_log(subscribe)
        if isinstance(comparison, ResetTo) and self.leader_may_have_lost_records(subscribe):
            return Diverging(SET_ASIDE_LOG_EPOCH, log.deleted_below)
        if isinstance(comparison, FollowerLogMatches) and has_other_batch:
            check_leader_batch_is_trusted(partition, self.follower_id, subscribe.log_end_offset - 1)
            return Diverging(SET_ASIDE_LOG_EPOCH, subscribe.log_end_offset - 1)
        return comparison

    def _inform_probation(
        self, probation: LeaderProbation, subscribe: Subscribe, *, has_other_batch: bool
    ) -> None:
        """Compare the follower's log with that of a leader that was elected after a crash."""
        partition, follower_id = self.partition, self.follower_id
        now_ms, end_offset = partition.host.clock.now_ms(), partition.epoch_start_offset
        longer = None
        if subscribe.log_end_offset > end_offset:
            last_epoch = partition.usable_log.epochs.epoch_at(end_offset - 1)
            longer = LongerLog(
                -1 if subscribe.last_epoch is None else subscribe.last_epoch,
                subscribe.log_end_offset,
                extends_log(subscribe, last_epoch, end_offset),
            )
        # A follower dissents if its leader epochs match, but its last batch does not.
        dissents = has_other_batch and self._compare_follower_log(subscribe) == FollowerLogMatches()
        probation.on_follower(follower_id, now_ms, longer=longer, dissents=dissents)
        if probation.should_hand_over_to(follower_id, now_ms):
            partition.run(
                partition.machine.on_longer_log(follower_id, subscribe.broker_epoch, now_ms)
            )

    def _compare_follower_log(self, subscribe: Subscribe) -> LogComparison:
        log = self.partition.usable_log
        return compare_logs(subscribe, log.epochs.entries, log.log_start_offset, log.log_end_offset)

    def leader_may_have_lost_records(self, subscribe: Subscribe) -> bool:
        """Whether the follower may have records that this leader has lost (SAFETY rule 48)."""
        log = self.partition.usable_log
        return leader_may_have_lost_records(subscribe, log.deleted_below, log.log_start_offset)

    def begin(self, broker_epoch: int) -> None:
        """Start sending from offset `position`, after `admit` has accepted the follower's log."""
        partition = self.partition
        partition.feed.add(self)
        self.removed = partition.usable_log.deletions.removed
        partition.compaction.on_report(
            self.follower_id, CompactionProgressReport()
        )  # forget its earlier progress
        # A follower with write caching or with a slow disk may not have synced or written up to
        # `position`, so only its acknowledgements count for the high watermark. On the catch-up
        # stream no offset counts, or acks=all could wait for a follower that is still far behind.
        position_counts = not (partition.durable or self.catch_up or self.slow)
        position = self.position if position_counts else None
        partition.run(
            partition.machine.on_subscribed(
                self.follower_id, broker_epoch, position, partition.host.clock.now_ms()
            )
        )
        self.note_uncounted_end(self.position)

    def note_uncounted_end(self, end_offset: int) -> None:
        """Record the follower's log end for the metrics of its lag."""
        if (follower := self.partition.machine.followers.get(self.follower_id)) is not None:
            follower.note_uncounted_end(end_offset)

    def on_follower_disk_full(self, log_start_offset: int) -> None:
        """Record the log start offset of a follower whose disk is too full to receive data. A
        DeleteRecords request may be waiting for that offset."""
        partition = self.partition
        partition.run(partition.machine.on_follower_disk_full(self.follower_id, log_start_offset))

    def end(self) -> None:
        """Forget the follower's offsets, unless a newer subscription has replaced this one."""
        partition = self.partition
        if partition.feed.remove(self):
            partition.machine.on_unsubscribed(self.follower_id)
            partition.schedule_periodic_check()

    # ---- from the follower

    def on_disk_delay_report(self, delay: DiskWriteLatency) -> None:
        self.slow = delay.now_ms >= SLOW_WRITE_MS
        self.partition.machine.on_disk_delay(self.follower_id, delay)
        if self.slow:
            self.partition.schedule_periodic_check()
            self.partition.host.watch_disks(self.partition)

    def log_start_saved(self, log_start_offset: int) -> None:
        partition = self.partition
        partition.run(partition.machine.on_follower_log_start(self.follower_id, log_start_offset))

    def cannot_append(self) -> None:
        """Unsubscribe a follower that cannot append, and shrink the ISR (SAFETY rule 9)."""
        partition = self.partition
        if partition.feed.remove(self):
            partition.run(
                partition.machine.on_cannot_append(self.follower_id, partition.host.clock.now_ms())
            )

    # ---- reading

    @property
    def is_behind(self) -> bool:
        """Whether the leader has records that it has not sent to the follower."""
        return self.position < self.partition.machine.log_end_offset

    def find(self, bytes_max: int) -> Batches | LogSlice | None:
        """Return (batches, their end offset), starting at `position`, or None at the log end.

        Batches on disk are returned as a LogSlice, which checks them for damage when it is read.

        Raises OFFSET_OUT_OF_RANGE if retention has deleted the records at `position`. The same
        applies if compaction may have removed a tombstone or transaction marker that the follower
        still needs. Raises NotRepaired if the log is damaged at `position`.
        """
        partition = self.partition
        try:
            log = partition.usable_log
            if is_outdated(self.position, self.removed, log.deletions.removed):
                raise ProtocolError(ErrorCode.OFFSET_OUT_OF_RANGE, "compaction has overtaken it")
            return partition.feed.find(log, self.position, bytes_max)
        except ProtocolError as error:
            partition.note_failure(error)
            raise

    def skip_damage(self, error: NotRepaired) -> tuple[int, int] | None:
        """Skip a damaged range of the leader's log if its repair takes too long.

        The follower appends a placeholder batch that marks the range as damaged. Return the
        placeholder's (end offset, leader epoch), or None if the follower must keep waiting for the
        repair.
        """
        partition, position = self.partition, self.position
        log = partition.usable_log
        damage = log.damage.at(position)
        if damage is None or error.wait_ms:
            return None
        if not partition.host.on_follower_at_damage(partition, damage):
            return None
        later_epochs = (start for _, start in log.epochs.entries if start > position)
        self.position = min([damage.end_offset, *later_epochs])
        partition.run(partition.machine.on_damage_placeholder_sent(position, self.position))
        leader_epoch = log.epochs.epoch_at(position)
        return self.position, -1 if leader_epoch is None else leader_epoch

    def fail_reading(self, error: OSError) -> NoReturn:
        """Handle a failed log read: raise NotRepaired for a damaged batch, or KAFKA_STORAGE_ERROR
        for a disk failure."""
        partition = self.partition
        try:
            partition.usable_log.reader.fail_reading(error)
        except ProtocolError as failure:
            partition.note_failure(failure)
            raise

    # ---- throttling and the choice of the stream

    def is_throttled(self) -> bool:
        """Whether replication to this follower is throttled. An ISR member is never throttled.

        Any other follower is throttled if `follower.replication.throttled.replicas` lists it, or if
        `leader.replication.throttled.replicas` lists the leader.
        """
        partition = self.partition
        throttled = partition.throttled
        if throttled is NOT_THROTTLED or self._is_in_sync():
            return False
        return throttled.throttles_leader(
            partition.machine.node_id
        ) or throttled.throttles_follower(self.follower_id)

    def is_leader_throttled(self) -> bool:
        """Whether the data sent counts against `leader.replication.throttled.rate`. It does if the
        follower is outside the ISR and `leader.replication.throttled.replicas` lists the leader."""
        partition = self.partition
        throttled = partition.throttled
        if throttled is NOT_THROTTLED or self._is_in_sync():
            return False
        return throttled.throttles_leader(partition.machine.node_id)

    def should_switch_stream(self, found: Batches | LogSlice | None) -> bool:
        """Whether the follower should switch streams, given the result of `find` (SAFETY rule 11).

        An ISR member stays on the in-sync stream, because acks=all waits for it. For any other
        follower, the lag in bytes decides:

        - An unthrottled follower moves to the catch-up stream above BACKLOG_BYTES. It returns once
          it has been sent everything that the log had at that time, and lags by CAUGHT_UP_BYTES or
          less. Once it has returned, it moves again only above FAR_BEHIND_BYTES.
        - A throttled follower moves there above THROTTLED_CAUGHT_UP_BYTES, and returns at that lag
          or less. Once it has returned, it moves again only above the larger CAUGHT_UP_BYTES, so
          that it has time to join the ISR.

        `found` is a tuple if the batches are in memory, and a LogSlice if they are on disk.
        """
        if found is None:
            return self.catch_up
        partition = self.partition
        if self.catch_up:
            if self.is_throttled():
                return not self._has_more_unsent_bytes_than(THROTTLED_CAUGHT_UP_BYTES, found)
            if isinstance(found, tuple):
                return True
            if self.position < self.backlog_end_offset:
                return False
            return not partition.usable_log.reader.bytes_to_log_end_exceed(found, CAUGHT_UP_BYTES)
        if self.follower_id in partition.machine.maximal_isr:
            return False
        follower = partition.machine.followers.get(self.follower_id)
        has_caught_up_before = follower is not None and follower.arrived
        if self.is_throttled():
            return self._has_more_unsent_bytes_than(
                CAUGHT_UP_BYTES if has_caught_up_before else THROTTLED_CAUGHT_UP_BYTES, found
            )
        if isinstance(found, tuple):
            return False
        return partition.usable_log.reader.bytes_to_log_end_exceed(
            found,
            FAR_BEHIND_BYTES if has_caught_up_before else min(FAR_BEHIND_BYTES, BACKLOG_BYTES),
        )

    def has_caught_up(self) -> bool:
        """Whether a throttled follower has nearly caught up. It must then move to the in-sync
        stream, because it cannot join the ISR while on the catch-up stream."""
        return not self._has_more_unsent_bytes_than(THROTTLED_CAUGHT_UP_BYTES)

    def note_caught_up(self) -> None:
        self.partition.machine.on_caught_up(self.follower_id)

    def _is_in_sync(self) -> bool:
        return self.follower_id in self.partition.machine.maximal_isr

    def _has_more_unsent_bytes_than(
        self, bytes_max: int, found: Batches | LogSlice | None = None
    ) -> bool:
        """Whether more than `bytes_max` remain to be sent. Can raise OFFSET_OUT_OF_RANGE.

        `found` is the result of `find`, if the caller has one. Only a LogSlice locates the batches
        on disk, so the log is read in the other cases.
        """
        log = self.partition.usable_log
        if found is None or isinstance(found, tuple):
            try:
                found = log.read(self.position, 1, end_offset=log.log_end_offset)
            except NotRepaired:
                return self.catch_up  # the follower stays on its stream
        return found is not None and log.reader.bytes_to_log_end_exceed(found, bytes_max)
