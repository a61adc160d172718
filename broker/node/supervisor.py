"""Forks the brokers of a machine (machine.py), restarts them, and stops them.

This is the parent process of `ottla-server --brokers N`. It reacts to events as follows:

    SIGTERM, SIGINT                    all brokers stop; exit code 0 if each stopped cleanly, else 1
    SIGHUP                             all brokers reload
    a broker fails soon after a start  all stop; exit code 1, because another try would fail too
    a broker ends in any other way     it starts again, and the others continue
    the supervisor is killed           the brokers notice the end of a pipe, and stop cleanly

The first broker stops last: it may be the controller that moves the leaderships of the others.

systemd listens only to this process. The brokers send their messages (systemd.py) to it, and wake
it with SIGUSR1. The service is ready when all brokers are.
"""

from __future__ import annotations

import contextlib
import logging
import os
import signal
import socket
import time
from collections.abc import Sequence
from dataclasses import dataclass, replace
from functools import partial
from typing import Final

from broker.node.systemd import READY, STOPPING, Notify, reloading_message
from ottla.core.system.operating_system import set_process_name

logger = logging.getLogger(__name__)

STARTUP_WINDOW_SECONDS: Final = 60
"""If a broker fails within this time after its start, the supervisor assumes that it cannot start.
"""
RESTART_DELAY_SECONDS: Final = 1
_NOTIFY_ATTEMPTS: Final = 10
_HANDLED_SIGNALS: Final = (
    signal.SIGTERM,
    signal.SIGINT,
    signal.SIGCHLD,
    signal.SIGALRM,
    signal.SIGUSR1,
    signal.SIGHUP,
)


@dataclass(frozen=True, slots=True)
class ForkedBroker:
    """The broker that a forked process must run."""

    node_id: int
    is_restart: bool
    notify: Notify | None = None


@dataclass(frozen=True, slots=True)
class AllBrokersStopped:
    """All brokers have ended."""

    failure: str | None
    """The error message, or None if all brokers stopped cleanly."""


