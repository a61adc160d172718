from __future__ import annotations

import asyncio
import inspect
import json
from types import SimpleNamespace
from typing import Any

import pytest

from broker.api.configs.loggers import LEVELS
from broker.api.handlers import describe_configs
from broker.server.settings import NodeSettings
from controller.generated import control_pb2
from ottla.core.configs.broker_configs import DYNAMIC_BROKER_CONFIGS
from ottla.core.configs.topic_configs import TOPIC_CONFIGS
from ottla.core.errors import ErrorCode
from ottla.core.health.problems import Problem, ProblemKind
from ottla.protocol.api import ApiKey
from ottla.protocol.messages.describe_configs_request import (
    DescribeConfigsRequest,
    DescribeConfigsResource,
)
from ottla.protocol.messages.describe_configs_response import (
    DescribeConfigsResourceResult,
    DescribeConfigsResponse,
    DescribeConfigsResult,
)
from tests.support.broker.fake_broker import FakeBroker
from tests.support.broker.node_settings import changed, node_settings

TOPIC, BROKER, LOGGER, CLIENT_METRICS, GROUP = 2, 4, 8, 16, 32
THROTTLES = (
    "leader.replication.throttled.rate",
    "follower.replication.throttled.rate",
    "replica.alter.log.dirs.io.max.bytes.per.second",
)
# Kafka's numbers for the source and the type of a setting.
OF_TOPIC, OF_BROKER, OF_CLUSTER, OF_FILE, DEFAULT = 1, 2, 3, 4, 5
OF_LOGGER, OF_SUBSCRIPTION, OF_GROUP = 6, 7, 8
BOOLEAN, LONG, LIST = 1, 5, 7


@pytest.fixture(autouse=True)
def settings(fake_broker: FakeBroker) -> NodeSettings:
    settings = node_settings(ssl_key_password="hush", delegation_token_secret_key="hush")
    fake_broker.services.settings = settings
    return settings


def call(
    fake_broker: FakeBroker,
    resource_type: int,
    name: str,
    keys: list[str] | None = None,
    version: int = 4,
    **fields: Any,
) -> DescribeConfigsResult:
    fields = {"include_synonyms": True, "include_documentation": version >= 3} | fields
    reply = describe_configs.handle(
        fake_broker.services,
        fake_broker.context(ApiKey.DESCRIBE_CONFIGS, version),
        DescribeConfigsRequest([DescribeConfigsResource(resource_type, name, keys)], **fields),
    )
    if inspect.isawaitable(reply):
        reply = asyncio.run(reply)  # type: ignore[arg-type]
    (result,) = DescribeConfigsResponse.decode(reply.encode(version), version).results
    assert (result.resource_type, result.resource_name) == (resource_type, name)
    return result


def synonyms(config: DescribeConfigsResourceResult) -> list[tuple[str, str | None, int]]:
    return [(s.name, s.value, s.source) for s in config.synonyms]


@pytest.mark.parametrize("version", [1, 2, 3, 4])
def test_a_topic_has_all_settings_with_their_defaults(
    fake_broker: FakeBroker, version: int
) -> None:
    fake_broker.add_topic("t")
    result = call(fake_broker, TOPIC, "t", version=version)
    assert [c.name for c in result.configs] == sorted(TOPIC_CONFIGS)
    retention = next(c for c in result.configs if c.name == "retention.ms")
    assert (retention.value, retention.config_source, retention.read_only) == (
        "604800000",
        DEFAULT,
        False,
    )
    assert synonyms(retention) == [("log.retention.ms", "604800000", DEFAULT)]
    if version >= 3:
        assert retention.config_type == LONG
        assert retention.documentation == TOPIC_CONFIGS["retention.ms"].documentation


def test_a_topics_own_setting_comes_before_the_brokers_and_the_default(
    fake_broker: FakeBroker, settings: NodeSettings
) -> None:
    fake_broker.add_topic("t")
    fake_broker.state.default_min_insync_replicas = 2
    fake_broker.services.settings = changed(
        settings,
        min_insync_replicas=4,  # of no account
        log_cleanup_policy="compact",
    )
    (config,) = call(fake_broker, TOPIC, "t", ["cleanup.policy"]).configs
    assert synonyms(config) == [
        ("log.cleanup.policy", "compact", OF_FILE), ("log.cleanup.policy", "delete", DEFAULT)
    ]  # fmt: skip
    (config,) = call(fake_broker, TOPIC, "t", ["min.insync.replicas"]).configs
    assert (config.value, config.config_source) == ("2", OF_CLUSTER)
    fake_broker.state.configs["topic", "t"] = {"min.insync.replicas": "3"}
    (config,) = call(fake_broker, TOPIC, "t", ["min.insync.replicas", "no.such"]).configs
    assert (config.value, config.config_source) == ("3", OF_TOPIC)
    assert synonyms(config) == [
        ("min.insync.replicas", "3", OF_TOPIC),
        ("min.insync.replicas", "2", OF_CLUSTER),
        ("min.insync.replicas", "2", OF_FILE),
        ("min.insync.replicas", "1", DEFAULT),
    ]


