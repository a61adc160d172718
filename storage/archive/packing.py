"""Turns record batches into extents, and packs extents into objects.

An *extent* is a range of one partition's batches inside an object of the archive. The archive's
manifest describes each extent with its offsets, timestamps, aborted transactions and location. A
*page* is a stored list of extents, which the manifest refers to with a single entry. `pause` lets
the event loop run when a function runs inside a `Work`.
"""

from __future__ import annotations

import asyncio
import contextlib
import mmap
from collections.abc import Callable, Iterable, Sequence
from struct import Struct
from typing import Final

from crc32c import crc32c

from ottla.core.errors import DecodeError
from ottla.core.system.operating_system import prefer_huge_pages
from ottla.record.batch import (
    ATTRIBUTES_POSITION,
    HEADER_SIZE,
    LENGTH_OVERHEAD,
    MAGIC,
    TRANSACTIONAL_BIT,
    iter_headers,
    read_header,
)
from ottla.record.control import ControlRecordType
from storage.archive.headers import raise_invalid_batch, scan_step_end
from storage.archive.store import Store, StoreError
from storage.generated.archive_pb2 import Extent, Location, OpenTransaction, Page, Partition
from storage.process.memory import BufferKind, budget
from storage.process.slicing import STEPS_BEFORE_FIRST_PAUSE, paced, pause
from storage.producers.markers import read_marker
from storage.vfs import Buffer

EXTENT_BYTES_MAX: Final = 4 * 1024 * 1024
"""The largest size of an extent, unless one batch is larger. A reader downloads a whole extent."""
PAGE_EXTENTS: Final = 32
PUT_ATTEMPTS: Final = 3
_SPARE_BUFFER_KEEP_SECONDS: Final = 5.0
# Base offset, length, leader epoch, magic, CRC, attributes, last offset delta, max timestamp.
_SCANNED_HEADER_STRUCT: Final = Struct(">qiibIhi8xq")


class ExtentScanner:
    """Describes the batches of one partition, in the order of their offsets. Does no I/O.

    `partition` begins empty at `offset`, and grows with each `add`. Transactions are tracked from
    `known_offset` on. `open_transactions` are the transactions that are open at that offset.
    """

    def __init__(
        self,
        offset: int,
        known_offset: int = 0,
        open_transactions: Iterable[OpenTransaction] = (),
    ) -> None:
        self.partition = Partition(start_offset=offset, end_offset=offset)
        self._known_offset = known_offset
        # The producer epoch and the first offset of each open transaction, by producer id.
        self._open = {
            transaction.producer_id: (transaction.producer_epoch, transaction.first_offset)
            for transaction in open_transactions
        }
        self._leader_epoch = -1
        self._update_open_transactions()

    def add(self, batches: Buffer, timestamp_ms: int, *, is_checked: bool = False) -> Extent:
        """Append the extent of one or more whole batches, and return it without a location.

        `timestamp_ms` is a time by which the batches had arrived in their partition.
        Set `is_checked` if the CRCs are already checked. Raises DecodeError if a batch is damaged
        or out of order. The scanner cannot be used after that.
        """
        partition = self.partition
        extent = partition.extents.add(base_offset=partition.end_offset, records_bytes=len(batches))
        # The first batch may begin below the start offset, if DeleteRecords has deleted a part of
        # it.
        offset = partition.end_offset if len(partition.extents) > 1 else 0
        max_timestamp, position, view = -1, 0, memoryview(batches)
        size, unpack = len(view), _SCANNED_HEADER_STRUCT.unpack_from
        while position < size:
            step_end = scan_step_end(view, position)
            while position < step_end:
                base_offset, length, leader_epoch, magic, crc, attributes, last_delta, timestamp = (
                    unpack(view, position)
                )
                end = position + LENGTH_OVERHEAD + length
                if magic != MAGIC or not position + HEADER_SIZE <= end <= size:
                    raise_invalid_batch(view, position)
                if not is_checked and crc32c(view[position + ATTRIBUTES_POSITION : end]) != crc:
                    raise DecodeError(f"the batch at offset {base_offset} has a wrong CRC")
                if base_offset < offset:
                    raise _out_of_order_error(base_offset)
                if leader_epoch != self._leader_epoch:
                    self._note_epoch(leader_epoch, base_offset)
                if attributes & TRANSACTIONAL_BIT and base_offset >= self._known_offset:
                    self._note_transactional(extent, view, position)
                if timestamp > max_timestamp:
                    max_timestamp = timestamp
                position, offset = end, base_offset + last_delta + 1
            pause(STEPS_BEFORE_FIRST_PAUSE)
        if offset <= extent.base_offset:
            raise DecodeError(f"the batch after offset {offset} is incomplete")
        extent.end_offset = partition.end_offset = offset
        extent.max_timestamp = max_timestamp
        extent.retention_timestamp_ms = max(max_timestamp, timestamp_ms)
        set_first_aborted_offset(extent)
        self._update_open_transactions()
        return extent

    def _note_epoch(self, leader_epoch: int, base_offset: int) -> None:
        if leader_epoch > self._leader_epoch:
            self._leader_epoch = leader_epoch
            self.partition.epochs.add(leader_epoch=leader_epoch, start_offset=base_offset)
        elif leader_epoch >= 0:
            raise _out_of_order_error(base_offset)

    def _note_transactional(self, extent: Extent, batches: Buffer, position: int) -> None:
        pause()  # otherwise a step with only markers would take long
        header = read_header(batches, position)
        producer_id = header.producer_id
        if header.is_control:
            opened = self._open.pop(producer_id, None)
            marker = read_marker(batches, position, header)
            if opened and marker and marker.control_type is ControlRecordType.ABORT:
                _, first_offset = opened
                extent.aborted.add(
                    producer_id=producer_id,
                    first_offset=first_offset,
                    last_offset=header.last_offset,
                )
        elif header.record_count:  # compaction keeps empty batches, and may remove their markers
            _, first_offset = self._open.get(producer_id, (0, header.base_offset))
            self._open[producer_id] = (header.producer_epoch, first_offset)

    def _update_open_transactions(self) -> None:
        listed = self.partition.open_transactions
        del listed[:]
        for producer_id, (producer_epoch, first_offset) in self._open.items():
            listed.add(
                producer_id=producer_id, producer_epoch=producer_epoch, first_offset=first_offset
            )


