"""Runs a test as a story of the simulated cluster: in this process, on virtual time.

Three brokers back up one topic and tier another, while producers write. The story replaces the
random faults. All invariants of tests/simulation hold throughout. Afterwards the store is healed:
a restore point must then have everything, and nothing unneeded may stay.
"""

from __future__ import annotations

import asyncio
import functools
import inspect
from collections.abc import Callable, Coroutine
from dataclasses import replace
from typing import Any

from storage.generated.archive_pb2 import Partition
from tests.simulation.archive.planted import short_run
from tests.simulation.archive.world import ArchiveWorld
from tests.simulation.faults import Faults
from tests.simulation.records import Key, PartitionLedger


class Story(ArchiveWorld):
    """Each topic has one partition."""

    tell: Callable[[Story], Coroutine[Any, Any, None]]
    pauses_s = (0,)  # some stories bound the time of an upload

    async def trouble_and_recovery(self) -> None:
        await self.tell(self)
        self.store.heal()
        Faults(self).mend_everything()
        self.troubled = self.producing = False
        await self.wait_healthy()
        await self.after_recovery()
        await asyncio.sleep(0)

    def key(self, topic: str) -> Key:
        return self.oracle.state.topic_ids[topic], 0

    def log(self, topic: str) -> PartitionLedger:
        return self.ledger.partitions[self.key(topic)]

    def in_archive(self, topic: str) -> Partition:
        return self.archived.partition(self.key(topic))

    def leader(self, topic: str) -> int | None:
        return self.oracle.state.topics[self.key(topic)[0]].partitions[0].leader_id

    @property
    def generation(self) -> int:
        return self.archived.manifest.generation

    def on(self, broker_id: int, work: Coroutine[Any, Any, Any]) -> asyncio.Task[Any]:
        return self.brokers[broker_id].process.spawn(work)

    async def manifests(self, count: int) -> None:
        """Wait until so many more are committed."""
        generation = self.generation + count
        await self.until(lambda: self.generation >= generation, "no manifest is committed")

    async def archived_so_far(self, topic: str) -> None:
        """Wait until the archive has what is committed now."""
        end = self.log(topic).committed_end
        await self.until(lambda: self.in_archive(topic).end_offset >= end, f"{topic} is behind")


def story(*, before: Callable[[Story], None] | None = None, **plan: Any) -> Callable[..., Any]:
    """`plan` changes the ArchivePlan. `before` is called before the cluster starts."""

    def decorate(test: Callable[..., Coroutine[Any, Any, None]]) -> Callable[..., None]:
        @functools.wraps(test)
        def run(**parameters: Any) -> None:
            world = Story(0, replace(short_run(**plan), produce_pause_s=0.05, clock_skew=0.0))
            world.tell = functools.partial(test, **parameters)
            if before is not None:
                before(world)
            world.run()

        _, *parameters = inspect.signature(test).parameters.values()
        run.__signature__ = inspect.Signature(parameters)
        return run

    return decorate
