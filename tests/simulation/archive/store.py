"""The store of a simulated archive, and its faults."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING

from tests.support.archive.memory_store import MemoryStore

if TYPE_CHECKING:
    from tests.simulation.archive.world import ArchiveWorld


class Server(MemoryStore):
    """A request that was sent takes effect even if its sender has died or given up."""

    def __init__(self, world: ArchiveWorld) -> None:
        super().__init__(world.random())
        self._world = world
        self._process = world.process(world.network.add_host("store"))
        self.heal()

    def heal(self) -> None:
        super().heal()
        self.delay_seconds, self.jitter_seconds = 0.002, 0.01

    async def run_faults(self) -> None:
        world, chance = self._world, self._chance
        while world.troubled and world.plan.store_faults:
            fault = chance.choice(world.plan.store_faults)
            world.faults[fault] += 1
            world.note("store", "%s", fault)
            self.is_down = fault == "store down"
            self.failure_rate = 0.4 * (fault == "store fails")
            self.repeat_rate = 0.7 * (fault == "store repeats")
            self.repeat_seconds_max = 4.0
            self.jitter_seconds = 0.8 if fault == "store slow" else 0.01
            await asyncio.sleep(chance.uniform(0.2, 2.0))
            self.heal()
            await asyncio.sleep(chance.uniform(0, 2.0))

    async def _request(
        self, operation: str, keys: Sequence[str], write: Callable[[], None] | None = None
    ) -> None:
        def observed() -> None:
            assert write is not None
            before = {key: self.objects.get(key) for key in keys}
            write()
            self._world.note("store", "%s %s", operation, " ".join(keys))
            for key, data in before.items():
                self._world.archived.note_change(key, data, self.objects.get(key))

        request = self._process.spawn(super()._request(operation, keys, write and observed))
        request.add_done_callback(lambda done: done.cancelled() or done.exception())
        await asyncio.wait([request])
        request.result()
