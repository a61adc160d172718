"""Asks the brokers for the *activity* of topics and partitions: their sizes and rates of writes.

A size is that of the log on the leader's disk. A rate counts the records that the leader accepted
in the last 10 to 20 seconds, and their bytes as stored. Copies to other replicas do not count.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Final

from ottla.client.administration.calls import ProbeLostError, send_call
from ottla.client.connections.cluster import Cluster
from ottla.core.errors import OttlaError
from ottla.protocol.calls import table
from ottla.protocol.calls.activity import ActivityQuestion, LeaderActivity
from ottla.protocol.calls.call import Call

if TYPE_CHECKING:
    from ottla.client.admin import Admin
    from ottla.client.model import TopicDescription

BROKER_TIMEOUT_MS: Final = 3_000
"""How long a broker may take before its figures count as unknown."""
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
    reports, failures = ask_brokers(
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


def ask_brokers[Result](
    cluster: Cluster, broker_ids: Iterable[int], call: Call[Any, Result], arguments: object
) -> tuple[dict[int, Result], dict[int, str]]:
    """Send a call to each broker. Return the results, and the reasons of the brokers that failed.

    There are no retries, so a broker that is down does not hold up the figures of the others.
    """
    results: dict[int, Result] = {}
    failures: dict[int, str] = {}

    def send(broker_id: int) -> Result:
        return send_call(
            cluster.connection(broker_id, BROKER_TIMEOUT_MS),
            call,
            arguments,
            timeout_ms=BROKER_TIMEOUT_MS,
            if_unknown="it runs Apache Kafka or an earlier release of Ottla",
        )

    def ask(broker_id: int) -> None:
        try:
            try:
                results[broker_id] = send(broker_id)
            except ProbeLostError:  # a new connection uses the call's old form
                results[broker_id] = send(broker_id)
        except OttlaError as error:
            failures[broker_id] = str(error)

    ids = sorted(broker_ids)
    if any(broker_id not in cluster.brokers for broker_id in ids):
        with suppress(OttlaError):  # `ask` reports the brokers whose addresses are still missing
            cluster.metadata([])
    cluster.for_brokers(ids, ask)
    return results, failures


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
