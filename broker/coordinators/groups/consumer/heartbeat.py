"""Handles ConsumerGroupHeartbeat (KIP-848), with which members join, stay and leave.

This module validates the request and builds the response; step.py updates the group. A *turn*
collects the records that result from one request, and carries the current time.

A member in state UNREVOKED_PARTITIONS must still give up partitions. One in UNRELEASED_PARTITIONS
waits for partitions that others own. `request.owned` has the partitions that the member reports, or
is None if they are unchanged.
"""

from __future__ import annotations

from dataclasses import replace

from broker.coordinators.groups.consumer.group import ConsumerGroup
from broker.coordinators.groups.consumer.records import CurrentAssignment, StoredMemberMetadata
from broker.coordinators.groups.consumer.requests import ConsumerHeartbeat, ConsumerHeartbeatResult
from broker.coordinators.groups.consumer.step import MemberUpdate, apply_member_update, check_regex
from broker.coordinators.groups.kind import TopicsView
from broker.coordinators.groups.modern.group import (
    ERROR_QUOTE_CHARACTERS_MAX,
    JOIN_MEMBER_EPOCH,
    LEAVE_MEMBER_EPOCH,
    STATIC_LEAVE_EPOCH,
)
from broker.coordinators.groups.modern.reconciliation import check_member_epoch
from broker.coordinators.groups.modern.records import MemberState
from broker.coordinators.groups.settings import GroupSettings
from broker.coordinators.groups.stored import Record
from broker.coordinators.runtime.machine import DecisionEffects
from ottla.core.errors import ErrorCode, ProtocolError
from storage.process.slicing import sorted_with_pauses


def decide_heartbeat(
    group: ConsumerGroup,
    request: ConsumerHeartbeat,
    view: TopicsView,
    turn: DecisionEffects[Record],
    settings: GroupSettings,
) -> ConsumerHeartbeatResult:
    """Respond to the heartbeat of a member that joins or stays. `validate_leave_heartbeat` handles
    the others.

    Raises UNKNOWN_MEMBER_ID, FENCED_MEMBER_EPOCH, FENCED_INSTANCE_ID, UNRELEASED_INSTANCE_ID,
    UNSUPPORTED_ASSIGNOR, GROUP_MAX_SIZE_REACHED, INVALID_REQUEST or INVALID_REGULAR_EXPRESSION.
    """
    allowed = settings.consumer_assignors
    if request.assignor is not None and request.assignor not in allowed:
        raise ProtocolError(
            ErrorCode.UNSUPPORTED_ASSIGNOR,
            f"ServerAssignor {request.assignor[:ERROR_QUOTE_CHARACTERS_MAX]} is not supported. "
            f"Supported assignors: {', '.join(allowed)}.",
        )
    former_id = None
    if request.member_epoch == JOIN_MEMBER_EPOCH:
        former_id = _check_join(group, request, settings)
    else:
        group.check_member(request.member_id, request.instance_id)
        stored_assignment = group.current(request.member_id)
        check_member_epoch(stored_assignment, request.member_epoch, request.owned)
    if request.regex:
        check_regex(request.regex)
    member_id = request.member_id
    stored_id = former_id or member_id
    current = group.current(stored_id)
    subscriber = _updated_member_metadata(group.members.get(stored_id), request)
    update = MemberUpdate(member_id, former_id, subscriber, request.owned, request.may_describe)
    next_state = apply_member_update(group, update, view, turn, settings)
    _set_deadlines(group, member_id, subscriber, next_state, turn, settings)
    if next_state.assigned != current.assigned:
        group.reassigned_timestamp_ms = turn.moment.timestamp_ms
    # A response with a changed assignment may be lost. Java's client then sends all its fields,
    # which makes the coordinator send the assignment again. But librdkafka only repeats its request
    # after one heartbeat interval. Every response therefore includes a changed assignment until the
    # member reports that it owns exactly those partitions.
    if request.member_epoch == JOIN_MEMBER_EPOCH or request.owned == next_state.assigned:
        group.unconfirmed.discard(member_id)
    elif next_state.assigned != current.assigned:
        group.unconfirmed.add(member_id)
    knows_assignment = (
        request.member_epoch != JOIN_MEMBER_EPOCH
        and member_id not in group.unconfirmed
        and request.topics is None
        and request.regex is None
        and request.owned in (None, next_state.assigned)
        and next_state.assigned == current.assigned
    )
    return ConsumerHeartbeatResult(
        member_id,
        next_state.member_epoch,
        _heartbeat_interval_ms(group, next_state, turn, settings),
        None if knows_assignment else next_state.assigned,
    )


def _check_join(
    group: ConsumerGroup, request: ConsumerHeartbeat, settings: GroupSettings
) -> str | None:
    """Check a joining member. Returns the former id of a static member that returns, or None."""
    has_topics = request.topics is not None or request.regex is not None
    if not has_topics or request.rebalance_timeout_ms < 0 or request.owned != frozenset():
        raise ProtocolError(
            ErrorCode.INVALID_REQUEST,
            "a member must join with topics, a rebalance time-out and an empty list of partitions",
        )
    former_id = None
    if request.instance_id is not None:
        former_id = group.static_member_id(request.instance_id)
    if former_id is not None and former_id != request.member_id:
        # In the classic protocol, the latest client with an instance id replaces the former one.
        is_classic = group.members[former_id].classic is not None
        if not is_classic and group.current(former_id).member_epoch != STATIC_LEAVE_EPOCH:
            raise ProtocolError(ErrorCode.UNRELEASED_INSTANCE_ID, "the instance is in use")
        return former_id
    check_group_max_size(group, request.member_id, settings)
    return None


