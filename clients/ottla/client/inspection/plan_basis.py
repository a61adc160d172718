"""Detects a stale plan or form before it changes anything.

A plan's *basis* is the part of the cluster's state that the plan depends on. The plan is *stale*
if a topic's id, a set of partitions or a committed offset has changed, or if a target lies outside
its log. New records never make a plan stale.

    basis = basis_of([topic], targets={(topic.name, 0): 17})  # when the plan is made
    field = basis.text()                                      # for a form's hidden field
    check_basis(admin, parse_basis(field))                    # just before the change

Kafka's requests have no conditions, so a change between the check and the request goes unnoticed.
The console calls `refuse_stale_form` (broker/web/stale_plans.py), which responds with status 409.
"""

from __future__ import annotations

import contextlib
import hashlib
from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass, field

import msgspec

from ottla.client.errors import ClientError
from ottla.client.model import OffsetSpec, TopicDescription
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.identifiers import uuid_text
lazy from ottla.client.admin import Admin
lazy from ottla.client.connections.leaders import TopicPartition


class StalePlanError(ClientError):
    """The cluster has changed since a plan was made, so the plan is not applied."""

    def __init__(self, reason: str) -> None:
        super().__init__(f"nothing is changed, because {reason}")
        self.reason = reason


@dataclass(frozen=True, slots=True)
class TopicBasis:
    """What a plan assumes about one topic."""

    topic_id: str
    partition_count: int | None = None
    """None if the plan does not depend on the set of partitions."""
    targets: dict[int, int] = field(default_factory=dict)
    """An offset by partition. It must lie between the log's start and end, both inclusive.

    `OffsetSpec.EARLIEST` means the log's start at the time of the check.
    """


@dataclass(frozen=True, slots=True)
class GroupBasis:
    """What a plan assumes about a group's offsets. The digest keeps a form small."""

    group_id: str
    is_share: bool
    partitions: dict[str, list[int]] | None
    """The partitions whose offsets count, by topic. None means all, including new ones."""
    offsets_digest: str


@dataclass(frozen=True, slots=True)
class Basis:
    """Everything that a plan depends on. `basis_of` builds it, and `check_basis` checks it."""

    topics: dict[str, TopicBasis]
    group: GroupBasis | None = None

    def text(self) -> str:
        """Return the basis as one line, which `parse_basis` reads."""
        return msgspec.json.encode(self).decode()


def basis_of(
    topics: Iterable[TopicDescription],
    *,
    all_partitions: bool = False,
    targets: Mapping[TopicPartition, int] | None = None,
    group: GroupBasis | None = None,
) -> Basis:
    """Return the basis of a plan. Describe `topics` before reading anything else about them.

    With `all_partitions`, the plan is stale once a topic has more partitions. Each of the `targets`
    must belong to one of the topics.
    """
    by_name = {
        topic.name: TopicBasis(
            uuid_text(topic.topic_id), len(topic.partitions) if all_partitions else None
        )
        for topic in topics
    }
    for (name, index), offset in (targets or {}).items():
        by_name[name].targets[index] = offset
    return Basis(by_name, group)


def group_basis_of(
    group_id: str,
    offsets: Mapping[TopicPartition, int],
    partitions: Collection[TopicPartition] | None = None,
    *,
    is_share: bool = False,
) -> GroupBasis:
    """Return the basis of a plan that has read these offsets of a group.

    Only the offsets of `partitions` count. If that is None, the plan covers the whole group.
    """
    indexes: dict[str, list[int]] | None = None
    if partitions is not None:
        indexes = {}
        for name, index in partitions:
            indexes.setdefault(name, []).append(index)
    return GroupBasis(group_id, is_share, indexes, _digest(offsets, indexes))


def parse_basis(text: str) -> Basis:
    """Parse the result of `Basis.text`. Raises StalePlanError if the text is something else."""
    try:
        return msgspec.json.decode(text, type=Basis)
    except msgspec.DecodeError, ValueError:
        raise StalePlanError("the form is incomplete or outdated") from None


