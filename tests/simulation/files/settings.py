"""The situations in which the files of one replica are damaged."""

from __future__ import annotations

from dataclasses import dataclass, field
from enum import StrEnum
from typing import NamedTuple

from tests.simulation.settings import Settings

VICTIM = 1
"""The broker whose files are damaged. It is the preferred leader of every partition."""
TOPIC = "t"
DONOR = 0
"""This partition is never damaged. Its files are the foreign ones of the other partitions."""


class Kind(StrEnum):
    """`scripts.py` has the history of each kind of log."""

    PLAIN = "plain"
    TRANSACTIONAL = "transactional"
    COMPACTED = "compacted"
    TIERED = "tiered"


class Setup(StrEnum):
    USUAL = "usual"
    """Three replicas at the latest level. The other two keep running."""
    OUTAGE = "outage"
    """All brokers stop, the victim last. The victim returns first."""
    SINGLE = "single"
    """The victim has the only replica."""
    MOVED = "moved"
    """The log has moved to the victim's second log directory."""
    MOVING = "moving"
    """The log is being copied to that directory."""
    MARKERS = "markers"
    """The logs have the marker files of releases up to 0.4.0, and no manifests."""
    FINALIZED = "finalized"
    """The logs began with marker files, and the older copies of files are from that time."""


class Stop(StrEnum):
    CLEAN = "clean"
    CRASH = "crash"
    POWER = "power"
    """The victim loses all bytes that it has not synced."""


class Situation(NamedTuple):
    kind: Kind
    setup: Setup
    stop: Stop

    def __str__(self) -> str:
        return "/".join(self)


class Case(NamedTuple):
    """Its name is like `plain/usual/crash/remove:6.log+age:manifest`."""

    situation: Situation
    faults: tuple[str, ...]

    def __str__(self) -> str:
        return f"{self.situation}/{'+'.join(self.faults)}"

    @classmethod
    def parse(cls, name: str) -> Case:
        kind, setup, stop, faults = name.split("/", 3)
        situation = Situation(Kind(kind), Setup(setup), Stop(stop))
        return cls(situation, tuple(filter(None, faults.split("+"))))


@dataclass(frozen=True, slots=True)
class FileSettings(Settings):
    """`FileWorld.run` runs `case`. A campaign runs many cases in its situation."""

    case: Case = field(kw_only=True)


def settings_for(case: Case, partitions: int = 2) -> FileSettings:
    return FileSettings(
        case=case,
        brokers=1 if case.situation.setup is Setup.SINGLE else 3,
        controllers=1,
        partitions=partitions,
        clock_skew=0.0,
        leader_imbalance_check_ms=300,
        recovery_s=25.0,
    )
