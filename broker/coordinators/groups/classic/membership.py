"""Handles SyncGroup, Heartbeat, LeaveGroup and lost connections for a classic group.

A *round* is the join phase of a rebalance. A *ticket* identifies a request that waits for its
response. A *turn* collects the records and responses that result from handling one request.

`member.refresh` restarts the member's session time-out. `paced` lets the event loop run during a
long loop.
"""

from __future__ import annotations

from dataclasses import replace

from broker.coordinators.groups.classic.group import ClassicGroup
from broker.coordinators.groups.classic.member import Member
from broker.coordinators.groups.classic.rebalance import rebalance_in_progress_error, remove_members
from broker.coordinators.groups.classic.records import GroupRecord, StoredGroup
from broker.coordinators.groups.classic.states import GroupState
from broker.coordinators.groups.requests import (
    HeartbeatRequest,
    LeaveRequest,
    LeavingMember,
    SyncRequest,
    SyncResult,
)
from broker.coordinators.groups.settings import GroupSettings
from broker.coordinators.groups.stored import Record
from broker.coordinators.runtime.machine import DecisionEffects, RequestTicket
from ottla.core.errors import ErrorCode, ProtocolError
from storage.process.slicing import paced


def decide_sync(
    group: ClassicGroup,
    request: SyncRequest,
    ticket: RequestTicket,
    turn: DecisionEffects[Record],
    settings: GroupSettings,
) -> None:
    """Send a member its assignment. The leader's request contains all assignments.

    Raises UNKNOWN_MEMBER_ID, FENCED_INSTANCE_ID, ILLEGAL_GENERATION, INCONSISTENT_GROUP_PROTOCOL or
    REBALANCE_IN_PROGRESS. Raises UNKNOWN_SERVER_ERROR if the assignments are too large for one
    record.
    """
    member = group.member(request.member_id, request.instance_id)
    stored = group.stored
    if stored is None:
        raise ProtocolError(ErrorCode.UNKNOWN_MEMBER_ID)
    group.check_generation(request.generation)
    _check_protocol(request, stored)
    match group.state:
        case GroupState.PREPARING_REBALANCE:
            raise rebalance_in_progress_error()
        case GroupState.COMPLETING_REBALANCE:
            if member.member_id == stored.leader_id:
                _append_assignment(group, stored, request, turn, settings)
            _defer_sync_response(group, member, ticket, turn)
            # The turn has a record only if this request is the leader's.
            if turn.records:
                _send_assignments(group, stored, turn)
        case GroupState.STABLE:
            group.sync_pending.discard(member.member_id)
            member.refresh(turn.moment.now_ms)
            assignment = group.assignments.get(member.member_id, b"")
            turn.respond(ticket, SyncResult(stored.protocol_type, stored.protocol, assignment))
        case _:
            raise ProtocolError(ErrorCode.UNKNOWN_MEMBER_ID)


def _check_protocol(request: SyncRequest, stored: StoredGroup) -> None:
    """Raise INCONSISTENT_GROUP_PROTOCOL if the member expects a different protocol (KIP-559).

    Such a member would misread its assignment.
    """
    if request.protocol_type not in (None, stored.protocol_type) or request.protocol not in (
        None,
        stored.protocol,
    ):
        raise ProtocolError(ErrorCode.INCONSISTENT_GROUP_PROTOCOL)


def _append_assignment(
    group: ClassicGroup,
    stored: StoredGroup,
    request: SyncRequest,
    turn: DecisionEffects[Record],
    settings: GroupSettings,
) -> None:
    """Append the record that makes the group stable.

    Members that the leader left out get nothing.
    """
    assignments = request.assignments
    assigned = replace(
        stored,
        state_timestamp_ms=turn.moment.timestamp_ms,
        members=tuple(
            member.to_stored(stored.protocol, assignments.get(member.member_id, b""))
            for member in paced(group.members.values())
        ),
    )
    if (size := assigned.members_record_bytes_max) > settings.record_bytes_max:
        raise ProtocolError(
            ErrorCode.UNKNOWN_SERVER_ERROR,
            f"the group's metadata has {size} bytes, a record holds {settings.record_bytes_max}",
        )
    group.assigned_generation = stored.generation
    turn.append(GroupRecord(group.group_id, assigned))


