"""Handles ShareGroupHeartbeat, with which members join a share group, stay in it and leave it.

A *target* is the set of partitions that the assignor has chosen for a member. Members share
partitions, so nothing has to be revoked first, and a member receives its whole target at once. A
target contains only partitions whose delivery state is initialized at the share coordinator.

A *turn* is one decision of the coordinator, and collects its records and responses. A new group
epoch is always its first record. If only some of its batches reach the log, the group epoch is
ahead of the targets, and the next heartbeat computes them again.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Final
from zlib import crc32

from broker.coordinators.groups.kind import TopicsView
from broker.coordinators.groups.modern.group import (
    JOIN_MEMBER_EPOCH,
    pregroup_by_topic,
    yield_before_join_or_leave,
)
from broker.coordinators.groups.modern.records import (
    NO_PARTITIONS,
    StoredGroupEpoch,
    TopicPartitions,
)
from broker.coordinators.groups.settings import GroupSettings
from broker.coordinators.groups.stored import Record
from broker.coordinators.runtime.machine import DecisionEffects
from broker.shares.groups.assignor import assign
from broker.shares.groups.group import ShareGroup, subscribed_names
from broker.shares.groups.records import CurrentAssignment, StoredMember
from broker.shares.groups.requests import ShareHeartbeat, ShareHeartbeatResult
from broker.shares.groups.state_plans import REINITIALIZE_INTERVAL_MS, with_planned_topics
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.identifiers import Uuid

FAST_HEARTBEAT_INTERVAL_MS_MIN: Final = 100
SUBSCRIPTIONS_MAX: Final = 100_000
"""The most pairs of a member and a subscribed topic in one group. It bounds the assignor's work."""


def decide_heartbeat(
    group: ShareGroup,
    request: ShareHeartbeat,
    view: TopicsView,
    turn: DecisionEffects[Record],
    settings: GroupSettings,
) -> ShareHeartbeatResult:
    """Respond to a member that joins or stays.

    Raises UNKNOWN_MEMBER_ID, FENCED_MEMBER_EPOCH, GROUP_MAX_SIZE_REACHED or INVALID_REQUEST.
    """
    member_id, now_ms = request.member_id, turn.moment.now_ms
    _check_member(group, request, settings)
    previous_member = group.members.get(member_id)
    member = _updated_member(previous_member, request)
    members: Mapping[str, StoredMember] = group.members
    is_changed = previous_member is None or previous_member.topics != member.topics
    if is_changed:
        yield_before_join_or_leave()
        members = {**members, member_id: member}
        _check_subscription(group, member, members, view, settings)

    group_epoch, target_epoch, topics = group.group_epoch, group.assignment_epoch, {}
    wait_ms = group.assignment_wait_ms(now_ms)
    is_assignment_due = group_epoch > target_epoch and not wait_ms
    if is_changed or view.version != group.view_version or is_assignment_due:
        topics = _assignable_topics(group, subscribed_names(members.values()), view, now_ms)
        metadata_hash = crc32(repr(topics).encode()) + 1
        if is_changed or metadata_hash != group.stored.metadata_hash:
            group_epoch += 1
            turn.append(group.epoch_record(StoredGroupEpoch(group_epoch, metadata_hash)))
    if member != previous_member:
        turn.append(group.member_record(member_id, member))
    targets = group.targets
    if group_epoch > target_epoch and not wait_ms:
        targets, target_epoch = _append_targets(group, members, topics, turn), group_epoch
        turn.append(group.target_epoch_record(group_epoch))
        group.delay_next_assignment(targets, settings.share_assignment_interval_ms)

    former = current = group.current(member_id)
    if former.member_epoch != target_epoch:
        current = CurrentAssignment(
            target_epoch, former.member_epoch, targets.get(member_id, NO_PARTITIONS)
        )
        turn.append(group.current_assignment_record(member_id, current))
    group.sessions[member_id] = now_ms + settings.share_session_timeout_ms
    # Omit the assignment only if the member is known to have it. A client that lost a response
    # sends its topics again, or its previous epoch.
    member_has_assignment = (
        request.topics is None
        and request.member_epoch == former.member_epoch
        and current.assigned == former.assigned
    )
    interval_ms = _heartbeat_interval_ms(group, now_ms, settings)
    if group_epoch > target_epoch:
        interval_ms = min(interval_ms, max(wait_ms, FAST_HEARTBEAT_INTERVAL_MS_MIN))
    return ShareHeartbeatResult(
        member_id,
        target_epoch,
        interval_ms,
        None if member_has_assignment else current.assigned,
        needs_state_planning=group.work_due_ms <= now_ms,
    )


