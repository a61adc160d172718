from __future__ import annotations

import asyncio
from types import SimpleNamespace
from typing import Any

import pytest

from broker.api.handlers import elect_leaders
from broker.control.requests import PartitionResult
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.protocol.api import ApiKey
from ottla.protocol.messages.elect_leaders_request import ElectLeadersRequest, TopicPartitions
from ottla.protocol.messages.elect_leaders_response import ElectLeadersResponse
from tests.support.broker.fake_broker import FakeBroker


class Elections:
    def __init__(self) -> None:
        self.asked: Any = None
        self.error: ProtocolError | None = None

    async def elect_leaders(self, names: Any, **options: Any) -> list[PartitionResult]:
        self.asked = (names, options)
        if self.error is not None:
            raise self.error
        return [
            PartitionResult("t", 0, ErrorCode.NONE, None),
            PartitionResult("u", 1, ErrorCode.ELECTION_NOT_NEEDED, "it leads already"),
        ]


@pytest.fixture
def controller(fake_broker: FakeBroker) -> Elections:
    elections = Elections()
    fake_broker.services.controller = SimpleNamespace(partitions=elections)  # type: ignore[assignment]
    return elections


def call(
    fake_broker: FakeBroker, request: ElectLeadersRequest, version: int = 2
) -> ElectLeadersResponse:
    asked = ElectLeadersRequest.decode(request.encode(version), version)
    context = fake_broker.context(ApiKey.ELECT_LEADERS, version)
    reply = asyncio.run(elect_leaders.handle(fake_broker.services, context, asked))
    return ElectLeadersResponse.decode(reply.encode(version), version)


def results(response: ElectLeadersResponse) -> list[tuple[str, int, int]]:
    return [
        (topic.topic, p.partition_id, p.error_code)
        for topic in response.replica_election_results
        for p in topic.partition_result
    ]


@pytest.mark.parametrize(("version", "kind"), [(0, 0), (1, 0), (1, 1), (2, 1)])
def test_partitions_and_the_kind_of_election_are_forwarded(
    fake_broker: FakeBroker, controller: Elections, version: int, kind: int
) -> None:
    request = ElectLeadersRequest(kind, [TopicPartitions("t", [0]), TopicPartitions("u", [1])], 10)
    response = call(fake_broker, request, version)
    assert controller.asked == ([("t", 0), ("u", 1)], {"unclean": kind == 1, "timeout_ms": 10})
    assert results(response) == [("t", 0, 0), ("u", 1, ErrorCode.ELECTION_NOT_NEEDED)]


def test_without_partitions_all_are_meant(fake_broker: FakeBroker, controller: Elections) -> None:
    call(fake_broker, ElectLeadersRequest(topic_partitions=None))
    assert controller.asked[0] is None


@pytest.mark.parametrize("version", [0, 1, 2])
def test_an_error_of_all_is_told_of_each(
    fake_broker: FakeBroker, controller: Elections, version: int
) -> None:
    controller.error = ProtocolError(ErrorCode.REQUEST_TIMED_OUT, "nobody is there")
    request = ElectLeadersRequest(topic_partitions=[TopicPartitions("t", [0, 1])])
    response = call(fake_broker, request, version)
    assert results(response) == [("t", 0, 7), ("t", 1, 7)]
    assert response.error_code == (ErrorCode.REQUEST_TIMED_OUT if version else ErrorCode.NONE)


def test_an_unknown_kind_of_election(fake_broker: FakeBroker, controller: Elections) -> None:
    response = call(fake_broker, ElectLeadersRequest(2, [TopicPartitions("t", [0])]))
    assert response.error_code == ErrorCode.INVALID_REQUEST
    assert controller.asked is None
