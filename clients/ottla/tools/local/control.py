"""The channel on which a test sends commands to the nodes that it starts, for example to inject a
fault or to move the clock. broker/node/testing/ executes them. A *kept* command stays in force, and
also reaches nodes that start or resume later. A *hit* is a request that an injected fault has
failed or delayed.

Only a node with the flag ``--test-control FOLDER`` has the channel. The folder has mode 0700:

    1.sock      the Unix socket of node 1
    kept.json   {command: arguments}: the commands that stay in force
    7.hits      the hits of fault 7 (`HitCounter`)

A connection carries one line of JSON in each direction:

    test → node   {"command", "arguments"}, or {}
    node → test   {"result"} or {"error"}

A node applies the changes of kept.json before it starts, and before it serves a request.

The folder is not inside the cluster's folder, because the path of a socket is limited to about 100
bytes, and because a folder with a socket cannot be copied.
"""

from __future__ import annotations

import contextlib
import json
import os
import signal
import socket
import subprocess
import tempfile
from collections.abc import Callable, Iterable, Mapping
from pathlib import Path
from typing import Any, Final

from ottla.core.errors import OttlaError
from ottla.tools.local.temporary import TemporaryFolder
from ottla.tools.local.unpatched import connect, monotonic, sleep
lazy from ottla.tools.local.cluster import LocalCluster
lazy from ottla.tools.local.processes import ProcessIdentity

EXEMPT_CLIENT_ID: Final = "ottla-testing"
"""Requests with this client id are never failed or delayed."""
KEPT_FILE: Final = "kept.json"
LINE_BYTES_MAX: Final = 16 * 1024 * 1024
SECONDS_MAX: Final = 60.0
"""How long a node may take to open its socket, and to respond."""
_SOCKET_PARENT_PATH_BYTES_MAX: Final = 70
"""The longest path of the parent folder. It leaves space for the names of the folder and of a
socket, since macOS allows 103 bytes in all.
"""
_POLL_SECONDS: Final = 0.01
_READ_BYTES: Final = 64 * 1024


def socket_path(folder: Path, node_id: int) -> str:
    return str(folder / f"{node_id}.sock")


def folder_for_sockets() -> TemporaryFolder:
    """Create a private temporary folder with a short path."""
    is_short = len(os.fsencode(tempfile.gettempdir())) <= _SOCKET_PARENT_PATH_BYTES_MAX
    return TemporaryFolder("ottla-control-", None if is_short else "/tmp")


def _resume_when_this_process_dies(pid: int) -> subprocess.Popen[bytes]:
    """Start a process that resumes the paused node `pid` when this process dies.

    A paused node cannot notice the end of its test, and would otherwise stay for ever.
    """
    return subprocess.Popen(
        ["/bin/sh", "-c", f"read line; kill -CONT {pid}"],
        stdin=subprocess.PIPE,
        stdout=subprocess.DEVNULL,
        stderr=subprocess.DEVNULL,
        start_new_session=True,
    )


def _read_line(connection: socket.socket) -> bytearray:
    line = bytearray()
    while not line.endswith(b"\n") and len(line) < LINE_BYTES_MAX:
        if not (part := connection.recv(_READ_BYTES)):
            break
        line += part
    return line


