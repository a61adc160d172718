"""A running open cluster becomes secure, one node at a time, as docs/deploy/security.md says."""

from __future__ import annotations

import ssl
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path

import confluent_kafka

from ottla.client import Admin, Security
from ottla.core.errors import OttlaError
from ottla.core.security.acls import Acl, AclPermission, Operation, PatternType, ResourceType
from ottla.tools.local.cluster import LocalCluster
from ottla.tools.local.plan import ClusterPlan, plan_ports
from tests.support.cluster.shell import first_port, run_in_child
from tests.support.cluster.topics import create_topic
from tests.support.waiting import attempts

CLUSTER_ID = "AAAAAAAAAAAAAAAAAAAAAQ"
SECURE_PORT_DISTANCE = 500
PASSWORD = "a password"
TOPIC = "orders"


@contextmanager
def producing(config: dict[str, str], sent: list[bytes], failed: list[str]) -> Iterator[None]:
    """Send numbered records all the while. Each is acknowledged once the block has ended."""
    stop = threading.Event()
    producer = confluent_kafka.Producer({"acks": "all", "enable.idempotence": True, **config})

    def report(error: confluent_kafka.KafkaError | None, message: confluent_kafka.Message) -> None:
        if error is None:
            sent.append(message.value())
        else:
            failed.append(str(error))

    def run() -> None:
        number = 0
        while not stop.is_set():
            producer.produce(TOPIC, f"{id(config)}-{number}".encode(), on_delivery=report)
            producer.poll(0)
            stop.wait(0.005)
            number += 1

    thread = threading.Thread(target=run)
    thread.start()
    try:
        yield
    finally:
        stop.set()
        thread.join()
        assert producer.flush(60) == 0


def wait_in_sync(admin: Admin) -> None:
    for _ in attempts("all replicas in sync", pause_seconds=0.1):
        try:
            brokers = [one for one in admin.describe_cluster().brokers if not one.fenced]
            partitions = [p for topic in admin.list_topics(internal=True) for p in topic.partitions]
            if len(brokers) == 3 and all(set(p.isr) == set(p.replicas) for p in partitions):
                return
        except OttlaError:
            pass


def roll(local: LocalCluster, admin: Admin, settings: dict[str, str]) -> None:
    """Restart each node with these settings."""
    local.plan = replace(local.plan, settings=settings)
    for node_id in (1, 2, 3):
        assert local.stop(node_id)
        local.start(node_id, tied=True)
        wait_in_sync(admin)


def test_an_open_cluster_becomes_secure_without_a_failed_send(tmp_path: Path) -> None:
    port = int(first_port(3, also_at=SECURE_PORT_DISTANCE))
    plan = ClusterPlan(CLUSTER_ID, plan_ports(3, port))
    local = LocalCluster.create(tmp_path / "cluster", plan)
    certs = tmp_path / "certs"
    nodes = [part for n in (1, 2, 3) for part in ("--node", f"node-{n},127.0.0.1")]
    run_in_child("certs", "create", "--out", certs, *nodes, code=0)

    open_listener = f"PLAINTEXT://127.0.0.1:{port // 10}{{node.id}}"
    secure_port = port + SECURE_PORT_DISTANCE
    secure_listener = f"SASL_SSL://127.0.0.1:{secure_port // 10}{{node.id}}"
    secure_bootstrap = ",".join(f"127.0.0.1:{secure_port + n}" for n in range(3))
    proof = {
        "ssl.certificate.location": f"{certs}/node-{{node.id}}.pem",
        "ssl.key.location": f"{certs}/node-{{node.id}}.key",
        "internal.ssl.certificate.location": f"{certs}/node-{{node.id}}.pem",
        "internal.ssl.key.location": f"{certs}/node-{{node.id}}.key",
        "internal.ssl.ca.location": f"{certs}/ca.pem",
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    }
    both = {
        **proof,
        "listeners": f"{open_listener},{secure_listener}",
        "super.users": "User:admin;User:ANONYMOUS",
    }
    sasl = {
        "bootstrap.servers": secure_bootstrap,
        "security.protocol": "SASL_SSL",
        "sasl.mechanism": "SCRAM-SHA-512",
        "ssl.ca.location": f"{certs}/ca.pem",
    }
    sent: list[bytes] = []
    failed: list[str] = []
    anyone = {"bootstrap.servers": plan.bootstrap}
    try:
        local.start_all(tied=True)
        with Admin(plan.bootstrap, timeout_seconds=30) as admin:
            wait_in_sync(admin)
            create_topic(plan.bootstrap, TOPIC, partitions=3, replication_factor=3)
            with producing(anyone, sent, failed):
                roll(local, admin, {**both, "internal.ssl.migration": "accept"})
                admin.set_password("admin", PASSWORD)
                admin.set_password("alice", PASSWORD)
                may = (ResourceType.TOPIC, PatternType.LITERAL, TOPIC, "User:alice", "*")
                admin.create_acls([Acl(*may, Operation.WRITE, AclPermission.ALLOW)])
        context = ssl.create_default_context(cafile=certs / "ca.pem")
        administrator = Security(user="admin", password=PASSWORD, tls=context)
        alice = {**sasl, "sasl.username": "alice", "sasl.password": PASSWORD}
        with (
            Admin(secure_bootstrap, timeout_seconds=30, security=administrator) as admin,
            producing(alice, sent, failed),
        ):
            roll(local, admin, {**both, "internal.ssl.migration": "dial"})
            roll(
                local,
                admin,
                {**proof, "listeners": secure_listener, "super.users": "User:admin"},
            )
        assert failed == []
        assert sorted(sent) == sorted(read_all(sasl, len(sent)))
    finally:
        local.kill_all()


def read_all(sasl: dict[str, str], count: int) -> list[bytes]:
    consumer = confluent_kafka.Consumer(
        {**sasl, "sasl.username": "admin", "sasl.password": PASSWORD, "group.id": "all"}
    )
    consumer.assign([confluent_kafka.TopicPartition(TOPIC, n, 0) for n in range(3)])
    found: list[bytes] = []
    while len(found) < count:
        messages = consumer.consume(min(10_000, count - len(found)), 30)
        assert messages, f"{len(found)} of {count} records"
        found += [message.value() for message in messages]
    found += [message.value() for message in consumer.consume(10_000, 1)]
    consumer.close()
    return found
