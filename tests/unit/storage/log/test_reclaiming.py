"""A full disk whose only segment reaches above a high watermark that stands still."""

from __future__ import annotations

import errno
import logging
from collections.abc import Callable
from dataclasses import replace
from itertools import count

import pytest

from storage.config import LogConfig
from storage.errors import DiskFull
from storage.log.log import Log
from tests.support.storage.disk import FOLDER, TOPIC_ID, Disk, append, batch, fill, marker, read_all
from tests.support.storage.memory_vfs import SimulatedCrash

KEEP_ALL = LogConfig(retention_ms=None)
RECORD_BYTES = 10_000
RECORDS = 100
HIGH_WATERMARK = 90
RESERVED_BYTES = 600_000


def make_full(disk: Disk, log: Log, *, free_bytes: int = RESERVED_BYTES) -> None:
    disk.vfs.capacity = disk.vfs.used_bytes() + free_bytes
    log.directory.free_space.reserve = RESERVED_BYTES
    disk.keep_house()
    assert log.directory.free_space.full


def full_disk(seed: int = 0, *, free_bytes: int = RESERVED_BYTES) -> tuple[Disk, Log]:
    """Record n has the timestamp 1,000 + n, and the time is 2,000."""
    disk = Disk(KEEP_ALL, seed)
    log = disk.open()
    fill(log, RECORDS, RECORD_BYTES)
    disk.manager.note_high_watermark(TOPIC_ID, 0, HIGH_WATERMARK)
    disk.clock.advance(1_000)
    make_full(disk, log, free_bytes=free_bytes)
    with pytest.raises(DiskFull):
        fill(log, 1)
    return disk, log


def offsets(log: Log) -> list[int]:
    return [header.base_offset for header in read_all(log)]


@pytest.mark.parametrize(
    ("config", "start_offset", "reason"),
    [
        (replace(KEEP_ALL, retention_ms=1), HIGH_WATERMARK, "retention.ms is 1"),
        (replace(KEEP_ALL, retention_ms=930), 70, "retention.ms is 930"),
        (replace(KEEP_ALL, retention_bytes=0), HIGH_WATERMARK, "retention.bytes is 0"),
        (replace(KEEP_ALL, retention_bytes=200_000), 80, "retention.bytes is 200000"),
    ],
)
def test_a_shorter_retention_frees_the_committed_records_that_it_does_not_keep(
    config: LogConfig, start_offset: int, reason: str, caplog: pytest.LogCaptureFixture
) -> None:
    disk, log = full_disk()
    before = disk.vfs.used_bytes()
    log.configure(config)
    with caplog.at_level(logging.INFO):
        disk.keep_house()
    assert before - disk.vfs.used_bytes() > (start_offset - 1) * RECORD_BYTES
    assert offsets(log) == [*range(start_offset, RECORDS)]
    (line,) = [message for message in caplog.messages if "deleting" in message]
    assert line.startswith(f"t-0: the disk is full, deleting offsets 0 to {start_offset - 1} ")
    assert line.endswith(reason)
    assert offsets(disk.restart()) == [*range(start_offset, RECORDS)]


def test_deleted_records_free_their_space_and_appends_resume() -> None:
    disk = Disk(KEEP_ALL)
    log = disk.open()
    fill(log, 20, 100_000)
    disk.manager.note_high_watermark(TOPIC_ID, 0, 18)
    make_full(disk, log)
    log.advance_log_start(18)
    disk.keep_house()
    disk.keep_house()
    fill(log, 1)
    assert offsets(log) == [18, 19, 20]


def test_nothing_is_deleted_that_retention_keeps() -> None:
    disk, log = full_disk()
    log.configure(LogConfig.from_topic_configs({"cleanup.policy": "compact", "retention.ms": "1"}))
    disk.keep_house()
    log.configure(replace(KEEP_ALL, retention_ms=1_000, retention_bytes=log.size_bytes))
    disk.keep_house()
    assert offsets(log) == [*range(RECORDS)]


