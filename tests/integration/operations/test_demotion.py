"""`ottla broker demote` and `promote` on a real cluster without automatic rebalancing."""

from __future__ import annotations

from typing import Any

import confluent_kafka

from ottla.client.admin import Admin
from ottla.testing import Cluster
from tests.support.cluster.shell import run_in_child
from tests.support.waiting import attempts

SETTINGS: dict[str, str | int | bool] = {
    "auto.leader.rebalance.enable": False,
    "audit.log.topic": "audit",
}


def ottla(cluster: Cluster, *arguments: str) -> Any:
    return run_in_child(*arguments, "--json", "--bootstrap", cluster.bootstrap, code=0).json


def leaders(cluster: Cluster, topic: str) -> set[int | None]:
    with Admin(cluster.address(2)) as admin:
        return {one.leader_id for one in admin.describe_topic(topic).partitions}


def wait_for_audit_entry(cluster: Cluster, resource_name: str) -> None:
    consumer = confluent_kafka.Consumer(
        {
            "bootstrap.servers": cluster.bootstrap,
            "group.id": "auditor",
            "auto.offset.reset": "earliest",
            "topic.metadata.refresh.interval.ms": 500,
        }
    )
    consumer.subscribe(["audit"])
    try:
        for _ in attempts(f"an audit entry about {resource_name}", pause_seconds=0):
            record = consumer.poll(0.5)
            if record is not None and resource_name.encode() in (record.value() or b""):
                return
    finally:
        consumer.close()


def test_a_demoted_broker_leads_nothing_until_it_is_promoted() -> None:
    with Cluster(brokers=3, settings=SETTINGS) as cluster:
        with Admin(cluster.address(2)) as admin:
            admin.create_topic("before", 3, 3)
        planned = ottla(cluster, "broker", "demote", "2", "--dry-run")
        assert planned == {"broker": 2, "demoted": False, "leads": []}
        assert leaders(cluster, "before") == {1, 2, 3}
        assert ottla(cluster, "broker", "demote", "2")["demoted"]
        assert leaders(cluster, "before") == {1, 3}

        cluster.restart(2)
        cluster.wait_in_sync("before")
        with Admin(cluster.address(2)) as admin:
            admin.elect_leaders(None)
            admin.create_topic("while-demoted", 3, 3)
        assert leaders(cluster, "before") == leaders(cluster, "while-demoted") == {1, 3}
        wait_for_audit_entry(cluster, "while-demoted")
        for rows in (ottla(cluster, "broker", "list"), ottla(cluster, "status")["brokers"]):
            assert [row["demoted"] for row in rows] == [False, True, False]

        assert ottla(cluster, "broker", "promote", "2")["leads"]
        assert leaders(cluster, "before") == leaders(cluster, "while-demoted") == {1, 2, 3}
