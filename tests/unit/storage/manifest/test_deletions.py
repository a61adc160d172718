"""When one log removes its tombstones, and what it remembers of that."""

from contextlib import suppress

import pytest

from storage.manifest.deletions import CompactionProgress
from tests.support.storage.compaction import COMPACTED, compact, keyed, records_of
from tests.support.storage.disk import Disk, append
from tests.support.storage.memory_vfs import SimulatedCrash

pytestmark = pytest.mark.usefixtures("both_levels")


def with_tombstone(seed=0):
    disk = Disk(COMPACTED, seed)
    log = disk.open()
    append(log, keyed((b"k", b"v")))
    append(log, keyed((b"k", None)))
    log.seal(log.active_segment)
    assert compact(disk, log)
    disk.commit(log)
    return disk, log


def test_a_tombstone_of_a_quiet_log_expires_also_after_a_restart():
    disk, _ = with_tombstone()
    log = disk.restart()
    assert not compact(disk, log)
    disk.clock.advance(1_000)
    assert compact(disk, log)
    assert records_of(log) == []
    assert not compact(disk, log)


def test_a_power_cut_brings_back_no_record_below_the_clean_offset():
    for seed in range(10):
        log = with_tombstone(seed)[0].power_cut()
        assert (log.rewrites.clean_offset, records_of(log)) == (2, [(1, b"k", None)])


@pytest.mark.slow
def test_no_power_cut_leaves_a_removal_without_its_note():
    removals = set()
    for moment in range(70):
        disk, log = with_tombstone(moment)
        disk.clock.advance(1_000)
        disk.vfs.crash_after(moment)
        with suppress(SimulatedCrash):
            compact(disk, log)
        disk.vfs.heal()
        log = disk.power_cut()
        removals.add(is_removed := not records_of(log))
        assert not is_removed or log.deletions.removed.end_offset == 2
    assert removals == {False, True}


@pytest.mark.parametrize(
    ("own", "source", "is_accepted"),
    [
        ((0, 0), (0, 0), True),
        ((10, 5), (0, 0), True),  # this copy has not compacted the range
        ((50, 0), (40, 0), False),
        ((0, 50), (40, 0), False),  # a copy of a compacted log
        ((50, 0), (90, 90), True),
        ((15, 0), (90, 90), False),  # the source may lack a tombstone at 17
        ((0, 0), (90, 10), True),
    ],
)
def test_a_repair_neither_revives_a_record_nor_loses_a_tombstone(own, source, is_accepted):
    assert CompactionProgress(*own).accepts(CompactionProgress(*source), 10, 20) is is_accepted
