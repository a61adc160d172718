"""The manifest of a log: which segments exist, and what was deleted on purpose. Pure.

The encoding is big endian. file.py adds the checksum.

    version uint16 | generation uint64 | topic id 16 bytes | partition uint32
    log start offset int64 | deleted below int64 | resets uint32
    trust uint8 | is refilling bool
    gap offset int64 | replay offset int64, -1: none
    pending swap: base offset int64, -1: none | end offset int64
    deletions are known bool | Removed, 2 × int64 | Pending, 4 × int64
    number of damaged ranges uint16 | number of segments uint32
    { base offset of a damaged range int64 }
    { base offset int64 | end offset int64
      size int64, -1: unknown | digest uint32 | first CRC uint32 | last CRC uint32 | its size uint32
      size of the transaction index int32, -1: damaged, -2: unknown | its CRC uint32
      from version 2 on: the digest is the CRC of all bytes bool }

Version 1 is written for as long as no segment has such a digest, so release 0.5.0 reads the
manifests of `metadata.version` 29.

A *digest* is a checksum of a whole segment (segments/entries.py). A *swap* replaces segments with a
rewritten one, whose files are first written as `*.cleaned`. A *damaged range* is a span of offsets
whose bytes are corrupt or missing. `Removed` and `Pending` are the fields of `RemovedTombstones`
and `PendingTombstones` (deletions.py). *Marker files* are the small files that replace the manifest
below `metadata.version` 29; they are unrelated to transaction markers.
"""

from __future__ import annotations

import struct
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field, replace
from functools import lru_cache
from itertools import pairwise
from typing import Any, Final

from ottla.core.errors import DecodeError
from ottla.core.identifiers import Uuid
from storage.errors import NewerFormat
from storage.manifest.deletions import PendingTombstones, RemovedTombstones, TombstoneState
from storage.manifest.trust import LogTrust
from storage.segments.entries import (
    EMPTY_SEGMENT_FINGERPRINT,
    ManifestSegmentEntry,
    SegmentFingerprint,
    TransactionIndexChecksum,
)

VERSION: Final = 2
_HEADER_STRUCT: Final = struct.Struct(">HQ16sI qqI B? qq qq ?6q HI")
_OFFSET_STRUCT: Final = struct.Struct(">q")
_SEGMENT_ENTRY_STRUCT: Final = struct.Struct(">qq qIIII iI")
_SEGMENT_ENTRY_V2_STRUCT: Final = struct.Struct(_SEGMENT_ENTRY_STRUCT.format + "?")
SEGMENT_ENTRY_BYTES_MIN: Final = _SEGMENT_ENTRY_STRUCT.size
"""The smallest size of a segment's entry."""
_NO_OFFSET: Final = -1
_UNKNOWN_CONTENT: Final = SegmentFingerprint(size=-1)
_UNKNOWN_INDEX_CHECKSUM: Final = TransactionIndexChecksum(size=-2)


