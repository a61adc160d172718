"""Reads a group's offsets and lag, and plans and applies offset resets.

The console and the HTTP API share this code, which handles every type of group.
"""

from __future__ import annotations

import time
from collections.abc import Collection, Mapping
from dataclasses import dataclass

from broker.http.site.problems import Problem
from broker.web.stale_plans import refuse_stale_form
from broker.web.user_request import UserRequest
from ottla.client.connections.leaders import TopicPartition
from ottla.client.inspection.group_lag import Logs, ResetTarget, logs_of, plan_reset
from ottla.client.inspection.group_progress import Positions, Progress, positions_of, progress_of
from ottla.client.inspection.plan_basis import Basis, GroupBasis, basis_of, group_basis_of
from ottla.client.model import OffsetSpec, TopicDescription
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.security.acls import Operation, ResourceType
from ottla.core.text.positions import parse_partitions, parse_position

RESET_PARTITIONS_MAX = 1_000


@dataclass(frozen=True, slots=True)
class PartitionOffsetReset:
    """One partition in the plan of a reset."""

    topic: str
    partition: int
    offset: int | None
    new_offset: int
    new_lag: int
    difference: int | None
    """How far the group moves, without gaps. None if it has no offset."""


@dataclass(frozen=True, slots=True)
class PlannedReset:
    """The plan of a reset. `apply_reset` needs only its basis, which has the new offsets."""

    steps: list[PartitionOffsetReset]
    basis: Basis
    note: str | None = None
    """How a time was interpreted."""
    warning: str | None = None


