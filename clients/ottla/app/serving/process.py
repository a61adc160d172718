"""Runs an application as the main task of a process.

This module handles signals, limits the duration of a stop, and chooses the exit code.
"""

from __future__ import annotations

import asyncio
import contextlib
import faulthandler
import logging
import os
import signal
import sys
import threading
from collections.abc import Callable, Iterator
from typing import Final

from ottla.app import rights
from ottla.app.serving.hosts import Host, Hosted
from ottla.app.serving.status_port import status_port
from ottla.core.addresses import Address
from ottla.core.errors import ConfigError, OttlaError

logger = logging.getLogger("ottla.app")

NOT_STARTED: Final = 1
UNFINISHED: Final = 3
INTERRUPTED: Final = 130
CLOSE_SECONDS_MAX: Final = 8.0
"""The time for the last commit and the exit.

With the default time-out, a stop fits into the 30 s that Kubernetes allows.
"""
STOP_SECONDS_MAX: Final = 86_400
_EXIT_SECONDS_MAX: Final = 1.0
_WATCHDOG_GRACE_SECONDS: Final = 1.5
_STDERR_FD: Final = 2
_HEALTH_CHECK_SECONDS: Final = 0.5


def run_process(app: Hosted, stop_timeout: float, status: Address | None) -> None:
    """Run the app, and return after a clean stop.

    After any other end, this raises SystemExit or terminates the process.
    """
    _check_can_run(app, stop_timeout)
    try:
        with contextlib.ExitStack() as stack:
            if status is not None:
                port = status_port(status, app.healthy, live=app.alive, ready=app.ready)
                bound_address = stack.enter_context(port)
                logger.info("serving http://%s/metrics and /health", bound_address)
            host = _ProcessHost(stop_timeout)
            with host.on_signals():
                is_clean = asyncio.run(_serve(app, host))
    except OttlaError as error:
        logger.error("%s cannot start: %s", app.name, error)
        raise SystemExit(NOT_STARTED) from None
    # `exit` is the SystemExit that a handler raised.
    if host.exit is not None and (host.exit.code or is_clean):
        raise host.exit
    if not is_clean:
        raise SystemExit(UNFINISHED)


def _check_can_run(app: Hosted, stop_timeout: float) -> None:
    if not (app.listeners or app._background_runners):
        raise ConfigError(
            f"the app {app.name!r} has no listener; declare one with @app.listener, or import the "
            "module that does"
        )
    if not 0 <= stop_timeout <= STOP_SECONDS_MAX:
        raise ConfigError(f"the stop time-out is 0 to {STOP_SECONDS_MAX} s, not {stop_timeout}")
    try:
        asyncio.get_running_loop()
    except RuntimeError:
        if threading.current_thread() is threading.main_thread():
            return
    raise OttlaError("app.run() needs the main thread, and no running loop; use 'async with app:'")


async def _serve(app: Hosted, host: _ProcessHost) -> bool:
    """Start and stop the app, and return whether the stop was clean.

    One task does both, since a task group in the app's lifespan requires that.
    """
    app._register_host(host)
    try:
        with host.cancelling():
            logger.info("%s is starting", app.name)
            await app._start()
            if refusals := [text for text in app.problems() if rights.names_a_right(text)]:
                logger.warning("%s has started, but lacks rights: %s", app.name, refusals[0])
            else:
                logger.info("%s is running; Ctrl-C stops it", app.name)
            await _log_health(app)
        logger.info(
            "%s is stopping; handlers and commits have %g s to finish", app.name, host.stop_timeout
        )
    finally:
        if not (is_clean := await app._unregister_host(host)):
            _call_later(_EXIT_SECONDS_MAX, lambda: _exit_if_threads_remain(host.failure_code))
    logger.info("%s has stopped", app.name)
    return is_clean


async def _log_health(app: Hosted) -> None:
    """Log each change of the app's health, until the task is cancelled."""
    was_healthy = True
    while True:
        await asyncio.sleep(_HEALTH_CHECK_SECONDS)
        problems = app.problems()
        if problems and was_healthy:
            logger.warning("%s is not healthy: %s", app.name, "; ".join(problems))
        elif not problems and not was_healthy:
            logger.info("%s is healthy again", app.name)
        was_healthy = not problems


