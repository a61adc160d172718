from __future__ import annotations

import asyncio
from typing import Any

import pytest

from broker.api.handlers import create_partitions
from broker.control.requests import NewPartitions, TopicResult
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.protocol.api import ApiKey
from ottla.protocol.messages.create_partitions_request import (
    CreatePartitionsAssignment,
    CreatePartitionsRequest,
    CreatePartitionsTopic,
)
from ottla.protocol.messages.create_partitions_response import CreatePartitionsResponse
from tests.support.broker.fake_broker import FakeBroker


def call(
    fake_broker: FakeBroker, *topics: CreatePartitionsTopic, version: int = 3, **fields: Any
) -> dict[str, tuple[int, str | None]]:
    asked = CreatePartitionsRequest(list(topics), **fields)
    reply = asyncio.run(
        create_partitions.handle(
            fake_broker.services, fake_broker.context(ApiKey.CREATE_PARTITIONS, version), asked
        )
    )
    response = CreatePartitionsResponse.decode(reply.encode(version), version)
    return {r.name: (r.error_code, r.error_message) for r in response.results}


def test_more_partitions_are_forwarded(fake_broker: FakeBroker) -> None:
    fake_broker.controller.respond = lambda topics: [
        TopicResult("a", ErrorCode.NONE, None, bytes(16), 5, 3, {}),
        TopicResult("b", ErrorCode.INVALID_PARTITIONS, "it has 9", bytes(16), -1, -1, {}),
    ]
    for version in range(4):
        fake_broker.controller.calls.clear()
        results = call(
            fake_broker,
            CreatePartitionsTopic("a", 5, None),
            CreatePartitionsTopic("b", 6, [CreatePartitionsAssignment([1, 2])]),
            version=version,
            timeout_ms=10,
            validate_only=True,
        )
        assert results == {"a": (0, None), "b": (37, "it has 9")}
        assert fake_broker.controller.calls == [
            (
                "create_partitions",
                [NewPartitions("a", 5, None), NewPartitions("b", 6, [(1, 2)])],
                {"validate_only": True, "timeout_ms": 10},
            )
        ]


def test_a_topic_named_twice_is_refused(fake_broker: FakeBroker) -> None:
    topic = CreatePartitionsTopic("a", 5, None)
    results = call(fake_broker, topic, topic)
    assert results["a"][0] == ErrorCode.INVALID_REQUEST
    assert fake_broker.controller.calls == []


def test_a_controller_that_does_not_respond_is_reported_for_every_topic(
    fake_broker: FakeBroker,
) -> None:
    fake_broker.controller.error = ProtocolError(ErrorCode.NOT_CONTROLLER, "none")
    assert call(fake_broker, CreatePartitionsTopic("a", 5, None)) == {"a": (41, "none")}


@pytest.mark.parametrize("version", range(4))
def test_a_failure_as_a_whole(version: int) -> None:
    asked = CreatePartitionsRequest([CreatePartitionsTopic("a", 5, None)])
    response = create_partitions.fail(asked, version, ErrorCode.UNKNOWN_SERVER_ERROR, "why")
    assert [r.error_code for r in response.results] == [-1]
    response.encode(version)
