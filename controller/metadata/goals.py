"""Goals: metadata records that say where replicas should be. They need `metadata.version` 29.

A goal is set by an operator, or by *healing*, the automatic replacement of a dead broker's
replicas. The active controller turns the goal into partition reassignments, called *moves*
(mover/). A broker, a topic and the whole cluster each have at most one goal of an operator: a new
one replaces it. A goal that has ended stays in the metadata until it is replaced, so that a CLI
command which waits for the goal can read how it ended.
"""

from __future__ import annotations

from dataclasses import dataclass
from enum import IntEnum
from typing import TypeAlias

from ottla.core.identifiers import Uuid

GoalKey: TypeAlias = tuple[bool, int | None, Uuid | None]
"""Identifies a goal: (whether healing created the goal, its broker, its topic)."""


class GoalKind(IntEnum):
    """The kind of a goal. The numbers are stored in the metadata."""

    REPLACE = 1
    """Healing's goal that a dead broker has no replicas."""
    DRAIN = 2
    """The goal that a broker has no replicas."""
    REMOVE = 3
    """The goal that a broker has no replicas, has stopped, and is unregistered."""
    FILL = 4
    """The goal that a broker has its share of the replicas. Healing uses
    `BrokerRegistration.awaits_fill` instead.
    """
    FACTOR = 5
    """The goal that each partition of a topic has `replication_factor` replicas."""
    REBALANCE = 6
    """The goal that replicas and preferred leaders are spread evenly over brokers and racks."""


class GoalState(IntEnum):
    """The state of a goal. The numbers are stored in the metadata."""

    ACTIVE = 0
    REACHED = 1
    WITHDRAWN = 2


@dataclass(frozen=True, slots=True)
class Goal:
    """A goal, and the metadata record that stores it. The goal of a topic is removed with the
    topic.
    """

    kind: GoalKind
    broker_id: int | None = None
    topic_id: Uuid | None = None
    replication_factor: int | None = None
    rate: int | None = None
    """The throttle for the goal's moves in bytes per second, or None for no limit."""
    state: GoalState = GoalState.ACTIVE

    @property
    def key(self) -> GoalKey:
        return self.is_from_healing, self.broker_id, self.topic_id

    @property
    def is_from_healing(self) -> bool:
        return self.kind is GoalKind.REPLACE

    @property
    def drains(self) -> bool:
        return self.kind in (GoalKind.DRAIN, GoalKind.REMOVE)


def topic_goal_key(topic_id: Uuid) -> GoalKey:
    return Goal(GoalKind.FACTOR, topic_id=topic_id).key
