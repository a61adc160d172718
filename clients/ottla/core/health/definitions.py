"""Defines when a partition is under-replicated and when a voter is absent. Pure.

`ottla doctor`, the readiness check, the check whether a node may stop (ok_to_stop.py), the metrics
and the topic listings all use these definitions, so they agree with each other.

A replica that a reassignment is adding does not count as lagging (KIP-352). It does not raise the
number of replicas that a write needs either (SAFETY.md, rule 6).

A *voter* is a controller that votes in the Raft quorum.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final, Protocol

VOTER_SILENT_MS: Final = 5_000
"""A voter is absent if it has not responded to the active controller for longer than this."""
ACTIVE_MS: Final = 600_000
"""How long a group, topic or partition counts as active after its last use."""


class Assignment(Protocol):
    """The brokers of a partition. `replicas` includes `adding_replicas`."""

    @property
    def replicas(self) -> tuple[int, ...]: ...
    @property
    def adding_replicas(self) -> tuple[int, ...]: ...


class AssignmentWithIsr(Assignment, Protocol):
    """An assignment and its ISR."""

    @property
    def isr(self) -> tuple[int, ...]: ...


@dataclass(frozen=True, slots=True)
class PartitionState:
    """One partition as the cluster describes it. `replicas` includes `adding_replicas`."""

    topic: str
    index: int
    leader_id: int | None
    replicas: tuple[int, ...]
    isr: tuple[int, ...]
    min_insync_replicas: int = 1
    adding_replicas: tuple[int, ...] = ()


def lagging_replicas(partition: AssignmentWithIsr) -> list[int]:
    """Return the replicas that should be in sync and are not.

    If there are any, the partition is under-replicated.
    """
    isr, adding = partition.isr, partition.adding_replicas
    return [
        replica for replica in partition.replicas if replica not in isr and replica not in adding
    ]


def effective_min_isr(partition: Assignment, min_insync_replicas: int | None) -> int:
    """Return the size of the smallest ISR that accepts writes with acks=all.

    Replicas that a move is adding do not count. `min_insync_replicas` is None if nobody has set it.
    """
    replica_count = len(partition.replicas) - len(partition.adding_replicas)
    return min(min_insync_replicas or default_min_isr(replica_count), replica_count)


def default_min_isr(replica_count: int) -> int:
    """Return the min.insync.replicas of a partition for which nobody has set one.

    A record is acknowledged on two disks if that still allows one replica to be down.
    """
    return 2 if replica_count >= 3 else 1


def is_voter_absent(silent_ms: int | None) -> bool:
    """Return whether a voter is absent.

    `silent_ms` is None if the voter has never responded to this active controller.
    """
    return silent_ms is None or silent_ms > VOTER_SILENT_MS
