"""Serves the archive coordinator on a leader: reports the offsets, and uploads the batches.

The *archive coordinator* is the broker that writes the manifests. It chooses the ranges, and the
leader only uploads them. Records are archived only once a manifest lists them. Every batch is
checked, and an upload ends before a damaged batch.

An *extent* is a range of one partition's batches inside an object of the archive. An `ObjectPacker`
collects extents into objects. A *whole* upload replaces all extents of a compacted log. In a
*refill*, a leader whose log is shorter than the archive copies the missing records from the archive
before it serves. `Work` runs a long function in slices, so that the function does not block the
event loop.

In a requested `Range`, `archived_offset` is the end of what the archive has, and `to_offset` is the
end of the upload. `from_offset` lies below `archived_offset` if archived extents are to be
replaced. `run_lookup` repeats a read of the log that has to wait, for example for a repair.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Awaitable, Callable, Hashable
from functools import partial
from typing import Final, NamedTuple, Protocol

from broker.archive.cuts import REFILLING_HIGH_WATERMARK
from broker.archive.uploads.continuity import first_difference
from broker.archive.uploads.extent_copy import UploadThrottle, VerifyingExtentCopier
from broker.generated import archiving_pb2 as pb
from ottla.core.clock import Clock
from ottla.core.errors import DecodeError, ErrorCode, ProtocolError
from ottla.core.identifiers import Uuid
from storage.archive.packing import EXTENT_BYTES_MAX, ExtentScanner, ObjectPacker, SpareBuffers
from storage.archive.store import ArchiveError, Store
from storage.damage.log_damage import NotRepaired
from storage.errors import DamagedBatch
from storage.failing_work import Task
from storage.generated.archive_pb2 import Extent
from storage.generated.archive_pb2 import Partition as ArchivedPartition
from storage.lookups import run_lookup
from storage.process.slicing import ITEMS_PER_TURN, Work, paced
lazy from broker.replication.leader.cold_reads import SliceReader
lazy from broker.replication.partition import Partition
lazy from storage.log.log import Log, LogSlice

SMALL_EXTENT_BYTES: Final = 1024 * 1024
"""An extent below this size is soon merged with others. Small extents are stored in separate
objects, which can be deleted after the merge.
"""
SINGLE_TOPIC_OBJECT_BYTES: Final = 16 * 1024 * 1024
"""Once an object has this size, the next topic begins a new object.

An object with a single topic can be deleted as soon as that topic's retention allows.
"""
REPAIR_WAIT_MS: Final = 250
"""How long the other partitions of an upload wait for the repair of one partition."""


class Replicas(Protocol):
    """The part of the broker's `ReplicaManager` that the uploader uses."""

    def partition_by_id(self, topic_id: Uuid, index: int) -> Partition: ...


class TransactionCommitHold(Protocol):
    """The part of the transaction coordinator's `CommitMarkerPause` that the uploader uses."""

    async def hold(self, token: Hashable) -> dict[int, int]: ...
    def release(self, token: Hashable) -> dict[int, int]: ...


class _PackersByExtentSize(NamedTuple):
    """The packers for extents below SMALL_EXTENT_BYTES, and for the other extents."""

    small: ObjectPacker
    large: ObjectPacker


