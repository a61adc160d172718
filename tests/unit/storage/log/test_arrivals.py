"""Retention keeps a record for `retention.ms` after it arrived (SAFETY.md, rule 73)."""

from dataclasses import replace

import pytest

from storage.config import LogConfig
from storage.log.expiry import delete_old_segments, retention_deadline_ms
from storage.log.reclaiming import plan_oldest_segment_trim
from storage.log.retention import NO_ARCHIVE_CONSTRAINT, ArchiveRetentionConstraint
from storage.segments.arrivals import Arrivals
from storage.vfs.real import OsVfs
from tests.support.storage.compaction import compact, keyed
from tests.support.storage.disk import Disk, batch, replicated

DAY_MS = 86_400_000
WEEK_MS = 7 * DAY_MS
DEFAULTS = LogConfig()
STOPS = [Disk.process_crash, Disk.power_cut, Disk.restart]


def start(config=DEFAULTS):
    """Return a disk and its log, three years after the timestamp of `batch()`."""
    disk = Disk(config)
    disk.clock.advance(1_000 * DAY_MS)
    return disk, disk.open()


def send(disk, log, data):
    log.append_as_leader(data, leader_epoch=0, timestamp_ms=disk.clock.timestamp_ms())


def start_offset_after(disk, log, milliseconds, hold=NO_ARCHIVE_CONSTRAINT):
    disk.clock.advance(milliseconds)
    delete_old_segments(log, disk.clock.timestamp_ms(), log.log_end_offset, hold)
    return log.log_start_offset


def assert_expires_after(disk, log, milliseconds):
    assert start_offset_after(disk, log, milliseconds) == 0
    assert start_offset_after(disk, log, 1) > 0


@pytest.mark.parametrize("stop", [Disk.open, *STOPS])
@pytest.mark.parametrize("timestamp_ms", [-1, 0, 1_000, 990 * DAY_MS])
def test_an_old_record_stays_for_a_week_after_its_arrival(timestamp_ms, stop):
    disk, log = start()
    send(disk, log, batch(timestamp_ms=timestamp_ms))
    log.flush()
    deadline_ms = disk.clock.timestamp_ms() + WEEK_MS
    disk.clock.advance(DAY_MS)
    log = stop(disk)
    assert retention_deadline_ms(log, NO_ARCHIVE_CONSTRAINT) == deadline_ms
    assert_expires_after(disk, log, 6 * DAY_MS)


def test_a_future_timestamp_counts_instead_of_the_arrival():
    disk, log = start()
    send(disk, log, batch(timestamp_ms=disk.clock.timestamp_ms() + 5_000))
    assert_expires_after(disk, log, WEEK_MS + 5_000)


def test_one_setting_restores_kafkas_rule():
    disk, log = start(LogConfig.from_topic_configs({"ottla.retention.basis": "timestamp"}))
    send(disk, log, batch())
    assert start_offset_after(disk, log, 0) == 1


def test_local_retention_counts_from_the_timestamps():
    disk, log = start(LogConfig(is_tiered=True))
    send(disk, log, batch())
    assert start_offset_after(disk, log, 0, ArchiveRetentionConstraint(1, False, 0)) == 1


@pytest.mark.parametrize(("counts_arrival", "count"), [(True, 1), (False, 20)])
def test_a_backfill_does_not_begin_a_segment_for_each_batch(counts_arrival, count):
    disk, log = start(LogConfig(counts_arrival=counts_arrival))
    for month in range(20):
        send(disk, log, batch(timestamp_ms=month * 30 * DAY_MS))
    assert len(log.segments) == count


def test_a_continuous_backfill_rolls_by_its_arrival():
    disk, log = start()
    for _ in range(9):
        send(disk, log, batch())
        disk.keep_house(DAY_MS)
    assert log.segment_list.base_offsets == [0, 8]


@pytest.mark.parametrize("stop", [Disk.open, Disk.restart])
@pytest.mark.parametrize("is_checked", [False, True])
def test_copied_batches_keep_their_age(is_checked, stop):
    disk, log = start()
    for offset, days in enumerate((6, 0.5)):
        data = replicated(batch(), base_offset=offset)
        log.append_as_follower(data, is_checked=is_checked, age_ms=int(days * DAY_MS))
    log = stop(disk)
    assert_expires_after(disk, log, DAY_MS)
    assert start_offset_after(disk, log, 5 * DAY_MS) == 1
    assert start_offset_after(disk, log, DAY_MS) == 2


