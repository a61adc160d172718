"""Asks the schema registry in the background, so that no codec blocks."""

from __future__ import annotations

import asyncio
import concurrent.futures
from collections.abc import Mapping
from typing import Any, Final

from ottla.core.errors import OttlaError

_WAIT_SECONDS: Final = 0.5


class SchemaPending(OttlaError):
    """The schema registry has not responded yet. The record is not at fault: wait and retry."""

    def __init__(self, text: str, done: concurrent.futures.Future[None]) -> None:
        super().__init__(text)
        self._done = done

    async def wait(self) -> None:
        """Return when a retry may succeed, or after half a second."""
        await asyncio.wait([asyncio.wrap_future(self._done)], timeout=_WAIT_SECONDS)

    def wait_sync(self) -> None:
        """As `wait`, for a thread."""
        concurrent.futures.wait([self._done], _WAIT_SECONDS)


class SchemaRegistry:
    """`settings` is a URL, or the settings of confluent-kafka's `SchemaRegistryClient`."""

    def __init__(self, settings: str | Mapping[str, Any] | None = None) -> None:
        self._settings = settings
