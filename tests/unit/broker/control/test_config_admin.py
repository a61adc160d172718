from __future__ import annotations

import asyncio

import pytest

from broker.control.config_admin import ConfigAdmin
from ottla.core.configs.config_changes import ConfigChange, ConfigOperation
from ottla.core.errors import ErrorCode, ProtocolError
from tests.support.broker.deciding_controller import DecidingController

SET, DELETE, APPEND, SUBTRACT = ConfigOperation


def alter(
    controller: DecidingController, kind: str, name: str, *changes: ConfigChange, **options: bool
) -> None:
    defaults = {"cleanup.policy": "compact"}
    configs = ConfigAdmin(controller, controller.cache, defaults)  # type: ignore[arg-type]
    asyncio.run(configs.alter(kind, name, changes, timeout_ms=60_000, **options))


@pytest.mark.parametrize("repeat", [False, True])
def test_every_operation_bears_a_lost_answer(repeat: bool) -> None:
    controller = DecidingController()
    controller.cluster.topic("t", [1], configs={"retention.ms": "9"})
    controller.repeat = repeat
    alter(
        controller,
        "topic",
        "t",
        ConfigChange("segment.ms", SET, "4"),
        ConfigChange("retention.ms", DELETE),
        # What the list holds by this node's file, since nothing was ever set.
        ConfigChange("cleanup.policy", APPEND, "delete"),
    )
    assert controller.cache.state.configs["topic", "t"] == {
        "segment.ms": "4",
        "cleanup.policy": "compact,delete",
    }
    alter(controller, "topic", "t", ConfigChange("cleanup.policy", SUBTRACT, "compact"))
    assert controller.cache.state.configs["topic", "t"]["cleanup.policy"] == "delete"
    alter(controller, "topic", "t", ConfigChange("flush.ms", SET, "1"), replace_all=True)
    assert controller.cache.state.configs["topic", "t"] == {"flush.ms": "1"}


def test_values_are_stored_in_canonical_form() -> None:
    controller = DecidingController()
    controller.cluster.topic("t", [1])
    typed = {
        "cleanup.policy": "compact, delete,compact",
        "compression.type": " zstd ",
        "min.cleanable.dirty.ratio": "5e-1",
        "retention.ms": " +0086400000 ",
        "unclean.leader.election.enable": "True",
    }
    alter(controller, "topic", "t", *(ConfigChange(name, SET, typed[name]) for name in typed))
    assert controller.cache.state.configs["topic", "t"] == {
        "cleanup.policy": "compact,delete",
        "compression.type": "zstd",
        "min.cleanable.dirty.ratio": "0.5",
        "retention.ms": "86400000",
        "unclean.leader.election.enable": "true",
    }
    for kind, name, key in (
        ("broker", "1", "log.retention.ms"),
        ("group", "g", "consumer.session.timeout.ms"),
        ("client-metrics", "s", "interval.ms"),
    ):
        alter(controller, kind, name, ConfigChange(key, SET, " 50000"))
        assert controller.cache.state.configs[kind, name] == {key: "50000"}


def test_a_value_that_is_too_long_is_not_sent() -> None:
    controller = DecidingController()
    controller.cluster.topic("t", [1])
    change = ConfigChange(
        "leader.replication.throttled.replicas",
        SET,
        ",".join(f"{index}:1" for index in range(8_000)),
    )
    with pytest.raises(ProtocolError, match="has 54889 characters; at most 32767") as refusal:
        alter(controller, "topic", "t", change)
    assert refusal.value.code == ErrorCode.INVALID_CONFIG


def test_a_brokers_list_is_known_by_its_own_name() -> None:
    controller = DecidingController()
    alter(controller, "broker", "", ConfigChange("log.cleanup.policy", APPEND, "delete"))
    assert controller.cache.state.configs["broker", ""] == {"log.cleanup.policy": "compact,delete"}


def test_validating_changes_nothing_and_a_fault_is_raised() -> None:
    controller = DecidingController()
    alter(controller, "group", "g", ConfigChange("consumer.session.timeout.ms", SET, "50000"),
          validate_only=True)  # fmt: skip
    assert not controller.cache.state.configs
    with pytest.raises(ProtocolError) as raised:
        alter(controller, "topic", "nothing", ConfigChange("segment.ms", SET, "4"))
    assert raised.value.code == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION


@pytest.mark.parametrize("validate_only", [False, True])
@pytest.mark.parametrize("operation", [SET, APPEND, SUBTRACT])
@pytest.mark.parametrize(
    ("kind", "name", "key"),
    [
        ("broker", "1", "listener.name.ssl.ssl.keystore.password"),
        ("broker", "", "sasl.jaas.config"),
        ("topic", "t", "confluent.key.password"),
        ("topic", "t", "retention.ms"),
        ("group", "g", "password"),
        ("client-metrics", "all", "password"),
    ],
)
def test_a_refused_value_does_not_reach_the_controller(
    kind: str, name: str, key: str, operation: ConfigOperation, validate_only: bool
) -> None:
    controller = DecidingController()
    controller.cluster.topic("t", [1])
    change = ConfigChange(key, operation, "hunter2")
    with pytest.raises(ProtocolError, match=key):
        alter(controller, kind, name, change, validate_only=validate_only)
    assert controller.commands == []
