"""Tracks which logs of one directory housekeeping has to visit, so that it can skip the others.

A log reports two kinds of events, each with one dictionary operation:

    appended    The log has new batches within the limits of its active segment. That is frequent,
                and needs no visit unless the log has `flush.messages` or `flush.ms`.
    changed     Anything else: a roll, a sync, new settings, a failure. The log is then *watched*,
                and visited in each round, until it is checkpointed and has no work left.

Housekeeping (housekeeping.py) runs one *round* each second. Time-based work, such as retention, is
tracked in `LogDeadlines`. An event makes a log due at once, and the next visit computes the log's
new deadline. Only `changed` may be used outside the event loop's thread.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from operator import attrgetter

from storage import names
from storage.config import NEVER
from storage.log.log import Log
from storage.log.replay_limit import ReplayBacklog


class LogDeadlines:
    """The wall time at which each log is next due for one kind of work."""

    def __init__(self) -> None:
        self._due: dict[Log, object] = {}
        self._deadlines: dict[Log, int] = {}
        self._earliest_ms = NEVER
        self._last_checked_ms = -NEVER

    def mark_due(self, logs: Mapping[Log, object]) -> None:
        """Make the logs that are the keys of `logs` due at once."""
        self._due.update(logs)

    def set(self, log: Log, deadline_ms: int) -> None:
        """Set a log's next deadline. Call this after each visit.

        A deadline that is too early only costs another visit.
        """
        if deadline_ms <= self._last_checked_ms:
            self._due[log] = None
        elif deadline_ms < NEVER:
            self._deadlines[log] = deadline_ms
            self._earliest_ms = min(self._earliest_ms, deadline_ms)

    def forget(self, log: Log) -> None:
        self._due.pop(log, None)
        self._deadlines.pop(log, None)

    def take_due(self, timestamp_ms: int) -> list[Log]:
        """Remove and return the logs that are due.

        If the clock was set back, all logs are due, since their deadlines may include the clock's
        error.
        """
        limit_ms = NEVER if timestamp_ms < self._last_checked_ms else timestamp_ms
        self._last_checked_ms = timestamp_ms
        if limit_ms >= self._earliest_ms:
            for log in [log for log, at_ms in self._deadlines.items() if at_ms <= limit_ms]:
                self._due[log] = self._deadlines.pop(log)
            self._earliest_ms = min(self._deadlines.values(), default=NEVER)
        due, self._due = self._due, {}
        return [*due]


class ProducerCount:
    """The total number of producers in the producer states of a directory's logs."""

    def __init__(self) -> None:
        self.total = 0
        self.uncounted: set[Log] = set()
        """The logs whose part of `total` may be outdated."""
        self._counts: dict[Log, int] = {}

    def count(self, log: Log) -> None:
        """Update `total` with the current number of producers in `log`, if it may be outdated."""
        if log in self.uncounted:
            self.forget(log)
            self._counts[log] = len(log.producers)
            self.total += self._counts[log]

    def forget(self, log: Log) -> None:
        self.uncounted.discard(log)
        self.total -= self._counts.pop(log, 0)


class HousekeepingSchedule:
    """The housekeeping schedule of one directory.

    `is_open` returns whether the broker still has a log open.
    """

    def __init__(self, is_open: Callable[[Log], bool]) -> None:
        self.appended: dict[Log, str] = {}
        """The logs with new batches, each with the path of the file that has received them."""
        self.changed: dict[Log, None] = {}
        self.watched: dict[Log, None] = {}
        self.failed: dict[Log, None] = {}
        """Logs that have failed, and whose replica objects may not have been notified yet."""
        self.active_paths: dict[Log, str] = {}
        """The file of each log's active segment."""
        self.recent_paths: dict[Log, str] = {}
        """The active file of each log that has reported an event since the last check for removed
        files.
        """
        self.retention = LogDeadlines()
        self.rolls = LogDeadlines()
        self.producers = LogDeadlines()
        """The deadlines for the expiry of producers.

        Each is the time at which the log's longest idle producer was last seen.
        `producer.id.expiration.ms` is not added, because that setting may change at any time.
        """
        # The logs with batches that recovery would have to read again after a crash.
        self.replays: ReplayBacklog[Log] = ReplayBacklog()
        self.producer_entries = ProducerCount()
        self._is_open = is_open

    def collect(self) -> None:
        """Apply the events that the logs have reported.

        Call this before reading any other field.
        """
        if self.appended:
            self._note_activity(self.appended)
            logs_with_flush_limit = filter(attrgetter("config.has_flush_limit"), self.appended)
            self.watched.update(dict.fromkeys(logs_with_flush_limit))
            self.appended.clear()
        if self.changed:
            for log in reversed([self.changed.popitem()[0] for _ in range(len(self.changed))]):
                if self._is_open(log):
                    self._note_change(log)
                else:
                    self._forget(log)

    def _note_activity(self, paths: Mapping[Log, str]) -> None:
        """Make the logs in `paths` due for the checks that follow any append or change."""
        self.recent_paths.update(paths)
        self.retention.mark_due(paths)
        self.producers.mark_due(paths)
        self.replays.add(paths)
        self.producer_entries.uncounted.update(paths)

    def _note_change(self, log: Log) -> None:
        paths = {log: log.active_segment.file_path(names.LOG_SUFFIX)}
        self._note_activity(paths)
        self.active_paths.update(paths)
        self.rolls.mark_due(paths)
        self.watched[log] = None
        if log.health.fault is not None or log.directory.offline:
            self.failed[log] = None

    def _forget(self, log: Log) -> None:
        for logs in (self.watched, self.failed, self.active_paths, self.recent_paths):
            logs.pop(log, None)
        for schedule in (self.retention, self.rolls, self.producers, self.replays):
            schedule.forget(log)
        self.producer_entries.forget(log)
