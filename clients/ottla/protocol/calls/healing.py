"""What the active controller reports about healing: the result of `Admin.healing_status`.

*Healing* is the automatic reassignment of replicas: it replaces the replicas of dead brokers, and
fills new brokers. A *move* is one reassignment. A *goal* is a placement that an operator has
requested, such as draining a broker.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final

from ottla.core.health.steps import Step, remedy_text

STATES: Final = ("off", "paused", "blocked", "moving", "waiting", "idle")


@dataclass(frozen=True, slots=True)
class HealingMove:
    """A reassignment that the cluster has started by itself."""

    topic: str = ""
    partition: int = 0
    adding: tuple[int, ...] = ()
    removing: tuple[int, ...] = ()
    reason: str = ""
    """Why the move was started: ``replace`` for a dead broker's replica, or ``fill`` for a new
    broker.
    """
    bytes_left: int = 0


@dataclass(frozen=True, slots=True)
class Obstacle:
    """Why healing, a goal or a move cannot continue without an operator."""

    cause: str = ""
    remedy: str = ""
    """What the operator should do: `steps` rendered as one text."""
    steps: tuple[Step, ...] = ()

    @classmethod
    def with_steps(cls, cause: str, *steps: Step) -> Obstacle:
        return cls(cause, remedy_text(steps), steps)

    def __str__(self) -> str:
        return f"{self.cause}; {self.remedy}"


@dataclass(frozen=True, slots=True)
class HealingStatus:
    """The state of healing, which replaces the replicas of dead brokers and fills new brokers."""

    state: str = "off"
    """The first of `STATES` that applies."""
    moves: tuple[HealingMove, ...] = ()
    waiting: tuple[str, ...] = ()
    """What healing waits for, as clauses. These conditions need no operator."""
    obstacles: tuple[Obstacle, ...] = ()
