"""Housekeeping leaves idle logs alone, and still does on time what is due in them."""

from __future__ import annotations

import asyncio
import gc
import weakref
from collections import Counter
from dataclasses import replace
from unittest import mock

import pytest

from ottla.core.errors import DecodeError
from storage.compaction.compactor import Compactor
from storage.config import LogConfig
from storage.log.log import Log
from storage.log.replay_limit import SNAPSHOT_DELAY_MS_MAX
from storage.log.retention import NO_ARCHIVE_CONSTRAINT, ArchiveRetentionConstraint
from storage.manager.ageing import PRODUCER_CHECK_INTERVAL_MS
from storage.manager.agenda import LogDeadlines
from tests.benchmark.instructions.counted import count_during
from tests.support.storage.disk import SMALL, TOPIC_ID, Disk, append, batch, fill, marker

DAY_MS = 86_400_000
COMPACT = frozenset({"compact"})


def check_everything(disk: Disk, later_ms: int = 0) -> None:
    """A round in which every interval has passed."""
    disk.keep_house(later_ms + max(PRODUCER_CHECK_INTERVAL_MS, SNAPSHOT_DELAY_MS_MAX))


def settle(disk: Disk) -> None:
    for _ in range(4):
        check_everything(disk)


def idle_log(config: LogConfig = SMALL, high_watermark: int = 12) -> tuple[Disk, Log]:
    disk = Disk(config)
    log = disk.open()
    for sequence in range(12):
        append(log, batch(producer_id=1, sequence=sequence))
    log.note_high_watermark(high_watermark)
    settle(disk)
    assert log.log_start_offset == 0
    return disk, log


def count_producers(disk: Disk) -> int:
    return asyncio.run(disk.manager.housekeeping.ageing.count_producers())


def idle_instructions(count: int) -> Counter[str]:
    """By function. Every tenth log has two segments and a producer."""
    disk = Disk()
    logs = [disk.manager.open_log("t", index, TOPIC_ID, SMALL) for index in range(count)]
    for log in logs[::10]:
        for sequence in range(2):
            append(log, batch(size=600, producer_id=1, sequence=sequence))
    settle(disk)
    compactor = Compactor(disk.manager, disk.vfs, disk.clock)
    count_producers(disk)

    def work() -> None:
        count_producers(disk)
        disk.keep_house(1_000)
        check_everything(disk)
        asyncio.run(compactor.compact_most_urgent_log())

    counts = count_during(work)
    return Counter({name: count for path, name, count, _ in counts if path.startswith("storage/")})


def test_an_idle_log_costs_only_the_check_that_its_file_exists() -> None:
    more = idle_instructions(1_000) - idle_instructions(10)
    assert more.keys() <= {"find_removed_by_path"}
    assert more.total() <= 990 * 20


def test_the_count_of_producers_follows_appends_truncations_and_expiry() -> None:
    disk, log = idle_log()
    assert count_producers(disk) == 1
    append(log, batch(producer_id=2, sequence=0))
    assert count_producers(disk) == 2
    log.truncate_to(12)
    settle(disk)
    assert count_producers(disk) == 1
    check_everything(disk, 2 * DAY_MS)
    assert count_producers(disk) == 0


def test_an_idle_broker_writes_no_checkpoints() -> None:
    """github.com/mozilla-services/hindsight/issues/56"""
    disk, _ = idle_log()
    with mock.patch.object(disk.manager.checkpoints, "commit") as commit:
        check_everything(disk)
    commit.assert_not_called()


def test_retention_empties_a_log_without_traffic() -> None:
    """github.com/streamnative/pulsar/issues/852"""
    disk, log = idle_log(replace(SMALL, retention_ms=2 * DAY_MS))
    for start_offset in (0, 12):
        check_everything(disk, DAY_MS)
        assert log.log_start_offset == start_offset


def test_retention_begins_when_an_idle_compacted_log_changes_its_policy() -> None:
    """github.com/redpanda-data/redpanda/issues/13588"""
    config = replace(SMALL, retention_ms=1)
    disk, log = idle_log(replace(config, cleanup_policy=COMPACT))
    assert disk.manager.compacted_logs() == [log]
    log.configure(config)
    check_everything(disk)
    assert (log.log_start_offset, disk.manager.compacted_logs()) == (12, [])


