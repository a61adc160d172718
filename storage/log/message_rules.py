"""Checks the records of a produced batch, and applies the topic's rules (SAFETY.md, rule 19).

As in Kafka, every record is read. That checks the number of records, the offset deltas 0, 1, 2 …,
and every length. It also corrects the header's max timestamp. The topic's rules are:

| rule | when |
|---|---|
| `message.timestamp.after.max.ms` and `message.timestamp.before.max.ms` | CreateTime |
| a key in every record | `cleanup.policy` contains compact |
| `compression.type` | it names another codec than the batch has |

The records may decompress to 128 MiB, or to `decompressed_bytes_max` if `must_read_records` holds.
Each record costs one or two microseconds if the loops are interpreted. Compressing them again
takes 4 to 30 ms per MB at the default levels, depending on the codec. The Produce handler therefore
calls `prepare` before the append, where other requests may run meanwhile. If the recompressed batch
does not decompress correctly, the original batch is stored.

If some records of a batch break a rule, the whole batch is refused. The response names these
records (KIP-467).

A `Pace` lets long work share the event loop: `pace.step` counts work and may pause for other
requests, and `pace.in_thread` runs a call in a thread.
"""

from __future__ import annotations

import logging
from dataclasses import dataclass
from functools import partial
from itertools import islice

from ottla.core.errors import DecodeError, ErrorCode, ProtocolError, RecordsRefused
from ottla.core.rate_limited_log import RateLimitedLogger
from ottla.record.batch import (
    COMPRESSION_MASK,
    HEADER_SIZE,
    BatchHeader,
    patch_max_timestamp,
)
from ottla.record.build import recompress
from ottla.record.compression import (
    DECOMPRESSED_BYTES_MAX,
    Buffer,
    Compression,
    RewriteError,
    TooLarge,
)
from ottla.record.spans import iter_spans
from ottla.record.walk import NO_TIMESTAMP
from storage.config import LogConfig, TimestampType
from storage.log.decompression import check_decompressed
from storage.log.validation import (
    INLINE_CRC_BYTES_MAX,
    check_size,
    must_read_records,
    validate_batch,
)
from storage.loops.records import check_records
from storage.process.slicing import NEVER_PAUSING_PACE, Pace
from storage.process.threads import codec_pool

logger = logging.getLogger(__name__)
_codec_failure_log = RateLimitedLogger(logger, keys_max=len(Compression))

_INLINE_COMPRESSION_BYTES_MAX = 8 << 10
"""Records with more bytes than this are compressed in a thread."""
_DECOMPRESSION_RATIO_MAX = 16
_DECOMPRESSION_LIMIT_BASE_BYTES_MIN = 1 << 20
_RECORD_ERRORS_MAX = 1_000
"""The largest number of refused records that the response names for one batch."""
_RECORDS_SEARCHED_MAX = 100_000
"""The most records of a rejected batch that are searched for errors to report.

This search costs far more for each record than the first pass (`check_records`).
"""


@dataclass(slots=True)
class PreparedBatch:
    """A client's validated batch, with the result or the error of `apply_topic_rules` for it."""

    header: BatchHeader
    outcome: memoryview | ProtocolError

    def result(self) -> memoryview:
        """Return the batch to append, or raise the error of the rules.

        The log calls this only after its check for duplicates. The retry of a stored batch must
        succeed, even if its timestamps have become too old for the rules meanwhile.
        """
        if isinstance(self.outcome, ProtocolError):
            raise self.outcome
        return self.outcome


def prepare(batch: memoryview, config: LogConfig, timestamp_ms: int, pace: Pace) -> PreparedBatch:
    """Validate a batch and apply the topic's rules.

    The errors of `validate_batch` are raised. The errors of `apply_topic_rules` are kept in the
    result.
    """
    if len(batch) > INLINE_CRC_BYTES_MAX:
        header = pace.in_thread(codec_pool, partial(validate_batch, batch, config, internal=False))
    else:
        header = validate_batch(batch, config, internal=False)
    try:
        return PreparedBatch(header, apply_topic_rules(batch, header, config, timestamp_ms, pace))
    except ProtocolError as error:
        # Drop the error's causes, which refer to the decompressed records.
        error.__cause__ = error.__context__ = None
        return PreparedBatch(header, error.with_traceback(None))


