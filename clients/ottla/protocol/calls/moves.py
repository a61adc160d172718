"""The calls that set placement goals and move replicas, with their arguments and results.

All calls but HOLDINGS need metadata.version 29.

A *move* is a partition reassignment. A *goal* is a stored target for the placement of replicas,
from which the controller derives moves. A log folder is *set aside* if a broker has renamed it out
of use and kept its records.
"""

from __future__ import annotations

from dataclasses import dataclass
from enum import StrEnum
from typing import Final

from ottla.core.levels import Level
from ottla.protocol.calls.healing import Obstacle

LEVEL: Final = Level.GOALS
PARTITIONS_MAX: Final = 10_000
"""The most partitions in the arguments of one call."""
ARGUMENT_PARTS_MAX: Final = 120
"""The most parts into which long arguments are split if a call is sent as IncrementalAlterConfigs
(its old form). Each part is the value of one setting.
"""
ARGUMENTS_BYTES_MAX: Final = ARGUMENT_PARTS_MAX * 32_767


class Action(StrEnum):
    STATUS = "status"
    """Returns a `MoveStatus`."""
    HOLDINGS = "holdings"
    """Returns the `Holdings` of `broker_id`."""
    SET_GOALS = "set-goals"
    """Sets `goals` with `rate`. Returns the planned `Change`s."""
    WITHDRAW_GOALS = "withdraw-goals"
    """Withdraws the goals that move `topics`, or all goals. Returns the withdrawn goals."""
    REASSIGN = "reassign"
    """Begins all moves in `partitions` with `rate`, or begins none of them. Returns the `Change`s.
    """
    GIVE_UP = "give-up"
    """Accepts a possible loss of records, so that the moves away from `broker_id` can finish.

    A move normally removes a replica only after a check that the remaining replicas have all
    committed records. This call removes the broker's leaving replicas of `partitions` without that
    check, and abandons its folders that are set aside. Returns the `Loss`es. With `validate_only`,
    `partitions` may be empty.
    """


@dataclass(frozen=True, slots=True)
class Goal:
    """A replica placement that an operator has requested, such as draining a broker."""

    kind: str
    """``drain``, ``remove`` or ``fill`` for a broker, ``factor`` for a topic, or ``rebalance``."""
    broker_id: int | None = None
    topic: str | None = None
    replication_factor: int | None = None

    def __str__(self) -> str:
        if self.topic is not None:
            return f"change the replication factor of '{self.topic}' to {self.replication_factor}"
        if self.broker_id is not None:
            return f"{self.kind} broker {self.broker_id}"
        return f"{self.kind} the cluster"


@dataclass(frozen=True, slots=True)
class Assignment:
    topic: str
    partition: int
    replicas: tuple[int, ...] = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class Arguments:
    goals: tuple[Goal, ...] = ()
    partitions: tuple[Assignment, ...] = ()
    topics: tuple[str, ...] = ()
    broker_id: int | None = None
    rate: int | None = None
    """The rate limit in bytes per second. If None, goals and moves that have begun keep their rate.
    """


@dataclass(frozen=True, slots=True)
class Progress:
    """The remaining work of some reassignments, including moves that are only planned."""

    partitions_left: int = 0
    bytes_left: int = 0
    waiting: tuple[str, ...] = ()
    """What the moves wait for, as clauses."""
    obstacles: tuple[Obstacle, ...] = ()
    is_blocked: bool = False
    """Whether all remaining moves are blocked by `obstacles`."""


@dataclass(frozen=True, slots=True)
class GoalStatus:
    goal: Goal
    state: str
    """The goal's state: ``active``, ``reached`` or ``withdrawn``."""
    rate: int | None = None
    progress: Progress | None = None
    """What is left to do. It is None if the goal has ended, or a new active controller has yet to
    examine it.
    """


@dataclass(frozen=True, slots=True)
class MoveStatus:
    goals: tuple[GoalStatus, ...] = ()
    """The latest goal of each broker, of each topic and of the cluster."""
    moves: Progress = Progress()
    """The progress of all running reassignments."""


@dataclass(frozen=True, slots=True)
class Holdings:
    """What a broker stores, according to the metadata.

    Names that the user may not see are hidden.
    """

    is_registered: bool
    partitions: tuple[str, ...] = ()
    deleted_topics: tuple[str, ...] = ()
    """The deleted topics that can still be undeleted. No move copies them."""
    refusal: str | None = None
    """Why the broker cannot be unregistered."""
    set_aside: tuple[str, ...] = ()
    """Folders that may have the only copy of committed records, and whose loss no operator has
    accepted.
    """


@dataclass(frozen=True, slots=True)
class Loss:
    """What a partition may lose with a replica, or with a folder that is set aside."""

    topic: str
    partition: int
    records: str
    folder: str | None = None
    """The path of the folder on the broker, or None if the loss concerns a replica."""
