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

from broker.coordinators.groups.positions import GroupTopic
from broker.replication.remote_ends import OffsetReport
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
    """High watermark minus committed offset, as in kafka_exporter. None if there is no commit."""
    unknown_count: int
    """The number of partitions whose logs are unknown."""
    indexes: tuple[int, ...]
    """The partitions that have a commit or an owner."""
    distance_min: int
    """The group is at least this many offsets before the end of each known log.

    It is negative if an offset is beyond the end, or if a partition has no commit.
    """


@dataclass(slots=True)
class _TopicLogs:
    """The logs of a topic in one pass, and how they differ from those in the previous pass."""

    reports: dict[int, OffsetReport | None] = field(default_factory=dict)
    is_changed: bool = False
    growth: dict[int, int] = field(default_factory=dict)
    """How far the high watermark has moved, for each partition that the previous pass has read."""
    total_growth: int = 0
    required_distance: int = 0
    """If a group was at least this far before each end, its lag has grown as the logs have."""

    def note_change(self, index: int, old: OffsetReport | None, new: OffsetReport | None) -> None:
        self.is_changed = True
        if old is None or new is None:
            self.required_distance = _UNREACHABLE_DISTANCE
            return
        (old_start, old_end, old_skipped), (start, end, skipped) = old, new
        self.growth[index] = end - old_end
        self.total_growth += end - old_end
        if start != old_start or end < old_end:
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
    """Computes the lags for one report. Passes may overlap, and a pass may be abandoned."""

    def __init__(self, cache: LagCache, read_log: ReadLog) -> None:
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
        if entry is None or not pair.has_same_offsets(entry[0]):
            entry = pair, (yield from self._compute(pair, logs))
        elif logs.is_changed:
            entry = pair, _grown(entry[1], logs) or (yield from self._compute(pair, logs))
        self._results.lags[key] = entry
        return entry[1]

    def high_watermark(self, pair: GroupTopic, index: int) -> int | None:
        """Return the high watermark that `lag` has used for a partition, or None if unknown."""
        report = self._results.logs[_key_of(pair)].reports.get(index)
        return None if report is None else report[1]

    def finish(self) -> None:
        """Replace the content of the cache with the results of this pass."""
        self._cache.results = self._results

    def _read_logs_again(self, topic: str, key: _TopicKey) -> Generator[None, None, _TopicLogs]:
        logs = self._results.logs[key] = _TopicLogs()
        if (previous := self._previous.logs.get(key)) is not None:
            logs.growth = dict.fromkeys(previous.reports, 0)
            for number, (index, old) in enumerate(previous.reports.items(), 1):
                new = logs.reports[index] = self._read_log(topic, index)
                if new != old:
                    logs.note_change(index, old, new)
                if number % PARTITIONS_PER_PAUSE == 0:
                    yield None
        return logs

    def _compute(self, pair: GroupTopic, logs: _TopicLogs) -> Generator[None, None, PairLag]:
        offsets, reports = pair.offsets(), logs.reports
        lag = offset_lag = unknown_count = 0
        distance_min, has_commit = _UNREACHABLE_DISTANCE - 1, False
        for number, (index, offset) in enumerate(offsets, 1):
            if number % PARTITIONS_PER_PAUSE == 0:
                yield None
            if index not in reports:
                reports[index] = self._read_log(pair.topic.name, index)
            has_commit |= offset is not None
            if (report := reports[index]) is None:
                unknown_count += 1
                continue
            start, end, skipped = report
            lag += lag_of(offset or 0, start, end, skipped)
            if offset is None:
                distance_min = -1
            else:
                # The known high watermark may be older than the commit.
                offset_lag += max(0, end - offset)
                distance_min = min(distance_min, end - offset, end - start)
        indexes = tuple(index for index, _ in offsets)
        return PairLag(
            lag, offset_lag if has_commit else None, unknown_count, indexes, distance_min
        )


def _key_of(pair: GroupTopic) -> _TopicKey:
    return pair.topic.topic_id, len(pair.topic.partitions)


def _grown(old: PairLag, logs: _TopicLogs) -> PairLag | None:
    """Add the growth of the logs to a lag. Returns None if the offsets must be read again."""
    if old.offset_lag is None or old.distance_min < logs.required_distance:
        return None
    growth = logs.total_growth
    if len(old.indexes) < len(logs.growth):
        growth = sum(map(logs.growth.__getitem__, old.indexes))
    return old._replace(lag=old.lag + growth, offset_lag=old.offset_lag + growth)
