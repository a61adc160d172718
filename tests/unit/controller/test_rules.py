"""What a release decides differently holds from a point in the log on, not before it."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from controller.generated import metadata_pb2 as pb
from controller.metadata.rules import (
    METADATA_VERSION_FEATURE,
    finalized_level,
    newer_settings_fault,
)
from controller.metadata.state import BROKER, TOPIC
from ottla.core.configs.broker_configs import DEFAULT_ONLY_BROKER_CONFIGS, RUN_TIME_BROKER_CONFIGS
from ottla.core.configs.config_spec import VALUE_CHARACTERS_MAX
from ottla.core.configs.topic_configs import TOPIC_CONFIGS, TOPIC_SETTINGS
from ottla.core.errors import ErrorCode
from ottla.core.levels import Level
from tests.support.controller.cluster_states import Cluster
from tests.upgrade.releases import LEVELS, RELEASES

THROTTLED = "leader.replication.throttled.replicas"


def finalize(cluster: Cluster, level: int) -> None:
    update = pb.FeatureUpdate(name=METADATA_VERSION_FEATURE, level=level)
    cluster.do(update_features=pb.UpdateFeatures(updates=[update], nodes_support_level=True))
    assert finalized_level(cluster.state) == level


def alter(cluster: Cluster, kind: str, name: str, *changes: pb.ConfigChange) -> int:
    return cluster.do(
        alter_configs=pb.AlterConfigs(resource_type=kind, resource_name=name, changes=changes)
    ).error_code


def test_a_new_cluster_has_the_latest_level() -> None:
    assert finalized_level(Cluster().state) == Level.LATEST


def test_a_cluster_without_a_record_of_its_level_is_of_the_first_release() -> None:
    cluster = Cluster(level=0)
    assert cluster.state.features == {}
    assert finalized_level(cluster.state) == 25


@pytest.mark.parametrize(
    ("kind", "name", "key", "value"),
    [
        ("topic", "t", "remote.storage.enable", "false"),
        ("topic", "t", "local.retention.ms", "-2"),
        ("topic", "t", "cleanup.policy", ""),
        ("broker", "", "num.io.threads", "8"),
        ("broker", "", "log.local.retention.ms", "-2"),
        ("broker", "1", "log.cleanup.policy", ""),
        ("group", "g", "share.auto.offset.reset", "earliest"),
        ("group", "g", "errors.deadletterqueue.topic.name", "dlq.g"),
        ("topic", "t", "errors.deadletterqueue.group.enable", "true"),
    ],
)
def test_settings_that_the_first_release_refused_are_accepted_at_a_later_level_alone(
    kind: str, name: str, key: str, value: str
) -> None:
    cluster = Cluster(1, level=25)
    cluster.topic("t", [1])
    change = pb.ConfigChange(key=key, value=value)
    assert alter(cluster, kind, name, change) != 0
    assert not cluster.state.configs
    if kind == "topic":
        assert cluster.topic("u", [1], configs={key: value}).error_code == ErrorCode.INVALID_CONFIG
    finalize(cluster, 26)
    assert alter(cluster, kind, name, change) == 0
    assert cluster.state.configs == {(kind, name): {key: value}}
    if kind == "topic":
        assert cluster.topic("u", [1], configs={key: value}).error_code == 0


def test_a_list_that_is_appended_to_is_bounded_at_a_later_level_alone() -> None:
    cluster = Cluster(1, level=25)
    cluster.topic("t", [1])
    entries = [f"{index}:1" for index in range(6_000)]

    def append(first: int, last: int) -> int:
        change = pb.ConfigChange(
            key=THROTTLED,
            value=",".join(entries[first:last]),
            operation=pb.CONFIG_OPERATION_APPEND,
        )
        return alter(cluster, "topic", "t", change)

    assert append(0, 3_000) == 0
    assert append(3_000, 5_990) == 0
    long_value = cluster.state.configs["topic", "t"][THROTTLED]
    assert len(long_value) > VALUE_CHARACTERS_MAX
    finalize(cluster, 26)
    assert append(5_990, 6_000) == ErrorCode.INVALID_CONFIG
    subtraction = pb.ConfigChange(
        key=THROTTLED, value=entries[0], operation=pb.CONFIG_OPERATION_SUBTRACT
    )
    assert alter(cluster, "topic", "t", subtraction) == 0  # what makes it shorter is allowed
    assert alter(cluster, "topic", "t", pb.ConfigChange(key="retention.ms", value="5")) == 0
    assert alter(cluster, "topic", "t", pb.ConfigChange(key=THROTTLED)) == 0
    assert cluster.state.configs["topic", "t"] == {"retention.ms": "5"}
    assert append(0, 3_000) == 0
    assert append(3_000, 6_000) == ErrorCode.INVALID_CONFIG


@pytest.mark.parametrize(
    ("kind", "specs"), [(TOPIC, TOPIC_CONFIGS), (BROKER, RUN_TIME_BROKER_CONFIGS)]
)
def test_a_setting_that_the_last_release_lacks_needs_a_later_level(kind, specs) -> None:
    surface = Path(__file__).parents[2] / "upgrade/surface.json"
    released = json.loads(surface.read_text("utf-8"))["settings"][kind]
    state = Cluster().state
    state.features[METADATA_VERSION_FEATURE] = LEVELS[RELEASES[-1]]
    not_in_manual = {"ottla.broker.demoted", "ottla.broker.drained", "ottla.healing.paused"}
    listed_only_if_set = {
        "ottla.topic.policy.admin.settings",
        "ottla.topic.policy.min.replication.factor",
    }
    old = {*released, *not_in_manual, *listed_only_if_set, *DEFAULT_ONLY_BROKER_CONFIGS}
    new = specs.keys() - old
    ungated = [name for name in new if not newer_settings_fault(state, kind, {name: "1"})]
    assert not ungated, "give these settings the latest level (docs/internals/contributing.md)"


def test_a_topic_setting_declares_a_level_that_this_release_supports() -> None:
    assert {one.level for one in TOPIC_SETTINGS.values()} <= set(
        range(Level.FIRST, Level.LATEST + 1)
    )


def set_on_topic(cluster: Cluster, values: dict[str, str]) -> int:
    changes = [pb.ConfigChange(key=key, value=value) for key, value in values.items()]
    return alter(cluster, "topic", "t", *changes)


def test_a_topic_is_tiered_only_from_level_27_on() -> None:
    cluster = Cluster(1, level=26)
    cluster.topic("t", [1])
    assert set_on_topic(cluster, {"remote.storage.enable": " True"}) == ErrorCode.INVALID_CONFIG
    finalize(cluster, 27)
    assert set_on_topic(cluster, {"remote.storage.enable": " True"}) == 0


@pytest.mark.parametrize(
    "values",
    [
        {"cleanup.policy": "delete, compact"},
        {"retention.ms": "5", "local.retention.ms": "6"},
        {"retention.bytes": "5", "local.retention.bytes": "-1"},
        {"remote.log.copy.disable": "true", "local.retention.ms": "6"},
    ],
)
def test_settings_that_contradict_tiering_are_refused_only_for_a_tiered_topic(values) -> None:
    cluster = Cluster(1)
    cluster.topic("t", [1])
    assert set_on_topic(cluster, values) == 0
    assert set_on_topic(cluster, {"remote.storage.enable": "true"}) == ErrorCode.INVALID_CONFIG


def test_tiering_is_turned_off_only_with_consent_to_the_deletion() -> None:
    cluster = Cluster(1)
    cluster.topic("t", [1], configs={"remote.storage.enable": "true", "local.retention.ms": "5"})
    off = {"remote.storage.enable": "false"}
    assert set_on_topic(cluster, off) == ErrorCode.INVALID_CONFIG
    removal = pb.ConfigChange(key="remote.storage.enable")
    assert alter(cluster, "topic", "t", removal) == ErrorCode.INVALID_CONFIG
    assert set_on_topic(cluster, {**off, "remote.log.delete.on.disable": "true"}) == 0
