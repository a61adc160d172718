"""Members of the classic protocol in a consumer group (KIP-848), while the group migrates.

The coordinator assigns partitions to these members too. JoinGroup advances a member by one
reconciliation step and responds at once. The member epoch is its generation, and no member is the
leader. SyncGroup returns the member's partitions. Heartbeat returns REBALANCE_IN_PROGRESS when the
next step is due.

A *reconciliation step* moves a member towards its target assignment: the member either revokes
partitions, or receives those that have become free. A *ticket* identifies the request to respond
to, and a *turn* collects the resulting records and responses.

A member in state UNREVOKED_PARTITIONS must still give up partitions. One in UNRELEASED_PARTITIONS
waits for partitions that others own. `view.topics` maps a topic's name to (id, partition count).
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from broker.coordinators.groups.classic.subscriptions import (
    CONSUMER_PROTOCOL_TYPE,
    encode_assignment,
    read_subscription,
)
from broker.coordinators.groups.consumer.group import ConsumerGroup
from broker.coordinators.groups.consumer.heartbeat import check_group_max_size
from broker.coordinators.groups.consumer.records import (
    ClassicMemberState,
    CurrentAssignment,
    StoredMemberMetadata,
)
from broker.coordinators.groups.consumer.step import (
    MemberUpdate,
    apply_member_update,
    refresh_topic_metadata,
)
from broker.coordinators.groups.kind import TopicsView
from broker.coordinators.groups.modern.records import MemberState, TopicPartitions
from broker.coordinators.groups.requests import (
    HeartbeatRequest,
    JoinRequest,
    JoinResult,
    LeaveRequest,
    SyncRequest,
    SyncResult,
)
from broker.coordinators.groups.settings import GroupSettings
from broker.coordinators.groups.stored import Record
from broker.coordinators.runtime.machine import DecisionEffects, RequestTicket
from broker.coordinators.runtime.partitions import by_topic
from ottla.core.errors import ErrorCode, ProtocolError
from storage.process.slicing import paced

PENDING_MEMBERS_MAX: Final = 10_000


def decide_join(
    group: ConsumerGroup,
    request: JoinRequest,
    view: TopicsView,
    ticket: RequestTicket,
    turn: DecisionEffects[Record],
    settings: GroupSettings,
) -> None:
    """Add a classic member to the group, or advance it towards its target assignment.

    Raises INCONSISTENT_GROUP_PROTOCOL, UNKNOWN_MEMBER_ID, FENCED_INSTANCE_ID,
    GROUP_MAX_SIZE_REACHED or INVALID_REQUEST.
    """
    if settings.consumer_migration_policy == "disabled":
        raise ProtocolError(
            ErrorCode.INCONSISTENT_GROUP_PROTOCOL,
            "the group uses the consumer protocol; group.consumer.migration.policy is disabled",
        )
    if request.protocol_type != CONSUMER_PROTOCOL_TYPE or not request.protocols:
        raise ProtocolError(ErrorCode.INCONSISTENT_GROUP_PROTOCOL, "the members are consumers")
    _check_protocols(group, request)
    now_ms = turn.moment.now_ms
    is_new_member = request.member_id == ""
    if is_new_member and request.instance_id is None and request.requires_known_member_id:
        check_group_max_size(group, request.fresh_member_id, settings)
        if len(group.pending) >= PENDING_MEMBERS_MAX:
            raise ProtocolError(ErrorCode.GROUP_MAX_SIZE_REACHED)
        group.pending[request.fresh_member_id] = now_ms + request.session_timeout_ms
        required = JoinResult(request.fresh_member_id, error=ErrorCode.MEMBER_ID_REQUIRED)
        turn.respond(ticket, required)
        return
    member_id, former_id = _resolve_member_id(group, request, settings)
    subscription = read_subscription(request.protocols[0][1])
    if subscription is None:
        raise ProtocolError(
            ErrorCode.INCONSISTENT_GROUP_PROTOCOL, "the subscription cannot be read"
        )
    subscriber = StoredMemberMetadata(
        instance_id=request.instance_id,
        rack_id=subscription.rack_id,
        client_id=request.client_id,
        client_host=request.client_host,
        topics=tuple(sorted(set(subscription.topics))),
        rebalance_timeout_ms=request.rebalance_timeout_ms,
        assignor=None,
        classic=ClassicMemberState(request.session_timeout_ms, request.protocols),
    )
    owned = partitions_by_topic_id(
        ((t.topic, index) for t in subscription.owned_partitions for index in t.partitions), view
    )
    update = MemberUpdate(member_id, former_id, subscriber, owned)
    next_state = apply_member_update(group, update, view, turn, settings)
    group.pending.pop(member_id, None)
    group.sessions[member_id] = now_ms + request.session_timeout_ms
    # For a classic member, this deadline also limits the wait for its next SyncGroup or JoinGroup.
    group.revocation_deadlines[member_id] = now_ms + request.rebalance_timeout_ms
    turn.respond(
        ticket,
        JoinResult(
            member_id=member_id,
            generation=next_state.member_epoch,
            protocol_type=CONSUMER_PROTOCOL_TYPE,
            protocol=request.protocols[0][0],
        ),
    )


def _resolve_member_id(
    group: ConsumerGroup, request: JoinRequest, settings: GroupSettings
) -> tuple[str, str | None]:
    """Return the member id, and the id of the static member that it replaces, if any.

    A joining client replaces the member with the same instance id, even if that member uses the
    consumer protocol and has not left. The alternative is to respond with UNRELEASED_INSTANCE_ID,
    but that error is fatal to a classic client.
    """
    if request.member_id:
        if request.member_id in group.pending and request.instance_id is None:
            check_group_max_size(group, request.member_id, settings)
        else:
            group.check_member(request.member_id, request.instance_id)
        return request.member_id, None
    former_id = None
    if request.instance_id is not None:
        former_id = group.static_member_id(request.instance_id)
    if former_id is None:
        check_group_max_size(group, request.fresh_member_id, settings)
    return request.fresh_member_id, former_id


def _check_protocols(group: ConsumerGroup, request: JoinRequest) -> None:
    """Check that all classic members share a protocol, in case the group becomes a classic one."""
    joining_id = request.member_id or (
        request.instance_id and group.static_member_id(request.instance_id)
    )
    common = {name for name, _ in request.protocols}
    for other_id, member in group.members.items():
        if member.classic is not None and other_id != joining_id:
            common &= {name for name, _ in member.classic.protocols}
    if not common:
        raise ProtocolError(
            ErrorCode.INCONSISTENT_GROUP_PROTOCOL, "no protocol is common to all classic members"
        )


def decide_sync(
    group: ConsumerGroup,
    request: SyncRequest,
    view: TopicsView,
    ticket: RequestTicket,
    turn: DecisionEffects[Record],
) -> None:
    """Send a member its partitions.

    Raises UNKNOWN_MEMBER_ID, FENCED_INSTANCE_ID, ILLEGAL_GENERATION, INCONSISTENT_GROUP_PROTOCOL or
    REBALANCE_IN_PROGRESS.
    """
    classic, current = _checked_classic_member(
        group, request.member_id, request.instance_id, request.generation
    )
    name, metadata = classic.protocols[0]
    if request.protocol_type not in (None, CONSUMER_PROTOCOL_TYPE) or request.protocol not in (
        None,
        name,
    ):
        raise ProtocolError(ErrorCode.INCONSISTENT_GROUP_PROTOCOL)
    is_unrevoked = current.state is MemberState.UNREVOKED_PARTITIONS
    now_ms = turn.moment.now_ms
    if (
        _member_epoch_after_join(group, group.group_epoch, now_ms) > current.member_epoch
        and not is_unrevoked
    ):
        raise ProtocolError(ErrorCode.REBALANCE_IN_PROGRESS)
    group.sessions[request.member_id] = now_ms + classic.session_timeout_ms
    if not is_unrevoked:
        group.revocation_deadlines.pop(request.member_id, None)
    assignment = encode_assignment(partitions_by_topic_name(current.assigned, view), metadata)
    turn.respond(ticket, SyncResult(CONSUMER_PROTOCOL_TYPE, name, assignment))


def decide_heartbeat(
    group: ConsumerGroup,
    request: HeartbeatRequest,
    view: TopicsView,
    ticket: RequestTicket,
    turn: DecisionEffects[Record],
    settings: GroupSettings,
) -> None:
    """Extend a session.

    Raises UNKNOWN_MEMBER_ID, FENCED_INSTANCE_ID or ILLEGAL_GENERATION. If the next step is due, the
    session is extended and the response is REBALANCE_IN_PROGRESS, which tells the member to join
    again.
    """
    member_id = request.member_id
    classic, current = _checked_classic_member(
        group, member_id, request.instance_id, request.generation
    )
    now_ms = turn.moment.now_ms
    epoch = _member_epoch_after_join(
        group, refresh_topic_metadata(group, view, turn, settings), now_ms
    )
    group.sessions[member_id] = now_ms + classic.session_timeout_ms
    is_due = epoch > current.member_epoch or current.state is MemberState.UNREVOKED_PARTITIONS
    if not is_due and current.state is MemberState.UNRELEASED_PARTITIONS:
        missing = group.targets.get(member_id, frozenset()) - current.assigned
        is_due = any(group.is_free(member_id, partition) for partition in missing)
    if not is_due:
        turn.respond(ticket, None)
        return
    rebalance_ms = group.members[member_id].rebalance_timeout_ms
    group.revocation_deadlines.setdefault(member_id, now_ms + rebalance_ms)
    turn.respond(ticket, ProtocolError(ErrorCode.REBALANCE_IN_PROGRESS))


def _member_epoch_after_join(group: ConsumerGroup, group_epoch: int, now_ms: int) -> int:
    """Return the member epoch that a JoinGroup would result in.

    A large group delays its next assignment, so that one assignment covers a burst of changes.
    During that delay, this is the epoch of the current assignment. Otherwise members would rejoin
    again and again.
    """
    return group.assignment_epoch if group.assignment_wait_ms(now_ms) else group_epoch


def validate_leaving_members(
    group: ConsumerGroup, request: LeaveRequest
) -> tuple[list[ErrorCode], list[str]]:
    """Return a code for each leaving member, and the ids of the members to remove.

    The codes are NONE, UNKNOWN_MEMBER_ID and FENCED_INSTANCE_ID."""
    codes: list[ErrorCode] = []
    removed_ids: dict[str, None] = {}
    for leaving in paced(request.members):
        member_id: str | None = leaving.member_id
        if not member_id:
            member_id = group.static_member_id(leaving.instance_id or "")
        elif leaving.instance_id is None and group.pending.pop(member_id, None) is not None:
            codes.append(ErrorCode.NONE)
            continue
        try:
            group.check_member(member_id or "", leaving.instance_id)
        except ProtocolError as error:
            codes.append(error.code)
            continue
        codes.append(ErrorCode.NONE)
        removed_ids[member_id or ""] = None
    return codes, list(removed_ids)


def _checked_classic_member(
    group: ConsumerGroup, member_id: str, instance_id: str | None, generation: int
) -> tuple[ClassicMemberState, CurrentAssignment]:
    group.check_member(member_id, instance_id)
    classic = group.members[member_id].classic
    if classic is None:
        raise ProtocolError(ErrorCode.UNKNOWN_MEMBER_ID, "the member uses the consumer protocol")
    current = group.current(member_id)
    if generation != current.member_epoch:
        raise ProtocolError(
            ErrorCode.ILLEGAL_GENERATION, f"the generation is {current.member_epoch}"
        )
    return classic, current


def partitions_by_topic_id(
    partitions: Iterable[tuple[str, int]], view: TopicsView
) -> TopicPartitions:
    """Replace topic names by ids. Partitions that the cluster does not have are left out."""
    return frozenset(
        (view.topics[topic][0], index)
        for topic, index in partitions
        if topic in view.topics and 0 <= index < view.topics[topic][1]
    )


def partitions_by_topic_name(
    partitions: TopicPartitions, view: TopicsView
) -> list[tuple[str, list[int]]]:
    """Group partitions by topic name, sorted.

    Topics that the cluster does not have are left out.
    """
    names = view.names
    topics = [(names[t], indexes) for t, indexes in by_topic(partitions) if t in names]
    return sorted(topics)
