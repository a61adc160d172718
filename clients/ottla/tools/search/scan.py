"""Finds the matching records of a topic, oldest or newest first. The work is split into *steps*,
each limited in time and size.

Each partition is read in *windows*, which are ranges of whole batches. A log can only be read
forwards. A scan from the newest record therefore guesses how many offsets fill a window, and
corrects the guess after each fetch.

The filter's *sieve* is a fast test on raw bytes, which rejects data that cannot contain a match. It
tests many batches at once, then single batches, then single records. Only the records that pass are
decoded.

Within a partition, records are returned in offset order. Partitions are merged by timestamp: the
scan always continues in the partition that has progressed least.

A scan *in order* returns a match only when all other partitions have been searched up to its time.
All steps together are then sorted by time, provided that each partition is. Sorting a partition's
late records would need unbounded memory, and a cursor could not describe the progress.

Any other scan returns matches as soon as it can. It searches a key's own partitions first, and a
step that runs out of time returns all that it has found.
"""

from __future__ import annotations

import contextlib
import heapq
import math
import time
from collections import deque
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field
from functools import cache
from typing import Final

from ottla.client.consuming.fetcher import ConsumerRecord
from ottla.core.errors import DecodeError
from ottla.record.batch import ATTRIBUTES_POSITION, COMPRESSION_MASK, HEADER_SIZE, read_header
from ottla.record.compression import Buffer, Compression, compress, decompress
from ottla.tools.search.filter import Filter
from ottla.tools.search.topic_log import Batch, Fetched, TopicLog, narrow

STEP_BYTES: Final = 4 * 1024 * 1024
"""The size limit of a step's result. The record that reaches it is the step's last."""
PENDING_BYTES: Final = 8 * 1024 * 1024
"""The size limit of the pending matches of all partitions together. Each partition may keep one
record, whatever its size.
"""
WINDOW_BYTES_MIN: Final = 64 * 1024
WINDOW_BYTES_MAX: Final = 512 * 1024
"""The largest window. A broker copies a response for the console several times, and its other
clients wait meanwhile.
"""
WINDOW_FETCHES_MAX: Final = 4
GROUP_BYTES: Final = 256 * 1024
"""About how many decompressed bytes the sieve tests at once."""
RUN_BATCHES: Final = 128
"""How many consecutive batches are considered together, so that one test may reject them all."""
UNFILTERED_SECONDS: Final = 10.0
"""How long a step without a filter may take, instead of the caller's limit. The long limit lets the
step read every partition, and so return the records in timestamp order. A filter that only compares
timestamps has this limit too, until it rejects a record.
"""
SORTED_KEY_SEARCH_OFFSETS_MAX: Final = 100_000
"""The most offsets (inclusive) in which a waiting user's search for a key runs in order."""
_CODEC_POSITION: Final = ATTRIBUTES_POSITION + 1


def size_of(record: ConsumerRecord) -> int:
    """Estimate how much memory a record needs, in bytes."""
    headers = sum(len(name) + len(value or b"") + 100 for name, value in record.headers)
    return len(record.key or b"") + len(record.value or b"") + headers + 100


def is_large_key_search(log: TopicLog, ranges: Mapping[int, range], wanted: Filter | None) -> bool:
    """Return whether a scan in order would delay the first matches of a key too much.

    Such a scan reads all partitions, although the matches are almost always in one of them.
    """
    if wanted is None or len(ranges) < 2 or not wanted.key_partitions(len(log.partitions)):
        return False
    return log.count(ranges) > SORTED_KEY_SEARCH_OFFSETS_MAX


@dataclass(slots=True)
class _PartitionScan:
    index: int
    unread: range
    is_preferred: bool
    """Whether the partition is searched first, because the wanted key probably is in it."""
    timestamp: float
    """The timestamp at the place that was read last. It is infinite before the first record."""
    window_bytes: int
    pending: deque[ConsumerRecord] = field(default_factory=deque)
    """Matches that were not returned yet."""
    bytes_per_offset: float = 1_000.0
    """The estimate from which a backward scan computes how many offsets fill a window."""
    is_sampled: bool = False
    """Whether `_warn_if_sample_undecodable` has run for this partition."""


