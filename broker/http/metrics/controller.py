"""Metrics of a controller: its quorum, its copy of the metadata and, if active, the cluster.

A *family* is one Prometheus metric with all its series. A yielded None lets the event loop do other
work. *Healing* is the automatic replacement of a dead broker's replicas.
"""

from __future__ import annotations

from collections.abc import Generator, Iterator
from dataclasses import dataclass, field

from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily

from broker.http.metrics.families import (
    PARTITIONS_MAX,
    TOPICS_MAX,
    Family,
    HighCardinalityFamily,
    add_samples,
    label_text,
)
from controller.metadata.state import ClusterState, PartitionMetadata
from controller.mover.mover import Mover
from controller.partitions.demotion import demoted_brokers, preferred_leader
from controller.quorum.raft_metadata_log import RaftMetadataLog
from controller.service import ControllerService
from ottla.core.health.definitions import lagging_replicas
from ottla.protocol.calls.healing import STATES

PARTITIONS_PER_PAUSE = 300


@dataclass(slots=True)
class _PartitionCounts:
    """The result of one pass over all partitions."""

    topics: int = 0
    partitions: int = 0
    offline: int = 0
    under_replicated: int = 0
    without_preferred_leader: int = 0
    replica_brokers: set[int] = field(default_factory=set)
    topic_partitions: list[tuple[str, int]] = field(default_factory=list)
    """(labels, number of partitions) for up to TOPICS_MAX topics."""
    offline_partitions: list[tuple[str, PartitionMetadata]] = field(default_factory=list)
    """(labels, partition) for up to PARTITIONS_MAX partitions without a leader."""


def controller_families(
    quorum: RaftMetadataLog, service: ControllerService, *, names_topics: bool = True
) -> Iterator[Family | None]:
    epoch = service.active.controller_epoch
    yield GaugeMetricFamily(
        "ottla_controller_active", "1 on the active controller.", int(epoch is not None)
    )
    yield GaugeMetricFamily(
        "ottla_quorum_has_leader",
        "1 while this controller knows the leader of the quorum.",
        int(quorum.leader_id is not None),
    )
    yield GaugeMetricFamily("ottla_quorum_voter", "1 on a voter.", int(quorum.is_voter))
    yield GaugeMetricFamily("ottla_quorum_term", "The Raft term.", quorum.term)
    yield GaugeMetricFamily(
        "ottla_quorum_last_applied", "Index of the last entry applied here.", quorum.last_applied
    )
    yield GaugeMetricFamily(
        "ottla_quorum_unapplied_entries",
        "Entries known to be committed that are not applied here.",
        quorum.unapplied,
    )
    yield CounterMetricFamily(
        "ottla_quorum_elections", "Leaders that this controller saw elected.", quorum.elections
    )
    yield GaugeMetricFamily(
        "ottla_quorum_proposals_waiting",
        "Commands that wait for the quorum.",
        quorum.waiting_commands,
    )
    yield CounterMetricFamily(
        "ottla_quorum_proposals",
        "Commands of this controller that were applied.",
        quorum.proposals,
    )
    yield CounterMetricFamily(
        "ottla_quorum_proposal_seconds", "Time that these commands took.", quorum.proposal_ns / 1e9
    )
    yield CounterMetricFamily(
        "ottla_quorum_proposal_failures",
        "Commands that were refused, or whose result is unknown.",
        quorum.proposal_failures,
    )
    yield add_samples(
        GaugeMetricFamily(
            "ottla_quorum_voter_absent",
            "1 for a voter that does not respond. The leader reports it, or without a leader "
            "every voter.",
            labels=["voter"],
        ),
        [([voter], int(is_absent)) for voter, is_absent in quorum.voter_absences().items()],
    )
    state = service.image.state
    counts = yield from _count_partitions(state)
    if not names_topics:
        counts.topic_partitions, counts.offline_partitions = [], []
    yield from _metadata_families(state, counts)
    if epoch is not None:
        yield from _cluster_families(state, counts, epoch)
        yield from _offline_partition_families(counts)
        yield from _healing_families(service.mover)


def _healing_families(mover: Mover) -> Iterator[Family]:
    status = mover.healing_status
    yield add_samples(
        GaugeMetricFamily("ottla_healing_state", "1 for the state of healing.", labels=["state"]),
        [([state], int(state == status.state)) for state in STATES],
    )
    yield GaugeMetricFamily(
        "ottla_healing_moves", "Partitions that healing is moving.", len(status.moves)
    )
    yield GaugeMetricFamily(
        "ottla_healing_remaining_bytes",
        "Bytes that these moves have yet to copy.",
        sum(move.bytes_left for move in status.moves),
    )
    yield CounterMetricFamily(
        "ottla_healing_reassignments",
        "Moves that this controller has begun or cancelled.",
        mover.healing_change_count,
    )