def test_synonyms_and_documentation_only_on_demand(fake_broker: FakeBroker) -> None:
    fake_broker.add_topic("t")
    result = call(fake_broker, TOPIC, "t", include_synonyms=False, include_documentation=False)
    assert all(c.synonyms == [] and c.documentation is None for c in result.configs)


@pytest.mark.parametrize(
    ("name", "code"),
    [("nothing", ErrorCode.UNKNOWN_TOPIC_OR_PARTITION), ("a/b", ErrorCode.INVALID_TOPIC_EXCEPTION)],
)
def test_a_topic_that_is_not_there(fake_broker: FakeBroker, name: str, code: int) -> None:
    result = call(fake_broker, TOPIC, name)
    assert (result.error_code, result.configs) == (code, [])
    assert result.error_message


def test_a_broker_tells_its_settings_and_no_secret(fake_broker: FakeBroker) -> None:
    configs = {c.name: c for c in call(fake_broker, BROKER, "1").configs}
    assert configs["node.id"].value == "1"
    assert configs["node.id"].config_source == OF_FILE
    assert configs["message.max.bytes"].value == "1048588"
    assert configs["message.max.bytes"].config_source == DEFAULT
    assert configs["auto.create.topics.enable"].value == "true"
    assert configs["auto.create.topics.enable"].config_type == BOOLEAN
    assert configs["listeners"].config_type == LIST
    assert configs["log.cleanup.policy"].config_type == LIST
    assert configs["log.retention.ms"].value == "604800000"
    for name in ("ssl.key.password", "delegation.token.secret.key"):
        secret = configs[name]
        assert (secret.value, secret.is_sensitive) == (None, True)
        assert all(s.value is None for s in secret.synonyms)
    dynamic = {c.name for c in configs.values() if not c.read_only}
    assert dynamic == DYNAMIC_BROKER_CONFIGS.keys() - THROTTLES | {"cordoned.log.dirs"}
    assert "hush" not in repr(configs)
    assert [c.name for c in call(fake_broker, BROKER, "1", ["node.id"]).configs] == ["node.id"]


@pytest.mark.parametrize(
    ("retention_ms", "hours", "source"),
    [
        (None, "168", DEFAULT),
        ("86400000", "24", OF_FILE),
        ("-1", "-1", OF_FILE),
        (str(2**62), str(2**31 - 1), OF_FILE),
    ],
)
def test_the_retention_in_hours_follows_the_value_that_applies(
    fake_broker: FakeBroker, retention_ms: str | None, hours: str, source: int
) -> None:
    if retention_ms is not None:
        fake_broker.state.configs["broker", "1"] = {"log.retention.ms": retention_ms}
    (config,) = call(fake_broker, BROKER, "1", ["log.retention.hours"]).configs
    assert (config.value, config.config_source, config.read_only) == (hours, source, True)
    assert config in call(fake_broker, BROKER, "1").configs


def test_a_broker_responds_for_itself_alone(fake_broker: FakeBroker) -> None:
    fake_broker.state.brokers[2] = SimpleNamespace(fenced=False)  # type: ignore[assignment]
    assert call(fake_broker, BROKER, "2").error_code == ErrorCode.INVALID_REQUEST
    result = call(fake_broker, BROKER, "")
    assert (result.error_code, [c.name for c in result.configs]) == (0, ["min.insync.replicas"])


def test_a_broker_reports_which_program_a_controller_runs(fake_broker: FakeBroker) -> None:
    software = control_pb2.Software(version="0.2.0", level_min=7, level_max=26)
    voters = [control_pb2.QuorumReplica(node_id=8, software=software)]
    voters.append(control_pb2.QuorumReplica(node_id=9))  # it has not called the active controller

    async def describe(timeout_ms: int) -> control_pb2.DescribeQuorumResponse:
        return control_pb2.DescribeQuorumResponse(voters=voters)

    fake_broker.services.controller.voters = SimpleNamespace(describe=describe)  # type: ignore[assignment]
    configs = call(fake_broker, BROKER, "8").configs
    assert all(one.read_only for one in configs)
    assert {one.name: one.value for one in configs} == {
        "ottla.version": "0.2.0",
        "ottla.level.min": "7",
        "ottla.level.max": "26",
    }
    assert [one.name for one in call(fake_broker, BROKER, "8", ["ottla.version"]).configs] == [
        "ottla.version"
    ]
    assert call(fake_broker, BROKER, "9").error_code == ErrorCode.INVALID_REQUEST


