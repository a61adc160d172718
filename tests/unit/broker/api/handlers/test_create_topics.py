from __future__ import annotations

import pytest

from broker.api.handlers import create_topics
from broker.control.requests import NewTopic, TopicResult
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.protocol.messages.create_topics_request import (
    CreatableReplicaAssignment,
    CreatableTopicConfig,
    CreateTopicsRequest,
)
from tests.support.broker.fake_broker import FakeBroker
from tests.unit.broker.api.handlers.create_topics_calls import call, made, topic


@pytest.mark.parametrize("version", range(2, 8))
def test_a_topic_is_forwarded_and_reported_as_it_was_created(
    fake_broker: FakeBroker, version: int
) -> None:
    fake_broker.controller.respond = made
    config = CreatableTopicConfig("retention.ms", "5")
    response = call(fake_broker, topic(configs=[config]), version=version, timeout_ms=700)
    assert fake_broker.controller.calls == [
        (
            "create_topics",
            [NewTopic("t", 3, 2, None, {"retention.ms": "5"})],
            {"validate_only": False, "timeout_ms": 700},
        )
    ]
    (result,) = response.topics
    assert (result.name, result.error_code, result.error_message) == ("t", 0, None)
    if version >= 5:
        assert (result.num_partitions, result.replication_factor) == (3, 2)
        assert [(c.name, c.value, c.config_source) for c in result.configs or ()] == [
            ("flush.ms", "1", 5),
            ("retention.ms", "5", 1),
        ]
    if version >= 7:
        assert result.topic_id == b"i" * 16


def test_a_setting_from_the_brokers_has_their_source_and_not_that_of_a_default(fake_broker):
    fake_broker.controller.respond = made
    fake_broker.state.configs["broker", ""] = {"log.retention.ms": "5"}
    (result,) = call(fake_broker, topic()).topics
    assert {c.name: c.config_source for c in result.configs} == {"flush.ms": 5, "retention.ms": 3}


def test_defaults_assignments_and_a_trial_are_passed_on(fake_broker: FakeBroker) -> None:
    fake_broker.controller.respond = made
    assignments = [CreatableReplicaAssignment(0, [1, 2]), CreatableReplicaAssignment(1, [2, 3])]
    call(
        fake_broker,
        topic("a", -1, -1),
        topic("b", -1, -1, assignments=assignments),
        validate_only=True,
    )
    ((_, topics, options),) = fake_broker.controller.calls
    assert topics == [
        NewTopic("a", -1, -1, None, {}),
        NewTopic("b", -1, -1, {0: (1, 2), 1: (2, 3)}, {}),
    ]
    assert options["validate_only"] is True


def test_what_is_wrong_without_looking_at_the_cluster_is_not_forwarded(
    fake_broker: FakeBroker,
) -> None:
    fake_broker.controller.respond = made
    assignment = CreatableReplicaAssignment(0, [1])
    response = call(
        fake_broker,
        topic("twice"),
        topic("twice"),
        topic("both", assignments=[assignment]),
        topic("again", -1, -1, assignments=[assignment, assignment]),
        topic("__cluster_metadata"),
        topic("good"),
    )
    assert {t.name: t.error_code for t in response.topics} == {
        "twice": 42,
        "both": 42,
        "again": 39,
        "__cluster_metadata": 42,
        "good": 0,
    }
    assert all(t.error_message for t in response.topics if t.error_code)
    assert [t.name for t in fake_broker.controller.calls[0][1]] == ["good"]


def test_of_a_setting_that_is_given_twice_the_last_value_counts(fake_broker: FakeBroker) -> None:
    fake_broker.controller.respond = made
    configs = [CreatableTopicConfig("retention.ms", value) for value in ("4", "5")]
    assert call(fake_broker, topic(configs=configs)).topics[0].error_code == 0
    assert fake_broker.controller.calls[0][1] == [NewTopic("t", 3, 2, None, {"retention.ms": "5"})]


def test_the_controllers_refusals_are_per_topic(fake_broker: FakeBroker) -> None:
    fake_broker.controller.respond = lambda topics: [
        TopicResult("t", ErrorCode.TOPIC_ALREADY_EXISTS, "it exists", bytes(16), -1, -1, {})
    ]
    (result,) = call(fake_broker, topic()).topics
    assert (result.error_code, result.error_message) == (36, "it exists")


def test_a_controller_that_does_not_respond_is_reported_for_every_topic(
    fake_broker: FakeBroker,
) -> None:
    fake_broker.controller.error = ProtocolError(ErrorCode.NOT_CONTROLLER, "no controller")
    response = call(fake_broker, topic("a"), topic("b"))
    assert {t.name: t.error_code for t in response.topics} == {"a": 41, "b": 41}


def test_a_failure_as_a_whole() -> None:
    response = create_topics.fail(
        CreateTopicsRequest([topic("a")]), 7, ErrorCode.UNKNOWN_SERVER_ERROR, "why"
    )
    assert [t.error_code for t in response.topics] == [-1]
    response.encode(7)


def test_a_tiered_topic_is_refused_without_an_archive(fake_broker: FakeBroker) -> None:
    config = CreatableTopicConfig("remote.storage.enable", "true")
    (result,) = call(fake_broker, topic(configs=[config])).topics
    assert result.error_code == ErrorCode.INVALID_CONFIG
    assert "ottla.archive.url" in (result.error_message or "")
