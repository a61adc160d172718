"""Which compressed frames a leader accepts from a producer."""

import itertools
import resource
import sys

import cramjam
import pytest

from ottla.core.errors import ErrorCode, ProtocolError
from ottla.record.batch import HEADER_SIZE, iter_records
from ottla.record.build import build_batch
from ottla.record.compression import DECOMPRESSED_BYTES_MAX, Compression, compress
from storage.config import LogConfig
from storage.log.message_rules import prepare
from storage.log.validation import check_replicated
from storage.process.slicing import NEVER_PAUSING_PACE, BriefPace, Pace, WorkTooLong
from tests.support.storage.disk import Disk
from tests.support.storage.frames import (
    LINKED,
    LZ4,
    NOW,
    RECORDS,
    TWO_FRAMES,
    WRONG_CONTENT_CHECKSUM,
    batch_of,
    lz4_of_tiny_blocks,
)

CODECS = [codec for codec in Compression if codec is not Compression.NONE]
ORDINARY = LogConfig()
COMPACTED = LogConfig(cleanup_policy=frozenset({"compact"}))
CHECKED = LogConfig.from_topic_configs({"message.timestamp.before.max.ms": "9000000000000"})
TINY_BLOCKS = lz4_of_tiny_blocks(RECORDS[:400]) + lz4_of_tiny_blocks(RECORDS[400:])
DEEP_DAMAGE = {
    "lz4 checksum": (WRONG_CONTENT_CHECKSUM, Compression.LZ4),
    "second frame after many blocks": (TINY_BLOCKS, Compression.LZ4),
    **{
        f"cut {codec.name}": (compress(RECORDS, codec)[:-9], codec)
        for codec in (Compression.GZIP, Compression.SNAPPY, Compression.ZSTD)
    },
}


def refusal(frame: bytes, codec: Compression, config: LogConfig) -> str | None:
    try:
        prepare(batch_of(frame, codec), config, NOW, NEVER_PAUSING_PACE).result()
    except ProtocolError as error:
        return f"{error.code.name}: {error.message}"
    return None


def records_of_size(size: int) -> bytes:
    """Return six records of `size` bytes together, which must be well above 1 MiB."""

    def build(value_size: int) -> bytes:
        values = [b""] * 5 + [bytes(value_size)]
        return bytes(build_batch([(b"k", value, (), NOW) for value in values])[HEADER_SIZE:])

    overhead = len(build(2 << 20)) - (2 << 20)
    return build(size - overhead)


@pytest.mark.parametrize("config", [ORDINARY, COMPACTED], ids=["ordinary", "compacted"])
@pytest.mark.parametrize(
    ("frame", "cause"),
    [
        (LINKED, "linked blocks"),
        (TWO_FRAMES, "second frame"),
        (LZ4 + bytes.fromhex("502a4d1800000000") + LZ4, "second frame"),
        (LZ4[:6] + b"\x1a" + LZ4[7:], "header checksum"),
        (LZ4[:4] + b"\x61" + LZ4[5:], "unsupported flags"),
        (LZ4[:5] + b"\x30" + LZ4[6:], "unsupported flags"),
        (LZ4[:7] + (65_537).to_bytes(4, "little") + bytes(65_541), "block of 65537 bytes"),
        (RECORDS, "does not begin"),
    ],
    ids=lambda value: value if isinstance(value, str) else "",
)
def test_every_topic_refuses_an_lz4_frame_that_java_cannot_read(frame, cause, config):
    message = refusal(frame, Compression.LZ4, config) or ""
    assert message.startswith(ErrorCode.INVALID_RECORD.name)
    assert cause in message


@pytest.mark.parametrize("options", [*itertools.product([False, True], repeat=3)], ids=str)
def test_an_lz4_frame_with_any_options_is_accepted_only_if_it_is_whole(options):
    lz4 = pytest.importorskip("lz4.frame")
    named = dict(zip(("store_size", "block_checksum", "content_checksum"), options, strict=True))
    frame = lz4.compress(RECORDS, block_linked=False, **named)
    assert refusal(frame, Compression.LZ4, COMPACTED) is None
    for size in range(len(frame)):
        assert refusal(frame[:size], Compression.LZ4, ORDINARY)
    large = records_of_size(2 << 20)
    for block_size in (4, 5, 6, 7):
        frame = lz4.compress(large, block_linked=False, block_size=block_size, **named)
        assert refusal(frame, Compression.LZ4, ORDINARY) is None


def test_an_lz4_frame_may_have_any_number_of_blocks():
    assert refusal(lz4_of_tiny_blocks(RECORDS), Compression.LZ4, ORDINARY) is None
    assert refusal(lz4_of_tiny_blocks(RECORDS), Compression.LZ4, COMPACTED) is None


@pytest.mark.parametrize("codec", [Compression.GZIP, Compression.ZSTD])
def test_every_topic_refuses_a_frame_without_the_header_of_its_codec(codec):
    frame = compress(RECORDS, codec)
    assert refusal(frame, codec, ORDINARY) is None
    for wrong in (RECORDS, frame[:6], b""):
        assert "does not begin" in (refusal(wrong, codec, ORDINARY) or "")


