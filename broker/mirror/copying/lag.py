"""Measures in time how far a mirrored partition lags behind its source.

The lag also reveals that the copy may have missed deletions. Compaction at the source removes a
tombstone or a transaction marker `delete.retention.ms` after the records that it applies to. A copy
that already has those records must fetch the tombstone or marker within that time. Otherwise the
copy keeps deleted keys, or commits aborted records with the producer's next transaction.

The *first pass* lasts until a new copy has caught up for the first time. The module does no I/O.
"""

from __future__ import annotations

from typing import Final

INITIAL_COPY_GRACE_MS: Final = 60_000
"""The time that a first pass may take even if `delete.retention.ms` is shorter.

Otherwise a topic with `delete.retention.ms=0` could never be copied.
"""
_SAMPLES_MAX: Final = 32


class TimeLagTracker:
    """Measures how far a copy is behind in time.

    All times are monotonic, so neither the timestamps of records nor other clocks matter.
    """

    __slots__ = ("_first_pass_ms", "_samples", "last_caught_up_ms")

    def __init__(self, complete_ms: int) -> None:
        self.last_caught_up_ms = complete_ms
        """The copy has all records that the source had at this time, or the copy began then."""
        self._first_pass_ms: int | None = None
        self._samples: list[tuple[int, int]] = []  # (source's end, time), both ascending

    def begin_initial_copy(self, now_ms: int) -> None:
        """Begin a first pass, because the copy is empty or an operator accepts missed deletions."""
        self._first_pass_ms = now_ms

    def note(self, *, position: int, source_end: int, now_ms: int) -> None:
        """Add a sample of the copy's position and the source's end,
        and update `last_caught_up_ms`.
        """
        samples = self._samples
        while samples and samples[-1][0] >= source_end:
            samples.pop()
        if len(samples) == _SAMPLES_MAX:  # drop the sample whose neighbours are closest in time
            inner = range(1, _SAMPLES_MAX - 1)
            del samples[min(inner, key=lambda index: samples[index + 1][1] - samples[index - 1][1])]
        samples.append((source_end, now_ms))
        while samples and samples[0][0] <= position:
            self.last_caught_up_ms = samples.pop(0)[1]
        if not samples:
            self._first_pass_ms = None

    def may_have_missed_tombstones(self, delete_retention_ms: int, now_ms: int) -> bool:
        """Whether the source may have removed tombstones that the copy has not reached."""
        began_ms = self._first_pass_ms
        if began_ms is not None and now_ms - began_ms <= max(
            delete_retention_ms, INITIAL_COPY_GRACE_MS
        ):
            return False
        return now_ms - self.last_caught_up_ms > delete_retention_ms
