"""The inputs of the partition state machine: metadata, broker registrations and followers'
progress.

A follower does not fetch. It *subscribes* to a partition, and then acknowledges the batches that
the leader pushes.
"""

from __future__ import annotations

from dataclasses import dataclass

from broker.replication.state.disk_delay import NO_DELAY, DiskWriteLatency


@dataclass(frozen=True, slots=True)
class PartitionView:
    """The committed metadata of a partition."""

    leader_id: int | None
    leader_epoch: int
    partition_epoch: int
    replicas: tuple[int, ...]
    isr: tuple[int, ...]
    adding_replicas: tuple[int, ...] = ()
    full_replicas: tuple[int, ...] = ()
    """The replicas whose disk is full."""
    elr: tuple[int, ...] = ()
    """The eligible leader replicas (KIP-966): outside the ISR, but with all committed records."""


@dataclass(frozen=True, slots=True)
class BrokerView:
    """A broker's registration. `eligible` means neither fenced nor shutting down."""

    broker_epoch: int
    eligible: bool


@dataclass(slots=True)
class FollowerProgress:
    """The leader's record of one follower, valid for one leader epoch."""

    log_end_offset: int | None = None
    """The follower's log matches the leader's below this offset. None while unknown."""
    broker_epoch: int | None = None
    """The broker epoch in the follower's SUBSCRIBE request, which starts replication of the
    partition. None while the follower is not subscribed."""
    last_caught_up_ms: int | None = None
    mark: tuple[int, int] | None = None
    """(the leader's log end offset, the time when it was noted). Once the follower reaches the
    offset, it counts as caught up as of that time. This is needed because under load a follower
    never reaches the current log end. None while the follower is fully caught up or
    unsubscribed."""
    cannot_append: bool = False
    """True from when the follower reports a full or failed disk until it subscribes again."""
    silent: bool = False
    """True from when the follower stops responding until it subscribes again."""
    log_start_offset: int | None = None
    """The log start offset that the follower has saved to disk. None until reported."""
    arrived: bool = False
    """Whether the follower has caught up and left the catch-up stream, the separate connection for
    lagging followers outside the ISR. If so, the lag at which a throttled follower is moved back
    there is `CAUGHT_UP_BYTES` instead of the smaller `THROTTLED_CAUGHT_UP_BYTES`
    (leader/subscription.py).
    """
    asked: tuple[int, int] = (-1, -1)
    """(broker epoch, request number) of the follower's newest SUBSCRIBE."""
    disk: DiskWriteLatency = NO_DELAY
    """How long the follower's disk writes take."""
    _uncounted_end_offset: int | None = None

    @property
    def last_known_end_offset(self) -> int | None:
        """The last log end offset that the follower has reported, or None if there is none.

        It is only for metrics: a follower that has disconnected may have lost records since.
        """
        return self._uncounted_end_offset if self.log_end_offset is None else self.log_end_offset

    def note_uncounted_end(self, end_offset: int) -> None:
        """Record, only for metrics, an offset that does not count for the ISR or the watermark."""
        self._uncounted_end_offset = end_offset

    def subscribe(self, broker_epoch: int, leader_end: int, now_ms: int) -> None:
        self.broker_epoch = broker_epoch
        self.cannot_append = self.silent = False
        self._uncounted_end_offset, self.log_end_offset = self.last_known_end_offset, None
        self.mark = (leader_end, now_ms)

    def forget_position(self) -> None:
        """Forget the offsets of a disconnected or restarted follower.

        `last_caught_up_ms` is kept, so that a brief disconnect does not remove the follower from
        the ISR.
        """
        self._uncounted_end_offset, self.log_end_offset = self.last_known_end_offset, None
        self.log_start_offset = None
        self.broker_epoch = None
        self.mark = None
        self.arrived = False

    def advance(self, log_end_offset: int, leader_end: int, now_ms: int) -> None:
        """Record the follower's log end offset, and update when it was last caught up."""
        self.log_end_offset = log_end_offset
        if log_end_offset >= leader_end:
            self.mark = None
            self.last_caught_up_ms = now_ms
        elif self.mark is None or log_end_offset >= self.mark[0]:
            if self.mark is not None:
                self.last_caught_up_ms = self.mark[1]
            self.mark = (leader_end, now_ms)

    def on_leader_appended(self, leader_end: int, now_ms: int) -> None:
        """Note an append on the leader. A follower that was caught up starts to lag at `now_ms`."""
        if self.mark is None and self.log_end_offset is not None:
            self.last_caught_up_ms = now_ms
            self.mark = (leader_end, now_ms)

    def is_keeping_up(self, now_ms: int, replica_lag_ms_max: int) -> bool:
        """Whether the follower responds, can append, and lags by `replica_lag_ms_max` at most."""
        if self.cannot_append or self.silent:
            return False
        if self.log_end_offset is not None and self.mark is None:
            return True
        caught_up_ms = self.last_caught_up_ms
        return caught_up_ms is not None and now_ms - caught_up_ms <= replica_lag_ms_max

    def eligible(self, broker: BrokerView | None) -> bool:
        """Whether the follower's broker may join the ISR: it is not fenced or shutting down, and
        has not restarted since it subscribed (KIP-841, KIP-903)."""
        return broker is not None and broker.eligible and broker.broker_epoch == self.broker_epoch
