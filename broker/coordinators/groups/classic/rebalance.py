"""Runs the join phase (a *round*) of a classic rebalance, up to the next generation.

A round ends when all members have joined, or at its deadline. At the end, one record stores the
generation, the chosen protocol and the members. The responses to JoinGroup wait until that record
is committed. (Kafka stores a generation only with its assignment.) Two coordinators therefore never
create the same generation. A coordinator that takes over between JoinGroup and SyncGroup finds the
members in the log.

A *turn* collects the records and responses that result from handling one request or deadline. The
runtime applies the records to the group only after the handler has returned. A function therefore
cannot read the effect of its own record, and appends at most one, as its last step.

`member.refresh` restarts the member's session time-out. `paced` lets the event loop run during a
long loop.
"""

from __future__ import annotations

from collections.abc import Iterable

from broker.coordinators.groups.classic.group import ClassicGroup, JoinPhase
from broker.coordinators.groups.classic.member import Member
from broker.coordinators.groups.classic.records import GroupRecord, StoredGroup
from broker.coordinators.groups.classic.states import GroupState
from broker.coordinators.groups.requests import JoinedMember, JoinResult
from broker.coordinators.groups.settings import GroupSettings
from broker.coordinators.groups.stored import Record
from broker.coordinators.runtime.machine import DecisionEffects
from ottla.core.errors import ErrorCode, ProtocolError
from storage.process.slicing import paced


def rebalance_in_progress_error() -> ProtocolError:
    return ProtocolError(ErrorCode.REBALANCE_IN_PROGRESS)


def unknown_member_error() -> ProtocolError:
    return ProtocolError(ErrorCode.UNKNOWN_MEMBER_ID)


def prepare_rebalance(
    group: ClassicGroup,
    turn: DecisionEffects[Record],
    settings: GroupSettings,
    reason: str,
    cause: str,
) -> None:
    """Start a round, in which all members must join again. `cause` is a label of the metrics.

    The first round of an empty group lasts for group.initial.rebalance.delay.ms. Each new member
    postpones its end, up to the rebalance time-out. Members that start at about the same time
    therefore cause one rebalance instead of one each (KIP-134).
    """
    now_ms = turn.moment.now_ms
    limit_ms = now_ms + group.rebalance_timeout_ms
    join_round = JoinPhase(limit_ms, limit_ms)
    if group.state is GroupState.EMPTY:
        join_round.delay_ms = settings.initial_rebalance_delay_ms
        join_round.deadline_ms = min(now_ms + join_round.delay_ms, limit_ms)
    for member in group.members.values():
        if member.sync_ticket is not None:
            turn.respond(member.sync_ticket, rebalance_in_progress_error())
            member.sync_ticket = None
            member.refresh(now_ms)
    group.sync_pending.clear()
    group.sync_deadline_ms = None
    group.join_round = join_round
    group.rebalance_reason = reason
    group.move(GroupState.PREPARING_REBALANCE)
    turn.count("rebalances", cause)
    turn.note(f"group {group.group_id}: generation {group.generation} is rebalanced: {reason}")


def maybe_complete_join(group: ClassicGroup, turn: DecisionEffects[Record]) -> bool:
    """End the round if all members have joined, or if its deadline has passed.

    Returns whether the round has ended.
    """
    join_round = group.join_round
    if join_round is None:
        return False
    now_ms = turn.moment.now_ms
    # Only the first round of an empty group has a delay. Later rounds may end early.
    if join_round.delay_ms is None:
        if now_ms < join_round.deadline_ms and not group.all_joined:
            return False
    else:
        if now_ms >= join_round.deadline_ms and join_round.has_new_member:
            join_round.has_new_member = False
            join_round.deadline_ms = min(now_ms + join_round.delay_ms, join_round.limit_ms)
        if now_ms < join_round.deadline_ms:
            return False
    return _complete_join(group, join_round, turn)


