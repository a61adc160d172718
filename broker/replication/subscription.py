"""Replication of one partition to one follower, on the leader."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from typing import TYPE_CHECKING, NoReturn, Protocol

from broker.replication.compaction import Report, is_outdated
from broker.replication.disk_delay import SLOW_MS, DiskDelay
from broker.replication.frames import Buffer, Subscribe
from broker.replication.replica import Replica
from broker.replication.throttle import NOT_THROTTLED
from broker.replication.truncation import Verdict, decide_verdict
from ottla.core.errors import ErrorCode, ProtocolError
from storage.compaction.deletions import Limits, Removed
from storage.damage import NotRepaired

if TYPE_CHECKING:
    from storage.log import LogSlice

FAR_BYTES = 16 * 1024 * 1024
"""A follower outside the ISR that lags by more moves to the catch-up stream. This is more than the
tail of a partition keeps, and as much as a stream's credit."""
NEAR_BYTES = 4 * 1024 * 1024
"""A follower that lags by no more moves back: the high watermark may wait for this much."""
THROTTLED_NEAR_BYTES = 64 * 1024
"""The same two bounds for a throttled follower. Only the catch-up stream can hold it back while
nobody waits for it. The last bytes, and what is appended meanwhile, are counted but not held back,
up to NEAR_BYTES."""


class SubscriptionStream(Protocol):
    """What a subscription needs of the stream that it came by; implemented by LeaderSession."""

    @property
    def catch_up(self) -> bool: ...
    @property
    def flush(self) -> Callable[[], None]: ...
    def appended(self, subscription: Subscription, size: int) -> None: ...
    def mark_state(self, subscription: Subscription) -> None: ...
    def send_limits(self, subscription: Subscription, limits: Limits) -> None: ...
    def cancel(self, subscription: Subscription, code: ErrorCode) -> None: ...
    def drop(self, subscription: Subscription) -> None: ...


