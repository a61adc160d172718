"""The audit log of a real cluster: what its file and its metrics say after requests of clients."""

from __future__ import annotations

import json
import time
import urllib.request
from pathlib import Path
from typing import Any

import confluent_kafka
import pytest
from confluent_kafka.admin import AdminClient

from ottla.client.admin import Admin
from ottla.client.quotas import QuotaEntity
from ottla.core.errors import OttlaError
from ottla.testing import Cluster
from ottla.tools.local.cluster import LocalCluster
from ottla.tools.local.plan import PORTS_PER_NODE, ClusterPlan, plan_on_ports
from ottla.tools.local.ports import free_ports
from tests.support.broker.node_settings import CLUSTER_ID
from tests.support.security.audit_events import events
from tests.support.waiting import attempts

AUTHORIZER = "org.apache.kafka.metadata.authorizer.StandardAuthorizer"
NASTY = 'a "quoted" \\ name\nwith\r\x1b[31m lines\u2028'


def test_changes_are_written_and_counted(tmp_path: Path) -> None:
    file = tmp_path / "audit.log"
    with Cluster(brokers=1, settings={"audit.log.file": str(file)}) as cluster:
        with Admin(cluster.bootstrap) as admin:
            admin.create_topic("orders", 2)
            admin.alter_quotas(QuotaEntity({"user": NASTY}), {"producer_byte_rate": 5_000})
        created, limited = events(file, lambda found: len(found) >= 2)
        with urllib.request.urlopen(f"http://{cluster.http_address(1)}/metrics") as page:
            metrics = page.read().decode()
    assert limited["resource_name"] == f"user={NASTY}"
    assert limited["change"]["ops"][0]["value"] == 5_000
    assert abs(created.pop("timestamp_ms") - time.time() * 1_000) < 60_000
    assert created.pop("client_id")
    assert created == {
        "node_id": 1,
        "principal": "User:ANONYMOUS",
        "host": "127.0.0.1",
        "listener": "PLAINTEXT",
        "api": "CREATE_TOPICS",
        "operation": "CREATE",
        "resource_type": "TOPIC",
        "resource_name": "orders",
        "result": "allowed",
        "change": {"num_partitions": 2, "replication_factor": -1},
    }
    assert "\nottla_audit_written_entries_total 2.0\n" in metrics
    assert "\nottla_audit_lost_entries_total 0.0\n" in metrics


def test_a_client_that_repeats_a_refused_request_leaves_few_lines(tmp_path: Path) -> None:
    file = tmp_path / "audit.log"
    settings = {
        "audit.log.file": str(file),
        "authorizer.class.name": AUTHORIZER,
        "super.users": "User:admin",
    }
    with Cluster(brokers=1, settings=settings) as cluster, Admin(cluster.bootstrap) as admin:
        begun = time.monotonic()
        for _ in range(200):
            with pytest.raises(OttlaError):
                admin.create_topic("secret", 1)
        seconds = time.monotonic() - begun
        cluster.stop(1)  # writes what is still counted
        found = events(file, lambda _: True)
    refused = [one for one in found if one["api"] == "CREATE_TOPICS"]
    assert sum(one.get("count", 1) for one in refused) == 200
    assert len(refused) <= seconds + 2
    assert {(one["result"], one["error"], one["resource_name"]) for one in refused} == {
        ("denied", "TOPIC_AUTHORIZATION_FAILED", "secret")
    }


