"""Explains to operators why a reassignment is waiting or blocked. Pure.

A *delay* is a reason why a move has not ended: either a plain text, if waiting is enough, or an
`Obstacle`, which also lists the steps that an operator must take. Each text contains `{}`, which is
later replaced by the names of the affected partitions.

Before a replica is removed, a remaining replica (the *verifier*) checks that it has all committed
records. decisions/removal_commands.py describes that proof. `current` is always the current
planning round (planning.py).
"""

from __future__ import annotations

import shlex
from collections.abc import Collection, Hashable, Iterable, Sequence
from dataclasses import dataclass, replace
from typing import Final, TypeAlias

from controller.decisions.removal_commands import removal_verifier_of, replicas_awaiting_removal
from controller.metadata.goals import GoalKind
from controller.metadata.state import ClusterState, PartitionMetadata
from controller.mover.disks import DiskReports
from controller.mover.planning import PlanningRound, is_user_reassignment
from controller.partitions.paused_moves import describe_zero_throttle
from controller.partitions.remedies import (
    if_gone_for_good_text,
    leaderless_steps,
)
from ottla.core.health.problems import named
from ottla.core.health.remedies import (
    PARTITIONS_MAX,
    TOPICS_MAX,
    broker_list_text,
    restart_step,
    start_brokers_step,
)
from ottla.core.health.steps import Action, Step, command_step, manual_step, remedy_text
from ottla.core.text.units import time_text
from ottla.protocol.calls.healing import Obstacle

MOVE_STALLED_AFTER_MS: Final = 600_000
"""A copy or a proof without progress for this time is reported as an obstacle."""
REPORTED_DELAYS_MAX: Final = 10
"""The most waiting texts, and the most obstacles, that are reported. All problems of a node must
fit into one string of Kafka's protocol.
"""
# "The doctor" in these texts is the command `ottla doctor`.
_STALLED_OBSTACLE: Final = Obstacle.with_steps(
    "the new replicas of {} do not catch up",
    manual_step(Action.WAIT, "resolve the other findings of the doctor"),
    manual_step(
        Action.CHANGE_SETTINGS, "raise the throttle or ottla.healing.bytes.per.second"
    ).only_if("if producers write faster than that"),
)
CANCEL_REASSIGNMENT_STEP: Final = command_step("run {}", "reassign", "cancel")


@dataclass(frozen=True, slots=True)
class NoLeaderObstacle:
    """Blocks the moves of partitions without a leader. One remedy covers all of them."""

    unable: frozenset[int]
    """The live brokers whose disk or log has failed or is missing."""

    @classmethod
    def of(cls, current: PlanningRound, partition: PartitionMetadata) -> NoLeaderObstacle:
        return cls(
            frozenset(
                {*partition.offline_replicas, *partition.replicas_missing_directory} & current.live
            )
        )

    def obstacle(
        self, current: PlanningRound, partitions: Collection[PartitionMetadata]
    ) -> Obstacle:
        """Return the cause and the remedy for these partitions."""
        cause, repair = "no live replica is known to have all records of {}", []
        if unable := sorted(self.unable):
            cause += f", and a disk or log of {broker_list_text(unable)} has failed or is missing"
            text = "repair or mount that disk"
            repair = [manual_step(Action.REPAIR_DISK, text, node_ids=unable), restart_step(*unable)]
        failed = {
            broker_id
            for partition in partitions
            for broker_id in self.unable.intersection(partition.offline_replicas)
            if current.disks.is_on_failed_disk(current.state, partition, broker_id)
        }
        with_topics = [(current.name(partition)[0], partition) for partition in partitions]
        steps = leaderless_steps(current.state, with_topics, *repair, failed=failed)
        return Obstacle.with_steps(cause, *steps)


MoveWaitReason: TypeAlias = str | Obstacle | NoLeaderObstacle


