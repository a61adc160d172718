"""The producer refuses a tombstone that would miss the keys of another client."""

from __future__ import annotations

from typing import Any

import pytest

from ottla.client import ClientError, Producer
from ottla.core.errors import ErrorCode
from ottla.core.hashing import (
    KeyPartitioner,
    librdkafka_partition_for_key,
    partition_for_key,
    partitioner_named,
)
from ottla.protocol.api import ApiKey
from ottla.record.build import build_batch
from tests.support.client.fake_kafka import FakeKafka

PARTITIONS = 6
THREE = [b"alice", b"bob", b"carol"]
MANY = [b"key-%d" % number for number in range(120)]


@pytest.fixture
def kafka() -> FakeKafka:
    kafka = FakeKafka()
    kafka.create("t", PARTITIONS)
    kafka.topic_configs["t"] = {"cleanup.policy": "compact"}
    return kafka


@pytest.fixture
def slow_requests(kafka: FakeKafka, monkeypatch: pytest.MonkeyPatch) -> None:
    serve = kafka.serve

    def serve_slowly(*arguments: Any) -> None:
        kafka.clock.advance(5)
        serve(*arguments)

    monkeypatch.setattr(kafka, "serve", serve_slowly)


def fill(
    kafka: FakeKafka,
    keys: list[bytes],
    partitioner: KeyPartitioner = librdkafka_partition_for_key,
    value: bytes | None = b"v",
) -> None:
    for key in keys:
        kafka.append("t", partitioner(key, PARTITIONS) or 0, build_batch([(key, value, (), 5)]))


def producer_of(kafka: FakeKafka, **settings: Any) -> Producer:
    return Producer(kafka.bootstrap, options=kafka.options(), **settings)


def is_refused(kafka: FakeKafka, key: bytes, **settings: Any) -> bool:
    with producer_of(kafka, **settings) as producer:
        try:
            producer.send("t", None, key)
        except ClientError as error:
            if "could miss its key" not in str(error):
                raise
    return producer.delivered == 0


@pytest.mark.parametrize("name", ["consistent_random", "fnv1a_random"])
def test_three_keys_of_another_hash_suffice(kafka: FakeKafka, name: str) -> None:
    fill(kafka, THREE, partitioner_named(name))
    with producer_of(kafka) as producer:
        for key in (b"bob", b"unsampled"):
            with pytest.raises(ClientError, match=f"partitioner='{name}'"):
                producer.send("t", None, key)
    assert not is_refused(kafka, b"bob", partitioner=name)
    logs = [[r.value for r in log.records() if r.key == b"bob"] for log in kafka.topics["t"]]
    assert [values for values in logs if values] == [[b"v", None]]


def test_values_and_chosen_partitions_need_no_sample(kafka: FakeKafka) -> None:
    fill(kafka, THREE)
    with producer_of(kafka) as producer:
        producer.send("t", b"", b"bob")
        producer.send("t", None, b"bob", partition=0)
    assert not is_refused(kafka, b"bob", partitioner="murmur2_random")
    assert not kafka.requests(ApiKey.FETCH)


def test_a_topic_of_java_is_sampled_once(kafka: FakeKafka) -> None:
    fill(kafka, MANY, partition_for_key)
    with producer_of(kafka) as producer:
        for key in MANY:
            producer.send("t", None, key)
    assert len(kafka.requests(ApiKey.FETCH)) == PARTITIONS


def test_a_topic_that_follows_no_known_hash_accepts_tombstones(kafka: FakeKafka) -> None:
    fill(kafka, MANY, lambda key, count: sum(key) % count)
    assert not any(is_refused(kafka, key) for key in MANY[:20])


def test_a_topic_without_compaction_is_not_read(kafka: FakeKafka) -> None:
    fill(kafka, THREE)
    kafka.topic_configs["t"] = {"cleanup.policy": "delete"}
    assert not is_refused(kafka, b"bob")
    assert not kafka.requests(ApiKey.FETCH)


def test_a_missing_right_skips_the_check(kafka: FakeKafka) -> None:
    fill(kafka, THREE)
    kafka.errors[ApiKey.FETCH].append(ErrorCode.TOPIC_AUTHORIZATION_FAILED)
    assert not is_refused(kafka, b"bob")


def test_tombstones_that_missed_their_keys_do_not_hide_the_hash(kafka: FakeKafka) -> None:
    fill(kafka, THREE)
    fill(kafka, MANY * 3, partition_for_key, None)
    assert is_refused(kafka, b"unsampled")


def test_among_javas_keys_only_the_tombstones_of_strays_are_refused(kafka: FakeKafka) -> None:
    fill(kafka, MANY, partition_for_key)
    fill(kafka, THREE)
    assert is_refused(kafka, b"bob")
    assert not is_refused(kafka, MANY[0])


def test_a_topic_that_was_empty_is_sampled_again_at_once(
    kafka: FakeKafka, slow_requests: None
) -> None:
    with producer_of(kafka) as producer:
        producer.send("t", None, b"bob")
        fill(kafka, THREE)
        with pytest.raises(ClientError, match="consistent_random"):
            producer.send("t", None, b"bob")


def test_many_tombstones_share_the_samples_that_decide_nothing(
    kafka: FakeKafka, slow_requests: None
) -> None:
    with producer_of(kafka) as producer:
        for key in MANY:
            producer.send("t", None, key)
        assert len(kafka.requests(ApiKey.DESCRIBE_CONFIGS)) == 10
        kafka.clock.advance(60_000)
        producer.send("t", None, b"bob")
        fill(kafka, THREE)
        with pytest.raises(ClientError, match="consistent_random"):
            producer.send("t", None, b"bob")


def test_a_broker_that_does_not_know_a_new_topic_yet_settles_nothing(
    kafka: FakeKafka, monkeypatch: pytest.MonkeyPatch
) -> None:
    describe = kafka._describe_configs

    def describe_unknown_topic(request: Any, node_id: int) -> Any:
        response = describe(request, node_id)
        response.results[0].error_code = ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
        return response

    with producer_of(kafka) as producer:
        with monkeypatch.context() as patch:
            patch.setattr(kafka, "_describe_configs", describe_unknown_topic)
            producer.send("t", None, b"bob")
        fill(kafka, THREE)
        with pytest.raises(ClientError, match="consistent_random"):
            producer.send("t", None, b"bob")


def test_the_sample_needs_no_bootstrap_broker(kafka: FakeKafka) -> None:
    kafka.topic_configs["t"] = {}
    with Producer("broker:9001", options=kafka.options()) as producer:
        producer.partition_count("t")
        kafka.down.add(1)
        producer.send("t", None, b"bob")
        kafka.down.clear()
    assert producer.delivered == 1
