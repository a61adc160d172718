"""Builds the folder of a restored replica from archived batches. Everything here blocks.

A `SeededLogBuilder` is such a log while it is built from *extents*, the archive's ranges of
batches. The log is written into a temporary folder that is named like a deleted log, so after a
crash the next start removes the folder. `install` then makes the folder the replica's log, in this
order:

1. Sync the files.
2. Commit the checkpoints: recovery point, log start, epochs, producers, and the high watermark at
   the log end. The log therefore opens without a scan.
3. Rename the folder, and sync its directory.

The records depend only on the manifest, so all replicas of a partition get the same bytes.

A producer id of the old cluster may belong to another producer in the new cluster. A log that
remembered the id would mistake the new producer's first batches for retries, and acknowledge them
without appending. Downloaded batches therefore get *derived* ids, from DERIVED_ID_MIN on, which no
controller allocates.
"""

from __future__ import annotations

import contextlib
import os
import random
from collections.abc import Iterable
from struct import Struct
from typing import Final

from crc32c import crc32c

from ottla.core.clock import Clock
from ottla.core.errors import DecodeError, ErrorCode, ProtocolError
from ottla.core.identifiers import Uuid, random_uuid
from ottla.record.batch import (
    ATTRIBUTES_POSITION,
    CRC_POSITION,
    HEADER_SIZE,
    LENGTH_OVERHEAD,
    MAGIC,
    iter_headers,
    patch_offset_and_epoch,
)
from ottla.record.build import empty_batch
from ottla.record.control import end_transaction_batch
from storage import names
from storage.archive.headers import raise_invalid_batch
from storage.archive.lost_markers import lost_abort_markers
from storage.archive.store import DamagedObject
from storage.checkpoints.cache import Checkpoints, MemoryStore
from storage.config import LogConfig
from storage.directories import marks
from storage.directories.directory import LogDirectory, StopState
from storage.directories.free_space import FreeSpace
from storage.errors import DiskFull
from storage.generated.archive_pb2 import Extent
from storage.log.log import Log
from storage.manager.manager import LogManager
from storage.producers.state import DERIVED_ID_MIN
from storage.vfs import OpenMode, write_all

SEEDING_FOLDER_SUFFIX: Final = "-seeding" + names.DELETE_FOLDER_SUFFIX
_PRODUCER_ID_POSITION: Final = 43
_DERIVED_PRODUCER_ID_BIT: Final = DERIVED_ID_MIN >> 56
"""The bit that marks a derived id, in the first byte of a producer id."""
# Base offset, length, magic, CRC, last offset delta, producer id.
_PRODUCER_ID_REWRITE_STRUCT: Final = Struct(">qi4xbI2xi16xq")
_CRC_STRUCT: Final = Struct(">I")
_BAD_BATCH_ERRORS: Final = (ErrorCode.CORRUPT_MESSAGE, ErrorCode.OFFSET_OUT_OF_RANGE)


