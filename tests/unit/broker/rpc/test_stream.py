"""Flow control of one stream, on a connection that only writes down what it is asked."""

from __future__ import annotations

import asyncio
from types import SimpleNamespace
from typing import Any

import pytest

from broker.rpc.connection import Http2Connection
from broker.rpc.messages import GRPC_MESSAGE_PREFIX_STRUCT, FlowControlError
from broker.rpc.stream import Http2Stream, StreamClosed
from tests.support.in_loop import in_loop, turns

WINDOW = 1_000


class Carrier:
    def __init__(self) -> None:
        self.send_window = 1 << 20
        self.frame_bytes_max = 400
        self.is_writable = True
        self.sent: list[bytes] = []
        self.grants: list[int] = []
        self.resets = 0

    def try_write_message(self, stream_id: int, size: int, parts) -> bool:
        if not self.is_writable or size > min(self.send_window, self.frame_bytes_max):
            return False
        self.write_data(stream_id, bytes(framed(b"".join(parts))))
        assert size == len(self.sent[-1])
        return True

    def write_data(self, stream_id: int, data: bytes | memoryview) -> None:
        self.sent.append(bytes(data))
        self.send_window -= len(data)

    def grant(self, stream_id: int, count: int) -> None:
        self.grants.append(count)

    def reset(self, stream_id: int) -> None:
        self.resets += 1

    async def drained(self) -> None:
        self.is_writable = True


def stream_on(carrier: Carrier, send_window: int = 1 << 20) -> Http2Stream:
    return Http2Stream(
        1, carrier, send_window=send_window, window_bytes=WINDOW, message_bytes_max=10_000
    )


def framed(message: bytes) -> memoryview:
    return memoryview(GRPC_MESSAGE_PREFIX_STRUCT.pack(0, len(message)) + message)


def test_large_parts_are_not_copied_and_small_ones_are_joined() -> None:
    written: list[Any] = []
    transport = SimpleNamespace(is_closing=bool, write=written.append, writelines=written.append)
    connection: Any = Carrier()
    connection.frame_bytes_max, connection._transport = 1 << 20, transport
    for parts in ((b"header", batch := bytes(100_000)), (b"one", b"two")):
        size = len(framed(b"".join(parts)))
        assert Http2Connection.try_write_message(connection, 1, size, parts)
    assert written[0][2] is batch
    assert written[1] == b"\0\0\x0b\0\0\0\0\0\1" + framed(b"onetwo")


@in_loop
async def test_parts_that_exceed_a_frame_remain_one_message() -> None:
    carrier = Carrier()
    await stream_on(carrier).write(b"a" * 300, b"b" * 300)
    assert b"".join(carrier.sent) == bytes(framed(b"a" * 300 + b"b" * 300))


@in_loop
async def test_a_message_goes_out_in_one_piece_when_the_windows_allow() -> None:
    carrier = Carrier()
    stream = stream_on(carrier)
    await stream.write(b"one")
    assert carrier.sent == [bytes(framed(b"one"))]
    assert stream.send_window == (1 << 20) - 8


@in_loop
async def test_a_message_larger_than_windows_and_frames_goes_out_as_they_open() -> None:
    carrier = Carrier()
    stream = stream_on(carrier, send_window=500)
    message = bytes(range(256)) * 4
    writing = asyncio.ensure_future(stream.write(message))
    await turns()
    assert [len(part) for part in carrier.sent] == [400, 100]
    carrier.send_window = 50
    stream.send_window += 200
    stream.on_send_window_opened()
    await turns()
    assert [len(part) for part in carrier.sent] == [400, 100, 50]
    assert not writing.done()
    carrier.send_window = 1 << 20
    stream.send_window += 10_000
    stream.on_send_window_opened()
    await writing
    assert b"".join(carrier.sent) == bytes(framed(message))


@in_loop
async def test_a_window_may_fall_below_zero_and_is_waited_for() -> None:
    carrier = Carrier()
    stream = stream_on(carrier, send_window=10)
    stream.send_window -= 100  # the peer's settings took some back
    writing = asyncio.ensure_future(stream.write(b"x"))
    await turns()
    assert carrier.sent == []
    stream.send_window += 200
    stream.on_send_window_opened()
    await writing
    assert carrier.sent == [bytes(framed(b"x"))]


