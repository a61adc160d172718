"""Batches with a valid CRC whose compressed frame is unusual or damaged."""

import struct

from crc32c import crc32c

from ottla.record.batch import HEADER_SIZE
from ottla.record.build import build_batch
from ottla.record.compression import Compression, compress

NOW = 1_700_000_000_000
_PLAIN = bytes(build_batch([(b"k%d" % n, b"v" * 100, (), NOW) for n in range(6)]))
RECORDS = _PLAIN[HEADER_SIZE:]
LZ4 = compress(RECORDS, Compression.LZ4)
LINKED = bytes.fromhex("04224d184040c0") + LZ4[7:]
TWO_FRAMES = compress(RECORDS[:300], Compression.LZ4) + compress(RECORDS[300:], Compression.LZ4)
WRONG_CONTENT_CHECKSUM = bytes.fromhex("04224d186440a7") + LZ4[7:] + b"1234"


def batch_of(frame: bytes, codec: Compression = Compression.LZ4) -> memoryview:
    """The batch of `RECORDS`, with `frame` in their place."""
    batch = bytearray(_PLAIN[:HEADER_SIZE] + frame)
    struct.pack_into(">i", batch, 8, len(batch) - 12)
    struct.pack_into(">h", batch, 21, codec)
    struct.pack_into(">I", batch, 17, crc32c(batch[21:]))
    return memoryview(batch)


def lz4_of_tiny_blocks(data: bytes) -> bytes:
    """A frame with an uncompressed block for each byte."""
    return LZ4[:7] + b"".join(b"\x01\x00\x00\x80%c" % byte for byte in data) + bytes(4)
