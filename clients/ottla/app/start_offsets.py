"""The offsets at which the current test began. Listeners skip the records of earlier tests.

Tests can share a cluster, so a topic may still have records of earlier tests. Listeners skip these
records on the client side, and do not reset the offsets of their groups. A reset needs a group
without members, and another app or a parallel test may use the same group.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence


class StartOffsets:
    """The offset at which the current test began in each partition (`Cluster.start_offsets`)."""

    def __init__(self, by_topic: Mapping[str, Sequence[int]]) -> None:
        self.by_partition = {
            (topic, index): offset
            for topic, offsets in by_topic.items()
            for index, offset in enumerate(offsets)
            if offset > 0
        }

    def clamp(self, topic: str, partition: int, offset: int) -> int:
        """Return `offset`, or the test's first offset if that is higher."""
        return max(offset, self.by_partition.get((topic, partition), offset))

    def is_earlier(self, topic: str, partition: int, offset: int) -> bool:
        return offset < self.by_partition.get((topic, partition), 0)
