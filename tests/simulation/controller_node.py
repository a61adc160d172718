"""A controller: the product's service and state machine on a simulated quorum."""

from __future__ import annotations

import asyncio
import random
from collections.abc import Awaitable, Callable, Sequence
from contextvars import ContextVar
from typing import Any

from controller.decisions.upgrades import NodeRelease
from controller.metadata.state import Record
from controller.service import ControllerService
from controller.settings import ControllerSettings
from controller.state_machine import CommandApplied, Event, EventBridge, MetadataStateMachine
from ottla.core.errors import ConfigError
from tests.simulation.loop import Process
from tests.simulation.network import Host, Network
from tests.simulation.quorum import Quorum, Voter
from tests.simulation.rpc import SessionContext, serve_control
from tests.simulation.streams import End

SOFTWARE: ContextVar[NodeRelease | None] = ContextVar("software", default=None)
"""What the controller runs whose code is executed."""


class WatchedCrossing(EventBridge):
    """Tells of each command what this controller has decided."""

    def __init__(
        self, loop: asyncio.AbstractEventLoop, decided: Callable[[int, Sequence[Record]], None]
    ) -> None:
        super().__init__(loop)
        self._decided = decided

    def send(self, event: Event) -> None:
        if isinstance(event, CommandApplied):
            self._decided(event.index, event.records)
        super().send(event)


class StateMachine(MetadataStateMachine):
    """Ends the controller at a level that its release does not support."""

    def _check_level(self) -> None:
        software = SOFTWARE.get()
        if software is not None and (fault := software.level_support_fault(self.level)) is not None:
            raise ConfigError(fault)


class ControllerNode:
    """One controller on its host; `start` begins a new process of it, which runs `software`."""

    def __init__(
        self,
        host: Host,
        network: Network,
        quorum: Quorum,
        settings: ControllerSettings,
        chance: random.Random,
        decided: Callable[[int, Sequence[Record]], None],
        software: NodeRelease,
    ) -> None:
        self.host = host
        self.node_id = settings.node_id
        self._network = network
        self._quorum = quorum
        self.settings = settings
        self._chance = chance
        self._decided = decided
        self.software = software
        self.voter_type = Voter
        self.process: Process
        self.service: ControllerService
        self.running: asyncio.Task[Any]

    def start(self, process: Process) -> None:
        self.process = process
        process.context.run(SOFTWARE.set, self.software)
        process.context.copy().run(self._start)
        self.host.process = process
        self.host.listener = self

    def _start(self) -> None:
        process = self.process
        self._quorum.software[self.node_id] = self.software
        crossing = WatchedCrossing(process.loop, self._decided)
        voter = self.voter_type(self._quorum, self.node_id, process, StateMachine(crossing))
        before = getattr(self, "service", None)
        self.service = ControllerService(
            voter,
            crossing,
            self.settings,
            process,
            voters=self._quorum,  # type: ignore[arg-type]
            rng=random.Random(self._chance.getrandbits(64)),
            dial=self._refuses,
            knock=lambda host, port: self._network.responds(host),
            stored_time=before and before.time.keeper.time,
        )
        self.running = process.spawn(self.service.run())

    async def _refuses(self, host: str, port: int) -> bool:
        return await self._network.refuses(host)

    # ---- Listener

    def accept(self, kind: str, end: End) -> None:
        assert kind == "Session", kind
        task = self.process.spawn(self._session(end))
        end.on_reset = task.cancel

    async def _session(self, end: End) -> None:
        try:
            await self.service.Session(None, SessionContext(end))  # type: ignore[arg-type]
        finally:
            end.close()

    def serve(self, kind: str, request: Any) -> Awaitable[Any]:
        return serve_control(self.service, kind, request)
