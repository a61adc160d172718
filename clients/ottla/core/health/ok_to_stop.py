"""Checks whether stopping one node would block writes or cost the controller quorum its majority.
Pure.

The result describes one moment and takes no lock. If two nodes are checked at the same time, each
may be allowed to stop although stopping both is unsafe. The caller must pass every partition of the
node, including those of internal topics.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from typing import Final

from ottla.core.health.definitions import PartitionState as PartitionState
from ottla.core.health.definitions import effective_min_isr
from ottla.core.health.problems import named
from ottla.core.health.steps import Action, Step, command_step, manual_step, remedy_text

FAULT_TOLERANT_VOTERS_MIN: Final = 3
"""The smallest quorum that keeps its majority while one voter is stopped."""
VOTER_SILENT_MS_MAX: Final = 1_000
"""The longest time since a voter's last response for which it is up to date (inclusive)."""
VOTER_LAG_MAX: Final = 100
"""The most metadata log entries that a voter may lag by and still be up to date (inclusive).

A healthy voter of a busy quorum lacks a few at any moment.
"""


@dataclass(frozen=True, slots=True)
class VoterState:
    """One voter as the active controller sees it. Its values are None until it has responded."""

    node_id: int
    silent_ms: int | None
    lag: int | None

    @property
    def is_current(self) -> bool:
        """Whether the voter has responded recently and has nearly all of the metadata log."""
        if self.silent_ms is None or self.lag is None:
            return False
        return self.silent_ms <= VOTER_SILENT_MS_MAX and self.lag <= VOTER_LAG_MAX


@dataclass(frozen=True, slots=True)
class Obstacle:
    """One reason why a node must not stop. Only `partitions` and `str()` contain topic names."""

    reason: str
    partitions: tuple[str, ...] = ()
    is_permanent: bool = False
    """Whether waiting cannot help, because there are too few replicas or voters even when all of
    them are in sync.
    """
    steps: tuple[Step, ...] = ()
    """The steps that remove the obstacle. `reason` ends with their text."""

    def __str__(self) -> str:
        if not self.partitions:
            return self.reason
        return f"{named('partition', self.partitions)}: {self.reason}"


def obstacles_to_stop(
    node_id: int,
    *,
    partitions: Iterable[PartitionState],
    live_brokers: Collection[int],
    voters: Sequence[VoterState] | None,
    machine: Collection[int] = (),
    controller_count: int = 0,
) -> list[Obstacle]:
    """Return the reasons against a stop of this node. The list is empty if the node may stop.

    `live_brokers` are neither fenced nor stopping. `voters` is None if no controller is active.
    `machine` lists the brokers that stop together with the node, so their replicas are not counted
    as remaining in sync. `controller_count` is the number of controllers in the settings, or 0 if
    that is unknown.
    """
    if voters is None:
        start = manual_step(Action.START_NODE, "start the controllers")
        return [_make_obstacle("no controller is active, so no leader can move", start)]
    partitions_by_obstacle: dict[Obstacle, list[str]] = {}
    for partition in partitions:
        if (
            partition_obstacle := _partition_obstacle(node_id, partition, live_brokers, machine)
        ) is not None:
            partitions_by_obstacle.setdefault(partition_obstacle, []).append(
                f"{partition.topic}-{partition.index}"
            )
    obstacles = [*_quorum_obstacles(node_id, voters, controller_count)]
    for obstacle, partition_names in partitions_by_obstacle.items():
        partition_names.sort(key=lambda name: name.startswith("_"))  # users' topics are named first
        obstacles.append(replace(obstacle, partitions=tuple(partition_names)))
    return obstacles


def _make_obstacle(cause: str, step: Step, *, is_permanent: bool = False) -> Obstacle:
    return Obstacle(f"{cause}; {remedy_text([step])}", (), is_permanent, (step,))