class Subscription:
    """One follower's subscription to a partition: a Subscriber of its feed.

    It proves that the follower's log is a prefix of the leader's, reads for the follower, reports
    its position to the partition machine, and knows on which of the follower's two streams it
    belongs (rule 11). A LeaderSession decides when the subscription may send. Errors of the log are
    ProtocolErrors; the codes named are raised beside KAFKA_STORAGE_ERROR.

    `position` is where the next data frame starts. The bytes in flight are those that were sent and
    are not yet acknowledged.
    """

    __slots__ = (
        "active",
        "catch_up",
        "follower_id",
        "gather_until_ms",
        "gathered_bytes",
        "in_flight",
        "in_flight_bytes",
        "large",
        "limits",
        "loads",
        "number",
        "partition",
        "position",
        "queued",
        "read",
        "reading",
        "removed",
        "session",
        "slow",
        "throttled",
    )

    def __init__(
        self,
        session: SubscriptionStream,
        number: int,
        partition: Replica,
        follower_id: int,
        position: int,
    ) -> None:
        self.session = session
        self.catch_up = session.catch_up
        self.number = number
        self.partition = partition
        self.follower_id = follower_id
        self.position = position
        self.in_flight: deque[tuple[int, int, int]] = deque()
        """(offset after the frame, bytes, `now_ms` of sending), in the order sent."""
        self.in_flight_bytes = 0
        self.gathered_bytes = 0
        """Written since the last frame."""
        self.gather_until_ms = 0
        """Until then, data for which no producer waits need not be sent."""
        self.queued = False
        self.large = False
        """Whether its last frame was large, or its next one will be."""
        self.slow = False
        """Whether the follower's disk is slow."""
        self.throttled = False
        """What `is_throttled` returned last; only set on the catch-up stream."""
        self.loads = 0  # how often the current look-up has waited for the disk
        self.reading = False
        """A thread reads for it."""
        self.read: bytes | None = None
        """What a thread has read, from `position` on."""
        self.limits: Limits | None = None
        """The limits of compaction that the follower was sent last."""
        self.removed = Removed()
        """The deletions that the leader lacked when the subscription began."""
        self.active = True

    # ---- from its request to its end

    def admit(self, ask: Subscribe, request: int) -> Verdict:
        """Whether the follower's log is a prefix of the leader's.

        INVALID_UPDATE_VERSION if the follower has sent a newer request: its two streams can deliver
        requests out of order, and the older one has a position that the log may have lost.
        NOT_LEADER_OR_FOLLOWER if the follower is no replica: a broker can learn that it was added
        before its leader does, and an acknowledgement would not count yet. It asks again.
        The same code while the leader is on probation (probation.py).
        FENCED_LEADER_EPOCH, UNKNOWN_LEADER_EPOCH.
        """
        partition = self.partition
        machine = partition.machine
        if self.follower_id not in machine.followers:
            partition.check_leader(ask.leader_epoch)
            raise ProtocolError(
                ErrorCode.NOT_LEADER_OR_FOLLOWER, f"broker {self.follower_id} is no replica yet"
            )
        if not machine.on_subscribe_request(self.follower_id, ask.broker_epoch, request):
            raise ProtocolError(ErrorCode.INVALID_UPDATE_VERSION, "it has asked anew since")
        self.disk_reported(ask.disk)
        probation = partition.probation
        if probation and probation.leader_epoch == ask.leader_epoch == machine.leader_epoch:
            probation.on_follower(
                self.follower_id,
                partition.host.clock.now_ms(),
                is_longer=ask.log_end_offset > machine.epoch_start_offset,
            )
        partition.check_leader(ask.leader_epoch)
        log = partition.usable_log
        return decide_verdict(ask, log.epochs.entries, log.log_start_offset, log.log_end_offset)

    def begin(self, broker_epoch: int) -> None:
        """Serve the follower from `position` on; the prefix is proven."""
        partition = self.partition
        partition.feed.add(self)
        self.removed = partition.usable_log.deletions.removed
        partition.compaction.on_report(self.follower_id, Report())  # it may have another log now
        # In durable mode only the first acknowledgement proves what is synced. A position on the
        # catch-up stream never counts: acks=all would wait for the follower as soon as it reached
        # the log end that it saw when it asked. A follower with a slow disk asks before it has
        # written its log.
        counts = not (partition.durable or self.catch_up or self.slow)
        position = self.position if counts else None
        partition.run(
            partition.machine.on_subscribed(
                self.follower_id, broker_epoch, position, partition.host.clock.now_ms()
            )
        )

    def reported_full(self, log_start_offset: int) -> None:
        """Instead of `begin`: the follower's disk is full, so it receives no data."""
        partition = self.partition
        partition.run(partition.machine.on_full_follower(self.follower_id, log_start_offset))

    def end(self) -> None:
        """Forget the follower's position, unless a newer subscription has replaced this one."""
        partition = self.partition
        if partition.feed.remove(self):
            partition.machine.on_unsubscribed(self.follower_id)

    # ---- from the follower

    def progressed(self, log_end_offset: int) -> None:
        """The follower's log holds everything below `log_end_offset`."""
        if self.catch_up:
            return
        partition = self.partition
        partition.run(
            partition.machine.on_progress(
                self.follower_id, log_end_offset, partition.host.clock.now_ms()
            )
        )

    def disk_reported(self, delay: DiskDelay) -> None:
        """The follower has reported the delay of its disk."""
        self.slow = delay.now_ms >= SLOW_MS
        self.partition.machine.on_disk_delay(self.follower_id, delay)
        if self.slow:
            self.partition.host.watch_disks(self.partition)

    def log_start_saved(self, log_start_offset: int) -> None:
        """The follower has saved its log start offset (record_deletion.py)."""
        partition = self.partition
        partition.run(partition.machine.on_follower_log_start(self.follower_id, log_start_offset))

    def cannot_append(self) -> None:
        """The follower's disk accepts nothing: the follower leaves the ISR at once (rule 9)."""
        partition = self.partition
        if partition.feed.remove(self):
            partition.run(
                partition.machine.on_cannot_append(self.follower_id, partition.host.clock.now_ms())
            )

    # ---- from the feed (Subscriber)

    def appended(self, size: int) -> None:
        self.session.appended(self, size)

    def flush(self) -> None:
        self.session.flush()

    def state_changed(self) -> None:
        self.session.mark_state(self)

    def send_limits(self, limits: Limits) -> None:
        if limits != self.limits:
            self.limits = limits
            self.session.send_limits(self, limits)

    def cancel(self, code: ErrorCode) -> None:
        self.session.cancel(self, code)

    def drop(self) -> None:
        self.session.drop(self)

    # ---- reading

    def find_kept(self, bytes_max: int) -> tuple[list[Buffer], int] | None:
        """Like `find`, for the usual case: the follower is in sync, and the batches in memory."""
        partition = self.partition
        if self.catch_up or self.follower_id not in partition.machine.maximal_isr:
            return None
        return partition.feed.tail.read(self.position, bytes_max)

    def find(self, bytes_max: int) -> tuple[list[Buffer], int] | LogSlice | None:
        """The next whole batches from `position` on, and the offset after them. None at the end.

        Batches that are no longer in memory are returned as their place in the files of the log.
        Reading them verifies them, so that damage on this disk never reaches a follower.

        OFFSET_OUT_OF_RANGE if retention has deleted `position`. NotRepaired.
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
        """Move past damage that takes long to repair. Return the end offset and the leader epoch
        of the follower's placeholder, or None if the follower has to wait."""
        partition, position = self.partition, self.position
        log = partition.usable_log
        damage = log.damage.at(position)
        if damage is None or error.wait_ms or not partition.host.sends_placeholders:
            return None
        later_epochs = (start for _, start in log.epochs.entries if start > position)
        self.position = min([damage.end_offset, *later_epochs])
        partition.run(partition.machine.on_placeholder_sent(position, self.position))
        leader_epoch = log.epochs.epoch_at(position)
        return self.position, -1 if leader_epoch is None else leader_epoch

    def fail_reading(self, error: OSError) -> NoReturn:
        """A slice that `find` returned cannot be read."""
        partition = self.partition
        try:
            partition.usable_log.fail_reading(error)
        except ProtocolError as failure:
            partition.note_failure(failure)
            raise

    # ---- throttling and the choice of the stream

    def is_throttled(self) -> bool:
        """Whether a list of the topic, the leader's or the follower's, names this replica while it
        is not in sync."""
        partition = self.partition
        throttled = partition.throttled
        if throttled is NOT_THROTTLED or self._is_in_sync():
            return False
        return throttled.sends(partition.machine.node_id) or throttled.takes(self.follower_id)

    def is_throttled_here(self) -> bool:
        """Whether the data sent counts for this broker's own rate."""
        partition = self.partition
        throttled = partition.throttled
        if throttled is NOT_THROTTLED or self._is_in_sync():
            return False
        return throttled.sends(partition.machine.node_id)

    def belongs_elsewhere(self, found: tuple[list[Buffer], int] | LogSlice | None) -> bool:
        """Whether the follower's other stream is the right one (rule 11); `find` returned `found`.

        A follower that lags far behind moves to the catch-up stream, and back when it is near. For
        a throttled follower any lag is far. A member of the ISR always stays on the in-sync stream,
        because acks=all waits for it.
        """
        if found is None:
            return self.catch_up
        partition = self.partition
        if self.catch_up:
            if self.is_throttled():
                return not self._lags_by_more(THROTTLED_NEAR_BYTES, found)
            if isinstance(found, tuple):
                return True
            return not partition.usable_log.holds_more_than(found, NEAR_BYTES)
        if self.follower_id in partition.machine.maximal_isr:
            return False
        if self.is_throttled():
            follower = partition.machine.followers.get(self.follower_id)
            arrived = follower is not None and follower.arrived
            return self._lags_by_more(NEAR_BYTES if arrived else THROTTLED_NEAR_BYTES, found)
        if isinstance(found, tuple):
            return False
        return partition.usable_log.holds_more_than(found, FAR_BYTES)

    def has_arrived(self) -> bool:
        """Whether a throttled follower on the catch-up stream was just sent (nearly) everything."""
        return not self._lags_by_more(THROTTLED_NEAR_BYTES)

    def note_arrived(self) -> None:
        """The follower moves to the in-sync stream."""
        self.partition.machine.on_arrived(self.follower_id)

    def _is_in_sync(self) -> bool:
        return self.follower_id in self.partition.machine.maximal_isr

    def _lags_by_more(
        self, bytes_max: int, found: tuple[list[Buffer], int] | LogSlice | None = None
    ) -> bool:
        """OFFSET_OUT_OF_RANGE."""
        log = self.partition.usable_log
        if found is None or isinstance(found, tuple):
            try:
                found = log.read(self.position, 1, end_offset=log.log_end_offset)
            except NotRepaired:
                return self.catch_up  # the follower stays on its stream
        return found is not None and log.holds_more_than(found, bytes_max)
