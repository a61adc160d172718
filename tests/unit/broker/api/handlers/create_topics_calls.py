"""Builds CreateTopics requests and passes them to the handler."""

from __future__ import annotations

import asyncio
from typing import Any

from broker.api.handlers import create_topics
from broker.control.requests import NewTopic, TopicResult
from ottla.core.errors import ErrorCode
from ottla.protocol.api import ApiKey
from ottla.protocol.messages.create_topics_request import CreatableTopic, CreateTopicsRequest
from ottla.protocol.messages.create_topics_response import CreateTopicsResponse
from tests.support.broker.fake_broker import FakeBroker
from tests.support.broker.node_settings import node_settings


def topic(name: str = "t", count: int = 3, factor: int = 2, **fields: Any) -> CreatableTopic:
    return CreatableTopic(name, count, factor, **fields)


def call(
    fake_broker: FakeBroker, *topics: CreatableTopic, version: int = 7, **fields: Any
) -> CreateTopicsResponse:
    fake_broker.services.settings = node_settings()
    asked = CreateTopicsRequest(list(topics), **fields)
    reply = asyncio.run(
        create_topics.handle(
            fake_broker.services, fake_broker.context(ApiKey.CREATE_TOPICS, version), asked
        )
    )
    return CreateTopicsResponse.decode(reply.encode(version), version)


def made(topics: list[NewTopic]) -> list[TopicResult]:
    return [
        TopicResult(
            t.name, ErrorCode.NONE, None, b"i" * 16, 3, 2, {"flush.ms": "1", "retention.ms": "5"}
        )
        for t in topics
    ]
