"""Random changes of two logs with a journal, and a power cut before each operation on the disk.

Each cut happens to a copy of the disk, with torn and reordered sectors. A broker starts on the
copy, and each log must have all records that have counted, in a history that the log really had.
"""

from __future__ import annotations

import asyncio
import copy
import random
from dataclasses import dataclass, field, replace
from unittest.mock import patch

from ottla.core.clock import ManualClock
from storage.checkpoints.cache import Checkpoints, MemoryStore
from storage.config import LogConfig
from storage.directories import journal
from storage.directories.directory import StopState
from storage.log.expiry import delete_old_segments
from storage.log.sync_round import FileRound, JournalRound
from storage.manager.journal_upkeep import SETTLE_INTERVAL_MS
from storage.manager.manager import LogManager
from tests.support.storage.compaction import compactor, keyed, records_of
from tests.support.storage.disk import TOPIC_ID, append, run_round
from tests.support.storage.housekeeping import do_round
from tests.support.storage.memory_vfs import MemoryVfs

CONFIG = LogConfig(segment_bytes=700, file_delete_delay_ms=0, retention_ms=None, flush_messages=1)
CONFIGS = (replace(CONFIG, retention_bytes=900), replace(CONFIG, cleanup_policy={"compact"}))
STEPS = 60


@dataclass
class Model:
    """What one log may have after a power cut. A record is (offset, key, value)."""

    records: list = field(default_factory=list)
    earlier: list = field(default_factory=list)
    """Histories that were truncated or deleted, until a later record has counted."""
    counted_end: int = 0
    start: int = 0
    compacted_end: int = 0
    """Only committed records are compacted, so no replica truncates below this offset."""
    is_leaving: bool = False

    def cut(self, offset):
        self.earlier.append(self.records)
        self.records = self.records[:offset]
        self.counted_end, self.start = min(self.counted_end, offset), min(self.start, offset)

    def check(self, log):
        assert not log.damage.ranges, "a log is damaged"
        found = records_of(log)
        assert log.log_end_offset >= self.counted_end, "counted records are lost"
        assert log.log_start_offset <= self.start or self.earlier, "counted records are deleted"
        for history in (self.records, *self.earlier):
            expected = history[log.log_start_offset : log.log_end_offset]
            newest = {key: (offset, key, value) for offset, key, value in expected}.values()
            needed = newest if log.config.compacts else expected
            if len(history) >= log.log_end_offset and {*needed} <= {*found} <= {*expected}:
                return history
        raise AssertionError("a log has a history that it never had")


class WatchedVfs(MemoryVfs):
    def before_change(self):
        pass

    def guard(self, operation, path):
        if operation not in ("pread", "listdir", "open"):
            self.before_change()
        return super().guard(operation, path)


def start(vfs, store, clock, broker_epoch):
    manager = LogManager.open(
        ["/data"], cluster_id="c", node_id=1, clock=clock, vfs=vfs, checkpoints=Checkpoints(store)
    )
    manager.mark_running(broker_epoch)
    manager.enable_manifests()
    manager.enable_journals()
    return manager


def open_log(manager, index):
    return manager.open_log("t", index, TOPIC_ID, CONFIGS[index])