def _out_of_order_error(base_offset: int) -> DecodeError:
    return DecodeError(f"the batch at offset {base_offset} is out of order")


def extent_retention_start_ms(extent: Extent, *, counts_arrival: bool) -> int:
    """Return the time from which the age of an extent counts (SAFETY.md, rule 73)."""
    if counts_arrival or extent.max_timestamp < 0:
        return extent.retention_timestamp_ms
    return extent.max_timestamp


def set_first_aborted_offset(extent: Extent) -> None:
    if extent.aborted:
        extent.first_aborted_offset = min(aborted.first_offset for aborted in extent.aborted)


def extent_truncated_at(extent: Extent, batches: bytes, offset: int) -> Extent | None:
    """Return the part of an extent whose `batches` end at or below `offset`, or None if there is no
    such batch.
    """
    size = 0
    for position, header in paced(iter_headers(batches)):
        if header.next_offset <= offset:
            size = position + header.size
    if not size:
        return None
    part = ExtentScanner(extent.base_offset, offset).add(
        batches[:size], extent.retention_timestamp_ms
    )
    part.end_offset = offset  # as after compaction, if the offset lies in a batch
    part.location.CopyFrom(extent.location)
    part.location.size, part.location.crc32c = size, crc32c(batches[:size])
    part.aborted.extend(aborted for aborted in extent.aborted if aborted.last_offset < offset)
    set_first_aborted_offset(part)
    return part


def _new_buffer(size: int) -> mmap.mmap:
    """Return a page-aligned buffer. Only the memory pages that are written use memory."""
    return mmap.mmap(-1, size, mmap.MAP_PRIVATE)


class SpareBuffers:
    """Keeps the buffers of stored objects for reuse.

    The kernel needs five times as long to provide new memory as to copy into it.
    """

    def __init__(self) -> None:
        self._buffers: list[mmap.mmap] = []
        self._expiry: asyncio.TimerHandle | None = None

    def take(self, size: int) -> mmap.mmap:
        """Return a spare buffer of at least `size` bytes, or a new one."""
        if self._buffers and len(self._buffers[-1]) >= size:
            return self._buffers.pop()
        buffer = _new_buffer(size)
        prefer_huge_pages(buffer)
        return buffer

    def keep(self, buffer: mmap.mmap) -> None:
        """Keep a buffer for reuse. Nothing else may use the buffer afterwards."""
        self._buffers = [*self._buffers[-1:], buffer]
        if self._expiry is not None:
            self._expiry.cancel()
        self._expiry = asyncio.get_running_loop().call_later(
            _SPARE_BUFFER_KEEP_SECONDS, self._buffers.clear
        )


