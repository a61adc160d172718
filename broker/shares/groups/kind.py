"""Plugs share groups (KIP-932) into the group coordinator, as one *kind* of group.

A group id never changes from this kind to another, or back. The group must be deleted first. A
*turn* is one decision of the coordinator, and collects its records and responses. A *ticket*
identifies the request that awaits a response.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, ClassVar

from broker.coordinators.groups.kind import (
    GroupRequestHandler,
    GroupTypeHandler,
    KindSpecificRequest,
    RecordFormat,
)
from broker.coordinators.groups.modern.group import LEAVE_MEMBER_EPOCH
from broker.coordinators.groups.stored import Record
from broker.coordinators.runtime.machine import DecisionEffects, RequestTicket
from broker.shares.groups import records, state_plans
from broker.shares.groups.group import ShareGroup, ShareGroupState
from broker.shares.groups.heartbeat import decide_heartbeat, remove_members
from broker.shares.groups.records import SHARE
from broker.shares.groups.requests import (
    DescribeShareGroup,
    FinishShareStateChanges,
    ListShareGroupTopics,
    PlanOffsetReset,
    PlanShareStateChanges,
    PlanStateDeletion,
    ShareGroupDescription,
    ShareHeartbeat,
    ShareHeartbeatResult,
)
from ottla.core.errors import ErrorCode, ProtocolError


class ShareGroupKind(GroupTypeHandler[ShareGroup]):
    """Passes the requests of share groups to the functions that decide them."""

    name = SHARE
    states = tuple(state.value for state in ShareGroupState)
    record_format: ClassVar[RecordFormat] = records.FORMAT

    def new_group(self, group_id: str) -> ShareGroup:
        return ShareGroup(group_id)

    def restore(self, group: ShareGroup, now_ms: int) -> None:
        session_ms = self._context.settings_of(group.group_id).share_session_timeout_ms
        group.sessions = dict.fromkeys(group.members, now_ms + session_ms)
        group.expire_orphaned_assignments(now_ms)
        group.work_due_ms = now_ms + state_plans.REINITIALIZE_INTERVAL_MS

    def expire(self, group: ShareGroup, turn: DecisionEffects[Record]) -> None:
        group.start_assignment_interval(turn.moment.now_ms)
        if due := group.expired_members(turn.moment.now_ms):
            turn.note(f"group {group.group_id}: the session of {', '.join(due)} has expired")
            remove_members(group, due, turn)

    @property
    def requests(self) -> Mapping[type[KindSpecificRequest[Any]], GroupRequestHandler]:
        return {
            ShareHeartbeat: self._heartbeat,
            DescribeShareGroup: self._describe,
            ListShareGroupTopics: self._list_topics,
            PlanShareStateChanges: self._plan_work,
            PlanOffsetReset: self._plan_reset,
            PlanStateDeletion: self._plan_deletion,
            FinishShareStateChanges: self._finish_work,
        }

    def _group(self, group_id: str, *, may_be_new: bool = False) -> ShareGroup:
        """Return a share group, or with `may_be_new` a new one if the id is unused.

        Raises GROUP_ID_NOT_FOUND otherwise, also for an id that has only offsets.
        """
        if group_id not in self._context.groups:
            if self._context.has_offsets(group_id):
                raise self._wrong_kind_error(group_id)
            if may_be_new:
                return ShareGroup(group_id)
        return self.existing_group(group_id)

    # ---- members

    def _heartbeat(
        self, request: ShareHeartbeat, ticket: RequestTicket, turn: DecisionEffects[Record]
    ) -> None:
        group = self._group(request.group_id, may_be_new=True)
        if request.member_epoch == LEAVE_MEMBER_EPOCH:
            if request.member_id not in group.members:
                raise ProtocolError(ErrorCode.UNKNOWN_MEMBER_ID)
            remove_members(group, [request.member_id], turn)
            turn.respond(
                ticket, ShareHeartbeatResult(request.member_id, LEAVE_MEMBER_EPOCH, 0, None)
            )
            return
        settings = self._context.settings_of(group.group_id)
        view = self._context.topics()
        turn.respond(ticket, decide_heartbeat(group, request, view, turn, settings))
        self._context.groups[group.group_id] = group  # the group may be new

    def _describe(
        self, request: DescribeShareGroup, ticket: RequestTicket, turn: DecisionEffects[Record]
    ) -> None:
        group = self._group(request.group_id)
        description = ShareGroupDescription(
            group.state.value,
            group.group_epoch,
            group.assignment_epoch,
            self._settings.share_assignor,
            {m: (member, group.current(m)) for m, member in group.members.items()},
        )
        turn.respond(ticket, description)

    # ---- the states of share partitions

    def _list_topics(
        self, request: ListShareGroupTopics, ticket: RequestTicket, turn: DecisionEffects[Record]
    ) -> None:
        group = self._context.groups.get(request.group_id)
        turn.respond(ticket, group.topics if isinstance(group, ShareGroup) else {})

    def _plan_work(
        self, request: PlanShareStateChanges, ticket: RequestTicket, turn: DecisionEffects[Record]
    ) -> None:
        group, view = self._group(request.group_id), self._context.topics()
        turn.respond(ticket, state_plans.plan_state_changes(group, view, turn, self._settings))

    def _plan_reset(
        self, request: PlanOffsetReset, ticket: RequestTicket, turn: DecisionEffects[Record]
    ) -> None:
        group, view = self._group(request.group_id, may_be_new=True), self._context.topics()
        group.check_deletable()
        work = state_plans.plan_reset(group, request.topics, view, turn, self._settings)
        turn.respond(ticket, work)

    def _plan_deletion(
        self, request: PlanStateDeletion, ticket: RequestTicket, turn: DecisionEffects[Record]
    ) -> None:
        group = self._group(request.group_id)
        group.check_deletable()
        topic_ids = group.topics if request.topic_ids is None else request.topic_ids
        turn.respond(ticket, state_plans.plan_deletion(group, topic_ids, turn))

    def _finish_work(
        self, request: FinishShareStateChanges, ticket: RequestTicket, turn: DecisionEffects[Record]
    ) -> None:
        state_plans.record_finished_changes(self._group(request.group_id), request.work, turn)
        turn.respond(ticket, None)
