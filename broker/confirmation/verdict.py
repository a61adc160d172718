"""Decides for each partition whether another replica could have replaced this broker as leader.

A broker that cannot reach a controller asks the other brokers what their metadata says about it. A
*verdict* combines their responses. Each other broker has sent a *report*, or is *dead* (it refuses
connections or has no metadata), or is *silent* (it does not respond, and may be leading behind a
network failure). A *successor* is a replica that a controller may have elected meanwhile. This
module does no I/O.

The responses *cover* a partition if they rule out that it has a successor. The ELR (eligible leader
replicas, KIP-966) are replicas outside the ISR that may still be elected.
"""

from __future__ import annotations

from collections.abc import Hashable, Mapping
from dataclasses import dataclass, field
from typing import Final, NamedTuple

from controller.metadata.state import ClusterState, PartitionMetadata
from ottla.core.identifiers import Uuid

UNCONFIRMED_BROKER_MESSAGE: Final = (
    "this broker may have been replaced, and no other node confirms its role"
)


@dataclass(frozen=True, slots=True)
class PeerReport:
    """The state of this broker according to the metadata of another broker."""

    offset: int
    is_fenced: bool = False
    leader_epochs: Mapping[tuple[Uuid, int], int] = field(default_factory=dict)
    """The leader epochs of the partitions that this broker leads.

    They are known only if the other broker's metadata is newer.
    """


class VerdictSummary(NamedTuple):
    """Summarizes a verdict for all replicas of the broker."""

    serves_partition: bool = True
    """Whether clients can read at least one partition that the broker leads."""
    refuses_any_partition: bool = False
    """Whether the broker refuses the committed records of at least one of its replicas."""
    is_isolated: bool = False
    """Whether the broker may be cut off, and no other replica confirms any of its partitions."""


