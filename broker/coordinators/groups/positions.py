"""Reads the offsets of a broker's groups, for lag_cache.py."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping
from heapq import merge
from itertools import filterfalse, repeat
from operator import itemgetter
from typing import NamedTuple

from broker.coordinators.groups.group_coordinator import GroupCoordinator
from broker.coordinators.groups.offsets import OffsetStore
from broker.coordinators.groups.stored import CommittedOffset
from controller.metadata.state import TopicMetadata
from ottla.core.health.definitions import ACTIVE_MS
from ottla.core.identifiers import NIL_UUID


class GroupTopic(NamedTuple):
    """A topic of a group. The group's offsets are read only by `offsets`."""

    group_id: str
    topic: TopicMetadata
    committed: Mapping[int, CommittedOffset]
    owned_indexes: Collection[int]
    is_active: bool
    change_count: int
    """The group's entry in `OffsetStore.change_counts`."""

    def has_same_offsets(self, earlier: GroupTopic) -> bool:
        """Whether the offsets and the owned partitions are unchanged since `earlier` was made."""
        # A group that was deleted or loaded again restarts its count, but in a new mapping.
        return (
            self.committed is earlier.committed
            and self.change_count == earlier.change_count
            and self.owned_indexes == earlier.owned_indexes
        )

    def offsets(self) -> list[tuple[int, int | None]]:
        """Return (partition, offset) for each partition with a commit or an owner.

        A partition that a member owns has the offset None until its first commit. Offsets of an
        earlier topic with the same name are left out.
        """
        offsets: dict[int, int | None] = dict.fromkeys(self.owned_indexes)
        for index, stored in self.committed.items():
            if stored.topic_id in (NIL_UUID, self.topic.topic_id) and stored.offset >= 0:
                offsets[index] = stored.offset
        count = len(self.topic.partitions)
        return [(index, offset) for index, offset in offsets.items() if 0 <= index < count]


def group_topics(groups: GroupCoordinator, timestamp_ms: int) -> Iterator[GroupTopic | None]:
    """Yield each existing topic of each group. All active ones come before the others.

    The order is:

    1. Active: the topics that members consume.
    2. Active: groups without members that have replaced an offset within `ACTIVE_MS`, as a consumer
       with manually assigned partitions does.
    3. The other topics of groups with members.
    4. The other groups that have replaced an offset, the latest first. Their consumers may be down.
    5. Groups that have only committed once, the latest first.

    A topic that its group has not used for seven days is left out, so that abandoned groups fire no
    alerts.

    In between, this yields None at points where the caller may let the event loop run. The groups
    may change meanwhile. A caller that stops early does not pay for the remaining offsets.
    """
    machines = groups.runtime.machines()
    seen_ids: set[str] = set()
    unconsumed: list[tuple[str, OffsetStore, list[str]]] = []

    def topics_of(
        group_id: str, store: OffsetStore, owned: Mapping[str, Collection[int]], *, is_active: bool
    ) -> Iterator[GroupTopic]:
        idle_topics = store.idle_topics.get(group_id, ())
        for name, indexes in owned.items():
            if name in idle_topics and not indexes:
                continue
            if (topic := groups.topic_named(name)) is not None:
                committed = store.of_group(group_id).get(name, {})
                change_count = store.change_counts.get(group_id, 0)
                yield GroupTopic(group_id, topic, committed, indexes, is_active, change_count)

    def unconsumed_topics() -> Iterator[GroupTopic]:
        while unconsumed:
            group_id, store, names = unconsumed.pop()
            yield from topics_of(group_id, store, dict.fromkeys(names, ()), is_active=False)

    for machine in machines:
        yield None
        for group_id, group in [item for item in machine.groups.items() if item[1].members]:
            owned: dict[str, list[int]] = {}
            for member_id in [*group.members]:
                for name, index in group.partitions_of(member_id, groups.topic_name):
                    owned.setdefault(name, []).append(index)
                yield None
            seen_ids.add(group_id)
            other_names = [name for name in machine.offsets.of_group(group_id) if name not in owned]
            if owned:
                unconsumed.append((group_id, machine.offsets, other_names))
            else:  # during a rebalance, the members may own nothing
                owned = {name: [] for name in other_names}
            yield from topics_of(group_id, machine.offsets, owned, is_active=True)
    is_active = True
    for is_repeated in (True, False):
        latest_first = []
        for machine in machines:
            store = machine.offsets
            times = store.repeated_commits_ms if is_repeated else store.first_commits_ms
            group_ids = [*reversed(times)]
            if store.idle_topics:
                group_ids = [*filterfalse(store.has_only_idle_topics, group_ids)]
            commits_ms = [*map(times.__getitem__, group_ids)]
            latest_first.append(zip(commits_ms, group_ids, repeat(store), strict=False))
            yield None
        for commit_ms, group_id, store in merge(*latest_first, key=itemgetter(0), reverse=True):
            if is_active and (not is_repeated or timestamp_ms - commit_ms > ACTIVE_MS):
                is_active = False
                yield from unconsumed_topics()
            if group_id not in seen_ids:
                seen_ids.add(group_id)
                names = dict.fromkeys(store.of_group(group_id), ())
                yield from topics_of(group_id, store, names, is_active=is_active)
    yield from unconsumed_topics()