def test_a_copy_without_an_age_begins_the_retention_again():
    disk, log = start()
    log.append_as_follower(replicated(batch(), base_offset=0), age_ms=DAY_MS)
    log.append_as_follower(replicated(batch(), base_offset=1))
    assert_expires_after(disk, log, WEEK_MS)


@pytest.mark.parametrize("stop", [Disk.open, Disk.restart])
def test_compaction_keeps_the_last_arrival_of_the_segments_that_it_merges(stop):
    policy = frozenset({"compact", "delete"})
    config = LogConfig(cleanup_policy=policy, min_cleanable_dirty_ratio=0, segment_ms=10**15)
    disk, log = start(config)
    for _ in range(2):
        send(disk, log, keyed((b"key", b"value")))
        log.seal(log.active_segment)
        disk.clock.advance(DAY_MS)
    assert compact(disk, log)
    assert len(log.segments) == 2
    assert_expires_after(disk, stop(disk), 6 * DAY_MS)


def test_a_file_without_a_time_ages_from_the_first_start_that_sees_it():
    disk, log = start()
    send(disk, log, batch())
    disk.manager.close()
    disk.vfs.set_modified_ms(disk.path(0), None)
    disk.clock.advance(DAY_MS)
    disk.start()
    disk.open()
    disk.clock.advance(DAY_MS)
    assert_expires_after(disk, disk.restart(), 6 * DAY_MS)


def test_a_file_from_the_future_ages_from_the_start():
    disk, log = start()
    send(disk, log, batch())
    disk.manager.close()
    disk.vfs.set_modified_ms(disk.path(0), 9_000 * DAY_MS)
    disk.start()
    assert_expires_after(disk, disk.open(), WEEK_MS)


def test_a_file_gets_the_clusters_time_if_the_machines_clock_is_behind():
    disk, log = start()
    disk.vfs.timestamp_ms = lambda: 5_000
    send(disk, log, batch())
    assert_expires_after(disk, disk.restart(), WEEK_MS)


def test_the_offsets_of_a_missing_file_do_not_expire_with_the_file_before_it():
    disk, log = start()
    for _ in range(3):
        send(disk, log, batch())
        log.seal(log.active_segment)
        disk.clock.advance(2 * DAY_MS)
    disk.manager.close()
    disk.vfs.unlink(disk.path(1))
    disk.start()
    log = disk.open(is_replicated=True)
    assert start_offset_after(disk, log, 2 * DAY_MS) <= 1


@pytest.mark.parametrize(("retention_days", "start_offset"), [(11, None), (3.5, 7)])
def test_a_full_disk_drops_only_the_part_of_a_segment_that_arrived_long_enough_ago(
    retention_days, start_offset
):
    config = LogConfig(segment_ms=100 * DAY_MS, retention_ms=None)
    disk, log = start(config)
    for _ in range(10):
        send(disk, log, batch(size=50_000))
        disk.clock.advance(DAY_MS)
    log.configure(replace(config, retention_ms=int(retention_days * DAY_MS)))
    plan = plan_oldest_segment_trim(log, disk.clock, log.log_end_offset)
    assert (plan and plan.log_start_offset) == start_offset


def test_the_samples_of_a_long_lived_segment_stay_even_and_never_too_early():
    arrivals = Arrivals()
    for second in range(20_000):
        arrivals.last_ms = second * 1_000
        arrivals.sample(second)
    for second in range(1, 20_000, 97):
        assert second - 2_000 < arrivals.end_offset_before(second * 1_000) < second


def test_a_real_file_shows_whether_its_time_is_a_saved_arrival(tmp_path):
    vfs, file = OsVfs(), tmp_path / "0.log"
    file.touch()
    vfs.set_modified_ms(str(file), 1_700_000_000_123)
    assert vfs.modified_ms(str(file)) == 1_700_000_000_123
    assert vfs.is_modified_ms_set(str(file))
    file.write_bytes(b"a batch")
    assert not vfs.is_modified_ms_set(str(file))
