"""The helpers that send records, and wait for records and groups."""

import asyncio
import contextlib
import json
import re
import socket
import threading
from dataclasses import dataclass
from datetime import date

import confluent_kafka
import freezegun
import pytest
from confluent_kafka.schema_registry import Schema, SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroSerializer
from confluent_kafka.serialization import SerializationContext

from ottla.client import Admin, Consumer, TransactionalProducer
from ottla.core.errors import ConfigError, OttlaError
from ottla.testing import Cluster, helpers, isolation
from ottla.tools.local.ports import free_ports

AVRO_FIELDS = [{"name": "id", "type": "int"}, {"name": "note", "type": ["null", "string"]}]
SCHEMAS = {
    "AVRO": json.dumps({"type": "record", "name": "Order", "fields": AVRO_FIELDS}),
    "JSON": '{"type": "object", "properties": {"id": {"type": "integer"}}}',
    "PROTOBUF": 'syntax = "proto3"; message Order { int32 id = 1; string note = 2; }',
}


@dataclass
class Order:
    id: int
    day: date


@pytest.fixture(scope="module")
def shared():
    port, http_port = free_ports(2)
    with Cluster(1, topics=["orders:2", "invoices"], port=port, http_port=http_port) as cluster:
        assert cluster.bootstrap == f"127.0.0.1:{port}"
        assert cluster.schema_registry_url == f"http://127.0.0.1:{http_port}"
        yield cluster


@pytest.fixture
def cluster(shared):
    shared.reset()
    shared.begin_test()
    return shared


@contextlib.contextmanager
def service(cluster, group="billing", settings=None, gate=None, commits=True):
    """Copies orders to invoices. It yields the values that it has handled."""
    own = {"group.id": group, "enable.auto.commit": False, "fetch.wait.max.ms": 50}
    consumer = confluent_kafka.Consumer(cluster.client_config | own | (settings or {}))
    producer = confluent_kafka.Producer(cluster.client_config)
    stop, handled = threading.Event(), []

    def run():
        consumer.subscribe(["orders"])
        while not stop.is_set():
            if (message := consumer.poll(0.02)) is not None:
                assert gate is None or gate.wait(60)
                producer.produce("invoices", message.value())
                producer.flush()
                handled.append(message.value())
                if commits:
                    consumer.commit(message, asynchronous=False)
        consumer.close()

    thread = threading.Thread(target=run)
    thread.start()
    try:
        yield handled
    finally:
        stop.set()
        thread.join()


def values(records):
    return [record.value for record in records]


def test_values_return_as_they_were_sent(cluster):
    sent = [{"a": [1]}, "Müller", "", b"\xff\x00", b"\0\0\0\0\7unknown", None, 1.5]
    for value in sent:
        assert cluster.send("new", value, key=7, headers={"h": "x"}).value == value
    assert values(cluster.wait_for_records("new", 7, key=7, headers={"h": b"x"})) == sent
    assert {record.key for record in cluster.records("new")} == {"7"}


def test_a_wait_returns_each_record_once_and_keeps_the_others(cluster):
    """spring-kafka 1293: other records made getSingleRecord fail."""
    for number in (1, 2, 3):
        cluster.send("orders", Order(number, date(2030, 1, 2)), key="ann")
    assert cluster.wait_for_record("orders", value=Order(3, date(2030, 1, 2))).offset == 2
    assert cluster.wait_for_record("orders", value={"id": 2}).offset == 1
    cluster.assert_no_record("orders", key=None, seconds=0)
    with pytest.raises(AssertionError, match="'id': 1"):
        cluster.assert_no_record("orders", key="ann")
    assert cluster.wait_for_record("orders", lambda record: record.value["id"] < 3).offset == 0
    cluster.assert_no_record("orders", seconds=0)
    with pytest.raises(ConfigError, match="value="):
        cluster.wait_for_record("orders", {"id": 1})


def test_a_mistake_does_not_let_an_assertion_pass_silently(cluster):
    with pytest.raises(ConfigError, match="where="):
        cluster.assert_no_record("orders", value=lambda value: True)
    with pytest.raises(ConfigError, match="plain function"):
        cluster.wait_for_record("orders", asyncio.sleep)
    with pytest.warns(UserWarning, match="'ordres' does not exist"):
        cluster.assert_no_record("ordres", seconds=0)


