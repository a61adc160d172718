"""What a manifest records about one segment. Pure.

Kafka's CRC covers neither a batch's offset, nor its length, nor its leader epoch, and says nothing
about the log to which the batch belongs. The *digest* of a segment covers all of these. It is the
sum, modulo 2**32, of the CRC-32C of these fields of each batch, big endian:

    base offset int64 | size uint32 | leader epoch int32 | CRC uint32

A sum lets a truncation subtract the batches that it removes.
"""

from __future__ import annotations

from struct import Struct
from typing import Final, NamedTuple

from crc32c import crc32c

from ottla.record.batch import BatchHeader

DIGEST_FIELDS: Final = Struct(">qIiI")
_MASK: Final = 0xFFFFFFFF


def digest_of(header: BatchHeader) -> int:
    """The share of one batch in a digest."""
    return crc32c(
        DIGEST_FIELDS.pack(header.base_offset, header.size, header.leader_epoch, header.crc)
    )


class Content(NamedTuple):
    """Identifies the batches in the first `size` bytes of a segment.

    A start compares the first and the last batch. Whoever reads all batches compares the digest.
    """

    size: int = 0
    digest: int = 0
    first_crc: int = 0
    last_crc: int = 0
    last_size: int = 0

    def plus(self, header: BatchHeader) -> Content:
        """The content after one more batch."""
        size, digest, first_crc, _, _ = self
        return Content(
            size + header.size,
            (digest + digest_of(header)) & _MASK,
            first_crc if size else header.crc,
            header.crc,
            header.size,
        )

    def cut(self, size: int, last: BatchHeader, removed_digest: int) -> Content:
        """The content up to the batch `last`. `removed_digest` is the sum of the later ones."""
        digest = (self.digest - removed_digest) & _MASK
        return Content(size, digest, self.first_crc, last.crc, last.size)


NO_BATCHES: Final = Content()


class GrowingContent:
    """The content of a segment. Appended batches are summed, so that they create no object."""

    __slots__ = ("_added_bytes", "_added_digest", "_base", "_last")

    def __init__(self, content: Content | None) -> None:
        self._base = content
        self._added_bytes = self._added_digest = 0
        self._last: BatchHeader | None = None

    def add(self, batch: BatchHeader) -> None:
        """Add any batch but a segment's first. The header must not change afterwards."""
        fields = DIGEST_FIELDS.pack(batch.base_offset, batch.size, batch.leader_epoch, batch.crc)
        self._added_digest += crc32c(fields)
        self._added_bytes += batch.size
        self._last = batch

    def total(self) -> Content | None:
        base, last = self._base, self._last
        if base is None or last is None:
            return base
        digest = (base.digest + self._added_digest) & _MASK
        return Content(base.size + self._added_bytes, digest, base.first_crc, last.crc, last.size)


class TransactionSum(NamedTuple):
    """The size and the CRC-32C of a segment's index of aborted transactions."""

    size: int = 0
    crc: int = 0


NO_ABORTS: Final = TransactionSum()
DAMAGED_SUM: Final = TransactionSum(-1)
"""The index has to be rebuilt, whatever its file contains."""


class SegmentEntry(NamedTuple):
    """The synced part of a segment: the offsets [`base_offset`, `end_offset`)."""

    base_offset: int
    end_offset: int
    content: Content | None = None
    """None while it is unknown: after an import or a repair, until all batches have been read."""
    transactions: TransactionSum | None = None
    """None if it is unknown. An absent index then does not prove that nothing was aborted."""
