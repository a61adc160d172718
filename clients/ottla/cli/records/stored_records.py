"""Reads the records that a topic has when `ottla consume` starts: a range, or its last records."""

from __future__ import annotations

import math
import sys
import time
from collections.abc import Callable, Iterator, Mapping
from typing import Final

from ottla.cli.terminal.output import note
from ottla.client.consuming.fetcher import ConsumerRecord
from ottla.core.text.positions import Position, cursor_text
from ottla.tools.search import Filter, Scan, TopicLog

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
        self.ranges = dict(ranges)

    def narrow(self, start: Position | None, until: Position | None) -> None:
        """Limit the ranges to the offsets from `start` (inclusive) to `until` (exclusive)."""
        starts, stops = self._resolve_position(start), self._resolve_position(until)
        for index, offsets in self.ranges.items():
            stop = min(stops.get(index, offsets.stop), offsets.stop)
            self.ranges[index] = range(min(starts.get(index, offsets.start), stop), stop)

    def keep_last(self, count: int) -> None:
        """Narrow the ranges to the newest `count` records that match.

        This reads the records from newest to oldest. Subtracting `count` from the end offsets would
        not work, because compaction and transactions leave gaps in the offsets. To limit memory,
        only the offsets are kept, and `read` fetches the records again.
        """
        newest_ranges: dict[int, range] = {}
        scan = Scan(self._log, self.ranges, self._filter, newest_first=True)
        while count and not scan.is_done:
            # The step has no time limit. A step that ran out of time could return an older match
            # before it has found a newer one.
            for record in scan.step(min(count, _RECORDS_PER_SCAN_STEP), seconds=math.inf):
                range_so_far = newest_ranges.get(record.partition)
                stop = record.offset + 1 if range_so_far is None else range_so_far.stop
                newest_ranges[record.partition] = range(record.offset, stop)
                count -= 1
        self.ranges = newest_ranges

    def read(self, count: int | None) -> Iterator[list[ConsumerRecord]]:
        """Yield up to `count` records in batches, oldest first."""
        if not self.ranges:
            return
        scan = Scan(self._log, self.ranges, self._filter)
        yield from self._scan_batches(scan, count)
        if self._is_interrupted() and not scan.is_done:
            note(f"Stopped before the end; to continue, use --from {cursor_text(scan.cursor)}")

    def _resolve_position(self, position: Position | None) -> Mapping[int, int]:
        return {} if position is None else self._log.positions(position, self.ranges)

    def _scan_batches(
        self, scan: Scan, remaining_count: int | None
    ) -> Iterator[list[ConsumerRecord]]:
        shown_at = time.monotonic()
        while not scan.is_done and remaining_count != 0 and not self._is_interrupted():
            records = scan.step(
                min(remaining_count or _RECORDS_PER_SCAN_STEP, _RECORDS_PER_SCAN_STEP),
                seconds=_SECONDS_PER_SCAN_STEP,
            )
            yield records
            if remaining_count is not None:
                remaining_count -= len(records)
            if records:
                shown_at = time.monotonic()
            elif time.monotonic() - shown_at >= _PROGRESS_SECONDS and sys.stderr.isatty():
                shown_at = time.monotonic()
                note(f"Searched {scan.searched:,} of {scan.searched + scan.left:,} offsets.")
