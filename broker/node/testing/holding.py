"""Delays clients' requests while a test replaces topics, so that they see one atomic change.

A test's reset deletes topics and creates them again. An application under test that keeps running
would otherwise find its topic missing in between. It would create the topic with default settings,
or join its group and receive no partitions. Produce and Fetch are not delayed, because they create
nothing. A client that receives an error from them sends a Metadata request, and that request is
delayed.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Awaitable, Callable
from typing import Final

from broker.api.handlers.spec import Reply, Response
from ottla.protocol.api import ApiKey

DELAYED_APIS: Final = frozenset(
    {
        ApiKey.METADATA,
        ApiKey.DESCRIBE_TOPIC_PARTITIONS,
        ApiKey.CREATE_TOPICS,
        ApiKey.CREATE_PARTITIONS,
        ApiKey.DELETE_TOPICS,
        ApiKey.JOIN_GROUP,
        ApiKey.CONSUMER_GROUP_HEARTBEAT,
        ApiKey.SHARE_GROUP_HEARTBEAT,
        ApiKey.STREAMS_GROUP_HEARTBEAT,
    }
)
_REQUEST_DELAY_SECONDS_MAX: Final = 120.0
"""The longest time that a request is delayed. It is longer than a reset may take."""


class RequestPauseSwitch:
    """A switch that makes requests wait before their handler runs."""

    def __init__(self) -> None:
        self._ended = asyncio.Event()
        self._ended.set()

    @property
    def is_on(self) -> bool:
        return not self._ended.is_set()

    def turn(self, *, on: bool) -> None:
        if on:
            self._ended.clear()
        else:
            self._ended.set()

    async def serve_after_release(self, handle: Callable[[], Reply[Response]]) -> Response:
        """Call the handler once the switch is off, or after `_REQUEST_DELAY_SECONDS_MAX`."""
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(_REQUEST_DELAY_SECONDS_MAX):
                await self._ended.wait()
        reply = handle()
        return await reply if isinstance(reply, Awaitable) else reply
