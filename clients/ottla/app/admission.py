"""Decides whether a listener may start calls, given its pause, its rate and its outages.

A *listener* consumes topics and calls a user's function, the *handler*, for each record. An
*outage* is a period in which a service that the handler depends on, such as its database, seems to
be down. Each handler has a circuit breaker (outages.py). During an outage only single calls, the
*probes*, test whether the service is back.

A *run* is a list of records that one worker handles in order. A *dead letter* is a record that is
given up and written to a separate topic.
"""

from __future__ import annotations

import logging
import math
from collections.abc import Callable, Container, Hashable, Sequence
from typing import Final

from ottla.app.causes import Cause, cause_of, is_final, retry_delay
from ottla.app.error_texts import describe_error
from ottla.app.listener import Listener
from ottla.app.observer import Observer, PauseObserver
from ottla.app.outages import Breaker, FailureHistory
from ottla.app.retries import Endless
from ottla.app.telemetry import Metrics

logger = logging.getLogger("ottla.app")

_RATE_CATCH_UP_SECONDS: Final = 0.05
"""How far a rate-limited listener may fall behind its schedule and still catch up.

Timers fire late, so without this allowance the listener would stay below its rate.
"""
_RATE_SLICE_SECONDS: Final = 0.002
"""With a rate limit, a worker receives at once as many records as the rate allows in this time."""
_REPORT_OUTAGE_AFTER_SECONDS: Final = 2.0
"""An outage is reported once it has lasted this long."""