def check_basis(admin: Admin, basis: Basis) -> dict[TopicPartition, int]:
    """Raise StalePlanError if the cluster's present state differs from a plan's basis.

    Returns the plan's targets, with the present log start in place of `OffsetSpec.EARLIEST`.
    """
    _check_topics(admin, basis.topics)
    if basis.group is not None:
        _check_group(admin, basis.group)
    # The log start moves most often, so it is checked last.
    return _checked_targets(admin, basis.topics)


@contextlib.contextmanager
def unchanged_topics(admin: Admin, names: Collection[str]) -> Iterator[None]:
    """Raise StalePlanError after the block if one of these topics has changed during it.

    A command wraps its prompt in this. A topic that does not exist must still not exist.
    """

    def describe_existing() -> list[TopicDescription]:
        return [topic for topic in admin.list_topics(internal=True) if topic.name in names]

    basis = basis_of(describe_existing() if names else [], all_partitions=True)
    yield
    check_basis(admin, basis)
    if missing := {*names}.difference(basis.topics):
        for topic in describe_existing():
            if topic.name in missing:
                raise StalePlanError(f"topic '{topic.name}' was created meanwhile")


def _check_topics(admin: Admin, topics: Mapping[str, TopicBasis]) -> None:
    try:
        descriptions = admin.describe_topics([*topics]) if topics else []
    except ProtocolError as error:
        if error.code is not ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
            raise
        subject = f"topic '{next(iter(topics))}'" if len(topics) == 1 else "one of the topics"
        raise StalePlanError(f"{subject} was deleted") from None
    for topic in descriptions:
        planned, count = topics[topic.name], len(topic.partitions)
        if planned.topic_id != uuid_text(topic.topic_id):
            raise StalePlanError(f"topic '{topic.name}' was deleted and created again")
        has_targets = all(0 <= index < count for index in planned.targets)
        if planned.partition_count not in (None, count) or not has_targets:
            raise StalePlanError(f"the partitions of topic '{topic.name}' have changed")


def _check_group(admin: Admin, group: GroupBasis) -> None:
    offsets: Mapping[TopicPartition, int] = {}
    try:
        if group.is_share:
            starts = admin.share_offsets(group.group_id).items()
            offsets = {key: at.start_offset for key, at in starts if at.start_offset is not None}
        else:
            offsets = admin.committed_offsets(group.group_id)
    except ProtocolError as error:
        if error.code is not ErrorCode.GROUP_ID_NOT_FOUND:
            raise
    if _digest(offsets, group.partitions) != group.offsets_digest:
        raise StalePlanError("the group's offsets have changed")


def _checked_targets(admin: Admin, topics: Mapping[str, TopicBasis]) -> dict[TopicPartition, int]:
    targets = {
        (name, index): offset
        for name, topic in topics.items()
        for index, offset in topic.targets.items()
    }
    if not targets:
        return {}
    ends = admin.list_offsets(dict.fromkeys(targets, OffsetSpec.LATEST))
    starts = admin.list_offsets(dict.fromkeys(targets, OffsetSpec.EARLIEST))
    for (name, index), offset in targets.items():
        start, end = starts[name, index].offset or 0, ends[name, index].offset or 0
        if offset == OffsetSpec.EARLIEST:
            targets[name, index] = start
        elif not start <= offset <= end:
            bound = f"starts at {start}" if offset < start else f"ends at {end}"
            raise StalePlanError(f"offset {offset} is outside {name}:{index}, whose log {bound}")
    return targets


def _digest(
    offsets: Mapping[TopicPartition, int], partitions: Mapping[str, list[int]] | None
) -> str:
    if partitions is not None:
        keys = {(name, index) for name, indexes in partitions.items() for index in indexes}
        offsets = {key: offset for key, offset in offsets.items() if key in keys}
    return hashlib.sha256(repr(sorted(offsets.items())).encode()).hexdigest()
