"""Checks every batch before its append. Pure; does not decompress data.

The checks are Kafka's rules for message format 2 (SAFETY.md, rule 19). `message_rules` checks the
records and the topic's rules. The producer state checks duplicates and sequences, before any byte
of the batch is changed.

An *internal* batch is written by this broker's group or transaction coordinator. A *run* is a
sequence of batches of one leader epoch, which a checksum has already verified and which are
appended together.
"""

from __future__ import annotations

from struct import Struct
from typing import TypeAlias

from crc32c import crc32c

from ottla.core.errors import DecodeError, ErrorCode, ProtocolError
from ottla.record.batch import (
    ATTRIBUTES_POSITION,
    COMPRESSION_MASK,
    CONTROL_BIT,
    DELETE_HORIZON_BIT,
    HEADER_SIZE,
    LOG_APPEND_TIME_BIT,
    MAGIC,
    MAGIC_POSITION,
    MAX_TIMESTAMP_POSITION,
    TRANSACTIONAL_BIT,
    BatchHeader,
    read_header,
)
from ottla.record.compression import Compression
from ottla.record.frames import check_frame
from storage.config import LogConfig
from storage.producers.markers import Marker, read_marker
from storage.producers.state import BATCHES_KEPT_PER_PRODUCER
from storage.segments.runs import BatchRun, read_batch_run

CheckedBatch: TypeAlias = tuple[int, BatchHeader, Marker | None]
"""The position of a batch in its buffer, its header, and the marker in it."""

INLINE_CRC_BYTES_MAX = 4 << 20
"""The CRC of a larger batch is computed in a thread."""
_ATTRIBUTES_AND_MAX_TIMESTAMP = Struct(
    f">{ATTRIBUTES_POSITION}xh{MAX_TIMESTAMP_POSITION - ATTRIBUTES_POSITION - 2}xq"
)
_CODEC_ID_MAX = max(Compression)
_BROKER_ONLY_ATTRIBUTE_BITS = CONTROL_BIT | LOG_APPEND_TIME_BIT | DELETE_HORIZON_BIT


def validate_batch(batch: memoryview, config: LogConfig, *, internal: bool) -> BatchHeader:
    """Check a client's or coordinator's batch, and return its header.

    `batch` must hold exactly one batch. `internal` means that one of this broker's coordinators
    wrote it; only they may write control batches. Raises ProtocolError with one of these codes:

    - CORRUPT_MESSAGE: the batch is incomplete, or its CRC is wrong.
    - INVALID_RECORD: another magic (as in Kafka from Produce version 3 on), more than one batch, a
      control batch of a client, an impossible record count, a missing sequence or producer id, or
      compressed records of a client that `check_frame` refuses.
    - INVALID_TIMESTAMP: the batch claims to have the broker's timestamps.
    - MESSAGE_TOO_LARGE: the batch is larger than `max.message.bytes`.
    - RECORD_LIST_TOO_LARGE: the batch is larger than `segment.bytes`.
    - UNSUPPORTED_COMPRESSION_TYPE: the codec does not exist.
    """
    try:
        header = read_header(batch)
    except DecodeError as error:
        other_magic = len(batch) > MAGIC_POSITION and batch[MAGIC_POSITION] != MAGIC
        code = ErrorCode.INVALID_RECORD if other_magic else ErrorCode.CORRUPT_MESSAGE
        raise ProtocolError(code, str(error)) from error
    if header.size != len(batch):
        raise _not_one_batch_error(header, len(batch))
    check_size(header.size, config)
    if crc32c(batch[ATTRIBUTES_POSITION:]) != header.crc:
        raise ProtocolError(ErrorCode.CORRUPT_MESSAGE, "the CRC of a batch is wrong")
    count = header.record_count
    if count < 1 or header.last_offset_delta != count - 1:
        raise ProtocolError(
            ErrorCode.INVALID_RECORD,
            f"a batch of {count} records whose last offset delta is {header.last_offset_delta}",
        )
    attributes = header.attributes
    if attributes & COMPRESSION_MASK > _CODEC_ID_MAX:
        raise ProtocolError(
            ErrorCode.UNSUPPORTED_COMPRESSION_TYPE,
            f"compression type {attributes & COMPRESSION_MASK} does not exist",
        )
    if not internal and attributes & _BROKER_ONLY_ATTRIBUTE_BITS:
        raise _broker_only_attribute_error(attributes)
    if header.producer_id < 0 or header.producer_epoch < 0 or header.base_sequence < 0:
        _check_batch_without_sequence(header, internal=internal)
    if attributes & COMPRESSION_MASK and not internal:
        try:
            check_frame(batch[HEADER_SIZE:], attributes & COMPRESSION_MASK)
        except DecodeError as error:
            raise ProtocolError(ErrorCode.INVALID_RECORD, str(error)) from error
    return header


