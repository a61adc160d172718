"""A node whose parent is the launcher (launcher.py), which reports the node's exit code."""

from __future__ import annotations

import contextlib
import select
import socket
from typing import Final

from ottla.local.processes import NodeProcess, ProcessIdentity, process_started

REPORT_BYTES_MAX: Final = 32

_open: set[ForkedNode] = set()
"""Keeps the sockets open, or a tied node would stop when its cluster is garbage collected."""


class ForkedNode(NodeProcess):
    """`tie` is the other end of the node's standard input. If the launcher ends first, the node is
    known only by its identity, and has no exit code."""

    __slots__ = ("_exit_code", "_reports", "_tie")

    def __init__(self, node_id: int, pid: int, reports: socket.socket, tie: socket.socket) -> None:
        super().__init__(node_id, ProcessIdentity(pid, process_started(pid) or "ended"))
        self._reports = reports
        self._tie = tie
        self._exit_code: int | None = None
        _open.add(self)

    def is_alive(self) -> bool:
        return not self._wait_report(0) or (self._exit_code is None and super().is_alive())

    def exit_code(self) -> int | None:
        self._wait_report(0)
        return self._exit_code

    def wait_ended(self, timeout_seconds: float) -> bool:
        if not self._wait_report(timeout_seconds):
            return False
        return self._exit_code is not None or super().wait_ended(timeout_seconds)

    def close(self) -> None:
        self._reports.close()
        self._tie.close()
        _open.discard(self)

    def _wait_report(self, timeout_seconds: float) -> bool:
        """Wait for the exit code. Return False if it may still arrive."""
        descriptor = self._reports.fileno()
        if self._exit_code is not None or descriptor < 0:
            return True
        readable = select.poll()
        readable.register(descriptor, select.POLLIN)
        if not readable.poll(timeout_seconds * 1000):
            return False
        with contextlib.suppress(OSError):  # another thread has received the report
            if report := self._reports.recv(REPORT_BYTES_MAX, socket.MSG_PEEK):
                self._exit_code = int(report)
                self.close()
        return True
