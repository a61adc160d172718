import random
import struct

import pytest

from broker.api.network.buffer_pool import POOLED_BUFFER_BYTES, BufferPool
from broker.api.network.framing import FrameBuffer
from ottla.core.errors import DecodeError
from tests.support.broker.connection_fakes import free_buffer_count

REQUEST_BYTES_MAX = 1_000_000


def frame(content: bytes) -> bytes:
    return struct.pack(">i", len(content)) + content


class Reader:
    """Feeds bytes as a connection does and collects the frames' contents."""

    def __init__(self) -> None:
        self.pool = BufferPool(free_max=4)
        self.buffer = FrameBuffer(self.pool, REQUEST_BYTES_MAX)
        self.frames: list[bytes] = []
        self.freed = 0

    def feed(self, data: bytes) -> None:
        while data:
            space = self.buffer.writable()
            assert len(space) > 0
            count = min(len(space), len(data))
            space[:count] = data[:count]
            data = data[count:]
            self.buffer.received(count)
            while (found := self.buffer.next_frame()) is not None:
                start, end = found
                self.frames.append(bytes(self.buffer.view[start:end]))
            wanted = self.buffer.required_buffer_bytes()
            if wanted:
                self.buffer.grow(wanted)
            else:
                self.freed += self.buffer.compact()


def test_frames_of_one_read_come_in_order() -> None:
    reader = Reader()
    reader.feed(frame(b"first---") + frame(b"second--") + frame(b"third---"))
    assert reader.frames == [b"first---", b"second--", b"third---"]


def test_an_idle_connection_holds_no_buffer() -> None:
    reader = Reader()
    reader.feed(frame(b"x" * 100))
    assert free_buffer_count(reader.pool) == 1
    assert reader.buffer.pending_bytes == 0


def test_a_buffer_is_released_early_only_when_all_of_it_is_served() -> None:
    pool = BufferPool(4)
    buffer, data = FrameBuffer(pool, REQUEST_BYTES_MAX), 2 * frame(b"whole---")
    buffer.writable()[: len(data)] = data
    buffer.received(len(data))
    buffer.next_frame()
    assert not buffer.release_if_served()
    buffer.next_frame()
    assert buffer.release_if_served()
    assert not buffer.release_if_served()
    assert free_buffer_count(pool) == 1


def test_half_a_frame_keeps_the_buffer_and_is_completed() -> None:
    reader = Reader()
    data = frame(b"abcdefghij")
    reader.feed(frame(b"whole---") + data[:7])
    assert reader.frames == [b"whole---"]
    assert reader.buffer.pending_bytes == 7
    assert free_buffer_count(reader.pool) == 0
    reader.feed(data[7:])
    assert reader.frames[-1] == b"abcdefghij"
    assert free_buffer_count(reader.pool) == 1


def test_a_large_frame_gets_one_buffer_of_exactly_its_size() -> None:
    reader = Reader()
    content = random.Random(1).randbytes(POOLED_BUFFER_BYTES * 3)
    data = frame(content)
    reader.feed(data[:10])
    assert len(reader.buffer.view) == len(data)
    assert free_buffer_count(reader.pool) == 1  # the pooled one went back at once
    reader.feed(data[10:] + frame(b"after---"))
    assert reader.frames == [content, b"after---"]
    assert reader.freed == len(data)


def test_a_frame_that_just_fits_the_pooled_buffer_stays_in_it() -> None:
    reader = Reader()
    content = b"y" * (POOLED_BUFFER_BYTES - 4)
    data = frame(content)
    reader.feed(data[:100])
    assert reader.buffer.required_buffer_bytes() == 0
    reader.feed(data[100:])
    assert reader.frames == [content]
    assert reader.freed == 0


@pytest.mark.parametrize("size", [-1, 0, 7, REQUEST_BYTES_MAX + 1, 2**31 - 1])
def test_a_length_out_of_bounds_is_refused_before_its_content_comes(size: int) -> None:
    buffer = FrameBuffer(BufferPool(1), REQUEST_BYTES_MAX)
    buffer.writable()[:4] = struct.pack(">i", size)
    buffer.received(4)
    with pytest.raises(DecodeError, match="the limits are 8 and 1000000"):
        buffer.next_frame()


@pytest.mark.parametrize(
    ("first", "protocol"),
    [
        (b"\x16\x03\x01\x02", "the client speaks TLS"),
        (b"GET ", "the client speaks HTTP"),
        (b"POST", "the client speaks HTTP"),
        (b"PROX", "a load balancer sends the PROXY protocol"),
        (b"\r\n\r\n", "a load balancer sends the PROXY protocol"),
    ],
)
def test_a_client_of_another_protocol_is_recognised(first: bytes, protocol: str) -> None:
    buffer = FrameBuffer(BufferPool(1), REQUEST_BYTES_MAX)
    buffer.writable()[:4] = first
    buffer.received(4)
    with pytest.raises(DecodeError, match=protocol):
        buffer.next_frame()


def test_any_cut_of_a_stream_gives_the_same_frames() -> None:
    source = random.Random(7)
    for _ in range(30):
        contents = [
            source.randbytes(source.choice([8, 9, 100, 5_000, 65_532, 65_533, 200_000]))
            for _ in range(source.randrange(1, 8))
        ]
        stream = b"".join(frame(content) for content in contents)
        reader = Reader()
        while stream:
            count = source.choice([1, 3, 4, 50, 1_000, 65_536, 300_000])
            reader.feed(stream[:count])
            stream = stream[count:]
        assert reader.frames == contents
        assert reader.buffer.pending_bytes == 0
        assert free_buffer_count(reader.pool) == 1


def test_release_gives_everything_back() -> None:
    reader = Reader()
    reader.feed(frame(b"z" * 100)[:50])
    assert reader.buffer.release() == 0
    assert free_buffer_count(reader.pool) == 1
    reader.feed(frame(b"z" * 200_000)[:50])
    assert reader.buffer.release() == 200_004
    assert reader.buffer.release() == 0
