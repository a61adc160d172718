"""Replacing damaged ranges, and giving them up."""

import contextlib
import itertools

import pytest

from ottla.core.errors import ErrorCode, ProtocolError
from ottla.record.batch import read_header
from storage.config import LogConfig
from storage.damage.log_damage import NotRepaired
from storage.producers.markers import is_abort, read_marker
from storage.repair.ranges import give_up, repair
from storage.segments.locating import locate_batch
from storage.segments.placeholders import is_given_up
from tests.support.storage.damage import (
    flip,
    overwrite,
    place_of,
    ranges,
    repair_from,
    scrub,
    served,
    settle,
)
from tests.support.storage.disk import Disk, append, batch, fill, marker, replicated
from tests.support.storage.memory_vfs import SimulatedCrash

SIZE = len(batch())


def damaged(seed=0, **settings):
    """An active segment without offsets 2 to 5, and 8."""
    disk = Disk(LogConfig(index_interval_bytes=100, **settings), seed)
    fill(disk.open(), 10)
    log = disk.restart()
    batches = served(log)
    overwrite(disk, disk.path(0), 2 * SIZE, bytes(4 * SIZE))
    flip(disk, disk.path(0), 8 * SIZE + 9)
    scrub(log)
    assert ranges(log) == [(2, 6), (8, 9)]
    return disk, log, batches


def test_parts_are_repaired_in_any_order():
    disk, log, batches = damaged()
    repair_from(log, batches, (3, 5))
    before, log = ranges(log), disk.restart()
    assert before == ranges(log) == [(2, 3), (5, 6), (8, 9)]
    repair_from(log, batches)
    assert served(log) == served(disk.power_cut()) == batches


@pytest.mark.parametrize("kept", [(), (3,), (2, 5)])
def test_a_copy_may_be_compacted_further(kept):
    disk, log, batches = damaged()
    batches = {at: one for at, one in batches.items() if at in kept or at not in range(2, 6)}
    repair_from(log, batches)
    scrub(log := disk.power_cut())
    assert not ranges(log)
    assert {at: one for at, one in served(log).items() if read_header(one).record_count} == batches


def test_offsets_that_compaction_has_removed_from_the_copy_become_a_gap():
    """An empty batch at offset 5 would begin inside another replica's batch of offsets 2 to 5."""
    disk, log, batches = damaged(cleanup_policy=frozenset({"compact"}))
    batches = {at: one for at, one in batches.items() if at not in range(2, 6)}
    repair_from(log, batches)
    scrub(log := disk.power_cut())
    assert not ranges(log)
    assert served(log) == batches


@pytest.mark.parametrize(
    "copy",
    [
        replicated(batch(), base_offset=8, leader_epoch=1),
        replicated(batch(2), base_offset=8),
        bytes(replicated(batch(), base_offset=8))[:-1] + b"?",
    ],
    ids=["epoch", "offsets", "crc"],
)
def test_a_copy_that_does_not_fit_is_refused(copy):
    _, log, _ = damaged()
    with pytest.raises(ProtocolError) as caught:
        settle(log, repair(log, 8, 9, copy))
    assert caught.value.code is ErrorCode.CORRUPT_MESSAGE
    assert (8, 9) in ranges(log)


@pytest.mark.parametrize("stop", [Disk.process_crash, Disk.power_cut])
@pytest.mark.parametrize("part", [(2, 6), (3, 5)], ids=["in place", "by a copy"])
def test_a_crash_at_any_step_loses_nothing(part, stop):
    for operations in itertools.count():
        disk, log, batches = damaged(operations)
        before, is_done = served(log), False
        disk.vfs.crash_after(operations)
        with contextlib.suppress(SimulatedCrash):
            repair_from(log, batches, part)
            is_done = True
        log = stop(disk)
        assert before.items() <= served(log).items() <= batches.items()
        repair_from(log, batches)
        assert served(log) == batches
        if is_done:
            break


def transactions():
    """Offsets 0 and 1 are aborted at 2. Offset 3 is committed at 4. Offset 5 is aborted at 6."""
    disk, sequences = Disk(), itertools.count()
    log = disk.open()
    for count, commit in ((2, False), (1, True), (1, False)):
        for _ in range(count):
            append(log, batch(producer_id=1, sequence=next(sequences), transactional=True))
        append(log, marker(1, commit=commit), internal=True)
    return disk, log


def aborted(log):
    return [(one.first_offset, one.last_offset) for one in log.aborted_transactions(0, 7)]


@pytest.mark.parametrize("stop", [Disk.open, Disk.process_crash, Disk.restart])
def test_a_placeholder_stays_damaged_until_its_marker_arrives(stop):
    _, leader = transactions()
    batches, disk = served(leader), Disk()
    log = disk.open()
    for offset, data in batches.items():
        if offset == 2:
            log.append_placeholder(3, 0)
            log = stop(disk)
        else:
            log.append_as_follower(memoryview(data))
    log = stop(disk)
    assert (ranges(log), log.directory.damage_count) == ([(2, 3)], 0)
    with pytest.raises(NotRepaired):
        log.aborted_transactions(0, 1)
    repair_from(log, batches)
    assert aborted(log) == aborted(disk.power_cut()) == [(0, 2), (5, 6)]


@pytest.mark.parametrize(
    ("offset", "stop"), [(2, Disk.open), (4, Disk.open), (2, Disk.process_crash)]
)
def test_a_marker_that_is_given_up_is_written_again(offset, stop):
    disk, log = transactions()
    flip(disk, *place_of(log, offset, -9))
    scrub(log := stop(disk))
    assert settle(log, give_up(log, offset, offset + 1))
    data = served(log)[offset]
    assert is_abort(read_marker(data, 0, read_header(data))) == (offset == 2)
    assert aborted(log) == [(0, 2), (5, 6)]


def test_a_range_that_is_given_up_keeps_its_bytes():
    disk, log, _ = damaged()
    assert settle(log, give_up(log, 2, 6))
    log = disk.power_cut()
    assert is_given_up(read_header(served(log)[2]))
    assert ranges(log) == [(8, 9)]
    assert disk.files()["1000-2.given-up"] == 4 * SIZE


def test_a_producer_continues_after_its_unreplayed_batch():
    disk = Disk()
    log = disk.open()
    for sequence in range(2):
        append(log, batch(producer_id=1, sequence=sequence))
    flip(disk, *place_of(log, 1, -5))
    log = disk.process_crash()
    with pytest.raises(ProtocolError, match="sequence 3"):
        append(log, batch(producer_id=1, sequence=3))
    assert append(log, batch(producer_id=1, sequence=2)).base_offset == 2


def test_a_marker_below_the_log_start_needs_no_copy():
    disk, log = transactions()
    flip(disk, *place_of(log, 4, -9))
    scrub(log)
    log.advance_log_start(5)
    assert settle(log, repair(log, 4, 5, b""))
    log = disk.power_cut()
    assert (log.log_start_offset, ranges(log)) == (5, [])
    assert locate_batch(log.segment_at(4), 4)[1].is_control