def test_no_copy_is_begun_that_does_not_fit() -> None:
    disk, log = full_disk(free_bytes=5 * RECORD_BYTES)
    log.configure(replace(KEEP_ALL, retention_ms=1))
    disk.keep_house()
    assert offsets(log) == [*range(RECORDS)]
    assert len(log.segments) == 1


def test_a_copy_that_fails_is_removed_and_retried() -> None:
    disk, log = full_disk()
    log.configure(replace(KEEP_ALL, retention_ms=1))
    disk.vfs.fail("write", errno.EDQUOT, path=".cleaned")
    disk.keep_house()
    assert not [name for name in disk.vfs.listdir(FOLDER) if name.endswith(".cleaned")]
    assert log.size_bytes > RECORDS * RECORD_BYTES
    disk.keep_house(10_000)
    assert log.size_bytes < 12 * RECORD_BYTES


def test_removed_files_do_not_wait_for_their_delay(caplog: pytest.LogCaptureFixture) -> None:
    disk, log = full_disk()
    disk.manager.note_high_watermark(TOPIC_ID, 0, RECORDS)
    log.configure(replace(KEEP_ALL, retention_ms=1, file_delete_delay_ms=3_600_000))
    with caplog.at_level(logging.INFO):
        disk.keep_house()
    assert disk.vfs.used_bytes() < RECORD_BYTES
    assert "t-0: deleted the segments with offsets 0 to 99 " in caplog.text
    assert "retention.ms is 1" in caplog.text


def test_a_deleted_log_leaves_a_full_disk_at_once_and_keeps_no_file_open() -> None:
    disk, log = full_disk()
    disk.manager.delete_log(TOPIC_ID, 0)
    disk.keep_house()
    assert disk.vfs.used_bytes() < RECORD_BYTES
    assert log.segments[0].files.log is None


def test_the_high_watermark_of_a_full_disk_outlasts_a_crash() -> None:
    disk, _ = full_disk()
    log = disk.process_crash()
    assert disk.manager.high_watermark(log) == HIGH_WATERMARK


def test_a_shortened_log_survives_a_truncation_to_its_start() -> None:
    disk, log = full_disk()
    log.configure(replace(KEEP_ALL, retention_ms=1))
    disk.keep_house()
    log.truncate_to(HIGH_WATERMARK)
    assert (log.log_start_offset, log.log_end_offset) == (HIGH_WATERMARK, HIGH_WATERMARK)
    log = disk.restart()
    assert (log.log_start_offset, log.log_end_offset) == (HIGH_WATERMARK, HIGH_WATERMARK)


def test_aborted_transactions_and_producers_outlast_the_rewrite() -> None:
    disk = Disk(KEEP_ALL)
    log = disk.open()
    append(log, batch(producer_id=7, sequence=0))
    fill(log, 50, RECORD_BYTES)
    append(log, batch(producer_id=8, sequence=0, transactional=True))
    append(log, marker(8, commit=False), internal=True)
    log.advance_log_start(51)
    make_full(disk, log)
    assert log.size_bytes < 2 * RECORD_BYTES
    log = disk.power_cut()
    assert [found.producer_id for found in log.aborted_transactions(51, 53)] == [8]
    assert append(log, batch(producer_id=7, sequence=0)).duplicate


@pytest.mark.slow
@pytest.mark.parametrize("crash", [Disk.process_crash, Disk.power_cut])
def test_a_crash_at_any_operation_keeps_the_records_that_stay(crash: Callable[[Disk], Log]) -> None:
    for operations in count():
        disk, log = full_disk(seed=operations)
        log.flush()
        disk.commit(log)
        log.configure(replace(KEEP_ALL, retention_ms=1))
        disk.vfs.crash_after(operations)
        try:
            disk.keep_house()
        except SimulatedCrash:
            assert offsets(crash(disk)) in ([*range(RECORDS)], [*range(HIGH_WATERMARK, RECORDS)])
        else:
            break
    assert operations > 20
