"""From level 30 on, each replica leaves on its own proof. Docstrings name reports about Kafka."""

import itertools

import pytest

from controller.decisions.removal_commands import removal_verifier_of
from controller.generated import metadata_pb2 as pb
from controller.metadata.codec import record_from_message, record_message
from controller.metadata.goals import Goal, GoalKind, GoalState
from controller.metadata.state import ClusterState
from controller.mover import requests
from controller.mover.disks import DiskReports
from controller.mover.history import MoverHistory
from controller.mover.planning import SPACE_WAIT_MS_MAX
from ottla.protocol.calls.moves import Arguments
from tests.support.controller.healing_cluster import DELAY_MS, HealingCluster

TROUBLES = {
    "dead": HealingCluster.fence,
    "full": lambda cluster, broker_id: cluster.tell(broker_id, pb.REPLICA_STATE_FULL),
    "offline": lambda cluster, broker_id: cluster.tell(broker_id, pb.REPLICA_STATE_OFFLINE),
    "lagging": lambda cluster, broker_id: cluster.set_isr(
        *(b for b in cluster.partition().isr if b != broker_id)
    ),
}
with_each_trouble = pytest.mark.parametrize("trouble", TROUBLES.values(), ids=TROUBLES)


def cluster_with(*replicas, racks="", level=30):
    cluster = HealingCluster(6, racks, heals=False, level=level)
    cluster.add("t", replicas)
    return cluster


def join(cluster, *broker_ids):
    assert not cluster.set_isr(*cluster.partition().isr, *broker_ids).error_code


def fail_over(cluster):
    """The next controller has only a snapshot."""
    snapshot, cluster.state, cluster.history = cluster.state, ClusterState(), MoverHistory()
    for record in snapshot.to_records():
        cluster.state.replay(record_from_message(record_message(record)))


def ended_with(cluster):
    return None if cluster.partition().is_reassigning else cluster.partition().replicas


def give_up(cluster, broker_id):
    command, losses = requests.give_up_replicas_command(
        cluster.state, DiskReports({}), Arguments(broker_id=broker_id)
    )
    cluster.do(give_up_replicas=command.give_up_replicas)
    return losses


@with_each_trouble
@pytest.mark.parametrize("target", [(4, 2, 3), (1, 2, 3, 4)])
@pytest.mark.parametrize("level", [29, 30])
def test_a_move_waits_for_a_replica_that_stays_only_below_level_30(trouble, target, level):
    """KAFKA-19975."""
    cluster = cluster_with(1, 2, 3, level=level)
    trouble(cluster, 2)
    trouble(cluster, 3)
    cluster.reassign(*target)
    cluster.verify()
    assert 1 in cluster.partition().isr
    join(cluster, 4)
    cluster.verify()
    assert ended_with(cluster) == (target if level == 30 else None)


@pytest.mark.parametrize("target", [(4, 2, 3), (1, 2, 3, 4)])
def test_a_move_that_waits_at_level_29_ends_after_the_upgrade(target):
    cluster = cluster_with(1, 2, 3, level=29)
    cluster.fence(2)
    cluster.reassign(*target)
    join(cluster, 4)
    assert not cluster.partition().original_order
    update = pb.FeatureUpdate(name="metadata.version", level=30)
    cluster.do(update_features=pb.UpdateFeatures(updates=[update], nodes_support_level=True))
    cluster.verify()
    assert ended_with(cluster) == target


def test_each_added_replica_replaces_one_old_one_across_failovers():
    """KAFKA-6794 and KAFKA-4214."""
    cluster = cluster_with(1, 2, 3)
    cluster.reassign(4, 5, 6)
    join(cluster, 4, 5)
    for adding, removing in [((5, 6), (1, 3)), ((6,), (1,)), ((6,), (1,))]:
        examined = cluster.partition()
        cluster.verify()
        cluster.verify(examined, by=5)
        fail_over(cluster)
        after = cluster.partition()
        assert (after.adding_replicas, after.removing_replicas) == (adding, removing)
    join(cluster, 6)
    cluster.verify()
    assert (ended_with(cluster), cluster.partition().original_order) == ((4, 5, 6), ())


