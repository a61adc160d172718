"""Decides which moves healing begins and cancels next. Pure.

Each round starts from the metadata and the latest reports, and does the first of these that
applies. It keeps no plan, so there is none that a failover, a pause or a user could outdate.

1. Cancel its own moves that cannot end, or are not needed any more.
2. Replace the replicas of dead brokers.
3. Fill the brokers that await it.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Final

from controller.demotion import drained_brokers
from controller.generated import control_pb2
from controller.generated import metadata_pb2 as pb
from controller.healing.disks import Disks
from controller.healing.history import History
from controller.healing_policy import Policy, is_paused
from controller.state import ClusterState, MoveReason, PartitionMetadata
from ottla.core.healing import HealingMove, HealingStatus, Obstacle
from ottla.core.problems import named
from ottla.core.reassignment.planner import Broker, Change, PartitionPlace, Wishes, plan
from ottla.core.units import time_text

COPIES_MAX: Final = 50
COPY_BYTES_MAX: Final = 1 << 30
"""A broker receives no further replica while it has so many replicas, or bytes, to copy."""
MOVES_MAX: Final = 1_000
"""For one command, and for the status."""
REPORTS_MS_MAX: Final = 30_000
"""After this time, replicas are replaced without the reports that are missing."""
STALLED_MS: Final = 600_000


@dataclass(frozen=True, slots=True)
class Outcome:
    command: pb.Heal
    explanations: Mapping[tuple[str, int], str]
    """For each move of the command, by topic and partition."""
    status: HealingStatus
    needs_reports: bool


def decide_round(
    state: ClusterState,
    reports: Mapping[int, control_pb2.DiskReport],
    policy: Policy,
    history: History,
    now_ms: int,
) -> Outcome:
    """`reports` are by broker id. This updates `history`."""
    partitions = [one for topic in state.topics.values() for one in topic.partitions]
    history.on_brokers(state, {b for one in partitions for b in one.replicas}, now_ms)
    return _Round(state, partitions, Disks(reports), policy, history).decide()


class _Round:
    def __init__(
        self,
        state: ClusterState,
        partitions: Sequence[PartitionMetadata],
        disks: Disks,
        policy: Policy,
        history: History,
    ) -> None:
        self._state = state
        self._partitions = partitions
        self._disks = disks
        self._policy = policy
        self._history = history
        self._now_ms = history.now_ms
        self._absent_ms = {b: self._now_ms - ms for b, ms in history.absent_since_ms.items()}
        self._dead = {b for b, ms in self._absent_ms.items() if ms >= policy.delay_ms}
        self._live = {b for b in state.brokers if state.is_active(b)}
        self._drained = drained_brokers(state)
        self._new = {b for b in self._live - self._drained if state.brokers[b].awaits_fill}
        self._moving = [one for one in partitions if one.move_reason]
        self._copying = [(p, b) for p in self._moving for b in p.adding_replicas if b not in p.isr]
        self._silent = self._live - disks.reports.keys()
        asked_ms = history.asked_since_ms
        self._is_patient = (
            asked_ms is None or self._now_ms - max(asked_ms, history.started_ms) < REPORTS_MS_MAX
        )
        self._command = pb.Heal()
        self._explanations: dict[tuple[str, int], str] = {}
        self._waiting: list[str] = []
        self._obstacles: list[Obstacle] = []

    def decide(self) -> Outcome:
        for broker_id in sorted(self._absent_ms.keys() - self._dead):
            left = time_text((self._policy.delay_ms - self._absent_ms[broker_id]) / 1000)
            self._waiting.append(f"broker {broker_id} is down, and counts as dead in {left}")
        self._history.on_full({b for one, b in self._copying if b in one.full_replicas})
        if self._dead or self._new:
            for broker_id, at_ms in sorted(self._history.retry_at_ms.items()):
                left = time_text((at_ms - self._now_ms) / 1000)
                self._waiting.append(
                    f"broker {broker_id} could not store a replica, and receives none for {left}"
                )
        is_held = self._is_held()
        if not is_held:
            for step in (self._cancel, self._replace, self._fill):
                if not self._command.moves:
                    step()
        needs_reports = bool(self._moving or (not is_held and (self._dead or self._new)))
        self._history.on_round(
            {(p.topic_id, p.index, b): self._disks.bytes_left(p, b) for p, b in self._copying},
            needs_reports=needs_reports,
        )
        if self._now_ms - self._history.progress_ms >= STALLED_MS:
            self._block(
                [one for one, _ in self._copying],
                "the new replicas of {} do not catch up",
                "run 'ottla doctor', and raise ottla.healing.bytes.per.second if producers write "
                "faster than that",
            )
        return Outcome(self._command, self._explanations, self._status(), needs_reports)

    def _is_held(self) -> bool:
        """Whether a pause or an outage forbids all changes."""
        outage_ms = self._history.outage_ms
        if is_paused(self._state):
            cause = f"it is paused, and the replicas of {_brokers(self._dead)} are missing"
            remedy = "run 'ottla healing resume'"
        elif outage_ms == self._now_ms:
            cause = f"{_brokers(self._absent_ms)} are down together, which looks like an outage"
            remedy = "start them, or run 'ottla broker unregister' for each that will not return"
        elif outage_ms is not None and self._now_ms - outage_ms < self._policy.settle_ms:
            self._waiting.append("an outage has just ended, and more brokers may return")
            return True
        else:
            return False
        if self._dead:
            self._obstacles.append(Obstacle(cause, remedy))
        return True

    # ---- the three steps

    def _cancel(self) -> None:
        for one in self._moving:
            behind = [b for b in one.adding_replicas if b not in one.isr]
            if not behind or one.leader_id is None:
                continue
            removing = {*one.removing_replicas}
            if unable := {*behind} & {*self._dead, *self._drained, *one.full_replicas}:
                why = f"{_brokers(unable)} cannot receive it"
            elif self._needs_dead_replica(one):
                why = "the dead replica may have records that the others lack"
            elif one.move_reason is MoveReason.REPLACE and (
                {*one.original_replicas} <= {*one.isr} and removing.isdisjoint(self._drained)
            ):
                why = f"{_brokers(removing)} returned"
            else:
                continue
            # A new replica that is in sync stays.
            back = iter(sorted(removing, key=lambda b: (b in self._dead, b)))
            target = [next(back) if b in behind else b for b in one.target_replicas]
            self._move(one, target, one.move_reason, f"the move is cancelled: {why}")

    def _replace(self) -> None:
        if not self._dead:
            return
        movable: set[PartitionMetadata] = set()
        unmovable: dict[Obstacle, list[PartitionMetadata]] = {}
        for one in self._partitions:
            if self._dead.isdisjoint(one.target_replicas if one.isr else one.replicas):
                continue
            if (obstacle := self._obstacle_of(one)) is None:
                movable.add(one)
            else:
                unmovable.setdefault(obstacle, []).append(one)
        for obstacle, partitions in unmovable.items():
            self._block(partitions, obstacle.cause, obstacle.remedy)
        if not movable or (self._is_patient and self._awaits_reports()):
            return
        changes = self._plan(
            lambda one: one in movable and not self._disks.is_outdated(one),
            Wishes(keep=True, partial=True),
        )
        self._begin(changes, MoveReason.REPLACE)
        if changes or self._is_replacing() or self._absent_ms.keys() - self._dead:
            return
        self._awaits_reports()
        self._block(
            movable,
            f"no broker can receive the replicas of {{}} from {_brokers(self._dead)}",
            "start the broker again, add one in its rack, or free disk space: healing fills a disk "
            f"up to {self._policy.disk_percent_max} %",
        )

    def _fill(self) -> None:
        if not self._new:
            return
        if (why := self._fill_delay()) is not None:
            self._waiting.append(f"{_brokers(self._new)} will be filled once {why}")
            return
        if self._awaits_reports():
            return
        changes = self._plan(self._is_steady, Wishes(fill=frozenset(self._new), partial=True))
        self._begin(changes, MoveReason.FILL)
        if changes or self._copying:
            return
        free = self._free_bytes()
        if full := [b for b in self._new if free.get(b, -1) < 0]:
            percent = self._policy.disk_percent_max
            cause = f"{_brokers(full)} cannot be filled: a disk is above {percent} %"
            remedy = "free space, such as folders that end in -stray, or raise the setting "
            self._obstacles.append(Obstacle(cause, remedy + "ottla.healing.disk.max.percent"))
        if all(self._is_steady(p) for p in self._partitions if self._dead.isdisjoint(p.replicas)):
            self._command.filled_broker_ids.extend(
                sorted(self._new.difference(full, self._history.retry_at_ms))
            )
        else:
            self._waiting.append(
                f"{_brokers(self._new)} will be filled once all replicas are in sync"
            )

    # ---- conditions

    def _obstacle_of(self, one: PartitionMetadata) -> Obstacle | None:
        """Why the dead replica of a partition must stay. The cause has a place for the names."""
        if one.leader_id is None:
            return Obstacle(
                "no live replica is known to have all records of {}",
                "start the dead broker, or accept a loss with 'ottla leader elect --unclean'",
            )
        if one.is_reassigning and not one.move_reason:
            return Obstacle(
                "a user's reassignment of {} waits for a dead broker",
                "start that broker, or run 'ottla reassign cancel'",
            )
        if self._needs_dead_replica(one):
            return Obstacle(
                "a dead broker may have the only copy of some records of {}",
                "start that broker, or give the copy up with 'ottla broker drain'",
            )
        return None

    def _needs_dead_replica(self, one: PartitionMetadata) -> bool:
        dead = self._dead.intersection(one.original_replicas)
        return bool(dead) and (
            not dead.isdisjoint(one.unmatched_replicas) or self._disks.is_damaged(one)
        )

    def _is_replacing(self) -> bool:
        return any(one.move_reason is MoveReason.REPLACE for one, _ in self._copying)

    def _fill_delay(self) -> str | None:
        if self._absent_ms.keys() - self._dead:
            return "all brokers are live"
        if self._now_ms - self._history.started_ms < self._policy.settle_ms:
            return f"no broker has started for {time_text(self._policy.settle_ms / 1000)}"
        if self._is_replacing():
            return "the dead replicas are replaced"
        if any(one.is_reassigning and not one.move_reason for one in self._partitions):
            return "the reassignments of users have ended"
        if any(self._is_restoring(topic_id) for topic_id in self._state.restores):
            return "the restore has ended"
        return None

    def _is_restoring(self, topic_id: bytes) -> bool:
        return topic_id in self._state.topics and not self._state.restores[topic_id].is_finished

    def _is_steady(self, one: PartitionMetadata) -> bool:
        """Whether a fill may move the partition. A full disk is a reason to move, not to wait."""
        return (
            not one.is_reassigning
            and not one.unmatched_replicas
            and all(
                b in one.isr or (b in one.full_replicas and b in self._live) for b in one.replicas
            )
            and self._disks.is_known(one)
        )

    def _awaits_reports(self) -> bool:
        cause = f"the sizes of the logs of {_brokers(self._silent)} are unknown"
        if self._silent and self._is_patient:
            self._waiting.append(cause)
        elif self._silent:
            self._obstacles.append(Obstacle(cause, "look for a hanging disk with 'ottla doctor'"))
        return bool(self._silent)

    # ---- moves

    def _free_bytes(self) -> dict[int, int]:
        return self._disks.free_bytes(self._partitions, self._policy.disk_percent_max)

    def _plan(
        self, may_move: Callable[[PartitionMetadata], bool], wishes: Wishes
    ) -> list[tuple[PartitionMetadata, Change]]:
        """Plan as if all reassignments had ended. An absent broker keeps its replicas until it is
        dead, and its rack waits for it."""
        free, known = self._free_bytes(), self._state.brokers
        able = self._live - {b for one, b in self._copying if b in one.offline_replicas}
        able.difference_update(self._history.retry_at_ms)
        brokers = [
            Broker(
                b,
                known[b].rack if b in known else None,
                free.get(b, -1) if b in able else -1,
                is_drained=b in self._drained,
                is_dead=b in self._dead,
            )
            for b in sorted(self._live | self._absent_ms.keys())
        ]
        by_name = {self._name(one): one for one in self._partitions}
        places = [
            PartitionPlace(*name, p.target_replicas, self._disks.size_bytes(p), not may_move(p))
            for name, p in by_name.items()
        ]
        return [(by_name[one.topic, one.index], one) for one in plan(places, brokers, wishes)]

    def _begin(self, changes: list[tuple[PartitionMetadata, Change]], reason: MoveReason) -> None:
        """Begin as many changes as the limits allow, those with the fewest copies first."""
        copies: Counter[int] = Counter()
        bytes_left: Counter[int] = Counter()
        for one, broker_id in self._copying:
            if one.leader_id is not None:
                copies[broker_id] += 1
                bytes_left[broker_id] += self._disks.bytes_left(one, broker_id)

        def urgency(pair: tuple[PartitionMetadata, Change]) -> tuple[int, ...]:
            one, change = pair
            if reason is MoveReason.FILL:  # the planner's order, so that later plans continue it
                return (-change.size_bytes,)
            return len(one.isr), not self._state.topics[one.topic_id].internal, change.size_bytes

        for one, change in sorted(changes, key=urgency):
            if all(copies[b] < COPIES_MAX and bytes_left[b] < COPY_BYTES_MAX for b in change.added):
                copies.update(change.added)
                bytes_left.update(dict.fromkeys(change.added, change.size_bytes))
                if reason is MoveReason.REPLACE:
                    why = f"it replaces the dead {_brokers(change.removed)}"
                else:
                    why = f"it fills {_brokers(change.added or change.after[:1])}"
                self._move(one, change.after, reason, why)

    def _move(
        self, one: PartitionMetadata, target: Sequence[int], reason: MoveReason, why: str
    ) -> None:
        if len(self._command.moves) < MOVES_MAX:
            self._command.moves.add(
                topic_id=one.topic_id,
                index=one.index,
                partition_epoch=one.partition_epoch,
                target=target,
                reason=reason,
            )
            text = f"from {[*one.target_replicas]} to {[*target]}: {why}"
            self._explanations[self._name(one)] = text

    # ---- the status

    def _name(self, one: PartitionMetadata) -> tuple[str, int]:
        return self._state.topics[one.topic_id].name, one.index

    def _block(self, partitions: Iterable[PartitionMetadata], cause: str, remedy: str) -> None:
        names = [f"{topic}-{index}" for topic, index in sorted({*map(self._name, partitions)})]
        self._obstacles.append(Obstacle(cause.format(named("partition", names)), remedy))

    def _status(self) -> HealingStatus:
        moves = tuple(
            HealingMove(
                *self._name(one),
                one.adding_replicas,
                one.removing_replicas,
                one.move_reason.name.lower(),
                sum(self._disks.bytes_left(one, b) for b in one.adding_replicas),
            )
            for one in self._moving[:MOVES_MAX]
        )
        states = {
            "paused": is_paused(self._state),
            "blocked": self._obstacles,
            "moving": moves or self._command.ListFields(),
            "waiting": self._waiting or self._dead,
        }
        return HealingStatus(
            next((name for name, applies in states.items() if applies), "idle"),
            moves,
            tuple(dict.fromkeys(self._waiting)),
            tuple(dict.fromkeys(self._obstacles)),
        )


def _brokers(broker_ids: Iterable[int]) -> str:
    ids = sorted(broker_ids)
    return f"broker{'' if len(ids) == 1 else 's'} {', '.join(map(str, ids))}"