class SeededLogBuilder:
    """One replica's log while it is built. One thread at a time uses it.

    Methods raise OSError or KAFKA_STORAGE_ERROR if the disk fails or is full. End with `discard`.
    """

    def __init__(
        self, logs: LogManager, clock: Clock, topic: str, index: int, topic_id: Uuid
    ) -> None:
        self._logs = logs
        self._clock = clock
        self._topic, self._index, self._topic_id = topic, index, topic_id
        self._directory = logs.opener.choose_directory(topic, index)
        name = names.retired_folder_name(
            topic, index, random_uuid(random.SystemRandom()), SEEDING_FOLDER_SUFFIX
        )
        self._folder = os.path.join(self._directory.path, name)
        self._checkpoints = Checkpoints(MemoryStore())
        self._log: Log

    def begin(self, config: LogConfig, start_offset: int, size: int) -> None:
        """Create an empty log at `start_offset`, if the disk has room for `size` bytes."""
        target_directory, vfs = self._directory, self._logs.vfs
        target_directory.check_online()
        # This new LogDirectory has no writer, so the log writes in the calling thread.
        space = FreeSpace(
            target_directory.path,
            measure=target_directory.free_space.measure,
            reserve=target_directory.free_space.reserve,
        )
        # Refuse if the disk counts as full, or if the log does not fit above the reserve.
        if space.note(space.measure()) or space.free - space.reserve < size:
            raise DiskFull(f"the disk of {target_directory.path} has no room for {size:,} bytes")
        directory = LogDirectory(
            target_directory.path,
            target_directory.directory_id,
            StopState.UNCLEAN,
            free_space=space,
        )
        directory.running, directory.has_manifests = True, target_directory.has_manifests
        directory.has_blocks = target_directory.has_blocks
        vfs.mkdirs(self._folder)
        file = vfs.open(os.path.join(self._folder, names.PARTITION_METADATA), OpenMode.CREATE_NEW)
        write_all(file, marks.partition_metadata_text(self._topic_id))
        self._log = Log(
            topic=self._topic,
            topic_id=self._topic_id,
            partition=self._index,
            directory=directory,
            folder=self._folder,
            config=config,
            clock=self._clock,
            vfs=vfs,
            checkpoints=self._checkpoints,
        )
        if start_offset:
            self._log.reset_to(start_offset)
            self._log.advance_log_start(start_offset)

    def append(self, key: str, data: bytes) -> None:
        """Append the batches of an extent of the object `key`. Raises DamagedObject."""
        try:
            if batches := with_derived_producer_ids(data, self._log.log_end_offset):
                self._log.append_as_follower(memoryview(batches), is_checked=True)
        except DecodeError as error:
            raise DamagedObject(key, f"has a damaged batch: {error}") from error
        except ProtocolError as error:
            if error.code not in _BAD_BATCH_ERRORS:
                raise
            raise DamagedObject(key, f"does not continue its log: {error.message}") from error

    def append_lost_abort_markers(self, extent: Extent) -> None:
        """Append the ABORT markers that `extent` has lost. Call this after `append`.

        `ottla backup repair` may have extended the extent's offsets to cover a lost object. The
        markers in that object are then recreated.
        """
        log = self._log
        markers = lost_abort_markers(log, extent, lambda _: log.last_epoch or 0, DERIVED_ID_MIN)
        if markers:
            log.append_as_follower(memoryview(markers))

    def extend_to(self, end_offset: int) -> None:
        """Close the gap that compaction left after the last batch."""
        log = self._log
        if log.log_end_offset < end_offset:
            # The filler keeps the last leader epoch. With a later epoch, a consumer at `end_offset`
            # would wrongly conclude that the log was truncated.
            filler = empty_batch(log.log_end_offset, end_offset - 1, log.last_epoch or 0)
            log.append_as_follower(memoryview(filler))

    def abort_open_transactions(
        self, archived: Iterable[int], leader_epoch: int, timestamp_ms: int
    ) -> None:
        """Abort the transactions that are open in this log, and those of the producer ids in
        `archived`, whose batches stay in the archive."""
        log = self._log
        open_producer_ids = (
            i for i, p in log.producers.items() if p.transaction_first_offset is not None
        )
        for producer_id in sorted({*archived, *open_producer_ids}):
            # An unknown producer gets epoch 0, so that the marker cannot fence a live producer that
            # has the same id.
            producer = log.producers.get(producer_id)
            producer_epoch = 0 if producer is None else producer.producer_epoch
            marker = end_transaction_batch(
                producer_id, producer_epoch, 0, is_commit=False, timestamp_ms=timestamp_ms
            )
            self.append_unarchived_batch(marker, leader_epoch)

    def append_unarchived_batch(self, batch: bytearray, leader_epoch: int) -> None:
        """Append a batch that the archive does not have."""
        log = self._log
        leader_epoch = max(leader_epoch, log.last_epoch or 0)
        patch_offset_and_epoch(batch, 0, base_offset=log.log_end_offset, leader_epoch=leader_epoch)
        log.append_as_follower(memoryview(batch))

    def install(self) -> None:
        """Rename the temporary folder to the replica's folder, unless that name is taken."""
        log, node_checkpoints = self._log, self._logs.checkpoints
        if log.active_segment.size:
            log.seal(log.active_segment)  # so that opening need not read this segment
        log.close()
        key, end_offset = log.key, log.log_end_offset
        previous, checkpoint = node_checkpoints.log(key), self._checkpoints.log(key)
        # If the existing checkpoint has a higher recovery point, this broker once had a longer log
        # and has lost it. Keep that checkpoint, so that opening the log reports the loss.
        if checkpoint is not None and (previous is None or previous.recovery_point <= end_offset):
            node_checkpoints.forget(key)
            node_checkpoints.set_log_checkpoint(key, checkpoint)
            node_checkpoints.note_high_watermark(key, end_offset)
            node_checkpoints.note_snapshot(key, end_offset, log.producers.encode())
            node_checkpoints.commit()
        self._logs.adopt(self._directory, self._folder, self._topic, self._index)

    def discard(self) -> None:
        """Remove the temporary folder, if it exists."""
        with contextlib.suppress(OSError):
            if self._logs.vfs.is_dir(self._folder):
                self._logs.vfs.rmtree(self._folder)


def with_derived_producer_ids(data: bytes, from_offset: int) -> bytearray:
    """Return the batches that end after `from_offset`, with new producer ids.

    Raises DecodeError if a batch is out of order or has a wrong CRC, which a new CRC would hide.
    """
    batches = bytearray(memoryview(data)[_first_missing_position(data, from_offset) :])
    view, size, unpack = memoryview(batches), len(batches), _PRODUCER_ID_REWRITE_STRUCT.unpack_from
    position = offset = 0
    while position <= size - HEADER_SIZE:
        base_offset, length, magic, crc, last_delta, producer_id = unpack(batches, position)
        end = position + LENGTH_OVERHEAD + length
        if magic != MAGIC or not position + HEADER_SIZE <= end <= size:
            break
        covered = view[position + ATTRIBUTES_POSITION : end]
        if crc32c(covered) != crc:
            raise DecodeError(f"the batch at offset {base_offset} has a wrong CRC")
        if base_offset < offset or last_delta < 0:
            raise DecodeError(f"the batch at offset {base_offset} is out of order")
        if 0 <= producer_id < DERIVED_ID_MIN:
            batches[position + _PRODUCER_ID_POSITION] |= _DERIVED_PRODUCER_ID_BIT
            _CRC_STRUCT.pack_into(batches, position + CRC_POSITION, crc32c(covered))
        position, offset = end, base_offset + last_delta + 1
    if position < size:
        raise_invalid_batch(batches, position)
    return batches


def _first_missing_position(data: bytes, from_offset: int) -> int:
    """Return the byte position of the first batch that a log ending at `from_offset` lacks."""
    for position, header in iter_headers(data):
        is_filler = not header.record_count and header.base_offset < from_offset
        if header.next_offset > from_offset and not is_filler:
            return position
    return len(data)