@dataclass(frozen=True, slots=True)
class Verdict:
    """The responses of the other brokers while no controller confirms this broker."""

    node_id: int
    offset: int
    """The offset of this broker's metadata."""
    reports: Mapping[int, PeerReport]
    dead: frozenset[int] = frozenset()
    """The brokers that refuse connections, or have no metadata."""
    silent: frozenset[int] = frozenset()
    """The brokers that do not respond but may be running, except those that an operator has
    declared dead.
    """
    has_minority_of_responses: bool = False
    """Whether fewer than half of the other brokers respond.

    The refused connections may then be caused by a firewall, while those brokers still run. In that
    case, a broker that seems dead is assumed not to be a successor for reads, but not for writes.
    """
    is_cut_off: bool = False
    """Whether another broker reports this broker as fenced, or more brokers are silent than
    respond.
    """
    is_behind_silent_broker: bool = False
    """Whether a broker in `silent` reported newer metadata before it fell silent."""

    # ---- one partition

    def covers(self, state: ClusterState, partition: PartitionMetadata, *, is_read: bool) -> bool:
        """Whether this broker leads the partition, and no other replica can have succeeded it."""
        if partition.leader_id != self.node_id or self._is_contradicted(partition):
            return False
        successors = possible_new_leaders(state, partition)
        if is_read:
            return self.silent.isdisjoint(successors)
        return all(
            replica in self.reports or (replica in self.dead and not self.has_minority_of_responses)
            for replica in successors
        )

    def allows_committed_access(self, state: ClusterState, partition: PartitionMetadata) -> bool:
        """Whether this broker may serve committed records, the log start offset and `acks=all`
        writes.

        These are correct even if a successor exists. A report from one other in-sync replica is
        therefore enough.
        """
        if partition.leader_id != self.node_id:
            is_heard = self.silent.isdisjoint(partition.isr) or self._is_confirmed_by_replica(
                partition
            )
            return is_heard and self.fenced_by is None
        return self.covers(state, partition, is_read=True) or self._is_confirmed_by_replica(
            partition
        )

    def _is_confirmed_by_replica(self, partition: PartitionMetadata) -> bool:
        """Whether another in-sync replica confirms the leader epoch."""
        is_reported = any(replica in self.reports for replica in partition.isr)
        return is_reported and not self._is_contradicted(partition)

    def _is_contradicted(self, partition: PartitionMetadata) -> bool:
        """Whether newer metadata on another broker shows that this leader was replaced."""
        key = (partition.topic_id, partition.index)
        return partition.leader_id == self.node_id and any(
            report.offset > self.offset and report.leader_epochs.get(key) != partition.leader_epoch
            for report in self.reports.values()
        )

    # ---- the whole broker

    @property
    def is_metadata_current(self) -> bool:
        """Whether this broker is not cut off, and no responding broker has newer metadata."""
        is_behind = any(report.offset > self.offset for report in self.reports.values())
        return not (self.is_cut_off or is_behind)

    @property
    def is_outnumbered(self) -> bool:
        """Whether most other brokers are silent, including the fenced ones.

        Old metadata cannot show that a fenced broker has rejoined the cluster.
        """
        return len(self.silent) > len(self.reports) + len(self.dead)

    @property
    def confirms_absence(self) -> bool:
        """Whether this broker may report that a topic or a partition does not exist."""
        return self.is_metadata_current and not (
            self.is_outnumbered or self.is_behind_silent_broker
        )

    @property
    def fenced_by(self) -> int | None:
        """The id of a broker that reports this broker as fenced, or None.

        A report is ignored if it comes from older metadata than this broker's.
        """
        for broker_id, report in self.reports.items():
            if report.is_fenced and report.offset >= self.offset:
                return broker_id
        return None

    @property
    def leadership_change_key(self) -> Hashable:
        """A value that changes whenever the result of `covers` may change for a partition."""
        offsets = frozenset(
            (broker_id, report.offset) for broker_id, report in self.reports.items()
        )
        return self.offset, offsets, self.dead, self.silent

    def is_up_to_date_with(self, broker_id: int | None) -> bool:
        """Whether `broker_id` responds, and knows of no change that this broker has missed."""
        report = None if broker_id is None else self.reports.get(broker_id)
        return report is not None and report.offset <= self.offset

    def waits_for_silent_replica(self, state: ClusterState) -> bool:
        """Whether this broker refuses a read because a replica of that partition is silent."""
        return bool(self.silent) and any(
            not self.silent.isdisjoint(possible_new_leaders(state, partition))
            if partition.leader_id == self.node_id
            else not self.allows_committed_access(state, partition)
            for partition in state.partitions()
            if self.node_id in partition.replicas
        )

    def survey(self, state: ClusterState) -> VerdictSummary:
        """Apply the verdict to each replica of this broker, and summarize the results."""
        if self.fenced_by is not None:
            return VerdictSummary(
                serves_partition=False, refuses_any_partition=True, is_isolated=True
            )
        if self.is_metadata_current and not self.silent:
            return VerdictSummary()
        serves = refuses = has_witness = False
        for partition in state.partitions():
            if self.node_id not in partition.replicas:
                continue
            if not self.allows_committed_access(state, partition):
                refuses = True
            elif partition.leader_id == self.node_id:
                serves = True
                has_witness = has_witness or self._is_confirmed_by_replica(partition)
        return VerdictSummary(serves, refuses, is_isolated=self.is_cut_off and not has_witness)


def possible_successors(state: ClusterState, node_id: int) -> frozenset[int]:
    """Return the brokers that a controller could elect for a partition with a replica on `node_id`.

    The time is linear in the number of partitions.
    """
    return frozenset(
        replica
        for partition in state.partitions()
        if node_id in partition.replicas
        for replica in possible_new_leaders(state, partition)
    )


def possible_new_leaders(state: ClusterState, partition: PartitionMetadata) -> list[int]:
    """Return the other replicas that a controller could elect.

    They include every live replica, because it may just be joining the ISR.
    """
    eligible = (*partition.isr, *partition.elr, *partition.last_known_elr)
    is_unclean = state.unclean_election_allowed(state.topics[partition.topic_id].name)
    return [
        replica
        for replica in partition.replicas
        if replica != partition.leader_id
        and (is_unclean or replica in eligible or state.is_active(replica))
    ]
