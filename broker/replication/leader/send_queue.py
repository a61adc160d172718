"""Scheduling and batching of a *stream*: the connection on which a leader pushes batches to a
follower.

Each message to the follower consists of *frames*. A data frame has the batches of one
*subscription*, that is, of one partition that the follower replicates. Partitions that are far
behind or throttled use a separate *catch-up stream*.
"""

from __future__ import annotations

from collections.abc import Callable
from itertools import takewhile
from typing import Final, TypeAlias

from broker.replication.leader.subscription import SendGroup, Subscription, UnacknowledgedBytes
from broker.replication.throttle import NOT_THROTTLED, UNLIMITED_RATE, Throttle
from ottla.core import checked
from ottla.core.clock import Clock

LINGER_BYTES: Final = 128 * 1024
"""A stream stops holding data back for batching once it has this many unsent bytes."""
LINGER_BYTES_WITHOUT_ACKS_ALL: Final = 512 * 1024
"""If no acks=all producer waits for a partition, its data can be held back beyond LINGER_BYTES,
until the partition has this many unsent bytes (`SendQueue.maybe_defer_send`)."""
LATE_ACK_THRESHOLD_MS: Final = 3
"""An acknowledgement is *late* if it takes this much longer than the stream's shortest round trip.
That indicates a busy broker."""
LATE_ACK_BYTES_MIN: Final = 8 * 1024
"""An acknowledgement that covers fewer bytes than this never counts as late
(LATE_ACK_THRESHOLD_MS). A late one makes the leader hold new data back, which would delay
low-traffic partitions.
"""
LINGER_MS_MAX: Final = 20
"""Roughly the longest time for which the leader holds new data back for batching, while it waits
for the follower to acknowledge the previous message."""
ROUND_TRIP_MS_MAX: Final = 1_000
LARGE_FRAME_BYTES: Final = 128 * 1024
"""A frame of at least this size is *large*. Partitions with large frames send after the others."""
LARGE_FRAME_LIMIT_DURATION_MS: Final = 1_000
LARGE_FRAME_BYTES_PER_MS: Final = 256 * 1024
"""Limits large frames, so that small frames do not queue behind them.

A large frame is sent only while the stream's unacknowledged bytes are below this value times the
shortest round-trip time. A high-latency link thus gets a higher limit and stays busy. The limit
applies for one second (LARGE_FRAME_LIMIT_DURATION_MS) after each small frame.
"""
THROTTLED_BYTES_MIN = 64 * 1024
THROTTLED_IN_FLIGHT_WINDOW_MS = 200
"""Unacknowledged data for throttled replicas is limited to the leader's throttle rate times this
duration. The duration is short because each leader can send that much before the follower's own
throttle takes effect."""
THROTTLED_BYTES_WITHOUT_RATE = 1024 * 1024
"""The limit on unacknowledged throttled data if only the follower has a rate.

The leader does not know that rate. Kafka's followers receive as much before their throttle takes
effect.
"""

AddBatchesCallback: TypeAlias = Callable[[Subscription, int], int]
"""Adds a subscription's batches to the message, given a byte limit. Returns the bytes added."""


