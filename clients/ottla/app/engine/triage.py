"""Decides what follows a failed call, and which record tests whether an outage has ended.

This module does no I/O and reads no clock. A *run* is a list of records for one worker. An *outage*
is a period in which a service that the handler uses seems to be down, so that the handler's circuit
breaker is open (outages.py). A call during an outage is a *probe*. A *dead letter* is a record that
is given up and written to a separate topic.

If a record's last attempt fails, either the record or an outage may be the cause. So the record is
*held* for a while, and later records with its key wait, until other calls show whether the service
works. If another call succeeds, the record becomes a dead letter. If an outage begins, the record
is tried again.

The records of a handler with an outage wait here with their keys locked, so that other records can
overtake them.
"""

from __future__ import annotations

import math
from collections import deque
from collections.abc import Callable, Container, Hashable
from itertools import islice
from typing import Final

from ottla.app.admission import Admission
from ottla.app.engine.partition_queue import FetchedRecord, Run
from ottla.app.engine.scheduler import Scheduler
from ottla.app.outages import Breaker, FailureHistory

_DEAD_LETTER_WAIT_FOR_FETCH_SECONDS: Final = 0.5
"""How long a dead letter is deferred while there are no other records to compare with.

A fetch often returns the first record alone.
"""
_DEAD_LETTER_WAIT_FOR_CALLS_SECONDS: Final = 2.0
"""How long a dead letter is deferred for the calls in progress, if no other call can start."""
_DEAD_LETTER_WAIT_SECONDS_MAX: Final = 60.0
_SET_ASIDE_RECORDS_MAX: Final = 50
"""How many records one `take` may move to the waiting lists during an outage.

The limit keeps `take` from blocking the event loop.
"""
_OVERDUE_SEARCH_RECORDS_MAX: Final = 500
"""How many failed records, and how many untried records, a probe searches for an overdue record."""


