from __future__ import annotations

import asyncio
from types import SimpleNamespace
from typing import Any

import pytest

from broker.api.handlers import alter_partition_reassignments
from broker.control.requests import PartitionResult
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.protocol.api import ApiKey
from ottla.protocol.messages.alter_partition_reassignments_request import (
    AlterPartitionReassignmentsRequest,
    ReassignablePartition,
    ReassignableTopic,
)
from ottla.protocol.messages.alter_partition_reassignments_response import (
    AlterPartitionReassignmentsResponse,
)
from tests.support.broker.fake_broker import FakeBroker


class Reassigner:
    def __init__(self) -> None:
        self.asked: Any = None
        self.error: ProtocolError | None = None

    async def reassign(self, targets: Any, **options: Any) -> list[PartitionResult]:
        self.asked = (dict(targets), options)
        if self.error is not None:
            raise self.error
        return [PartitionResult(topic, i, ErrorCode.NONE, None) for topic, i in targets]


def call(
    fake_broker: FakeBroker, *partitions: ReassignablePartition, version: int = 1, **fields: Any
) -> AlterPartitionReassignmentsResponse:
    asked = AlterPartitionReassignmentsRequest(
        topics=[ReassignableTopic("t", list(partitions))], **fields
    )
    asked = AlterPartitionReassignmentsRequest.decode(asked.encode(version), version)
    context = fake_broker.context(ApiKey.ALTER_PARTITION_REASSIGNMENTS, version)
    reply = asyncio.run(alter_partition_reassignments.handle(fake_broker.services, context, asked))
    return AlterPartitionReassignmentsResponse.decode(reply.encode(version), version)


@pytest.fixture
def controller(fake_broker: FakeBroker) -> Reassigner:
    reassigner = Reassigner()
    fake_broker.services.controller = SimpleNamespace(partitions=reassigner)  # type: ignore[assignment]
    return reassigner


@pytest.mark.parametrize("version", [0, 1])
def test_targets_and_cancellations_are_forwarded(
    fake_broker: FakeBroker, controller: Reassigner, version: int
) -> None:
    response = call(
        fake_broker,
        ReassignablePartition(0, [2, 3]),
        ReassignablePartition(1, None),
        version=version,
        timeout_ms=10,
    )
    assert controller.asked == (
        {("t", 0): [2, 3], ("t", 1): None},
        {"replication_factor_may_change": True, "timeout_ms": 10},
    )
    (topic,) = response.responses
    assert [(p.partition_index, p.error_code) for p in topic.partitions] == [(0, 0), (1, 0)]


def test_the_replication_factor_may_be_kept(
    fake_broker: FakeBroker, controller: Reassigner
) -> None:
    response = call(
        fake_broker, ReassignablePartition(0, [1]), allow_replication_factor_change=False
    )
    assert controller.asked[1]["replication_factor_may_change"] is False
    assert not response.allow_replication_factor_change


def test_a_partition_that_is_named_twice(fake_broker: FakeBroker, controller: Reassigner) -> None:
    response = call(fake_broker, ReassignablePartition(0, [1]), ReassignablePartition(0, [2]))
    (topic,) = response.responses
    assert [p.error_code for p in topic.partitions] == [ErrorCode.INVALID_REQUEST, 0]
    assert controller.asked[0] == {("t", 0): [1]}


def test_no_controller_responds(fake_broker: FakeBroker, controller: Reassigner) -> None:
    controller.error = ProtocolError(ErrorCode.REQUEST_TIMED_OUT, "nobody is there")
    response = call(fake_broker, ReassignablePartition(0, [1]))
    assert response.error_code == ErrorCode.REQUEST_TIMED_OUT
    assert response.error_message == "nobody is there"


def test_nothing_is_asked_of_the_controller_for_nothing(
    fake_broker: FakeBroker, controller: Reassigner
) -> None:
    assert call(fake_broker).error_code == 0
    assert controller.asked is None
