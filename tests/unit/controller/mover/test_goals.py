"""The goals of operators, and their exact moves. Docstrings name reports about other products."""

from dataclasses import replace

import pytest

from controller.generated import metadata_pb2 as pb
from controller.metadata.codec import record_from_message, record_message
from controller.metadata.goals import Goal, GoalKind, GoalState
from controller.metadata.state import ClusterState, PartitionsChanged, TopicRemoved
from controller.mover import operator_goals, requests
from controller.mover.delays import MOVE_STALLED_AFTER_MS
from controller.mover.disks import DiskReports
from controller.mover.history import MoverHistory
from controller.partitions.demotion import drained_brokers
from ottla.core.errors import ProtocolError
from ottla.protocol.calls import moves
from tests.support.controller.healing_cluster import DELAY_MS, HealingCluster

DRAIN, REMOVE = Goal(GoalKind.DRAIN, 3), Goal(GoalKind.REMOVE, 3)
FILL, REBALANCE = Goal(GoalKind.FILL, 4), Goal(GoalKind.REBALANCE)


def cluster_of(brokers, partitions=4, racks=""):
    """The topic is on the first three brokers."""
    cluster = HealingCluster(brokers, racks, heals=False)
    cluster.add("t", *([(index + n) % 3 + 1 for n in range(3)] for index in range(partitions)))
    return cluster


def factor(cluster, count):
    return Goal(GoalKind.FACTOR, topic_id=cluster.partition().topic_id, replication_factor=count)


def state_of(cluster, goal):
    return cluster.state.goals[goal.key].state


def progress(cluster):
    (found,) = cluster.decide().goals.values()
    return found


def test_a_drain_survives_failovers_and_leaves_only_the_drained_mark(monkeypatch):
    """Redpanda 7526 and 9593: a drain that never begins, or waits for each batch to end."""
    monkeypatch.setattr(operator_goals, "MOVES_MAX", 2)
    cluster = cluster_of(4)
    assert len(cluster.ask(Goal(GoalKind.DRAIN, 3, rate=70)).plan) == 4
    assert [one.move_rate for one in cluster.partitions()] == [70, 70, None, None]
    assert (progress(cluster).partitions_left, progress(cluster).bytes_left) == (4, 300)

    snapshot, cluster.state, cluster.history = cluster.state, ClusterState(), MoverHistory()
    for record in snapshot.to_records():
        cluster.state.replay(record_from_message(record_message(record)))
    cluster.catch_up(cluster.partition())
    cluster.round()
    assert [one.move_rate for one in cluster.partitions()] == [None, 70, 70, None]
    cluster.settle()
    assert (state_of(cluster, DRAIN), cluster.on(3)) == (GoalState.REACHED, [])
    assert cluster.state.configs == {("broker", "3"): {"ottla.broker.drained": "true"}}
    assert cluster.decide().is_idle


def test_a_goal_is_not_reached_if_a_topic_arrives_just_before_its_end():
    """Cruise Control 141: replicas that the plan had left out stayed on the broker."""
    cluster = cluster_of(4)
    cluster.ask(DRAIN)
    for one in cluster.partitions():
        cluster.catch_up(one)
    ending = cluster.decide()
    cluster.add("late", [3])
    cluster.commit(ending)
    assert state_of(cluster, DRAIN) is GoalState.ACTIVE
    cluster.settle()
    assert (state_of(cluster, DRAIN), cluster.on(3)) == (GoalState.REACHED, [])


@pytest.mark.parametrize(
    ("fault", "text"),
    [("few", "needs 3 replicas"), ("space", "lack the space"), ("down", "are down")],
)
def test_a_goal_without_a_whole_plan_is_refused(fault, text):
    cluster = cluster_of(3 if fault == "few" else 4)
    cluster.add("small", [3], size=0)
    cluster.space[4] = 200
    if fault == "down":
        cluster.add("other", [1, 4])
        cluster.fence(4)
    with pytest.raises(ProtocolError, match=text):
        cluster.ask(DRAIN)


def test_two_drains_do_not_fill_each_other():
    cluster = cluster_of(5)
    cluster.ask(DRAIN)
    cluster.ask(Goal(GoalKind.DRAIN, 4))
    cluster.settle()
    assert {frozenset(one.replicas) for one in cluster.partitions()} == {frozenset({1, 2, 5})}
    assert not cluster.state.active_goals()


