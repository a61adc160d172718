"""Handles JoinGroup for a classic group: admits the member and starts a rebalance if needed.

Static members (KIP-345) and dynamic members of old clients join at once. All other new members join
in two steps: the client first receives an id, and then joins with it. A client that never receives
its id therefore leaves no member behind (KIP-394).

A *round* is the join phase of a rebalance. A *ticket* identifies a request that waits for its
response. A *turn* collects the records and responses that result from handling one request; the
runtime writes and sends them afterwards.

`request.fresh_member_id` is an id that the caller has generated, in case the member needs one.
`member.refresh` restarts the member's session time-out.
"""

from __future__ import annotations

from dataclasses import replace

from broker.coordinators.groups.classic.group import ClassicGroup
from broker.coordinators.groups.classic.member import Member, Protocols
from broker.coordinators.groups.classic.rebalance import (
    join_result,
    maybe_complete_join,
    prepare_rebalance,
    rebalance_in_progress_error,
)
from broker.coordinators.groups.classic.records import GroupRecord, member_overhead_bytes
from broker.coordinators.groups.classic.states import GroupState
from broker.coordinators.groups.classic.subscriptions import (
    CONSUMER_PROTOCOL_TYPE,
    subscribed_topics,
)
from broker.coordinators.groups.requests import JoinRequest, JoinResult
from broker.coordinators.groups.settings import GroupSettings
from broker.coordinators.groups.stored import Record
from broker.coordinators.runtime.machine import DecisionEffects, RequestTicket
from ottla.core.errors import ErrorCode, ProtocolError

PENDING_MEMBERS_MAX = 10_000
"""The most member ids per group that were sent to clients but not yet used to join.

Further clients are rejected with GROUP_MAX_SIZE_REACHED.
"""


def decide_join(
    group: ClassicGroup,
    request: JoinRequest,
    ticket: RequestTicket,
    turn: DecisionEffects[Record],
    settings: GroupSettings,
) -> None:
    """Respond to JoinGroup at once, or when the rebalance round ends.

    MEMBER_ID_REQUIRED is part of the result, together with the new id. Raises one of these errors
    before anything has changed: GROUP_MAX_SIZE_REACHED, INCONSISTENT_GROUP_PROTOCOL,
    UNKNOWN_MEMBER_ID, FENCED_INSTANCE_ID.
    """
    existing = group.members.get(
        request.member_id or group.static_ids.get(request.instance_id or "", "")
    )
    if not _has_capacity(group, request, existing, settings):
        raise ProtocolError(ErrorCode.GROUP_MAX_SIZE_REACHED)
    if not group.supports(request.protocol_type, request.protocols, existing):
        raise ProtocolError(
            ErrorCode.INCONSISTENT_GROUP_PROTOCOL,
            f"the group's protocol type is {group.protocol_type!r}; no protocol is common to all",
        )
    member = _known_member(group, request)
    if member is None:
        _join_new_member(group, request, ticket, turn, settings)
    elif request.member_id == "":
        _replace_static_member(group, member, request, ticket, turn, settings)
    else:
        _rejoin(group, member, request, ticket, turn, settings)


def _known_member(group: ClassicGroup, request: JoinRequest) -> Member | None:
    """Return the existing member that sent the request, or None for a new one."""
    if request.member_id == "":
        current = group.static_ids.get(request.instance_id or "")
        return None if current is None else group.members[current]
    if request.instance_id is None and request.member_id in group.pending:
        return None
    return group.member(request.member_id, request.instance_id)


def _has_capacity(
    group: ClassicGroup, request: JoinRequest, existing: Member | None, settings: GroupSettings
) -> bool:
    """Whether the member fits the group, by group.max.size and by the size of its record."""
    if existing is None:
        if len(group.pending) >= PENDING_MEMBERS_MAX and request.member_id == "":
            return False
        count = len(group.members)
        if group.state is GroupState.PREPARING_REBALANCE and count >= settings.max_size:
            # Members that have not joined again yet lose their place to faster ones.
            count = sum(member.has_joined for member in group.members.values())
        if count >= settings.max_size:
            return False
    size = group.members_record_bytes_max - (0 if existing is None else existing.record_bytes)
    size += max((len(metadata) for _, metadata in request.protocols), default=0)
    member_id = request.member_id or request.fresh_member_id
    size += member_overhead_bytes(member_id, request.instance_id, request.client_id)
    return size <= settings.record_bytes_max


def _join_new_member(
    group: ClassicGroup,
    request: JoinRequest,
    ticket: RequestTicket,
    turn: DecisionEffects[Record],
    settings: GroupSettings,
) -> None:
    is_dynamic = request.instance_id is None
    if request.member_id == "" and is_dynamic and request.requires_known_member_id:
        # The id is reserved for one session time-out, and an open round waits for it.
        group.pending[request.fresh_member_id] = turn.moment.now_ms + request.session_timeout_ms
        turn.respond(
            ticket,
            JoinResult(request.fresh_member_id, error=ErrorCode.MEMBER_ID_REQUIRED),
        )
        return
    member_id = request.member_id or request.fresh_member_id
    group.pending.pop(member_id, None)
    if not group.members:
        group.protocol_type = request.protocol_type
    member = Member.from_request(member_id, request)
    group.add(member)
    if group.leader_id is None:
        group.leader_id = member_id
    reason = _rebalance_reason(request, "joins")
    _park_join_request(group, member, ticket, turn, settings, reason, "member_joined")


