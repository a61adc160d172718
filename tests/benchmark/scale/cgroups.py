"""CPU quotas for processes, in cgroups of version 1 or 2 that exist only during a run."""

from __future__ import annotations

import contextlib
import os
import time
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

PERIOD_US = 100_000
"""The kernel's default."""
_REMOVALS_MAX = 100


@dataclass(frozen=True, slots=True)
class CpuController:
    """`parent` is a cgroup whose children can have a quota."""

    parent: Path
    version: int

    @classmethod
    def find(cls, process: Path = Path("/proc/self")) -> CpuController:
        """The cgroup nearest to that of this process. OSError: none can be used."""
        found = next(cls._candidates(process), None)
        if found is None:
            raise OSError("no cgroup offers the controller 'cpu'; mount or enable it")
        if not os.access(found.parent, os.W_OK):
            raise OSError(f"cannot create cgroups in {found.parent}; run this as root")
        return found

    @classmethod
    def _candidates(cls, process: Path) -> Iterator[CpuController]:
        own: dict[str, Path] = {}  # by controller; version 2 has the empty name
        for line in (process / "cgroup").read_text().splitlines():
            _, names, path = line.split(":", 2)
            own |= dict.fromkeys(names.split(","), Path(path.lstrip("/")))
        for line in (process / "mounts").read_text().splitlines():
            _, mount, kind, options, *_ = line.split()
            if kind == "cgroup" and "cpu" in options.split(","):
                # A container has its own cgroup at the top of the mount.
                yield cls(mount / own["cpu"] if (mount / own["cpu"]).exists() else Path(mount), 1)
            elif kind == "cgroup2":
                # Only the root and cgroups without processes pass controllers on to children.
                for group in (own[""], *own[""].parents):
                    passed_on = mount / group / "cgroup.subtree_control"
                    if passed_on.exists() and "cpu" in passed_on.read_text().split():
                        yield cls(mount / group, 2)

    @contextlib.contextmanager
    def limit(self, pid: int, cores: float) -> Iterator[None]:
        """Limit all threads of a process together. The process must end before the block does."""
        group = self.parent / f"ottla-scale-{pid}"
        quota_us = round(cores * PERIOD_US)
        group.mkdir()
        try:
            if self.version == 1:
                (group / "cpu.cfs_period_us").write_text(str(PERIOD_US))
                (group / "cpu.cfs_quota_us").write_text(str(quota_us))
            else:
                (group / "cpu.max").write_text(f"{quota_us} {PERIOD_US}")
            (group / "cgroup.procs").write_text(str(pid))
            yield
        finally:
            _remove(group)


def _remove(group: Path) -> None:
    """The last threads of a killed process may still be in the cgroup for a moment."""
    for _ in range(_REMOVALS_MAX):
        with contextlib.suppress(OSError):
            return group.rmdir()
        time.sleep(0.05)
    return group.rmdir()
