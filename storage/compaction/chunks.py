"""Reads the source segments of a compaction pass as *chunks*: runs of whole, verified batches.

A pass reads its segments twice (cleaner.py), and verifying each batch both times would be slow. A
*boundary* is the end of a batch, with the CRC-32C of the file up to that position. One comparison
with that CRC verifies a whole chunk. If a segment has block checksums (segments/blocks.py), they
supply the boundaries. Otherwise all its batches are verified once, before any is used, and that
check computes the boundaries.

This fast check accepts only a flawless segment. If it finds anything unusual, or if a chunk fails
its CRC, the reader falls back on the *walk*: the slower reading of checked_batches.py, batch by
batch. The walk reports damage. It also restores a corrupted base offset that still lies within a
gap between batches.
"""

from __future__ import annotations

import os
from collections.abc import Iterable, Iterator
from struct import Struct
from typing import Final, NamedTuple

from crc32c import crc32c

from ottla.core.errors import DecodeError
from ottla.record.batch import (
    ATTRIBUTES_POSITION,
    HEADER_SIZE,
    LENGTH_OVERHEAD,
    MAGIC,
    BatchHeader,
    read_header,
)
from storage import names
from storage.compaction.job import CompactionJob, SourceSegment
from storage.segments.checked_batches import BatchWalker, Damage, epoch_span, matches_leader_epochs
from storage.segments.checksums import (
    RunningChecksums,
    has_lost_block_boundaries,
    load_block_checksums,
)
from storage.segments.entries import DIGEST_FIELDS_STRUCT, DIGEST_MASK
from storage.segments.saved_offsets import OffsetsFileReader, read_entries
from storage.segments.scan import read_filling_bad_pages
from storage.vfs import Buffer, OpenMode, Vfs

CHUNK_BYTES = 256 << 10
"""The size of a chunk. Only a chunk's last batch or block may extend beyond this size."""
# A larger batch is not read at once, since its length field may be wrong.
_UNCHECKED_READ_BYTES_MAX: Final = 16 << 20
# The most boundaries that are cached: 5 MB of memory, for 8 GiB of segments. Further segments are
# verified again in each reading.
_BOUNDARIES_MAX: Final = 32_768
# base offset, length, leader epoch, magic, CRC, last offset delta
_BATCH_HEADER_STRUCT: Final = Struct(">qiibI2xi")


class Chunk(NamedTuple):
    """The batches of the offsets from `base_offset` (inclusive) to `next_offset` (exclusive)."""

    data: bytes
    base_offset: int
    next_offset: int


class _ChunkBoundary(NamedTuple):
    """The end of a batch, and the CRC-32C of the file up to there."""

    position: int
    next_offset: int
    crc: int


class DigestMismatch(DecodeError):
    """The batches of a source segment do not match the digest that was recorded for it."""