def test_clients_that_do_not_authenticate_are_named_by_their_address(tmp_path: Path) -> None:
    file = tmp_path / "audit.log"
    *ports, port = free_ports(PORTS_PER_NODE + 1)
    nodes = plan_on_ports(ports)
    settings = {
        "audit.log.file": str(file),
        "listeners": f"PLAINTEXT://127.0.0.1:{nodes[0].client_port},"
        f"SASL_PLAINTEXT://127.0.0.1:{port}",
        "sasl.enabled.mechanisms": "PLAIN",
    }
    LocalCluster.create(tmp_path / "cluster", ClusterPlan(CLUSTER_ID, nodes, settings))
    address = {"bootstrap.servers": f"127.0.0.1:{port}", "client.id": "guest"}
    password = {
        "security.protocol": "SASL_PLAINTEXT",
        "sasl.mechanism": "PLAIN",
        "sasl.username": "alice",
        "sasl.password": "hunter2",
    }
    with Cluster(directory=tmp_path / "cluster"):
        clients = [AdminClient(address), AdminClient(address | password)]  # both keep trying
        for client in clients:
            with pytest.raises(confluent_kafka.KafkaException):
                client.list_topics(timeout=3)
        found = events(file, lambda found: {"METADATA", "SASL_AUTHENTICATE"} <= apis(found))
    assert apis(found) == {"METADATA", "SASL_AUTHENTICATE"}
    for one in found:
        assert (one["principal"], one["client_id"]) == ("User:ANONYMOUS", "guest")
        assert (one["host"], one["listener"]) == ("127.0.0.1", "SASL_PLAINTEXT")
        assert (one["result"], one["error"]) == ("denied", "SASL_AUTHENTICATION_FAILED")
    reasons = {one["api"]: one["reason"] for one in found}
    assert reasons["SASL_AUTHENTICATE"] == "authentication by PLAIN failed: the user does not exist"
    assert "sent other requests before it authenticated" in reasons["METADATA"]
    assert "hunter2" not in file.read_text()


def apis(found: list[dict[str, Any]]) -> set[str]:
    return {one["api"] for one in found}


def test_every_broker_writes_to_the_topic(tmp_path: Path) -> None:
    with Cluster(brokers=3, settings={"audit.log.topic": "audit"}) as cluster:

        def create(node_id: int, name: str) -> None:
            with Admin(cluster.address(node_id)) as admin:
                admin.create_topic(name, 1)

        for node_id in cluster.node_ids:
            create(node_id, f"by-{node_id}")
        expected = {(node_id, f"by-{node_id}") for node_id in cluster.node_ids}
        assert read_topic(cluster, len(expected)) == expected
        create(2, "last")  # written before the broker gives its partition to another
        cluster.stop(2)
        cluster.start(2)
        create(2, "again")
        expected |= {(2, "last"), (2, "again")}
        assert read_topic(cluster, len(expected)) == expected
        with Admin(cluster.bootstrap) as admin:
            (topic,) = (one for one in admin.list_topics() if one.name == "audit")
        assert {one.replicas[0] for one in topic.partitions} == {1, 2, 3}
        assert {len(one.replicas) for one in topic.partitions} == {3}


def read_topic(cluster: Cluster, count: int) -> set[tuple[int, str]]:
    """Node and resource of all entries in the topic, as soon as there are `count`."""
    found: set[tuple[int, str]] = set()
    consumer = confluent_kafka.Consumer(
        {
            "bootstrap.servers": cluster.bootstrap,
            "group.id": f"auditor-{count}",
            "auto.offset.reset": "earliest",
            "topic.metadata.refresh.interval.ms": 500,
        }
    )
    consumer.subscribe(["audit"])
    for _ in attempts(lambda: found, pause_seconds=0):
        record = consumer.poll(0.5)
        if record is not None and record.error() is None:
            event = json.loads(record.value())
            found.add((event["node_id"], event["resource_name"]))
        if len(found) >= count:
            break
    consumer.close()
    return found


def test_requests_are_served_while_the_disk_of_the_audit_log_is_full() -> None:
    with Cluster(brokers=1, settings={"audit.log.file": "/dev/full"}) as cluster:
        with Admin(cluster.bootstrap) as admin:
            for number in range(3):
                admin.create_topic(f"t{number}", 1)
            assert len(admin.list_topics()) == 3
        assert cluster.stop(1)
        log = cluster.log(1)
    assert log.count("cannot be written to /dev/full (No space left on device)") == 1
    assert "the audit log has lost entries: 3" in log
