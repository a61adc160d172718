"""Reports background work on logs that keeps failing: compaction, retention, scrubs and uploads.

Such work retries by itself. Without a report, the disk could fill up or damage could stay
unnoticed. A *scrub* is the periodic read of all logs that finds damage. The report is a `Problem`,
which `ottla doctor` prints. Everything here runs on the event loop.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from dataclasses import dataclass
from enum import Enum
from typing import Final, Protocol

from ottla.core.health.problems import Problem, ProblemKind, named
from ottla.core.health.remedies import inspection_step
from ottla.core.health.steps import Action, Step, command_step, manual_step

FAILURES_BEFORE_REPORT: Final = 3
REPORT_AFTER_FIRST_FAILURE_MS: Final = 60_000
"""Work is reported this long after the first of at least FAILURES_BEFORE_REPORT failures in a row.
"""
FORGET_UNRETRIED_FAILURE_MS: Final = 3_600_000
"""A failure is forgotten if no retry has followed this long after the retry was due.

The work is then assumed to be unnecessary.
"""
LOGS_MAX: Final = 1_000
"""The most logs that are tracked for each kind of work."""
_ERROR_CHARACTERS_MAX: Final = 300


class Task(Enum):
    """The kinds of background work. Each value begins the message "… keeps failing"."""

    COMPACTION = "compaction"
    ERASURE = "the erasure of deleted records"
    RETENTION = "retention"
    SCRUB = "the scrub"
    UPLOAD = "the upload to the archive"


def _investigation_step(text: str) -> Step:
    return manual_step(Action.INVESTIGATE, text)


_OPERATOR_STEPS: Final = {
    Task.COMPACTION: [
        _investigation_step(
            "mend that before the disk fills; compaction retries by itself, and at once after a "
            "change of the topic's settings"
        )
    ],
    Task.ERASURE: [_investigation_step("mend that; the broker retries each hour")],
    Task.RETENTION: [
        _investigation_step("mend that before the disk fills; retention retries by itself")
    ],
    Task.SCRUB: [_investigation_step("mend that"), command_step("run {}", "scrub")],
    Task.UPLOAD: [
        _investigation_step(
            "mend that before the disk fills, since retention keeps all that is not archived"
        ),
        inspection_step("{} shows the progress", "backup", "status"),
    ],
}


class _Health(Protocol):
    usable: bool


class _Log(Protocol):
    topic: str
    partition: int

    @property
    def health(self) -> _Health: ...


@dataclass(frozen=True, slots=True)
class _ConsecutiveFailures:
    """The failures of one kind of work on one log, since its last success."""

    count: int
    first_ms: int
    expires_ms: int
    error: str
    is_wanted: Callable[[], bool]


class BackgroundFailureTracker:
    """Tracks the repeated failures of background work on the logs of one log directory."""

    def __init__(self) -> None:
        self._failures: dict[Task, dict[_Log, _ConsecutiveFailures]] = {task: {} for task in Task}

    def note_failure(
        self,
        task: Task,
        log: _Log,
        error: Exception | str,
        *,
        now_ms: int,
        retry_ms: int = 0,
        is_wanted: Callable[[], bool] = lambda: True,
    ) -> None:
        """Note a failed attempt. The next attempt follows within `retry_ms`.

        The report ends when `is_wanted` returns False, or when the log is out of use.
        """
        failures = self._failures[task]
        previous = failures.pop(log, None)
        if previous is not None and previous.expires_ms < now_ms:
            previous = None
        if len(failures) < LOGS_MAX:
            failures[log] = _ConsecutiveFailures(
                count=previous.count + 1 if previous else 1,
                first_ms=previous.first_ms if previous else now_ms,
                expires_ms=now_ms + retry_ms + FORGET_UNRETRIED_FAILURE_MS,
                error=str(error)[:_ERROR_CHARACTERS_MAX],
                is_wanted=is_wanted,
            )

    def note_success(self, task: Task, log: _Log) -> None:
        """Forget the failures of this kind of work on the log."""
        self._failures[task].pop(log, None)

    def problems(self, now_ms: int) -> Iterator[Problem]:
        """Yield one problem for each kind of work, and forget the failures that have ended."""
        for task in Task:
            self._failures[task] = current = {
                log: failures
                for log, failures in self._failures[task].items()
                if log.health.usable and now_ms <= failures.expires_ms and failures.is_wanted()
            }
            errors = {
                f"{log.topic}-{log.partition}": failures.error
                for log, failures in current.items()
                if failures.count >= FAILURES_BEFORE_REPORT
                and now_ms - failures.first_ms >= REPORT_AFTER_FIRST_FAILURE_MS
            }
            if errors:
                yield Problem.with_steps(
                    ProblemKind.BACKGROUND_WORK_FAILS,
                    f"{task.value} keeps failing for {named('partition', sorted(errors))}: "
                    f"{errors[min(errors)]}",
                    *_OPERATOR_STEPS[task],
                )
