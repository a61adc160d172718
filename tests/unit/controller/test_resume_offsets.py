"""An election that may lose records leads to a resume offset (SAFETY.md, rule 66)."""

import pytest

from controller.generated import metadata_pb2 as pb
from controller.metadata.codec import decode_snapshot, encode_snapshot
from controller.partitions.elections import LOST_OFFSETS_MAX
from ottla.core.levels import Level
from tests.support.controller.cluster_states import Cluster


def report(cluster, broker_id, log_end_offset, *, is_leading=False, name="t"):
    end = pb.PartitionLogEnd(
        topic_id=cluster.partition(name).topic_id,
        log_end_offset=log_end_offset,
        is_leading=is_leading,
    )
    epoch = cluster.epoch(broker_id)
    ends = pb.ReportLogEnds(broker_id=broker_id, broker_epoch=epoch, partitions=[end])
    cluster.do(report_log_ends=ends)


def without_leader(name="t", level=Level.LATEST):
    """Return a cluster whose three replicas may all have lost data."""
    cluster = Cluster(3, min_insync=3, level=level)
    cluster.topic(name, [1, 2, 3])
    for broker_id in (1, 2, 3):
        cluster.start(broker_id, stop=pb.STOP_STATE_UNCLEAN)
    return cluster


def accept_loss(cluster):
    cluster.do(elect_leaders=pb.ElectLeaders(unclean=True, all=True))


def test_only_the_report_of_the_leader_sets_the_resume_offset():
    cluster = without_leader()
    report(cluster, 2, 70)
    accept_loss(cluster)
    report(cluster, 2, 70)  # a repeated report from before the election
    report(cluster, 3, 10, is_leading=True)
    assert cluster.partition().awaits_resume_offset
    restored, _ = decode_snapshot(encode_snapshot(cluster.state, 0))
    assert [*restored.partitions()] == [cluster.partition()]
    for log_end_offset in (90, LOST_OFFSETS_MAX):  # it has copied records from the archive
        report(cluster, 2, log_end_offset, is_leading=True)
    assert cluster.partition().resume_offset == 90 + LOST_OFFSETS_MAX
    assert not cluster.partition().awaits_resume_offset


def test_the_election_of_the_longest_log_leaves_no_gap():
    cluster = without_leader()
    for broker_id in (1, 2, 3):
        report(cluster, broker_id, 10 * broker_id)
    assert cluster.partition().leader_id is not None
    assert not cluster.partition().awaits_resume_offset


def test_an_internal_topic_gets_no_resume_offset():
    name = "__consumer_offsets"
    cluster = without_leader(name)
    accept_loss(cluster)
    report(cluster, cluster.partition(name).leader_id, 5, is_leading=True, name=name)
    partition = cluster.partition(name)
    assert (partition.resume_offset, partition.awaits_resume_offset) == (0, False)


@pytest.mark.parametrize("level", [31, 32])
def test_an_unclean_election_awaits_a_resume_offset_from_level_32_on(level):
    cluster = without_leader(level=level)
    accept_loss(cluster)
    assert cluster.partition().awaits_resume_offset == (level == 32)
