"""Builds Produce requests and passes them to the handler."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable
from typing import Any

from broker.api.handlers import produce
from ottla.protocol.api import ApiKey
from ottla.protocol.messages.produce_request import (
    PartitionProduceData,
    ProduceRequest,
    TopicProduceData,
)
from ottla.protocol.messages.produce_response import ProduceResponse
from tests.support.broker.fake_broker import FakeBroker

BATCH = bytes(22) + b"\0" + bytes(60)


def request(
    *indexes: int, acks: int = -1, topic: str = "t", batch: bytes | None = BATCH, **fields: Any
) -> ProduceRequest:
    data = [
        PartitionProduceData(index, None if batch is None else memoryview(bytearray(batch)))
        for index in indexes
    ]
    topics = [TopicProduceData(topic, topic.encode().ljust(16, b"."), data)]
    return ProduceRequest(acks=acks, timeout_ms=10_000, topic_data=topics, **fields)


def call(fake_broker: FakeBroker, asked: ProduceRequest, version: int = 12) -> Any:
    return produce.handle(fake_broker.services, fake_broker.context(ApiKey.PRODUCE, version), asked)


def response_to(fake_broker: FakeBroker, asked: ProduceRequest, version: int = 12) -> Any:
    """Like `call`, for a request that may wait."""

    async def respond() -> Any:
        reply = call(fake_broker, asked, version)
        return await reply if isinstance(reply, Awaitable) else reply

    return asyncio.run(respond())


def codes(response: ProduceResponse) -> list[int]:
    return [p.error_code for topic in response.responses for p in topic.partition_responses]
