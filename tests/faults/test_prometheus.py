"""A real Prometheus scrapes a real cluster: dashboards have data, alerts fire at their faults.

The rules are those of deploy/prometheus, faster (support/cluster/prometheus.py). Each fires here
for its fault, except those that only repeat a node's problem. alerts_test.yml, which promtool runs,
tests their times and their silence.
"""

from __future__ import annotations

import re
import subprocess
import sys
import time
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from unittest.mock import patch

import confluent_kafka
import pytest
from confluent_kafka.admin import AdminClient
from confluent_kafka.cimpl import NewTopic

from ottla.client.admin import Admin
from ottla.client.configs import ConfigChange, ConfigOperation, ConfigResource, ResourceKind
from ottla.client.share_consumer import ShareConsumer
from ottla.core.errors import OttlaError
from ottla.core.reassignment.throttles import LISTS, RATES
from ottla.protocol.calls.mirror import LinkRequest
from ottla.testing import Cluster
from tests.support.cluster import faulty_server
from tests.support.cluster.dashboards import queries
from tests.support.cluster.prometheus import RULES, SECONDS_MAX, Prometheus, alert_names
from tests.support.coordinators.commits import commit_offsets
from tests.support.machine.mounts import Ext4, Tmpfs
from tests.support.mirror.pair import Side
from tests.support.security.certificates import Authority
from tests.support.waiting import wait_until

pytestmark = pytest.mark.xdist_group("prometheus")

DISK_MB = 96
FILLED_MB_PER_SECOND = 5
PARTITIONS = 6
LAG_RECORDS = 101_000
NAMES = ("DNS:node-1", "DNS:node-2", "DNS:node-3", "IP:127.0.0.1")


class Scene:
    """`small` and `failing` are the two log directories of broker 3."""

    def __init__(
        self,
        cluster: Cluster,
        prometheus: Prometheus,
        small: Tmpfs,
        failing: Ext4,
        authority: Authority,
        archive: Path,
    ) -> None:
        self.archive = archive
        self.cluster = cluster
        self.prometheus = prometheus
        self.small = small
        self.failing = failing
        self.authority = authority


@pytest.fixture(scope="module")
def scene(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Scene]:
    folder = tmp_path_factory.mktemp("prometheus")
    small = Tmpfs(folder / "disk-3" / "a", DISK_MB)
    failing = Ext4(folder / "disk-3" / "b", DISK_MB)
    authority = Authority(folder)
    signed = authority.sign("nodes", *NAMES, days=90)
    server = [sys.executable, "-I", faulty_server.__file__]
    with (
        small.mounted(),
        failing.mounted(),
        patch("ottla.tools.local.processes.server_command", lambda: server),
        Cluster(
            brokers=3,
            directory=folder / "cluster",
            secure=True,
            archive=folder / "archive",
            settings={
                "log.dirs": ",".join(str(folder / "disk-{node.id}" / one / "log") for one in "ab"),
                "ottla.log.min.free.bytes": 16 << 20,
                "broker.session.timeout.ms": 1_000,
                "broker.heartbeat.interval.ms": 200,
                "internal.ssl.certificate.location": str(signed.certificate),
                "internal.ssl.key.location": str(signed.key),
                "internal.ssl.ca.location": str(signed.authority),
            },
        ) as cluster,
        Prometheus(
            folder / "prometheus", [cluster.http_address(node) for node in cluster.node_ids]
        ) as prometheus,
    ):
        admin = AdminClient(cluster.client_config)
        made = admin.create_topics(
            [
                NewTopic("orders", PARTITIONS, 3),
                NewTopic("narrow", PARTITIONS, 2, config={"min.insync.replicas": "2"}),
                NewTopic("single", PARTITIONS, 1, config={"min.insync.replicas": "1"}),
            ]
        )
        for future in made.values():
            future.result(30)
        yield Scene(cluster, prometheus, small, failing, authority, folder / "archive")