@pytest.mark.parametrize("setting", ["retention_ms", "retention_bytes", "segment_ms"])
def test_an_idle_log_obeys_a_lower_limit(setting: str) -> None:
    """github.com/redpanda-data/redpanda/issues/689"""
    disk, log = idle_log()
    segments = log.segments
    log.configure(replace(SMALL, **{setting: 1}))
    check_everything(disk)
    assert log.segments != segments


@pytest.mark.parametrize("limit", [{"retention_ms": 1}, {"retention_bytes": 0}])
@pytest.mark.parametrize(
    "hold", [ArchiveRetentionConstraint(0), ArchiveRetentionConstraint(is_suspended=True)]
)
def test_retention_follows_the_high_watermark_and_the_archive(
    limit, hold: ArchiveRetentionConstraint
) -> None:
    disk, log = idle_log(replace(SMALL, **limit), high_watermark=0)
    log.note_high_watermark(5)
    check_everything(disk)
    disk.manager.set_archive_constraint_provider(lambda _: hold)
    log.note_high_watermark(12)
    settle(disk)
    assert log.log_start_offset == 5
    disk.manager.set_archive_constraint_provider(lambda _: NO_ARCHIVE_CONSTRAINT)
    check_everything(disk)
    assert log.log_start_offset == 12


def test_idle_producers_obey_a_shorter_expiration() -> None:
    disk, log = idle_log()
    assert len(log.producers) == 1
    disk.manager.housekeeping.ageing.producer_expiration_ms = 1_000
    check_everything(disk)
    assert len(log.producers) == 0


def test_a_clock_that_is_set_back_voids_the_deadlines() -> None:
    deadlines, log = LogDeadlines(), Disk().open()
    deadlines.set(log, 900)
    assert [deadlines.take_due(at_ms) for at_ms in (500, 899, 100, 901)] == [[], [], [log], []]


def appending_log(config: LogConfig) -> tuple[Disk, Log]:
    """A log that is not watched, and whose next append is within its limits."""
    disk = Disk(config)
    log = disk.open()
    fill(log, 1)
    for _ in range(2):
        disk.keep_house(5_000)
    return disk, log


def test_an_append_causes_no_checkpoint_but_decided_transactions_are_forgotten() -> None:
    disk, log = appending_log(LogConfig())
    append(log, batch(producer_id=1, sequence=0, transactional=True))
    append(log, marker(1), internal=True)
    log.note_high_watermark(3)
    assert log.producers.has_transactions
    with mock.patch.object(log.checkpointer, "note") as noted:
        disk.keep_house(5_000)
    noted.assert_not_called()
    assert not log.producers.has_transactions


def test_an_append_wakes_a_log_that_has_a_flush_limit() -> None:
    disk, log = appending_log(LogConfig(flush_ms=1))
    fill(log, 1)
    disk.keep_house(1)
    assert log.recovery_point == 2


def test_an_append_to_a_removed_file_is_noticed_in_the_next_round() -> None:
    disk, log = appending_log(LogConfig())
    disk.vfs.unlink(disk.path(0))
    fill(log, 1)
    disk.keep_house()
    assert log.health.damaged


def test_a_cold_file_is_closed_again_after_a_read() -> None:
    disk, log = idle_log()
    log.read(0, 100, end_offset=12)
    assert log.segments[0].files.log is not None
    settle(disk)
    assert log.segments[0].files.log is None


@pytest.mark.parametrize(
    "fail",
    [
        lambda log: log.reader.report_decode_error(DecodeError("bad")),
        lambda log: log.directory.fail(OSError()),
    ],
    ids=["log", "directory"],
)
def test_the_replica_of_an_idle_log_learns_of_a_failure(fail) -> None:
    (disk, log), calls = idle_log(), []
    log.on_written = calls.append
    fail(log)
    settle(disk)
    assert calls == [False]


def test_no_deadline_keeps_a_deleted_log() -> None:
    disk, log = idle_log(replace(SMALL, cleanup_policy=COMPACT | {"delete"}))
    fill(log, 2)
    reference = weakref.ref(log)
    del log
    disk.manager.delete_log(TOPIC_ID, 0)
    disk.keep_house()
    gc.collect()
    assert reference() is None
