"""The scrubber's saved state for one folder: its progress, and the damage found there.

The scrubber periodically reads all logs from the disk to find damage. One such reading is a *pass*.
A pass is either scheduled by the scrub interval, or *requested* by an operator.

The file is a line of JSON and a line with its CRC-32C. Without a readable file, a pass is due. A
file that is out of date is harmless: it describes an earlier pass, so some data is only checked
again sooner.
"""

from __future__ import annotations

import contextlib
import json
from dataclasses import asdict, dataclass, field
from typing import Final

from crc32c import crc32c

from ottla.core.health.problems import Problem, ProblemKind
from ottla.core.health.steps import Action, Step, manual_step
from storage.vfs import Vfs, read_file

STATE_FILE_NAME: Final = "scrub.state"
DAY_MS: Final = 86_400_000
DAMAGE_WINDOW_DAYS: Final = 30
FAILING_DISK_DAMAGE_COUNT: Final = 3
"""This many damaged places within DAMAGE_WINDOW_DAYS indicate a failing disk."""


@dataclass(slots=True)
class ScrubPass:
    """One reading of a directory's logs, in the order of their topic ids and partitions."""

    began_ms: int
    is_requested: bool = False
    topic: str | None = None
    """The topic to check. If it is None, the pass checks all logs and the directory's own files."""
    log_key: str = ""
    """The log that is being read. All logs with a lower key are done."""
    offset: int = 0
    end_offset: int = 0
    """The end offset of the current log when the pass reached it. The pass stops there. Otherwise a
    fast producer could keep the pass in that log forever.
    """
    checked_bytes: int = 0
    error: str = ""


@dataclass(slots=True)
class ScrubState:
    """The scrub state of one folder. The methods do no I/O.

    All times except `timestamp_ms` are values of `time_ms`.
    """

    timestamp_ms: int
    """The wall time of the last `advance`."""
    time_ms: int = 0
    """The clock by which passes are scheduled. It advances by the elapsed wall time or monotonic
    time, whichever is larger, and never goes back. A clock that was wrong can therefore make a pass
    early, but not late.
    """
    scrubbed_ms: int | None = None
    """When the last complete pass began."""
    finished_ms: int | None = None
    """When the last complete pass ended."""
    error: str = ""
    """Why a pass left something out. Only a pass over everything clears it."""
    was_stopped: bool = False
    """Whether an operator stopped the last requested pass before its end."""
    paused_until_ms: int = 0
    passes: list[ScrubPass] = field(default_factory=list)
    damage: list[list[int]] = field(default_factory=list)
    """[day, number of damaged places], for the last DAMAGE_WINDOW_DAYS."""

    def advance(self, timestamp_ms: int, elapsed_ms: int = 0) -> None:
        """Move `time_ms` forward, and forget the damage counts of days that have left
        the window.
        """
        self.time_ms += max(timestamp_ms - self.timestamp_ms, elapsed_ms)
        self.timestamp_ms = timestamp_ms
        while self.damage and self.damage[0][0] < self.time_ms // DAY_MS - DAMAGE_WINDOW_DAYS:
            del self.damage[0]

    def schedule(self, interval_ms: int) -> None:
        """Begin a pass if one is due. An interval of 0 turns the schedule off."""
        is_due = self.scrubbed_ms is None or self.time_ms - self.scrubbed_ms >= interval_ms
        if not interval_ms:
            self.passes = [scrub_pass for scrub_pass in self.passes if scrub_pass.is_requested]
        elif is_due and all(scrub_pass.topic is not None for scrub_pass in self.passes):
            self.passes.append(ScrubPass(self.time_ms))

    def request(self, topic: str | None) -> None:
        """Begin a requested pass, unless the same request is already running.

        A scheduled pass does not satisfy the request, because it may have read a part days ago.
        """
        self.was_stopped = False
        if not any(
            scrub_pass.is_requested and scrub_pass.topic == topic for scrub_pass in self.passes
        ):
            self.passes.append(ScrubPass(self.time_ms, is_requested=True, topic=topic))

    def stop(self, interval_ms: int) -> None:
        """End the requested passes.

        The scheduled pass keeps its position, and continues by itself after a day, or after
        `interval_ms` if that is shorter.
        """
        self.was_stopped |= any(scrub_pass.is_requested for scrub_pass in self.passes)
        self.passes = [scrub_pass for scrub_pass in self.passes if not scrub_pass.is_requested]
        self.paused_until_ms = self.time_ms + min(interval_ms, DAY_MS)

    def running(self) -> list[ScrubPass]:
        """Return the passes that are in progress. They alternate, one read each.

        The scheduled pass waits while a requested pass covers all logs.
        """
        requested = [scrub_pass for scrub_pass in self.passes if scrub_pass.is_requested]
        if self.time_ms < self.paused_until_ms or any(
            scrub_pass.topic is None for scrub_pass in requested
        ):
            return requested
        return [*self.passes]

    def finish(self, done: ScrubPass) -> None:
        """Remove a finished pass.

        A pass over all logs also makes the scheduled pass unnecessary.
        """
        self.passes = [scrub_pass for scrub_pass in self.passes if scrub_pass is not done]
        if done.error or done.topic is None:
            self.error = done.error
        if done.topic is None:
            self.scrubbed_ms, self.finished_ms = done.began_ms, self.time_ms
            self.passes = [scrub_pass for scrub_pass in self.passes if scrub_pass.is_requested]

    def note_damage(self, count: int) -> None:
        if not self.damage or self.damage[-1][0] != self.time_ms // DAY_MS:
            self.damage.append([self.time_ms // DAY_MS, 0])
        self.damage[-1][1] += count

    @property
    def damage_count(self) -> int:
        return sum(count for _, count in self.damage)

    def disk_problems(self, folder: str, reset_step: Step) -> list[Problem]:
        """Return a problem if so much damage was found that the disk seems to be failing."""
        if self.damage_count < FAILING_DISK_DAMAGE_COUNT:
            return []
        cause = (
            f"the disk of {folder} keeps damaging data: {self.damage_count} places within "
            f"{DAMAGE_WINDOW_DAYS} days"
        )
        text = "check it with 'dmesg' and 'smartctl -a', and replace it"
        repair = manual_step(Action.REPAIR_DISK, text, path=folder)
        condition = (
            "if the disk is sound, for example because somebody has removed or replaced these files"
        )
        steps = repair, reset_step.only_if(condition)
        return [Problem.with_steps(ProblemKind.DISK_DAMAGES_DATA, cause, *steps)]

    def encode(self) -> bytes:
        text = json.dumps(asdict(self)).encode()
        return b"%s\n%08x\n" % (text, crc32c(text))


def load_state(vfs: Vfs, path: str, timestamp_ms: int) -> ScrubState:
    """Return the stored state, or a new one. Blocks."""
    with contextlib.suppress(OSError, ValueError, TypeError, KeyError):
        text, checksum = read_file(vfs, path).splitlines()
        if int(checksum, 16) == crc32c(text):
            fields = json.loads(text)
            state = ScrubState(
                **fields | {"passes": [ScrubPass(**stored) for stored in fields["passes"]]}
            )
            state.advance(timestamp_ms)
            return state
    return ScrubState(timestamp_ms)