def test_a_time_out_names_faults_and_paused_nodes(cluster):
    cluster.fail("Produce", "NOT_ENOUGH_REPLICAS")
    cluster.pause(1)
    with pytest.raises(TimeoutError, match=r"Node 1 is stopped or paused.\n.*NOT_ENOUGH_REPLICAS"):
        cluster.wait_for_record("orders", timeout=0)


def test_an_open_transaction_does_not_hide_the_records_of_the_next_test(cluster, monkeypatch):
    monkeypatch.setattr(isolation, "COMMIT_SECONDS_MAX", 0.1)
    producer = confluent_kafka.Producer(cluster.client_config | {"transactional.id": "shop"})
    producer.init_transactions()
    producer.begin_transaction()
    producer.produce("invoices", "earlier")
    producer.flush()
    with pytest.warns(UserWarning, match="aborted transaction 'shop'"):
        cluster.end_test(clean_up=True)
    cluster.begin_test()
    cluster.send("invoices", "present")
    assert values(cluster.records("invoices")) == ["present"]


def test_no_helper_overlooks_a_record_behind_an_open_transaction(cluster, monkeypatch):
    topic = cluster.fresh_topic(partitions=1)
    with Admin(cluster.bootstrap) as admin:
        admin.set_offsets("billing", {(topic, 0): 0})
    with TransactionalProducer(cluster.bootstrap, transactional_id="other") as producer:
        producer.init_transactions()
        producer.begin()
        producer.send(topic, b"undecided")
        producer.flush()
        assert cluster.records(topic) == []
        cluster.assert_no_record(topic, seconds=0)
        cluster.send(topic, "hidden")
        with monkeypatch.context() as patch:
            patch.setattr(helpers, "TIMEOUT_SECONDS", 0)
            for check in (
                lambda: cluster.records(topic),
                lambda: cluster.assert_no_record(topic, seconds=0),
                lambda: cluster.wait_caught_up("billing", timeout=0),
            ):
                with pytest.raises(TimeoutError, match="hides the records from offset 0 on"):
                    check()
        producer.abort()
    assert values(cluster.records(topic)) == ["hidden"]


def test_a_record_that_arrives_later_fails_the_assertion(cluster):
    sender = threading.Timer(0.2, cluster.send, ["new", "late"])
    sender.start()
    with pytest.raises(AssertionError, match="late"):
        cluster.assert_no_record("new", seconds=60)
    sender.join()


def test_the_formats_of_the_registry_are_written_and_decoded(cluster):
    registry, order = SchemaRegistryClient(cluster.schema_registry_config), {"id": 1, "note": "ü"}
    for kind, text in SCHEMAS.items():
        registry.register_schema(kind, Schema(text, kind))
        cluster.send("orders", order, key=order, subject=kind, key_subject=kind)
        record = cluster.wait_for_record("orders", key={"id": 1})
        assert (record.value, record.raw_value[0]) == (order, 0)
        with pytest.raises(ConfigError, match="does not fit"):
            cluster.send("orders", {"id": "one"}, subject=kind)
    serialize = AvroSerializer(registry, SCHEMAS["AVRO"])
    cluster.send("invoices", serialize(order, SerializationContext("invoices", "value")))
    assert values(cluster.records("invoices")) == [order]


@pytest.mark.parametrize("protocol", ["classic", "consumer"])
def test_an_assigned_consumer_receives_the_next_record(cluster, protocol):
    """hono 2743, decaton 81, spring-kafka 538: the position was looked up after the send."""
    with service(cluster, "with-the-same-client-id"):
        cluster.wait_for_assignment("with-the-same-client-id")
        cluster.delay("OffsetFetch", 0.7)
        with service(cluster, settings={"group.protocol": protocol}) as handled:
            cluster.wait_for_assignment("billing")
            cluster.send("orders", "first")
            cluster.wait_caught_up("billing")
            assert handled == [b"first"]