class Uploader:
    """Serves one upload at a time, with at most four objects in memory.

    `new_key` returns a new key for the objects of a generation. `check_store` raises ArchiveError
    unless this broker sees the same archive as the coordinator. `refill` begins a refill of a
    partition, and returns False if the partition cannot be refilled.
    """

    def __init__(
        self,
        store: Store,
        replicas: Replicas,
        commits: TransactionCommitHold,
        reader: SliceReader,
        clock: Clock,
        new_key: Callable[[int], str],
        check_store: Callable[[], Awaitable[None]],
        refill: Callable[[Partition], bool] = lambda _: False,
    ) -> None:
        self._store = store
        self._replicas = replicas
        self._commits = commits
        self._reader = reader
        self._clock = clock
        self._new_key = new_key
        self._check_store = check_store
        self._refill = refill
        self._is_uploading = False
        self._spare_buffers = SpareBuffers()
        self._pauses = UploadThrottle(clock, 0)

    async def serve(self, request: pb.Request) -> bytes:
        """Serve a request of the archive coordinator, and return the response. Raises
        ProtocolError.
        """
        match request.WhichOneof("request"):
            case "hold":
                epochs = await self._commits.hold(request.hold.token)
                return pb.Held(leader_epochs=epochs).SerializeToString()
            case "release":
                epochs = self._commits.release(request.release.token)
                return pb.Held(leader_epochs=epochs).SerializeToString()
            case "read_offsets":
                offsets = await Work(partial(self._read_offsets, request.read_offsets))
                return offsets.SerializeToString()
            case "hurry":
                self.hurry()
                return b""
            case "upload":
                return (await self.upload(request.upload)).SerializeToString()
        raise ProtocolError(ErrorCode.INVALID_REQUEST, "this broker does not know the request")

    def _leader_partition(self, topic_id: Uuid, index: int, leader_epoch: int) -> Partition:
        partition = self._replicas.partition_by_id(topic_id, index)
        partition.serving.check_leader(leader_epoch)
        return partition

    def _read_offsets(self, request: pb.ReadOffsets) -> pb.Offsets:
        """Report the offsets of the requested partitions.

        A high watermark of -1 means that this broker cannot report it.
        """
        offsets = pb.Offsets()
        for topic in request.topics:
            for index, leader_epoch in paced(zip(topic.indexes, topic.leader_epochs, strict=True)):
                high_watermark, start_offset, size = -1, 0, 0
                with contextlib.suppress(ProtocolError):
                    partition = self._replicas.partition_by_id(topic.topic_id, index)
                    log = partition.usable_log
                    if log.facts.is_refilling and partition.leader_epoch == leader_epoch:
                        high_watermark, start_offset = (
                            REFILLING_HIGH_WATERMARK,
                            log.log_start_offset,
                        )
                    partition.serving.check_leader(leader_epoch)
                    if _is_high_watermark_current(partition):
                        high_watermark = partition.high_watermark
                        start_offset = min(log.deleted_below, high_watermark)
                        size = log.size_bytes if log.config.compacts else 0
                        if (local := min(log.log_start_offset, high_watermark)) > start_offset:
                            offsets.local_start_offsets[len(offsets.sizes)] = local
                offsets.high_watermarks.append(high_watermark)
                offsets.log_start_offsets.append(start_offset)
                offsets.sizes.append(size)
        return offsets

    def hurry(self) -> None:
        """End the pauses of the upload that is under way."""
        self._pauses.end()

    async def upload(self, request: pb.Upload, *, is_early: bool = False) -> pb.Uploaded:
        """Upload the requested ranges. Raises ProtocolError.

        The small extents of an early upload (early_uploads.py) are never merged, so they need no
        separate object.
        """
        if self._is_uploading:
            raise ProtocolError(ErrorCode.REQUEST_TIMED_OUT, "an earlier upload is under way")
        self._is_uploading = True
        ends_ms = self._clock.now_ms() + request.duration_ms_max
        self._pauses = UploadThrottle(self._clock, request.slow_ms)
        new_key = partial(self._new_key, request.generation)
        small, large = (
            ObjectPacker(self._store, new_key),
            ObjectPacker(self._store, new_key, self._spare_buffers),
        )
        packers = _PackersByExtentSize(small=large if is_early else small, large=large)
        response, topic_id = pb.Uploaded(), b""
        try:
            await self._check_store()
            if request.slow_ms:
                self._pauses.expect(await Work(partial(self._estimate_bytes, request)))
            for number, wanted in enumerate(request.ranges):
                if number and self._clock.now_ms() >= ends_ms:
                    break
                if wanted.topic_id != topic_id and large.size >= SINGLE_TOPIC_OBJECT_BYTES:
                    await large.end_object()
                topic_id = wanted.topic_id
                response.results.append(await self._try_upload_range(wanted, packers, ends_ms))
                if number % (ITEMS_PER_TURN // 10) == 0:
                    await asyncio.sleep(0)
            await small.end_object()
            await large.finish()
            await small.finish()
        except ArchiveError as error:
            raise ProtocolError(ErrorCode.KAFKA_STORAGE_ERROR, str(error)) from error
        finally:
            self._is_uploading = False
            small.close()
            large.close()
        return response

    def _estimate_bytes(self, request: pb.Upload) -> int:
        size = 0
        for wanted in paced(request.ranges):
            with contextlib.suppress(ProtocolError):
                log = self._leader_partition(
                    wanted.topic_id, wanted.index, wanted.leader_epoch
                ).usable_log
                size += estimate_bytes(log, wanted)
        return size

    async def _try_upload_range(
        self, wanted: pb.Range, packers: _PackersByExtentSize, ends_ms: int
    ) -> pb.RangeResult:
        try:
            partition = self._leader_partition(wanted.topic_id, wanted.index, wanted.leader_epoch)
            log = partition.usable_log
        except ProtocolError as error:
            return pb.RangeResult(error=error.message or error.code.name)
        result = await self._check_and_upload(partition, log, wanted, packers, ends_ms)
        if result.error:
            log.directory.failing_work.note_failure(
                Task.UPLOAD,
                log,
                result.error,
                now_ms=self._clock.now_ms(),
                is_wanted=lambda: partition.is_leader,
            )
        else:
            log.directory.failing_work.note_success(Task.UPLOAD, log)
        return result

    async def _check_and_upload(
        self,
        partition: Partition,
        log: Log,
        wanted: pb.Range,
        packers: _PackersByExtentSize,
        ends_ms: int,
    ) -> pb.RangeResult:
        """Check that the log continues the archive, and upload the range.

        If the two have diverged, report the offset instead.
        """
        try:
            if wanted.is_whole and _has_lost_archived_records(log, wanted):
                return pb.RangeResult(error="its leader has lost records that the archive has")
            offset = _diverged_offset(log, wanted)
            if offset is not None and self._refill(partition):
                return pb.RangeResult(error="its leader lacks records that the archive has")
            if offset is None and wanted.last_extent and wanted.HasField("archived_leader_epoch"):
                last = [Extent.FromString(wanted.last_extent)]
                offset = await first_difference(self._store, self._reader, log, last)
                partition.serving.check_leader(wanted.leader_epoch)
            if offset is not None:
                open_transactions = await run_lookup(
                    partial(_transactions_open_at, log, offset), REPAIR_WAIT_MS
                )
                return pb.RangeResult(
                    diverged_offset=offset, partition=open_transactions.SerializeToString()
                )
            try:
                uploaded = await self._upload_range(log, wanted, packers, ends_ms)
            except DecodeError:  # the log's slices contradict each other, so report possible damage
                log.damage.suspect(wanted.from_offset, wanted.to_offset)
                raise
        except ProtocolError as error:
            return pb.RangeResult(error=error.message or error.code.name)
        except (DecodeError, OSError) as error:
            return pb.RangeResult(error=str(error))
        return pb.RangeResult(partition=uploaded.SerializeToString())

    async def _upload_range(
        self, log: Log, wanted: pb.Range, packers: _PackersByExtentSize, ends_ms: int
    ) -> ArchivedPartition:
        """Upload the range extent by extent, and return the new extents.

        Unless the upload is whole, it may end early once `ends_ms` has passed.
        """
        began_ms, segments = self._clock.now_ms(), [*log.segments] if wanted.is_whole else []
        offset = wanted.from_offset if _may_upload_again(log, wanted) else wanted.archived_offset
        # If records were deleted before their upload, they may have included markers. The archive's
        # list of open transactions is then unreliable, and is ignored.
        start_offset = log.log_start_offset
        has_gap = start_offset > wanted.archived_offset
        archived_state = ArchivedPartition.FromString(b"" if has_gap else wanted.open_transactions)
        known_offset = 0 if wanted.is_whole else wanted.archived_offset
        scanner = ExtentScanner(offset, known_offset, archived_state.open_transactions)
        # The log can be truncated only in another leader epoch, so checking the epoch also detects
        # a truncation.
        check_leader = partial(
            self._leader_partition, wanted.topic_id, wanted.index, wanted.leader_epoch
        )
        damaged_offset = None
        while slices := await self._find_next_extent_slices(
            log, wanted, max(scanner.partition.end_offset, start_offset)
        ):
            size = sum(log_slice.size for log_slice in slices)
            arrival_ms = max(log.arrival_ms(log.segment_at(part.base_offset)) for part in slices)
            packer = packers.large if size >= SMALL_EXTENT_BYTES else packers.small
            batches = await packer.reserve(size)
            copy = VerifyingExtentCopier(slices, batches, self._reader, self._pauses, check_leader)
            try:
                crc = await Work(copy.run)
            except DamagedBatch:
                is_late = not wanted.is_whole and self._clock.now_ms() >= ends_ms
                if is_late and scanner.partition.end_offset > wanted.archived_offset:
                    break
                if is_late or damaged_offset == copy.offset:
                    raise
                damaged_offset = copy.offset
                continue  # the next look-up waits for the repair, or ends before the damage
            extent = await Work(partial(scanner.add, batches, arrival_ms, is_checked=True))
            extent.location.CopyFrom(packer.commit_reserved_bytes(size, crc))
            is_ahead = extent.end_offset > wanted.archived_offset
            if is_ahead and not wanted.is_whole and self._clock.now_ms() >= ends_ms:
                break
        # Reject the upload if compaction may have removed a record whose replacement (a newer value
        # or a tombstone) is not in the upload.
        is_slow = self._clock.now_ms() - began_ms >= log.config.delete_retention_ms
        is_changed = any(segment.removed for segment in segments)
        if (is_slow and is_changed) or (
            log.config.compacts and log.rewrites.clean_offset > wanted.to_offset
        ):
            raise ProtocolError(ErrorCode.REQUEST_TIMED_OUT, "it was compacted during its upload")
        return scanner.partition

    async def _find_next_extent_slices(
        self, log: Log, wanted: pb.Range, offset: int
    ) -> list[LogSlice]:
        """Return the slices of one extent from `offset` on, or none at the end of the range."""
        slices: list[LogSlice] = []
        size = 0
        while size < EXTENT_BYTES_MAX // 2:
            find = partial(self._find_slice, log, wanted, offset, size)
            try:
                log_slice = await run_lookup(find, REPAIR_WAIT_MS)
            except NotRepaired:
                if wanted.is_whole or offset <= max(wanted.archived_offset, log.log_start_offset):
                    raise
                break  # the next upload begins here, and reports the damage
            if log_slice is None:
                break
            slices.append(log_slice)
            offset, size = log_slice.end_offset, size + log_slice.size
        return slices

    def _find_slice(self, log: Log, wanted: pb.Range, offset: int, size: int) -> LogSlice | None:
        partition = self._leader_partition(wanted.topic_id, wanted.index, wanted.leader_epoch)
        if offset < wanted.archived_offset and not _may_upload_again(log, wanted):
            raise ProtocolError(ErrorCode.REQUEST_TIMED_OUT, "it changed during its upload")
        return log.read(
            offset,
            EXTENT_BYTES_MAX - size,
            end_offset=min(wanted.to_offset, partition.high_watermark),
            at_least_one=not size,
        )


def estimate_bytes(log: Log, wanted: pb.Range) -> int:
    """Estimate the size of a range, assuming that the records of a segment have equal sizes."""
    size = 0
    for segment in reversed(log.segments):
        if segment.next_offset <= wanted.from_offset:
            break
        first = max(segment.base_offset, wanted.from_offset)
        count = max(min(segment.next_offset, wanted.to_offset) - first, 0)
        size += segment.size * count // max(segment.next_offset - segment.base_offset, 1)
    return size


def _is_high_watermark_current(partition: Partition) -> bool:
    """Return whether the high watermark covers all committed records, including the markers of
    transactions that ended while the topic was deleted. Missed markers are written first.
    """
    if partition.missed_markers.waiting:
        partition.missed_markers.write(partition)
    return partition.high_watermark >= max(
        partition.epoch_start_offset, partition.missed_markers.end_offset
    )


def _has_lost_archived_records(log: Log, wanted: pb.Range) -> bool:
    """Return whether the archive has records below the log's start that were never deleted."""
    first_offset = max(wanted.from_offset, log.deleted_below)
    return first_offset < min(wanted.archived_offset, log.log_start_offset)


def _may_upload_again(log: Log, wanted: pb.Range) -> bool:
    """Return whether the log can replace the archive's extents from `from_offset` on.

    The compacted part of a log cannot, because compaction may have removed the tombstone for a
    record in an earlier extent. Even the active segment may lack a tombstone, if its batches were
    copied from another log.
    """
    if wanted.is_whole:
        return True
    for damage in log.damage.ranges:
        if damage.base_offset < wanted.archived_offset and damage.end_offset > wanted.from_offset:
            return False
    if log.config.compacts or max(log.rewrites.compacted) > wanted.from_offset:
        epoch_start_offset = max((start for _, start in log.epochs.entries[-1:]), default=0)
        if wanted.from_offset < max(
            log.active_segment.base_offset, epoch_start_offset, *log.rewrites.compacted
        ):
            return False
    return wanted.from_offset >= log.log_start_offset


def _transactions_open_at(log: Log, offset: int) -> ArchivedPartition:
    """Return the transactions that begin below `offset`, and are still open or are aborted at or
    after `offset`.
    """
    partition = ArchivedPartition()
    for aborted in log.aborted_transactions(offset, offset + 1):
        if aborted.first_offset < offset:
            partition.open_transactions.add(
                producer_id=aborted.producer_id, first_offset=aborted.first_offset
            )
    for producer_id, producer in log.producers.items():
        if (first := producer.transaction_first_offset) is not None and first < offset:
            partition.open_transactions.add(
                producer_id=producer_id, producer_epoch=producer.producer_epoch, first_offset=first
            )
    return partition


def _diverged_offset(log: Log, wanted: pb.Range) -> int | None:
    """Return the offset from which the log lacks the archive's records, or None if it
    lacks none.
    """
    if not wanted.HasField("archived_leader_epoch"):
        return None
    if wanted.archived_offset <= log.log_start_offset:
        return None
    epoch_and_end = log.epochs.end_offset_for(wanted.archived_leader_epoch, log.log_end_offset)
    if epoch_and_end is None:
        raise ProtocolError(
            ErrorCode.UNKNOWN_LEADER_EPOCH,
            f"the archive has leader epoch {wanted.archived_leader_epoch}, which the cluster has "
            "not reached",
        )
    leader_epoch, end_offset = epoch_and_end
    if leader_epoch == wanted.archived_leader_epoch and end_offset >= wanted.archived_offset:
        return None
    return max(min(end_offset, wanted.archived_offset - 1), log.log_start_offset)
