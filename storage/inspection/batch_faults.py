"""Finds faults in a batch, by itself and compared with the batch before it. Pure."""

from __future__ import annotations

from collections.abc import Iterator

from ottla.core.errors import DecodeError
from ottla.record.batch import (
    COMPRESSION_MASK,
    CONTROL_BIT,
    DELETE_HORIZON_BIT,
    HEADER_SIZE,
    LOG_APPEND_TIME_BIT,
    NO_PRODUCER_ID,
    NO_SEQUENCE,
    TRANSACTIONAL_BIT,
    BatchHeader,
    iter_records,
)
from ottla.record.compression import Buffer, Compression
from ottla.record.frames import check_whole_frame

_KNOWN_ATTRIBUTE_BITS = (
    COMPRESSION_MASK | LOG_APPEND_TIME_BIT | TRANSACTIONAL_BIT | CONTROL_BIT | DELETE_HORIZON_BIT
)
_CODECS = frozenset(Compression)


def header_faults(header: BatchHeader, next_offset: int, last_epoch: int) -> Iterator[str]:
    """Yield the faults of a header.

    `next_offset` is the end of the batch before. `last_epoch` is its leader epoch, or -1.
    """
    if header.base_offset < next_offset:
        yield f"it begins at offset {header.base_offset}, but the log had reached {next_offset}"
    offset_count = header.last_offset_delta + 1
    if offset_count < 1:
        yield f"it ends at offset {header.last_offset}, before it begins"
    elif not 0 <= header.record_count <= offset_count:
        yield f"it claims {header.record_count} records in {offset_count} offsets"
    if header.leader_epoch < last_epoch:
        yield f"its leader epoch is {header.leader_epoch}, after {last_epoch}"
    if header.attributes & COMPRESSION_MASK not in _CODECS:
        yield f"its compression type {header.attributes & COMPRESSION_MASK} does not exist"
    if header.attributes & ~_KNOWN_ATTRIBUTE_BITS:
        yield f"its attributes {header.attributes:#06x} have unknown bits"
    if header.producer_id == NO_PRODUCER_ID:
        if header.is_transactional:
            yield "it is transactional but names no producer"
    elif header.producer_epoch < 0 or not _has_valid_sequence(header):
        yield (
            f"producer {header.producer_id} has epoch {header.producer_epoch} "
            f"and sequence {header.base_sequence}"
        )


def _has_valid_sequence(header: BatchHeader) -> bool:
    """Whether the batch has a valid sequence, or needs none.

    Transaction markers have no sequence. Neither have the consumer offsets that a group coordinator
    writes within a transaction. (Kafka's coordinator writes sequence 0 for these.)
    """
    if header.base_sequence == NO_SEQUENCE:
        return header.is_transactional or header.is_control
    return header.base_sequence >= 0


def record_faults(header: BatchHeader, data: Buffer) -> Iterator[str]:
    """Decompress a batch, and yield the faults of its records.

    Raises DecodeError if the records are unreadable.
    """
    last_offset = header.base_offset - 1
    largest_ms = -1
    for record in iter_records(data, 0, header):
        if record.offset <= last_offset:
            yield f"its record with offset {record.offset} comes after offset {last_offset}"
        last_offset = record.offset
        largest_ms = max(largest_ms, record.timestamp)
    if header.record_count and not header.log_append_time and largest_ms != header.max_timestamp:
        yield f"its largest timestamp is {largest_ms}; the header says {header.max_timestamp}"


def java_decompression_fault(header: BatchHeader, data: Buffer) -> str | None:
    """Return why Java clients cannot decompress a batch, even if Ottla can, or None if they can."""
    if header.record_count:  # nobody decompresses a batch that compaction has emptied
        try:
            check_whole_frame(memoryview(data)[HEADER_SIZE : header.size], header.compression)
        except DecodeError as error:
            return str(error)
    return None


def has_keyless_record(header: BatchHeader, data: Buffer) -> bool:
    """Whether a batch has a record without a key, which compaction removes.

    Returns False if the records cannot be read.
    """
    if header.is_control:
        return False
    try:
        return any(record.key is None for record in iter_records(data, 0, header))
    except DecodeError:
        return False
