"""Tracks a group's lag between views of its console page, to show a trend and stuck offsets.

The samples come from the page's refreshes, so nothing is measured for a group that nobody views.
"""

from __future__ import annotations

import threading
from collections import deque
from collections.abc import Hashable, Sequence
from dataclasses import dataclass, field, replace
from typing import Final

from broker.http.site.samples import ClusterTrafficSample
from ottla.client.connections.leaders import TopicPartition
from ottla.client.inspection.group_progress import Progress, total_lag
from ottla.core.health.lag import age_text

STUCK_OFFSET_SECONDS: Final = 12.0
"""An offset that does not move for this long is stuck. That is more than two default commit
intervals of consumers.
"""
STREAMS_STUCK_OFFSET_SECONDS: Final = 65.0
"""Replaces `STUCK_OFFSET_SECONDS` for streams groups."""
HISTORY_SECONDS: Final = 300.0
TREND_SECONDS: Final = 60.0
TRACKED_GROUPS_MAX: Final = 64
"""The most pairs of user and group that are watched. The least recently viewed pair is forgotten.
"""


@dataclass(slots=True)
class _LagHistory:
    samples: deque[ClusterTrafficSample] = field(default_factory=deque)
    waiting: dict[TopicPartition, tuple[int | None, float]] = field(default_factory=dict)
    """For each partition whose records wait for a member: its offset, and since when the offset is
    unchanged.
    """


class LagTracker:
    """Keeps the recent progress of groups. Any thread may use it.

    The history is kept separately for each user, because the visible lag depends on the user's
    rights.
    """

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._histories: dict[Hashable, _LagHistory] = {}

    def observe(
        self, key: Hashable, rows: Sequence[Progress], now_seconds: float, *, is_streams: bool
    ) -> tuple[list[Progress], list[ClusterTrafficSample]]:
        """Record a group's current progress. `key` identifies the user and the group.

        Returns the rows, with the cause "stuck" where the offset has not moved for too long, and
        the recent samples of the total lag.
        """
        lag, is_partial = total_lag(rows)
        with self._lock:
            history = self._histories[key] = self._histories.pop(key, _LagHistory())
            if len(self._histories) > TRACKED_GROUPS_MAX:
                del self._histories[next(iter(self._histories))]
            samples, previously_waiting, waiting = history.samples, history.waiting, {}
            while samples and now_seconds - samples[0].taken_seconds > HISTORY_SECONDS:
                samples.popleft()
            is_sample_due = not samples or now_seconds - samples[-1].taken_seconds >= 1
            if is_sample_due and lag is not None and not is_partial:
                # Only the sample's time and lag are used. Its rates and latencies stay empty.
                samples.append(ClusterTrafficSample(now_seconds, 0, 0, 0, 0, None, None, lag))
            for row in rows:
                if row.lag and row.cause is None:
                    previous_wait = previously_waiting.get(row.key)
                    is_offset_unchanged = (
                        previous_wait is not None and previous_wait[0] == row.offset
                    )
                    waiting[row.key] = (
                        previous_wait
                        if previous_wait and is_offset_unchanged
                        else (row.offset, now_seconds)
                    )
            history.waiting, lag_samples = waiting, [*samples]
        stuck_before_seconds = now_seconds - (
            STREAMS_STUCK_OFFSET_SECONDS if is_streams else STUCK_OFFSET_SECONDS
        )
        stuck = {key for key, (_, seconds) in waiting.items() if seconds <= stuck_before_seconds}
        return [
            replace(row, cause="stuck") if row.key in stuck else row for row in rows
        ], lag_samples

    def forget(self, key: Hashable) -> None:
        """Forget the samples after an offset reset, which would otherwise look like progress."""
        with self._lock:
            self._histories.pop(key, None)


def lag_trend_text(
    samples: Sequence[ClusterTrafficSample], *, lacks_consumer: bool = False
) -> str | None:
    """Describe how the lag has changed within TREND_SECONDS.

    Returns None before the second sample, or if the lag is unknown.
    """
    if len(samples) < 2:
        return None
    last = samples[-1]
    recent = (
        sample
        for sample in samples[:-1]
        if last.taken_seconds - sample.taken_seconds <= TREND_SECONDS
    )
    first = next(recent, samples[-2])
    if first.lag is None or last.lag is None:
        return None
    rate = (last.lag - first.lag) / (last.taken_seconds - first.taken_seconds)
    if not last.lag:
        return "up to date"
    if not rate:
        return "steady"
    speed = f"{abs(rate):,.0f} a second" if abs(rate) >= 2 else f"{abs(rate) * 60:,.1f} a minute"
    if rate > 0:
        return f"grows by {speed}"
    if lacks_consumer:
        return f"falls by {speed}; no forecast while records have no consumer"
    return f"falls by {speed}, gone in about {age_text(round(last.lag / -rate * 1000))}"
