"""A replica leaves only on proof (tests/SAFETY.md, rule 50)."""

import pytest

from controller.decisions.removal_commands import removal_verifier_of
from controller.generated import metadata_pb2 as pb
from controller.mover import requests
from controller.mover.disks import DiskReports
from ottla.protocol.calls.moves import Arguments, Loss
from tests.support.controller.healing_cluster import HealingCluster


def cluster_with(*replicas):
    cluster = HealingCluster(6, heals=False)
    cluster.add("t", replicas)
    return cluster


def test_an_old_replica_stays_until_a_new_one_has_verified_its_log():
    cluster = cluster_with(1, 2)
    cluster.reassign(2, 3)
    cluster.verify(by=2)
    cluster.set_isr(1, 2, 3)
    cluster.verify(by=1)
    cluster.verify(by=2)
    assert cluster.partition().replicas == (2, 3, 1)
    cluster.verify(by=3)
    after = cluster.partition()
    assert (after.replicas, after.leader_id, after.leader_epoch) == ((2, 3), 2, 1)
    assert not after.is_reassigning


def test_a_proof_does_not_outlast_a_change_of_the_partition():
    cluster = cluster_with(1, 2)
    cluster.reassign(2, 3)
    cluster.set_isr(1, 2, 3)
    examined = cluster.partition()
    cluster.start(3, stop=pb.STOP_STATE_UNCLEAN)
    cluster.set_isr(1, 2, 3)
    cluster.verify(examined)
    assert 1 in cluster.partition().replicas


def test_a_cancelled_copy_needs_a_proof_but_not_the_dead_original():
    cluster = cluster_with(1, 2, 3)
    cluster.fence(3)
    cluster.reassign(1, 2, 4)
    cluster.reassign()
    waiting = cluster.partition()
    assert (waiting.cancelled_move_replicas, waiting.original_replicas) == ((4,), (1, 2, 3))
    cluster.reassign()
    assert cluster.partition() is waiting
    cluster.verify()
    assert (cluster.partition().replicas, cluster.partition().is_reassigning) == ((1, 2, 3), False)


def test_a_second_target_can_still_be_cancelled_after_the_first_copy_has_left():
    cluster = cluster_with(1, 2)
    cluster.reassign(1, 3)
    cluster.reassign(1, 4)
    cluster.verify()
    assert cluster.partition().replicas == (1, 4, 2)
    cluster.reassign()
    cluster.verify()
    assert cluster.partition().replicas == (1, 2)


def test_a_cancelled_copy_stays_while_nobody_leads():
    cluster = cluster_with(1)
    cluster.reassign(2)
    cluster.fence(1)
    cluster.reassign()
    cluster.verify(by=2)
    assert (
        removal_verifier_of(cluster.state, cluster.partition()),
        cluster.partition().replicas,
    ) == (
        None,
        (1, 2),
    )


@pytest.fixture
def after_unclean_election():
    cluster = cluster_with(1)
    cluster.reassign(2)
    cluster.fence(1)
    cluster.do(elect_leaders=pb.ElectLeaders(unclean=True, all=True))
    cluster.verify()
    assert (cluster.partition().leader_id, cluster.partition().replicas) == (2, (2, 1))
    return cluster


def test_an_unmatched_replica_leaves_once_it_has_been_compared(after_unclean_election):
    cluster = after_unclean_election
    cluster.boot(1)
    cluster.catch_up(cluster.partition())
    assert cluster.partition().replicas == (2,)


def test_an_unmatched_replica_leaves_by_a_command_that_names_the_loss(after_unclean_election):
    cluster = after_unclean_election
    assert cluster.do(unregister_broker=pb.UnregisterBroker(broker_id=1)).error_code
    assert (
        requests.give_up_replicas_command(cluster.state, DiskReports({}), Arguments(broker_id=2))[1]
        == []
    )
    command, losses = requests.give_up_replicas_command(
        cluster.state, DiskReports({}), Arguments(broker_id=1)
    )
    assert losses == [Loss("t", 0, "records from before an unclean election")]
    cluster.do(give_up_replicas=command.give_up_replicas)
    assert (cluster.partition().replicas, cluster.partition().given_up_replicas) == ((2,), (1,))
    cluster.reassign(1)
    assert not cluster.partition().given_up_replicas


def test_the_last_broker_with_all_records_is_not_unregistered():
    cluster = cluster_with(1, 2)
    cluster.fence(1)
    cluster.fence(2)
    assert not cluster.do(unregister_broker=pb.UnregisterBroker(broker_id=1)).error_code
    refusal = cluster.do(unregister_broker=pb.UnregisterBroker(broker_id=2))
    assert "the only copy of records of 1 partition (t-0)" in refusal.message
    assert "keep its disks, and start broker 2; " in refusal.message
    assert "run 'ottla broker remove 2'" in refusal.message
    assert "node.id=2 on an empty disk, which lacks the records" in refusal.message
    assert 2 in cluster.state.brokers
