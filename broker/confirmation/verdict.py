"""What a broker may claim if only other brokers have confirmed it. Pure."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field

from controller.metadata.state import ClusterState, PartitionMetadata
from ottla.core.identifiers import Uuid


@dataclass(frozen=True, slots=True)
class Report:
    """What the metadata of another broker says about this one."""

    offset: int
    is_fenced: bool = False
    leader_epochs: Mapping[tuple[Uuid, int], int] = field(default_factory=dict)
    """Of the partitions that this broker leads. Known if the other's metadata is newer."""


@dataclass(frozen=True, slots=True)
class Verdict:
    """The responses to questions that were sent after a request had arrived."""

    node_id: int
    offset: int
    """Of this broker's metadata."""
    reports: Mapping[int, Report]
    dead: frozenset[int]
    """The brokers that refuse connections, or have no metadata."""
    is_survivor: bool
    """Whether fewer than half of the other brokers respond. A firewall may then be what refuses the
    connections, so a dead broker confirms only reads."""
    is_isolated: bool

    @property
    def is_metadata_current(self) -> bool:
        return not (self.is_isolated or self._newer_reports())

    def covers(self, state: ClusterState, partition: PartitionMetadata, *, is_read: bool) -> bool:
        """Whether this broker leads the partition, and no other replica can have succeeded it."""
        key = (partition.topic_id, partition.index)
        if partition.leader_id != self.node_id or any(
            report.leader_epochs.get(key) != partition.leader_epoch
            for report in self._newer_reports()
        ):
            return False
        return all(
            one in self.reports or (one in self.dead and (is_read or not self.is_survivor))
            for one in possible_successors(state, partition)
        )

    def _newer_reports(self) -> list[Report]:
        return [report for report in self.reports.values() if report.offset > self.offset]


def possible_successors(state: ClusterState, partition: PartitionMetadata) -> list[int]:
    """The other replicas that a controller could elect. A live one may just be joining the ISR."""
    eligible = (*partition.isr, *partition.elr, *partition.last_known_elr)
    is_unclean = state.unclean_election_allowed(state.topics[partition.topic_id].name)
    return [
        one
        for one in partition.replicas
        if one != partition.leader_id and (is_unclean or one in eligible or state.is_active(one))
    ]
