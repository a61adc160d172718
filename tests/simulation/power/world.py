"""A run in which all nodes lose their power while applications transform records exactly once."""

from __future__ import annotations

import asyncio
import itertools
from collections.abc import Awaitable, Callable
from dataclasses import replace
from typing import Any

from broker.control.requests import NewTopic
from broker.coordinators.transactions.transaction_coordinator import ProducerIdBlock
from controller.metadata.state import TRANSACTIONS_TOPIC
from ottla.core.identifiers import Uuid
from ottla.record.build import build_batch
from storage.log.log import Log
from tests.simulation.clients import RECORDS_MS
from tests.simulation.controller_node import ControllerNode
from tests.simulation.health import all_in_sync
from tests.simulation.lasting.client import NotServed
from tests.simulation.lasting.node import LastingNode
from tests.simulation.ledger import Ledger, Violation
from tests.simulation.loop import PROCESS, Process
from tests.simulation.network import Host
from tests.simulation.power.application import Run, Transaction
from tests.simulation.power.audit import WRITTEN, Audit
from tests.simulation.power.client import Refused, RetryingClient
from tests.simulation.power.remedy import abort_hanging
from tests.simulation.power.settings import (
    ABSENCE,
    CRASH,
    CUT,
    INPUT,
    RESTART,
    SECOND_CUT,
    PowerSettings,
)
from tests.simulation.power_cuts import (
    SERVING_S_MAX,
    choose_machine,
    cut_at_any_step,
    restore_power,
)
from tests.simulation.records import Key, PartitionLedger, batches_in
from tests.simulation.report import EventLog
from tests.simulation.world import World


class PowerLedger(Ledger):
    """Applies the usual invariants only to the topics in `checked`."""

    def __init__(self, fail: Callable[[str], None]) -> None:
        super().__init__(fail)
        self.checked: tuple[str, ...] = ()
        self.era = 0
        """The number of power cuts so far."""
        self.batches: dict[tuple[Uuid, int, int], int] = {}
        """The era in which a leader last appended a batch, by its topic, offset and CRC."""

    def of(self, topic_id: Uuid, index: int) -> PartitionLedger | None:
        found = super().of(topic_id, index)
        return found if found is not None and found.name.startswith(self.checked) else None

    def electable_changed(self, key: Key, electable: frozenset[int], leader_id: int | None) -> None:
        if self.of(*key) is not None:
            super().electable_changed(key, electable, leader_id)

    def appended(self, broker_id: int, log: Log, data: memoryview, *, leader: bool) -> None:
        if leader:
            for batch in batches_in(data):
                self.batches[log.topic_id, batch.base, batch.crc] = self.era
        super().appended(broker_id, log, data, leader=leader)


class PowerNode(LastingNode):
    """Adds the services of transactional offsets and operators, and real producer ids."""

    def add_services(self, tasks: asyncio.TaskGroup) -> None:
        super().add_services(tasks)
        channel = self._services.transaction_gate = self._services.admissions._gate
        self._services.markers = channel._writer
        self.producer_ids = ProducerIdBlock(
            self.client.needs_new_producer_id_range, lambda: self.cache.state.stale_producer_id_end
        )
        self.cache.subscribe(lambda _: self.producer_ids.wake())
        allocate = self.client.allocate_producer_ids
        tasks.create_task(self.producer_ids.prefetch_blocks(allocate, self.client.unfenced.is_set))