def must_read_records(header: BatchHeader, config: LogConfig, timestamp_ms: int) -> bool:
    """Whether a rule of the topic needs the records of a batch, because the header cannot decide.

    The broker's own writers, such as the audit log, skip `apply_topic_rules` otherwise. The Produce
    handler never does.

    `config.unread_ahead_ms_max` is how far a batch's timestamp may lie ahead of the broker's time
    without its records being read.
    """
    if header.max_timestamp - timestamp_ms > config.unread_ahead_ms_max:
        return True
    return config.codec is not None and config.codec != header.attributes & COMPRESSION_MASK


def needs_slow_preparation(batch: memoryview, config: LogConfig, timestamp_ms: int) -> bool:
    """Whether `message_rules.prepare` may take long even for a few records, so that the caller
    must be able to pause. The batch need not be validated yet.
    """
    if len(batch) < HEADER_SIZE:
        return False
    attributes, max_timestamp = _ATTRIBUTES_AND_MAX_TIMESTAMP.unpack_from(batch)
    is_far_ahead = max_timestamp - timestamp_ms > config.unread_ahead_ms_max
    has_other_codec = config.codec is not None and config.codec != attributes & COMPRESSION_MASK
    return len(batch) > INLINE_CRC_BYTES_MAX or is_far_ahead or has_other_codec


def _check_batch_without_sequence(header: BatchHeader, *, internal: bool) -> None:
    if header.producer_id < 0:
        if header.attributes & TRANSACTIONAL_BIT:
            raise ProtocolError(
                ErrorCode.INVALID_RECORD, "a transactional batch without producer id"
            )
        return
    # The transactional batches of a coordinator belong to no producer, and have no sequence.
    may_lack_sequence = header.is_control or (internal and header.is_transactional)
    if header.producer_epoch < 0 or not may_lack_sequence:
        raise ProtocolError(
            ErrorCode.INVALID_RECORD,
            f"producer {header.producer_id} sent sequence {header.base_sequence} "
            f"of epoch {header.producer_epoch}",
        )


def _not_one_batch_error(header: BatchHeader, size: int) -> ProtocolError:
    if header.size > size:
        return ProtocolError(
            ErrorCode.CORRUPT_MESSAGE, f"received {size} of the {header.size} bytes of a batch"
        )
    return ProtocolError(
        ErrorCode.INVALID_RECORD, "a partition's records must be exactly one batch"
    )


def _broker_only_attribute_error(attributes: int) -> ProtocolError:
    if attributes & CONTROL_BIT:
        return ProtocolError(ErrorCode.INVALID_RECORD, "clients may not write control batches")
    if attributes & LOG_APPEND_TIME_BIT:
        return ProtocolError(
            ErrorCode.INVALID_TIMESTAMP, "only the broker may set append times as timestamps"
        )
    return ProtocolError(ErrorCode.INVALID_RECORD, "only compaction sets a delete horizon")


def check_size(size: int, config: LogConfig) -> None:
    """Check the size of a batch.

    Raises MESSAGE_TOO_LARGE above `max.message.bytes`, and RECORD_LIST_TOO_LARGE above
    `segment.bytes`.
    """
    if size > config.max_message_bytes:
        raise ProtocolError(
            ErrorCode.MESSAGE_TOO_LARGE,
            f"a batch of {size} bytes; max.message.bytes is {config.max_message_bytes}",
        )
    if size > config.segment_bytes:
        raise ProtocolError(
            ErrorCode.RECORD_LIST_TOO_LARGE,
            f"a batch of {size} bytes; segment.bytes is {config.segment_bytes}",
        )


