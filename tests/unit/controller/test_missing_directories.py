"""An empty directory proves nothing (tests/SAFETY.md, rule 21)."""

import pytest

from controller.generated import metadata_pb2 as pb
from controller.partitions.elections import awaited_directories
from tests.support.controller.cluster_states import Cluster

CLEAN, UNCLEAN = pb.STOP_STATE_CLEAN, pb.STOP_STATE_UNCLEAN


def disk(broker_id):
    return bytes([broker_id] * 16)


def empty(broker_id):
    return bytes([100 + broker_id] * 16)


class Stopped(Cluster):
    """A topic on all brokers, which have stopped in the order of their ids."""

    def __init__(self, brokers=3, *, configs=None, **options):
        super().__init__(brokers, **options)
        self.topic("t", range(1, brokers + 1), configs=configs)
        self.ends = {}
        self.marks = {broker_id: self.epoch(broker_id) for broker_id in self.state.brokers}
        for broker_id in self.marks:
            self.fence(broker_id)

    def start_empty(self, *broker_ids):
        for broker_id in broker_ids:
            self.start(broker_id, directories=[empty(broker_id)], stop=UNCLEAN)
            self.report(broker_id, 0, empty(broker_id))

    def start_with_disk(self, broker_id, end, stop=CLEAN):
        self.start(broker_id, stop=stop, left_by=self.marks[broker_id])
        self.report(broker_id, end, disk(broker_id))

    def report(self, broker_id, end, directory_id):
        """As brokers do, the others repeat their reports until the partition waits for them."""
        self.ends[broker_id] = (end, directory_id)
        for one, position in self.ends.items():
            self.send_report(one, *position)

    def send_report(self, broker_id, end, directory_id):
        position = pb.PartitionLogEnd(
            topic_id=self.partition().topic_id,
            last_epoch=0 if end else -1,
            log_end_offset=end or 0,
            directory_id=directory_id,
            is_unreadable=end is None,
        )
        self.do(
            report_log_ends=pb.ReportLogEnds(
                broker_id=broker_id, broker_epoch=self.epoch(broker_id), partitions=[position]
            )
        )

    def accept_loss(self):
        self.do(elect_leaders=pb.ElectLeaders(unclean=True, all=True))

    @property
    def leader_id(self):
        return self.partition().leader_id


@pytest.mark.parametrize("unclean", ["false", "true"])
def test_empty_logs_never_elect_each_other(unclean):
    cluster = Stopped(configs={"unclean.leader.election.enable": unclean})
    cluster.start_empty(1, 2, 3)
    assert cluster.leader_id is None
    assert awaited_directories(cluster.partition()) == [2, 3]


def test_one_unreadable_log_does_not_keep_the_others_from_leading():
    cluster = Stopped()
    cluster.start_with_disk(3, None, UNCLEAN)
    assert cluster.leader_id is None
    cluster.start_with_disk(2, 10, UNCLEAN)
    assert cluster.leader_id == 2
    assert 3 in cluster.partition().unmatched_replicas


@pytest.mark.parametrize("other", ["unreadable", "empty"])
def test_a_partition_waits_if_no_last_known_member_has_a_log(other):
    cluster = Stopped()
    cluster.start_with_disk(1, 5, UNCLEAN)
    cluster.start_with_disk(3, None, UNCLEAN)
    if other == "empty":
        cluster.start_empty(2)
    else:
        cluster.start_with_disk(2, None, UNCLEAN)
    assert cluster.leader_id is None


def test_a_restart_does_not_make_an_empty_directory_a_known_one():
    cluster = Stopped(1)
    cluster.start_empty(1)
    cluster.start(1, directories=[empty(1)], left_by=cluster.epoch(1))
    cluster.report(1, 0, empty(1))
    assert cluster.leader_id is None


def test_the_first_eligible_replica_that_returns_whole_leads():
    cluster = Stopped()
    cluster.start_empty(1, 2, 3)
    cluster.start_with_disk(1, 900)  # it left the ISR first, and may lack committed records
    assert cluster.leader_id is None
    cluster.start_with_disk(3, 1000)
    assert cluster.leader_id == 3
    assert cluster.partition().unmatched_replicas == ()
    cluster.set_isr(1, 2, 3)
    assert cluster.partition().former_directories == ()


