"""Batches that reach a leader before it has opened the new partition's log."""

import asyncio
import contextlib
import threading
from types import SimpleNamespace

import pytest

from broker.api.handlers import new_partitions, produce
from broker.api.handlers.spec import RequestContext
from broker.api.security.session import Session
from broker.replication.logs import replica_logs
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.protocol.api import ApiKey
from ottla.protocol.messages.produce_request import (
    PartitionProduceData,
    ProduceRequest,
    TopicProduceData,
)
from tests.support.broker.partitions import TOPIC_ID, batch_of
from tests.support.broker.replica_manager import partition, running, topic
from tests.support.turns.record_cases import broker


@contextlib.asynccontextmanager
async def opening(monkeypatch, *, is_known=True):
    """The broker leads partitions 0 and 1, follows 2, and opens them once the event is set.

    Unless `is_known`, it learns of them only when it asks the controller."""
    may_open, open_some = threading.Event(), replica_logs._open_logs
    monkeypatch.setattr(
        replica_logs, "_open_logs", lambda *given: may_open.wait() and open_some(*given)
    )
    async with running() as node:
        services, _ = broker()
        services.replicas, services.metadata = node.manager, node.manager._metadata
        node.opens_at_once = False

        async def learn(timeout_ms):
            node.tell(*topic(partition(0), partition(1), partition(2, leader=2)))

        if is_known:
            await learn(0)
        else:
            services.controller.catch_up.wait = learn
        try:
            yield services, may_open
        finally:
            may_open.set()


def send(services, indexes, version=9, timeout_ms=60_000):
    """Return the session, the reasons for which it was ended, and the reply."""
    data = [PartitionProduceData(index, memoryview(batch_of(b"a"))) for index in indexes]
    topics = [TopicProduceData("topic", TOPIC_ID, data)]
    session, ended = Session("c", "P"), []
    session.end = ended.append
    context = RequestContext(ApiKey.PRODUCE, version, 1, None, session)
    request = ProduceRequest(acks=1, timeout_ms=timeout_ms, topic_data=topics)
    return session, ended, produce.handle(services, context, request)


def codes(response):
    return [one.error_code for one in response.responses[0].partition_responses]


@pytest.mark.parametrize("is_known", [True, False])
@pytest.mark.parametrize("version", [9, 13])
@pytest.mark.parametrize("indexes", [[0], [0, 1]])
def test_the_first_batches_and_their_connection_wait_for_the_metadata_and_the_log(
    monkeypatch, version, indexes, is_known
):
    async def test():
        async with opening(monkeypatch, is_known=is_known) as (services, may_open):
            session, ended, reply = send(services, indexes, version)
            assert session.busy is not None
            may_open.set()
            assert codes(await reply) == [ErrorCode.NONE] * len(indexes)
            assert services.replicas.partition("topic", 0).log_end_offset == 1
            assert not ended

    asyncio.run(test())


def test_the_connection_ends_if_the_log_does_not_open_in_time(monkeypatch):
    async def test():
        monkeypatch.setattr(new_partitions, "WAIT_MS_MIN", 0)
        async with opening(monkeypatch) as (services, _):
            _, ended, reply = send(services, [0, 1], timeout_ms=10)
            assert codes(await reply) == [ErrorCode.REQUEST_TIMED_OUT] * 2
            assert ended

    asyncio.run(test())


def test_a_follower_refuses_at_once(monkeypatch):
    async def test():
        async with opening(monkeypatch) as (services, _):
            _, _, response = send(services, [2])
            assert codes(response) == [ErrorCode.NOT_LEADER_OR_FOLLOWER]

    asyncio.run(test())


def test_a_topic_id_that_dispatch_did_not_know_needs_the_right_to_write(monkeypatch):
    async def test():
        async with opening(monkeypatch, is_known=False) as (services, may_open):
            services.authorizer = SimpleNamespace(allows_all=False, allows=lambda *_: False)
            may_open.set()
            _, _, reply = send(services, [0], version=13)
            assert codes(await reply) == [ErrorCode.TOPIC_AUTHORIZATION_FAILED]

    asyncio.run(test())


def test_an_unknown_topic_is_refused_after_one_attempt_to_reach_the_controller(monkeypatch):
    async def test():
        attempts = []

        async def fail(timeout_ms):
            attempts.append(timeout_ms)
            raise ProtocolError(ErrorCode.REQUEST_TIMED_OUT)

        async with opening(monkeypatch, is_known=False) as (services, _):
            services.controller.catch_up.wait = fail
            _, ended, reply = send(services, [0, 1])
            assert codes(await reply) == [ErrorCode.UNKNOWN_TOPIC_OR_PARTITION] * 2
            assert (len(attempts), ended) == (1, [])

    asyncio.run(test())
