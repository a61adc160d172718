"""The signs by which a controller tells a busy broker from a silent one, on real sockets."""

from __future__ import annotations

import asyncio
import re
import socket
import sys
import time

import grpc
import pytest

from broker.rpc.server import GrpcServer
from controller.active.active_controller import ActiveController
from controller.active.fencing import process_responds
from controller.channels import KEEPALIVE_MS, PING_TIMEOUT_MS
from ottla.testing import Cluster
from tests.support.cluster.topics import create_topic
from tests.support.controller.control_plane import control_plane
from tests.support.in_loop import in_loop
from tests.support.paths import program_text
from tests.support.waiting import async_wait_until

BUSY_CALLER = program_text(__file__, "signs_of_life_busy_caller.py")

pytestmark = pytest.mark.default_leases


@in_loop
async def test_a_process_responds_to_pings_while_its_interpreter_is_busy() -> None:
    contexts = asyncio.Queue()

    async def session(_, context) -> None:
        contexts.put_nowait(context)
        await asyncio.Event().wait()

    server = GrpcServer(message_bytes_max=100)
    handlers = {"Session": grpc.stream_stream_rpc_method_handler(session)}
    server.add_generic_rpc_handlers([grpc.method_handlers_generic_handler("Test", handlers)])
    await server.start("127.0.0.1", 0)
    caller = await asyncio.create_subprocess_exec(
        sys.executable,
        "-c",
        BUSY_CALLER,
        f"127.0.0.1:{server.port}",
        stdout=asyncio.subprocess.PIPE,
    )
    try:
        async with asyncio.timeout(60):
            await caller.stdout.readline()
            context = await contexts.get()
            for _ in range(100):
                pong = asyncio.Event()
                context.ping(pong.set)
                await pong.wait()
        assert caller.returncode is None, "the caller has ended, so it is not busy"
    finally:
        caller.kill()
        await caller.wait()
        await server.stop(0)


@in_loop
async def test_the_controller_pings_its_brokers_over_their_sessions(monkeypatch) -> None:
    pongs = []
    pong = ActiveController._on_pong
    monkeypatch.setattr(
        ActiveController, "_on_pong", lambda *arguments: pongs.append(pong(*arguments))
    )
    async with control_plane(lease_ms=60_000) as plane:
        await plane.start_broker(1, heartbeat_ms=60_000, silence_ms=60_000)
        await async_wait_until(lambda: len(pongs) >= 2, seconds_max=50)  # before a heartbeat


@in_loop
async def test_a_port_responds_only_if_a_running_process_serves_it() -> None:
    server = await asyncio.start_server(close_at_the_end, "127.0.0.1", 0)
    async with server:
        assert await process_responds(*server.sockets[0].getsockname())
    with socket.socket() as paused:
        paused.bind(("127.0.0.1", 0))
        assert not await process_responds(*paused.getsockname())
        paused.listen()
        with pytest.raises(TimeoutError):
            await asyncio.wait_for(process_responds(*paused.getsockname()), 0.1)


async def close_at_the_end(reader, writer) -> None:
    """Like a listener with TLS, which sends nothing first."""
    await reader.read()
    writer.close()


def test_grpc_keeps_the_connection_to_a_controller_that_responds_late_to_pings() -> None:
    with Cluster(brokers=2) as cluster:
        assert cluster.controller() == 1
        cluster.pause(1)
        time.sleep(
            (KEEPALIVE_MS + PING_TIMEOUT_MS) / 1000 + 0.3
        )  # gRPC's timers use the real clock
        cluster.resume(1)
        create_topic(cluster.bootstrap, "after", 1, 1)
        assert not re.search("session with .* ended: .*(UNAVAILABLE|INTERNAL)", cluster.log(2))