def test_a_drain_that_would_leave_too_few_brokers_for_the_moves_in_progress_is_refused():
    cluster = cluster_of(4)
    cluster.ask(DRAIN)
    with pytest.raises(ProtocolError, match="needs 3 replicas"):
        cluster.ask(Goal(GoalKind.DRAIN, 4))


@pytest.mark.parametrize("kind", ["drain", "remove", "fill", "factor", "rebalance"])
def test_a_cancellation_through_kafkas_api_withdraws_the_goal(kind):
    """Cruise Control 253: a stopped removal left partitions with too many replicas."""
    cluster = cluster_of(4)
    goal = {"drain": DRAIN, "remove": REMOVE, "fill": FILL, "rebalance": REBALANCE}.get(kind)
    goal = goal or factor(cluster, 4)
    cluster.ask(goal)
    for one in cluster.on(4):
        cluster.reassign(index=one.index)
    cluster.settle()
    assert state_of(cluster, goal) is GoalState.WITHDRAWN
    assert {frozenset(one.replicas) for one in cluster.partitions()} == {frozenset({1, 2, 3})}


def test_moves_that_were_planned_before_a_withdrawal_do_not_begin():
    cluster = cluster_of(4)
    cluster.ask(DRAIN)
    cluster.add("late", [3])
    planned = cluster.decide()
    assert requests.goal_withdrawal_command(cluster.state, ["other"])[1] == []
    cluster.do(
        pursue_goals=requests.goal_withdrawal_command(cluster.state, ["late"])[0].pursue_goals
    )
    assert cluster.do(pursue_goals=planned.command).error_code
    assert cluster.partition("late").replicas == (3,)


def test_a_goal_waits_for_an_exact_move():
    cluster = cluster_of(5, 1)
    cluster.reassign(1, 4, 3)
    cluster.ask(DRAIN)
    assert cluster.partition().target_replicas == (1, 4, 3)
    assert "a user's reassignment" in progress(cluster).waiting[0]
    cluster.settle()
    assert state_of(cluster, DRAIN) is GoalState.REACHED


def test_a_goal_that_is_stated_again_changes_or_keeps_its_rate():
    cluster = cluster_of(4)
    for asked, expected in ((70, 70), (None, 70), (900, 900)):
        arguments = moves.Arguments(goals=(moves.Goal("drain", 3),), rate=asked)
        cluster.ask(*requests.goals_of(cluster.state, arguments))
        assert {one.move_rate for one in cluster.partitions()} == {expected}


def test_another_broker_is_chosen_if_the_receiver_dies():
    cluster = cluster_of(5, 1)
    cluster.ask(DRAIN)
    cluster.fence(4)
    assert "needs broker 4, which is down" in progress(cluster).waiting[0]
    cluster.round(DELAY_MS)
    cluster.settle()
    assert {*cluster.partition().replicas} == {1, 2, 5}


def test_a_drain_that_makes_no_progress_names_its_obstacle():
    """Redpanda 9452."""
    cluster = cluster_of(4)
    cluster.ask(DRAIN)
    assert not progress(cluster).is_blocked
    cluster.round(MOVE_STALLED_AFTER_MS)
    assert progress(cluster).is_blocked
    assert "do not catch up" in progress(cluster).obstacles[0].cause


def test_a_drain_never_lets_an_empty_replica_win_an_unclean_election():
    cluster = cluster_of(4)
    cluster.add("single", [3])
    cluster.configure("", "unclean.leader.election.enable", "true")
    cluster.fence(3)
    cluster.ask(DRAIN)
    cluster.settle()
    assert cluster.partition("single").replicas == (3,)
    (obstacle,) = progress(cluster).obstacles
    assert "1 partition (single-0)" in obstacle.cause
    elect = "leader elect --unclean --topic single --partition 0"
    assert commands(obstacle) == ["start_node", elect]


