"""Schedules the checks of a controller's files (controller/quorum/voter_files.py).

A *scrub* reads the Raft files of this controller (a *voter*), and rewrites those that are damaged.
The files are small, so a complete scrub each minute costs little. Unlike a broker's scrub, it
therefore stores no progress. An operator also never has to request one, which would be impossible
on a controller that is not also a broker.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from typing import Final

from ottla.core.clock import Clock
from ottla.core.health.problems import Problem, ProblemKind
from ottla.core.health.steps import Action, manual_step
from storage.scrubbing.limits import BYTES_PER_SECOND_MIN
from storage.scrubbing.state import ScrubState, load_state
from storage.vfs import Vfs, replace_file
lazy from controller.quorum.voter_files import VoterFiles

DAMAGE_FILE_NAME: Final = "voter.damage"
"""The file that records damage. It is written only after damage is found.

The name is not `scrub.state`, because the metadata folder may also be a log directory, which has a
file of that name.
"""
SCRUB_INTERVAL_MS_MAX: Final = 60_000
REWRITE_WAIT_MS_MAX: Final = 10_000
POLL_MS: Final = 50


class ControllerFileScrubber:
    """Checks a controller's files for damage at intervals, and reports what it has found."""

    def __init__(self, files: VoterFiles, folder: str, vfs: Vfs, clock: Clock) -> None:
        self._files = files
        self._folder = folder
        self._path = f"{folder}/{DAMAGE_FILE_NAME}"
        self._vfs = vfs
        self._clock = clock
        self._state = ScrubState(clock.timestamp_ms())
        self._lock = asyncio.Lock()
        self._error = ""

    async def run(self, interval_ms: int) -> None:
        """Scrub periodically until cancelled. With an interval of 0, only requested scrubs run."""
        while True:
            async with self._lock:
                await self._load()  # an operator may have deleted the file
            pause_ms = min(interval_ms or SCRUB_INTERVAL_MS_MAX, SCRUB_INTERVAL_MS_MAX)
            await asyncio.sleep(max(pause_ms / 1000, self._files.read_bytes / BYTES_PER_SECOND_MIN))
            if interval_ms:
                try:
                    await self.scrub()
                except OSError as error:
                    self._error = str(error)

    async def scrub(self) -> None:
        """Check the files, and wait until they are repaired. Raises OSError if either
        step fails."""
        async with self._lock:
            if damaged := await asyncio.to_thread(self._files.scrub):
                await self._load()
                self._state.note_damage(len(damaged))
                await asyncio.to_thread(replace_file, self._vfs, self._path, self._state.encode())
        for _ in range(REWRITE_WAIT_MS_MAX // POLL_MS):
            if not self._files.is_rewrite_due:
                self._error = ""
                return
            await asyncio.sleep(POLL_MS / 1000)
        raise OSError(f"a damaged file of {self._folder} cannot be written anew")

    async def _load(self) -> None:
        """Load the record of earlier damage from its file."""
        timestamp_ms = self._clock.timestamp_ms()
        self._state = await asyncio.to_thread(load_state, self._vfs, self._path, timestamp_ms)

    def problems(self) -> Iterator[Problem]:
        reset = manual_step(Action.DELETE_FILES, f"delete {self._path}", path=self._path)
        yield from self._state.disk_problems(self._folder, reset)
        if self._error:
            yield Problem.with_steps(
                ProblemKind.SCRUB_OVERDUE,
                f"the last scrub of {self._folder} is incomplete ({self._error})",
                manual_step(
                    Action.REPAIR_DISK,
                    "check its disk and its free space before you restart this controller",
                    path=self._folder,
                ),
            )