def _replace_static_member(
    group: ClassicGroup,
    member: Member,
    request: JoinRequest,
    ticket: RequestTicket,
    turn: DecisionEffects[Record],
    settings: GroupSettings,
) -> None:
    """Give a restarted static member a new id, and fence all users of its old one.

    In a stable group, nothing else happens if the member still subscribes to the same topics. A
    record moves its assignment to the new id, and no other member notices.
    """
    stored, former_id = group.stored, member.member_id
    is_same_subscription = _is_same_subscription(group, member, request.protocols)
    if member.join_ticket is not None:
        turn.respond(member.join_ticket, ProtocolError(ErrorCode.FENCED_INSTANCE_ID))
    if member.sync_ticket is not None:
        turn.respond(member.sync_ticket, ProtocolError(ErrorCode.FENCED_INSTANCE_ID))
    member.join_ticket = member.sync_ticket = None
    group.replace_static_member_id(member, request.fresh_member_id)
    _update_member(group, member, request)
    reason = _rebalance_reason(request, f"(instance {request.instance_id}) replaces {former_id}")
    if group.state is not GroupState.STABLE or stored is None:
        _park_join_request(group, member, ticket, turn, settings, reason, "member_replaced")
        return
    if not is_same_subscription or group.select_protocol() != group.protocol:
        _park_join_request(group, member, ticket, turn, settings, reason, "member_replaced")
        return
    member.refresh(turn.moment.now_ms)
    replaced = replace(
        stored,
        leader_id=group.leader_id,
        state_timestamp_ms=turn.moment.timestamp_ms,
        members=tuple(
            other.to_stored(
                stored.protocol,
                group.assignments.get(former_id if other is member else other.member_id, b""),
            )
            for other in group.members.values()
        ),
    )
    turn.append(GroupRecord(group.group_id, replaced))
    is_leader = group.leader_id == member.member_id
    if request.supports_skipping_assignment:
        response = join_result(replaced, member.member_id, skip_assignment=is_leader)
    else:
        # An old client that learns that it is the leader would compute a new assignment. To prevent
        # that, the response reports the leader's id from before the replacement.
        response = JoinResult(
            member_id=member.member_id,
            generation=replaced.generation,
            protocol_type=replaced.protocol_type,
            protocol=replaced.protocol,
            leader_id=stored.leader_id or "",
        )
    turn.respond(ticket, response)


def _is_same_subscription(group: ClassicGroup, member: Member, protocols: Protocols) -> bool:
    """Whether a restarted member subscribes to the same topics.

    Kafka compares only the chosen protocol, and so misses a changed list of topics. This function
    compares the topics instead of the subscriptions' raw bytes, because the bytes also contain the
    partitions that the member owned, and a restarted member owns none.
    """
    if group.protocol_type != CONSUMER_PROTOCOL_TYPE or group.protocol is None:
        return True
    before = subscribed_topics(member.metadata(group.protocol))
    after = subscribed_topics(dict(protocols).get(group.protocol, b""))
    return before is None or before == after


def _rejoin(
    group: ClassicGroup,
    member: Member,
    request: JoinRequest,
    ticket: RequestTicket,
    turn: DecisionEffects[Record],
    settings: GroupSettings,
) -> None:
    """Handle JoinGroup from a current member: repeat the last response, or add it to a round."""
    stored = group.stored
    is_leader = stored is not None and stored.leader_id == member.member_id
    is_changed = member.protocols != request.protocols
    repeats_response = not is_changed and (
        # The member did not receive the first response.
        group.state is GroupState.COMPLETING_REBALANCE
        # A leader that joins again wants to compute a new assignment, so it starts a rebalance
        # instead.
        or (group.state is GroupState.STABLE and not is_leader)
    )
    if repeats_response and stored is not None:
        member.session_timeout_ms = request.session_timeout_ms
        member.rebalance_timeout_ms = request.rebalance_timeout_ms
        member.refresh(turn.moment.now_ms)
        turn.respond(ticket, join_result(stored, member.member_id))
        return
    what = "changed its metadata" if is_changed else "leads and joins again"
    _update_member(group, member, request)
    reason = _rebalance_reason(request, what, member.member_id)
    _park_join_request(group, member, ticket, turn, settings, reason, "member_rejoined")


def _update_member(group: ClassicGroup, member: Member, request: JoinRequest) -> None:
    group.update(member, request.protocols, request.client_id)
    if len(group.members) == 1:
        group.protocol_type = request.protocol_type
    member.client_host = request.client_host
    member.session_timeout_ms = request.session_timeout_ms
    member.rebalance_timeout_ms = request.rebalance_timeout_ms


def _park_join_request(
    group: ClassicGroup,
    member: Member,
    ticket: RequestTicket,
    turn: DecisionEffects[Record],
    settings: GroupSettings,
    reason: str,
    cause: str,
) -> None:
    """Park the JoinGroup request in the open round, and start a round if none is open.

    The round ends if this member was the last to join.

    `reason` is a text for the node's log, and `cause` is a label of the metrics.
    """
    if member.join_ticket is not None:
        # The client has sent a second request, so nobody waits for the response to the first.
        turn.respond(member.join_ticket, rebalance_in_progress_error())
        member.join_ticket = None
    if group.join_round is None:
        prepare_rebalance(group, turn, settings, reason, cause)
    else:
        group.join_round.has_new_member = True
        turn.note(f"group {group.group_id}: in the open round: {reason}")
    member.join_ticket = ticket
    member.has_joined = True
    member.refresh(turn.moment.now_ms)
    maybe_complete_join(group, turn)


def _rebalance_reason(request: JoinRequest, what: str, member_id: str = "") -> str:
    joining_id = member_id or request.member_id or request.fresh_member_id
    client_reason = f" ({request.reason})" if request.reason else ""
    return f"{joining_id} {what}{client_reason}"
