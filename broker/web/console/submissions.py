"""Runs the action of a form once, although a double click or a reload sends the form again.

A *submission* is one rendered form with the values that the user has entered. Each rendered form
carries a random field, so the same values in a freshly loaded page are another submission. Only
this web process remembers its submissions.
"""

from __future__ import annotations

import hashlib
import threading
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Final

from broker.http.site.problems import EXPECTED_ERRORS, Problem, problem_from_exception
from broker.web.console.page import PageRequest, PageResult, Redirect
from broker.web.console.rendering import TEMPLATE_VALUE_CHARACTERS_MAX

SUBMISSIONS_MAX: Final = 1_000
"""The most submissions that are remembered. The oldest is forgotten first."""
WAIT_SECONDS_MAX: Final = 60.0
"""How long a repeated submission waits for the outcome of the first."""
_FINAL_STATUSES: Final = (403, 404, 409, 412, 413, 422)
"""The statuses of refusals. After another failure, such as the closed connection of a double
click's first request, the repeated submission runs the action.
"""


@dataclass(slots=True)
class _Submission:
    running: threading.Lock = field(default_factory=threading.Lock)
    outcome: Redirect | Problem | None = None


class Submissions:
    """Remembers the outcomes of the latest submissions. Any thread may use it."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._by_digest: dict[bytes, _Submission] = {}

    def run_once(
        self, request: PageRequest, action: Callable[[PageRequest], PageResult]
    ) -> PageResult:
        """Run `action`, or repeat its outcome if the same user has sent the same form before.

        An action that changes something returns a `Redirect`. Other results are not remembered.
        """
        submission = self._find_or_add(request)
        if not submission.running.acquire(timeout=WAIT_SECONDS_MAX):
            raise Problem(503, "this form was sent before, and is still being processed")
        try:
            if isinstance(submission.outcome, Problem):
                raise _without_traceback(submission.outcome)
            result = submission.outcome or action(request)
            if isinstance(result, Redirect):
                submission.outcome = result
            return result
        except EXPECTED_ERRORS as error:
            if (problem := problem_from_exception(error)).status in _FINAL_STATUSES:
                submission.outcome = _without_traceback(problem)
            raise
        finally:
            submission.running.release()

    def _find_or_add(self, request: PageRequest) -> _Submission:
        identity = (request.user.principal, request.url, request.query, request.form)
        digest = hashlib.sha256(repr(identity).encode()).digest()
        with self._lock:
            submission = self._by_digest.setdefault(digest, _Submission())
            if len(self._by_digest) > SUBMISSIONS_MAX:
                del self._by_digest[next(iter(self._by_digest))]
            return submission


def _without_traceback(problem: Problem) -> Problem:
    """Return a copy that is small, and that keeps no request in memory."""
    return Problem(problem.status, problem.detail[:TEMPLATE_VALUE_CHARACTERS_MAX], problem.code)
