from __future__ import annotations

from collections.abc import Sequence

import pytest

from broker.coordinators.runtime.topic_settings import (
    OFFSETS_TOPIC,
    TRANSACTIONS_TOPIC,
    MissingTopicSettingsAdder,
    settings_of,
)
from controller.generated import metadata_pb2 as pb
from controller.metadata.state import ALL_BROKERS, BROKER, TOPIC
from ottla.core.configs.config_changes import ConfigChange, ConfigOperation
from ottla.core.configs.topic_configs import topic_configs_fault
from ottla.core.errors import ErrorCode, ProtocolError
from tests.support.controller.cluster_states import Cluster
from tests.support.in_loop import in_loop

OLD = {"cleanup.policy": "compact", "compression.type": "producer", "segment.bytes": "104857600"}
"""What the topics of earlier versions have."""


class OldCluster(Cluster):
    """Three brokers, and defaults of all topics that suit no coordinator. Also a ConfigAdmin."""

    def __init__(self) -> None:
        super().__init__(brokers=3)
        self.asked: list[str] = []
        self.error: ProtocolError | None = None
        self.set(BROKER, ALL_BROKERS, "min.insync.replicas", "1")
        self.set(BROKER, ALL_BROKERS, "unclean.leader.election.enable", "true")

    def set(self, kind: str, name: str, key: str, value: str) -> None:
        change = pb.ConfigChange(key=key, value=value)
        self.do(
            alter_configs=pb.AlterConfigs(resource_type=kind, resource_name=name, changes=[change])
        )

    async def alter(
        self,
        resource_type: str,
        resource_name: str,
        changes: Sequence[ConfigChange],
        *,
        timeout_ms: int,
    ) -> None:
        self.asked.append(resource_name)
        if self.error is not None:
            raise self.error
        for change in changes:
            assert change.operation is ConfigOperation.SET
            self.set(resource_type, resource_name, change.key, change.value)


@in_loop
async def test_transactions_of_an_earlier_version_stop_following_the_cluster() -> None:
    cluster = OldCluster()
    cluster.topic(TRANSACTIONS_TOPIC, [2, 1, 3], configs=OLD)
    state = cluster.state
    assert state.unclean_election_allowed(TRANSACTIONS_TOPIC)
    await MissingTopicSettingsAdder(1, cluster, cluster).complete(TRANSACTIONS_TOPIC)
    assert cluster.asked == [], "another broker leads it"
    settings = MissingTopicSettingsAdder(2, cluster, cluster)
    await settings.complete(TRANSACTIONS_TOPIC)
    assert not state.unclean_election_allowed(TRANSACTIONS_TOPIC)
    assert state.min_insync_replicas(TRANSACTIONS_TOPIC) == 2
    assert state.configs[TOPIC, TRANSACTIONS_TOPIC].items() >= OLD.items()
    await settings.complete(TRANSACTIONS_TOPIC)
    assert cluster.asked == [TRANSACTIONS_TOPIC]


@in_loop
async def test_offsets_follow_the_cluster_in_elections_but_not_in_sizes() -> None:
    cluster = OldCluster()
    cluster.topic(OFFSETS_TOPIC, [1, 2, 3], configs=OLD)
    await MissingTopicSettingsAdder(1, cluster, cluster).complete(OFFSETS_TOPIC)
    assert cluster.state.unclean_election_allowed(OFFSETS_TOPIC)
    assert cluster.state.min_insync_replicas(OFFSETS_TOPIC) == 1
    assert "max.message.bytes" in cluster.state.configs[TOPIC, OFFSETS_TOPIC]


@in_loop
async def test_what_somebody_has_set_for_the_topic_stays() -> None:
    cluster = OldCluster()
    cluster.topic(TRANSACTIONS_TOPIC, [1, 2, 3], configs={**OLD, "min.insync.replicas": "3"})
    await MissingTopicSettingsAdder(1, cluster, cluster).complete(TRANSACTIONS_TOPIC)
    assert cluster.state.min_insync_replicas(TRANSACTIONS_TOPIC) == 3


@in_loop
async def test_a_controller_that_cannot_be_asked_is_asked_again() -> None:
    cluster = OldCluster()
    settings = MissingTopicSettingsAdder(1, cluster, cluster)
    await settings.complete(TRANSACTIONS_TOPIC)
    assert cluster.asked == [], "there is no such topic"
    cluster.topic(TRANSACTIONS_TOPIC, [1, 2, 3], configs=OLD)
    cluster.error = ProtocolError(ErrorCode.REQUEST_TIMED_OUT)
    await settings.complete(TRANSACTIONS_TOPIC)
    cluster.error = None
    await settings.complete(TRANSACTIONS_TOPIC)
    assert cluster.state.min_insync_replicas(TRANSACTIONS_TOPIC) == 2


@pytest.mark.parametrize(
    ("replica_count", "min_isr", "expected"),
    [(3, 2, "2"), (1, 2, "2"), (2, 2, None), (5, 3, "3")],
)
def test_with_two_replicas_the_clusters_minimum_holds(
    replica_count: int, min_isr: int, expected: str | None
) -> None:
    settings = settings_of(TRANSACTIONS_TOPIC, replica_count, min_isr)
    assert settings.get("min.insync.replicas") == expected


@pytest.mark.parametrize(("target", "min_isr_after"), [([1, 3], 1), ([1, 2, 3], 2)])
@in_loop
async def test_a_replica_that_is_being_added_does_not_raise_the_minimum(target, min_isr_after):
    cluster = OldCluster()
    cluster.topic(TRANSACTIONS_TOPIC, [1, 2], configs=settings_of(TRANSACTIONS_TOPIC, 2))
    move = pb.Reassignment(
        partition=pb.PartitionName(topic=TRANSACTIONS_TOPIC, index=0),
        target=pb.ReplicaAssignment(replicas=target),
    )
    command = pb.ReassignPartitions(partitions=[move], replication_factor_may_change=True)
    cluster.do(reassign_partitions=command)
    assert cluster.partition(TRANSACTIONS_TOPIC).adding_replicas == (3,)
    settings = MissingTopicSettingsAdder(1, cluster, cluster)
    await settings.complete(TRANSACTIONS_TOPIC)
    assert cluster.state.min_insync_replicas(TRANSACTIONS_TOPIC) == 1
    cluster.set_isr(1, 2, 3, name=TRANSACTIONS_TOPIC)
    await settings.complete(TRANSACTIONS_TOPIC)
    assert cluster.state.min_insync_replicas(TRANSACTIONS_TOPIC) == min_isr_after


@pytest.mark.parametrize("name", [OFFSETS_TOPIC, TRANSACTIONS_TOPIC])
def test_the_controller_accepts_the_settings(name: str) -> None:
    assert topic_configs_fault(settings_of(name, 3)) is None
