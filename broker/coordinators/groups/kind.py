"""The interface of a group kind (classic, consumer, share, streams): records and requests.

A *kind* is what Kafka calls a group type. It consists of a folder with its `Group`, its records and
its `GroupTypeHandler`, and of one line in all_kinds.py. A *decision* is a method that handles one
request. It receives the request, a *ticket* that identifies the request, and a *turn* that collects
the effects. The decision appends records and responses to the turn, or raises a ProtocolError
before anything has changed.

The requests of the classic protocol can reach a group of any kind. If a kind does not support them,
the default methods here reject them. The property `requests` has the requests that only one kind
supports.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from functools import cached_property
from typing import Any, ClassVar, Final, Protocol, TypeAlias, cast

from broker.coordinators.groups.group import Group
from broker.coordinators.groups.requests import (
    HeartbeatRequest,
    JoinRequest,
    LeaveRequest,
    SyncRequest,
)
from broker.coordinators.groups.settings import GroupSettings
from broker.coordinators.groups.stored import GroupStateRecord, Record
from broker.coordinators.runtime.deadlines import DeadlineQueue
from broker.coordinators.runtime.machine import DecisionEffects, RequestTicket
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.identifiers import Uuid

GroupRequestHandler: TypeAlias = Callable[[Any, RequestTicket, DecisionEffects[Record]], None]


@dataclass(frozen=True)
class TopicsView:
    """The cluster's topics at one moment. A view never changes."""

    topics: Mapping[str, tuple[Uuid, int]]
    """Maps each name to (id, number of partitions)."""
    version: int = 0
    """A number that differs between views."""
    recoverable_deleted_topics: Mapping[Uuid, str] = field(default_factory=dict)
    """The names of the deleted topics that can be undeleted, oldest deletion first."""
    has_undeleted_topic: bool = False
    """Whether one of `topics` was undeleted."""
    mirror_period_by_topic: Mapping[str, int] = field(default_factory=dict)
    """For each topic that is still being mirrored, by name, the number that identifies the current
    period of mirroring (see mirrored_offsets.py).
    """
    name_history: Sequence[str] | None = None
    """The names of `topics` and of some other topics, in the order of their first appearance.

    Consecutive views share this list, and only append to it. A group therefore matches its
    expressions only against the new names.
    """

    @cached_property
    def names(self) -> Mapping[Uuid, str]:
        return {topic_id: name for name, (topic_id, _) in self.topics.items()}


NO_TOPICS: Final = TopicsView({})


class KindSpecificRequest[ResultT]:
    """A request that only one kind of groups supports. `ResultT` is the type of its result."""

    __slots__ = ()
    group_id: str

    def check(self) -> None:
        """Raise a ProtocolError if no group would accept the request, whatever its state."""


class RecordFormat(Protocol):
    """The interface of a kind's records.py."""

    @property
    def KEY_VERSIONS(self) -> frozenset[int]: ...  # noqa: N802

    def encode(self, record: Any) -> tuple[bytes, bytes | None]: ...

    def decode(self, key: bytes, value: bytes | None) -> GroupStateRecord: ...


@dataclass(frozen=True, slots=True)
class GroupContext:
    """The state that all `GroupTypeHandler` objects of one partition of __consumer_offsets share.

    It also schedules the groups' deadlines.
    """

    settings: GroupSettings
    topics: Callable[[], TopicsView]
    """Returns the cluster's topics in the current metadata."""
    configs: Callable[[str], Mapping[str, str]]
    """Returns the current settings of a group id."""
    has_offsets: Callable[[str], bool] = lambda group_id: False
    """Whether a group id has offsets, committed or in an open transaction."""
    groups: dict[str, Group] = field(default_factory=dict)
    """All groups by id. A decision adds groups that the log does not have yet: a new group, or one
    that replaces a group of another kind. `replay` then applies the records of the group."""
    deadlines: DeadlineQueue[str] = field(default_factory=DeadlineQueue)

    def settings_of(self, group_id: str) -> GroupSettings:
        """Return the broker's settings with the group's own overrides applied."""
        return self.settings.of_group(self.configs(group_id))

    def wake(self, group: Group) -> None:
        """Make sure that `group` is checked at its next deadline.

        Call this when the group's deadline may have become earlier. A later deadline needs no call,
        because the group is scheduled again when it is checked at the old one.
        """
        deadline_ms = group.next_deadline()
        if deadline_ms is not None:
            self.deadlines.schedule_no_later_than(group.group_id, deadline_ms)

    def drop(self, group_id: str) -> None:
        self.groups.pop(group_id, None)
        self.deadlines.forget(group_id)


