"""File systems without a limit report placeholders, which never make a disk low or full."""

from __future__ import annotations

import asyncio
import os
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from broker.control.disk_reports import _disk_space
from controller.generated import control_pb2 as pb
from controller.mover.space import disk_percent_space_limit, operator_goal_space_limit
from ottla.core.system import operating_system
from ottla.tools.local import health
from storage.directories.free_space import FreeSpace
from storage.directories.headroom import Headroom
from storage.manager.manager import LogManager
from storage.vfs import UNLIMITED_FREE_BYTES, InodeCounts, OsVfs, real

UNSIGNED_MINUS_ONE = 2**64 - 1
BLOCKS = 1 << 24
UNKNOWN_SIZES = {
    "FUSE without statfs": (512, 0, 0),
    "-1 blocks": (4_096, -1, -1),
    "-1 for everything": (-1, -1, -1),
    "-1 free blocks": (4_096, BLOCKS, -1),
    "an unsigned -1": (4_096, UNSIGNED_MINUS_ONE, UNSIGNED_MINUS_ONE),
    "an object store": (1_024, 1 << 62, 1 << 62),
}
"""(block size, blocks, free blocks)"""
UNKNOWN_INODES = {
    "btrfs": ("btrfs", 0, 0),
    "CephFS": ("ceph", 5_079, -1),
    "CephFS, unsigned": ("ceph", 5_079, UNSIGNED_MINUS_ONE),
    "CephFS through FUSE": ("fuse.ceph-fuse", 5_079, 0),
    "CephFS through NFS": ("nfs4", 5_079, 0),
    "a share of Windows": ("9p", -1, -1),
    "more free than exist": ("virtiofs", 5_079, 1 << 40),
    "ZFS": ("zfs", 4 * BLOCKS + 100, 4 * BLOCKS + 3),
}
"""(type of the file system, inodes, free inodes)"""


def report(
    monkeypatch: pytest.MonkeyPatch, size: tuple[int, int, int], inodes: tuple[str, int, int]
) -> None:
    (block, blocks, free), (kind, files, free_files) = size, inodes
    stats = os.statvfs_result(
        (block, block, blocks, free, free, files, free_files, free_files, 0, 255)
    )
    monkeypatch.setattr(os, "statvfs", lambda _: stats)
    monkeypatch.setattr(operating_system, "mount_of", lambda _: ("/", kind))
    monkeypatch.setattr(real, "paths_with_preallocation", lambda *_: None)
    monkeypatch.setattr(real, "delayed_allocation_bytes", lambda _: 0)


@pytest.mark.parametrize("name", UNKNOWN_SIZES)
def test_a_disk_of_unknown_size_is_neither_low_nor_full_and_receives_replicas(
    name: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    report(monkeypatch, UNKNOWN_SIZES[name], ("fuse", 0, 0))
    vfs, path = OsVfs(), str(tmp_path)
    assert vfs.free_bytes(path) == UNLIMITED_FREE_BYTES
    assert not FreeSpace(path, reserve=64 << 20).note(vfs.free_bytes(path))
    assert not Headroom(path, vfs.capacity_of(path), vfs.free_bytes(path)).is_low
    assert health._free_bytes(tmp_path) is None
    logs: Any = SimpleNamespace(vfs=vfs)
    directory: Any = SimpleNamespace(path=path)
    logs.disk_space = lambda directory: LogManager.disk_space(logs, directory)
    assert logs.disk_space(directory) == (-1, -1)
    total_bytes, free_bytes = asyncio.run(_disk_space(logs, directory))
    disks = [pb.DiskSpace(total_bytes=total_bytes, free_bytes=free_bytes, reserve_bytes=64 << 20)]
    assert min(disk_percent_space_limit(85)(disks), operator_goal_space_limit(disks)) > 1 << 50


@pytest.mark.parametrize("name", UNKNOWN_INODES)
def test_inodes_without_a_limit_are_not_reported(
    name: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    report(monkeypatch, (4_096, BLOCKS, BLOCKS // 2), UNKNOWN_INODES[name])
    capacity = OsVfs().capacity_of(str(tmp_path))
    assert (capacity.size_bytes, capacity.inodes) == (4_096 * BLOCKS, None)


@pytest.mark.parametrize(("kind", "free_inodes"), [("ext4", 0), ("nfs4", 7)])
def test_a_disk_that_is_really_used_up_is_reported(
    kind: str, free_inodes: int, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    report(monkeypatch, (4_096, BLOCKS, 9), (kind, 5_079, free_inodes))
    assert OsVfs().capacity_of(str(tmp_path)).inodes == InodeCounts(5_079, free_inodes)
    report(monkeypatch, (4_096, BLOCKS, 0), (kind, 5_079, 5_000))
    assert OsVfs().free_bytes(str(tmp_path)) == 0
