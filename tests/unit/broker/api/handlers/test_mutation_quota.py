"""controller_mutation_rate (KIP-599), by the three APIs that it concerns."""

from __future__ import annotations

import asyncio
from typing import Any

import pytest

from broker.api.handlers import create_partitions, create_topics, delete_topics
from broker.api.quotas.client_quotas import ClientQuotas
from broker.api.quotas.table import QuotaKind
from broker.control.metadata_cache import MetadataCache
from broker.control.requests import TopicResult
from controller.metadata.state import QuotasChanged
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.protocol.api import ApiKey
from ottla.protocol.messages.create_partitions_request import (
    CreatePartitionsRequest,
    CreatePartitionsTopic,
)
from ottla.protocol.messages.create_topics_request import CreatableTopic, CreateTopicsRequest
from ottla.protocol.messages.delete_topics_request import DeleteTopicsRequest, DeleteTopicState
from tests.support.broker.fake_broker import FakeBroker
from tests.support.broker.node_settings import node_settings

THROTTLED = ErrorCode.THROTTLING_QUOTA_EXCEEDED
RATE, BURST_SECONDS = 1.0, 10


@pytest.fixture(autouse=True)
def quotas(fake_broker: FakeBroker) -> ClientQuotas:
    """One partition a second, ten at once."""
    cache = MetadataCache()
    quotas = ClientQuotas(cache, fake_broker.clock, mutation_burst_seconds=BURST_SECONDS)
    values = {"controller_mutation_rate": RATE}
    cache.apply([QuotasChanged((("client-id", "client"),), values)], 1, 1)
    fake_broker.services.settings = node_settings()
    fake_broker.services.quotas = quotas
    fake_broker.controller.respond = lambda asked: [
        TopicResult(getattr(one, "name", one), ErrorCode.NONE, None, b"i" * 16, 1, 1, {})
        for one in asked
    ]
    return quotas


def create(
    fake_broker: FakeBroker, *counts: int, version: int = 7, **fields: Any
) -> tuple[list[int], int]:
    """(code by topic, pause in ms)"""
    topics = [CreatableTopic(f"t{n}", count, 1) for n, count in enumerate(counts)]
    context = fake_broker.context(ApiKey.CREATE_TOPICS, version)
    asked = CreateTopicsRequest(topics, **fields)
    reply = asyncio.run(create_topics.handle(fake_broker.services, context, asked))
    codes = {topic.name: topic.error_code for topic in reply.topics}
    return [codes[topic.name] for topic in topics], reply.throttle_time_ms


def test_topics_beyond_the_quota_are_refused_one_by_one(
    fake_broker: FakeBroker, quotas: ClientQuotas
) -> None:
    assert create(fake_broker, 5, 6, 1) == ([0, 0, THROTTLED], 1_000)
    (call,) = fake_broker.controller.calls
    assert [topic.name for topic in call[1]] == ["t0", "t1"]
    assert quotas.throttles[QuotaKind.MUTATION] == 1
    fake_broker.clock.advance(999)
    assert create(fake_broker, 1) == ([THROTTLED], 1)
    fake_broker.clock.advance(1)
    assert create(fake_broker, 1) == ([0], 0), "a request that succeeds causes no pause"
    assert create(fake_broker, 1) == ([THROTTLED], 1_000)


def test_before_version_6_the_connection_is_paused_and_nothing_refused(
    fake_broker: FakeBroker,
) -> None:
    assert create(fake_broker, 20, 5, version=5) == ([0, 0], 15_000)


def test_the_default_number_of_partitions_counts(fake_broker: FakeBroker) -> None:
    fake_broker.services.settings = node_settings(num_partitions=12)
    assert create(fake_broker, -1, 1) == ([0, THROTTLED], 2_000)


def test_a_trial_costs_nothing(fake_broker: FakeBroker) -> None:
    assert create(fake_broker, 50, 50, validate_only=True) == ([0, 0], 0)


def test_what_the_controller_refuses_costs_nothing(fake_broker: FakeBroker) -> None:
    fake_broker.controller.error = ProtocolError(ErrorCode.REQUEST_TIMED_OUT, "late")
    assert create(fake_broker, 50) == ([ErrorCode.REQUEST_TIMED_OUT], 0)
    fake_broker.controller.error = None
    fake_broker.controller.respond = lambda asked: [
        TopicResult(one.name, ErrorCode.TOPIC_ALREADY_EXISTS, None, bytes(16), -1, -1, {})
        for one in asked
    ]
    assert create(fake_broker, 50) == ([ErrorCode.TOPIC_ALREADY_EXISTS], 0)


def test_who_has_no_quota_is_not_counted(fake_broker: FakeBroker) -> None:
    fake_broker.services.quotas = None
    assert create(fake_broker, 1_000, 1_000) == ([0, 0], 0)


@pytest.mark.parametrize(("version", "refused"), [(2, 0), (3, THROTTLED)])
def test_partitions_that_are_added(fake_broker: FakeBroker, version: int, refused: int) -> None:
    fake_broker.add_topic("a", 3)
    fake_broker.add_topic("b", 3)
    asked = CreatePartitionsRequest(
        [CreatePartitionsTopic("a", 14, None), CreatePartitionsTopic("b", 4, None)]
    )
    context = fake_broker.context(ApiKey.CREATE_PARTITIONS, version)
    reply = asyncio.run(create_partitions.handle(fake_broker.services, context, asked))
    codes = {result.name: result.error_code for result in reply.results}
    assert codes == {"a": 0, "b": refused}
    assert reply.throttle_time_ms == (1_000 if refused else 2_000)


@pytest.mark.parametrize(("version", "refused"), [(4, 0), (5, THROTTLED), (6, THROTTLED)])
def test_partitions_that_are_deleted(fake_broker: FakeBroker, version: int, refused: int) -> None:
    for name in ("a", "b"):
        fake_broker.add_topic(name, 11)
    asked = DeleteTopicsRequest(
        [DeleteTopicState("a"), DeleteTopicState("b"), DeleteTopicState("unknown")],
        ["a", "b", "unknown"],
    )
    context = fake_broker.context(ApiKey.DELETE_TOPICS, version)
    reply = asyncio.run(delete_topics.handle(fake_broker.services, context, asked))
    codes = {result.name: result.error_code for result in reply.responses}
    assert codes == {"a": 0, "b": refused, "unknown": 0}
    assert reply.throttle_time_ms == (1_000 if refused else 12_000)