def produce(
    cluster: Cluster, count: int, *, acks: str = "all", partition: int | None = None
) -> None:
    producer = confluent_kafka.Producer(
        {
            **cluster.client_config,
            "acks": acks,
            "linger.ms": 20,
            "queue.buffering.max.messages": 200_000,
        }
    )
    for number in range(count):
        producer.produce(
            "orders", b"x", partition=number % PARTITIONS if partition is None else partition
        )
        if number % 1_000 == 0:
            producer.poll(0)
    assert producer.flush(30) == 0


def transactional_producer(cluster: Cluster) -> confluent_kafka.Producer:
    producer = confluent_kafka.Producer({**cluster.client_config, "transactional.id": "one"})
    producer.init_transactions(30)
    return producer


def use_everything(cluster: Cluster) -> None:
    """Records in and out, a group, a transaction, errors: each panel has something to show."""
    produce(cluster, 1_000)
    consumer = confluent_kafka.Consumer(
        {
            **cluster.client_config,
            "group.id": "payments",
            "auto.offset.reset": "earliest",
            "enable.auto.commit": False,
        }
    )
    consumer.subscribe(["orders"])
    message = consumer.poll(SECONDS_MAX)
    assert message is not None
    consumer.commit(message=message, asynchronous=False)
    consumer.close()
    producer = transactional_producer(cluster)
    producer.begin_transaction()
    producer.produce("orders", b"x")
    producer.commit_transaction(30)
    with share_consumer(cluster, "idle", "single") as worker:
        assert worker.poll(0.5) == []
    be_refused(cluster)
    with Admin(cluster.bootstrap, security=cluster.security) as admin:
        admin.create_restore_point("first")


def share_consumer(cluster: Cluster, group: str, topic: str) -> ShareConsumer:
    consumer = ShareConsumer(cluster.bootstrap, group=group, security=cluster.security)
    consumer.subscribe([topic])
    return consumer


def be_refused(cluster: Cluster) -> None:
    """Once for a missing right, and once for a wrong password."""
    assert cluster.security is not None
    with Admin(cluster.bootstrap, security=cluster.security) as admin:
        admin.set_password("alice", "wonderland")
    for password in ("wonderland", "mistyped"):
        alice = replace(cluster.security, user="alice", password=password)
        with pytest.raises(OttlaError), Admin(cluster.bootstrap, security=alice) as admin:
            admin.describe_acls()


def test_the_files_are_sound_and_the_rules_pass_their_tests() -> None:
    for arguments in (
        ["check", "config", "prometheus.yml"],
        ["check", "rules", "--lint-fatal", "alerts.yml"],
        ["test", "rules", "alerts_test.yml", "alerts_days_test.yml"],
    ):
        done = subprocess.run(
            ["promtool", *arguments],
            cwd=RULES.parent,
            capture_output=True,
            text=True,
            timeout=5 * SECONDS_MAX,
            check=False,
        )
        assert done.returncode == 0, done.stdout + done.stderr


def test_each_alert_has_a_test() -> None:
    tested = "".join(file.read_text("utf-8") for file in RULES.parent.glob("alerts*_test.yml"))
    assert {name for name in alert_names() if f'"{name}"' not in tested} == set()


def test_every_panel_has_data(scene: Scene) -> None:
    prometheus = scene.prometheus
    wait_until(lambda: len(prometheus.query("ottla_node_ready == 1")) == 3, "all nodes are scraped")
    use_everything(scene.cluster)
    missing = dict.fromkeys(queries())

    def is_whole() -> bool:
        for asked in [*missing]:
            if prometheus.query(asked[1]):
                del missing[asked]
        return not missing

    assert len(missing) > 60
    with (
        Side(1) as source,
        Admin(scene.cluster.bootstrap, security=scene.cluster.security) as admin,
    ):
        topic = source.fresh_topic()
        admin.create_mirror(LinkRequest(name="old", bootstrap=source.bootstrap, topics=(topic,)))
        wait_until(is_whole, lambda: f"data in {[*missing]}", pause_seconds=0.2)
        for label in ("role", "job", "instance"):
            assert not prometheus.query(f'{{exported_{label}!=""}}')
        assert len(prometheus.query('up{role="broker"}')) == 3
        admin.update_mirror(LinkRequest(name="old", excluded_topics=(topic,)))
        admin.delete_topic(topic)
        admin.delete_mirror("old")
    assert prometheus.firing() == set()