class _ProcessHost(Host):
    """Turns the first signal or `App.stop` into a cancellation, and limits the time until the exit.

    This class does not use the loop's signal handlers, since a handler of records may block the
    loop.
    """

    def __init__(self, stop_timeout: float) -> None:
        super().__init__(stop_timeout)
        self._task: asyncio.Task[None] | None = None
        self._deadline: threading.Timer | None = None
        self._is_requested = False
        self._was_interrupted = False

    @property
    def failure_code(self) -> int:
        """The exit code after a stop that did not finish."""
        code = None if self.exit is None else self.exit.code
        if not code:
            return UNFINISHED
        return code if isinstance(code, int) else 1

    def on_halted(self, error: SystemExit) -> None:
        pass

    @contextlib.contextmanager
    def on_signals(self) -> Iterator[None]:
        """Handle SIGINT and SIGTERM during the block."""
        numbers = (signal.SIGINT, signal.SIGTERM)
        previous_handlers = {number: signal.signal(number, self._on_signal) for number in numbers}
        try:
            yield
        finally:
            for number, handler in previous_handlers.items():
                signal.signal(number, handler or signal.SIG_DFL)
            if self._deadline is not None:
                self._deadline.cancel()
                faulthandler.cancel_dump_traceback_later()

    @contextlib.contextmanager
    def cancelling(self) -> Iterator[None]:
        """Let a signal or a stop end this block, by cancelling the current task."""
        task = self._task = asyncio.current_task()
        if self._is_requested:
            self._cancel()
        try:
            yield
        except asyncio.CancelledError:
            if task is None or not self._is_requested:
                raise
            task.uncancel()
        finally:
            self._task = None

    def _cancel(self) -> None:
        if self._task is not None:
            self._task.cancel()

    def _on_signal(self, number: int, _: object) -> None:
        # Supervisors forward or repeat SIGTERM, so only a second Ctrl-C shortens the stop.
        if number == signal.SIGINT:
            if self._was_interrupted:
                _call_later(0, lambda: _exit(INTERRUPTED, "Ctrl-C was pressed twice"))
            self._was_interrupted = True
        self._request_stop(self.stop_timeout)

    def on_stopping(self, timeout: float) -> None:
        if not self._is_requested:
            self.stop_timeout = min(timeout, STOP_SECONDS_MAX)
            self._request_stop(self.stop_timeout)

    def _request_stop(self, timeout: float) -> None:
        """Cancel the main task, and start the timers that end the process if the stop hangs."""
        if self._deadline is not None:
            return
        self._is_requested = True
        seconds_max = timeout + CLOSE_SECONDS_MAX
        self._deadline = _call_later(
            seconds_max, lambda: _exit(self.failure_code, "the stop timed out")
        )
        # Native code that blocks with the GIL stops every Python thread, including the timer above.
        # The timer of `faulthandler` does not need the GIL.
        watchdog_seconds = seconds_max + _WATCHDOG_GRACE_SECONDS
        faulthandler.dump_traceback_later(watchdog_seconds, exit=True, file=_STDERR_FD)
        if (task := self._task) is not None:
            task.get_loop().call_soon_threadsafe(self._cancel)


def _call_later(seconds: float, function: Callable[[], None]) -> threading.Timer:
    timer = threading.Timer(seconds, function)
    timer.daemon = True
    timer.start()
    return timer


def _exit_if_threads_remain(code: int) -> None:
    """End the process if a non-daemon thread still runs.

    Python's own exit would wait for the thread of an abandoned handler.
    """
    if any(
        not thread.daemon and thread is not threading.main_thread()
        for thread in threading.enumerate()
    ):
        _exit(code, "a thread does not end")


def _exit(code: int, reason: str) -> None:
    # In case a full pipe blocks the logging below.
    _call_later(_EXIT_SECONDS_MAX, lambda: os._exit(code))
    logger.error("ending the process: %s; unfinished records will be repeated", reason)
    sys.stdout.flush()
    os._exit(code)
