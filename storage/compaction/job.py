"""The job and the results of a compaction: plain data, sent as JSON lines between processes."""

from __future__ import annotations

import json
from collections.abc import Mapping
from dataclasses import asdict, dataclass, field
from typing import TypeAlias

from ottla.core.errors import DecodeError
from storage.config import NEVER
from storage.manifest.deletions import NO_REPLICA_LIMITS, PendingTombstones, TombstoneRemovalLimits
from storage.segments.entries import (
    ManifestSegmentEntry,
    SegmentFingerprint,
    TransactionIndexChecksum,
)
from storage.segments.transaction_index import AbortedTransaction


@dataclass(frozen=True, slots=True)
class SourceSegment:
    """A sealed, synced segment. `next_offset` is exclusive; the next segment begins there."""

    base_offset: int
    next_offset: int
    size: int
    digest: int | None = None
    """The digest of the segment (segments/entries.py), or None if it is unknown."""
    has_blocks: bool = False
    """Whether the segment has block checksums. If not, `digest` is a digest of batch headers."""


@dataclass(frozen=True, slots=True)
class ProducerLastBatch:
    """Identifies the batch that compaction must keep, so that a producer's state can be rebuilt.

    It is the producer's last data batch, or its last transaction marker if `last_offset` is None.
    """

    last_offset: int | None
    producer_epoch: int


@dataclass(frozen=True, slots=True)
class CompactionJob:
    """One pass over a log.

    `sources` begin with the log's first segment. They have no gap, and all lie below the last
    stable offset. An earlier pass has already processed everything below `dirty_offset`.
    `producers` and `aborted` describe the whole log. `aborted` is in the order of the abort
    markers. `timestamp_ms` is the wall time with which the delete horizons of tombstones and
    markers are compared. Sizes are in bytes.
    """

    folder: str
    sources: tuple[SourceSegment, ...]
    dirty_offset: int
    producers: Mapping[int, ProducerLastBatch]
    aborted: tuple[AbortedTransaction, ...]
    timestamp_ms: int
    delete_retention_ms: int
    segment_bytes: int
    segment_index_bytes: int
    index_interval_bytes: int
    keys_max: int
    limits: TombstoneRemovalLimits = NO_REPLICA_LIMITS
    end_offset: int = NEVER
    """Keys from this offset on are left to a later pass."""
    epochs: tuple[tuple[int, int], ...] = ()
    """The pairs of leader epoch and start offset with which the batches must agree."""
    sort_bytes_max: int = 0
    """The disk space in which more than `keys_max` keys may be sorted."""
    has_blocks: bool = False
    """Whether the cleaned segments get the checksums of blocks."""
    merge_boundaries: tuple[int, ...] = ()
    """The base offsets of the sources that must not be merged with the source before them."""
    erase_below_offset: int | None = None
    """If set, the pass compacts nothing. It erases the records below this offset from its only
    source (erasure.py), which may reach beyond the last stable offset.
    """

    def encode(self) -> str:
        return json.dumps(asdict(self))

    @classmethod
    def decode(cls, text: str) -> CompactionJob:
        """Decode what `encode` returned. Raises DecodeError if `text` is anything else."""
        try:
            fields = json.loads(text)
            fields["sources"] = tuple(SourceSegment(**source) for source in fields["sources"])
            fields["aborted"] = tuple(
                AbortedTransaction(**transaction) for transaction in fields["aborted"]
            )
            fields["producers"] = {
                int(producer_id): ProducerLastBatch(**last)
                for producer_id, last in fields["producers"].items()
            }
            fields["limits"] = TombstoneRemovalLimits(*fields["limits"])
            fields["epochs"] = tuple(map(tuple, fields["epochs"]))
            fields["merge_boundaries"] = tuple(fields.get("merge_boundaries", ()))
            return cls(**fields)
        except (ValueError, TypeError, KeyError, AttributeError) as error:
            raise DecodeError(f"cannot read a compaction job: {error}") from error


@dataclass(frozen=True, slots=True)
class CleanedSegment:
    """A cleaned segment, synced as `*.cleaned`, that replaces the sources in its range."""

    base_offset: int
    next_offset: int
    content: SegmentFingerprint
    transactions: TransactionIndexChecksum
    removed_offset: int = 0
    """The offset after the last expired tombstone or marker that the pass removed here, or 0."""

    @property
    def entry(self) -> ManifestSegmentEntry:
        return ManifestSegmentEntry(
            self.base_offset, self.next_offset, self.content, self.transactions
        )


@dataclass(frozen=True, slots=True)
class Finished:
    """The end of a pass. Everything below `clean_offset` (exclusive) has been compacted."""

    clean_offset: int
    bytes_before: int
    bytes_after: int
    records_before: int
    records_after: int
    pending: PendingTombstones = field(default_factory=PendingTombstones)
    unreadable_offset: int | None = None
    """The base offset of the last batch that stays because its records cannot be read."""


@dataclass(frozen=True, slots=True)
class Damaged:
    """The result of a pass that found damage somewhere in [base_offset, end_offset)."""

    message: str
    base_offset: int = 0
    end_offset: int = NEVER
    is_foreign: bool = False
    """Whether the segment's batches are intact, but differ from the batches that were written."""


Outcome: TypeAlias = CleanedSegment | Finished | Damaged
_OUTCOMES: Mapping[str, type[CleanedSegment] | type[Finished] | type[Damaged]] = {
    "cleaned": CleanedSegment,
    "finished": Finished,
    "damaged": Damaged,
}


def encode_outcome(outcome: Outcome) -> str:
    """Return one line of JSON, without the line break."""
    (kind,) = (name for name, outcome_type in _OUTCOMES.items() if outcome_type is type(outcome))
    return json.dumps({"kind": kind, **asdict(outcome)})


def decode_outcome(line: str | bytes) -> Outcome:
    """Decode what `encode_outcome` returned. Raises DecodeError if `line` is anything else."""
    try:
        fields = json.loads(line)
        if "pending" in fields:
            fields["pending"] = PendingTombstones(*fields["pending"])
        if "content" in fields:
            fields["content"] = SegmentFingerprint(*fields["content"])
            fields["transactions"] = TransactionIndexChecksum(*fields["transactions"])
        return _OUTCOMES[fields.pop("kind")](**fields)
    except (ValueError, TypeError, KeyError, AttributeError) as error:
        raise DecodeError(f"cannot read the result of a compaction: {error}") from error
