"""The threads that sync and remove files for housekeeping."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable
from concurrent.futures import ThreadPoolExecutor
from functools import partial

from storage.directories.directory import LogDirectory
from storage.process.threads import ThreadRunner


class DirectoryThreads:
    """One thread for each log directory, so that a disk that hangs delays no other disk."""

    def __init__(self, directories: Iterable[LogDirectory]) -> None:
        self._executors = {
            directory: ThreadPoolExecutor(1, "log-flush") for directory in directories
        }

    def run[*Arguments, T](
        self, directory: LogDirectory, work: Callable[[*Arguments], T], *arguments: *Arguments
    ) -> asyncio.Future[T]:
        """Call `work` in the directory's thread, after the work that is queued there."""
        loop = asyncio.get_running_loop()
        return loop.run_in_executor(self._executors[directory], work, *arguments)

    def of(self, directory: LogDirectory) -> ThreadRunner:
        """Return `run` for one directory."""
        return partial(self.run, directory)

    def stop(self) -> None:
        """Wait for the work that is under way. Blocks."""
        for executor in self._executors.values():
            executor.shutdown(wait=True)
