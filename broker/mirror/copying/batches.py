"""Converts the batches fetched from a mirrored cluster for the local log.

The module does no I/O, and decompresses nothing. A *piece* is the part of a response that is
written in one append.

- Each batch gets the local leader epoch.
- Each producer id is renumbered. Otherwise the log would mistake the first batches of a local
  producer with the same id for retries, and acknowledge them without an append.
- An empty batch fills each gap. Storage expects gaps only in compacted topics, but a source topic
  also has gaps if it was compacted in the past.
"""

from __future__ import annotations

from collections.abc import Container
from dataclasses import dataclass, field
from itertools import islice
from struct import Struct
from typing import Final

from crc32c import crc32c

from ottla.core.errors import DecodeError
from ottla.record.batch import (
    ATTRIBUTES_POSITION,
    CRC_POSITION,
    HEADER_SIZE,
    LENGTH_OVERHEAD,
    MAGIC,
    MAGIC_POSITION,
    BatchHeader,
    crc_matches,
    patch_offset_and_epoch,
    whole_batches,
)
from ottla.record.build import empty_batch
from ottla.record.compression import Buffer
from storage.producers.state import DERIVED_ID_MIN, MIRRORED_ID_MIN
from storage.segments.indexes import RELATIVE_OFFSET_MAX

APPEND_BYTES_MAX: Final = 1 << 20
APPEND_BATCHES_MAX: Final = 512
"""This limit and APPEND_BYTES_MAX bound the work in one iteration of the event loop. A batch that
`_add_batches_fast` does not handle counts twice.
"""
BATCH_BYTES_MAX: Final = 100 << 20
"""The largest batch that followers accept. `max.message.bytes` does not apply to a copy."""
GAP_OFFSETS_MAX: Final = 1 << 40
"""The largest gap that is filled, in offsets. A gap needs a segment for each 2**31 offsets."""
_PRODUCER_ID_POSITION: Final = 43
_MIRRORED_ID_BYTE_POSITION: Final = _PRODUCER_ID_POSITION + 1
"""`renumber_producer_id` changes an id below MIRRORED_ID_MIN only in this byte, from 0 to 1."""
_PRODUCER_ID_STRUCT: Final = Struct(">q")
_CRC_STRUCT: Final = Struct(">I")
_HEADER_FIELDS_STRUCT: Final = Struct(">qiibI2xi16xq6xi")
"""Base offset, length, leader epoch, magic, CRC, last offset delta, producer id, record count."""
_EPOCH_MAGIC_CRC_STRUCT: Final = Struct(">ibI")
"""The adjacent header fields leader epoch, magic and CRC."""


class CannotCopy(Exception):
    """The topic must stop, because no retry helps. The message is the reason for the operator."""


@dataclass(slots=True)
class CopiedBatches:
    """The batches of one append."""

    end_offset: int
    batches: bytearray = field(default_factory=bytearray)
    source_bytes: int = 0
    """How much of the source's data this piece has consumed."""
    source_leader_epoch: int = -1
    """The leader epoch of the last batch at the source."""
    record_count: int = 0


def renumber_producer_id(producer_id: int) -> int:
    """Return the id that a source's producer has in the copy. No two ids have the same result.

    If a mirror is itself mirrored, each step adds MIRRORED_ID_MIN. Ids from DERIVED_ID_MIN upwards
    stay unchanged. Restores and HTTP idempotency keys use those ids, and no controller allocates
    them.
    """
    if 0 <= producer_id < DERIVED_ID_MIN:
        return (producer_id + MIRRORED_ID_MIN) % DERIVED_ID_MIN
    return producer_id


def first_offset(data: Buffer) -> int | None:
    """Return the base offset of the first whole batch, or None if there is no whole batch.

    Raises CannotCopy or DecodeError.
    """
    if len(data) > MAGIC_POSITION and data[MAGIC_POSITION] < 2:
        raise CannotCopy(
            f"offset {int.from_bytes(data[:8])} has a message format from before Kafka 0.11, which "
            "Ottla does not store. Exclude the topic, or copy it anew when the source has deleted "
            "these records"
        )
    return next((header.base_offset for _, header in whole_batches(data)), None)


def build_gap_batches(base_offset: int, end_offset: int, leader_epoch: int) -> bytearray:
    """Return empty batches for [base_offset, end_offset).

    Raises CannotCopy beyond GAP_OFFSETS_MAX.
    """
    if end_offset - base_offset > GAP_OFFSETS_MAX:
        raise CannotCopy(
            f"the source skips from offset {base_offset} to {end_offset}. Check its log for damage"
        )
    return bytearray().join(
        empty_batch(offset, min(offset + RELATIVE_OFFSET_MAX, end_offset) - 1, leader_epoch)
        for offset in range(base_offset, end_offset, RELATIVE_OFFSET_MAX)
    )


