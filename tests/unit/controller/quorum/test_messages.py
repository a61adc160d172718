"""Messages survive the way over the network; everything else is refused."""

from __future__ import annotations

import pytest

from controller.generated import raft_pb2
from controller.quorum.messages import (
    AppendEntries,
    AppendEntriesResponse,
    InstallSnapshot,
    Message,
    PreVote,
    PreVoteResponse,
    RequestVote,
    RequestVoteResponse,
    TimeoutNow,
    decode_message,
    encode_message,
)
from controller.quorum.syncobj_adapter import message_from_library_dict
from ottla.core.errors import DecodeError, InvariantError

APPEND = AppendEntries(3, 6, 2, entries=((b"\x01", 7, 3), (b"\x00abc", 8, 3)), leader_commit=5)
MESSAGES: list[Message] = [
    RequestVote(3, last_log_index=9, last_log_term=2, directory_id=b"d" * 16),
    RequestVoteResponse(3),
    PreVote(3, last_log_index=9, last_log_term=2, voters_index=7, directory_id=b"d" * 16),
    PreVoteResponse(2, requested_term=3, granted=True, voters_index=8, voters=b"set"),
    TimeoutNow(3),
    AppendEntriesResponse(3, next_index=8, reset=True),
    AppendEntriesResponse(3, 8, success=True, sent_ms=4, searching_broker_ids=frozenset({1})),
    APPEND,
    AppendEntries(3, prev_log_index=6, prev_log_term=2, entries=(), leader_commit=0, sent_ms=4),
    InstallSnapshot(3, b"abc", leader_commit=5, sent_ms=4),
]


@pytest.mark.parametrize("message", MESSAGES, ids=lambda message: type(message).__name__)
def test_every_kind_comes_back(message: Message) -> None:
    data = encode_message(message).SerializeToString()
    assert decode_message(raft_pb2.Message.FromString(data)) == message


@pytest.mark.parametrize(("piece", "data"), [((b"abc", True, False), b"abc"), (None, b"")])
def test_pieces_of_a_snapshot(piece: tuple[bytes, bool, bool] | None, data: bytes) -> None:
    message = message_from_library_dict(
        {"type": "append_entries", "term": 3, "commit_index": 5, "serialized": piece}
    )
    assert decode_message(encode_message(message)) == InstallSnapshot(3, data, leader_commit=5)


def test_what_has_no_place_on_the_network_is_our_bug() -> None:
    with pytest.raises(InvariantError):
        message_from_library_dict({"type": "apply_command", "command": b"x"})
    with pytest.raises(InvariantError):
        message_from_library_dict({"type": "append_entries", "transmission": "start"})


def test_malformed_messages_are_the_peers_fault() -> None:
    gap = encode_message(APPEND)
    gap.append_entries.suffix.entries[1].index = 9
    nothing = encode_message(APPEND)
    nothing.append_entries.suffix.entries[0].command = b""
    bare = raft_pb2.Message(append_entries=raft_pb2.AppendEntries(term=1))
    for message in (raft_pb2.Message(), gap, nothing, bare):
        with pytest.raises(DecodeError):
            decode_message(message)
