"""Which changes of a topic's settings the topic policy permits to an ordinary client."""

from __future__ import annotations

import asyncio
from types import SimpleNamespace
from typing import Any, cast

import pytest

from broker.api.configs.topic_policy import TopicPolicy
from broker.api.handlers import alter_configs
from broker.control.config_admin import ConfigAdmin
from broker.control.requests import NewTopic
from ottla.core.configs.config_changes import ConfigChange, ConfigOperation
from ottla.core.configs.group_configs import DEAD_LETTER_TOPIC_SETTINGS
from ottla.core.dead_letter_topics import UNLIMITED_RETENTION
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.security.acls import ResourceType
from ottla.protocol.api import ApiKey
from ottla.protocol.messages import alter_configs_request as wire
from tests.support.broker.deciding_controller import DecidingController
from tests.support.broker.fake_broker import FakeBroker
from tests.support.broker.node_settings import node_settings
from tests.support.controller.cluster_states import Cluster

SET, DELETE, APPEND, SUBTRACT = ConfigOperation
UNCLEAN, MIN_ISR = "unclean.leader.election.enable", "min.insync.replicas"
RESTRICTED = f"retention.ms,retention.bytes,cleanup.policy,{UNCLEAN},{MIN_ISR}"
OWN = {"retention.ms": "9", "cleanup.policy": "compact,delete", "flush.ms": "1"}
TOPIC = 2


@pytest.fixture
def controller(fake_broker: FakeBroker) -> DecidingController:
    controller = DecidingController(Cluster(3))
    state = controller.cluster.state
    controller.cluster.topic("t", [1, 2, 3], configs=OWN)
    state.default_min_insync_replicas = None  # it follows the number of replicas
    state.configs["broker", ""] = {
        "ottla.topic.policy.admin.settings": RESTRICTED,
        "log.retention.bytes": "500",
    }
    controller.tell()
    services: Any = fake_broker.services
    services.settings, services.metadata = node_settings(), SimpleNamespace(state=state.copy())
    services.controller.configs = ConfigAdmin(cast(Any, controller), controller.cache, {})
    services.authorizer = SimpleNamespace(
        allows_all=False, allows=lambda _, __, resource, ___: resource is ResourceType.TOPIC
    )
    return controller


@pytest.fixture
def policy(fake_broker: FakeBroker, controller: DecidingController) -> TopicPolicy:
    return TopicPolicy(fake_broker.services, cast(Any, None))


def replace_all(fake_broker: FakeBroker, values: dict[str, str], *, dry: bool = False) -> int:
    configs = [wire.AlterableConfig(*item) for item in values.items()]
    request = wire.AlterConfigsRequest([wire.AlterConfigsResource(TOPIC, "t", configs)], dry)
    context = fake_broker.context(ApiKey.ALTER_CONFIGS, 2)
    response = asyncio.run(alter_configs.handle(fake_broker.services, context, request))
    return response.responses[0].error_code


@pytest.mark.parametrize(
    ("name", "operation", "value"),
    [
        ("retention.ms", SET, "10"),
        ("retention.ms", DELETE, None),
        ("retention.bytes", SET, "-1"),  # Kafka's default, but not this cluster's
        ("cleanup.policy", SUBTRACT, "compact"),
        ("cleanup.policy", DELETE, None),
        (UNCLEAN, SET, "true"),
        (MIN_ISR, SET, "1"),  # three replicas need 2 by default
    ],
)
def test_a_change_of_a_restricted_value_is_refused(policy, name, operation, value) -> None:
    with pytest.raises(ProtocolError, match=name) as raised:
        policy.permitted_changes("t", [ConfigChange(name, operation, value)], replace_all=False)
    assert raised.value.code is ErrorCode.POLICY_VIOLATION


def test_appending_to_an_inherited_list_is_refused(fake_broker, policy) -> None:
    del fake_broker.services.metadata.state.configs["topic", "t"]
    change = ConfigChange("cleanup.policy", APPEND, "compact")
    with pytest.raises(ProtocolError, match=r"cleanup\.policy"):
        policy.permitted_changes("t", [change], replace_all=False)


@pytest.mark.parametrize(
    ("name", "operation", "value", "is_sent"),
    [
        ("retention.ms", SET, " 09", False),
        ("cleanup.policy", SET, "delete, compact", False),
        ("cleanup.policy", APPEND, "compact", False),
        ("cleanup.policy", SUBTRACT, "", False),
        (UNCLEAN, DELETE, None, False),
        (UNCLEAN, SET, "FALSE", True),
        (MIN_ISR, SET, "2", True),
        ("retention.bytes", SET, "500", True),
        ("flush.ms", SET, "2", True),
    ],
)
def test_a_repeated_or_unrestricted_value_passes(policy, name, operation, value, is_sent) -> None:
    changes = [ConfigChange(name, operation, value)]
    permitted, _ = policy.permitted_changes("t", changes, replace_all=False)
    assert permitted == (changes if is_sent else [])


@pytest.mark.parametrize("dry", [False, True])
def test_replacing_all_settings_cannot_drop_a_restricted_one(fake_broker, controller, dry) -> None:
    values = {"cleanup.policy": "compact,delete"}
    assert replace_all(fake_broker, values, dry=dry) == ErrorCode.POLICY_VIOLATION
    assert controller.commands == []


def test_repeating_all_settings_does_not_undo_an_administrators_change(fake_broker, controller):
    configs = controller.cluster.state.configs
    configs["topic", "t"] = {**OWN, "retention.ms": "77", UNCLEAN: "false"}  # the broker lags
    values = {"retention.ms": "9", "cleanup.policy": "compact,delete", "segment.ms": "5"}
    assert replace_all(fake_broker, values) == ErrorCode.NONE
    assert configs["topic", "t"] == {**values, "retention.ms": "77", UNCLEAN: "false"}


def test_a_new_topic_is_compared_with_the_defaults_for_its_number_of_replicas(policy) -> None:
    policy.check_new_topic(NewTopic("new", 1, 2, configs={MIN_ISR: "1", UNCLEAN: "false"}))
    with pytest.raises(ProtocolError, match=MIN_ISR):
        policy.check_new_topic(NewTopic("new", assignments={0: (1, 2, 3)}, configs={MIN_ISR: "1"}))


def test_only_a_dead_letter_topic_may_have_the_settings_of_one(policy) -> None:
    policy.check_new_topic(NewTopic("dlq.workers", configs=DEAD_LETTER_TOPIC_SETTINGS))
    policy.check_new_topic(NewTopic("orders.dlt", configs=UNLIMITED_RETENTION))
    for name, retention_ms in (("orders", "-1"), ("orders.dlt", "5")):
        with pytest.raises(ProtocolError, match=r"retention\.ms"):
            policy.check_new_topic(NewTopic(name, configs={"retention.ms": retention_ms}))
