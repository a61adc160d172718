"""Batches that reach a leader before it has opened the new partition's log."""

import asyncio
import contextlib
import threading

import pytest

from broker.api.handlers import produce
from broker.api.handlers.spec import RequestContext
from broker.api.security.session import Session
from broker.replication import assigned_partitions
from broker.replication.logs import replica_logs
from ottla.core.errors import ErrorCode
from ottla.protocol.api import ApiKey
from ottla.protocol.messages.produce_request import (
    PartitionProduceData,
    ProduceRequest,
    TopicProduceData,
)
from tests.support.broker.replica_manager import partition, running, topic
from tests.support.turns.record_cases import broker
from tests.support.waiting import SECONDS_MAX
from tests.unit.broker.replication.replication_support import TOPIC_ID, batch_of


@contextlib.asynccontextmanager
async def opening(monkeypatch, wait_ms):
    """The broker leads partitions 0 and 1, follows 2, and opens them once the event is set."""
    may_open, open_some = threading.Event(), replica_logs._open_some
    monkeypatch.setattr(assigned_partitions, "OPEN_WAIT_MS_MAX", wait_ms)
    monkeypatch.setattr(
        replica_logs, "_open_some", lambda *given: may_open.wait() and open_some(*given)
    )
    async with running() as node:
        services, _ = broker()
        services.replicas, services.metadata = node.manager, node.manager._metadata
        node.opens_at_once = False
        node.tell(*topic(partition(0), partition(1), partition(2, leader=2)))
        try:
            yield services, may_open
        finally:
            may_open.set()


def send(services, indexes, version=9):
    data = [PartitionProduceData(index, memoryview(batch_of(b"a"))) for index in indexes]
    topics = [TopicProduceData("topic", TOPIC_ID, data)]
    session = Session("c", "P")
    context = RequestContext(ApiKey.PRODUCE, version, 1, None, session)
    request = ProduceRequest(acks=1, timeout_ms=10_000, topic_data=topics)
    return session, produce.handle(services, context, request)


def codes(response):
    return [one.error_code for one in response.responses[0].partition_responses]


@pytest.mark.parametrize("version", [9, 13])
@pytest.mark.parametrize("indexes", [[0], [0, 1]])
def test_the_first_batches_and_their_connection_wait_for_the_log(monkeypatch, version, indexes):
    async def test():
        async with opening(monkeypatch, SECONDS_MAX * 1000) as (services, may_open):
            session, reply = send(services, indexes, version)
            assert session.busy is not None
            may_open.set()
            assert codes(await reply) == [ErrorCode.NONE] * len(indexes)
            assert services.replicas.partition("topic", 0).log_end_offset == 1

    asyncio.run(test())


def test_batches_are_refused_if_the_log_does_not_open_in_time(monkeypatch):
    async def test():
        async with opening(monkeypatch, 10) as (services, _):
            _, reply = send(services, [0, 1])
            assert codes(await reply) == [ErrorCode.NOT_LEADER_OR_FOLLOWER] * 2

    asyncio.run(test())


def test_a_follower_refuses_at_once(monkeypatch):
    async def test():
        async with opening(monkeypatch, 10) as (services, _):
            _, response = send(services, [2])
            assert codes(response) == [ErrorCode.NOT_LEADER_OR_FOLLOWER]

    asyncio.run(test())
