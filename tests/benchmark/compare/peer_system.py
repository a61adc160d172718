"""A Kafka-compatible cluster of three brokers that a command of the user starts.

../README.md describes the commands. Only their own process groups receive
signals: the process ids that the user reports serve to read CPU time and memory.
"""

from __future__ import annotations

import contextlib
import os
import shutil
import signal
import socket
import subprocess
from dataclasses import dataclass
from pathlib import Path

from tests.benchmark.compare.samples import PEER
from tests.benchmark.compare.system import NODES, System
from tests.support.waiting import attempts

NODE = "{node}"
_SECONDS_MAX = 120.0


@dataclass(frozen=True, slots=True)
class Peer:
    """Shell commands. If `start` contains `{node}`, it runs once for each node."""

    start: str
    addresses: str
    pids: str = ""
    stop: str = ""

    def __post_init__(self) -> None:
        for address in self.addresses.split(","):
            host, _, port = address.rpartition(":")
            if not host or not port.isdecimal() or not 0 < int(port) < 65_536:
                raise ValueError(f"PEER_ADDRESSES must be host:port,…, not '{self.addresses}'")

    @property
    def can_kill_nodes(self) -> bool:
        return NODE in self.start and not (self.pids or self.stop)


class PeerSystem(System):
    name = PEER

    def __init__(self, folder: Path, peer: Peer) -> None:
        self._folder = folder
        self._peer = peer
        self._processes: dict[int, subprocess.Popen[bytes]] = {}
        self._reported_pids: list[int] = []
        self._environment = {**os.environ, "PEER_DATA": str(folder / "data")}
        if listening := self._listening():
            raise RuntimeError(f"a server listens at {listening[0]} before PEER has run; stop it")
        (folder / "data").mkdir(parents=True)

    @property
    def bootstrap(self) -> str:
        return self._peer.addresses

    def address(self, node_id: int) -> str:
        with self._admin() as admin:
            brokers = admin.describe_cluster().brokers
        return next(f"{one.host}:{one.port}" for one in brokers if one.broker_id == node_id)

    def spawn(self, node_id: int) -> None:
        with open(self._folder / "output.log", "ab") as output:
            self._processes[node_id] = subprocess.Popen(
                ["sh", "-c", self._peer.start.replace(NODE, str(node_id))],
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=output,
                env=self._environment,
                start_new_session=True,
            )

    def spawn_all(self) -> None:
        """Also wait for the first listener, so that a wrong command fails with its output."""
        for node_id in NODES if NODE in self._peer.start else NODES[:1]:
            self.spawn(node_id)
        for _ in attempts(
            f"a listener at {self.bootstrap}", seconds_max=_SECONDS_MAX, pause_seconds=0.02
        ):
            for node_id in self._processes:
                self.pid(node_id)
            if self._listening():
                return

    def pid(self, node_id: int) -> int:
        process = self._processes[node_id]
        code = process.poll()
        if code:
            output = (self._folder / "output.log").read_text("utf-8", "replace")
            raise RuntimeError(f"PEER ended with {code}: {output[-2000:]}")
        if code == 0 and not self._peer.pids:
            raise RuntimeError("PEER has returned; keep it in the foreground, or set PEER_PIDS")
        return process.pid

    def pids(self) -> list[int]:
        if not self._peer.pids:
            return [self.pid(node_id) for node_id in self._processes]
        if not self._reported_pids:
            words = self._run(self._peer.pids).split()
            if not words or not all(word.isdecimal() for word in words):
                raise RuntimeError(f"PEER_PIDS must print process ids, but printed {words}")
            self._reported_pids = [int(word) for word in words]
        return self._reported_pids

    def resident_mib(self) -> list[float]:
        """Unless each node has a process id of its own, each counts as a third of the whole."""
        found = super().resident_mib()
        return found if len(found) == len(NODES) else [sum(found) / len(NODES)] * len(NODES)

    def kill(self, node_id: int) -> None:
        process = self._processes.pop(node_id)
        with contextlib.suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)
        process.wait(_SECONDS_MAX)

    def kill_all(self) -> None:
        for node_id in list(self._processes):
            self.kill(node_id)
        for _ in attempts(
            "the peer to stop listening; it needs a PEER_STOP that ends it",
            seconds_max=_SECONDS_MAX,
            pause_seconds=0.02,
        ):
            if not self._listening():
                return

    def close(self) -> None:
        try:
            if self._peer.stop and self._processes:
                self._run(self._peer.stop)
        finally:
            self.kill_all()
            shutil.rmtree(self._folder, ignore_errors=True)

    def _run(self, command: str) -> str:
        return subprocess.check_output(
            ["sh", "-c", command], env=self._environment, text=True, timeout=_SECONDS_MAX
        )

    def _listening(self) -> list[str]:
        found = []
        for address in self.bootstrap.split(","):
            host, _, port = address.rpartition(":")
            with contextlib.suppress(OSError), socket.create_connection((host, int(port)), 1.0):
                found.append(address)
        return found
