"""A frame gains fields without a new level (docs/internals/contributing.md)."""

from __future__ import annotations

from collections.abc import Callable

import pytest

from broker.replication.stream import frames
from broker.replication.stream.layout import FrameLayout
from ottla.core.errors import DecodeError
from tests.support.broker.partitions import batch_of, fill
from tests.unit.broker.replication.session_pair import Pair

LAYOUTS = {name: one for name, one in vars(frames).items() if isinstance(one, FrameLayout)}
ASK = frames.Subscribe(bytes(16), 3, 7, 20, 99, 6, 12, last_batch=frames.LastBatchIdentity(0, 0, 0))


def test_the_recipe_adds_a_field_that_brokers_with_and_without_it_accept() -> None:
    before, after = frames.STATE_BODY, FrameLayout("qq", trailing=("i",))
    assert after.pack(5, 2, 0) == before.pack(5, 2)
    assert after.unpack(after.pack(5, 2, 77)) == (5, 2, 77)
    assert before.unpack(after.pack(5, 2, 77)) == (5, 2)
    assert after.unpack(before.pack(5, 2)) == (5, 2, 0)


def test_the_recipe_adds_a_field_to_data() -> None:
    pair, batch = Pair(), batch_of(b"a", leader_epoch=0)
    pair.session.follow(pair.partition)
    pair.talk()
    fields = FrameLayout("", trailing=("?I", "q"))
    packed = fields.pack(False, 0, 77)
    message = frames.encode_data_header(1, 0, 1, 0, len(batch), packed) + batch
    pair.session.receive(message)
    assert (pair.partition.log_end_offset, pair.partition.high_watermark) == (1, 1)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(frames, "DATA_FIELDS", fields)
        ((_, _, body),) = frames.iter_frames(message)
        assert frames.split_long_data_frame(body) == ((False, 0, 77), 39)


@pytest.mark.parametrize("size", range(34))
def test_long_data_that_ends_before_its_batches_is_the_peers_fault(size: int) -> None:
    ((_, _, body),) = frames.iter_frames(frames.encode_data_header(1, 0, 0, 0, 0, bytes(8)))
    with pytest.raises(DecodeError):
        frames.split_long_data_frame(body[:size])


def test_both_ends_replicate_with_a_peer_that_appends_unknown_fields() -> None:
    sizes = {frames.SUBSCRIBE: frames.SUBSCRIBE_BODY, frames.SUBSCRIBED: frames.SUBSCRIBED_BODY}

    def lengthened(kind: int, number: int, body: memoryview) -> bytes:
        if kind in (frames.DATA, frames.LONG_DATA):
            prefix, start = frames.DATA_PREFIX.unpack_from(body), frames.DATA_PREFIX.size
            values, start = (
                frames.split_long_data_frame(body) if kind != frames.DATA else ((), start)
            )
            fields = frames.DATA_FIELDS.pack(*values).ljust(frames.DATA_FIELDS.size, b"\0")
            return (
                frames.encode_data_header(number, *prefix, len(body) - start, fields + b"new")
                + body[start:]
            )
        known = bytes(body).ljust(sizes[kind].size if kind in sizes else 0, b"\0")
        return frames.frame(kind, number, known + b"new")

    def newer(receive: Callable[[bytes], None]) -> Callable[[bytes], None]:
        return lambda sent: receive(b"".join(lengthened(*one) for one in frames.iter_frames(sent)))

    pair = Pair()
    pair.at_leader.receive = newer(pair.at_leader.receive)
    pair.session.receive = newer(pair.session.receive)
    fill(pair.leader, b"a", b"b")
    pair.session.follow(pair.partition)
    pair.talk()
    pair.at_leader.on_tick(0)
    pair.talk()
    assert (pair.leader.high_watermark, pair.partition.high_watermark) == (2, 2)


@pytest.mark.parametrize("name", LAYOUTS)
def test_every_body_ignores_unknown_bytes_at_its_end(name: str) -> None:
    known = bytes(range(LAYOUTS[name].size))
    assert LAYOUTS[name].unpack(known + b"new") == LAYOUTS[name].unpack(known)


def test_a_trailing_group_follows_an_optional_one_that_is_zero() -> None:
    ((_, _, body),) = frames.iter_frames(frames.encode_subscribe(1, ASK, 29))
    assert (len(body), frames.decode_subscribe(body)) == (77, ASK)
    with pytest.raises(DecodeError, match="76 bytes where 77"):
        frames.decode_subscribe(body[:-1])
