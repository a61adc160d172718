"""Remembers the lag of each group in each topic, so that a report computes only what has changed.

A *pass* is one report's walk over the pairs of group and topic. It reads the bounds of each log
once, however many groups consume the log. It reads a pair's offsets only if the group has committed
or rebalanced, or if the logs have changed in another way than by growing. Every result equals that
of `lag_of` for the bounds that the pass has read.
"""

from __future__ import annotations

import sys
from collections.abc import Callable, Generator
from dataclasses import dataclass, field
from typing import Final, NamedTuple, TypeAlias

from broker.coordinators.groups.lag_age import (
    ArrivalSource,
    GrowthHistory,
    OldestUnread,
    Wait,
    first_unread_offset,
)
from broker.coordinators.groups.positions import GroupTopic
from broker.replication.remote_ends import OffsetReport
from ottla.core.health.gaps import count_offsets
from ottla.core.health.lag import EXACT_OFFSETS, lag_of
from ottla.core.identifiers import Uuid

PARTITIONS_PER_PAUSE: Final = 100
_UNREACHABLE_DISTANCE: Final = sys.maxsize

ReadLog: TypeAlias = Callable[[str, int], OffsetReport | None]
"""Returns the bounds of a partition's log, given its topic and index, or None if unknown."""
_TopicKey: TypeAlias = tuple[Uuid, int]
"""A topic's id and its number of partitions."""


class PairLag(NamedTuple):
    """The lag of a group in a topic, summed over the partitions whose logs are known."""

    lag: int
    offset_lag: int | None
    """High watermark minus committed offset, without gaps. None if there is no commit."""
    unknown_count: int
    """The number of partitions whose logs are unknown."""
    indexes: tuple[int, ...]
    """The partitions that have a commit or an owner."""
    distance_min: int
    """The group is at least this many offsets before the end of each known log.

    It is negative if an offset is beyond the end, or if a partition has no commit.
    """
    wait: Wait | None = None
    """Covers the partitions with a commit. None if there is none, or the pass measures no waits."""


@dataclass(slots=True)
class _TopicLogs:
    """The logs of a topic in one pass, and how they differ from those in the previous pass."""

    reports: dict[int, OffsetReport | None] = field(default_factory=dict)
    histories: dict[int, GrowthHistory] = field(default_factory=dict)
    """Shared by all passes, for as long as each of them reads the topic."""
    is_changed: bool = False
    growth: dict[int, int] = field(default_factory=dict)
    """How far the high watermark has moved, for each partition that the previous pass has read."""
    total_growth: int = 0
    required_distance: int = 0
    """If a group was at least this far before each end, its lag has grown as the logs have."""
    whole_lags: dict[int, int] | None = None
    """The lag from the start of each known log of the topic. None until a pair needs it."""
    whole_lag_total: int = 0

    def note_change(self, index: int, old: OffsetReport | None, new: OffsetReport | None) -> None:
        self.is_changed = True
        if old is None or new is None:
            self.required_distance = _UNREACHABLE_DISTANCE
            return
        (old_start, old_end, old_skipped, old_gaps), (start, end, skipped, gaps) = old, new
        self.growth[index] = count_offsets(old_end, end, gaps)
        self.total_growth += self.growth[index]
        if start != old_start or end < old_end or gaps != old_gaps:
            self.required_distance = _UNREACHABLE_DISTANCE
        elif old_skipped or skipped:  # a short lag leaves out markers and aborted records
            self.required_distance = max(self.required_distance, EXACT_OFFSETS + 1)


@dataclass(slots=True)
class _PassResults:
    logs: dict[_TopicKey, _TopicLogs] = field(default_factory=dict)
    lags: dict[tuple[str, _TopicKey], tuple[GroupTopic, PairLag]] = field(default_factory=dict)


class LagCache:
    """Holds the results of the latest finished pass, so the report's own cap bounds its size."""

    def __init__(self) -> None:
        self.results = _PassResults()

    def clear(self) -> None:
        self.results = _PassResults()