def test_markers_and_aborted_records_are_no_lag(cluster):
    """spring-kafka 1587: the lag behind a transaction never reaches zero."""
    producer = confluent_kafka.Producer(cluster.client_config | {"transactional.id": "shop"})
    producer.init_transactions()
    with service(cluster, settings={"auto.offset.reset": "earliest"}) as handled:
        for end in ("commit", "abort"):
            producer.begin_transaction()
            producer.produce("orders", end, partition=0)
            producer.flush()
            cluster.assert_no_record("orders", value=end, seconds=0)
            getattr(producer, f"{end}_transaction")()
            assert values(cluster.records("orders")) == ["commit"]
        cluster.wait_caught_up("billing")
        assert handled == [b"commit"]
        assert "lag 0 on 'orders'" in cluster.report()


def test_a_send_in_a_frozen_future_names_the_cause_and_a_setting_that_helps(cluster):
    with freezegun.freeze_time("2040-01-01"), pytest.raises(OttlaError) as raised:
        cluster.send("orders", "book")
    assert "the time of this test, 2040-01-01 00:00 UTC" in str(raised.value)
    name, value = re.search(r"setting (\S+)=(\d+)", str(raised.value)).groups()
    with Cluster(1, settings={name: value}) as tolerant, freezegun.freeze_time("2040-01-01"):
        tolerant.send("orders", "book")
        assert tolerant.wait_for_record("orders").timestamp_ms == 2_208_988_800_000


def test_a_time_out_reports_the_records_and_the_lag_even_in_frozen_time(cluster):
    cluster.send("orders", "\x1b[2Jbook", partition=0)
    with Admin(cluster.bootstrap) as admin:
        admin.set_offsets("billing", {("orders", 0): 0})
    with freezegun.freeze_time(), pytest.raises(TimeoutError) as raised:
        cluster.wait_for_record("invoices", key="ann", timeout=0.1)
    assert str(raised.value).splitlines() == [
        "after 0.1 s, topic 'invoices' has no record with key='ann'",
        "The last records of topic 'orders' in this test:",
        r"  <orders-0 offset 0: key=None value='\x1b[2Jbook'>",
        "Group 'billing': Empty, 0 members, lag 1 on 'orders'",
    ]
    with pytest.raises(TimeoutError, match="not committed the record at offset 0"):
        cluster.wait_caught_up("billing", timeout=0)
    with pytest.raises(TimeoutError, match="'biling' does not exist"):
        cluster.wait_caught_up("biling", timeout=0)
    with pytest.raises(TimeoutError, match="0 of 1 consumers"):
        cluster.wait_for_consumer("orders", timeout=0.1)


def test_a_service_does_not_receive_what_an_earlier_test_left(cluster):
    """lokahi 321, pytest-docker-tools 8: the second test got the records of both."""
    cluster.send("orders", "earlier", partition=0)
    with Admin(cluster.bootstrap) as admin:
        admin.set_offsets("idle", {("orders", 0): 0})
        cluster.begin_test()
        assert admin.committed_offsets("idle") == {("orders", 0): 0}
    assert cluster.start_offsets == {}
    cluster.send("orders", "present", partition=0)
    with service(cluster, settings={"auto.offset.reset": "earliest"}):
        assert cluster.wait_for_record("invoices").value == "present"


def test_a_running_service_finishes_one_test_before_the_next_begins(cluster):
    gate = threading.Event()
    with service(cluster, gate=gate):
        cluster.wait_for_assignment("billing")
        cluster.send("orders", "earlier")
        threading.Timer(0.3, gate.set).start()
        cluster.begin_test()
        cluster.send("orders", "present")
        cluster.wait_caught_up("billing")
        assert values(cluster.records("invoices")) == ["present"]


@pytest.mark.xfail(
    strict=True,
    raises=AssertionError,
    reason="A test can check too early, because its service commits a record before handling it.",
)
def test_a_service_that_commits_before_it_handles_a_record_has_not_caught_up(cluster):
    gate = threading.Event()
    early = {"enable.auto.commit": True, "auto.commit.interval.ms": 50}
    with service(cluster, settings=early, gate=gate) as handled:
        cluster.wait_for_assignment("billing")
        cluster.send("orders", "book")
        try:
            with contextlib.suppress(TimeoutError):
                cluster.wait_caught_up("billing")
                assert handled == [b"book"]
        finally:
            gate.set()


