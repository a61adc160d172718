"""Long batches between voters, on a modelled line."""

from collections import deque

import pytest

from controller.channels import PING_TIMEOUT_MS
from controller.generated import raft_pb2
from controller.quorum import fragments
from controller.quorum.fragments import FRAGMENT_BYTES, FragmentReceiver, FragmentSender
from controller.quorum.messages import InstallSnapshot, decode_message, encode_message
from ottla.core.errors import DecodeError


class Line:
    """The clock, and the receipts of the sender."""

    def __init__(self):
        self.time_ms = 0
        self.receipts_ms = deque()

    def now_ms(self):
        return int(self.time_ms)

    timestamp_ms = now_ms

    def __next__(self):
        self.time_ms = max(self.time_ms, self.receipts_ms.popleft())


def piece(size):
    return [encode_message(InstallSnapshot(7, bytes(size), leader_commit=3))]


@pytest.mark.parametrize("bytes_per_ms", [15, 60, 125, 1_250])
def test_fragments_fill_the_line_and_leave_time_for_a_ping(bytes_per_ms):
    line, free_ms, size = Line(), 0, 1_000_000
    receiver, received = FragmentReceiver(line), []
    for batch in FragmentSender(line, line).split(piece(size)):
        free_ms = max(free_ms, line.time_ms) + batch.ByteSize() / bytes_per_ms
        line.receipts_ms.append(free_ms + 100)
        assert line.receipts_ms[-1] - line.time_ms < 0.7 * PING_TIMEOUT_MS
        received += receiver.receive(batch)
    assert free_ms < 1.05 * size / bytes_per_ms + 1_000
    *signs, whole = received
    assert [whole] == piece(size)
    assert len(signs) > free_ms / 300
    assert all(decode_message(one) == InstallSnapshot(7, b"", leader_commit=3) for one in signs)


def test_the_sender_stops_when_its_call_ends():
    sent = FragmentSender(iter(()), Line()).split(piece(100 * FRAGMENT_BYTES))
    assert [one.is_last_fragment for one in sent] == [False] * fragments.WINDOW_MIN


def test_endless_and_damaged_fragments_are_refused(monkeypatch):
    monkeypatch.setattr(fragments, "MESSAGE_BYTES_MAX", 5)
    with pytest.raises(DecodeError, match="exceed"):
        FragmentReceiver(Line()).receive(raft_pb2.Batch(fragment=bytes(6)))
    with pytest.raises(DecodeError, match="do not form"):
        FragmentReceiver(Line()).receive(raft_pb2.Batch(fragment=b"\xff", is_last_fragment=True))