@in_loop
async def test_who_waits_for_a_window_is_told_of_the_end() -> None:
    stream = stream_on(Carrier(), send_window=0)
    writing = asyncio.ensure_future(stream.write(b"x"))
    await turns()
    stream.end("gone")
    with pytest.raises(StreamClosed, match="gone"):
        await writing
    with pytest.raises(StreamClosed, match="gone"):
        await stream.write(b"y")


@in_loop
async def test_the_peer_is_granted_more_while_its_messages_are_read() -> None:
    carrier = Carrier()
    stream = stream_on(carrier)
    for _ in range(10):
        stream.received(framed(bytes(300)))
        assert await stream.read() == bytes(300)
    assert sum(carrier.grants) >= 10 * 305 - WINDOW // 2 - 305


@in_loop
async def test_the_peer_is_granted_no_more_while_its_messages_are_not_read() -> None:
    carrier = Carrier()
    stream = stream_on(carrier)
    for _ in range(3):
        stream.received(framed(bytes(300)))
    assert carrier.grants == [], "half of the window is unread"
    with pytest.raises(FlowControlError):
        stream.received(framed(bytes(300)))
    for _ in range(3):
        await stream.read()
    assert sum(carrier.grants) > 0


@in_loop
async def test_a_message_larger_than_the_window_is_received() -> None:
    carrier = Carrier()
    stream = stream_on(carrier)
    message = bytes(9_000)
    data = framed(message)
    granted = WINDOW
    while data:
        size = min(granted, len(data), 700)
        assert size, "the peer waits for ever"
        body_buffer = stream.body_buffer()
        if body_buffer is None:
            stream.received(data[:size])
        else:
            body_buffer[:size] = data[:size]
            stream.on_read_into_body_buffer(size)
        data = data[size:]
        granted += sum(carrier.grants) - size
        carrier.grants.clear()
    assert await stream.read() == message


@in_loop
async def test_what_came_before_the_end_is_read_first() -> None:
    stream = stream_on(Carrier())
    ends = []
    stream.on_end = lambda: ends.append(1)
    stream.received(framed(b"last"))
    stream.on_peer_half_close("no more")
    assert not stream.is_over
    assert await stream.read() == b"last"
    with pytest.raises(StreamClosed, match="no more"):
        await stream.read()
    await stream.write(b"the answer")
    stream.end("over")
    stream.end("again")
    assert ends == [1]
    assert stream.is_over


@in_loop
async def test_cancelling_resets_once() -> None:
    carrier = Carrier()
    stream = stream_on(carrier)
    reading = asyncio.ensure_future(stream.read())
    await turns()
    stream.cancel()
    stream.cancel()
    assert carrier.resets == 1
    with pytest.raises(StreamClosed, match="this node cancelled the call"):
        await reading


@in_loop
async def test_a_full_transport_is_waited_for() -> None:
    carrier = Carrier()
    carrier.is_writable = False
    await stream_on(carrier).write(b"x")
    assert carrier.is_writable


@in_loop
async def test_a_waiting_reader_gets_messages_at_once_and_none_after_its_error() -> None:
    stream, received = stream_on(Carrier()), []

    def receive(message: bytes) -> None:
        received.append(message)
        if message == b"bad":
            raise ValueError(message)

    stream.received(framed(b"early"))
    reader = asyncio.create_task(stream.read_with_callback(receive))
    await turns()
    stream.received(memoryview(b"".join(map(framed, (b"good", b"bad", b"late")))))
    assert received == [b"early", b"good", b"bad"]
    with pytest.raises(ValueError, match="bad"):
        await reader
    assert await stream.read() == b"late"


def test_a_message_that_would_have_to_wait_is_not_begun() -> None:
    carrier = Carrier()
    stream = stream_on(carrier, send_window=100)
    assert not stream.try_write([bytes(96)])
    carrier.is_writable = False
    assert not stream.try_write([b"x"])
    carrier.is_writable = True
    assert stream.try_write([b"a", b"b"])
    stream.end("over")
    assert not stream.try_write([b"x"])
    assert carrier.sent == [bytes(framed(b"ab"))]


@in_loop
async def test_a_cancelled_reader_gets_no_message() -> None:
    stream, received = stream_on(Carrier()), []
    reader = asyncio.create_task(stream.read_with_callback(received.append))
    await turns()
    reader.cancel()
    stream.received(framed(b"late"))
    await turns()
    assert received == []
