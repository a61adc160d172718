"""Verifies that no records are lost when a reassignment (a *move*) removes replicas of a partition.

A leaving replica may have the only intact copy of a record. The controller therefore waits for one
remaining replica, the *verifier*, to read and repair its own log. The verifier then *releases* the
leaving replicas by sending a *proof*: a message that says they may be removed.

The controller's side is controller/decisions/removal_commands.py.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections.abc import Awaitable, Callable, Mapping, Sequence
from itertools import islice
from typing import Final, TypeAlias

from broker.generated.repair_pb2 import Offsets, Request
from broker.repair.repairer import Repairer
from broker.repair.sources import REPLICA_TIMEOUT_MS, RepairSources
from controller.decisions.removal_commands import releasable_replicas, removal_verifier_of
from controller.generated.control_pb2 import NeededReplicas
from controller.generated.metadata_pb2 import ReplicaRemoval
from controller.metadata.rules import finalized_level
from controller.metadata.state import PARTITIONS_PER_RECORD, PartitionMetadata
from ottla.core.backoff import Backoff
from ottla.core.errors import ErrorCode, ProtocolError
from storage.process.interpreter import compute_in_thread
from storage.process.slicing import Steps, steps_for_each
from storage.process.tasks import start_in_group
from storage.repair.removed_files import has_all_files
from storage.scrubbing.limits import PIECE_BYTES_MIN
from storage.scrubbing.pieces import repair_log_folder_files, scrub_piece
lazy from broker.control.metadata_cache import MetadataCache, MetadataDelta
lazy from broker.replication.logs.replica_logs import PartitionKey
lazy from broker.replication.manager import ReplicaManager
lazy from broker.replication.partition import Partition
lazy from ottla.core.clock import Clock
lazy from storage.log.log import Log

logger = logging.getLogger(__name__)

SendRemovalProofs: TypeAlias = Callable[[Sequence[ReplicaRemoval]], Awaitable[None]]
"""Sends proofs to the controller. Raises ProtocolError."""

CONCURRENT_VERIFICATIONS_MAX: Final = 8
"""How many partitions are examined at a time."""
VERIFY_READ_BYTES: Final = 4 << 20
PAUSE_MS_MIN: Final = 100
PAUSE_MS_MAX: Final = 2_000
REPLICA_REMOVALS_PER_COMMAND_MAX: Final = 250
"""The most removals in one command."""
FAILURES_BEFORE_REPORT: Final = 5
"""A proof that fails so many times in a row is reported. The attempts take about two seconds."""
FAILURE_TEXT_LENGTH_MAX: Final = 200


class ReplicaRemovalVerifier:
    """Examines each partition whose verifier this broker is, until the replicas have left.

    1. It asks the other replicas which offsets they have.
    2. It reads its own log from the disk, as far as a leaving replica may have records.
    3. It repairs the damage. A leaving replica is *needed* while it may have what is still missing.
    4. It checks that its files are in their folder, and syncs them. Otherwise a restart or a power
       cut could lose records that were long on the old disks.
    5. It releases the leaving replicas, if none is needed.

    A step that fails is repeated, and the error is reported if it lasts.

    One piece is read at a time, with an equally long pause, so that clients keep half of the disk.
    """

    def __init__(
        self,
        replicas: ReplicaManager,
        metadata: MetadataCache,
        sources: RepairSources,
        repairer: Repairer,
        clock: Clock,
        release: SendRemovalProofs,
    ) -> None:
        self.needed: dict[PartitionKey, NeededReplicas] = {}
        """For each partition, the leaving replicas that are still needed, and how far the log is
        read. The controller receives this with the sizes of the logs.
        """
        self._replicas = replicas
        self._metadata = metadata
        self._sources = sources
        self._repairer = repairer
        self._clock = clock
        self._release = release
        self._moving: set[PartitionKey] = set()
        """The partitions of this broker that have replicas to remove."""
        self._level = finalized_level(metadata.state)
        # The partitions for which a verification task runs.
        self._watched: set[PartitionKey] = set()
        self._checked: dict[PartitionKey, tuple[Log, Sequence[int], int]] = {}
        """For each partition: the log, the replicas to remove, and the offset below which the log
        was read for their removal.
        """
        self._proofs: dict[PartitionKey, ReplicaRemoval] = {}
        self._has_proofs = asyncio.Event()
        self._verification_slots = asyncio.Semaphore(CONCURRENT_VERIFICATIONS_MAX)
        self._read_lock = asyncio.Lock()
        self._group: asyncio.TaskGroup | None = None

    async def run(self) -> None:
        """Verify the moves of this broker's partitions and send the proofs, until cancelled."""
        unsubscribe = self._metadata.subscribe(self._on_delta)
        try:
            async with asyncio.TaskGroup() as self._group:
                for info in self._metadata.state.partitions():
                    self._track_partition(info)
                await self._report_verified_replicas()
        finally:
            unsubscribe()

    def _on_delta(self, delta: MetadataDelta) -> Steps[None]:
        if delta.snapshot:  # it may skip the end of one move and the start of the next
            self._checked.clear()
        yield from steps_for_each(
            delta.partitions, self._track_partition, PARTITIONS_PER_RECORD // 4
        )
        level = finalized_level(self._metadata.state)
        if delta.configs or delta.deleted or level != self._level:
            self._level = level
            yield from steps_for_each(
                [*self._moving], self._recheck_partition, PARTITIONS_PER_RECORD // 4
            )

    def _recheck_partition(self, key: PartitionKey) -> None:
        """Check a moving partition again, since min.insync.replicas and `metadata.version` also
        determine which replicas leave.
        """
        self._moving.discard(key)
        if (info := self._metadata.state.partition(*key)) is not None:
            self._track_partition(info)

    def _track_partition(self, info: PartitionMetadata) -> None:
        key = (info.topic_id, info.index)
        if not info.removing_replicas or self._sources.node_id not in info.replicas:
            self._moving.discard(key)
            self._checked.pop(key, None)
            return
        self._moving.add(key)
        if key not in self._watched and self._must_verify(info):
            self._watched.add(key)
            start_in_group(self._group, self._verify_until_released(key))

    def _must_verify(self, info: PartitionMetadata) -> bool:
        state = self._metadata.state
        is_verifier = removal_verifier_of(state, info) == self._sources.node_id
        return is_verifier and bool(releasable_replicas(state, info))

    async def _verify_until_released(self, key: PartitionKey) -> None:
        backoff, failure_count = Backoff(PAUSE_MS_MIN, PAUSE_MS_MAX), 0
        while True:
            async with self._verification_slots:
                info = self._metadata.state.partition(*key)
                if info is None or not self._must_verify(info):
                    break
                try:
                    await self._verify_once(self._replicas.partition_by_id(*key), info)
                    failure_count = 0
                except (ProtocolError, OSError) as error:  # the log is opening, busy or offline
                    failure_count += 1
                    self._note_failure(info, error, failure_count)
            await asyncio.sleep(backoff.next_delay_seconds())
        self._watched.remove(key)
        self._checked.pop(key, None)
        self.needed.pop(key, None)

    def _note_failure(self, info: PartitionMetadata, error: Exception, count: int) -> None:
        state = self._metadata.state
        if count == FAILURES_BEFORE_REPORT and info.topic_id in state.topics:
            name = state.partition_name(info)
            logger.warning("%s: the proof for a move keeps failing: %s", name, error)
        if count >= FAILURES_BEFORE_REPORT:
            needed = self.needed.setdefault((info.topic_id, info.index), NeededReplicas())
            needed.failure = str(error)[:FAILURE_TEXT_LENGTH_MAX] or type(error).__name__

    async def _verify_once(self, replica: Partition, info: PartitionMetadata) -> None:
        replica.serving.check_leader(
            info.leader_epoch, may_follow=True
        )  # otherwise this broker's own log is in doubt
        key, log = (info.topic_id, info.index), replica.usable_log
        leaving = releasable_replicas(self._metadata.state, info)
        offsets = await self._query_other_replica_offsets(log, info)
        end_offset = max(
            offsets[replica_id].end_offset if replica_id in offsets else log.log_end_offset
            for replica_id in leaving
        )
        await self._read(key, log, info.removing_replicas, end_offset)
        needed = _replicas_with_earlier_records(log, info, leaving, offsets)
        if needed is None:
            needed = await self._replicas_needed_for_repair(replica, leaving, offsets)
        if needed is not None:
            # An operator who accepts the loss passes these offsets, so they must cover all that can
            # be lost.
            needed.end_offset = max(
                [needed.end_offset, *(damaged.end_offset for damaged in log.damage.ranges)]
            )
            self.needed[key] = needed
            return
        if key in self.needed and self.needed[key].replicas:
            del self.needed[key]
            self._checked.pop(key, None)  # the move was blocked, so the read may be days old
            return
        if end_offset:
            await self._fsync_and_check_files(key, log)
        self.needed.pop(key, None)
        if replica.usable_log is log:  # it has not moved to another log directory
            self._proofs[key] = ReplicaRemoval(
                topic_id=info.topic_id,
                index=info.index,
                partition_epoch=info.partition_epoch,
                replicas=leaving,
            )
            self._has_proofs.set()

    async def _query_other_replica_offsets(
        self, log: Log, info: PartitionMetadata
    ) -> dict[int, Offsets]:
        """Return the offsets of each other replica that responds, by broker id.

        A replica that has lost its directory is not asked, since it knows nothing.
        """
        offsets = {}
        for broker_id in self._sources.other_replicas(log):
            if (
                self._metadata.state.is_active(broker_id)
                and broker_id not in info.replicas_missing_directory
            ):
                with contextlib.suppress(ProtocolError):
                    request = Request(describe=True)
                    response = await self._sources.call(broker_id, log, request, REPLICA_TIMEOUT_MS)
                    offsets[broker_id] = Offsets.FromString(response)
        return offsets

    async def _read(
        self, key: PartitionKey, log: Log, removing: Sequence[int], end_offset: int
    ) -> None:
        """Read the log up to `end_offset`, which makes it record any damage. Raises ProtocolError
        if the move ends meanwhile.
        """
        checked_log, checked_for, offset = self._checked.get(key, (log, removing, 0))
        if checked_log is not log or not set(removing).issubset(checked_for):
            offset = 0
        self._checked[key] = (log, removing, offset)
        while max(offset, log.log_start_offset) < min(end_offset, log.written_end_offset):
            async with self._read_lock:
                began_ms = self._clock.now_ms()
                # Read the next batches from the disk, and verify their checksums.
                piece = await scrub_piece(log, offset, VERIFY_READ_BYTES, compute_in_thread)
                if piece.checked_bytes >= PIECE_BYTES_MIN:
                    await asyncio.sleep((self._clock.now_ms() - began_ms) / 1000)
            if key not in self._checked or piece.next_offset <= offset:
                raise ProtocolError(ErrorCode.REQUEST_TIMED_OUT, "the move or the log has changed")
            offset = piece.next_offset
            self._checked[key] = (log, removing, offset)
            self.needed.setdefault(key, NeededReplicas()).checked_offset = offset
        await log.damage.settled()

    async def _fsync_and_check_files(self, key: PartitionKey, log: Log) -> None:
        """Sync the log, and check that its files are in its folder. Raises ProtocolError if not.

        A read through an open file does not notice that the file was removed or replaced.
        """

        def is_still_open() -> bool:
            return self._replicas.log_manager.get_log(*key) is log

        for path in await repair_log_folder_files(log, is_still_open, asyncio.to_thread):
            logger.error("%s was damaged or removed, and is written anew", path)
        await log.flush_in_thread()
        if not await asyncio.to_thread(has_all_files, log.vfs, log):
            self._checked.pop(key, None)  # the next read marks a removed segment as damaged
            raise ProtocolError(ErrorCode.KAFKA_STORAGE_ERROR, "a file of the log is missing")

    async def _replicas_needed_for_repair(
        self, replica: Partition, leaving: Sequence[int], offsets: Mapping[int, Offsets]
    ) -> NeededReplicas | None:
        """Try to repair the log, and return the leaving replicas that may have what is still
        damaged. Returns None if there are none.
        """
        log = replica.usable_log
        damage = next(
            (damaged for damaged in log.damage.ranges if damaged.end_offset > log.log_start_offset),
            None,
        )
        if damage is None:
            return None
        needed = [broker_id for broker_id in leaving if broker_id not in offsets]
        if not needed:
            failures = await self._repairer.repair_now(replica, range(log.log_end_offset))
            needed = [
                replica_id
                for replica_id in leaving
                if any(failure.error or replica_id in failure.absent for failure in failures)
            ]
        if not needed:
            return None
        return NeededReplicas(
            replicas=needed,
            base_offset=damage.base_offset,
            end_offset=damage.end_offset,
            is_damage=True,
        )

    async def _report_verified_replicas(self) -> None:
        while True:
            await self._has_proofs.wait()
            self._has_proofs.clear()
            while keys := [*islice(self._proofs, REPLICA_REMOVALS_PER_COMMAND_MAX)]:
                with contextlib.suppress(
                    ProtocolError
                ):  # `_verify_until_released` repeats the proof
                    await self._release([self._proofs.pop(key) for key in keys])


def _replicas_with_earlier_records(
    log: Log, info: PartitionMetadata, leaving: Sequence[int], offsets: Mapping[int, Offsets]
) -> NeededReplicas | None:
    """Return the leaving replicas that may have older records than any remaining in-sync replica.

    Returns None if there are no such replicas, or if the log's manifest shows that those older
    records were deleted on purpose.
    """
    starts = [
        offsets[replica_id].base_offset
        for replica_id in info.target_replicas
        if replica_id in offsets and replica_id in info.isr
    ]
    start_offset = min([log.log_start_offset, *starts])
    needed = [
        broker_id
        for broker_id in leaving
        if broker_id not in offsets or _has_records_below(offsets[broker_id], start_offset)
    ]
    if start_offset <= log.deleted_below or not needed:
        return None
    return NeededReplicas(replicas=needed, base_offset=log.deleted_below, end_offset=start_offset)


def _has_records_below(offsets: Offsets, offset: int) -> bool:
    return offsets.base_offset < min(offset, offsets.end_offset)