def test_every_alert_fires_when_its_fault_is_made(scene: Scene) -> None:
    cluster, prometheus = scene.cluster, scene.prometheus
    wait_until(lambda: len(prometheus.query("ottla_node_ready == 1")) == 3, "all nodes are scraped")
    a_certificate_expires(scene)
    a_password_is_wrong(scene)
    a_group_lags(scene)
    a_record_fails_too_often(scene)
    a_transaction_hangs(scene)
    a_broker_is_mistaken(scene)
    the_archive_is_away(scene)
    a_disk_fills_up(scene)
    controller = cluster.controller()
    victim, other = sorted(node for node in cluster.node_ids if node != controller)
    a_broker_stands_still(scene, victim, controller)
    with prometheus.fires(
        "OttlaNodeDown",
        "OttlaBrokerFenced",
        "OttlaBrokerAbsent",
        "OttlaControllerAbsent",
        "OttlaPartitionOffline",
        "OttlaPartitionUnderMinIsr",
        "OttlaPartitionUnderReplicated",
    ):
        cluster.kill(victim)
    assert victim != 3  # it comes last in `sorted`, so that its directory can fail now
    with prometheus.fires("OttlaLogDirectoryOffline"):
        scene.failing.shut_down()
        wait_written(cluster)
    with prometheus.fires("OttlaNoActiveController", "OttlaNodeNotReady"):
        cluster.kill(other)
    of_problems = re.findall(r"alert: (\w+)\s+expr: .*ottla_node_problem", RULES.read_text("utf-8"))
    assert prometheus.fired | {*of_problems} == alert_names()


def a_certificate_expires(scene: Scene) -> None:
    """The nodes read the new files while they run."""
    with scene.prometheus.fires("OttlaCertificateExpires"):
        scene.authority.sign("nodes", *NAMES, days=10)


def a_password_is_wrong(scene: Scene) -> None:
    """The client tries again and again."""
    wrong = {**scene.cluster.client_config, "sasl.password": "mistyped"}
    client = confluent_kafka.Producer({**wrong, "log_level": 0})
    with scene.prometheus.fires("OttlaAuthenticationsFail"):
        client.poll(0)


def a_group_lags(scene: Scene) -> None:
    """A consumer group and a share group have no members while records arrive."""
    cluster, prometheus = scene.cluster, scene.prometheus
    commit_offsets(
        cluster.bootstrap,
        "slow",
        {("orders", partition): 0 for partition in range(PARTITIONS)},
        client_config=cluster.client_config,
    )
    with prometheus.fires(
        "OttlaGroupLags", "OttlaGroupStalls", "OttlaShareGroupLags", "OttlaShareGroupStalls"
    ):
        with Admin(cluster.bootstrap, security=cluster.security) as admin:
            admin.set_share_offsets("dead", {("orders", index): 0 for index in range(PARTITIONS)})
        produce(cluster, 11_000)

        def is_noticed() -> bool:
            produce(cluster, 1_000)
            return {"OttlaGroupLags", "OttlaShareGroupLags"} <= prometheus.firing()

        wait_until(is_noticed, lambda: f"alerts of lag in {prometheus.firing()}", pause_seconds=0.2)


def a_record_fails_too_often(scene: Scene) -> None:
    """The group reads its own dead letter topic, so the record gets no letter."""
    cluster, prometheus = scene.cluster, scene.prometheus
    own = ConfigChange("errors.deadletterqueue.topic.name", ConfigOperation.SET, "orders")
    with Admin(cluster.bootstrap, security=cluster.security) as admin:
        admin.alter_configs(ConfigResource(ResourceKind.GROUP, "failing"), [own])
        admin.set_share_offsets("failing", {("orders", 0): 0})
    with (
        prometheus.fires("OttlaShareDeliveryLimitReached", "OttlaDeadLettersSkipped"),
        share_consumer(cluster, "failing", "orders") as worker,
    ):
        for record in worker.records(idle_seconds=SECONDS_MAX, max_records=5):
            worker.release(record)


