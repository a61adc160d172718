"""The replication factor and min.insync.replicas of topics for which nobody has set them."""

from __future__ import annotations

import asyncio
import random
from dataclasses import replace
from typing import Any

import pytest

from broker.api.configs.entries import BrokerConfigView
from broker.control.admin import TopicAdmin
from broker.control.requests import NewTopic, TopicResult
from broker.server.settings import NodeSettings
from controller.generated import metadata_pb2 as pb
from controller.metadata.rules import METADATA_VERSION_FEATURE, finalized_level
from controller.settings import ControllerSettings
from ottla.core.errors import ErrorCode
from ottla.core.levels import Level
from tests.support.broker.deciding_controller import DecidingController
from tests.support.broker.node_settings import node_settings
from tests.support.controller.cluster_states import CLUSTER, Cluster

ONLY_CONTROLLER: dict[str, Any] = {}
ONE_OF_THREE_CONTROLLERS = {"controller_quorum_voters": ["1@a:1", "2@b:1", "3@c:1"]}
BROKER_ONLY = {"process_roles": ["broker"]}


def unconfigured_cluster(brokers: int, level: int = Level.LATEST) -> Cluster:
    return Cluster(brokers, min_insync=0, level=level)


def create_topic(
    cluster: Cluster, broker: NodeSettings, controller_factor: int | None = None
) -> TopicResult:
    """Create a topic without a replication factor, through a broker with these settings."""
    controller: Any = DecidingController(cluster)
    settings = ControllerSettings(1, CLUSTER, default_replication_factor=controller_factor)
    controller.proposer = replace(controller.proposer, settings=settings)
    admin = TopicAdmin(
        1,
        controller,
        controller.cache,
        {},
        lambda: broker.default_replication_factor(cluster.state),
        random.Random(cluster.index),
    )
    topics = [NewTopic(f"topic-{cluster.index}", 1, -1)]
    (result,) = asyncio.run(admin.create_topics(topics, validate_only=False, timeout_ms=1_000))
    return result


def factor_and_min_isr(result: TopicResult) -> tuple[int, int]:
    assert result.code is ErrorCode.NONE, result.message
    return result.replication_factor, int(result.configs["min.insync.replicas"])


@pytest.mark.parametrize(
    ("brokers", "settings", "expected"),
    [
        (3, ONE_OF_THREE_CONTROLLERS, (3, 2)),
        (3, ONLY_CONTROLLER, (3, 2)),
        (5, BROKER_ONLY | {"offsets_topic_replication_factor": 5}, (3, 2)),
        (3, BROKER_ONLY | {"offsets_topic_replication_factor": 1}, (3, 2)),
        (2, BROKER_ONLY | {"offsets_topic_replication_factor": 2}, (2, 1)),
        (1, BROKER_ONLY | {"offsets_topic_replication_factor": 1}, (1, 1)),
        (1, BROKER_ONLY | {"default_replication_factor": 1}, (1, 1)),
        (1, ONE_OF_THREE_CONTROLLERS | {"offsets_topic_replication_factor": 1}, (1, 1)),
        (1, ONLY_CONTROLLER, (1, 1)),
    ],
)
def test_the_defaults_of_a_new_cluster_fit_its_size(
    brokers: int, settings: dict[str, Any], expected: tuple[int, int]
) -> None:
    cluster, broker = unconfigured_cluster(brokers), node_settings(**settings)
    assert factor_and_min_isr(create_topic(cluster, broker)) == expected
    view = BrokerConfigView(1, broker, cluster.state, expected[0])
    entries = view.broker_entries(["default.replication.factor", "min.insync.replicas"])
    assert [entry.value for entry in entries] == [str(value) for value in expected]


@pytest.mark.parametrize(
    ("brokers", "settings"),
    [
        (1, ONE_OF_THREE_CONTROLLERS),
        (1, BROKER_ONLY),
        (1, ONLY_CONTROLLER | {"offsets_topic_replication_factor": 3}),
        (2, ONLY_CONTROLLER),
    ],
)
def test_no_topic_is_created_until_the_planned_brokers_have_registered(
    brokers: int, settings: dict[str, Any]
) -> None:
    broker = node_settings(**settings)
    broker = replace(broker, given=broker.given | {key.replace("_", ".") for key in settings})
    refusal = create_topic(unconfigured_cluster(brokers), broker)
    assert refusal.code is ErrorCode.INVALID_REPLICATION_FACTOR
    assert "default.replication.factor" in (refusal.message or "")


def test_brokers_that_are_down_do_not_lower_the_defaults() -> None:
    cluster = unconfigured_cluster(3)
    cluster.fence(2)
    cluster.fence(3)
    assert factor_and_min_isr(create_topic(cluster, node_settings())) == (3, 2)


def test_a_cluster_of_one_that_grows_replicates_its_new_topics() -> None:
    cluster, broker = unconfigured_cluster(1), node_settings(offsets_topic_replication_factor=1)
    assert factor_and_min_isr(create_topic(cluster, broker)) == (1, 1)
    cluster.start(2)
    cluster.start(3)
    assert factor_and_min_isr(create_topic(cluster, broker)) == (3, 2)


def test_the_settings_of_the_controller_override_the_derived_defaults() -> None:
    cluster = Cluster(3, min_insync=1)
    assert factor_and_min_isr(create_topic(cluster, node_settings())) == (3, 1)
    assert factor_and_min_isr(create_topic(cluster, node_settings(), 1)) == (1, 1)


@pytest.mark.parametrize("settings", [{}, {"default_replication_factor": 3}])
def test_an_upgraded_cluster_keeps_its_defaults(settings: dict[str, Any]) -> None:
    cluster = unconfigured_cluster(3, level=Level.REPLICATED_DEFAULTS - 1)
    finalize = pb.UpdateFeatures(nodes_support_level=True)
    finalize.updates.add(name=METADATA_VERSION_FEATURE, level=Level.LATEST)
    cluster.do(update_features=finalize)
    assert finalized_level(cluster.state) == Level.LATEST
    assert factor_and_min_isr(create_topic(cluster, node_settings(**settings))) == (1, 1)
    activation = pb.ActivateController(
        controller_id=2, cluster_id=CLUSTER, level_of_new_cluster=Level.LATEST
    )
    assert cluster.do(2, activate_controller=activation).error_code == 0
    assert cluster.state.min_insync_replicas("any") == 1
    assert node_settings().default_replication_factor(cluster.state) == 1
