"""A proxy keeps the call of a dead voter open (Envoy issue 2086, Linkerd issue 6525)."""

from __future__ import annotations

import contextlib
import threading
from collections.abc import Iterator
from types import SimpleNamespace

import grpc
import pytest

from controller.generated import control_pb2, raft_pb2
from controller.quorum import dialing
from controller.quorum.keepalives import CALLER_DEAD_AFTER_MS, KEEPALIVES_LEVEL_MIN, SilenceTimer
from controller.quorum.listening import RaftListener
from ottla.core.addresses import Address
from ottla.tools.local.ports import free_ports
from tests.support.controller.transports import Seen, transport
from tests.support.waiting import SECONDS_MAX
from tests.unit.controller.quorum.handshakes import (
    IDENTITY,
    Aborted,
    Context,
    Recorder,
    hello_message,
)

SOFTWARE = control_pb2.Software(level_max=31)


class Voter:
    """A listener whose clock the test sets."""

    def __init__(self, level: int = KEEPALIVES_LEVEL_MIN) -> None:
        self.events = Recorder()
        self.events.level = level
        self.now_ms = 0
        self.outlived: list[int] = []
        clock = SimpleNamespace(now_ms=lambda: self.now_ms)
        self.listener = RaftListener(
            IDENTITY, self.events, None, on_stale_call_replaced=self.outlived.append, clock=clock
        )
        self.first = Context(hello_message(incarnation=1, process=1, software=SOFTWARE))

    def accepts_second_process(self, now_ms: int) -> bool:
        self.now_ms = now_ms
        context = Context(hello_message(incarnation=2, process=2, software=SOFTWARE))
        with contextlib.suppress(Aborted):
            self.listener._accept(context)
        assert context.refusal is None or context.refusal[0] == grpc.StatusCode.ALREADY_EXISTS
        return context.refusal is None


def test_a_restarted_voter_replaces_an_open_call_that_stays_silent() -> None:
    voter = Voter()
    voter.listener._accept(voter.first)
    assert not voter.accepts_second_process(60_000)  # the listener may have been paused
    assert not voter.accepts_second_process(60_000 + CALLER_DEAD_AFTER_MS - 1)
    assert voter.accepts_second_process(60_000 + CALLER_DEAD_AFTER_MS)
    assert voter.first.cancelled
    assert voter.outlived == [2]


def test_a_copy_does_not_replace_a_voter_that_sends_only_keepalives() -> None:
    voter = Voter()

    def keepalives() -> Iterator[raft_pb2.Batch]:
        for now_ms in range(0, 4 * CALLER_DEAD_AFTER_MS, 1_000):
            assert not voter.accepts_second_process(now_ms)
            yield raft_pb2.Batch()

    voter.events.received = lambda *arguments: pytest.fail("a keepalive is no message")
    list(voter.listener.Exchange(keepalives(), voter.first))
    assert not voter.first.cancelled


def test_silence_proves_nothing_while_a_voter_may_run_an_earlier_release() -> None:
    voter = Voter(KEEPALIVES_LEVEL_MIN - 1)
    voter.listener._accept(voter.first)
    assert not voter.accepts_second_process(0)
    assert not voter.accepts_second_process(10 * CALLER_DEAD_AFTER_MS)


def test_an_idle_call_carries_keepalives_once_the_level_is_finalized(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    arrived = threading.Event()
    monkeypatch.setattr(dialing, "KEEPALIVE_SECONDS", 0.001)
    monkeypatch.setattr(SilenceTimer, "on_batch", lambda self: arrived.set())
    ports = free_ports(2)
    voters = {1: Address("127.0.0.1", ports[0]), 2: Address("127.0.0.1", ports[1])}
    first = Seen()
    with contextlib.ExitStack() as undo:
        one, two = transport(1, voters, first), transport(2, voters, Seen())
        undo.callback(two.stop)
        undo.callback(one.stop)
        two.listen()
        one.update({2: [voters[2]]})
        assert first.open.wait(SECONDS_MAX)
        first.open.clear()
        one._redial(2)  # as after a restart behind a proxy
        assert first.open.wait(SECONDS_MAX)
        assert not arrived.is_set()
        first.level = KEEPALIVES_LEVEL_MIN
        assert arrived.wait(SECONDS_MAX)
