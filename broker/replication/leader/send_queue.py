"""Scheduling and batching of a leader's replication stream.

Each message to the follower consists of *frames*. A data frame has the batches of one
*subscription*, that is, of one partition that the follower replicates. Partitions that are far
behind or throttled use a separate *catch-up stream*.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from itertools import takewhile
from typing import Final, TypeAlias

from broker.replication.leader.subscription import Subscription
from broker.replication.stream.frames import Buffer
from broker.replication.throttle import UNLIMITED, Throttle
from ottla.core.clock import Clock

GATHER_BYTES: Final = 128 * 1024
"""A stream stops holding data back for batching once it has this many unsent bytes."""
UNAWAITED_BYTES: Final = 512 * 1024
"""If no acks=all producer waits for a partition, its data can be held back beyond GATHER_BYTES,
until the partition has this many unsent bytes (`SendQueue.add_or_gather`)."""
LATE_MS: Final = 3
"""An acknowledgement is *late* if it takes this much longer than the stream's shortest round trip.
That indicates a busy broker."""
QUIET_BYTES: Final = 8 * 1024
"""An acknowledgement that covers fewer bytes than this never counts as late (LATE_MS). A late one
makes the leader hold new data back, which would delay low-traffic partitions."""
ARRIVAL_MS_MAX: Final = 20
"""Roughly the longest time for which the leader holds new data back for batching, while it waits
for the follower to acknowledge the previous message."""
ROUND_TRIP_MS_MAX: Final = 1_000
LARGE_BYTES: Final = 128 * 1024
"""A frame of at least this size is *large*. Partitions with large frames send after the others."""
SHARED_MS: Final = 1_000
SHARED_BYTES_PER_MS: Final = 256 * 1024
"""Limits large frames, so that small frames do not queue behind them.

A large frame is sent only while the stream's unacknowledged bytes are below this value times the
shortest round-trip time. A high-latency link thus gets a higher limit and stays busy. The limit
applies for one second (SHARED_MS) after each small frame.
"""
THROTTLED_BYTES_MIN = 64 * 1024
THROTTLED_SHARE_MS = 200
"""Unacknowledged data for throttled replicas is limited to the leader's throttle rate times this
duration. The duration is short because each leader can send that much before the follower's own
throttle takes effect."""
THROTTLED_BYTES_WITHOUT_RATE = 1024 * 1024
"""The limit if only the follower has a rate, which the leader does not know. Kafka's followers
receive as much before their throttle takes effect."""

Send: TypeAlias = Callable[[list[Buffer], Subscription, int], int]
"""Adds a subscription's batches to a message, given a byte limit. Returns the bytes added."""


class Gathering:
    """Holds small batches back to send them together, as in Nagle's algorithm (RFC 896).

    Each message has a high fixed cost. While a message is unacknowledged, new data therefore waits
    until GATHER_BYTES have collected or ARRIVAL_MS_MAX has passed since that message was sent.
    Waiting longer would leave the followers idle. If all earlier data is acknowledged, new data is
    sent at once.
    """

    __slots__ = ("_awaited", "_bytes", "_is_full", "_sent_ms")

    def __init__(self) -> None:
        self._bytes = 0
        self._is_full = False
        self._awaited: Subscription | None = None
        """New data waits until the follower has acknowledged this subscription's data."""
        self._sent_ms = 0

    def appended(self, size: int) -> bool:
        """Count appended bytes, and return whether there are enough to send."""
        self._bytes += size
        return self._bytes >= GATHER_BYTES

    def add(self, subscription: Subscription, *, is_all: bool) -> None:
        """Record that the message being built has data of `subscription`. `waits` can then hold the
        next message back until the follower has acknowledged that data.

        `is_all` means that the data reaches the leader's log end. If it does not, the following
        message is not held back, since more data is ready.
        """
        # Do not wait for an acknowledgement that an fsync, a slow disk or a large frame delays.
        if not (subscription.partition.durable or subscription.slow or subscription.large):
            self._awaited = subscription
        if not is_all:
            self._is_full = True

    def sent(self, now_ms: int) -> None:
        self._bytes = GATHER_BYTES if self._is_full else 0
        self._is_full = False
        self._sent_ms = now_ms

    def waits(self, now_ms: int) -> bool:
        """Whether new data should linger instead of being sent now."""
        awaited = self._awaited
        return (
            awaited is not None
            and awaited.in_flight_bytes > 0
            and self._bytes < GATHER_BYTES
            and now_ms - self._sent_ms < ARRIVAL_MS_MAX
        )


