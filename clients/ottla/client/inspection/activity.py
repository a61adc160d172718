"""Asks the brokers for the *activity* of topics and partitions: their sizes and rates of writes.

A size is that of the log on the leader's disk. A rate counts the records that the leader accepted
in the last 10 to 20 seconds, and their bytes as stored. Copies to other replicas do not count.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import Final

from ottla.client.inspection.broker_calls import ask_brokers
from ottla.protocol.calls import table
from ottla.protocol.calls.activity import ActivityQuestion, LeaderActivity
lazy from ottla.client.admin import Admin
lazy from ottla.client.model import TopicDescription

_NAMED_TOPICS_MAX: Final = 100
"""More names may not fit into a call's arguments, so the brokers are asked for all topics."""


@dataclass(frozen=True, slots=True)
class PartitionActivity:
    """The figures are None if there is no leader, or if the leader did not report them."""

    topic: str
    partition: int
    leader_id: int | None
    size_bytes: int | None = None
    records_per_second: float | None = None
    bytes_per_second: float | None = None


@dataclass(frozen=True, slots=True)
class TopicActivity:
    """The sums over a topic's partitions. They are None if no partition's figures are known."""

    topic: str
    partition_count: int
    unknown_partition_count: int
    """The number of partitions that the sums leave out."""
    size_bytes: int | None = None
    records_per_second: float | None = None
    bytes_per_second: float | None = None


@dataclass(frozen=True, slots=True)
class ClusterActivity:
    """Topics and partitions, ranked by bytes per second and then by size. Unknown ones are last."""

    topics: tuple[TopicActivity, ...]
    partitions: tuple[PartitionActivity, ...]
    failures: dict[int, str]
    """The reason of each leader that did not report, by broker id."""


def describe_activity(
    admin: Admin, topic: str | None = None, *, internal: bool = False
) -> ClusterActivity:
    """Return the activity of one topic, or of all topics that the user may describe.

    `internal` adds the cluster's internal topics to all topics. Raises ProtocolError if `topic`
    does not exist or the user may not describe it.
    """
    if topic is not None:
        return activity_of(admin, [admin.describe_topic(topic)])
    return activity_of(admin, admin.list_topics(internal=internal))


def activity_of(admin: Admin, topics: Sequence[TopicDescription]) -> ClusterActivity:
    """Return the activity of topics that were just described. Sends one request to each leader."""
    names = tuple(topic.name for topic in topics)
    leader_ids = {partition.leader_id for topic in topics for partition in topic.partitions}
    reports, errors = ask_brokers(
        admin.cluster,
        (leader_id for leader_id in leader_ids if leader_id is not None),
        table.LOGS_ACTIVITY,
        ActivityQuestion(names if len(names) <= _NAMED_TOPICS_MAX else None),
    )
    reported = {
        (row.topic, row.partition, row.leader_id): row
        for leader_id, report in reports.items()
        for row in _rows(leader_id, report)
    }
    totals, partitions = [], []
    for topic in topics:
        keys = [(topic.name, each.index, each.leader_id) for each in topic.partitions]
        rows = [reported.get(key) or PartitionActivity(*key) for key in keys]
        totals.append(total_of(topic.name, rows))
        partitions += rows
    failures = {leader_id: str(error) for leader_id, error in errors.items()}
    return ClusterActivity(ranked(totals), ranked(partitions), failures)


def total_of(topic: str, partitions: Sequence[PartitionActivity]) -> TopicActivity:
    """Return the sums over these partitions of a topic."""
    known = [row for row in partitions if row.size_bytes is not None]
    if not known:
        return TopicActivity(topic, len(partitions), unknown_partition_count=len(partitions))
    return TopicActivity(
        topic,
        len(partitions),
        unknown_partition_count=len(partitions) - len(known),
        size_bytes=sum(row.size_bytes or 0 for row in known),
        records_per_second=round(sum(row.records_per_second or 0.0 for row in known), 2),
        bytes_per_second=round(sum(row.bytes_per_second or 0.0 for row in known), 2),
    )


def ranked[Row: (TopicActivity, PartitionActivity)](rows: Iterable[Row]) -> tuple[Row, ...]:
    """Sort by bytes per second and then by size, with the largest first and the unknown last."""

    def rank(row: Row) -> tuple[bool, float, int]:
        return row.size_bytes is None, -(row.bytes_per_second or 0), -(row.size_bytes or 0)

    return tuple(sorted(rows, key=rank))


def _rows(leader_id: int, report: LeaderActivity) -> Iterable[PartitionActivity]:
    return map(
        PartitionActivity,
        report.topics,
        report.partitions,
        [leader_id] * len(report.topics),
        report.size_bytes,
        report.records_per_second,
        report.bytes_per_second,
    )