class PowerWorld(World):
    ledger_type = PowerLedger
    ledger: PowerLedger
    settings: PowerSettings

    def __init__(self, seed: int, settings: PowerSettings, log: EventLog | None = None) -> None:
        super().__init__(seed, settings, log)
        self.ledger.checked = settings.topics if settings.durable else ()
        self.numbers = itertools.count(1_000)
        self.transactions: list[Transaction] = []
        self._runs: dict[int, Run] = {}
        """The running process of each application."""
        self._producer_ids: dict[tuple[int, int], int] = {}
        """By application and era."""
        self._feeders: list[asyncio.Task[None]] = []
        self._may_start = True
        self._hanging: set[tuple[str, int]] = set()
        self._operator: RetryingClient

    @property
    def era(self) -> int:
        return self.ledger.era

    def process(self, host: Host) -> Process:
        """Return a process with a correct wall clock, or else failovers would cause time-outs."""
        process = super().process(host)
        process.wall_jump_ms = -round(process.offset_s * 1000)
        return process

    def new_broker(self, *arguments: Any) -> PowerNode:
        node = PowerNode(*arguments)
        node.world = self
        return node

    def new_controller(self, *arguments: Any) -> ControllerNode:
        node = super().new_controller(*arguments)
        node.settings = replace(node.settings, min_insync_replicas=self.settings.min_isr)
        return node

    def new_topic(self, name: str) -> NewTopic:
        settings = self.settings
        partitions = settings.partitions if name == INPUT else 1
        return NewTopic(name, partitions, settings.replicas, configs=self.topic_configs(name))

    def start_clients(self, topic: str, topic_id: bytes) -> None:
        """The applications start once all topics exist."""

    async def next_producer_id(self) -> int:
        """Take an id from the block of the calling broker."""
        node = next(node for node in self.brokers.values() if node.process is PROCESS.get())
        return await node.producer_ids.take(node.client.allocate_producer_ids)

    def leader_id(self, topic: str, index: int = 0) -> int | None:
        return self.oracle.state.topic_named(topic).partitions[index].leader_id

    def era_of(self, topic: str, offset: int, crc: int) -> int | None:
        """Return the era in which a batch was appended, or None if it never was."""
        return self.ledger.batches.get((self.oracle.state.topic_ids[topic], offset, crc))

    # ---- applications

    def _start_missing_applications(self) -> None:
        for index in range(self.settings.partitions):
            if self._may_start and index not in self._runs:
                run = self._runs[index] = Run(self, index)
                run.client.process.spawn(self._supervise(run))

    async def _supervise(self, run: Run) -> None:
        await asyncio.sleep(0.02)  # the predecessor's last request arrives
        await run.run()
        del self._runs[run.index]
        self._start_missing_applications()

    def _kill_applications(self, survival_share: float) -> None:
        for index in [*self._runs]:
            if self.chance.random() >= survival_share:
                self._runs.pop(index).client.process.kill()

    def on_started(self, run: Run, producer_id: int) -> None:
        """Check that only a power cut changes the producer id of a transactional id."""
        if run.era == self.era:
            known = self._producer_ids.setdefault((run.index, run.era), producer_id)
            self.counts["starts of applications"] += 1
            if known != producer_id:
                self.ledger.fail(f"{run.name} gets a new producer id without a power cut")

    async def _feed(self, client: RetryingClient, index: int) -> None:
        while self.producing:
            batch = build_batch([(None, b"%d" % next(self.numbers), (), RECORDS_MS)])
            await client.produce(INPUT, index, batch, 13, None)
            await asyncio.sleep(0.08)

    # ---- faults

    async def _load(self) -> None:
        """Let the applications work, while the kernels write some files back."""
        self._may_start = True
        for _ in range(self.chance.randint(3, 8)):
            self._start_missing_applications()
            await asyncio.sleep(self.chance.random() * 0.3)
            self._write_back(0.3)
            self._kill_applications(0.85)
        self._start_missing_applications()
        await asyncio.sleep(self.chance.random() * 0.4)

    def _write_back(self, share: float) -> None:
        """Draw by path, or else the longest of three replicas would seldom lack anything."""
        seed = self.chance.getrandbits(32)
        for node in self.brokers.values():
            node.disk.write_back(share, seed)

    async def _cut_power(self) -> None:
        self._write_back(0.3)
        await cut_at_any_step(self)
        self._may_start = False
        self._kill_applications(self.settings.survival_share)
        self.ledger.era += 1

    async def _serve_without_a_node(self) -> None:
        await restore_power(self, away=choose_machine(self))
        known = len(self.transactions)

        def has_each_committed(_: World) -> bool:
            committers = {one.run.index for one in self.transactions[known:] if one.is_committed}
            return len(committers) == self.settings.partitions

        self._may_start = True
        self._start_missing_applications()
        await self._until(has_each_committed, SERVING_S_MAX, "two of three do not serve")

    async def _replace_coordinator(self, *, is_clean: bool) -> None:
        node = self.brokers[self.leader_id(TRANSACTIONS_TOPIC)]
        process = node.process
        if is_clean:
            node.stop()
        else:
            self.kill_broker(node.broker_id, power=False)
            self.loop.schedule(self.chance.uniform(0.1, 1.5), self.start_broker, node.broker_id)
        await self._until(lambda _: node.process is not process, 20, "a broker does not restart")
        await self.wait_healthy()

    async def wait_healthy(self) -> None:
        await self._until(all_in_sync, self.settings.recovery_s, "it does not recover")

    # ---- the story

    async def before_trouble(self) -> None:
        self._operator = RetryingClient(self, "operator")
        await self._operate(self._create_internal_topics())
        await self.wait_healthy()
        self._write_back(1.0)
        for index in range(self.settings.partitions):
            client = RetryingClient(self, f"feeder{index}")
            self._feeders.append(client.process.spawn(self._feed(client, index)))

    async def _create_internal_topics(self) -> None:
        for key_type in (0, 1):
            while True:
                try:
                    await self._operator.routing.coordinator("any", key_type)
                    break
                except NotServed:
                    await asyncio.sleep(0.1)

    async def trouble_and_recovery(self) -> None:
        for sequel in self.settings.sequels:
            await self._load()
            await self._cut_power()
            self.faults[CUT] += 1
            if sequel is not None:
                self.faults[sequel] += 1
            if sequel == ABSENCE:
                await self._serve_without_a_node()
            elif sequel == SECOND_CUT:
                await restore_power(self, gap_s=0.1)
                if self.chance.random() < 0.5:
                    await self.wait_healthy()
                await self._cut_power()
            await restore_power(self, gap_s=0.1)
            await self.wait_healthy()
            if sequel in (CRASH, RESTART):
                await asyncio.sleep(self.chance.choice((0.0, 0.3)))
                await self._replace_coordinator(is_clean=sequel == RESTART)
            await self._load()
            await self._operate(self._abort_hanging())
        await self._replace_coordinator(is_clean=self.chance.random() < 0.5)
        self._kill_applications(0.0)
        await self._load()
        self.producing = False
        await self._operate(self._finish())
        self.ledger.check_all()
        await asyncio.sleep(0)

    async def _operate(self, work: Awaitable[None]) -> None:
        task = self._operator.process.spawn(work)
        await self._until(
            lambda _: task.done(), self.settings.recovery_s, "the operator is not served"
        )
        if isinstance(error := task.exception(), Refused):
            raise Violation(f"the operator gets {error}")
        task.result()

    async def _abort_hanging(self) -> None:
        names = [f"app{index}" for index in range(self.settings.partitions)]
        for topic in WRITTEN:
            async for offset in abort_hanging(self._operator, topic, names):
                self.note("operator", "aborts the transaction at %d of %s", offset, topic)
                self._hanging.add((topic, offset))

    async def _finish(self) -> None:
        await asyncio.wait(self._feeders)
        await self._abort_hanging()
        for index in range(self.settings.partitions):
            end_offset = (await self._operator.fetch(INPUT, index, 0)).high_watermark
            await self._until(
                lambda _, i=index, end=end_offset: (self._runs[i].position or 0) >= end,
                20,
                f"app{index} does not reach the end of its input",
            )
        await asyncio.sleep(0.5)  # the last markers arrive
        await Audit(self, self._operator).check(self._hanging)