class ChunkReader:
    """Reads the source segments of one compaction pass, with one open file at a time.

    `source` is the segment that was read last.
    """

    def __init__(self, vfs: Vfs, job: CompactionJob) -> None:
        self._vfs = vfs
        self._job = job
        self.source = job.sources[0]
        self._boundaries: dict[SourceSegment, list[_ChunkBoundary]] = {}
        self._boundary_count = 0
        self._digests = {source: source.digest for source in job.sources}
        """The expected digest (checksum) of each source.

        If it is unknown, the first reading stores the digest that it computes, and the second
        reading must find the same one.
        """

    def read(self, sources: Iterable[SourceSegment]) -> Iterator[Chunk]:
        """Yield the chunks of the sources.

        Raises DecodeError if a batch contradicts its CRC, its neighbours or the epochs.
        """
        for source in sources:
            self.source = source
            file = self._vfs.open(self._path(names.LOG_SUFFIX), OpenMode.READ)
            batches = BatchWalker(
                file,
                source.size,
                source.base_offset,
                source.next_offset,
                epochs=self._job.epochs,
                window_bytes=CHUNK_BYTES,
            )
            start = _ChunkBoundary(0, source.base_offset, 0)
            for end in self._chunk_boundaries_of(batches):
                size = end.position - start.position
                data = read_filling_bad_pages(file, size, start.position)
                if len(data) != size or crc32c(data, start.crc) != end.crc:
                    break
                yield Chunk(data, start.next_offset, end.next_offset)
                start = end
            if start.next_offset < source.next_offset:
                yield from self._chunks_verifying_each_batch(batches, start.next_offset)

    def _path(self, suffix: str) -> str:
        return os.path.join(self._job.folder, names.segment_name(self.source.base_offset) + suffix)

    def _chunk_boundaries_of(self, batches: BatchWalker) -> list[_ChunkBoundary]:
        """Return the end of each chunk, or an empty list if the source needs the slow walk."""
        boundaries = self._boundaries.get(self.source) or self._block_boundaries()
        if boundaries is None:
            boundaries = self._check_all_batches(batches)
            if self._boundary_count + len(boundaries) <= _BOUNDARIES_MAX:
                self._boundaries[self.source] = boundaries
                self._boundary_count += len(boundaries)
        return boundaries

    def _block_boundaries(self) -> list[_ChunkBoundary] | None:
        """Return the ends of the chunks from the source's block checksums, or None if it
        has none.
        """
        source, path = self.source, self._path(names.CHECKSUMS_SUFFIX)
        if not source.has_blocks or source.digest is None:
            return None
        offsets = source.base_offset, source.next_offset
        blocks = load_block_checksums(self._vfs, path, *offsets, source.size, source.digest)
        if has_lost_block_boundaries(blocks):
            return None
        boundaries, position = [], 0
        while position < source.size:
            position, offset, crc, _ = blocks.ceiling(position + CHUNK_BYTES) or blocks.last
            boundaries.append(_ChunkBoundary(position, offset, crc))
        return boundaries

    def _is_expected_digest(self, digest: int) -> bool:
        """Whether `digest` is the source's expected checksum.

        If none is known, it becomes that checksum.
        """
        if self._digests[self.source] is None:
            self._digests[self.source] = digest
        return self._digests[self.source] == digest

    def _check_all_batches(self, batches: BatchWalker) -> list[_ChunkBoundary]:
        """Check all batches of the source, and return its boundaries.

        Returns an empty list if any batch is not flawless.
        """
        source, epochs = self.source, self._job.epochs
        unpack, pack_digest = _BATCH_HEADER_STRUCT.unpack_from, DIGEST_FIELDS_STRUCT.pack
        # An earlier compaction saved the base offsets of the batches next to gaps, because no CRC
        # covers a base offset. Each such batch must still have its saved offset.
        saved_entries = read_entries(self._vfs, self._path(names.OFFSETS_SUFFIX), batches, 0)
        no_entry = source.size, 0, 0
        saved_position, saved_offset, _ = next(saved_entries, no_entry)
        boundaries: list[_ChunkBoundary] = []
        position = file_crc = digest = 0
        offset = source.base_offset
        checked_epoch, checked_epoch_end = None, 0
        while position < source.size:
            data = _read_unchecked_bytes(batches, position)
            start, data_size, saved_start = 0, len(data), saved_position - position
            while start + HEADER_SIZE <= data_size:
                base_offset, size, leader_epoch, magic, crc, delta = unpack(data, start)
                size += LENGTH_OVERHEAD
                end = start + size
                if end > data_size:
                    break
                if base_offset < offset or delta < 0 or size < HEADER_SIZE or magic != MAGIC:
                    return []
                if crc32c(data[start + ATTRIBUTES_POSITION : end]) != crc:
                    return []
                if leader_epoch != checked_epoch or base_offset >= checked_epoch_end:
                    if not matches_leader_epochs(epochs, leader_epoch, base_offset):
                        return []
                    checked_epoch, checked_epoch_end = (
                        leader_epoch,
                        epoch_span(epochs, base_offset)[1],
                    )
                if start >= saved_start:
                    if start > saved_start or base_offset != source.base_offset + saved_offset:
                        return []
                    saved_position, saved_offset, _ = next(saved_entries, no_entry)
                    saved_start = saved_position - position
                digest += crc32c(pack_digest(base_offset, size, leader_epoch, crc))
                start, offset = end, base_offset + delta + 1
            if not start:
                return []
            position += start
            file_crc = crc32c(memoryview(data)[:start], file_crc)
            boundaries.append(_ChunkBoundary(position, offset, file_crc))
        digest = file_crc if source.has_blocks else digest & DIGEST_MASK
        return (
            boundaries if offset == source.next_offset and self._is_expected_digest(digest) else []
        )

    def _chunks_verifying_each_batch(self, batches: BatchWalker, offset: int) -> Iterator[Chunk]:
        """Yield the chunks from `offset` on, verifying each batch separately."""
        # Verify the digest of the whole segment first, because the caller may stop reading before
        # the end.
        for _ in self._walk(batches):
            pass
        data = bytearray()
        for batch, header in self._walk(batches):
            if header.next_offset > offset:
                data += batch
                if len(data) >= CHUNK_BYTES or header.next_offset == self.source.next_offset:
                    yield Chunk(bytes(data), offset, header.next_offset)
                    data, offset = bytearray(), header.next_offset

    def _walk(self, batches: BatchWalker) -> Iterator[tuple[Buffer, BatchHeader]]:
        """Yield each verified batch with its header.

        Raises DigestMismatch at the end if the checksum of the whole segment is wrong.
        """
        path = self._path(names.LOG_SUFFIX)
        saved = OffsetsFileReader(self._vfs, self._path(names.OFFSETS_SUFFIX), batches)
        sums = RunningChecksums.empty(self.source.base_offset, has_blocks=self.source.has_blocks)
        batch: Buffer | None
        for position, header in batches.walk():
            if isinstance(header, Damage) or (batch := batches.bytes_of(position, header)) is None:
                raise DecodeError(f"the batch at byte {position} of {path} has changed")
            if (offset := saved.offset_of(position, header)) != header.base_offset:
                batch = offset.to_bytes(8) + batch[8:]
                header = read_header(batch)
            sums.add(header, batch)
            yield batch, header
        if not self._is_expected_digest(sums.digest):
            raise DigestMismatch(f"{path} has other batches than were written")


def _read_unchecked_bytes(batches: BatchWalker, position: int) -> bytes:
    """Read a chunk's worth of unchecked bytes, or the batch at `position` if that is larger."""
    bytes_left = batches.size - position
    data = read_filling_bad_pages(batches.file, min(CHUNK_BYTES, bytes_left), position)
    if len(data) >= HEADER_SIZE:
        size = _BATCH_HEADER_STRUCT.unpack_from(data)[1] + LENGTH_OVERHEAD
        if len(data) < size <= min(bytes_left, _UNCHECKED_READ_BYTES_MAX):
            return read_filling_bad_pages(batches.file, size, position)
    return data
