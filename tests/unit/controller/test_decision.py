from __future__ import annotations

from dataclasses import replace

import pytest

from controller.decisions.decision import (
    change_matching_partitions,
    change_topic_partitions,
    current_registration,
    error_result,
)
from controller.metadata.state import PARTITIONS_PER_RECORD, PartitionMetadata, PartitionsChanged
from controller.partitions.elections import ElectionBrokers, ElectionRules, elect
from ottla.core.errors import ErrorCode, ProtocolError
from tests.support.controller.cluster_states import Cluster


def test_refusals_carry_code_and_sentence() -> None:
    result = error_result(ProtocolError(ErrorCode.INVALID_REQUEST, "why"))
    assert (result.error_code, result.message) == (ErrorCode.INVALID_REQUEST, "why")
    assert error_result(ProtocolError(ErrorCode.INVALID_REQUEST)).message == ""


def test_registered_compares_the_epoch() -> None:
    cluster = Cluster(1)
    epoch = cluster.epoch(1)
    assert current_registration(cluster.state, 1, epoch) is cluster.state.brokers[1]
    for broker_id, broker_epoch, code in (
        (1, epoch + 1, ErrorCode.STALE_BROKER_EPOCH),
        (2, epoch, ErrorCode.BROKER_ID_NOT_REGISTERED),
    ):
        with pytest.raises(ProtocolError) as error:
            current_registration(cluster.state, broker_id, broker_epoch)
        assert error.value.code == code


def test_only_what_concerns_and_changes_is_recorded() -> None:
    cluster = Cluster(3)
    cluster.topic("t", [1, 3], [2, 1], [1, 2])
    cluster.topic("u", [2, 1], configs={"min.insync.replicas": "1"})
    rules_seen: list[ElectionRules] = []

    def change(partition: PartitionMetadata, rules: ElectionRules) -> PartitionMetadata:
        rules_seen.append(rules)
        return partition if partition.replicas == (1, 3) else replace(partition, leader_epoch=9)

    records = change_matching_partitions(cluster.state, lambda p: p.leader_id == 1, change)
    changed = replace(cluster.partition(index=2), leader_epoch=9)
    assert records == [PartitionsChanged(changed.topic_id, (changed,))]
    assert rules_seen == [ElectionRules(2, False)] * 2


def test_a_large_topic_takes_several_records() -> None:
    cluster = Cluster(1)
    cluster.topic("t", *[[1]] * (PARTITIONS_PER_RECORD + 1))
    topic = cluster.state.topics[cluster.state.topic_ids["t"]]
    records = list(
        change_topic_partitions(
            cluster.state, topic, lambda p: True, lambda p, rules: replace(p, leader_epoch=1)
        )
    )
    assert [
        len(record.partitions) for record in records if isinstance(record, PartitionsChanged)
    ] == [PARTITIONS_PER_RECORD, 1]


def test_one_election_decides_all_partitions_of_its_kind() -> None:
    cluster = Cluster(3)
    for name, minimum in (("t", "2"), ("u", "2"), ("v", "1")):
        cluster.topic(name, *[[1, 2], [2, 1], [2, 3]] * 3, configs={"min.insync.replicas": minimum})
    state = cluster.state
    for topic in [*state.topics.values()]:
        aged = (
            replace(p, leader_epoch=p.index, partition_epoch=2 * p.index) for p in topic.partitions
        )
        state.replay(PartitionsChanged(topic.topic_id, tuple(aged)))
    electorate = ElectionBrokers.of(state, replace(state.brokers[1], fenced=True))
    elections = []

    def change(partition: PartitionMetadata, rules: ElectionRules) -> PartitionMetadata:
        elections.append(partition)
        return elect(partition, electorate, rules)

    records = change_matching_partitions(state, lambda p: True, change)
    assert len(elections) == 6
    assert records == [
        record
        for topic in state.topics.values()
        for record in change_topic_partitions(state, topic, lambda p: True, change)
    ]
