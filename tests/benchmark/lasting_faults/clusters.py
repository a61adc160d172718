"""Three combined nodes of Ottla or of Apache Kafka, on the same addresses and ports."""

from __future__ import annotations

import contextlib
import signal
import subprocess
import tempfile
from collections.abc import Iterator
from pathlib import Path
from typing import Protocol

from tests.benchmark.compare.kafka_system import SETTINGS
from tests.chaos.hosts import CLIENT_PORT, INTERNAL_PORT, RAFT_PORT, HostedCluster
from tests.chaos.namespaces import CLIENTS, Network, address
from tests.support.kafka.apache_kafka import TOOL_SECONDS_MAX, java

NODES = (1, 2, 3)
ADDRESSES = tuple(f"{address(node_id)}:{CLIENT_PORT}" for node_id in NODES)
BOOTSTRAP = ",".join(ADDRESSES)
SYSTEMS = ("ottla", "kafka")


class Nodes(Protocol):
    """What a play does to the processes of a cluster."""

    def start(self, node_id: int) -> None: ...
    def kill(self, node_id: int) -> None: ...
    def pause(self, node_id: int) -> None: ...
    def resume(self, node_id: int) -> None: ...
    def log(self, node_id: int) -> str: ...


class KafkaNodes:
    """Kafka with the settings of the comparison, and a listener of its own for replication."""

    def __init__(self, network: Network, folder: Path) -> None:
        self._network = network
        self._folder = folder
        self._processes: dict[int, subprocess.Popen[bytes]] = {}

    def __enter__(self) -> KafkaNodes:
        for node_id in NODES:
            self._format(node_id)
        for node_id in NODES:
            self.start(node_id)
        return self

    def __exit__(self, *_: object) -> None:
        for node_id in list(self._processes):
            self.kill(node_id)

    def start(self, node_id: int) -> None:
        command = java("kafka.Kafka", str(self._file(node_id, "properties")))
        with self._network.inside(node_id), self._file(node_id, "log").open("ab") as output:
            # Like Ottla's nodes, each has a session, because Linux divides the CPU among sessions.
            self._processes[node_id] = subprocess.Popen(
                command, stdout=output, stderr=output, start_new_session=True
            )

    def kill(self, node_id: int) -> None:
        process = self._processes.pop(node_id)
        process.kill()
        process.wait()

    def pause(self, node_id: int) -> None:
        self._processes[node_id].send_signal(signal.SIGSTOP)

    def resume(self, node_id: int) -> None:
        self._processes[node_id].send_signal(signal.SIGCONT)

    def log(self, node_id: int) -> str:
        return self._file(node_id, "log").read_text("utf-8", "replace")

    def _file(self, node_id: int, suffix: str) -> Path:
        return self._folder / f"node-{node_id}.{suffix}"

    def _format(self, node_id: int) -> None:
        ports = {"CLIENT": CLIENT_PORT, "INTERNAL": INTERNAL_PORT, "CONTROLLER": RAFT_PORT}
        settings = {
            "process.roles": "broker,controller",
            "node.id": node_id,
            "controller.quorum.voters": ",".join(
                f"{voter}@{address(voter)}:{RAFT_PORT}" for voter in NODES
            ),
            "listeners": ",".join(
                f"{name}://{address(node_id)}:{port}" for name, port in ports.items()
            ),
            "listener.security.protocol.map": ",".join(f"{name}:PLAINTEXT" for name in ports),
            "inter.broker.listener.name": "INTERNAL",
            "controller.listener.names": "CONTROLLER",
            "log.dirs": self._file(node_id, "data"),
            **SETTINGS,
        }
        file = self._file(node_id, "properties")
        file.write_text("".join(f"{key}={value}\n" for key, value in settings.items()), "utf-8")
        command = java("kafka.tools.StorageTool", "format", "-t", "A" * 21 + "Q", "-c", str(file))
        subprocess.run(command, check=True, capture_output=True, timeout=TOOL_SECONDS_MAX)


@contextlib.contextmanager
def running(system: str) -> Iterator[tuple[Nodes, Network]]:
    """Start a cluster in namespaces of its own. The calling thread is on the clients' host."""
    with (
        tempfile.TemporaryDirectory(prefix="ottla-lasting-faults-") as name,
        Network(len(NODES), Path(name)) as network,
    ):
        network.enter(CLIENTS)
        folder = Path(name)
        with (
            KafkaNodes(network, folder) if system == "kafka" else HostedCluster(network, folder, {})
        ) as nodes:
            yield nodes, network