class Scan:
    """One search through a topic.

    `ranges` has the offsets to search in each partition, which must lie within the result of
    `log.ranges`. `on_window` is called after each window, to show the progress of a long step.
    With `in_order`, the order of the matches takes precedence over returning them early.
    """

    def __init__(
        self,
        log: TopicLog,
        ranges: Mapping[int, range],
        wanted: Filter | None = None,
        newest_first: bool = False,
        on_window: Callable[[Scan], None] | None = None,
        *,
        in_order: bool = False,
    ) -> None:
        self._in_order = in_order
        self._on_window = on_window
        self._is_selective = wanted is not None and wanted.reads_contents
        """Whether the caller's time limit applies (`UNFILTERED_SECONDS`)."""
        self._log = log
        self._filter = wanted or None
        self._backwards = newest_first
        preferred = wanted.key_partitions(len(log.partitions)) if wanted and not in_order else set()
        timestamp = math.inf if newest_first else -math.inf
        window_bytes = WINDOW_BYTES_MIN * (4 if self._is_selective else 1)
        self._partitions = [
            _PartitionScan(index, offsets, index in preferred, timestamp, window_bytes)
            for index, offsets in ranges.items()
        ]
        self._ranges = dict(ranges)

    @property
    def cursor(self) -> dict[int, int]:
        """For each partition, the offset at which the scan continues.

        It is the start of the remaining range, or its exclusive end if the scan goes from the
        newest record.
        """
        return {
            index: offsets.stop if self._backwards else offsets.start
            for index, offsets in self._remaining_ranges().items()
        }

    @property
    def left(self) -> int:
        """The number of offsets left to search, without the gaps of unclean elections.

        With compaction or transactions, it exceeds the number of records.
        """
        return self._log.count(self._remaining_ranges())

    @property
    def searched(self) -> int:
        return self._log.count(self._ranges) - self.left

    @property
    def is_done(self) -> bool:
        return not any(self._remaining_ranges().values())

    def step(
        self, limit: int, seconds: float = 1.0, bytes_max: int = STEP_BYTES
    ) -> list[ConsumerRecord]:
        """Return the next matches: up to `limit` and `bytes_max`, or those found in `seconds`.

        Every step makes progress. It overruns its time by at most one window or one record. A scan
        in order first needs up to `seconds` more, and one window of each partition. Raises
        DecodeError at an unreadable batch, after the matches before it have been returned.
        """
        if self._in_order:
            self._open_partitions(limit, seconds)
        started = time.monotonic()
        queue = [
            self._heap_entry(n)
            for n, partition in enumerate(self._partitions)
            if self._remaining_offsets(partition)
        ]
        heapq.heapify(queue)
        records: list[ConsumerRecord] = []
        size_bytes = 0
        is_past_deadline = False
        while queue and len(records) < limit and size_bytes < bytes_max:
            number = heapq.heappop(queue)[-1]
            partition = self._partitions[number]
            if partition.pending:
                records.append(partition.pending.popleft())
                size_bytes += size_of(records[-1])
            elif is_past_deadline and self._in_order:
                break  # this partition may have a match that precedes the pending ones
            elif is_past_deadline:
                continue
            else:
                deadline = self._deadline(started, seconds)
                try:
                    self._search(partition, limit, deadline)
                except DecodeError:  # the scan reaches this batch again after the earlier matches
                    if not (records or partition.pending):
                        raise
                    if not partition.pending:
                        break
                is_past_deadline = time.monotonic() >= deadline
                if self._on_window is not None:
                    self._on_window(self)
            if partition.pending or partition.unread:
                heapq.heappush(queue, self._heap_entry(number))
        return records

    def skip_newest(self, count: int) -> None:
        """Move the cursor of each partition to the first of its last `count` records.

        The scan must be new, go from the newest record, and have no filter. Subtracting `count`
        from an offset would not work: transaction markers and aborted records have offsets too, and
        compaction and unclean elections leave gaps.
        """
        for partition in self._partitions:
            unread = partition.unread
            if count >= len(unread):
                self._mark_searched(partition, unread.start, unread.stop)
            remaining_count = count
            while remaining_count and partition.unread:
                remaining_count -= self._skip_window(partition, remaining_count)
                if self._on_window is not None:
                    self._on_window(self)

    def _skip_window(self, partition: _PartitionScan, count_max: int) -> int:
        """Skip up to `count_max` records of the last unread window, and return their number."""
        window, batches = self._fetch_last_unread(partition)
        unread, count = partition.unread, 0
        for batch in batches:
            header = read_header(batch)
            # The header counts a batch's records, so only a batch at a boundary is decoded.
            if count + header.record_count < count_max and header.next_offset <= unread.stop:
                count += header.record_count
                continue
            plain = bytes(self._log.unpack(batch))
            for record in self._log.records(partition.index, batch, plain, unread, backwards=True):
                count += 1
                if count == count_max:
                    self._mark_searched(partition, record.offset, unread.stop)
                    return count
        self._mark_searched(partition, window.start, window.stop)
        partition.window_bytes = min(WINDOW_BYTES_MAX, partition.window_bytes * 4)
        return count

    def _deadline(self, started: float, seconds: float) -> float:
        return started + (seconds if self._is_selective else UNFILTERED_SECONDS)

    def _open_partitions(self, limit: int, seconds: float) -> None:
        """Search the first window of each partition, to learn the time at which it continues.

        No partition is left out when the time is up. A cursor has no timestamps, so a scan that
        resumes from it would open the same partitions again, and never return a match.
        """
        started = time.monotonic()
        for partition in self._partitions:
            if partition.unread and math.isinf(partition.timestamp):
                with contextlib.suppress(DecodeError):  # `step` reaches this batch again
                    self._search(partition, limit, self._deadline(started, seconds))
                if self._on_window is not None:
                    self._on_window(self)

    def _heap_entry(self, number: int) -> tuple[bool, float, bool, int]:
        """Return a partition's entry in the heap. The partition with the least entry is next."""
        partition = self._partitions[number]
        timestamp = partition.pending[0].timestamp if partition.pending else partition.timestamp
        timestamp = -timestamp if self._backwards else timestamp
        return not partition.is_preferred, timestamp, not partition.pending, number

    def _remaining_ranges(self) -> dict[int, range]:
        return {
            partition.index: self._remaining_offsets(partition) for partition in self._partitions
        }

    def _remaining_offsets(self, partition: _PartitionScan) -> range:
        unread = partition.unread
        if not partition.pending:
            return unread
        offset = partition.pending[0].offset
        return range(unread.start, offset + 1) if self._backwards else range(offset, unread.stop)

    def _mark_searched(self, partition: _PartitionScan, start: int, stop: int) -> None:
        """Remove the offsets from `start` to `stop` (exclusive) from `partition.unread`."""
        unread = partition.unread
        if self._backwards:
            partition.unread = range(unread.start, max(unread.start, min(start, unread.stop)))
        else:
            partition.unread = range(min(unread.stop, max(stop, unread.start)), unread.stop)

    def _search(self, partition: _PartitionScan, limit: int, deadline: float) -> None:
        """Search one window, or the part of it for which there is time and memory."""
        window, batches = (
            self._fetch_last_unread if self._backwards else self._fetch_first_unread
        )(partition)
        if batches and not partition.is_sampled:
            self._warn_if_sample_undecodable(partition, batches[0])
        unread_before = partition.unread
        bytes_left = PENDING_BYTES // len(self._partitions)
        for group, payloads in self._unpack_in_groups(batches):
            for record in self._candidates(partition, group, payloads):
                self._mark_searched(partition, record.offset, record.offset + 1)
                partition.timestamp = record.timestamp
                if self._filter is None or self._filter.matches(record):
                    partition.pending.append(record)
                    bytes_left -= size_of(record)
                else:
                    self._is_selective = True
                if len(partition.pending) >= limit or bytes_left <= 0:
                    partition.window_bytes = max(WINDOW_BYTES_MIN, partition.window_bytes // 2)
                    return
                if time.monotonic() >= deadline:
                    return
            last_header = read_header(group[-1])
            self._mark_searched(partition, last_header.base_offset, last_header.next_offset)
            if self._filter is not None:
                # Also backwards: with LogAppendTime, `base_timestamp` is the time of no record.
                partition.timestamp = last_header.max_timestamp
            if time.monotonic() >= deadline and partition.unread != unread_before:
                return
        self._mark_searched(partition, window.start, window.stop)
        partition.window_bytes = min(WINDOW_BYTES_MAX, partition.window_bytes * 4)

    def _warn_if_sample_undecodable(self, partition: _PartitionScan, batch: Batch) -> None:
        """Decode one value, so that an unknown schema causes a warning.

        The sieve drops records with an unknown schema silently.
        """
        partition.is_sampled = True
        if self._filter is None or self._filter.sieve is None:
            return
        with contextlib.suppress(DecodeError):  # the scan reports it, if the batch can match
            payload = bytes(self._log.unpack(batch))
            records = self._log.records(
                partition.index, batch, payload, partition.unread, backwards=False, passes=None
            )
            if (first := next(iter(records), None)) is not None:
                self._filter.decoder.value(first, "auto")

    def _fetch(self, partition: _PartitionScan, offsets: range, bytes_max: int) -> Fetched:
        sieve = self._filter.sieve if self._filter else None
        return self._log.fetch(partition.index, offsets, bytes_max, sieve.passes if sieve else None)

    def _fetch_first_unread(self, partition: _PartitionScan) -> tuple[range, list[Batch]]:
        fetched = self._fetch(partition, partition.unread, partition.window_bytes)
        return fetched.offsets, fetched.batches

    def _fetch_last_unread(self, partition: _PartitionScan) -> tuple[range, list[Batch]]:
        """Fetch the last unread batches, and return their offsets and the batches in reverse.

        The window's width is a guess, because compaction leaves gaps of any length.
        """
        unread = partition.unread
        width = min(len(unread), math.ceil(partition.window_bytes / partition.bytes_per_offset))
        while True:
            window_start = start = fetched_end = unread.stop - width
            batches: list[Batch] = []
            size_bytes = 0
            for attempt in range(WINDOW_FETCHES_MAX):
                expected_bytes = (unread.stop - fetched_end) * partition.bytes_per_offset * 1.1
                # If the previous fetch did not reach the end of the window, request more bytes.
                fetch_bytes = max(round(expected_bytes), size_bytes * attempt, WINDOW_BYTES_MIN)
                offsets = range(fetched_end, unread.stop)
                fetched = self._fetch(
                    partition, offsets, min(fetch_bytes, WINDOW_BYTES_MAX * 5 // 4)
                )
                batches += fetched.batches
                size_bytes += fetched.size_bytes
                start, fetched_end = min(start, fetched.offsets.start), fetched.offsets.stop
                if fetched_end == unread.stop:
                    measured = size_bytes / (fetched_end - start)
                    partition.bytes_per_offset = max(
                        measured, partition.bytes_per_offset / 16, 1e-9
                    )
                    return range(start, fetched_end), batches[::-1]
            # The fetches did not reach the end of the window, so try a narrower one.
            width = max(1, min((fetched_end - window_start) // 2, unread.stop - fetched_end))
            partition.bytes_per_offset = size_bytes / (fetched_end - start) or 1.0

    def _unpack_in_groups(self, batches: list[Batch]) -> Iterator[tuple[list[Batch], list[Buffer]]]:
        """Yield batches with their unpacked records, about GROUP_BYTES at a time.

        Batches that cannot have a match may come without their records.
        """
        bytes_max = GROUP_BYTES if self._is_selective else 0
        for start in range(0, len(batches), RUN_BATCHES):
            run = batches[start : start + RUN_BATCHES]
            if self._prefilter_rejects_batches(run):
                yield run, []
                continue
            first = size_bytes = 0
            payloads: list[Buffer] = []
            for end, batch in enumerate(run, 1):
                is_compressed = batch[_CODEC_POSITION] & COMPRESSION_MASK
                payloads.append(self._log.unpack(batch) if is_compressed else batch[HEADER_SIZE:])
                size_bytes += len(payloads[-1])
                if size_bytes >= bytes_max or end == len(run):
                    yield run[first:end], payloads
                    first, size_bytes, payloads = end, 0, []

    def _prefilter_rejects_batches(self, run: list[Batch]) -> bool:
        """Return whether the sieve rejects all of these batches. Returns False if that is unknown.

        Each call of a decompressor costs about 10 µs, which dominates for small batches. The
        batches are therefore concatenated, and decompressed with one call for each codec.
        """
        sieve = self._filter.sieve if self._filter else None
        if sieve is None or len(run) < RUN_BATCHES // 8 or sum(map(len, run)) > GROUP_BYTES:
            return False
        payloads = []
        for codec_number in {batch[_CODEC_POSITION] & COMPRESSION_MASK for batch in run}:
            if codec_number not in _multi_frame_codecs():
                return False
            parts = [
                b[HEADER_SIZE:]
                for b in run
                if b[_CODEC_POSITION] & COMPRESSION_MASK == codec_number
            ]
            try:
                payloads.append(
                    decompress(b"".join(parts), Compression(codec_number), GROUP_BYTES * 8)
                )
            except DecodeError:
                return False
        return not sieve.passes(b"".join(payloads))

    def _candidates(
        self, partition: _PartitionScan, group: list[Batch], payloads: list[Buffer]
    ) -> Iterator[ConsumerRecord]:
        """Yield the records of `group` that pass the sieve. `payloads` has each batch's records."""
        sieve = self._filter.sieve if self._filter else None
        passes = sieve.passes if sieve else None

        def part_passes(part: range) -> bool:
            return passes is None or passes(b"".join(payloads[part.start : part.stop]))

        numbers = range(len(payloads))
        if numbers and part_passes(numbers):
            # `narrow` yields the batches that pass, and skips rejected ranges of batches as a
            # whole.
            for number in narrow(numbers, part_passes, backwards=False):
                yield from self._log.records(
                    partition.index,
                    group[number],
                    bytes(payloads[number]),
                    partition.unread,
                    backwards=self._backwards,
                    passes=passes,
                )


@cache
def _multi_frame_codecs() -> set[Compression]:
    """Return the codecs whose library reads several frames as one. Raw snappy has no frames."""
    codecs = set(Compression) - {Compression.SNAPPY}
    return {codec for codec in codecs if decompress(compress(b"a", codec) * 2, codec) == b"aa"}
