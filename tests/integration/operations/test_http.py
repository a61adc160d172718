"""The HTTP listener: its bounds, in this process; and what a real cluster's nodes say of health."""

from __future__ import annotations

import asyncio
import contextlib
import json
import urllib.error
import urllib.request
from collections.abc import AsyncIterator, Callable, Coroutine
from contextlib import asynccontextmanager
from typing import Any

import confluent_kafka
import pytest
from prometheus_client.parser import text_string_to_metric_families

from broker.http import server as http
from broker.http.server import HttpRequest, HttpResponse, HttpServer
from ottla.client.admin import Admin
from ottla.core.errors import ConfigError
from ottla.testing import Cluster
from tests.support.coordinators.commits import commit_offsets
from tests.support.waiting import SECONDS_MAX, attempts, wait_until

pytestmark = pytest.mark.default_leases


async def hello(request: HttpRequest) -> HttpResponse:
    return HttpResponse(200, b"x" * 300_000 if request.path == "/large" else b"hello\n")


async def broken(_: HttpRequest) -> HttpResponse:
    raise ValueError("secret")


@asynccontextmanager
async def serving(site=None) -> AsyncIterator[int]:
    server = HttpServer("127.0.0.1", 0, {"/": hello, "/large": hello, "/broken": broken}, site)
    await server.start()
    task = asyncio.ensure_future(server.run())
    await asyncio.sleep(0)  # it listens once it runs
    try:
        yield server.port
    finally:
        task.cancel()
        await asyncio.wait([task])


async def talk(port: int, data: bytes) -> bytes:
    """All that the server answers until it closes the connection."""
    reader, writer = await asyncio.open_connection("127.0.0.1", port)
    writer.write(data)
    async with asyncio.timeout(SECONDS_MAX):
        response = await reader.read(-1)
    writer.close()
    return response


def run(test: Callable[[int], Coroutine[Any, Any, None]]) -> None:
    async def whole() -> None:
        async with serving() as port:
            await test(port)

    asyncio.run(whole())


def test_requests_of_one_connection_are_answered_in_turn() -> None:
    async def test(port: int) -> None:
        get = b"GET /?q=1 HTTP/1.1\r\nhost: a\r\n\r\n"
        head = b"HEAD / HTTP/1.1\r\nhost: a\r\n\r\n"
        last = b"GET /large HTTP/1.1\r\nhost: a\r\nconnection: close\r\n\r\n"
        response = await talk(port, get + head + last)
        assert response.count(b"HTTP/1.1 200") == 3
        assert response.count(b"hello\n") == 1
        assert response.endswith(b"x" * 300_000)

    run(test)


@pytest.mark.parametrize(
    ("request_bytes", "status"),
    [
        (b"GET /nothing HTTP/1.1\r\nhost: a\r\nconnection: close\r\n\r\n", b"404"),
        (b"DELETE / HTTP/1.1\r\nhost: a\r\nconnection: close\r\n\r\n", b"405"),
        (b"GET /broken HTTP/1.1\r\nhost: a\r\nconnection: close\r\n\r\n", b"500"),
        (b"GET / HTTP/1.1\r\nhost: a\r\nx: " + b"y" * http.HEAD_BYTES_MAX * 2, b"431"),
        (
            b"POST / HTTP/1.1\r\nhost: a\r\ncontent-length: 9999999\r\n\r\n"
            + b"z" * (http.BODY_BYTES_MAX + 1),
            b"413",
        ),
        pytest.param(
            b"GET / HTTP/1.1\r\nhost: a\r\ntransfer-encoding: chunked\r\n\r\n"
            + b"1\r\nx\r\n" * 2_049,
            b"413",
            id="tiny chunks",
        ),
        (b"\x16\x03\x01 not HTTP\r\n\r\n", b"400"),
    ],
)
def test_what_is_not_served_has_its_status(request_bytes: bytes, status: bytes) -> None:
    async def test(port: int) -> None:
        response = await talk(port, request_bytes)
        assert response.split(b" ", 2)[1] == status
        assert b"secret" not in response

    run(test)