class Admission:
    """Decides when the calls of one listener may start. The object is kept when the listener
    rejoins its group.

    Times are monotonic seconds. Any thread may call `pause`, `resume`, `halt` and `problem`. Only
    the event loop may call the other methods.
    """

    def __init__(self, listener: Listener, observers: Sequence[Observer]) -> None:
        self.is_paused = False
        self.is_halted = False
        """Whether the app is stopping, or a handler has called `sys.exit`."""
        self.breakers = [Breaker(is_queue=listener.queue) for _ in listener.handlers]
        """The circuit breaker of each handler.

        A `handler` argument is an index into this list, or None for a record that has no handler.
        """
        self.interrupt: Callable[[], None] = lambda: None
        """Ends the runs in progress after their current call. The workers set this callback."""
        self._listener = listener
        self._observers = observers
        self._test_breakers = {
            handler: Breaker()
            for handler, options in enumerate(listener.handlers)
            if options.warns_of_outage
        }
        """In a test, the breakers that the handlers would have in production.

        These breakers pause nothing. They only let the test warn that production would pause.
        """
        retry = listener.retry
        # The sum of all retry delays. `Endless` marks delays that repeat for ever.
        self._retry_seconds = math.inf if isinstance(retry, Endless) else sum(retry)
        self._metrics = [observer for observer in observers if isinstance(observer, Metrics)]
        # The earliest time at which the rate limit allows the next call.
        self._next_start_at = -math.inf
        self._is_outage_reset_requested = False
        self._reported_outages: list[int] = []
        self._last_errors: dict[int, str] = {}
        self._update_metrics()

    @property
    def has_outage(self) -> bool:
        return any(breaker.is_open for breaker in self.breakers)

    def pause(self) -> None:
        self.is_paused = True
        self.interrupt()
        self._update_metrics()

    def resume(self) -> None:
        """End the pause. If the listener is not paused, end its outage instead."""
        self._is_outage_reset_requested = self.has_outage and not self.is_paused
        self.is_paused = False
        self._update_metrics()

    def problem(self) -> str | None:
        """Describe the reported outages. Returns None if there are none, or during a pause."""
        return (
            None
            if self.is_paused
            else "; ".join(map(self._describe_outage, self._reported_outages)) or None
        )

    def halt(self) -> None:
        """Allow no further call, because the app is stopping."""
        self.is_halted = True
        self.interrupt()

    def admits(self, now: float) -> bool:
        """Return whether the pause and the rate allow a call to start."""
        return not (self.is_paused or self.is_halted or now < self._next_start_at)

    def run_size(self, wanted: int) -> int:
        """Return how many of `wanted` records one worker may start at once under the rate limit."""
        if self._listener.rate is None or self._listener.batch is not None:
            return wanted
        return max(1, min(wanted, int(self._listener.rate * _RATE_SLICE_SECONDS)))

    def on_start(self, handler: int | None, records: int, now: float) -> None:
        """Count the start of calls for `records` records against the rate limit.

        `handler` matters only during an outage.
        """
        if (rate := self._listener.rate) is not None:
            self._next_start_at = (
                max(self._next_start_at, now - _RATE_CATCH_UP_SECONDS) + records / rate
            )
        if handler is not None:
            self.breakers[handler].on_start(now)

    def on_end(self, succeeded: Container[int], started_at: float, now: float) -> None:
        """Update the circuit breakers after calls have ended, with any result.

        `succeeded` has the indexes of the handlers that had a success.
        """
        for handler, breaker in (*enumerate(self.breakers), *self._test_breakers.items()):
            breaker.on_end(started_at, now, is_success=handler in succeeded)

    def on_failure(
        self,
        handler: int,
        history: FailureHistory,
        key: Hashable,
        error: BaseException,
        started_at: float,
        now: float,
        *,
        blocks_others: bool = False,
    ) -> float | Breaker | None:
        """Decide what follows a failed attempt at a record.

        Returns the seconds until the next attempt, or infinity during an outage. Returns None if
        the record becomes a dead letter. Returns the handler's breaker if the record has no attempt
        left, but the error may be the first sign of an outage. The caller then waits briefly, and
        uses `Breaker.is_at_fault` to choose between a dead letter and a further attempt.

        `key` identifies the record's key, and `started_at` is the start of the failed call.
        `blocks_others` is whether later records with the same key wait for this record.
        """
        options, breaker = self._listener.handlers[handler], self.breakers[handler]
        # A final error, such as `Reject`, is never retried.
        if is_final(options, error):
            return None
        cause = cause_of(error, options.outage_on) if options.pause_on_outage else Cause.RECORD
        if cause is not Cause.RECORD:
            self._last_errors[handler] = describe_error(error, options)
            is_outage = cause is Cause.OUTAGE
            # The breaker returns False if an outage excuses the failure, so that it uses no
            # attempt.
            if not breaker.on_failure(history, key, started_at, now, is_outage_error=is_outage):
                if not self.is_overdue(handler, history, now, blocks_others=blocks_others):
                    return math.inf
                breaker.on_overdue(started_at, now)
                if history.failures <= len(options.retry):
                    return math.inf
                if blocks_others:
                    breaker.on_blocker_abandoned(history, now)
                return None
        if handler in self._test_breakers and not history.counted:
            self._warn_of_pause(handler, key, error, started_at, now)
        history.counted += 1
        delay = retry_delay(options, error, history.counted)
        return breaker if delay is None and cause is not Cause.RECORD else delay

    def is_overdue(
        self, handler: int, history: FailureHistory | None, now: float, *, blocks_others: bool
    ) -> bool:
        """Return whether a failing record has waited so long in an outage that it may be given up.

        Most records wait for as long as the outage lasts. Only a record that may itself be the
        cause of the errors is given up (`Breaker.expendable_since`), and only after the sum of its
        retry delays has passed.
        """
        breaker = self.breakers[handler]
        expendable_since = breaker.expendable_since(history, blocks_others=blocks_others)
        return breaker.is_open and now >= expendable_since + self._retry_seconds

    def end_outages(self, now: float, unused_seconds: float = -math.inf) -> None:
        """End all outages, or only those in which a probe has been allowed for over
        `unused_seconds` and has not started for lack of records.
        """
        for breaker in self.breakers:
            if now - breaker.probe_at > unused_seconds:
                breaker.close(now)
        self.refresh(now)

    def refresh(self, now: float) -> None:
        """Carry out the reset that `resume` has requested, and log each outage that has begun or
        ended.
        """
        if self._is_outage_reset_requested:
            self._is_outage_reset_requested = False
            # Reporting a success for every handler closes all breakers.
            self.on_end(range(len(self.breakers)), now, now)
        previous_outages, self._reported_outages = (
            self._reported_outages,
            [
                handler
                for handler, breaker in enumerate(self.breakers)
                if breaker.is_open and now >= breaker.opened_at + _REPORT_OUTAGE_AFTER_SECONDS
            ],
        )
        # These are the handlers whose reported outage has just begun or ended.
        for handler in {*previous_outages} ^ {*self._reported_outages}:
            self._update_metrics()
            if handler in previous_outages:
                logger.info("%s continues after an outage", self._listener.handlers[handler].name)
            else:
                logger.error("listener %s: %s", self._listener.name, self._describe_outage(handler))

    def _warn_of_pause(
        self, handler: int, key: Hashable, error: BaseException, started_at: float, now: float
    ) -> None:
        """In a test, notify the observers if this failure would begin an outage in production."""
        options, test_breaker = self._listener.handlers[handler], self._test_breakers[handler]
        if (cause := cause_of(error, options.outage_on)) is not Cause.RECORD:
            test_breaker.on_failure(
                FailureHistory(), key, started_at, now, is_outage_error=cause is Cause.OUTAGE
            )
        if test_breaker.is_open:
            del self._test_breakers[handler]
            for observer in self._observers:
                if isinstance(observer, PauseObserver):
                    observer.would_pause(options, error)

    def _describe_outage(self, handler: int) -> str:
        return (
            f"{self._listener.handlers[handler].name} waits for the end of an outage, after "
            f"{self._last_errors[handler]}; it continues when a probe succeeds; if the records are "
            "at fault, app.resume() lets them use up their attempts"
        )

    def _update_metrics(self) -> None:
        for metrics in self._metrics:
            metrics.admission(
                self._listener, is_paused=self.is_paused, is_outage=bool(self._reported_outages)
            )
