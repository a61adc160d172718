"""Dispatches the requests of streams groups (KIP-1071).

A *kind* is a group type. An empty group can change between the streams kind and the classic kind. A
*ticket* identifies the request to respond to. A *turn* collects the records and responses that
result from one request or deadline.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, ClassVar

from broker.coordinators.groups.classic.group import ClassicGroup
from broker.coordinators.groups.classic.kind import join_replacing_empty_group
from broker.coordinators.groups.kind import (
    GroupRequestHandler,
    GroupTypeHandler,
    KindSpecificRequest,
    RecordFormat,
)
from broker.coordinators.groups.modern.group import JOIN_MEMBER_EPOCH
from broker.coordinators.groups.requests import JoinRequest
from broker.coordinators.groups.stored import Record
from broker.coordinators.groups.streams import heartbeat, membership, records
from broker.coordinators.groups.streams.description import description_records
from broker.coordinators.groups.streams.group import StreamsGroup, StreamsGroupState
from broker.coordinators.groups.streams.records import STREAMS_GROUP_TYPE
from broker.coordinators.groups.streams.requests import (
    DescribeStreamsGroupRequest,
    StoreTopologyDescription,
    StreamsHeartbeat,
    StreamsHeartbeatResult,
)
from broker.coordinators.groups.streams_settings import StreamsGroupSettings
from broker.coordinators.runtime.machine import DecisionEffects, RequestTicket


class StreamsKind(GroupTypeHandler[StreamsGroup]):
    """Passes the requests of streams groups to the functions that decide them."""

    name = STREAMS_GROUP_TYPE
    states = tuple(state.value for state in StreamsGroupState)
    record_format: ClassVar[RecordFormat] = records.RECORD_FORMAT

    def new_group(self, group_id: str) -> StreamsGroup:
        return StreamsGroup(group_id)

    def restore(self, group: StreamsGroup, now_ms: int) -> None:
        rules = self._group_settings(group.group_id)
        for member_id in group.members:
            heartbeat.set_deadlines(group, member_id, rules, now_ms)
        group.expire_orphaned_assignments(now_ms)

    def expire(self, group: StreamsGroup, turn: DecisionEffects[Record]) -> None:
        """Remove members whose session has expired, or that did not give up tasks in time."""
        if due := sorted(group.expired_members(turn.moment.now_ms)):
            turn.note(f"group {group.group_id}: {', '.join(due)} did not respond in time")
            turn.records += membership.remove(group, due)

    @property
    def requests(self) -> Mapping[type[KindSpecificRequest[Any]], GroupRequestHandler]:
        return {
            StreamsHeartbeat: self._heartbeat,
            StoreTopologyDescription: self._store_description,
            DescribeStreamsGroupRequest: self._describe,
        }

    def join(
        self,
        group: StreamsGroup,
        request: JoinRequest,
        ticket: RequestTicket,
        turn: DecisionEffects[Record],
    ) -> None:
        """Respond to JoinGroup. An empty group becomes a classic one."""
        if group.members:
            super().join(group, request, ticket, turn)
        else:
            join_replacing_empty_group(group, request, ticket, turn, self._context)

    def _heartbeat(
        self, request: StreamsHeartbeat, ticket: RequestTicket, turn: DecisionEffects[Record]
    ) -> None:
        """Respond to a heartbeat.

        A member of a group that does not exist gets UNKNOWN_MEMBER_ID, and joins again.
        """
        group_id = request.group_id
        former = self._context.groups.get(group_id)
        is_free = former is None or (isinstance(former, ClassicGroup) and not former.members)
        group = StreamsGroup(group_id) if is_free else self.existing_group(group_id)
        if request.member_epoch < JOIN_MEMBER_EPOCH:
            turn.records += membership.leave(group, request)
            heartbeat.record_shutdown_request(group, request, turn)
            turn.respond(ticket, StreamsHeartbeatResult(request.member_epoch, 0, {}))
            return
        view, rules = self._context.topics(), self._group_settings(group_id)
        turn.respond(ticket, heartbeat.decide_heartbeat(group, request, view, turn, rules))
        if is_free and former is not None:
            turn.records[:0] = former.tombstones()
        self._context.groups[group_id] = group

    def _store_description(
        self,
        request: StoreTopologyDescription,
        ticket: RequestTicket,
        turn: DecisionEffects[Record],
    ) -> None:
        turn.records += description_records(self.existing_group(request.group_id), request)
        turn.respond(ticket, None)

    def _describe(
        self,
        request: DescribeStreamsGroupRequest,
        ticket: RequestTicket,
        turn: DecisionEffects[Record],
    ) -> None:
        group = self.existing_group(request.group_id)
        turn.respond(
            ticket,
            (group.with_records_replayed(()), group.configuration(self._context.topics())),
        )

    def _group_settings(self, group_id: str) -> StreamsGroupSettings:
        return self._settings.streams_group_settings(self._context.configs(group_id))
