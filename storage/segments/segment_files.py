"""The names of one segment's files, and the descriptor of its .log file.

The file is never closed explicitly. Only references to it are dropped, because fetch responses that
are being sent may still read from it.
"""

from __future__ import annotations

import os
from functools import partial

from storage import names
from storage.ballast import retry_freeing_ballast
from storage.segments.write_queue import QueuedFile, WriteQueue
from storage.vfs import OpenMode, Vfs, VfsFile


class SegmentFiles:
    """The files of one segment. A file's path consists of `path`, its suffix, and `ending`."""

    __slots__ = ("ending", "is_used", "log", "path", "synced_size", "vfs")

    def __init__(self, vfs: Vfs, path: str, ending: str) -> None:
        self.vfs = vfs
        self.path = path
        self.ending = ending  # empty, except while compaction writes the segment
        self.log: VfsFile | None = None  # None while it is closed
        self.is_used = False  # read since the last call of `Segment.release`
        self.synced_size = -1  # at the last `Segment.sync_and_close`

    @property
    def folder(self) -> str:
        return os.path.dirname(self.path)

    def path_of(self, suffix: str) -> str:
        return self.path + suffix + self.ending

    def existing(self) -> list[str]:
        """Return the paths of the files that exist."""
        paths = [self.path_of(suffix) for suffix in names.SEGMENT_SUFFIXES]
        return [path for path in paths if self.vfs.exists(path)]

    @property
    def is_created(self) -> bool:
        """Whether the .log file is created. It is not while its creation is still queued."""
        return not isinstance(file := self.log, QueuedFile) or file.file is not None

    @property
    def is_behind(self) -> bool:
        """Whether changes of the .log file are still queued."""
        return isinstance(file := self.log, QueuedFile) and file.is_behind

    @property
    def is_unlinked(self) -> bool:
        """Whether the open .log file has no name left, so that closing it destroys its content."""
        if (file := self.log) is None:
            return False
        try:
            has_links = os.fstat(file.fileno()).st_nlink > 0
        except OSError:  # also for a file that is in memory, or not created yet
            return False
        # Some file systems count no links at all.
        return not has_links and not self.vfs.exists(self.path_of(names.LOG_SUFFIX))

    def open_log(self) -> VfsFile:
        return self.vfs.open(self.path_of(names.LOG_SUFFIX), OpenMode.WRITE)

    def queue_log_file_creation(self, writes: WriteQueue) -> QueuedFile:
        """Return a .log file that `writes` creates, at the latest with the first batch."""
        # Bind the function to a new object. A method of `self` would create a reference cycle,
        # which would keep the file open after its last use.
        create = SegmentFiles(self.vfs, self.path, self.ending).create_log
        return QueuedFile(writes, self.path_of(names.LOG_SUFFIX), create)

    def create_log(self) -> VfsFile:
        """Create the .log file. An existing file is replaced in one step.

        A crash therefore never leaves a log without its only segment, whose name holds the offset.
        """
        vfs, path = self.vfs, self.path_of(names.LOG_SUFFIX)
        for suffix in names.DERIVED_SUFFIXES:
            if vfs.exists(self.path_of(suffix)):
                vfs.unlink(self.path_of(suffix))
        if not vfs.exists(path):
            # On a full disk, free reserved filler files (ballast) for this file. Retention can
            # delete the active segment only after the next segment exists.
            create = partial(vfs.open, path, OpenMode.CREATE_NEW)
            return retry_freeing_ballast(vfs, os.path.dirname(self.folder), create, is_routine=True)
        temporary = path + names.TEMPORARY_SUFFIX
        if vfs.exists(temporary):
            vfs.unlink(temporary)
        file = vfs.open(temporary, OpenMode.CREATE_NEW)
        vfs.rename(temporary, path)
        return file
