"""Decides which brokers have failed silently. Pure: callers pass in `now_ms`.

A *lease* is the time for which the active controller treats a broker as alive. When the lease
expires, the controller fences the broker. A broker sends two signs of life, and its lease expires
if either is missing:

    heartbeats           come from its event loop    missing for `lease_ms`: the broker is stuck
    responses to pings   come from gRPC's threads    missing for `ping_ms`: its machine is silent

A broker with a busy event loop still responds to pings. `ping_ms` can therefore be much shorter
than `lease_ms`.

Both time-outs grow if the broker or this process has recently been slow (timeouts.py), up to
TIMEOUT_TO_LEASE_RATIO_MAX times `lease_ms`. Time in which this process itself was paused does not
count, because messages from that time may still be unread in its sockets.

If all brokers fall silent together, the fault is probably on the controller's side. Fencing would
shrink every ISR to one member, and no broker could take over. So no lease expires for up to
TIMEOUT_TO_LEASE_RATIO_MAX times `lease_ms`, and all leases restart when the first broker is heard
again.
"""

from __future__ import annotations

from collections import defaultdict
from dataclasses import dataclass, field
from enum import Enum
from typing import Final

from controller.timeouts import DELAY_MARGIN_FACTOR, PeerDelayEstimator

PING_AFTER_SILENCE_MS: Final = 250
"""A broker is pinged after this time without a sign of life."""
TIMEOUT_TO_LEASE_RATIO_MAX: Final = 3
"""A time-out grows to at most this many times the duration of a lease. Three default leases equal
Kafka's session time-out of 9 s.
"""


class ExpiryReason(Enum):
    """Why a lease expired. The value is the text that is logged."""

    NO_HEARTBEAT = "sent no heartbeat"
    NO_PONG = "is silent"


@dataclass(slots=True)
class _Lease:
    broker_epoch: int
    renewed_at_ms: int
    alive_at_ms: int
    """When the last heartbeat or response to a ping arrived."""
    pinged_at_ms: int | None = None


@dataclass(frozen=True, slots=True)
class _BrokerDelays:
    heartbeat_delay: PeerDelayEstimator = field(default_factory=PeerDelayEstimator)
    pong_delay: PeerDelayEstimator = field(default_factory=PeerDelayEstimator)


