"""Reads memory limits and the use of memory from the kernel's files (cgroups(7), proc(5)).

The page cache never counts as used: the kernel frees it before it kills a process. A system without
these files, such as macOS, has no cgroup, and all its processes appear to use nothing.
"""

from __future__ import annotations

import contextlib
import mmap
import os
import re
from collections.abc import Iterator
from dataclasses import dataclass
from functools import lru_cache
from pathlib import Path, PurePosixPath
from typing import Final

from ottla.core.system.operating_system import PROCESS_FOLDER

_PROC_PATH: Final = Path(PROCESS_FOLDER)
_PROC_SELF_PATH: Final = _PROC_PATH / "self"
_CGROUP_V1_UNLIMITED_BYTES_MIN: Final = 1 << 60
"""cgroup version 1 reports "no limit" as a number above this.

The exact number depends on the page size.
"""


@dataclass(frozen=True, slots=True)
class Cgroup:
    """A cgroup of version 1 or 2."""

    folder: Path
    version: int

    def limit_bytes(self) -> int | None:
        if self.version == 1:  # this includes the parents that a container cannot see
            limits = [
                self._sum_statistics("hierarchical_memory_limit"),
                self._read_number("memory.limit_in_bytes"),
            ]
        else:  # above memory.high, the kernel nearly stops a process
            limits = [self._read_number("memory.max"), self._read_number("memory.high")]
        return min(
            (limit for limit in limits if 0 < limit < _CGROUP_V1_UNLIMITED_BYTES_MIN), default=None
        )

    def used_bytes(self) -> int:
        """Return the memory that all the cgroup's processes use.

        In version 2, socket buffers count too.
        """
        if self.version == 1:
            return self._sum_statistics("total_rss", "total_shmem")
        return self._sum_statistics(
            "anon", "shmem", "sock", "slab_unreclaimable", "kernel_stack", "pagetables"
        )

    def _sum_statistics(self, *names: str) -> int:
        words = _read(f"{self.folder}/memory.stat").split()
        return sum(int(words[words.index(name) + 1]) for name in names if name in words)

    def _read_number(self, name: str) -> int:
        text = _read(f"{self.folder}/{name}").strip()
        return int(text) if text.isdigit() else 0


def cgroups_of(process: Path = _PROC_SELF_PATH, controller: str = "memory") -> Iterator[Cgroup]:
    """Return the cgroup of a process, and then its parents as far as they are visible."""
    return iter(_cgroups(_read(f"{process}/cgroup"), _read(f"{process}/mountinfo"), controller))


@lru_cache(maxsize=2)
def _cgroups(memberships: str, mount_table: str, controller: str) -> tuple[Cgroup, ...]:
    """Find a process's cgroup and its parents in the text of its `cgroup` and `mountinfo` files."""
    paths: dict[int, PurePosixPath] = {}
    for names, path in re.findall(r"(?m)^\d+:([^:]*):(.*)$", memberships):
        if not names or controller in names.split(","):
            paths[1 if names else 2] = PurePosixPath(path)
    if not paths:
        return ()
    version = min(paths)  # if a controller is mounted in version 1, version 2 does not have it
    kind = rf"cgroup \S+ \S*\b{controller}\b" if version == 1 else "cgroup2 "
    mounts = re.findall(rf"(?m)^(?:\S+ ){{3}}(\S+) (\S+) .* - {kind}", mount_table)
    cgroups: list[Cgroup] = []
    for root, point in (map(_unescape_mount_path, mount) for mount in mounts):
        if paths[version].is_relative_to(root) and ".." not in paths[version].parts:
            inner = paths[version].relative_to(root)
            cgroups += (Cgroup(Path(point, folder), version) for folder in (inner, *inner.parents))
    return tuple(cgroups)


def limiting_cgroup(process: Path = _PROC_SELF_PATH) -> tuple[Cgroup, int] | None:
    """Return the cgroup with the lowest limit, and that limit.

    If limits are equal, the outermost cgroup is chosen, since it is the fullest.
    """
    limited = [(cgroup, limit) for cgroup in cgroups_of(process) if (limit := cgroup.limit_bytes())]
    return min(reversed(limited), key=lambda pair: pair[1], default=None)


def process_bytes(pid: int) -> int:
    """Return the resident memory of a process without mapped files, or 0 if it has ended."""
    pages = _read(f"{_PROC_PATH}/{pid}/statm").split()
    if not pages:
        return 0
    resident_pages, shared_pages = int(pages[1]), int(pages[2])
    return (resident_pages - shared_pages) * mmap.PAGESIZE


def descendants(pid: int) -> list[int]:
    """Return the children of all threads of a process, and all their descendants."""
    pids: list[int] = []
    with contextlib.suppress(OSError):
        threads = f"{_PROC_PATH}/{pid}/task"
        for thread in os.listdir(threads):
            for child in map(int, _read(f"{threads}/{thread}/children").split()):
                pids += [child, *descendants(child)]
    return pids


def prefer_to_kill(pid: int) -> None:
    """Ask the kernel to kill this process first when memory runs out."""
    with contextlib.suppress(OSError):
        (_PROC_PATH / f"{pid}/oom_score_adj").write_bytes(b"1000")


def _read(path: str) -> str:
    """Return a file's text, or an empty string if it cannot be read.

    A node reads dozens of files a second. This takes a string, because creating a `Path` would cost
    more than the read.
    """
    try:
        with open(path, "rb", buffering=0) as file:
            return file.read().decode(errors="surrogateescape")
    except OSError:
        return ""


def _unescape_mount_path(path: str) -> str:
    return re.sub(r"\\([0-7]{3})", lambda match: chr(int(match[1], 8)), path)
