"""Reads the records that a console URL selects, for topics, exports, dead letters and audits.

A search runs in time-limited *steps*, one for each page request. A *cursor* holds, for each
partition, the offset at which the next step continues.

A page claims to be sorted by time only if it and all pages before it are. The link to the next page
therefore has the parameter `reached`: the last timestamp so far, or "unsorted".
"""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from itertools import pairwise
from typing import Final
from zoneinfo import ZoneInfo

from broker.http.site.problems import Problem
from broker.web.console.columns import parse_columns
from broker.web.console.page import PageRequest, parse_number
from broker.web.console.rows import RecordRowBuilder
from broker.web.records.reading import UserTopicReader, decoder_for
from ottla.client.consuming.fetcher import ConsumerRecord
from ottla.client.model import IsolationLevel
from ottla.core.text.positions import (
    Moment,
    Position,
    cursor_text,
    parse_partitions,
    resembles_time_of_day,
    selected_timestamps,
    time_text,
)
from ottla.tools.search import Filter, Scan
from ottla.tools.search.offsets import needed_end
from ottla.tools.search.scan import is_large_key_search

FILTER_PARAMETERS: Final = ("key", "text", "path", "equals", "filter")
PARTITIONS_PER_PAGE_MAX: Final = 256
"""The most partitions that a page reads. A link carries an offset for each partition."""
RECORDS_PER_PAGE: Final = 50
FIRST_SEARCH_STEP_SECONDS: Final = 1.5
SEARCH_STEP_SECONDS: Final = 3.0
"""The duration of each later step of a search. Steps are long, because each looks up offsets and
begins with small fetches.
"""
EXPORT_WAIT_MS: Final = 5_000
"""How long an export waits for open transactions. A browser shows nothing meanwhile."""
_UNSORTED: Final = "unsorted"
_BEYOND_ANY_LOG: Final = 10**18 - 1
"""The highest offset that a cursor can have."""


@dataclass(frozen=True, slots=True)
class SearchResult:
    """The result of one step of a search.

    `searched` and `left` count offsets. `cursor` is None after the last step. `is_sorted`
    is whether the records of all pages so far are known to be sorted by time.
    """

    records: list[ConsumerRecord]
    cursor: dict[int, int] | None
    searched: int
    left: int
    is_sorted: bool = False


def _time_reached(earlier: str, records: list[ConsumerRecord], newest_first: bool) -> str:
    """Return the parameter `reached` after a page with these records. `earlier` is its value
    before the page, and is empty until the first record.
    """
    if earlier and not re.fullmatch("-?[0-9]{1,19}", earlier):
        return _UNSORTED
    times = ([int(earlier)] if earlier else []) + [record.timestamp for record in records]
    if any(a < b if newest_first else a > b for a, b in pairwise(times)):
        return _UNSORTED
    return str(times[-1]) if times else ""


def _include_same_day(start: Position | None, until: Position | None) -> Position | None:
    """Return `until`, or the end of its day if it is a date and `start` lies within that day.

    A date means 00:00, so such a range would always be empty.
    """
    first, end = (position.moment if position else None for position in (start, until))
    if (
        first
        and end
        and end.next_day_ms
        and end.timestamp_ms <= first.timestamp_ms < end.next_day_ms
    ):
        note = f"read as the end of that day, {time_text(end.next_day_ms)}"
        return Position("time", moment=Moment(end.next_day_ms, note))
    return until


