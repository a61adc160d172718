"""Somebody with a shell: the installed command as a process, in a folder, on a terminal."""

from __future__ import annotations

import contextlib
import json
import os
import pty
import random
import select
import signal
import subprocess
import sys
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from ottla.tools.local.plan import plan_ports
from ottla.tools.local.ports import claim_ports
from ottla.tools.local.processes import process_started
from tests.support.plugins.fork_server import FOLDER_VARIABLE
from tests.support.waiting import attempts, wait_until

INSTALLED = Path(sys.executable).parent
BIN = Path(os.environ.get(FOLDER_VARIABLE, INSTALLED))
"""Has `ottla` and `ottla-server`. Under pytest they are those of fork_server.py."""
OTTLA = str(BIN / "ottla")
SECONDS_MAX = 60.0
COMMAND_SECONDS_MAX = 120.0
"""Longer than a command's own wait, such as `--wait 60s`."""


@dataclass(frozen=True, slots=True)
class Ended:
    code: int
    output: str
    error: str

    @property
    def json(self) -> Any:
        return json.loads(self.output)


def plain_environment() -> dict[str, str]:
    """The variables of this process, without those that choose a cluster or colors."""
    return {
        name: value
        for name, value in os.environ.items()
        if not name.startswith("OTTLA_") and name not in ("NO_COLOR", "FORCE_COLOR")
    }


def run_in_child(
    *arguments: str | Path,
    bootstrap: str | None = None,
    folder: Path | None = None,
    environment: dict[str, str] | None = None,
    stdin: str = "",
    code: int | None = None,
) -> Ended:
    """Run `ottla` as a child process. It must print no traceback, and exit with `code` if given."""
    if environment is None:
        environment = plain_environment()
    if bootstrap is not None:
        environment = environment | {"OTTLA_BOOTSTRAP": bootstrap}
    done = subprocess.run(
        [OTTLA, *arguments],
        cwd=folder,
        env=environment,
        input=stdin,
        capture_output=True,
        text=True,
        timeout=COMMAND_SECONDS_MAX,
        check=False,
    )
    printed = done.stdout + done.stderr
    assert "Traceback" not in printed, printed
    if code is not None:
        assert done.returncode == code, f"{arguments}: {printed}"
    return Ended(done.returncode, done.stdout, done.stderr)


class User:
    """Somebody in a folder with a shell."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.environment = plain_environment()

    def ottla(self, *arguments: str, stdin: str = "", code: int | None = None) -> Ended:
        return run_in_child(
            *arguments, folder=self.folder, environment=self.environment, stdin=stdin, code=code
        )

    def well(self, *arguments: str, stdin: str = "") -> Ended:
        return self.ottla(*arguments, stdin=stdin, code=0)

    def pids(self, data: str = ".ottla") -> dict[int, int]:
        state = json.loads((self.folder / data / "cluster.json").read_text())
        return {node: pid for node, pid, _ in state["processes"]}


def first_port(brokers: int, *, also_at: int = 0) -> str:
    """A port for --port whose neighbours, and those between the nodes, are free as well.

    Call this right before the nodes start. `also_at` is the distance of a second client listener.
    With it, the port ends in 1, so that a setting can name both listeners with {node.id}.
    """
    chooser = random.SystemRandom()
    for _ in range(1000):
        port = chooser.randrange(10_001, 12_000, 10 if also_at else 1)
        nodes = plan_ports(brokers, port)
        ports = {each for node in nodes for each in (*node.ports, node.client_port + also_at)}
        if claim_ports(sorted(ports)):
            return str(port)
    raise AssertionError("no free ports")


def heed_interrupts() -> None:
    """Let a child process receive SIGINT and SIGHUP, however the tests were started.

    A shell's background job ignores SIGINT, `nohup` ignores SIGHUP, and children inherit both.
    """
    signal.signal(signal.SIGINT, signal.SIG_DFL)
    signal.signal(signal.SIGHUP, signal.SIG_DFL)


def wait_gone(pids: list[int]) -> None:
    """Until none of the processes runs."""
    wait_until(lambda: not any(map(process_started, pids)), f"the end of the processes {pids}")


class Terminal:
    """The installed command on a terminal of its own."""

    def __init__(self, user: User, *arguments: str, stdin: int | None = None) -> None:
        self.output = ""
        self._master, slave = pty.openpty()
        self.process = subprocess.Popen(
            [INSTALLED / "ottla", *arguments],
            cwd=user.folder,
            env={**user.environment, "TERM": "xterm", "COLUMNS": "120", "LINES": "40"},
            stdin=slave if stdin is None else stdin,
            stdout=slave,
            stderr=slave,
            start_new_session=True,
            preexec_fn=heed_interrupts,
        )
        os.close(slave)

    def wait_for(self, text: str) -> None:
        for _ in attempts(lambda: f"{text!r} in {self.output}", pause_seconds=0):
            if text in self.output:
                return
            assert self._read(), self.output

    def type(self, text: str) -> None:
        os.write(self._master, text.encode())

    def rest(self) -> int:
        """Read on to the end; the exit code."""
        wait_until(lambda: not self._read(), lambda: self.output[-2000:], pause_seconds=0)
        os.close(self._master)
        return self.process.wait(SECONDS_MAX)

    def _read(self) -> bool:
        readable, _, _ = select.select([self._master], [], [], SECONDS_MAX)
        assert readable, self.output[-2000:]
        with contextlib.suppress(OSError):  # EIO: the other side is closed
            if data := os.read(self._master, 65536):
                self.output += data.decode(errors="replace")
                return True
        return False
