from __future__ import annotations

import asyncio
import logging
from typing import Any, cast

import pytest

from broker.api.handlers import alter_configs, incremental_alter_configs, list_config_resources
from broker.api.handlers.calls.old_form import embedded_call
from broker.control.config_admin import ConfigAdmin
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.protocol.api import ApiKey
from ottla.protocol.calls.table import CALLS
from ottla.protocol.messages import alter_configs_request, incremental_alter_configs_request
from ottla.protocol.messages.alter_configs_response import AlterConfigsResponse
from ottla.protocol.messages.incremental_alter_configs_response import (
    IncrementalAlterConfigsResponse,
)
from ottla.protocol.messages.list_config_resources_request import ListConfigResourcesRequest
from ottla.protocol.messages.list_config_resources_response import ListConfigResourcesResponse
from tests.support.broker.deciding_controller import DecidingController
from tests.support.broker.fake_broker import FakeBroker
from tests.support.broker.node_settings import node_settings

TOPIC, BROKER, LOGGER, CLIENT_METRICS, GROUP = 2, 4, 8, 16, 32
SET, DELETE, APPEND = 0, 1, 2
Change = tuple[str, int, str | None]


@pytest.fixture
def controller(fake_broker: FakeBroker) -> DecidingController:
    """A controller with a topic "t" that sets retention.ms, called as by broker 1."""
    controller = DecidingController()
    controller.cluster.topic("t", [1], configs={"retention.ms": "9"})
    fake_broker.services.settings = node_settings()
    fake_broker.services.controller.configs = ConfigAdmin(
        cast(Any, controller), controller.cache, {}
    )
    return controller


def incremental(
    fake_broker: FakeBroker,
    *resources: tuple[int, str, list[Change]],
    version: int = 1,
    dry: bool = False,
) -> list[tuple[str, int]]:
    request = incremental_alter_configs_request.IncrementalAlterConfigsRequest(
        [
            incremental_alter_configs_request.AlterConfigsResource(
                kind,
                name,
                [incremental_alter_configs_request.AlterableConfig(*one) for one in changes],
            )
            for kind, name, changes in resources
        ],
        validate_only=dry,
    )
    context = fake_broker.context(ApiKey.INCREMENTAL_ALTER_CONFIGS, version)
    reply = asyncio.run(
        cast(Any, incremental_alter_configs.handle(fake_broker.services, context, request))
    )
    reply = IncrementalAlterConfigsResponse.decode(reply.encode(version), version)
    assert [(r.resource_type, r.resource_name) for r in reply.responses] == [
        (kind, name) for kind, name, _ in resources
    ]
    assert all(bool(r.error_message) == bool(r.error_code) for r in reply.responses)
    return [(r.resource_name, r.error_code) for r in reply.responses]


@pytest.mark.parametrize("version", [0, 1])
def test_each_resource_is_changed_for_itself(
    fake_broker: FakeBroker, controller: DecidingController, version: int
) -> None:
    outcomes = incremental(
        fake_broker,
        (TOPIC, "t", [("retention.ms", DELETE, None), ("cleanup.policy", APPEND, "compact")]),
        (TOPIC, "none", [("retention.ms", SET, "1")]),
        (GROUP, "g", [("consumer.session.timeout.ms", SET, "50000")]),
        (BROKER, "1", [("max.connections", SET, "5")]),
        version=version,
    )
    assert [code for _, code in outcomes] == [0, ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, 0, 0]
    assert controller.cluster.state.configs == {
        ("topic", "t"): {"cleanup.policy": "delete,compact"},
        ("group", "g"): {"consumer.session.timeout.ms": "50000"},
        ("broker", "1"): {"max.connections": "5"},
    }


@pytest.mark.parametrize(
    ("kind", "name", "changes", "code"),
    [
        (TOPIC, "t", [("retention.ms", SET, None)], ErrorCode.INVALID_REQUEST),
        (TOPIC, "t", [("retention.ms", 4, "1")], ErrorCode.INVALID_REQUEST),
        (TOPIC, "t", [("flush.ms", SET, "1"), ("flush.ms", DELETE, None)],
         ErrorCode.INVALID_REQUEST),
        (TOPIC, "t", [("retention.ms", SET, "x")], ErrorCode.INVALID_CONFIG),
        (TOPIC, "a/b", [("retention.ms", SET, "1")], ErrorCode.INVALID_TOPIC_EXCEPTION),
        (8, "x", [("metrics", SET, "*")], ErrorCode.INVALID_REQUEST),
        (GROUP, "g", [("consumer.session.timeout.ms", SET, "44999")], ErrorCode.INVALID_CONFIG),
        (GROUP, "g", [("consumer.session.timeout.ms", SET, "60001")], ErrorCode.INVALID_CONFIG),
        (GROUP, "g", [("consumer.heartbeat.interval.ms", SET, "x")], ErrorCode.INVALID_CONFIG),
        (BROKER, "1", [("num.partitions", SET, "3")], ErrorCode.INVALID_REQUEST),
    ],
)  # fmt: skip
def test_what_is_refused_changes_nothing(
    fake_broker: FakeBroker,
    controller: DecidingController,
    kind: int,
    name: str,
    changes: list[Change],
    code: ErrorCode,
) -> None:
    before = dict(controller.cluster.state.configs)
    assert incremental(fake_broker, (kind, name, changes)) == [(name, code)]
    assert controller.cluster.state.configs == before


