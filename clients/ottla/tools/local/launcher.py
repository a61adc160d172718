"""Starts nodes through a launcher: a process that imports the server once and forks each node.

Importing is most of a node's start, and forked nodes share the imported code in memory. This
process keeps its launcher, so the later clusters of a test run import little. The launcher ends
with this process. Nodes do not depend on it.

The launcher (broker/node/launcher.py) has a socket for packets as its standard input:

    launcher → here   READY, once
    here → launcher   for each node, JSON {"name", "folder", "arguments", "is_first_start"} and
                      three descriptors: its standard input, its output, and a socket for reports

The launcher sends two reports, as decimal numbers: the node's process id, and later its exit code.

Only Linux has a launcher. The system libraries of macOS do not work in a forked process.
"""

from __future__ import annotations

import atexit
import contextlib
import json
import select
import signal
import socket
import subprocess
import threading
from collections.abc import Sequence
from pathlib import Path
from typing import Final

from ottla.core.errors import OttlaError
from ottla.core.system.operating_system import inherited_by_fork, packet_socket_pair
from ottla.tools.local import processes
from ottla.tools.local.folder_lock import private
from ottla.tools.local.processes import NodeProcess, ProcessIdentity, process_started

REPORT_BYTES_MAX: Final = 32

_forked_nodes_kept_alive: set[ForkedNode] = set()
"""References to all forked nodes, which keep their sockets open.

A node that was started with `--exit-with-parent` stops when its standard input closes. Without
these references, that would happen when its cluster object is garbage collected.
"""


READY: Final = b"ready"
_RESPONSE_SECONDS_MAX: Final = 60.0

_lock = threading.Lock()
_launchers: list[Launcher] = []
"""All launchers that this process has started.

The last one is in use. Each earlier launcher exits when its last node has exited.
"""


class ForkedNode(NodeProcess):
    """A node that the launcher has forked. `tie` is this process's end of the node's standard
    input.

    If the launcher exits first, no exit code is reported. The node is then tracked by its process
    id and start time.
    """

    __slots__ = ("_exit_code", "_reports", "_tie")

    def __init__(self, node_id: int, pid: int, reports: socket.socket, tie: socket.socket) -> None:
        super().__init__(node_id, ProcessIdentity(pid, process_started(pid) or "ended"))
        self._reports = reports
        self._tie = tie
        self._exit_code: int | None = None
        _forked_nodes_kept_alive.add(self)

    def is_alive(self) -> bool:
        return not self._wait_for_exit_code(0) or (self._exit_code is None and super().is_alive())

    def exit_code(self) -> int | None:
        self._wait_for_exit_code(0)
        return self._exit_code

    def send(self, number: signal.Signals) -> bool:
        """Signal the node, and return whether it runs.

        Like a child that is not reaped, the node counts as running until its exit code arrives.
        """
        return super().send(number) or self.is_alive()

    def wait_ended(self, timeout_seconds: float) -> bool:
        if not self._wait_for_exit_code(timeout_seconds):
            return False
        return self._exit_code is not None or super().wait_ended(timeout_seconds)

    def close(self) -> None:
        self._reports.close()
        self._tie.close()
        _forked_nodes_kept_alive.discard(self)

    def _wait_for_exit_code(self, timeout_seconds: float) -> bool:
        """Wait for the launcher to report the node's exit code.

        Returns True if the code has arrived or can never arrive, and False after the time-out.
        """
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


class Launcher:
    """A launcher process.

    `inherited` is a snapshot of what the launcher inherited from this process, such as the
    environment variables. Its nodes inherit the same state, so the launcher is reused only while
    the snapshot is still current.
    """

    def __init__(self, inherited: object) -> None:
        self.inherited = inherited
        self.has_forked = False
        self._requests, child_end = _socket_pair()
        with child_end:
            self.process = subprocess.Popen(
                [*processes.server_command(), "--launcher"],
                stdin=child_end.fileno(),
                stdout=subprocess.DEVNULL,
                stderr=subprocess.DEVNULL,
                start_new_session=True,
                env=processes.node_environment(),
                cwd="/",
            )

    def wait_ready(self) -> bool:
        """Wait until the launcher has imported the server.

        Returns False if that fails. A node that starts without the launcher then reports the
        reason.
        """
        try:
            return self._requests.recv(len(READY), socket.MSG_PEEK) == READY
        except OSError:
            return False

    def start_node(
        self,
        node_id: int,
        settings_file: Path,
        output_file: Path,
        arguments: Sequence[str],
        *,
        is_first_start: bool = False,
    ) -> ForkedNode:
        """Fork a node, as `processes.start_node` would start it.

        `is_first_start` means that the node is among the first that the launcher forks together.
        Raises OttlaError if the launcher cannot fork.
        """
        request = {
            "name": f"ottla-node-{node_id}",
            "folder": str(settings_file.parent),
            "arguments": ["--config", str(settings_file), *arguments],
            "is_first_start": is_first_start,
        }
        with contextlib.ExitStack() as undo:
            tie, standard_input = map(undo.enter_context, _socket_pair())
            reports, reporter = map(undo.enter_context, _socket_pair())
            try:
                with standard_input, reporter, open(output_file, "wb", opener=private) as output:
                    descriptors = [file.fileno() for file in (standard_input, output, reporter)]
                    socket.send_fds(self._requests, [json.dumps(request).encode()], descriptors)
                pid = reports.recv(REPORT_BYTES_MAX)
            except OSError as error:
                raise OttlaError(f"cannot start node {node_id}: {error}") from None
            if not pid:
                raise OttlaError(
                    f"cannot start node {node_id}: its process was killed or not created; check "
                    "the free memory and the limit on processes"
                )
            undo.pop_all()
        self.has_forked = True
        return ForkedNode(node_id, int(pid), reports, tie)

    def retire(self) -> None:
        """Close the socket for requests. The launcher exits once its nodes have exited."""
        self._requests.close()


def shared_launcher() -> Launcher | None:
    """Return this process's launcher, which may still be importing the server.

    Returns None if this system has no launcher. Raises ServerMissing if no server is installed.
    """
    if (process_state := inherited_by_fork()) is None:
        return None
    # If a test changes what a child would inherit, such as a variable or its network namespace,
    # its next nodes need a new launcher.
    environment = processes.node_environment()
    environment.pop("PYTEST_CURRENT_TEST", None)  # differs in every test
    inherited = (processes.server_command(), environment, process_state)
    with _lock:
        if _launchers:
            last = _launchers[-1]
            if last.process.poll() is None and last.inherited == inherited:
                return last
            last.retire()
        running = [launcher for launcher in _launchers if launcher.process.poll() is None]
        _launchers[:] = [*running, Launcher(inherited)]
        return _launchers[-1]


def _socket_pair() -> tuple[socket.socket, socket.socket]:
    parent_end, child_end = packet_socket_pair()
    parent_end.settimeout(_RESPONSE_SECONDS_MAX)
    child_end.setblocking(True)
    return parent_end, child_end


@atexit.register
def _end_launchers() -> None:
    for launcher in _launchers:
        launcher.retire()
        launcher.process.kill()
        launcher.process.wait()