class SendQueue:
    """Decides which subscription of a leader's stream sends next, and how much.

    The follower sets a limit on unacknowledged bytes, its *credit*. The leader checks the limit
    before each frame, so the last frame can exceed it. Two kinds of replicas have their own limits
    instead, so that they cannot use up the credit and block the others:

    - Throttled replicas share a limit of at most half the credit. Their bytes also reduce the
      credit that is left for the others.
    - Replicas on a slow disk of the follower share a limit as large as the whole credit. Their
      bytes are counted separately.

    Each subscription belongs to a *group*, which only `regroup` changes. The groups are served in
    this order: internal topics, other topics, replicas on slow disks, partitions with large frames,
    throttled replicas (KIP-73, catch-up stream only).

    Each message has a high fixed cost, so small batches *linger*, as in Nagle's algorithm (RFC
    896). While a message is unacknowledged, new data waits until LINGER_BYTES have collected or
    LINGER_MS_MAX has passed since that message was sent. Waiting longer would leave the follower
    idle.

    `wake` schedules a call of `fill_message`, and `wake_later` one within LINGER_MS_MAX.

    `throttle` enforces `leader.replication.throttled.rate`, but delays data only on a catch-up
    stream. On an in-sync stream a throttled replica is about to join the ISR, so its bytes count
    against the rate but are not delayed.
    """

    def __init__(
        self,
        clock: Clock,
        *,
        send: AddBatchesCallback,
        wake: Callable[[], None],
        wake_later: Callable[[], None],
        credit_bytes: int,
        catch_up: bool,
        throttle: Throttle | None,
    ) -> None:
        self._clock = clock
        self._send = send
        self._wake = wake
        self._wake_later = wake_later
        self._credit_bytes = credit_bytes
        self._catch_up = catch_up
        self._throttle = throttle
        self._in_flight = UnacknowledgedBytes()
        self._internal = SendGroup(self._in_flight)
        self._others = SendGroup(self._in_flight)
        self._large = SendGroup(self._in_flight)
        self._slow = SendGroup(UnacknowledgedBytes())
        self._throttled = SendGroup(UnacknowledgedBytes())
        self._small_groups = (self._internal, self._others, self._slow)
        self._deferred: dict[Subscription, None] = {}
        """Subscriptions whose data is held back for batching, longest-waiting first."""
        self.waiting = (*self._small_groups, self._large, self._throttled, self._deferred)
        """All queues of waiting subscriptions. They are all empty if there is nothing to send."""
        self._gathered_bytes = 0
        self._awaited: Subscription | None = None
        """New data lingers until the follower has acknowledged this subscription's data."""
        self._sent_ms = 0
        self._large_limited_until_ms = 0
        # The shortest round trip measured on this stream.
        self._round_trip_ms = ROUND_TRIP_MS_MAX

    # ---- groups

    def regroup(self, subscription: Subscription) -> None:
        """Move a subscription to its group, with its place in the queue and its bytes in flight.

        Call this for a new subscription, and after a change of `slow`, `large` or `throttled`.
        """
        old_group, group = subscription.group, self._group_of(subscription)
        if group is old_group:
            return
        subscription.group = group
        old_group.in_flight.bytes -= subscription.in_flight_bytes
        group.in_flight.bytes += subscription.in_flight_bytes
        if subscription in old_group:
            del old_group[subscription]
            group[subscription] = None

    def _group_of(self, subscription: Subscription) -> SendGroup:
        if subscription.throttled:
            return self._throttled
        if subscription.slow:
            return self._slow
        if subscription.partition.internal:
            return self._internal
        return self._large if subscription.large and not self._catch_up else self._others

    def _set_has_large_frames(self, subscription: Subscription, is_large: bool) -> None:
        subscription.large = is_large
        self.regroup(subscription)

    def _update_throttled(self, subscription: Subscription) -> None:
        """Recheck whether a subscription is throttled.

        The topic's settings and the ISR can change while a replica catches up.
        """
        subscription.throttled = subscription.is_throttled()
        self.regroup(subscription)

    # ---- waiting

    def add(self, subscription: Subscription, *, wakes: bool = True) -> None:
        """Queue a subscription that has data to send. With `wakes`, also schedule a send."""
        # A group contains only its queued subscriptions. `reading` means that a disk read is in
        # progress.
        if subscription in subscription.group or subscription.reading or not subscription.active:
            return
        if self._catch_up:
            self._update_throttled(subscription)
        subscription.group[subscription] = None
        if wakes:
            self._wake()

    def on_appended(self, subscription: Subscription, size: int) -> None:
        """Note that the leader has written `size` more bytes of the subscription's partition."""
        self._gathered_bytes += size
        subscription.gathered_bytes += size
        if self._gathered_bytes >= LINGER_BYTES:
            if size >= LARGE_FRAME_BYTES and subscription not in subscription.group:
                self._set_has_large_frames(subscription, True)
            if any(self._small_groups):
                self._wake()
        if not (subscription.linger_until_ms and self.maybe_defer_send(subscription)):
            self.add(subscription)

    def maybe_defer_send(self, subscription: Subscription) -> bool:
        """Hold a subscription's data back to send more in one frame, or return False.

        Data is held only if no acks=all producer waits for it, and less than
        LINGER_BYTES_WITHOUT_ACKS_ALL have collected. The wait ends at the latest about
        LINGER_MS_MAX after the partition's previous frame was sent.

        The wait ends earlier if the follower acknowledges that frame promptly (see
        LATE_ACK_THRESHOLD_MS). A late acknowledgement suggests that the leader or the follower is
        busy. The data then keeps waiting, because fewer messages leave a busy broker more time for
        producers.
        """
        if (
            subscription.partition.feed.awaited_end_offset > subscription.position
            or subscription in subscription.group
            or subscription.gathered_bytes >= LINGER_BYTES_WITHOUT_ACKS_ALL
            or self._clock.now_ms() >= subscription.linger_until_ms
        ):
            return False
        self._deferred[subscription] = None
        self._wake_later()
        return True

    def wake_if_waiting(self) -> None:
        if any(self.waiting):
            self._wake()

    def forget(self, subscription: Subscription) -> None:
        """Remove an ended subscription, and stop counting its bytes as in flight."""
        subscription.group.pop(subscription, None)
        self._deferred.pop(subscription, None)
        subscription.group.in_flight.bytes -= subscription.in_flight_bytes
        subscription.in_flight_bytes = 0
        subscription.in_flight.clear()

    # ---- sending

    def fill_message(self, bytes_max: int, now_ms: int) -> None:
        """Let the queued subscriptions send. The total can exceed `bytes_max` by one batch."""
        if self._deferred:
            self._release_deferred(now_ms)
        size = 0
        if not (self._awaited and self._awaited.in_flight_bytes and self._should_linger(now_ms)):
            for group in filter(None, self._small_groups):
                size += self._send_round_robin(group, self._credit_bytes, bytes_max - size)
        if any(self.waiting):
            self._fill_large_and_throttled(size, bytes_max, now_ms)
        elif size:
            self._gathered_bytes = 0

    def _release_deferred(self, now_ms: int) -> None:
        for due in [
            *takewhile(lambda subscription: subscription.linger_until_ms <= now_ms, self._deferred)
        ]:
            del self._deferred[due]
            self.add(due, wakes=False)
        if self._deferred:
            self._wake_later()

    def _should_linger(self, now_ms: int) -> bool:
        """Whether small batches should keep waiting until the previous message is acknowledged."""
        is_due = self._gathered_bytes >= LINGER_BYTES or now_ms - self._sent_ms >= LINGER_MS_MAX
        if is_due or self._catch_up:
            return False
        if any(self._small_groups):
            self._wake_later()
        return True

    def _send_round_robin(self, group: SendGroup, credit_bytes: int, bytes_max: int) -> int:
        """Let each queued subscription of the group send at most one frame. Returns the
        bytes sent."""
        size = 0
        for _ in range(len(group)):
            used_credit_bytes = group.in_flight.bytes + self._throttled.in_flight.bytes
            is_out_of_credit = used_credit_bytes and used_credit_bytes >= credit_bytes
            if not group or size >= bytes_max or is_out_of_credit:
                break
            subscription, _ = group.popitem(last=False)
            size += self._send(subscription, bytes_max - size)
        return size

    def _fill_large_and_throttled(self, size: int, bytes_max: int, now_ms: int) -> None:
        """Continue a message that has `size` bytes of small frames, and plan the next one."""
        is_cut_short = size > 0 and any(self._small_groups)
        if self._large and not size:  # separately, so that large frames delay no small ones
            credit = self._credit_bytes
            if now_ms < self._large_limited_until_ms:
                credit = min(credit, LARGE_FRAME_BYTES_PER_MS * max(self._round_trip_ms, 1))
            size = self._send_round_robin(self._large, credit, min(bytes_max, credit))
        if self._throttled and size < bytes_max:
            size += self._send_throttled(bytes_max - size, now_ms)
        if size:
            # If some data did not fit into this message, it is sent next without waiting for more.
            self._gathered_bytes = LINGER_BYTES if is_cut_short or self._large else 0
            self.wake_if_waiting()

    def _send_throttled(self, bytes_max: int, now_ms: int) -> int:
        """Send to throttled replicas, as far as the throttle rate and flow control allow."""
        group, credit = self._throttled, self._throttled_credit_bytes
        size = 0
        for _ in range(len(group)):
            in_flight_bytes = group.in_flight.bytes
            if not group or size >= bytes_max or (in_flight_bytes and in_flight_bytes >= credit):
                break
            subscription, _ = group.popitem(last=False)
            if self._must_wait_for_throttle(now_ms) and subscription.is_leader_throttled():
                group[subscription] = None
            elif subscription.is_throttled():
                size += self._send(subscription, min(bytes_max - size, credit - in_flight_bytes))
            else:
                self.add(subscription)  # not throttled any more, so it joins another group
        return size

    def _must_wait_for_throttle(self, now_ms: int) -> bool:
        return self._throttle is not None and self._throttle.wait_ms(now_ms) > 0

    @property
    def _throttled_credit_bytes(self) -> int:
        bytes_max = self._credit_bytes // 2
        if self._throttle is None or self._throttle.bytes_per_second == UNLIMITED_RATE:
            return min(bytes_max, THROTTLED_BYTES_WITHOUT_RATE)
        share = self._throttle.bytes_per_second * THROTTLED_IN_FLIGHT_WINDOW_MS // 1_000
        return min(bytes_max, max(share, THROTTLED_BYTES_MIN))

    # ---- bytes in flight

    def on_sent(self, subscription: Subscription, size: int, now_ms: int) -> None:
        """Count a frame that ends at the subscription's position as in flight."""
        # An optional self-check: the subscription must be in the right group.
        if checked.is_on:
            checked.compare(subscription, id(subscription.group), id(self._group_of(subscription)))
        subscription.in_flight.append((subscription.position, size, now_ms))
        subscription.in_flight_bytes += size
        subscription.group.in_flight.bytes += size
        subscription.gathered_bytes = 0
        subscription.linger_until_ms = now_ms + LINGER_MS_MAX
        self._deferred.pop(subscription, None)
        self._sent_ms = now_ms
        if size >= LARGE_FRAME_BYTES or subscription.large:
            self._set_has_large_frames(subscription, size >= LARGE_FRAME_BYTES)
        else:
            self._large_limited_until_ms = now_ms + LARGE_FRAME_LIMIT_DURATION_MS
        # Do not linger for an acknowledgement that an fsync, a slow disk or a large frame delays.
        if not (subscription.partition.durable or subscription.slow or subscription.large):
            self._awaited = subscription
        if subscription.partition.throttled is not NOT_THROTTLED:
            self._count_for_throttle(subscription, size, now_ms)

    def _count_for_throttle(self, subscription: Subscription, size: int, now_ms: int) -> None:
        if self._throttle is not None and subscription.is_leader_throttled():
            self._throttle.take(size, now_ms)

    def on_acknowledged(self, subscription: Subscription, log_end_offset: int, now_ms: int) -> None:
        """Stop counting frames below `log_end_offset` as in flight, and measure the round trip."""
        acknowledged_bytes = 0
        while subscription.in_flight and subscription.in_flight[0][0] <= log_end_offset:
            _, size, sent_ms = subscription.in_flight.popleft()
            acknowledged_bytes += size
        subscription.in_flight_bytes -= acknowledged_bytes
        subscription.group.in_flight.bytes -= acknowledged_bytes
        if acknowledged_bytes and now_ms - sent_ms < self._round_trip_ms:
            self._round_trip_ms = now_ms - sent_ms
        if (
            acknowledged_bytes < LATE_ACK_BYTES_MIN
            or now_ms - sent_ms < self._round_trip_ms + LATE_ACK_THRESHOLD_MS
        ):
            subscription.linger_until_ms = 0
