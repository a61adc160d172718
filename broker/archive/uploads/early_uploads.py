"""Lets a busy leader upload batches early, while they are still in the page cache.

Normally the archive coordinator takes a *cut* (a consistent set of all partitions' offsets), asks
the leaders to upload up to it, and writes a manifest that lists the uploaded objects. By then the
batches may be half a minute old. Reading them from the disk would slow producers more than all the
rest of a backup.

A *generation* is the sequence number of a manifest. An *extent* is a range of one partition's
batches inside an object of the archive. A *sweep* deletes the objects that no kept manifest refers
to.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections.abc import Callable, Iterable
from functools import partial
from itertools import islice
from typing import Final, NamedTuple

from broker.archive.cuts import LeaderOffsets
from broker.archive.uploads import planning, uploader
from broker.archive.view import CommittedManifestCache
from broker.generated import archiving_pb2 as pb
from ottla.core.clock import Clock
from ottla.core.errors import ProtocolError
from storage.generated.archive_pb2 import Partition as ArchivedPartition
from storage.manager.open_logs import PartitionKey
from storage.process.slicing import Work, paced
lazy from broker.replication.manager import ReplicaManager
lazy from broker.replication.partition import Partition
lazy from controller.metadata.state import ClusterState

logger = logging.getLogger(__name__)

EARLY_UPLOAD_BYTES_MIN: Final = 48 * 1024 * 1024
"""The smallest early upload. This size nearly fills an object of a bucket, and so adds few
requests.
"""
CHECK_INTERVAL_MS: Final = 250
CONCURRENT_READS_MAX: Final = 8
UPLOAD_MS_MAX: Final = 2_000
"""The longest duration of an early upload, without its pauses. It is short because a request of the
coordinator must wait until the early upload ends.
"""
ARRIVAL_TO_UPLOAD_TIME_RATIO: Final = 3
"""An early upload is spread over the time in which its batches arrived, divided by this number."""


class _UploadedPrefix(NamedTuple):
    """The part of a partition that is uploaded before the coordinator's request.

    `first` is the range with which the early upload of the partition began.
    """

    first: pb.Range
    partition: ArchivedPartition
    """The extents from `first.archived_offset` on."""


class _EarlyUploadPlan(NamedTuple):
    """What an early upload would cover."""

    starts: list[_UploadedPrefix]
    """The uploaded part that each range continues."""
    estimated_bytes: int


class _RangeInputs(NamedTuple):
    """The fields of a range that determine the result of its upload from `archived_offset` on."""

    leader_epoch: int
    archived_offset: int
    is_whole: bool
    archived_leader_epoch: int | None
    open_transactions: bytes


class EarlyUploads:
    """Passes the coordinator's requests to the uploader, and predicts the next request.

    Between a manifest and the next cut, this class uploads committed batches for the next
    generation. If the request then begins as predicted, only the rest is uploaded, and the response
    has both parts. Otherwise the early objects are forgotten, and a sweep deletes them. No sweep
    deletes them while their generation can still be committed. The records are not considered
    archived until a manifest lists them.
    """

    def __init__(
        self,
        uploads: uploader.Uploader,
        view: CommittedManifestCache,
        replicas: ReplicaManager,
        state: Callable[[], ClusterState],
        clock: Clock,
        lag_ms_max: int,
    ) -> None:
        self._uploader = uploads
        self._view = view
        self._replicas = replicas
        self._state = state
        self._clock = clock
        self._lag_ms_max = lag_ms_max
        self._generation = 0
        self._uploaded: dict[PartitionKey, _UploadedPrefix] = {}
        self._ends_ms: int | None = None
        """The time until which early uploads may begin.

        It is None after a cut, or after a failure.
        """
        self._began_ms = clock.now_ms()
        """The time at which the last upload began."""
        # The time over which the last early upload was spread.
        self._slow_ms = 0
        self._idle = asyncio.Event()
        self._idle.set()
        view.subscribe(self._note_manifest)

    async def run(self) -> None:
        """Upload early whenever enough new bytes have arrived, until cancelled."""
        checked_bytes = 0
        while True:
            await asyncio.sleep(CHECK_INTERVAL_MS / 1000)
            if self._ends_ms is None or self._clock.now_ms() > self._ends_ms:
                continue
            if not self._view.is_owned:
                continue
            received_bytes = sum(topic.bytes_in for topic in self._replicas.traffic.values())
            if received_bytes - checked_bytes < EARLY_UPLOAD_BYTES_MIN // 4:
                continue
            checked_bytes = received_bytes
            self._idle.clear()
            try:
                await self._upload_early()
            except Exception as error:  # the regular upload retries, and reports it
                self._ends_ms = None
                if not isinstance(error, ProtocolError):
                    logger.exception("an early upload failed")
            finally:
                self._idle.set()

    async def serve(self, request: pb.Request) -> bytes:
        """Serve a request as `Uploader.serve` does, but skip the batches that were
        uploaded early.
        """
        if request.WhichOneof("request") in ("read_offsets", "upload"):
            self._ends_ms = None
            if not self._idle.is_set():
                self._uploader.hurry()
        if not request.HasField("upload"):
            return await self._uploader.serve(request)
        await self._idle.wait()
        upload, self._began_ms = request.upload, self._clock.now_ms()
        uploaded, self._uploaded = self._uploaded, {}
        is_predicted = uploaded and upload.generation == self._generation
        if not (is_predicted and await self._objects_still_exist(uploaded.values())):
            return await self._uploader.serve(request)
        upload.slow_ms = min(upload.slow_ms, self._slow_ms)
        prefixes = await Work(
            lambda: [
                _skip_uploaded_prefix(upload_range, uploaded)
                for upload_range in paced(upload.ranges)
            ]
        )
        response = await self._uploader.upload(upload)

        def join_all() -> None:
            for prefix, result in paced(zip(prefixes, response.results, strict=False)):
                if prefix is not None and _has_succeeded(result):
                    _extend_prefix(prefix, result)
                    result.partition = prefix.partition.SerializeToString()

        await Work(join_all)
        return response.SerializeToString()

    async def _objects_still_exist(self, uploaded: Iterable[_UploadedPrefix]) -> bool:
        """Return whether each object still exists, up to its last byte.

        An operator may have replaced the archive with a copy that has all restore points, but not
        these objects.
        """
        sizes: dict[str, int] = {}

        def note_sizes() -> None:
            for part in uploaded:
                for extent in paced(part.partition.extents):
                    location = extent.location
                    sizes[location.key] = max(
                        location.position + location.size, sizes.get(location.key, 0)
                    )

        await Work(note_sizes)
        reads = (self._view.store.get(key, size - 1, 1) for key, size in sizes.items())
        while concurrent_reads := [*islice(reads, CONCURRENT_READS_MAX)]:
            for last_byte in await asyncio.gather(*concurrent_reads, return_exceptions=True):
                if not last_byte or isinstance(last_byte, BaseException):
                    logger.warning(
                        "uploading records again: %s", last_byte or "an object is cut short"
                    )
                    return False
        return True

    def _note_manifest(self) -> None:
        """Forget the earlier uploads, and allow early uploads for the next generation."""
        assert self._view.manifest is not None
        self._generation, self._uploaded = self._view.manifest.generation + 1, {}
        self._ends_ms = self._clock.now_ms() + self._lag_ms_max

    async def _upload_early(self) -> None:
        # A new manifest replaces `self._uploaded`, and so discards what this call adds.
        upload, uploaded = pb.Upload(generation=self._generation), self._uploaded
        prefixes, size = await Work(partial(self._plan, upload, uploaded))
        if size < EARLY_UPLOAD_BYTES_MIN or self._ends_ms is None:
            return
        before_ms, self._began_ms = self._began_ms, self._clock.now_ms()
        arrival_ms = min(self._began_ms - before_ms, self._lag_ms_max // 2)
        upload.slow_ms = self._slow_ms = arrival_ms // ARRIVAL_TO_UPLOAD_TIME_RATIO
        upload.duration_ms_max = upload.slow_ms + UPLOAD_MS_MAX
        response = await self._uploader.upload(upload, is_early=True)
        for prefix, result in zip(prefixes, response.results, strict=False):
            if _has_succeeded(result):
                _extend_prefix(prefix, result)
                uploaded[prefix.first.topic_id, prefix.first.index] = prefix

    def _plan(
        self, upload: pb.Upload, uploaded: dict[PartitionKey, _UploadedPrefix]
    ) -> _EarlyUploadPlan:
        """Add the ranges of busy partitions to `upload`."""
        prefixes, total = [], 0
        for partition in paced(self._replicas.partitions):
            with contextlib.suppress(ProtocolError):
                if (upload_range := self._predict_range(partition)) is None:
                    continue
                offset = upload_range.archived_offset
                prefix = _skip_uploaded_prefix(upload_range, uploaded) or _UploadedPrefix(
                    upload_range, ArchivedPartition(start_offset=offset, end_offset=offset)
                )
                size = uploader.estimate_bytes(partition.usable_log, upload_range)
                if size >= uploader.SMALL_EXTENT_BYTES:
                    upload.ranges.append(upload_range)
                    prefixes.append(prefix)
                    total += size
        return _EarlyUploadPlan(prefixes, total)

    def _predict_range(self, partition: Partition) -> pb.Range | None:
        """Return the range that the coordinator would request now.

        Returns None if the coordinator may request the whole log, or nothing.
        """
        log, topic = partition.usable_log, self._view.topic(partition.topic_id)
        config = log.config
        if not partition.is_leader or partition.internal or config.compacts:
            return None
        is_restoring = topic is None and partition.topic_id in self._state().restores
        if is_restoring or not (config.is_backed_up or config.is_tiered):
            return None
        archived = ArchivedPartition(end_offset=log.log_start_offset)
        if topic is not None and partition.index < len(topic.partitions):
            archived = topic.partitions[partition.index]
        if not log.log_start_offset <= archived.end_offset < partition.high_watermark:
            return None
        position = LeaderOffsets(
            leader_id=partition.machine.node_id,
            leader_epoch=partition.leader_epoch,
            start_offset=log.log_start_offset,
            high_watermark=partition.high_watermark,
            size=0,
        )
        upload_range = planning.next_upload_range(
            archived, position, compacts=False, timestamp_ms=0
        )
        assert upload_range is not None
        upload_range.topic_id, upload_range.index = partition.topic_id, partition.index
        upload_range.from_offset = upload_range.archived_offset  # an early upload merges no extents
        return upload_range


def _skip_uploaded_prefix(
    upload_range: pb.Range, uploaded: dict[PartitionKey, _UploadedPrefix]
) -> _UploadedPrefix | None:
    """Return the part of `upload_range` that was uploaded early, and shorten the range to the rest.

    Returns None, and leaves the range unchanged, if no early upload matches the range's start.
    """
    prefix = uploaded.get((upload_range.topic_id, upload_range.index))
    if prefix is None or _range_inputs(prefix.first) != _range_inputs(upload_range):
        return None
    if not prefix.partition.extents or prefix.partition.end_offset > upload_range.to_offset:
        return None
    upload_range.from_offset = upload_range.archived_offset = prefix.partition.end_offset
    upload_range.ClearField("archived_leader_epoch")  # the first part has compared the log
    open_at_prefix_end = ArchivedPartition(open_transactions=prefix.partition.open_transactions)
    upload_range.open_transactions = open_at_prefix_end.SerializeToString()
    return prefix


def _range_inputs(upload_range: pb.Range) -> _RangeInputs:
    compared = (
        upload_range.archived_leader_epoch
        if upload_range.HasField("archived_leader_epoch")
        else None
    )
    return _RangeInputs(
        upload_range.leader_epoch,
        upload_range.archived_offset,
        upload_range.is_whole,
        compared,
        upload_range.open_transactions,
    )


def _has_succeeded(result: pb.RangeResult) -> bool:
    return not (result.error or result.HasField("diverged_offset"))


def _extend_prefix(prefix: _UploadedPrefix, result: pb.RangeResult) -> None:
    """Append the extents of a successful upload to the part that was uploaded before."""
    rest = ArchivedPartition.FromString(result.partition)
    planning.add_uploaded_extents(prefix.partition, prefix.first, rest, timestamp_ms=0)