class Supervisor:
    """Forks the brokers of a machine, restarts them and stops them.

    The process must have no other thread. It blocks signals and waits for them, so that no signal
    interrupts its work.
    """

    def __init__(self, node_ids: Sequence[int], notify: Notify | None = None) -> None:
        self._first_id = node_ids[0]
        self._pending_starts = [ForkedBroker(node_id, is_restart=False) for node_id in node_ids]
        self._running: dict[int, tuple[int, float]] = {}
        """(node id, time of its start) by process id."""
        self._is_stopping = False
        self._signalled: set[int] = set()
        self._failure: str | None = None
        self._pipe = os.pipe()
        self._pid = os.getpid()
        self._notify = notify
        self._status_sockets = socket.socketpair(type=socket.SOCK_DGRAM)
        self._unready = set(node_ids)
        self._has_started = False
        self._has_reloaded = False

    def run(self) -> ForkedBroker | AllBrokersStopped:
        """Supervise the brokers.

        Returns `ForkedBroker` in each forked process, and `AllBrokersStopped` in the supervisor.
        """
        signal.signal(signal.SIGCHLD, lambda *_: None)  # macOS discards it without a handler
        signal.pthread_sigmask(signal.SIG_BLOCK, _HANDLED_SIGNALS)
        # SIGALRM means that brokers are due to start, so the first pass pretends to have it.
        received_signal = signal.SIGALRM
        while True:
            if (
                received_signal == signal.SIGALRM
                and (forked := self._fork_pending_brokers()) is not None
            ):
                return forked
            if received_signal in (signal.SIGTERM, signal.SIGINT):
                logger.info("stopping all brokers")
                self._is_stopping = True
                self._notify_service_manager(STOPPING)
            self._reap()
            self._relay_reports()
            if received_signal == signal.SIGHUP and not self._is_stopping:
                self._reload()
            if self._is_stopping:
                if not self._running:
                    return AllBrokersStopped(self._failure)
                self._signal_next_brokers_to_stop()
            received_signal = signal.Signals(signal.sigwait(_HANDLED_SIGNALS))

    def _reload(self) -> None:
        """Pass SIGHUP on to all brokers, and report the reload to systemd."""
        self._has_reloaded = True
        if self._has_started and self._running:
            self._notify_service_manager(reloading_message())
            self._unready = {node_id for node_id, _ in self._running.values()}
        for pid in self._running:
            os.kill(pid, signal.SIGHUP)

    def _notify_service_manager(self, lines: str) -> None:
        """Send status lines to systemd, with a few attempts."""
        for _ in range(_NOTIFY_ATTEMPTS):
            if self._notify is None or self._notify(lines):
                return
            time.sleep(0.05)

    def _relay_reports(self) -> None:
        with contextlib.suppress(BlockingIOError):
            while report := self._status_sockets[0].recv(4096, socket.MSG_DONTWAIT):
                node_id, *lines = report.decode().split("\n")
                for line in lines:
                    self._relay_status_line(int(node_id), line)

    def _relay_status_line(self, node_id: int, line: str) -> None:
        """Handle one status line of a broker. systemd gets READY only when all brokers
        are ready.
        """
        if line == READY and node_id in self._unready:
            self._unready.remove(node_id)
            if not self._unready and not self._is_stopping:
                self._has_started = True
                self._notify_service_manager(READY)
        elif line.startswith("EXTEND_") or (
            line.startswith("STATUS=") and node_id == self._first_id
        ):
            self._notify_service_manager(line)

    def _send_status_to_supervisor(self, node_id: int, lines: str) -> bool:
        """Send a broker's status lines to the supervisor. Runs in the broker's process."""
        try:
            self._status_sockets[1].send(
                f"{node_id}\n{lines}".encode(errors="replace"), socket.MSG_DONTWAIT
            )
            if os.getppid() == self._pid:
                os.kill(self._pid, signal.SIGUSR1)
        except OSError:
            return False
        return True

    def _fork_pending_brokers(self) -> ForkedBroker | None:
        """Fork the brokers that wait to start.

        Returns a broker in its process, and None in the supervisor.
        """
        while self._pending_starts and not self._is_stopping:
            broker = self._pending_starts.pop(0)
            if not (pid := os.fork()):
                self._set_up_child(broker)
                report = partial(self._send_status_to_supervisor, broker.node_id)
                return broker if self._notify is None else replace(broker, notify=report)
            self._running[pid] = (broker.node_id, time.monotonic())
            # A forked broker inherits the supervisor's original settings, so make it reload them.
            if self._has_reloaded:
                os.kill(pid, signal.SIGHUP)
            logger.info("broker %d is process %d", broker.node_id, pid)
        return None

    def _set_up_child(self, broker: ForkedBroker) -> None:
        """Prepare a forked process.

        Its standard input becomes the pipe that ends with the supervisor.
        """
        os.dup2(self._pipe[0], 0)
        for descriptor in self._pipe:
            os.close(descriptor)
        self._status_sockets[0].close()
        if self._notify is None:
            self._status_sockets[1].close()
        set_process_name(f"ottla-{broker.node_id}")
        signal.signal(signal.SIGCHLD, signal.SIG_DFL)
        signal.pthread_sigmask(signal.SIG_UNBLOCK, {*_HANDLED_SIGNALS} - {signal.SIGHUP})

    def _reap(self) -> None:
        """Collect the exit codes of ended children, and ignore those that are not brokers.

        In a container the supervisor may be process 1, which inherits the children of a killed
        broker.
        """
        with contextlib.suppress(ChildProcessError):
            while (ended := os.waitpid(-1, os.WNOHANG))[0]:
                if ended[0] in self._running:
                    self._on_broker_exit(
                        *self._running.pop(ended[0]), os.waitstatus_to_exitcode(ended[1])
                    )

    def _on_broker_exit(self, node_id: int, started: float, code: int) -> None:
        """Schedule a restart of the broker, or stop all brokers if it cannot start."""
        cause = f"exit code {code}" if code >= 0 else f"signal {-code}"
        cannot_start = (
            code not in (0, -signal.SIGKILL) and time.monotonic() < started + STARTUP_WINDOW_SECONDS
        )
        if not self._is_stopping and not cannot_start:
            logger.warning("broker %d ended with %s, and starts again", node_id, cause)
            self._pending_starts.append(ForkedBroker(node_id, is_restart=True))
            signal.alarm(RESTART_DELAY_SECONDS)
        elif code and not (self._is_stopping and code == -signal.SIGTERM):
            logger.error("broker %d ended with %s, and all brokers stop", node_id, cause)
            self._failure = (
                self._failure or f"broker {node_id} ended with {cause}; its log says why"
            )
            self._is_stopping = True

    def _signal_next_brokers_to_stop(self) -> None:
        """Send SIGTERM to the further brokers, or to the first broker once they have ended."""
        others = [pid for pid, (node_id, _) in self._running.items() if node_id != self._first_id]
        for pid in others or self._running:
            if pid not in self._signalled:
                self._signalled.add(pid)
                os.kill(pid, signal.SIGTERM)
