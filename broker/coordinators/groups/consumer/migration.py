"""Changes a group with members between the classic and the consumer protocol (KIP-848).

    upgrade     after the first heartbeat of the consumer protocol: every member of the stored
                generation becomes a classic member of the consumer group, and keeps its partitions
    downgrade   after the last member of the consumer protocol has left: the others become a
                classic group without a leader, which rebalances at once

Each change happens within one *turn*, which collects the records and responses of one request or
deadline. The turn receives tombstones for the old group's records, and the records of the new
group.
"""

from __future__ import annotations

from typing import Final

from broker.coordinators.groups.classic.group import ClassicGroup
from broker.coordinators.groups.classic.member import Member
from broker.coordinators.groups.classic.rebalance import rebalance_in_progress_error
from broker.coordinators.groups.classic.records import GroupRecord, StoredGroup
from broker.coordinators.groups.classic.states import GroupState
from broker.coordinators.groups.classic.subscriptions import (
    CONSUMER_PROTOCOL_TYPE,
    assigned_partitions,
    decode_assignment,
    encode_assignment,
    read_subscription,
)
from broker.coordinators.groups.consumer.classic_members import (
    partitions_by_topic_id,
    partitions_by_topic_name,
)
from broker.coordinators.groups.consumer.group import ConsumerGroup
from broker.coordinators.groups.consumer.records import (
    ClassicMemberState,
    CurrentAssignment,
    StoredMemberMetadata,
)
from broker.coordinators.groups.kind import TopicsView
from broker.coordinators.groups.modern.records import (
    NO_PARTITIONS,
    MemberState,
    ModernRecord,
    StoredGroupEpoch,
)
from broker.coordinators.groups.settings import GroupSettings
from broker.coordinators.groups.stored import Record
from broker.coordinators.runtime.machine import DecisionEffects
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.identifiers import Uuid
from storage.process.slicing import paced

_UPGRADABLE_ASSIGNORS: Final = frozenset({"range", "roundrobin", "sticky", "cooperative-sticky"})
"""The classic assignors whose user data may be dropped in an upgrade.

librdkafka's sticky assignor puts user data in every assignment. It uses the data only to keep
partitions with their owners, which the broker's assignors do too.
"""


def check_upgrade_allowed(group: ClassicGroup, settings: GroupSettings) -> None:
    """Raise GROUP_ID_NOT_FOUND if the group must stay classic."""
    if group.stored is None and not group.members:
        return
    is_empty = group.state is GroupState.EMPTY and not group.members
    if not is_empty and not settings.may_upgrade:
        raise ProtocolError(
            ErrorCode.GROUP_ID_NOT_FOUND,
            "the group has members of the classic protocol; "
            "group.consumer.migration.policy does not allow an upgrade",
        )
    if not is_empty and group.protocol_type != CONSUMER_PROTOCOL_TYPE:
        raise ProtocolError(
            ErrorCode.GROUP_ID_NOT_FOUND, f"the group's protocol type is {group.protocol_type!r}"
        )
    if not is_empty and group.stored is not None and _has_custom_assignor_data(group.stored):
        raise ProtocolError(
            ErrorCode.GROUP_ID_NOT_FOUND,
            f"Cannot upgrade classic group {group.group_id} to consumer group because an "
            "unsupported custom assignor is in use. Please refer to the documentation or switch "
            "to a default assignor before re-attempting the upgrade.",
        )


def _has_custom_assignor_data(stored: StoredGroup) -> bool:
    """Whether the group has a custom assignor, such as that of Kafka Streams, whose own data the
    consumer protocol would lose.

    Between JoinGroup and SyncGroup a member has no assignment, so the user data of its subscription
    is checked instead.
    """
    if stored.protocol in _UPGRADABLE_ASSIGNORS:
        return False
    for member in paced(stored.members):
        if member.assignment:
            decoded = decode_assignment(member.assignment)
            has_data = decoded is None or bool(decoded.user_data)
        else:
            subscription = read_subscription(member.subscription)
            has_data = subscription is None or bool(subscription.user_data)
        if has_data:
            return True
    return False


