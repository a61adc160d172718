"""The clocks through which all code reads the time.

Monotonic time is called `now_ms` and measures intervals. Wall time is called `timestamp_ms`, and
records contain it. The two are never mixed: a lease must not depend on a wall clock, which can be
set back.

A node does not trust the wall clock of its machine alone. `ClusterClock` compares that clock with
the *cluster time*, which the active controller sends to the nodes. If the two disagree, the safe
choice depends on the purpose, so there are three ways to read the wall time:

    clock.timestamp_ms()         for timestamps on data; if clocks disagree, the later time
    expiry_timestamp_ms(clock)   for retention and expiry; if they disagree, the earlier time
    client_timestamp_ms(clock)   the best estimate of the true time
"""

from __future__ import annotations

import time
from bisect import bisect_left
from collections.abc import Sequence
from typing import Final, NamedTuple, Protocol

TOLERANCE_MS: Final = 5_000
"""Wall clocks agree if they differ by at most this."""
_USE_CLUSTER_TIME_AFTER_MS: Final = 1_000
"""How long the machine's clock must disagree before the cluster time replaces it."""
_PLAUSIBLE_SUSPEND_MS_MAX: Final = 100 * 86_400_000
"""The largest forward jump that a suspended machine can plausibly explain."""
_CLUSTER_TIME_AGE_MS_MAX: Final = 60_000
"""From this age on, `estimated_wall_time_ms` does not prefer a received cluster time."""
_ANY_CLOCK_OFFSET_MS: Final = range(-(2**63), 2**63)


class Clock(Protocol):
    """The clock of a component. The simulator and unit tests use their own."""

    def now_ms(self) -> int:
        """Return monotonic milliseconds from an arbitrary start."""
        ...

    def timestamp_ms(self) -> int:
        """Return the wall time, in milliseconds since 1970-01-01 UTC."""
        ...


class SystemClock:
    """The machine's clocks."""

    __slots__ = ()

    def now_ms(self) -> int:
        return time.monotonic_ns() // 1_000_000

    def timestamp_ms(self) -> int:
        return time.time_ns() // 1_000_000


class ManualClock:
    """A clock that changes only when a caller advances or sets it."""

    __slots__ = ("_now_ms", "_timestamp_ms")

    def __init__(self, now_ms: int = 0, timestamp_ms: int = 1_700_000_000_000) -> None:
        self._now_ms = now_ms
        self._timestamp_ms = timestamp_ms

    def now_ms(self) -> int:
        return self._now_ms

    def timestamp_ms(self) -> int:
        return self._timestamp_ms

    def advance(self, milliseconds: int) -> None:
        """Move both clocks forward."""
        self._now_ms += milliseconds
        self._timestamp_ms += milliseconds

    def set_wall_time(self, timestamp_ms: int) -> None:
        """Make the wall clock jump, as an administrator or NTP would."""
        self._timestamp_ms = timestamp_ms


class ClusterTime(NamedTuple):
    """The cluster's wall time, which controller/active/timekeeper.py decides."""

    timestamp_ms: int
    has_majority: bool = False
    """Whether the time comes from the clocks of a majority of several controllers."""
    jump_ms: int = 0
    """How far a clock that has jumped is ahead of `timestamp_ms`, while no majority of controllers
    confirms the jump. It is negative if that clock is behind.
    """
    wait_ms: int = 0
    """How long the cluster must run before it accepts the unconfirmed jump."""


class _ReceivedClusterTime(NamedTuple):
    """The last cluster time that the node received, at the monotonic time `now_ms`.

    `differs_since_ms` is when the machine's clock began to disagree, or None if it agrees.
    `is_machine_clock_overruled` means that the cluster time replaces the machine's.
    """

    time: ClusterTime
    now_ms: int
    differs_since_ms: int | None
    is_machine_clock_overruled: bool


