"""Nodes on networks as they are: far away, silent, behind a proxy, with a name that moved."""

from __future__ import annotations

import asyncio
import os
import subprocess
import sys
import time
from functools import partial
from pathlib import Path
from typing import Any

import confluent_kafka
import grpc
import grpc.aio
import pytest

from broker.rpc.dialing import open_call
from broker.rpc.server import GrpcServer
from broker.rpc.stream import StreamClosed
from controller.channels import open_channel
from ottla.testing import Cluster
from ottla.tools.local.ports import free_ports
from tests.support.cluster.topics import create_topic
from tests.support.in_loop import in_loop
from tests.support.machine.lines import Lines, settings_on_lines
from tests.support.paths import program_text
from tests.support.security.certificates import Authority
from tests.support.waiting import attempts, wait_until

pytestmark = pytest.mark.default_leases

NOBODY = "http://127.0.0.1:9"
PROXIES = ("http_proxy", "https_proxy", "grpc_proxy", "all_proxy")
RECOVERY_SECONDS_MAX = 45.0
"""A recovery takes 2 s. With gRPC's default ping timeout, it would take a minute."""
LONG_LAG = {"replica.lag.time.max.ms": 600_000}


def send(cluster: Cluster, topic: str, **settings: Any) -> None:
    """A record to each of three partitions, on all in-sync replicas when this returns."""
    producer = confluent_kafka.Producer(
        {"bootstrap.servers": cluster.bootstrap, "acks": "all", **settings}
    )
    if settings:
        producer.init_transactions(60)
        producer.begin_transaction()
    for partition in range(3):
        producer.produce(topic, b"x", partition=partition)
    assert producer.flush(60) == 0
    if settings:
        producer.commit_transaction(60)


