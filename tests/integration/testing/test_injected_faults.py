"""A real client sees each fault of `ottla.testing`, and no acknowledged record is lost."""

from __future__ import annotations

import itertools
from collections.abc import Iterator
from contextlib import closing
from typing import Any

import confluent_kafka
import pytest
from confluent_kafka.admin import AdminClient, OffsetSpec
from confluent_kafka.cimpl import NewTopic

from ottla.client import Admin
from ottla.client.model import PartitionDescription
from ottla.core.errors import ConfigError, OttlaError
from ottla.testing import Cluster, ErrorCode
from ottla.tools.local.health import active_controller
from tests.support.cluster.ledger import (
    PATIENT_PRODUCER,
    Ledger,
    SteadyProducer,
    account,
    identity_of,
)
from tests.support.waiting import SECONDS_MAX, wait_until

pytestmark = pytest.mark.default_leases

NO_RETRIES = {"enable.idempotence": False, "retries": 0}
_numbers = itertools.count()


@pytest.fixture(scope="module")
def shared() -> Iterator[Cluster]:
    """Secure, because the example of docs/develop/test-faults.md runs on an open cluster."""
    with Cluster(secure=True, settings={"offsets.topic.num.partitions": 1}) as cluster:
        yield cluster


@pytest.fixture
def cluster(shared: Cluster) -> Iterator[Cluster]:
    yield shared
    shared.clear_faults()
    assert not shared.ended
    for node in shared.node_ids:
        assert "Traceback" not in shared.log(node)
        shared.wait_serving(node)


def new_topic(cluster: Cluster, *replicas: list[int]) -> str:
    """A topic with one partition for each list of replicas. All its leaders serve."""
    name = f"topic-{next(_numbers)}"
    admin = AdminClient(cluster.client_config)
    topic = NewTopic(name, len(replicas), replica_assignment=list(replicas))
    admin.create_topics([topic])[name].result(SECONDS_MAX)
    for index in range(len(replicas)):
        wanted = {confluent_kafka.TopicPartition(name, index): OffsetSpec.latest()}
        wait_until(lambda w=wanted: not any(f.exception() for f in admin.list_offsets(w).values()))
    return name


def producer_of(cluster: Cluster, **settings: Any) -> confluent_kafka.Producer:
    return confluent_kafka.Producer({**cluster.client_config, **PATIENT_PRODUCER, **settings})


def send(
    producer: confluent_kafka.Producer, topic: str, partition: int = 0, count: int = 1
) -> list[int]:
    """The error code of each record."""
    errors: list[Any] = []
    producer.list_topics(topic, SECONDS_MAX)
    for number in range(count):
        producer.produce(
            topic, str(number), "key", partition, on_delivery=lambda e, _: errors.append(e)
        )
    assert producer.flush(SECONDS_MAX) == 0
    return [error.code() if error else 0 for error in errors]


def consumer_of(cluster: Cluster, topic: str) -> closing[confluent_kafka.Consumer]:
    settings = {"group.id": "g", "enable.auto.commit": False, "enable.partition.eof": True}
    quick = {"fetch.wait.max.ms": 10, "fetch.error.backoff.ms": 10}
    consumer = confluent_kafka.Consumer({**cluster.client_config, **settings, **quick})
    consumer.list_topics(topic, SECONDS_MAX)
    consumer.assign([confluent_kafka.TopicPartition(topic, 0, 0)])
    return closing(consumer)


def records(cluster: Cluster, topic: str) -> list[tuple[int, str, int]]:
    """Offset, key and number of each record of partition 0."""
    found = []
    with consumer_of(cluster, topic) as consumer:
        while not (record := consumer.poll(SECONDS_MAX)).error():
            found.append((record.offset(), *identity_of(record)[1:]))
    return found


def seen_by(cluster: Cluster, node: int, topic: str) -> PartitionDescription:
    with Admin(cluster.address(node), security=cluster.security) as admin:
        return admin.describe_topic(topic).partitions[0]