def convert_batches(
    data: memoryview, offset: int, *, source_end: int, leader_epoch: int, open_ids: Container[int]
) -> CopiedBatches:
    """Convert the first batches of `data` for a log that ends at `offset`.

    `source_end` is the source's high watermark. `open_ids` are the producers with an open
    transaction in the log. The conversion stops before a batch that is damaged or cannot be copied.
    If no batch was converted before that batch, the function raises DecodeError or CannotCopy.
    """
    piece = CopiedBatches(offset)
    batches_left = (
        APPEND_BATCHES_MAX - _add_batches_fast(piece, data, source_end, leader_epoch)
    ) // 2
    try:
        for position, header in islice(whole_batches(data, piece.source_bytes), batches_left):
            is_full = piece.batches and position + header.size > APPEND_BYTES_MAX
            if is_full or header.next_offset > source_end:
                break
            if header.last_offset_delta < 0 or not crc_matches(data, position, header):
                raise DecodeError(f"the batch at offset {header.base_offset} has a wrong CRC")
            if header.next_offset > offset or piece.batches:
                _add_batch(
                    piece, data[position : position + header.size], header, leader_epoch, open_ids
                )
            piece.source_bytes = position + header.size
    except DecodeError, CannotCopy:
        if not piece.batches:
            raise
    return piece


def _add_batches_fast(
    piece: CopiedBatches, data: memoryview, source_end: int, leader_epoch: int
) -> int:
    """Fill an empty piece with the leading batches that need no special handling.

    Such a batch is intact, follows its predecessor without a gap, and does not need
    `_local_producer_id`. Returns the number of added batches. A small batch costs half as much here
    as with `_add_batch`.
    """
    out, size, unpack = (
        piece.batches,
        min(len(data), APPEND_BYTES_MAX),
        _HEADER_FIELDS_STRUCT.unpack_from,
    )
    offset, source_epoch = piece.end_offset, piece.source_leader_epoch
    start = batch_count = record_count = 0
    while batch_count < APPEND_BATCHES_MAX and start + HEADER_SIZE <= size:
        base_offset, length, epoch, magic, crc, last_offset_delta, producer_id, count = unpack(
            data, start
        )
        end, crc_start = start + LENGTH_OVERHEAD + length, start + ATTRIBUTES_POSITION
        if not (
            magic == MAGIC
            and start + HEADER_SIZE <= end <= size
            and offset == base_offset <= base_offset + last_offset_delta < source_end
            and producer_id < MIRRORED_ID_MIN
            and crc == crc32c(data[crc_start:end])
        ):
            break
        out += data[start:end]
        if producer_id >= 0:
            out[start + _MIRRORED_ID_BYTE_POSITION] = 1
            crc = crc32c(out[crc_start:])
        _EPOCH_MAGIC_CRC_STRUCT.pack_into(out, start + LENGTH_OVERHEAD, leader_epoch, magic, crc)
        start, offset, source_epoch = end, base_offset + last_offset_delta + 1, epoch
        batch_count += 1
        record_count += count
    piece.end_offset, piece.source_leader_epoch = offset, source_epoch
    piece.source_bytes, piece.record_count = start, record_count
    return batch_count


def _add_batch(
    piece: CopiedBatches,
    batch: memoryview,
    header: BatchHeader,
    leader_epoch: int,
    open_ids: Container[int],
) -> None:
    """Add one batch to the piece, with the local leader epoch and producer id.

    Fill any gap before it.
    """
    out, base_offset = piece.batches, header.base_offset
    if header.size > BATCH_BYTES_MAX:
        raise CannotCopy(
            f"the batch at offset {base_offset} has {header.size:,} bytes, and Ottla replicates at "
            f"most {BATCH_BYTES_MAX:,}. Exclude the topic"
        )
    if base_offset < piece.end_offset:
        if header.record_count or header.next_offset <= piece.end_offset:
            raise DecodeError(f"the batch at offset {base_offset} overlaps the one before it")
        out += build_gap_batches(piece.end_offset, header.next_offset, leader_epoch)
    else:
        if base_offset > piece.end_offset:
            out += build_gap_batches(piece.end_offset, base_offset, leader_epoch)
        start = len(out)
        out += batch
        patch_offset_and_epoch(out, start, base_offset=base_offset, leader_epoch=leader_epoch)
        if header.producer_id >= 0:
            _PRODUCER_ID_STRUCT.pack_into(
                out, start + _PRODUCER_ID_POSITION, _local_producer_id(header, open_ids)
            )
            crc = crc32c(memoryview(out)[start + ATTRIBUTES_POSITION :])
            _CRC_STRUCT.pack_into(out, start + CRC_POSITION, crc)
    piece.end_offset, piece.source_leader_epoch = header.next_offset, header.leader_epoch
    piece.record_count += header.record_count


def _local_producer_id(header: BatchHeader, open_ids: Container[int]) -> int:
    """Return the producer id that this batch gets in the copy.

    A transaction that is open in the copy keeps its id, even if the source has changed the id.
    """
    producer_id = header.producer_id
    if producer_id >= MIRRORED_ID_MIN and header.is_transactional:
        if producer_id >= DERIVED_ID_MIN:  # the source was restored from its backup
            if (earlier_id := renumber_producer_id(producer_id - DERIVED_ID_MIN)) in open_ids:
                return earlier_id
        elif (own_id := producer_id - MIRRORED_ID_MIN) < MIRRORED_ID_MIN and own_id in open_ids:
            # The link was reversed, so this transaction began in this cluster. The batch comes from
            # the other cluster's failover, which has aborted the transaction.
            return own_id
    return renumber_producer_id(producer_id)