def _defer_sync_response(
    group: ClassicGroup, member: Member, ticket: RequestTicket, turn: DecisionEffects[Record]
) -> None:
    """Park the SyncGroup request until the leader has sent the assignments."""
    if member.sync_ticket is not None:
        turn.respond(
            member.sync_ticket, rebalance_in_progress_error()
        )  # the client has sent a second request
    member.sync_ticket = ticket
    group.sync_pending.discard(member.member_id)
    if not group.sync_pending:
        group.sync_deadline_ms = None
    member.refresh(turn.moment.now_ms)


def _send_assignments(
    group: ClassicGroup, stored: StoredGroup, turn: DecisionEffects[Record]
) -> None:
    """Send all waiting members their assignments after the leader has assigned."""
    record = turn.records[-1]
    assigned = record.group if isinstance(record, GroupRecord) else None
    if assigned is None:
        return
    for stored_member in paced(assigned.members):
        member = group.members[stored_member.member_id]
        if member.sync_ticket is None:
            continue
        result = SyncResult(stored.protocol_type, stored.protocol, stored_member.assignment)
        turn.respond(member.sync_ticket, result)
        member.sync_ticket = None
        member.refresh(turn.moment.now_ms)


def decide_heartbeat(
    group: ClassicGroup,
    request: HeartbeatRequest,
    ticket: RequestTicket,
    turn: DecisionEffects[Record],
) -> None:
    """Extend a session.

    Raises UNKNOWN_MEMBER_ID, FENCED_INSTANCE_ID or ILLEGAL_GENERATION. During a rebalance, the
    session is extended and the response is REBALANCE_IN_PROGRESS, which tells the member to join
    again.
    """
    member = group.member(request.member_id, request.instance_id)
    group.check_generation(request.generation)
    member.refresh(turn.moment.now_ms)
    if group.state is GroupState.PREPARING_REBALANCE:
        turn.respond(ticket, rebalance_in_progress_error())
    else:
        turn.respond(ticket, None)


def decide_leave(
    group: ClassicGroup,
    request: LeaveRequest,
    ticket: RequestTicket,
    turn: DecisionEffects[Record],
    settings: GroupSettings,
) -> None:
    """Remove members. The result has one ErrorCode for each, in order: NONE, UNKNOWN_MEMBER_ID or
    FENCED_INSTANCE_ID."""
    codes: list[ErrorCode] = []
    removed: dict[Member, None] = {}
    for leaving in paced(request.members):
        try:
            member = _leaving_member(group, leaving)
        except ProtocolError as error:
            codes.append(error.code)
            continue
        codes.append(ErrorCode.NONE)
        if member is not None:
            removed[member] = None
    names = ", ".join(member.member_id for member in removed)
    client_reasons = ", ".join(
        sorted({leaving.reason for leaving in request.members if leaving.reason})
    )
    reason = f"{names} left" + (f" ({client_reasons})" if client_reasons else "")
    remove_members(group, removed, turn, settings, reason, "member_left")
    turn.respond(ticket, codes)


def _leaving_member(group: ClassicGroup, leaving: LeavingMember) -> Member | None:
    """Return the leaving member, or None if the client received its id but never joined with it."""
    if leaving.member_id == "":
        current = group.static_ids.get(leaving.instance_id or "")
        if current is None:
            raise ProtocolError(ErrorCode.UNKNOWN_MEMBER_ID)
        return group.members[current]
    if leaving.instance_id is None and leaving.member_id in group.pending:
        del group.pending[leaving.member_id]
        return None
    return group.member(leaving.member_id, leaving.instance_id)


def on_waiting_member_disconnect(group: ClassicGroup, ticket: RequestTicket, now_ms: int) -> None:
    """Handle the lost connection of a member that waits for a response.

    A member that was never in a generation is removed at once. It owns nothing, and joins again if
    it is alive. Any other member stays in the group until its session expires, so that it can
    reconnect. An open round still treats that member as joined, so the other members do not wait
    for a client that may be dead.
    """
    for member in group.members.values():
        if member.join_ticket == ticket:
            member.join_ticket = None
            member.refresh(now_ms)
            if member.is_new and not member.is_static:
                group.remove(member)
            return
        if member.sync_ticket == ticket:
            member.sync_ticket = None
            member.refresh(now_ms)
            return
