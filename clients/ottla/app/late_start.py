"""Starts a listener in the background, in an app whose outbox has started without the cluster.

An *outbox* is a database table in which events wait until they are published, so an app with an
outbox can start while no broker responds. Its *listeners*, which consume topics, cannot. Each
listener is therefore wrapped in a `LateRunner`.
"""

from __future__ import annotations

import asyncio
import logging
import threading
from collections.abc import Callable
from typing import Final

from ottla.app.connection import Connection
from ottla.app.error_texts import error_message
from ottla.app.interfaces import Runner, Services
from ottla.app.topics import check_cluster

logger = logging.getLogger("ottla.app")

_REACH_CLUSTER_TIMEOUT_SECONDS: Final = 10.0
_RETRY_SECONDS: Final = 1.0


async def reach_cluster(connection: Connection, timeout: float) -> None:
    """Wait until a broker responds.

    Raises OttlaError if no broker responds in time, and ConfigError if the settings or the login
    are wrong.
    """
    cancelled = threading.Event()
    try:
        await asyncio.to_thread(check_cluster, connection, timeout, cancelled)
    finally:
        cancelled.set()


class LateRunner:
    """A `Runner` that retries the start of another runner until the start succeeds.

    The listeners of an app share the lock `checking`, so that they occupy only one thread of the
    loop's executor.

    `make` creates the other runner. `fault` is the reason why it cannot start yet.
    """

    def __init__(
        self, make: Callable[[], Runner], services: Services, checking: asyncio.Lock, fault: str
    ) -> None:
        self._create_runner = make
        self._services = services
        self._check_lock = checking
        self._start_error: str | None = fault
        self._runner: Runner | None = None
        self._task: asyncio.Task[None] | None = None

    async def start(self) -> None:
        self._task = asyncio.create_task(self._retry_start())

    async def stop(self, timeout: float) -> bool:
        if self._task is not None and self._task.cancel():
            await asyncio.wait([self._task])
        return self._runner is None or await self._runner.stop(timeout)

    def problem(self) -> str | None:
        fault, runner = self._start_error, self._runner
        if fault is None and runner is not None:
            return runner.problem()
        return f"it has not started yet: {fault}"

    async def _retry_start(self) -> None:
        while self._start_error is not None:
            try:
                async with self._check_lock:
                    await reach_cluster(self._services.connection, _REACH_CLUSTER_TIMEOUT_SECONDS)
                    await asyncio.to_thread(self._services.registry.check_offered)
                self._runner = self._create_runner()
                await self._runner.start()
                self._start_error = None
            except Exception as error:
                previous_error, self._start_error = self._start_error, error_message(error)
                failed_runner, self._runner = self._runner, None
                if failed_runner is not None:
                    if self._start_error != previous_error:
                        logger.error(
                            "a listener cannot start, and tries again: %s", self._start_error
                        )
                    await failed_runner.stop(_REACH_CLUSTER_TIMEOUT_SECONDS)
                await asyncio.sleep(_RETRY_SECONDS)
