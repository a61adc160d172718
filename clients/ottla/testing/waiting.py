"""Waits for a condition, also while a test freezes the time or runs an event loop."""

from __future__ import annotations

import sys
import threading
from collections.abc import Callable, Coroutine
from contextvars import ContextVar
from functools import wraps
from typing import Any, Final
lazy import asyncio

from ottla.client.errors import ConnectionLostError, DeadlineError, NoClusterError, sentence
from ottla.core.errors import ConfigError, OttlaError, ProtocolError
from ottla.tools.local.unpatched import CLOCK as CLOCK

POLL_SECONDS: Final = 0.02
SECONDS_MAX: Final = 3_600
"""The longest time-out that a test may pass to a helper, inclusive."""


_cancelled: ContextVar[threading.Event] = ContextVar("cancelled")
"""The event that `in_thread` sets when the async call for which this thread works has ended."""


class WaitTimeoutError(OttlaError, TimeoutError):
    """The event that a test waited for did not happen.

    The message reports what happened instead.
    """


class NotYet(Exception):
    """A condition is not met yet. The message describes what is still missing."""


def deadline_after(seconds: object) -> int:
    """Return the time `seconds` from now, in the milliseconds of `CLOCK`."""
    if not isinstance(seconds, int | float) or not 0 <= seconds <= SECONDS_MAX:
        raise ConfigError(f"a wait must take 0 to {SECONDS_MAX} seconds, not {seconds!r}")
    return CLOCK.now_ms() + round(seconds * 1000)


def wait[T](attempt: Callable[[], T], seconds: float) -> T:
    """Call `attempt` until it succeeds, and return its result.

    The call is retried if it raises NotYet, or an error that a failover can cause, such as a lost
    connection. Raises NotYet after `seconds`.
    """
    deadline_ms = deadline_after(seconds)
    cancelled = _cancelled.get(threading.Event())
    while True:
        is_last_attempt = CLOCK.now_ms() >= deadline_ms
        try:
            return attempt()
        except (NotYet, ConnectionLostError, DeadlineError, NoClusterError, ProtocolError) as error:
            if isinstance(error, ProtocolError) and not error.retriable:
                raise
            if is_last_attempt or cancelled.wait(POLL_SECONDS):
                raise NotYet(describe_error(error)) from None


def describe_error(error: Exception) -> str:
    """Return the text of an error, without the client's advice to run `ottla up`.

    That advice does not apply to a test.
    """
    is_silent = isinstance(error, NoClusterError) or isinstance(error.__cause__, NoClusterError)
    return "no broker of the test cluster responds" if is_silent else sentence(error)


def is_cancelled() -> bool:
    """Whether the task for which this thread works has been cancelled."""
    return _cancelled.get(threading.Event()).is_set()


def in_thread[**P, T](function: Callable[P, T]) -> Callable[P, Coroutine[Any, Any, T]]:
    """Return an async version of `function` that runs in a thread.

    Cancelling the call ends the `wait` in that thread.
    """

    @wraps(function)
    async def call(*arguments: P.args, **options: P.kwargs) -> T:
        cancelled = threading.Event()

        def run() -> T:
            _cancelled.set(cancelled)
            return function(*arguments, **options)

        __tracebackhide__ = True
        try:
            return await asyncio.to_thread(run)
        except WaitTimeoutError as error:
            raise error.with_traceback(None) from None  # without the frames of the thread pool
        finally:
            cancelled.set()

    return call


def blocks_event_loop() -> bool:
    """Return whether this thread runs an asyncio event loop, which a blocking wait would stall."""
    try:
        sys.modules["asyncio"].get_running_loop()
    except KeyError, RuntimeError:
        return False
    return True
