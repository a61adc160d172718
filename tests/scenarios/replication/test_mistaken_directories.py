"""Brokers that start without their disks cost no record (docs/operate/recovery.md)."""

import shutil

import pytest

from controller.partitions.elections import LOST_OFFSETS_MAX
from ottla.client import Admin
from ottla.client.configs import ConfigResource, ResourceKind
from ottla.client.model import OffsetSpec
from ottla.testing import Cluster
from ottla.tools.local.readiness import problems_at
from tests.support.cluster.operating import (
    documented,
    log_directory,
    mount,
    ottla,
    read,
    reported,
    unmount,
    write,
)
from tests.support.waiting import wait_until

RECORDS = list(enumerate(range(100)))


@pytest.fixture(scope="module")
def cluster():
    with Cluster(brokers=3, settings={"offsets.topic.num.partitions": 1}) as cluster:
        yield cluster


@pytest.fixture
def topic(cluster):
    topic = cluster.fresh_topic(partitions=1, settings={"retention.ms": 987_654_321})
    write(cluster, topic, range(100))
    yield topic
    with Admin(cluster.bootstrap) as admin:
        entries = admin.describe_configs(ConfigResource(ResourceKind.TOPIC, topic))
        assert {one.name: one.value for one in entries}["retention.ms"] == "987654321"
        admin.delete_topic(topic)


def start_without_disks(cluster):
    cluster.stop_all()
    for node_id in cluster.node_ids:
        unmount(cluster, node_id)
    cluster.start_all()


def restart_with_disk(cluster, node_id):
    cluster.stop(node_id)
    mount(cluster, node_id)
    cluster.start(node_id)


def test_partitions_wait_for_disks_that_were_not_mounted(cluster, topic):
    with Admin(cluster.bootstrap) as admin:
        admin.set_offsets("billing", {(topic, 0): 42})
    start_without_disks(cluster)
    assert "mount its disk" in reported(cluster, 1, "directory_missing")
    with Admin(cluster.bootstrap) as admin:
        assert admin.describe_topic(topic).partitions[0].leader_id is None

    for node_id in cluster.node_ids:
        restart_with_disk(cluster, node_id)

    cluster.wait_in_sync(topic)
    assert read(cluster, topic) == RECORDS
    with Admin(cluster.bootstrap) as admin:
        assert admin.committed_offsets("billing")[topic, 0] == 42
    assert not [*cluster.directory.glob("node-*/log/*-diverged")]


def test_one_new_disk_needs_no_command(cluster, topic):
    node_id = cluster.leader(topic, 0)
    cluster.kill(node_id)
    shutil.rmtree(log_directory(cluster, node_id))
    cluster.start(node_id)
    cluster.wait_in_sync(topic)
    assert read(cluster, topic) == RECORDS


def test_a_disk_that_returns_after_an_accepted_loss_keeps_its_records(cluster, topic):
    start_without_disks(cluster)
    reported(cluster, 1, "directory_missing")
    assert "EMPTY" in documented(cluster, "ottla leader elect --unclean --dry-run")
    documented(cluster, "ottla leader elect --unclean")
    cluster.wait_in_sync(topic)
    write(cluster, topic, [7])
    assert read(cluster, topic) == [(LOST_OFFSETS_MAX, 7)]

    restart_with_disk(cluster, 1)
    cluster.wait_in_sync(topic)
    assert "ottla log replay" in reported(cluster, 1, "log_set_aside")
    (folder,) = log_directory(cluster, 1).glob(f"{topic}-0.*-diverged")
    replica = folder.with_name(f"{topic}-0")
    compared = ottla(cluster, "ottla log verify --compare --verbose", str(folder), str(replica))
    assert "differ first at offset 0" in compared.output
    recovered = cluster.fresh_topic(partitions=1)
    command = "ottla log replay FOLDER --to TOPIC --partition 0"
    documented(cluster, command, FOLDER=folder, TOPIC=recovered)
    assert read(cluster, recovered) == RECORDS
    assert read(cluster, topic) == [(LOST_OFFSETS_MAX, 7)]

    for folder in log_directory(cluster, 1).glob("*-diverged"):
        shutil.rmtree(folder)
    wait_until(lambda: problems_at(cluster.http_address(1), "") == [])


def test_a_partition_waits_for_one_of_two_directories(tmp_path):
    first, second = tmp_path / "first", tmp_path / "second"
    with Cluster(brokers=1, settings={"log.dirs": f"{first},{second}"}) as cluster:
        topics = [cluster.fresh_topic(partitions=1) for _ in range(2)]
        for topic in topics:
            write(cluster, topic, range(100))
        kept, missing = sorted(topics, key=lambda topic: (second / f"{topic}-0").exists())
        cluster.stop(1)
        second.rename(tmp_path / "volume")
        cluster.start(1)
        assert f"({missing}-0)" in reported(cluster, 1, "directory_missing")
        assert read(cluster, kept) == RECORDS

        cluster.stop(1)
        if (made := second / f"{missing}-0").exists():  # the broker may choose either directory
            made.rename(first / made.name)
        shutil.rmtree(second)
        (tmp_path / "volume").rename(second)
        cluster.start(1)
        assert read(cluster, missing) == RECORDS


