"""Shows the progress of partition reassignments (*moves*) on standard error.

It also prints the *delays*: the reasons that the controller reports for moves that wait or are
blocked.
"""

from __future__ import annotations

import contextlib
import time
from collections.abc import Iterator, Sequence
from typing import Final

from ottla.cli.terminal.output import note, say, visible
from ottla.cli.terminal.progress import ProgressLine, bar
from ottla.core.errors import OttlaError
from ottla.core.reassignment.progress import Pace
from ottla.core.text.units import bytes_text, time_text
from ottla.protocol.calls.moves import Progress

DELAY_SECONDS: Final = 2.0
"""How long a delay must last before it is printed."""
BLOCKED_SECONDS_MAX: Final = 60.0
"""How long all moves may stay blocked before the command fails.

This is long enough for a broker to restart.
"""
CLUSTER_CONTINUES_NOTE: Final = (
    "The cluster continues by itself; run the same command again to see the progress."
)


class MoveError(OttlaError):
    """A reassignment cannot start, or has not put the replicas where the command requested."""


class MoveProgress:
    """Draws the progress line of running moves, and reports why they are delayed."""

    def __init__(self, line: ProgressLine) -> None:
        self._line = line
        self._pace = Pace()
        self._unblocked_at = time.monotonic()
        self._delayed_since: dict[str, float] = {}
        self._shown_delays: set[str] = set()

    def show(self, done_bytes: int, total_bytes: int, done_count: int, total_count: int) -> None:
        now = time.monotonic()
        self._pace.note(done_bytes, int(now * 1_000))
        is_done = done_count == total_count
        share = done_bytes / total_bytes if total_bytes else float(is_done)
        parts = [bar(share), f"{bytes_text(done_bytes)} of {bytes_text(total_bytes)}"]
        if rate := self._pace.bytes_per_second:
            parts.append(f"{bytes_text(rate)}/s")
        if not is_done:
            parts.append(f"{time_text(self._pace.seconds_left(total_bytes - done_bytes))} left")
        self._line("  ".join([*parts, f"{done_count} of {total_count} partitions done"]))

    def explain(self, progresses: Sequence[Progress]) -> None:
        """Print each delay once, after it has lasted for `DELAY_SECONDS`.

        Raises MoveError if all moves have been blocked for `BLOCKED_SECONDS_MAX`.
        """
        now = time.monotonic()
        texts = waiting_and_blocked_lines(progresses)
        self._delayed_since = {text: self._delayed_since.get(text, now) for text in texts}
        self._shown_delays.intersection_update(texts)
        for text, since in self._delayed_since.items():
            if text not in self._shown_delays and now - since >= DELAY_SECONDS:
                self._shown_delays.add(text)
                self._line.end()
                note(text)
        if not all(progress.is_blocked for progress in progresses):
            self._unblocked_at = now
        elif now - self._unblocked_at >= BLOCKED_SECONDS_MAX:
            obstacle = progresses[0].obstacles[0]
            raise MoveError(visible(f"the moves are blocked: {obstacle}. {CLUSTER_CONTINUES_NOTE}"))


def waiting_and_blocked_lines(progresses: Sequence[Progress]) -> list[str]:
    lines = [f"Waiting: {reason}." for progress in progresses for reason in progress.waiting]
    lines += [f"Blocked: {obstacle}." for progress in progresses for obstacle in progress.obstacles]
    return [visible(line) for line in dict.fromkeys(lines)]


@contextlib.contextmanager
def move_progress() -> Iterator[MoveProgress]:
    line = ProgressLine()
    try:
        yield MoveProgress(line)
    except KeyboardInterrupt:
        line.end()
        say(CLUSTER_CONTINUES_NOTE)
        raise
    finally:
        line.end()
