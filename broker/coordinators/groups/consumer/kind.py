"""Dispatches the requests of consumer groups (KIP-848), whose partitions the coordinator assigns.

A *kind* is a group type, such as classic or consumer. A *ticket* identifies the request to respond
to. A *turn* collects the records and responses that result from one request or deadline.

A group may change its kind while it has members (see migration.py). The new group immediately
replaces the old one among the groups of the partition. `replay` then applies the records of the
change.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, ClassVar

from broker.coordinators.groups.classic.group import ClassicGroup
from broker.coordinators.groups.classic.kind import join_replacing_empty_group
from broker.coordinators.groups.consumer import classic_members, heartbeat, migration, records
from broker.coordinators.groups.consumer.assignors import choose_assignor
from broker.coordinators.groups.consumer.group import ConsumerGroup, ConsumerGroupState
from broker.coordinators.groups.consumer.records import CONSUMER_GROUP_TYPE
from broker.coordinators.groups.consumer.requests import (
    ConsumerGroupDescription,
    ConsumerHeartbeat,
    ConsumerHeartbeatResult,
    DescribeConsumerGroupRequest,
    DescribedConsumer,
)
from broker.coordinators.groups.kind import (
    GroupRequestHandler,
    GroupTypeHandler,
    KindSpecificRequest,
    RecordFormat,
)
from broker.coordinators.groups.modern.group import JOIN_MEMBER_EPOCH, yield_before_join_or_leave
from broker.coordinators.groups.modern.records import NO_PARTITIONS
from broker.coordinators.groups.requests import (
    HeartbeatRequest,
    JoinRequest,
    JoinResult,
    LeaveRequest,
    SyncRequest,
)
from broker.coordinators.groups.stored import Record
from broker.coordinators.runtime.machine import DecisionEffects, RequestTicket
from ottla.core.errors import ErrorCode, ProtocolError


class ConsumerKind(GroupTypeHandler[ConsumerGroup]):
    """Passes the requests of consumer groups to the functions that decide them."""

    name = CONSUMER_GROUP_TYPE
    states = tuple(state.value for state in ConsumerGroupState)
    record_format: ClassVar[RecordFormat] = records.RECORD_FORMAT

    def new_group(self, group_id: str) -> ConsumerGroup:
        return ConsumerGroup(group_id)

    def restore(self, group: ConsumerGroup, now_ms: int) -> None:
        settings = self._context.settings_of(group.group_id)
        heartbeat.restore_deadlines(group, now_ms, settings)
        # Assignments whose member record was lost are removed at the next deadline.
        group.expire_orphaned_assignments(now_ms)

    @property
    def requests(self) -> Mapping[type[KindSpecificRequest[Any]], GroupRequestHandler]:
        return {
            ConsumerHeartbeat: self.consumer_heartbeat,
            DescribeConsumerGroupRequest: self.describe,
        }

    # ---- members of the consumer protocol

    def consumer_heartbeat(
        self, request: ConsumerHeartbeat, ticket: RequestTicket, turn: DecisionEffects[Record]
    ) -> None:
        """Respond to a heartbeat. Raises the errors of `decide_heartbeat`.

        Also raises GROUP_ID_NOT_FOUND if the group is of another kind and cannot be upgraded. A
        member of a group that does not exist gets UNKNOWN_MEMBER_ID and joins again. Kafka returns
        GROUP_ID_NOT_FOUND, on which Java's consumer stops.
        """
        group_id = request.group_id
        group = self._context.groups.get(group_id)
        if isinstance(group, ClassicGroup):
            if request.member_epoch != JOIN_MEMBER_EPOCH:
                raise ProtocolError(ErrorCode.UNKNOWN_MEMBER_ID, "the group is classic")
            self._upgrade(group, request, ticket, turn)
            return
        group = ConsumerGroup(group_id) if group is None else self.existing_group(group_id)
        if request.member_epoch < JOIN_MEMBER_EPOCH:
            if heartbeat.validate_leave_heartbeat(group, request, turn):
                self._remove(group, [request.member_id], turn)
            left = ConsumerHeartbeatResult(request.member_id, request.member_epoch, 0, None)
            turn.respond(ticket, left)
            return
        settings = self._context.settings_of(group_id)
        view = self._context.topics()
        result = heartbeat.decide_heartbeat(group, request, view, turn, settings)
        turn.respond(ticket, result)
        if turn.records:
            self._context.groups[group_id] = group  # the group may be new

    def _upgrade(
        self,
        classic: ClassicGroup,
        request: ConsumerHeartbeat,
        ticket: RequestTicket,
        turn: DecisionEffects[Record],
    ) -> None:
        """Convert a classic group into a consumer group, and handle the heartbeat."""
        migration.check_upgrade_allowed(classic, self._settings)
        view = self._context.topics()
        group, upgrade_records = migration.upgrade(classic, view, turn.moment.now_ms)
        heartbeat_turn: DecisionEffects[Record] = DecisionEffects(turn.moment)
        settings = self._context.settings_of(group.group_id)
        result = heartbeat.decide_heartbeat(group, request, view, heartbeat_turn, settings)
        # The heartbeat above may raise an error, so the classic group is only replaced from here
        # on.
        turn.records += upgrade_records + heartbeat_turn.records
        turn.respond(ticket, result)
        migration.fail_waiting_requests(classic, turn)
        self._context.groups[group.group_id] = group
        turn.note(f"group {group.group_id} has changed to the consumer protocol")

    # ---- members of the classic protocol

    def join(
        self,
        group: ConsumerGroup,
        request: JoinRequest,
        ticket: RequestTicket,
        turn: DecisionEffects[Record],
    ) -> None:
        """Respond to JoinGroup. An empty group becomes a classic one."""
        if not group.members:
            join_replacing_empty_group(group, request, ticket, turn, self._context)
            return
        view = self._context.topics()
        try:
            classic_members.decide_join(group, request, view, ticket, turn, self._settings)
        except ProtocolError as error:
            if error.code is not ErrorCode.INCONSISTENT_GROUP_PROTOCOL:
                raise
            turn.respond(ticket, JoinResult("", error=error.code))  # no member id, as in Kafka
            return
        # A static member may have replaced the last member of the consumer protocol.
        group.needs_downgrade_check = request.instance_id is not None

    def sync(
        self,
        group: ConsumerGroup,
        request: SyncRequest,
        ticket: RequestTicket,
        turn: DecisionEffects[Record],
    ) -> None:
        classic_members.decide_sync(group, request, self._context.topics(), ticket, turn)

    def heartbeat(
        self,
        group: ConsumerGroup,
        request: HeartbeatRequest,
        ticket: RequestTicket,
        turn: DecisionEffects[Record],
    ) -> None:
        view = self._context.topics()
        classic_members.decide_heartbeat(group, request, view, ticket, turn, self._settings)
        # The heartbeat may have started the rebalance time-out; schedule it.
        self._context.wake(group)

    def leave(
        self,
        group: ConsumerGroup,
        request: LeaveRequest,
        ticket: RequestTicket,
        turn: DecisionEffects[Record],
    ) -> None:
        """Respond to LeaveGroup, which may remove members of both protocols."""
        codes, removed_ids = classic_members.validate_leaving_members(group, request)
        if removed_ids:
            self._remove(group, removed_ids, turn)
        turn.respond(ticket, codes)

    # ---- members that leave or expire

    def expire(self, group: ConsumerGroup, turn: DecisionEffects[Record]) -> None:
        """Remove members whose session or rebalance time-out has expired."""
        now_ms = turn.moment.now_ms
        # If an assignment was just computed, this starts the minimum wait before the next one.
        group.start_assignment_interval(now_ms)
        for member_id in [m for m, due_ms in group.pending.items() if due_ms <= now_ms]:
            del group.pending[member_id]
        if group.needs_downgrade_check:
            group.needs_downgrade_check = False
            if self._downgrade(group, [], turn):
                return
        expired_ids = group.expired_members(now_ms)
        if expired_ids:
            turn.note(
                f"group {group.group_id}: {', '.join(expired_ids)} did not take a step in time"
            )
            self._remove(group, expired_ids, turn)

    def _remove(
        self, group: ConsumerGroup, member_ids: list[str], turn: DecisionEffects[Record]
    ) -> None:
        """Remove members and free their partitions.

        The next heartbeat of a remaining member computes a new target assignment.
        """
        # Let the event loop run, in case many members leave at once.
        yield_before_join_or_leave()
        if self._downgrade(group, member_ids, turn):
            return
        turn.records += [*group.member_tombstones(member_ids), group.next_epoch_record()]

    def _downgrade(
        self, group: ConsumerGroup, member_ids: list[str], turn: DecisionEffects[Record]
    ) -> bool:
        """Convert the group into a classic group without `member_ids`, if only classic members
        remain. Returns whether it was converted.
        """
        view = self._context.topics()
        classic = migration.downgrade(group, frozenset(member_ids), view, turn, self._settings)
        if classic is not None:
            self._context.groups[group.group_id] = classic
        return classic is not None

    # ---- tools

    def describe(
        self,
        request: DescribeConsumerGroupRequest,
        ticket: RequestTicket,
        turn: DecisionEffects[Record],
    ) -> None:
        group_id = request.group_id
        group = self.existing_group(group_id)
        members = [
            DescribedConsumer(
                member_id,
                subscriber,
                (current := group.current(member_id)).member_epoch,
                current.assigned | current.pending_revocation,
                group.targets.get(member_id, NO_PARTITIONS),
            )
            for member_id, subscriber in group.members.items()
        ]
        description = ConsumerGroupDescription(
            group_id,
            group.state.value,
            group.group_epoch,
            group.assignment_epoch,
            choose_assignor(group.members, self._settings.consumer_assignors),
            tuple(members),
        )
        turn.respond(ticket, description)