def remove_members(
    group: ShareGroup, member_ids: Iterable[str], turn: DecisionEffects[Record]
) -> None:
    """Remove members. The next heartbeat of any other member computes a new target."""
    yield_before_join_or_leave()
    turn.records += [group.next_epoch_record(), *group.member_tombstones(member_ids)]


def _check_member(group: ShareGroup, request: ShareHeartbeat, settings: GroupSettings) -> None:
    if request.member_id in group.members:
        current = group.current(request.member_id)
        if request.member_epoch not in (
            JOIN_MEMBER_EPOCH,
            current.member_epoch,
            current.previous_epoch,
        ):
            raise ProtocolError(
                ErrorCode.FENCED_MEMBER_EPOCH, f"the member is in epoch {current.member_epoch}"
            )
    elif request.member_epoch != JOIN_MEMBER_EPOCH:
        raise ProtocolError(ErrorCode.UNKNOWN_MEMBER_ID)
    elif len(group.members) >= settings.share_max_size:
        raise ProtocolError(
            ErrorCode.GROUP_MAX_SIZE_REACHED,
            f"the group has {len(group.members)} members; raise group.share.max.size for more",
        )


def _updated_member(before: StoredMember | None, request: ShareHeartbeat) -> StoredMember:
    before = before or StoredMember(None, "", "", ())
    return StoredMember(
        request.rack_id or before.rack_id,
        request.client_id,
        request.client_host,
        before.topics if request.topics is None else tuple(sorted(set(request.topics))),
    )


def _check_subscription(
    group: ShareGroup,
    member: StoredMember,
    members: Mapping[str, StoredMember],
    view: TopicsView,
    settings: GroupSettings,
) -> None:
    """Raise INVALID_REQUEST if the subscriptions exceed a limit."""
    size = sum(len(name.encode()) + 3 for name in member.topics)
    if size > settings.record_bytes_max // 4:
        raise ProtocolError(
            ErrorCode.INVALID_REQUEST, f"the subscription has {size} bytes, too many for a record"
        )
    if sum(len(other.topics) for other in members.values()) > SUBSCRIPTIONS_MAX:
        raise ProtocolError(
            ErrorCode.INVALID_REQUEST,
            f"the members have more than {SUBSCRIPTIONS_MAX} subscriptions; use several groups",
        )
    # This is called only for its check that the partitions fit into the group's record.
    with_planned_topics(group.topics, subscribed_names(members.values()), view, settings)


def _assignable_topics(
    group: ShareGroup, names: frozenset[str], view: TopicsView, now_ms: int
) -> dict[str, tuple[Uuid, int]]:
    """Return (id, initialized partitions) by topic, and note whether the group waits for more."""
    topics = {}
    is_waiting = False
    for name in sorted(view.topics.keys() & names):
        topic_id, count = view.topics[name]
        stored = group.topics.get(topic_id)
        initialized_count = 0 if stored is None else stored.initialized_partition_count
        is_waiting |= initialized_count < count
        if initialized_count:
            topics[name] = topic_id, initialized_count
    if is_waiting and group.waiting_since_ms is None:
        group.waiting_since_ms = group.work_due_ms = now_ms
    elif not is_waiting and group.waiting_since_ms is not None:
        group.waiting_since_ms, group.work_due_ms = None, now_ms + REINITIALIZE_INTERVAL_MS
    group.view_version = view.version
    return topics


def _append_targets(
    group: ShareGroup,
    members: Mapping[str, StoredMember],
    topics: Mapping[str, tuple[Uuid, int]],
    turn: DecisionEffects[Record],
) -> dict[str, TopicPartitions]:
    """Compute all members' targets, and append a record for each target that has changed."""
    targets = assign({m: member.topics for m, member in members.items()}, topics, group.targets)
    for member_id, target in targets.items():
        if target != group.targets.get(member_id):
            targets[member_id] = pregroup_by_topic(target)
            turn.append(group.target_assignment_record(member_id, targets[member_id]))
    return targets


def _heartbeat_interval_ms(group: ShareGroup, now_ms: int, settings: GroupSettings) -> int:
    """Return the heartbeat interval, which is short while the group waits for states.

    It grows with the wait and with the group, so that an outage does not overload the coordinator.
    """
    usual_ms = settings.share_heartbeat_interval_ms
    if group.waiting_since_ms is None:
        return usual_ms
    waited_ms = now_ms - group.waiting_since_ms
    return min(
        usual_ms, max(FAST_HEARTBEAT_INTERVAL_MS_MIN, waited_ms // 4, 2 * len(group.members))
    )
