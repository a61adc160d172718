"""The disks with which other tests cut the power."""

from __future__ import annotations

import fcntl
import os
from pathlib import Path

import pytest

from tests.support.machine.mounts import Ext4, LoopDisk, Tmpfs, Xfs


@pytest.mark.parametrize("kind", [Ext4, Xfs])
def test_a_disk_without_power_keeps_only_what_was_synced(
    tmp_path: Path, kind: type[LoopDisk]
) -> None:
    with kind(tmp_path / "disk", 320).mounted() as disk:
        with open(disk.path / "file", "wb", buffering=0) as file:
            file.write(b"kept")
            os.fsync(file.fileno())
            file.write(b" and lost")
        disk.shut_down()
        disk.mount_again()
        assert (disk.path / "file").read_bytes() == b"kept"


def test_only_a_mounted_loop_device_is_shut_down(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    calls: list[object] = []
    monkeypatch.setattr(fcntl, "ioctl", lambda *arguments: calls.append(arguments))
    with Ext4(tmp_path / "loop", 16).mounted() as loop, Tmpfs(tmp_path / "tmpfs", 1).mounted():
        for path in (tmp_path / "not-mounted", tmp_path / "tmpfs", loop.path / "folder"):
            path.mkdir(exist_ok=True)
            with pytest.raises(ValueError, match="not a mounted loop device"):
                Ext4(path, 16).shut_down()
        assert not calls
        loop.shut_down()
        assert len(calls) == 1