class GroupWithOffsets:
    """A group with its offsets. The constructor raises GROUP_ID_NOT_FOUND."""

    def __init__(self, user: UserRequest, group_id: str) -> None:
        user.require(Operation.DESCRIBE, ResourceType.GROUP, group_id)
        self._user = user
        self.group = user.admin.describe_group(group_id)
        if self.group.state == "Dead":
            raise ProtocolError(ErrorCode.GROUP_ID_NOT_FOUND, f"group '{group_id}' does not exist")
        self.is_share = self.group.type == "share"
        partition_counts = {topic.name: topic.partitions for topic in user.topics()}
        rows = positions_of(user.admin, self.group).rows
        self.rows = [row for row in rows if row.partition < partition_counts.get(row.topic, 0)]
        """The partitions that exist, and that the group has an offset or a member for."""
        self.offsets = {row.key: row.offset for row in rows if row.offset is not None}

    def basis(self, partitions: Collection[TopicPartition] | None = None) -> GroupBasis:
        """Return the basis of a plan for these partitions, or else for the whole group."""
        return group_basis_of(self.group.group_id, self.offsets, partitions, is_share=self.is_share)

    def progress(self) -> list[Progress]:
        # The oldest unread record is fetched only from topics that the user may read. A denied
        # fetch would add an entry to the audit log at every refresh of the page.
        return progress_of(
            self._user.admin,
            Positions(self.group, self.rows),
            lambda name: self._user.may(Operation.READ, ResourceType.TOPIC, name),
        )

    def plan_reset(self, text: str, topic: str | None, partitions: str) -> PlannedReset:
        """Plan a reset. Raises Problem.

        `text` is the target as the user typed it, such as `earliest`, an offset, a time, or a
        *cursor* of partition:offset pairs. If `topic` is None, the plan covers all partitions of
        the group's topics.
        """
        partition_count = None if topic is None else len(self._user.topic(topic).partitions)
        to = parse_position(text, now_ms=round(time.time() * 1000), partitions=partition_count)
        partition_keys = self._partitions_to_reset(to.cursor, topic, partitions)
        topics = self._describe_topics(partition_keys)
        logs = logs_of(self._user.admin, partition_keys)
        offsets = self.offsets
        if to.cursor is not None:
            target = ResetTarget(offsets={key: to.cursor[key[1]] for key in partition_keys})
        else:
            timestamp_ms = to.moment.timestamp_ms if to.moment else None
            target = ResetTarget(to.kind == "earliest", timestamp_ms, to.shift, to.offset)
        new_offsets = plan_reset(self._user.admin, logs, offsets, target)
        steps = [_reset_step(logs, key, offsets.get(key), new) for key, new in new_offsets.items()]
        basis = basis_of(
            topics,
            all_partitions=to.cursor is None and not partitions.strip(),
            targets=dict.fromkeys(new_offsets, OffsetSpec.EARLIEST)
            if target.earliest
            else new_offsets,
            group=self.basis(None if topic is None else partition_keys),
        )
        requested_offsets = (
            dict(target.offsets or {})
            if target.offset is None
            else dict.fromkeys(partition_keys, target.offset)
        )
        if target.shift_by is not None:
            requested_offsets = {
                key: logs.shift(key, offsets.get(key), target.shift_by) for key in partition_keys
            }
        return PlannedReset(steps, basis, to.note, _out_of_range_warning(steps, requested_offsets))

    def plan_skip(self, topic: str | None, partitions: str) -> PlannedReset:
        """Plan a reset that skips the oldest unread record of each partition. Raises Problem."""
        chosen = {*self._partitions_to_reset(None, topic, partitions)}
        topics = self._describe_topics(chosen)
        new_offsets = {
            row.key: row.oldest_offset + 1
            for row in self.progress()
            if row.key in chosen and row.oldest_offset is not None
        }
        if not new_offsets:
            raise Problem(409, "nothing is skipped: no unread record that you may read was found")
        logs, offsets = logs_of(self._user.admin, [*new_offsets]), self.offsets
        steps = [_reset_step(logs, key, offsets.get(key), new) for key, new in new_offsets.items()]
        group = self.basis(None if topic is None else chosen)
        return PlannedReset(steps, basis_of(topics, targets=new_offsets, group=group))

    def _describe_topics(self, partitions: Collection[TopicPartition]) -> list[TopicDescription]:
        return self._user.admin.describe_topics(sorted({name for name, _ in partitions}))

    def _partitions_to_reset(
        self, cursor: Mapping[int, int] | None, topic: str | None, partitions: str
    ) -> list[TopicPartition]:
        """Return the partitions that a reset changes. Raises Problem."""
        if topic is not None:
            indexes = parse_partitions(partitions, topic, len(self._user.topic(topic).partitions))
            if cursor is not None:
                if partitions.strip():
                    raise Problem(422, "a cursor names its partitions; leave out the partitions")
                indexes = sorted(cursor)
                self._user.check_partition(topic, indexes[-1])
            chosen = [(topic, index) for index in indexes]
        elif partitions.strip():
            raise Problem(422, "name the topic of these partitions")
        elif cursor is not None:
            raise Problem(422, "name the topic of this cursor; a time of day is 'today 10:30'")
        else:
            topics = self._describe_topics([row.key for row in self.rows])
            chosen = sorted((t.name, p.index) for t in topics for p in t.partitions)
        if not chosen:
            raise Problem(
                422, f"group '{self.group.group_id}' has no offsets that you may see; name a topic"
            )
        if len(chosen) > RESET_PARTITIONS_MAX:
            raise Problem(
                422,
                f"a reset here changes at most {RESET_PARTITIONS_MAX} partitions; name a topic and "
                "partitions, or use 'ottla group reset-offsets'",
            )
        return chosen

    def apply_reset(self, basis: Basis | str, advice: str) -> dict[TopicPartition, int]:
        """Set the offsets to the targets of a plan's basis, and return them.

        Raises Problem 409 if the group has members, or with `advice` if the plan is stale.
        """
        group, admin = self.group, self._user.admin
        if not group.is_idle:
            raise Problem(
                409,
                f"group '{group.group_id}' has members; stop its consumers first",
                ErrorCode.NON_EMPTY_GROUP.name,
            )
        offsets = refuse_stale_form(self._user, basis, "nothing is reset", advice)
        (admin.set_share_offsets if self.is_share else admin.set_offsets)(group.group_id, offsets)
        return offsets


def _reset_step(
    logs: Logs, key: TopicPartition, offset: int | None, new_offset: int
) -> PartitionOffsetReset:
    lag, difference = logs.lag(key, new_offset) or 0, logs.difference(key, offset, new_offset)
    return PartitionOffsetReset(*key, offset, new_offset, lag, difference)


def _out_of_range_warning(
    plan: list[PartitionOffsetReset], wanted: dict[TopicPartition, int]
) -> str | None:
    """Return a warning that names the first partition whose log lacks the wanted offset,
    or None.
    """
    pairs = ((step, wanted.get((step.topic, step.partition), step.new_offset)) for step in plan)
    outside = [(step, offset) for step, offset in pairs if offset != step.new_offset]
    if not outside:
        return None
    step, offset = outside[0]
    place = "beyond the end" if offset > step.new_offset else "before the start"
    return (
        f"Offset {offset:,} is {place} of {step.topic}:{step.partition}, so the plan has "
        f"{step.new_offset:,}. Partitions without the wanted offset: {len(outside):,}."
    )
