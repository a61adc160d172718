from __future__ import annotations

import os
import socket
import sys

import pytest

from broker.node.systemd import (
    READY,
    START_SECONDS_MAX,
    ServiceManagerReporter,
    service_manager_notifier,
)


class Manager:
    def __init__(self) -> None:
        self.lines: list[str] = []
        self.is_full = False
        self.state = ServiceManagerReporter(self._receive, 0.0)

    def _receive(self, lines: str) -> bool:
        self.lines += [] if self.is_full else lines.splitlines()
        return not self.is_full

    def at(self, now: float, *, serves: bool = False, waits: bool = False) -> list[str]:
        """The names in the lines since the last call."""
        self.state.update("", now, serves=serves, waits=waits)
        lines, self.lines = self.lines, []
        return [line.partition("=")[0] for line in lines]


def test_a_long_recovery_extends_the_time_out_but_not_for_ever() -> None:
    manager = Manager()
    assert manager.at(0) == manager.at(60) == manager.at(3600) == ["EXTEND_TIMEOUT_USEC"]
    assert manager.at(START_SECONDS_MAX) == []


def test_a_node_that_waits_for_others_is_ready_and_repeats_a_lost_message() -> None:
    manager = Manager()
    manager.at(100)
    assert manager.at(104, waits=True) == []
    manager.is_full = True
    manager.at(105, waits=True)
    manager.is_full = False
    assert manager.at(106) == ["READY"]
    assert manager.at(200, serves=True) == []


def test_a_reload_ends_with_ready_only_between_start_and_stop() -> None:
    manager = Manager()
    manager.state.begin_reload()
    manager.state.end_reload()
    assert manager.at(0) == ["EXTEND_TIMEOUT_USEC"]
    manager.at(1, serves=True)
    manager.state.begin_reload()
    assert manager.at(2, serves=True) == ["RELOADING", "MONOTONIC_USEC"]
    manager.state.stop(90)
    manager.state.end_reload()
    assert manager.at(3, serves=True) == ["STOPPING", "EXTEND_TIMEOUT_USEC"]


def test_a_status_is_one_line() -> None:
    manager = Manager()
    manager.state.update("a name\nMAINPID=1", 0, serves=True, waits=False)
    assert manager.lines == ["STATUS=a name MAINPID=1", READY]


@pytest.mark.skipif(sys.platform != "linux", reason="needs abstract sockets")
def test_an_abstract_socket_works_and_may_disappear(monkeypatch: pytest.MonkeyPatch) -> None:
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager:
        manager.bind(f"\0ottla-test-{os.getpid()}")
        monkeypatch.setenv("NOTIFY_SOCKET", f"@ottla-test-{os.getpid()}")
        notify = service_manager_notifier()
        assert notify is not None
        assert notify(READY)
        assert manager.recv(100) == b"READY=1"
    assert not notify(READY)
    assert service_manager_notifier() is None