class MoveWaitReasons:
    """Collects what moves wait for. A plain text is a delay that ends by itself, and an `Obstacle`
    needs an operator.
    """

    def __init__(self, current: PlanningRound) -> None:
        self.is_copying = False
        """Whether at least one move passed to `explain` is making progress, without a delay."""
        self._round = current
        self._partitions: dict[MoveWaitReason, set[PartitionMetadata]] = {}

    def add(self, delay: MoveWaitReason, *partitions: PartitionMetadata) -> None:
        self._partitions.setdefault(delay, set()).update(partitions)

    def explain(self, moving: Iterable[PartitionMetadata]) -> None:
        """Record the delay of each moving partition that has one."""
        for partition in moving:
            if (delay := _delay_of(self._round, partition)) is not None:
                self.add(delay, partition)
            else:
                self.is_copying = True

    def add_wait_for_earlier_move(self, text: str, partition: PartitionMetadata) -> None:
        """Record that another move has to end first.

        If that move is blocked, its obstacle is recorded instead, because waiting does not help.
        """
        delay = _delay_of(self._round, partition)
        self.add(delay if isinstance(delay, Obstacle | NoLeaderObstacle) else text, partition)

    def note_missing_reports(self) -> bool:
        """Return whether a live broker has not reported its disks.

        If so, record that as a delay.
        """
        silent = self._round.silent
        cause = f"the sizes of the logs of {broker_list_text(silent)} are unknown"
        if silent and self._round.awaits_missing_reports:
            self.add(cause)
        elif silent:
            step = manual_step(Action.REPAIR_DISK, "look for a hanging disk there", node_ids=silent)
            self.add(Obstacle.with_steps(cause, step))
        return bool(silent)

    def add_full_disk_delays(self) -> None:
        """Record a delay for each broker and disk that recently failed to store a new replica, and
        therefore receives none for a while.
        """
        history = self._round.history
        for broker_id, at_ms in sorted(history.retry_at_ms.items()):
            time_left = time_text((at_ms - history.now_ms) / 1000)
            self.add(
                f"broker {broker_id} could not store a replica, and receives none for {time_left}"
            )
        for (broker_id, _), at_ms in sorted(history.barred_until_ms.items()):
            time_left = time_text((at_ms - history.now_ms) / 1000)
            self.add(
                f"a disk of broker {broker_id} could not store a replica, and receives none for "
                f"{time_left}"
            )

    @property
    def waiting(self) -> tuple[str, ...]:
        """The texts of the delays that need no operator, with the partitions' names filled in."""
        texts = [delay for delay in self._partitions if isinstance(delay, str)]
        return tuple(self._with_names(text, text) for text in texts[:REPORTED_DELAYS_MAX])

    @property
    def obstacles(self) -> tuple[Obstacle, ...]:
        """The delays that need an operator, with the partitions' names filled in."""
        blocking_delays = [delay for delay in self._partitions if not isinstance(delay, str)]
        return tuple(map(self._with_partition_names, blocking_delays[:REPORTED_DELAYS_MAX]))

    def _with_partition_names(self, delay: Obstacle | NoLeaderObstacle) -> Obstacle:
        """Return the obstacle with the names of its partitions in its cause and its commands."""
        partitions = self._partitions[delay]
        obstacle = (
            delay.obstacle(self._round, partitions)
            if isinstance(delay, NoLeaderObstacle)
            else delay
        )
        steps = (
            limited
            for step in obstacle.steps
            for limited in _limit_command_to_topics(self._round, step, partitions)
        )
        return Obstacle.with_steps(self._with_names(obstacle.cause, delay), *steps)

    def _with_names(self, text: str, delay: MoveWaitReason) -> str:
        names = sorted(map(self._round.name, self._partitions[delay]))
        return text.format(named("partition", [f"{topic}-{index}" for topic, index in names]))


def _limit_command_to_topics(
    current: PlanningRound, step: Step, partitions: Collection[PartitionMetadata]
) -> list[Step]:
    """Restrict a suggested `ottla reassign` command to the affected topics (at most TOPICS_MAX), so
    that it does not disturb other moves.

    If the command cancels moves and these topics also have unaffected moves, return one command for
    each topic that lists only the affected partitions.
    """
    if step.command[1:2] != ("reassign",):
        return [step]
    names = {*map(current.name, partitions)}
    topics = sorted({topic for topic, _ in names})[:TOPICS_MAX]
    others = {*map(current.name, current.moving)} - names
    if step.command != CANCEL_REASSIGNMENT_STEP.command or not any(
        topic in topics for topic, _ in others
    ):
        return [_step_with_cli_option(step, "--topic", topics)]
    steps: list[Step] = []
    for topic in topics:
        indexes = sorted(index for name, index in names if name == topic)
        cancel = _step_with_cli_option(
            CANCEL_REASSIGNMENT_STEP if steps else step, "--topic", [topic]
        )
        steps.append(_step_with_cli_option(cancel, "--partition", indexes[:PARTITIONS_MAX]))
    return steps


