"""Plans for brokers with several disks. Docstrings name reports about other products."""

import pytest

from controller.generated import metadata_pb2 as pb
from controller.metadata.goals import Goal, GoalKind, GoalState
from controller.mover import requests
from controller.mover.disks import DiskReports
from controller.mover.space import ClusterDiskSpace, all_free_space
from ottla.core.errors import ProtocolError
from ottla.protocol.calls import moves
from tests.support.controller.disk_cluster import DiskCluster

DRAIN = Goal(GoalKind.DRAIN, 1)


def used(cluster, broker_id):
    """The bytes on each disk of a broker, once its replicas have caught up."""
    return [
        disk.size - disk.other_files - cluster.free(broker_id, disk, when_copied=True)
        for disk in cluster.disks[broker_id]
    ]


def is_reached(cluster, goal):
    cluster.settle()
    return cluster.state.goals[goal.key].state is GoalState.REACHED


def test_a_replica_goes_to_the_disk_on_which_it_fits():
    """Kafka's KAFKA-2796: the directory with the fewest logs is chosen, whatever its space."""
    cluster = DiskCluster([1000], [80, 800])
    cluster.add("t", [1])
    cluster.ask(DRAIN)
    assert (is_reached(cluster, DRAIN), used(cluster, 2)) == (True, [0, 100])


def test_moves_that_fit_one_by_one_do_not_overfill_a_disk_together():
    """Cruise Control 1590: a rebalance filled one of two log directories."""
    cluster = DiskCluster([1000], [250, 350])
    cluster.add("t", *[[1]] * 5)
    cluster.ask(DRAIN)
    assert (is_reached(cluster, DRAIN), used(cluster, 2)) == (True, [200, 300])


def test_a_goal_is_refused_if_only_the_sum_of_the_disks_suffices():
    """Strimzi's proposal 106 asks about this case."""
    cluster = DiskCluster([1000], [90, 90])
    cluster.add("t", [1])
    with pytest.raises(ProtocolError, match="lack the space"):
        cluster.ask(DRAIN)
    plan = moves.Arguments(partitions=(moves.Assignment("t", 0, (2,)),))
    with pytest.raises(ProtocolError, match="space for 90 B and 90 B on 2 disks"):
        requests.reassignment_command(cluster.state, DiskReports(cluster.reports), plan)


def test_replicas_are_packed_tightly_if_an_even_share_does_not_fit():
    cluster = DiskCluster([1000], [112, 67])
    cluster.add("t", [1], size=60)
    cluster.add("u", [1], [1], size=50)
    assert len(cluster.ask(DRAIN).command.moves) == 3
    assert used(cluster, 2) == [100, 60]


def test_empty_replicas_are_shared_among_the_disks_that_work():
    cluster = DiskCluster([1000], [500, 500, 500, 500])
    cluster.disks[2][0].has_failed, cluster.disks[2][1].other_files = True, 505
    cluster.add("t", *[[1]] * 4, size=0)
    cluster.ask(DRAIN)
    numbers = [cluster.disks[2].index(cluster.disk_of(one, 2)) for one in cluster.partitions()]
    assert sorted(numbers) == [2, 2, 3, 3]


@pytest.mark.parametrize("size", [0, 100])
@pytest.mark.parametrize("fault", ["fails", "is full"])
def test_a_move_changes_to_another_disk_of_its_receiver(fault, size):
    """CubeFS 3838: a faulty disk stalls a decommission."""
    cluster = DiskCluster([1000], [900, 300])
    cluster.add("t", [1], size=size)
    cluster.ask(DRAIN)
    first, second = cluster.disks[2]
    assert cluster.disk_of(cluster.partition(), 2) is first
    first.has_failed, first.other_files = fault == "fails", 905
    cluster.open_logs()
    assert is_reached(cluster, DRAIN)
    assert cluster.disk_of(cluster.partition(), 2) is second