def parse_marker(batch: memoryview, header: BatchHeader) -> Marker | None:
    """Return the transaction marker in a control batch.

    Raises INVALID_RECORD if it is malformed.
    """
    try:
        return read_marker(batch, 0, header)
    except DecodeError as error:
        raise ProtocolError(ErrorCode.INVALID_RECORD, str(error)) from error


def check_replicated(
    batches: memoryview, expected_offset: int, leader_epoch: int, name: str
) -> list[CheckedBatch]:
    """Check batches from the leader.

    `expected_offset` is the log end. `leader_epoch` is the newest epoch in the log, or -1 if there
    is none. Offsets may have gaps, since the leader's log may be compacted.

    Raises OFFSET_OUT_OF_RANGE if a batch begins below the log end or below the end of the batch
    before it. Raises CORRUPT_MESSAGE if a batch is incomplete, has a wrong CRC, or has a lower
    leader epoch than the one before it.
    """
    checked = []
    position, size = 0, len(batches)
    try:
        while position < size:
            header = read_header(batches, position)
            end = position + header.size
            if end > size:
                raise DecodeError(f"the batch at offset {expected_offset} is incomplete")
            if header.base_offset < expected_offset:
                raise ProtocolError(
                    ErrorCode.OFFSET_OUT_OF_RANGE,
                    f"{name}: got offset {header.base_offset}, expected {expected_offset}",
                )
            crc = crc32c(batches[position + ATTRIBUTES_POSITION : end])
            if header.last_offset_delta < 0 or crc != header.crc:
                raise DecodeError(f"the batch at offset {expected_offset} is damaged")
            if header.leader_epoch < leader_epoch:
                raise DecodeError(
                    f"offset {expected_offset} has leader epoch {header.leader_epoch} "
                    f"after {leader_epoch}"
                )
            leader_epoch = header.leader_epoch
            is_control = header.attributes & CONTROL_BIT
            marker = read_marker(batches, position, header) if is_control else None
            checked.append((position, header, marker))
            expected_offset = header.base_offset + header.last_offset_delta + 1
            position = end
    except DecodeError as error:
        raise ProtocolError(ErrorCode.CORRUPT_MESSAGE, f"{name}: {error}") from error
    return checked


def first_header(batches: memoryview, name: str) -> BatchHeader:
    """Return the header of the first batch. Raises CORRUPT_MESSAGE if it is invalid."""
    try:
        return read_header(batches)
    except DecodeError as error:
        raise ProtocolError(ErrorCode.CORRUPT_MESSAGE, f"{name}: {error}") from error


def check_batch_run(
    batches: memoryview,
    expected_offset: int,
    leader_epoch: int,
    name: str,
    *,
    size_max: int,
    gap: int,
) -> tuple[BatchRun, list[CheckedBatch]]:
    """Check the first run of batches that a checksum has proved. The errors are those of
    `check_replicated`.

    Returns the run, and its batches that matter to the producer state. `read_batch_run` describes
    `size_max` and `gap`.
    """
    try:
        run = read_batch_run(batches, size_max, gap, BATCHES_KEPT_PER_PRODUCER)
        check_replicated(batches[: read_header(batches).size], expected_offset, leader_epoch, name)
        # Reject bad input here, before it breaks an invariant of this log.
        if run.last.next_offset <= expected_offset:
            raise DecodeError(f"a run from offset {expected_offset} on ends below its start")
        producer_batches: list[CheckedBatch] = []
        for position in run.producer_batch_positions:
            header = read_header(batches, position)
            is_control = header.attributes & CONTROL_BIT
            marker = read_marker(batches, position, header) if is_control else None
            producer_batches.append((position, header, marker))
    except DecodeError as error:
        raise ProtocolError(ErrorCode.CORRUPT_MESSAGE, f"{name}: {error}") from error
    return run, producer_batches