@pytest.mark.xfail(
    strict=True,
    raises=AssertionError,
    reason="A test sees a record that an earlier test produced but did not flush.",
)
def test_a_record_that_an_earlier_test_did_not_flush_is_hidden(cluster):
    producer = confluent_kafka.Producer(cluster.client_config | {"linger.ms": 100_000})
    producer.produce("orders", "earlier")
    cluster.begin_test()
    producer.flush()
    assert cluster.records("orders") == []


def test_a_group_that_never_commits_delays_only_one_test(cluster, monkeypatch, recwarn):
    monkeypatch.setattr(isolation, "COMMIT_SECONDS_MAX", 0.1)
    with service(cluster, "silent", commits=False):
        cluster.wait_for_assignment("silent")
        for _ in range(2):
            cluster.send("orders", "book")
            cluster.begin_test()
    assert sum("'silent' has not committed" in str(one.message) for one in recwarn) == 1


def test_the_records_of_a_shared_fixture_are_hidden_but_kept(cluster):
    cluster.end_test()
    cluster.send("prices", "of a fixture")
    cluster.begin_test()
    cluster.send("prices", "of a test")
    assert values(cluster.records("prices")) == ["of a test"]
    cluster.begin_test()
    with Consumer(cluster.bootstrap) as consumer:
        consumer.assign_topic("prices", "earliest")
        assert consumer.poll(30)[0].value == b"of a fixture"


def test_a_topic_that_is_created_again_is_read_from_its_start(cluster):
    cluster.send("invoices", "earlier")
    cluster.begin_test()
    with Admin(cluster.bootstrap) as admin:
        admin.delete_topic("invoices")
    cluster.send("invoices", "present")
    assert values(cluster.records("invoices")) == ["present"]


def test_async_waits_leave_the_loop_free_and_can_be_cancelled(cluster):
    async def test():
        with pytest.raises(TimeoutError):
            await asyncio.wait_for(cluster.aio.wait_for_record("orders"), 0.1)
        waits = [cluster.aio.wait_for_record("orders") for _ in range(2)]
        sends = [cluster.aio.send("orders", number) for number in (1, 2)]
        assert sorted(values(await asyncio.gather(*waits, *sends))) == [1, 1, 2, 2]
        with pytest.raises(TimeoutError, match="cluster.aio"):
            cluster.wait_for_record("orders", timeout=0)

    asyncio.run(test())


def test_a_wrong_setting_leaves_the_cluster_running_with_its_data(cluster):
    cluster.send("orders", "book")
    with pytest.raises(OttlaError, match="num.partitons"):
        cluster.configure({"num.partitons": 2})
    assert values(cluster.records("orders")) == ["book"]


def test_a_port_that_cannot_be_served_is_refused_with_advice():
    """spring-kafka 2916, spring-boot 39055: the chosen port was ignored."""
    with socket.create_server(("127.0.0.1", 0)) as other:
        port = other.getsockname()[1]
        with pytest.raises(ConfigError, match=f"port {port}, which is"), Cluster(1, port=port):
            pass
    settings = {"listeners": f"PLAINTEXT://127.0.0.1:{port}"}
    with pytest.raises(ConfigError, match="ottla_port"), Cluster(1, settings=settings):
        pass


def test_a_cluster_chooses_other_ports_if_a_program_takes_one_first(monkeypatch):
    with contextlib.ExitStack() as stack:
        taken = []

        def take_the_first(count):
            ports = free_ports(count)
            if not taken:
                taken.append(ports[0])
                stack.enter_context(socket.create_server(("127.0.0.1", ports[0])))
            return ports

        monkeypatch.setattr("ottla.testing.cluster.free_ports", take_the_first)
        with Cluster(1) as cluster:
            assert cluster.bootstrap != f"127.0.0.1:{taken[0]}"
