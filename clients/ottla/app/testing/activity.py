"""Records what the listeners do during a test, to explain a time-out and to warn of pauses.

In production, a listener pauses if its handler's errors look like an outage of a service. A test
switches that pause off by default, and gets an `OutageWarning` instead.
"""

from __future__ import annotations

import asyncio
import faulthandler
import inspect
import re
import tempfile
import threading
import warnings
from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import suppress
from typing import NamedTuple

from ottla.app.listener import Listener
from ottla.app.observer import PauseObserver


class OutageWarning(UserWarning):
    """A handler's errors in a test would have paused it in production."""


class _Frame(NamedTuple):
    file: str
    line: int
    function: str


class AppActivity(PauseObserver):
    """Counts what each listener does during a test. Any thread may report to it."""

    def __init__(self) -> None:
        self.last_error: BaseException | None = None
        self._lock = threading.Lock()
        self._handled: Counter[Listener] = Counter()
        self._failed: Counter[Listener] = Counter()
        self._dead_letters: Counter[Listener] = Counter()
        self._sent: Counter[str] = Counter()
        self._failures: dict[Listener, tuple[BaseException, bool]] = {}
        self._pauses: dict[Listener, BaseException] = {}

    def handled(self, listener: Listener, records: int, seconds: float) -> None:
        with self._lock:
            self._handled[listener] += records

    def failed(self, listener: Listener, error: BaseException, will_retry: bool) -> None:
        with self._lock:
            self._failed[listener] += 1
            self._failures[listener] = error, will_retry
            self.last_error = error

    def dead_lettered(self, listener: Listener, records: int) -> None:
        with self._lock:
            self._dead_letters[listener] += records

    def sent(self, topic: str, records: int) -> None:
        with self._lock:
            self._sent[topic] += records

    def would_pause(self, handler: Listener, error: BaseException) -> None:
        with self._lock:
            self._pauses[handler] = error

    def warn_of_pauses(self) -> None:
        """Warn about each handler that would have paused in production.

        Call this method after the stop. Inside a worker, a warning that is treated as an error
        would fail a record.
        """
        for handler, error in self._pauses.items():
            text = (
                f"in production, listener {handler.name} would pause after {error!r:.200}, which "
                "looks like an outage; if the records are at fault, raise Reject, or set "
                "give_up_on or outage_on; to test the pause, pass real_delays=True to app.on"
            )
            code = getattr(inspect.unwrap(handler.function), "__code__", None)
            file, line = (code.co_filename, code.co_firstlineno) if code else (handler.name, 0)
            warnings.warn_explicit(text, OutageWarning, file, line)

    def lines(self, listeners: Sequence[Listener], loop: asyncio.AbstractEventLoop) -> list[str]:
        """Return lines that describe what each listener did, and where its handler is running."""
        frames = list(_running_frames(loop))
        with self._lock:
            lines = [
                line for listener in listeners for line in self._describe_listener(listener, frames)
            ]
            return [*lines, f"the app sent {by_topic(self._sent)}"]

    def _describe_listener(self, listener: Listener, frames: list[_Frame]) -> Iterator[str]:
        topics = (*listener.topics, *(pattern.pattern for pattern in listener.patterns))
        yield (
            f"listener {listener.name} ({', '.join(topics)}): "
            f"handled {self._handled[listener]}, failed attempts {self._failed[listener]}, "
            f"dead letters {self._dead_letters[listener]}"
        )
        if listener in self._failures:
            error, will_retry = self._failures[listener]
            yield f"  last failure: {error!r:.1000}{', with a retry left' if will_retry else ''}"
        codes = [
            getattr(inspect.unwrap(handler.function), "__code__", None)
            for handler in listener.handlers
        ]
        places = {
            f"{code.co_filename}:{frame.line}"
            for code in filter(None, codes)
            for frame in frames
            if (frame.file, frame.function) == (_escaped(code.co_filename), _escaped(code.co_name))
            if any(line == frame.line for _, _, line in code.co_lines())
        }
        for place in sorted(places):
            yield f"  still running at {place}"


def by_topic(records: Counter[str]) -> str:
    """Format the counts, as in "2 to orders, 1 to refunds"."""
    return ", ".join(f"{count} to {topic}" for topic, count in (+records).items()) or "nothing"


def _running_frames(loop: asyncio.AbstractEventLoop) -> Iterator[_Frame]:
    """Yield the frames of all threads, and of the coroutines of the loop's tasks."""
    with suppress(OSError), tempfile.TemporaryFile() as stacks:
        faulthandler.dump_traceback(stacks)
        stacks.seek(0)
        text = _escaped(stacks.read().decode(errors="replace"))
        for file, line, function in re.findall(r'File "(.*)", line (\d+) in (.*)', text):
            yield _Frame(file, int(line), function)
    for task in asyncio.all_tasks(loop):
        awaited: object = task.get_coro()
        while inspect.iscoroutine(awaited) and (frame := awaited.cr_frame) is not None:
            code = frame.f_code
            yield _Frame(_escaped(code.co_filename), frame.f_lineno, _escaped(code.co_name))
            awaited = awaited.cr_await


def _escaped(text: str) -> str:
    """Escape what is not ASCII, as `faulthandler` does in some versions of Python."""
    return text.encode("ascii", "backslashreplace").decode()