def test_a_proxy_for_the_internet_is_not_asked_for_other_nodes(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """Controllers, replication and the markers of transactions: each has channels of its own."""
    for name in PROXIES:
        monkeypatch.setenv(name, NOBODY)
        monkeypatch.setenv(name.upper(), NOBODY)
    monkeypatch.setenv("GRPC_ADDRESS_HTTP_PROXY", NOBODY.removeprefix("http://"))
    monkeypatch.setenv("GRPC_ADDRESS_HTTP_PROXY_ENABLED_ADDRESSES", "127.0.0.0/8")
    monkeypatch.delenv("no_proxy", raising=False)
    monkeypatch.delenv("NO_PROXY", raising=False)
    with Cluster(brokers=3) as cluster:
        create_topic(cluster.bootstrap, "orders")
        send(cluster, "orders", **{"transactional.id": "t"})


@pytest.mark.parametrize("tls", [False, True], ids=["plaintext", "tls"])
def test_nodes_300_ms_apart_make_a_cluster(tls: bool, tmp_path: Path) -> None:
    settings: dict[str, Any] = {}
    if tls:
        names = [f"DNS:node-{number}" for number in (1, 2, 3)]
        signed = Authority(tmp_path).sign("nodes", *names, "IP:127.0.0.1")
        settings = {
            "internal.ssl.certificate.location": str(signed.certificate),
            "internal.ssl.key.location": str(signed.key),
            "internal.ssl.ca.location": str(signed.authority),
        }
    with Lines(round_trip_ms=300) as lines:
        settings |= settings_on_lines(lines, 3)
        with Cluster(brokers=3, settings=settings, start_seconds_max=120) as cluster:
            create_topic(cluster.bootstrap, "orders")
            send(cluster, "orders")


def is_created(cluster: Cluster, topic: str) -> bool:
    """A controller can be back before any broker has reached it. It then refuses new topics."""
    try:
        create_topic(cluster.bootstrap, topic)
    except confluent_kafka.KafkaException as error:
        if "no broker is live" in str(error):
            return False
        raise
    return True


def test_a_cluster_recovers_when_all_connections_between_its_nodes_fall_silent() -> None:
    with (
        Lines() as lines,
        Cluster(brokers=3, settings={**settings_on_lines(lines, 3), **LONG_LAG}) as cluster,
    ):
        create_topic(cluster.bootstrap, "orders")
        send(cluster, "orders")
        for _ in range(2):  # those that were made after the first time, too
            assert lines.fall_silent() > 10
            began = time.monotonic()
            send(cluster, "orders")
            wait_until(partial(is_created, cluster, f"new-{began}"))
            assert time.monotonic() - began < RECOVERY_SECONDS_MAX
        assert cluster.ended == []


async def echo(request: bytes, _: object) -> bytes:
    return request


async def answer_stream(_: object, context: Any) -> None:
    while (message := await context.read()) is not grpc.aio.EOF:
        await context.write(message)


async def serving() -> GrpcServer:
    server = GrpcServer(message_bytes_max=1 << 20)
    handlers: dict[str, Any] = {
        "Once": grpc.unary_unary_rpc_method_handler(echo),
        "Stream": grpc.stream_stream_rpc_method_handler(answer_stream),
    }
    server.registry.add_generic_rpc_handlers(
        (grpc.method_handlers_generic_handler("Echo", handlers),)
    )
    await server.start("127.0.0.1", 0)
    return server


@in_loop
async def test_a_call_ends_when_its_connection_falls_silent_and_the_next_one_gets_through() -> None:
    """By gRPC's own channels."""
    with Lines() as lines:
        server, (port,) = await serving(), free_ports(1)
        await asyncio.to_thread(lines.lead, port, server.port)
        async with open_channel(f"127.0.0.1:{port}", None) as channel:
            once = channel.unary_unary("/Echo/Once")
            assert await once(b"a", timeout=60) == b"a"
            assert await asyncio.to_thread(lines.fall_silent) == 1
            with pytest.raises(grpc.aio.AioRpcError) as ended:
                await once(b"b", timeout=50)
            assert ended.value.code() is grpc.StatusCode.UNAVAILABLE, "it did not wait in vain"
            for _ in attempts("a new connection", pause_seconds=0):
                try:
                    assert await once(b"c", timeout=50) == b"c"
                    break
                except grpc.aio.AioRpcError:
                    await asyncio.sleep(0.05)
        await server.stop(0)


@in_loop
async def test_a_stream_of_ours_ends_when_its_connection_falls_silent() -> None:
    with Lines() as lines:
        server, (port,) = await serving(), free_ports(1)
        await asyncio.to_thread(lines.lead, port, server.port)
        async with open_call(
            "127.0.0.1",
            port,
            "/Echo/Stream",
            tls=None,
            connect_seconds_max=30,
            window_bytes=1 << 20,
            message_bytes_max=1 << 20,
        ) as call:
            await call.write(b"a")
            assert await call.read() == b"a"
            with pytest.raises(TimeoutError):  # idle, and pings are answered
                async with asyncio.timeout(3):
                    await call.read()
            await asyncio.to_thread(lines.fall_silent)
            with pytest.raises(StreamClosed, match="silent"):
                async with asyncio.timeout(60):
                    await call.read()
        await server.stop(0)


CHILDREN = program_text(__file__, "lines_children.py")


@in_loop
async def test_children_of_a_process_with_live_channels_do_not_run_grpcs_fork_handlers() -> None:
    """One child in a hundred dies in them, and then compaction fails. Each says so before."""
    server = await serving()
    environment = {**os.environ, "GRPC_ENABLE_FORK_SUPPORT": "1", "GRPC_VERBOSITY": "INFO"}
    done = await asyncio.to_thread(
        subprocess.run,
        [sys.executable, "-c", CHILDREN, str(server.port), str(server.port)],
        env=environment,
        capture_output=True,
        text=True,
        check=False,
    )
    await server.stop(0)
    assert done.stdout == "{0}\n", done.stderr[-2_000:]
    assert "fork" not in done.stderr
