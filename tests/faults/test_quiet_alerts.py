"""Routine work on a real cluster fires none of the shipped alerts in a real Prometheus.

The test takes minutes, but most alerts wait longer than that. Two measures keep it strict:

- Prometheus runs SPEED times faster: each `for`, range and offset of the rules is divided by SPEED.
- An alert may not even be pending, unless the step names it. An alert that is never pending cannot
  fire, however long the step takes in production.

A restart cannot be made faster. The alerts that describe a stopped node therefore keep their real
`for`, and must end when the node is back. Thresholds are unchanged. That includes the ten minutes
after a start in which OttlaEventLoopStalls is silent, because test machines are busy.
"""

from __future__ import annotations

import contextlib
import re
import time
from collections.abc import Iterator, Set
from pathlib import Path

import confluent_kafka
import pytest
import yaml

from ottla.client.admin import Admin
from ottla.client.model import NewTopic
from ottla.client.share_consumer import ShareConsumer
from ottla.testing import Cluster
from tests.support.cluster.operating import ottla
from tests.support.cluster.prometheus import RULES, Prometheus
from tests.support.coordinators.commits import commit_offsets
from tests.support.machine.mounts import Tmpfs
from tests.support.waiting import SECONDS_MAX, wait_until

pytestmark = pytest.mark.needs("prometheus")

SPEED = 30
PARTITIONS = 4
RECORDS = 150_000
"""The records of each partition. A new replica lags by more than OttlaFollowerLags allows."""
OF_A_STOPPED_NODE = frozenset(
    {
        "OttlaBrokerAbsent",
        "OttlaBrokerFenced",
        "OttlaControllerAbsent",
        "OttlaNoActiveController",
        "OttlaNodeDown",
        "OttlaNodeNotReady",
        "OttlaPartitionUnderReplicated",
    }
)
_UNIT_MS = {"s": 1_000, "m": 60_000, "h": 3_600_000, "d": 86_400_000}


def faster(text: str) -> str:
    """Divide each duration in a text, such as `10m`, by SPEED."""
    return re.sub(
        r"\b(\d+)([smhd])\b", lambda found: f"{int(found[1]) * _UNIT_MS[found[2]] // SPEED}ms", text
    )


def faster_rules() -> str:
    rules = yaml.safe_load(RULES.read_bytes())
    for rule in (rule for group in rules["groups"] for rule in group["rules"]):
        rule["expr"] = faster(rule["expr"])
        if "for" in rule and rule["alert"] not in OF_A_STOPPED_NODE:
            rule["for"] = faster(rule["for"])
    return yaml.safe_dump(rules)


def alerts_since(prometheus: Prometheus, began: float, state: str) -> set[str]:
    window = f"{int((time.time() - began) * 1_000) + 1}ms"
    found = prometheus.query(f'count_over_time(ALERTS{{alertstate="{state}"}}[{window}])')
    return {series["metric"]["alertname"] for series in found}


def let_pass(prometheus: Prometheus, *, minutes: float) -> None:
    """Wait until the rules have run for so many of their minutes, on all four nodes' metrics."""
    until = time.time() + minutes * 60 / SPEED
    scraped = f"count(timestamp(ottla_node_ready) > {until}) == 4"
    wait_until(lambda: prometheus.query(scraped), scraped, pause_seconds=0.5)


@contextlib.contextmanager
def silent(prometheus: Prometheus, may_be_pending: Set[str] = frozenset()) -> Iterator[None]:
    """Assert that no alert fires during a step, and that none is left pending."""
    began = time.time()
    yield
    let_pass(prometheus, minutes=1)
    wait_until(
        lambda: alerts_since(prometheus, began, "firing") or not prometheus.query("ALERTS"),
        lambda: prometheus.query("ALERTS"),
        pause_seconds=0.5,
    )
    assert alerts_since(prometheus, began, "firing") == set()
    assert alerts_since(prometheus, began, "pending") <= may_be_pending


def produce(producer: confluent_kafka.Producer, topic: str, partition: int, count: int) -> None:
    for _ in range(count):
        producer.produce(topic, b"x", partition=partition)
    assert producer.flush(SECONDS_MAX) == 0


def create_topics(cluster: Cluster, producer: confluent_kafka.Producer) -> None:
    """Node 4 gets no replica of these topics. `jobs` ends with the marker of a transaction."""
    assignments = {index: (1, 2, 3, 1, 2)[index % 3 :][:3] for index in range(PARTITIONS)}
    with Admin(cluster.bootstrap) as admin:
        names = ("orders", "empty", "jobs")
        admin.create_topics([NewTopic(name, assignments=assignments) for name in names])
        admin.set_share_offsets("workers", {("jobs", 0): 0, ("empty", 0): 0})
    for index in range(PARTITIONS):
        produce(producer, "orders", index, RECORDS)
    commit_offsets(cluster.bootstrap, "stopped", {("orders", 0): RECORDS, ("empty", 0): 0})
    transactional = confluent_kafka.Producer(
        {**producer_settings(cluster), "transactional.id": "t"}
    )
    transactional.init_transactions(SECONDS_MAX)
    transactional.begin_transaction()
    transactional.produce("jobs", b"x", partition=0)
    transactional.commit_transaction(SECONDS_MAX)


