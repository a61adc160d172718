"""A Kafka Streams topology and its tasks, and their conversion from and to Kafka's messages.

All lists are sorted, so two topologies are equal whatever order their clients used.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from functools import cached_property
from typing import Final, Protocol, TypeAlias

from ottla.protocol.messages import streams_group_topology_value as stored
lazy from ottla.protocol.messages import streams_group_heartbeat_request as sent

Task: TypeAlias = tuple[str, int]
"""A subtopology, and the index of the partitions that the task reads."""
TaskWithRole: TypeAlias = tuple[Task, bool]
"""A task and its role. The active copy processes records. A standby copy follows the changelogs."""
Tasks: TypeAlias = frozenset[TaskWithRole]
TaskOffsets: TypeAlias = Mapping[Task, int]
"""For each task, the sum of the offsets in its changelogs."""

ACTIVE_ROLE: Final = True
STANDBY_ROLE: Final = False
NO_TASKS: Final[Tasks] = frozenset()
TASKS_MAX: Final = 10_000
"""The most tasks of one topology. It bounds the time of an assignment and the size of records."""


class TaskIds(Protocol):
    """The tasks of one subtopology in any of Kafka's messages."""

    subtopology_id: str
    partitions: list[int]


def tasks_of(active: Iterable[TaskIds], standby: Iterable[TaskIds]) -> Tasks:
    return frozenset(
        ((ids.subtopology_id, index), role)
        for role, lists in ((ACTIVE_ROLE, active), (STANDBY_ROLE, standby))
        for ids in lists
        for index in ids.partitions
    )


def task_ids_by_subtopology(tasks: Tasks, role: bool) -> list[tuple[str, list[int]]]:
    """Return the tasks with one role in the shape of `TaskIds`, sorted."""
    indexes: dict[str, list[int]] = {}
    for (subtopology_id, index), task_role in tasks:
        if task_role == role:
            indexes.setdefault(subtopology_id, []).append(index)
    return [(subtopology_id, sorted(indexes[subtopology_id])) for subtopology_id in sorted(indexes)]


@dataclass(frozen=True, slots=True, order=True)
class StreamsInternalTopic:
    """A repartition or changelog topic, which the broker creates. Kafka calls it internal."""

    name: str
    partition_count: int = 0
    """The number of partitions, or 0 if it follows from the topics that are read."""
    replication_factor: int = 0
    """The replication factor, or 0 or -1 for the cluster's default."""
    configs: tuple[tuple[str, str], ...] = ()


@dataclass(frozen=True, slots=True, order=True)
class Subtopology:
    """A part of the application that runs as one task for each partition index of its inputs."""

    subtopology_id: str
    sources: tuple[str, ...] = ()
    repartition_sources: tuple[StreamsInternalTopic, ...] = ()
    repartition_sinks: tuple[str, ...] = ()
    changelogs: tuple[StreamsInternalTopic, ...] = ()
    copartitioned: tuple[tuple[str, ...], ...] = ()
    """Sets of inputs that are joined, and so need the same number of partitions."""

    @property
    def inputs(self) -> tuple[str, ...]:
        return (*self.sources, *(topic.name for topic in self.repartition_sources))


@dataclass(frozen=True)
class Topology:
    topology_epoch: int
    subtopologies: tuple[Subtopology, ...]

    @cached_property
    def by_id(self) -> Mapping[str, Subtopology]:
        return {part.subtopology_id: part for part in self.subtopologies}

    @cached_property
    def readers(self) -> Mapping[str, Subtopology]:
        """The subtopology that reads each source topic and repartition topic."""
        return {name: part for part in self.subtopologies for name in part.inputs}

    @cached_property
    def topics(self) -> tuple[str, ...]:
        """The names of all topics, sorted."""
        names = set(self.readers)
        for part in self.subtopologies:
            names.update(part.repartition_sinks, (topic.name for topic in part.changelogs))
        return tuple(sorted(names))


def topology_from_message(message: sent.Topology | stored.StreamsGroupTopologyValue) -> Topology:
    """Convert a message to a topology.

    Raises KeyError if a copartition group has an index outside its list of topics.
    """
    parts = [_read_subtopology(part) for part in message.subtopologies]
    return Topology(message.epoch, tuple(sorted(parts)))


def _read_subtopology(part: sent.Subtopology | stored.Subtopology) -> Subtopology:
    repartition_sources = [_read_topic(topic) for topic in part.repartition_source_topics]
    sources_at = dict(enumerate(part.source_topics))
    repartitioned_at = dict(enumerate(topic.name for topic in repartition_sources))
    copartitioned = [
        {sources_at[index] for index in group.source_topics}
        | {repartitioned_at[index] for index in group.repartition_source_topics}
        for group in part.copartition_groups
    ]
    return Subtopology(
        part.subtopology_id,
        tuple(sorted(part.source_topics)),
        tuple(sorted(repartition_sources)),
        tuple(sorted(part.repartition_sink_topics)),
        tuple(sorted(_read_topic(topic) for topic in part.state_changelog_topics)),
        tuple(sorted(tuple(sorted(names)) for names in copartitioned if names)),
    )


def _read_topic(topic: sent.TopicInfo | stored.TopicInfo) -> StreamsInternalTopic:
    configs = {config.key: config.value for config in topic.topic_configs}
    return StreamsInternalTopic(
        topic.name, topic.partitions, topic.replication_factor, tuple(sorted(configs.items()))
    )


def topology_to_message(topology: Topology) -> stored.StreamsGroupTopologyValue:
    parts = [_write_subtopology(part) for part in topology.subtopologies]
    return stored.StreamsGroupTopologyValue(topology.topology_epoch, parts)


def _write_subtopology(part: Subtopology) -> stored.Subtopology:
    sources = {name: index for index, name in enumerate(part.sources)}
    repartitioned = {topic.name: index for index, topic in enumerate(part.repartition_sources)}
    return stored.Subtopology(
        subtopology_id=part.subtopology_id,
        source_topics=list(part.sources),
        state_changelog_topics=[_write_topic(topic) for topic in part.changelogs],
        repartition_sink_topics=list(part.repartition_sinks),
        repartition_source_topics=[_write_topic(topic) for topic in part.repartition_sources],
        copartition_groups=[
            stored.CopartitionGroup(
                source_topics=[sources[name] for name in names if name in sources],
                repartition_source_topics=[repartitioned[n] for n in names if n in repartitioned],
            )
            for names in part.copartitioned
        ],
    )


def _write_topic(topic: StreamsInternalTopic) -> stored.TopicInfo:
    configs = [stored.TopicConfig(*config) for config in topic.configs]
    return stored.TopicInfo(topic.name, topic.partition_count, topic.replication_factor, configs)