def test_what_was_changed_at_run_time_goes_before_the_file(
    fake_broker: FakeBroker, settings: NodeSettings
) -> None:
    fake_broker.add_topic("t")
    fake_broker.services.settings = changed(settings, max_connections=50, log_retention_ms=4)
    fake_broker.state.configs["broker", ""] = {"max.connections": "60", "log.retention.ms": "3"}
    (config,) = call(fake_broker, BROKER, "1", ["max.connections"]).configs
    assert (config.value, config.config_source, config.read_only) == ("60", OF_CLUSTER, False)
    fake_broker.state.configs["broker", "1"] = {"max.connections": "70", "log.retention.ms": "2"}
    fake_broker.state.configs["broker", "2"] = {"max.connections": "80"}
    (config,) = call(fake_broker, BROKER, "1", ["max.connections"]).configs
    assert synonyms(config) == [
        ("max.connections", "70", OF_BROKER),
        ("max.connections", "60", OF_CLUSTER),
        ("max.connections", "50", OF_FILE),
        ("max.connections", "10000", DEFAULT),
    ]
    fake_broker.state.configs["topic", "t"] = {"retention.ms": "1"}
    (config,) = call(fake_broker, TOPIC, "t", ["retention.ms"]).configs
    assert synonyms(config) == [
        ("retention.ms", "1", OF_TOPIC),
        ("log.retention.ms", "2", OF_BROKER),
        ("log.retention.ms", "3", OF_CLUSTER),
        ("log.retention.ms", "4", OF_FILE),
        ("log.retention.ms", "604800000", DEFAULT),
    ]


def test_the_default_of_all_brokers_is_what_was_set_and_the_minimum_isr(
    fake_broker: FakeBroker,
) -> None:
    fake_broker.state.configs["broker", ""] = {"max.connections": "60", "log.retention.ms": "3"}
    configs = call(fake_broker, BROKER, "").configs
    assert [(c.name, c.value, c.config_source) for c in configs] == [
        ("log.retention.ms", "3", OF_CLUSTER),
        ("max.connections", "60", OF_CLUSTER),
        ("min.insync.replicas", "1", OF_CLUSTER),
    ]
    assert [c.name for c in call(fake_broker, BROKER, "", ["max.connections", "x"]).configs] == [
        "max.connections"
    ]


def test_elections_go_by_the_controllers_file(fake_broker: FakeBroker) -> None:
    fake_broker.state.default_unclean_election = True
    (config,) = call(fake_broker, BROKER, "1", ["unclean.leader.election.enable"]).configs
    assert synonyms(config) == [
        ("unclean.leader.election.enable", "true", OF_FILE),
        ("unclean.leader.election.enable", "false", DEFAULT),
    ]


def test_a_group_has_settings_before_it_has_members(
    fake_broker: FakeBroker, settings: NodeSettings
) -> None:
    fake_broker.services.settings = changed(settings, group_consumer_session_timeout_ms=50_000)
    fake_broker.state.configs["group", "g"] = {"consumer.heartbeat.interval.ms": "6000"}
    configs = {config.name: config for config in call(fake_broker, GROUP, "g").configs}
    heartbeat = configs["consumer.heartbeat.interval.ms"]
    session = configs["consumer.session.timeout.ms"]
    assert synonyms(heartbeat) == [
        ("consumer.heartbeat.interval.ms", "6000", OF_GROUP),
        ("group.consumer.heartbeat.interval.ms", "5000", DEFAULT),
    ]
    assert (session.value, session.config_source) == ("50000", OF_FILE)
    assert call(fake_broker, GROUP, "").error_code == ErrorCode.INVALID_REQUEST


def test_no_names_stand_for_all_settings(fake_broker: FakeBroker) -> None:
    for resource_type, name in ((GROUP, "g"), (BROKER, "1"), (CLIENT_METRICS, "s")):
        asked = call(fake_broker, resource_type, name, [])
        assert asked.configs
        assert asked.configs == call(fake_broker, resource_type, name, None).configs


def test_a_setting_of_kafkas_is_reported_once_it_was_set(fake_broker: FakeBroker) -> None:
    assert call(fake_broker, BROKER, "1", ["num.io.threads"]).configs == []
    fake_broker.state.configs["broker", ""] = {"num.io.threads": "8"}
    (threads,) = call(fake_broker, BROKER, "1", ["num.io.threads"]).configs
    assert synonyms(threads) == [
        ("num.io.threads", "8", OF_CLUSTER),
        ("num.io.threads", "8", DEFAULT),
    ]
    assert not threads.read_only