@pytest.mark.parametrize("damage", DEEP_DAMAGE)
def test_a_topic_that_reads_its_records_refuses_damage_inside_a_frame(damage):
    assert (refusal(*DEEP_DAMAGE[damage], CHECKED) or "").startswith("INVALID_RECORD")


@pytest.mark.parametrize("damage", DEEP_DAMAGE)
def test_an_ordinary_topic_refuses_damage_inside_a_frame(damage):
    assert (refusal(*DEEP_DAMAGE[damage], ORDINARY) or "").startswith("INVALID_RECORD")


@pytest.mark.parametrize("damage", DEEP_DAMAGE)
def test_only_a_leader_refuses_a_broken_frame(damage):
    log, batch = Disk().open(), batch_of(*DEEP_DAMAGE[damage])
    with pytest.raises(ProtocolError):
        log.append_as_leader(batch, leader_epoch=0, timestamp_ms=NOW)
    log.append_as_follower(batch)
    assert log.log_end_offset == 6


@pytest.mark.parametrize("codec", CODECS, ids=lambda codec: codec.name)
def test_a_frame_with_too_few_bytes_for_its_records_is_refused(codec):
    assert "ends beyond its batch" in (refusal(compress(RECORDS[:5], codec), codec, ORDINARY) or "")


@pytest.mark.parametrize("size", [2 << 20, 18 << 20])
@pytest.mark.parametrize("codec", CODECS, ids=lambda codec: codec.name)
def test_a_large_batch_is_checked_to_its_end_in_a_thread(codec, size):
    records = records_of_size(size)
    assert "left over" in (refusal(compress(records + b"\0", codec), codec, ORDINARY) or "")
    frame = compress(records, codec)
    assert refusal(frame, codec, ORDINARY) is None
    assert (refusal(frame[:-2], codec, ORDINARY) or "").startswith("INVALID_RECORD")
    with pytest.raises(WorkTooLong):
        prepare(batch_of(frame, codec), ORDINARY, NOW, BriefPace())


def test_raw_snappy_is_checked_too():
    frame = bytes(cramjam.snappy.compress_raw(RECORDS))
    assert refusal(frame, Compression.SNAPPY, ORDINARY) is None
    assert "damaged snappy" in (refusal(frame[:-2], Compression.SNAPPY, ORDINARY) or "")


def test_records_may_decompress_to_exactly_what_a_consumer_can_read():
    frame = compress(records_of_size(DECOMPRESSED_BYTES_MAX), Compression.ZSTD)
    assert refusal(frame, Compression.ZSTD, ORDINARY) is None
    longer = frame + compress(b"\0", Compression.ZSTD)
    assert refusal(longer, Compression.ZSTD, ORDINARY) == (
        "MESSAGE_TOO_LARGE: the records decompress to more than 134217728 bytes; "
        "send smaller batches"
    )


@pytest.mark.parametrize("codec", CODECS, ids=lambda codec: codec.name)
def test_only_a_leader_refuses_more_than_128_mib(codec):
    part = compress(bytes(1 << 20), codec)
    is_lz4 = codec is Compression.LZ4  # it may have only one frame
    frame = part[:7] + part[7:-4] * 129 + part[-4:] if is_lz4 else part * 129
    config = LogConfig(max_message_bytes=8 << 20) if codec is Compression.SNAPPY else ORDINARY
    assert "more than 134217728 bytes" in (refusal(frame, codec, config) or "")
    assert check_replicated(batch_of(frame, codec), 0, -1, "t-0")


def test_a_paused_check_keeps_its_records_while_another_batch_is_checked():
    class Interrupting(Pace):
        def step(self, count):
            assert refusal(compress(b"\xff" * 5_000, Compression.ZSTD), Compression.ZSTD, ORDINARY)

    batch = batch_of(compress(RECORDS, Compression.ZSTD), Compression.ZSTD)
    assert prepare(batch, ORDINARY, NOW, Interrupting()).result() is batch


def test_a_decompression_bomb_is_refused_with_bounded_memory():
    bomb = compress(bytes(16 << 20), Compression.ZSTD) * 128  # 2 GiB
    before = resource.getrusage(resource.RUSAGE_SELF).ru_maxrss
    assert (refusal(bomb, Compression.ZSTD, ORDINARY) or "").startswith("MESSAGE_TOO_LARGE")
    unit_bytes = 1 if sys.platform == "darwin" else 1024
    assert (resource.getrusage(resource.RUSAGE_SELF).ru_maxrss - before) * unit_bytes < 200 << 20


@pytest.mark.parametrize("frame", [LINKED, TWO_FRAMES], ids=["linked", "two frames"])
def test_a_stored_frame_that_java_cannot_read_is_replicated_and_read(frame):
    batch = batch_of(frame)
    [(_, header, _)] = check_replicated(batch, 0, -1, "t-0")
    if frame is TWO_FRAMES and cramjam.lz4.decompress(frame).read() != RECORDS:
        pytest.skip("this cramjam reads only one frame")
    assert len(list(iter_records(batch, 0, header))) == 6
