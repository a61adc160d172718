"""Copies records from the archive into a log, with the same offsets, epochs and producers.

The log follows the archive as it would follow a leader. After each step the log is a prefix of the
archive, so a crash or another election may interrupt the copy anywhere.

In a *refill*, a leader whose log is shorter than the archive copies the missing records from the
archive before it serves. refilling.py decides when this copy runs. An *extent* is a range of one
partition's batches inside an object of the archive. A *page* is a stored list of extents, which the
manifest refers to with a single entry. `Work` runs a long function in slices, so that the function
does not block the event loop.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import AsyncIterator, Awaitable, Callable
from functools import partial
from typing import Final, NamedTuple

from ottla.core.errors import ErrorCode, ProtocolError
from ottla.record.build import empty_batch
from storage.archive.headers import iter_batch_runs
from storage.archive.lost_markers import lost_abort_markers
from storage.archive.manifests import read_bytes_at_location, read_page
from storage.archive.store import DamagedObject, Store
from storage.generated.archive_pb2 import Extent
from storage.generated.archive_pb2 import Partition as ArchivedPartition
from storage.process.slicing import Work
from storage.segments.epochs import LeaderEpochCache
from storage.segments.indexes import RELATIVE_OFFSET_MAX
lazy from broker.replication.partition import Partition

logger = logging.getLogger(__name__)

TAIL_BYTES: Final = 16 * 1024 * 1024
"""How many bytes at the end of a tiered partition are copied, so that the log recognises the
retries of producers.
"""
APPEND_BYTES: Final = 128 * 1024
"""The event loop runs between two appends of this size."""
UNWRITTEN_BYTES_MAX: Final = 2 * 1024 * 1024
"""A copy waits for the disk while its log directory has more unwritten bytes than this. Producers
are held back only at the higher limit BEHIND_BYTES, so the copy waits first.
"""
WRITE_POLL_MS: Final = 2


def epochs_of(archived: ArchivedPartition) -> LeaderEpochCache:
    return LeaderEpochCache((entry.leader_epoch, entry.start_offset) for entry in archived.epochs)


def tiered_copy_start_offset(archived: ArchivedPartition, is_own: Callable[[Extent], bool]) -> int:
    """Return the offset at which the local log of a tiered partition begins.

    The refill copies about the last TAIL_BYTES, but only from extents that `is_own` accepts. The
    offset is lowered so that the log contains each open transaction from its first record.
    """
    offset, size = archived.end_offset, 0
    for entry in reversed(archived.extents):
        if size >= TAIL_BYTES or not is_own(entry):
            break
        offset, size = entry.base_offset, size + entry.records_bytes
    return min([offset, *(transaction.first_offset for transaction in archived.open_transactions)])


class _DownloadedExtent(NamedTuple):
    """An extent with its batches. `data` is None if the extent's object is lost."""

    extent: Extent
    data: bytes | None


