"""Computes the partition and task counts of a Kafka Streams topology, and finds missing topics.

In these steps, a topic's *number* is its partition count. A repartition topic has *its own number*
if the application specified one.

1  every source topic must exist
2  a repartition topic without its own number gets the largest one among its writers' inputs
3  copartitioned topics must agree; a repartition topic without its own number adapts
4  a subtopology has as many tasks, and its changelogs as many partitions, as its largest input
5  repartition and changelog topics that exist must have these numbers; the others are missing

Step 3 does not change the topics further downstream. Kafka Streams does the same with the classic
protocol, so an application can change its protocol and keep its topics.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field, replace
from enum import IntEnum
from typing import Final
from zlib import crc32

from broker.coordinators.groups.kind import TopicsView
from broker.coordinators.groups.streams.topology import (
    TASKS_MAX,
    StreamsInternalTopic,
    Subtopology,
    Topology,
)

_LISTED_NAMES_MAX: Final = 5


class Status(IntEnum):
    """A condition that a heartbeat's response reports. The values are those of the protocol.

    Kafka Streams puts the details into its exceptions and logs, so the details use the same wording
    as Kafka's broker.
    """

    STALE_TOPOLOGY = 0
    MISSING_SOURCE_TOPICS = 1
    INCORRECTLY_PARTITIONED_TOPICS = 2
    MISSING_INTERNAL_TOPICS = 3
    SHUTDOWN_APPLICATION = 4
    ASSIGNMENT_DELAYED = 5
    MISSING_CLIENT_TAGS = 6
    """Clients of version 0 do not know this status."""


def abbreviated_list(names: Iterable[str]) -> str:
    """List the first few names for the detail of a status."""
    ordered = sorted(names)
    omitted_count = len(ordered) - _LISTED_NAMES_MAX
    return ", ".join(ordered[:_LISTED_NAMES_MAX]) + (
        f" and {omitted_count} more" if omitted_count > 0 else ""
    )


@dataclass(frozen=True, slots=True)
class ConfiguredTopology:
    """The result of fitting a topology to the cluster's topics at one moment."""

    metadata_hash: int
    """A hash that changes with the id or the partition count of any of the topology's topics."""
    problem: tuple[Status, str] | None = None
    """Why no task can run, or None."""
    partition_counts: Mapping[str, int] = field(default_factory=dict)
    task_counts: Mapping[str, int] = field(default_factory=dict)
    """The number of tasks of each subtopology. It is empty if there is a problem."""
    missing: tuple[StreamsInternalTopic, ...] = ()
    """The topics to create, with their numbers of partitions."""


class _WrongPartitionCount(Exception):
    """A topic has a wrong partition count. The text is the detail of the status."""


def configure_topology(topology: Topology, view: TopicsView) -> ConfiguredTopology:
    """Fit a topology to the topics in `view`. It must have passed the checks of validation.py."""
    existing_topics = {name: view.topics[name] for name in topology.topics if name in view.topics}
    metadata_hash = crc32(repr(existing_topics).encode())
    existing = {name: count for name, (_, count) in existing_topics.items()}
    parts = topology.subtopologies
    if absent := [name for part in parts for name in part.sources if name not in existing]:
        detail = f"Source topics {abbreviated_list(absent)} are missing."
        return ConfiguredTopology(metadata_hash, (Status.MISSING_SOURCE_TOPICS, detail))
    try:
        counts, task_counts = _partition_and_task_counts(topology, existing)
    except _WrongPartitionCount as error:
        return ConfiguredTopology(
            metadata_hash, (Status.INCORRECTLY_PARTITIONED_TOPICS, str(error))
        )
    missing = {
        topic.name: replace(topic, partition_count=counts[topic.name])
        for part in parts
        for topic in (*part.repartition_sources, *part.changelogs)
        if topic.name not in existing
    }
    if missing:
        problem = (
            Status.MISSING_INTERNAL_TOPICS,
            f"Internal topics are missing: {abbreviated_list(missing)}",
        )
        return ConfiguredTopology(metadata_hash, problem, counts, missing=tuple(missing.values()))
    return ConfiguredTopology(metadata_hash, None, counts, task_counts)


def _partition_and_task_counts(
    topology: Topology, existing: Mapping[str, int]
) -> tuple[dict[str, int], dict[str, int]]:
    """Return the number of partitions of each topic, and of tasks of each subtopology."""
    parts = topology.subtopologies
    counts = repartition_partition_counts(
        topology, {n: existing[n] for part in parts for n in part.sources}
    )
    task_counts = {}
    for part in parts:
        _enforce_copartitioning(part, counts, existing)
        task_counts[part.subtopology_id] = tasks = max(counts[name] for name in part.inputs)
        for topic in part.changelogs:
            counts.setdefault(topic.name, tasks)  # the source of a table may be its changelog
    if (total := sum(task_counts.values())) > TASKS_MAX:
        raise _WrongPartitionCount(
            f"the partitions make {total} tasks, and the limit is {TASKS_MAX}"
        )
    for name, count in counts.items():
        if existing.get(name, count) != count:
            raise _WrongPartitionCount(
                f"Existing topic {name} has different number of partitions: expected {count}, "
                f"found {existing[name]}"
            )
    return counts, task_counts


def repartition_partition_counts(topology: Topology, sources: Mapping[str, int]) -> dict[str, int]:
    """Return the numbers of partitions of `sources`, and of the repartition topics that follow.

    Counts are propagated downstream, starting with the largest. The first count that reaches a
    subtopology is therefore its largest input, so each subtopology is visited once, even if the
    topology has a cycle.
    """
    counts = dict(sources)
    for part in topology.subtopologies:
        counts |= {t.name: t.partition_count for t in part.repartition_sources if t.partition_count}
    handled = set()
    waiting = sorted(counts, key=counts.__getitem__)
    while waiting:
        name = waiting.pop()
        reader = topology.readers[name]
        if reader.subtopology_id in handled:
            continue
        handled.add(reader.subtopology_id)
        for sink in reader.repartition_sinks:
            if sink not in counts and sink in topology.readers:
                counts[sink] = counts[name]
                waiting.append(sink)
    return counts


def _enforce_copartitioning(
    part: Subtopology, counts: dict[str, int], existing: Mapping[str, int]
) -> None:
    """Apply step 3 to one subtopology, and update `counts`.

    Raises _WrongPartitionCount if the counts disagree.
    """
    adaptable = {topic.name for topic in part.repartition_sources if not topic.partition_count}
    for names in part.copartitioned:
        fixed = [counts[name] for name in names if name not in adaptable]
        count = max(fixed or [existing.get(name, counts[name]) for name in names])
        counts.update((name, count) for name in names if name in adaptable)
    for names in part.copartitioned:
        if len({counts[name] for name in names}) > 1:
            listed = abbreviated_list(f"{name} has {counts[name]}" for name in names)
            raise _WrongPartitionCount(
                f"Following topics do not have the same number of partitions: [{listed}]"
            )
