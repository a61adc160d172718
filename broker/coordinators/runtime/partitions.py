"""Groups a set of partitions by topic, as records and responses list them."""

from __future__ import annotations

from collections.abc import Iterable
from typing import TypeVar

TopicT = TypeVar("TopicT", str, bytes)


def by_topic(partitions: Iterable[tuple[TopicT, int]]) -> list[tuple[TopicT, list[int]]]:
    """Return (topic, partitions) for each topic, both sorted. A topic is a name or an id."""
    topics: dict[TopicT, list[int]] = {}
    for topic, index in partitions:
        topics.setdefault(topic, []).append(index)
    return [(topic, sorted(topics[topic])) for topic in sorted(topics)]