def test_a_removed_broker_is_unregistered_once_it_has_stopped_and_not_when_it_pauses():
    cluster = cluster_of(4)
    cluster.ask(REMOVE)
    cluster.settle()
    assert "once you stop it" in progress(cluster).waiting[0]
    cluster.fence(3)
    cluster.round()
    cluster.round(operator_goals.STOPPED_AFTER_MS - 1)
    ending = cluster.decide(1)
    cluster.unfence(3)
    cluster.commit(ending)
    assert state_of(cluster, REMOVE) is GoalState.ACTIVE
    cluster.round()
    cluster.do(shut_down_broker=pb.ShutDownBroker(broker_id=3, broker_epoch=cluster.epoch(3)))
    cluster.fence(3)
    cluster.round(1)
    assert (state_of(cluster, REMOVE), sorted(cluster.state.brokers)) == (
        GoalState.REACHED,
        [1, 2, 4],
    )


def test_a_dead_broker_is_removed_however_often_that_is_asked_for():
    """Redpanda 7355."""
    cluster = cluster_of(4)
    cluster.fence(3)
    for _ in range(3):
        cluster.ask(REMOVE)
        cluster.settle(2)
    assert (state_of(cluster, REMOVE), 3 in cluster.state.brokers) == (GoalState.REACHED, False)


def test_a_fill_replaces_a_drain():
    """Cruise Control 1270: a removed broker silently received nothing."""
    cluster = cluster_of(4)
    cluster.ask(DRAIN)
    for one in cluster.partitions()[:3]:
        cluster.catch_up(one)
    cluster.ask(Goal(GoalKind.FILL, 3))
    assert {*cluster.partition(index=3).replicas} == {1, 2, 3}
    cluster.settle()
    assert (len(cluster.on(3)), drained_brokers(cluster.state)) == (3, frozenset())
    assert not cluster.state.active_goals()


def test_a_lower_factor_removes_the_replicas_of_a_broker_that_is_down():
    cluster = cluster_of(3)
    cluster.fence(2)
    cluster.ask(factor(cluster, 2))
    cluster.settle()
    assert {frozenset(one.replicas) for one in cluster.partitions()} == {frozenset({1, 3})}


def test_the_goal_of_a_topic_ends_with_it():
    cluster = cluster_of(4)
    cluster.ask(factor(cluster, 4))
    cluster.state.replay(TopicRemoved(cluster.partition().topic_id))
    assert (cluster.state.goals, cluster.decide().is_idle) == ({}, True)


def test_a_rebalance_is_not_reached_while_other_files_take_a_brokers_space():
    cluster = cluster_of(4, 8)
    cluster.space[4], cluster.other_files[4] = 1_000, 1_750
    cluster.ask(REBALANCE)
    cluster.settle()
    assert state_of(cluster, REBALANCE) is not GoalState.REACHED
    assert "broker 4 lacks the space" in progress(cluster).obstacles[0].cause
    cluster.other_files.clear()
    cluster.settle()
    assert (state_of(cluster, REBALANCE), len(cluster.on(4))) == (GoalState.REACHED, 6)


def test_a_rebalance_gives_a_small_disk_what_fits():
    cluster = cluster_of(4, 8)
    cluster.space[4] = 125
    cluster.ask(REBALANCE)
    cluster.settle()
    assert (state_of(cluster, REBALANCE), len(cluster.on(4))) == (GoalState.REACHED, 2)


def test_a_proof_that_never_arrives_becomes_an_obstacle():
    cluster = cluster_of(3)
    cluster.ask(factor(cluster, 2))
    cluster.round()
    cluster.round(100 * MOVE_STALLED_AFTER_MS)
    assert progress(cluster).is_blocked


def test_a_long_proof_is_no_obstacle_while_the_verifier_reads():
    cluster = cluster_of(3, partitions=1)
    cluster.ask(factor(cluster, 2))
    cluster.round()
    cluster.reports[1].logs[0].needed.checked_offset = 7
    assert not cluster.decide(MOVE_STALLED_AFTER_MS, reports=False).moves.obstacles
    assert cluster.decide(MOVE_STALLED_AFTER_MS, reports=False).moves.obstacles


def test_a_rebalance_restores_the_racks():
    cluster = cluster_of(4, 6, racks="aabc")
    cluster.ask(REBALANCE)
    cluster.settle()
    assert [len(cluster.on(b)) for b in (1, 2, 3, 4)] == [3, 3, 6, 6]
    assert state_of(cluster, REBALANCE) is GoalState.REACHED


