"""Lets a busy leader upload before the coordinator asks, while the page cache has the batches.

Reading them from the disk half a minute later would cost producers more than all the rest of a
backup.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections.abc import Callable, Iterable
from functools import partial
from itertools import islice
from typing import TYPE_CHECKING, Final, NamedTuple

from broker.archive.cuts import Position
from broker.archive.uploads import planning, uploader
from broker.archive.view import ArchiveView
from broker.generated import archiving_pb2 as pb
from ottla.core.clock import Clock
from ottla.core.errors import ProtocolError
from storage.generated.archive_pb2 import Partition as ArchivedPartition
from storage.manager.open_logs import PartitionKey
from storage.process.slicing import Work, paced

if TYPE_CHECKING:
    from broker.replication.manager import ReplicaManager
    from broker.replication.partition import Partition
    from controller.metadata.state import ClusterState

logger = logging.getLogger(__name__)

BYTES_MIN: Final = 48 * 1024 * 1024
"""The smallest early upload. This size nearly fills an object of a bucket, and so adds few
requests.
"""
CHECK_MS: Final = 250
READS_AT_ONCE: Final = 8
UPLOAD_MS_MAX: Final = 2_000
"""The longest duration of an early upload, without its pauses. A request of the coordinator waits
for an early upload.
"""
SLOW_SHARE: Final = 3
"""An early upload is spread over the time in which its batches arrived, divided by this number."""


class _Uploaded(NamedTuple):
    first: pb.Range
    partition: ArchivedPartition
    """The extents from `first.archived_offset` on."""


class _EarlyPlan(NamedTuple):
    """What an early upload would cover."""

    starts: list[_Uploaded]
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

    Between a manifest and the next cut, it uploads committed batches for the next generation. If
    the request then begins as predicted, only the rest is uploaded, and the response has both
    parts. Otherwise the early objects are forgotten, and a sweep deletes them. No sweep deletes
    them while their generation can still be committed. Nothing counts as archived before that
    commit.
    """

    def __init__(
        self,
        uploads: uploader.Uploader,
        view: ArchiveView,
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
        self._uploaded: dict[PartitionKey, _Uploaded] = {}
        self._ends_ms: int | None = None
        """Until when early uploads may begin. None after a cut, or after a failure."""
        self._began_ms = clock.now_ms()
        """The time at which the last upload began."""
        self._slow_ms = 0
        self._idle = asyncio.Event()
        self._idle.set()
        view.subscribe(self._note_manifest)

    async def run(self) -> None:
        """Runs until cancelled."""
        checked_bytes = 0
        while True:
            await asyncio.sleep(CHECK_MS / 1000)
            if self._ends_ms is None or self._clock.now_ms() > self._ends_ms:
                continue
            if not self._view.is_owned:
                continue
            received = sum(topic.bytes_in for topic in self._replicas.traffic.values())
            if received - checked_bytes < BYTES_MIN // 4:
                continue
            checked_bytes = received
            self._idle.clear()
            try:
                await self._upload_early()
            except Exception as error:  # the coordinator's request repeats and reports it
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
        if not (is_predicted and await self._are_stored(uploaded.values())):
            return await self._uploader.serve(request)
        upload.slow_ms = min(upload.slow_ms, self._slow_ms)
        starts = await Work(lambda: [_skip(one, uploaded) for one in paced(upload.ranges)])
        response = await self._uploader.upload(upload)

        def join_all() -> None:
            for start, result in paced(zip(starts, response.results, strict=False)):
                if start is not None and _has_succeeded(result):
                    _extend(start, result)
                    result.partition = start.partition.SerializeToString()

        await Work(join_all)
        return response.SerializeToString()

    async def _are_stored(self, uploaded: Iterable[_Uploaded]) -> bool:
        """Return whether each object still exists, up to its last byte.

        An operator may have replaced the archive with a copy that has all restore points, but not
        these objects.
        """
        sizes: dict[str, int] = {}

        def note_sizes() -> None:
            for one in uploaded:
                for extent in paced(one.partition.extents):
                    place = extent.location
                    sizes[place.key] = max(place.position + place.size, sizes.get(place.key, 0))

        await Work(note_sizes)
        reads = (self._view.store.get(key, size - 1, 1) for key, size in sizes.items())
        while some := [*islice(reads, READS_AT_ONCE)]:
            for last in await asyncio.gather(*some, return_exceptions=True):
                if not last or isinstance(last, BaseException):
                    logger.warning("uploading records again: %s", last or "an object is cut short")
                    return False
        return True

    def _note_manifest(self) -> None:
        assert self._view.manifest is not None
        self._generation, self._uploaded = self._view.manifest.generation + 1, {}
        self._ends_ms = self._clock.now_ms() + self._lag_ms_max

    async def _upload_early(self) -> None:
        # A new manifest replaces `self._uploaded`, and so discards what this call adds.
        upload, uploaded = pb.Upload(generation=self._generation), self._uploaded
        starts, size = await Work(partial(self._plan, upload, uploaded))
        if size < BYTES_MIN or self._ends_ms is None:
            return
        before_ms, self._began_ms = self._began_ms, self._clock.now_ms()
        arrival_ms = min(self._began_ms - before_ms, self._lag_ms_max // 2)
        upload.slow_ms = self._slow_ms = arrival_ms // SLOW_SHARE
        upload.duration_ms_max = upload.slow_ms + UPLOAD_MS_MAX
        response = await self._uploader.upload(upload, is_early=True)
        for start, result in zip(starts, response.results, strict=False):
            if _has_succeeded(result):
                _extend(start, result)
                uploaded[start.first.topic_id, start.first.index] = start

    def _plan(self, upload: pb.Upload, uploaded: dict[PartitionKey, _Uploaded]) -> _EarlyPlan:
        """Add the ranges of busy partitions to `upload`."""
        starts, total = [], 0
        for partition in paced(self._replicas.partitions):
            with contextlib.suppress(ProtocolError):
                if (wanted := self._predict(partition)) is None:
                    continue
                offset = wanted.archived_offset
                start = _skip(wanted, uploaded) or _Uploaded(
                    wanted, ArchivedPartition(start_offset=offset, end_offset=offset)
                )
                size = uploader.estimate_bytes(partition.usable_log, wanted)
                if size >= uploader.SMALL_EXTENT_BYTES:
                    upload.ranges.append(wanted)
                    starts.append(start)
                    total += size
        return _EarlyPlan(starts, total)

    def _predict(self, partition: Partition) -> pb.Range | None:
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
        position = Position(
            leader_id=partition.machine.node_id,
            leader_epoch=partition.leader_epoch,
            start_offset=log.log_start_offset,
            high_watermark=partition.high_watermark,
            size=0,
        )
        wanted = planning.next_range(archived, position, compacts=False, timestamp_ms=0)
        assert wanted is not None
        wanted.topic_id, wanted.index = partition.topic_id, partition.index
        wanted.from_offset = wanted.archived_offset  # an early upload merges no extents
        return wanted


def _skip(wanted: pb.Range, uploaded: dict[PartitionKey, _Uploaded]) -> _Uploaded | None:
    """If the start of `wanted` is uploaded, return that part, and change `wanted` to the rest."""
    start = uploaded.get((wanted.topic_id, wanted.index))
    if start is None or _premises(start.first) != _premises(wanted):
        return None
    if not start.partition.extents or start.partition.end_offset > wanted.to_offset:
        return None
    wanted.from_offset = wanted.archived_offset = start.partition.end_offset
    wanted.ClearField("archived_leader_epoch")  # the first part has compared the log
    known = ArchivedPartition(open_transactions=start.partition.open_transactions)
    wanted.open_transactions = known.SerializeToString()
    return start


def _premises(wanted: pb.Range) -> _RangeInputs:
    compared = wanted.archived_leader_epoch if wanted.HasField("archived_leader_epoch") else None
    return _RangeInputs(
        wanted.leader_epoch,
        wanted.archived_offset,
        wanted.is_whole,
        compared,
        wanted.open_transactions,
    )


def _has_succeeded(result: pb.RangeResult) -> bool:
    return not (result.error or result.HasField("diverged_offset"))


def _extend(start: _Uploaded, result: pb.RangeResult) -> None:
    rest = ArchivedPartition.FromString(result.partition)
    planning.add_uploaded(start.partition, start.first, rest, timestamp_ms=0)
