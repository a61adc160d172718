"""Deletes the empty topics whose names a restore needs.

Applications often create such topics when they start against the new cluster.

A producer may write between the check for emptiness and the deletion. Each topic therefore first
gets `max.message.bytes=0`, so that it rejects all batches. It is deleted only if every replica that
can be elected is still empty after that.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from typing import Final

from broker.control.client import ControllerClient
from controller.metadata.state import TOPIC, ClusterState, TopicMetadata
from ottla.core.configs.config_changes import ConfigChange, ConfigOperation
from ottla.core.errors import ErrorCode, ProtocolError

TIMEOUT_MS: Final = 15_000
_MAX_MESSAGE_BYTES_SETTING: Final = "max.message.bytes"


async def delete_topics_if_all_empty(
    topics: Sequence[TopicMetadata],
    state: ClusterState,
    controller: ControllerClient,
    check_empty: Callable[[], Awaitable[None]],
) -> None:
    """Delete the topics if all are empty.

    `check_empty` raises ProtocolError if a topic has a record. No topic is deleted then.
    """

    async def set_limit(name: str, value: str | None) -> None:
        operation = ConfigOperation.DELETE if value is None else ConfigOperation.SET
        change = ConfigChange(_MAX_MESSAGE_BYTES_SETTING, operation, value)
        await controller.configs.alter(TOPIC, name, [change], timeout_ms=TIMEOUT_MS)

    limits: dict[str, str | None] = {}
    try:
        for topic in topics:
            limits[topic.name] = state.configs.get((TOPIC, topic.name), {}).get(
                _MAX_MESSAGE_BYTES_SETTING
            )
            await set_limit(topic.name, "0")
        await check_empty()
        for topic in topics:
            (result,) = await controller.delete_topics([topic.topic_id], TIMEOUT_MS)
            if result.code:
                raise ProtocolError(ErrorCode(result.code), result.message)
            del limits[topic.name]
    finally:
        for name, value in limits.items():
            await set_limit(name, value)
