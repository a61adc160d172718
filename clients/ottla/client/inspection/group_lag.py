"""Computes a group's lag, and the new offsets for a reset, from the bounds of the logs."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field

from ottla.core.health.gaps import Gaps, distance_between, shift_offset
from ottla.core.health.lag import EXACT_OFFSETS, lag_of
from ottla.core.text.positions import check_offset
lazy from ottla.client.admin import Admin
lazy from ottla.client.connections.leaders import TopicPartition
lazy from ottla.client.inspection.log_ends import read_backlogs
lazy from ottla.client.inspection.log_gaps import gaps_of
lazy from ottla.client.model import OffsetSpec


@dataclass(frozen=True, slots=True)
class Logs:
    """Where the logs of partitions start (inclusive) and end (exclusive)."""

    starts: Mapping[TopicPartition, int]
    ends: Mapping[TopicPartition, int]
    skipped: Mapping[TopicPartition, int] = field(default_factory=dict)
    """How many offsets at the end of each log do not count as lag, such as transaction markers (see
    `lag_of`).
    """
    gaps: Mapping[TopicPartition, Gaps] = field(default_factory=dict)

    def lag(self, partition: TopicPartition, committed: int | None) -> int | None:
        """Return the lag, or None if nothing is committed or the partition does not exist."""
        if committed is None or partition not in self.ends:
            return None
        skipped, gaps = self.skipped.get(partition, 0), self.gaps.get(partition, ())
        return lag_of(committed, self.starts[partition], self.ends[partition], skipped, gaps)

    def shift(self, partition: TopicPartition, committed: int | None, distance: int) -> int:
        """Return the offset at `distance` from the committed offset, or else from the log's start.

        The result may be outside the log.
        """
        offset = self.starts[partition] if committed is None else committed
        return shift_offset(offset, distance, self.gaps.get(partition, ()))

    def difference(
        self, partition: TopicPartition, committed: int | None, new: int | None
    ) -> int | None:
        """Return how far a reset moves the group, without gaps, or None if an offset is None."""
        if committed is None or new is None:
            return None
        return distance_between(committed, new, self.gaps.get(partition, ()))


def logs_of(admin: Admin, partitions: Iterable[TopicPartition]) -> Logs:
    """Look up the start and end of each log.

    Raises UNKNOWN_TOPIC_OR_PARTITION for a deleted topic, so filter with `existing` first.
    """
    partition_list = list(partitions)
    starts = admin.list_offsets(dict.fromkeys(partition_list, OffsetSpec.EARLIEST))
    ends = admin.list_offsets(dict.fromkeys(partition_list, OffsetSpec.LATEST))
    start_offsets = {p: listed.offset or 0 for p, listed in starts.items()}
    end_offsets = {p: listed.offset or 0 for p, listed in ends.items()}
    gaps = gaps_of(admin.cluster, end_offsets)
    # Fetch the last EXACT_OFFSETS offsets of each log, to find those that do not count as lag.
    tails = {
        p: range(max(start_offsets[p], shift_offset(end, -EXACT_OFFSETS, gaps[p])), end)
        for p, end in end_offsets.items()
    }
    backlogs = read_backlogs(admin.cluster, tails, gaps)
    return Logs(
        start_offsets,
        end_offsets,
        {p: backlog.skipped.before(end_offsets[p], gaps[p]) for p, backlog in backlogs.items()},
        gaps,
    )


def existing(admin: Admin, partitions: Iterable[TopicPartition]) -> list[TopicPartition]:
    """Return the partitions that exist. A group may still have offsets for deleted topics."""
    counts = {topic.name: len(topic.partitions) for topic in admin.list_topics(internal=True)}
    return [(topic, index) for topic, index in partitions if index < counts.get(topic, 0)]


@dataclass(frozen=True, slots=True)
class ResetTarget:
    """The position to which a group's offsets are reset.

    At most one field is set. If none is set, the position is the log's end.
    """

    earliest: bool = False
    timestamp_ms: int | None = None
    shift_by: int | None = None
    """A signed number that is added to each committed offset, or to the log's start if there is
    none. The offsets of a gap do not count.
    """
    offset: int | None = None
    offsets: Mapping[TopicPartition, int] | None = None
    """An offset for each partition. The plan has only these partitions."""


def plan_reset(
    admin: Admin, logs: Logs, committed: Mapping[TopicPartition, int], to: ResetTarget
) -> dict[TopicPartition, int]:
    """Return the new offset of each partition of `logs`, limited to the log's start and end.

    Raises ConfigError if the offset is beyond the logs and looks like a time.
    """
    targets = logs.ends
    if to.earliest:
        targets = logs.starts
    elif to.timestamp_ms is not None:
        listed = admin.list_offsets(dict.fromkeys(logs.ends, to.timestamp_ms))
        # Without a record from that time on, the group continues with the next new one.
        targets = {p: logs.ends[p] if o.offset is None else o.offset for p, o in listed.items()}
    elif to.shift_by is not None:
        targets = {p: logs.shift(p, committed.get(p), to.shift_by) for p in logs.ends}
    elif to.offset is not None:
        # This rejects a number that is beyond the logs and looks like a timestamp.
        check_offset(to.offset, max(logs.ends.values(), default=0))
        targets = dict.fromkeys(logs.ends, to.offset)
    elif to.offsets is not None:
        targets = to.offsets
        for partition, offset in targets.items():
            check_offset(offset, logs.ends[partition])
    return {p: min(max(offset, logs.starts[p]), logs.ends[p]) for p, offset in targets.items()}