def _count_partitions(state: ClusterState) -> Generator[None, None, _PartitionCounts]:
    """Count the partitions by condition. Yields None to pause, and returns the counts."""
    topics = [*state.topics.values()]
    counts = _PartitionCounts(topics=len(topics))
    demoted_ids = demoted_brokers(state)
    for topic in topics:
        topic_label = "topic", topic.name
        if len(counts.topic_partitions) < TOPICS_MAX:
            counts.topic_partitions.append((label_text(topic_label), len(topic.partitions)))
        for index, partition in enumerate(topic.partitions):
            counts.partitions += 1
            counts.replica_brokers.update(partition.replicas)
            counts.under_replicated += bool(lagging_replicas(partition))
            counts.without_preferred_leader += partition.leader_id != preferred_leader(
                partition, demoted_ids
            )
            if partition.leader_id is None:
                counts.offline += 1
                if counts.offline <= PARTITIONS_MAX:
                    labels = label_text(topic_label, ("partition", str(index)))
                    counts.offline_partitions.append((labels, partition))
            if counts.partitions % PARTITIONS_PER_PAUSE == 0:
                yield None
    return counts


def _metadata_families(state: ClusterState, counts: _PartitionCounts) -> Iterator[Family]:
    """Yield the counts that every controller reports, as in Kafka. They need no quorum."""
    fenced_count = sum(broker.fenced for broker in state.brokers.values())
    for name, subject, value in (
        (
            "ottla_controller_known_unfenced_brokers",
            "Unfenced brokers",
            len(state.brokers) - fenced_count,
        ),
        ("ottla_controller_known_fenced_brokers", "Fenced brokers", fenced_count),
        ("ottla_controller_known_topics", "Topics", counts.topics),
        ("ottla_controller_known_partitions", "Partitions", counts.partitions),
        ("ottla_controller_known_partitions_offline", "Leaderless partitions", counts.offline),
        (
            "ottla_controller_known_partitions_led_elsewhere",
            "Partitions without their preferred leader",
            counts.without_preferred_leader,
        ),
    ):
        yield GaugeMetricFamily(name, f"{subject} in the metadata of this controller.", value)
    yield HighCardinalityFamily(
        GaugeMetricFamily(
            "ottla_controller_known_topic_partitions",
            "Partitions of a topic in the metadata of this controller.",
        ),
        counts.topic_partitions,
    )


def _offline_partition_families(counts: _PartitionCounts) -> Iterator[Family]:
    """Yield the replica counts of partitions without a leader.

    A partition's leader normally reports these counts, so the controller fills the gap.
    """
    yield HighCardinalityFamily(
        GaugeMetricFamily(
            "ottla_controller_offline_replicas", "Replicas of a partition without a leader."
        ),
        ((labels, len(partition.replicas)) for labels, partition in counts.offline_partitions),
    )
    yield HighCardinalityFamily(
        GaugeMetricFamily(
            "ottla_controller_offline_in_sync_replicas",
            "Members of the ISR of a partition without a leader.",
        ),
        ((labels, len(partition.isr)) for labels, partition in counts.offline_partitions),
    )


def _cluster_families(
    state: ClusterState, counts: _PartitionCounts, epoch: int
) -> Iterator[Family]:
    """Yield the metrics that only the active controller reports."""
    brokers = [*state.brokers.values()]
    expected_ids = {*state.brokers, *counts.replica_brokers}
    unfenced_ids = {broker_id for broker_id, broker in state.brokers.items() if not broker.fenced}
    yield GaugeMetricFamily(
        "ottla_controller_epoch", "The Raft term in which this controller became active.", epoch
    )
    yield add_samples(
        GaugeMetricFamily(
            "ottla_controller_brokers",
            "Registered brokers. A fenced broker leads no partitions.",
            labels=["state"],
        ),
        [
            (["active"], sum(broker.active for broker in brokers)),
            (["fenced"], sum(broker.fenced for broker in brokers)),
            (["stopping"], sum(not (broker.active or broker.fenced) for broker in brokers)),
        ],
    )
    yield add_samples(
        GaugeMetricFamily(
            "ottla_controller_broker_absent",
            "1 for a broker that is fenced, or that has replicas and is not registered.",
            labels=["broker"],
        ),
        [([broker_id], int(broker_id not in unfenced_ids)) for broker_id in sorted(expected_ids)],
    )
    yield GaugeMetricFamily("ottla_controller_topics", "Topics of the cluster.", counts.topics)
    yield GaugeMetricFamily(
        "ottla_controller_partitions", "Partitions of the cluster.", counts.partitions
    )
    yield GaugeMetricFamily(
        "ottla_controller_partitions_offline", "Partitions without a leader.", counts.offline
    )
    yield GaugeMetricFamily(
        "ottla_controller_partitions_under_replicated",
        "Partitions with a replica out of sync, other than one that a move is adding.",
        counts.under_replicated,
    )
    yield GaugeMetricFamily(
        "ottla_controller_partitions_led_elsewhere",
        "Partitions led by another replica than the preferred one, or by none.",
        counts.without_preferred_leader,
    )