def _step_with_cli_option(step: Step, option: str, values: Sequence[str | int]) -> Step:
    command = (*step.command, *(word for value in values for word in (option, str(value))))
    text = step.text.replace(shlex.join(step.command), shlex.join(command))
    return replace(step, command=command, text=text)


def down_broker_remedy(current: PlanningRound, broker_id: int) -> str:
    """Return the operator's remedy for a broker that is down, but does not yet count as dead."""
    return remedy_text(current.start_or_remove_steps([broker_id]))


def escape_braces(text: str) -> str:
    """Escape the braces in a path or an error, so that it can be part of a delay's text."""
    return text.replace("{", "{{").replace("}", "}}")


def describe_records_at_risk(
    state: ClusterState, disks: DiskReports, partition: PartitionMetadata, broker_id: int
) -> str | None:
    """Describe the records that only this leaving replica may have.

    Returns None if the replica is not about to be removed, or is not known to have such records.
    """
    verifier = removal_verifier_of(state, partition)
    if verifier is None or broker_id not in replicas_awaiting_removal(state, partition):
        return None
    # An unmatched replica has not been in sync since an unclean election.
    if broker_id in partition.unmatched_replicas:
        return "records from before an unclean election"
    needed = disks.verifier_needed_replicas(partition, verifier)
    if broker_id not in needed.replicas:
        return None
    kind = "damaged" if needed.is_damage else "missing"
    return f"the {kind} offsets {needed.base_offset} to {needed.end_offset - 1}"


def _delay_of(current: PlanningRound, partition: PartitionMetadata) -> MoveWaitReason | None:
    """Return why the partition's move is delayed, or None if it is making progress."""
    if partition.leader_id is None:
        return NoLeaderObstacle.of(current, partition)
    state = current.state
    for broker_id in replicas_awaiting_removal(state, partition):
        if (
            records := describe_records_at_risk(state, current.disks, partition, broker_id)
        ) is not None:
            return _needed_replica_delay(current, partition, broker_id, records)
    if (verifier := removal_verifier_of(state, partition)) is not None:
        return _verification_delay(current, partition, verifier)
    # A move waits only for the replicas that it adds.
    if not partition.copying_replicas:
        return _min_isr_delay(current, partition)
    for broker_id in partition.copying_replicas:
        if broker_id not in partition.isr and (
            delay := _unavailable_replica_delay(current, partition, broker_id)
        ):
            return delay
    if (throttle := describe_zero_throttle(state, partition)) is not None:
        return f"the move of {{}} is paused, because {throttle}"
    is_stalled = current.history.now_ms - current.history.progress_ms >= MOVE_STALLED_AFTER_MS
    return _STALLED_OBSTACLE if is_stalled and partition.copying_replicas else None


def proof_progress_by_verifier(current: PlanningRound) -> dict[int, set[Hashable]]:
    """Return the current position of each verifier's proofs, by broker id.

    Callers compare it between rounds to detect a stall.
    """
    proofs: dict[int, set[Hashable]] = {}
    for partition in current.moving:
        if (verifier := removal_verifier_of(current.state, partition)) is not None:
            offset = current.disks.verifier_needed_replicas(partition, verifier).checked_offset
            proofs.setdefault(verifier, set()).add(
                (current.name(partition), partition.replicas, offset)
            )
    return proofs


def _verification_delay(
    current: PlanningRound, partition: PartitionMetadata, verifier_id: int
) -> str | Obstacle:
    """Return the delay of a move that waits for its proof.

    A failed or stalled proof is an obstacle.
    """
    history = current.history
    if failure := current.disks.verifier_needed_replicas(partition, verifier_id).failure:
        why = escape_braces(failure)
    elif (
        history.now_ms - history.proof_progress_ms.get(verifier_id, history.now_ms)
        >= MOVE_STALLED_AFTER_MS
    ):
        why = f"no progress for {time_text(MOVE_STALLED_AFTER_MS / 1000)}"
    else:
        return f"broker {verifier_id} checks its copy of {{}} before another replica leaves"
    text = f"repair what the log of broker {verifier_id} reports"
    return Obstacle.with_steps(
        f"broker {verifier_id} cannot check its copy of {{}}, so no other replica leaves ({why})",
        manual_step(Action.INVESTIGATE, text, node_ids=[verifier_id]),
        restart_step(verifier_id).only_if("if it reports nothing"),
    )


