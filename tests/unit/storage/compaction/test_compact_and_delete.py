"""Compaction merges segments, but does not keep a record beyond its retention."""

import pytest

from ottla.record.build import build_batch
from storage.config import LogConfig
from tests.support.storage.compaction import compact, records_of
from tests.support.storage.disk import Disk

DAY_MS = 86_400_000
RETENTION_DAYS = 30
SEGMENT_DAYS = 7
SETTINGS = {"cleanup.policy": "compact,delete", "retention.ms": str(RETENTION_DAYS * DAY_MS)}


def write_for_a_day(disk, log, *keys, has_timestamps=True):
    """Write the keys and many values of one other key. Then let a day pass, and compact."""
    now_ms = disk.clock.timestamp_ms()
    pairs = [(key, bytes(200)) for key in (*keys, *[b"frequent"] * 5)]
    batch = build_batch([(*pair, (), now_ms if has_timestamps else -1) for pair in pairs])
    log.append_as_leader(memoryview(batch), leader_epoch=0, timestamp_ms=now_ms)
    log.note_high_watermark(log.log_end_offset)
    disk.keep_house(DAY_MS)
    compact(disk, log)


def keys_of(log):
    return {key for _, key, _ in records_of(log)}


@pytest.mark.parametrize(
    ("settings", "has_timestamps", "stop"),
    [
        ({}, True, Disk.open),
        ({}, True, Disk.restart),
        ({}, True, Disk.process_crash),
        ({}, False, Disk.open),
        ({"message.timestamp.type": "LogAppendTime"}, True, Disk.open),
        ({"ottla.retention.basis": "timestamp"}, True, Disk.open),
        ({"segment.bytes": "4000"}, True, Disk.open),
    ],
)
def test_a_record_leaves_within_its_retention_plus_two_segment_times(
    settings, has_timestamps, stop
):
    disk = Disk(LogConfig.from_topic_configs(SETTINGS | settings))
    log = disk.open()
    for today in range(1, 56):
        write_for_a_day(disk, log, b"%d" % (today - 1), has_timestamps=has_timestamps)
        log = stop(disk)
        ages = {today - int(key) for key in keys_of(log) - {b"frequent"}}
        assert ages >= set(range(1, min(today, RETENTION_DAYS) + 1))
        assert max(ages) <= RETENTION_DAYS + 2 * SEGMENT_DAYS


def test_segments_without_records_are_merged_whatever_their_age():
    disk = Disk(LogConfig.from_topic_configs(SETTINGS | {"segment.ms": "60000"}))
    log = disk.open()
    write_for_a_day(disk, log, b"rare")
    for _ in range(20):
        write_for_a_day(disk, log)
    assert b"rare" in keys_of(log)
    assert len(log.segments) <= 5


@pytest.mark.parametrize("setting", [{"cleanup.policy": "compact"}, {"retention.ms": "-1"}])
def test_records_that_never_expire_are_merged_whatever_their_age(setting):
    eager = {"segment.ms": "60000", "min.cleanable.dirty.ratio": "0"}
    disk = Disk(LogConfig.from_topic_configs(SETTINGS | setting | eager))
    log = disk.open()
    for day in range(6):
        write_for_a_day(disk, log, b"%d" % day)
    assert len(log.segments) == 2
