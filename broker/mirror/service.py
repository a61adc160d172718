"""Assembles a broker's mirror components, and runs their tasks for each link.

Every broker copies the mirrored partitions that it leads. The runner also runs the tasks of each
link: synchronizing topics, group offsets and ACLs, finishing promotions and failovers, and
monitoring.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable, Iterable, Iterator
from functools import partial
from typing import Final

from broker.mirror.context import MirrorContext
from broker.mirror.copying.copier import Copier
from broker.mirror.links import LinkAdminHandlers
from broker.mirror.reporting.monitor import Monitor
from broker.mirror.reporting.verify import Verifier
from broker.mirror.reservations import TopicNameReservations
from broker.mirror.switches.late_writes import LateWriteWatcher
from broker.mirror.switches.switching import SwitchService
from broker.mirror.switches.tails import LogEndStateReader
from broker.mirror.syncing.runner import LinkRunnerRegistry
from ottla.core.health.problems import Problem

logger = logging.getLogger(__name__)

RESTART_MS: Final = 5_000


class MirrorService:
    """Creates the parts of the mirror and runs their tasks.

    A task that fails is restarted, because an unexpected response from another cluster must not
    crash this broker.
    """

    def __init__(self, context: MirrorContext) -> None:
        self.context = context
        self.copier = Copier(context)
        self._broker_tasks: list[Callable[[], Awaitable[None]]] = [self.copier.run]
        self._link_tasks: list[Callable[[str], Awaitable[None]]] = []
        """The tasks that run for each link while this broker is the runner. Each receives the
        link's name.
        """
        self._problems: list[Callable[[], Iterable[Problem]]] = []
        # `LinkAdminHandlers` and `Verifier` register their handlers in `context`, which keeps them
        # alive.
        LinkAdminHandlers(context, LogEndStateReader(context, self.copier))
        self.reservations = TopicNameReservations(context)
        self.runners = LinkRunnerRegistry(context)
        late_writes = LateWriteWatcher(context)
        self.monitor = Monitor(context, self.copier, self.runners, late_writes)
        switching = SwitchService(
            context, self.copier, self.runners, late_writes, self.monitor.differences
        )
        self._link_tasks += [self.runners.run, switching.run, late_writes.watch]
        self._link_tasks.append(self.monitor.run)
        self._problems.append(self.monitor.problems)
        Verifier(context)

    def problems(self) -> Iterator[Problem]:
        for problems in self._problems:
            yield from problems()

    async def run(self) -> None:
        """Run the tasks of the broker and of its links until cancelled."""
        running: dict[tuple[str, str], asyncio.Task[None]] = {}
        async with asyncio.TaskGroup() as group:
            group.create_task(_run_all(self._broker_tasks))
            while True:
                links = self.context.state.mirror_links if self.context.is_link_runner else {}
                links_to_run = {(link.name, link.source_cluster_id) for link in links.values()}
                if ended := [running.pop(key) for key in running.keys() - links_to_run]:
                    for task in ended:
                        task.cancel()
                    await asyncio.wait(ended)
                    continue
                for key in links_to_run - running.keys():
                    tasks = [partial(link_task, key[0]) for link_task in self._link_tasks]
                    running[key] = group.create_task(_run_all(tasks))
                await self.context.changed(60_000)


async def _run_all(tasks: Iterable[Callable[[], Awaitable[None]]]) -> None:
    async with asyncio.TaskGroup() as group:
        for task in tasks:
            group.create_task(_restart_on_failure(task))


async def _restart_on_failure(task: Callable[[], Awaitable[None]]) -> None:
    current_task = asyncio.current_task()
    assert current_task is not None
    while True:
        try:
            # A separate task makes `cancelling` count only cancellations from outside.
            await asyncio.ensure_future(task())
        except Exception:
            logger.exception("a task of the mirror failed, and begins again")
        if current_task.cancelling():
            return
        await asyncio.sleep(RESTART_MS / 1000)
