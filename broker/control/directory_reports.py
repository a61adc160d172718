"""Reports to the controller which directory has each log (KIP-858)."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable, Sequence
from itertools import batched
from typing import Final

from controller.generated import metadata_pb2 as pb
from controller.metadata.state import ReplicaDirectory
from ottla.core.backoff import Backoff
from ottla.core.errors import ProtocolError
from ottla.core.identifiers import NIL_UUID, Uuid
from storage.manager.placement import NewReplicaPlacement
from storage.process.slicing import run_one_step_per_loop_turn, steps_for_each
lazy from broker.control.metadata_cache import MetadataCache, MetadataDelta
lazy from storage.log.log import Log
lazy from storage.manager.manager import LogManager

logger = logging.getLogger(__name__)

CHANGES_PER_REPORT_MAX: Final = 1_000
LOGS_PER_STEP: Final = 500
RETRY_PAUSE_MS_MIN: Final = 100
RETRY_PAUSE_MS_MAX: Final = 5_000


class ReplicaDirectoryReporter:
    """Reports which log directory stores each replica, and implements the log manager's
    `Placement`.

    The class compares the open logs with this broker's metadata and reports the differences, so a
    lost report is repeated.

    When a directory goes missing, the controller assumes that the replicas recorded in other
    directories are intact. The recorded directory must therefore never be wrong. A log that moves
    between directories is first reported as being in no directory (NIL_UUID). Only then may its
    copy in the new directory replace it (`may_swap_in_moved_log`).

    `send` returns once this broker's metadata contains the report. It raises ProtocolError.
    """

    def __init__(
        self,
        broker_id: int,
        logs: LogManager,
        cache: MetadataCache,
        send: Callable[[Sequence[pb.DirectoryChange]], Awaitable[None]],
    ) -> None:
        self._broker_id = broker_id
        self._logs = logs
        self._cache = cache
        self._send = send
        self._changed = asyncio.Event()
        self._in_flight: set[tuple[Uuid, int]] = set()
        """The logs whose reports may be in flight."""

    def _directory_in_metadata(self, topic_id: Uuid, index: int) -> ReplicaDirectory | None:
        return self._cache.state.replica_directories.get((topic_id, index, self._broker_id))

    # ---- Placement

    def placement_for_new_log(self, topic_id: Uuid, partition: int) -> NewReplicaPlacement | None:
        """Return where to create a replica's log, and whether this broker never had that log
        before. Returns None if the partition is unknown or has never changed.
        """
        partition_metadata, broker_id = (
            self._cache.state.partition(topic_id, partition),
            self._broker_id,
        )
        if partition_metadata is None or not partition_metadata.partition_epoch:
            return None
        stored = self._directory_in_metadata(topic_id, partition)
        if stored is not None and not stored.is_planned:
            return NewReplicaPlacement(None, is_first=False)
        has_had_log = broker_id in (
            *partition_metadata.isr,
            *partition_metadata.elr,
            *partition_metadata.last_known_elr,
            *partition_metadata.replicas_missing_directory,
        )
        is_first = broker_id in partition_metadata.adding_replicas and not has_had_log
        return NewReplicaPlacement(None if stored is None else stored.directory_id, is_first)

    def may_swap_in_moved_log(self, topic_id: Uuid, partition: int) -> bool:
        """Whether a log that moves between directories may be replaced by its copy."""
        stored = self._directory_in_metadata(topic_id, partition)
        is_announced = stored is not None and stored.directory_id == NIL_UUID
        return is_announced and (topic_id, partition) not in self._in_flight

    def on_change(self) -> None:
        """Compare the logs with the metadata again soon."""
        self._changed.set()

    # ---- reports

    async def run(self) -> None:
        """Report changes until cancelled. Start this task before any log is opened."""
        self._logs.placement = self
        self._cache.subscribe(self._on_delta)
        backoff = Backoff(RETRY_PAUSE_MS_MIN, RETRY_PAUSE_MS_MAX)
        while True:
            await self._changed.wait()
            self._changed.clear()
            try:
                await self._report()
                backoff.reset()
            except ProtocolError as error:
                logger.info("the directories of logs were not reported: %s", error)
                await asyncio.sleep(backoff.next_delay_seconds())
                self._changed.set()

    def _on_delta(self, delta: MetadataDelta) -> None:
        if delta.snapshot or delta.directories:
            self._changed.set()

    async def _report(self) -> None:
        changes: list[pb.DirectoryChange] = []

        def compare(log: Log) -> None:
            if (change := self._unreported_change(log)) is not None:
                changes.append(change)
                self._in_flight.add((log.topic_id, log.partition))

        await run_one_step_per_loop_turn(steps_for_each(self._logs.logs(), compare, LOGS_PER_STEP))
        for chunk in batched(changes, CHANGES_PER_REPORT_MAX):
            await self._send(chunk)
        self._in_flight.clear()

    def _unreported_change(self, log: Log) -> pb.DirectoryChange | None:
        """Return the report for a log whose directory differs from the metadata, or None."""
        key, broker_id = (log.topic_id, log.partition), self._broker_id
        partition_metadata = self._cache.state.partition(*key)
        if (
            partition_metadata is None
            or broker_id not in partition_metadata.replicas
            or self._logs.get_log(*key) is not log
        ):
            return None
        directory_id = NIL_UUID if key in self._logs.moving.copies else log.directory.directory_id
        stored = self._directory_in_metadata(*key)
        if stored is not None and stored.directory_id == directory_id and not stored.is_planned:
            return None
        return pb.DirectoryChange(
            topic_id=log.topic_id,
            index=log.partition,
            directory_id=directory_id,
            previous_id=b"" if stored is None else stored.directory_id,
        )
