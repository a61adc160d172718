"""Clusters whose brokers have the same ports, each on an address of its own.

The brokers of `HostedCluster` live on hosts of a network of its own, with disks that fill and slow,
and a clock that jumps.

Brokers 1 and 2 have their logs on a small disk of their own (tmpfs); the logs of broker 3 and all
metadata are on the machine's disk. The wall clock of broker 3 can jump, if wanted and Debian's
`faketime` is installed (its library answers for the kernel, which costs that broker as much CPU
again); monotonic clocks stay.
"""

from __future__ import annotations

import contextlib
import os
import random
import shutil
from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path
from unittest.mock import patch

from ottla.core.identifiers import random_uuid, uuid_text
from ottla.testing import Cluster
from ottla.tools.local.plan import ClusterPlan, NodePlan, SettingValue
from tests.chaos.namespaces import CONTROL_GROUPS, Network, address
from tests.support.machine.mounts import Tmpfs

HOSTS_PREFIX = address(0)[:-1]
CLIENT_PORT, INTERNAL_PORT, RAFT_PORT = 9092, 19092, 29092
SMALL_DISKS = (1, 2)
JUMPING_CLOCK = 3
DISK_MB = 256
RESERVE_BYTES = 32 << 20


class AddressedCluster(Cluster):
    """The address of a node is `prefix` and its id. `ports` are those for clients, between nodes,
    and of Raft."""

    def __init__(
        self,
        directory: Path,
        prefix: str,
        nodes: Iterable[int],
        ports: tuple[int, int, int],
        settings: Mapping[str, SettingValue],
    ) -> None:
        self._prefix = prefix
        self._ids = tuple(nodes)
        self._ports = ports
        client_port, internal_port, raft_port = ports
        where = f"{prefix}{{node.id}}"
        super().__init__(
            brokers=len(self._ids),
            directory=directory,
            settings={
                "listeners": f"PLAINTEXT://{where}:{client_port}",
                "internal.listener": f"{where}:{internal_port}",
                "raft.listener": f"{where}:{raft_port}",
                "controller.quorum.voters": ",".join(
                    f"{node}@{prefix}{node}:{raft_port}" for node in self._ids
                ),
                "controller.quorum.bootstrap.servers": ",".join(
                    f"{prefix}{node}:{internal_port}" for node in self._ids
                ),
                **settings,
            },
        )

    @property
    def bootstrap(self) -> str:
        return ",".join(self.address(node) for node in self._ids)

    def address(self, node_id: int) -> str:
        return f"{self._prefix}{node_id}:{self._ports[0]}"

    def _plan(self) -> ClusterPlan:
        cluster_id = uuid_text(random_uuid(random.Random()))
        nodes = tuple(NodePlan(node, *self._ports) for node in self._ids)
        return ClusterPlan(cluster_id, nodes, self._settings)


class HostedCluster(AddressedCluster):
    """One broker a host. Used by one thread."""

    def __init__(
        self,
        network: Network,
        folder: Path,
        settings: Mapping[str, SettingValue],
        *,
        jumping_clock: bool = False,
    ) -> None:
        super().__init__(
            folder / "cluster",
            HOSTS_PREFIX,
            network.hosts,
            (CLIENT_PORT, INTERNAL_PORT, RAFT_PORT),
            {
                "allow.plaintext": True,
                "log.dirs": str(folder / "disk-{node.id}" / "log"),
                "ottla.log.min.free.bytes": RESERVE_BYTES,
                **settings,
            },
        )
        self.disks = {n: Tmpfs(folder / f"disk-{n}", DISK_MB) for n in SMALL_DISKS}
        self._namespaces = network
        self._jumping_clock = jumping_clock
        self._run_folder = folder
        self._mounts = contextlib.ExitStack()

    def start(self, node_id: int, *, wait: bool = True) -> None:
        with self._namespaces.inside(node_id), self._clock(node_id):
            super().start(node_id, wait=False)
        with contextlib.suppress(FileNotFoundError):
            (self._group(node_id) / "cgroup.procs").write_text(str(self.pid(node_id)))
        if wait:
            self.wait_serving(node_id)

    def start_all(self) -> None:
        for node_id in self.node_ids:
            if node_id not in self.running:
                self.start(node_id, wait=False)
        self._wait_ready()

    def set_clock(self, seconds: int) -> None:
        """Broker JUMPING_CLOCK's wall clock is so much ahead from now on, within a second."""
        file = self._run_folder / "clock"
        file.with_suffix(".new").write_text(f"{seconds:+d}")
        file.with_suffix(".new").replace(file)

    @contextlib.contextmanager
    def _clock(self, node_id: int) -> Iterator[None]:
        """A node that is started meanwhile has a clock that can be set."""
        library = faketime_library()
        if not self._jumping_clock or node_id != JUMPING_CLOCK or library is None:
            yield
            return
        environment = {
            "LD_PRELOAD": str(library),
            "FAKETIME_TIMESTAMP_FILE": str(self._run_folder / "clock"),
            "FAKETIME_CACHE_DURATION": "1",
            "FAKETIME_DISABLE_SHM": "1",
            "FAKETIME_DONT_FAKE_MONOTONIC": "1",
            "FAKETIME_FORCE_MONOTONIC_FIX": "0",  # else timed waits of threads spin
        }
        with patch.dict(os.environ, environment):
            yield

    def limit_disk(self, node_id: int, bytes_per_second: int) -> None:
        """Syncs of this node go no faster; 0: as fast as they can."""
        device = _whole_disk(self.directory)
        file = self._group(node_id) / "blkio.throttle.write_bps_device"
        file.write_text(f"{device} {bytes_per_second}")

    def _start(self) -> None:
        for disk in self.disks.values():
            self._mounts.enter_context(disk.mounted())
        if CONTROL_GROUPS.is_dir():
            for node_id in self._namespaces.hosts:
                self._group(node_id).mkdir(exist_ok=True)
        self.set_clock(0)
        super()._start()

    def close(self) -> None:
        super().close()
        self._mounts.close()

    def keep_disks(self) -> None:
        """Copy what is on disks that go with the run, next to where they are mounted."""
        for disk in self.disks.values():
            with contextlib.suppress(OSError):
                shutil.copytree(disk.path, f"{disk.path}-kept", ignore_dangling_symlinks=True)

    def log_directories(self) -> list[Path]:
        return [self._run_folder / f"disk-{n}" / "log" for n in self._namespaces.hosts]

    def _group(self, node_id: int) -> Path:
        return CONTROL_GROUPS / f"{self._namespaces.run}-{node_id}"


def faketime_library() -> Path | None:
    """Of Debian's package `faketime`."""
    return next(Path("/usr/lib").glob("*/faketime/libfaketimeMT.so.1"), None)


def can_slow_disks(folder: Path) -> bool:
    """Whether this machine can limit the writes of one process: blkio of cgroup v1, a real disk."""
    return (CONTROL_GROUPS / "blkio.throttle.write_bps_device").exists() and bool(
        list(_devices(folder))
    )


def _whole_disk(folder: Path) -> str:
    """``major:minor`` of the disk that `folder` is on; limits are a disk's, not a partition's."""
    return next(_devices(folder))


def _devices(folder: Path) -> Iterator[str]:
    number = os.stat(folder).st_dev
    device = Path(f"/sys/dev/block/{os.major(number)}:{os.minor(number)}")
    if (device / "partition").exists():
        device = device.resolve().parent
    if (device / "dev").exists():
        yield (device / "dev").read_text().strip()