class Leases:
    """Tracks one lease for each broker.

    A lease belongs to one incarnation (one run of the broker's process), which the broker epoch
    identifies. A heartbeat is due every `heartbeat_ms`.
    """

    def __init__(self, lease_ms: int, *, ping_ms: int, heartbeat_ms: int) -> None:
        self._lease_ms = lease_ms
        self._ping_ms = ping_ms
        self._heartbeat_ms = heartbeat_ms
        self._leases: dict[int, _Lease] = {}
        self._delays: defaultdict[int, _BrokerDelays] = defaultdict(_BrokerDelays)
        """The usual delays of each broker. They outlive a lease, so that a slow broker is not
        fenced repeatedly.
        """
        self._own_delay = PeerDelayEstimator()
        self._earliest_expiry_ms = 0
        """No lease can expire before this time, so `expired` skips its scan until then."""
        self._all_silent_until_ms: int | None = None
        """While all brokers are silent, the time until which fencing is postponed.

        It is reset to None when any broker is heard again.
        """

    def renew(self, broker_id: int, broker_epoch: int, now_ms: int) -> None:
        """Renew the lease after a message. Messages of an older incarnation do not count."""
        lease = self._leases.get(broker_id)
        if lease is not None and lease.broker_epoch > broker_epoch:
            return
        self._restart_after_total_silence(now_ms)
        if lease is not None and lease.broker_epoch == broker_epoch:
            late_ms = now_ms - lease.renewed_at_ms - self._heartbeat_ms
            self._delays[broker_id].heartbeat_delay.note(late_ms, now_ms)
            self.pong(broker_id, broker_epoch, now_ms)
        self._leases[broker_id] = _Lease(broker_epoch, now_ms, now_ms)
        self._earliest_expiry_ms = min(self._earliest_expiry_ms, now_ms + self._lease_ms)

    def end(self, broker_id: int) -> None:
        """Remove the lease of a broker that is fenced."""
        self._leases.pop(broker_id, None)

    def forget(self, broker_id: int) -> None:
        """Remove all that is known about a broker that was unregistered."""
        self.end(broker_id)
        self._delays.pop(broker_id, None)

    def clear(self) -> None:
        self._leases.clear()
        self._all_silent_until_ms = None

    def _restart_after_total_silence(self, now_ms: int) -> None:
        """Restart all leases if all brokers were silent and one has just been heard.

        The other brokers may need longer to reconnect, so no broker is pinged for the duration of
        one lease.
        """
        if self._all_silent_until_ms is None:
            return
        self._all_silent_until_ms = None
        for lease in self._leases.values():
            lease.renewed_at_ms, lease.pinged_at_ms = now_ms, None
            lease.alive_at_ms = now_ms + self._lease_ms

    # ---- which brokers respond

    @property
    def are_all_silent(self) -> bool:
        return self._all_silent_until_ms is not None

    def broker_ids(self) -> set[int]:
        return set(self._leases)

    def is_heard(self, broker_id: int, now_ms: int) -> bool:
        """Return whether the broker has a lease, and has used less than half of both time-outs."""
        lease = self._leases.get(broker_id)
        return (
            lease is not None
            and 2 * (now_ms - lease.renewed_at_ms) < self._lease_ms
            and (lease.pinged_at_ms is None or 2 * (now_ms - lease.pinged_at_ms) < self._ping_ms)
        )

    # ---- pings

    def due_for_ping(self, now_ms: int) -> list[int]:
        """Return the brokers to ping. Each has at most one ping without a response."""
        return [
            broker_id
            for broker_id, lease in self._leases.items()
            if lease.pinged_at_ms is None and now_ms - lease.alive_at_ms >= PING_AFTER_SILENCE_MS
        ]

    def ping(self, broker_id: int, now_ms: int) -> None:
        """Record that the broker was pinged and must respond."""
        if (lease := self._leases.get(broker_id)) is not None:
            lease.pinged_at_ms = now_ms
            self._earliest_expiry_ms = min(self._earliest_expiry_ms, now_ms + self._ping_ms)

    def pong(self, broker_id: int, broker_epoch: int, now_ms: int) -> None:
        """Record that the broker responded to a ping."""
        lease = self._leases.get(broker_id)
        if lease is None or lease.broker_epoch != broker_epoch or lease.pinged_at_ms is None:
            return
        if not self.are_all_silent:
            self._delays[broker_id].pong_delay.note(now_ms - lease.pinged_at_ms, now_ms)
        self._restart_after_total_silence(now_ms)
        lease.pinged_at_ms = None
        lease.alive_at_ms = now_ms

    def cancel_ping(self, broker_id: int) -> None:
        """Stop waiting for a ping whose connection has ended. Even a live broker cannot respond to
        it.
        """
        if (lease := self._leases.get(broker_id)) is not None:
            lease.pinged_at_ms = None

    # ---- time

    def record_controller_delay(self, delay_ms: int, now_ms: int) -> None:
        """Record that this process was `delay_ms` late.

        Brokers often share the controller's machine or its load, so they may be late too, and their
        time-outs grow. A delay is ignored if it is too short to extend a time-out, or at least as
        long as a lease.
        """
        if min(self._ping_ms, self._lease_ms) / DELAY_MARGIN_FACTOR < delay_ms < self._lease_ms:
            self._own_delay.note(delay_ms, now_ms)

    def extend(self, by_ms: int, now_ms: int) -> None:
        """Extend all leases, because this process was paused for `by_ms`."""
        for lease in self._leases.values():
            lease.renewed_at_ms = min(lease.renewed_at_ms + by_ms, now_ms)
            if lease.pinged_at_ms is not None:
                lease.pinged_at_ms = min(lease.pinged_at_ms + by_ms, now_ms)

    def expired(self, now_ms: int, silence_ms_min: int = 0) -> list[tuple[int, int, ExpiryReason]]:
        """Return (broker id, broker epoch, reason) for each expired lease. An expired lease is
        returned again on later calls, until `end` removes it.

        No lease expires within `silence_ms_min` of its last heartbeat (a minimum that allows for
        the round trips to distant nodes: distance.py).
        """
        if now_ms < self._earliest_expiry_ms:
            return []
        self._earliest_expiry_ms = min(
            map(self._earliest_end_ms, self._leases.values()), default=now_ms
        )
        expired_leases = []
        for broker_id, lease in self._leases.items():
            if now_ms - lease.renewed_at_ms < silence_ms_min:
                continue
            delays = self._delays[broker_id]
            if self._has_timed_out(
                lease.renewed_at_ms, self._lease_ms, delays.heartbeat_delay, now_ms
            ):
                expired_leases.append((broker_id, lease.broker_epoch, ExpiryReason.NO_HEARTBEAT))
            elif self._has_timed_out(lease.pinged_at_ms, self._ping_ms, delays.pong_delay, now_ms):
                expired_leases.append((broker_id, lease.broker_epoch, ExpiryReason.NO_PONG))
        return [] if expired_leases and self._suspects_own_isolation(now_ms) else expired_leases

    def _suspects_own_isolation(self, now_ms: int) -> bool:
        """Return whether to postpone fencing, because this controller may be the node that is cut
        off. That is assumed if there are at least two brokers and all are silent.
        """
        if self._all_silent_until_ms is None:
            if len(self._leases) < 2 or any(self.is_heard(key, now_ms) for key in self._leases):
                return False
            renewed_ms = max(lease.renewed_at_ms for lease in self._leases.values())
            self._all_silent_until_ms = renewed_ms + TIMEOUT_TO_LEASE_RATIO_MAX * self._lease_ms
        return now_ms < self._all_silent_until_ms

    def _earliest_end_ms(self, lease: _Lease) -> int:
        """Return when the lease would expire if its time-outs had not grown."""
        end_ms = lease.renewed_at_ms + self._lease_ms
        if lease.pinged_at_ms is None:
            return end_ms
        return min(end_ms, lease.pinged_at_ms + self._ping_ms)

    def _has_timed_out(
        self, since_ms: int | None, least_ms: int, delay: PeerDelayEstimator, now_ms: int
    ) -> bool:
        """Return whether a wait that began at `since_ms` has timed out.

        The time-out is at least `least_ms`, and grows with the recent delays of the broker and of
        this process.
        """
        if since_ms is None or now_ms - since_ms < least_ms:
            return False
        return all(
            now_ms - since_ms
            >= estimator.timeout_ms(now_ms, least_ms, TIMEOUT_TO_LEASE_RATIO_MAX * self._lease_ms)
            for estimator in (delay, self._own_delay)
        )