def steady(cluster: Cluster, topic: str) -> SteadyProducer:
    settings = {**cluster.client_config, "topic.metadata.refresh.interval.ms": 200}
    return SteadyProducer(cluster.bootstrap, topic, keys=2, per_second=200, settings=settings)


def check_nothing_lost(cluster: Cluster, topic: str, ledger: Ledger) -> None:
    cluster.wait_in_sync(topic)
    assert ledger.acknowledged
    assert not ledger.failed
    account(ledger, {0: records(cluster, topic)}, once=False)


def test_times_counts_in_the_whole_cluster_and_a_failed_record_is_not_stored(cluster):
    topic = new_topic(cluster, [1], [2], [3])
    producer = producer_of(cluster, **NO_RETRIES)
    code = ErrorCode.INVALID_RECORD
    with cluster.fail("Produce", code, times=2) as fault:
        assert [send(producer, topic, index)[0] for index in (0, 1, 2, 0)] == [code, code, 0, 0]
    assert fault.hits == 2
    assert len(records(cluster, topic)) == 1
    with cluster.fail("Produce", code, node=2):
        assert [send(producer, topic, index)[0] for index in (0, 1, 2)] == [0, code, 0]
    assert send(producer, topic, 1) == [0]


def test_an_idempotent_producer_keeps_its_order_when_its_first_batches_fail(cluster):
    topic = new_topic(cluster, [1, 2, 3])
    fault = cluster.fail("Produce", "NOT_LEADER_OR_FOLLOWER", times=2, topic=topic)
    cluster.delay("Produce", 0.05, times=1)  # the next batches are sent meanwhile
    assert send(producer_of(cluster, **{"batch.num.messages": 1}), topic, count=10) == [0] * 10
    assert fault.hits == 2
    assert [number for *_, number in records(cluster, topic)] == list(range(10))


def test_a_consumer_receives_an_error_that_is_also_delayed(cluster):
    topic = new_topic(cluster, [1])
    send(producer_of(cluster, **NO_RETRIES), topic)
    fault = cluster.fail("Fetch", ErrorCode.TOPIC_AUTHORIZATION_FAILED, times=1, topic=topic)
    with cluster.delay("Fetch", 0.2), consumer_of(cluster, topic) as consumer:
        assert consumer.poll(SECONDS_MAX).error().code() == ErrorCode.TOPIC_AUTHORIZATION_FAILED
    assert fault.hits == 1


def test_later_responses_wait_behind_a_delayed_one_and_the_records_are_intact(cluster):
    topic = new_topic(cluster, [1, 2, 3])
    producer = producer_of(
        cluster, **NO_RETRIES, **{"batch.num.messages": 1, "socket.timeout.ms": 60_000}
    )
    producer.list_topics(topic, SECONDS_MAX)
    offsets = []
    with cluster.delay("Produce", seconds=3_600, times=1) as delay:
        for number in range(5):
            producer.produce(
                topic, str(number), "key", on_delivery=lambda _, r: offsets.append(r.offset())
            )
        delay.wait()
        wait_until(lambda: [number for *_, number in records(cluster, topic)] == list(range(5)))
        assert producer.flush(0) == 5
    assert producer.flush(SECONDS_MAX) == 0
    assert offsets == list(range(5))


def test_the_calls_of_the_cluster_itself_are_exempt(cluster):
    topic = new_topic(cluster, [2])
    for api in ("ApiVersions", "SaslAuthenticate", "Metadata", "DescribeCluster"):
        cluster.fail(api, ErrorCode.UNKNOWN_SERVER_ERROR)
        cluster.delay(api, 3_600)
    cluster.wait_serving(1)
    assert cluster.leader(topic, 0) == 2


def test_a_slow_disk_of_a_follower_delays_acknowledgements_and_undo_ends_a_write(cluster):
    topic = new_topic(cluster, [1, 2, 3])
    producer = producer_of(cluster, **NO_RETRIES)
    send(producer, topic)
    with cluster.slow_disk(2, seconds=3_600):
        producer.produce(topic, "1", "key")
        assert producer.flush(0.15) == 1
    assert producer.flush(SECONDS_MAX) == 0
    assert len(records(cluster, topic)) == 2