def test_a_removed_folder_can_be_put_back_or_given_up():
    with Cluster(brokers=1) as cluster:
        topics = [cluster.fresh_topic(partitions=1) for _ in range(2)]
        moved, removed = (log_directory(cluster, 1) / f"{topic}-0" for topic in topics)
        for topic in topics:
            write(cluster, topic, range(100))
        cluster.stop(1)
        moved.rename(cluster.directory / "elsewhere")
        shutil.rmtree(removed)
        cluster.start(1)
        assert "2 partitions" in reported(cluster, 1, "log_damaged")

        cluster.stop(1)
        (cluster.directory / "elsewhere").rename(moved)
        cluster.start(1)
        assert read(cluster, topics[0]) == RECORDS
        wait_until(lambda: problems_at(cluster.http_address(1), ""))
        documented(cluster, "ottla leader elect --unclean")
        write(cluster, topics[1], [7])
        assert read(cluster, topics[1]) == [(LOST_OFFSETS_MAX, 7)]
        assert read(cluster, topics[0]) == RECORDS


def test_folders_that_are_removed_under_all_running_brokers_are_written_again(cluster, topic):
    for node_id in cluster.node_ids:
        shutil.rmtree(log_directory(cluster, node_id) / f"{topic}-0")
    cluster.stop_all()
    cluster.start_all()
    assert read(cluster, topic) == RECORDS


def test_old_segments_that_are_removed_on_one_broker_stay_on_the_others(cluster):
    topic = cluster.fresh_topic(partitions=1, settings={"segment.bytes": 1000})
    for first in range(0, 100, 25):
        write(cluster, topic, range(first, first + 25))
    cluster.wait_in_sync(topic)
    node_id = cluster.leader(topic, 0)
    cluster.stop(node_id)
    folder = log_directory(cluster, node_id) / f"{topic}-0"
    oldest, _, *_ = sorted(folder.glob("*.log"))
    oldest.unlink()
    cluster.start(node_id)
    cluster.wait_in_sync(topic)
    with Admin(cluster.bootstrap) as admin:
        admin.elect_leaders([(topic, 0)])
    assert oldest.exists()
    assert read(cluster, topic) == RECORDS


def test_all_disks_that_turn_up_after_an_accepted_loss_are_served_again(cluster, topic):
    start_without_disks(cluster)
    wait_until(lambda: "EMPTY" in documented(cluster, "ottla leader elect --unclean --dry-run"))
    documented(cluster, "ottla leader elect --unclean")
    cluster.wait_in_sync(topic)
    cluster.stop_all()
    for node_id in cluster.node_ids:
        mount(cluster, node_id)
    cluster.start_all()
    reported(cluster, 1, "directory_missing")
    documented(cluster, "ottla leader elect --unclean")
    cluster.wait_in_sync(topic)
    assert read(cluster, topic) == RECORDS


@pytest.mark.parametrize(
    ("settings", "start_offset", "starts"),
    [
        pytest.param({"min.insync.replicas": 1}, 0, 1, id="the only eligible replica"),
        pytest.param({"min.insync.replicas": 2}, 0, 1, id="the other one is down"),
        pytest.param({"min.insync.replicas": 1}, 0, 2, id="started twice"),
        pytest.param({"min.insync.replicas": 1}, 7, 1, id="log start inside a batch"),
    ],
)
def test_removed_old_segments_return_even_if_no_other_replica_can_lead_at_the_start(
    cluster, settings, start_offset, starts
):
    settings = {"segment.bytes": 1000, **settings}
    topic = cluster.fresh_topic(partitions=1, replication_factor=2, settings=settings)
    for first in range(0, 100, 25):
        write(cluster, topic, range(first, first + 25))
    with Admin(cluster.bootstrap) as admin:
        admin.delete_records({(topic, 0): start_offset})
        leader, follower = admin.describe_topic(topic).partitions[0].replicas
    cluster.stop(follower)
    cluster.stop(leader)
    oldest, _, *_ = sorted((log_directory(cluster, leader) / f"{topic}-0").glob("*.log"))
    oldest.unlink()
    cluster.start(leader)
    for _ in range(starts - 1):
        cluster.restart(leader)
    cluster.start(follower)
    cluster.wait_in_sync(topic)
    with Admin(cluster.bootstrap) as admin:
        admin.elect_leaders([(topic, 0)])
        assert (
            admin.list_offsets({(topic, 0): OffsetSpec.EARLIEST})[topic, 0].offset == start_offset
        )
    assert read(cluster, topic, start_offset) == RECORDS[start_offset:]


def test_a_follower_that_lost_fewer_old_segments_than_its_leader_supplies_the_rest(cluster):
    topic = cluster.fresh_topic(
        partitions=1,
        replication_factor=2,
        settings={"segment.bytes": 400, "min.insync.replicas": 1},
    )
    for first in range(0, 100, 25):
        write(cluster, topic, range(first, first + 25))
    with Admin(cluster.bootstrap) as admin:
        leader, follower = admin.describe_topic(topic).partitions[0].replicas
    for node_id, count in (follower, 1), (leader, 2):
        cluster.stop(node_id)
        files = sorted((log_directory(cluster, node_id) / f"{topic}-0").glob("*.log"))
        if node_id == follower:
            kept = int(files[1].stem)
        for file in files[:count]:
            file.unlink()
    cluster.start(leader)
    reported(cluster, leader, "records_damaged")
    cluster.start(follower)
    assert read(cluster, topic, kept) == RECORDS[kept:]
