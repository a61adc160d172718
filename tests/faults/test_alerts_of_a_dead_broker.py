"""A node of a busy cluster dies and stays dead. Only the alerts that name this cause fire.

A real Prometheus runs the shipped rules with their thresholds. Ranges are divided by SPEED, and
every `for` lasts FOR_SECONDS, so the node is dead for several times the longest of them.
"""

from __future__ import annotations

import contextlib
import re
import time
from pathlib import Path

import confluent_kafka
import pytest

from ottla.client.admin import Admin
from ottla.client.model import NewTopic
from ottla.testing import Cluster
from tests.support.cluster.prometheus import RULES, Prometheus
from tests.support.machine.mounts import Tmpfs
from tests.support.waiting import SECONDS_MAX, wait_until

pytestmark = pytest.mark.needs("prometheus")

SPEED = 120
FOR_SECONDS = 10
PARTITIONS = 3
RECORDS = 110_000
"""More than OttlaFollowerLags allows. Each partition gets as many before and after the death."""
OF_A_DEAD_NODE = frozenset(
    {
        "OttlaBrokerAbsent",
        "OttlaBrokerFenced",
        "OttlaControllerAbsent",
        "OttlaNodeDown",
        "OttlaPartitionUnderReplicated",
    }
)
_UNIT_MS = {"m": 60_000, "h": 3_600_000, "d": 86_400_000}


def faster_rules() -> str:
    rules = re.sub(r"\bfor: \w+", f"for: {FOR_SECONDS}s", RULES.read_text("utf-8"))
    return re.sub(
        r"\b(\d+)([mhd])\b",
        lambda found: f"{int(found[1]) * _UNIT_MS[found[2]] // SPEED}ms",
        rules,
    )


def produce(producer: confluent_kafka.Producer, count: int) -> None:
    for index in range(PARTITIONS):
        for _ in range(count):
            producer.produce("orders", b"x", partition=index)
        assert producer.flush(SECONDS_MAX) == 0


@pytest.mark.parametrize("is_frozen", [False, True], ids=["killed", "frozen"])
def test_only_alerts_that_name_the_dead_node_fire(tmp_path: Path, *, is_frozen: bool) -> None:
    """A frozen process closes no connection, like a machine without power."""
    settings = {"offsets.topic.num.partitions": 3, "replica.lag.time.max.ms": 5_000}
    with (
        Tmpfs(tmp_path / "disk", 4_096).mounted() as disk,  # other programs do not fill this one
        Cluster(3, directory=disk.path / "cluster", settings=settings) as cluster,
        contextlib.ExitStack() as stack,
    ):
        with Admin(cluster.bootstrap) as admin:
            admin.create_topics([NewTopic("orders", PARTITIONS, 3), NewTopic("idle", 6, 3)])
            admin.set_offsets("stopped", {("orders", index): 0 for index in range(PARTITIONS)})
        producer = confluent_kafka.Producer(
            {
                **cluster.client_config,
                "log_level": 0,
                "queue.buffering.max.messages": 2 * RECORDS,
                "request.timeout.ms": 3_000,
                "socket.timeout.ms": 3_000,
            }
        )
        produce(producer, RECORDS)
        cluster.wait_in_sync("orders")
        targets = [cluster.http_address(node) for node in cluster.node_ids]
        prometheus = stack.enter_context(
            Prometheus(tmp_path / "prometheus", targets, rules=faster_rules())
        )
        wait_until(lambda: prometheus.query("count(ottla_node_ready == 1) == 3"))
        victim = cluster.controller()
        survivor = next(node for node in cluster.node_ids if node != victim)
        began = time.time()
        if is_frozen:
            cluster.pause(victim)
            stack.callback(cluster.kill, victim)
        else:
            cluster.kill(victim)
        prometheus.wait_firing(*OF_A_DEAD_NODE)
        assert prometheus.query("max(ottla_partition_replica_lag_records) == 0")

        with Admin(cluster.address(survivor)) as admin:
            admin.delete_groups(["stopped"])  # its lag would grow, which is another cause
        produce(producer, RECORDS)
        lacked = f"max(ottla_partition_replica_lag_records) == {RECORDS}"
        wait_until(lambda: prometheus.query(lacked), lacked, pause_seconds=0.5)
        scraped = f"count(timestamp(ottla_node_ready) > {time.time() + 2 * FOR_SECONDS}) == 2"
        wait_until(lambda: prometheus.query(scraped), scraped, pause_seconds=1)

        window = f"[{int(time.time() - began) + 1}s]"
        fired = prometheus.query(f'count_over_time(ALERTS{{alertstate="firing"}}{window})')
        found = {series["metric"]["alertname"] for series in fired + prometheus.query("ALERTS")}
        assert found == OF_A_DEAD_NODE
