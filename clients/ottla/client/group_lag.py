"""The lag of a group: its committed offsets, compared with the logs."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from typing import TYPE_CHECKING

from ottla.core.lag import lag_of

if TYPE_CHECKING:
    from ottla.client.admin import Admin
    from ottla.client.leaders import TopicPartition


@dataclass(frozen=True, slots=True)
class Logs:
    """Where the logs of partitions start (inclusive) and end (exclusive)."""

    starts: Mapping[TopicPartition, int]
    ends: Mapping[TopicPartition, int]

    def lag(self, partition: TopicPartition, committed: int | None) -> int | None:
        """None if nothing is committed, or if the partition does not exist."""
        if committed is None or partition not in self.ends:
            return None
        return lag_of(committed, self.starts[partition], self.ends[partition])


def logs_of(admin: Admin, partitions: Iterable[TopicPartition]) -> Logs:
    """Look up the start and end of each log. UNKNOWN_TOPIC_OR_PARTITION: use `existing` before."""
    from ottla.client.model import OffsetSpec

    wanted = list(partitions)
    starts = admin.list_offsets(dict.fromkeys(wanted, OffsetSpec.EARLIEST))
    ends = admin.list_offsets(dict.fromkeys(wanted, OffsetSpec.LATEST))
    return Logs(
        {p: one.offset or 0 for p, one in starts.items()},
        {p: one.offset or 0 for p, one in ends.items()},
    )


def existing(admin: Admin, partitions: Iterable[TopicPartition]) -> list[TopicPartition]:
    """Leave out the partitions of deleted topics, for which a group may still have offsets."""
    counts = {one.name: len(one.partitions) for one in admin.list_topics(internal=True)}
    return [(topic, index) for topic, index in partitions if index < counts.get(topic, 0)]
