"""The direct decompression of a single lz4 block agrees with the library's reader of frames."""

from __future__ import annotations

import random
import struct
from functools import partial

import cramjam
import pytest

from ottla.core.errors import DecodeError
from ottla.record import compression, lz4
from ottla.record.compression import DECOMPRESSED_BYTES_MAX, Compression, decompress_to_view

TEXT = b"a record that repeats, " * 9
BLOCK = bytes(cramjam.lz4.compress_block(TEXT, store_size=False))
# The flags and the block size code that each client writes.
CLIENTS = {
    "Java and librdkafka": (0x60, 0x40),
    "kafka-python": (0x68, 0x40),
    "aiokafka": (0x70, 0x40),
    "franz-go": (0x64, 0x70),
}


def xxhash32(data: bytes) -> int:
    """Return the content checksum that the library writes for `data`."""
    return int.from_bytes(bytes(cramjam.lz4.compress(data))[-4:], "little")


def frame_of(
    block: bytes,
    content: bytes,
    flags: int = 0x60,
    size_code: int = 0x40,
    *,
    is_stored: bool = False,
    declared_size: int | None = None,
) -> bytes:
    descriptor = bytes([flags, size_code])
    if flags & 0x08:
        descriptor += struct.pack("<Q", len(content) if declared_size is None else declared_size)
    frame = lz4.MAGIC + descriptor + bytes([xxhash32(descriptor) >> 8 & 0xFF])
    frame += struct.pack("<I", len(block) | is_stored << 31) + block
    if flags & 0x10:
        frame += struct.pack("<I", xxhash32(block))
    return frame + bytes(4) + (struct.pack("<I", xxhash32(content)) if flags & 0x04 else b"")


def outcomes(frame: bytes, limit: int = DECOMPRESSED_BYTES_MAX, expected_bytes: int = 1 << 16):
    """Return the content or the error: first with the direct path, and then without it."""

    def outcome():
        try:
            view = memoryview(frame)
            return bytes(
                decompress_to_view(view, Compression.LZ4, limit, expected_bytes=expected_bytes)
            )
        except DecodeError as error:
            return type(error), str(error)

    direct = outcome()
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(lz4, "decompress_single_block", lambda *_: None)
        return direct, outcome()


def random_frame(rng: random.Random) -> tuple[bytes, int]:
    """Return a frame, which is often damaged, and the size of its original content."""
    size = rng.choice(
        [rng.randrange(40), rng.randrange(600), rng.randrange(600), 65_535 + rng.randrange(3)]
    )
    word = rng.randbytes(rng.choice([1, 3, 20, 300]))
    content = (word * (size // len(word) + 1))[:size]
    is_stored = rng.random() < 0.2
    block = content if is_stored else bytes(cramjam.lz4.compress_block(content, store_size=False))
    if rng.random() < 0.3:
        block = damaged(rng, block)
    flags = rng.choice([0x60, 0x60, 0x40 | rng.randrange(16) << 2, rng.randrange(256)])
    size_code = rng.choice([0x40, 0x40, 0x70, rng.randrange(16) << 4])
    frame = frame_of(block, content, flags, size_code, is_stored=is_stored)
    return (damaged(rng, frame) if rng.random() < 0.4 else frame), size


def damaged(rng: random.Random, data: bytes) -> bytes:
    at = rng.choice(
        [rng.randint(0, len(data)), rng.randrange(20), max(0, len(data) - rng.randrange(13))]
    )
    head, tail = data[:at], data[at:]
    return rng.choice(
        [
            head,
            head + tail[1:],
            head + rng.randbytes(1) + tail,
            head + rng.randbytes(1) + tail[1:],
            head + bytes(2) + tail[2:],
            data + data,
        ]
    )


@pytest.mark.parametrize("seed", range(4))
def test_both_paths_return_the_same_content_or_error(seed: int) -> None:
    rng, direct_count = random.Random(seed), 0
    for _ in range(1_500):
        frame, size = random_frame(rng)
        sizes = [0, max(0, size - 1), size, size + 1, size + 70, 1 << 16, 1 << 20, 1 << 20]
        limit, expected_bytes = rng.choice(sizes), rng.choice(sizes)
        direct, general = outcomes(frame, limit, expected_bytes)
        assert direct == general, (frame.hex(), limit, expected_bytes)
        direct_count += lz4.decompress_single_block(frame, min(limit, expected_bytes)) is not None
    assert direct_count > 100


@pytest.mark.parametrize("is_stored", [False, True])
@pytest.mark.parametrize("client", ["Java and librdkafka", "kafka-python"])
def test_small_frames_without_checksums_need_no_reader_of_frames(
    monkeypatch, client, is_stored
) -> None:
    frame = frame_of(TEXT if is_stored else BLOCK, TEXT, *CLIENTS[client], is_stored=is_stored)
    monkeypatch.delattr(compression, "_decompress_into")
    assert compression.decompress(frame, Compression.LZ4) == TEXT


@pytest.mark.parametrize("client", CLIENTS)
def test_both_paths_agree_on_every_changed_bit_and_every_cut(client: str) -> None:
    frame = frame_of(BLOCK, TEXT, *CLIENTS[client])
    assert outcomes(frame) == (TEXT, TEXT)
    for at, byte in enumerate(frame):
        changed = (frame[:at] + bytes([byte ^ 1 << bit]) + frame[at + 1 :] for bit in range(8))
        for other in (frame[:at], *changed):
            direct, general = outcomes(other)
            assert direct == general, other.hex()


with_size = partial(frame_of, BLOCK, TEXT, 0x68)
UNUSUAL_FRAMES = {
    "a size prefix in the block": frame_of(struct.pack("<I", len(TEXT)) + BLOCK, TEXT),
    "a size prefix before literals": frame_of(b"\x05\x00\x00\x00\x50hello", b"hello"),
    "a match before the start": frame_of(b"\x1fa\x02\x00\x10\xc0twelve bytes", b""),
    "a content size that is too low": with_size(declared_size=len(TEXT) - 1),
    "a content size that is too high": with_size(declared_size=len(TEXT) + 1),
    "a content size of 0": with_size(declared_size=0),
    "a content size of 2^63": with_size(declared_size=1 << 63),
    "a block above the header's limit": frame_of(
        bytes(cramjam.lz4.compress_block(bytes(65_537), store_size=False)), b""
    ),
    "a wrong content checksum": frame_of(BLOCK, TEXT + b"?", 0x64),
    "a header checksum that covers the magic": lz4.MAGIC
    + b"\x60\x40\x1a"
    + frame_of(BLOCK, TEXT)[7:],
    "no end mark": frame_of(BLOCK, TEXT)[:-4],
    "a second block": frame_of(BLOCK, TEXT)[:-4] + frame_of(BLOCK, TEXT)[7:],
    "a second frame": frame_of(BLOCK, TEXT) * 2,
    "trailing bytes": frame_of(BLOCK, TEXT) + bytes(4),
}


@pytest.mark.parametrize("name", UNUSUAL_FRAMES)
def test_an_unusual_frame_is_left_to_the_library(name: str) -> None:
    assert lz4.decompress_single_block(UNUSUAL_FRAMES[name], DECOMPRESSED_BYTES_MAX) is None


def test_a_match_at_distance_zero_reveals_no_earlier_content() -> None:
    assert compression.decompress(frame_of(BLOCK, TEXT), Compression.LZ4) == TEXT
    direct, general = outcomes(frame_of(b"\x1f?\x00\x00\x80\xc0TWELVE BYTES", b""))
    assert direct == general
    assert not isinstance(direct, bytes) or b"record" not in direct
