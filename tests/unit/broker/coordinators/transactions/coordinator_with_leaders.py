"""A real coordinator with one partition, on virtual time."""

from __future__ import annotations

import asyncio
import functools
from collections.abc import Callable, Coroutine
from typing import Any

import pytest

from broker.coordinators.transactions.records import TRANSACTION_VERSION_0, TRANSACTION_VERSION_2
from broker.coordinators.transactions.settings import TransactionSettings
from broker.coordinators.transactions.transaction_coordinator import TransactionCoordinator
from tests.simulation.loop import Process, VirtualLoop
from tests.support.coordinators.memory_partition import MemoryPartition
from tests.unit.broker.coordinators.transactions.fake_leaders import FakeLeaders


class CoordinatorWithLeaders(FakeLeaders):
    """A real coordinator. Every topic has one partition, and a marker arrives after 10 ms."""

    def __init__(self, loop: VirtualLoop, version: int) -> None:
        super().__init__(delay_seconds=0.01)
        for topic in ("__transaction_state", "a", "b", "c"):
            self.set_leaders(topic, 1)
        self.version = version
        self.log = MemoryPartition()
        fake: Any = self
        clock = Process(loop, "broker")
        self.coordinator = TransactionCoordinator(
            fake, fake, fake, self._producer_id, fake, TransactionSettings(), clock
        )
        self.commits = self.coordinator.commit_hold
        self.coordinator.runtime.on_leadership(0, self.log.leader_epoch, True)

    async def _producer_id(self) -> int:
        return self.log.log_end_offset

    def partition(self, topic: str, index: int) -> MemoryPartition:
        return self.log

    def add_leadership_listener(self, listener: object) -> None:
        pass

    @property
    def markers(self) -> list[tuple[str, bool]]:
        """The topic of each marker that has arrived, and whether the marker commits."""
        found = []
        for _, writes in self.calls:
            found += sorted((t, w.marker.is_commit) for w in writes for t, _ in w.partitions)
        return found

    async def end(self, *topics: str, is_commit: bool = True) -> None:
        name, version = topics[0], self.version
        identity = await self.coordinator.init_producer_id(name, 60_000, None)
        await self.coordinator.add_partitions(name, identity, [(topic, 0) for topic in topics])
        await self.coordinator.end(name, identity, is_commit=is_commit, client_version=version)

    def move(self) -> None:
        self.coordinator.runtime.on_leadership(0, self.log.change_epoch(), True)


def with_coordinator(
    test: Callable[[CoordinatorWithLeaders], Coroutine[Any, Any, None]],
) -> Callable[[int], None]:
    async def main(loop: VirtualLoop, version: int) -> None:
        cluster = CoordinatorWithLeaders(loop, version)
        running = asyncio.create_task(cluster.coordinator.run())
        await asyncio.sleep(0.1)
        try:
            await test(cluster)
        finally:
            running.cancel()
            await asyncio.wait([running])

    @pytest.mark.parametrize("version", [TRANSACTION_VERSION_0, TRANSACTION_VERSION_2])
    @functools.wraps(test, assigned=("__name__", "__module__"))
    def run(version: int) -> None:
        loop = VirtualLoop()
        try:
            loop.run_until_complete(main(loop, version))
        finally:
            loop.close()

    vars(run).pop("__wrapped__")  # pytest would take its arguments for fixtures
    return run
