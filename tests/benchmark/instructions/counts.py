"""Collects the counts of the nodes that counted.py runs, and prints them."""

from __future__ import annotations

import contextlib
import json
import os
import socket
import subprocess
import sys
import tempfile
import time
from collections import Counter
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from pathlib import Path

from ottla.core import checked
from tests.benchmark.services.clusters import Target

_SETTINGS = {"group.initial.rebalance.delay.ms": 0}
_CALLS_MIN = 0.25
"""A function is on the way of a record if at least every fourth record calls it."""


@dataclass(frozen=True, slots=True)
class Counts:
    """The sum of all nodes, by (file, function)."""

    seconds: float
    instructions: Counter = field(default_factory=Counter)
    calls: Counter = field(default_factory=Counter)

    def beyond(self, other: Counts) -> Counts:
        """Without what `other` would have counted in the same time."""
        instructions, calls = self.instructions.copy(), self.calls.copy()
        scaled = other.divided(other.seconds / self.seconds)
        instructions.subtract(scaled.instructions)
        calls.subtract(scaled.calls)
        return Counts(self.seconds, instructions, calls)

    def divided(self, divisor: float) -> Counts:
        instructions = Counter({key: count / divisor for key, count in self.instructions.items()})
        calls = Counter({key: count / divisor for key, count in self.calls.items()})
        return Counts(self.seconds / divisor, instructions, calls)

    @property
    def functions(self) -> list[tuple[str, str]]:
        return [key for key, calls in self.calls.items() if calls >= _CALLS_MIN]

    @property
    def files(self) -> set[str]:
        return {file for file, _ in self.functions}

    def summary(self) -> str:
        return (
            f"{self.instructions.total():,.0f} instructions, {self.calls.total():,.0f} calls, "
            f"{len(self.functions)} functions in {len(self.files)} files"
        )

    def details(self, instructions_min: float) -> str:
        """Each file with its functions, the most instructions first."""
        files, rows = Counter(), []
        for (file, _), instructions in self.instructions.items():
            files[file] += instructions
        for file, total in files.most_common():
            shown = [
                f"{instructions:14.1f} {self.calls[key]:7.1f}x {key[1]}"
                for key, instructions in self.instructions.most_common()
                if key[0] == file and abs(instructions) >= instructions_min
            ]
            if shown:
                rows += [f"{total:8.1f} {file}", *shown]
        return "\n".join(rows)


@dataclass(frozen=True, slots=True)
class CountedCluster:
    target: Target
    sockets_folder: str

    def count(self, work: Callable[[], object]) -> Counts:
        return self.count_each(work, times=1)[0]

    def count_each(self, work: Callable[[], object], times: int) -> list[Counts]:
        periods = []
        with contextlib.ExitStack() as stack:
            nodes = [stack.enter_context(socket.socket(socket.AF_UNIX)) for _ in self.target.pids]
            for node, pid in zip(nodes, self.target.pids, strict=True):
                node.settimeout(60)
                node.connect(f"{self.sockets_folder}/{pid}")
            for node in nodes:
                node.recv(1)
            for _ in range(times):
                began = time.monotonic()
                work()
                periods.append(Counts(time.monotonic() - began))
                for node in nodes:
                    node.sendall(b" ")
                    node.recv(1)
            for node in nodes:
                node.shutdown(socket.SHUT_WR)
                found = json.load(stack.enter_context(node.makefile()))
                for counts, rows in zip(periods, found, strict=True):
                    for file, function, instructions, calls in rows:
                        counts.instructions[file, function] += instructions
                        counts.calls[file, function] += calls
        return periods


@contextlib.contextmanager
def counted_cluster(
    python: str | Path = sys.executable, *, secure: bool = False, settings: dict | None = None
) -> Iterator[CountedCluster]:
    """Three nodes of the server that is installed for `python`."""
    options = json.dumps({"secure": secure, "settings": _SETTINGS | (settings or {})})
    program, pipe = Path(__file__).with_name("counted.py"), subprocess.PIPE
    with tempfile.TemporaryDirectory(prefix="ottla-instructions-") as folder:
        command = [python, "-I", program, "cluster", folder, options]
        environment = os.environ | {checked.CHECKED_MODE_VARIABLE: "0"}
        with subprocess.Popen(command, stdin=pipe, stdout=pipe, env=environment) as process:
            yield CountedCluster(Target(*json.loads(process.stdout.readline())), folder)