class Triage[R: FetchedRecord]:
    """Starts the runs of one listener, and handles their failures. Times are seconds.

    `report` receives each failure once, with the delay that follows it. If the delay is None,
    `report` must write the dead letter. If the delay is infinite, the record waits for the end of
    an outage.

    `admission` decides whether calls may start, and has one circuit breaker for each handler.
    `handler_of` returns the index of a record's handler.
    """

    def __init__(
        self,
        admission: Admission,
        scheduler: Scheduler[R],
        handler_of: Callable[[R], int | None],
        report: Callable[[R, BaseException, float | None], None],
    ) -> None:
        self._admission = admission
        self._scheduler = scheduler
        self._handler_of = handler_of
        self._report = report
        # The held records, oldest first, each with its failures, last error and handler's breaker.
        self._held: deque[tuple[Run[R], FailureHistory, BaseException, Breaker]] = deque()
        self._waiting = [(deque[Run[R]](), deque[Run[R]]()) for _ in admission.breakers]
        """For each handler, the runs that have never failed, and those that have."""
        self._unblocked_key: Hashable = None
        """The key of the latest dead letter that blocked other records.

        The next record with this key probes first.
        """

    def take(self, size: int, now: float, *, is_busy: bool) -> Run[R] | None:
        """Return the next run, or None if no run may start.

        `is_busy` is whether other calls are in progress.
        """
        while self._admission.admits(now):
            if self._admission.has_outage:
                handler, run = self._next_run_in_outage(now)
            else:
                handler, run = (
                    None,
                    self._scheduler.take(self._admission.run_size(size), 1000 * now),
                )
            if run is not None:
                run.started_at = now
                self._admission.on_start(handler, len(run.records), now)
                return run
            if not self._held or self._should_defer_failed_record(now, is_busy=is_busy):
                break
            self._resolve_oldest_deferred_failure(now)
        return None

    def on_end(self, run: Run[R], succeeded: Container[int], now: float) -> None:
        """Report the end of a run.

        `succeeded` has the indexes of the handlers with a successful call.
        """
        self._admission.on_end(succeeded, run.started_at, now)
        self._apply_breaker_states(now)

    def on_failure(self, run: Run[R], error: BaseException, now: float) -> None:
        """Handle the failure of a run, which has only the record that failed.

        Call this method after `on_end`.
        """
        history = run.history = run.history or FailureHistory()
        key = _key_of(run)
        handler = self._handler_of(run.records[0]) or 0
        outcome = self._admission.on_failure(
            handler,
            history,
            key,
            error,
            run.started_at,
            now,
            blocks_others=self._blocks_outage_probe_records(handler, run),
        )
        # The outcome is a retry delay, None for a dead letter, or the handler's breaker if the
        # decision has to wait for other calls.
        if outcome is None and run.queue.has_records_blocked_by(run):
            self._unblocked_key = key
        if isinstance(outcome, Breaker):
            self._held.append((run, history, error, outcome))
        else:
            self._retry_or_dead_letter(run, error, outcome, now)
        if not self._scheduler.owns(run):
            self.on_revoked(now)
        self._apply_breaker_states(now)

    def on_revoked(self, now: float) -> None:
        """Make the deferred decisions about the failed records of revoked partitions.

        Records that wait for the end of an outage are left to the next owner.
        """
        for _ in range(len(self._held)):
            if self._scheduler.owns(self._held[0][0]):
                self._held.rotate(-1)
            else:
                self._resolve_oldest_deferred_failure(now)
        owns = self._scheduler.owns
        self._waiting = [
            (deque(filter(owns, untried)), deque(filter(owns, failed)))
            for untried, failed in self._waiting
        ]
        if not self._scheduler.unfinished_record_count:
            self._admission.end_outages(now)

    def tick(self, now: float) -> None:
        self._admission.refresh(now)
        self._apply_breaker_states(now)

    def _next_run_in_outage(self, now: float) -> tuple[int | None, Run[R] | None]:
        """Return a handler's index and a run of one record, or (None, None) if none may start.

        The run is either a probe, or belongs to a handler without an outage.
        """
        breakers = self._admission.breakers
        for _ in range(_SET_ASIDE_RECORDS_MAX):
            if (run := self._scheduler.take(1, 1000 * now)) is None:
                break
            handler = self._handler_of(run.records[0])
            if handler is None or not breakers[handler].is_open:
                if not any(
                    any(waiting_runs) and breakers[n].admits(now)
                    for n, waiting_runs in enumerate(self._waiting)
                ):
                    return handler, run
                self._scheduler.put_back(run)  # a busy handler must not prevent the probes
                break
            if _key_of(run) == self._unblocked_key and breakers[handler].admits(now):
                self._unblocked_key = None
                return handler, run
            # Index 0 has the untried runs, and index 1 has the failed ones.
            self._waiting[handler][run.attempt > 1].append(run)
        for handler, (untried, failed) in enumerate(self._waiting):
            if not (breaker := breakers[handler]).admits(now):
                continue
            if (overdue := self._pop_overdue_run(handler, now)) is not None:
                return handler, overdue
            # After the first quick probes, the choice rotates between the oldest untried record,
            # the newest untried record and a record that has failed. The failed records and their
            # neighbours may be bad themselves, and probing only with them would never end the
            # outage.
            turn = breaker.probes % 3 if breaker.probes >= breaker.quick_probes else 0
            if untried and not (failed and turn == 2):
                return handler, untried.pop() if turn == 1 else untried.popleft()
            if failed:
                return handler, failed.popleft()
            if run is None:
                # No record is left to probe with, so the outage ends.
                breaker.close(now)
        return None, None

    def _pop_overdue_run(self, handler: int, now: float) -> Run[R] | None:
        """Remove and return a waiting run whose record may be given up (`Admission.is_overdue`).

        Such a run probes before the others. Returns None if there is no such run.
        """
        for runs in reversed(self._waiting[handler]):
            for run in islice(runs, _OVERDUE_SEARCH_RECORDS_MAX):
                blocks = self._blocks_outage_probe_records(handler, run)
                if self._admission.is_overdue(handler, run.history, now, blocks_others=blocks):
                    runs.remove(run)
                    return run
        return None

    def _blocks_outage_probe_records(self, handler: int, run: Run[R]) -> bool:
        """Return whether later records with the run's key wait for it, and are needed as probes.

        If a blocking record was already given up without ending the outage, the service is probably
        really down. The result is then False as long as untried records of other keys can probe.
        """
        untried, _ = self._waiting[handler]
        if untried and self._admission.breakers[handler].abandoned_blockers:
            return False
        return run.queue.has_records_blocked_by(run)

    def _should_defer_failed_record(self, now: float, *, is_busy: bool) -> bool:
        """Return whether the oldest held record should keep waiting for other calls to end."""
        seconds = now - self._held[0][1].failed_at
        if is_busy or self._admission.has_outage:
            return seconds < _DEAD_LETTER_WAIT_FOR_CALLS_SECONDS
        return (
            seconds < _DEAD_LETTER_WAIT_FOR_FETCH_SECONDS
            and self._scheduler.unfinished_record_count <= len(self._held)
        )

    def _apply_breaker_states(self, now: float) -> None:
        """Release the waiting runs of closed breakers, and resolve the held records that can be
        decided.
        """
        for breaker, (untried, failed) in zip(self._admission.breakers, self._waiting, strict=True):
            while not breaker.is_open and (runs := failed or untried):
                self._scheduler.put_back(runs.popleft())
        while self._held:
            _, history, _, breaker = self._held[0]
            if (
                # None means that it is still unknown whether the record is to blame.
                breaker.is_at_fault(history) is None
                and now < history.failed_at + _DEAD_LETTER_WAIT_SECONDS_MAX
            ):
                break
            self._resolve_oldest_deferred_failure(now)

    def _resolve_oldest_deferred_failure(self, now: float) -> None:
        """Retry the oldest held record if an outage explains its failure, or else make it a dead
        letter.
        """
        run, history, error, breaker = self._held.popleft()
        self._retry_or_dead_letter(
            run, error, math.inf if breaker.is_at_fault(history) is False else None, now
        )

    def _retry_or_dead_letter(
        self, run: Run[R], error: BaseException, delay: float | None, now: float
    ) -> None:
        """Report the failure.

        Finish the record if `delay` is None, and schedule its retry otherwise.
        """
        self._report(run.records[0], error, delay)
        if delay is None:
            self._scheduler.settle(run, 1)
        else:
            self._scheduler.retry(run, 1000 * (now if delay == math.inf else now + delay))


def _key_of[R: FetchedRecord](run: Run[R]) -> Hashable:
    return run.queue.partition, run.queue.order_key(run.records[0])
