"""Rejects Kafka Streams topologies that are too large, or that could not run on any cluster."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable
from typing import Final

from broker.coordinators.groups.streams.configuration import repartition_partition_counts
from broker.coordinators.groups.streams.topology import (
    TASKS_MAX,
    Subtopology,
    Topology,
    topology_from_message,
    topology_to_message,
)
from controller.metadata.state import INTERNAL_TOPICS
from ottla.core.configs.config_spec import shown
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.identifiers import topic_name_fault
from ottla.protocol.messages import streams_group_heartbeat_request as sent

SUBTOPOLOGIES_MAX: Final = 1_000
SUBTOPOLOGY_ID_BYTES_MAX: Final = 128
"""The longest id of a subtopology. A member's record repeats each id up to four times. Kafka
Streams uses small numbers as ids.
"""
TOPOLOGY_ENTRIES_MAX: Final = 10_000
"""The most topics, topic settings and entries of copartition groups in a topology, together."""
TOPOLOGY_BYTES_MAX: Final = 512 * 1024


def checked_topology(message: sent.Topology) -> Topology:
    """Check a client's topology, and return it.

    Raises STREAMS_INVALID_TOPOLOGY, STREAMS_INVALID_TOPOLOGY_EPOCH or INVALID_REQUEST.
    """
    if message.epoch < 0:
        raise ProtocolError(
            ErrorCode.STREAMS_INVALID_TOPOLOGY_EPOCH, "the topology epoch must not be negative"
        )
    if len(message.subtopologies) > SUBTOPOLOGIES_MAX:
        raise _invalid_topology_error(
            f"the topology has more than {SUBTOPOLOGIES_MAX} subtopologies"
        )
    if sum(map(_entry_count, message.subtopologies)) > TOPOLOGY_ENTRIES_MAX:
        raise _invalid_topology_error(
            f"the topology has more than {TOPOLOGY_ENTRIES_MAX} topics and topic settings"
        )
    if any(part.source_topic_regex for part in message.subtopologies):
        raise ProtocolError(
            ErrorCode.INVALID_REQUEST,
            "a streams group cannot read topics by pattern: name the topics, or use "
            "group.protocol=classic",
        )
    try:
        topology = topology_from_message(message)
    except KeyError as error:
        raise _invalid_topology_error(
            f"a copartition group has the index {error}, which no topic has"
        ) from None
    _check_names(topology)
    for part in topology.subtopologies:
        _check_subtopology(part)
    _check_repartitioning(topology)
    if len(topology_to_message(topology).encode(0)) > TOPOLOGY_BYTES_MAX:
        raise _invalid_topology_error(f"the topology has more than {TOPOLOGY_BYTES_MAX} bytes")
    return topology


def _entry_count(part: sent.Subtopology) -> int:
    managed = (*part.state_changelog_topics, *part.repartition_source_topics)
    count = len(part.source_topics) + len(part.repartition_sink_topics)
    count += sum(1 + len(topic.topic_configs) for topic in managed)
    return count + sum(
        1 + len(group.source_topics) + len(group.repartition_source_topics)
        for group in part.copartition_groups
    )


def _check_names(topology: Topology) -> None:
    for name in topology.topics:
        if name in INTERNAL_TOPICS or name == "__cluster_metadata":
            raise _invalid_topology_error(
                f"a topology must not use the cluster's internal topic {name}"
            )
        if topic_name_fault(name) is not None:
            raise _invalid_topology_error(f"{shown(name)} is not a valid topic name")
    parts = topology.subtopologies
    _check_unique("subtopology", (part.subtopology_id for part in parts))
    _check_unique("input topic", (name for part in parts for name in part.inputs))
    _check_unique("changelog topic", (topic.name for part in parts for topic in part.changelogs))


def _check_unique(what: str, names: Iterable[str]) -> None:
    for name, count in Counter(names).items():
        if count > 1:
            raise _invalid_topology_error(
                f"the topology has the {what} {shown(name)} more than once"
            )


def _check_subtopology(part: Subtopology) -> None:
    if len(part.subtopology_id.encode()) > SUBTOPOLOGY_ID_BYTES_MAX:
        raise _invalid_topology_error(
            f"a subtopology id has more than {SUBTOPOLOGY_ID_BYTES_MAX} bytes"
        )
    if not part.inputs:
        raise _invalid_topology_error(f"subtopology {part.subtopology_id} reads no topic")
    for topic in part.changelogs:
        if topic.partition_count:
            raise _invalid_topology_error(
                f"changelog topic {topic.name} must not set its number of partitions"
            )
    for topic in part.repartition_sources:
        if not 0 <= topic.partition_count <= TASKS_MAX:
            raise _invalid_topology_error(
                f"repartition topic {topic.name} must have 1 to {TASKS_MAX} partitions"
            )


def _check_repartitioning(topology: Topology) -> None:
    sources = {name: 1 for part in topology.subtopologies for name in part.sources}
    counts = repartition_partition_counts(topology, sources)
    for name in topology.readers:
        if name not in counts:
            raise _invalid_topology_error(
                f"no source topic leads to repartition topic {name}, so its number of partitions "
                "is unknown"
            )


def _invalid_topology_error(message: str) -> ProtocolError:
    return ProtocolError(ErrorCode.STREAMS_INVALID_TOPOLOGY, message)
