"""A log that had records does not begin again unnoticed if its folder is gone (SAFETY rule 62)."""

from __future__ import annotations

import errno
from functools import partial

import pytest

from ottla.core.clock import ManualClock
from storage import names
from storage.checkpoints.cache import OFFSETS_SINCE_CHECKPOINT_MAX, MemoryStore
from storage.config import LogConfig
from storage.directories.used_logs import WrittenLogRegistry
from storage.errors import DiskFull, LogDamaged
from storage.log.log import Log
from storage.manifest.trust import LogTrust
from storage.vfs import OpenMode
from tests.support.broker.partitions import TOPIC_ID, make_logs
from tests.support.storage.disk import fill
from tests.support.storage.memory_vfs import MemoryVfs

FOLDER = "/logs/t-0"
USED_LOGS = f"/logs/{names.USED_LOGS_FILE}"


class Broker:
    """The storage of a broker with one log. Below level 31 it has no `used-logs`."""

    def __init__(self, level: int = 31) -> None:
        self.vfs, self.store, self.level = MemoryVfs(), MemoryStore(), level
        self.start()

    def start(self) -> None:
        self.logs = make_logs(1, self.vfs, ManualClock(), store=self.store)
        self.logs.enable_manifests()
        if self.level >= 31:
            self.logs.start_recording_used_logs()

    def open(self, **options: bool) -> Log:
        return self.logs.open_log("t", 0, TOPIC_ID, LogConfig(), **options)

    def write(self) -> Log:
        log = self.open()
        fill(log, 3)
        log.note_high_watermark(log.log_end_offset)
        return log

    def save_checkpoints(self) -> None:
        self.logs.housekeeping.checkpoint_writer.buffer_all_log_checkpoints()
        self.logs.checkpoints.commit()

    def restart(self, stop: str, *, removes_folder: bool = False) -> None:
        if stop == "clean":
            self.logs.close()
        elif stop == "kill":
            self.vfs.process_crash()
        else:
            self.vfs.power_cut()
        if removes_folder and self.vfs.exists(FOLDER):
            self.vfs.rmtree(FOLDER)
            self.vfs.fsync_dir("/logs")
        self.start()

    def accept_loss(self) -> int:
        self.logs.set_log_aside("t", 0, TOPIC_ID, accepts_loss=True)
        assert self.open().log_end_offset == 0
        return self.resume_offset

    @property
    def resume_offset(self) -> int:
        return self.logs.absent.resume_offset(TOPIC_ID, 0)

    def waits(self, **options: bool) -> bool:
        try:
            self.open(**options)
        except LogDamaged:
            return True
        return False


def killed_after_first_records(level: int = 31) -> Broker:
    broker = Broker(level)
    broker.write()
    broker.restart("kill", removes_folder=True)
    return broker


@pytest.mark.parametrize("is_replicated", [False, True])
@pytest.mark.parametrize("next_stop", ["clean", "kill"])
def test_a_log_waits_if_its_broker_was_killed_right_after_the_first_record(
    next_stop: str, is_replicated: bool
) -> None:
    broker = killed_after_first_records()
    assert broker.waits(is_replicated=is_replicated)
    assert not broker.vfs.exists(FOLDER)
    broker.restart(next_stop)
    assert broker.waits(is_replicated=is_replicated)


def test_a_power_cut_does_not_end_the_wait() -> None:
    broker = killed_after_first_records()
    assert broker.waits()
    broker.restart("power")
    assert broker.waits()