def _partition_obstacle(
    node_id: int, partition: PartitionState, live: Collection[int], machine: Collection[int]
) -> Obstacle | None:
    """Return a partition's obstacle to the stop, without the partition's name, or None."""
    if node_id not in partition.replicas:
        return None
    if partition.leader_id is None:
        return _leaderless_obstacle(node_id, partition, live)
    other_replicas = {*partition.replicas} - {node_id, *machine}
    in_sync = {
        replica for replica in other_replicas if replica in partition.isr and replica in live
    }
    if len(in_sync) >= effective_min_isr(partition, partition.min_insync_replicas):
        return None
    if node_id not in partition.isr:
        if node_id not in live:
            return None
        text = f"wait until broker {node_id} has caught up"
        wait = manual_step(Action.WAIT, text, node_ids=[node_id])
        return _make_obstacle("writes are already blocked", wait)
    if out_of_sync := other_replicas - in_sync:
        effect = "writes would be blocked" if in_sync else "no in-sync replica would remain"
        text = f"wait until broker {_join_with_or(out_of_sync)} is in sync"
        if out_of_sync.issubset(partition.adding_replicas):
            text += (
                ", which takes until a move has copied the partition ('ottla reassign status'); "
                "a higher --throttle shortens that"
            )
        return _make_obstacle(effect, manual_step(Action.WAIT, text, node_ids=out_of_sync))
    # All replicas elsewhere are in sync, but there are too few of them, so waiting cannot help.
    if len(partition.replicas) - len(other_replicas) > 1:
        cause = "several replicas are on this machine"
        if {*live} - {*partition.replicas, *machine}:
            return _make_obstacle(
                cause, command_step("spread them with {}", "reassign", "rebalance")
            )
        return _make_obstacle(
            cause, manual_step(Action.ADD_BROKER, "add a machine"), is_permanent=True
        )
    if not other_replicas:
        return _only_replica_obstacle(node_id)
    step = manual_step(Action.CHANGE_SETTINGS, "lower it, or add a replica")
    return _make_obstacle("min.insync.replicas requires every replica", step, is_permanent=True)


def _leaderless_obstacle(
    node_id: int, partition: PartitionState, live: Collection[int]
) -> Obstacle | None:
    """Return the obstacle to the stop for a partition without a leader, or None.

    No replica is known to be complete, so the election may need each live replica.
    """
    if node_id not in live:
        return None
    if partition.replicas == (node_id,):
        return _only_replica_obstacle(node_id)
    step = manual_step(Action.INVESTIGATE, "'ottla doctor' shows the cause")
    if stopped := [replica for replica in partition.replicas if replica not in live]:
        step = manual_step(
            Action.START_NODE, f"start broker {_join_with_or(stopped)}", node_ids=stopped
        )
    return _make_obstacle(f"there is no leader, and the election may need broker {node_id}", step)


def _only_replica_obstacle(node_id: int) -> Obstacle:
    step = manual_step(Action.CHANGE_SETTINGS, "add replicas with 'ottla reassign'")
    return _make_obstacle(f"broker {node_id} has the only replica", step, is_permanent=True)


def _quorum_obstacles(
    node_id: int, voters: Sequence[VoterState], controller_count: int
) -> Iterator[Obstacle]:
    """Yield an obstacle if the node is a voter and the other up-to-date voters are no majority."""
    other_voters = [voter for voter in voters if voter.node_id != node_id]
    lagging_ids = [voter.node_id for voter in other_voters if not voter.is_current]
    if len(other_voters) == len(voters) or 2 * (len(other_voters) - len(lagging_ids)) > len(voters):
        return
    effect = "the quorum would lose its majority"
    if lagging_ids:
        text = f"wait until controller {_join_with_or(lagging_ids)} has caught up"
        yield _make_obstacle(effect, manual_step(Action.WAIT, text, node_ids=lagging_ids))
    elif controller_count >= FAULT_TOLERANT_VOTERS_MIN:
        effect += f", because only {len(voters)} of {controller_count} controllers are voters"
        text = "follow the steps that the other controllers report in /health/ready"
        yield _make_obstacle(effect, manual_step(Action.INVESTIGATE, text))
    else:
        step = manual_step(Action.CHANGE_SETTINGS, f"run three controllers, not {len(voters)}")
        yield _make_obstacle(effect, step, is_permanent=True)


def _join_with_or(node_ids: Iterable[int]) -> str:
    return " or ".join(map(str, sorted(node_ids)))
