"""Limits the offsets of abandoned groups, since offsets do not expire (tests/SAFETY.md, rule 78).

A group is *unused* if it has had no member and no commit for a day, and *idle* after seven days. If
the idle groups of a broker have more offsets than the limit, the broker deletes some of them.
A throwaway group is used for minutes and a service for months, so the groups that were used most
briefly are deleted first. The warning counts all unused groups, so it begins six days before a
deletion.

The limit applies to a broker, and not to each partition of __consumer_offsets. Otherwise one large
group could exceed its partition's share in an otherwise empty cluster.
"""

from __future__ import annotations

import heapq
from collections.abc import Container, Iterable, Iterator, Mapping
from typing import Final, NamedTuple

from broker.coordinators.groups.group import Group
from broker.coordinators.groups.offsets import OffsetStore, expirable_topics, unused_since_ms
from broker.coordinators.groups.settings import IDLE_LIMIT_SETTING, IDLE_MS
from ottla.core.health.problems import Problem, ProblemKind
from ottla.core.health.steps import Action, manual_step
from storage.process.slicing import paced

UNUSED_MS: Final = 86_400_000
CHOSEN_GROUPS_MAX: Final = 10_000
"""The most groups that `choose_deletions` returns, because it sorts them without a pause."""


class UnusedGroup(NamedTuple):
    """An unused group. The lowest of these tuples is deleted first."""

    used_ms: int
    """The time from the group's first commit until `since_ms`."""
    since_ms: int
    """The wall time at which the group last had a member or a commit."""
    group_id: str
    offset_count: int
    """The number of its offsets that may be deleted."""
    is_idle: bool


class UnusedGroups:
    """The unused groups of one partition of __consumer_offsets, as the last check found them."""

    __slots__ = ("by_id", "offset_count")

    def __init__(self) -> None:
        self.by_id: dict[str, UnusedGroup] = {}
        self.offset_count = 0

    def forget(self, group_id: str) -> None:
        if (unused := self.by_id.pop(group_id, None)) is not None:
            self.offset_count -= unused.offset_count

    def check(
        self, group: Group, store: OffsetStore, spared: Container[str], timestamp_ms: int
    ) -> None:
        """Note whether `group` is unused, and mark its idle topics in `store`.

        The offsets of the `spared` topics are never deleted, and do not count.
        """
        self.forget(group.group_id)
        idle_topics = []
        since_ms = offset_count = 0
        first_commit_ms = timestamp_ms
        for topic, partitions in expirable_topics(group, store, spared):
            topic_since_ms = 0
            for committed in paced(partitions.values()):
                topic_since_ms = max(topic_since_ms, unused_since_ms(committed, group))
                first_commit_ms = min(first_commit_ms, committed.first_commit_timestamp_ms)
                offset_count += committed.expire_timestamp_ms is None
            if timestamp_ms - topic_since_ms >= IDLE_MS:
                idle_topics.append(topic)
            since_ms = max(since_ms, topic_since_ms)
        store.set_idle_topics(group.group_id, tuple(idle_topics))
        if offset_count and not group.members and timestamp_ms - since_ms >= UNUSED_MS:
            self.offset_count += offset_count
            self.by_id[group.group_id] = UnusedGroup(
                used_ms=since_ms - first_commit_ms,
                since_ms=since_ms,
                group_id=group.group_id,
                offset_count=offset_count,
                is_idle=timestamp_ms - since_ms >= IDLE_MS,
            )


def choose_deletions(shards: Mapping[int, UnusedGroups], offsets_max: int) -> dict[int, list[str]]:
    """Return the next idle groups to delete, by the index of their partition of __consumer_offsets.

    The result is empty if the idle groups have at most `offsets_max` offsets.
    """
    if sum(shard.offset_count for shard in shards.values()) <= offsets_max:
        return {}
    idle: list[UnusedGroup] = []
    excess = -offsets_max
    index_by_id: dict[str, int] = {}
    for index, shard in shards.items():
        for group in paced([*shard.by_id.values()]):
            if group.is_idle:
                idle.append(group)
                index_by_id[group.group_id] = index
                excess += group.offset_count
    chosen: dict[int, list[str]] = {}
    for group in heapq.nsmallest(min(excess, CHOSEN_GROUPS_MAX), paced(idle)):
        if excess > 0:
            chosen.setdefault(index_by_id[group.group_id], []).append(group.group_id)
            excess -= group.offset_count
    return chosen


def limit_problems(shards: Iterable[UnusedGroups], offsets_max: int) -> Iterator[Problem]:
    """Yield a problem if unused groups have more than half of `offsets_max` offsets.

    The other half allows for the groups that this broker takes over if another broker fails.
    """
    offset_count = sum(shard.offset_count for shard in shards)
    if 2 * offset_count <= offsets_max:
        return
    delete = (
        "delete the groups that nobody needs with 'ottla group delete', and make applications "
        "reuse their group ids"
    )
    yield Problem.with_steps(
        ProblemKind.TOO_MANY_IDLE_GROUPS,
        f"groups that nobody has used for a day have {offset_count:,} offsets; above "
        f"{offsets_max:,}, the broker deletes groups that have been idle for seven days",
        manual_step(Action.CHANGE_CLIENTS, delete),
        manual_step(Action.CHANGE_SETTINGS, f"raise {IDLE_LIMIT_SETTING}").only_if(
            "if all of them are needed"
        ),
    )
