"""Groups a set of partitions by topic, as records and responses list them."""

from __future__ import annotations

from collections.abc import Iterable
from typing import TypeVar

TopicT = TypeVar("TopicT", str, bytes)


class GroupedPartitions(frozenset[tuple[TopicT, int]]):
    """A set of partitions that caches its `by_topic` result in `topics`."""

    topics: list[tuple[TopicT, list[int]]]


def by_topic[TopicT: (str, bytes)](
    partitions: Iterable[tuple[TopicT, int]],
) -> list[tuple[TopicT, list[int]]]:
    """Return (topic, partitions) for each topic, both sorted. A topic is a name or an id."""
    if isinstance(partitions, GroupedPartitions):
        return partitions.topics
    topics: dict[TopicT, list[int]] = {}
    for topic, index in partitions:
        topics.setdefault(topic, []).append(index)
    return [(topic, sorted(topics[topic])) for topic in sorted(topics)]
