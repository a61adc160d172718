"""Handles the requests of classic groups, in which the leader assigns the partitions.

A *kind* is a group type, such as classic or consumer. A *ticket* identifies a request that waits
for its response. A *turn* collects the records and responses that result from handling one request
or deadline.
"""

from __future__ import annotations

from typing import ClassVar

from broker.coordinators.groups.classic import records
from broker.coordinators.groups.classic.group import ClassicGroup
from broker.coordinators.groups.classic.join import decide_join
from broker.coordinators.groups.classic.membership import (
    decide_heartbeat,
    decide_leave,
    decide_sync,
    on_waiting_member_disconnect,
)
from broker.coordinators.groups.classic.rebalance import expire
from broker.coordinators.groups.classic.records import CLASSIC_GROUP_TYPE
from broker.coordinators.groups.classic.states import GroupState
from broker.coordinators.groups.group import Group
from broker.coordinators.groups.kind import GroupContext, GroupTypeHandler, RecordFormat
from broker.coordinators.groups.requests import (
    HeartbeatRequest,
    JoinRequest,
    LeaveRequest,
    SyncRequest,
)
from broker.coordinators.groups.stored import Record
from broker.coordinators.runtime.machine import DecisionEffects, RequestTicket
from ottla.core.errors import ErrorCode, ProtocolError


class ClassicKind(GroupTypeHandler[ClassicGroup]):
    """Passes the requests of classic groups to the functions that decide them."""

    name = CLASSIC_GROUP_TYPE
    states = tuple(state.value for state in GroupState if state is not GroupState.DEAD)
    record_format: ClassVar[RecordFormat] = records

    def new_group(self, group_id: str) -> ClassicGroup:
        return ClassicGroup(group_id)

    def restore(self, group: ClassicGroup, now_ms: int) -> None:
        group.restore_members(now_ms)

    def expire(self, group: ClassicGroup, turn: DecisionEffects[Record]) -> None:
        expire(group, turn, self._settings)

    def join(
        self,
        group: ClassicGroup,
        request: JoinRequest,
        ticket: RequestTicket,
        turn: DecisionEffects[Record],
    ) -> None:
        decide_join(group, request, ticket, turn, self._settings)
        self._context.groups[group.group_id] = group  # the group may be new

    def sync(
        self,
        group: ClassicGroup,
        request: SyncRequest,
        ticket: RequestTicket,
        turn: DecisionEffects[Record],
    ) -> None:
        decide_sync(group, request, ticket, turn, self._settings)

    def heartbeat(
        self,
        group: ClassicGroup,
        request: HeartbeatRequest,
        ticket: RequestTicket,
        turn: DecisionEffects[Record],
    ) -> None:
        decide_heartbeat(group, request, ticket, turn)

    def leave(
        self,
        group: ClassicGroup,
        request: LeaveRequest,
        ticket: RequestTicket,
        turn: DecisionEffects[Record],
    ) -> None:
        decide_leave(group, request, ticket, turn, self._settings)

    def abandon(
        self, group: ClassicGroup, ticket: RequestTicket, turn: DecisionEffects[Record]
    ) -> None:
        on_waiting_member_disconnect(group, ticket, turn.moment.now_ms)


def join_replacing_empty_group(
    group: Group,
    request: JoinRequest,
    ticket: RequestTicket,
    turn: DecisionEffects[Record],
    surroundings: GroupContext,
) -> None:
    """Handle JoinGroup for an empty group of another kind, by replacing it with a classic group.

    Only the committed offsets of the old group are kept.
    """
    if request.member_id != "":
        raise ProtocolError(ErrorCode.UNKNOWN_MEMBER_ID)
    classic = ClassicGroup(group.group_id)
    decide_join(classic, request, ticket, turn, surroundings.settings)
    turn.records[:0] = group.tombstones()
    surroundings.groups[group.group_id] = classic
