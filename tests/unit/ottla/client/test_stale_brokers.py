"""A broker that is cut off from its cluster misleads neither the client nor the commands."""

from __future__ import annotations

import pytest

from ottla.client import Admin, Consumer, Producer
from ottla.client.connections.cluster import Cluster
from ottla.client.connections.views import LOWER_EPOCHS_MS
from ottla.client.consuming.fetcher import IDLE_CHECK_MS
from ottla.client.errors import DeadlineError
from ottla.core.errors import ErrorCode
from ottla.protocol.api import ApiKey
from tests.support.client.command_line import CommandLine
from tests.support.client.split_kafka import SplitKafka, split_orders

ORDERS = ("orders", 0)


def cluster_of(kafka: SplitKafka, bootstrap: str = "") -> Cluster:
    return Cluster(bootstrap or kafka.bootstrap, kafka.options())


def leader_of(cluster: Cluster) -> int | None:
    cluster.retry("asking", lambda: cluster.refresh(["orders"]))
    return cluster.leader(*ORDERS).leader_id


def consumer_at(kafka: SplitKafka, offset: int) -> Consumer:
    consumer = Consumer(kafka.bootstrap, offset_reset="earliest", options=kafka.options())
    consumer.assign({ORDERS: offset})
    return consumer


def elapsed_ms(kafka: SplitKafka, function) -> int:
    started_ms = kafka.clock.now_ms()
    function()
    return kafka.clock.now_ms() - started_ms


@pytest.fixture
def kafka() -> SplitKafka:
    kafka = SplitKafka()
    kafka.create("orders")[0].leader_epoch = 7
    kafka.write("orders", 20)
    return kafka


# ---- the newest view


@pytest.mark.parametrize("bootstrap", ["", "broker:9001"])
@pytest.mark.parametrize("is_fenced", [True, False])
@pytest.mark.parametrize("required", [True, False])
def test_the_highest_leader_epoch_wins(bootstrap, is_fenced, required) -> None:
    cluster = cluster_of(split_orders(is_fenced=is_fenced), bootstrap)
    cluster.confirm(required=required)
    assert cluster.leader(*ORDERS).leader_id == leader_of(cluster) == 2


def test_a_broker_that_the_others_omit_loses_without_any_election(kafka) -> None:
    kafka.topics["orders"][0].leader_id = 2
    kafka.cut_off(1)
    kafka.create("new")
    cluster = cluster_of(kafka)
    cluster.confirm()
    assert "new" in cluster.topics


def test_most_brokers_may_be_cut_off_from_the_controllers() -> None:
    kafka = SplitKafka(5)
    kafka.create("orders")
    kafka.cut_off(1, 2, 3)
    cluster = cluster_of(kafka)
    cluster.confirm()
    assert leader_of(cluster) == 4


def test_a_broker_that_knows_only_itself_is_compared_with_the_other_addresses(kafka) -> None:
    kafka.cut_off(1)
    kafka.stale[1].brokers = [1]
    cluster = cluster_of(kafka)
    cluster.confirm()
    assert leader_of(cluster) == 2


def test_a_client_does_not_return_to_a_replaced_leader() -> None:
    kafka = split_orders(is_fenced=False)
    cluster = cluster_of(kafka, "broker:9003")
    assert leader_of(cluster) == 2
    cluster.control().close()
    assert cluster.control().address.port == 9001
    assert leader_of(cluster) == 2


def test_a_broker_without_epochs_does_not_replace_the_control_broker(kafka) -> None:
    """Redpanda's pull request 27629: some nodes reported epoch 0 for an unknown one."""
    kafka.cut_off(3, is_fenced=False)
    kafka.stale[3].topics["orders"][0].leader_epoch = 0
    cluster = cluster_of(kafka, "broker:9003")
    cluster.confirm()
    assert cluster.leader(*ORDERS).leader_epoch == 7


def test_a_broker_of_another_cluster_is_no_witness(kafka) -> None:
    """LinkedIn's Kafka, pull request 225: brokers had moved to another cluster."""
    kafka.cut_off(2, 3, is_fenced=False)
    kafka.stale[2].cluster_id = "other"
    with pytest.raises(DeadlineError, match="too few brokers confirm"):
        cluster_of(kafka).confirm()