def check_group_max_size(group: ConsumerGroup, member_id: str, settings: GroupSettings) -> None:
    """Raise GROUP_MAX_SIZE_REACHED if the group cannot have another member."""
    if member_id not in group.members and len(group.members) >= settings.consumer_max_size:
        raise ProtocolError(ErrorCode.GROUP_MAX_SIZE_REACHED)


def _updated_member_metadata(
    before: StoredMemberMetadata | None, request: ConsumerHeartbeat
) -> StoredMemberMetadata:
    """Return the member's stored properties with the heartbeat applied.

    Omitted fields keep their values.
    """
    requested = StoredMemberMetadata(
        instance_id=request.instance_id,
        rack_id=request.rack_id,
        client_id=request.client_id,
        client_host=request.client_host,
        topics=tuple(sorted_with_pauses(set(request.topics or ()))),
        rebalance_timeout_ms=request.rebalance_timeout_ms,
        assignor=request.assignor,
        regex=request.regex or "",
    )
    if before is None or request.member_epoch == JOIN_MEMBER_EPOCH:
        return requested
    return replace(
        requested,
        instance_id=before.instance_id,
        rack_id=before.rack_id if requested.rack_id is None else requested.rack_id,
        topics=before.topics if request.topics is None else requested.topics,
        rebalance_timeout_ms=(
            before.rebalance_timeout_ms
            if requested.rebalance_timeout_ms < 0
            else requested.rebalance_timeout_ms
        ),
        assignor=before.assignor if requested.assignor is None else requested.assignor,
        regex=before.regex if request.regex is None else requested.regex,
    )


def _heartbeat_interval_ms(
    group: ConsumerGroup,
    current: CurrentAssignment,
    turn: DecisionEffects[Record],
    settings: GroupSettings,
) -> int:
    """Return the heartbeat interval. It is shorter for a member that waits for partitions, and in
    a group that waits for its next assignment or may soon need one."""
    usual_ms = settings.consumer_heartbeat_interval_ms
    if current.state is MemberState.UNRELEASED_PARTITIONS:
        return min(usual_ms, group.fast_heartbeat_interval_ms)
    if wait_ms := group.assignment_wait_ms(turn.moment.now_ms):
        return min(usual_ms, max(wait_ms, group.fast_heartbeat_interval_ms))
    return usual_ms


def _set_deadlines(
    group: ConsumerGroup,
    member_id: str,
    subscriber: StoredMemberMetadata,
    current: CurrentAssignment,
    turn: DecisionEffects[Record],
    settings: GroupSettings,
) -> None:
    now_ms = turn.moment.now_ms
    group.sessions[member_id] = now_ms + settings.consumer_session_timeout_ms
    if current.state is not MemberState.UNREVOKED_PARTITIONS:
        group.revocation_deadlines.pop(member_id, None)
    elif member_id not in group.revocation_deadlines:
        group.revocation_deadlines[member_id] = now_ms + subscriber.rebalance_timeout_ms


def validate_leave_heartbeat(
    group: ConsumerGroup, request: ConsumerHeartbeat, turn: DecisionEffects[Record]
) -> bool:
    """Validate a leaving member's heartbeat, and return whether the member must be removed.

    A static member that sends epoch -2 leaves only temporarily. In that case, this appends a record
    that marks it as absent, and returns False.

    Raises UNKNOWN_MEMBER_ID, FENCED_INSTANCE_ID or INVALID_REQUEST.
    """
    if request.member_epoch not in (LEAVE_MEMBER_EPOCH, STATIC_LEAVE_EPOCH):
        raise ProtocolError(ErrorCode.INVALID_REQUEST, "invalid member epoch")
    group.check_member(request.member_id, request.instance_id)
    is_static = group.members[request.member_id].instance_id is not None
    if request.member_epoch == LEAVE_MEMBER_EPOCH or not is_static:
        return True
    current = group.current(request.member_id)
    if current.member_epoch != STATIC_LEAVE_EPOCH:
        left_state = replace(
            current, member_epoch=STATIC_LEAVE_EPOCH, previous_epoch=current.member_epoch
        )
        turn.append(group.current_assignment_record(request.member_id, left_state))
    return False


def restore_deadlines(group: ConsumerGroup, now_ms: int, settings: GroupSettings) -> None:
    """After loading, give every member a whole session time-out."""
    group.needs_downgrade_check = bool(group.members)
    for member_id, member in group.members.items():
        session_ms = settings.consumer_session_timeout_ms
        if member.classic is not None:
            session_ms = member.classic.session_timeout_ms
        group.sessions[member_id] = now_ms + session_ms
        current = group.current(member_id)
        if current.state is MemberState.UNREVOKED_PARTITIONS:
            group.revocation_deadlines[member_id] = now_ms + member.rebalance_timeout_ms
