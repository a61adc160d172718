"""Real clusters replace a dead broker and fill a new one, without a command."""

from __future__ import annotations

import json
import os
import time
import urllib.request

import confluent_kafka

from ottla.client.admin import Admin
from ottla.testing import Cluster
from tests.support.cluster.shell import run_in_child
from tests.support.waiting import wait_until

SETTINGS: dict[str, str | int | bool] = {
    "ottla.healing.enable": True,
    "ottla.healing.disk.max.percent": 99,
    "audit.log.topic": "audit",
}
RECORDS = 6_000


def ottla(cluster: Cluster, line: str, code: int = 0) -> str:
    address = cluster.address(cluster.running[0])
    done = run_in_child(*line.split(), "--bootstrap", address, code=code)
    return done.output + done.error


def status(cluster: Cluster):
    with Admin(cluster.address(cluster.running[0])) as admin:
        return admin.healing_status()


def wait_for(cluster: Cluster, condition) -> None:
    wait_until(condition, lambda: str(status(cluster)), seconds_max=120, pause_seconds=0.3)


def partitions(cluster: Cluster, name: str | None = None):
    with Admin(cluster.address(cluster.running[0])) as admin:
        topics = admin.list_topics(internal=True)
    return [one for topic in topics if name in (None, topic.name) for one in topic.partitions]


def count_on(cluster: Cluster, broker_id: int, name: str | None = None) -> int:
    return sum(broker_id in one.replicas for one in partitions(cluster, name))


def is_whole(cluster: Cluster) -> bool:
    return all(len(one.isr) == len(one.replicas) == 3 for one in partitions(cluster))


def metrics(cluster: Cluster) -> str:
    url = f"http://{cluster.http_address(cluster.controller())}/metrics"
    with urllib.request.urlopen(url, timeout=30) as response:
        return str(response.read().decode())


def produce(cluster: Cluster) -> set[bytes]:
    values = {os.urandom(1000) for _ in range(RECORDS)}
    producer = confluent_kafka.Producer(
        {**cluster.client_config, "enable.idempotence": True, "batch.size": 50_000}
    )
    for number, value in enumerate(values):
        producer.produce("busy", value, partition=number % 6)
    assert producer.flush(60) == 0
    return values


def consume(cluster: Cluster, count: int) -> set[bytes]:
    """The group also creates `__consumer_offsets`."""
    consumer = confluent_kafka.Consumer({**cluster.client_config, "group.id": "g"})
    consumer.assign([confluent_kafka.TopicPartition("busy", index, 0) for index in range(6)])
    values: set[bytes] = set()

    def has_all() -> bool:
        values.update(one.value() or b"" for one in consumer.consume(1000, 0.2) if not one.error())
        return len(values) >= count

    try:
        wait_until(has_all)
        consumer.commit(asynchronous=False)
    finally:
        consumer.close()
    return values


def test_a_rolling_restart_moves_nothing_and_a_dead_broker_is_replaced() -> None:
    with Cluster(brokers=4, settings={**SETTINGS, "ottla.healing.bytes.per.second": 1}) as cluster:
        ottla(cluster, "topic create busy --partitions 6 --replication-factor 3")
        values = produce(cluster)
        assert consume(cluster, RECORDS) == values
        for node_id in cluster.node_ids:
            cluster.restart(node_id)
            wait_for(cluster, lambda: is_whole(cluster))
        wait_for(cluster, lambda: status(cluster).state == "idle")
        assert all("healing reassigns" not in cluster.log(node) for node in cluster.node_ids)

        ottla(cluster, "config set ottla.healing.delay.ms=8000 --all-brokers")
        cluster.kill(4)
        values |= produce(cluster)
        wait_for(cluster, lambda: {one.topic for one in status(cluster).moves} == {"busy"})
        assert "replace" in ottla(cluster, "healing status")
        assert 'ottla_healing_state{state="moving"} 1' in metrics(cluster)
        assert "it replaces the dead broker 4" in cluster.log(cluster.controller())
        cluster.restart(cluster.controller())
        time.sleep(3)
        assert count_on(cluster, 4, "busy"), "the throttle has not outlived the controller"
        ottla(cluster, "config set ottla.healing.bytes.per.second=50000000 --all-brokers")
        wait_for(cluster, lambda: is_whole(cluster) and status(cluster).state == "idle")
        assert consume(cluster, 2 * RECORDS) == values

        cluster.start(4)
        wait_for(cluster, lambda: count_on(cluster, 4, "busy") and status(cluster).state == "idle")
        assert count_on(cluster, 4, "busy") >= 4
        assert consume(cluster, 2 * RECORDS) == values


def test_a_drained_broker_stays_empty_and_a_fill_moves_records() -> None:
    with Cluster(brokers=4, settings=SETTINGS) as cluster:
        ottla(cluster, "topic create busy --partitions 6 --replication-factor 3")
        ottla(cluster, "broker drain 4")
        cluster.restart(4)
        with Admin(cluster.address(4)) as admin:
            admin.create_topic("idle", 18, 3)
        produce(cluster)
        ottla(cluster, "config set ottla.healing.delay.ms=1000 --all-brokers")
        cluster.kill(3)
        wait_for(cluster, lambda: status(cluster).state == "blocked")
        assert "no broker can receive" in ottla(cluster, "healing status", code=1)
        wait_for(cluster, lambda: 'kind="healing_blocked"} 1' in metrics(cluster))
        cluster.start(3)
        wait_for(cluster, lambda: is_whole(cluster) and status(cluster).state == "idle")
        assert count_on(cluster, 4) == 0
        ottla(cluster, "broker fill 4")
        assert count_on(cluster, 4, "busy") >= 4


def test_a_tiered_topic_heals_after_a_pause_and_a_failover(tmp_path) -> None:
    settings = {
        **SETTINGS,
        "log.retention.check.interval.ms": 200,
        "ottla.archive.lag.max.ms": 200,
    }
    with Cluster(brokers=4, settings=settings, archive=tmp_path) as cluster:

        def local_bytes() -> int:
            address = cluster.address(cluster.running[0])
            listed = run_in_child("broker", "list", "--json", "--bootstrap", address, code=0)
            return sum(one["bytes"] for one in json.loads(listed.output))

        tiered = {"remote.storage.enable": "true", "local.retention.ms": "1"}
        with Admin(cluster.bootstrap) as admin:
            admin.create_topic("busy", 6, 3, configs={**tiered, "segment.bytes": "1048576"})
        values = produce(cluster) | produce(cluster) | produce(cluster)
        half = 3 * len(values) * 1000 // 2
        wait_for(cluster, lambda: local_bytes() < half)
        assert ottla(cluster, "healing pause") == "Healing is paused.\n"
        ottla(cluster, "config set ottla.healing.delay.ms=3000 --all-brokers")
        cluster.kill(cluster.controller())
        wait_for(cluster, lambda: status(cluster).obstacles)
        assert not is_whole(cluster)
        ottla(cluster, "healing resume")
        wait_for(cluster, lambda: is_whole(cluster))
        assert local_bytes() < half
        assert consume(cluster, len(values)) == values