def a_transaction_hangs(scene: Scene) -> None:
    producer = transactional_producer(scene.cluster)
    with scene.prometheus.fires("OttlaTransactionHangs"):
        producer.begin_transaction()
        producer.produce("orders", b"x")
        assert producer.flush(30) == 0
    producer.abort_transaction(30)


def a_broker_is_mistaken(scene: Scene) -> None:
    with (
        scene.prometheus.fires("OttlaUnexpectedErrors"),
        Admin(scene.cluster.bootstrap, security=scene.cluster.security) as admin,
        pytest.raises(OttlaError),
    ):
        admin.list_transactions()


def the_archive_is_away(scene: Scene) -> None:
    with Admin(scene.cluster.bootstrap, security=scene.cluster.security) as admin:
        admin.create_restore_point("last")
    is_known = "ottla_archive_restore_point_timestamp_seconds"
    wait_until(lambda: bool(scene.prometheus.query(is_known)), "the point is scraped")
    with scene.prometheus.fires("OttlaArchiveErrors", "OttlaArchiveBehind", "OttlaRestorePointOld"):
        away = scene.archive.rename(scene.archive.with_name("away"))
    away.rename(scene.archive)


def a_disk_fills_up(scene: Scene) -> None:
    """Slowly, until that is noticed; then it is full."""
    prometheus = scene.prometheus
    with prometheus.fires("OttlaLogDirectoryFull"):
        trends = {"OttlaDiskFillsUp", "OttlaDiskFillsSlowly"}
        with prometheus.fires(*trends):
            used_mb = 0
            while not trends.issubset(prometheus.firing()):
                used_mb += FILLED_MB_PER_SECOND
                assert used_mb < DISK_MB - 16, "it is full before anybody was warned"
                scene.small.take(FILLED_MB_PER_SECOND)
                time.sleep(1)
        scene.small.fill()
    scene.small.grow(DISK_MB)
    scene.cluster.wait_in_sync("orders")


def a_broker_stands_still(scene: Scene, victim: int, controller: int) -> None:
    """For longer than its lease, again and again. Then it catches up under a throttle."""
    cluster, prometheus = scene.cluster, scene.prometheus
    with Admin(cluster.address(controller), security=cluster.security) as admin:

        def is_out() -> bool:
            partitions = admin.describe_topic("orders").partitions
            return all(victim not in partition.isr for partition in partitions)

        for _ in range(7):  # more than two for each of three replicas
            cluster.pause(victim)
            try:
                wait_until(is_out, "the paused broker leaves the ISR")
            finally:
                cluster.resume(victim)
            cluster.wait_in_sync("orders")
        prometheus.wait_firing("OttlaIsrFlapping", "OttlaEventLoopStalls", "OttlaBrokerSaturated")
        throttled = ConfigResource(ResourceKind.TOPIC, "orders")
        admin.alter_configs(throttled, [ConfigChange(LISTS[0], ConfigOperation.SET, "*")])
        rate = ConfigChange(RATES[0], ConfigOperation.SET, "1000")
        admin.alter_configs(ConfigResource(ResourceKind.BROKER, ""), [rate])
        with prometheus.fires("OttlaFollowerLags"):
            cluster.kill(victim)
            wait_until(is_out, "the dead broker leaves the ISR")
            for _ in range(3):  # a throttled follower still receives its first batches
                produce(cluster, LAG_RECORDS, acks="1", partition=0)
            cluster.start(victim, wait=False)
        admin.alter_configs(throttled, [ConfigChange(LISTS[0], ConfigOperation.DELETE)])
    cluster.wait_in_sync("orders")


def wait_written(cluster: Cluster) -> None:
    """Something is appended in every partition of a topic that all brokers hold."""
    produce(cluster, 10 * PARTITIONS, acks="1")