class LagPass:
    """Computes the lags for one report. Passes may overlap, and a pass may be abandoned.

    With `arrivals`, the pass also measures waits. All passes of a cache must agree in that.
    """

    def __init__(
        self, cache: LagCache, read_log: ReadLog, arrivals: ArrivalSource | None = None
    ) -> None:
        self._arrivals = arrivals
        self._cache = cache
        self._read_log = read_log
        self._previous = cache.results
        self._results = _PassResults()

    def lag(self, pair: GroupTopic) -> Generator[None, None, PairLag]:
        """Return the lag of a pair. Yields where the caller may let the event loop run."""
        topic_key = _key_of(pair)
        if (logs := self._results.logs.get(topic_key)) is None:
            logs = yield from self._read_logs_again(pair.topic.name, topic_key)
        key = pair.group_id, topic_key
        entry = self._previous.lags.get(key)
        wait = None if entry is None else entry[1].wait
        if entry is None or not pair.has_same_offsets(entry[0]):
            entry = pair, (yield from self._compute(pair, logs, wait))
        elif logs.is_changed:
            entry = pair, _grown(entry[1], logs) or (yield from self._compute(pair, logs, wait))
        self._results.lags[key] = entry
        return (yield from self._with_other_partitions(pair, logs, entry[1]))

    def offset_lag(self, pair: GroupTopic, index: int, offset: int) -> int | None:
        """Return a partition's part of `PairLag.offset_lag`, or None if its log is unknown."""
        report = self._results.logs[_key_of(pair)].reports.get(index)
        return None if report is None else count_offsets(offset, report.high_watermark, report.gaps)

    def finish(self) -> None:
        """Replace the content of the cache with the results of this pass."""
        self._cache.results = self._results

    def _read_logs_again(self, topic: str, key: _TopicKey) -> Generator[None, None, _TopicLogs]:
        logs = self._results.logs[key] = _TopicLogs()
        if (previous := self._previous.logs.get(key)) is not None:
            logs.growth = dict.fromkeys(previous.reports, 0)
            logs.histories = previous.histories
            for number, (index, old) in enumerate(previous.reports.items(), 1):
                new = self._read_into(logs, topic, index)
                if new != old:
                    logs.note_change(index, old, new)
                if number % PARTITIONS_PER_PAUSE == 0:
                    yield None
        return logs

    def _read_into(self, logs: _TopicLogs, topic: str, index: int) -> OffsetReport | None:
        report = logs.reports[index] = self._read_log(topic, index)
        if report is not None and self._arrivals is not None:
            if (history := logs.histories.get(index)) is None:
                logs.histories[index] = GrowthHistory(
                    report.high_watermark, self._arrivals.now_ms()
                )
            else:
                history.note(report.high_watermark, self._arrivals.now_ms())
        return report

    def _with_other_partitions(
        self, pair: GroupTopic, logs: _TopicLogs, found: PairLag
    ) -> Generator[None, None, PairLag]:
        """Add the partitions without a commit or an owner, each from the start of its log.

        The group receives their records when its members return.
        """
        count = len(pair.topic.partitions)
        if found.offset_lag is None or len(found.indexes) == count:
            return found
        if logs.whole_lags is None:
            logs.whole_lags = {}
            for index in range(count):
                if index not in logs.reports:
                    self._read_into(logs, pair.topic.name, index)
                if (report := logs.reports[index]) is not None:
                    logs.whole_lags[index] = lag_of(0, *report)
                if (index + 1) % PARTITIONS_PER_PAUSE == 0:
                    yield None
            logs.whole_lag_total = sum(logs.whole_lags.values())
        other_lag = logs.whole_lag_total - sum(logs.whole_lags.get(i, 0) for i in found.indexes)
        return found._replace(lag=found.lag + other_lag, unknown_count=count - len(logs.whole_lags))

    def _compute(
        self, pair: GroupTopic, logs: _TopicLogs, old_wait: Wait | None
    ) -> Generator[None, None, PairLag]:
        offsets, reports = pair.offsets(), logs.reports
        lag = offset_lag = unknown_count = 0
        distance_min, has_commit = _UNREACHABLE_DISTANCE - 1, False
        for number, (index, offset) in enumerate(offsets, 1):
            if number % PARTITIONS_PER_PAUSE == 0:
                yield None
            if index not in reports:
                self._read_into(logs, pair.topic.name, index)
            has_commit |= offset is not None
            if (report := reports[index]) is None:
                unknown_count += 1
                continue
            start, end, _, gaps = report
            lag += lag_of(offset or 0, *report)
            if offset is None:
                distance_min = -1
            else:
                # The known high watermark may be older than the commit.
                offset_lag += count_offsets(offset, end, gaps)
                distance = -1 if offset > end else count_offsets(max(offset, start), end, gaps)
                distance_min = min(distance_min, distance)
        indexes = tuple(index for index, _ in offsets)
        wait = None
        if has_commit and self._arrivals is not None:
            wait = yield from _measure_wait(
                pair.topic.name, offsets, logs, self._arrivals, old_wait and old_wait.oldest
            )
        return PairLag(
            lag, offset_lag if has_commit else None, unknown_count, indexes, distance_min, wait
        )


