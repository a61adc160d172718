"""Reads the records that a topic has when `ottla consume` starts: a range, or its last records."""

from __future__ import annotations

import sys
import time
from collections.abc import Callable, Iterator, Mapping
from typing import Final

from ottla.cli.terminal.output import note
from ottla.client.consuming.fetcher import ConsumerRecord
from ottla.core.text.positions import Position, cursor_text, time_text
from ottla.tools.search import Filter, Scan, TopicLog
from ottla.tools.search.offsets import offsets_at
from ottla.tools.search.scan import is_large_key_search

_RECORDS_PER_SCAN_STEP: Final = 2_000
_SECONDS_PER_SCAN_STEP: Final = 0.5
_PROGRESS_SECONDS: Final = 3.0


class StoredRecords:
    """Reads the stored records of a topic. `ranges` has the offsets that are left to read.

    The ranges are fixed at the start, so the read ends even if producers are faster.

    `wanted` selects the records, or is None for all. A `Scan` reads the ranges in limited steps.
    """

    def __init__(
        self,
        log: TopicLog,
        ranges: Mapping[int, range],
        wanted: Filter | None,
        is_interrupted: Callable[[], bool],
    ) -> None:
        self._log = log
        self._filter = wanted
        self._is_interrupted = is_interrupted
        self._timestamps = wanted.timestamps if wanted else None
        self._shown_at = time.monotonic()
        """When the command last printed records or its progress."""
        self._has_only_last = False
        self.ranges = dict(ranges)
        self.next_offsets = {index: offsets.stop for index, offsets in ranges.items()}
        """Where a command continues that also prints new records."""

    def narrow(self, start: Position | None, until: Position | None) -> None:
        """Limit the ranges to the offsets from `start` (inclusive) to `until` (exclusive).

        A time in `until` sets no limit, because a record with an earlier timestamp may be at any
        later offset. The filter compares the timestamps.
        """
        if until is not None and until.moment is not None:
            until = None
        starts, stops = self._resolve_position(start), self._resolve_position(until)
        for index, offsets in self.ranges.items():
            # The start may lie behind an open transaction, and so beyond the stored records.
            self.next_offsets[index] = max(offsets.stop, starts.get(index, 0))
            stop = min(stops.get(index, offsets.stop), offsets.stop)
            self.ranges[index] = range(min(starts.get(index, offsets.start), stop), stop)

    def keep_last(self, count: int) -> None:
        """Narrow the ranges to the newest `count` records that match.

        This reads the records from newest to oldest. Subtracting `count` from the end offsets would
        not work, because compaction and transactions leave gaps in the offsets. To limit memory,
        only the offsets are kept, and `read` fetches the records again.
        """
        newest_ranges: dict[int, range] = {}
        scan = Scan(
            self._log,
            self.ranges,
            self._filter,
            newest_first=True,
            on_window=self._show_progress,
            in_order=True,
        )
        while count and not scan.is_done:
            for record in scan.step(min(count, _RECORDS_PER_SCAN_STEP)):
                range_so_far = newest_ranges.get(record.partition)
                stop = record.offset + 1 if range_so_far is None else range_so_far.stop
                newest_ranges[record.partition] = range(record.offset, stop)
                count -= 1
        self.ranges = newest_ranges
        self._has_only_last = True

    def has_at_least(self, count: int) -> bool:
        """Return whether the ranges have `count` records that match."""
        scan = Scan(self._log, self.ranges, self._filter, on_window=self._show_progress)
        return sum(map(len, self._scan_batches(scan, count))) == count

    def read(self, count: int | None) -> Iterator[list[ConsumerRecord]]:
        """Yield up to `count` records in batches, merging the partitions by time.

        A search for a key in a large topic yields the records of the key's partitions first.
        """
        if not self.ranges:
            return
        in_order = self._has_only_last or not is_large_key_search(
            self._log, self.ranges, self._filter
        )
        scan = Scan(
            self._log, self.ranges, self._filter, on_window=self._show_progress, in_order=in_order
        )
        yield from self._scan_batches(scan, count)
        if self._is_interrupted() and not scan.is_done:
            note(f"Stopped before the end; to continue, use --from {cursor_text(scan.cursor)}")
            if self._timestamps is not None and self._timestamps.start > 0:
                start = time_text(self._timestamps.start)
                note(f"That also prints late records with timestamps before {start}.")

    def _resolve_position(self, position: Position | None) -> Mapping[int, int]:
        if position is None:
            return {}
        return offsets_at(self._log, position, self.ranges, self._show_progress)

    def _scan_batches(
        self, scan: Scan, remaining_count: int | None
    ) -> Iterator[list[ConsumerRecord]]:
        while not scan.is_done and remaining_count != 0 and not self._is_interrupted():
            records = scan.step(
                min(remaining_count or _RECORDS_PER_SCAN_STEP, _RECORDS_PER_SCAN_STEP),
                seconds=_SECONDS_PER_SCAN_STEP,
            )
            yield records
            if remaining_count is not None:
                remaining_count -= len(records)
            if records:
                self._shown_at = time.monotonic()

    def _show_progress(self, scan: Scan) -> None:
        """Report the progress after a silence: on a terminal, and always for a range of time."""
        is_due = time.monotonic() - self._shown_at >= _PROGRESS_SECONDS
        if is_due and (sys.stderr.isatty() or self._timestamps is not None):
            self._shown_at = time.monotonic()
            note(f"Searched {scan.searched:,} of {scan.searched + scan.left:,} offsets.")
