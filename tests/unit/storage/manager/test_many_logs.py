"""Many logs share their syncs, so no step costs a flush of the device for each of them."""

import asyncio
import errno
import fcntl
import gc
import math
import os
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

import pytest

from ottla.core.clock import ManualClock
from ottla.core.errors import ConfigError, ProtocolError
from ottla.core.system import operating_system
from storage.directories.directory import StopState
from storage.log.sync_plan import SyncScope
from storage.log.sync_round import FileRound, JournalRound, flush_now
from storage.manager import housekeeping
from storage.manager.journal_upkeep import SETTLE_INTERVAL_MS
from storage.manager.manager import LogManager
from storage.process.slicing import ITEMS_PER_TURN
from storage.vfs import OsVfs
from storage.vfs.syncing import GROUP_SIZE_MAX
from tests.support.storage.disk import SMALL, TOPIC_ID, Disk, fill, read_all, run_round
from tests.support.storage.memory_vfs import MemoryFile, MemoryVfs

CONFIG = replace(SMALL, flush_messages=1)


class CountingVfs(MemoryVfs):
    """Counts each barrier, and each sync outside of one, as a flush of the device."""

    flush_count = 0
    is_in_barrier = False
    before_barrier = staticmethod(lambda: None)

    def barrier(self, targets, before_call):
        self.before_barrier()
        self.flush_count += 1
        self.is_in_barrier = True
        try:
            return super().barrier(targets, before_call)
        finally:
            self.is_in_barrier = False

    def guard(self, operation, path):
        self.flush_count += operation.startswith("fsync") and not self.is_in_barrier
        return super().guard(operation, path)


class Broker:
    def __init__(self, count):
        self.disk, self.count = Disk(CONFIG), count
        self.disk.vfs.__class__ = CountingVfs
        self.counted = [0] * count
        self.open_logs()

    def open_logs(self):
        manager = self.disk.manager
        manager.enable_journals()
        manager.start_recording_used_logs()
        self.logs = [manager.open_log("t", n, TOPIC_ID, CONFIG) for n in range(self.count)]

    def write(self):
        for log in self.logs:
            if log.health.usable:
                fill(log, 1)
        self.logs[0].directory.journal.request()
        run_round(FileRound.of_batches, run_round(JournalRound, self.logs))
        self.counted = [log.synced_end_offset for log in self.logs]

    def first_manifests(self):
        for _ in range(0, self.count, GROUP_SIZE_MAX):
            self.disk.keep_house()
        assert all(log.recorder.has_manifest or not log.health.usable for log in self.logs)

    def settle(self):
        self.write()
        self.disk.keep_house(SETTLE_INTERVAL_MS)

    def roll(self):
        for log in self.logs:
            log.roll(0)
        self.write()

    def restart(self):
        self.write()
        self.disk.vfs.process_crash()
        self.disk.start()
        self.open_logs()
        self.first_manifests()
        self.write()

    def stop(self):
        self.disk.manager.close()


STEPS = ("write", "first_manifests", "settle", "roll", "restart", "stop")


@pytest.mark.parametrize("count", [100, pytest.param(1_000, marks=pytest.mark.slow)])
def test_each_step_takes_a_few_barriers_for_a_group_of_logs(count, monkeypatch):
    monkeypatch.setattr("storage.directories.journal.RING_BYTES_MAX", 1 << 20)
    broker, flushes = Broker(count), {}
    for step in STEPS:
        before = broker.disk.vfs.flush_count
        getattr(broker, step)()
        flushes[step] = broker.disk.vfs.flush_count - before
    assert max(flushes.values()) <= 12 + 12 * math.ceil(count / GROUP_SIZE_MAX), flushes
    assert broker.disk.open_manager().directories[0].stop_state is StopState.CLEAN


def test_other_tasks_run_while_many_logs_are_checked_for_due_flushes(monkeypatch):
    broker, events = Broker(ITEMS_PER_TURN + 1), []
    for log in broker.logs:
        fill(log, 1)

    def check_log(log, now_ms):
        events.append("check")
        asyncio.get_running_loop().call_soon(events.append, "other task")

    monkeypatch.setattr(housekeeping, "_due_flush_scope", check_log)
    broker.disk.keep_house()
    assert events.index("other task") < events.count("check") == broker.count


@pytest.mark.parametrize("operation", ["fsync", "fsync_dir"])
@pytest.mark.parametrize("number", range(22))
def test_a_failed_barrier_loses_nothing_that_has_counted(number, operation, monkeypatch):
    monkeypatch.setattr("storage.directories.journal.RING_BYTES_MAX", 1 << 16)
    broker = Broker(3)
    vfs = broker.disk.vfs

    def fail_the_second_log():
        if vfs.barrier_count == number:
            vfs.fail(operation, errno.EIO, path="t-1")

    vfs.before_barrier = fail_the_second_log
    for step in STEPS:
        if not broker.logs[0].directory.offline:
            try:
                getattr(broker, step)()
            except (ConfigError, ProtocolError) as error:
                assert "Input/output error" in str(error)  # noqa: PT017
                break
    vfs.before_barrier = lambda: None
    vfs.power_cut()
    broker.disk.start()
    broker.open_logs()
    assert not any(log.damage.ranges for log in broker.logs)
    assert all(
        log.log_end_offset >= end for log, end in zip(broker.logs, broker.counted, strict=True)
    )


def test_a_log_that_is_read_after_a_crash_keeps_one_file_open():
    broker = Broker(3)
    for _ in range(20):
        broker.write()
    broker.disk.vfs.process_crash()
    broker.disk.start()
    broker.open_logs()
    assert not flush_now(broker.logs, SyncScope.INDEXES)
    assert [len(read_all(log)) for log in broker.logs] == [20] * 3
    gc.collect()
    open_files = [file for file in gc.get_objects() if isinstance(file, MemoryFile)]
    last = tuple(log.active_segment.path for log in broker.logs)
    assert {Path(file.path).suffix for file in open_files if file.path.startswith(last)} == {".log"}


def test_macos_needs_one_full_sync_for_each_phase(tmp_path, monkeypatch):
    manager = LogManager.open(
        [str(tmp_path)], cluster_id="c", node_id=1, clock=ManualClock(), vfs=OsVfs()
    )
    manager.mark_running(1)
    manager.enable_manifests()
    logs = [manager.open_log("t", n, TOPIC_ID, CONFIG) for n in range(10)]
    for log in logs:
        fill(log, 1)
    full_syncs = []
    full_sync = SimpleNamespace(fcntl=lambda *_: full_syncs.append(1), ioctl=fcntl.ioctl)
    with monkeypatch.context() as macos:
        macos.setattr(operating_system, "_FULL_SYNC", 51)
        macos.setattr(operating_system, "_fcntl", full_sync)
        macos.setattr(os, "fsync", lambda _: None)
        run_round(FileRound.of_batches, logs)
        assert len(full_syncs) == 1
        for log in logs:
            log.roll(0)
            fill(log, 1)
        run_round(FileRound.of_batches, logs)
        # The batches, the indexes, the first manifests, and their names.
        assert len(full_syncs) == 1 + 4
    assert {log.recovery_point for log in logs} == {2}
    manager.close()
