"""Logs whose newest records are only in the journal and in the page cache."""

from __future__ import annotations

from dataclasses import replace

from storage.log.log import Log
from storage.log.sync_round import FileRound, JournalRound
from tests.support.storage.disk import SMALL, Disk, fill, run_round

CONFIG = replace(SMALL, segment_bytes=1 << 20, flush_messages=1)
DISK_BYTES = 4 << 20  # a small disk has a small journal


def sync(log: Log) -> bool:
    """Run a round of syncs. Returns whether the journal has taken the log."""
    remaining = run_round(JournalRound, [log])
    run_round(FileRound.of_batches, remaining)
    return not remaining


def disk_with_journal(seed: int = 0) -> Disk:
    disk = Disk(CONFIG, seed)
    disk.vfs.capacity = DISK_BYTES
    disk.manager.enable_journals()
    disk.manager.start_recording_used_logs()
    disk.manager.directories[0].journal.request()
    disk.keep_house()
    return disk


def fill_through_journal(log: Log, count: int = 3) -> Log:
    """Append one record that is synced in its file, and `count` that the journal takes."""
    fill(log, 1)
    log.flush()
    for _ in range(count):
        fill(log, 1)
        assert sync(log)
    return log
