"""Under random events, healing keeps space, racks and copies, and then comes to rest."""

from __future__ import annotations

import random

import pytest

from controller.mover.history import MoverHistory
from controller.mover.planning import MISSING_REPORT_WAIT_MS_MAX
from tests.support.controller.healing_cluster import DELAY_MS, ROUND_MS, HealingCluster
from tests.support.examples import examples


class CheckedCluster(HealingCluster):
    def round(self, after_ms=ROUND_MS, *, reports=True):
        before = self.partitions()
        status = super().round(after_ms, reports=reports)
        for old, new in zip(before, self.partitions(), strict=True):
            assert len(new.target_replicas) == len(old.original_replicas)
            assert len(new.isr) >= min(len(old.isr), len(new.target_replicas))
            assert old.leader_id is not None or new is old
            for added in {*new.replicas} - {*old.replicas}:
                # Nobody can know the size of a partition without a leader.
                assert sum(self.size(p) for p in self.on(added) if p.isr) <= self.space.get(
                    added, 1 << 50
                )
                if len(self.racks_of(new.target_replicas)) < len(
                    self.racks_of(old.target_replicas)
                ):
                    assert self.racks_of(self.live()) <= self.racks_of(new.target_replicas)
        return status

    def racks_of(self, broker_ids):
        return {self.racks.get(b, b) for b in broker_ids}

    def live(self):
        return [b for b in self.state.brokers if self.state.is_active(b)]


def random_cluster(chance: random.Random) -> CheckedCluster:
    racks = "".join(chance.choices("abc", k=9)) if chance.random() < 0.5 else ""
    cluster = CheckedCluster(chance.randint(3, 6), racks)
    for name in "tuv":
        factor = chance.choice((1, 2, 3, 3, 3))
        count = chance.randint(1, 8)
        cluster.add(name, *(chance.sample(cluster.live(), factor) for _ in range(count)))
    cluster.sizes = {key: chance.choice((0, 10, 1 << 29, 1 << 31)) for key in cluster.sizes}
    if chance.random() < 0.5:
        cluster.space = {b: chance.randint(0, 1 << 33) for b in range(1, 10)}
    return cluster


def disturb(cluster: CheckedCluster, chance: random.Random) -> None:
    event = chance.random()
    if event < 0.15 and len(cluster.live()) > 2:
        cluster.fence(chance.choice(cluster.live()))
    elif event < 0.3:
        cluster.boot(chance.randint(1, 9))
    elif event < 0.35:
        cluster.history, cluster.reports = MoverHistory(), {}
    for one in cluster.partitions():
        if chance.random() < 0.3:
            cluster.catch_up(one)
    after_ms, reports = chance.choice((ROUND_MS, DELAY_MS)), chance.random() < 0.6
    # Reports may be old or late. Without any, healing guesses sizes, and cannot promise the limit.
    is_due = (
        cluster.now_ms + after_ms - cluster.history.last_broker_start_ms
        >= MISSING_REPORT_WAIT_MS_MAX
    )
    for broker_id in cluster.live():
        if is_due and broker_id not in cluster.reports:
            cluster.report(broker_id)
    cluster.round(after_ms, reports=reports)


@pytest.mark.parametrize("seed", sorted({*range(examples(40)), 131, 199}))
def test_healing_is_safe_and_comes_to_rest(seed: int) -> None:
    chance = random.Random(seed)
    cluster = random_cluster(chance)
    for _ in range(25):
        disturb(cluster, chance)
    cluster.round(DELAY_MS)
    cluster.settle(1)
    placements = [[one.target_replicas for one in cluster.partitions()]]
    for _ in range(20):
        status = cluster.settle(1)
        now = [one.target_replicas for one in cluster.partitions()]
        assert now == placements[-1] or now not in placements, "it oscillates"
        placements.append(now)
    assert placements[-1] == placements[-4]
    is_whole = all(len(one.isr) == len(one.replicas) for one in cluster.partitions())
    assert status.state == "blocked" or (status.state == "idle" and is_whole)
    if not cluster.space and len(cluster.live()) >= 3 and "outage" not in str(status):
        assert all(len(one.isr) in (0, len(one.replicas)) for one in cluster.partitions())