def test_a_planted_fault_is_found(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(WrittenLogRegistry, "note_first_batch", lambda *_: None)
    assert not killed_after_first_records().waits()


def test_a_synced_folder_is_missed_after_a_power_cut_before_any_checkpoint() -> None:
    broker = Broker()
    broker.write().flush(sealed_only=True)
    broker.restart("power", removes_folder=True)
    assert broker.waits()


@pytest.mark.parametrize("stop", ["clean", "kill", "power"])
def test_below_level_31_the_checkpoints_reveal_the_loss(stop: str) -> None:
    broker = Broker(level=30)
    broker.write().flush(sealed_only=True)
    broker.save_checkpoints()
    broker.restart(stop, removes_folder=True)
    assert broker.waits()
    assert (broker.accept_loss(), broker.vfs.exists(USED_LOGS)) == (0, False)


@pytest.mark.parametrize("is_folder_synced", [False, True])
def test_a_lost_unsynced_tail_never_waits(is_folder_synced: bool) -> None:
    broker = Broker()
    log = broker.write()
    if is_folder_synced:
        log.flush(sealed_only=True)
    broker.vfs.open(USED_LOGS, OpenMode.WRITE).fsync()  # as another log's entry would
    broker.vfs.fsync_dir("/logs")
    broker.save_checkpoints()
    broker.restart("power", removes_folder=not is_folder_synced)
    broker.restart("kill")  # this start does not know of the power cut
    assert not broker.waits()


@pytest.mark.parametrize("stop", ["clean", "kill", "power"])
@pytest.mark.parametrize("had_records", [False, True])
def test_an_empty_log_never_waits(stop: str, had_records: bool) -> None:
    broker = Broker()
    log = broker.write() if had_records else broker.open()
    log.advance_log_start(end_offset := log.log_end_offset)
    log.roll_and_create_file(0)
    log.flush()
    log.facts.record_log_start_offset()
    broker.save_checkpoints()
    broker.restart(stop, removes_folder=True)
    assert broker.open().log_end_offset == end_offset


@pytest.mark.parametrize("stop", ["clean", "kill"])
def test_an_enabled_unclean_election_never_waits(stop: str) -> None:
    broker = Broker()
    end_offset = broker.write().log_end_offset
    broker.restart(stop, removes_folder=True)
    assert not broker.waits(accepts_loss=True)
    assert broker.resume_offset >= end_offset


def test_a_folder_that_is_put_back_ends_the_wait() -> None:
    broker = Broker()
    end_offset = broker.write().log_end_offset
    broker.vfs.rename(FOLDER, "/logs/elsewhere")
    broker.restart("kill")
    assert broker.waits()
    broker.vfs.rename("/logs/elsewhere", FOLDER)
    broker.restart("clean")
    assert (broker.open().log_end_offset, broker.resume_offset) == (end_offset, 0)


def test_after_a_clean_stop_the_next_log_resumes_exactly_at_the_lost_end() -> None:
    broker = Broker()
    end_offset = broker.write().log_end_offset
    broker.restart("clean", removes_folder=True)
    assert broker.waits()
    assert broker.accept_loss() == end_offset


@pytest.mark.parametrize("next_stop", ["clean", "kill", "power"])
def test_after_a_kill_the_next_log_resumes_above_all_that_may_be_lost(next_stop: str) -> None:
    broker = killed_after_first_records()
    assert broker.waits()
    broker.restart(next_stop)
    resume_offset = broker.accept_loss()
    assert resume_offset > OFFSETS_SINCE_CHECKPOINT_MAX
    broker.restart("power")
    assert (broker.waits(), broker.resume_offset) == (False, resume_offset)


@pytest.mark.parametrize("is_restarted", [True, False])
@pytest.mark.parametrize("is_automatic", [True, False])
def test_no_log_replaces_a_lost_one_before_its_resume_offset_is_saved(
    is_automatic: bool, is_restarted: bool
) -> None:
    broker = killed_after_first_records()
    accept = partial(broker.open, accepts_loss=True) if is_automatic else broker.accept_loss
    broker.store.failure = OSError(errno.ENOSPC, "the disk is full")
    for _ in range(2):
        with pytest.raises((OSError, DiskFull)):
            accept()
    broker.store.failure = None
    if is_restarted:
        broker.restart("kill")
    assert broker.waits()
    accept()
    assert broker.resume_offset > OFFSETS_SINCE_CHECKPOINT_MAX


@pytest.mark.parametrize("damage", [b"", b"\xff" * 50])
def test_a_damaged_file_claims_nothing(damage: bytes) -> None:
    broker = Broker()
    broker.write()
    file = broker.vfs.open(USED_LOGS, OpenMode.WRITE)
    file.truncate(7)
    file.write(damage)
    broker.restart("kill", removes_folder=True)
    assert not broker.waits()


def test_the_file_does_not_grow_with_deleted_logs() -> None:
    broker, sizes = Broker(), set()
    for _ in range(3):
        broker.write()
        sizes.add(broker.vfs.open(USED_LOGS, OpenMode.READ).size())
        broker.logs.delete_log(TOPIC_ID, 0)
    broker.restart("kill")
    assert (len(sizes), broker.waits()) == (1, False)


def left_the_broker() -> Broker:
    """Return a broker whose committed checkpoints still know a log that it has removed."""
    broker = Broker()
    log = broker.write()
    log.flush()
    log.rewrites.note_clean_offset(2)
    broker.save_checkpoints()
    broker.logs.delete_log(TOPIC_ID, 0)
    return broker


@pytest.mark.parametrize("is_killed_before", [True, False])
def test_a_replica_that_returns_inherits_nothing_from_the_removed_log(is_killed_before) -> None:
    broker = left_the_broker()
    if is_killed_before:
        broker.restart("kill")
    broker.open(is_new=is_killed_before, is_replicated=True)
    broker.restart("kill")
    log = broker.open(is_replicated=True)
    assert (log.facts.trust, log.recovery_point) == (LogTrust.SOUND, 0)
    assert not log.rewrites.clean_offset
    assert broker.logs.checkpoints.high_watermark(log.key) is None


def test_a_replica_that_has_returned_is_missed_like_any_other() -> None:
    broker = left_the_broker()
    broker.restart("kill")
    fill(broker.open(is_new=True, is_replicated=True), 1)
    broker.restart("kill", removes_folder=True)
    assert broker.waits()


@pytest.mark.parametrize("stop", ["clean", "kill", "power cut"])
def test_a_folder_whose_loss_was_accepted_is_reported_until_it_is_deleted(stop: str) -> None:
    broker = Broker()
    broker.write().flush()
    path = broker.logs.set_log_aside("t", 0, TOPIC_ID, accepts_loss=True)
    assert path is not None
    for _ in range(2):
        (problem,) = broker.logs.problems()
        assert path in problem.cause
        broker.restart(stop)
    broker.vfs.rmtree(path)
    assert not [*broker.logs.problems()]


def test_a_damaged_folder_is_not_reported_if_a_leader_has_its_records() -> None:
    broker = Broker()
    broker.write()
    broker.logs.set_log_aside("t", 0, TOPIC_ID)
    assert not [*broker.logs.problems()]
    broker.restart("clean")
    assert not [*broker.logs.problems()]