class ObjectPacker:
    """Collects bytes into objects. One object is stored while the next one fills.

    The locations are valid only after `finish`. All methods may raise StoreError.
    """

    def __init__(
        self, store: Store, new_key: Callable[[], str], spare: SpareBuffers | None = None
    ) -> None:
        self.size = 0
        """The size of the object that is being filled."""
        self._store = store
        share_bytes = (
            budget.byte_limit_for(BufferKind.ARCHIVE_UPLOADS) // 4
        )  # two packers, two objects each
        self._object_bytes_max = min(store.object_bytes_max, share_bytes)
        self._new_key = new_key
        self._spare = spare
        self._key = ""
        self._buffer: mmap.mmap | None = None
        self._upload_task: asyncio.Task[None] | None = None

    async def add(self, data: bytes) -> Location:
        (await self.reserve(len(data)))[:] = data
        return self.commit_reserved_bytes(len(data), crc32c(data))

    async def reserve(self, size: int) -> memoryview:
        """Return the memory for the next `size` bytes. Fill it and call `commit_reserved_bytes`, or
        discard it.
        """
        if self.size + size > self._object_bytes_max:
            await self.end_object()
        if self._buffer is None:
            capacity = max(size, self._object_bytes_max)
            self._buffer = self._spare.take(capacity) if self._spare else _new_buffer(capacity)
        return memoryview(self._buffer)[self.size : self.size + size]

    def commit_reserved_bytes(self, size: int, crc: int) -> Location:
        """Add the bytes that were written into the memory from `reserve`, and return their
        location.
        """
        self._key = self._key or self._new_key()
        position, self.size = self.size, self.size + size
        return Location(key=self._key, position=position, size=size, crc32c=crc)

    async def end_object(self) -> None:
        """Begin to store the current object in the background.

        The next bytes begin a new object.
        """
        if self._key and self._buffer is not None:
            await self._wait_for_upload()
            self._upload_task = asyncio.create_task(self._put(self._key, self._buffer, self.size))
        self._key, self._buffer, self.size = "", None, 0

    async def finish(self) -> None:
        """Store the last object, and wait until all objects are stored."""
        await self.end_object()
        await self._wait_for_upload()

    def close(self) -> None:
        """Abandon what is not stored yet."""
        # Fetch a finished task's exception, so that asyncio does not log it as never retrieved.
        if self._upload_task is not None and not self._upload_task.cancel():
            _ = self._upload_task.cancelled() or self._upload_task.exception()

    async def _wait_for_upload(self) -> None:
        if self._upload_task is not None:
            await self._upload_task

    async def _put(self, key: str, buffer: mmap.mmap, size: int) -> None:
        attempts = await put(self._store, key, [memoryview(buffer)[:size]])
        # An attempt that timed out may still be writing. Reusing the buffer would damage the
        # object.
        if attempts == 1 and self._spare is not None:
            self._spare.keep(buffer)


async def put(store: Store, key: str, parts: Sequence[Buffer]) -> int:
    """Store an object, and return the number of attempts. Every attempt sends the same key and
    content.
    """
    for attempt in range(1, PUT_ATTEMPTS):
        with contextlib.suppress(StoreError):
            await store.put(key, parts)
            return attempt
        await asyncio.sleep(0.1 * attempt)
    await store.put(key, parts)
    return PUT_ATTEMPTS


async def store_page(run: Sequence[Extent], packer: ObjectPacker) -> Extent:
    """Store a page with these extents, and return the manifest entry that refers to it."""
    first_aborted_offsets = [extent.first_aborted_offset for extent in run if extent.aborted]
    return Extent(
        base_offset=run[0].base_offset,
        end_offset=run[-1].end_offset,
        location=await packer.add(Page(extents=run).SerializeToString()),
        is_page=True,
        records_bytes=sum(extent.records_bytes for extent in run),
        max_timestamp=max(extent.max_timestamp for extent in run),
        retention_timestamp_ms=max(extent.retention_timestamp_ms for extent in run),
        first_aborted_offset=min(first_aborted_offsets, default=None),
    )


async def move_extents_to_pages(partition: Partition, packer: ObjectPacker, kept: int = 0) -> None:
    """Replace each run of PAGE_EXTENTS extents with a page. The last `kept` extents stay."""
    extents = partition.extents
    first = len(extents)
    while first and not extents[first - 1].is_page:
        first -= 1
    count = (len(extents) - first - kept) // PAGE_EXTENTS
    if count <= 0:
        return
    entries = []
    end = first + count * PAGE_EXTENTS
    for number in range(first, end, PAGE_EXTENTS):
        entries.append(await store_page(extents[number : number + PAGE_EXTENTS], packer))
    rest = Page(extents=extents[end:])
    del extents[first:]
    extents.extend([*entries, *rest.extents])
