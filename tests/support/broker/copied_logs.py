"""Replicas of one partition on disks in memory, with real compaction and real repair attempts."""

from __future__ import annotations

import asyncio
from dataclasses import replace
from types import SimpleNamespace

from broker.control.metadata_cache import MetadataCache
from broker.generated.repair_pb2 import Request
from broker.repair.attempt import RepairAttempt, RepairFailure
from broker.repair.log_source import read_copy
from broker.repair.sources import RepairSources
from broker.repair.status import RepairCounts
from controller.metadata.rules import METADATA_VERSION_FEATURE
from storage.log.log import Log
from tests.support.storage.compaction import COMPACTED, compact, keyed
from tests.support.storage.damage import served
from tests.support.storage.disk import Disk, append

CONFIG = replace(COMPACTED, segment_bytes=2_000)
ATTEMPTS_MAX = 50


class CopiedLogs:
    """Replica 0 leads, and all replicas are in sync. Without `blocks`, they are below level 30."""

    def __init__(self, *, blocks: bool = True) -> None:
        self.config, self.leader_epoch, self.counts = CONFIG, 0, RepairCounts()
        self.disks = [Disk(self.config, blocks=blocks)]
        self.logs: list[Log] = [self.disks[0].open()]

    def append(self, batch: memoryview) -> None:
        leader, *followers = self.logs
        offset = leader.log_end_offset
        append(leader, batch, self.leader_epoch, internal=True)
        data = leader.read(offset, 1 << 20, end_offset=leader.log_end_offset).read()
        for log in followers:
            log.append_as_follower(memoryview(data))

    def fill_with_gaps(self, count: int = 60) -> None:
        """Append batches of which compaction removes two in three."""
        for number in range(count):
            self.append(keyed((b"key %d" % (0 if number % 3 else number), b"%04d" % number * 8)))

    def set_policy(self, policy: str) -> None:
        self.config = replace(self.config, cleanup_policy=frozenset(policy.split(",")))
        for disk, log in zip(self.disks, self.logs, strict=True):
            disk.config = self.config
            log.configure(self.config)

    def compact(self, replica: int) -> None:
        log = self.logs[replica]
        if log.active_segment.size:
            log.seal(log.active_segment)
        compact(self.disks[replica], log)

    def add_copy(self, source: int) -> int:
        """Add a replica that copies another one, as a move does, and return its number."""
        disk = Disk(self.config, blocks=self.disks[source].blocks)
        log = disk.open()
        log.deletions.inherit(self.logs[source].deletions.removed)
        for batch in served(self.logs[source]).values():
            log.append_as_follower(memoryview(batch))
        self.disks.append(disk)
        self.logs.append(log)
        return len(self.logs) - 1

    def remove(self, replica: int) -> None:
        del self.disks[replica], self.logs[replica]

    def restart(self, replica: int) -> None:
        self.logs[replica] = self.disks[replica].restart()

    def pass_time(self, milliseconds: int = 2_000) -> None:
        """Flush the logs, and let so much time pass that readers check what they read."""
        for disk, log in zip(self.disks, self.logs, strict=True):
            log.flush()
            disk.clock.advance(milliseconds)

    def content(self, replica: int) -> bytes:
        """The bytes of a replica's files, unchecked."""
        return b"".join(part.file.pread(part.size, 0) for part in self.logs[replica].segments)

    def repair(self, replica: int) -> RepairFailure | None:
        """Make attempts until the replica has no damage. Returns the first failure."""
        return asyncio.run(self._repair(replica))

    async def _repair(self, replica: int) -> RepairFailure | None:
        async def call(broker_id, request, on_transit):
            copy = await read_copy(self.logs[broker_id], Request.FromString(request).read)
            return copy.SerializeToString()

        log, metadata = self.logs[replica], MetadataCache()
        metadata.state.features[METADATA_VERSION_FEATURE] = 30
        sources = RepairSources(replica, metadata, SimpleNamespace(call=call), None, None)
        others = [number for number in range(len(self.logs)) if number != replica]
        for _ in range(ATTEMPTS_MAX):
            await log.damage.settled()
            if not log.damage.ranges:
                return None
            attempt = RepairAttempt(sources, log, log.damage.ranges[0], self.counts)
            if failure := await attempt.run(others, (), None, responsive=others):
                return failure
        raise AssertionError("the repair never ends")

    def check_no_loss_is_reported(self, replica: int) -> None:
        assert not self.counts.given_up
        assert not [name for name in self.disks[replica].files() if name.endswith(".given-up")]