def test_a_healthy_cluster_keeps_its_control_broker_and_gets_no_extra_request(kafka) -> None:
    cluster = cluster_of(kafka)
    for _ in range(3):
        leader_of(cluster)
        kafka.clock.advance(5_000)
    assert {node for node, _, _ in kafka.seen} == {1}
    control = cluster.control()
    cluster.confirm()
    assert cluster.control() is control


def test_a_witness_that_has_closed_an_idle_connection_still_counts(kafka) -> None:
    cluster = cluster_of(kafka)
    cluster.confirm()
    for connection in cluster._witnesses._connections.values():
        connection.transport.close()
    view = cluster.confirm_once(None)
    assert [topic.name for topic in view.topics] == ["orders"]


# ---- epochs that fall


@pytest.mark.parametrize("cause", ["recover", "new topic", "new topic without ids", "new cluster"])
def test_epochs_may_fall(kafka, cause) -> None:
    """franz-go's issue 119, KAFKA-12257 and KAFKA-13488: clients ignored such metadata for ever."""
    if cause == "new topic without ids":
        kafka.topic_ids["orders"] = bytes(16)
    cluster = cluster_of(kafka)
    assert leader_of(cluster) == 1
    kafka.create("orders")[0].leader_id = 3
    if cause == "new topic":
        kafka.topic_ids["orders"] = b"n" * 16
    elif cause == "new cluster":
        kafka.cluster_id = "new"
    assert leader_of(cluster) == 3
    assert not kafka.retries


def test_a_broker_that_a_recovery_left_behind_loses_with_its_higher_epochs(kafka) -> None:
    kafka.cut_off(1)
    kafka.topics["orders"][0].leader_epoch = 2
    cluster = cluster_of(kafka)
    cluster.confirm()
    assert leader_of(cluster) == 2


def test_lower_epochs_of_a_lone_survivor_are_accepted_after_a_while() -> None:
    kafka = split_orders()
    cluster = cluster_of(kafka, "broker:9002,broker:9001")
    assert leader_of(cluster) == 2
    kafka.down = {2, 3}
    assert LOWER_EPOCHS_MS <= elapsed_ms(kafka, lambda: leader_of(cluster)) < 2 * LOWER_EPOCHS_MS
    assert leader_of(cluster) == 1


# ---- other brokers


@pytest.mark.parametrize("bootstrap", ["", "broker:9001"])
def test_a_topic_is_created_although_the_first_broker_is_cut_off(bootstrap) -> None:
    kafka = split_orders()
    Admin(bootstrap or kafka.bootstrap, options=kafka.options()).create_topic("new")
    assert "new" in kafka.topics


@pytest.mark.parametrize("fault", ["silent", "isolated", "down", "stale"])
def test_one_faulty_first_address_does_not_make_commands_slow(fault, monkeypatch) -> None:
    kafka = split_orders()
    if fault != "stale":
        getattr(kafka, fault).add(1)
    ottla = CommandLine(kafka, monkeypatch)
    assert elapsed_ms(kafka, lambda: ottla("topic", "create", "new")) < 700
    assert "new" in kafka.topics


def test_a_silent_witness_costs_half_a_second(kafka) -> None:
    kafka.silent = {2}
    assert elapsed_ms(kafka, cluster_of(kafka).confirm) < 600


def test_a_slow_broker_gets_its_full_time_if_no_other_responds(kafka, monkeypatch) -> None:
    connect = kafka.connect

    def slowly(host, port, timeout_ms):
        kafka.clock.advance(min(timeout_ms, 900))
        if timeout_ms < 900:
            raise TimeoutError
        return connect(host, port, timeout_ms)

    monkeypatch.setattr(kafka, "connect", slowly)
    cluster_of(kafka).confirm()
    assert not kafka.retries


def test_a_client_leaves_an_isolated_broker_for_one_that_it_has_learnt_of(kafka) -> None:
    with Producer("broker:9001", options=kafka.options()) as producer:
        producer.send("orders", b"before")
        producer.flush()
        kafka.cut_off(1)
        kafka.isolated.add(1)
        producer.send("orders", b"after")
        assert elapsed_ms(kafka, producer.flush) < 500
    assert kafka.topics["orders"][0].values()[-2:] == [b"before", b"after"]


