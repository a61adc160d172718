"""Rolls a log and deletes its segments as they age. retention.py decides which ones may be deleted.

Retention first records the deletion in the log's manifest, the file that lists its segments. Then
it removes the segments, oldest first.

The *archive* is the folder or bucket with the cluster's backups and tiered records. Its *hold* on a
log is the records that retention must keep, because the archive still needs them.
"""

from __future__ import annotations

import logging
from functools import partial

from ottla.core.clock import expiry_timestamp_ms, node_timestamp_ms
from ottla.record.batch import HEADER_SIZE
from storage.config import NEVER, TimestampType
from storage.log.log import Log
from storage.log.retention import (
    NO_ARCHIVE_CONSTRAINT,
    ArchiveRetentionConstraint,
    RetentionLimits,
    SegmentRetentionFacts,
    count_deletable_segments,
    describe_deletion_reasons,
)
from storage.segments.rolling import segment_age_ms_max
from storage.segments.segment import Segment

logger = logging.getLogger(__name__)


def age_reference_timestamp_ms(log: Log, segment: Segment, timestamp: int | None) -> int | None:
    """Return the time on this node's clock from which the age of a record in `segment` counts.

    A record without a timestamp is as old as the last write to its segment, if that is known.
    `retention.ms` uses `retention_start_ms` instead.
    """
    if timestamp is None or timestamp < 0:
        return segment.modified_ms
    if log.config.timestamp_type is TimestampType.LOG_APPEND_TIME:
        return timestamp
    return node_timestamp_ms(log.clock, timestamp)


def retention_start_ms(log: Log, segment: Segment, retention: RetentionLimits) -> int | None:
    """Return the time from which the segment's age counts, or None if it is unknown.

    By default, that is the later of its newest timestamp and its last arrival (SAFETY.md, rule 73).
    """
    # The damaged batches may be newer than `max_timestamp`, so their arrival counts too.
    counts_arrival = retention.counts_arrival or segment.has_unindexed_damage
    if segment.max_timestamp < 0 and segment.size:
        return _latest_arrival_ms(log, segment)
    newest_ms = age_reference_timestamp_ms(log, segment, segment.max_timestamp)
    if counts_arrival and newest_ms is not None:
        return max(newest_ms, _latest_arrival_ms(log, segment))
    return newest_ms


def _latest_arrival_ms(log: Log, segment: Segment) -> int:
    """Return the segment's last arrival, on the clock by which records expire.

    That clock ignores an unconfirmed jump. The monotonic clock still proves a part of the age.
    """
    arrival_ms, expiry_ms = log.arrival_ms(segment), expiry_timestamp_ms(log.clock)
    if arrival_ms <= expiry_ms:
        return arrival_ms
    return expiry_ms - (log.clock.now_ms() - segment.arrivals.noted_ms)


def merge_boundaries(log: Log) -> tuple[int, ...]:
    """Return the base offsets at which compaction must begin a new segment, so that records expire.

    A merged segment is as young as its youngest source. Time is therefore divided into periods of
    `segment.ms`, and records are merged only with segments of their own period. The periods are
    fixed, so all merges together delay a record's expiry by less than `segment.ms`.
    """
    retention = RetentionLimits.of(log.config, NO_ARCHIVE_CONSTRAINT)
    if retention.age_ms is None:
        return ()
    boundaries = []
    period_of_records: int | None = None  # None while no record follows the last boundary
    for segment in log.segments:
        period = (retention_start_ms(log, segment, retention) or 0) // log.config.segment_ms
        if period_of_records is not None and period != period_of_records:
            boundaries.append(segment.base_offset)
            period_of_records = None
        # If compaction removes all records of a segment, one batch header remains.
        if segment.size > HEADER_SIZE:
            period_of_records = period
    return tuple(boundaries)