class SendQueue:
    """Decides which subscription of a leader's stream sends next, and how much.

    The follower sets a limit on unacknowledged bytes, its *credit*. The leader checks the limit
    before each frame, so the last frame can exceed it. Two kinds of replicas have their own limits
    instead, so that they cannot use up the credit and block the others:

    - Throttled replicas share a limit of at most half the credit. Their bytes also reduce the
      credit that is left for the others.
    - Replicas on a slow disk of the follower share a limit as large as the whole credit. Their
      bytes are counted separately.

    Subscriptions with data are served in this order: internal topics, other topics, replicas on
    slow disks, partitions with large frames, throttled replicas (KIP-73, catch-up stream only).

    `wake` is called when there is data to send.

    `throttle` enforces `leader.replication.throttled.rate`, but delays data only on a catch-up
    stream. On an in-sync stream a throttled replica is about to join the ISR, so its bytes count
    against the rate but are not delayed.
    """

    __slots__ = (
        "_catch_up",
        "_clock",
        "_credit_bytes",
        "_deferred",
        "_gathering",
        "_internal",
        "_large",
        "_others",
        "_round_trip_ms",
        "_shared_until_ms",
        "_slow",
        "_throttle",
        "_throttled",
        "_wake",
        "in_flight_bytes",
        "is_gathering",
        "slow_in_flight_bytes",
        "throttled_in_flight_bytes",
    )

    def __init__(
        self,
        clock: Clock,
        wake: Callable[[], None],
        *,
        credit_bytes: int,
        catch_up: bool,
        throttle: Throttle | None,
    ) -> None:
        self._clock = clock
        self._wake = wake
        self._credit_bytes = credit_bytes
        self._catch_up = catch_up
        self._throttle = throttle
        self._gathering = Gathering()
        self._internal: deque[Subscription] = deque()
        self._others: deque[Subscription] = deque()
        self._slow: deque[Subscription] = deque()
        self._large: deque[Subscription] = deque()
        self._deferred: dict[Subscription, None] = {}
        """Subscriptions whose data is held back for batching, longest-waiting first."""
        self._shared_until_ms = 0
        self._round_trip_ms = ROUND_TRIP_MS_MAX
        self._throttled: deque[Subscription] = deque()
        self.in_flight_bytes = 0
        """Bytes sent on this stream and not yet acknowledged."""
        self.throttled_in_flight_bytes = 0
        self.slow_in_flight_bytes = 0
        self.is_gathering = False
        """Whether the last `send` call held data back for batching. If so, the caller must call it
        again ARRIVAL_MS_MAX later."""

    # ---- waiting

    def add(self, subscription: Subscription, *, wakes: bool = True) -> None:
        """Queue a subscription that has data to send. With `wakes`, also schedule a send."""
        if not subscription.queued and not subscription.reading and subscription.active:
            subscription.queued = True
            if self._catch_up and self._update_throttled(subscription):
                self._throttled.append(subscription)
            elif subscription.slow:
                self._slow.append(subscription)
            elif subscription.partition.internal:
                self._internal.append(subscription)
            elif subscription.large and not self._catch_up:
                self._large.append(subscription)
            else:
                self._others.append(subscription)
            if wakes:
                self._wake()

    def appended(self, subscription: Subscription, size: int) -> None:
        ends_wait = self._gathering.appended(size)
        subscription.gathered_bytes += size
        if not subscription.queued:
            subscription.large |= size >= LARGE_BYTES
            self.add_or_gather(subscription)
        if ends_wait and (self._others or self._internal or self._slow):
            self._wake()

    def add_or_gather(self, subscription: Subscription) -> None:
        """Queue a subscription for sending, or hold its data back to send more in one frame.

        Data is held only if no acks=all producer waits for it, and less than UNAWAITED_BYTES have
        collected. The wait ends at the latest about ARRIVAL_MS_MAX after the partition's previous
        frame was sent.

        The wait ends earlier if the follower acknowledges that frame promptly (see LATE_MS). A late
        acknowledgement suggests that the leader or the follower is busy. The data then keeps
        waiting, because fewer messages leave a busy broker more time for producers.
        """
        if (
            subscription.partition.feed.awaited_end_offset > subscription.position
            or subscription.gathered_bytes >= UNAWAITED_BYTES
            or self._clock.now_ms() >= subscription.gather_until_ms
        ):
            self.add(subscription)
        else:
            self._deferred[subscription] = None
            if not self.is_gathering:
                self._wake()  # so that service.py starts its timer

    def wake_if_waiting(self) -> None:
        if (
            self._others
            or self._internal
            or self._large
            or self._slow
            or self._throttled
            or self._deferred
        ):
            self._wake()

    def clear(self) -> None:
        self._internal.clear()
        self._others.clear()
        self._slow.clear()
        self._large.clear()
        self._throttled.clear()
        self._deferred.clear()

    # ---- sending

    def send(self, parts: list[Buffer], bytes_max: int, send: Send) -> int:
        """Fill the message `parts` from the queued subscriptions, and return the bytes of batches
        added. The total can exceed `bytes_max` by one batch.

        The callback `send` adds one subscription's batches to the message.
        """
        if self._deferred:
            now_ms = self._clock.now_ms()
            for due in [*takewhile(lambda one: one.gather_until_ms <= now_ms, self._deferred)]:
                del self._deferred[due]
                self.add(due, wakes=False)
        self.is_gathering = bool(self._deferred)
        if not (self._others or self._internal or self._large or self._slow or self._throttled):
            return 0
        now_ms = self._clock.now_ms()
        size = 0
        waits = not self._catch_up and self._gathering.waits(now_ms)
        self.is_gathering |= waits and bool(self._others or self._internal or self._slow)
        if not waits:
            for queue in (self._internal, self._others, self._slow):
                if queue:
                    left = bytes_max - size
                    size += self._take_turns(queue, self._credit_bytes, parts, left, send)
        if self._large and not size:  # separately, so that large frames delay no small ones
            credit = self._credit_bytes
            if now_ms < self._shared_until_ms:
                credit = min(credit, SHARED_BYTES_PER_MS * max(self._round_trip_ms, 1))
            size = self._take_turns(self._large, credit, parts, min(bytes_max, credit), send)
        if self._throttled and size < bytes_max:
            size += self._send_throttled(parts, bytes_max - size, send)
        return size

    def _take_turns(
        self,
        queue: deque[Subscription],
        credit_bytes: int,
        parts: list[Buffer],
        bytes_max: int,
        send: Send,
    ) -> int:
        size = 0
        for _ in range(len(queue)):
            used = self.slow_in_flight_bytes
            if queue is not self._slow:
                used = self.in_flight_bytes - used
            if size >= bytes_max or (used and used >= credit_bytes):
                break
            subscription = queue.popleft()
            subscription.queued = False
            if subscription.active:
                size += send(parts, subscription, bytes_max - size)
        return size

    def _send_throttled(self, parts: list[Buffer], bytes_max: int, send: Send) -> int:
        """Send to throttled replicas, as far as the throttle rate and flow control allow."""
        queue = self._throttled
        now_ms = self._clock.now_ms()
        credit = self._throttled_credit_bytes
        size = 0
        for _ in range(len(queue)):
            held = self.throttled_in_flight_bytes
            if size >= bytes_max or (held and held >= credit):
                break
            subscription = queue.popleft()
            if not subscription.active:
                continue
            if self._must_wait(now_ms) and subscription.is_throttled_here():
                queue.append(subscription)
                continue
            subscription.queued = False
            if not self._update_throttled(subscription):
                self.add(subscription)  # not throttled any more: change queues
                continue
            size += send(parts, subscription, min(bytes_max - size, credit - held))
        return size

    def message_sent(self, now_ms: int) -> None:
        self._gathering.sent(now_ms)

    def _must_wait(self, now_ms: int) -> bool:
        return self._throttle is not None and self._throttle.wait_ms(now_ms) > 0

    @property
    def _throttled_credit_bytes(self) -> int:
        most = self._credit_bytes // 2
        if self._throttle is None or self._throttle.bytes_per_second == UNLIMITED:
            return min(most, THROTTLED_BYTES_WITHOUT_RATE)
        share = self._throttle.bytes_per_second * THROTTLED_SHARE_MS // 1_000
        return min(most, max(share, THROTTLED_BYTES_MIN))

    # ---- bytes in flight

    def sent(self, subscription: Subscription, size: int, *, is_all: bool) -> None:
        """Count a frame as in flight. `is_all` means that its data ends at the leader's log end."""
        now_ms = self._clock.now_ms()
        subscription.in_flight.append((subscription.position, size, now_ms))
        subscription.gathered_bytes = 0
        may_gather = is_all and not self._catch_up
        subscription.gather_until_ms = now_ms + ARRIVAL_MS_MAX if may_gather else 0
        if self._deferred:
            self._deferred.pop(subscription, None)
        if size < LARGE_BYTES and not subscription.large:
            self._shared_until_ms = now_ms + SHARED_MS
        subscription.large = size >= LARGE_BYTES
        subscription.in_flight_bytes += size
        self.in_flight_bytes += size
        if subscription.slow:
            self.slow_in_flight_bytes += size
        if subscription.throttled:
            self.throttled_in_flight_bytes += size
        if self._throttle is not None and subscription.is_throttled_here():
            self._throttle.take(size, now_ms)
        self._gathering.add(subscription, is_all=is_all)

    def acknowledged(self, subscription: Subscription, log_end_offset: int) -> None:
        """Stop counting frames below `log_end_offset` as in flight, and measure the round trip."""
        in_flight = subscription.in_flight
        freed = taken_ms = 0
        while in_flight and in_flight[0][0] <= log_end_offset:
            _, size, sent_ms = in_flight.popleft()
            freed += size
        if freed and (freed >= QUIET_BYTES or self._round_trip_ms > 1):
            taken_ms = self._clock.now_ms() - sent_ms
            self._round_trip_ms = min(self._round_trip_ms, taken_ms)
        if freed < QUIET_BYTES or taken_ms < self._round_trip_ms + LATE_MS:
            subscription.gather_until_ms = 0
        self._free(subscription, freed)

    def forget(self, subscription: Subscription) -> None:
        """Stop counting an ended subscription's bytes as in flight."""
        self._free(subscription, subscription.in_flight_bytes)
        subscription.in_flight.clear()

    def speed_changed(self, subscription: Subscription) -> None:
        """Handle a follower's disk becoming slow or recovering. Replicas on slow disks have their
        own limit on unacknowledged bytes, so the subscription's bytes move to the other count."""
        held = subscription.in_flight_bytes
        self.slow_in_flight_bytes += held if subscription.slow else -held
        if subscription.queued and not subscription.slow and subscription in self._slow:
            self._slow.remove(subscription)
            self._others.append(subscription)
        self.wake_if_waiting()

    def _free(self, subscription: Subscription, size: int) -> None:
        subscription.in_flight_bytes -= size
        self.in_flight_bytes -= size
        if subscription.slow:
            self.slow_in_flight_bytes -= size
        if subscription.throttled:
            self.throttled_in_flight_bytes -= size

    def _update_throttled(self, subscription: Subscription) -> bool:
        """Refresh and return `subscription.throttled`, since the topic's settings can change."""
        throttled = subscription.is_throttled()
        if throttled is not subscription.throttled:
            subscription.throttled = throttled
            held = subscription.in_flight_bytes
            self.throttled_in_flight_bytes += held if throttled else -held
        return throttled
