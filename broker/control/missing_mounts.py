"""Takes a log directory offline if its disk is not mounted.

Without the disk, the directory's path leads to the file system that contains the mount point, and
replicas would fill that file system. The controller notices the missing mount when the broker
registers (missing_directories.py). The broker then takes the directory offline, before it writes to
its directories or opens a log.

A directory that already contains logs stays online. An earlier release has copied the logs there,
and they may be the only replicas in sync.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Iterator, Sequence
from dataclasses import replace

from broker.control.metadata_cache import MetadataCache, MetadataDelta
from controller.metadata.state import DirectoryMount
from controller.quorum.remedies import mount_disk_steps, start_node_step, stop_node_step
from ottla.core.health.problems import Problem, ProblemKind
from ottla.core.health.steps import Action, manual_step
from storage.directories.directory import LogDirectory
from storage.directories.folders import PartitionFolders
from storage.vfs import Vfs
from storage.vfs.mount_points import has_become_subfolder, mount_point_path


class MissingMounts:
    """The log directories of one broker whose disks are not mounted."""

    def __init__(self, broker_id: int, cache: MetadataCache) -> None:
        self.checked = asyncio.Event()
        """Set once every directory that stays online may be written."""
        self._broker_id = broker_id
        self._cache = cache
        self._empty_directories: dict[str, LogDirectory] = {}
        self._mount_points: dict[str, str] = {}
        self._missing: list[DirectoryMount] = []

    def find_empty_directories(self, vfs: Vfs, directories: Sequence[LogDirectory]) -> None:
        """Remember which directories contain no logs. This call blocks on disk I/O."""
        for directory in directories:
            # Encode the path as the registration does, so that `check` finds it.
            path = directory.path.encode(errors="replace").decode()
            self._mount_points[path] = directory.mount_point
            with contextlib.suppress(OSError):
                if not directory.offline and not PartitionFolders(vfs).list_partitions(directory):
                    self._empty_directories[path] = directory

    def check(self, broker_epoch: int) -> None:
        """Take the directories without a disk offline, once the metadata has this registration."""

        def on_delta(_: MetadataDelta | None) -> None:
            broker = self._cache.state.brokers.get(self._broker_id)
            if broker is None or broker.broker_epoch < broker_epoch:
                return
            unsubscribe()
            self._missing = [mount for mount in broker.mounts if mount.is_missing]
            for mount in self._missing:
                if (directory := self._empty_directories.get(mount.path)) is not None:
                    directory.is_unmounted = True
                    mount_point = mount_point_path(mount.mount_point)
                    directory.fail(OSError(f"no disk is mounted at {mount_point}"))
            self.checked.set()

        unsubscribe = self._cache.subscribe(on_delta)
        on_delta(None)
        if not self._empty_directories:
            self.checked.set()

    def problems(self) -> Iterator[Problem]:
        return map(self._missing_mount_problem, self._missing)

    def _missing_mount_problem(self, mount: DirectoryMount) -> Problem:
        """Describe a missing disk, with the steps to mount it or to do without it."""
        broker_id, path = self._broker_id, mount.path
        place = mount_point_path(mount.mount_point)
        steps = mount_disk_steps(broker_id, place)
        if has_become_subfolder(self._mount_points.get(path, ""), mount.mount_point):
            text = f"mount its disk or a replacement on the host, at the folder behind {place}"
            steps[1] = replace(steps[1], text=text)
            place += " (the volume is a subfolder of another file system)"
        effect, change = "is offline", f"replace {path} with another folder in log.dirs"
        if path not in self._empty_directories:
            effect = "fills the file system below"
            text = f"move {path} elsewhere, and keep it until all replicas are in sync"
            steps.insert(1, manual_step(Action.EMPTY_FOLDER, text, node_ids=[broker_id], path=path))
            change = f"move {path} elsewhere, and name its new place in log.dirs"
        return Problem.with_steps(
            ProblemKind.DIRECTORY_MISSING,
            f"no disk is mounted at {place}, so log directory {path} {effect}",
            *steps,
            stop_node_step(broker_id).only_if("if the broker is to do without that disk"),
            manual_step(Action.CHANGE_SETTINGS, change, node_ids=[broker_id], path=path),
            start_node_step(broker_id),
        )
