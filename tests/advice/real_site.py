"""The cluster of a case on real nodes, each with a settings file that the case may change."""

from __future__ import annotations

import contextlib
import os
import shutil
import signal
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import confluent_kafka

from controller.quorum.bootstrap import read_mark
from ottla.client import Admin, Consumer
from ottla.client.model import OffsetSpec
from ottla.core.errors import ConfigError
from ottla.core.health.steps import Action, Step, remedy_text
from ottla.core.identifiers import uuid_text
from ottla.tools.local.launcher import shared_launcher
from ottla.tools.local.plan import PORTS_PER_NODE, NodePlan, to_toml
from ottla.tools.local.ports import free_ports
from ottla.tools.local.processes import NodeProcess, start_node
from storage.vfs.real import OsVfs
from tests.advice.case import Setup
from tests.advice.site import Advice, Key, Records, Site
from tests.support.cluster.shell import Ended, run_in_child
from tests.support.plugins.fast_clusters import INTERNAL_TOPICS
from tests.support.waiting import SECONDS_MAX

CLUSTER_ID = uuid_text(b"literal operator")
HEALING_DELAY_MS = 10_000


class RealSite(Site):
    """Node N has the folder `node-N`, with `node.toml`, `metadata`, `disk-1/log` and its logs."""

    patience_seconds = 60.0

    def __init__(self, setup: Setup, directory: Path) -> None:
        super().__init__(setup)
        self.directory = directory
        self.cleanup = contextlib.ExitStack()
        """Runs after all nodes have ended. A case unmounts its file systems here."""
        self.ports: dict[int, NodePlan] = {}
        self.settings: dict[int, dict[str, Any]] = {}
        """The settings of each node. Each start writes them to its file."""
        self._processes: dict[int, NodeProcess] = {}
        self.on(Action.EMPTY_FOLDER, self._empty_folder)
        node_ids = sorted({*setup.broker_ids, *setup.controller_ids})
        for node_id in node_ids:
            self.ports[node_id] = NodePlan(node_id, *free_ports(PORTS_PER_NODE))
        for node_id in node_ids:
            self.settings[node_id] = self._first_settings(node_id)

    @contextlib.contextmanager
    def started(self) -> Iterator[None]:
        with self.cleanup:
            try:
                for node_id in self.settings:
                    self.start(node_id, "--initialize")
                self.prepare()
                yield
            finally:
                for node_id in self.running():
                    self.kill(node_id)
                for process in self._processes.values():
                    process.close()

    def _first_settings(self, node_id: int) -> dict[str, Any]:
        setup, ports = self.setup, self.ports[node_id]
        voters = [self.ports[voter_id] for voter_id in setup.controller_ids]
        roles = {"broker": self.broker_ids, "controller": setup.controller_ids}
        factor = min(setup.replication_factor, setup.brokers)
        return {
            "node.id": node_id,
            "cluster.id": CLUSTER_ID,
            "process.roles": [role for role, node_ids in roles.items() if node_id in node_ids],
            "log.dirs": [str(self.log_directory(node_id, n + 1)) for n in range(setup.disks)],
            "metadata.log.dir": str(self.folder(node_id) / "metadata"),
            "log.file": str(self.folder(node_id) / "server.log"),
            "listeners": [f"PLAINTEXT://127.0.0.1:{ports.client_port}"],
            "internal.listener": f"127.0.0.1:{ports.internal_port}",
            "raft.listener": f"127.0.0.1:{ports.raft_port}",
            "http.listener": self.http_address(node_id),
            "controller.quorum.voters": [f"{v.node_id}@127.0.0.1:{v.raft_port}" for v in voters],
            "controller.quorum.bootstrap.servers": [f"127.0.0.1:{v.internal_port}" for v in voters],
            "controller.quorum.auto.join.enable": setup.auto_join,
            "unclean.leader.election.enable": setup.unclean,
            "ottla.healing.enable": setup.healing,
            "ottla.healing.delay.ms": HEALING_DELAY_MS,
            "default.replication.factor": factor,
            "offsets.topic.replication.factor": factor,
            "transaction.state.log.replication.factor": factor,
            "min.insync.replicas": min(setup.min_insync_replicas, factor),
            "broker.session.timeout.ms": 15_000,
            "controlled.shutdown.timeout.ms": 2_000,
            **INTERNAL_TOPICS,
            **setup.settings,
        }

    # ---- for cases

    def folder(self, node_id: int) -> Path:
        return self.directory / f"node-{node_id}"

    def log_directory(self, node_id: int, disk: int = 1) -> Path:
        return self.folder(node_id) / f"disk-{disk}" / "log"

    def http_address(self, node_id: int) -> str:
        return f"127.0.0.1:{self.ports[node_id].http_port}"

    @property
    def bootstrap(self) -> str:
        """The addresses of the brokers, without those that are gone."""
        broker_ids = [broker_id for broker_id in self.broker_ids if broker_id not in self.gone]
        return ",".join(f"127.0.0.1:{self.ports[node_id].client_port}" for node_id in broker_ids)

    def log(self, node_id: int) -> str:
        """Return a node's log, and what its latest process has printed."""
        files = [self.folder(node_id) / name for name in ("server.log", "output.log")]
        return "".join(file.read_text("utf-8", "replace") for file in files if file.exists())

    def signal(self, node_id: int, number: signal.Signals) -> None:
        self._processes[node_id].send(number)

    def expect_exit(self, node_id: int, kind: str, *steps: Step) -> None:
        """Wait until a node exits with this remedy. The operator reads it until the next start."""
        process, remedy = self._processes[node_id], remedy_text(steps)
        assert process.wait_ended(SECONDS_MAX), f"node {node_id} does not exit"
        assert remedy in self.log(node_id), f"node {node_id} has not printed: {remedy}"
        advice = Advice(kind, f"node {node_id} has exited", remedy, steps)
        self.other_advice.append(lambda: [advice] if self._processes[node_id] is process else [])

    # ---- Site

    def now(self) -> float:
        return time.monotonic()

    def sleep(self, seconds: float) -> None:
        time.sleep(seconds)

    def running(self) -> set[int]:
        return {node_id for node_id, process in self._processes.items() if process.is_alive()}

    def runs_on_other_disk(self, node_id: int, directory_id: bytes | None) -> bool:
        try:
            mark = read_mark(self.settings[node_id]["metadata.log.dir"], OsVfs())
        except ConfigError:  # a damaged mark proves nothing
            return False
        return mark is not None and directory_id not in (None, mark.directory_id)

    def start(self, node_id: int, *flags: str) -> None:
        assert node_id not in self.running() | self.gone
        folder = self.folder(node_id)
        folder.mkdir(exist_ok=True)
        (folder / "node.toml").write_text(to_toml(self.settings[node_id]), "utf-8")
        launcher = shared_launcher()
        start = launcher.start_node if launcher and launcher.wait_ready() else start_node
        if earlier := self._processes.get(node_id):
            earlier.close()
        self._processes[node_id] = start(
            node_id, folder / "node.toml", folder / "output.log", ["--exit-with-parent", *flags]
        )

    def stop(self, node_id: int) -> None:
        self._end(node_id, signal.SIGTERM)

    def kill(self, node_id: int) -> None:
        self._end(node_id, signal.SIGKILL)

    def _end(self, node_id: int, number: signal.Signals) -> None:
        self.signal(node_id, number)
        assert self._processes[node_id].wait_ended(SECONDS_MAX), f"node {node_id} does not end"

    def erase(self, node_id: int) -> None:
        folder = self.folder(node_id)
        for disk in (folder / "metadata", *folder.glob("disk-*")):
            shutil.rmtree(disk, ignore_errors=True)

    def add_broker(self) -> int:
        node_id = max(self.broker_ids) + 1
        self.broker_ids.append(node_id)
        self.ports[node_id] = NodePlan(node_id, *free_ports(PORTS_PER_NODE))
        self.settings[node_id] = self._first_settings(node_id)
        self.start(node_id)
        return node_id

    def ottla(self, *words: str | int, code: int | None = 0) -> Ended:
        return run_in_child(
            *map(str, words), bootstrap=self.bootstrap, folder=self.directory, code=code
        )

    def admin(self) -> Admin:
        return Admin(self.bootstrap, timeout_seconds=15)

    def produce(self, key: Key, count: int, value_bytes: int) -> Records:
        records: Records = set()

        def note(error: object, message: Any) -> None:
            if error is None:
                records.add((message.offset(), message.value()))

        producer = confluent_kafka.Producer(
            {
                "bootstrap.servers": self.bootstrap,
                "log_level": 0,
                "message.timeout.ms": int(self.patience_seconds * 1000),
                "topic.metadata.refresh.interval.ms": 1000,
            }
        )
        for _ in range(count):
            producer.produce(key[0], os.urandom(value_bytes), partition=key[1], on_delivery=note)
        producer.flush(SECONDS_MAX)
        return records

    def consume(self, key: Key) -> Records:
        with self.admin() as admin:
            start, end = (
                admin.list_offsets({key: spec})[key].offset or 0
                for spec in (OffsetSpec.EARLIEST, OffsetSpec.LATEST)
            )
        records: Records = set()
        with Consumer(self.bootstrap) as consumer:
            consumer.assign({key: start})

            def is_read() -> bool:
                while polled := consumer.poll(0.2):
                    records.update((record.offset, record.value or b"") for record in polled)
                return consumer.positions().get(key, start) >= end

            self.wait_until(is_read, f"the records of {key}")
        return records

    def _empty_folder(self, step: Step) -> None:
        folder = Path(step.path)
        assert folder.is_relative_to(self.directory), f"a step names no folder: {step.text}"
        for entry in folder.iterdir():
            shutil.rmtree(entry) if entry.is_dir() else entry.unlink()
