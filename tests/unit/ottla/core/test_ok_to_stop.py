"""Whether node 1 may stop."""

import pytest

from ottla.core.health.ok_to_stop import PartitionState, VoterState, obstacles_to_stop
from ottla.core.machines import node_ids_that_stop_together


def voters(*states):
    return [VoterState(node_id, *state) for node_id, state in enumerate(states, 1)]


def partition(replicas, isr, minimum=2, adding=(), topic="orders"):
    return PartitionState(topic, 0, isr[0] if isr else None, replicas, isr, minimum, adding)


WELL, DEAD, LAGS, UNSEEN = (50, 3), (5_000, 0), (50, 9_000), (None, None)


def obstacles(*partitions, live=(1, 2, 3, 4), quorum=(WELL, WELL, WELL)):
    return obstacles_to_stop(1, partitions=partitions, live_brokers=live, voters=voters(*quorum))


@pytest.mark.parametrize(
    "state",
    [
        partition((1, 2, 3), (1, 2, 3)),
        partition((1, 2, 3), (1, 2), minimum=1),
        partition((1, 2, 3), (2, 3)),
        partition((2, 3, 4), (2,)),
        partition((2, 3), ()),
        partition((2, 1), (2,), adding=(1,)),
        partition((1, 2, 3), (1, 2), adding=(2, 3)),
    ],
)
def test_a_node_may_stop_if_no_write_depends_on_it(state):
    assert obstacles(state) == []


@pytest.mark.parametrize(
    ("state", "reason", "is_permanent"),
    [
        (partition((1, 2, 3), (1, 2)), "would be blocked; wait until broker 3 is", False),
        (partition((1, 2, 3), (1,)), "no in-sync replica would remain", False),
        (partition((1, 2, 3), (1,), minimum=1), "broker 2 or 3", False),
        (partition((1, 2, 3), (2,)), "already blocked", False),
        (partition((1, 2), (1,), adding=(2,)), "wait until broker 2", False),
        (partition((1, 2, 3), (1, 2), adding=(3,)), "until a move has copied", False),
        (partition((1, 2, 3), (1, 2), minimum=3), "wait until broker 3", False),
        (partition((1, 2, 3), (1, 2, 3), minimum=3), "requires every replica", True),
        (partition((1,), (1,)), "the only replica", True),
        (partition((1, 5), (), minimum=1), "may need broker 1; start broker 5", False),
        (partition((1, 2, 3), ()), "there is no leader", False),
        (partition((1,), ()), "the only replica", True),
    ],
)
def test_an_obstacle_shows_whether_waiting_helps(state, reason, is_permanent):
    (found,) = obstacles(state)
    assert reason in found.reason
    assert found.is_permanent is is_permanent


def test_a_broker_that_is_stopping_does_not_count_as_in_sync():
    assert obstacles(partition((1, 2, 3), (1, 2, 3)), live=(1, 2))


def test_a_node_that_is_down_may_stop():
    assert not obstacles(partition((1, 2, 3), ()), live=(2,))
    assert not obstacles(partition((1, 2, 3), (2,)), live=(2,), quorum=(DEAD, WELL, WELL))


def test_internal_topics_count_and_are_named_last():
    (found,) = obstacles(*(partition((1,), (1,), topic=t) for t in ("__consumer_offsets", "pay")))
    assert str(found).startswith("2 partitions (pay-0, __consumer_offsets-0): ")
    assert "pay" not in found.reason


@pytest.mark.parametrize("other", [DEAD, LAGS, UNSEEN])
def test_a_majority_of_current_voters_must_remain(other):
    (found,) = obstacles(quorum=(WELL, WELL, other))
    assert "controller 3" in found.reason
    assert not found.is_permanent
    assert obstacles(quorum=(WELL, WELL, WELL, other))
    assert not obstacles(quorum=(WELL, WELL, WELL, WELL, other))
    assert not obstacles_to_stop(9, partitions=(), live_brokers=(), voters=voters(WELL, other))


@pytest.mark.parametrize("count", [1, 2])
def test_a_quorum_below_three_can_never_spare_a_voter(count):
    assert [one.is_permanent for one in obstacles(quorum=[WELL] * count)] == [True]


def test_no_node_may_stop_without_an_active_controller():
    assert obstacles_to_stop(1, partitions=(), live_brokers=(1,), voters=None)


def test_only_the_further_brokers_of_a_node_stop_with_it():
    hosts = {1: "a", 1001: "a", 2: "a", 2001: "b"}
    assert (
        node_ids_that_stop_together(1, hosts)
        == node_ids_that_stop_together(1001, hosts)
        == {1, 1001}
    )
    assert node_ids_that_stop_together(3001, hosts) == {3001}


@pytest.mark.parametrize(
    ("state", "live", "expected"),
    [
        (partition((1, 2, 3), (1, 2, 3)), (2, 3), None),
        (partition((1, 1001, 2), (1, 1001, 2), minimum=1), (2, 3), None),
        (partition((1, 1001, 2), (1, 1001, 2)), (2, 3), ("reassign rebalance", False)),
        (partition((1, 1001, 2), (1, 1001, 2)), (2,), ("add a machine", True)),
        (partition((1, 1001, 2), (1, 1001), minimum=1), (2,), ("no in-sync replica", False)),
    ],
)
def test_a_replica_on_the_same_machine_does_not_count(state, live, expected):
    found = obstacles_to_stop(
        1, partitions=[state], live_brokers=(1, 1001, *live), voters=(), machine=(1, 1001)
    )
    assert len(found) == (expected is not None)
    for one in found:
        assert expected[0] in one.reason
        assert one.is_permanent == expected[1]


@pytest.mark.parametrize(("controller_count", "is_permanent"), [(2, True), (3, False)])
def test_two_voters_wait_for_a_third_controller_that_is_no_voter(controller_count, is_permanent):
    (obstacle,) = obstacles_to_stop(
        1,
        partitions=(),
        live_brokers=(),
        voters=voters(WELL, WELL),
        controller_count=controller_count,
    )
    assert obstacle.is_permanent == is_permanent
