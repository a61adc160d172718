"""Short stories of the mover alone, with disks and replication in memory.

A story takes a few hundredths of a second, so these cover far more layouts than whole clusters can.
Its unclean elections may lose records, which no ledger follows here.
"""

from __future__ import annotations

import contextlib
import random

from controller.generated import metadata_pb2 as pb
from controller.metadata.goals import Goal, GoalKind
from controller.mover.history import RETRY_MS
from controller.mover.requests import describe_goal
from ottla.core.errors import ProtocolError
from tests.simulation.ledger import Violation
from tests.simulation.moves.progress import Facts, find_safe_move
from tests.support.controller.disk_cluster import DiskCluster
from tests.support.controller.healing_cluster import DELAY_MS

STEPS = 8
ROUNDS_MAX = 25


class Story:
    """An operator states goals while disks fill and fail. Each must then end or be blocked."""

    def __init__(self, seed: int) -> None:
        chance = self._chance = random.Random(seed)
        sizes = [
            [1_500, *chance.choices((30, 120, 300, 900), k=chance.randrange(3))]
            for _ in range(chance.choice((3, 4, 5, 5)))
        ]
        racks = chance.choice(("", "aabbc", "abcab", "aaabb"))
        cluster = self.cluster = DiskCluster(*sizes, racks=racks, heals=chance.random() < 0.3)
        for name in "tu":
            factor, used = chance.randint(1, 3), [*cluster.disks][: chance.choice((3, 5))]
            replicas = [chance.sample(used, factor) for _ in range(chance.randint(1, 4))]
            cluster.add(name, *replicas, size=0)
        cluster.sizes = {key: chance.choice((0, 20, 100, 180)) for key in cluster.sizes}

    def run(self) -> int:
        """Return the number of blocked goals. Raises Violation."""
        cluster, chance = self.cluster, self._chance
        events = (self._goal, self._goal, self._fill, self._fail, self._stop, self._start)
        for _ in range(STEPS):
            chance.choice(events)(chance.choice([*cluster.disks]))
            cluster.open_logs()
            self._round(share=0.3, after_ms=1_000)
        for _ in range(ROUNDS_MAX):
            if self._round(share=1.0, after_ms=max(RETRY_MS, DELAY_MS)):
                return self._check_blocked_goals()
        raise Violation(f"the moves never end: {cluster.explanations[-5:]}")

    def _round(self, share: float, after_ms: int) -> bool:
        """Return whether nothing has changed."""
        cluster, before = self.cluster, self.cluster.state.copy()
        free = self._free_when_copied()
        cluster.round(after_ms)
        for (broker_id, disk), now in self._free_when_copied().items():
            if now < min(0, free[broker_id, disk]):
                raise Violation(f"moves overfill {disk}: {cluster.explanations[-5:]}")
        for one in cluster.partitions():
            if self._chance.random() < share:
                cluster.catch_up(one)
        return cluster.state == before

    def _free_when_copied(self) -> dict:
        return {
            (broker_id, disk): self.cluster.free(broker_id, disk, when_copied=True)
            for broker_id, disks in self.cluster.disks.items()
            for disk in disks
        }

    def _check_blocked_goals(self) -> int:
        cluster = self.cluster
        free = {broker_id: [] for broker_id in cluster.disks}
        for (broker_id, disk), left in self._free_when_copied().items():
            if not disk.has_failed:
                free[broker_id].append(left)
        facts = Facts(cluster.state, {one: cluster.size(one) for one in cluster.partitions()}, free)
        blocked = {g: one for g, one in cluster.decide(RETRY_MS).goals.items() if one.is_blocked}
        for goal, progress in blocked.items():
            if (move := find_safe_move(facts, describe_goal(cluster.state, goal))) is not None:
                raise Violation(f"{goal} is blocked, although {move} makes progress: {progress}")
        return len(blocked)

    # ---- events

    def _goal(self, broker_id: int) -> None:
        chance, topic_id = self._chance, self._chance.choice([*self.cluster.state.topics])
        goals = (
            Goal(GoalKind.DRAIN, broker_id),
            Goal(GoalKind.DRAIN, broker_id),
            Goal(GoalKind.FILL, broker_id),
            Goal(GoalKind.REBALANCE),
            Goal(GoalKind.FACTOR, topic_id=topic_id, replication_factor=chance.randint(1, 4)),
        )
        with contextlib.suppress(ProtocolError):
            self.cluster.ask(chance.choice(goals))

    def _receiver(self, broker_id: int) -> int:
        receivers = [b for one in self.cluster.partitions() for b in one.copying_replicas]
        return self._chance.choice(receivers or [broker_id])

    def _fill(self, broker_id: int) -> None:
        broker_id = self._receiver(broker_id)
        disk = self._chance.choice(self.cluster.disks[broker_id])
        left = self._chance.choice((-5, 5, 40, 130))
        disk.other_files = max(0, disk.other_files + self.cluster.free(broker_id, disk) - left)

    def _fail(self, broker_id: int) -> None:
        working = [d for d in self.cluster.disks[self._receiver(broker_id)] if not d.has_failed]
        if len(working) > 1:
            self._chance.choice(working).has_failed = True

    def _stop(self, broker_id: int) -> None:
        self.cluster.fence(broker_id)

    def _start(self, _: int) -> None:
        """Start a broker. If partitions still lack a leader, the operator accepts the loss."""
        cluster = self.cluster
        if down := [b for b in cluster.disks if not cluster.state.is_active(b)]:
            cluster.boot(self._chance.choice(down))
            cluster.open_logs()
        cluster.do(elect_leaders=pb.ElectLeaders(unclean=True, all=True))
