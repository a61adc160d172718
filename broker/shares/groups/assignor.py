"""The `simple` assignor of share groups, which may assign a partition to several members.

Topics with the same subscribers form a pool. In a pool with M members and P partitions:

- Every partition has ⌈M / P⌉ members, so all partitions are consumed equally fast.
- Every member has at least one partition, and the members' loads differ by at most one.
- Members keep their partitions as far as these rules allow.

If all members have the same subscription, there is one pool.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Mapping
from itertools import islice
from typing import TypeAlias

from broker.coordinators.groups.modern.records import NO_PARTITIONS, TopicPartitions
from broker.coordinators.runtime.partitions import by_topic
from ottla.core.identifiers import Uuid
from storage.process.slicing import paced

_Partition: TypeAlias = tuple[Uuid, int]


def assign(
    subscriptions: Mapping[str, tuple[str, ...]],
    topics: Mapping[str, tuple[Uuid, int]],
    previous: Mapping[str, TopicPartitions],
) -> dict[str, TopicPartitions]:
    """Return the partitions of each member. `topics` maps names to (id, number of partitions)."""
    assigned: dict[str, list[_Partition]] = {member_id: [] for member_id in subscriptions}
    for member_ids, partitions in _partitions_by_subscriber_set(subscriptions, topics).items():
        in_pool = frozenset(partitions)
        by_load = sorted(member_ids, key=lambda member_id: len(assigned[member_id]))
        former = {m: _sorted_partitions(previous.get(m, NO_PARTITIONS) & in_pool) for m in by_load}
        for member_id, share in _assign_pool(partitions, former).items():
            assigned[member_id] += share
    return {member_id: frozenset(share) for member_id, share in assigned.items()}


def _sorted_partitions(partitions: TopicPartitions) -> list[_Partition]:
    """Return the partitions in sorted order, yielding to the event loop now and then."""
    return [(topic_id, i) for topic_id, indexes in by_topic(paced(partitions)) for i in indexes]


def _partitions_by_subscriber_set(
    subscriptions: Mapping[str, tuple[str, ...]], topics: Mapping[str, tuple[Uuid, int]]
) -> dict[tuple[str, ...], list[_Partition]]:
    """Return the partitions for each set of subscribers. The smallest sets come first."""
    by_subscription: dict[tuple[str, ...], list[str]] = {}
    for member_id in sorted(subscriptions):
        by_subscription.setdefault(subscriptions[member_id], []).append(member_id)
    subscribers: dict[str, list[str]] = {}
    for names, member_ids in by_subscription.items():
        for name in paced(names):
            if name in topics and topics[name][1]:
                subscribers.setdefault(name, []).extend(member_ids)
    pools: dict[tuple[str, ...], list[_Partition]] = {}
    for name in sorted(subscribers, key=lambda name: len(subscribers[name])):
        topic_id, count = topics[name]
        pools.setdefault(tuple(subscribers[name]), []).extend(
            (topic_id, i) for i in paced(range(count))
        )
    return pools


def _assign_pool(
    partitions: list[_Partition], former: Mapping[str, list[_Partition]]
) -> dict[str, list[_Partition]]:
    """Assign one pool. `former` has each member's previous partitions. Its first members are
    preferred for a larger share.
    """
    members_per_partition = -(-len(former) // len(partitions))
    # Each member gets `quota` partitions, and `larger_count` members get one more.
    quota, larger_count = divmod(members_per_partition * len(partitions), len(former))
    capacity = dict.fromkeys(partitions, members_per_partition)
    shares: dict[str, list[_Partition]] = {member_id: [] for member_id in former}
    unused = {member_id: iter(member_partitions) for member_id, member_partitions in former.items()}

    def keep_former(member_id: str, count: int) -> int:
        kept = list(islice((p for p in paced(unused[member_id]) if capacity[p]), count))
        for partition in kept:
            capacity[partition] -= 1
        shares[member_id] += kept
        return len(kept)

    for member_id in sorted(former, key=lambda member_id: len(former[member_id])):
        keep_former(member_id, quota)
    for member_id in former:
        larger_count -= keep_former(member_id, min(larger_count, 1))
    # If partitions have several members, the quota is 1. Filling a quota therefore never gives a
    # member the same partition twice.
    free = (partition for partition, count in paced(capacity.items()) for _ in range(count))
    short = deque(share for share in shares.values() if len(share) < quota)
    while short:  # in turns, which spreads each topic over the members
        share = short.popleft()
        share.append(next(free))
        if len(share) < quota:
            short.append(share)
    # A free partition has fewer than `members_per_partition` members, and at least that many
    # candidates remain. So some candidate does not have the partition yet.
    candidates = [share for share in shares.values() if len(share) == quota]
    for partition in free:
        position = next(i for i, share in enumerate(candidates) if partition not in share)
        candidates.pop(position).append(partition)
    return shares
