"""The states of a leader's ISR, and the effects that the partition's state machine returns.

An *effect* is an action that partition.py performs, such as sending an ISR change.

Each state has two sets of replicas. `members` is the committed ISR, which counts for
min.insync.replicas. `maximal` also includes a proposed member, since the controller may already
have added it and could elect it. The high watermark waits for all of `maximal`. The states follow
Kafka's Partition.scala:

    CommittedIsr   No change is pending.
    PendingExpand  A new member is proposed. It is already in `maximal`.
    PendingShrink  A removal is proposed, possibly of the leader. All members stay in `maximal`.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import TypeAlias

from ottla.core.errors import ErrorCode

UNKNOWN_BROKER_EPOCH = -1
"""The broker epoch sent for an unregistered broker. The controller refuses such an ISR member."""


@dataclass(frozen=True, slots=True)
class IsrChange:
    """An ISR that the leader proposes. The controller refuses it if the leader epoch or the
    partition epoch is stale."""

    leader_epoch: int
    partition_epoch: int
    isr: tuple[tuple[int, int], ...]
    """(broker id, broker epoch) of every member. The epoch lets the controller refuse a member that
    has since restarted."""
    slow: int | None = None
    """The member that is removed for its slow disk, if any."""


@dataclass(frozen=True, slots=True)
class CommittedIsr:
    members: tuple[int, ...]

    @property
    def maximal(self) -> frozenset[int]:
        return frozenset(self.members)


@dataclass(frozen=True, slots=True)
class PendingExpand:
    members: tuple[int, ...]
    added: int
    change: IsrChange

    @property
    def maximal(self) -> frozenset[int]:
        return frozenset((*self.members, self.added))


@dataclass(frozen=True, slots=True)
class PendingShrink:
    members: tuple[int, ...]
    removed: frozenset[int]
    change: IsrChange

    @property
    def maximal(self) -> frozenset[int]:
        return frozenset(self.members)


IsrState: TypeAlias = CommittedIsr | PendingExpand | PendingShrink


@dataclass(slots=True)  # not frozen: creating one per commit would take three times as long
class HighWatermarkMoved:
    high_watermark: int


@dataclass(frozen=True, slots=True)
class ProposeIsr:
    """Send `change` to the controller, and retry while it is pending."""

    change: IsrChange


@dataclass(slots=True)  # not frozen, for speed
class WaitersReleased:
    """The waiting requests with these ids have succeeded."""

    waiters: tuple[int, ...]


@dataclass(frozen=True, slots=True)
class WaitersFailed:
    """The waiting requests with these ids fail with `code`."""

    waiters: tuple[int, ...]
    code: ErrorCode


@dataclass(frozen=True, slots=True)
class BecameLeader:
    """This broker now leads. It must record the leader epoch in its log before any append, and make
    its followers subscribe to the partition again."""

    leader_epoch: int
    start_offset: int


@dataclass(frozen=True, slots=True)
class BecameFollower:
    """The replica must stop serving followers, and follow `leader_id` unless that is None."""

    leader_epoch: int
    leader_id: int | None


Effect: TypeAlias = (
    HighWatermarkMoved
    | ProposeIsr
    | WaitersReleased
    | WaitersFailed
    | BecameLeader
    | BecameFollower
)
"""An action that the state machine requests. `Partition.run` performs them in order."""