@with_each_trouble
def test_an_old_replica_that_is_not_in_sync_leaves_first(trouble):
    cluster = cluster_with(1, 2, 3)
    cluster.reassign(4, 5, 6)
    trouble(cluster, 3)
    join(cluster, 4)
    cluster.verify()
    assert cluster.partition().removing_replicas == (1, 2)


def test_an_added_replica_replaces_the_old_one_in_its_rack():
    cluster = cluster_with(1, 2, 3, racks="abcabc")
    cluster.reassign(4, 5, 6)
    join(cluster, 6)
    cluster.verify()
    assert cluster.partition().original_replicas == (1, 2, 6)


@pytest.mark.parametrize(
    ("target", "in_sync", "restored"),
    [
        ((4, 2, 3), (), (1, 2, 3)),
        ((3, 2, 4), (), (1, 2, 3)),
        ((3,), (), (1, 2, 3)),
        ((4, 5, 6), (4,), (1, 4, 3)),
        ((4, 5), (4,), (1, 4, 3)),
        ((4, 5, 1, 2, 3), (4,), (1, 2, 3)),
    ],
)
def test_a_cancellation_restores_the_factor_and_the_preferred_leader(target, in_sync, restored):
    cluster = cluster_with(1, 2, 3)
    cluster.reassign(*target)
    if in_sync:
        join(cluster, *in_sync)
        cluster.verify()
        cluster.verify()
    fail_over(cluster)
    cluster.reassign()
    cluster.verify()
    assert ended_with(cluster) == restored


def test_a_goal_that_cancels_its_move_keeps_the_preferred_leader():
    cluster = cluster_with(1, 2, 3)
    cluster.ask(Goal(GoalKind.DRAIN, 1))
    cluster.ask(Goal(GoalKind.FILL, 1))
    assert ended_with(cluster) == (1, 2, 3)


@with_each_trouble
def test_a_cancelled_copy_stays_while_the_isr_needs_it(trouble):
    """KAFKA-14424, and pull request 442 of LinkedIn's Kafka."""
    cluster = cluster_with(1, 2)
    cluster.reassign(1, 2, 3, 4, 5)
    join(cluster, 3, 4)
    trouble(cluster, 2)
    cluster.reassign()
    cluster.verify()
    cluster.verify()
    assert (cluster.partition().replicas, cluster.partition().isr) == ((1, 2, 4), (1, 4))
    assert not give_up(cluster, 4)
    cluster.round()
    moves = cluster.decide(DELAY_MS).moves
    (cause,) = (*moves.waiting, *(one.cause for one in moves.obstacles))
    assert "below its minimum without broker 4, until broker 2 is in sync" in cause
    assert moves.is_blocked == (trouble is not TROUBLES["lagging"])
    cluster.boot(2)
    join(cluster, 2)
    cluster.verify()
    assert ended_with(cluster) == (1, 2)


@with_each_trouble
def test_a_lower_factor_keeps_the_isr_at_its_minimum(trouble):
    """KAFKA-15665."""
    cluster = cluster_with(1, 2, 3, 4)
    trouble(cluster, 2)
    cluster.reassign(1, 2)
    assert removal_verifier_of(cluster.state, cluster.partition()) is None
    cluster.reassign(1, 2, 3)
    cluster.verify()
    assert ended_with(cluster) == (1, 2, 3)
    trouble(cluster, 3)
    cluster.reassign(1, 2)
    cluster.verify()
    assert ended_with(cluster) == (1, 2)


@with_each_trouble
@pytest.mark.parametrize("is_early", [True, False], ids=["before the plan", "after the plan"])
@pytest.mark.parametrize("unhealthy", [2, 3])
def test_a_goal_of_a_lower_factor_drops_the_unhealthy_replica(trouble, is_early, unhealthy):
    cluster = cluster_with(1, 2, 3)
    goal = Goal(GoalKind.FACTOR, topic_id=cluster.partition().topic_id, replication_factor=2)
    if not is_early:
        cluster.ask(goal)
    trouble(cluster, unhealthy)
    cluster.ask(goal)
    for _ in range(3):
        cluster.verify()
        cluster.round()
    assert ended_with(cluster) == (1, 5 - unhealthy)
    assert cluster.state.goals[goal.key].state is GoalState.REACHED


