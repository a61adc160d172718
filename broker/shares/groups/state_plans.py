"""Decides which delivery states of a share group are created and deleted.

The share coordinator stores one *state* for each partition that the group consumes. This code runs
in the group coordinator, which records a *plan* in its own log before the states change.

    plan (a record) ──▶ the share coordinator works ──▶ finish (a record)

The plan is committed before the work begins. The group's log therefore lists every state that may
exist, and the next coordinator repeats unfinished work. Even an unchanged plan appends a record. A
group coordinator that has been replaced cannot commit that record, so it never starts work based on
outdated data.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import replace
from typing import Final

from broker.coordinators.groups.kind import TopicsView
from broker.coordinators.groups.modern.records import (
    RECORD_BYTES_PER_PARTITION,
    RECORD_BYTES_PER_TOPIC,
)
from broker.coordinators.groups.settings import GroupSettings
from broker.coordinators.groups.stored import Record
from broker.coordinators.runtime.machine import DecisionEffects
from broker.shares.groups.group import ShareGroup
from broker.shares.groups.records import (
    StatePartitionMetadataRecord,
    StoredTopics,
    TopicStateInitialization,
)
from broker.shares.groups.requests import ShareStateChanges
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.identifiers import Uuid
from storage.process.slicing import paced

RETRY_MS_MAX: Final = 2_000
REINITIALIZE_INTERVAL_MS: Final = 60_000
"""How often a group with members initializes all its partitions again. That changes nothing unless
a state is missing, for example after a delayed deletion from a former coordinator."""


def plan_state_changes(
    group: ShareGroup, view: TopicsView, turn: DecisionEffects[Record], settings: GroupSettings
) -> ShareStateChanges:
    """Plan the next step for the subscribed topics. Unfinished deletions come first."""
    now_ms = turn.moment.now_ms
    if group.waiting_since_ms is None:
        group.work_due_ms = now_ms + REINITIALIZE_INTERVAL_MS
    else:
        group.work_due_ms = now_ms + min(now_ms - group.waiting_since_ms, RETRY_MS_MAX)
    if _deletions(group.topics):
        return plan_deletion(group, (), turn)
    names = group.topics_in_use()
    topics = with_planned_topics(group.topics, names, view, settings)
    _append_plan(group, group.group_epoch, topics, turn)
    return ShareStateChanges(initializations=_initializations(topics, names, view))


def plan_reset(
    group: ShareGroup,
    names: frozenset[str],
    view: TopicsView,
    turn: DecisionEffects[Record],
    settings: GroupSettings,
) -> ShareStateChanges:
    """Plan a state for all partitions of the topics `names`.

    If deletions are unfinished, plan only those.
    """
    if _deletions(group.topics):
        return plan_deletion(group, (), turn)
    topics = with_planned_topics(group.topics, names, view, settings, is_reset=True)
    reset_epoch = group.group_epoch + 1
    _append_plan(group, reset_epoch, topics, turn)
    return ShareStateChanges(
        initializations=_initializations(topics, names, view), reset_epoch=reset_epoch
    )


def plan_deletion(
    group: ShareGroup, topic_ids: Iterable[Uuid], turn: DecisionEffects[Record]
) -> ShareStateChanges:
    """Plan to delete the states of `topic_ids`, together with the unfinished deletions."""
    topics = dict(group.topics)
    for topic_id in paced(topics.keys() & topic_ids):
        topics[topic_id] = replace(
            topics[topic_id], initialized_partition_count=0, is_deleting=True
        )
    _append_plan(group, group.group_epoch, topics, turn)
    return ShareStateChanges(deletions=_deletions(topics))


def record_finished_changes(
    group: ShareGroup, work: ShareStateChanges, turn: DecisionEffects[Record]
) -> None:
    """Record finished work. Topics that were deleted in the meantime stay forgotten."""
    topics = {i: topic for i, topic in group.topics.items() if i not in work.deletions}
    for topic_id, (indexes, _) in paced(work.initializations.items()):
        if topic_id in topics:
            topics[topic_id] = replace(topics[topic_id], initialized_partition_count=indexes.stop)
    if topics != group.topics:
        turn.append(StatePartitionMetadataRecord(group.group_id, topics))


def with_planned_topics(
    stored: StoredTopics,
    names: Iterable[str],
    view: TopicsView,
    settings: GroupSettings,
    *,
    is_reset: bool = False,
) -> StoredTopics:
    """Add the partitions of `names` as planned. Raises INVALID_REQUEST if they are too many."""
    topics = dict(stored)
    for name in paced(sorted(view.topics.keys() & names)):
        topic_id, count = view.topics[name]
        topic = topics.get(topic_id, TopicStateInitialization(name))
        # Partitions that are added during the first initialization wait for their own plan, since
        # they have another start offset.
        if is_reset or topic.initialized_partition_count == topic.planned_partition_count:
            topics[topic_id] = replace(
                topic, planned_partition_count=max(count, topic.planned_partition_count)
            )
    count = sum(topic.planned_partition_count for topic in topics.values())
    names_bytes = sum(RECORD_BYTES_PER_TOPIC + len(topic.name) for topic in topics.values())
    # A topic may be in two lists of the record. Half of a record is reserved for its key.
    if count * RECORD_BYTES_PER_PARTITION + 2 * names_bytes > settings.record_bytes_max // 2:
        raise ProtocolError(
            ErrorCode.INVALID_REQUEST,
            f"{count} partitions in {len(topics)} topics are too many for one share group; "
            "use several groups, or delete the group's offsets of unused topics",
        )
    return topics


def _initializations(
    topics: StoredTopics, names: frozenset[str], view: TopicsView
) -> dict[Uuid, tuple[range, int | None]]:
    """Return the partitions to initialize, and their start offset, by topic id.

    In a topic that is new to the group, share.auto.offset.reset decides where to start. A partition
    that is added later starts at 0, since producers may find it before the group does.
    """
    return {
        topic_id: (
            range(topic.planned_partition_count),
            0 if topic.initialized_partition_count else None,
        )
        for topic_id, topic in topics.items()
        if view.names.get(topic_id) in names
    }


def _deletions(topics: StoredTopics) -> dict[Uuid, range]:
    return {
        i: range(topic.planned_partition_count) for i, topic in topics.items() if topic.is_deleting
    }


def _append_plan(
    group: ShareGroup, group_epoch: int, topics: StoredTopics, turn: DecisionEffects[Record]
) -> None:
    """Append the group's epoch record, and its list of topics if that has changed."""
    turn.append(group.epoch_record(replace(group.stored, group_epoch=group_epoch)))
    if topics != group.topics:
        turn.append(StatePartitionMetadataRecord(group.group_id, topics))