def _min_isr_delay(current: PlanningRound, partition: PartitionMetadata) -> str | Obstacle:
    """Return the delay of a move that only removes replicas, because it lowers the replication
    factor or was cancelled. Such a move waits until enough of the remaining replicas are in sync.
    """
    out_of_sync = [b for b in partition.target_replicas if b not in partition.isr]
    cause = (
        f"the ISR of {{}} would fall below its minimum without "
        f"{broker_list_text({*partition.removing_replicas} & {*partition.isr})}, "
        f"until {broker_list_text(out_of_sync)} {'is' if len(out_of_sync) == 1 else 'are'} in sync"
    )
    if not all(
        isinstance(_unavailable_replica_delay(current, partition, b), Obstacle) for b in out_of_sync
    ):
        return cause
    return Obstacle.with_steps(cause, *_unavailable_replica_steps(current, partition, out_of_sync))


def _needed_replica_delay(
    current: PlanningRound, partition: PartitionMetadata, broker_id: int, records: str
) -> str | Obstacle:
    """Return the delay of a move whose leaving replica may have the only copy of `records`."""
    if broker_id in partition.unmatched_replicas and not _unavailable_replica_delay(
        current, partition, broker_id
    ):
        return f"broker {broker_id} compares its copy of {{}} with the leader's before it leaves"
    words = ("reassign", "give-up", broker_id, "--execute")
    give_up = command_step("accept the loss with {}", *words, loses_records=True)
    text = f"resolve the other findings of the doctor about broker {broker_id}"
    return Obstacle.with_steps(
        f"broker {broker_id} may have the only intact copy of {records} in {{}}",
        manual_step(Action.WAIT, text)
        if broker_id in current.live
        else start_brokers_step([broker_id]),
        give_up.only_if("only if that is impossible"),
    )


def _unavailable_replica_delay(
    current: PlanningRound, partition: PartitionMetadata, broker_id: int
) -> str | Obstacle | None:
    """Return the delay that this broker causes if it is down or cannot store its replica, or else
    None.
    """
    if broker_id not in current.live:
        cause = f"the move of {{}} needs broker {broker_id}, which is down"
        if not current.is_gone(broker_id):
            return f"{cause}; start it"
    elif broker_id in partition.full_replicas or broker_id in partition.offline_replicas:
        cause = f"broker {broker_id} cannot store its replica of {{}}"
    else:
        return None
    return Obstacle.with_steps(cause, *_unavailable_replica_steps(current, partition, [broker_id]))


def repair_disk_step(broker_ids: Collection[int]) -> Step:
    text = f"mend the disk of {broker_list_text(broker_ids)} as the doctor advises"
    return manual_step(Action.REPAIR_DISK, text, node_ids=broker_ids)


def _unavailable_replica_steps(
    current: PlanningRound, partition: PartitionMetadata, broker_ids: Collection[int]
) -> list[Step]:
    """Return the remedy for a move that waits for brokers that are down, or cannot store their
    replica.

    The advice depends on who started the move. For a user's reassignment, draining the broker is
    not suggested, because a drain would wait for that reassignment. For a move of automatic
    healing, cancelling is not suggested, because healing would start the move again.
    """
    down, live = {*broker_ids} - current.live, {*broker_ids} & current.live
    steps = [start_brokers_step(down)] if down else []
    steps += [repair_disk_step(live)] if live else []
    condition = "if that is impossible" if live else if_gone_for_good_text(down)
    if is_user_reassignment(partition):
        return [*steps, CANCEL_REASSIGNMENT_STEP.only_if(condition)]
    is_emptied = current.brokers_with_goal(GoalKind.DRAIN, GoalKind.REMOVE).issuperset(broker_ids)
    if not is_emptied:
        steps += current.broker_emptying_steps(broker_ids, "drain" if live else "remove", condition)
    if partition.outgoing_original_replicas and not partition.move_reason.is_from_healing:
        steps.append(CANCEL_REASSIGNMENT_STEP.only_if("to give up the move"))
    return steps