def _measure_wait(
    topic: str,
    offsets: list[tuple[int, int | None]],
    logs: _TopicLogs,
    arrivals: ArrivalSource,
    previous: OldestUnread | None,
) -> Generator[None, None, Wait]:
    """Find a group's oldest unread record. `previous` is the result of the previous pass.

    A partition without a commit is left out, since its consumer may have begun at the end.
    """
    oldest, is_complete = None, True

    def local_arrival_ms(index: int, offset: int) -> int | None:
        age_ms = arrivals.local_age_ms(topic, index, offset)
        return None if age_ms is None else arrivals.now_ms() - age_ms

    for number, (index, committed_offset) in enumerate(offsets, 1):
        if number % PARTITIONS_PER_PAUSE == 0:
            yield None
        if committed_offset is None:
            continue
        if (report := logs.reports[index]) is None:
            is_complete = False
            continue
        if (offset := first_unread_offset(committed_offset, report)) is None:
            continue
        history = logs.histories[index]
        if (arrived_ms := history.seen_ms(offset)) is None:
            continue
        if offset < history.first_offset:
            if (local_ms := local_arrival_ms(index, offset)) is None:
                is_complete = False
            else:
                arrived_ms = min(arrived_ms, local_ms)
        if previous is not None and previous.partition == index and previous.offset == offset:
            # Both sources lose precision with time, but a record never becomes younger.
            arrived_ms = min(arrived_ms, previous.arrived_by_ms)
        if oldest is None or arrived_ms < oldest.arrived_by_ms:
            oldest = OldestUnread(arrived_ms, index, offset)
    # The history is only as precise as the scrapes are frequent.
    if oldest and (local_ms := local_arrival_ms(oldest.partition, oldest.offset)) is not None:
        oldest = oldest._replace(arrived_by_ms=min(oldest.arrived_by_ms, local_ms))
    return Wait(oldest, is_complete)


def _key_of(pair: GroupTopic) -> _TopicKey:
    return pair.topic.topic_id, len(pair.topic.partitions)


def _grown(old: PairLag, logs: _TopicLogs) -> PairLag | None:
    """Add the growth of the logs to a lag. Returns None if the offsets must be read again."""
    if old.offset_lag is None or old.distance_min < logs.required_distance:
        return None
    if (
        old.wait is not None and old.wait.oldest is None
    ):  # the growth may be its first unread record
        return None
    growth = logs.total_growth
    if len(old.indexes) < len(logs.growth):
        growth = sum(map(logs.growth.__getitem__, old.indexes))
    return old._replace(lag=old.lag + growth, offset_lag=old.offset_lag + growth)
