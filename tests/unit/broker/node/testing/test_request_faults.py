"""Injected errors and delays, on their whole way through the dispatcher and both codecs."""

from __future__ import annotations

import asyncio
import inspect
import struct
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from broker.api.handlers import handlers
from broker.api.handlers.spec import CloseConnection
from broker.api.network.dispatch import Dispatcher
from broker.api.security.session import Session
from broker.node.testing.request_faults import RequestFaults, ResponseDelay
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.protocol.api import (
    API_SPECS,
    ApiKey,
    api_spec,
    request_header_version,
    response_header_version,
)
from ottla.protocol.generation.schema import MessageSchema, Structure
from ottla.record.build import build_batch
from ottla.tools.local.control import HitCounter
from tests.property.protocol_trees import SCHEMAS, build, project
from tests.support.broker.error_codes import error_codes
from tests.support.broker.fake_broker import FakeBroker
from tests.support.in_loop import in_loop, turns

CODE = ErrorCode.POLICY_VIOLATION


def request_of(key: ApiKey, version: int, topic: str = "orders", **fields: Any) -> Any:
    """A request with one entry in each list."""
    leaves = {"string": topic, "uuid": topic.encode().ljust(16, b"."), "bytes": b"", "records": b""}

    def tree(schema: MessageSchema, structure: Structure) -> dict[str, Any]:
        found = {}
        for line in structure.fields:
            nested = line.structure and schema.structures[line.type]
            value = tree(schema, nested) if nested else leaves.get(line.type, 0)
            found[line.attribute] = [value] if line.array else value
        return found

    schema = SCHEMAS[api_spec(key).request_type.__name__]
    whole = {**tree(schema, schema.root), "acks": 1, **fields}
    return build(schema, schema.root, project(schema, schema.root, whole, version))


class Broker:
    """Has the topics orders and invoices, and one fault."""

    def __init__(self, folder: Path, key: ApiKey, **fault: Any) -> None:
        self.key, self.fake_broker = key, FakeBroker()
        (self.orders,), (self.invoices,) = map(self.fake_broker.add_topic, ("orders", "invoices"))
        self.fake_broker.log_manager = SimpleNamespace(directories=[SimpleNamespace(path="/log")])
        self.dispatcher = Dispatcher(handlers(telemetry=True), self.fake_broker.services)
        self.counter = HitCounter(folder, 1)
        self.counter.open()
        self.faults = RequestFaults(folder)
        self.faults.apply([{"id": 1, "api": key, "error": CODE, **fault}], self.dispatcher)

    async def ask(self, version: int, request: Any) -> Any:
        header = struct.pack(">hhih", self.key, version, 1, -1)
        header += b"\0" * (request_header_version(self.key, version) - 1)
        frame = memoryview(bytearray(header + request.encode(version)))
        exchange = self.dispatcher.dispatch(Session("c", "CLIENTS"), frame, 0, len(frame))
        if inspect.isawaitable(exchange.reply):
            exchange.reply = await exchange.reply
        out = bytearray()
        assert self.dispatcher.encode(exchange, out) is None
        assert not self.dispatcher.unexpected_errors
        body = bytes(out[8 + response_header_version(self.key, version) :])
        response = api_spec(self.key).response_type.decode(body, version)
        assert response.encode(version) == body
        return response


@pytest.mark.parametrize("handler", handlers(telemetry=True), ids=lambda one: one.api_key.name)
@in_loop
async def test_every_version_of_every_api_reports_the_error(handler, tmp_path):
    broker = Broker(tmp_path, handler.api_key)
    versions = range(handler.min_version, handler.max_version + 1)
    for version in versions:
        response = await broker.ask(version, request_of(handler.api_key, version))
        assert error_codes(response) - {0} == {CODE}, version
    assert broker.counter.hits() == len(versions)


def test_brokers_serve_every_api_that_a_test_can_name():
    assert {api.key for api in API_SPECS} == {one.api_key for one in handlers(telemetry=True)}


@pytest.mark.parametrize("version", [9, 13])
@in_loop
async def test_the_other_topics_of_a_produce_are_appended(version, tmp_path):
    broker = Broker(tmp_path, ApiKey.PRODUCE, topic="orders")
    request = request_of(ApiKey.PRODUCE, version, "invoices", transactional_id=None)
    request.topic_data[0].partition_data[0].records = build_batch([(None, b"value", (), 0)])
    assert error_codes(await broker.ask(version, request)) == {0}
    request.topic_data += request_of(ApiKey.PRODUCE, version).topic_data
    response = await broker.ask(version, request)
    assert [error_codes(topic) for topic in response.responses] == [{0}, {CODE}]
    request.acks = 0
    with pytest.raises(CloseConnection, match=CODE.name):
        await broker.ask(version, request)
    assert (broker.invoices.log_end_offset, broker.counter.hits()) == (3, 2)


@pytest.mark.parametrize("version", [11, 17])
@in_loop
async def test_an_incremental_fetch_fails_in_its_partition_and_keeps_its_session(version, tmp_path):
    broker = Broker(tmp_path, ApiKey.FETCH, topic="orders", times=2)
    first = request_of(ApiKey.FETCH, version)
    first.topics[0].partitions[0].current_leader_epoch = -1
    first.topics[0].partitions[0].last_fetched_epoch = -1
    session_id = (await broker.ask(version, first)).session_id
    for epoch, code in ((1, CODE), (2, 0)):
        response = await broker.ask(
            version, type(first)(session_id=session_id, session_epoch=epoch)
        )
        assert (response.error_code, error_codes(response.responses)) == (0, {code})


@in_loop
async def test_metadata_keeps_its_brokers_and_its_other_topics(tmp_path):
    broker = Broker(tmp_path, ApiKey.METADATA, topic="orders")
    request = request_of(ApiKey.METADATA, 13, topics=None)
    response = await broker.ask(13, request)
    assert {one.name: one.error_code for one in response.topics} == {"orders": CODE, "invoices": 0}
    assert len(response.brokers) == 3
    broker.faults.apply([], broker.dispatcher)
    assert error_codes(await broker.ask(13, request)) == {0}


@in_loop
async def test_a_request_whose_response_cannot_report_the_error_is_no_hit(tmp_path):
    broker = Broker(tmp_path, ApiKey.METADATA, error=ErrorCode.REBOOTSTRAP_REQUIRED)
    assert (await broker.ask(12, request_of(ApiKey.METADATA, 12, topics=[]))).brokers
    assert (await broker.ask(13, request_of(ApiKey.METADATA, 13, topics=[]))).error_code
    assert broker.counter.hits() == 1


@in_loop
async def test_a_delay_holds_every_kind_of_response_until_it_ends():
    delay = ResponseDelay(3_600)
    failing, abandoned = asyncio.Future(), asyncio.Future()
    answers = ("plain", asyncio.sleep(0, "coroutine"), failing)
    held = [asyncio.ensure_future(delay.hold(answer)) for answer in answers]
    failing.set_exception(error := ProtocolError(CODE))
    delay.hold(abandoned).cancel()
    await turns()
    assert abandoned.cancelled()
    assert not any(one.done() for one in held)
    delay.end()
    assert await asyncio.gather(*held, return_exceptions=True) == ["plain", "coroutine", error]
