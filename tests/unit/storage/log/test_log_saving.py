"""Flushing and closing a log, and what is in its folder."""

from __future__ import annotations

import errno

import pytest

from ottla.core.errors import ErrorCode, ProtocolError
from storage.log.log import Log
from tests.support.storage.disk import FOLDER, Disk, fill, read_all


def offsets(log: Log) -> list[int]:
    return [header.base_offset for header in read_all(log)]


def test_flushing_moves_the_recovery_point() -> None:
    log = Disk().open()
    fill(log, 7)
    assert log.recovery_point == 0
    assert log.durability.has_unsynced_sealed_segments
    log.flush(sealed_only=True)
    assert log.recovery_point == 5
    assert not log.durability.has_unsynced_sealed_segments
    log.flush()
    assert log.recovery_point == 7


def test_what_was_flushed_survives_a_power_cut_however_new_the_folder() -> None:
    for seed in range(20):
        disk = Disk(seed=seed)
        log = disk.open()
        fill(log, 7)
        log.flush()
        fill(log, 1)
        log = disk.power_cut()
        assert offsets(log)[:7] == list(range(7))


def test_a_failed_sync_is_never_tried_again() -> None:
    for error in (errno.EIO, errno.ENOSPC):
        disk = Disk()
        log = disk.open()
        fill(log, 2)
        disk.vfs.fail("fsync", error)
        with pytest.raises(ProtocolError) as caught:
            log.flush()
        assert caught.value.code is ErrorCode.KAFKA_STORAGE_ERROR
        assert log.directory.offline
        assert log.recovery_point == 0
        with pytest.raises(ProtocolError, match="offline"):
            log.flush()


def test_no_room_for_an_index_is_no_failure_of_the_directory() -> None:
    disk = Disk()
    log = disk.open()
    fill(log, 7)
    disk.vfs.fail("write", errno.ENOSPC, path=".index")
    with pytest.raises(ProtocolError, match="disk is full"):
        log.flush(sealed_only=True)
    assert not log.directory.offline
    assert log.durability.has_unsynced_sealed_segments
    log.flush(sealed_only=True)
    assert not log.durability.has_unsynced_sealed_segments
    assert {"0.index", "0.timeindex"} <= disk.files().keys()
    assert log.recovery_point == 5
    assert offsets(disk.power_cut())[:5] == list(range(5))


def test_a_closed_log_takes_nothing() -> None:
    disk = Disk()
    log = disk.open()
    fill(log, 7)
    log.close()
    log.close()
    assert log.recovery_point == 7
    assert {"0.index", "0.timeindex", "5.index", "5.timeindex"} < set(disk.files())
    with pytest.raises(ProtocolError, match="it is closed"):
        fill(log, 1)
    with pytest.raises(ProtocolError, match="it is closed"):
        log.read(0, 1, end_offset=7)


def test_before_the_mark_nothing_is_appended() -> None:
    disk = Disk()
    log = disk.open()
    log.directory.running = False
    with pytest.raises(ProtocolError, match="not marked as running"):
        fill(log, 1)


def test_a_sync_without_a_descriptor_has_not_happened() -> None:
    disk = Disk()
    log = disk.open()
    fill(log, 12)
    disk.vfs.fail("fsync_dir", errno.EMFILE, path=FOLDER)
    with pytest.raises(ProtocolError, match="open files"):
        log.flush()
    assert not log.directory.offline
    assert (log.recovery_point, log.durability.has_unsynced_sealed_segments) == (0, True)
    log.flush()
    assert (log.recovery_point, log.durability.has_unsynced_sealed_segments) == (12, False)


def test_closing_syncs_what_is_not_synced_and_nothing_else() -> None:
    disk = Disk()
    log = disk.open()
    fill(log, 12)
    log.flush(sealed_only=True)
    disk.vfs.fail("fsync", errno.EIO, path="/" + "0" * 20)  # the first segment's files
    log.close()
    assert not log.directory.offline
    assert log.recovery_point == 12


def test_cold_files_are_closed_and_opened_again() -> None:
    disk = Disk()
    log = disk.open()
    fill(log, 12)
    log.flush(sealed_only=True)
    for _ in range(2):
        for segments in log.directory.open_segments.pop_release_candidates():
            segments.release_cold()
    assert log.segments[0].files.log is None
    assert offsets(log) == list(range(12))


def test_the_folder_holds_kafkas_files() -> None:
    disk = Disk()
    log = disk.open()
    fill(log, 6)
    log.close()
    assert disk.vfs.listdir(FOLDER) == [
        "00000000000000000000.index",
        "00000000000000000000.log",
        "00000000000000000000.timeindex",
        "00000000000000000005.index",
        "00000000000000000005.log",
        "00000000000000000005.timeindex",
        "manifest",
        "partition.metadata",
    ]
