"""Damage to what no CRC of a batch covers: offsets, leader epochs, indexes and checkpoints."""

from __future__ import annotations

import asyncio
import os
from contextlib import closing
from itertools import product
from pathlib import Path

import lmdb
import pytest

from storage.checkpoints.lmdb_store import LmdbStore
from storage.config import LogConfig
from storage.repair.ranges import repair
from tests.support.storage.damage import flip, ranges, served
from tests.support.storage.disk import Disk, batch, fill, replicated

SIZE = len(batch())
OFFSET, EPOCH = 7, 15  # the lowest bytes of these fields
COMPACTED = LogConfig.from_topic_configs({"cleanup.policy": "compact"})


@pytest.mark.parametrize("field", [OFFSET, EPOCH])
def test_recovery_marks_a_batch_that_jumps_alone(field: int) -> None:
    disk = Disk()
    fill(disk.open(), 4)
    flip(disk, disk.path(0), 2 * SIZE + field, 16)
    log = disk.process_crash()
    assert (log.log_end_offset, log.last_epoch, ranges(log)) == (4, 0, [(2, 3)])


def test_recovery_marks_a_last_batch_that_follows_an_impossible_gap() -> None:
    disk = Disk()
    fill(disk.open(), 4)
    flip(disk, disk.path(0), 3 * SIZE + OFFSET, 16)
    assert ranges(disk.process_crash()) == [(3, 4)]


@pytest.mark.parametrize("number", [0, 3])
def test_leader_epochs_are_not_rebuilt_from_a_damaged_batch(number: int) -> None:
    disk = Disk()
    fill(disk.open(), 4)
    flip(disk, disk.path(0), number * SIZE + EPOCH, 1)
    log = disk.restart()
    assert (log.epochs.entries, ranges(log)) == (((0, 0),), [(number, number + 1)])


@pytest.mark.parametrize("mask", [1, 2], ids=["lower", "higher"])
def test_a_wrong_offset_does_not_pass_for_a_gap_of_compaction(mask: int) -> None:
    disk = Disk()
    log = disk.open()
    fill(log, 12)
    flip(disk, disk.path(0), SIZE + OFFSET, mask)
    assert 1 not in served(log, 1)
    assert ranges(log) == [(1, 2)]


def test_a_damaged_time_index_does_not_make_a_segment_older() -> None:
    disk = Disk()
    fill(disk.open(), 12)
    newest = disk.restart().segments[0].max_timestamp
    flip(disk, disk.path(0, ".timeindex"), -6, 2)  # 512 ms
    assert disk.restart().segments[0].max_timestamp == newest


@pytest.fixture
def stored(tmp_path: Path) -> Path:
    with closing(LmdbStore(str(tmp_path / "store"))) as store:
        store.write({b"log": b"start=0", b"gone": b"soon"})
        store.write({b"log": b"start=2", b"gone": None})
    assert read(tmp_path / "store") == b"start=2"
    return tmp_path / "store"


def read(path: Path) -> bytes | None:
    with closing(LmdbStore(str(path))) as store:
        return store.read(b"log")


def test_checkpoints_with_a_flipped_bit_are_put_aside(stored: Path) -> None:
    file = stored / "data.mdb"
    file.write_bytes(file.read_bytes().replace(b"start=2", b"start=6"))
    assert read(stored) is None
    assert stored.with_suffix(".damaged").is_dir()


def test_checkpoints_that_were_cut_short_are_put_aside(stored: Path) -> None:
    os.truncate(stored / "data.mdb", 2 * os.sysconf("SC_PAGE_SIZE"))
    assert read(stored) is None


def test_a_commit_of_the_first_release_is_no_damage(stored: Path) -> None:
    with lmdb.open(str(stored)) as environment, environment.begin(write=True) as transaction:
        transaction.put(b"log", b"start=6")
    with closing(LmdbStore(str(stored))) as store:
        store.write({b"other": b"sealed again"})
    assert read(stored) == b"start=6"


@pytest.mark.parametrize("policy", ["delete", "compact"])
def test_a_last_batch_that_jumps_over_the_recovery_point_is_damage(policy: str) -> None:
    disk = Disk(LogConfig.from_topic_configs({"cleanup.policy": policy}))
    fill(disk.open(), 4)
    flip(disk, disk.path(0), 3 * SIZE + OFFSET, 8)
    assert ranges(disk.restart()) == [(3, 4)]


