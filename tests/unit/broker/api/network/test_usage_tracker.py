"""From the requests of connections to the rows of the busiest clients."""

import asyncio
import json
import struct
import tracemalloc
from types import SimpleNamespace

import pytest

from broker.api.handlers import ottla_call
from broker.api.network.connection import Connection
from broker.api.network.usage_tracker import ROWS_MAX, UsageTracker, usage_tracker
from broker.api.quotas.table import QuotaKind
from broker.api.security.access import CLUSTER_NAME
from broker.api.security.session import Session
from broker.control.metadata_cache import MetadataCache
from broker.generated.gateway_pb2 import Forward
from broker.http.gateway.forwarding import ForwardedRequestHandler
from ottla.core.errors import ErrorCode
from ottla.core.health.client_usage import ClientKey, Usage
from ottla.core.text.typed_json import from_json
from ottla.protocol.api import ApiKey
from ottla.protocol.calls.clients import BrokerClients
from ottla.protocol.messages.heartbeat_request import HeartbeatRequest
from ottla.protocol.messages.heartbeat_response import HeartbeatResponse
from ottla.protocol.messages.ottla_call_request import OttlaCallRequest
from tests.support.broker.authorizer import Refusing
from tests.support.broker.connection_fakes import FakeQuotas, Fixture
from tests.support.broker.fake_broker import FakeBroker
from tests.support.broker.fetching import Broker, Consumer, on_still_time
from tests.support.broker.partitions import fill
from tests.support.broker.transport import FakeTransport


@pytest.fixture(autouse=True)
def _empty_tracker():
    usage_tracker.start(tuple)
    yield
    usage_tracker.start(tuple)


def heartbeat(client_id: bytes) -> bytes:
    header = struct.pack(">hhih", ApiKey.HEARTBEAT, 4, 1, len(client_id)) + client_id + b"\0"
    content = header + HeartbeatRequest().encode(4)
    return struct.pack(">i", len(content)) + content


def session_of(client_id, user="alice", address="10.0.0.1"):
    session = Session("1", "CLIENTS", address)
    session.principal, session.client_id = f"User:{user}", client_id
    return session


def usage_by_client_id():
    return {key.client_id: usage for key, usage in usage_tracker.recent().rows.items()}


def call(broker):
    request = OttlaCallRequest("/clients/busiest", True, b"{}")
    context = broker.context(ApiKey.OTTLA_CALL, 0)
    return asyncio.run(ottla_call.handle(broker.services, context, request))


@on_still_time
async def test_short_connections_and_an_open_one_count_once_in_one_row():
    fixture, sent_bytes = Fixture(lambda _: HeartbeatResponse(error_code=27)), 0
    usage_tracker.start(lambda: [fixture.connection.session])
    for number in range(5):
        fixture.connection = Connection(fixture.host, "CLIENTS", f"c-{number}")
        fixture.transport = FakeTransport()
        fixture.connect().feed(2 * heartbeat(b"shop"))
        sent_bytes += len(b"".join(fixture.transport.written))
        if number < 4:
            fixture.connection.connection_lost(None)
    for _ in range(2):
        (usage,) = usage_tracker.recent().rows.values()
        assert usage.loop_ns > 0
        assert usage._replace(loop_ns=0) == Usage(
            connections=1,
            new_connections=5,
            bytes_in=10 * len(heartbeat(b"shop")),
            bytes_out=sent_bytes,
            requests=10,
            errors=10,
        )


@on_still_time
async def test_a_connection_that_sends_nothing_counts():
    Fixture(print).connect().connection.connection_lost(None)
    assert usage_by_client_id() == {"": Usage(new_connections=1)}


@on_still_time
async def test_each_request_counts_for_its_own_client_id():
    fixture = Fixture(lambda _: HeartbeatResponse()).connect()
    fixture.feed(heartbeat(b"a") + 2 * heartbeat(b"b"))
    fixture.connection.connection_lost(None)
    assert {name: row.requests for name, row in usage_by_client_id().items()} == {"a": 1, "b": 2}


@on_still_time
async def test_a_pause_for_a_quota_counts_while_it_elapses():
    fixture = Fixture(lambda _: HeartbeatResponse(), FakeQuotas(QuotaKind.REQUEST, 30_000))
    usage_tracker.start(lambda: [fixture.connection.session])
    fixture.connect().feed(heartbeat(b"shop"))
    for seconds, throttled_ms in ((0, 0), (10, 10_000), (50, 30_000), (10, 30_000)):
        asyncio.get_running_loop().now += seconds
        assert usage_by_client_id()["shop"].throttled_ms == pytest.approx(throttled_ms)


