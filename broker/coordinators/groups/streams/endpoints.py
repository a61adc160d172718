"""The table that maps each endpoint (host and port) of a streams group to its partitions.

Kafka Streams applications use the table to route interactive queries.

A member receives the whole table if its endpoint epoch differs from the group's. That epoch is a
hash of the table. A counter would start again at the next coordinator, and could then equal the
epoch of a member that has an older table.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Mapping
from hashlib import blake2b
from typing import NamedTuple

from broker.coordinators.groups.streams.configuration import ConfiguredTopology
from broker.coordinators.groups.streams.records import (
    NEW_MEMBER_TASKS,
    CurrentTasks,
    Endpoint,
    StoredMember,
)
from broker.coordinators.groups.streams.topology import (
    ACTIVE_ROLE,
    STANDBY_ROLE,
    Tasks,
    Topology,
    task_ids_by_subtopology,
)
from ottla.core.configs.config_spec import INT_MAX
from storage.process.slicing import paced


class MemberEndpointPartitions(NamedTuple):
    """The input partitions of one member's tasks, by topic."""

    endpoint: Endpoint
    active: list[tuple[str, list[int]]]
    standby: list[tuple[str, list[int]]]


class EndpointPartitionTable:
    """The table of one group. A row is computed again only if its member or the topics change."""

    __slots__ = ("_cached_rows", "_configuration", "endpoint_epoch", "rows")

    def __init__(self) -> None:
        self.rows: tuple[MemberEndpointPartitions, ...] = ()
        self.endpoint_epoch = 0
        """A hash of the table. It is 0 if no member has an endpoint, as a new client assumes."""
        self._cached_rows: dict[
            tuple[Endpoint, Tasks, int], tuple[MemberEndpointPartitions, int]
        ] = {}
        # The rows are current for this configuration.
        self._configuration: ConfiguredTopology | None = None

    def invalidate(self) -> None:
        """Mark the rows as outdated, because the members or their tasks may have changed."""
        self._configuration = None

    def refresh(
        self,
        members: Mapping[str, StoredMember],
        currents: Mapping[str, CurrentTasks],
        topology: Topology,
        configuration: ConfiguredTopology,
    ) -> None:
        if configuration is self._configuration:
            return
        keys = [
            (
                member.endpoint,
                currents.get(m, NEW_MEMBER_TASKS).assigned,
                configuration.metadata_hash,
            )
            for m, member in members.items()
            if member.endpoint is not None
        ]
        self._cached_rows = {
            key: self._cached_rows.get(key)
            or _build_endpoint_partitions(key[0], key[1], topology, configuration)
            for key in paced(keys)
        }
        self.rows = tuple(row for row, _ in self._cached_rows.values())
        total = sum(row_hash for _, row_hash in self._cached_rows.values())
        self.endpoint_epoch = total % INT_MAX + 1 if keys else 0
        self._configuration = configuration


def _build_endpoint_partitions(
    endpoint: Endpoint, tasks: Tasks, topology: Topology, configuration: ConfiguredTopology
) -> tuple[MemberEndpointPartitions, int]:
    """Return a row and its hash."""

    def partitions(role: bool) -> list[tuple[str, list[int]]]:
        # An input may have fewer partitions than its subtopology has tasks.
        inputs: list[tuple[str, list[int]]] = []
        for subtopology_id, indexes in task_ids_by_subtopology(tasks, role):
            for topic in topology.by_id[subtopology_id].inputs:
                partition_count = configuration.partition_counts.get(topic, 0)
                if count := bisect_left(indexes, partition_count):
                    inputs.append((topic, indexes[:count]))
        return inputs

    row = MemberEndpointPartitions(endpoint, partitions(ACTIVE_ROLE), partitions(STANDBY_ROLE))
    return row, int.from_bytes(blake2b(repr(row).encode(), digest_size=8).digest())
