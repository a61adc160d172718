"""The stored directories of replicas, and what they decide when a directory goes missing."""

import pytest

from controller.generated import metadata_pb2 as pb
from controller.metadata.codec import record_from_message, record_message
from controller.metadata.state import ClusterState, TopicRemoved
from ottla.core.errors import ErrorCode
from ottla.core.identifiers import NIL_UUID
from tests.support.controller.cluster_states import Cluster

A, B = b"a" * 16, b"b" * 16


def cluster_with_two_disks(level=30):
    cluster = Cluster(level=level)
    cluster.start(1, directories=[A, B])
    cluster.start(2)
    cluster.topic("t", [1])
    return cluster


def report(cluster, directory_id, previous_id=b""):
    command = pb.ReportDirectories(broker_id=1, broker_epoch=cluster.epoch(1))
    topic_id = cluster.partition().topic_id
    command.partitions.add(topic_id=topic_id, directory_id=directory_id, previous_id=previous_id)
    return cluster.do(report_directories=command)


def reassign(cluster, broker_id, *directories):
    command = pb.ReassignPartitions()
    command.partitions.add(
        partition=pb.PartitionName(topic="t"),
        target=pb.ReplicaAssignment(replicas=[broker_id]),
        directories=[pb.PlannedDirectory(broker_id=broker_id, directory_id=d) for d in directories],
    )
    cluster.do(reassign_partitions=command)
    cluster.set_isr(*cluster.partition().replicas)
    cluster.verify()


def stored(cluster):
    return [one.directory_id for one in cluster.state.replica_directories.values()]


def test_a_report_is_stored_in_snapshots_and_leaves_the_partition_as_it_is():
    cluster = cluster_with_two_disks()
    before, copy = cluster.partition(), ClusterState()
    report(cluster, A)
    for record in cluster.state.to_records():
        copy.replay(record_from_message(record_message(record)))
    assert (stored(cluster), cluster.partition(), copy) == ([A], before, cluster.state)


def test_a_late_report_and_a_foreign_directory_change_nothing():
    cluster = cluster_with_two_disks()
    report(cluster, NIL_UUID)
    report(cluster, A)
    report(cluster, b"c" * 16, previous_id=NIL_UUID)
    assert stored(cluster) == [NIL_UUID]


def test_below_level_30_no_directory_is_stored():
    cluster = cluster_with_two_disks(level=29)
    assert report(cluster, A).error_code == ErrorCode.UNSUPPORTED_VERSION
    reassign(cluster, 2)
    reassign(cluster, 1, A)
    assert (cluster.partition().replicas, stored(cluster)) == ((1,), [])


@pytest.mark.parametrize("end", ["move", "deletion", "other directories"])
def test_a_directory_is_forgotten(end):
    cluster = cluster_with_two_disks()
    report(cluster, A)
    cluster.start(1, directories=[B, A])
    assert stored(cluster) == [A]
    if end == "move":
        reassign(cluster, 2)
    elif end == "deletion":
        cluster.state.replay(TopicRemoved(cluster.partition().topic_id))
    else:
        cluster.start(1, directories=[A])
    assert stored(cluster) == []


@pytest.mark.parametrize(
    ("known", "leader_id"), [(A, 1), (B, None), (NIL_UUID, None), ("planned", None), (None, None)]
)
def test_an_empty_replica_leads_after_a_disk_is_retired_only_if_it_was_on_another(known, leader_id):
    cluster = cluster_with_two_disks()
    if known == "planned":
        reassign(cluster, 2)
        reassign(cluster, 1, A)
        assert stored(cluster) == [A]
    elif known is not None:
        report(cluster, known)
    cluster.start(1, directories=[A])
    ends = pb.ReportLogEnds(broker_id=1, broker_epoch=cluster.epoch(1))
    ends.partitions.add(topic_id=cluster.partition().topic_id, last_epoch=-1, directory_id=A)
    cluster.do(report_log_ends=ends)
    assert cluster.partition().leader_id == leader_id


@pytest.mark.parametrize("places", [(A, B), (B, A)])
def test_partitions_that_differ_only_in_their_directory_are_decided_separately(places):
    cluster = Cluster()
    cluster.start(1, directories=[A, B])
    cluster.topic("t", [1], [1])
    command = pb.ReportDirectories(broker_id=1, broker_epoch=cluster.epoch(1))
    for index, place in enumerate(places):
        topic_id = cluster.partition().topic_id
        command.partitions.add(topic_id=topic_id, index=index, directory_id=place)
    cluster.do(report_directories=command)
    cluster.start(1, directories=[A])
    waits = [bool(cluster.partition(index=index).replicas_missing_directory) for index in (0, 1)]
    assert waits == [place == B for place in places]
