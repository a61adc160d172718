"""Implements `Cluster.advance` and `Cluster.reset` by sending commands to all nodes of a test
cluster.

`advance` moves the nodes' clocks forward, and one such move is a *jump*. After a jump, the
coordinators expire sessions, transactions and offsets. The logs are then *aged*: retention and
compaction run at once with the new time. `reset` deletes all topics and groups.

Each command first waits until the group and transaction coordinators are ready. broker/node/testing
executes the commands inside a node.
"""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from functools import partial
from typing import Final

from ottla.core.clock import Jump, SystemClock
from ottla.core.errors import OttlaError
from ottla.tools.local.control import Control
from ottla.tools.local.unpatched import monotonic, sleep

AHEAD_MS_MAX: Final = 100 * 366 * 86_400_000
"""How far the clocks may be ahead of the real time in total, which is about 100 years."""
JUMPS_MAX: Final = 10_000
FIRST_JUMP_MS_MAX: Final = 1_800_000
"""The length of the first jump, which is the longest session timeout that brokers allow by default.

A longer advance is split into two jumps. Sessions and transactions time out in the first jump.
Their offsets and records can only expire after that, so they expire in the second jump.
"""
FAILOVER_SECONDS_MAX: Final = 20.0
FAILOVERS_MAX: Final = 10


_POLL_SECONDS: Final = 0.01


SECONDS_MAX: Final = 60.0
"""How long `clear` keeps retrying before the reset fails."""
_RETRY_SECONDS: Final = 0.05
_LOG_AGEING_ROUNDS_MAX = 30
_IDLE_COMPACTION_ROUNDS_MAX = 8
"""`age_logs` stops after this many rounds in which no log was compacted.

Replicas need a few messages to agree that a tombstone may be removed. If a replica is offline, they
never agree, so the wait must be limited.
"""


class ClusterTime:
    """The time of one cluster, which moves forward in jumps."""

    def __init__(self, control: Control) -> None:
        self._control = control
        self._jumps: list[Jump] = []

    def now(self) -> datetime:
        timestamp_ms = _real_timestamp_ms(read_statuses(self._control)) + self._ahead_ms
        return datetime.fromtimestamp(timestamp_ms / 1000, UTC)

    def advance(self, duration: timedelta, cut_off: set[int], *, heartbeats: bool) -> None:
        """Move the clocks forward by `duration`.

        `cut_off` contains the nodes that cannot reach a quorum, and so can commit nothing.
        """
        duration_ms = round(duration / timedelta(milliseconds=1))
        if duration < timedelta(0):
            raise OttlaError("the clocks cannot move back; reset() returns to the real time")
        if self._ahead_ms + duration_ms > AHEAD_MS_MAX or len(self._jumps) >= JUMPS_MAX:
            raise OttlaError(
                f"the clocks can move by 100 years in all, and {JUMPS_MAX // 2} times; "
                "reset() returns to the real time"
            )
        self._jump(min(duration_ms, FIRST_JUMP_MS_MAX), cut_off, heartbeats)
        if duration_ms > FIRST_JUMP_MS_MAX:
            self._jump(duration_ms - FIRST_JUMP_MS_MAX, cut_off, heartbeats)
        self.age_logs()

    def age_logs(self) -> None:
        """Apply the advanced time to the logs of all nodes, including nodes that missed a jump."""
        idle_rounds = 0
        for _ in range(_LOG_AGEING_ROUNDS_MAX if self._jumps else 0):
            # Each node returns whether it has compacted a log, and whether expired tombstones wait
            # for other replicas.
            results = [*filter(None, self._control.call_all("age_logs").values())]
            idle_rounds = 0 if any(compacted for compacted, _ in results) else idle_rounds + 1
            if idle_rounds == _IDLE_COMPACTION_ROUNDS_MAX or not any(waits for _, waits in results):
                return
            sleep(0.02)

    def reset(self) -> None:
        if self._jumps:
            self._set_jumps([])

    @property
    def _ahead_ms(self) -> int:
        return self._jumps[-1].ahead_ms if self._jumps else 0

    def _jump(self, skipped_ms: int, cut_off: set[int], heartbeats: bool) -> None:
        """Move the clocks by `skipped_ms`, and let the coordinators expire what is due."""
        find_fault = partial(_why_coordinators_not_ready, cut_off)
        statuses = wait_statuses(self._control, find_fault, FAILOVER_SECONDS_MAX)
        self._set_jumps(
            [*self._jumps, Jump(_real_timestamp_ms(statuses), self._ahead_ms + skipped_ms)]
        )
        sleep(0.001)  # no later record may have the timestamp of the jump
        for _ in range(FAILOVERS_MAX):
            before = newest_status(statuses)
            serving = {node_id for node_id, status in statuses.items() if status.active} - cut_off
            node_ids = [node_id for node_id in before.active if node_id in serving]
            self._control.call_all(
                "expire", node_ids=node_ids, skipped_ms=skipped_ms, heartbeats=heartbeats
            )
            statuses = wait_statuses(self._control, find_fault, FAILOVER_SECONDS_MAX)
            if newest_status(statuses).election_count == before.election_count:
                return
            skipped_ms = 0  # new coordinators finish the work, but no session may age twice
        raise OttlaError("cannot advance: the coordinators keep failing over")

    def _set_jumps(self, jumps: list[Jump]) -> None:
        self._control.keep("set_clock", jumps=jumps)
        self._jumps = jumps


