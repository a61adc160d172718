"""Ottla as a user has it: the defaults of `ottla up`."""

from __future__ import annotations

import random
import shutil
from pathlib import Path

from ottla.core.identifiers import random_uuid, uuid_text
from ottla.tools.local.cluster import LocalCluster
from ottla.tools.local.launcher import Launcher, shared_launcher
from ottla.tools.local.plan import ClusterPlan, plan_ports
from tests.benchmark.compare.system import NODES, System, cpu_seconds_of
from tests.support.cluster.shell import first_port
from tests.support.security.certificates import Authority

TLS_PORT_DISTANCE = 500


class OttlaSystem(System):
    name = "ottla"

    def __init__(self, folder: Path, more_settings: dict[str, int] | None = None) -> None:
        self._folder = folder
        port = int(first_port(len(NODES), also_at=TLS_PORT_DISTANCE)) - 1
        tls_port = port + TLS_PORT_DISTANCE
        certificates = folder.with_name(f"{folder.name}-certificates")
        certificates.mkdir()
        signed = Authority(certificates).sign("node", "IP:127.0.0.1")
        self.authority = signed.authority
        self._tls_ports = [tls_port + node_id for node_id in NODES]
        settings: dict[str, str | int] = {
            "listeners": f"PLAINTEXT://127.0.0.1:{port // 10}{{node.id}},"
            f"SSL://127.0.0.1:{tls_port // 10}{{node.id}}",
            "ssl.certificate.location": str(signed.certificate),
            "ssl.key.location": str(signed.key),
            **(more_settings or {}),
        }
        plan = ClusterPlan(
            uuid_text(random_uuid(random.Random())), plan_ports(len(NODES), port + 1), settings
        )
        self._cluster = LocalCluster.create(folder, plan)
        self._launcher: Launcher | None = None

    @property
    def bootstrap(self) -> str:
        return self._cluster.plan.bootstrap

    @property
    def tls_bootstrap(self) -> str:
        return ",".join(f"127.0.0.1:{port}" for port in self._tls_ports)

    def spawn(self, node_id: int) -> None:
        self._cluster.start(node_id, tied=True)

    def spawn_all(self) -> None:
        self._launcher = shared_launcher()
        self._cluster.start_all(tied=True)

    def cpu_seconds(self) -> float:
        """The launcher imports the code for the nodes, so its time counts too."""
        launcher = cpu_seconds_of(self._launcher.process.pid) if self._launcher else 0.0
        return launcher + super().cpu_seconds()

    def pid(self, node_id: int) -> int:
        process = self._cluster.process(node_id)
        if process is None:
            raise RuntimeError(self._cluster.why_ended(node_id))
        return process.identity.pid

    def kill(self, node_id: int) -> None:
        self._cluster.mark_initialised()
        self._cluster.kill(node_id)

    def kill_all(self) -> None:
        self._cluster.mark_initialised()
        self._cluster.kill_all()
        self._end_launcher()

    def close(self) -> None:
        self._cluster.kill_all()
        self._end_launcher()
        shutil.rmtree(self._folder, ignore_errors=True)

    def log_directories(self) -> list[Path]:
        return [self._cluster.folder(node_id) / "log" for node_id in NODES]

    def _end_launcher(self) -> None:
        """Otherwise the next timed start would find the code already imported."""
        if self._launcher is not None:
            self._launcher.process.kill()
            self._launcher.process.wait()
            self._launcher = None
