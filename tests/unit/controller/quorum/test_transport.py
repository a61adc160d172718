"""A transport without peers, and one that nobody answers."""

from __future__ import annotations

import contextlib
import threading

import pytest

from controller.quorum import transport as transport_module
from controller.quorum.dialing import OutgoingVoterConnection
from controller.quorum.fragments import FRAGMENT_BYTES
from controller.quorum.messages import InstallSnapshot, RequestVoteResponse, VoterIdentity
from controller.quorum.timings import Timings
from controller.quorum.transport import Transport
from ottla.core.addresses import Address
from ottla.core.errors import DecodeError
from ottla.tools.local.ports import free_ports
from tests.support.controller.transports import Nobody, Seen, transport
from tests.support.waiting import SECONDS_MAX, attempts

IDENTITY = VoterIdentity("cluster", 1, b"a" * 16, 1)


def test_a_quorum_of_one_neither_listens_nor_dials() -> None:
    transport = Transport(IDENTITY, ("192.0.2.1", 1), Nobody(), timings=Timings())
    transport.update({})
    assert transport.port == 0
    transport.stop()


def test_messages_to_a_voter_that_is_not_connected_are_dropped() -> None:
    ports = free_ports(2)
    transport = Transport(IDENTITY, Address("127.0.0.1", ports[0]), Nobody(), timings=Timings())
    transport.update({2: [Address("127.0.0.1", ports[1])]})
    for term in range(100):
        transport.send(2, RequestVoteResponse(term))
    assert transport.has_credit(2)
    transport.send(3, RequestVoteResponse(1))  # of whom nothing is known
    assert not transport.has_credit(3)
    transport.stop()


def test_who_is_called_calls_back_at_once(monkeypatch: pytest.MonkeyPatch) -> None:
    """A voter that was away comes back: nobody waits for his own next attempt to reach it."""
    failed = threading.Event()
    monkeypatch.setattr(
        OutgoingVoterConnection, "_report_call_error", lambda self, error: failed.set()
    )
    ports = free_ports(2)
    voters = {1: Address("127.0.0.1", ports[0]), 2: Address("127.0.0.1", ports[1])}
    first, second = Seen(), Seen()
    with contextlib.ExitStack() as undo:
        one, two = transport(1, voters, first), transport(2, voters, second)
        undo.callback(two.stop)
        undo.callback(one.stop)
        one.update({2: [voters[2]]})
        assert failed.wait(SECONDS_MAX)  # nobody answers, and the next attempt is in ten minutes
        two.update({1: [voters[1]]})
        assert second.open.wait(SECONDS_MAX)
        assert first.open.wait(SECONDS_MAX)


def test_a_voter_that_is_removed_and_added_again_is_reached_at_once() -> None:
    """It still knows the calls from before its removal, and accepts only later ones."""
    ports = free_ports(3)
    voters = {1: Address("127.0.0.1", ports[0]), 2: Address("127.0.0.1", ports[1])}
    first, second = Seen(), Seen()
    with contextlib.ExitStack() as undo:
        one, two = transport(1, voters, first), transport(2, voters, second)
        undo.callback(two.stop)
        undo.callback(one.stop)
        two.update({3: [Address("127.0.0.1", ports[2])]})  # it listens, and does not call the first
        one.update({2: [voters[2]]})
        assert first.open.wait(SECONDS_MAX)
        one.update({})
        first.open.clear()
        one.update({2: [voters[2]]})
        assert first.open.wait(SECONDS_MAX)  # the next attempt is in ten minutes


class Receiver(Seen):
    def __init__(self, refuses):
        super().__init__()
        self.refuses = refuses
        self.has_vote = threading.Event()
        self.has_snapshot = threading.Event()

    def received(self, peer_id, directory_id, messages):
        if any(isinstance(message, RequestVoteResponse) for message in messages):
            self.has_vote.set()
        if any(isinstance(message, InstallSnapshot) and message.piece for message in messages):
            self.has_snapshot.set()
            if self.refuses:
                raise DecodeError("refused")


@pytest.mark.slow
@pytest.mark.parametrize("fragments", [1, 20])
@pytest.mark.parametrize("end", ["restart", "refusal"])
def test_a_voter_is_dialed_again_after_a_call_with_fragments(end, fragments):
    """gRPC hides the end of a call behind its unread receipts."""
    own, other = (Address("127.0.0.1", port) for port in free_ports(2))
    vote = RequestVoteResponse(1)
    snapshot = InstallSnapshot(1, bytes(fragments * FRAGMENT_BYTES), leader_commit=0)
    with contextlib.ExitStack() as undo:
        one = Transport(IDENTITY, own, Seen(), timings=Timings(dial_retry_ms=10))
        undo.callback(one.stop)
        one.update({2: [other]})

        def start_receiver():
            receiver = Receiver(refuses=end == "refusal")
            two = transport(2, {2: other}, receiver)
            undo.callback(two.stop)
            two.listen()
            return two, receiver

        two, receiver = start_receiver()
        for _ in range(4):
            for _ in attempts("a new call"):
                one.send(2, vote)  # a long message would wait for receipts, and reveal the end
                if receiver.has_vote.wait(0.05):
                    break
            one.send(2, snapshot)
            assert receiver.has_snapshot.wait(SECONDS_MAX)
            receiver.has_snapshot.clear()
            receiver.has_vote.clear()
            if end == "restart":
                two.stop()
                two, receiver = start_receiver()


def test_a_call_that_does_not_end_holds_no_stop(
    monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    release = threading.Event()
    dialing = threading.Event()

    def stuck(*_: object) -> None:
        dialing.set()
        release.wait(60)

    monkeypatch.setattr(OutgoingVoterConnection, "_connect", stuck)
    monkeypatch.setattr(transport_module, "STOP_SECONDS_MAX", 0.1)
    ports = free_ports(2)
    transport = Transport(IDENTITY, Address("127.0.0.1", ports[0]), Nobody(), timings=Timings())
    transport.update({2: [Address("127.0.0.1", ports[1])]})
    assert dialing.wait(SECONDS_MAX)
    stopping = threading.Thread(target=transport.stop)
    stopping.start()
    stopping.join(30)
    assert not stopping.is_alive()
    assert "is abandoned" in caplog.text
    release.set()