class ClusterClock:
    """A node's clock, which uses the machine's wall time while that agrees with the cluster's.

    The cluster's time advances with the monotonic clock, also while the node is disconnected. If
    the two times differ, the cluster's time overrules the machine only if a majority of controllers
    confirms it.

    If the machine's clock jumps ahead by up to 100 days, the machine and its clients may have been
    suspended. The node then uses the machine's time until a majority has contradicted it for a
    second. Any thread may read this clock.
    """

    __slots__ = ("_agreeing_offsets_ms", "_received", "machine")

    def __init__(self, machine: Clock) -> None:
        self.machine = machine
        self._received: _ReceivedClusterTime | None = None
        self._agreeing_offsets_ms = _ANY_CLOCK_OFFSET_MS
        """The machine agrees with the cluster while its wall time minus its monotonic time is in
        this range."""

    def now_ms(self) -> int:
        return self.machine.now_ms()

    def set_time(self, time: ClusterTime) -> None:
        """Record the cluster's time that this node has just received from the controller."""
        now_ms, previous, differs_since_ms = self.now_ms(), self._received, None
        if abs(self.machine.timestamp_ms() - time.timestamp_ms) > TOLERANCE_MS:
            # In the first received time, a difference counts as lasting at once.
            differs_since_ms = (
                now_ms - _USE_CLUSTER_TIME_AFTER_MS
                if previous is None
                else previous.differs_since_ms
            )
            differs_since_ms = now_ms if differs_since_ms is None else differs_since_ms
        is_lasting = (
            differs_since_ms is not None and now_ms - differs_since_ms >= _USE_CLUSTER_TIME_AFTER_MS
        )
        self._received = _ReceivedClusterTime(
            time, now_ms, differs_since_ms, time.has_majority and is_lasting
        )
        cluster_offset_ms = time.timestamp_ms - now_ms
        agreeing_ms = range(cluster_offset_ms - TOLERANCE_MS, cluster_offset_ms + TOLERANCE_MS + 1)
        # The empty range means that an overruled machine clock never counts as agreeing.
        self._agreeing_offsets_ms = (
            range(0) if self._received.is_machine_clock_overruled else agreeing_ms
        )

    def time(self) -> ClusterTime | None:
        """Return the cluster's current time, or None until this node has received one."""
        if (received := self._received) is None:
            return None
        return received.time._replace(timestamp_ms=self._current_cluster_time_ms(received))

    def offset_ms(self) -> int:
        """Return how far the machine's clock is ahead of the cluster's time."""
        received = self._received
        return (
            0
            if received is None
            else self.machine.timestamp_ms() - self._current_cluster_time_ms(received)
        )

    def timestamp_ms(self) -> int:
        """Return the wall time for timestamps on data."""
        machine_ms = self.machine.timestamp_ms()
        if machine_ms - self.machine.now_ms() in self._agreeing_offsets_ms:
            return machine_ms
        return self._timestamp_on_disagreement(machine_ms)

    def _timestamp_on_disagreement(self, machine_ms: int) -> int:
        """Choose between the machine's time and the cluster's time for timestamps on data."""
        received = self._received
        assert received is not None
        cluster_ms = self._current_cluster_time_ms(received)
        if machine_ms < cluster_ms - TOLERANCE_MS:
            return cluster_ms + max(received.time.jump_ms, 0)
        is_implausible = (
            machine_ms > cluster_ms + _PLAUSIBLE_SUSPEND_MS_MAX and received.time.has_majority
        )
        return cluster_ms if received.is_machine_clock_overruled or is_implausible else machine_ms

    def estimated_wall_time_ms(self) -> int:
        """Return the best estimate of the true wall time."""
        received = self._received
        if (
            received
            and received.time.has_majority
            and self.now_ms() - received.now_ms < _CLUSTER_TIME_AGE_MS_MAX
        ):
            return self.expiry_ms()
        return self.timestamp_ms()

    def expiry_ms(self) -> int:
        """Return the wall time for retention and expiry, or 0 until the cluster's time is known."""
        machine_ms, received = self.machine.timestamp_ms(), self._received
        if received is None:
            return 0
        cluster_ms = self._current_cluster_time_ms(received) + min(received.time.jump_ms, 0)
        if abs(machine_ms - cluster_ms) <= TOLERANCE_MS:
            return machine_ms
        return cluster_ms if received.time.has_majority else min(machine_ms, cluster_ms)

    def _current_cluster_time_ms(self, received: _ReceivedClusterTime) -> int:
        """Return the received cluster time, advanced by the monotonic time since its receipt."""
        return received.time.timestamp_ms + self.machine.now_ms() - received.now_ms


