"""Computes and stores a segment's checksums: the digest for the manifest, and one for each block.

Checksums are computed only from checked batches in memory. `N.checksums` has the blocks of a
segment that is larger than one block. It is written in place with the indexes. If it is lost, torn
or outdated, readers walk over the batches, and the next scrub writes it again.

The *digest* is the checksum of the whole segment, which the log's manifest file stores as part of
the segment's *content* (`SegmentFingerprint`). An older segment has only a *digest of headers*, and
no blocks (entries.py). A *block* is about 32 KiB of a segment's batches, with one checksum. A
*walk* reads and checks a segment's batches one by one. A *scrub* is the periodic read of all logs
that looks for damage. A *run* is a sequence of batches of one leader epoch, which a checksum has
already verified and which are appended together.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import NamedTuple

from crc32c import crc32c

from ottla.record.batch import BatchHeader, iter_headers, read_header
from storage import names
from storage.segments.blocks import CRC32C_KEEP_GIL_MODE, BlockBoundary, BlockChecksums, checksum
from storage.segments.entries import (
    DIGEST_MASK,
    EMPTY_SEGMENT_FINGERPRINT,
    SegmentFingerprint,
    header_digest,
)
from storage.segments.indexes import IndexWrite
from storage.segments.runs import BatchRun
from storage.segments.scan import last_header, read_filling_bad_pages
from storage.segments.segment_files import SegmentFiles
from storage.vfs import Buffer, OpenMode, Vfs, VfsFile, write_all

BLOCK_BYTES = 32 * 1024
"""A block ends with the batch that reaches this size. A reader checks the partial blocks at both
ends of its read batch by batch. Larger blocks would therefore cost more time, and smaller blocks
more memory.
"""
_FILE_BYTES_MAX = 64 << 20


class RunningChecksums:
    """Computes the checksums of a segment's batches, in order. Without `blocks`, only the headers
    are covered.
    """

    __slots__ = (
        "_block_end",
        "_first_crc",
        "_last_crc",
        "_last_size",
        "_max_timestamp",
        "_next_offset",
        "blocks",
        "digest",
        "size",
    )

    def __init__(self, content: SegmentFingerprint, blocks: BlockChecksums | None) -> None:
        """The last boundary of `blocks` must be the end of `content`."""
        self.size, self.digest, self._first_crc, self._last_crc, self._last_size, _ = content
        self.blocks = blocks
        _, self._next_offset, _, self._max_timestamp = (
            (0, 0, 0, -1) if blocks is None else blocks.last
        )
        self._block_end = self.size + BLOCK_BYTES

    @classmethod
    def empty(cls, base_offset: int, *, has_blocks: bool) -> RunningChecksums:
        return cls(EMPTY_SEGMENT_FINGERPRINT, BlockChecksums(base_offset) if has_blocks else None)

    @property
    def content(self) -> SegmentFingerprint:
        if not self.size:
            return EMPTY_SEGMENT_FINGERPRINT
        ends = self._first_crc, self._last_crc, self._last_size
        return SegmentFingerprint(self.size, self.digest, *ends, has_blocks=self.blocks is not None)

    def copy(self) -> RunningChecksums:
        copy = RunningChecksums(
            self.content, None if self.blocks is None else self.blocks.up_to(self.size)
        )
        copy._next_offset, copy._max_timestamp = self._next_offset, self._max_timestamp
        copy._block_end = self._block_end
        return copy

    def add(self, header: BatchHeader, batch: Buffer) -> None:
        if self.blocks is None:
            self.digest = (self.digest + header_digest(header)) & DIGEST_MASK
        else:
            # This is `checksum`, inlined to save a call.
            self.digest = crc32c(batch, self.digest, CRC32C_KEEP_GIL_MODE)
        self._advance(header.size, header, header, header.max_timestamp)

    def add_bytes(self, part: Buffer) -> None:
        """Add a part of a batch that is too large to keep in memory.

        After the last part, call `add` with the header and empty bytes.
        """
        if self.blocks is not None:
            self.digest = checksum(part, self.digest)

    def add_run(self, run: BatchRun) -> None:
        """Add the batches of a run. Only a digest of headers needs a walk over them."""
        if self.blocks is None:
            for _, header in iter_headers(run.batches):
                self.add(header, b"")
            return
        batches, start, added_bytes = run.batches, self.size, 0
        first, size = read_header(batches), len(batches)
        for position, end, _, max_timestamp, _ in run.marks:
            if start + end >= self._block_end or end == size:
                self.digest = checksum(batches[added_bytes:end], self.digest)
                self._advance(
                    end - added_bytes, first, read_header(batches, position), max_timestamp
                )
                added_bytes = end

    def add_blocks(self, data: memoryview, known: BlockChecksums) -> bool:
        """Add the next bytes, which end at a boundary of `known`.

        Returns False and adds nothing if the bytes up to that boundary do not match its checksum.
        """
        end = known.floor(self.size + len(data))
        if self.blocks is None or checksum(data, self.digest) != end.crc:
            return False
        last = last_header(data[max(known.floor(end.position - 1).position - self.size, 0) :])
        self.blocks.extend_boundaries_from(known, end.position)
        self.digest, self._block_end = end.crc, end.position + BLOCK_BYTES
        self._advance(len(data), last if self.size else read_header(data), last, end.max_timestamp)
        return True

    def _advance(self, size: int, first: BatchHeader, last: BatchHeader, timestamp: int) -> None:
        """Count `size` more bytes, whose first and last batch are given, and end the block if it is
        full.
        """
        if not self.size:
            self._first_crc = first.crc
        self.size += size
        self._last_crc, self._last_size = last.crc, last.size
        self._next_offset = last.base_offset + last.last_offset_delta + 1
        if timestamp > self._max_timestamp:
            self._max_timestamp = timestamp
        if self.size >= self._block_end:
            self.end_block()

    def end_block(self) -> None:
        """End the current block, so that a manifest with this digest can verify all blocks."""
        self._block_end = self.size + BLOCK_BYTES
        if self.blocks is not None and self.blocks.last.position < self.size:
            self.blocks.add(
                BlockBoundary(self.size, self._next_offset, self.digest, self._max_timestamp)
            )


class _StoredContent(NamedTuple):
    """A segment's content and end offset, from which its sums can be loaded."""

    content: SegmentFingerprint
    end_offset: int


