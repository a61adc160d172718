"""Delays the deletion of a replica's log until the leader is sure not to need it for a repair.

The log may have the only intact copy of a batch, so the leader first checks its own log for damage.
There are two cases:

- At `metadata.version` 28, a reassignment removes a replica without waiting for such a check. The
  broker that leaves keeps its log, and asks the leader to check and repair its own. This exchange
  is a *handover*. The check is skipped if the reassignment has added a replica, because copying the
  log has already revealed any damage.
- A follower is *outdated*: it may have missed a tombstone that compaction has removed, and must
  discard its log and copy it again.

`check_segment_range` reads the next part of a log, which makes the log record any damage in that
part.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
from typing import TYPE_CHECKING, Final

from broker.generated.repair_pb2 import HandOver, HandOverProgress, Offsets, Request
from broker.repair.repairer import Repairer
from broker.repair.sources import RepairSources
from ottla.core.errors import ErrorCode, ProtocolError
from storage.damage.examining import check_segment_range
from storage.process.tasks import start_in_group

if TYPE_CHECKING:
    from broker.control.metadata_cache import MetadataCache
    from broker.replication.compaction import CompactionContext
    from broker.replication.logs.leaving_logs import LogsKeptForRepair
    from broker.replication.partition import Partition
    from ottla.core.clock import Clock
    from storage.log.log import Log

logger = logging.getLogger(__name__)

BYTES_PER_LOG_CHECK: Final = 4 << 20
CONCURRENT_CALLS_MAX: Final = 4
RETRY_MS: Final = 500
STALLED_MS_MAX: Final = 60_000
"""After this time without progress, the handover ends, and the log's folder is kept under a name
that ends in `-stray`.
"""
LEADER_LOG_CHECK_VALID_MS: Final = 10_000
"""How long the leader's check stays valid. An outdated follower asks once a second."""


class LogHandovers:
    """Runs the handovers on the broker that leaves a partition."""

    def __init__(
        self,
        leaving: LogsKeptForRepair,
        metadata: MetadataCache,
        sources: RepairSources,
        clock: Clock,
    ) -> None:
        self._leaving = leaving
        self._metadata = metadata
        self._sources = sources
        self._clock = clock
        self._calls = asyncio.Semaphore(CONCURRENT_CALLS_MAX)

    async def run(self) -> None:
        """Start a handover for each log that leaves this broker, until cancelled."""
        async with asyncio.TaskGroup() as group:
            self._leaving.on_kept = lambda log, is_copied: start_in_group(
                group, self._hand_over(log, is_copied)
            )
            await asyncio.Event().wait()

    async def _hand_over(self, log: Log, is_copied: bool) -> None:
        """Have the leader check and repair its log, and then delete `log`.

        `is_copied` means that the reassignment has added a replica, so no check is needed.
        """
        end_offset = 0 if is_copied else log.log_end_offset
        leader_id, offset, progress_ms = None, 0, self._clock.now_ms()
        while self._leaving.get((log.topic_id, log.partition)) is log:
            info = self._metadata.state.partition(log.topic_id, log.partition)
            if info is not None and info.leader_id != leader_id:
                leader_id, offset = info.leader_id, 0
            unchecked = Offsets(base_offset=offset, end_offset=end_offset)
            is_last = offset >= end_offset
            try:
                offset = await self._call(leader_id, log, None if is_last else unchecked)
            except ProtocolError as error:
                if self._clock.now_ms() - progress_ms < STALLED_MS_MAX:
                    await asyncio.sleep(RETRY_MS / 1000)
                    continue
                logger.warning(
                    "%s-%d has moved, but its leader may still need this broker's log: %s",
                    log.topic,
                    log.partition,
                    error,
                )
                self._leaving.release(log)
            else:
                progress_ms = self._clock.now_ms()
                if is_last:
                    self._leaving.delete(log)

    async def _call(self, leader_id: int | None, log: Log, unchecked: Offsets | None) -> int:
        """Ask the leader to check the next part of `unchecked`, and return the offset that it
        reached. With None, ask the leader to repair the damage that it found.
        """
        if leader_id is None:
            raise ProtocolError(ErrorCode.LEADER_NOT_AVAILABLE)
        request = Request(hand_over=HandOver(sender_id=self._sources.node_id, unchecked=unchecked))
        async with self._calls:
            response = await self._sources.call(leader_id, log, request, STALLED_MS_MAX)
        return HandOverProgress.FromString(response).checked_offset


async def serve_handover(
    repairer: Repairer, replica: Partition, request: HandOver
) -> HandOverProgress:
    """Serve a handover on the leader. Raises ProtocolError while the leader may need the sender's
    log.
    """
    log = replica.usable_log
    if request.HasField("unchecked"):
        end_offset = log.written_end_offset
        offset, _ = await check_segment_range(
            log, request.unchecked.base_offset, BYTES_PER_LOG_CHECK
        )
        is_done = offset >= end_offset
        return HandOverProgress(checked_offset=request.unchecked.end_offset if is_done else offset)
    offsets = range(log.log_end_offset)
    for failure in await repairer.repair_now(replica, offsets, former_replica=request.sender_id):
        if failure.error is not None or request.sender_id in failure.absent:
            raise ProtocolError(ErrorCode.KAFKA_STORAGE_ERROR, f"records are damaged: {failure}")
    return HandOverProgress()


class LeaderLogChecks:
    """Checks a leader's log for damage before an outdated follower discards its own.

    Reads one log at a time.
    """

    def __init__(self, compaction: CompactionContext) -> None:
        self._is_checked: dict[Log, bool] = {}
        self._reading = asyncio.Lock()
        self._group: asyncio.TaskGroup | None = None
        compaction.request_damage_check = self._request_check

    async def run(self) -> None:
        """Run the requested checks until cancelled."""
        async with asyncio.TaskGroup() as self._group:
            await asyncio.Event().wait()

    def _request_check(self, log: Log) -> bool:
        """Return whether the log was checked recently. If not, start a check."""
        if log not in self._is_checked and self._group is not None:
            self._is_checked[log] = False
            start_in_group(self._group, self._check(log))
        return self._is_checked.get(log, False)

    async def _check(self, log: Log) -> None:
        with contextlib.suppress(ProtocolError):  # the log is offline or deleted
            async with self._reading:
                offset = log.log_start_offset
                while offset < min(log.deletions.removed.end_offset, log.written_end_offset):
                    offset, size = await check_segment_range(log, offset, BYTES_PER_LOG_CHECK)
                    if not size:
                        await asyncio.sleep(RETRY_MS / 1000)
            self._is_checked[log] = True
            await asyncio.sleep(LEADER_LOG_CHECK_VALID_MS / 1000)
        del self._is_checked[log]
