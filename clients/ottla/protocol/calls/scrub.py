"""The arguments and results of the calls for a broker's scrubber.

The *scrubber* reads a broker's logs to find damage on the disk. A *pass* is one such read of a log
directory, either scheduled or requested by an operator. To *give up* a damaged range is to accept
the loss of its records.

A *call* is an admin request that only Ottla has. It concerns only the broker that receives it.
"""

from __future__ import annotations

from dataclasses import dataclass
from enum import StrEnum

from ottla.core.health import steps
from ottla.core.health.problems import Problem, ProblemKind


class Action(StrEnum):
    """The actions of the scrubber.

    GIVE_UP returns each lost `DamagedRange`, or null if there is no damage at that offset. All
    other actions return the `ScrubStatus` afterwards.
    """

    STATUS = "status"
    START = "start"
    STOP = "stop"
    RESET_COUNT = "reset-count"
    GIVE_UP = "give-up"


@dataclass(frozen=True, slots=True, kw_only=True)
class Arguments:
    """The arguments of the scrubber's calls.

    `topic` also limits the status to that topic. The other fields are for GIVE_UP.
    """

    topic: str | None = None
    partition: int | None = None
    offset: int | None = None
    force: bool = False
    marker: str | None = None


@dataclass(frozen=True, slots=True, kw_only=True)
class DamagedRange:
    """Offsets that one replica cannot serve."""

    topic: str
    partition: int
    base_offset: int
    end_offset: int
    """The offset at which the damaged range ends (exclusive)."""
    state: str
    """The state of the repair: `repairing`, `waiting` for a source that may have the records, or
    `no_copy`.
    """
    reason: str = ""

    def __str__(self) -> str:
        return (
            f"offsets {self.base_offset} to {self.end_offset - 1} of {self.topic}-{self.partition}"
        )

    def problem(self) -> Problem:
        """Return the damage as a problem for `ottla doctor`, with the steps that resolve it."""
        words = ("scrub", "give-up", self.topic, self.partition, self.base_offset)
        # All replicas report the same text, so that `ottla doctor` can merge their reports.
        if self.state == "no_copy":
            cause = f"{self} are damaged, and no intact copy exists"
            text = "consumers wait there until {} accepts the loss"
            remedy = [steps.command_step(text, *words, loses_records=True)]
        elif self.state == "waiting":
            cause = f"{self} are damaged, and their repair waits ({self.reason})"
            force = steps.command_step("{} accepts the loss", *words, "--force", loses_records=True)
            remedy = [
                steps.manual_step(steps.Action.INVESTIGATE, "mend that"),
                force.only_if("if it is impossible"),
            ]
        else:
            cause = f"{self} are damaged"
            text = "wait for the repair, which is under way"
            remedy = [steps.manual_step(steps.Action.WAIT, text)]
        return Problem.with_steps(ProblemKind.RECORDS_DAMAGED, cause, *remedy)


@dataclass(frozen=True, slots=True, kw_only=True)
class DirectoryStatus:
    path: str
    state: str
    """The scrubber's state: `requested` or `scheduled` while such a pass runs, and otherwise
    `idle`, `paused` or `offline`.
    """
    checked_bytes: int = 0
    """How many of its `total_bytes` the running pass has checked."""
    total_bytes: int = 0
    age_ms: int | None = None
    """The time since the last complete pass ended."""
    damage_count: int = 0
    """Damaged ranges and files that were found within 30 days, whether repaired or not."""
    error: str = ""
    """Why the last pass left something out."""
    was_stopped: bool = False
    """Whether a stop has ended the last requested pass."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ScrubStatus:
    broker_id: int
    directories: tuple[DirectoryStatus, ...] = ()
    damage: tuple[DamagedRange, ...] = ()
    """The first 1,000 ranges that are not repaired."""
    error: str = ""
    """Why the broker cannot report, or cannot check some of its replicas."""

    @property
    def is_running(self) -> bool:
        """Whether a requested pass runs."""
        return any(directory.state == "requested" for directory in self.directories)