def upgrade(
    group: ClassicGroup, view: TopicsView, now_ms: int
) -> tuple[ConsumerGroup, list[Record]]:
    """Return the consumer group that replaces `group`, and the records of the change.

    Members that were never in a generation own nothing, and join again.
    """
    records: list[ModernRecord] = []
    upgraded = ConsumerGroup(group.group_id)
    stored = group.stored
    if stored is not None:
        epoch = stored.generation
        records.append(upgraded.epoch_record(StoredGroupEpoch(epoch, 0)))
        records.append(upgraded.target_epoch_record(epoch))
    taken: set[tuple[Uuid, int]] = set()
    for stored_member in () if stored is None else paced(stored.members):
        member = group.members.get(stored_member.member_id)
        subscription = read_subscription(stored_member.subscription)
        if member is None or subscription is None:
            continue
        if stored_member.assignment:
            partitions = partitions_by_topic_id(assigned_partitions(stored_member.assignment), view)
        else:
            # The leader has not assigned yet, and a cooperative member still uses its former
            # partitions.
            partitions = partitions_by_topic_id(
                ((t.topic, i) for t in subscription.owned_partitions for i in t.partitions), view
            )
        assigned = partitions - taken  # a faulty leader may assign a partition twice
        taken |= assigned
        subscriber = StoredMemberMetadata(
            instance_id=stored_member.instance_id,
            rack_id=subscription.rack_id,
            client_id=stored_member.client_id,
            client_host=stored_member.client_host,
            topics=tuple(sorted(set(subscription.topics))),
            rebalance_timeout_ms=stored_member.rebalance_timeout_ms,
            assignor=None,
            classic=ClassicMemberState(stored_member.session_timeout_ms, member.protocols),
        )
        current = CurrentAssignment(epoch, epoch, MemberState.STABLE, assigned, NO_PARTITIONS)
        records.append(upgraded.member_record(stored_member.member_id, subscriber))
        records.append(upgraded.target_assignment_record(stored_member.member_id, assigned))
        records.append(upgraded.current_assignment_record(stored_member.member_id, current))
        upgraded.sessions[stored_member.member_id] = now_ms + stored_member.session_timeout_ms
    for record in paced(records):
        upgraded.replay(record)
    return upgraded, [*group.tombstones(), *records]


def fail_waiting_requests(group: ClassicGroup, turn: DecisionEffects[Record]) -> None:
    """Respond to the waiting requests of an upgraded group, so that their members join again."""
    for member in group.members.values():
        for waiting in (member.join_ticket, member.sync_ticket):
            if waiting is not None:
                turn.respond(waiting, rebalance_in_progress_error())


def downgrade(
    group: ConsumerGroup,
    gone: frozenset[str],
    view: TopicsView,
    turn: DecisionEffects[Record],
    settings: GroupSettings,
) -> ClassicGroup | None:
    """Return the classic group that replaces `group` without the members in `gone`.

    Returns None if the group must stay a consumer group. Otherwise this appends all records of the
    change to `turn`. The caller must replace the group in memory with the returned object, which
    also contains the members' sessions.
    """
    if any(member.classic is None and m not in gone for m, member in group.members.items()):
        return None
    remaining = {m: member for m, member in group.members.items() if m not in gone}
    if not remaining or not settings.may_downgrade or len(remaining) > settings.max_size:
        return None
    classic = ClassicGroup(group.group_id)
    classic.protocol_type = CONSUMER_PROTOCOL_TYPE
    for member_id, subscriber in remaining.items():
        if subscriber.classic is None:
            return None
        member = Member(
            member_id,
            subscriber.instance_id,
            subscriber.client_id,
            subscriber.client_host,
            subscriber.rebalance_timeout_ms,
            subscriber.classic.session_timeout_ms,
            subscriber.classic.protocols,
        )
        member.is_new = False
        member.refresh(turn.moment.now_ms)
        classic.add(member)
    protocol = classic.select_protocol()
    stored = StoredGroup(
        protocol_type=CONSUMER_PROTOCOL_TYPE,
        generation=group.group_epoch,
        protocol=protocol,
        leader_id=None,
        state_timestamp_ms=turn.moment.timestamp_ms,
        members=tuple(
            member.to_stored(
                protocol,
                encode_assignment(
                    partitions_by_topic_name(group.current(member.member_id).assigned, view),
                    member.metadata(protocol),
                ),
            )
            for member in paced(classic.members.values())
        ),
    )
    if stored.members_record_bytes_max > settings.record_bytes_max:
        return None
    turn.records += group.tombstones()
    turn.append(GroupRecord(group.group_id, stored))
    turn.note(f"group {group.group_id} has changed back to the classic protocol")
    return classic
