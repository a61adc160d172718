"""The arguments and results of the calls for a broker's scrubber.

The *scrubber* reads a broker's logs to find damage on the disk. A *pass* is one such read of a log
directory, either scheduled or requested by an operator. To *give up* a damaged range is to accept
the loss of its records.

A call concerns only the broker that receives it.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from enum import StrEnum

from ottla.core.health import steps
from ottla.core.health.problems import NAMES_MAX, Problem, ProblemKind


class Action(StrEnum):
    """The actions of the scrubber.

    GIVE_UP returns each lost `DamagedRange`, or null if there is no damage at that offset.
    With `all_ranges`, it applies to all damaged ranges of the partition. All other actions
    return the `ScrubStatus` afterwards.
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
    all_ranges: bool = False
    """Replaces `offset`. A broker of release 0.7.0 or older then refuses the call."""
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
        return _problem([self])


def join_adjacent(ranges: Iterable[DamagedRange]) -> list[DamagedRange]:
    """Return the ranges of one partition in order. Ranges that touch each other become one."""
    joined: list[DamagedRange] = []
    for part in sorted(ranges, key=lambda part: part.base_offset):
        if joined and joined[-1].end_offset == part.base_offset:
            joined[-1] = replace(joined[-1], end_offset=part.end_offset)
        else:
            joined.append(part)
    return joined


def damage_problems(ranges: Iterable[DamagedRange]) -> Iterator[Problem]:
    """Yield the problems of a broker's damaged ranges.

    If all ranges of a partition have the same state, they are one problem with one command.
    """
    by_partition: dict[tuple[str, int], list[DamagedRange]] = {}
    for part in ranges:
        by_partition.setdefault((part.topic, part.partition), []).append(part)
    for parts in by_partition.values():
        if len({part.state for part in parts}) == 1:
            yield _problem(parts)
        else:
            yield from (part.problem() for part in parts)


def _problem(ranges: Sequence[DamagedRange]) -> Problem:
    """Return the problem of one range, or of all ranges of a partition if they have one state."""
    first, joined = ranges[0], join_adjacent(ranges)
    spans = ", ".join(f"{part.base_offset} to {part.end_offset - 1}" for part in joined[:NAMES_MAX])
    if len(joined) > NAMES_MAX:
        spans += f" and {len(joined) - NAMES_MAX} more"
    cause = f"offsets {spans} of {first.topic}-{first.partition} are damaged"
    selection = first.base_offset if len(ranges) == 1 else "--all"
    words = ("scrub", "give-up", first.topic, first.partition, selection)
    # All replicas report the same text, so that `ottla doctor` can merge their reports.
    if first.state == "no_copy":
        cause += ", and no intact copy exists"
        text = "consumers wait there until {} accepts the loss"
        remedy = [steps.command_step(text, *words, loses_records=True)]
    elif first.state == "waiting":
        cause += f", and their repair waits ({first.reason})"
        force = steps.command_step("{} accepts the loss", *words, "--force", loses_records=True)
        remedy = [
            steps.manual_step(steps.Action.INVESTIGATE, "mend that"),
            force.only_if("if it is impossible"),
        ]
    else:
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
