"""Checks the heartbeats of streams members, and builds the records that add or remove members."""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import replace
from typing import Any

from broker.coordinators.groups.modern.group import (
    JOIN_MEMBER_EPOCH,
    LEAVE_MEMBER_EPOCH,
    STATIC_LEAVE_EPOCH,
    yield_before_join_or_leave,
)
from broker.coordinators.groups.modern.reconciliation import check_member_epoch
from broker.coordinators.groups.modern.records import (
    MemberState,
    ModernRecord,
)
from broker.coordinators.groups.streams.group import StreamsGroup
from broker.coordinators.groups.streams.reconciliation import apply_missed_promotions
from broker.coordinators.groups.streams.records import CurrentTasks, StoredMember
from broker.coordinators.groups.streams.requests import StreamsHeartbeat
from broker.coordinators.groups.streams.topology import ACTIVE_ROLE, NO_TASKS
from ottla.core.errors import ErrorCode, ProtocolError


def check_joining_member(group: StreamsGroup, request: StreamsHeartbeat, max_size: int) -> str:
    """Check a joining member. Return its id, or the former id of a static member that returns.

    Raises UNRELEASED_INSTANCE_ID, GROUP_MAX_SIZE_REACHED or INVALID_REQUEST.
    """
    member_id, topology = request.member_id, request.topology
    known_id = (request.instance_id and group.static_member_id(request.instance_id)) or member_id
    if known_id != member_id:
        if group.current(known_id).member_epoch != STATIC_LEAVE_EPOCH:
            raise ProtocolError(ErrorCode.UNRELEASED_INSTANCE_ID, "the instance id is in use")
        if member_id in group.members:
            raise ProtocolError(ErrorCode.INVALID_REQUEST, "the member id is in use")
    if known_id not in group.members and len(group.members) >= max_size:
        raise ProtocolError(
            ErrorCode.GROUP_MAX_SIZE_REACHED, f"group.streams.max.size allows {max_size} members"
        )
    is_stale = topology is not None and topology.topology_epoch < group.topology.topology_epoch
    if group.members and not is_stale and topology != group.topology:
        raise ProtocolError(
            ErrorCode.INVALID_REQUEST,
            "the group runs another topology: stop all instances, wait until the group is empty, "
            "and then start the new version",
        )
    return known_id


def check_existing_member(group: StreamsGroup, request: StreamsHeartbeat) -> None:
    """Check the heartbeat of a member that is in the group.

    Raises UNKNOWN_MEMBER_ID, FENCED_INSTANCE_ID, FENCED_MEMBER_EPOCH or INVALID_REQUEST.
    """
    group.check_member(request.member_id, request.instance_id)
    current = group.current(request.member_id)
    check_member_epoch(
        current, request.member_epoch, apply_missed_promotions(request.owned, current)
    )
    if request.process_id not in (None, group.members[request.member_id].process_id):
        raise ProtocolError(ErrorCode.INVALID_REQUEST, "only a joining member may set its process")
    for (subtopology_id, index), _ in request.owned or ():
        if index < 0 or subtopology_id not in group.topology.by_id:
            raise ProtocolError(
                ErrorCode.INVALID_REQUEST, "the member reports a task that is not in the topology"
            )


def updated_member(before: StoredMember | None, request: StreamsHeartbeat) -> StoredMember:
    """Return the member's stored properties with the heartbeat applied.

    Omitted fields keep their values.
    """
    if before is None or request.member_epoch == JOIN_MEMBER_EPOCH:
        before = StoredMember(request.instance_id)
    sent: dict[str, Any] = {
        "client_id": request.client_id,
        "client_host": request.client_host,
        "rack_id": request.rack_id,
        "rebalance_timeout_ms": request.rebalance_timeout_ms,
        "topology_epoch": request.topology and request.topology.topology_epoch,
        "process_id": request.process_id,
        "endpoint": request.endpoint,
        "tags": request.tags,
    }
    return replace(before, **{name: value for name, value in sent.items() if value is not None})


def member_records(
    group: StreamsGroup, known_id: str, member_id: str, member: StoredMember
) -> list[ModernRecord]:
    """Return the records that store a new or changed member.

    `known_id` differs from `member_id` if a static member returns under a new id. The member then
    takes over the target assignment of its former id.
    """
    stored = group.member_record(member_id, member)
    if known_id == member_id:
        return [] if group.members.get(member_id) == member else [stored]
    group.forget(known_id)
    target = group.target_assignment_record(member_id, group.targets.get(known_id, NO_TASKS))
    return [*group.member_tombstones([known_id]), stored, target]


def leave(group: StreamsGroup, request: StreamsHeartbeat) -> list[ModernRecord]:
    """Return the records for a member that leaves.

    A static member that sends epoch -2 is not removed, and keeps its tasks until its session
    expires.

    Raises UNKNOWN_MEMBER_ID or FENCED_INSTANCE_ID.
    """
    member_id = request.member_id
    group.check_member(member_id, request.instance_id)
    if request.member_epoch == LEAVE_MEMBER_EPOCH:
        return remove(group, [member_id])
    group.revocation_deadlines.pop(member_id, None)
    kept = group.current(member_id).assigned
    since = {task: 0 for task, role in kept if role == ACTIVE_ROLE}
    left_state = CurrentTasks(STATIC_LEAVE_EPOCH, 0, MemberState.STABLE, kept, NO_TASKS, since)
    return [group.current_assignment_record(member_id, left_state)]


def remove(group: StreamsGroup, member_ids: Collection[str]) -> list[ModernRecord]:
    """Return the records that remove members.

    Another member's next heartbeat reassigns the tasks.
    """
    yield_before_join_or_leave()
    for member_id in member_ids:
        group.forget(member_id)
    return [group.next_epoch_record(), *group.member_tombstones(member_ids)]
