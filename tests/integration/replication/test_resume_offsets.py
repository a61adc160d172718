"""No group skips new records after an election that may have lost old ones (rule 66)."""

import json
import re
import shutil
import urllib.request
from pathlib import Path

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition

from controller.partitions.elections import LOST_OFFSETS_MAX
from ottla.client import Admin
from ottla.client.configs import ConfigResource, ResourceKind
from ottla.core.configs.config_changes import ConfigChange, ConfigOperation
from ottla.testing import Cluster
from tests.support.cluster.operating import documented, ottla, reported
from tests.support.waiting import SECONDS_MAX, wait_until

SETTINGS = {"offsets.topic.num.partitions": 1, "group.initial.rebalance.delay.ms": 0}


def write(cluster: Cluster, values: list[bytes]) -> int:
    """Return the offset of the first value."""
    producer, offsets = Producer({"bootstrap.servers": cluster.bootstrap, "log_level": 0}), []
    for value in values:
        producer.produce("orders", value, on_delivery=lambda _, sent: offsets.append(sent.offset()))
    assert producer.flush(SECONDS_MAX) == 0
    return offsets[0]


def read_from(cluster: Cluster, offset: int, count: int) -> list[bytes]:
    """Read as a consumer that would skip to the end if its offset were out of range."""
    settings = {"group.id": "billing", "auto.offset.reset": "latest", "log_level": 0}
    consumer = Consumer({"bootstrap.servers": cluster.bootstrap, **settings})
    consumer.assign([TopicPartition("orders", 0, offset)])
    values = [record.value() for record in consumer.consume(count, SECONDS_MAX)]
    consumer.close()
    return values


def create_orders(cluster: Cluster, replicas: list[int], configs: dict[str, str]) -> None:
    with Admin(cluster.bootstrap) as admin:
        admin.create_topic("orders", 1, len(replicas), configs=configs)
        admin.reassign({("orders", 0): replicas})
        wait_until(lambda: not admin.list_reassignments())


def wait_for_no_leader(cluster: Cluster) -> None:
    with Admin(cluster.bootstrap) as admin:
        wait_until(lambda: admin.describe_topic("orders").partitions[0].leader_id is None)


@pytest.mark.parametrize("is_automatic", [False, True], ids=["command", "setting"])
def test_a_stale_leader_continues_above_the_lost_offsets(is_automatic):
    new = [b"new %d" % number for number in range(150)]
    with Cluster(3, settings=SETTINGS) as cluster:
        create_orders(cluster, [1, 2], {"min.insync.replicas": "1"})
        write(cluster, [b"kept"] * 10)
        cluster.stop(2)
        write(cluster, [b"lost"] * 90)
        cluster.kill(1)
        cluster.start(2)
        wait_for_no_leader(cluster)
        if is_automatic:
            with Admin(cluster.bootstrap) as admin:
                change = ConfigChange("unclean.leader.election.enable", ConfigOperation.SET, "true")
                admin.alter_configs(ConfigResource(ResourceKind.TOPIC, "orders"), [change])
        else:
            documented(cluster, "ottla leader elect --unclean")
        assert write(cluster, new) == 10 + LOST_OFFSETS_MAX
        assert read_from(cluster, 100, len(new)) == new
        cluster.start(1)
        assert read_from(cluster, 0, 10 + len(new)) == [b"kept"] * 10 + new


def test_each_lost_disk_skips_further_and_a_crash_skips_nothing():
    with Cluster(3, settings=SETTINGS) as cluster:
        create_orders(cluster, [1], {})
        write(cluster, [b"old"] * 100)
        cluster.kill(1)
        cluster.start(1)
        assert write(cluster, [b"old"]) == 100
        for losses in (1, 2):
            cluster.kill(1)
            shutil.rmtree(Path(cluster.directory) / "node-1/log")
            cluster.start(1)
            wait_for_no_leader(cluster)
            documented(cluster, "ottla leader elect --unclean")
            assert write(cluster, [b"new"]) == losses * LOST_OFFSETS_MAX
            assert read_from(cluster, 101, 1) == [b"new"]


def test_no_count_includes_the_gaps_of_two_elections_after_a_restart():
    def get(path: str) -> str:
        node_id = cluster.leader("orders", 0)
        with urllib.request.urlopen(f"http://{cluster.http_address(node_id)}{path}") as page:
            return page.read().decode()

    with Cluster(3, settings=SETTINGS) as cluster:
        create_orders(cluster, [1, 2], {"min.insync.replicas": "1"})
        for leader_id, follower_id in ((1, 2), (2, 1)):
            write(cluster, [b"kept"] * 10)
            cluster.stop(follower_id)
            write(cluster, [b"lost"])
            cluster.stop(leader_id)
            cluster.start(follower_id)
            wait_for_no_leader(cluster)
            assert (
                "Offsets jump by"
                in ottla(cluster, "ottla leader elect --unclean --topic orders", code=0).output
            )
            cluster.start(leader_id)
            with Admin(cluster.bootstrap) as admin:
                wait_until(lambda: len(admin.describe_topic("orders").partitions[0].isr) == 2)
        cluster.stop(2)
        cluster.kill(1)
        cluster.start(1)
        cluster.start(2)
        end_offset = write(cluster, [b"new"] * 2) + 2
        with Admin(cluster.bootstrap) as admin:
            admin.set_offsets("billing", {("orders", 0): end_offset})
        shift = "ottla group reset-offsets billing --all-topics --shift-by -15 --execute --json"
        [step] = json.loads(ottla(cluster, shift, code=0).output)["offsets"]
        assert (step["new"], step["difference"], step["lag"]) == (7, -15, 15)
        assert "total lag 15." in ottla(cluster, "ottla group describe billing", code=0).output
        assert json.loads(get("/v1/groups/billing"))["lag"] == 15
        assert len(read_from(cluster, 7, 15)) == 15
        sent = re.findall(r'ottla_topic_sent_records_total{topic="orders"} (.*)', get("/metrics"))
        assert 15 <= sum(map(float, sent)) < 100
        assert json.loads(get("/v1/topics/orders/records?text=kept&limit=1"))["remaining"] == 21
        assert "22 of 22 offsets searched" in get("/console/topics/orders/records?text=new")
        for text in (get("/console/topics"), ottla(cluster, "ottla status", code=0).output):
            assert re.search(r"\b22\b", text)
            assert "000,000" not in text


def test_the_only_replica_skips_the_offsets_of_a_removed_newest_segment(tmp_path):
    with Cluster(1, directory=tmp_path / "cluster", settings=SETTINGS) as cluster:
        create_orders(cluster, [1], {"segment.bytes": "1048576"})
        for _ in range(3):
            last_offset = write(cluster, [b"x" * 400_000])
        cluster.kill(1)
        max(tmp_path.glob("cluster/node-1/log/orders-0/*.log")).unlink()
        cluster.start(1)
        assert write(cluster, [b"new"]) > last_offset
        assert "orders-0 has lost its newest segment" in reported(cluster, 1, "records_lost")
