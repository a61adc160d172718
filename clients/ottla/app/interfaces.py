"""The interfaces between an app, the runners of its listeners and its host.

A *listener* consumes topics and calls a user's function, the *handler*, for each record. A *runner*
runs one listener, or the *relay* that publishes the events of a database's outbox table. A *host*
is the process, ``async with`` block or test that starts and stops the app.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Any, Protocol

from ottla.app.admission import Admission
from ottla.app.codecs import SchemaRegistry
from ottla.app.connection import Connection
from ottla.app.listener import Listener
from ottla.app.observer import Observer, Tracer
from ottla.app.sender import Sender
from ottla.app.start_offsets import StartOffsets


@dataclass(frozen=True, slots=True)
class Services:
    """The connection, the sender and other objects that the listeners of a running app share."""

    connection: Connection
    sender: Sender
    registry: SchemaRegistry
    observers: Sequence[Observer] = ()
    tracer: Tracer | None = None
    admission: Admission | None = None
    """Decides when the listener that receives these services may start calls."""
    halt: Callable[[SystemExit], None] = lambda _: None
    """Stops the app because a handler called `sys.exit`. Any thread may call it."""
    start_offsets: StartOffsets | None = None
    """The offsets at which the current test began, or None outside tests."""


class Runner(Protocol):
    """Runs one listener or outbox relay. A runner is started and stopped only once."""

    async def start(self) -> None:
        """Begin to handle records in the background.

        Raises OttlaError if the listener cannot run.
        """

    async def stop(self, timeout: float) -> bool:
        """Finish the calls in progress, commit and disconnect.

        Return whether all that succeeded.

        This method is also called after a failed start.
        """

    def problem(self) -> str | None:
        """Return why the listener makes no progress, or None.

        The reason may be a `NeedsRestart`. Any thread may call this method.
        """


class Application(Protocol):
    """The part of `App` that a process or a test uses to run it."""

    name: str
    bootstrap: str | None
    config: dict[str, Any]
    listeners: list[Listener]
    observers: list[Observer]

    def connect(self, bootstrap: str | None, config: dict[str, Any]) -> None: ...
    async def start(self) -> None: ...
    async def _start(self) -> None: ...
    async def stop(self, timeout: float) -> bool: ...
    def alive(self) -> bool: ...
    def ready(self) -> bool: ...
    def healthy(self) -> bool: ...
    def problems(self) -> list[str]: ...
