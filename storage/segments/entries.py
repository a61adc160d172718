"""What a log's manifest, the file that lists its segments, records about one segment. Pure.

Kafka's CRC covers neither a batch's offset, nor its length, nor its leader epoch, and says nothing
about the log to which the batch belongs. The *digest* of a segment covers all of these. From
`metadata.version` 30 on, it is the CRC-32C of all its bytes (blocks.py). A segment that was begun
at a lower version has a *digest of headers*: the sum, modulo 2**32, of the CRC-32C of these fields
of each batch, big endian:

    base offset int64 | size uint32 | leader epoch int32 | CRC uint32
"""

from __future__ import annotations

from struct import Struct
from typing import Final, NamedTuple

from crc32c import crc32c

from ottla.record.batch import BatchHeader

DIGEST_FIELDS_STRUCT: Final = Struct(">qIiI")
DIGEST_MASK: Final = 0xFFFFFFFF


def header_digest(header: BatchHeader) -> int:
    """Return the CRC of a batch's header fields, which is added to a digest of headers."""
    return crc32c(
        DIGEST_FIELDS_STRUCT.pack(header.base_offset, header.size, header.leader_epoch, header.crc)
    )


class SegmentFingerprint(NamedTuple):
    """Identifies the batches in the first `size` bytes of a segment.

    Recovery compares the first and the last batch. A read of all batches compares the digest.
    """

    size: int = 0
    digest: int = 0
    first_crc: int = 0
    last_crc: int = 0
    last_size: int = 0
    has_blocks: bool = False
    """Whether the segment has block checksums. If not, `digest` is a digest of headers."""


EMPTY_SEGMENT_FINGERPRINT: Final = SegmentFingerprint()


class TransactionIndexChecksum(NamedTuple):
    """The size and the CRC-32C of a segment's index of aborted transactions."""

    size: int = 0
    crc: int = 0


EMPTY_TXN_INDEX_CHECKSUM: Final = TransactionIndexChecksum()
DAMAGED_INDEX_CHECKSUM: Final = TransactionIndexChecksum(-1)
"""The checksum of an index that has to be rebuilt, whatever its file contains."""


class ManifestSegmentEntry(NamedTuple):
    """The synced part of a segment: the offsets [`base_offset`, `end_offset`)."""

    base_offset: int
    end_offset: int
    content: SegmentFingerprint | None = None
    """The segment's expected size and checksums.

    It is None after a repair, or after the log has received its first manifest, until all batches
    have been read.
    """
    transactions: TransactionIndexChecksum | None = None
    """The checksum of the transaction index, or None if it is unknown.

    If it is unknown, an absent index does not prove that nothing was aborted.
    """
