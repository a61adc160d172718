"""Clients that stay connected while the cluster is reset, or cleaned up between tests."""

import contextlib
import queue
import threading
from unittest import mock

import confluent_kafka
import kafka
import pytest

from ottla.client import Admin, Consumer
from ottla.client.configs import ConfigResource, ResourceKind
from ottla.core.errors import ProtocolError
from ottla.testing import Cluster, groups

SECONDS_MAX = 30


@pytest.fixture(scope="module")
def shared():
    settings = {
        "group.consumer.min.heartbeat.interval.ms": 500,
        "group.consumer.heartbeat.interval.ms": 500,
    }
    with Cluster(3, topics=["invoices", "orders:3"], settings=settings) as cluster:
        yield cluster
        for node_id in cluster.node_ids:
            assert "Traceback" not in cluster.log(node_id)


@pytest.fixture
def cluster(shared):
    shared.reset()
    shared.begin_test()
    return shared


@contextlib.contextmanager
def repeating(step):
    """Call `step` again and again in a thread."""
    stop = threading.Event()

    def run():
        while not stop.is_set():
            step()

    thread = threading.Thread(target=run)
    thread.start()
    try:
        yield
    finally:
        stop.set()
        thread.join()


@contextlib.contextmanager
def service(cluster, kind):
    """Yields a queue with the values that a consumer receives. It begins at the latest offset."""
    values = queue.Queue()
    if kind.startswith("kafka-python"):
        group = "billing" if kind.endswith("group") else None
        consumer = kafka.KafkaConsumer(
            "orders",
            bootstrap_servers=cluster.bootstrap,
            group_id=group,
            heartbeat_interval_ms=500,
            auto_commit_interval_ms=100,
        )

        def step():
            for records in consumer.poll(100).values():
                for record in records:
                    values.put(record.value)

    else:
        own = {"group.id": "billing", "group.protocol": kind, "auto.commit.interval.ms": 100}
        own |= {"heartbeat.interval.ms": 500} if kind == "classic" else {}
        consumer = confluent_kafka.Consumer(cluster.client_config | own)
        consumer.subscribe(["orders"])

        def step():
            if (message := consumer.poll(0.1)) is not None and not message.error():
                values.put(message.value())

    with contextlib.closing(consumer), repeating(step):
        if kind == "kafka-python":
            cluster.wait_for_consumer("orders")
        else:
            cluster.wait_for_assignment("billing")
        yield values


@pytest.mark.parametrize("kind", ["kafka-python", "kafka-python group", "classic", "consumer"])
def test_a_running_consumer_receives_the_first_record_of_each_test(cluster, kind):
    with service(cluster, kind) as values:
        for number, before in enumerate([bool, cluster.begin_test, cluster.reset, cluster.reset]):
            before()
            cluster.send("orders", number, partition=2)
            assert values.get(timeout=SECONDS_MAX) == b"%d" % number


def test_no_client_sees_a_declared_topic_missing_or_creates_it(cluster):
    """ksql 3973, kafka 10185: a topic existed again before the test could create it."""
    seen = set()
    with Admin(cluster.bootstrap) as admin:

        def step():
            seen.add(tuple((one.name, len(one.partitions)) for one in admin.list_topics()))
            with contextlib.suppress(ProtocolError):
                admin.create_topic("orders", 1)

        with repeating(step):
            for _ in range(3):
                cluster.reset()
                cluster.send("invoices", "one")
                cluster.begin_test()
    assert seen == {(("invoices", 1), ("orders", 3))}


def test_an_unused_topic_begins_at_offset_0_with_its_settings_and_replicas(cluster):
    topic = cluster.fresh_topic(partitions=2, settings={"cleanup.policy": "compact"})
    with Admin(cluster.bootstrap) as admin:

        def shape():
            replicas = [one.replicas for one in admin.describe_topic(topic).partitions]
            return replicas, admin.describe_configs(ConfigResource(ResourceKind.TOPIC, topic))

        before = shape()
        for _ in range(2):
            assert cluster.send(topic, "one", key="a").offset == 0
            admin.set_share_offsets("queue", {(topic, 0): 0})
            cluster.begin_test()
        assert shape() == before
        assert admin.share_offsets("queue")[topic, 0].start_offset == 0
        assert admin.list_deleted_topics() == []


@pytest.mark.parametrize("kind", ["idempotent", "transactional", "kafka-python"])
def test_a_producer_that_stays_open_writes_to_the_new_topic(cluster, kind):
    with contextlib.ExitStack() as stack:
        if kind == "kafka-python":
            producer = kafka.KafkaProducer(bootstrap_servers=cluster.bootstrap)
            stack.callback(producer.close)
            produce = producer.send
        else:
            own = {"transactional.id": "shop"} if kind == "transactional" else {}
            own["enable.idempotence"] = True
            producer = confluent_kafka.Producer(cluster.client_config | own)
            produce = producer.produce
        if kind == "transactional":
            producer.init_transactions()
        for number in range(3):
            if kind == "transactional":
                producer.begin_transaction()
            produce("invoices", b"%d" % number)
            producer.flush(SECONDS_MAX)
            if kind == "transactional":
                producer.commit_transaction(SECONDS_MAX)
            assert [(one.offset, one.value) for one in cluster.records("invoices")] == [(0, number)]
            cluster.begin_test()


def test_a_topic_keeps_its_offsets_for_an_idle_consumer_and_the_report_says_so(cluster):
    with Consumer(cluster.bootstrap) as consumer:
        consumer.assign_topic("invoices", "earliest")
        for number in range(2):
            assert cluster.send("invoices", number).offset == number
            assert consumer.poll(SECONDS_MAX)[0].value == b"%d" % number
            cluster.begin_test()
        assert cluster.start_offsets == {"invoices": [2]}
        assert "left 'invoices' empty, but not at offset 0" in cluster.report()


def test_a_consumer_that_is_not_polled_delays_only_one_reset(monkeypatch):
    monkeypatch.setattr(groups, "RETURN_SECONDS_MAX", 0.1)
    monkeypatch.setattr(groups, "_CONSUMER_IDLE_AFTER_MS", 60_000)
    waits = mock.Mock(wraps=groups.wait)
    monkeypatch.setattr(groups, "wait", waits)
    with Cluster(1, topics=["orders"]) as cluster, Consumer(cluster.bootstrap) as consumer:
        for _ in range(2):
            cluster.send("orders", "one")
            consumer.assign_topic("orders", "earliest")
            assert consumer.poll(SECONDS_MAX)
            cluster.reset()
    assert waits.call_count == 1


def test_schemas_are_applied_while_clients_are_held(tmp_path):
    file = tmp_path / "ottla.yaml"
    file.write_text("""{topics: {orders: {}}, schemas: {names: {schema: '"string"'}}}""")
    with Cluster(1, apply=file) as cluster:
        cluster.reset()
        assert cluster.send("orders", "ann", subject="names").value == "ann"


def test_a_protected_topic_stays(cluster):
    topic = cluster.fresh_topic(settings={"ottla.deletion.protection": True})
    for offset in range(2):
        assert cluster.send(topic, "one").offset == offset
        cluster.begin_test()