def apply_topic_rules(
    batch: memoryview,
    header: BatchHeader,
    config: LogConfig,
    timestamp_ms: int,
    pace: Pace = NEVER_PAUSING_PACE,
) -> memoryview:
    """Return what to append for a validated batch: `batch` itself, or a recompressed copy.

    `header` is updated to match the returned batch. `timestamp_ms` is the broker's time.

    Raises INVALID_TIMESTAMP or INVALID_RECORD if records break a rule (RecordsRefused names them),
    or if the records do not decompress or contradict the header. Raises MESSAGE_TOO_LARGE or
    RECORD_LIST_TOO_LARGE if the records exceed the limit of decompression, or are too large in
    the topic's compression. Producers split such a batch.
    """
    packed, limit = batch[HEADER_SIZE:], DECOMPRESSED_BYTES_MAX
    try:
        if not header.attributes & COMPRESSION_MASK:
            if len(packed) > limit:
                raise TooLarge(f"the records have more than {limit} bytes")
            return _apply_rules_to_records(batch, header, config, timestamp_ms, pace, packed)
        if must_read_records(header, config, timestamp_ms):
            limit = decompressed_bytes_max(config)
        apply = partial(_apply_rules_to_records, batch, header, config, timestamp_ms, pace)
        return check_decompressed(packed, header.compression, limit, pace, apply)
    except TooLarge as error:
        if limit < DECOMPRESSED_BYTES_MAX:
            raise too_large_error(error) from error
        message = f"{error}; send smaller batches"
        raise ProtocolError(ErrorCode.MESSAGE_TOO_LARGE, message) from error
    except DecodeError as error:
        raise ProtocolError(ErrorCode.INVALID_RECORD, str(error)) from error


def too_large_error(error: TooLarge) -> ProtocolError:
    """Return the error for records that exceed `decompressed_bytes_max`."""
    return ProtocolError(
        ErrorCode.MESSAGE_TOO_LARGE,
        f"{error}, the limit that follows from max.message.bytes; send smaller batches",
    )


def _apply_rules_to_records(
    batch: memoryview,
    header: BatchHeader,
    config: LogConfig,
    timestamp_ms: int,
    pace: Pace,
    data: Buffer,
) -> memoryview:
    """Apply the topic's rules to the decompressed records in `data`, and return the batch to
    append.
    """
    is_create_time = config.timestamp_type is TimestampType.CREATE_TIME
    if is_create_time and header.max_timestamp - timestamp_ms > config.timestamp_after_max_ms:
        raise _refusal_error(data, header, config, timestamp_ms, pace)
    walk = check_records(data, header, pace.step)
    has_invalid_timestamp = (
        is_create_time
        and walk.min_timestamp != NO_TIMESTAMP
        and (
            _timestamp_violation(walk.min_timestamp, config, timestamp_ms)
            or _timestamp_violation(walk.max_timestamp, config, timestamp_ms)
        )
    )
    if has_invalid_timestamp or (walk.without_key and config.compacts):
        raise _refusal_error(data, header, config, timestamp_ms, pace)
    codec = config.codec
    sent_timestamp = header.max_timestamp
    if codec is not None and codec != header.compression:
        header.max_timestamp = walk.max_timestamp
        try:
            return _recompress(header, data, codec, config, pace)
        except RewriteError as error:
            header.max_timestamp = sent_timestamp
            message = "batches are stored as they were sent, despite compression.type: %s"
            _codec_failure_log.log(logging.ERROR, message, error, key=str(error))
    if is_create_time and sent_timestamp != walk.max_timestamp:
        patch_max_timestamp(batch, 0, header, walk.max_timestamp)
    return batch