def test_stored_values_are_reported_in_canonical_form(fake_broker: FakeBroker) -> None:
    throttled = "leader.replication.throttled.replicas"
    long_list = ",".join(f"{index}:1" for index in range(20_000))
    fake_broker.state.configs["group", "g"] = {"consumer.heartbeat.interval.ms": " +6000 "}
    fake_broker.state.configs["broker", ""] = {"log.retention.ms": " 7", "unknown.here": "1"}
    fake_broker.state.configs["broker", "1"] = {"log.cleanup.policy": "compact, delete"}
    (heartbeat,) = call(fake_broker, GROUP, "g", ["consumer.heartbeat.interval.ms"]).configs
    assert heartbeat.value == "6000"
    assert [(c.name, c.value) for c in call(fake_broker, BROKER, "").configs] == [
        ("log.retention.ms", "7"),
        ("min.insync.replicas", "1"),
    ]
    (policy,) = call(fake_broker, BROKER, "1", ["log.cleanup.policy"]).configs
    assert policy.value == "compact,delete"
    fake_broker.add_topic("t")
    fake_broker.state.configs["topic", "t"] = {throttled: long_list}
    (cut,) = call(fake_broker, TOPIC, "t", [throttled], version=1).configs
    assert cut.value is not None
    assert cut.value.endswith("…")
    assert long_list.startswith(cut.value[:-1])


@pytest.mark.parametrize("name", THROTTLES)
def test_a_throttle_is_listed_only_while_it_is_set(fake_broker: FakeBroker, name: str) -> None:
    assert name not in [c.name for c in call(fake_broker, BROKER, "1").configs]
    assert [c.config_source for c in call(fake_broker, BROKER, "1", [name]).configs] == [DEFAULT]
    fake_broker.state.configs["broker", "1"] = {name: "123"}
    assert (name, "123") in [(c.name, c.value) for c in call(fake_broker, BROKER, "1").configs]


def test_a_subscription_to_client_metrics(fake_broker: FakeBroker) -> None:
    fake_broker.state.configs["client-metrics", "s"] = {"metrics": "org.apache.kafka.producer."}
    interval, match, metrics = call(fake_broker, CLIENT_METRICS, "s").configs
    assert synonyms(metrics) == [("metrics", "org.apache.kafka.producer.", OF_SUBSCRIPTION)]
    assert (interval.name, interval.value, interval.config_source) == (
        "interval.ms",
        "300000",
        DEFAULT,
    )
    assert (match.name, match.config_type) == ("match", LIST)
    assert call(fake_broker, CLIENT_METRICS, "").error_code == ErrorCode.INVALID_REQUEST


def test_a_logger_reports_its_level_without_synonyms(fake_broker: FakeBroker) -> None:
    (config,) = call(fake_broker, LOGGER, "1", ["kafka.cluster.Replica", "no.such"]).configs
    assert config.value in LEVELS
    assert (config.config_source, config.read_only, config.synonyms) == (OF_LOGGER, False, [])


@pytest.mark.parametrize("resource_type", [0, 99])
def test_other_resources_have_no_settings(fake_broker: FakeBroker, resource_type: int) -> None:
    result = call(fake_broker, resource_type, "x")
    assert result.error_code == ErrorCode.INVALID_REQUEST
    assert result.error_message


def test_a_failure_as_a_whole() -> None:
    asked = DescribeConfigsRequest([DescribeConfigsResource(TOPIC, "t", None)])
    response = describe_configs.fail(asked, 4, ErrorCode.UNKNOWN_SERVER_ERROR, "why")
    assert [r.error_code for r in response.results] == [-1]
    response.encode(4)


def test_the_cluster_has_min_insync_replicas_as_a_default_of_all_brokers(
    fake_broker: FakeBroker,
) -> None:
    fake_broker.add_topic("t")
    (config,) = call(fake_broker, TOPIC, "t", ["min.insync.replicas"]).configs
    assert config.config_source == OF_CLUSTER
    assert [c.name for c in call(fake_broker, BROKER, "").configs] == ["min.insync.replicas"]


def test_a_broker_reports_its_problems_only_when_it_is_asked_for_them(
    fake_broker: FakeBroker,
) -> None:
    fake_broker.services.problems = lambda: (
        [Problem(ProblemKind.DISK_FULL, "x" * 1000, "free it")] * 99
    )
    assert "ottla.problems" not in [c.name for c in call(fake_broker, BROKER, "1").configs]
    (entry,) = call(fake_broker, BROKER, "1", ["ottla.problems"]).configs
    assert len(entry.value) < 2**15
    assert json.loads(entry.value)[0]["remedy"] == "free it"
