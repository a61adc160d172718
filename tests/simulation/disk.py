"""A broker's disk: it outlives processes, may be slow or full, and ends a process in mid-write."""

from __future__ import annotations

import asyncio
import copy
import random
from collections.abc import Callable

from ottla.core.identifiers import random_uuid
from storage.checkpoints.cache import MemoryStore
from storage.directories import marks
from storage.directories.writer import SMALL_WRITES_THREAD_NAME
from storage.names import STOP_MARK_FILE
from tests.support.storage.memory_vfs import MemoryVfs, _Folder

FOLDER = "/logs"
_KEYS_OF_OLD_MARK = (
    *(b"version=", b"state=", b"broker.epoch="),
    *(b"boot.id=", b"mount.identity=", b"checkpoints.id="),
)


class Disk(MemoryVfs):
    """A file system in memory with the broker's checkpoints beside it. Without a `cluster_id`, the
    log directory is empty."""

    def __init__(self, broker_id: int, cluster_id: str | None, chance: random.Random) -> None:
        super().__init__(seed=chance.getrandbits(32))
        self.broker_id = broker_id
        self.store = MemoryStore()
        self.chance = chance
        self.slow_s = 0.0
        """Longest time that a sync takes beyond its usual one."""
        self.slow_jobs = 0
        self.on_crash: Callable[[], None] | None = None
        """Called when the countdown of `crash_after` ends, before the operation is torn."""
        self._before_lie: tuple[_Folder, dict[bytes, bytes]] | None = None
        """The files and the checkpoints at the time when the disk began to lie."""
        self.mkdirs(FOLDER)
        self.fsync_dir("/")
        if cluster_id is not None:
            meta = marks.MetaProperties(cluster_id, broker_id, random_uuid(chance))
            marks.write_meta_properties(self, FOLDER, meta)

    def snapshot(self, chance: random.Random) -> Disk:
        """A copy of the volume. A machine mounts it after another boot."""
        other = Disk(self.broker_id, None, chance)
        other._root = copy.deepcopy(self._root)
        other._boots = self._boots + 1
        other.store.values = dict(self.store.values)
        return other

    def guard(self, operation: str, path: str):  # type: ignore[no-untyped-def]
        guard = super().guard(operation, path)
        if guard._due and self.on_crash is not None:
            on_crash, self.on_crash = self.on_crash, None
            on_crash()
        return guard

    def job_delay(self) -> tuple[float, float]:
        """Seconds before and after the moment at which a thread's work is done."""
        chance = self.chance
        total = 0.0005 + chance.random() * 0.002
        if self.slow_s:
            self.slow_jobs += 1
            total += chance.random() * self.slow_s
        before = total * chance.random()
        return before, total - before

    def files(self, folder: str) -> dict[str, bytes]:
        """The files of a folder by path, in order. No fault applies to this read."""
        found = sorted(self._folder(folder).names.items()) if self.is_dir(folder) else []
        paths = {f"{folder}/{name}": node for name, node in found}
        return {path: bytes(one.content) for path, one in paths.items() if not self.is_dir(path)}

    def write_back(self, share: float, seed: int) -> None:
        """Sync about this share of all files and folders, as the kernel does in its own order.

        With the same `seed`, different disks choose the same paths.
        """
        nodes = [("", self._root)]
        for path, node in nodes:
            if random.Random(f"{seed}{path}").random() < share:
                node.sync()
            nodes += [
                (f"{path}/{name}", child) for name, child in getattr(node, "names", {}).items()
            ]

    def lie_until_power_cut(self) -> None:
        """Confirm syncs without making anything durable, from now on.

        The next power cut takes back all later changes, or only the ends of the segments.
        """
        self._before_lie = copy.deepcopy(self._root), dict(self.store.values)

    def power_cut(self) -> None:
        if self._before_lie is not None:
            (root, self.store.values), self._before_lie = self._before_lie, None
            if self.chance.random() < 0.5:
                self._root = root
            else:
                self._shorten_segments(self._root, root)
        super().power_cut()

    def _shorten_segments(self, folder: _Folder, before: _Folder | None) -> None:
        """Take back some of the bytes that the segments have gained since `before`."""
        for name, node in sorted(folder.names.items()):
            earlier = None if before is None else before.names.get(name)
            if isinstance(node, _Folder):
                self._shorten_segments(node, earlier)
            elif name.endswith(".log"):
                safe_bytes = min(len(earlier.durable) if earlier else 0, len(node.durable))
                del node.durable[self.chance.randint(safe_bytes, len(node.durable)) :]
                node.waiting.clear()

    def spoil_mark(self, folder: str, *, has_failed: bool) -> None:
        """Replace a running directory's mark with that of release 0.8.0, or of a failed sync."""
        mark = self._find(f"{folder}/{STOP_MARK_FILE}")
        if mark is None or b"state=running" not in mark.content:
            return
        lines = [line for line in mark.content.split(b"\n") if line.startswith(_KEYS_OF_OLD_MARK)]
        text = b"\n".join(lines).ljust(marks.MARK_FILE_BYTES, b"\n")
        if has_failed:
            text = text.replace(b"state=running", b"state=failed") + b"\n"
        mark.content, mark.durable = bytearray(text), bytearray(text)

    def flip(self, path: str, position: int, bit: int) -> None:
        """Flip a bit in the page cache, and on the disk if it is synced."""
        inode = self._find(path)
        for content in (inode.content, inode.durable):
            if position < len(content):
                content[position] ^= 1 << bit

    def fill(self, spare_bytes: int) -> None:
        """Let no more than `spare_bytes` be written."""
        self.capacity = self.used_bytes() + spare_bytes

    def empty(self) -> None:
        """Somebody has freed space."""
        self.capacity = None

    def heal(self) -> None:
        super().heal()
        self.on_crash = None


class DiskWorker:
    """A thread of the log directory's writer. Each job and each completion has its own delay, so
    those of different threads overtake each other. The logs of a round are written in any order.
    On a healthy disk, some small writes end before `start` returns, as with a real thread."""

    def __init__(self, disk: Disk, name: str) -> None:
        self._disk = disk
        self._is_small = name == SMALL_WRITES_THREAD_NAME

    def start(self, job, done) -> None:
        disk = self._disk
        disk.chance.shuffle(job.args[0])
        is_healthy = not disk.slow_s and disk.on_crash is None
        if self._is_small and is_healthy and disk.chance.random() < 0.3:
            job()
            done()
            return
        finished = asyncio.get_running_loop().run_in_executor(None, job)
        finished.add_done_callback(lambda _: done())

    def close(self) -> None:
        pass