class Jump(NamedTuple):
    """A jump of a test's clock.

    After the real time `timestamp_ms` (exclusive), the clock is `ahead_ms` ahead in total.
    """

    timestamp_ms: int
    ahead_ms: int


class MovedClock(SystemClock):
    """The clock of a node whose wall time a test can move forward (`Cluster.advance`).

    Monotonic time stays real, so that no lease, election timer or request time-out notices a jump.

    Clients keep the real time. After a jump of eight days, their new records would seem eight days
    old. The clock therefore remembers when it jumped, and `node_timestamp_ms` translates such
    timestamps. With any other clock, it translates nothing.
    """

    __slots__ = ("_jumps", "ahead_ms", "real")

    def __init__(self, real: Clock | None = None) -> None:
        self.real = real or SystemClock()
        self._jumps: Sequence[Jump] = ()
        self.ahead_ms = 0

    def timestamp_ms(self) -> int:
        return self.real.timestamp_ms() + self.ahead_ms

    def set_jumps(self, jumps: Sequence[Jump]) -> None:
        """Replace all jumps, oldest first. Without any, the clock shows the real time."""
        self._jumps = jumps
        self.ahead_ms = jumps[-1].ahead_ms if jumps else 0

    def moved_timestamp_at(self, timestamp_ms: int) -> int:
        """Return the time that this clock reported at the real time `timestamp_ms`."""
        count = bisect_left(self._jumps, timestamp_ms, key=lambda jump: jump.timestamp_ms)
        return timestamp_ms + (self._jumps[count - 1].ahead_ms if count else 0)


def client_timestamp_ms(clock: Clock) -> int:
    """Return the current wall time of clients, identity providers and certificate authorities."""
    real = clock.real if isinstance(clock, MovedClock) else clock
    return real.estimated_wall_time_ms() if isinstance(real, ClusterClock) else real.timestamp_ms()


def expiry_timestamp_ms(clock: Clock) -> int:
    """Return a time that has certainly been reached, including a test's jumps.

    Only this time may cause a deletion.
    """
    if isinstance(clock, MovedClock):
        return expiry_timestamp_ms(clock.real) + clock.ahead_ms
    return clock.expiry_ms() if isinstance(clock, ClusterClock) else clock.timestamp_ms()


def cluster_clock_of(clock: Clock) -> ClusterClock | None:
    """Return the `ClusterClock` inside `clock`, or None if it has none."""
    real = clock.real if isinstance(clock, MovedClock) else clock
    return real if isinstance(real, ClusterClock) else None


def file_timestamp_ms(clock: Clock, modified_ms: int) -> int:
    """Translate the time of a file, which the machine has stamped, to the time of `clock`."""
    real = cluster_clock_of(clock)
    if real is not None and (offset_ms := real.offset_ms()) < -TOLERANCE_MS:
        modified_ms -= offset_ms
    return node_timestamp_ms(clock, modified_ms)


def node_timestamp_ms(clock: Clock, timestamp_ms: int) -> int:
    """Translate a client's timestamp to the time of `clock`.

    Only a `MovedClock` changes it. A timestamp that is ahead of the real time is returned
    unchanged, because it comes from a client whose clock the test has also moved.
    """
    if isinstance(clock, MovedClock) and timestamp_ms <= client_timestamp_ms(clock):
        return clock.moved_timestamp_at(timestamp_ms)
    return timestamp_ms