@dataclass(frozen=True, slots=True)
class Manifest:
    """The log manifest: the segments that a log's folder should contain, and the log's start.

    `segments` follow each other without a gap, and everything that they list is synced. The last
    one may have grown since. It and the unlisted segments after it are the *tail*.
    """

    topic_id: Uuid
    partition: int
    generation: int = 0
    """A number that rises with every write. It is 0 if the folder has no manifest, and marker files
    hold these facts.
    """
    start_offset: int = 0
    deleted_below: int = 0
    """Everything below this offset was deleted on purpose.

    It is at most `start_offset`. The records between the two offsets may exist on other replicas.
    """
    resets: int = 0
    """How often the log start offset was lowered or reset.

    If a copy of the manifest has a lower count, recovery ignores the start offset of that copy.
    """
    trust: LogTrust = LogTrust.SOUND
    is_refilling: bool = False
    """Whether the log is being refilled from the archive (the cluster's backup storage).

    Until that ends, the log may lack archived records, even after a clean stop.
    """
    gap_offset: int = 0
    """No append has skipped offsets at or above this offset.

    No CRC covers a batch's offset. Only this field distinguishes a flipped bit in the last batch
    from a gap that was copied from a compacted log. It never decreases, because a power cut can
    undo a truncation.
    """
    replay_offset: int | None = None
    """The offset from which the producer state and the aborted transactions must be rebuilt,
    because damaged batches were skipped. None if no rebuild is pending.
    """
    damaged_offsets: tuple[int, ...] = ()
    """The base offsets of damaged ranges.

    Recovery only examines the log at these offsets, so a stale offset does no harm.
    """
    pending_swap: tuple[int, int] | None = None
    """(base offset, end offset) of a segment whose `*.cleaned` files are replacing others."""
    deletions: TombstoneState | None = field(default_factory=TombstoneState)
    """The log's removed and pending tombstones and transaction markers, or None if unknown."""
    segments: tuple[ManifestSegmentEntry, ...] = ()

    @property
    def synced_offset(self) -> int:
        """The end of the listed segments. Everything below this offset is synced."""
        return self.segments[-1].end_offset if self.segments else 0

    def changed(self, **fields: Any) -> Manifest:
        """Return a copy with these fields replaced, or this object if nothing would change."""
        for name, value in fields.items():
            if getattr(self, name) != value:
                return replace(self, **fields)
        return self

    def started_at(self, start_offset: int, deleted_below: int) -> Manifest:
        """Return the manifest with `start_offset` and `deleted_below` raised to these values.

        The segments stay listed until they are removed.
        """
        return self.changed(
            start_offset=max(self.start_offset, start_offset),
            deleted_below=max(self.deleted_below, deleted_below),
        )

    def with_start_lowered(self, offset: int) -> Manifest:
        """Return the manifest with its start lowered to `offset`, if the start is above it."""
        return (
            self.with_start_reset(offset, self.deleted_below)
            if offset < self.start_offset
            else self
        )

    def with_start_reset(self, start_offset: int, deleted_below: int) -> Manifest:
        """Return the manifest with a new log start, which may be lower, and count the reset."""
        deleted_below, resets = min(deleted_below, start_offset), self.resets + 1
        return self.changed(start_offset=start_offset, deleted_below=deleted_below, resets=resets)

    def with_gap_offset(self, gap_offset: int) -> Manifest:
        """Return the manifest after an append has skipped the offsets just below `gap_offset`."""
        return self.changed(gap_offset=max(self.gap_offset, gap_offset))

    def with_growing_tail(
        self, rolled: Sequence[ManifestSegmentEntry], tail: ManifestSegmentEntry
    ) -> Manifest:
        """Return the manifest with the synced segments `rolled`, followed by a growing one.

        The growing segment keeps its recorded size, and gets the transaction index of `tail`.
        """
        recorded = self.entry_at(tail.base_offset) or empty_segment_entry(tail.base_offset)
        return self.changed(segments=(*rolled, recorded._replace(transactions=tail.transactions)))

    def without_segments_below(self, offset: int) -> Manifest:
        """Return the manifest after retention has deleted the segments below `offset`."""
        kept_entries = tuple(entry for entry in self.segments if entry.base_offset >= offset)
        return self.started_at(offset, offset).changed(segments=kept_entries)

    def truncated(self, offset: int, content: SegmentFingerprint | None) -> Manifest:
        """Return the manifest after a truncation to `offset`.

        `content` describes the rest of the cut segment.
        """
        kept_entries = [entry for entry in self.segments if entry.base_offset < offset]
        if kept_entries and kept_entries[-1].end_offset > offset:
            kept_entries[-1] = kept_entries[-1]._replace(end_offset=offset, content=content)
        return self.with_start_lowered(offset).changed(segments=tuple(kept_entries))

    def with_segments_swapped(self, entry: ManifestSegmentEntry) -> Manifest:
        """Return the manifest after `entry` has replaced the segments in its range.

        If the replaced segments are not listed yet, the manifest is returned unchanged.
        """
        if not any(listed.base_offset == entry.base_offset for listed in self.segments):
            return self
        before = (listed for listed in self.segments if listed.base_offset < entry.base_offset)
        after = (listed for listed in self.segments if listed.base_offset >= entry.end_offset)
        return self.changed(segments=(*before, entry, *after))

    def without_segment_digest(self, base_offset: int) -> Manifest:
        """Return the manifest without the size and digest of one segment.

        A repair needs this before it writes other batches into the segment.
        """
        entries = (
            entry._replace(content=None) if entry.base_offset == base_offset else entry
            for entry in self.segments
        )
        return self.changed(segments=tuple(entries))

    def entry_at(self, base_offset: int) -> ManifestSegmentEntry | None:
        """Return the entry with this base offset, or None. The search begins at the end."""
        return next((e for e in reversed(self.segments) if e.base_offset == base_offset), None)


def empty_segment_entry(base_offset: int) -> ManifestSegmentEntry:
    """Return the entry of a segment whose name is synced, but whose batches are not."""
    return ManifestSegmentEntry(base_offset, base_offset, EMPTY_SEGMENT_FINGERPRINT)