class RefillCopy:
    """One attempt to copy the archive's records into a log.

    `on_lost` receives the error of a lost object. It raises that error, or returns if the copy may
    skip the object.
    """

    def __init__(
        self,
        store: Store,
        replica: Partition,
        archived: ArchivedPartition,
        on_lost: Callable[[DamagedObject], Awaitable[None]],
    ) -> None:
        self._store = store
        self._replica = replica
        self._log = replica.usable_log
        self._archived = archived
        self._epochs = epochs_of(archived)
        self._on_lost = on_lost

    async def run(self, shared_offset: int, first_offset: int) -> None:
        """Copy the records that the log lacks. Raises ArchiveError and ProtocolError.

        The log agrees with the archive below `shared_offset`. It needs no record below
        `first_offset`, because those records are deleted or tiered.
        """
        log, replica = self._log, self._replica
        await self._wait_until_written()
        if shared_offset < first_offset or await self._must_replace_compacted_log(shared_offset):
            # Empty the log. No part of it counts as compacted afterwards.
            log.rewrites.note_clean_offset(0)
            log.reset_to(first_offset)
            log.advance_log_start(first_offset)
        else:
            log.truncate_to(shared_offset)
        replica.on_truncated()
        async for extent, data in self._download_extents(log.log_end_offset):
            if data is None:
                loss = (
                    f"{log.topic}-{log.partition} continues without the offsets "
                    f"{log.log_end_offset} to {extent.end_offset - 1}: the archive has lost "
                    f"{extent.location.key}"
                )
                logger.error("%s", loss)
                log.directory.losses.note(loss, log.clock.now_ms())
                data = b""
            if log.config.compacts and await Work(partial(_has_compaction_gap, extent, data, 0)):
                # Tells returning replicas that compaction has removed records.
                log.deletions.note_removal(extent.end_offset)
            await self._append(data, extent.base_offset)
            # Recreate the ABORT markers that the extent lists but the log lacks.
            await self._append(lost_abort_markers(log, extent, self._epoch_at), extent.end_offset)
        log.advance_log_start(min(self._archived.start_offset, log.log_end_offset))

    async def _append(self, data: bytes, end_offset: int) -> None:
        log = self._log
        for batches in filter(None, await Work(partial(self._split_for_append, data, end_offset))):
            # Check each batch: older releases may have uploaded a damaged batch in an extent whose
            # CRC is correct.
            log.append_as_follower(memoryview(batches))
            appended_offset = log.log_end_offset
            await asyncio.sleep(0)
            self._check_no_batches_dropped(appended_offset)
            if log.directory.writer.unwritten_bytes > UNWRITTEN_BYTES_MAX:
                await self._wait_until_written()
        await self._wait_until_written()

    async def _must_replace_compacted_log(self, shared_offset: int) -> bool:
        """Return whether a compacted log must be replaced whole, instead of being continued.

        If compaction has removed archived records beyond the log's end, these may include a
        tombstone or a transaction marker that the log's older records need.
        """
        if not (self._log.config.compacts and self._log.size_bytes):
            return False
        # Start at the high watermark. Where compaction has left a gap in the archive, leader epochs
        # cannot prove that the log's uncommitted records were ever committed.
        shared_offset = min(shared_offset, self._replica.high_watermark)
        async for extent, data in self._download_extents(shared_offset):
            if data is not None and await Work(
                partial(_has_compaction_gap, extent, data, shared_offset)
            ):
                # The log is dropped only if the archive can replace it.
                all_extents = self._download_extents(self._archived.start_offset)
                return all([batches is not None async for _, batches in all_extents])
        return False

    async def _download_extents(self, offset: int) -> AsyncIterator[_DownloadedExtent]:
        """Download and yield the extents that end above `offset`."""
        remaining_entries = [*reversed(self._archived.extents)]
        while remaining_entries:
            if (entry := remaining_entries.pop()).end_offset <= offset:
                continue
            try:
                if entry.is_page:
                    remaining_entries += reversed((await read_page(self._store, entry)).extents)
                    continue
                location = entry.location
                data = await read_bytes_at_location(self._store, location) if location.size else b""
            except DamagedObject as error:
                await self._on_lost(error)
                data = None
            yield _DownloadedExtent(entry, data)

    def _split_for_append(self, data: bytes, end_offset: int) -> list[bytearray]:
        """Return the batches that extend the log at least to `end_offset`, in pieces to append.

        Empty batches cover the gaps.

        A *run* is a series of consecutive batches in `data`.
        """
        log, pieces = self._log, [bytearray()]
        offset, is_empty = log.log_end_offset, log.log_start_offset == log.log_end_offset
        for run in iter_batch_runs(data, offset):
            may_overlap = is_empty and run.record_count and run.end_offset > offset
            if run.base_offset < offset and not may_overlap:
                continue
            if len(pieces[-1]) >= APPEND_BYTES:
                pieces.append(bytearray())
            if not log.config.compacts:
                pieces[-1] += self._build_gap_batches(offset, run.base_offset)
            pieces[-1] += memoryview(data)[run.position : run.end_position]
            offset = run.end_offset
        pieces[-1] += self._build_gap_batches(offset, end_offset)
        return pieces

    def _build_gap_batches(self, offset: int, end_offset: int) -> bytes:
        batches = b""
        while offset < end_offset:
            later = (start for _, start in self._epochs.entries if start > offset)
            end = min(end_offset, offset + RELATIVE_OFFSET_MAX, *later)
            batches += empty_batch(offset, end - 1, self._epoch_at(offset))
            offset = end
        return batches

    def _epoch_at(self, offset: int) -> int:
        return max(self._epochs.epoch_at(offset) or 0, self._log.last_epoch or 0)

    async def _wait_until_written(self) -> None:
        log, end_offset = self._log, self._log.log_end_offset
        while log.written_end_offset < end_offset:
            await asyncio.sleep(WRITE_POLL_MS / 1000)
            self._check_no_batches_dropped(end_offset)

    def _check_no_batches_dropped(self, end_offset: int) -> None:
        """Raise KAFKA_STORAGE_ERROR if the log has lost batches below `end_offset`, or its disk
        fails.

        A full disk drops queued batches. The next append would then leave a gap.
        """
        log = self._log
        if log.log_end_offset < end_offset or not log.health.usable or log.directory.is_stuck:
            raise ProtocolError(ErrorCode.KAFKA_STORAGE_ERROR, "the disk refuses the records")


def _has_compaction_gap(extent: Extent, data: bytes, from_offset: int) -> bool:
    """Return whether compaction has removed a record at or above `from_offset`."""
    offset = max(extent.base_offset, from_offset)
    for run in iter_batch_runs(data, offset):
        if run.end_offset > offset:
            if run.base_offset > offset or run.record_count != run.end_offset - run.base_offset:
                return True
            offset = run.end_offset
    return offset < extent.end_offset
