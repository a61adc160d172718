"""Defines the *hosts* of an app, which start and stop it.

A host is an ``async with`` block, a web server, a process or a test.

The app *halts* if a handler, the user's function for a record, calls `sys.exit`. A handler or
another task can also call `App.stop`. But only the host exits the app's lifespan context, since a
task group or a context variable in the lifespan must end in the task that began it.
"""

from __future__ import annotations

import asyncio
import inspect
import threading
import traceback
from collections.abc import Callable
from typing import Protocol

from ottla.app.destination import Destination
from ottla.app.interfaces import Application, Runner, Services
from ottla.app.serving.pauses import Pauses


class Host:
    """Starts and stops an app.

    This base class serves `await app.start()` and the lifespan of a web server.
    """

    def __init__(self, stop_timeout: float = 20.0) -> None:
        self.stop_timeout = stop_timeout
        self.task: asyncio.Task[object] | None = None
        """The task that started the app."""
        self.exit: SystemExit | None = None
        """The SystemExit that a handler raised to halt the app."""

    def on_stopping(self, timeout: float) -> None:
        """React to the start of a stop, which allows the calls `timeout` seconds.

        Any thread may call this.
        """

    def on_halted(self, error: SystemExit) -> None:
        """React once the listeners have stopped after `sys.exit`. This runs on their loop.

        On the main thread, a callback raises the SystemExit, which ends the loop and the process.
        """

        def end_loop() -> None:
            raise error

        if threading.current_thread() is threading.main_thread():
            asyncio.get_running_loop().call_soon(end_loop)

    def on_left(self) -> None:
        """Handle the moment at which the host begins to stop the app."""


class Block(Host):
    """The host of ``async with app:``.

    A halt cancels the block, which then raises the SystemExit.
    """

    def __init__(self) -> None:
        super().__init__()
        self._has_cancelled = False

    def on_halted(self, error: SystemExit) -> None:
        self._has_cancelled = self.task is not None and self.task.cancel()

    def on_left(self) -> None:
        task, self.task = self.task, None
        if self._has_cancelled and task is not None:
            task.uncancel()


class TestHost(Host):
    """The host of `App.on`.

    A halt needs no action here, since the test raises the SystemExit itself. If the test starts a
    web application, its lifespan uses the running app and does not start it again.
    """

    def on_halted(self, error: SystemExit) -> None:
        pass


class Hosted(Application, Protocol):
    """The private members of `App` that a host uses."""

    _background_runners: dict[str, Callable[[Services], Runner]]
    _destination: Destination
    _hosts: list[Host]
    _pauses: Pauses

    def _check_stopped(self, action: str) -> None: ...
    def _register_host(self, host: Host) -> None: ...
    async def _unregister_host(self, host: Host) -> bool: ...
    def _loop(self) -> asyncio.AbstractEventLoop | None: ...


def block_host() -> Host:
    """Return the host for ``async with app:``, which is a plain `Host` inside an ASGI lifespan.

    A `Block` raises a handler's SystemExit from the block. A web server only logs an exception from
    its lifespan, and would keep serving without listeners. A plain `Host` ends the loop instead.
    """
    for frame, _ in traceback.walk_stack(inspect.currentframe()):
        scope = frame.f_locals.get("scope") if "scope" in frame.f_code.co_varnames else None
        if isinstance(scope, dict) and scope.get("type") == "lifespan":
            return Host()
    return Block()