def test_a_replica_that_lost_power_waits_while_two_other_directories_are_missing():
    cluster = Stopped(min_insync=3)
    cluster.start_empty(1, 2, 3)
    cluster.start_with_disk(1, 900, UNCLEAN)
    assert cluster.leader_id is None
    cluster.start_with_disk(2, 1000, UNCLEAN)
    assert cluster.leader_id == 2
    assert cluster.partition().unmatched_replicas == (1, 3)


def test_one_new_disk_after_a_power_cut_needs_no_command():
    cluster = Stopped()
    cluster.start_empty(3)
    cluster.start_with_disk(2, 1000, UNCLEAN)
    assert cluster.leader_id == 2


def test_an_older_copy_of_a_directory_is_not_that_directory():
    cluster = Stopped(1)
    old_mark = cluster.marks[1]
    cluster.start_with_disk(1, 10)
    cluster.marks[1] = cluster.epoch(1)
    cluster.start(1, left_by=old_mark)
    cluster.report(1, 10, disk(1))
    assert cluster.leader_id is None
    cluster.start(1, left_by=cluster.epoch(1))  # the copy has a new mark
    cluster.report(1, 10, disk(1))
    assert cluster.leader_id is None
    cluster.start_with_disk(1, 1000)
    assert cluster.leader_id == 1


def test_a_process_that_ended_before_its_first_mark_leaves_no_doubt():
    cluster = Stopped(1)
    cluster.register(1, left_by=cluster.marks[1])
    cluster.start_with_disk(1, 1000)
    assert cluster.leader_id == 1


@pytest.mark.parametrize(("end", "leader_id"), [(1000, 1), (0, None)])
def test_a_log_in_a_remaining_directory_does_not_wait_for_the_missing_one(end, leader_id):
    cluster = Stopped(1)
    cluster.start(1, directories=[disk(1), disk(9)])
    cluster.start(1, directories=[disk(1), empty(9)])
    cluster.report(1, end, disk(1))
    assert cluster.leader_id == leader_id


def test_a_partition_waits_for_both_directories_that_went_missing_in_turn():
    cluster = Stopped(1)
    cluster.start(1, directories=[disk(1), disk(9)])
    cluster.start(1, directories=[disk(1), empty(9)])
    cluster.start(1, directories=[empty(1), empty(9)])
    cluster.start(1, directories=[empty(1), disk(9)])
    cluster.report(1, 0, disk(9))
    assert cluster.leader_id is None
    cluster.start(1, directories=[disk(1), disk(9)])
    cluster.report(1, 1000, disk(1))
    assert cluster.leader_id == 1


def test_an_empty_broker_does_not_stand_in_for_an_unregistered_one():
    cluster = Stopped(1, level=28)
    cluster.do(unregister_broker=pb.UnregisterBroker(broker_id=1))
    cluster.start_empty(1)
    assert cluster.leader_id is None
    cluster.start_with_disk(1, 1000)
    assert cluster.leader_id == 1


def test_an_operator_who_accepts_the_loss_gets_the_longest_log():
    cluster = Stopped()
    cluster.do(
        reassign_partitions=pb.ReassignPartitions(
            partitions=[
                pb.Reassignment(
                    partition=pb.PartitionName(topic="t"),
                    target=pb.ReplicaAssignment(replicas=[3, 2, 1]),
                )
            ]
        )
    )
    cluster.start_empty(2, 3)
    cluster.start_with_disk(1, 900)
    assert cluster.leader_id is None
    cluster.accept_loss()
    assert cluster.leader_id == 1
    assert cluster.partition().unmatched_replicas == (3, 2)


def test_a_directory_that_returns_after_the_accepted_loss_does_not_lead():
    cluster = Stopped()
    cluster.start_empty(1, 2, 3)
    cluster.accept_loss()
    cluster.fence(1)
    cluster.start_with_disk(3, 1000)
    assert cluster.leader_id is None
    assert 3 in cluster.partition().unmatched_replicas


def test_an_earlier_level_decides_as_its_release_does():
    cluster = Stopped(level=26)
    cluster.start_empty(1, 2, 3)
    assert cluster.leader_id == 1
    assert cluster.partition().former_directories == cluster.partition().unmatched_replicas == ()
    assert cluster.state.brokers[1].marked_epoch == 0
