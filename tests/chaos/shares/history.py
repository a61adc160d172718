"""What the workers of one share group received from one topic, and what they did with it.

Times are monotonic seconds of the process that directs the workers. That process notes an action
before it orders it, so a killed worker has sent no acknowledgement that the history lacks.
"""

from __future__ import annotations

import math
from dataclasses import dataclass, field
from enum import Enum, StrEnum

Position = tuple[int, int]
"""Partition and offset."""
CONFIRMED = "ok"


class Action(Enum):
    ACCEPT = 1
    RELEASE = 2
    REJECT = 3
    RENEW = 4


class Cause(StrEnum):
    """Why a record is delivered again."""

    RELEASE = "release"
    KILLED_WORKER = "killed worker"
    LOCK_TIMEOUT = "lock time-out"
    LEADER_CHANGE = "leader change"
    FAILED_ACKNOWLEDGEMENT = "failed acknowledgement"
    LOST_CONNECTION = "lost connection"


@dataclass(frozen=True, slots=True)
class Job:
    """A record that the group must receive. No worker acquired it before `sent_at`."""

    identity: int
    sent_at: float


@dataclass(slots=True)
class Delivery:
    """A worker reported a record at `at`. The broker may have sent the record much earlier."""

    worker: str
    at: float
    position: Position
    count: int
    identity: int
    action: Action | None = None
    result: str | None = None
    """CONFIRMED or the client's error; None if the worker has reported neither."""
    result_at: float = math.inf

    @property
    def is_confirmed(self) -> bool:
        return self.result == CONFIRMED

    @property
    def is_final(self) -> bool:
        """Whether the action ends the record's deliveries, if the broker applies it."""
        return self.action in (Action.ACCEPT, Action.REJECT)

    def __str__(self) -> str:
        action = (
            f"{self.action.name} {self.result} at {self.result_at:.3f}" if self.action else "held"
        )
        return f"{self.at:.3f} delivery {self.count} to {self.worker}, {action}"


@dataclass(frozen=True, slots=True)
class Period:
    """Both ends are inclusive."""

    began_at: float
    ended_at: float

    def overlaps(self, other: Period) -> bool:
        return self.began_at <= other.ended_at and other.began_at <= self.ended_at


@dataclass
class ShareHistory:
    """Threads only append to the lists. A delivery is changed only by its worker's thread."""

    topic: str
    lock_seconds: float
    delivery_limit: int
    deliveries: list[Delivery] = field(default_factory=list)
    kills: dict[str, float] = field(default_factory=dict)
    """When each killed worker got SIGKILL. Its successor has another name."""
    faults: list[Period] = field(default_factory=list)
    """From a fault of a broker, a disk or the network until the cluster was whole again."""
    leader_changes: list[tuple[int, Period]] = field(default_factory=list)
    """A partition, and a period in which its leader epoch rose."""
