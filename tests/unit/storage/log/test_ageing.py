"""An active segment can be old, and a restart makes nothing young."""

import logging

import pytest

from storage.config import LogConfig
from storage.log.replay_limit import (
    SNAPSHOT_DELAY_MS_MAX,
    SNAPSHOTS_PER_ROUND_MAX,
    ReplayWork,
    choose_logs_to_snapshot,
)
from storage.manager import housekeeping
from storage.manager.ageing import (
    PRODUCER_CHECK_INTERVAL_MS,
    PRODUCER_EXPIRATION_MS,
    RETENTION_INTERVAL_MS,
    ROLL_INTERVAL_MS,
)
from storage.producers import state as producers
from storage.producers.state import ProducerState
from storage.recovery import tail_scan
from tests.support.storage.disk import Disk, batch, marker, read_all
from tests.support.storage.memory_vfs import MemoryFile

HOUR_MS = 3_600_000
LAGGING = LogConfig.from_topic_configs(
    {"cleanup.policy": "compact", "max.compaction.lag.ms": "3600000"}
)
STOPS = [Disk.process_crash, Disk.power_cut, Disk.restart]


def send(disk, log, data):
    return log.append_as_leader(data, leader_epoch=0, timestamp_ms=disk.clock.timestamp_ms())


def pass_time(disk, milliseconds):
    disk.keep_house(milliseconds)
    disk.manager.housekeeping.checkpoint_writer.commit()


