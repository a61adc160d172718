"""A cluster that grows: one controller without a quota, and brokers that each have one."""

from __future__ import annotations

import contextlib
import random
import subprocess
import sys
import tempfile
import time
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from broker.api.handlers import PRELOAD_DELAY_SECONDS
from ottla.client.admin import Admin
from ottla.client.model import OffsetSpec, PartitionDescription
from ottla.core.identifiers import random_uuid, uuid_text
from ottla.tools.local.cluster import LocalCluster
from ottla.tools.local.plan import PORTS_PER_NODE, ClusterPlan, NodePlan, plan_on_ports
from ottla.tools.local.ports import free_ports
from tests.benchmark.scale.cgroups import CpuController
from tests.support.waiting import attempts

_SECONDS_MAX = 90.0
_QUIET_CORES, _QUIET_SECONDS = 0.06, 0.5


class _Plan(ClusterPlan):
    """The last node is only a controller, so all brokers have the same work."""

    @property
    def voters(self) -> tuple[NodePlan, ...]:
        return self.nodes[-1:]

    def node_settings(self, node: NodePlan, folder: Path) -> dict[str, Any]:
        role = "controller" if node in self.voters else "broker"
        return super().node_settings(node, folder) | {"process.roles": [role]}


class GrowingCluster:
    """Brokers have the ids from 1 on. `close` removes processes, cgroups and data."""

    def __init__(self, cpu: CpuController, cores: float, brokers_max: int) -> None:
        self.brokers = range(0)
        self.controller_id = brokers_max + 1
        self._cpu, self._cores = cpu, cores
        self._pids: dict[int, int] = {}
        self._without_quota: list[int] = []
        self._started_at = 0.0
        self._stack = contextlib.ExitStack()
        folder = self._stack.enter_context(tempfile.TemporaryDirectory(prefix="ottla-scale-"))
        nodes = plan_on_ports(free_ports(PORTS_PER_NODE * (brokers_max + 1)))
        # Otherwise one point would pay for deleting the files of an earlier one.
        settings = {"log.segment.delete.delay.ms": 0}
        self.plan = _Plan(uuid_text(random_uuid(random.Random())), nodes, settings)
        self._cluster = LocalCluster.create(Path(folder), self.plan)

    def close(self) -> None:
        with self._stack:
            self._cluster.kill_all()

    def admin(self) -> Admin:
        return Admin(self.plan.address(1), timeout_seconds=_SECONDS_MAX)

    def grow(self, brokers: int) -> range:
        """Start the missing brokers, and return their ids. Their quotas begin with `settle`."""
        added = range(len(self.brokers) + 1, brokers + 1)
        for node_id in added if self.brokers else (self.controller_id, *added):
            self._pids[node_id] = self._cluster.start(node_id, tied=True).identity.pid
        for node_id in added:
            for _ in attempts(
                f"broker {node_id} to be ready", seconds_max=_SECONDS_MAX, pause_seconds=0.02
            ):
                for ended in self._cluster.ended():
                    raise RuntimeError(self._cluster.why_ended(ended))
                if not self._cluster.reasons(node_id):
                    break
        self._without_quota += added
        self._started_at = time.monotonic()
        self.brokers = range(1, brokers + 1)
        return added

    def settle(self) -> None:
        """Wait until the brokers have loaded all their code and are idle. Then limit new ones."""
        time.sleep(max(0.0, self._started_at + PRELOAD_DELAY_SECONDS + 2 - time.monotonic()))
        for _ in attempts("idle brokers", seconds_max=_SECONDS_MAX, pause_seconds=0.02):
            cores = self.cores_during(_QUIET_SECONDS)
            if sum(cores[node_id] for node_id in self.brokers) < _QUIET_CORES * len(self.brokers):
                break
        while self._without_quota:
            pid = self._pids[self._without_quota.pop()]
            self._stack.enter_context(self._cpu.limit(pid, self._cores))

    def cores_during(self, seconds: float) -> dict[int, float]:
        """What each node uses from now on."""
        before = {node_id: self.cpu_seconds([node_id]) for node_id in self._pids}
        time.sleep(seconds)
        return {
            node_id: (self.cpu_seconds([node_id]) - old) / seconds
            for node_id, old in before.items()
        }

    def controller_log(self) -> list[str]:
        return self._cluster.log_file(self.controller_id).read_text("utf-8").splitlines()

    def _ottla(self, *words: str) -> None:
        subprocess.run(
            [Path(sys.executable).with_name("ottla"), *words, "--bootstrap", self.plan.address(1)],
            stdout=subprocess.DEVNULL,
            timeout=_SECONDS_MAX,
            check=True,
        )

    def partitions(self, topic: str) -> Sequence[PartitionDescription]:
        """Waits until each has its preferred leader, and all its replicas in sync."""
        with self.admin() as admin:
            for _ in attempts(
                f"full ISRs of {topic}", seconds_max=_SECONDS_MAX, pause_seconds=0.02
            ):
                found = admin.describe_topic(topic).partitions
                if any(set(one.isr) != set(one.replicas) for one in found):
                    continue
                if all(one.leader_id == one.replicas[0] for one in found):
                    break
                # The election fails for other topics whose replicas are still catching up.
                with contextlib.suppress(subprocess.CalledProcessError):
                    self._ottla("leader", "elect")
            admin.list_offsets({(topic, one.index): OffsetSpec.LATEST for one in found})
        return found

    def cpu_seconds(self, node_ids: Sequence[int]) -> float:
        """Exact, whereas /proc counts in steps of 10 ms."""
        # Python lacks clock_getcpuclockid(3). This is the id that it returns on Linux.
        return sum(time.clock_gettime(~self._pids[node_id] << 3 | 2) for node_id in node_ids)
