"""Finds damage in the metadata folder of a running controller, and rewrites the files from memory.

The files are the Raft log, the snapshot, and the *mark*, which identifies the controller. The
controller (*voter*) loads them only when it starts, and refuses to start if one is damaged. A
*scrub* verifies their checksums while the voter runs, when its memory still has everything that is
needed to rewrite them.
"""

from __future__ import annotations

import contextlib
import logging
import re
import threading
from dataclasses import replace
from typing import Final

from crc32c import crc32c

from controller.quorum import raft_log, snapshot
from controller.quorum.bootstrap import (
    MARK_FILE_NAME,
    VoterMark,
    block_earlier_releases,
    decode_mark,
    mark_version,
    write_mark,
)
from controller.quorum.snapshot_store import SnapshotStore
from ottla.core.errors import ConfigError
from storage.vfs import OpenMode, Vfs, VfsFile, read_file_uncached, read_uncached

logger = logging.getLogger(__name__)

_READ_CHUNK_BYTES: Final = 1 << 20
_CRC_BYTES: Final = 4


class VoterFiles:
    """Checks and repairs the files of a running voter.

    The methods block, may run in any thread, and raise the OSError of the disk.
    """

    def __init__(
        self,
        vfs: Vfs,
        folder: str,
        mark: VoterMark,
        log: raft_log.RaftLog,
        snapshots: SnapshotStore,
    ) -> None:
        self.read_bytes = 0
        """The number of bytes that the last scrub read."""
        self._vfs = vfs
        self._folder = folder
        self._mark = mark
        self._raft_log = log
        self._snapshots = snapshots
        self._mark_lock = threading.Lock()

    @property
    def is_rewrite_due(self) -> bool:
        return self._snapshots.is_rewrite_due

    def write_level_to_mark(self, level: int) -> None:
        """Record the finalized `metadata.version` in `voter.mark`, so that releases which do not
        support it cannot start the voter.
        """
        with self._mark_lock:
            self._mark = replace(self._mark, version=mark_version(level))
            try:
                block_earlier_releases(self._folder, level, self._vfs)
            except ConfigError:
                write_mark(self._vfs, self._folder, self._mark)

    def scrub(self) -> list[str]:
        """Verify the files, and return the names of the damaged ones.

        A damaged mark is rewritten at once. For the other files, `is_rewrite_due` is set, and is
        cleared when the Raft thread has rewritten them.

        A folder without a mark, or with another voter's, is not touched: it may be another disk.
        """
        self.read_bytes = 0
        damaged = []
        try:
            content = read_file_uncached(self._vfs, f"{self._folder}/{MARK_FILE_NAME}")
            if decode_mark(content).directory_id != self._mark.directory_id:
                return []
            # A flipped bit in the checksum's text can leave its value unchanged: a leading "0"
            # becomes a space, or "a" becomes "A". Check the spelling too.
            if not re.search(rb"=[0-9a-f]{8}\n\Z", content):
                raise ValueError("the text of the checksum has changed")
        except FileNotFoundError:
            return []
        except ValueError, KeyError:
            damaged.append(MARK_FILE_NAME)
            with self._mark_lock:
                write_mark(self._vfs, self._folder, self._mark)
        if not self.is_rewrite_due:
            intact = {
                raft_log.FILE_NAME: self._is_raft_log_intact(),
                snapshot.FILE_NAME: self._is_snapshot_intact(),
            }
            damaged += [name for name in intact if not intact[name]]
            if not all(intact.values()):
                self._snapshots.is_rewrite_due = True
        for name in damaged:
            logger.error("%s/%s is damaged, and is written anew from memory", self._folder, name)
        return damaged

    def _is_raft_log_intact(self) -> bool:
        """Return whether the Raft log file has the size and the checksum of its last sync.

        A file that is being replaced counts as intact.
        """
        if (synced := self._raft_log.synced) is None:
            return True
        with contextlib.suppress(FileNotFoundError), self._open(raft_log.FILE_NAME) as file:
            if file.size() >= synced.size and self._checksum(file, synced.end) == synced.checksum:
                return True
        later = self._raft_log.synced  # a compaction may have replaced the file meanwhile
        return later is None or later.generation != synced.generation

    def _is_snapshot_intact(self) -> bool:
        if not self._snapshots.has_snapshot:
            return True
        with contextlib.suppress(FileNotFoundError), self._open(snapshot.FILE_NAME) as file:
            if (end := file.size() - _CRC_BYTES) > 0:
                stored = int.from_bytes(read_uncached(file, _CRC_BYTES, end), "little")
                return self._checksum(file, end) == stored
        return False

    def _open(self, name: str) -> contextlib.closing[VfsFile]:
        return contextlib.closing(self._vfs.open(f"{self._folder}/{name}", OpenMode.READ))

    def _checksum(self, file: VfsFile, end: int) -> int:
        checksum = 0
        for start in range(0, end, _READ_CHUNK_BYTES):
            checksum = crc32c(
                read_uncached(file, min(_READ_CHUNK_BYTES, end - start), start), checksum
            )
        self.read_bytes += end
        return checksum