@pytest.mark.parametrize(
    ("last", "text"),
    [
        (moves.Assignment("t", 1, (1, 2, 9)), "t-1: broker 9 is not registered"),
        (moves.Assignment("t", 7, (1, 2, 4)), "has no partition 7"),
        (moves.Assignment("u", 0, (1,)), "there is no topic 'u'"),
        (moves.Assignment("t", 1, (1 << 40,)), "too large"),
        (moves.Assignment("t", 1, (1, 2, 4)), "copies 200 B to broker 4"),
    ],
)
def test_a_plan_is_checked_whole(last, text):
    cluster = cluster_of(4)
    cluster.space[4] = 75
    cluster.decide()
    arguments = moves.Arguments(partitions=(moves.Assignment("t", 0, (1, 2, 4)), last))
    with pytest.raises(ProtocolError, match=text):
        requests.reassignment_command(cluster.state, DiskReports(cluster.reports), arguments)


def test_a_plan_that_has_become_wrong_since_its_check_changes_nothing():
    cluster = cluster_of(5)
    plan = (moves.Assignment("t", 0, (1, 2, 4)), moves.Assignment("t", 1, (1, 2, 5)))
    command, _ = requests.reassignment_command(
        cluster.state, DiskReports({}), moves.Arguments(partitions=plan)
    )
    cluster.fence(5)
    cluster.do(unregister_broker=pb.UnregisterBroker(broker_id=5))
    assert cluster.do(reassign_partitions=command.reassign_partitions).error_code
    assert not cluster.on(4)


def lose_replica(cluster, broker_id):
    one = cluster.partition()
    isr = tuple(b for b in one.isr if b != broker_id)
    offline = replace(one, isr=isr, offline_replicas=(broker_id,))
    cluster.state.replay(PartitionsChanged(one.topic_id, (offline,)))


@pytest.mark.parametrize("goal", [FILL, REBALANCE])
def test_an_offline_replica_is_an_obstacle_to_balance(goal):
    cluster = cluster_of(4, partitions=1)
    lose_replica(cluster, 2)
    cluster.ask(goal)
    assert progress(cluster).is_blocked
    assert "(t-0) is offline" in progress(cluster).obstacles[0].cause


@pytest.mark.parametrize("goal", [DRAIN, FILL, REBALANCE])
def test_a_goal_that_waits_for_a_blocked_move_is_blocked(goal):
    cluster = cluster_of(5, partitions=1)
    cluster.reassign(1, 3, 5)
    cluster.ask(goal)
    assert not progress(cluster).is_blocked
    lose_replica(cluster, 5)
    assert progress(cluster).is_blocked


def test_a_drain_is_not_reached_if_a_folder_is_set_aside_just_before_its_end():
    cluster = HealingCluster(4, heals=False)
    ending = cluster.decide(stated=[DRAIN])
    report = pb.SetAsideReport(folders=[pb.SetAsideFolder(path="/log/t-0.ab-diverged")])
    cluster.do(
        report_replicas=pb.ReportReplicas(
            broker_id=3, broker_epoch=cluster.epoch(3), set_aside=report
        )
    )
    cluster.commit(ending)
    assert state_of(cluster, DRAIN) is GoalState.ACTIVE
    broker = cluster.state.brokers[3]
    assert record_from_message(record_message(broker)) == broker


def commands(obstacle):
    return [" ".join(step.command[1:]) or step.action for step in obstacle.steps]


def test_a_fill_takes_over_the_replicas_of_a_dead_broker():
    """Cruise Control 339 and 2173: adding a broker succeeds, and leaves the dead replicas."""
    cluster = cluster_of(4, partitions=8)
    cluster.fence(3)
    cluster.ask(FILL)
    (waiting,) = progress(cluster).waiting
    assert waiting.startswith("broker 3 is down, and has replicas of 8 partitions")
    assert waiting.endswith("start broker 3; if it is gone for good, run 'ottla broker remove 3'")
    cluster.round(DELAY_MS)
    cluster.settle()
    assert state_of(cluster, FILL) is GoalState.REACHED
    assert {frozenset(one.isr) for one in cluster.partitions()} == {frozenset({1, 2, 4})}