class Control:
    """Starts the nodes of `cluster()` with a channel, and sends commands to them.

    Methods block. Only `call` and `call_all` may run in several threads at once.
    """

    def __init__(self, cluster: Callable[[], LocalCluster]) -> None:
        self._cluster = cluster
        self._folder: Path | None = None
        self._temporary: TemporaryFolder | None = None
        """The folder's owner, or None if the folder belongs to another process."""
        # The kept commands with their arguments, as kept.json stores them.
        self._persistent_commands: dict[str, Mapping[str, Any]] = {}
        # `_started` and `_paused` have the process that was started or paused for each node id.
        self._started: dict[int, ProcessIdentity | None] = {}
        self._paused: dict[int, ProcessIdentity | None] = {}
        self._resumers: dict[int, subprocess.Popen[bytes]] = {}

    @property
    def folder(self) -> Path:
        """The folder that the test shares with all nodes. The first use creates it."""
        if self._folder is None:
            self._temporary = folder_for_sockets()
            self._folder = self._temporary.path
            self._write_persistent_commands({})
        return self._folder

    def attach(self, folder: Path) -> None:
        """Use the channel of the nodes that another process has started with `folder`."""
        self._folder = folder
        self._started = {node_id: self._identity(node_id) for node_id in self._cluster().running()}

    def close(self) -> None:
        """Remove the folder and forget the kept commands. The nodes must have ended."""
        for node_id in list(self._resumers):
            self._kill_resume_watchdog(node_id)
        if self._temporary is not None:
            self._temporary.remove()
        self._folder, self._temporary, self._persistent_commands = None, None, {}

    def start(self, node_id: int) -> None:
        process = self._cluster().start(node_id, tied=True, arguments=self._control_arguments())
        self._started[node_id] = process.identity

    def start_all(self) -> None:
        cluster = self._cluster()
        already_running = set(cluster.running())
        cluster.start_all(tied=True, arguments=self._control_arguments())
        for node_id in set(cluster.running()) - already_running:
            self._started[node_id] = self._identity(node_id)

    def pause(self, node_id: int) -> None:
        self._cluster().signal(node_id, signal.SIGSTOP)
        identity = self._paused[node_id] = self._identity(node_id)
        self._kill_resume_watchdog(node_id)
        if identity is not None:
            self._resumers[node_id] = _resume_when_this_process_dies(identity.pid)

    def resume(self, node_id: int) -> None:
        """Let a node continue, and wait until it has applied the kept commands."""
        self._cluster().signal(node_id, signal.SIGCONT)
        self._paused.pop(node_id, None)
        self._kill_resume_watchdog(node_id)
        if self._persistent_commands:
            # An empty request only makes the node apply kept.json.
            self._exchange([node_id], {})

    def paused(self) -> set[int]:
        """Return the nodes that were paused, and not resumed or started since. Thread-safe."""
        return {n for n, process in self._paused.copy().items() if self._started.get(n) == process}

    def unpaused_nodes(self) -> list[int]:
        """Return the nodes that run and are not paused."""
        return [n for n in self._cluster().running() if self._paused.get(n) != self._identity(n)]

    def call(self, node_id: int, command: str, /, **arguments: Any) -> Any:
        """Run a command once in one node, and return its result."""
        if node_id in self.unpaused_nodes():
            results = self._exchange([node_id], {"command": command, "arguments": arguments})
            if results:
                return results[node_id]
        raise OttlaError(f"node {node_id} does not run, or is paused")

    def call_all(self, command: str, /, **arguments: Any) -> dict[int, Any]:
        """Run a command once in all running, unpaused nodes, in parallel. Return their results."""
        return self._exchange(self.unpaused_nodes(), {"command": command, "arguments": arguments})

    def keep(self, command: str, /, **arguments: Any) -> None:
        """Send a command that stays in force in all nodes, and replace its earlier arguments.

        Nodes that run and are not paused have applied it when this returns. The others apply it
        when they start or resume. Such a node sees only the latest arguments, so the arguments must
        describe a complete state, not an increment.
        """
        previous_commands, unpaused = self._persistent_commands, self.unpaused_nodes()
        self._write_persistent_commands({**previous_commands, command: arguments})
        try:
            self._exchange(unpaused, {})
        except OttlaError:
            self._write_persistent_commands(
                previous_commands
            )  # else every later command and start would fail too
            raise

    def _kill_resume_watchdog(self, node_id: int) -> None:
        """End the process that would resume this paused node if the test died."""
        if (resumer := self._resumers.pop(node_id, None)) is not None:
            with resumer:
                resumer.kill()

    def _control_arguments(self) -> list[str]:
        return ["--test-control", str(self.folder)]

    def _identity(self, node_id: int) -> ProcessIdentity | None:
        process = self._cluster().process(node_id)
        return None if process is None else process.identity

    def _write_persistent_commands(self, kept: dict[str, Mapping[str, Any]]) -> None:
        new = self.folder / f"{KEPT_FILE}.new"
        new.write_text(json.dumps(kept), "ascii")
        new.replace(self.folder / KEPT_FILE)
        self._persistent_commands = kept

    def _exchange(self, node_ids: Iterable[int], request: Mapping[str, Any]) -> dict[int, Any]:
        """Send a request to nodes, and return their results.

        A node that exits meanwhile is missing from the results.
        """
        line = json.dumps(request).encode() + b"\n"
        pending_ids = list(node_ids)
        for node_id in pending_ids:
            if self._identity(node_id) not in (None, self._started.get(node_id)):
                raise OttlaError(
                    f"node {node_id} accepts no commands, because this test did not start it; "
                    f"call restart({node_id}) first"
                )
        results: dict[int, Any] = {}
        deadline = monotonic() + SECONDS_MAX
        while True:
            results |= self._try_exchange(pending_ids, line)
            pending_ids = [n for n in pending_ids if n not in results and self._identity(n)]
            if not pending_ids:
                return results
            if monotonic() > deadline:
                raise OttlaError(
                    f"node {pending_ids[0]} did not respond within {SECONDS_MAX:.0f} s"
                )
            sleep(_POLL_SECONDS)

    def _try_exchange(self, node_ids: Iterable[int], line: bytes) -> dict[int, Any]:
        """Send a line to each node once, and return the results.

        Omits the nodes that do not listen yet, that end, or that do not respond in time.
        """
        sent, results = {}, {}
        with contextlib.ExitStack() as sockets:
            for node_id in node_ids:
                with contextlib.suppress(OSError):
                    connection = connect(socket_path(self.folder, node_id), SECONDS_MAX)
                    sockets.callback(connection.close)
                    connection.sendall(line)
                    sent[node_id] = connection
            for node_id, connection in sent.items():
                try:
                    response = json.loads(_read_line(connection))
                except OSError, ValueError:
                    continue
                if "error" in response:
                    raise OttlaError(f"node {node_id}: {response['error']}")
                results[node_id] = response["result"]
        return results