def test_only_the_copies_that_no_longer_fit_are_planned_again_before_their_disk_is_full():
    cluster = DiskCluster([1000], [900, 200])
    cluster.add("t", [1], [1])
    cluster.ask(DRAIN)
    assert used(cluster, 2) == [200, 0]
    cluster.disks[2][0].other_files = 740
    cluster.round()
    assert sum("cancelled" in text for text in cluster.explanations) == 1
    assert (is_reached(cluster, DRAIN), used(cluster, 2)) == (True, [100, 100])


@pytest.mark.parametrize("goal", [Goal(GoalKind.FILL, 3), Goal(GoalKind.REBALANCE)])
def test_a_failed_disk_is_no_obstacle_to_balance(goal):
    cluster = DiskCluster([1000], [1000, 1000], [1000])
    cluster.add("t", *[[1, 2]] * 3, size=0)
    cluster.disks[2][0].has_failed = True
    cluster.open_logs()
    cluster.ask(goal)
    assert (is_reached(cluster, goal), len(cluster.on(3))) == (True, 2)


def test_a_drain_stays_in_its_rack_if_a_better_rack_is_full():
    """Redpanda 26221 names space and racks as the usual causes of a stuck decommission."""
    cluster = DiskCluster([1000], [1000], [1000], [50], racks="aaab")
    cluster.add("t", [1, 2])
    cluster.ask(DRAIN)
    assert (is_reached(cluster, DRAIN), {*cluster.partition().replicas}) == (True, {2, 3})


def test_healing_uses_the_empty_disk_of_a_broker_whose_other_disk_is_nearly_full():
    cluster = DiskCluster([1000], [1000], [1000], [20, 500], heals=True)
    cluster.add("t", [1, 2, 3], [1, 2, 3])
    cluster.lose(3)
    assert (cluster.settle().state, used(cluster, 4)) == ("idle", [0, 200])


def test_directories_on_one_file_system_share_its_space():
    cluster = DiskCluster([300, 300])
    cluster.decide()
    cluster.reports[1].disks[1].file_system = 0
    space = ClusterDiskSpace(cluster.state, DiskReports(cluster.reports), ())
    first, second = space.choose(1, [200, 200], all_free_space)
    assert (first is None, second is None) == (False, True)


def test_a_reassignment_through_kafkas_api_gets_directories_for_what_fits():
    cluster = DiskCluster([1000], [20, 150])
    cluster.add("t", [1], [1])
    cluster.decide()
    command, target = pb.ReassignPartitions(), pb.ReplicaAssignment(replicas=[2])
    for index in (0, 1, 7):
        command.partitions.add(partition=pb.PartitionName(topic="t", index=index), target=target)
    assert (
        requests.add_directories(cluster.state, DiskReports(cluster.reports), command) is not None
    )
    cluster.do(reassign_partitions=command)
    (stored,) = cluster.state.replica_directories.values()
    assert (stored.directory_id, stored.is_planned) == (cluster.disks[2][1].directory_id, True)


def test_a_fill_names_the_blocked_move_of_another_fill():
    cluster = DiskCluster([1000], [1000], [1000])
    cluster.add("t", [1])
    cluster.reassign(2)
    cluster.open_logs()
    cluster.disks[2][0].other_files = 1005
    cluster.open_logs()
    goals = cluster.ask(Goal(GoalKind.FILL, 2), Goal(GoalKind.FILL, 3)).goals
    assert [one.is_blocked for one in goals.values()] == [True, True]


def test_a_move_without_a_leader_names_the_failed_disk_before_any_loss():
    cluster = DiskCluster([1000, 1000], [1000])
    cluster.add("t", [1])
    cluster.disks[1][0].has_failed = True
    cluster.open_logs()
    cluster.ask(DRAIN)
    (obstacle,) = cluster.decide().moves.obstacles
    assert obstacle.cause.endswith("a disk or log of broker 1 has failed or is missing")
    assert obstacle.remedy.startswith("repair or mount that disk")
    cluster.fence(1)
    (obstacle,) = cluster.decide().moves.obstacles
    assert obstacle.remedy.startswith("start broker 1; only if that is impossible")
