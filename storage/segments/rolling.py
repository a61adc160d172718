"""Decides when a log starts a segment (`segment.bytes`, `segment.ms`, `segment.index.bytes`).

`must_roll` is the rule. `limits_before_roll` derives from it which batches surely need no new
segment, so that the usual append only compares three numbers.
"""

from __future__ import annotations

from crc32c import crc32c

from ottla.record.batch import BatchHeader
from storage.checkpoints.cache import LogKey
from storage.config import LogConfig
from storage.segments.indexes import RELATIVE_OFFSET_MAX
from storage.segments.locating import load_first_timestamp
from storage.segments.segment import LimitsBeforeRoll, Segment
from storage.segments.write_queue import QueuedFile


def limits_before_roll(active: Segment, config: LogConfig, key: LogKey) -> LimitsBeforeRoll | None:
    """Return the limits within which batches need no new segment, or None if `must_roll` has to
    decide.
    """
    file, first = active.files.log, active.first_timestamp
    if not isinstance(file, QueuedFile) or first is None or first < 0:
        return None
    if active.sealed or active.indexes.is_full(config.segment_index_bytes):
        return None
    return LimitsBeforeRoll(
        file,
        size=min(config.segment_bytes, config.roll_bytes),
        end_offset=active.base_offset + RELATIVE_OFFSET_MAX + 1,
        timestamp=first + segment_age_ms_max(active, config, key),
        index_bytes=config.segment_index_bytes,
    )


def must_roll(
    active: Segment, header: BatchHeader, config: LogConfig, key: LogKey, timestamp_ms: int
) -> bool:
    """Whether the batch with `header` starts a new segment instead of joining the `active` one.

    An empty segment accepts any batch unless it is sealed. `timestamp_ms` is the time of the
    append.
    """
    return active.sealed or (
        active.size > 0
        and (
            active.size + header.size > config.segment_bytes
            or active.size >= config.roll_bytes
            or _is_too_old_for_batch(active, header, config, key, timestamp_ms)
            or active.is_full(header, config.segment_index_bytes)
        )
    )


def segment_age_ms_max(active: Segment, config: LogConfig, key: LogKey) -> int:
    """How long after its first batch a segment accepts batches (inclusive)."""
    limit_ms = config.segment_ms
    if config.segment_jitter_ms:
        # The jitter is not random: it survives a restart, and it differs between logs.
        spread = crc32c(key.encode() + active.base_offset.to_bytes(8, "big"))
        limit_ms -= spread % (min(config.segment_jitter_ms, limit_ms) + 1)
    if config.compacts:  # compaction never reads the active segment, so it must roll
        limit_ms = min(limit_ms, config.max_compaction_lag_ms)
    return limit_ms


def _is_too_old_for_batch(
    active: Segment, header: BatchHeader, config: LogConfig, key: LogKey, timestamp_ms: int
) -> bool:
    """Whether the first batch of the segment is too old to share the segment with this batch.

    As in Kafka, the timestamps of the records decide. Old data that is written again is therefore
    split into segments as before, which helps whatever removes records by their timestamps. If only
    the arrival counts, a backfill expires all at once, and its timestamps start no segment.
    """
    limit_ms = segment_age_ms_max(active, config, key)
    first = load_first_timestamp(active)
    if first is not None and first >= 0 and header.max_timestamp >= 0:
        ignores_timestamps = config.counts_arrival and not (config.compacts or config.is_tiered)
        if ignores_timestamps and timestamp_ms - header.max_timestamp > limit_ms:
            return False  # `roll_if_old` ends the segment of a long backfill
        return header.max_timestamp - first > limit_ms
    created_ms = active.created_ms
    return created_ms is not None and timestamp_ms - created_ms > limit_ms
