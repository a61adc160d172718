"""A connection whose task is cancelled as it connects learns of its end, exactly once."""

import asyncio
import socket

import pytest
import uvloop

from broker.rpc import dialing
from broker.rpc.accepting import Acceptor
from broker.tls.transport import accept
from ottla.core.addresses import Address
from tests.support.in_loop import turns


async def dial_node(make_protocol, server):
    await dialing._connect(make_protocol, *server.getsockname(), None, 30)


async def accept_node(make_protocol, server):
    caller, address = server.accept()
    await Acceptor(lambda _: make_protocol())._connect(caller, Address(*address))


async def accept_client(make_protocol, server):
    await accept(make_protocol, server.accept()[0], None, 30)


@pytest.mark.parametrize("run", [asyncio.run, uvloop.run], ids=["asyncio", "uvloop"])
@pytest.mark.parametrize("connect", [dial_node, accept_node, accept_client])
@pytest.mark.parametrize("steps", ["cancel", "cancel abort", "abort cancel"])
def test_a_protocol_is_disconnected_once_if_its_task_is_cancelled_as_it_connects(
    run, connect, steps
):
    events = []

    async def story(server):
        class Cancelling(asyncio.Protocol):
            def connection_made(self, transport):
                events.append("made")
                actions = {"cancel": task.cancel, "abort": transport.abort}
                for step in steps.split():
                    actions[step]()

            def connection_lost(self, exc):
                events.append("lost")

        task = asyncio.create_task(connect(Cancelling, server))
        await asyncio.wait([task])
        await turns()
        assert task.cancelled()

    with (
        socket.create_server(("127.0.0.1", 0)) as server,
        socket.create_connection(server.getsockname()),
    ):
        run(story(server))
    assert events == ["made", "lost"]
