"""Three nodes of Apache Kafka on this machine, each a broker and a controller."""

from __future__ import annotations

import contextlib
import subprocess
import tempfile
from collections.abc import Iterator, Mapping
from pathlib import Path

from ottla.tools.local.ports import free_ports
from tests.support.kafka.apache_kafka import STOP_SECONDS_MAX, TOOL_SECONDS_MAX, java

NODE_IDS = (1, 2, 3)


class KafkaCluster:
    """Stops and starts nodes like `ottla.testing.Cluster`, but does not wait until they serve."""

    def __init__(self, folder: Path, settings: Mapping[str, int]) -> None:
        self._folder = folder
        self._processes: dict[int, subprocess.Popen[bytes]] = {}
        addresses = [f"127.0.0.1:{port}" for port in free_ports(2 * len(NODE_IDS))]
        brokers = dict(zip(NODE_IDS, addresses[::2], strict=True))
        voters = dict(zip(NODE_IDS, addresses[1::2], strict=True))
        self.bootstrap = ",".join(brokers.values())
        for node_id in NODE_IDS:
            values = {
                "process.roles": "broker,controller",
                "node.id": node_id,
                "controller.quorum.voters": ",".join(f"{n}@{at}" for n, at in voters.items()),
                "listeners": f"PLAINTEXT://{brokers[node_id]},CONTROLLER://{voters[node_id]}",
                "controller.listener.names": "CONTROLLER",
                "log.dirs": folder / f"{node_id}.data",
                **settings,
            }
            file = folder / f"{node_id}.properties"
            file.write_text("".join(f"{key}={value}\n" for key, value in values.items()), "utf-8")
            tool = java("kafka.tools.StorageTool", "format", "-t", "A" * 21 + "Q", "-c", str(file))
            subprocess.run(tool, check=True, capture_output=True, timeout=TOOL_SECONDS_MAX)

    def start(self, node_id: int) -> None:
        command = java("kafka.Kafka", str(self._folder / f"{node_id}.properties"))
        with (self._folder / f"{node_id}.log").open("ab") as output:
            # Like Ottla's nodes, each has a session, because Linux divides the CPU among sessions.
            self._processes[node_id] = subprocess.Popen(
                command, stdout=output, stderr=output, cwd=self._folder, start_new_session=True
            )

    def stop(self, node_id: int) -> None:
        self._processes[node_id].terminate()
        self._processes[node_id].wait(STOP_SECONDS_MAX)

    def kill_all(self) -> None:
        for process in self._processes.values():
            process.kill()
            process.wait()


@contextlib.contextmanager
def kafka_cluster(settings: Mapping[str, int]) -> Iterator[KafkaCluster]:
    with tempfile.TemporaryDirectory(prefix="ottla-kafka-") as folder:
        cluster = KafkaCluster(Path(folder), settings)
        try:
            for node_id in NODE_IDS:
                cluster.start(node_id)
            yield cluster
        finally:
            cluster.kill_all()