def test_a_request_that_does_not_come_to_its_end_is_given_up(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(http, "REQUEST_SECONDS_MAX", 0.2)

    async def test(port: int) -> None:
        reader, writer = await asyncio.open_connection("127.0.0.1", port)
        async with asyncio.timeout(SECONDS_MAX):
            writer.write(b"GET / HTTP/1.1\r\n")
            drip = asyncio.ensure_future(_drip(writer))
            with contextlib.suppress(ConnectionResetError):  # what came last was not read any more
                assert await reader.read(-1) == b""
        drip.cancel()
        writer.close()

    run(test)


async def _drip(writer: asyncio.StreamWriter) -> None:
    while True:  # a byte now and then does not keep it alive
        writer.write(b"x")
        await asyncio.sleep(0.02)


GET = b"GET / HTTP/1.1\r\nhost: a\r\nconnection: close\r\n\r\n"


def test_one_connection_too_many_is_told_so(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(http, "CONNECTIONS_MAX", 1)

    async def test() -> None:
        begun, go = asyncio.Event(), asyncio.Event()

        async def slow(request: HttpRequest) -> HttpResponse:
            begun.set()
            await go.wait()
            return await hello(request)

        server = HttpServer("127.0.0.1", 0, {"/": slow})
        await server.start()
        async with asyncio.timeout(SECONDS_MAX), asyncio.TaskGroup() as tasks:
            running = tasks.create_task(server.run())
            first = tasks.create_task(talk(server.port, GET))
            await begun.wait()
            assert b"503" in await talk(server.port, b"")
            go.set()
            assert b"hello" in await first
            assert b"hello" in await talk(server.port, GET)
            running.cancel()

    asyncio.run(test())


@pytest.mark.parametrize(
    "sent",
    [
        b"",
        b"GET / HT",
        b"GET / HTTP/1.1\r\nhost: a\r\ncontent-length: 5\r\n\r\n",
        b"GET / HTTP/1.1\r\nhost: a\r\n\r\n",
    ],
    ids=["nothing", "half a head", "no body", "a request, kept alive"],
)
def test_connections_that_wait_for_their_peers_yield_to_a_probe(
    sent: bytes, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(http, "REQUEST_SECONDS_MAX", 1_000)
    monkeypatch.setattr(http, "IDLE_SECONDS_MAX", 1_000)

    async def test(port: int) -> None:
        await talk(port, GET)  # loads the libraries
        idle = []
        for _ in range(http.CONNECTIONS_MAX + 3):
            idle.append(await asyncio.open_connection("127.0.0.1", port))
            idle[-1][1].write(sent)
        assert b"hello" in await talk(port, GET)
        with contextlib.suppress(ConnectionResetError):
            await asyncio.wait_for(idle[0][0].read(), SECONDS_MAX)  # before any time limit ends it
        for _, writer in idle:
            writer.close()

    run(test)


def test_an_idle_connection_is_closed_before_and_after_a_request(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(http, "IDLE_SECONDS_MAX", 1.0)

    async def test(port: int) -> None:
        get = b"GET / HTTP/1.1\r\nhost: a\r\n\r\n"
        before, after = await asyncio.gather(talk(port, b""), talk(port, get))
        assert (before, after[-6:]) == (b"", b"hello\n")

    run(test)


def test_a_peer_that_receives_nothing_loses_its_connection(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(http, "SEND_SECONDS_MAX", 0.2)
    monkeypatch.setattr(http, "CONNECTIONS_MAX", 1)

    async def test(port: int) -> None:
        _, deaf = await asyncio.open_connection("127.0.0.1", port)
        deaf.write(b"GET /large HTTP/1.1\r\nhost: a\r\n\r\n" * 200)
        get = b"GET / HTTP/1.1\r\nhost: a\r\nconnection: close\r\n\r\n"
        for _ in attempts("a free connection", pause_seconds=0):
            with contextlib.suppress(ConnectionError):
                if b"hello" in await talk(port, get):
                    break
        deaf.close()

    run(test)


@pytest.mark.parametrize("peer_leaves", [False, True])
def test_a_route_that_hangs_is_cancelled(
    monkeypatch: pytest.MonkeyPatch, peer_leaves: bool
) -> None:
    monkeypatch.setattr(http, "RESPONSE_SECONDS_MAX", 1_000 if peer_leaves else 0.1)

    async def test() -> None:
        begun, ended = asyncio.Event(), asyncio.Event()

        async def hang(_: HttpRequest) -> HttpResponse:
            begun.set()
            try:
                return await asyncio.Future()
            finally:
                ended.set()

        server = HttpServer("127.0.0.1", 0, {"/": hang})
        await server.start()
        async with asyncio.timeout(SECONDS_MAX), asyncio.TaskGroup() as tasks:
            running = tasks.create_task(server.run())
            reader, writer = await asyncio.open_connection("127.0.0.1", server.port)
            writer.write(b"GET / HTTP/1.1\r\nhost: a\r\n\r\n")
            await begun.wait()
            if not peer_leaves:
                assert b"503" in await reader.readline()
            writer.close()
            await ended.wait()
            running.cancel()

    asyncio.run(test())


def test_a_taken_port_is_a_sentence() -> None:
    async def test(port: int) -> None:
        with pytest.raises(ConfigError, match=r"is taken.*http\.listener"):
            await HttpServer("127.0.0.1", port, {}).start()

    run(test)


def get(address: str, path: str) -> tuple[int, dict[str, Any]]:
    try:
        with urllib.request.urlopen(f"http://{address}{path}", timeout=SECONDS_MAX) as response:
            return response.status, json.load(response)
    except urllib.error.HTTPError as error:
        return error.code, json.load(error)


def wait_ready(cluster: Cluster, node_id: int, status: int, reason: str = "") -> None:
    for _ in attempts(lambda: get(cluster.http_address(node_id), "/health/ready")):
        found, body = get(cluster.http_address(node_id), "/health/ready")
        if found == status and reason in " ".join(body.get("reasons", [])):
            return


def test_a_node_is_ready_while_all_its_replicas_are_in_sync() -> None:
    with Cluster(brokers=3) as cluster:
        with Admin(cluster.bootstrap) as admin:
            admin.create_topic("orders", partitions=3, replication_factor=3)
        for node_id in cluster.node_ids:
            wait_ready(cluster, node_id, 200)
        others = [node_id for node_id in cluster.node_ids if node_id != cluster.controller()]
        # Without a majority nobody is ready; each says why, and lives.
        for node_id in others:
            cluster.pause(node_id)
        left = cluster.controller()
        wait_ready(cluster, left, 503, "the quorum has no leader")
        assert get(cluster.http_address(left), "/health/live") == (200, {"status": "live"})
        for node_id in others:
            cluster.resume(node_id)
        for node_id in cluster.node_ids:
            wait_ready(cluster, node_id, 200)


def page(address: str) -> str:
    with urllib.request.urlopen(f"http://{address}/metrics", timeout=SECONDS_MAX) as response:
        text: str = response.read().decode()
        return text


def test_a_node_counts_what_its_clients_do() -> None:
    with Cluster(brokers=1) as cluster:
        with Admin(cluster.bootstrap) as admin:
            admin.create_topic("orders", partitions=1)
        producer = confluent_kafka.Producer({"bootstrap.servers": cluster.bootstrap, "acks": "all"})
        for _ in range(10):
            producer.produce("orders", b"x" * 100)
        assert producer.flush(SECONDS_MAX) == 0
        consumer = confluent_kafka.Consumer(
            {
                "bootstrap.servers": cluster.bootstrap,
                "group.id": "payments",
                "auto.offset.reset": "earliest",
            }
        )
        consumer.subscribe(["orders"])
        taken = 0
        while taken < 10:
            message = consumer.poll(SECONDS_MAX)
            assert message is not None
            taken += 1
            if taken == 4:
                consumer.commit(message=message, asynchronous=False)
        consumer.close()
        families = list(text_string_to_metric_families(page(cluster.http_address(1))))
    values = {
        (sample.name, *sorted(sample.labels.values())): sample.value
        for family in families
        for sample in family.samples
    }
    assert values["ottla_topic_received_records_total", "orders"] == 10
    assert values["ottla_topic_received_bytes_total", "orders"] >= 1_000
    assert values["ottla_topic_sent_records_total", "orders"] >= 10
    assert values["ottla_partition_log_end_offset", "0", "orders"] == 10
    assert values["ottla_groups", "Empty", "classic"] == 1
    assert values["ottla_group_rebalances_total", "member_joined"] == 1
    # Closing commits once more, up to the tenth.
    assert values["ottla_group_offset_commits_total", "plain"] >= 2
    assert values["ottla_group_lag_records", "orders", "payments"] == 0
    assert values["ottla_controller_active",] == 1
    assert values["ottla_controller_brokers", "active"] == 1
    assert values["ottla_request_duration_seconds_count", "Produce"] >= 1
    assert values["ottla_node_ready",] == 1


def test_the_lag_of_a_group_is_whole_wherever_its_partitions_are(ottla_cluster: Cluster) -> None:
    """Of most of them its coordinator has no replica: their leaders tell where they end."""
    topic, group, count = "scattered", "far-away", 6
    with Admin(ottla_cluster.bootstrap) as admin:
        admin.create_topic(topic, partitions=count, replication_factor=1)
    producer = confluent_kafka.Producer({"bootstrap.servers": ottla_cluster.bootstrap})
    commit_offsets(ottla_cluster.bootstrap, group, {(topic, index): 1 for index in range(count)})
    for index in range(count):
        for _ in range(index + 1):
            producer.produce(topic, b"x", partition=index)
    assert producer.flush(SECONDS_MAX) == 0

    def lags() -> list[tuple[str, float]]:
        return [
            (sample.name, sample.value)
            for node_id in ottla_cluster.node_ids
            for family in text_string_to_metric_families(page(ottla_cluster.http_address(node_id)))
            for sample in family.samples
            if sample.labels.get("group") == group
        ]

    expected = [
        ("ottla_group_lag_records", 0 + 1 + 2 + 3 + 4 + 5),
        ("ottla_group_lag_unknown_partitions", 0),
        ("ottla_group_lag_offsets", 0 + 1 + 2 + 3 + 4 + 5),
        *(("ottla_group_partition_lag_offsets", index) for index in range(count)),
    ]
    wait_until(lambda: lags() == expected, lags, pause_seconds=0.1)


def test_a_response_that_the_stop_of_the_node_cancels_is_no_error(caplog):
    class Streaming:
        connections_max = 1
        is_ready = True

        def tls(self):
            return None

        def serves(self, path):
            return True

        async def __call__(self, scope, receive, send):
            await send({"type": "http.response.start", "status": 200, "headers": []})
            raise asyncio.CancelledError

    async def request():
        async with serving(Streaming()) as port:
            return await talk(port, b"GET / HTTP/1.1\r\nHost: h\r\n\r\n")

    assert asyncio.run(request()).startswith(b"HTTP/1.1 200")
    assert not [record for record in caplog.records if record.levelname == "ERROR"]
