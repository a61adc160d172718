"""Decides which logs are synced so that recovery after a crash has little to read. Pure.

After a crash, recovery *replays* (reads again) each log from its last *recovery snapshot*. That is
a snapshot of the producer state, taken together with a sync of the batches and indexes. The *work*
of a replay is the number of its batches, plus one for every `REPLAY_COST_BYTES_PER_BATCH` bytes.
"""

from __future__ import annotations

import heapq
from collections.abc import Mapping
from dataclasses import dataclass
from operator import attrgetter
from typing import Final, Protocol

from storage.log.health import LogHealth

REPLAY_WORK_MAX: Final = 200_000
"""The most work that recovery should replay, for all logs of a broker together."""
REPLAY_COST_BYTES_PER_BATCH: Final = 8192
SNAPSHOT_DELAY_MS_MAX: Final = 600_000
"""The longest time that an append waits for a recovery snapshot.

Recovery cannot know when each replayed batch arrived, so the times that it assumes for producers
are wrong by at most this limit.
"""
SNAPSHOTS_PER_ROUND_MAX: Final = 50
"""The most logs that are chosen for a snapshot at one time."""


@dataclass(slots=True)
class ReplayWork:
    """How much of one log recovery would replay after a crash. `work` counts batches."""

    work: int = 0
    since_ms: int = 0
    """The wall time of the first append to replay, or 0 if a snapshot is due at once."""


def choose_logs_to_snapshot[T](
    replays: Mapping[T, ReplayWork], work_max: int, timestamp_ms: int
) -> list[T]:
    """Choose the logs that should take a recovery snapshot, at most SNAPSHOTS_PER_ROUND_MAX.

    The logs with the most work come first, until the work of the remaining logs is within
    `work_max`. Then follow the logs whose oldest append has waited for SNAPSHOT_DELAY_MS_MAX.
    """
    excess = sum(replay.work for replay in replays.values()) - work_max
    due: dict[T, None] = {}
    if excess > 0:
        for log in heapq.nlargest(
            SNAPSHOTS_PER_ROUND_MAX, replays, key=lambda candidate: replays[candidate].work
        ):
            if excess > 0:
                due[log] = None
                excess -= replays[log].work
    for log, replay in replays.items():
        if len(due) == SNAPSHOTS_PER_ROUND_MAX:
            break
        if replay.work and abs(timestamp_ms - replay.since_ms) >= SNAPSHOT_DELAY_MS_MAX:
            due[log] = None
    return [*due]


class ReplayedLog(Protocol):
    replay: ReplayWork

    @property
    def health(self) -> LogHealth: ...


class ReplayBacklog[LogT: ReplayedLog]:
    """The logs that recovery may have to replay. Their totals are cached until the next `add`."""

    def __init__(self) -> None:
        # The dictionary serves as a set; its values are not used.
        self._logs: dict[LogT, object] = {}
        self._is_stale = False
        self._work = self._oldest_ms = self._newest_ms = 0

    def add(self, logs: Mapping[LogT, object]) -> None:
        """Note that the replay work of the logs in `logs` may have changed."""
        self._logs.update(logs)
        self._is_stale = True

    def forget(self, log: LogT) -> None:
        self._logs.pop(log, None)

    def candidates(self, work_max: int, timestamp_ms: int) -> dict[LogT, ReplayWork]:
        """Return the input for `choose_logs_to_snapshot`, or an empty dictionary if that would
        choose no log.
        """
        if self._is_stale:
            self._recompute_totals()
        age_ms = max(timestamp_ms - self._oldest_ms, self._newest_ms - timestamp_ms)
        if not self._work or (self._work <= work_max and age_ms < SNAPSHOT_DELAY_MS_MAX):
            return {}
        replays = {log: log.replay for log in self._logs if log.replay.work and log.health.usable}
        self._logs, self._is_stale = {**replays}, True
        return replays

    def _recompute_totals(self) -> None:
        work_of = attrgetter("replay.work")
        self._logs = dict.fromkeys(filter(work_of, self._logs))
        times = [*map(attrgetter("replay.since_ms"), self._logs)] or [0]
        self._oldest_ms, self._newest_ms = min(times), max(times)
        self._work, self._is_stale = sum(map(work_of, self._logs)), False