@pytest.mark.parametrize("is_direct", [True, False])
@on_still_time
async def test_a_fetch_counts_its_records_and_the_errors_of_its_partitions(is_direct):
    broker = Broker({"t": 1})
    fill(broker.replicas["t", 0], bytes(500_000))
    consumer = Consumer(broker, [("t", 0)], has_session=False, is_for_wire=is_direct)
    await consumer.fetch()
    assert 500_000 < consumer.session.bytes_out < 501_000
    consumer.wanted["t", 0].fetch_offset = 99
    await consumer.fetch()
    assert (consumer.session.requests, consumer.session.errors) == (2, 1)


@on_still_time
async def test_a_request_of_the_http_api_counts_for_its_user():
    dispatcher = Fixture(lambda _: HeartbeatResponse()).host.dispatcher
    server = SimpleNamespace(is_serving=True, dispatcher=dispatcher)
    forward = Forward(principal="User:bo", host="10.0.0.9", frame=heartbeat(b"web")[4:])
    await ForwardedRequestHandler(server, MetadataCache()).serve(forward)
    assert usage_tracker.recent().rows[ClientKey("bo", "10.0.0.9", "web", "HTTP")].requests == 1


def test_the_rates_cover_the_current_period_and_the_one_before():
    fake_broker, now_s = FakeBroker(), 0.0
    tracker = UsageTracker(lambda: now_s)
    fake_broker.services.recent_usage = tracker.recent
    for requests in (9_000, 100):
        tracker.add(session_of("shop"), Usage(requests=requests))
        now_s += 10
        tracker.end_period()
    tracker.add(session_of("shop"), Usage(requests=50, loop_ns=3e9))
    now_s += 5
    report = from_json(BrokerClients, json.loads(call(fake_broker).result))
    (row,) = report.clients
    assert (report.seconds, row.requests_per_second, row.loop_share) == (15, 10, 0.2)


def test_a_user_without_describe_on_the_cluster_sees_no_client():
    fake_broker = FakeBroker()
    fake_broker.services.recent_usage = usage_tracker.recent
    fake_broker.services.authorizer = Refusing(CLUSTER_NAME)
    response = call(fake_broker)
    assert (response.error_code, response.result) == (ErrorCode.CLUSTER_AUTHORIZATION_FAILED, b"")


@pytest.mark.parametrize(
    ("flooder", "summary"),
    [
        (lambda n: session_of(f"{n}" + "x" * 32_000, "eve"), ClientKey("eve", "10.0.0.1")),
        (lambda n: session_of("x", "eve", f"10.1.{n // 256}.{n % 256}"), ClientKey("eve")),
        (lambda n: session_of("x", f"eve{n}"), ClientKey()),
    ],
    ids=["ids", "addresses", "users"],
)
def test_a_flood_hides_neither_itself_nor_a_busy_client(flooder, summary):
    tracker, count = UsageTracker(), 10 * ROWS_MAX
    for number in range(count):
        tracker.add(flooder(number), Usage(requests=1, bytes_in=32_000, loop_ns=900))
        if number > count // 2 and number % 20 == 0:  # it begins late, with small connections
            tracker.add(session_of("shop"), Usage(requests=1, bytes_in=10, loop_ns=100))
    rows = tracker.recent().rows
    assert len(rows) < ROWS_MAX
    shop_requests = count // 40 - 1
    assert rows[ClientKey("alice", "10.0.0.1", "shop", "")].requests == shop_requests
    assert rows[summary].requests > 0.9 * count
    assert sum(usage.requests for usage in rows.values()) == count + shop_requests


def test_full_tables_of_the_longest_names_stay_within_the_documented_memory():
    tracker = UsageTracker()
    tracemalloc.start()
    try:
        for _ in range(2):
            tracker.end_period()
            for number in range(ROWS_MAX - 1):
                name = f"{number}" + "😀" * 8_000
                session = session_of(name, name, f"{number:039}")
                session.client_software = name
                tracker.add(session, Usage._make(number + 0.5 + column for column in range(8)))
        used_bytes, _ = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert used_bytes < 3 << 20