@pytest.mark.parametrize("timestamp_ms", [1_000, -1, 1_000 + HOUR_MS // 2], ids=str)
@pytest.mark.parametrize("stop", [Disk.open, *STOPS])
def test_a_quiet_segment_rolls_once_when_its_lag_has_passed(stop, timestamp_ms):
    disk = Disk(LAGGING)
    send(disk, disk.open(), batch(timestamp_ms=timestamp_ms))
    pass_time(disk, HOUR_MS - ROLL_INTERVAL_MS)
    log = stop(disk)
    pass_time(disk, ROLL_INTERVAL_MS)
    assert len(log.segments) == 1
    for milliseconds in (ROLL_INTERVAL_MS, 9 * HOUR_MS):
        pass_time(disk, milliseconds)
        assert [one.base_offset for one in log.segments] == [0, 1]


def test_a_producer_of_old_timestamps_gets_no_segment_for_each_check():
    disk = Disk(LogConfig(segment_ms=HOUR_MS, retention_ms=-1))
    log = disk.open()
    disk.clock.advance(100 * HOUR_MS)
    for _ in range(15):
        send(disk, log, batch())
        pass_time(disk, RETENTION_INTERVAL_MS)
    assert len(log.segments) == 2


def test_records_without_timestamps_expire_soon_after_a_restart():
    disk = Disk(LogConfig(retention_ms=HOUR_MS))
    log = disk.open()
    send(disk, log, batch(timestamp_ms=-1))
    disk.manager.note_high_watermark(log.topic_id, 0, 1)
    disk.clock.advance(HOUR_MS)
    log = disk.restart()
    pass_time(disk, RETENTION_INTERVAL_MS)
    assert log.log_start_offset == 1


@pytest.mark.parametrize("stop", STOPS)
def test_producers_keep_their_age_and_expired_ones_stay_expired(stop):
    disk = Disk(LogConfig())
    log = disk.open()
    for producer_id in range(5):
        send(disk, log, batch(producer_id=producer_id, sequence=0))
        pass_time(disk, PRODUCER_EXPIRATION_MS // 3)
    seen = {key: one.seen_ms for key, one in log.producers.items()}
    assert [*seen] == [3, 4]
    assert {key: one.seen_ms for key, one in stop(disk).producers.items()} == seen


def test_a_producer_ages_while_its_broker_is_down():
    disk = Disk(LogConfig())
    send(disk, disk.open(), batch(producer_id=1, sequence=0))
    disk.clock.advance(PRODUCER_EXPIRATION_MS)
    log = disk.process_crash()
    pass_time(disk, PRODUCER_CHECK_INTERVAL_MS - 1)
    assert len(log.producers) == 1
    pass_time(disk, 1)
    assert not len(log.producers)


def test_a_retry_with_old_timestamps_is_still_a_duplicate_after_a_crash():
    disk = Disk(LogConfig())
    disk.clock.advance(3 * PRODUCER_EXPIRATION_MS)
    send(disk, disk.open(), batch(producer_id=1, sequence=0))
    log = disk.process_crash()
    pass_time(disk, PRODUCER_CHECK_INTERVAL_MS)
    assert send(disk, log, batch(producer_id=1, sequence=0)).duplicate


@pytest.mark.parametrize("stop", [Disk.process_crash, Disk.power_cut])
def test_a_start_reads_only_the_end_of_a_large_active_segment(stop, monkeypatch):
    monkeypatch.setattr(housekeeping, "REPLAY_WORK_MAX", 100)
    disk = Disk(LogConfig())
    log = disk.open()
    for number in range(2_000):
        send(disk, log, batch(1, 2_000, 1_000 + number, producer_id=1, sequence=number))
    pass_time(disk, 1_000)
    before, sizes, pread = log.producers.summary(), [], MemoryFile.pread

    def count(file, size, position):
        sizes.append(len(data := pread(file, size, position)))
        return data

    monkeypatch.setattr(MemoryFile, "pread", count)
    log = stop(disk)
    assert sum(sizes) < log.size_bytes // 10
    assert log.producers.summary() == before
    assert log.offset_for_timestamp(2_500, 2_000)[1] == 1_500
    assert log.active_segment.max_timestamp == 2_999


def test_a_long_recovery_logs_its_progress(monkeypatch, caplog):
    monkeypatch.setattr(tail_scan, "_REPORT_INTERVAL_MS", 0)
    disk = Disk(LogConfig())
    for _ in range(25):
        send(disk, disk.open(), batch(size=100_000))
    with caplog.at_level(logging.INFO):
        disk.process_crash()
    assert "2 MiB are read" in caplog.text


def test_the_largest_and_the_oldest_logs_are_due():
    replays = {"small": ReplayWork(5, 1), "large": ReplayWork(90, 1), "old": ReplayWork(1, 0)}
    assert choose_logs_to_snapshot(replays, 96, 1) == []
    assert choose_logs_to_snapshot(replays, 95, SNAPSHOT_DELAY_MS_MAX) == ["large", "old"]
    many = {number: ReplayWork(9, 0) for number in range(999)}
    assert len(choose_logs_to_snapshot(many, 1, SNAPSHOT_DELAY_MS_MAX)) == SNAPSHOTS_PER_ROUND_MAX


def test_a_snapshot_in_steps_has_the_changes_between_them(monkeypatch):
    monkeypatch.setattr(producers, "_ENCODED_PER_STEP", 2)
    disk = Disk(LogConfig())
    log = disk.open()
    for number in range(6):
        send(disk, log, batch(producer_id=number, sequence=0, transactional=True))
    steps = log.producers.encode_in_steps()
    assert next(steps) is None
    log.append_as_leader(marker(0), leader_epoch=0, timestamp_ms=1_000, internal=True)
    send(disk, log, batch(producer_id=1, sequence=1, transactional=True))
    send(disk, log, batch(producer_id=9, sequence=0))
    *_, data = steps
    assert ProducerState.decode(data).encode() == log.producers.encode()


@pytest.mark.parametrize("stop", [Disk.process_crash, Disk.restart])
def test_descriptors_do_not_grow_with_the_segments(stop, monkeypatch):
    disk = Disk(LogConfig(segment_bytes=200))
    disk.vfs.files_limit = 128
    log = disk.restart()
    files, counts, init = set(), [], MemoryFile.__init__

    def count(file, *arguments):
        init(file, *arguments)
        files.add(id(file))
        counts.append(len(files))

    monkeypatch.setattr(MemoryFile, "__init__", count)
    monkeypatch.setattr(MemoryFile, "__del__", lambda file: files.discard(id(file)), raising=False)
    for number in range(200):
        send(disk, log, batch(timestamp_ms=1_000 + number, producer_id=1, sequence=number))
    log = stop(disk)
    assert len(read_all(log)) == 200
    log.flush()
    assert len(read_all(log)) == 200
    assert [log.offset_for_timestamp(1_000 + n, 200)[1] for n in range(200)] == [*range(200)]
    assert max(counts) < 40
