"""The broker-side assignors `uniform` and `range` of consumer groups (KIP-848).

An assignor computes each member's *target*: the partitions that the member should own once the
group has rebalanced. A member's *load* is its number of partitions. `paced` wraps a long loop so
that the event loop can run in between.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping, Sequence
from functools import cache
from itertools import chain, islice
from typing import Final

from broker.coordinators.groups.consumer.mixed_subscriptions import assign_mixed
from broker.coordinators.groups.consumer.records import ResolvedRegex, StoredMemberMetadata
from broker.coordinators.groups.kind import TopicsView
from broker.coordinators.groups.modern.records import TopicPartitions
from broker.coordinators.runtime.partitions import by_topic
from ottla.core.identifiers import Uuid
from storage.process.slicing import paced

UNIFORM_ASSIGNOR: Final = "uniform"
RANGE_ASSIGNOR: Final = "range"


def choose_assignor(members: Mapping[str, StoredMemberMetadata], allowed: Sequence[str]) -> str:
    """Return the assignor that most members request.

    On a tie, return the first one in `allowed`.
    """
    votes = Counter(m.assignor for m in members.values() if m.assignor in allowed)
    return max(allowed, key=lambda name: votes[name])


def assign(
    assignor: str,
    members: Mapping[str, StoredMemberMetadata],
    regexes: Mapping[str, ResolvedRegex],
    previous: Mapping[str, TopicPartitions],
    view: TopicsView,
) -> dict[str, TopicPartitions]:
    """Return the target partitions of each of `members`.

    `regexes` maps each subscribed regular expression to its matching topics. `previous` contains
    the former targets.
    """
    counts: dict[Uuid, int] = {}

    @cache  # most members have the same subscription
    def topic_ids(names: tuple[str, ...], regex: str) -> frozenset[Uuid]:
        names += regexes[regex].topics if regex else ()
        topics = dict(view.topics[name] for name in names if name in view.topics)
        counts.update(topics)
        return frozenset(topics)

    subscriptions = {
        m: topic_ids(member.topics, member.regex) for m, member in paced(members.items())
    }
    if assignor == RANGE_ASSIGNOR:
        instances = {
            member_id: member.instance_id
            for member_id, member in members.items()
            if member.instance_id is not None
        }
        return assign_ranges(subscriptions, counts, instances)
    return assign_uniformly(subscriptions, counts, previous)


def assign_ranges(
    subscriptions: Mapping[str, frozenset[Uuid]],
    partition_counts: Mapping[Uuid, int],
    instances: Mapping[str, str],
) -> dict[str, TopicPartitions]:
    """The `range` assignor: in each topic, every subscriber gets consecutive partitions.

    `instances` has the instance ids of static members.

    Static members come first, in the order of their instance ids. The others follow in the order of
    their member ids. Static members therefore keep their places when others join or leave. Members
    with the same topics get the same partition numbers in each. An application can thus join topics
    that have equal keys and equally many partitions. The assignor does not balance anything else,
    and does not try to keep earlier assignments.
    """
    assigned: dict[str, set[tuple[Uuid, int]]] = {member_id: set() for member_id in subscriptions}
    subscribers: dict[Uuid, list[str]] = {}
    static = sorted(
        instances.keys() & subscriptions.keys(), key=lambda member_id: instances[member_id]
    )
    for member_id in [*static, *sorted(subscriptions.keys() - instances.keys())]:
        for topic_id in paced(subscriptions[member_id]):
            subscribers.setdefault(topic_id, []).append(member_id)
    for topic_id, member_ids in subscribers.items():
        share, remainder = divmod(partition_counts.get(topic_id, 0), len(member_ids))
        start = 0
        for position, member_id in enumerate(member_ids):
            end = start + share + (position < remainder)
            assigned[member_id].update((topic_id, index) for index in paced(range(start, end)))
            start = end
    return {member_id: frozenset(partitions) for member_id, partitions in assigned.items()}


def assign_uniformly(
    subscriptions: Mapping[str, frozenset[Uuid]],
    partition_counts: Mapping[Uuid, int],
    previous: Mapping[str, TopicPartitions],
) -> dict[str, TopicPartitions]:
    """The `uniform` assignor: balances the partitions and moves as few of them as possible.

    `previous` is the former assignment, which is kept where possible. It has no partition twice.

    The result equals that of Apache Kafka's assignor of this name, since tests of clients rely on
    it. Members and topics are sorted by their ids. (Kafka's order follows from its hash maps, so a
    different member may get one partition more.)

    If all members have the same subscription, their loads differ by at most one:

        1  Each member keeps its lowest partitions, up to an equal share, and gives up the others.
        2  Partitions without an owner, then those that were given up, go to members with capacity.

    `mixed_subscriptions` handles different subscriptions.
    """
    # These are the former partitions of each member that still exist and are still subscribed.
    kept = {
        member_id: [
            (topic_id, index)
            for topic_id, indexes in by_topic(paced(previous.get(member_id, ())))
            for index in paced(indexes)
            if topic_id in subscriptions[member_id] and index < partition_counts.get(topic_id, 0)
        ]
        for member_id in sorted(subscriptions)
    }
    if len(set(subscriptions.values())) > 1:
        return assign_mixed(subscriptions, partition_counts, kept)
    topic_ids = next(iter(subscriptions.values()), frozenset())
    partitions = [
        (topic_id, index)
        for topic_id in sorted(topic_ids)
        for index in paced(range(partition_counts.get(topic_id, 0)))
    ]
    return _assign_equally(partitions, kept)


def _assign_equally(
    partitions: list[tuple[Uuid, int]], kept: dict[str, list[tuple[Uuid, int]]]
) -> dict[str, TopicPartitions]:
    """Assign `partitions` so that the members' loads differ by at most one.

    `kept` has the partitions that each member already has. Both arguments are sorted.
    """
    owned = {partition for member_partitions in kept.values() for partition in member_partitions}
    free = [partition for partition in paced(partitions) if partition not in owned]
    capacity: dict[str, int] = {}
    share, remainder = divmod(len(partitions), max(len(kept), 1))
    for position, (member_id, member_partitions) in enumerate(kept.items()):
        quota = share + (remainder > 0)
        free += member_partitions[quota:]
        del member_partitions[quota:]
        if remainder and len(member_partitions) < quota and len(kept) - position > remainder:
            # If the partitions do not divide evenly, `remainder` members get one extra. Members
            # that already own the extra partition keep it, and the remaining extras go to the last
            # members.
            quota -= 1
        elif remainder:
            remainder -= 1
        capacity[member_id] = quota - len(member_partitions)
    unassigned = iter(free)
    return {
        member_id: frozenset(
            paced(chain(member_partitions, islice(unassigned, capacity[member_id])))
        )
        for member_id, member_partitions in kept.items()
    }