def producer_settings(cluster: Cluster) -> dict[str, str | int]:
    return {**cluster.client_config, "log_level": 0, "queue.buffering.max.messages": 2 * RECORDS}


def test_routine_work_fires_no_alert_but_real_faults_do(tmp_path: Path) -> None:
    settings = {
        "offsets.topic.num.partitions": 4,
        "transaction.state.log.num.partitions": 1,
        "share.coordinator.state.topic.num.partitions": 1,
    }
    with (
        Tmpfs(tmp_path / "disk", 4_096).mounted() as disk,  # other programs do not fill this one
        Cluster(
            4, directory=disk.path / "cluster", archive=tmp_path / "archive", settings=settings
        ) as cluster,
    ):
        producer = confluent_kafka.Producer(producer_settings(cluster))
        create_topics(cluster, producer)
        targets = [cluster.http_address(node) for node in cluster.node_ids]
        with Prometheus(tmp_path / "prometheus", targets, rules=faster_rules()) as prometheus:
            # Until the active controller is scraped, the others suggest that there is none.
            let_pass(prometheus, minutes=0)
            groups_are_idle(cluster, prometheus, producer)
            a_broker_is_filled(cluster, prometheus)
            each_node_restarts(cluster, prometheus)
            a_node_dies_and_a_group_falls_behind(cluster, prometheus, producer)


def groups_are_idle(
    cluster: Cluster, prometheus: Prometheus, producer: confluent_kafka.Producer
) -> None:
    """A consumer starts at the end of old records and commits nothing. A worker has no jobs."""
    settings = {**cluster.client_config, "group.id": "new", "log_level": 0}
    with (
        contextlib.closing(confluent_kafka.Consumer(settings)) as consumer,
        ShareConsumer(cluster.bootstrap, group="workers") as worker,
    ):
        consumer.subscribe(["orders", "empty"])
        worker.subscribe(["jobs", "empty"])
        uncommitted = f'ottla_group_lag_records{{group="new"}} == {PARTITIONS * RECORDS}'

        def is_idle() -> bool:
            consumer.poll(0)
            for record in worker.poll(0.2):
                worker.accept(record)
            finished = prometheus.query("sum(ottla_share_lag_records) == 0")
            return bool(finished and prometheus.query(uncommitted))

        wait_until(is_idle, lambda: prometheus.query('{__name__=~"ottla_.*_lag_records"} > 0'))
        wait_until(lambda: not prometheus.query("ALERTS"), lambda: prometheus.query("ALERTS"))
        # The lag of `new` may have been unknown at first, which looks like growth for ten minutes.
        with silent(prometheus, {"OttlaGroupLags"}):
            let_pass(prometheus, minutes=11)
        # The backlog of a group without members grows for a minute, and then stays.
        with silent(prometheus, {"OttlaGroupLags"}):
            for _ in range(2):
                produce(producer, "orders", 0, 11_000)
                let_pass(prometheus, minutes=0.5)
    # The group catches up before it counts as stopped.
    commit_offsets(cluster.bootstrap, "stopped", {("orders", 0): RECORDS + 22_000})


def a_broker_is_filled(cluster: Cluster, prometheus: Prometheus) -> None:
    began = time.time()
    with silent(prometheus):
        ottla(cluster, "ottla broker fill 4 --throttle 250KB/s --execute", code=0)
    window = f"[{int(time.time() - began)}s]"
    assert prometheus.query(f"max_over_time(ottla_partition_replica_lag_records{window}) > 100000")
    held = f'ottla_partition_size_bytes{{instance="{cluster.http_address(4)}",topic="orders"}} > 0'
    assert len(prometheus.query(held)) == PARTITIONS * 3 // 4


def each_node_restarts(cluster: Cluster, prometheus: Prometheus) -> None:
    began = time.time()
    for node_id in cluster.node_ids:
        # A new coordinator may report too low a lag at first, which later looks like growth.
        with silent(prometheus, OF_A_STOPPED_NODE | {"OttlaGroupLags"}):
            cluster.restart(node_id)
            cluster.wait_in_sync("orders")
    assert "OttlaBrokerFenced" in alerts_since(prometheus, began, "pending")


def a_node_dies_and_a_group_falls_behind(
    cluster: Cluster, prometheus: Prometheus, producer: confluent_kafka.Producer
) -> None:
    cluster.kill(4)
    produce(producer, "orders", 0, 11_000)  # the group `stopped` has caught up before

    def both_fire() -> bool:
        produce(producer, "orders", 0, 10)
        return {"OttlaNodeDown", "OttlaGroupLags"} <= prometheus.firing()

    wait_until(both_fire, prometheus.firing, seconds_max=2 * SECONDS_MAX, pause_seconds=0.5)
