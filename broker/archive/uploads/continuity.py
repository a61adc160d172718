"""Checks that a local log and the archive contain the same records, by comparing their bytes.

Equal offsets and leader epochs are not enough. After disks were cloned or rolled back, two leaders
can have written different records at the same offset in the same epoch.

An *extent* is a range of one partition's batches inside an object of the archive. A *page* is a
stored list of extents, which the manifest refers to with a single entry.

`Work` runs a long function in slices between which the event loop runs, and `paced` lets a slice
end inside a loop.
"""

from __future__ import annotations

import asyncio
import contextlib
from bisect import bisect_right
from collections.abc import Iterable
from functools import partial
from typing import Final, NamedTuple
from weakref import WeakKeyDictionary

from broker.archive.uploads.extent_copy import UploadThrottle, VerifyingExtentCopier
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.record.batch import BatchHeader, iter_headers
from storage.archive.manifests import read_bytes_at_location, read_page
from storage.archive.packing import EXTENT_BYTES_MAX
from storage.archive.store import ArchiveError, DamagedObject, Store
from storage.damage.log_damage import NotRepaired
from storage.errors import DamagedBatch
from storage.generated.archive_pb2 import Extent, Partition
from storage.lookups import run_lookup
from storage.process.slicing import Work, paced
lazy from broker.replication.leader.cold_reads import SliceReader
lazy from storage.log.log import Log, LogSlice

RETRY_MS: Final = 1_000


class _LocalBatches(NamedTuple):
    """Batches that were read from the local log, and their CRC."""

    data: memoryview
    crc: int


async def first_difference(
    store: Store, reader: SliceReader, log: Log, entries: Iterable[Extent]
) -> int | None:
    """Compare the log with the last extent that overlaps it. Return the offset of a batch that
    differs, or None.

    The extent is downloaded only if its CRC differs from that of the log's bytes. Batches that are
    damaged or compacted on either side do not count as different. Raises StoreError, ProtocolError
    and OSError.
    """
    try:
        extent = _last_overlapping_extent(entries, log)
        if extent is not None and extent.is_page:
            extent = _last_overlapping_extent((await read_page(store, extent)).extents, log)
        if extent is None:
            return None
        local, crc = await _read_local_batches(reader, log, extent)
        if not local or (len(local), crc) == (extent.location.size, extent.location.crc32c):
            return None
        archived = await read_bytes_at_location(store, extent.location)
    except DamagedObject, DamagedBatch, NotRepaired:
        return None

    def compare() -> int | None:
        local_headers = [
            header for _, header in paced(iter_headers(local)) if _is_uncompacted(header)
        ]
        for _, header in paced(iter_headers(archived)):
            index = bisect_right(
                local_headers, header.base_offset, key=lambda batch: batch.next_offset
            )
            if index < len(local_headers) and local_headers[index].base_offset < header.next_offset:
                is_same = (local_headers[index].base_offset, local_headers[index].crc) == (
                    header.base_offset,
                    header.crc,
                )
                if _is_uncompacted(header) and not is_same:
                    return min(header.base_offset, local_headers[index].base_offset)
        return None

    return await Work(compare)


def _is_uncompacted(header: BatchHeader) -> bool:
    has_all_records = header.record_count == header.last_offset_delta + 1
    return has_all_records and header.delete_horizon_ms is None


def _last_overlapping_extent(entries: Iterable[Extent], log: Log) -> Extent | None:
    start, end = log.log_start_offset, log.log_end_offset
    overlapping = [
        extent for extent in entries if max(extent.base_offset, start) < min(extent.end_offset, end)
    ]
    return overlapping[-1] if overlapping else None


async def _read_local_batches(reader: SliceReader, log: Log, extent: Extent) -> _LocalBatches:
    """Return the log's checked batches within the offsets of `extent`, and their CRC."""
    truncations = log.truncations

    def check_unchanged() -> None:
        if log.truncations != truncations:
            raise ProtocolError(ErrorCode.REQUEST_TIMED_OUT, "it changed during its comparison")

    slices: list[LogSlice] = []
    offset, size = max(extent.base_offset, log.log_start_offset), 0
    while offset < extent.end_offset and size < EXTENT_BYTES_MAX:
        read_within_extent = partial(
            log.read, offset, EXTENT_BYTES_MAX, end_offset=extent.end_offset
        )
        read_overlapping_batch = partial(log.read, offset, 1, end_offset=log.log_end_offset)
        if (
            log_slice := await run_lookup(read_within_extent, 0)
            or await run_lookup(read_overlapping_batch, 0)
        ) is None:
            break
        slices.append(log_slice)
        offset, size = log_slice.end_offset, size + log_slice.size
    batches = memoryview(bytearray(size))
    copy = VerifyingExtentCopier(
        slices, batches, reader, UploadThrottle(log.clock, 0), check_unchanged
    )
    return _LocalBatches(batches, await Work(copy.run))


class _PendingComparison(NamedTuple):
    """The archived partition to compare a log with, and the leader epoch of the request."""

    archived: Partition
    leader_epoch: int


class LogArchiveComparer:
    """Compares logs with the archive in the background.

    Retention may delete archived records from a log only after a comparison in the current leader
    epoch. The leader compares during its next upload, but retention should not have to wait for
    that.
    """

    def __init__(self, store: Store, reader: SliceReader) -> None:
        self._store = store
        self._reader = reader
        self._equal_in_epoch: WeakKeyDictionary[Log, int] = WeakKeyDictionary()
        self._waiting: dict[Log, _PendingComparison] = {}
        self._has_work = asyncio.Event()

    def is_equal(self, log: Log, archived: Partition, leader_epoch: int) -> bool:
        """Return whether the leader or this replica has found its log equal to the archive in this
        leader epoch. If neither has, begin a comparison.
        """
        if leader_epoch in (archived.compared_leader_epoch, self._equal_in_epoch.get(log)):
            return True
        self._waiting[log] = _PendingComparison(archived, leader_epoch)
        self._has_work.set()
        return False

    async def run(self) -> None:
        """Compare the waiting logs with the archive, until cancelled."""
        while True:
            await self._has_work.wait()
            self._has_work.clear()
            for log in [*self._waiting]:
                archived, leader_epoch = self._waiting[log]
                with contextlib.suppress(ArchiveError, OSError, ProtocolError):
                    differing_offset = await first_difference(
                        self._store, self._reader, log, archived.extents
                    )
                    if differing_offset is None:
                        self._equal_in_epoch[log] = leader_epoch
                del self._waiting[log]
                await asyncio.sleep(0)
            await asyncio.sleep(RETRY_MS / 1000)
