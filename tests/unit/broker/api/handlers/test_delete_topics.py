from __future__ import annotations

import asyncio

import pytest

from broker.api.handlers import delete_topics
from broker.control.requests import TopicResult
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.protocol.api import ApiKey
from ottla.protocol.messages.delete_topics_request import DeleteTopicsRequest, DeleteTopicState
from ottla.protocol.messages.delete_topics_response import DeleteTopicsResponse
from tests.support.broker.fake_broker import FakeBroker

ID = b"i" * 16


def call(fake_broker: FakeBroker, asked: DeleteTopicsRequest, version: int) -> DeleteTopicsResponse:
    reply = asyncio.run(
        delete_topics.handle(
            fake_broker.services, fake_broker.context(ApiKey.DELETE_TOPICS, version), asked
        )
    )
    return DeleteTopicsResponse.decode(reply.encode(version), version)


def result(name: str, code: ErrorCode = ErrorCode.NONE, topic_id: bytes = ID) -> TopicResult:
    return TopicResult(name, code, "why" if code else None, topic_id, -1, -1, {})


@pytest.mark.parametrize("version", range(1, 6))
def test_topics_by_name(fake_broker: FakeBroker, version: int) -> None:
    fake_broker.controller.respond = lambda names: [
        result("a"),
        result("b", ErrorCode.INVALID_REQUEST),
    ]
    asked = DeleteTopicsRequest(topic_names=["a", "b"], timeout_ms=300)
    response = call(fake_broker, asked, version)
    assert fake_broker.controller.calls == [("delete_topics", ["a", "b"], {"timeout_ms": 300})]
    assert [(r.name, r.error_code) for r in response.responses] == [("a", 0), ("b", 42)]
    if version >= 5:
        assert response.responses[1].error_message == "why"


@pytest.mark.parametrize(
    ("version", "code"), [(2, ErrorCode.INVALID_REQUEST), (3, ErrorCode.TOPIC_DELETION_DISABLED)]
)
def test_old_versions_receive_a_code_that_they_know_if_deletion_is_off(fake_broker, version, code):
    fake_broker.controller.respond = lambda names: [result("a", ErrorCode.TOPIC_DELETION_DISABLED)]
    (refused,) = call(fake_broker, DeleteTopicsRequest(topic_names=["a"]), version).responses
    assert refused.error_code == code


def test_topics_by_name_and_id(fake_broker: FakeBroker) -> None:
    fake_broker.controller.respond = lambda names: [
        result("a"),
        result("", ErrorCode.UNKNOWN_TOPIC_ID, b"?" * 16),
    ]
    topics = [DeleteTopicState("a"), DeleteTopicState(None, b"?" * 16)]
    response = call(fake_broker, DeleteTopicsRequest(topics=topics), 6)
    assert fake_broker.controller.calls[0][1] == ["a", b"?" * 16]
    assert [(r.name, r.topic_id, r.error_code) for r in response.responses] == [
        ("a", ID, 0),
        (None, b"?" * 16, 100),
    ]


def test_a_topic_named_twice_is_refused_and_the_others_go_on(fake_broker: FakeBroker) -> None:
    fake_broker.controller.respond = lambda names: [result("b")]
    response = call(fake_broker, DeleteTopicsRequest(topic_names=["a", "b", "a"]), 5)
    assert fake_broker.controller.calls[0][1] == ["b"]
    assert {r.name: r.error_code for r in response.responses} == {"a": 42, "b": 0}


def test_a_controller_that_does_not_respond_is_reported_for_every_topic(
    fake_broker: FakeBroker,
) -> None:
    fake_broker.controller.error = ProtocolError(ErrorCode.NOT_CONTROLLER)
    response = call(fake_broker, DeleteTopicsRequest(topic_names=["a", "b"]), 5)
    assert [r.error_code for r in response.responses] == [41, 41]


def test_a_failure_as_a_whole() -> None:
    asked = DeleteTopicsRequest(topics=[DeleteTopicState("a"), DeleteTopicState(None, ID)])
    response = delete_topics.fail(asked, 6, ErrorCode.UNKNOWN_SERVER_ERROR, None)
    assert [(r.name, r.error_code) for r in response.responses] == [("a", -1), (None, -1)]
    response.encode(6)
