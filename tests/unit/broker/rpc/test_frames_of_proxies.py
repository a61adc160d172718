"""What RFC 9113 allows, and what proxies send although gRPC's libraries do not."""

from __future__ import annotations

import asyncio
import functools

import hpack
import pytest

from broker.rpc.messages import GRPC_MESSAGE_PREFIX_STRUCT
from broker.rpc.stream import StreamClosed
from tests.support.broker.http2_ends import DATA, HEADERS, Ends, frame
from tests.support.in_loop import turns
from tests.support.virtual_time import on_virtual_time

HEADERS_FRAME, PRIORITY, SETTINGS, PING, GOAWAY, CONTINUATION = 1, 2, 4, 6, 7, 9
END_STREAM, END_HEADERS, PADDED, HAS_PRIORITY = 0x1, 0x4, 0x8, 0x20
STREAM_ID_MAX = 2**31 - 1
in_any_pieces = pytest.mark.parametrize("piece_max", [1, 7, 1 << 20])


def in_limited_time(test):
    """A message that never arrives fails the test at once."""

    @on_virtual_time
    @functools.wraps(test)
    async def run(**arguments) -> None:
        async with asyncio.timeout(60):
            await test(**arguments)

    return run


def message(body: bytes) -> bytes:
    return GRPC_MESSAGE_PREFIX_STRUCT.pack(0, len(body)) + body


def padded(payload: bytes, count: int) -> bytes:
    return bytes([count]) + payload + bytes(count)


def go_away(last_stream_id: int) -> bytes:
    return frame(GOAWAY, 0, 0, last_stream_id.to_bytes(4) + bytes(4) + b"draining")


@in_any_pieces
@in_limited_time
async def test_padding_is_no_part_of_a_message(piece_max: int) -> None:
    ends = Ends(piece_max=piece_max, window_bytes=100_000)
    _, called = await ends.call()
    data = message(b"short") + message(b"x" * 40_000)
    for part, count in ((data[:3], 0), (b"", 255), (data[3:20], 1), (data[20:], 200)):
        ends.near.write(frame(DATA, PADDED, 1, padded(part, count)))
    ends.near.write(frame(DATA, PADDED | END_STREAM, 1, padded(message(b"last"), 9)))
    assert [await called.read() for _ in range(3)] == [b"short", b"x" * 40_000, b"last"]
    with pytest.raises(StreamClosed, match="no more to send"):
        await called.read()


@in_limited_time
async def test_the_window_that_padding_has_used_is_granted_again() -> None:
    ends = Ends(window_bytes=1_000)
    caller, called = await ends.call()
    for _ in range(20):
        caller.send_window -= 256
        assert caller.send_window >= 0
        ends.near.write(frame(DATA, PADDED, 1, padded(b"", 255)))
        await turns()
    assert not called.is_over


@in_any_pieces
@in_limited_time
async def test_headers_may_be_padded_continued_and_extended(piece_max: int) -> None:
    ends = Ends(piece_max=piece_max)
    await turns()
    block = hpack.Encoder().encode([*HEADERS, ("content-length", "8"), (b"via", b"caf\xe9")])
    ends.near.write(frame(HEADERS_FRAME, PADDED | HAS_PRIORITY, 1, padded(bytes(5) + block[:9], 7)))
    ends.near.write(frame(CONTINUATION, 0, 1, block[9:20]))
    ends.near.write(frame(CONTINUATION, END_HEADERS, 1, block[20:]))
    ends.near.write(frame(DATA, END_STREAM, 1, message(b"abc")))
    await turns()
    assert await ends.calls[0].read() == b"abc"
    assert not ends.calls[0].is_over


@pytest.mark.parametrize(
    "ignored",
    [
        pytest.param(frame(0x10, 0xFF, 0, b"abc"), id="unknown type"),
        pytest.param(frame(0xFA, 0, 1, bytes(100_000)), id="long unknown type"),
        pytest.param(frame(0xFA, 0, 1), id="empty unknown type"),
        pytest.param(frame(SETTINGS, 0, 0, b"\x0a\x0a" + bytes(4)), id="unknown setting"),
        pytest.param(frame(PRIORITY, 0, 9, bytes(5)), id="priority"),
        pytest.param(frame(DATA, 0x40, 1), id="unknown flag"),
    ],
)
@in_limited_time
async def test_extensions_are_ignored(ignored: bytes) -> None:
    ends = Ends(piece_max=1_000)
    caller, called = await ends.call()
    ends.near.write(ignored)
    await caller.write(b"abc")
    assert await called.read() == b"abc"


@in_limited_time
async def test_the_reserved_bit_of_a_stream_id_is_ignored() -> None:
    ends = Ends()
    caller, called = await ends.call()
    ends.near.write(frame(DATA, 0, 1 << 31 | 1, message(b"first")))
    await caller.write(b"second")
    assert await called.read() == b"first"


@in_limited_time
async def test_accepted_calls_continue_after_a_graceful_goaway() -> None:
    """undici issue 5089. A proxy that drains sends two: for no call, then for the later calls."""
    ends = Ends()
    (caller, called), (later, _) = await ends.call(), await ends.call()
    ends.far.write(go_away(STREAM_ID_MAX))
    await turns()
    assert not later.is_over
    with pytest.raises(StreamClosed, match="no more calls"):
        ends.client.open(HEADERS)
    ends.far.write(go_away(caller.stream_id))
    with pytest.raises(StreamClosed, match="no more calls"):
        await later.read()
    await called.write(b"response")
    assert await caller.read() == b"response"
    assert not ends.near.is_closing()
    ends.server.send_headers(called, [("grpc-status", "0")], end=True)
    await turns()
    assert ends.near.is_closing()


@in_limited_time
async def test_a_caller_that_has_sent_goaway_receives_its_response() -> None:
    """Kestrel issue 2703."""
    ends = Ends()
    caller, called = await ends.call()
    ends.near.write(go_away(0))
    await turns()
    await called.write(b"response")
    ends.server.send_headers(called, [("grpc-status", "5"), ("grpc-message", "end")], end=True)
    assert await caller.read() == b"response"
    with pytest.raises(StreamClosed, match=r"^end$"):
        await caller.read()
    assert ends.far.is_closing()


@in_limited_time
async def test_pings_of_a_proxy_are_no_progress_of_an_incomplete_message() -> None:
    """Envoy issue 2086. The node behind the proxy has died in the middle of a message."""
    ends = Ends()
    caller, _ = await ends.call()
    signs: list[None] = []
    caller.on_transit = lambda: signs.append(None)
    ends.far.write(frame(DATA, 0, 1, message(b"abcdef")[:-3]))
    for _ in range(5):
        await asyncio.sleep(1)
        ends.far.write(frame(PING, 0, 0, bytes(8)))
    assert len(signs) == 1
    ends.far.write(frame(DATA, 0, 1, b"d"))
    await turns()
    assert len(signs) == 2


@in_limited_time
async def test_nodes_that_share_the_connection_of_a_proxy_each_get_their_pong() -> None:
    ends = Ends()
    pongs: list[int] = []
    for _, called in (await ends.call(), await ends.call()):
        ends.server.ping(called, lambda called=called: pongs.append(called.stream_id))
    await turns()
    assert pongs == [1, 3]