def test_a_leader_with_a_full_disk_hands_over_and_returns(cluster):
    topic = new_topic(cluster, [2, 1, 3])
    with steady(cluster, topic) as producer:
        wait_until(producer.mark())
        with cluster.fill_disk(2):
            wait_until(lambda: 2 not in seen_by(cluster, 1, topic).isr)
            wait_until(producer.mark())
    check_nothing_lost(cluster, topic, producer.ledger)


def test_an_isolated_leader_and_controller_is_replaced_and_hears_nothing(cluster):
    alone = active_controller(cluster.bootstrap, cluster.security)
    others = sorted({1, 2, 3} - {alone})
    topic = new_topic(cluster, [alone, *others])
    with steady(cluster, topic) as producer:
        wait_until(producer.mark())
        cluster.partition(alone, others)
        is_written = producer.mark()
        # An acknowledgement before the failover would need replication across the partition.
        wait_until(lambda: is_written() or cluster.leader(topic, 0) != alone)
        assert {seen_by(cluster, node, topic).leader_id for node in others} != {alone}
        assert active_controller(cluster.address(others[0]), cluster.security) != alone
        outdated = seen_by(cluster, alone, topic)
        assert outdated.leader_id == alone
        cluster.heal()
        wait_until(is_written)
    check_nothing_lost(cluster, topic, producer.ledger)
    # The node is the preferred replica, so it may lead again at any moment.
    wait_until(lambda: seen_by(cluster, alone, topic).leader_epoch > outdated.leader_epoch)


def test_faults_reach_a_node_that_is_paused_or_starts_later(cluster):
    node = min({2, 3} - {active_controller(cluster.bootstrap, cluster.security)})
    topic = new_topic(cluster, [node])

    def error() -> int:
        return send(producer_of(cluster, **NO_RETRIES), topic)[0]

    cluster.pause(node)
    fault = cluster.fail("Produce", ErrorCode.INVALID_RECORD, times=2)
    cluster.resume(node)
    assert error() == ErrorCode.INVALID_RECORD
    cluster.kill(node)
    with cluster.fill_disk(node):
        cluster.start(node)
        assert error() == ErrorCode.INVALID_RECORD
        wait_until(lambda: error() == ErrorCode.KAFKA_STORAGE_ERROR)
    assert send(producer_of(cluster), topic) == [0]
    assert fault.hits == 2
    assert len(records(cluster, topic)) == 1


def test_wrong_arguments_are_explained(cluster):
    code = ErrorCode.INVALID_RECORD
    for text, call in {
        "no API 'Prodcue'; did you mean Produce": lambda: cluster.fail("Prodcue", code),
        "did you mean NOT_LEADER_OR_FOLLOWER": lambda: cluster.fail("Fetch", "NOT_LEADER_FOLLOWER"),
        "no error code '9999'; use Kafka's name": lambda: cluster.fail("Fetch", 9999),
        "NONE is not an error": lambda: cluster.fail("Fetch", 0),
        "times must be": lambda: cluster.fail("Fetch", code, times=0),
        "cannot be chosen by topic": lambda: cluster.fail("Heartbeat", code, topic="orders"),
        "seconds must be": lambda: cluster.delay("Fetch", float("nan")),
        "no node 4; the cluster has 1, 2, 3": lambda: cluster.fill_disk(4),
        "by its id": lambda: cluster.partition("1"),
        "node 1 cannot be on both sides": lambda: cluster.partition(1, {1, 2}),
        "one node on each side": lambda: cluster.partition({1, 2, 3}),
    }.items():
        with pytest.raises(ConfigError, match=text):
            call()
    with pytest.raises(OttlaError, match="INVALID_RECORD for EndTxn hit 0 of 1 requests"):
        cluster.fail("EndTxn", code).wait(seconds_max=0)
    with pytest.raises(OttlaError, match="does not run"):
        Cluster().fail("Fetch", code)
