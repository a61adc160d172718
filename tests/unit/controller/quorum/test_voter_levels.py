"""Voters state in the handshake which levels of metadata.version they support."""

from __future__ import annotations

import asyncio
import errno
from types import SimpleNamespace
from typing import Any, cast
from unittest.mock import Mock

import grpc
import pytest

from controller.decisions.upgrades import FIRST_RELEASE, THIS_RELEASE, NodeRelease
from controller.quorum import bootstrap
from controller.quorum.inbox import MessagesReceived
from controller.quorum.voter_thread import VoterThread
from storage.vfs import read_file
from tests.support.controller.releases import PREVIOUS_RELEASE
from tests.unit.controller.quorum.handshakes import (
    VOTE,
    Aborted,
    Context,
    Recorder,
    batch_message,
    hello_message,
    raft_listener,
)
from tests.unit.controller.quorum.single_voter import Node

MARK = "/q/voter.mark"


def voter(stated: dict[int, NodeRelease], level: int = 25) -> VoterThread:
    """Voter 1 of three, with what the others stated."""
    machine = cast(Any, SimpleNamespace(level=level))
    thread = VoterThread(1, {}, machine, publish=lambda _: None, ended=lambda _: None)
    engine = cast(Any, SimpleNamespace(voter_set=lambda: SimpleNamespace(ids=(1, 2, 3))))
    thread.peers.attach(engine, cast(Any, SimpleNamespace(software_of=stated.get)), Mock())
    return thread


def test_a_voter_states_its_version_and_levels() -> None:
    server = raft_listener(Recorder())
    for connection, stated in enumerate((PREVIOUS_RELEASE, THIS_RELEASE, PREVIOUS_RELEASE), 1):
        hello = hello_message(connection, software=stated.message())
        list(server.Exchange(iter([]), Context(hello)))
        assert server.software == {2: stated}


def test_a_voter_that_has_not_called_is_not_known() -> None:
    found = voter({2: FIRST_RELEASE}).peers.voter_releases()
    assert found == {1: THIS_RELEASE, 2: FIRST_RELEASE, 3: None}


@pytest.mark.parametrize(("level", "level_max"), [(32, 31), (30, 30), (25, 0)])
def test_a_voter_that_lacks_the_finalized_level_or_level_31_is_refused_with_what_to_do(
    level: int, level_max: int
) -> None:
    software = NodeRelease("old", 7, level_max).message()
    events, context = Recorder(), Context(hello_message(software=software))
    events.level = level
    with pytest.raises(Aborted):
        list(raft_listener(events).Exchange(iter([batch_message()]), context))
    assert context.refusal is not None
    assert context.refusal[0] == grpc.StatusCode.PERMISSION_DENIED
    assert "start node 2 with the release" in context.refusal[1]
    assert events.messages == []


@pytest.mark.parametrize(("level", "heard"), [(25, True), (26, False)])
def test_a_voter_that_called_before_a_level_was_finalized_is_not_heard_after_it(
    level: int, heard: bool
) -> None:
    received: list[object] = []
    engine = cast(
        Any,
        SimpleNamespace(
            members=SimpleNamespace(fault_of=lambda *_: None),
            receive=lambda peer_id, message: received.append(message) is None,
        ),
    )
    voter({2: FIRST_RELEASE}, level)._receive(engine, MessagesReceived(2, b"b" * 16, [VOTE]))
    assert received == [VOTE] * heard


@pytest.mark.parametrize("fault", [None, OSError(errno.ENOSPC, "full")])
def test_the_first_release_cannot_start_a_voter_of_a_later_level(fault: OSError | None) -> None:
    """It reads marks of version 1 alone."""

    async def story() -> None:
        node = Node()
        log = await node.ready()
        await log.propose(b"one", 90_000)
        assert read_file(node.vfs, MARK).startswith(b"version=1\n")
        with pytest.MonkeyPatch.context() as patch:
            if fault is not None:
                patch.setattr(bootstrap, "replace_file", Mock(side_effect=fault))
            node.machine.level = 26
            await log.propose(b"two", 90_000)
            await log.stop()
        assert read_file(node.vfs, MARK).startswith(b"version=1\n" if fault else b"version=2\n")
        again = Node(node.vfs)
        again.machine.level = 26
        await again.ready()
        await again.log.stop()
        assert again.machine.commands == ["one", "two"]
        assert read_file(node.vfs, MARK).startswith(b"version=2\n")

    asyncio.run(story())