def test_a_lower_factor_keeps_the_replica_that_has_all_records():
    cluster = cluster_with(1, 2, 3)
    TROUBLES["lagging"](cluster, 2)
    TROUBLES["lagging"](cluster, 3)
    cluster.ask(Goal(GoalKind.FACTOR, topic_id=cluster.partition().topic_id, replication_factor=2))
    cluster.verify()
    assert (ended_with(cluster), cluster.partition().elr) == ((1, 3), (3,))


def lower_the_factor_on_full_disks(*full_ids):
    cluster = HealingCluster(3, heals=False)
    cluster.add("t", *[(1, 2, 3), (2, 3, 1), (3, 1, 2)] * 2)
    for broker_id in full_ids:
        for index in range(6):
            cluster.tell(broker_id, pb.REPLICA_STATE_FULL, index=index)
    cluster.ask(Goal(GoalKind.FACTOR, topic_id=cluster.partition().topic_id, replication_factor=2))
    cluster.settle(3)
    return cluster


def test_a_lower_factor_relieves_two_full_brokers_evenly():
    cluster = lower_the_factor_on_full_disks(3, 2)
    assert [len(cluster.on(b)) for b in (1, 2, 3)] == [6, 3, 3]


@pytest.mark.parametrize("is_space_freed", [True, False])
def test_a_lower_factor_drops_a_full_leader_only_if_its_followers_get_space(is_space_freed):
    cluster = lower_the_factor_on_full_disks(3, 2, 1)
    assert len(cluster.on(1)) == 6
    if is_space_freed:
        for broker_id, index in itertools.product((2, 3), range(6)):
            cluster.tell(broker_id, pb.REPLICA_STATE_ABLE, index=index)
    else:
        cluster.round(SPACE_WAIT_MS_MAX)
    cluster.settle(4)
    assert not cluster.state.active_goals()
    assert len(cluster.on(1)) == (4 if is_space_freed else 6)


def with_unmatched_first_replica(*target):
    cluster = cluster_with(1, 2, 3)
    for broker_id in (3, 2, 1):
        cluster.fence(broker_id)
    cluster.register(2, stop=pb.STOP_STATE_UNCLEAN)
    cluster.unfence(2)
    cluster.do(elect_leaders=pb.ElectLeaders(unclean=True, all=True))
    cluster.reassign(*target)
    assert cluster.partition().unmatched_replicas == (1, 3)
    return cluster


def test_an_unmatched_replica_is_given_up_beside_a_dead_replica_that_stays():
    cluster = with_unmatched_first_replica(4, 2, 3)
    assert not give_up(cluster, 1), "nothing replaces it yet"
    join(cluster, 4)
    cluster.verify()
    assert ended_with(cluster) is None
    assert not give_up(cluster, 3)
    assert give_up(cluster, 1)
    assert (ended_with(cluster), cluster.partition().given_up_replicas) == ((4, 2, 3), (1,))


def test_an_unmatched_replica_holds_up_no_other_exchange():
    cluster = with_unmatched_first_replica(4, 5, 3)
    join(cluster, 4, 5)
    cluster.verify()
    cluster.verify()
    after = cluster.partition()
    assert (after.adding_replicas, after.removing_replicas) == ((5,), (1,))


def test_a_factor_falls_only_when_no_unmatched_replica_is_left_to_drop():
    cluster = with_unmatched_first_replica(2)
    cluster.boot(3)
    join(cluster, 3)
    cluster.verify()
    assert cluster.partition().original_replicas == (1, 2, 3)
    give_up(cluster, 1)
    cluster.verify()
    assert ended_with(cluster) == (2,)


def test_a_proof_that_keeps_failing_is_an_obstacle():
    cluster = cluster_with(1, 2)
    cluster.reassign(3, 2)
    join(cluster, 3)
    assert not cluster.decide().moves.obstacles
    cluster.reports[3].logs[0].needed.failure = "cannot sync {a file}"
    moves = cluster.decide(reports=False).moves
    (obstacle,) = moves.obstacles
    assert moves.is_blocked
    assert "broker 3 cannot check its copy of 1 partition (t-0)" in obstacle.cause
    assert "cannot sync {a file}" in obstacle.cause
