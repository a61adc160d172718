"""Real brokers of four Kafka releases are mirrored through lost connections, and promoted."""

from __future__ import annotations

import contextlib

import pytest

from ottla.client import Admin
from ottla.client.connections.cluster import Cluster
from ottla.client.options import ClientOptions
from ottla.core.errors import OttlaError
from tests.support.kafka.apache_kafka import ApacheKafka
from tests.support.kafka.api_versions import served_by
from tests.support.kafka.earlier_kafka import earlier_kafka
from tests.support.kafka.kafka_traffic import make_topic
from tests.support.kafka.proxy import KafkaProxy
from tests.support.mirror.moving_in import move_in
from tests.support.mirror.observer import Observer
from tests.support.mirror.pair import Side
from tests.support.waiting import SECONDS_MAX, attempts, wait_until

EARLIER = {"2.1": "2.1.1", "2.8": "2.8.2", "3.7": "3.7.2"}
SETTINGS = {"group.initial.rebalance.delay.ms": 0}
TIERED_STORAGE = {
    "remote.log.storage.system.enable": "true",
    "remote.log.storage.manager.class.name": (
        "org.apache.kafka.server.log.remote.storage.LocalTieredStorage"
    ),
    "remote.log.metadata.manager.listener.name": "PLAINTEXT",
    "remote.log.manager.task.interval.ms": 500,
    "log.retention.check.interval.ms": 500,
    "rlmm.config.remote.log.metadata.topic.num.partitions": 1,
    "rlmm.config.remote.log.metadata.topic.replication.factor": 1,
}
TIERED_TOPIC = {"remote.storage.enable": "true", "local.retention.ms": "1", "segment.bytes": "9000"}


@pytest.fixture
def kafka(release, tmp_path):
    """The broker's address."""
    if release in EARLIER:
        tiered = TIERED_STORAGE | {"rsm.config.dir": tmp_path} if release == "3.7" else {}
        with earlier_kafka(EARLIER[release], tmp_path, SETTINGS | tiered) as bootstrap:
            yield bootstrap
    else:
        with ApacheKafka(tmp_path, settings=SETTINGS) as latest:
            yield latest.bootstrap


def served_versions(bootstrap):
    """Waits until the broker serves."""
    for _ in attempts("the broker", pause_seconds=0.5):
        with contextlib.suppress(OttlaError), Cluster(bootstrap, ClientOptions()) as cluster:
            if cluster.metadata([]).brokers:
                served = cluster.control()._broker_versions
                break
    return {key: served[key][1] for key in served_by("4.4") if key in served}


@pytest.mark.parametrize("release", [*EARLIER, "4.4"])
def test_a_kafka_is_mirrored_through_lost_connections_and_promoted(kafka, release, tmp_path):
    versions, source = served_versions(kafka), Observer({"bootstrap.servers": kafka})
    with Admin(kafka, timeout_seconds=SECONDS_MAX) as admin:
        admin.create_topic("orders", 2, replication_factor=1)
    make_topic(kafka, "history", TIERED_TOPIC if release == "3.7" else {})
    for number in range(4):
        source.write("history", [f"{number:5000}"])
    if release == "3.7":
        source.config["fetch.wait.max.ms"] = 2_000  # Kafka cancels a tiered read after this time
        first_segment = tmp_path / "data" / "history-0" / f"{0:020}.log"
        wait_until(lambda: not first_segment.exists(), "tiered records", pause_seconds=0.5)

    with Side(1) as ottla, KafkaProxy(kafka) as proxy:
        move_in(source, proxy, ottla, "orders", "history")
        assert len(ottla.observer.records("history")[0]) == 4
    assert versions == served_by(release)
