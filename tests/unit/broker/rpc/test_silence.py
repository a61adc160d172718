"""When a connection that falls silent is given up, on timers that a test fires."""

from __future__ import annotations

from collections.abc import Callable

import pytest

from broker.rpc import silence
from broker.rpc.silence import KeepaliveMonitor
from controller.channels import KEEPALIVE_MS, PING_TIMEOUT_MS


class Timers:
    """The part of an event loop that the watch uses; time passes by `fire` alone."""

    def __init__(self) -> None:
        self.now_ms = 0
        self._due: list[tuple[float, Callable[[], None]]] = []

    def call_later(self, seconds: float, callback: Callable[[], None]) -> Timers:
        self._due.append((self.now_ms + 1000 * seconds, callback))
        return self

    def cancel(self) -> None:
        self._due.clear()

    def fire(self) -> bool:
        """Go on to the next timer; False without one."""
        if not self._due:
            return False
        due_ms, callback = self._due.pop(0)
        self.now_ms = int(due_ms)
        callback()
        return True


class Watched:
    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self.timers = Timers()
        monkeypatch.setattr(silence.asyncio, "get_running_loop", lambda: self.timers)
        self.events: list[tuple[int, str]] = []
        self.watch = KeepaliveMonitor(lambda: self._note("ping"), lambda: self._note("given up"))
        self.watch.start()

    def _note(self, what: str) -> None:
        self.events.append((self.timers.now_ms, what))


def test_a_silent_connection_is_pinged_and_then_given_up_once(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    watched = Watched(monkeypatch)
    while watched.timers.fire():
        pass
    assert watched.events == [(KEEPALIVE_MS, "ping"), (KEEPALIVE_MS + PING_TIMEOUT_MS, "given up")]


def test_whatever_arrives_keeps_the_connection(monkeypatch: pytest.MonkeyPatch) -> None:
    watched = Watched(monkeypatch)
    for _ in range(100):
        assert watched.timers.fire()
        if watched.events and watched.events[-1] == (watched.timers.now_ms, "ping"):
            watched.watch.heard = True  # its answer
    assert len(watched.events) > 10
    assert {what for _, what in watched.events} == {"ping"}


def test_a_process_that_stood_still_does_not_blame_its_peer(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """Timers may fire before what arrived meanwhile is read."""
    watched = Watched(monkeypatch)
    watched.timers.now_ms = 60_000
    assert watched.timers.fire()
    assert watched.events == []


def test_a_connection_that_ended_is_not_watched(monkeypatch: pytest.MonkeyPatch) -> None:
    watched = Watched(monkeypatch)
    watched.watch.stop()
    assert not watched.timers.fire()


def test_a_peer_that_usually_responds_late_gets_more_time(monkeypatch: pytest.MonkeyPatch) -> None:
    watched = Watched(monkeypatch)
    for silent_ticks in (4, 4, 9):
        for _ in range(silent_ticks):
            watched.timers.fire()
        watched.watch.heard = True
        assert watched.timers.fire()
    while watched.timers.fire():
        pass
    assert [what for _, what in watched.events] == ["ping"] * 4 + ["given up"]