class Story:
    def __init__(self, seed):
        self.chance = random.Random(seed)
        self.vfs, self.store, self.clock = WatchedVfs(seed), MemoryStore(), ManualClock()
        self.vfs.mkdirs("/data")
        self.vfs.fsync_dir("/")
        self.models = [Model(), Model()]
        self.fills_the_ring = seed % 3 == 2
        self.broker_epoch = self.leader_epoch = self.number = 0
        self.journaled_count = 0
        self.start()
        self.vfs.before_change = self.check_a_copy

    def start(self):
        self.broker_epoch += 1
        self.manager = start(self.vfs, self.store, self.clock, self.broker_epoch)
        self.logs = [open_log(self.manager, index) for index in (0, 1)]
        self.directory = self.manager.directories[0]
        self.manager._directories.enable_manifests(self.directory)
        self.directory.journal.request()
        self.manager._directories.provide_journal(self.directory)

    def check_a_copy(self):
        vfs, store = MemoryVfs(self.chance.getrandbits(32)), MemoryStore()
        vfs._root, vfs._boots = copy.deepcopy(self.vfs._root), self.vfs._boots
        store.values = dict(self.store.values)
        vfs.power_cut()
        with patch.object(journal.AppendJournal, "remove"):
            manager = start(vfs, store, self.clock, self.broker_epoch + 1)
        stop = manager.directories[0].reported_stop_state
        assert stop is not StopState.UNCLEAN, "a torn journal counts as damaged"
        for index, model in enumerate(self.models):
            if not model.is_leaving:
                model.check(open_log(manager, index))

    def run(self):
        steps = {
            self.write: 30,
            self.write_without_sync: 3,
            self.truncate: 4,
            self.roll: 1,
            self.delete_old_segments: 2,
            self.compact: 2,
            self.copy_again: 2,
            self.keep_house: 0 if self.fills_the_ring else 3,
            self.crash: 0 if self.fills_the_ring else 2,
        }
        for step in self.chance.choices([*steps], [*steps.values()], k=STEPS):
            step(self.chance.randrange(2))
            self.check_a_copy()

    def write_without_sync(self, index):
        model = self.models[index]
        # The first record is always the same, as in a replica that is copied again.
        self.number += 1
        value = b"%d." % self.number * self.chance.randrange(1, 20) if model.records else b"first"
        key = b"k%d" % self.chance.randrange(3) if model.records else b"first"
        model.records = [*model.records, (len(model.records), key, value)]
        append(self.logs[index], keyed((key, value)), self.leader_epoch)

    def write(self, index):
        indexes = {index, self.chance.randrange(2)}
        for each in indexes:
            self.write_without_sync(each)
        logs = [self.logs[each] for each in indexes]
        remaining = run_round(JournalRound, logs)
        self.journaled_count += len(logs) - len(remaining)
        assert run_round(FileRound.of_batches, remaining) == []
        for each in indexes:
            assert self.logs[each].synced_end_offset == len(self.models[each].records)
            self.models[each].counted_end = len(self.models[each].records)
            self.models[each].earlier.clear()

    def truncate(self, index):
        log = self.logs[index]
        offset = log.log_end_offset - self.chance.randrange(1, 4)
        if offset > max(log.log_start_offset, self.models[index].compacted_end):
            self.models[index].cut(offset)
            self.leader_epoch += 1
            log.truncate_to(offset)

    def roll(self, index):
        self.logs[index].seal(self.logs[index].active_segment)

    def delete_old_segments(self, _):
        log, model = self.logs[0], self.models[0]
        model.start = model.counted_end
        delete_old_segments(log, self.clock.timestamp_ms(), model.counted_end)
        model.start = log.log_start_offset

    def compact(self, _):
        self.roll(1)
        self.logs[1].flush()
        self.models[1].counted_end = self.logs[1].synced_end_offset
        asyncio.run(compactor(self).compact_most_urgent_log())
        model = self.models[1]
        model.compacted_end = max(model.compacted_end, self.logs[1].rewrites.clean_offset)

    def copy_again(self, index):
        """Remove a replica, or set it aside, and create it again."""
        self.models[index].is_leaving = True
        if self.chance.random() < 0.5:
            self.manager.delete_log(TOPIC_ID, index)
            self.vfs.fsync_dir("/data")
            self.manager.checkpoints.commit()
        else:
            self.manager.set_log_aside("t", index, TOPIC_ID)
        self.leader_epoch += 1
        self.logs[index] = open_log(self.manager, index)
        self.models[index] = Model()

    def keep_house(self, _):
        self.clock.advance(self.chance.choice((1_000, SETTLE_INTERVAL_MS)))
        self.models[0].start = self.models[0].counted_end
        asyncio.run(do_round(self.manager.housekeeping))
        self.models[0].start = self.logs[0].log_start_offset

    def crash(self, is_power_cut):
        (self.vfs.power_cut if is_power_cut else self.vfs.process_crash)()
        self.start()
        for log, model in zip(self.logs, self.models, strict=True):
            history = model.check(log)
            model.earlier.append(model.records)
            model.records = history[: log.log_end_offset]
            model.start = log.log_start_offset


def run_story(seed):
    """Run one story with a small journal. Returns how many appends the journal has taken."""
    with patch.object(journal, "RING_BYTES_MAX", journal.RING_BYTES_MIN):
        story = Story(seed)
        story.run()
    return story.journaled_count