def _complete_join(
    group: ClassicGroup, join_round: JoinPhase, turn: DecisionEffects[Record]
) -> bool:
    """End the round, and store the next generation. Returns False if the round must continue."""
    now_ms = turn.moment.now_ms
    late = [m for m in group.members.values() if not m.has_joined and not m.is_static]
    for member in late:
        group.remove(member)
    if late:
        turn.note(
            f"group {group.group_id}: removed for not joining in time: "
            + ", ".join(member.member_id for member in late)
        )
    if group.members and not _elect_leader(group):
        # Only static members are left, and none has joined. Wait until their sessions expire.
        join_round.deadline_ms = now_ms + max(group.rebalance_timeout_ms, 1)
        join_round.delay_ms = None
        return False
    group.join_round = None
    protocol = group.select_protocol() if group.members else None
    stored = StoredGroup(
        protocol_type=group.protocol_type or "",
        generation=group.next_generation,
        protocol=protocol,
        leader_id=group.leader_id,
        state_timestamp_ms=turn.moment.timestamp_ms,
        members=tuple(member.to_stored(protocol, b"") for member in paced(group.members.values())),
    )
    turn.append(GroupRecord(group.group_id, stored))
    if group.members:
        turn.note(
            f"group {group.group_id}: generation {stored.generation} has {len(stored.members)} "
            f"members, protocol {protocol}, leader {stored.leader_id}"
        )
    for member in paced(group.members.values()):
        if member.join_ticket is not None:
            turn.respond(member.join_ticket, join_result(stored, member.member_id))
            member.join_ticket = None
        member.has_joined = False
        member.is_new = False
        member.refresh(now_ms)
    if group.members:
        group.start_sync_timeout(now_ms)
    return True


def _elect_leader(group: ClassicGroup) -> bool:
    """Choose a leader among the joined members.

    The former leader is kept if its JoinGroup request is waiting. Returns False if no member has
    joined.
    """
    leader = group.members.get(group.leader_id or "")
    if leader is not None and leader.join_ticket is not None:
        return True
    candidates = [member for member in group.members.values() if member.join_ticket is not None]
    if not candidates:
        # No request is waiting. Fall back to members that joined and then lost their connection,
        # since they may reconnect and ask again.
        candidates = [member for member in group.members.values() if member.has_joined]
    if not candidates:
        return False
    group.leader_id = candidates[0].member_id
    return True


def join_result(
    stored: StoredGroup, member_id: str, *, skip_assignment: bool = False
) -> JoinResult:
    """Return the JoinGroup result for a member. The leader's result has all members' metadata."""
    members: tuple[JoinedMember, ...] = ()
    if member_id == stored.leader_id:
        members = tuple(
            JoinedMember(member.member_id, member.instance_id, member.subscription)
            for member in stored.members
        )
    return JoinResult(
        member_id=member_id,
        generation=stored.generation,
        protocol_type=stored.protocol_type,
        protocol=stored.protocol,
        leader_id=stored.leader_id or "",
        members=members,
        skip_assignment=skip_assignment,
    )


def remove_members(
    group: ClassicGroup,
    members: Iterable[Member],
    turn: DecisionEffects[Record],
    settings: GroupSettings,
    reason: str,
    cause: str,
) -> None:
    """Remove members, and respond to their waiting requests with UNKNOWN_MEMBER_ID."""
    was_changed = False
    for member in members:
        was_changed = True
        if member.join_ticket is not None:
            turn.respond(member.join_ticket, unknown_member_error())
        if member.sync_ticket is not None:
            turn.respond(member.sync_ticket, unknown_member_error())
        group.remove(member)
    if was_changed and group.state in (GroupState.STABLE, GroupState.COMPLETING_REBALANCE):
        prepare_rebalance(group, turn, settings, reason, cause)
    maybe_complete_join(group, turn)


def expire(group: ClassicGroup, turn: DecisionEffects[Record], settings: GroupSettings) -> None:
    """Apply all deadlines that have passed: those of unused member ids, of sessions, of SyncGroup
    and of the round.
    """
    now_ms = turn.moment.now_ms
    if group.lacks_leader_and_rebalance:
        prepare_rebalance(group, turn, settings, "it was a consumer group", "protocol_changed")
    for member_id in [m for m, deadline_ms in group.pending.items() if deadline_ms <= now_ms]:
        del group.pending[member_id]
    expired = [
        member
        for member in group.members.values()
        if member.deadline_ms is not None and member.deadline_ms <= now_ms
    ]
    reason = f"the session of {', '.join(m.member_id for m in expired)} expired"
    if group.sync_deadline_ms is not None and group.sync_deadline_ms <= now_ms:
        group.sync_deadline_ms = None
        unsynced = [m for m in group.members.values() if m.member_id in group.sync_pending]
        already_expired = set(expired)
        unsynced = [member for member in unsynced if member not in already_expired]
        if unsynced:
            reason = f"{', '.join(m.member_id for m in unsynced)} did not ask for an assignment"
            expired += unsynced
    if expired:
        remove_members(group, expired, turn, settings, reason, "member_expired")
    else:
        maybe_complete_join(group, turn)