@pytest.mark.parametrize(("field", "mask"), [(OFFSET, 8), (EPOCH, 2)])
def test_a_first_batch_that_alone_contradicts_the_epochs_is_damage(field: int, mask: int) -> None:
    disk = Disk()
    fill(disk.open(), 3, leader_epoch=2)
    fill(disk.open(), 5, leader_epoch=6)
    flip(disk, disk.path(0), field, mask)
    assert ranges(disk.restart()) == [(0, 1)]


def test_a_start_resumes_no_index_whose_last_offset_is_too_high() -> None:
    disk = Disk()
    fill(disk.open(), 5)
    last = disk.restart().active_segment.indexes.offsets.last()
    flip(disk, disk.path(0, ".index"), -6)
    assert disk.process_crash().active_segment.indexes.offsets.last() == last


NEIGHBOURS = set(product([4, 8], [OFFSET, 11, EPOCH, 16, 99], [OFFSET, 11, EPOCH - 1, 16, 99]))
# One flipped bit in the last batch also explains the epochs 0, 1, 256, 0.
NEIGHBOURS.remove((4, EPOCH, EPOCH - 1))


@pytest.mark.parametrize(("count", "first", "second"), sorted(NEIGHBOURS))
def test_two_damaged_neighbours_cost_no_third_batch(count: int, first: int, second: int) -> None:
    disk = Disk(LogConfig())
    log = disk.open()
    fill(log, count)
    flip(disk, disk.path(0), SIZE + first)
    flip(disk, disk.path(0), 2 * SIZE + second)
    log = disk.process_crash()
    assert (log.log_end_offset, log.epochs.entries) == (count, ((0, 0),))
    assert [n for n in range(count) if log.damage.at(n)] == [1, 2]


def test_a_repair_restores_the_epoch_of_the_first_batch() -> None:
    disk = Disk()
    fill(disk.open(), 4)
    intact = disk.open().read(0, SIZE, end_offset=1).read()
    flip(disk, disk.path(0), EPOCH)
    log = disk.process_crash()
    assert asyncio.run(repair(log, 0, 1, intact))
    assert log.epochs.entries == ((0, 0),)


@pytest.mark.parametrize("first", [0, 4], ids=["no gap", "an earlier gap"])
@pytest.mark.parametrize("damaged", [1, 2])
@pytest.mark.parametrize("field", [OFFSET, OFFSET - 2])
def test_a_wrong_last_offset_is_no_gap_of_compaction(field: int, damaged: int, first: int) -> None:
    disk = Disk(COMPACTED)
    disk.open().append_as_follower(replicated(*[batch()] * 4, base_offset=first))
    flip(disk, disk.path(0), 3 * SIZE + field, 8)
    if damaged == 2:
        flip(disk, disk.path(0), 2 * SIZE + 99)
    log, end = disk.process_crash(), first + 4
    assert (log.log_end_offset, ranges(log)) == (end, [(end - damaged, end)])


@pytest.mark.usefixtures("both_levels")
@pytest.mark.parametrize("loses_power", [False, True])
def test_a_copied_gap_that_looks_like_a_flipped_bit_is_no_damage(loses_power: bool) -> None:
    disk = Disk(COMPACTED)
    log = disk.open()
    for offset in (0, 3, 12):
        log.append_as_follower(replicated(batch(), base_offset=offset))
        log.flush()
        log = disk.power_cut() if loses_power else disk.process_crash()
        assert (log.log_end_offset, ranges(log)) == (offset + 1, [])
    assert log.recorder.manifest.gap_offset == 12
    gaps = [name for name in disk.files() if name.endswith(".gap")]
    assert gaps == ([] if disk.manifests else ["12.gap"])


@pytest.mark.parametrize(
    ("epochs", "masks"), [([1, 1, 1], [8]), ([0, 0, 1], [8]), ([2], [8]), ([0, 0, 1], [8, 32])]
)
def test_last_batches_with_impossible_epochs_are_repaired(
    epochs: list[int], masks: list[int]
) -> None:
    disk = Disk()
    log, first, end = disk.open(), len(epochs) - len(masks), len(epochs)
    for leader_epoch in epochs:
        fill(log, 1, leader_epoch=leader_epoch)
    entries, intact = log.epochs.entries, log.read(first, 1000, end_offset=end).read()
    for number, mask in enumerate(masks, first):
        flip(disk, disk.path(0), number * SIZE + EPOCH, mask)
    log = disk.process_crash()
    log.mark_higher_epochs_damaged(3)
    assert (log.epochs.entries, ranges(log)) == (entries, [(first, end)])
    assert asyncio.run(repair(log, first, end, intact))
