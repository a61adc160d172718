"""Lets the `TestClient` of Starlette and FastAPI run on the loop of the app.

That client asks anyio for a portal, which is a new loop in a new thread. But web routes and record
handlers may share a connection pool, which works on only one loop. So during a test, this module
makes anyio return a portal to the app's loop.
"""

from __future__ import annotations

import asyncio
import importlib
from collections.abc import Iterator
from concurrent.futures import Future
from contextlib import contextmanager, suppress
from typing import Any, Final

_PORTAL_TIMEOUT_SECONDS: Final = 30.0


@contextmanager
def portals_to(loop: asyncio.AbstractEventLoop) -> Iterator[None]:
    """During the block, make anyio's new portals use `loop`."""
    try:
        anyio: Any = importlib.import_module("anyio.from_thread")
    except ModuleNotFoundError:
        yield
        return
    original, is_active = anyio.start_blocking_portal, True

    def start_blocking_portal(backend: str = "asyncio", *others: Any, **options: Any) -> Any:
        # A caller that already runs on the app's loop gets an ordinary portal. It would otherwise
        # block the loop that it waits for.
        if is_active and backend == "asyncio" and asyncio._get_running_loop() is not loop:
            return _portal(anyio.BlockingPortal, loop)
        return original(backend, *others, **options)

    anyio.start_blocking_portal = start_blocking_portal
    try:
        yield
    finally:
        is_active = False
        if anyio.start_blocking_portal is start_blocking_portal:
            anyio.start_blocking_portal = original


@contextmanager
def _portal(portal_class: Any, loop: asyncio.AbstractEventLoop) -> Iterator[Any]:
    opened: Future[Any] = Future()

    async def serve() -> None:
        async with portal_class() as portal:
            opened.set_result(portal)
            await portal.sleep_until_stopped()

    served = asyncio.run_coroutine_threadsafe(serve(), loop)
    portal, has_failed = opened.result(_PORTAL_TIMEOUT_SECONDS), True
    try:
        yield portal
        has_failed = False
    finally:
        with suppress(RuntimeError):  # the portal's user has already stopped it
            portal.call(portal.stop, has_failed)
        served.result(_PORTAL_TIMEOUT_SECONDS)
