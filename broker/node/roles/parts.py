"""The state that the broker and the controller of one node share."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Coroutine, Iterator, Sequence
from typing import Any, Final, NamedTuple

from broker.http.metrics.route import MetricsRoute
from broker.http.monitoring_access import MonitoringAccess
from broker.http.readiness import Readiness
from broker.http.site.lazy import LazySite
from broker.node.memory import MemoryMonitor
from broker.node.ok_to_stop import OkToStopCheck
from broker.server.settings import NodeSettings
from broker.tls.certificates import ReloadingPemValue
from ottla.core.clock import Clock, ClusterClock, SystemClock
from ottla.core.health.problems import Problem, ProblemKind
from ottla.core.health.steps import Action, manual_step
from storage.process.measures import LoopLagMonitor
from storage.process.memory import budget
from storage.vfs import OsVfs
lazy from broker.api.handlers.spec import Handler
lazy from broker.api.network.listener import Server
lazy from broker.rpc.server import UserAgentFilter
lazy from broker.server.broker import Broker
lazy from storage.compaction.compactor import Compactor
lazy from storage.manager.manager import LogManager

STOPPING_STAGE: Final = "the node is stopping"
"""The readiness stage of a node that is stopping."""


class RunningBroker(NamedTuple):
    """The parts of a broker that has registered."""

    broker: Broker
    logs: LogManager
    server: Server
    compactor: Compactor | None


class SharedNodeComponents:
    """The settings, clock, health checks and tasks that the roles of a node share."""

    def __init__(self, settings: NodeSettings) -> None:
        self.settings = settings
        self.was_superseded = False
        """Whether this process served as the node before, until another process got the node's id.
        """
        self.preloads_handlers = True
        """False only in a local cluster, where a rare API's handler may load at its first use."""
        self.clock: Clock = ClusterClock(SystemClock())
        self.vfs = OsVfs()
        self.memory = MemoryMonitor(settings.memory, budget, self.clock)
        self.lag = LoopLagMonitor()
        self.readiness = Readiness()
        self.ok_to_stop = OkToStopCheck(settings.node_id, self.readiness)
        self.monitoring_access = MonitoringAccess.of(settings)
        self.metrics = MetricsRoute(self.monitoring_access)
        self.web = LazySite(settings)
        self.certificates: list[ReloadingPemValue[Any]] = []
        self.on_broker_running: Callable[[RunningBroker], None] = lambda broker: None
        """Called once, before the broker serves clients."""
        self.scrub_voter: Callable[[], Awaitable[None]] | None = None
        """Checks the controller's Raft files for damage.

        It is None unless the node is a controller.
        """
        self.admits_call: UserAgentFilter | None = None
        """Decides which calls the internal listener accepts. Only a test sets it."""
        self.wrap_handlers: Callable[[Sequence[Handler]], Sequence[Handler]] = lambda found: found
        """Wraps or replaces the broker's request handlers. Only a test sets it."""
        self.has_controller: Callable[[], bool] = lambda: True
        """Returns False while a role that has started finds no active controller."""
        self.on_reload: Callable[[NodeSettings], None] = lambda settings: None
        self._has_reload_failed = False
        self.readiness.add_problem_source(self._problems)
        self._tasks: list[asyncio.Task[None]] = []

    def has_joined_cluster(self) -> bool:
        """Whether the node has started, and is part of a cluster with a quorum."""
        return self.readiness.stage is None and self.has_controller()

    def reload(self, settings: NodeSettings | None) -> None:
        """Apply reloaded settings. None means that the reload has failed."""
        self._has_reload_failed = settings is None
        if settings is not None:
            self.settings = settings
            self.on_reload(settings)

    def _problems(self) -> Iterator[Problem]:
        for certificate in self.certificates:
            yield from certificate.problems()
        if self._has_reload_failed:  # The error may quote a secret, so it appears only in the log.
            text = "correct the error that its log names, and send the node SIGHUP again"
            yield Problem.with_steps(
                ProblemKind.BACKGROUND_WORK_FAILS,
                "the node could not reload its settings, so its next start may fail",
                manual_step(Action.CHANGE_SETTINGS, text, node_ids=[self.settings.node_id]),
            )

    def start(self, group: asyncio.TaskGroup, work: Coroutine[Any, Any, None]) -> None:
        """Run `work` until the node stops."""
        self._tasks.append(group.create_task(work))

    def cancel_tasks(self) -> None:
        for task in self._tasks:
            task.cancel()

    async def cancel_and_await_tasks(self) -> None:
        """Cancel the tasks and wait until they end, ignoring their results and errors."""
        self.cancel_tasks()
        if self._tasks:
            await asyncio.wait(self._tasks)