class HitCounter:
    """Counts the hits of one fault in all nodes of a test cluster.

    The count is the length of a file in the folder of the control channel. A node appends one byte,
    and its position in the file is the number of its hit. A lock is avoided because a paused node
    could hold it for ever. The count also survives a killed node. The fault is over when the file
    is gone.

    `times` limits the hits; None is no limit.
    """

    def __init__(self, folder: Path, fault_id: int, times: int | None = None) -> None:
        self._path = folder / f"{fault_id}.hits"
        self._times = times
        self._count = 0

    def open(self) -> None:
        self._path.touch(0o600)

    def is_open(self) -> bool:
        return self._path.exists()

    def close(self) -> None:
        """End the fault. `hits` keeps its value."""
        with self._path.open("rb") as file:
            self._path.unlink()
            self._count = file.seek(0, os.SEEK_END)

    def hits(self) -> int:
        count = self._path.stat().st_size if self.is_open() else self._count
        return count if self._times is None else min(count, self._times)

    def take(self) -> bool:
        """Count one hit. Returns False if the fault is used up or over, and must not apply."""
        if self._times is not None and self._count >= self._times:
            return False
        try:
            descriptor = os.open(self._path, os.O_WRONLY | os.O_APPEND)
        except FileNotFoundError:
            return False
        try:
            os.write(descriptor, b".")
            self._count = os.lseek(descriptor, 0, os.SEEK_CUR)
        finally:
            os.close(descriptor)
        return self._times is None or self._count <= self._times
