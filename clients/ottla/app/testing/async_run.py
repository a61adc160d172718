"""`Run` for async tests. The app shares their loop, so each wait happens on a thread."""

from __future__ import annotations

import asyncio
from typing import Any, overload

from ottla.app.codecs import Format
from ottla.app.records import Headers, Key, Record, Sent
from ottla.app.testing.run import TIMEOUT_SECONDS, DeadLetter, Run


class AsyncRun:
    """The object that ``async with app.on(cluster)`` yields. `Run` describes the methods."""

    def __init__(self, run: Run) -> None:
        self._run = run

    async def send(
        self,
        topic: str,
        value: object,
        *,
        key: Key = None,
        headers: Headers | None = None,
        partition: int | None = None,
        timestamp_ms: int | None = None,
        format: Format | None = None,
    ) -> Sent:
        return await asyncio.to_thread(
            self._run.send,
            topic,
            value,
            key=key,
            headers=headers,
            partition=partition,
            timestamp_ms=timestamp_ms,
            format=format,
        )

    @overload
    async def next[T](self, topic: str, kind: type[T], *, timeout: float = ...) -> Record[T]: ...
    @overload
    async def next(
        self, topic: str, kind: object = None, *, timeout: float = ...
    ) -> Record[Any]: ...
    async def next(
        self, topic: str, kind: object = None, *, timeout: float = TIMEOUT_SECONDS
    ) -> Record[Any]:
        __tracebackhide__ = True
        return await asyncio.to_thread(lambda: self._run.next(topic, kind, timeout=timeout))

    async def dead_letter(self, topic: str, *, timeout: float = TIMEOUT_SECONDS) -> DeadLetter:
        __tracebackhide__ = True
        return await asyncio.to_thread(self._run.dead_letter, topic, timeout=timeout)

    async def wait(self, *, timeout: float = TIMEOUT_SECONDS) -> None:
        __tracebackhide__ = True
        await asyncio.to_thread(self._run.wait, timeout=timeout)