class GroupTypeHandler[GroupT: Group](ABC):
    """Handles the requests for one type of group, in one partition of __consumer_offsets."""

    name: ClassVar[str]
    """The name of the kind in ListGroups. It equals `kind` of its groups and records."""
    states: ClassVar[tuple[str, ...]]
    """The names of all states that a group of this kind can have."""
    record_format: ClassVar[RecordFormat]

    def __init__(self, surroundings: GroupContext) -> None:
        self._context = surroundings
        self._settings = surroundings.settings

    @abstractmethod
    def new_group(self, group_id: str) -> GroupT: ...

    def existing_group(self, group_id: str) -> GroupT:
        """Return a group. Raises GROUP_ID_NOT_FOUND if it is missing or of another kind."""
        group = self._context.groups.get(group_id)
        if group is None:
            raise ProtocolError(ErrorCode.GROUP_ID_NOT_FOUND, f"Group {group_id} not found.")
        if group.kind != self.name:
            raise self._wrong_kind_error(group_id)
        return cast(GroupT, group)

    def _wrong_kind_error(self, group_id: str) -> ProtocolError:
        message = f"Group {group_id} is not a {self.name} group."
        return ProtocolError(ErrorCode.GROUP_ID_NOT_FOUND, message)

    @abstractmethod
    def restore(self, group: GroupT, now_ms: int) -> None:
        """Start the deadlines of a group after the log is loaded."""

    @abstractmethod
    def expire(self, group: GroupT, turn: DecisionEffects[Record]) -> None:
        """Apply the deadlines that have passed."""

    @property
    def requests(self) -> Mapping[type[KindSpecificRequest[Any]], GroupRequestHandler]:
        """The handler of each request type that only this kind supports.

        A handler must expect that the requested group does not exist, or is of another kind.
        """
        return {}

    # ---- the classic protocol

    def join(
        self,
        group: GroupT,
        request: JoinRequest,
        ticket: RequestTicket,
        turn: DecisionEffects[Record],
    ) -> None:
        """Respond with a JoinResult, perhaps in a later turn."""
        raise ProtocolError(
            ErrorCode.INCONSISTENT_GROUP_PROTOCOL, f"the group is a {self.name} group"
        )

    def sync(
        self,
        group: GroupT,
        request: SyncRequest,
        ticket: RequestTicket,
        turn: DecisionEffects[Record],
    ) -> None:
        """Respond with a SyncResult, perhaps in a later turn."""
        raise self._unknown_member_error()

    def heartbeat(
        self,
        group: GroupT,
        request: HeartbeatRequest,
        ticket: RequestTicket,
        turn: DecisionEffects[Record],
    ) -> None:
        """Handle a classic Heartbeat, and respond with None.

        `GroupStateMachine` does not reschedule the group after a heartbeat. If the group's deadline
        has become earlier, this method must call `GroupContext.wake`.
        """
        raise self._unknown_member_error()

    def leave(
        self,
        group: GroupT,
        request: LeaveRequest,
        ticket: RequestTicket,
        turn: DecisionEffects[Record],
    ) -> None:
        """Respond with an ErrorCode for each member."""
        raise self._unknown_member_error()

    def abandon(self, group: GroupT, ticket: RequestTicket, turn: DecisionEffects[Record]) -> None:
        """Handle the lost connection of a request that waits for its response."""
        return  # only classic groups have such requests

    def _unknown_member_error(self) -> ProtocolError:
        return ProtocolError(ErrorCode.UNKNOWN_MEMBER_ID, f"the group is a {self.name} group")
