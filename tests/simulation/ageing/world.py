"""A run with all features at once, in which disks rot and days pass."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable, Iterator
from contextlib import ExitStack, suppress
from functools import partial
from typing import Any
from unittest import mock

from broker.coordinators.runtime import internal_topic, topic_settings
from broker.repair import repairer
from broker.replication.partition import Partition
from ottla.core.errors import ProtocolError
from storage import names
from storage.checkpoints.cache import Checkpoints
from storage.inspection.check_inputs import CheckOptions
from storage.inspection.directory_check import check_directories
from storage.inspection.report import Severity
from storage.inspection.selection import select_logs
from tests.simulation.ageing.archive_oracle import AgeingArchiveOracle
from tests.simulation.ageing.audit import Audit
from tests.simulation.ageing.clocks import WrongClocks
from tests.simulation.ageing.faults import AgeingFaults
from tests.simulation.ageing.history import table_of
from tests.simulation.ageing.ledger import AgeingLedger, Stored
from tests.simulation.ageing.node import AgeingNode
from tests.simulation.ageing.prober import GroupProber
from tests.simulation.ageing.settings import DAY_MS, TABLE
from tests.simulation.ageing.writers import Writer
from tests.simulation.archive.node import call
from tests.simulation.archive.settings import BACKED_UP
from tests.simulation.archive.world import ArchiveWorld
from tests.simulation.clients import RECORDS_MS, Client
from tests.simulation.disk import FOLDER
from tests.simulation.ledger import Violation
from tests.simulation.loop import Process
from tests.simulation.network import Host
from tests.simulation.records import Key
from tests.simulation.report import EventLog, Report
from tests.simulation.settings import Settings
from tests.simulation.shares.settings import TOPIC as QUEUE
from tests.simulation.shares.world import ShareWorld

_Check = Callable[[Key, AgeingNode], Awaitable[str | None]]
"""Returns what is not yet right with a replica."""


class AgeingWorld(ArchiveWorld, ShareWorld):
    """The archive and the share group, with compaction, groups, repair and scrubbing."""

    ledger_type = AgeingLedger
    faults_type = AgeingFaults
    prober_type = GroupProber
    archive_oracle_type = AgeingArchiveOracle
    ledger: AgeingLedger

    def __init__(self, seed: int, settings: Settings, log: EventLog | None = None) -> None:
        self.skipped_ms = 0
        self._has_extra_day = False
        self.clocks = WrongClocks(self)
        super().__init__(seed, settings, log)
        assert settings.ageing is not None
        self.ageing = settings.ageing
        self.ledger.now_s = lambda: self.loop.now
        self._small_files = {
            "segment.bytes": str(settings.segment_bytes),
            "index.interval.bytes": "200",
            "min.cleanable.dirty.ratio": "0.1",
            "file.delete.delay.ms": "1000",
        }

    def new_broker(self, *arguments: Any) -> AgeingNode:
        node = AgeingNode(*arguments)
        node.world = self
        return node

    def topic_configs(self, name: str) -> dict[str, str]:
        if name == TABLE:
            own = {"cleanup.policy": "compact", "max.compaction.lag.ms": str(2 * DAY_MS)}
        else:
            own = {} if name == QUEUE else super().topic_configs(name)
            own["retention.ms"] = str(30 * DAY_MS if name == BACKED_UP else -1)
        return own | self._small_files

    def run(self) -> Report:
        def internal_settings(*arguments: Any) -> dict[str, str]:
            return {**topic_settings.settings_of(*arguments), **self._small_files}

        with ExitStack() as undo:
            undo.enter_context(mock.patch.object(internal_topic, "settings_of", internal_settings))
            undo.enter_context(mock.patch.object(repairer, "PAUSE_MS_MAX", 1_000))
            undo.enter_context(mock.patch.object(logging.Logger, "exception", self._bug_logged))
            for patch in self.clocks.checks():
                undo.enter_context(mock.patch.object(*patch))
            return super().run()

    def _prune(self, replica: Partition, offset: int) -> asyncio.Future[None]:
        key = (replica.topic_id, replica.index)
        self.archived.deleted_to[key] = max(self.archived.deleted_to[key], offset)
        return super()._prune(replica, offset)

    # ---- time

    def process(self, host: Host) -> Process:
        process = super().process(host)
        process.wall_jump_ms += self.skipped_ms + self.clocks.errors_ms[host.name]
        return process

    def pass_days(self, days: int) -> None:
        self.note("world", "%d days pass", days)
        self.counts["days"] += days
        self.skipped_ms += days * DAY_MS
        for process in self.processes:
            process.wall_jump_ms += days * DAY_MS

    def record_timestamp_ms(self) -> int:
        return RECORDS_MS + DAY_MS // 2 + self.skipped_ms + int(self.loop.now * 1000)

    # ---- disks

    def folder(self, key: Key) -> str:
        return f"{FOLDER}/{names.folder_name(self.oracle.state.topics[key[0]].name, key[1])}"

    def on_disk(self, key: Key, broker_id: int) -> Iterator[Stored]:
        disk = self.brokers[broker_id].disk
        return self.ledger.on_disk(self.ledger.partitions[key], disk, self.folder(key))

    def damaged(self, key: Key, broker_id: int) -> list[range]:
        """The offsets between the intact neighbours of damaged bytes."""
        replica = self.ledger.partitions[key].replicas[broker_id]
        start = replica.start if replica.log is None else replica.log.log_start_offset
        found, is_damaged = [], False
        for *_, batch in self.on_disk(key, broker_id):
            if batch is not None:
                found += [range(start, batch.base)] * is_damaged
                start = max(start, batch.next)
            is_damaged = batch is None
        return [*filter(None, found + [range(start, replica.matched)] * is_damaged)]

    # ---- the story

    async def before_trouble(self) -> None:
        self.clocks.confirm_true_jumps()
        node = self.node(1)
        await self.admin.process.spawn(self.create_topic(TABLE))
        for coordinator in (node.transactions, node.groups):
            await node.process.spawn(coordinator.topic.ensure())
        await super().before_trouble()
        writes = [Writer.write_keys, Writer.commit_offset]
        for number, write in enumerate(writes + [Writer.transact] * self.ageing.transactions):
            self._start(f"k{number}", lambda client, one=write: Writer(self, client).repeat(one))
        self._start("auditor", self._audit_any)

    async def _audit_any(self, client: Client) -> None:
        while self.troubled:
            key, broker_id = client.chance.choice(self._replicas())
            with suppress(ProtocolError):
                await call(self, broker_id, partial(self._unread, key), 0.5)
            await asyncio.sleep(client.chance.expovariate(1 / self.ageing.audit_pause_s))

    async def after_recovery(self) -> None:
        """Scrub, read everything, and then let days pass without an append."""
        if self.chance.random() < 0.5:  # otherwise the scrubber has to find the rest of the rot
            await self._until_all(self._unread)
        for node in self.brokers.values():
            node.scrubber.start()
        await self._until_all(self._unrepaired)
        await self._until_all(self._unread)
        await super().after_recovery()
        await self._until_all(self._open_transaction)
        self.pass_days(3 + self.clocks.ahead_ms_max // DAY_MS)  # future stamps age late
        killed = self.chance.choice([*self.brokers])
        self.kill_broker(killed, power=False)
        self.start_broker(killed)
        await self._until_all(self._unexpired)
        self.pass_days(2)
        await self._until_all(self._tombstones)
        await self._until_all(self._unread)
        await self.wait_healthy()

    def _replicas(self) -> list[tuple[Key, int]]:
        partition = self.oracle.state.partition
        return [(key, one) for key in self.ledger.partitions for one in partition(*key).replicas]

    async def _until_all(self, check: _Check) -> None:
        deadline = self.loop.now + self.settings.recovery_s
        for key, broker_id in self._replicas():
            while (key, broker_id) in self._replicas():
                try:
                    work = call(self, broker_id, partial(check, key))
                    wrong = await self.admin.process.spawn(work)
                except ProtocolError as error:
                    wrong = f"it cannot be read: {error}"
                if wrong is None:
                    break
                if self.loop.now > deadline:
                    name = self.ledger.partitions[key].name
                    raise Violation(f"{name} on b{broker_id}, long after the faults: {wrong}")
                await asyncio.sleep(0.5)

    async def _unread(self, key: Key, node: AgeingNode) -> str | None:
        audit = Audit(node, key)
        await audit.run()
        end = len(self.ledger.histories[key].records)
        return f"consumers stop at {audit.end_offset} of {end}" if audit.end_offset < end else None

    async def _unrepaired(self, key: Key, node: AgeingNode) -> str | None:
        if node.scrubber.is_running:
            return "the scrub does not end"
        if damaged := self.damaged(key, node.broker_id):
            return f"the offsets {damaged} are damaged: {node.repair.ranges()}"
        places, store = select_logs(node.disk, [self.folder(key)]), Checkpoints(node.disk.store)
        (report,) = check_directories(node.disk, places, CheckOptions(), open_store=lambda _: store)
        errors = [one for one in report.logs[0].findings.kept if one.severity is Severity.ERROR]
        return f"ottla log verify finds {errors}" if errors else None

    async def _open_transaction(self, key: Key, node: AgeingNode) -> str | None:
        """An abandoned transaction ends at its time-out. Its marker renews its producer's age."""
        if key[0] != self.oracle.state.topic_ids[topic_settings.TRANSACTIONS_TOPIC]:
            return None
        for listed in await node.transactions.list_transactions():
            if (await node.transactions.describe(listed.transactional_id)).partitions:
                return f"the transaction of {listed.transactional_id} does not end"
        return None

    async def _unexpired(self, key: Key, node: AgeingNode) -> str | None:
        """Days have passed without an append."""
        log = node.replicas.partition_by_id(*key).usable_log
        if len(log.producers):
            return f"{len(log.producers)} producers have not expired"
        if log.topic != TABLE:
            return None
        if (clean_offset := log.rewrites.clean_offset) < log.log_end_offset:
            return f"max.compaction.lag.ms has passed, but compaction ends at {clean_offset}"
        audit = Audit(node, key)
        await audit.run()
        table = table_of(audit.records)
        old = [one.offset for one in audit.records if one.value and table.get(one.key) != one]
        return f"the replaced or deleted values at {old} remain" if old else None

    async def _tombstones(self, key: Key, node: AgeingNode) -> str | None:
        """Every replica has compacted everything, and `delete.retention.ms` has passed since."""
        if key[0] != self.oracle.state.topic_ids[TABLE]:
            return None
        audit = Audit(node, key)
        await audit.run()
        old = [one.offset for one in audit.records if one.value is None]
        pending = node.replicas.partition_by_id(*key).usable_log.deletions.pending
        waits = pending.first_horizon_ms <= self.clocks.true_ms() < pending.last_horizon_ms
        if old and old[-1] >= pending.expired_offset and waits and not self._has_extra_day:
            # A pass ran before the jump was confirmed, and began the delay of further markers.
            # One pass then removes all deletions, at the last horizon (`Pending.due_offset`).
            self._has_extra_day = True
            self.note(node.host.name, "its tombstones wait for %s", pending)
            self.pass_days(1)
        return f"the tombstones at {old} remain" if old else None
