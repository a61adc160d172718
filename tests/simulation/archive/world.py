"""A run in which the cluster backs up one topic and tiers another, while its store fails."""

from __future__ import annotations

import asyncio
import itertools
from collections.abc import Callable, Coroutine
from contextlib import ExitStack
from typing import Any
from unittest import mock

from broker.archive.manifests import coordinator, leader_uploads
from broker.archive.uploads import early_uploads, extent_copy, planning, uploader
from storage.archive import packing
from tests.simulation.archive import clients, lost_disks
from tests.simulation.archive.node import ArchiveNode
from tests.simulation.archive.oracle import ArchiveOracle
from tests.simulation.archive.settings import TIERED
from tests.simulation.archive.store import Server
from tests.simulation.clients import Client
from tests.simulation.ledger import Violation
from tests.simulation.loop import Process
from tests.simulation.network import Host
from tests.simulation.quorum import Entry
from tests.simulation.records import Key
from tests.simulation.report import EventLog, Report
from tests.simulation.settings import Settings
from tests.simulation.world import World

_SMALL = (
    (packing, {"PAGE_EXTENTS": 4}),
    (Server, {"object_bytes_max": 4_000}),
    (uploader, {"EXTENT_BYTES_MAX": 1_500, "SMALL_EXTENT_BYTES": 700}),
    (early_uploads, {"EARLY_UPLOAD_BYTES_MIN": 1_000, "CHECK_INTERVAL_MS": 70}),
    (extent_copy, {"STEP_BYTES": 400}),
    (planning, {"SMALL_EXTENT_BYTES": 700, "MERGED_EXTENTS_MIN": 2}),
    (coordinator, {"SWEEP_GENERATIONS": 3}),
    (leader_uploads, {"UPLOAD_MS_MIN": 300}),
)
"""Replaces the product's limits, so that a short run has pages, merges and sweeps."""


class ArchiveWorld(World):
    """A World with an archive. `archived` checks it."""

    archive_oracle_type = ArchiveOracle

    def __init__(self, seed: int, settings: Settings, log: EventLog | None = None) -> None:
        super().__init__(seed, settings, log)
        assert settings.archive is not None
        self.plan = settings.archive
        self.archived = self.archive_oracle_type(self)
        self.store = Server(self)
        self.ledger.on_commit.append(self.archived.note_batch)
        self._producer_ids = itertools.count(1_000)

    def new_broker(self, *arguments: Any) -> ArchiveNode:
        node = ArchiveNode(*arguments)
        node.world = self
        return node

    def process(self, host: Host) -> Process:
        """Wall clocks begin alike, so that restore points expire."""
        process = super().process(host)
        process.wall_jump_ms = -int(process.offset_s * 1000)
        return process

    def committed(self, entry: Entry) -> None:
        super().committed(entry)
        if not self.loop.over:
            self.archived.note_head(self.oracle.state.archive_head)

    def topic_configs(self, name: str) -> dict[str, str]:
        configs, local_bytes = super().topic_configs(name), self.plan.local_bytes
        if name != TIERED:
            return configs | {"retention.bytes": str(local_bytes)}
        total = self.plan.tiered_bytes
        return configs | {
            "remote.storage.enable": "true",
            "local.retention.bytes": str(local_bytes if total < 0 else min(local_bytes, total)),
            "retention.bytes": str(total),
        }

    async def next_producer_id(self) -> int:
        return next(self._producer_ids)

    @property
    def coordinator_id(self) -> int:
        return min(filter(self.oracle.state.is_active, self.brokers), default=1)

    def node(self, broker_id: int) -> ArchiveNode:
        node = self.brokers[broker_id]
        assert isinstance(node, ArchiveNode)
        return node

    def first_offset(self, key: Key) -> int:
        """From here on, a tiered partition must serve every record."""
        return max(self.archived.partition(key).start_offset, self.archived.deleted_to[key])

    def run(self) -> Report:
        with ExitStack() as undo:
            for module, limits in _SMALL:
                undo.enter_context(mock.patch.multiple(module, **limits))
            undo.enter_context(mock.patch.object(coordinator.logger, "exception", self._bug_logged))
            return super().run()

    # ---- the story

    async def before_trouble(self) -> None:
        await super().before_trouble()
        self.troubled = True
        node = self.node(1)
        if self.plan.transactions:
            await node.process.spawn(node.transactions.topic.ensure())
        for number in range(self.plan.transactions):
            self._start(f"t{number}", lambda client: clients.transact(self, client))
        self._start("reader", lambda client: clients.read_anywhere(self, client))
        self._start("gremlin", lambda _: self.store.run_faults())
        if (pause_s := self.plan.operator_pause_s) is not None:
            self._start("backups", lambda client: clients.operate(self, client, pause_s))

    def _start(self, name: str, run: Callable[[Client], Coroutine[Any, Any, None]]) -> None:
        client = self.new_client(name)
        client.process.spawn(run(client)).add_done_callback(
            lambda task: task.cancelled() or task.result()
        )

    async def after_recovery(self) -> None:
        await super().after_recovery()
        await self.until(self.has_complete_point, "no restore point has everything")
        if self.plan.loses_disks:
            async with lost_disks.disks_replaced(self, {}):
                await lost_disks.accept_loss(self)
        await self.admin.process.spawn(self._read_everything())
        await self.until(lambda: not self.archived.unneeded(), "unneeded objects stay")
        await self.wait_healthy()
        self.archived.check_local_logs()

    def has_complete_point(self) -> bool:
        """Whether the archive alone leads to a point with all records."""
        manifest = self.archived.manifest
        heads = [key for key in self.store.objects if "/heads/" in key]
        if not (
            manifest.points and heads and manifest.points[-1].generation == manifest.generation
        ):
            return False
        if manifest.points[-1].lacks:
            return False
        return max(heads).endswith(f"{manifest.generation:012d}") and all(
            self.archived.partition(key).end_offset == ledger.committed_end
            for key, ledger in self.ledger.partitions.items()
            if not self.oracle.state.topics[key[0]].internal
        )

    async def until(self, condition: Callable[[], object], what: str) -> None:
        deadline = self.loop.now + self.settings.recovery_s
        while not condition():
            if self.loop.now > deadline:
                status = self.node(self.coordinator_id).archive.status()
                raise Violation(f"{what} after {self.settings.recovery_s} s: {status}")
            await asyncio.sleep(0.05)

    async def _read_everything(self) -> None:
        deadline = self.loop.now + self.settings.recovery_s
        for index in range(self.settings.partitions):
            key, offset = (self.oracle.state.topic_ids[TIERED], index), 0
            ledger = self.ledger.partitions[key]
            while (offset := max(offset, self.first_offset(key))) < ledger.committed_end:
                if self.loop.now > deadline:
                    raise Violation(f"{ledger.name}: the offset {offset} cannot be read")
                offset = await clients.read_at(self, self.admin, key, offset)
