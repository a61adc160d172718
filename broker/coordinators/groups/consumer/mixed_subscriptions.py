"""The `uniform` assignor for members that subscribe to different topics.

A member's *load* is its number of partitions in all topics. The assignor processes the topics that
have the most partitions per subscriber first. `paced` and `pause` let the event loop run during a
long computation.

    1  Members keep the partitions that they have.
    2  In each topic, partitions without an owner go to the subscribers with the smallest loads.
    3  In each topic, subscribers with the largest loads pass their highest partitions to those with
       the smallest, until the loads differ by at most one. This repeats until no topic changes.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import Final

from broker.coordinators.groups.modern.records import TopicPartitions
from ottla.core.identifiers import Uuid
from storage.process.slicing import paced, pause

BALANCING_ROUNDS_MAX: Final = 16
"""The most balancing rounds. Each round roughly halves the differences between the loads."""


def assign_mixed(
    subscriptions: Mapping[str, frozenset[Uuid]],
    partition_counts: Mapping[Uuid, int],
    kept: Mapping[str, Sequence[tuple[Uuid, int]]],
) -> dict[str, TopicPartitions]:
    """Return the partitions of each member in `kept`. The order of `kept` breaks ties.

    `kept` holds the partitions that each member already has in its subscribed topics.
    """
    subscribers: dict[Uuid, list[str]] = {}
    for member_id in kept:
        for topic_id in paced(subscriptions[member_id]):
            subscribers.setdefault(topic_id, []).append(member_id)
    loads = {member_id: len(member_partitions) for member_id, member_partitions in kept.items()}
    owners = {
        partition: member_id
        for member_id, member_partitions in kept.items()
        for partition in paced(member_partitions)
    }

    def urgency(topic_id: Uuid) -> tuple[float, int, int, int]:
        """Return a topic's sort key: most partitions per subscriber, then fewest subscribers, then
        the id as two signed halves.
        """
        pause()
        count = len(subscribers[topic_id])
        high, low = (int.from_bytes(half, signed=True) for half in (topic_id[:8], topic_id[8:]))
        return -partition_counts.get(topic_id, 0) / count, count, high, low

    topic_ids = sorted(subscribers, key=urgency)
    for topic_id in topic_ids:
        receivers = _iter_least_loaded_members(_sorted_by_load(subscribers[topic_id], loads), loads)
        for index in paced(range(partition_counts.get(topic_id, 0))):
            if (topic_id, index) not in owners:
                owners[topic_id, index], _ = receiver, _ = next(receivers)
                loads[receiver] += 1
    for _ in range(BALANCING_ROUNDS_MAX):
        moved = [
            _balance_topic(topic_id, partition_counts.get(topic_id, 0), members, owners, loads)
            for topic_id, members in ((t, subscribers[t]) for t in topic_ids)
        ]
        if not any(moved):
            break
    assigned: dict[str, set[tuple[Uuid, int]]] = {member_id: set() for member_id in kept}
    for partition, member_id in paced(owners.items()):
        assigned[member_id].add(partition)
    return {
        member_id: frozenset(member_partitions) for member_id, member_partitions in assigned.items()
    }


def _balance_topic(
    topic_id: Uuid,
    partition_count: int,
    members: Sequence[str],
    owners: dict[tuple[Uuid, int], str],
    loads: dict[str, int],
) -> bool:
    """Move partitions of one topic between its subscribers. Returns whether any moved."""
    ranked = _sorted_by_load(members, loads)
    if loads[ranked[-1]] - loads[ranked[0]] <= 1:
        return False
    indexes_by_member: dict[str, list[int]] = {member_id: [] for member_id in members}
    for index in range(partition_count):
        indexes_by_member[owners[topic_id, index]].append(index)
    was_moved = False
    receivers = _iter_least_loaded_members(ranked, loads)
    for donor, most in paced(_iter_most_loaded_members(ranked, loads, indexes_by_member)):
        receiver, least = next(receivers)
        if most - least <= 1:
            break
        owners[topic_id, indexes_by_member[donor].pop()] = receiver
        loads[donor] -= 1
        loads[receiver] += 1
        was_moved = True
    return was_moved


def _sorted_by_load(members: Sequence[str], loads: Mapping[str, int]) -> list[str]:
    pause(len(members))
    return sorted(members, key=loads.__getitem__)


def _iter_least_loaded_members(
    ranked: Sequence[str], loads: Mapping[str, int]
) -> Iterator[tuple[str, int]]:
    """Yield the member that receives the next partition, with its current load, endlessly.

    All members with the smallest load receive one partition each. They then have the same load as
    the next members, and continue together with them.
    """
    load, end = loads[ranked[0]], 0
    while True:
        while end < len(ranked) and loads[ranked[end]] == load:
            end += 1
        for member_id in ranked[:end]:
            yield member_id, load
        load += 1


def _iter_most_loaded_members(
    ranked: Sequence[str], loads: Mapping[str, int], indexes_by_member: Mapping[str, Sequence[int]]
) -> Iterator[tuple[str, int]]:
    """Yield the member that gives up the next partition, with its current load.

    Members without partitions in `indexes_by_member` are left out.
    """
    remaining = list(ranked)
    donors: list[str] = []
    load = 0
    while remaining or donors:
        load = load - 1 if donors else loads[remaining[-1]]
        while remaining and loads[remaining[-1]] == load:
            donors.insert(0, remaining.pop())
        for position in reversed(range(len(donors))):
            if indexes_by_member[donors[position]]:
                yield donors[position], load
            else:
                donors[position] = donors[-1]
                donors.pop()