def test_a_fill_takes_no_more_than_its_share_from_dead_brokers():
    cluster = HealingCluster(6, heals=False)
    cluster.add("t", *([1, 5], [2, 6], [3, 5], [1, 6], [2, 5], [3, 6]) * 2)
    cluster.fence(5), cluster.fence(6)
    cluster.ask(FILL)
    cluster.round(DELAY_MS)
    cluster.settle()
    assert (state_of(cluster, FILL), len(cluster.on(4))) == (GoalState.REACHED, 6)


def test_a_fill_that_would_cost_a_rack_is_blocked_and_not_reached():
    """Cruise Control 65: a goal is reported as fixed, although no replica has moved."""
    cluster = cluster_of(4, partitions=8, racks="abca")
    cluster.fence(3)
    cluster.ask(FILL)
    cluster.round(DELAY_MS)
    cluster.settle()
    assert (state_of(cluster, FILL), cluster.on(4)) == (GoalState.ACTIVE, [])
    assert progress(cluster).is_blocked
    assert commands(*progress(cluster).obstacles) == ["start_node", "broker remove 3"]
    cluster.boot(3)
    cluster.settle()
    assert (state_of(cluster, FILL), len(cluster.on(4))) == (GoalState.REACHED, 4)


def test_healing_does_not_count_a_broker_as_filled_while_its_share_has_no_leader():
    cluster = HealingCluster(1)
    cluster.boot(2)
    cluster.add("t", *[[2]] * 6)
    cluster.lose(2)
    cluster.boot(3)
    assert cluster.state.brokers[3].awaits_fill
    cluster.round(DELAY_MS)
    cluster.settle()
    assert cluster.state.brokers[3].awaits_fill
    cluster.boot(2)
    cluster.round(DELAY_MS), cluster.round(DELAY_MS)
    cluster.settle()
    assert cluster.on(3)


def test_a_removal_is_advised_only_after_a_broker_that_can_receive_the_replicas():
    """Redpanda 11899: a decommission that cannot allocate hangs without a reason."""
    cluster = cluster_of(3)
    cluster.fence(3)
    with pytest.raises(ProtocolError, match="add a broker, then run 'ottla broker remove 3'"):
        cluster.ask(REBALANCE)


def test_an_unclean_election_is_advised_only_for_the_blocked_partitions():
    cluster = HealingCluster(4, heals=False)
    cluster.add("t", [2], [3])
    cluster.fence(2), cluster.fence(3)
    cluster.ask(DRAIN)
    (obstacle,) = progress(cluster).obstacles
    elect = "leader elect --unclean --topic t --partition 1"
    assert commands(obstacle) == ["start_node", elect]
    assert [step.loses_records for step in obstacle.steps] == [False, True]


def test_a_users_move_to_a_dead_broker_is_cancelled_and_not_drained():
    """A drain waits for the user's move, so advising it would be a circle."""
    cluster = cluster_of(4)
    cluster.reassign(1, 2, 4)
    cluster.lose(4)
    (obstacle,) = cluster.decide().moves.obstacles
    assert commands(obstacle) == ["start_node", "reassign cancel --topic t"]
    assert obstacle.remedy.endswith("run 'ottla reassign cancel --topic t'")


def test_the_advised_cancellation_spares_the_other_moves_of_the_topic():
    cluster = HealingCluster(4, heals=False)
    cluster.add("t", [1, 2], [1, 2])
    cluster.add("u", [1, 2])
    cluster.reassign(1, 4)
    cluster.reassign(1, 3, index=1)
    cluster.reassign(1, 4, name="u")
    cluster.lose(4)
    (obstacle,) = [one for one in cluster.decide().moves.obstacles if "broker 4" in one.cause]
    cancels = [f"reassign cancel --topic {topic} --partition 0" for topic in "tu"]
    assert commands(obstacle) == ["start_node", *cancels]
    assert [bool(step.condition) for step in obstacle.steps] == [False, True, False]


def test_the_refused_removal_of_a_dead_broker_names_the_ways_out():
    cluster = cluster_of(3)
    cluster.fence(3)
    with pytest.raises(ProtocolError, match="needs 3 replicas") as refused:
        cluster.ask(REMOVE)
    assert refused.value.message.endswith(
        "; add a broker first; if broker 3 can return, start broker 3; if a new node is to take "
        "its place, start a node with node.id=3 on an empty disk"
    )