def _real_timestamp_ms(statuses: Mapping[int, Status]) -> int:
    """Return the real time, from the nodes if possible.

    A test may have frozen the time of its own process.
    """
    return max((s.timestamp_ms for s in statuses.values()), default=SystemClock().timestamp_ms())


def _why_coordinators_not_ready(cut_off: set[int], statuses: Mapping[int, Status]) -> str | None:
    missing = set(newest_status(statuses).coordinators) - (set(ready_brokers(statuses)) - cut_off)
    if not missing:
        return None
    return (
        f"cannot advance: the coordinators of broker {min(missing)} neither work nor fail over; "
        "start, resume or heal the nodes first"
    )


@dataclass(frozen=True, slots=True)
class Status:
    """One node's view of the cluster. The defaults describe a node that does not serve clients."""

    timestamp_ms: int
    """The node's real time, without the jumps."""
    metadata_offset: int = 0
    active: Sequence[int] = ()
    """The brokers that are neither fenced nor stopping."""
    coordinators: Sequence[int] = ()
    """The brokers that lead a partition of an internal topic."""
    election_count: int = 0
    """The sum of the leader epochs of the internal topics' partitions."""
    is_loaded: bool = False
    """Whether this node has loaded all partitions of internal topics that it leads."""
    is_in_sync: bool = False
    """Whether all replicas of the internal topics are in sync."""


def read_statuses(control: Control) -> dict[int, Status]:
    """Return the status of each node that is running and not paused."""
    return {node_id: Status(**fields) for node_id, fields in control.call_all("status").items()}


def newest_status(statuses: Mapping[int, Status]) -> Status:
    """Return the status of the node with the newest metadata."""
    return max(statuses.values(), key=lambda status: status.metadata_offset, default=Status(0))


def ready_brokers(statuses: Mapping[int, Status]) -> list[int]:
    """Return the active brokers that have the newest metadata and loaded coordinators."""
    view = newest_status(statuses)
    return [
        node_id
        for node_id, status in statuses.items()
        if node_id in view.active
        and status.is_loaded
        and status.metadata_offset == view.metadata_offset
    ]


def wait_statuses(
    control: Control, find_fault: Callable[[Mapping[int, Status]], str | None], seconds_max: float
) -> dict[int, Status]:
    """Poll the nodes' statuses until `find_fault` returns None, and return those statuses.

    `find_fault` returns a description of whatever is not ready yet. After `seconds_max`, this
    function raises OttlaError with that description.
    """
    deadline = monotonic() + seconds_max
    while True:
        statuses = read_statuses(control)
        fault = find_fault(statuses)
        if fault is None:
            return statuses
        if monotonic() > deadline:
            raise OttlaError(fault)
        sleep(_POLL_SECONDS)


@contextlib.contextmanager
def blocking_other_clients(control: Control) -> Iterator[None]:
    """Block other clients' topic lookups, topic creations and group joins during the block."""
    control.keep("hold_clients", on=True)
    try:
        yield
    finally:
        control.keep("hold_clients", on=False)


def clear(
    control: Control, node_ids: Sequence[int], keep_topics: Sequence[str], users: Sequence[str]
) -> None:
    """Clear the metadata and the coordinators of all nodes.

    This retries, because a fault of the last test may still cause a failover.
    """
    deadline = monotonic() + SECONDS_MAX

    def find_fault(statuses: Mapping[int, Status]) -> str | None:
        if missing := set(node_ids) - set(ready_brokers(statuses)):
            return f"broker {min(missing)} is not ready; see its log"
        return None if newest_status(statuses).is_in_sync else "the internal topics are not in sync"

    def wait_healthy() -> Status:
        return newest_status(wait_statuses(control, find_fault, deadline - monotonic()))

    while True:
        try:
            before = wait_healthy()
            control.call(node_ids[0], "clear_metadata", keep_topics=keep_topics, users=users)
            control.call_all("clear_coordinators")
            # If a coordinator moved during the command, its old broker and its new broker may both
            # have skipped it. Try again in that case.
            if wait_healthy().election_count != before.election_count:
                raise OttlaError("its coordinators keep failing over")
            return
        except OttlaError as error:
            if monotonic() > deadline:
                raise OttlaError(f"cannot reset the cluster: {error}") from None
        sleep(_RETRY_SECONDS)
