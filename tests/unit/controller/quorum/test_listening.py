"""Handshakes of the raft listener, without a socket."""

from __future__ import annotations

from typing import Any

import grpc
import pytest

from controller.generated import raft_pb2
from controller.quorum.listening import RaftListener
from controller.quorum.tls import PemContents, QuorumTls
from tests.unit.controller.quorum.handshakes import (
    VOTE,
    Aborted,
    Context,
    Recorder,
    batch_message,
    hello_message,
    raft_listener,
)


def test_a_known_voter_is_welcome() -> None:
    events, context = Recorder(), Context(hello_message())
    assert list(raft_listener(events).Exchange(iter([batch_message()]), context)) == []
    assert context.welcome == raft_pb2.Welcome(
        node_id=1, directory_id=b"a" * 16, accepts_fragments=True
    )
    assert events.messages == [(2, VOTE)]


@pytest.mark.parametrize(
    ("hello", "reason"),
    [
        (None, "protocol version 0"),
        (b"\xff\xff", "cannot be read"),
        (hello_message(protocol_version=2), "protocol version 2"),
        (hello_message(cluster_id="other"), "another cluster, 'other'"),
        (hello_message(receiver_id=3), "this is voter 1, but the call is for voter 3"),
        (hello_message(sender_id=4), "node 4 is not a voter"),
        (hello_message(sender_id=1), "the node id of this voter, 1"),
    ],
)
def test_a_stranger_gets_nothing_done(hello: raft_pb2.Hello | bytes | None, reason: str) -> None:
    events, context = Recorder(), Context(hello)
    with pytest.raises(Aborted):
        list(raft_listener(events).Exchange(iter([batch_message()]), context))
    assert context.refusal is not None
    assert context.refusal[0] == grpc.StatusCode.PERMISSION_DENIED
    assert reason in context.refusal[1]
    assert events.messages == []
    assert context.welcome is None


def test_a_voter_with_another_disk_is_refused() -> None:
    events, context = Recorder(), Context(hello_message())
    events.fault = "voter 2 comes with another disk"
    with pytest.raises(Aborted):
        list(raft_listener(events).Exchange(iter([batch_message()]), context))
    assert context.refusal == (grpc.StatusCode.PERMISSION_DENIED, events.fault)
    assert context.voters == raft_pb2.CommittedVoters(index=7, voters=b"set")  # whom to ask


def test_the_certificate_must_name_the_node() -> None:
    tls = QuorumTls(lambda: PemContents(b"", b"", b""))
    for name, allowed in ((b"node-2", True), (b"node-3", False), (b"", False)):
        events, context = Recorder(), Context(hello_message(), name)
        if allowed:
            list(raft_listener(events, tls).Exchange(iter([batch_message()]), context))
        else:
            with pytest.raises(Aborted):
                list(raft_listener(events, tls).Exchange(iter([batch_message()]), context))
        assert bool(events.messages) is allowed


@pytest.mark.parametrize("stale", [hello_message(1, 5), hello_message(2, 5)])
def test_a_stale_call_is_refused(stale: raft_pb2.Hello) -> None:
    events = Recorder()
    server = raft_listener(events)
    server._accept(Context(hello_message(2, 5)))
    context = Context(stale)
    with pytest.raises(Aborted):
        list(server.Exchange(iter([batch_message()]), context))
    assert context.refusal is not None
    assert context.refusal[0] == grpc.StatusCode.ABORTED
    assert events.messages == []


def test_a_newer_call_ends_the_older_and_what_it_still_brings() -> None:
    events = Recorder()
    server = raft_listener(events)
    older = Context(hello_message(1))

    def messages() -> Any:
        yield batch_message()
        server._accept(Context(hello_message(2)))
        yield batch_message()

    list(server.Exchange(messages(), older))
    assert older.cancelled
    assert len(events.messages) == 1


def _refusal(server: RaftListener, hello: raft_pb2.Hello) -> tuple[grpc.StatusCode, str]:
    context = Context(hello)
    with pytest.raises(Aborted):
        server._accept(context)
    assert context.refusal is not None
    return context.refusal


@pytest.mark.parametrize(
    "copy", [hello_message(9, 6), hello_message(9, 4), hello_message(9, 5, process=7)]
)
def test_a_second_process_of_a_voter_does_not_end_the_open_call(copy: raft_pb2.Hello) -> None:
    server, running = raft_listener(Recorder()), Context(hello_message(2, 5))
    server._accept(running)
    assert _refusal(server, copy)[0] == grpc.StatusCode.ALREADY_EXISTS
    assert not running.cancelled


def test_a_voter_returns_after_a_copy_of_it_was_accepted() -> None:
    server = raft_listener(Recorder())
    for hello in (
        hello_message(1, 5, process=1),
        hello_message(1, 6, process=2),
        hello_message(2, 5, process=1),
    ):
        call = server._accept(context := Context(hello))
        assert server._incoming_calls[2] is call
        context.cancel()


def test_a_folder_from_before_the_last_start_is_refused() -> None:
    server = raft_listener(Recorder())
    server._accept(context := Context(hello_message(1, 5)))
    context.cancel()
    assert "an older copy of its metadata folder" in _refusal(server, hello_message(9, 4))[1]


def test_a_replaced_disk_counts_its_incarnations_anew() -> None:
    server = raft_listener(Recorder())
    server._accept(old_disk := Context(hello_message(7, 7)))
    call = server._accept(Context(hello_message(1, 1, directory_id=b"c" * 16)))
    assert server._incoming_calls[2] is call
    assert old_disk.cancelled


def test_a_message_that_cannot_be_read_ends_the_call() -> None:
    events = Recorder()
    bad = raft_pb2.Batch(messages=[raft_pb2.Message()])
    list(raft_listener(events).Exchange(iter([bad, batch_message()]), Context(hello_message())))
    assert events.messages == []


@pytest.mark.parametrize(("hello", "name"), [(None, b"node-2"), (hello_message(), b"node-3")])
def test_only_the_named_node_may_ask_to_join(hello: raft_pb2.Hello | None, name: bytes) -> None:
    listener = raft_listener(Recorder(), QuorumTls(lambda: PemContents(b"", b"", b"")))
    with pytest.raises(Aborted):
        listener.Status(iter([raft_pb2.StatusRequest()]), Context(hello, name))