def test_a_resource_twice_is_refused_twice(
    fake_broker: FakeBroker, controller: DecidingController
) -> None:
    changes: list[Change] = [("flush.ms", SET, "1")]
    outcomes = incremental(fake_broker, (TOPIC, "t", changes), (TOPIC, "t", changes))
    assert [code for _, code in outcomes] == [ErrorCode.INVALID_REQUEST] * 2
    assert controller.commands == []


def test_validating_alone_changes_nothing(
    fake_broker: FakeBroker, controller: DecidingController
) -> None:
    changes: list[Change] = [("flush.ms", SET, "1")]
    assert incremental(fake_broker, (TOPIC, "t", changes), dry=True) == [("t", 0)]
    assert controller.cluster.state.configs["topic", "t"] == {"retention.ms": "9"}


def test_altering_as_a_whole_removes_what_is_not_named(
    fake_broker: FakeBroker, controller: DecidingController
) -> None:
    request = alter_configs_request.AlterConfigsRequest(
        [
            alter_configs_request.AlterConfigsResource(
                TOPIC, "t", [alter_configs_request.AlterableConfig("flush.ms", "1")]
            ),
            alter_configs_request.AlterConfigsResource(
                TOPIC, "u", [alter_configs_request.AlterableConfig("flush.ms", None)]
            ),
        ]
    )
    for version in range(3):
        context = fake_broker.context(ApiKey.ALTER_CONFIGS, version)
        reply = asyncio.run(cast(Any, alter_configs.handle(fake_broker.services, context, request)))
        reply = AlterConfigsResponse.decode(reply.encode(version), version)
        assert [r.error_code for r in reply.responses] == [0, ErrorCode.INVALID_REQUEST]
    assert controller.cluster.state.configs["topic", "t"] == {"flush.ms": "1"}
    failed = alter_configs.fail(request, 2, ErrorCode.UNKNOWN_SERVER_ERROR, "why")
    assert [r.error_code for r in failed.responses] == [-1, -1]


def listed(fake_broker: FakeBroker, types: list[int], version: int = 1) -> list[tuple[int, str]]:
    context = fake_broker.context(ApiKey.LIST_CONFIG_RESOURCES, version)
    reply = cast(
        Any,
        list_config_resources.handle(
            fake_broker.services, context, ListConfigResourcesRequest(types)
        ),
    )
    reply = ListConfigResourcesResponse.decode(reply.encode(version), version)
    return [(r.resource_type, r.resource_name) for r in reply.config_resources]


def test_the_level_of_a_logger_changes_without_the_controller(fake_broker: FakeBroker) -> None:
    logger = logging.getLogger("broker.replication")
    set_level: Change = ("kafka.server.ReplicaManager", SET, "ERROR")
    assert incremental(fake_broker, (LOGGER, "1", [set_level])) == [("1", 0)]
    assert logger.level == logging.ERROR
    assert incremental(fake_broker, (LOGGER, "1", [(logger.name, DELETE, None)])) == [("1", 0)]
    assert logger.level == logging.NOTSET


def test_resources_are_listed_by_type(fake_broker: FakeBroker) -> None:
    fake_broker.add_topic("b")
    fake_broker.add_topic("a")
    fake_broker.state.configs["group", "g"] = {"consumer.session.timeout.ms": "50000"}
    fake_broker.state.configs["topic", "a"] = {"retention.ms": "1"}
    assert listed(fake_broker, [TOPIC, TOPIC]) == [(TOPIC, "a"), (TOPIC, "b")]
    fake_broker.state.configs["client-metrics", "s"] = {"metrics": "*"}
    assert listed(fake_broker, [GROUP, CLIENT_METRICS]) == [(GROUP, "g"), (CLIENT_METRICS, "s")]
    kinds = {kind for kind, _ in listed(fake_broker, [])}
    assert kinds == {TOPIC, BROKER, LOGGER, CLIENT_METRICS, GROUP}
    assert listed(fake_broker, [], version=0) == [(CLIENT_METRICS, "s")]
    with pytest.raises(ProtocolError) as raised:
        listed(fake_broker, [99])
    assert raised.value.code == ErrorCode.UNSUPPORTED_VERSION


@pytest.mark.usefixtures("controller")
def test_a_topic_is_tiered_only_with_an_archive_and_without_compaction_by_default(
    fake_broker: FakeBroker,
) -> None:
    tier: Change = ("remote.storage.enable", SET, "true")
    refused = [("t", ErrorCode.INVALID_CONFIG)]
    assert incremental(fake_broker, (TOPIC, "t", [tier])) == refused
    fake_broker.services.archive = cast(Any, object())
    fake_broker.state.configs["broker", ""] = {"log.cleanup.policy": "compact"}
    assert incremental(fake_broker, (TOPIC, "t", [tier])) == refused
    assert incremental(fake_broker, (TOPIC, "t", [tier, ("cleanup.policy", SET, "delete")])) == [
        ("t", 0)
    ]


@pytest.mark.parametrize("name", CALLS)
def test_the_name_of_a_call_is_reserved_only_for_brokers(name: str) -> None:
    def call_of(resource_type: int) -> object:
        resource = incremental_alter_configs_request.AlterConfigsResource(resource_type, name)
        return embedded_call(
            incremental_alter_configs_request.IncrementalAlterConfigsRequest([resource])
        )

    assert call_of(BROKER) is not None
    assert call_of(TOPIC) is None