def _recompress(
    header: BatchHeader, data: Buffer, codec: Compression, config: LogConfig, pace: Pace
) -> memoryview:
    if codec is Compression.NONE:
        check_size(HEADER_SIZE + len(data), config)  # before the records are copied
    compress = partial(recompress, header, data, codec, _compression_level(codec, config))
    packed = (
        pace.in_thread(codec_pool, compress)
        if len(data) > _INLINE_COMPRESSION_BYTES_MAX
        else compress()
    )
    check_size(header.size, config)
    return memoryview(packed)


def decompressed_bytes_max(config: LogConfig) -> int:
    """Return the largest decompressed size of a batch whose records a rule of the topic needs.

    The limit is sixteen times `max.message.bytes`, but at least 16 MiB and at most 128 MiB. This
    bounds the memory and the CPU time that a small batch can demand.
    """
    return min(
        DECOMPRESSED_BYTES_MAX,
        _DECOMPRESSION_RATIO_MAX
        * max(config.max_message_bytes, _DECOMPRESSION_LIMIT_BASE_BYTES_MIN),
    )


def _timestamp_violation(timestamp: int, config: LogConfig, now_ms: int) -> str | None:
    """Return why the topic's limits reject `timestamp`, or None if they allow it."""
    if timestamp - now_ms > config.timestamp_after_max_ms:
        return (
            f"timestamp {timestamp} is above {now_ms + config.timestamp_after_max_ms}, which is "
            f"message.timestamp.after.max.ms ({config.timestamp_after_max_ms}) after the broker's "
            "time"
        )
    if now_ms - timestamp > config.timestamp_before_max_ms:
        return (
            f"timestamp {timestamp} is below {now_ms - config.timestamp_before_max_ms}, which is "
            f"message.timestamp.before.max.ms ({config.timestamp_before_max_ms}) before the "
            "broker's time"
        )
    return None


def _refusal_error(
    data: Buffer, header: BatchHeader, config: LogConfig, now_ms: int, pace: Pace
) -> ProtocolError:
    """Return the error for a refused batch, with the fault of each refused record."""
    code = ErrorCode.INVALID_RECORD
    faults: list[tuple[int, str]] = []
    count = 0
    spans = islice(iter_spans(data, header), _RECORDS_SEARCHED_MAX)
    for index, (_, _, _, timestamp_delta, key, _) in enumerate(spans):
        timestamp = header.base_timestamp + timestamp_delta
        fault = None
        if key is None and config.compacts:
            fault = "a record without a key, but cleanup.policy contains compact"
        elif (
            timestamp != NO_TIMESTAMP
            and config.timestamp_type is TimestampType.CREATE_TIME
            and (fault := _timestamp_violation(timestamp, config, now_ms)) is not None
        ):
            code = ErrorCode.INVALID_TIMESTAMP
        if fault is not None:
            count += 1
            if count <= _RECORD_ERRORS_MAX:
                faults.append((index, fault))
        pace.step(1)
    if not faults:
        fault = _timestamp_violation(header.max_timestamp, config, now_ms)
        if fault is not None:
            return ProtocolError(ErrorCode.INVALID_TIMESTAMP, f"the batch's max {fault}")
        return ProtocolError(
            ErrorCode.INVALID_RECORD,
            f"a record after the first {_RECORDS_SEARCHED_MAX} was refused",
        )
    index, fault = faults[0]
    return RecordsRefused(
        code,
        f"{count} of {header.record_count} records were refused; record {index}: {fault}",
        tuple(faults),
    )


def _compression_level(codec: Compression, config: LogConfig) -> int | None:
    """Return the topic's level for `codec`, or None for the codec's default."""
    match codec:
        case Compression.GZIP:
            return config.compression_gzip_level if config.compression_gzip_level > 0 else None
        case Compression.LZ4:
            return config.compression_lz4_level
        case Compression.ZSTD:
            return config.compression_zstd_level
    return None