class _SavedBlocks(NamedTuple):
    """The blocks that were saved, and how many of them the file has."""

    blocks: BlockChecksums
    block_count: int


class SegmentChecksums:
    """The checksums of one segment. Only the thread that owns the log changes them."""

    __slots__ = ("_base_offset", "_files", "_saved", "_stored", "_sums")

    def __init__(self, files: SegmentFiles, base_offset: int) -> None:
        self._files = files
        self._base_offset = base_offset
        self._sums: RunningChecksums | None = None
        self._stored: _StoredContent | None = None
        """The recorded content, which describes the segment until `_sums` is loaded."""
        self._saved: _SavedBlocks | None = None

    @property
    def content(self) -> SegmentFingerprint | None:
        """What the segment's file should hold, or None if that is unknown."""
        if (sums := self._sums) is not None:
            return sums.content
        return None if (stored := self._stored) is None else stored.content

    @property
    def sums(self) -> RunningChecksums | None:
        """The sums, or None if the content is unknown. The first use may read the file, and raise
        OSError.
        """
        if self._sums is None and self._stored is not None:
            content, end_offset = self._stored
            blocks = None
            if content.has_blocks:
                path = self._files.path_of(names.CHECKSUMS_SUFFIX)
                offsets = self._base_offset, end_offset
                blocks = load_block_checksums(
                    self._files.vfs, path, *offsets, content.size, content.digest
                )
                self._saved = _SavedBlocks(blocks, len(blocks))
            self._sums = RunningChecksums(content, blocks)
        return self._sums

    @property
    def blocks(self) -> BlockChecksums | None:
        return None if (sums := self.sums) is None else sums.blocks

    @property
    def blocks_if_in_memory(self) -> BlockChecksums | None:
        """The blocks if they are in memory, or else None. This never reads the file."""
        return None if (sums := self._sums) is None else sums.blocks

    def expect(self, content: SegmentFingerprint | None, end_offset: int) -> None:
        """Use the content that a manifest records, even if the sums of the batches differ."""
        if content != self.content:
            self._stored = None if content is None else _StoredContent(content, end_offset)
            self._sums = None
        self.end_block()

    def replace(self, sums: RunningChecksums | None) -> None:
        """Replace the sums. With None, the content becomes unknown."""
        self._sums, self._stored = sums, None

    def end_block(self) -> None:
        if self._sums is not None:
            self._sums.end_block()

    def plan_save(self) -> list[IndexWrite]:
        """Return the write of the file, if it lacks blocks."""
        sums = self._sums
        if sums is None or sums.blocks is None or self._is_saved(sums):
            return []
        saved, data = _SavedBlocks(sums.blocks, len(sums.blocks)), sums.blocks.encode()
        vfs, path = self._files.vfs, self._files.path_of(names.CHECKSUMS_SUFFIX)

        def write() -> list[VfsFile]:
            file = vfs.open(path, OpenMode.CREATE)
            file.truncate(0)
            write_all(file, data)
            return [file]

        def on_saved() -> None:
            self._saved = saved

        # A full disk must not fail a flush or a compaction.
        return [IndexWrite(write, on_saved, is_optional=True)]

    def is_file_intact(self, blocks: BlockChecksums, reopen: Callable[[VfsFile], VfsFile]) -> bool:
        """Whether the file has `blocks`, or no file is needed.

        Runs in any thread. Raises OSError.
        """
        path = self._files.path_of(names.CHECKSUMS_SUFFIX)
        is_one_block = blocks.last.position <= BLOCK_BYTES
        return is_one_block or _read_file(self._files.vfs, path, reopen) == blocks.encode()

    def mark_for_rewrite(self) -> None:
        """Make the next flush write the file, even if it was already saved."""
        self._saved = None

    def release(self) -> None:
        """Free the memory of a sealed segment's blocks, if the file has them."""
        sums = self._sums
        if sums is not None and sums.blocks is not None and self._is_saved(sums):
            end = sums.blocks.last
            if end.position == sums.size:
                self._stored = _StoredContent(sums.content, end.offset)
                self._sums = self._saved = None

    def _is_saved(self, sums: RunningChecksums) -> bool:
        """Whether the file has all blocks, or the segment is too small to need a file."""
        is_one_block = sums.size <= BLOCK_BYTES
        return is_one_block or self._saved == (sums.blocks, len(sums.blocks or ()))


def load_block_checksums(
    vfs: Vfs, path: str, base_offset: int, end_offset: int, size: int, crc: int
) -> BlockChecksums:
    """Read the blocks of a segment from its checksum file (see `BlockChecksums.decode`).

    Blocks the calling thread. Raises OSError.
    """
    data = _read_file(vfs, path) if size > BLOCK_BYTES else b""
    return BlockChecksums.decode(data, base_offset, end_offset, size, crc)


def has_lost_block_boundaries(blocks: BlockChecksums) -> bool:
    """Whether more than one block's worth of the segment's bytes has lost its boundaries."""
    return blocks.bytes_without_boundaries > BLOCK_BYTES


def _read_file(
    vfs: Vfs, path: str, reopen: Callable[[VfsFile], VfsFile] = lambda file: file
) -> bytes:
    try:
        file = vfs.open(path, OpenMode.READ)
    except FileNotFoundError:
        return b""
    return read_filling_bad_pages(reopen(file), min(file.size(), _FILE_BYTES_MAX), 0)