@pytest.mark.parametrize("code", [ErrorCode.NOT_LEADER_OR_FOLLOWER, ErrorCode.REQUEST_TIMED_OUT])
def test_a_producer_leaves_a_leader_that_refuses_and_still_names_itself(code) -> None:
    kafka = split_orders()
    kafka.stale[1].errors[ApiKey.PRODUCE].extend([code] * 100)
    with Producer("broker:9001", options=kafka.options()) as producer:
        producer.send("orders", b"new")
    assert kafka.topics["orders"][0].values()[-1] == b"new"
    assert len(kafka.retries) == 1


def test_another_broker_is_asked_for_a_coordinator(kafka) -> None:
    kafka.committed[ORDERS] = 5
    kafka.cut_off(1, is_fenced=False)
    kafka.stale[1].errors[ApiKey.FIND_COORDINATOR].extend(
        [ErrorCode.COORDINATOR_NOT_AVAILABLE] * 100
    )
    assert Admin("broker:9001", options=kafka.options()).committed_offsets("g") == {ORDERS: 5}


# ---- consumers


def test_a_replaced_leader_resets_no_consumer() -> None:
    """librdkafka's issue 2625 and ruby-kafka's issue 933: resets after a change of the leader."""
    kafka = split_orders()
    assert [record.offset for record in consumer_at(kafka, 28).poll(1)] == [28, 29]


def test_an_unconfirmed_leader_resets_no_consumer() -> None:
    kafka = split_orders()
    kafka.silent = {2, 3}
    consumer = consumer_at(kafka, 28)
    with pytest.raises(DeadlineError, match="too few brokers confirm"):
        consumer.poll(90)
    kafka.silent = set()
    assert [record.offset for record in consumer.poll(10)] == [28, 29]


def test_a_confirmed_leader_resets_a_consumer(kafka) -> None:
    assert consumer_at(kafka, 28).poll(1)[0].offset == 0


def test_a_consumer_of_a_lone_survivor_skips_deleted_records(kafka) -> None:
    kafka.topics["orders"][0].start_offset = 15
    kafka.silent = {2, 3}
    assert consumer_at(kafka, 3).poll(5)[0].offset == 15


def test_an_idle_consumer_finds_the_successor_of_its_leader(kafka) -> None:
    consumer = consumer_at(kafka, 20)
    assert not consumer.poll(5)
    kafka.cut_off(1)
    kafka.write("orders", 1)
    assert [record.offset for record in consumer.poll(IDLE_CHECK_MS / 1000)] == [20]


# ---- commands

RESET = ("group", "reset-offsets", "readers", "--topic", "orders", "--to-latest", "--execute")


def test_a_reset_to_the_end_does_not_move_a_group_backwards(monkeypatch) -> None:
    kafka = split_orders()
    kafka.committed[ORDERS] = 25
    assert CommandLine(kafka, monkeypatch)(*RESET).code == 0
    assert kafka.committed[ORDERS] == 30


@pytest.mark.parametrize(
    "command",
    [
        RESET,
        ("topic", "delete", "orders", "--purge", "--execute"),
        ("topic", "delete-records", "orders", "--before", "end", "--execute"),
        (
            "txn",
            "abort",
            "--topic",
            "orders",
            "--partition",
            "0",
            "--start-offset",
            "0",
            "--execute",
        ),
    ],
)
def test_what_cannot_be_undone_needs_most_brokers(command, monkeypatch) -> None:
    kafka = split_orders()
    kafka.silent = {2, 3}
    outcome = CommandLine(kafka, monkeypatch)(*command)
    assert outcome.code == 1
    assert "too few brokers confirm its metadata; check broker:9002, broker:9003" in outcome.errors
    assert {key for _, key, _ in kafka.seen} == {ApiKey.API_VERSIONS, ApiKey.METADATA}


@pytest.mark.parametrize("options", [(), ("--group", "readers")])
def test_consume_reads_to_the_successors_end(options, monkeypatch) -> None:
    ottla = CommandLine(split_orders(), monkeypatch)
    assert len(ottla("consume", "orders", "--to-end", *options).lines) == 30


def test_a_lone_survivor_stays_readable(kafka, monkeypatch) -> None:
    kafka.silent = {2, 3}
    started_ms = kafka.clock.now_ms()
    assert len(CommandLine(kafka, monkeypatch)("consume", "orders", "--to-end").lines) == 20
    assert kafka.clock.now_ms() - started_ms < 1_500
