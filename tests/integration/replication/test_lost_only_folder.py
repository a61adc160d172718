"""The only folder of a partition is lost, and a replica returns to a killed broker (rule 62)."""

import shutil
import time
from pathlib import Path

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition

from ottla.client import Admin
from ottla.testing import Cluster
from storage.checkpoints.cache import OFFSETS_SINCE_CHECKPOINT_MAX
from tests.support.cluster.local_user import user as user
from tests.support.cluster.operating import documented, reported
from tests.support.waiting import SECONDS_MAX, wait_until

SETTINGS = {"offsets.topic.num.partitions": 1, "group.initial.rebalance.delay.ms": 0}


def write(cluster: Cluster, values: list[bytes]) -> None:
    producer = Producer({"bootstrap.servers": cluster.bootstrap, "log_level": 0})
    for value in values:
        producer.produce("orders", value, key=value)
    assert producer.flush(SECONDS_MAX) == 0


def consumer_of(cluster: Cluster, group_id: str) -> Consumer:
    """Return a consumer that would skip to the end if its offset were out of range."""
    settings = {"group.id": group_id, "auto.offset.reset": "latest", "log_level": 0}
    return Consumer({"bootstrap.servers": cluster.bootstrap, **settings})


def read(consumer: Consumer, last: bytes) -> list[bytes]:
    values, deadline = [], time.monotonic() + SECONDS_MAX
    while last not in values and time.monotonic() < deadline:
        if (record := consumer.poll(0.2)) is not None and not record.error():
            values.append(record.value())
    return values


def folder_of(cluster: Cluster, node_id: int) -> Path:
    return Path(cluster.directory) / f"node-{node_id}/log/orders-0"


@pytest.mark.parametrize("stop", ["kill", "clean", "kill with unclean elections"])
def test_no_group_skips_new_records_after_the_only_folder_was_lost(user, stop):
    old, new = [b"old"] * 100, [b"new %d" % number for number in range(150)]
    settings = SETTINGS | {"unclean.leader.election.enable": "unclean" in stop}
    with Cluster(brokers=1, directory=user.folder / ".ottla", settings=settings) as cluster:
        with Admin(cluster.bootstrap) as admin:
            admin.create_topic("orders", partitions=1, replication_factor=1)
        write(cluster, old)
        for group_id, offset in (("caught up", 100), ("lagging", 40)):
            consumer = consumer_of(cluster, group_id)
            consumer.commit(offsets=[TopicPartition("orders", 0, offset)], asynchronous=False)
            consumer.close()
        running = consumer_of(cluster, "running")
        running.assign([TopicPartition("orders", 0, 0)])
        assert len(running.consume(100, SECONDS_MAX)) == 100
        running.pause(running.assignment())
        cluster.stop_all() if stop == "clean" else cluster.kill(1)
        shutil.rmtree(folder_of(cluster, 1))
        user.well("up", "--detach")
        if "unclean" not in stop:
            wait_until(lambda: "ottla leader elect --unclean" in user.ottla("doctor").output)
            assert not folder_of(cluster, 1).exists()
            user.well("leader", "elect", "--unclean")
        write(cluster, new)
        running.resume(running.assignment())
        assert read(running, new[-1]) == new
        running.close()
        for group_id in ("caught up", "lagging"):
            consumer = consumer_of(cluster, group_id)
            consumer.subscribe(["orders"])
            assert read(consumer, new[-1]) == new
            consumer.close()
        read_all = user.well("consume", "orders", "--from-beginning", "--to-end")
        assert read_all.output.count("new ") == len(new)
        if "unclean" in stop:  # no operator has accepted this loss
            assert "orders-0 may have lost records" in reported(cluster, 1, "records_lost")
            user.well("scrub", "reset-count", "--broker", "1")
        user.well("doctor")


@pytest.mark.parametrize("policy", ["delete", "compact"])
def test_archived_records_return_before_the_lost_offsets_are_skipped(tmp_path, policy):
    with Cluster(1, archive=tmp_path, settings=SETTINGS) as cluster:
        with Admin(cluster.bootstrap) as admin:
            admin.create_topic("orders", 1, 1, configs={"cleanup.policy": policy})
            write(cluster, [b"old"])
            admin.create_restore_point("before")
        cluster.kill(1)
        shutil.rmtree(folder_of(cluster, 1))
        cluster.start(1)
        reported(cluster, 1, "log_damaged")
        documented(cluster, "ottla leader elect --unclean")
        write(cluster, [b"new"])
        with Admin(cluster.bootstrap) as admin:
            admin.create_restore_point("after")
        cluster.kill(1)
        cluster.start(1)
        consumer = consumer_of(cluster, "reader")
        consumer.assign([TopicPartition("orders", 0, 0)])
        assert read(consumer, b"new") == [b"old", b"new"]
        assert consumer.position(consumer.assignment())[0].offset > OFFSETS_SINCE_CHECKPOINT_MAX
        consumer.close()


def test_a_replica_that_returns_to_a_killed_broker_is_not_damaged():
    with Cluster(brokers=3) as cluster, Admin(cluster.bootstrap) as admin:
        first, second = (node for node in cluster.node_ids if node != cluster.controller())

        def move_to(node_id: int) -> None:
            admin.reassign({("orders", 0): [node_id]})
            wait_until(lambda: not admin.list_reassignments())

        admin.create_topic("orders", partitions=1, replication_factor=1)
        move_to(first)
        write(cluster, [b"old"] * 10)
        cluster.stop(first)  # a clean stop saves the checkpoints
        cluster.start(first)
        admin.reassign({("orders", 0): [second]})
        wait_until(lambda: not folder_of(cluster, first).exists())
        cluster.kill(first)
        cluster.start(first)
        move_to(first)
        assert "cannot open the log" not in cluster.log(first)
        assert not [*folder_of(cluster, first).parent.glob("*-damaged")]
