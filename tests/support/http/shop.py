"""A secure cluster with something on every page of the console, and a steady load."""

from __future__ import annotations

import contextlib
import io
import json
import threading
from collections.abc import Iterator

import confluent_kafka
import fastavro

from ottla.client import Admin, Producer, ShareConsumer, TransactionalProducer
from ottla.client.quotas import QuotaEntity
from ottla.core.security.acls import Acl, AclPermission, Operation, PatternType, ResourceType
from ottla.dead_letters.headers import dead_letter_headers
from ottla.testing import Cluster
from ottla.tools.search.schemas import schema_key
from tests.support.waiting import wait_until

PAYMENT = {
    "type": "record",
    "name": "Payment",
    "fields": [{"name": "order", "type": "long"}, {"name": "method", "type": "string"}],
}
CUSTOMERS = ("alice", "bob", "carol", "dave", "erin")
PER_SECOND = 400


def order(number: int) -> bytes:
    customer = CUSTOMERS[number % len(CUSTOMERS)]
    return json.dumps({"id": number, "customer": customer, "total": number % 90 + 9.5}).encode()


def avro(schema: dict, value: dict) -> bytes:
    """Written by another library than the one that the console uses."""
    out = io.BytesIO()
    fastavro.schemaless_writer(out, schema, value)
    return out.getvalue()


def registered(schema_id: int, subject: str, schema: dict, **more) -> bytes:
    """A record of a schema registry's topic."""
    entry = {"subject": subject, "version": 1, "id": schema_id, "schema": json.dumps(schema)}
    return json.dumps({**entry, "deleted": False, **more}).encode()


@contextlib.contextmanager
def shop() -> Iterator[Cluster]:
    with contextlib.ExitStack() as stack:
        cluster = stack.enter_context(
            Cluster(3, secure=True, settings={"audit.log.topic": "audit"})
        )
        connection = {"bootstrap": cluster.bootstrap, "security": cluster.security}
        admin = stack.enter_context(Admin(**connection))
        for name, partitions in {"orders": 6, "payments": 3, "jobs": 2, "orders.dlt": 1}.items():
            admin.create_topic(name, partitions)
        admin.create_topic("_schemas", 1, configs={"cleanup.policy": "compact"})
        admin.create_topic("archive", 1, 1)
        _fill(connection)
        admin.set_password("billing", "a password")
        entry = (PatternType.LITERAL, "orders", "User:billing", "*")
        admin.create_acls([Acl(ResourceType.TOPIC, *entry, Operation.READ, AclPermission.ALLOW)])
        admin.alter_quotas(QuotaEntity({"user": "billing"}), {"consumer_byte_rate": 5e6})
        admin.set_offsets("reports", {("payments", index): 2 for index in range(3)})
        admin.set_offsets("warehouse", {("orders", index): 0 for index in range(6)})
        admin.set_share_offsets("workers", {("jobs", 0): 0, ("jobs", 1): 0})
        worker = stack.enter_context(ShareConsumer(group="workers", **connection))
        worker.subscribe(["jobs"])
        wait_until(lambda: worker.poll(1))
        open_one = TransactionalProducer(
            transactional_id="refunds-1", transaction_seconds=600, **connection
        )
        stack.enter_context(open_one).init_transactions()
        open_one.begin()
        open_one.send("archive", b"refund")
        open_one.flush()
        stack.enter_context(_load(cluster))
        yield cluster


def _fill(connection: dict) -> None:
    with Producer(**connection) as producer:
        producer.send(
            "_schemas",
            registered(7, "payments-value", PAYMENT),
            schema_key({"subject": "payments-value", "version": 1}),
        )
        currency = {"name": "currency", "type": "string", "default": "EUR"}
        fields = [{"name": "id", "type": "long"}, {"name": "customer", "type": "string"}, currency]
        for version in (1, 2):
            schema = {"type": "record", "name": "Order", "fields": fields[: version + 1]}
            value = registered(7 + version, "orders-value", schema, version=version)
            producer.send("_schemas", value, schema_key(json.loads(value)))
        for number in range(30):
            payment = avro(PAYMENT, {"order": number, "method": ("card", "cash")[number % 2]})
            producer.send("payments", b"\0\0\0\0\7" + payment, partition=number % 3)
            producer.send("jobs", b"resize image %d" % number, partition=number % 2)
            producer.send("archive", bytes(500_000))
        for number in range(3):
            error = ValueError(f"order {number} has no address")
            origin = {"topic": "orders", "partition": 0, "offset": number, "timestamp_ms": None}
            headers = dead_letter_headers([], error, group="billing", **origin)
            producer.send("orders.dlt", order(number), b"failed", headers=headers)


@contextlib.contextmanager
def _load(cluster: Cluster) -> Iterator[None]:
    stop = threading.Event()
    producer = confluent_kafka.Producer({**cluster.client_config, "enable.idempotence": True})
    settings = {"group.id": "billing", "group.protocol": "consumer", "client.id": "billing-1"}
    consumer = confluent_kafka.Consumer(
        {**cluster.client_config, **settings, "auto.commit.interval.ms": 500}
    )
    consumer.subscribe(["orders"])

    def run() -> None:
        number = 100
        while not stop.wait(0.05):
            for _ in range(PER_SECOND // 20):
                number += 1
                key = f"{CUSTOMERS[number % len(CUSTOMERS)]}-{number % 7}"
                producer.produce("orders", order(number), key, headers={"source": "web"})
            producer.poll(0)
            consumer.consume(500, 0)

    thread = threading.Thread(target=run)
    thread.start()
    try:
        yield
    finally:
        stop.set()
        thread.join()
        consumer.close()
        producer.flush(60)
