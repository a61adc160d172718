"""Remembers the records that the logs of a directory have lost without an operator's consent.

A line in the node's log is easily missed. A loss is therefore also reported as a `Problem`, which
`ottla doctor` prints. The report ends when an operator runs `ottla scrub reset-count`, a day has
passed, or the broker restarts. Everything here runs on the event loop.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from ottla.core.health.problems import NAMES_MAX, Problem, ProblemKind
from ottla.core.health.steps import command_step

REPORT_DURATION_MS: Final = 86_400_000
REMEMBERED_LOSSES_MAX: Final = 1_000
"""Only this many of the latest losses are remembered."""


class RecentLosses:
    """The recent losses of records in one log directory, each with the time at which its report
    ends.
    """

    def __init__(self) -> None:
        self._expires_ms: dict[str, int] = {}

    def note(self, clause: str, now_ms: int) -> None:
        """Record a loss. `clause` is its description: the partition, the records and the reason."""
        self._expires_ms[clause] = now_ms + REPORT_DURATION_MS
        if len(self._expires_ms) > REMEMBERED_LOSSES_MAX:
            del self._expires_ms[next(iter(self._expires_ms))]

    def clear(self) -> None:
        self._expires_ms.clear()

    def problems(self, broker_id: int, now_ms: int) -> Iterator[Problem]:
        clauses = [clause for clause, end_ms in self._expires_ms.items() if now_ms < end_ms]
        if not clauses:
            return
        cause = "; ".join(clauses[:NAMES_MAX])
        if len(clauses) > NAMES_MAX:
            cause += f"; the broker's log has {len(clauses) - NAMES_MAX} more losses"
        text = "once the owners of the consumers know, end this warning with {}"
        step = command_step(text, "scrub", "reset-count", "--broker", broker_id)
        yield Problem.with_steps(ProblemKind.RECORDS_LOST, cause, step)
