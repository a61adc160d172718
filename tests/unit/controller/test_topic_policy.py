"""The settings of the topic policy, and the decisions that its least replication factor changes."""

from __future__ import annotations

import pytest

from controller.generated import metadata_pb2 as pb
from ottla.core.errors import ErrorCode
from ottla.core.levels import Level
from tests.support.broker.node_settings import node_settings
from tests.support.controller.cluster_states import Cluster

FACTOR_MIN = "ottla.topic.policy.min.replication.factor"
ADMIN_SETTINGS = "ottla.topic.policy.admin.settings"


def configure(cluster: Cluster, name: str, value: str, broker: str = "") -> pb.Result:
    changes = [pb.ConfigChange(key=name, value=value)]
    return cluster.do(
        alter_configs=pb.AlterConfigs(resource_type="broker", resource_name=broker, changes=changes)
    )


def reassign(cluster: Cluster, *replicas: int) -> int:
    move = pb.Reassignment(
        partition=pb.PartitionName(topic="t", index=0),
        target=pb.ReplicaAssignment(replicas=replicas) if replicas else None,
    )
    command = pb.ReassignPartitions(partitions=[move], replication_factor_may_change=True)
    return cluster.do(reassign_partitions=command).partitions[0].error_code


@pytest.mark.parametrize(
    ("name", "value", "broker", "reason"),
    [
        (ADMIN_SETTINGS, "retention.ms,ottla.backup.enabled", "", "'ottla.backup.enabled' is not"),
        (ADMIN_SETTINGS, "log.retention.ms", "", "'log.retention.ms' is not"),
        (ADMIN_SETTINGS, "retention.ms", "1", "whole cluster"),
        (FACTOR_MIN, "2", "1", "whole cluster"),
        (FACTOR_MIN, "0", "", "out of range"),
        (FACTOR_MIN, "4", "", "3 broker(s) are registered"),
    ],
)
def test_a_policy_that_cannot_work_is_refused(name, value, broker, reason) -> None:
    assert reason in configure(Cluster(3), name, value, broker).message


@pytest.mark.parametrize(("name", "value"), [(FACTOR_MIN, "1"), (ADMIN_SETTINGS, "retention.ms")])
def test_a_policy_needs_the_upgrade_to_be_finalized(name, value) -> None:
    cluster = Cluster(3, level=Level.TOPIC_POLICY - 1)
    assert "ottla upgrade finalize" in configure(cluster, name, value).message


def test_a_policy_blocks_neither_other_settings_nor_own_topics_after_brokers_are_removed() -> None:
    cluster = Cluster(2)
    cluster.state.configs["broker", ""] = {FACTOR_MIN: "3"}
    assert not configure(cluster, "log.retention.ms", "5").error_code
    settings = node_settings(default_replication_factor=1)
    assert settings.default_replication_factor(cluster.state) == 2


@pytest.mark.parametrize(
    ("before", "after", "code"),
    [
        ((1, 2, 3), (1, 2), ErrorCode.POLICY_VIOLATION),
        ((1, 2), (1,), ErrorCode.POLICY_VIOLATION),
        ((1, 2, 3, 4), (1, 2, 3), ErrorCode.NONE),
        ((1,), (2,), ErrorCode.NONE),
        ((1,), (1, 2), ErrorCode.NONE),
    ],
)
def test_a_reassignment_is_refused_only_if_it_lowers_the_count_too_far(before, after, code) -> None:
    cluster = Cluster(4)
    cluster.topic("t", before)
    assert not configure(cluster, FACTOR_MIN, "3").error_code
    assert reassign(cluster, *after) == code


@pytest.mark.parametrize("target", [(), (1,)])
def test_a_reassignment_that_adds_replicas_can_be_taken_back(target) -> None:
    cluster = Cluster(3)
    cluster.topic("t", [1])
    configure(cluster, FACTOR_MIN, "3")
    assert reassign(cluster, 1, 2, 3) == ErrorCode.NONE
    assert reassign(cluster, *target) == ErrorCode.NONE
