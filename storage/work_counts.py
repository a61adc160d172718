"""Counts of the background work on logs. Any thread may read them at any time.

Only the event loop's thread writes them.
"""

from __future__ import annotations

from dataclasses import dataclass, field

from storage.process.measures import DurationHistogram


@dataclass(slots=True)
class SyncCounts:
    """Counts one directory's rounds of syncs of one kind: in the journal, or of the logs' files."""

    durations: DurationHistogram = field(default_factory=DurationHistogram)
    log_count: int = 0
    journaled_bytes: int = 0

    def note_round(self, took_ns: int, *, log_count: int, journaled_bytes: int) -> None:
        """Count a round, unless it has synced no log. Such rounds would hide a slow disk."""
        if log_count:
            self.durations.note(took_ns)
            self.log_count += log_count
            self.journaled_bytes += journaled_bytes


class WorkCounts:
    """Counts since the process started. Times are in nanoseconds."""

    __slots__ = (
        "bytes_deleted",
        "compaction_bytes_read",
        "compaction_bytes_written",
        "compaction_failures",
        "compaction_ns",
        "compactions",
        "flush_ns",
        "flushes",
        "segments_deleted",
    )

    def __init__(self) -> None:
        self.flushes = 0
        self.flush_ns = 0
        self.segments_deleted = 0
        self.bytes_deleted = 0
        self.compactions = 0
        self.compaction_failures = 0
        self.compaction_ns = 0
        self.compaction_bytes_read = 0
        self.compaction_bytes_written = 0

    def note_flush(self, took_ns: int) -> None:
        self.flushes += 1
        self.flush_ns += took_ns
