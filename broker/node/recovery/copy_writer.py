"""Keeps the copies of the metadata in a broker's log directories recent.

`ottla recover` rebuilds the cluster's metadata from these copies if the controllers are lost.
metadata_copy.py describes the files. One of them is the *quorum mark*, which contains the lowest
controller epoch that the broker may follow after a recovery.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import os
import threading
import time
from collections.abc import Sequence
from typing import Final

from broker.control.metadata_cache import MetadataCache
from broker.node.recovery.metadata_copy import (
    COPY_FILE_NAME,
    MIN_EPOCH_FILE_NAME,
    PREVIOUS_COPY_FILE_NAME,
    MetadataCopy,
    read_copy,
    read_min_controller_epoch,
    write_min_controller_epoch,
)
from controller.metadata.state import ClusterState
from ottla.core.clock import Clock
from ottla.core.errors import ConfigError, DecodeError
from storage import names
from storage.directories.directory import LogDirectory
from storage.process.interpreter import short_gil_switch_interval
from storage.vfs import Vfs, read_file_uncached, replace_file

logger = logging.getLogger(__name__)

WRITE_INTERVAL_SECONDS_MIN: Final = 1.0
WRITE_INTERVAL_SECONDS_MAX: Final = 30.0
PAUSE_TO_ENCODING_RATIO: Final = 100
"""The pause after a write is this many times the CPU time of its encoding."""


class MetadataCopyWriter:
    """Writes the metadata after a change, in a thread, and then pauses.

    A copy is never replaced by metadata with a lower controller epoch or offset. The copy that the
    previous process left may contain topics that the new metadata lacks. The controllers may have
    lost these topics, so that copy is kept as `metadata.copy.previous`. A write that fails leaves
    the old copy, and is repeated after the pause. A failed write never takes the directory offline.
    """

    def __init__(self, vfs: Vfs, cache: MetadataCache, clock: Clock) -> None:
        self.controller_epoch_min = 0
        """The broker must not follow a controller with a lower epoch. Set by `open`."""
        self._vfs = vfs
        self._cache = cache
        self._clock = clock
        self._directories: Sequence[LogDirectory] = ()
        self._inherited_copies: dict[str, MetadataCopy] = {}
        """The copies that the previous process left, by directory path.

        An entry is removed when its copy is replaced.
        """
        self._quorum_marks: dict[str, int] = {}
        self._failing_paths: set[str] = set()
        self._written_offset = 0
        self._pause_seconds = WRITE_INTERVAL_SECONDS_MIN
        self._changed = asyncio.Event()
        self._lock = threading.Lock()  # a write of a cancelled task may still be running
        cache.subscribe(lambda _: self._changed.set())

    def open(self, directories: Sequence[LogDirectory]) -> None:
        """Read the copies and quorum marks that the previous process left.

        This call blocks on disk I/O.
        """
        self._directories = directories
        for path in self._online_directory_paths():
            try:
                self._quorum_marks[path] = read_min_controller_epoch(self._vfs, path)
                self._raise_controller_epoch_min(self._quorum_marks[path])
                if (stored_copy := read_copy(self._vfs, path)) is not None:
                    self._inherited_copies[path] = stored_copy
                    self._raise_controller_epoch_min(stored_copy.controller_epoch)
                    position = (stored_copy.controller_epoch, stored_copy.offset)
                    self._cache.previous_process_position = max(
                        self._cache.previous_process_position, position
                    )
            except (OSError, DecodeError, ConfigError) as error:
                logger.warning("the copy of the metadata in %s is not used: %s", path, error)

    async def run(self) -> None:
        """Run until cancelled."""
        while True:
            await self._changed.wait()
            self._changed.clear()
            await self.write_changes()
            if self._failing_paths:
                self._changed.set()
            await asyncio.sleep(self._pause_seconds)

    async def write_changes(self) -> None:
        """Write the metadata, unless the copies have it already."""
        offset = self._cache.offset
        if offset > self._written_offset:
            await asyncio.to_thread(self._write, self._cache.state.copy(), offset)

    async def scrub(self, directory: LogDirectory) -> list[str]:
        """Check the directory's copy and quorum mark, rewrite damaged ones, and return their paths.

        May raise OSError.
        """
        if damaged := await asyncio.to_thread(self._find_damaged_files, directory.path):
            await self.write_changes()
            self._changed.set()  # repeats a write that has failed
        return damaged

    def _find_damaged_files(self, directory: str) -> list[str]:
        """Return the damaged files.

        The mark is rewritten at once, and the copy by the next write.
        """
        copy, mark = (
            os.path.join(directory, name) for name in (COPY_FILE_NAME, MIN_EPOCH_FILE_NAME)
        )
        damaged = []
        with contextlib.suppress(FileNotFoundError):
            controller_epoch = self._quorum_marks.get(directory)
            expected = b"%d" % (controller_epoch or 0)
            if controller_epoch and read_file_uncached(self._vfs, mark).strip() != expected:
                write_min_controller_epoch(self._vfs, directory, controller_epoch)
                damaged.append(mark)
        try:
            with contextlib.suppress(FileNotFoundError):
                MetadataCopy.decode(read_file_uncached(self._vfs, copy), copy)
        except DecodeError:
            damaged.append(copy)
            with self._lock:
                self._written_offset = 0
        return damaged

    def _raise_controller_epoch_min(self, controller_epoch: int) -> None:
        self.controller_epoch_min = max(self.controller_epoch_min, controller_epoch)

    def _online_directory_paths(self) -> list[str]:
        return [directory.path for directory in self._directories if not directory.offline]

    def _write(self, state: ClusterState, offset: int) -> None:
        """Write the copy to each online directory, and set the length of the next pause."""
        with self._lock:
            if offset <= self._written_offset:
                return
            began = time.thread_time()
            with short_gil_switch_interval():
                content = MetadataCopy.of(state, offset, self._clock.timestamp_ms()).encode()
            pause = PAUSE_TO_ENCODING_RATIO * (time.thread_time() - began)
            self._pause_seconds = min(
                max(pause, WRITE_INTERVAL_SECONDS_MIN), WRITE_INTERVAL_SECONDS_MAX
            )
            failed_before, self._failing_paths = self._failing_paths, set()
            for path in self._online_directory_paths():
                try:
                    if self._may_replace_existing_copy(path, state, offset):
                        replace_file(self._vfs, os.path.join(path, COPY_FILE_NAME), content)
                except OSError as error:
                    self._failing_paths.add(path)
                    if path not in failed_before:
                        logger.warning("the copy of the metadata in %s is old: %s", path, error)
                    with contextlib.suppress(OSError):
                        self._vfs.unlink(
                            os.path.join(path, COPY_FILE_NAME + names.TEMPORARY_SUFFIX)
                        )
            if not self._failing_paths:
                self._written_offset = offset

    def _may_replace_existing_copy(self, path: str, state: ClusterState, offset: int) -> bool:
        """Return whether the directory's copy may be replaced.

        If the previous process's copy has unknown topics, save it first.
        """
        inherited = self._inherited_copies.get(path)
        if inherited is None:
            return True
        if state.controller_epoch < inherited.controller_epoch or offset < inherited.offset:
            return False
        if _has_unknown_topics(inherited, state):
            # Copy instead of renaming, so that a full disk does not leave the directory without a
            # copy.
            replace_file(self._vfs, os.path.join(path, PREVIOUS_COPY_FILE_NAME), inherited.encode())
        del self._inherited_copies[path]
        return True


def _has_unknown_topics(inherited: MetadataCopy, state: ClusterState) -> bool:
    """Return whether the old copy has topics that `state` does not know, or cannot be decoded."""
    try:
        return bool(
            inherited.state().topics.keys() - state.topics.keys() - state.deleted_topics.keys()
        )
    except DecodeError, ConfigError:
        return True
