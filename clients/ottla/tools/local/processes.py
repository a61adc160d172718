"""Starts node processes, finds them again, and signals them.

A process is identified by its id and its start time. So a signal never reaches another program that
has received the same id since.
"""

from __future__ import annotations

import json
import os
import signal
import subprocess
import sys
import time
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from ottla.core.errors import OttlaError
from ottla.core.system import operating_system
from ottla.core.system.installation import library_folders
from ottla.core.system.operating_system import is_locked as is_locked
from ottla.core.system.operating_system import process_started as process_started
from ottla.core.system.separate_server import ServerMissing, server_python

_POLL_SECONDS = 0.02
_SERVER_PROGRAM = os.path.abspath(Path(__file__).with_name("run_ottla_server.py"))


@dataclass(frozen=True, slots=True)
class ProcessIdentity:
    """Identifies a process for ever: ids are reused, pairs of id and start time are not."""

    pid: int
    started: str

    def is_alive(self) -> bool:
        """Return whether this process still runs. A zombie does not."""
        return process_started(self.pid) == self.started

    def send(self, number: signal.Signals) -> bool:
        """Signal the process if it still runs. Return whether it does."""
        if not self.is_alive():
            return False
        try:
            os.kill(self.pid, number)
        except ProcessLookupError:
            return False
        except PermissionError:
            raise OttlaError(
                f"process {self.pid} belongs to another user; run this command as that user"
            ) from None
        return True


class NodeProcess:
    """One running node: a child of this process, or a process found again by its identity."""

    __slots__ = ("child", "identity", "node_id")

    def __init__(
        self, node_id: int, identity: ProcessIdentity, child: subprocess.Popen[bytes] | None = None
    ) -> None:
        self.node_id = node_id
        self.identity = identity
        self.child = child

    def is_alive(self) -> bool:
        if self.child is not None:
            return self.child.poll() is None
        return self.identity.is_alive()

    def exit_code(self) -> int | None:
        """Return the exit code, or None if the node runs or is not a child of this process."""
        return None if self.child is None else self.child.poll()

    def send(self, number: signal.Signals) -> bool:
        """Signal the process if it still runs. Return whether it does."""
        if self.child is not None:
            if self.child.poll() is not None:
                return False
            self.child.send_signal(number)
            return True
        return self.identity.send(number)

    def wait_ended(self, timeout_seconds: float) -> bool:
        """Wait for the end of the process. Return whether it ended within the time-out."""
        if self.child is not None:
            try:
                self.child.wait(timeout_seconds)
            except subprocess.TimeoutExpired:
                return False
            return True
        deadline = time.monotonic() + timeout_seconds
        while self.identity.is_alive():
            if time.monotonic() > deadline:
                return False
            time.sleep(_POLL_SECONDS)
        return True

    def close(self) -> None:
        """Release the descriptors of a process that has ended."""
        if self.child is not None and self.child.stdin is not None:
            self.child.stdin.close()


def server_command() -> list[str]:
    """Return the command that starts a node. Raises ServerMissing if no server is installed.

    Python runs in isolated mode, so that no code of the user's project runs. For a server in this
    environment, the command names the folders in which this process finds Ottla and its libraries.
    """
    if python := server_python():
        return [python, "-I", "-m", "ottla_server"]
    return [sys.executable, "-I", _SERVER_PROGRAM, json.dumps(library_folders())]


def server_is_installed() -> bool:
    """Return whether `server_command` finds the server."""
    try:
        server_python()
    except ServerMissing:
        return False
    return True


def check_settings(settings_file: Path, *options: str) -> str | None:
    """Return a sentence on why the server rejects a settings file, or None if it accepts it."""
    checked = subprocess.run(
        [*server_command(), "--check", "--config", str(settings_file), *options],
        capture_output=True,
        text=True,
        check=False,
        env=node_environment(),
    )
    if checked.returncode == 0:
        return None
    last = checked.stderr.strip().rpartition("\n")[2]
    return last.removeprefix("error: ") or f"the server ended with {checked.returncode}"


def node_environment() -> dict[str, str]:
    """Return the environment for a node. It omits the `OTTLA_*` variables, which would override the
    node's settings file. `OTTLA_INTERPRETED` stays, since it is no setting.

    Two added variables declare that all nodes get the same settings, and listen on both loopback
    addresses. They are passed as variables instead of settings because a server of an earlier
    release ignores unknown variables.
    """
    inherited = {
        name: value
        for name, value in os.environ.items()
        if not name.startswith("OTTLA_") or name == "OTTLA_INTERPRETED"
    }
    return {**inherited, "OTTLA_SETTINGS_SHARED": "true", "OTTLA_IPV6_LOOPBACK_ENABLE": "true"}


def start_node(
    node_id: int,
    settings_file: Path,
    output_file: Path,
    arguments: Sequence[str] = (),
    tied_to: int | None = None,
) -> NodeProcess:
    """Start a node in its own session, so that Ctrl-C reaches only the program that watches it.

    With ``--exit-with-parent`` among `arguments` the node stops when its standard input closes. Its
    standard input is the descriptor `tied_to`, or a pipe that closes when this process dies,
    however it dies.
    """
    tied = "--exit-with-parent" in arguments
    standard_input = subprocess.PIPE if tied else subprocess.DEVNULL
    with output_file.open("wb") as output:
        output_file.chmod(0o600)
        child = subprocess.Popen(
            [*server_command(), "--config", str(settings_file), *arguments],
            stdin=standard_input if tied_to is None else tied_to,
            stdout=output,
            stderr=subprocess.STDOUT,
            start_new_session=True,
            env=node_environment(),
            cwd=settings_file.parent,
        )
    started = process_started(child.pid)
    if started is None:
        raise OttlaError(f"node {node_id} ended at once; its output is in {output_file}")
    return NodeProcess(node_id, ProcessIdentity(child.pid, started), child)


def lock_holder(lock_file: Path) -> ProcessIdentity | None:
    """Return the process that holds the flock on `lock_file`, or None.

    The result is also None if this process cannot see the holder, for example inside a container.

    A node holds an flock on `log/.lock` while it runs. The kernel releases the lock when the
    process ends, for whatever reason. So the lock is reliable even where a recorded process id is
    outdated: after a restart by hand, or after the folder was moved.
    """
    for pid in _lock_holder_pids(lock_file):
        started = process_started(pid)
        # The process may have ended in between, and its id may belong to another one by now.
        if started is not None and pid in _lock_holder_pids(lock_file):
            return ProcessIdentity(pid, started)
    return None


def _lock_holder_pids(lock_file: Path) -> list[int]:
    try:
        return operating_system.lock_holders(lock_file) or []
    except OSError:
        return []
