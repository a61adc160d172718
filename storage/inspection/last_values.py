"""Compares two replicas that compacted their logs independently, by the last value of each key.

Each replica chooses when to compact. Their batches may therefore differ although both are correct.
They must agree on the last record of every key below the offset up to which they are compared, with
these exceptions:

- if the last record of a key is a tombstone, one replica may have removed it
  (`delete.retention.ms`);
- if a key has a record above that offset, the record below it may have been removed;
- transaction markers and the records of aborted transactions are ignored.

Keys are stored as 16-byte digests, at most `KEYS_IN_MEMORY_MAX` at a time. A log with more keys is
read several times, each time for another part of the keys.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from hashlib import blake2b
from operator import itemgetter

from ottla.core.errors import DecodeError
from ottla.record.batch import iter_records
from storage.inspection.batches import StoredBatch
from storage.producers.markers import note_batch, read_marker
from storage.producers.state import ProducerState

KEYS_IN_MEMORY_MAX = 500_000
"""The largest number of digests in memory for one replica, about 150 MB."""
_DIGEST_SIZE = 16

BatchSource = Callable[[], Iterator[StoredBatch]]
"""Returns the batches of one replica, from the start at each call."""


@dataclass(slots=True)
class _LastRecord:
    """The last record of a key below the end offset.

    `has_later_record` means that the key also has a record at or above the end offset.
    """

    offset: int
    value: bytes | None  # digest; None for a tombstone
    has_later_record: bool


class _TooManyKeys(Exception):
    pass


def first_last_value_mismatch(
    first: BatchSource, other: BatchSource, end_offset: int, keys_max: int = KEYS_IN_MEMORY_MAX
) -> tuple[int, str] | None:
    """Return (offset, difference) of the lowest offset where last records differ, or None.

    Raises DecodeError if records cannot be read.
    """
    parts = 1
    while True:
        try:
            disagreements = [
                _disagreement_in_key_subset(first, other, end_offset, part, parts, keys_max)
                for part in range(parts)
            ]
        except _TooManyKeys:
            parts *= 2
            continue
        return min((item for item in disagreements if item is not None), default=None)


def _disagreement_in_key_subset(
    first: BatchSource, other: BatchSource, end_offset: int, part: int, parts: int, keys_max: int
) -> tuple[int, str] | None:
    left = _last_records(first, end_offset, part, parts, keys_max)
    right = _last_records(other, end_offset, part, parts, keys_max)
    lowest: tuple[int, str] | None = None
    for key in left.keys() | right.keys():
        difference = _describe_difference(left.get(key), right.get(key))
        if difference is not None and (lowest is None or difference < lowest):
            lowest = difference
    return lowest


def _describe_difference(
    first: _LastRecord | None, other: _LastRecord | None
) -> tuple[int, str] | None:
    """Return (offset, text) if the last records of one key contradict each other, or else None."""
    if first is None or other is None:
        only = first or other
        if only is None or only.value is None or only.has_later_record:
            return None
        return only.offset, "only one replica has the last record of its key"
    if (
        (first.offset, first.value) == (other.offset, other.value)
        or first.has_later_record
        or other.has_later_record
    ):
        return None
    if first.offset == other.offset:
        return first.offset, "the last records of its key have different values"
    older, newer = sorted((first, other), key=lambda last: last.offset)
    return older.offset, f"the last record of its key is at offset {newer.offset} in the other"


def _last_records(
    batches: BatchSource, end_offset: int, part: int, parts: int, keys_max: int
) -> dict[bytes, _LastRecord]:
    """Return the last record of each key in one part of the keys, by the key's digest.

    The keys are divided into `parts` by their digests. Raises _TooManyKeys if this part has more
    than `keys_max`.
    """
    aborted = _aborted_ranges(batches)
    last_records: dict[bytes, _LastRecord] = {}
    for batch in batches():
        header = batch.header
        if header.is_control or not header.record_count:
            continue
        if batch.data is None:
            raise DecodeError(f"the batch at offset {header.base_offset} is too large")
        if header.is_transactional and _is_aborted(
            aborted.get(header.producer_id, ()), header.base_offset
        ):
            continue
        for record in iter_records(batch.data, 0, header):
            if record.key is None:
                continue
            key = blake2b(record.key, digest_size=_DIGEST_SIZE).digest()
            if int.from_bytes(key[:8], "big") % parts != part:
                continue
            previous = last_records.get(key)
            if record.offset >= end_offset:
                if previous is not None:
                    previous.has_later_record = True
                else:
                    last_records[key] = _LastRecord(record.offset, None, True)
            else:
                value = record.value
                digest = (
                    None if value is None else blake2b(value, digest_size=_DIGEST_SIZE).digest()
                )
                last_records[key] = _LastRecord(record.offset, digest, False)
            if len(last_records) > keys_max:
                raise _TooManyKeys
    return last_records


def _is_aborted(ranges: Sequence[tuple[int, int]], offset: int) -> bool:
    """Whether `offset` is in one of a producer's ranges, which are sorted and disjoint."""
    number = bisect_right(ranges, offset, key=itemgetter(0)) - 1
    return number >= 0 and offset <= ranges[number][1]


def _aborted_ranges(batches: BatchSource) -> dict[int, list[tuple[int, int]]]:
    """Return (first offset, offset of the marker) of the aborted transactions by producer id."""
    by_producer: dict[int, list[tuple[int, int]]] = {}
    producers = ProducerState()
    for batch in batches():
        header = batch.header
        if not header.is_transactional or batch.data is None:
            continue
        aborted = note_batch(producers, header, read_marker(batch.data, 0, header), 0)
        if aborted is not None:
            ranges = by_producer.setdefault(aborted.producer_id, [])
            ranges.append((aborted.first_offset, aborted.last_offset))
    return by_producer
