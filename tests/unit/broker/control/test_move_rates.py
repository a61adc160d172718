from __future__ import annotations

from dataclasses import replace
from types import SimpleNamespace
from typing import Any, cast

import pytest

from broker.control.metadata_cache import MetadataDelta
from broker.control.move_rates import ReassignmentThrottles
from broker.replication.throttle import effective_throttled_replicas
from controller.metadata.goals import Goal, GoalKind
from controller.metadata.state import TopicRemoved
from ottla.core.configs.config_spec import LONG_MAX
from storage.process.slicing import run_steps_without_pausing
from tests.support.controller.healing_cluster import HealingCluster


@pytest.mark.parametrize("end", ["in sync", "taken over", "deleted"])
def test_the_rate_of_healing_applies_during_its_moves_unless_a_user_has_set_one(end: str) -> None:
    cluster, listeners, changed = HealingCluster(5), list[Any](), list[int]()
    cache = cast(Any, SimpleNamespace(state=cluster.state, subscribe=listeners.append))
    receiver = ReassignmentThrottles(4, cache, lambda: changed.append(4))
    other = ReassignmentThrottles(5, cache, lambda: changed.append(5))

    deleted = {}

    def rates() -> tuple[int, ...]:
        for listener in listeners:
            run_steps_without_pausing(
                listener(MetadataDelta(partitions=cluster.partitions(), deleted=deleted))
            )
        return receiver.rate_in(LONG_MAX, 50), receiver.rate_in(70, 50), other.rate_in(LONG_MAX, 50)

    cluster.add("t", [1, 2, 3])
    cluster.lose(3)
    assert rates() == (50, 70, LONG_MAX)
    if end == "in sync":
        cluster.settle()
    elif end == "taken over":
        cluster.reassign(1, 2, 4)
    else:
        deleted[cluster.partition().topic_id] = "t"
        cluster.state.replay(TopicRemoved(cluster.partition().topic_id))
    assert (rates(), changed) == ((LONG_MAX, 70, LONG_MAX), [4, 4])


@pytest.mark.parametrize(("min_insync", "isr"), [(1, (1,)), (2, (1,)), (3, (1, 2))])
def test_healing_does_not_throttle_an_old_replica_that_the_partition_needs(
    min_insync: int, isr: tuple[int, ...]
) -> None:
    cluster = HealingCluster(4)
    cluster.add("t", [1, 2, 3])
    cluster.lose(3)
    assert effective_throttled_replicas(
        {}, cluster.partition(), min_insync_replicas=2
    ).throttles_leader(1)
    throttled = effective_throttled_replicas({}, replace(cluster.partition(), isr=isr), min_insync)
    assert not throttled.throttles_leader(1)
    assert [*filter(throttled.throttles_follower, (2, 3, 4))] == [4]


def test_a_rate_lasts_while_a_move_copies_whatever_the_others_do() -> None:
    """As in Cruise Control's issue 1511, where the first move's end removed the throttle."""
    cluster, listeners = HealingCluster(3, heals=False), list[Any]()
    cache = cast(Any, SimpleNamespace(subscribe=listeners.append))
    leader, receiver = (ReassignmentThrottles(node_id, cache, lambda: None) for node_id in (1, 3))

    def rates(own: int = LONG_MAX) -> tuple[int, int]:
        for listener in listeners:
            run_steps_without_pausing(listener(MetadataDelta(partitions=cluster.partitions())))
        return leader.rate_out(own, 5), receiver.rate_in(own, 5)

    cluster.add("t", [1, 2], [1, 2])
    cluster.ask(Goal(GoalKind.DRAIN, 2, rate=70))
    assert (rates(), rates(own=90), rates(own=60)) == ((70, 70), (70, 70), (60, 60))
    cluster.catch_up(cluster.partition(index=1))
    assert rates() == (70, 70)
    cluster.set_isr(1, 2, 3)  # the move waits for its proof, and copies nothing
    assert rates() == (LONG_MAX, LONG_MAX)
    assert not effective_throttled_replicas(
        {}, cluster.partition(), min_insync_replicas=1
    ).throttles_leader(1)