def encode(manifest: Manifest) -> bytes:
    deletions = manifest.deletions or TombstoneState()
    has_blocks = any(entry.content and entry.content.has_blocks for entry in manifest.segments)
    head = _HEADER_STRUCT.pack(
        VERSION if has_blocks else 1,
        manifest.generation,
        manifest.topic_id,
        manifest.partition,
        manifest.start_offset,
        manifest.deleted_below,
        manifest.resets,
        manifest.trust,
        manifest.is_refilling,
        manifest.gap_offset,
        _NO_OFFSET if manifest.replay_offset is None else manifest.replay_offset,
        *(manifest.pending_swap or (_NO_OFFSET, _NO_OFFSET)),
        manifest.deletions is not None,
        *deletions.removed,
        *deletions.pending,
        len(manifest.damaged_offsets),
        len(manifest.segments),
    )
    damaged = map(_OFFSET_STRUCT.pack, manifest.damaged_offsets)
    entry_bytes = _SEGMENT_ENTRY_V2_STRUCT.size if has_blocks else _SEGMENT_ENTRY_STRUCT.size
    entries = (_encode_entry(entry)[:entry_bytes] for entry in manifest.segments)
    return b"".join((head, *damaged, *entries))


def _encode_entry(entry: ManifestSegmentEntry) -> bytes:
    content, transactions = (
        entry.content or _UNKNOWN_CONTENT,
        entry.transactions or _UNKNOWN_INDEX_CHECKSUM,
    )
    offsets = entry.base_offset, entry.end_offset
    return _SEGMENT_ENTRY_V2_STRUCT.pack(*offsets, *content[:5], *transactions, content.has_blocks)


def decode(data: bytes, name: str = "a manifest") -> Manifest:
    """Decode a manifest. Raises DecodeError, or NewerFormat if a newer release wrote it."""
    if (version := int.from_bytes(data[:2])) > VERSION:
        raise NewerFormat(name, version, VERSION)
    try:
        return _decode(data)
    except (struct.error, ValueError) as error:
        raise DecodeError(f"{name} is damaged: {error}") from error


@lru_cache(maxsize=1)  # a start decodes a file, and then its equal copy in the checkpoints
def _decode(data: bytes) -> Manifest:
    fields = _HEADER_STRUCT.unpack_from(data)
    version, generation, topic_id, partition, start, deleted_below, resets = fields[:7]
    trust, is_refilling, gap_offset, replay_offset, swap_base, swap_end = fields[7:13]
    knows_deletions = fields[13]
    deletions = TombstoneState(RemovedTombstones(*fields[14:16]), PendingTombstones(*fields[16:20]))
    damaged_count, segment_count = fields[20:]
    entries_start = _HEADER_STRUCT.size + damaged_count * _OFFSET_STRUCT.size
    entry = _SEGMENT_ENTRY_STRUCT if version < 2 else _SEGMENT_ENTRY_V2_STRUCT
    if len(data) != entries_start + segment_count * entry.size:
        raise ValueError(f"it has {len(data)} bytes")
    damaged = _OFFSET_STRUCT.iter_unpack(data[_HEADER_STRUCT.size : entries_start])
    segments = tuple(_decode_entries(entry.iter_unpack(data[entries_start:])))
    if any(
        previous.end_offset != following.base_offset for previous, following in pairwise(segments)
    ):
        raise ValueError("its segments do not follow each other")
    return Manifest(
        topic_id,
        partition,
        generation=generation,
        start_offset=start,
        deleted_below=deleted_below,
        resets=resets,
        trust=LogTrust(trust),
        is_refilling=is_refilling,
        gap_offset=gap_offset,
        replay_offset=None if replay_offset == _NO_OFFSET else replay_offset,
        damaged_offsets=tuple(offset for (offset,) in damaged),
        pending_swap=None if swap_base == _NO_OFFSET else (swap_base, swap_end),
        deletions=deletions if knows_deletions else None,
        segments=segments,
    )


def _decode_entries(rows: Iterable[tuple[Any, ...]]) -> Iterable[ManifestSegmentEntry]:
    for base_offset, end_offset, *rest in rows:
        content, transactions = (
            SegmentFingerprint(*rest[:5], *rest[7:]),
            TransactionIndexChecksum(*rest[5:7]),
        )
        yield ManifestSegmentEntry(
            base_offset,
            end_offset,
            None if content == _UNKNOWN_CONTENT else content,
            None if transactions == _UNKNOWN_INDEX_CHECKSUM else transactions,
        )