def roll_deadline_ms(log: Log) -> int:
    """Return the wall time after which the active segment is too old and must roll.

    Only the segment's first batch determines that time. `segment.ms` is measured from the arrival
    of that batch if this process appended it, and from its timestamp otherwise. If the timestamp
    were always used, a producer that sends old timestamps would cause a new segment at each check.
    """
    active, config = log.segment_list.active, log.config
    if not active.size:
        return NEVER
    times = (
        age_reference_timestamp_ms(log, active, active.first_timestamp),
        active.created_ms,
        active.modified_ms,
    )
    first_ms = min((time_ms for time_ms in times if time_ms is not None), default=NEVER)
    arrived_ms = first_ms if active.created_ms is None else active.created_ms
    compaction_ms = first_ms + config.max_compaction_lag_ms if config.compacts else NEVER
    return min(arrived_ms + segment_age_ms_max(active, config, log.key), compaction_ms)


def roll_if_old(log: Log) -> None:
    """Begin a new segment if the active one is too old, although no batch arrives."""
    log.health.check_usable()
    if (timestamp_ms := log.clock.timestamp_ms()) > roll_deadline_ms(log):
        log.roll_and_create_file(timestamp_ms)


def retention_deadline_ms(log: Log, hold: ArchiveRetentionConstraint) -> int:
    """Return the wall time up to which retention deletes nothing, unless the log changes.

    Returns 0, which means "check every time", if the deletion depends only on the high watermark or
    on the archive. The log does not report when those two change, so no deadline can be computed.
    """
    oldest, retention = log.segment_list.at(0), RetentionLimits.of(log.config, hold)
    # A suspended hold belongs to a restored topic that an operator has not yet released.
    if log.config.is_tiered or hold.is_suspended:
        return 0
    if not oldest.size:
        return NEVER if oldest is log.segment_list.active else 0
    is_surplus = retention.size is not None and log.size_bytes - oldest.size >= retention.size
    if is_surplus or oldest.next_offset <= log.log_start_offset:
        return 0
    newest_ms = retention_start_ms(log, oldest, retention)
    if newest_ms is None or retention.age_ms is None:
        return NEVER
    return newest_ms + retention.age_ms


def delete_old_segments(
    log: Log,
    timestamp_ms: int,
    high_watermark: int,
    hold: ArchiveRetentionConstraint = NO_ARCHIVE_CONSTRAINT,
) -> int:
    """Delete the segments that retention does not keep, and return their number.

    Nothing at or above `high_watermark` is deleted, since those records are not committed yet.
    """
    log.health.check_usable()
    retention = RetentionLimits.of(log.config, hold)
    ages = [
        SegmentRetentionFacts(
            segment.size, segment.next_offset, retention_start_ms(log, segment, retention)
        )
        for segment in log.segments
    ]
    # An empty first file stands in for segments that somebody removed. It is newer than their
    # records were, so use the age of the next segment.
    if len(ages) > 1 and not ages[0].size:
        ages[0] = SegmentRetentionFacts(0, ages[0].next_offset, ages[1].timestamp_ms)
    count = count_deletable_segments(
        ages,
        log.config,
        timestamp_ms=timestamp_ms,
        log_start_offset=log.log_start_offset,
        high_watermark=high_watermark,
        hold=hold,
    )
    if not count:
        return 0
    first_offset = log.segment_list.base_offsets[0]
    if count == len(log.segment_list):
        log.roll(timestamp_ms)
    if log.segment_list.all()[count].files.is_created:
        _remove_oldest(log, count)
    else:
        # A log must never be without a file. On a disk without free inodes, the new file can be
        # created only after the older ones are gone.
        if count > 1:
            _remove_oldest(log, count - 1)
        log.segment_list.queue_active_file_creation()
        _remove_oldest(log, 1)
    logger.info(
        "%s: deleted the segments with offsets %d to %d (%d bytes): %s",
        log.name,
        first_offset,
        ages[count - 1].next_offset - 1,
        sum(age.size for age in ages[:count]),
        describe_deletion_reasons(
            ages[:count],
            retention,
            timestamp_ms=timestamp_ms,
            log_start_offset=log.log_start_offset,
        ),
    )
    log.note_changed()
    log.advance_log_start(log.segment_list.base_offsets[0])
    log.checkpointer.note()
    log.submit()
    log.damage.refresh()
    return count


def _remove_oldest(log: Log, count: int) -> None:
    """Record the deletion in the manifest, and remove the oldest `count` segments."""
    record = partial(log.recorder.remove_oldest, log.segment_list.base_offsets[count])
    log.segment_list.remove_oldest(count, log.earliest_unlink_ms, record)