class RecordListing:
    """Reads the records of a topic that a page's query selects.

    The query may have `partition`, `from`, `until`, `format`, `schema` and `FILTER_PARAMETERS`.
    `before` and `after` are the cursors of later pages. `zone` applies to times without a time
    zone. `columns` has the paths of fields to show. With `live`, the newest records come first.
    """

    def __init__(self, request: PageRequest, topic: str) -> None:
        self._user = request.user
        self._query = query = request.query
        includes_uncommitted = "uncommitted" in query
        isolation = (
            IsolationLevel.READ_UNCOMMITTED
            if includes_uncommitted
            else IsolationLevel.READ_COMMITTED
        )
        self.reader = UserTopicReader(request.user, topic, isolation)
        schema = query.get("schema", "")
        value_format = query.get("format") or ("avro" if schema.strip() else "auto")
        self.decoder = decoder_for(
            request.user, request.shared.schemas, topic, schema, value_format
        )
        *simple_conditions, expression = (query.get(name, "") for name in FILTER_PARAMETERS)
        self._start = self._limit_from_query("from")
        self._until = _include_same_day(self._start, self._limit_from_query("until"))
        self.filter = Filter(
            self.decoder,
            *simple_conditions,
            expressions=[expression],
            timestamps=selected_timestamps(self._start, self._until),
        )
        self.columns = parse_columns(query.get("columns", ""))
        self.rows = RecordRowBuilder(self.filter, self.columns.values())
        self.is_live = "live" in query and self._until is None
        self.is_oldest_first = self._start is not None and not self.is_live
        self.is_partial = False
        """Whether the topic has more partitions than the page reads."""
        self.offline: list[int] = []
        self.notes = [
            f"{label} is {position.note}."
            for label, position in (("From", self._start), ("Until", self._until))
            if position and position.note
        ]
        """Notes on how the query was interpreted."""
        if "live" in query and not self.is_live:
            self.notes.append("Live is off, because Until is set.")

    @property
    def start_time_text(self) -> str | None:
        """The time in `from` as an absolute time. It is None if `from` is no time."""
        moment = self._start.moment if self._start else None
        return None if moment is None else time_text(moment.timestamp_ms)

    def ranges(self, partitions_max: int | None = PARTITIONS_PER_PAGE_MAX) -> dict[int, range]:
        """Return the offsets between `from` and `until` in each chosen partition that has
        a leader.

        A time in `until` sets no limit, because a record with an earlier timestamp may be at any
        later offset. The filter compares the timestamps.
        """
        return self._select(self._log_ranges(partitions_max))

    def complete_ranges(self) -> dict[int, range]:
        """Return the offsets between `from` and `until` for an export, which must lack no record.

        Raises Problem if a partition has no leader, and OpenTransactionError if a transaction that
        hides records stays open.
        """
        log_ranges = self._log_ranges(None)
        if self.offline:
            raise Problem(
                503,
                f"partition {self.offline[0]} has no leader, so the export would lack its records; "
                "try again, or choose other partitions",
            )
        ends = self.reader.high_watermarks
        self.reader.wait_for_transactions(
            {i: needed_end(self._start, self._until, i, end) for i, end in ends.items()},
            EXPORT_WAIT_MS,
            advice="the export would lack these records. Try again, set Until to that offset, or "
            "use 'ottla consume --to-end', which waits longer",
        )
        return self._select({i: range(offsets.start, ends[i]) for i, offsets in log_ranges.items()})

    def _log_ranges(self, partitions_max: int | None) -> dict[int, range]:
        """Return the offsets that can be read in each chosen partition that has a leader."""
        partitions, partitions_text = self.reader.partitions, self._query.get("partition", "")
        if not partitions_text.strip() and partitions_max and len(partitions) > partitions_max:
            self.is_partial = True
            indexes = sorted({*range(partitions_max), *self.filter.key_partitions(len(partitions))})
        else:
            indexes = parse_partitions(
                partitions_text, self.reader.topic, len(partitions), partitions_max
            )
        self.offline = [index for index in indexes if partitions[index].leader_id is None]
        return self.reader.ranges([index for index in indexes if index not in self.offline])

    def _select(self, log_ranges: Mapping[int, range]) -> dict[int, range]:
        self._check_from_precedes_until()
        until = None if self._until and self._until.moment else self._until
        return self._limit_ranges(self._start, until, log_ranges)

    def page(
        self,
        ranges: Mapping[int, range],
        keeps: Callable[[ConsumerRecord], bool] | None = None,
    ) -> tuple[SearchResult, dict[str, str | None]]:
        """Run one step of the search within `ranges`. `keeps` filters the records that it finds.

        Returns the result, and the query parameters that lead to the next page.
        """
        after, before = (self._parse(self._query.get(name, "")) for name in ("after", "before"))
        is_later_step = bool(after or before)
        unsearched_ranges = self._limit_ranges(after, before, ranges)
        seconds = SEARCH_STEP_SECONDS if is_later_step else FIRST_SEARCH_STEP_SECONDS
        newest_first = not self.is_oldest_first
        in_order = not is_large_key_search(self.reader, ranges, self.filter)
        step = self.search(
            unsearched_ranges, newest_first, RECORDS_PER_PAGE, seconds, in_order=in_order
        )
        records = [*filter(keeps, step.records)]
        # A live page adds records as they arrive, whatever their timestamps.
        reached = _UNSORTED
        if in_order and not self.is_live:
            earlier = self._query.get("reached", "") if is_later_step else ""
            reached = _time_reached(earlier, records, newest_first)
        searched = self.reader.count(ranges) - step.left
        result = SearchResult(records, step.cursor, searched, step.left, reached != _UNSORTED)
        cursor = self._offline_cursor(after or before) | (step.cursor or {})
        return result, {
            "before" if newest_first else "after": cursor_text(cursor),
            "reached": reached or None,
        }

    def _offline_cursor(self, position: Position | None) -> dict[int, int]:
        """Return where each partition without a leader continues when it has one again.

        `position` is where this page began, and None on the first page.
        """
        if position is None or position.cursor is None:
            return dict.fromkeys(self.offline, 0 if self.is_oldest_first else _BEYOND_ANY_LOG)
        return {index: position.cursor.get(index, 0) for index in self.offline}

    def search(
        self,
        ranges: Mapping[int, range],
        newest_first: bool,
        limit: int,
        seconds: float = FIRST_SEARCH_STEP_SECONDS,
        *,
        in_order: bool = False,
    ) -> SearchResult:
        scan = Scan(self.reader, ranges, self.filter, newest_first, in_order=in_order)
        records = scan.step(limit, seconds)
        return SearchResult(
            records, None if scan.is_done else scan.cursor, scan.searched, scan.left
        )

    def record(self, partition: str, offset: str) -> ConsumerRecord:
        index = parse_number(partition, "the partition") or 0
        self._user.check_partition(self.reader.topic, index)
        record_offset = self.reader.position(offset).offset
        record = None if record_offset is None else self.reader.record(index, record_offset)
        if record is None:
            raise Problem(404, f"partition {index} has no record at offset {offset}")
        return record

    def _limit_from_query(self, field: str) -> Position | None:
        """Parse `from` or `until`. A text such as 10:30 is a time of today, and never a cursor."""
        text = self._query.get(field, "").strip()
        return self._parse(f"today {text}" if resembles_time_of_day(text) else text)

    def _parse(self, text: str) -> Position | None:
        """Parse an offset, a time or a cursor. A time without a zone is in the query's `zone`.

        Returns None if the text is empty.
        """
        if not (text := text.strip()):
            return None
        position, name = self.reader.position(text), self._query.get("zone")
        if not (name and position.moment and position.moment.is_zone_assumed):
            return position
        try:
            zone = ZoneInfo(name)
        except KeyError, ValueError, OSError:
            raise Problem(
                422,
                f"the broker does not know the time zone '{name[:60]}'; write the time with its "
                "offset, such as 2026-01-31 12:00+01:00",
            ) from None
        return self.reader.position(text, zone)

    def _check_from_precedes_until(self) -> None:
        first, end = self._start, self._until
        if first is None or end is None:
            return
        for start, stop in (
            (first.offset, end.offset),
            # A shift is a relative offset, such as -100.
            (first.shift, end.shift),
            [
                position.moment.timestamp_ms if position.moment else None
                for position in (first, end)
            ],
        ):
            if start is not None and stop is not None and stop < start:
                raise Problem(422, "Until is earlier than From; swap them")
            if start is not None and stop == start:
                raise Problem(422, "the list ends before Until, so Until has to be later than From")

    def _limit_ranges(
        self, first: Position | None, end: Position | None, ranges: Mapping[int, range]
    ) -> dict[int, range]:
        """Limit the ranges to the offsets from `first` (inclusive) to `end` (exclusive)."""
        starts, stops = (
            self.reader.positions(position, ranges) if position else {} for position in (first, end)
        )
        return {
            i: range(starts.get(i, offsets.start), min(stops.get(i, offsets.stop), offsets.stop))
            for i, offsets in ranges.items()
        }
