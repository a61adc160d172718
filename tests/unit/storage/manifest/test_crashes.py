"""A crash at every step of each change that the manifest records loses nothing."""

import asyncio
from dataclasses import dataclass, replace
from functools import partial
from itertools import count, product

import pytest

from storage.log.expiry import delete_old_segments
from storage.repair.ranges import give_up
from tests.support.storage.compaction import (
    COMPACTED,
    compact,
    keyed,
    last_of_each,
    records_of,
)
from tests.support.storage.damage import flip, place_of, ranges, retried, scrub
from tests.support.storage.disk import FOLDER, Disk, append, marker
from tests.support.storage.manifests import check_recorded
from tests.support.storage.memory_vfs import SimulatedCrash

CONFIG = replace(COMPACTED, segment_bytes=400, cleanup_policy=frozenset({"compact", "delete"}))


def write(log, records):
    for _ in range(records):
        offset = log.log_end_offset
        append(log, keyed((b"k%d" % (offset % 7), b"v%d" % offset)))


def prepared(seed, *, manifests=True):
    """Four synced segments. Offset 9 is aborted, and its marker is in the next segment."""
    disk = Disk(CONFIG, seed, manifests=manifests)
    log = disk.open(is_replicated=True)
    write(log, 9)
    append(log, keyed((b"k0", b"aborted"), producer_id=1, sequence=0, transactional=True))
    write(log, 2)
    append(log, marker(1, commit=False), internal=True)
    write(log, 6)
    log.deletions.note_removal(3)
    return disk, disk.restart()


def committed(log):
    aborted = retried(log.aborted_transactions, 0, log.log_end_offset)
    hidden = {one.first_offset for one in aborted} | {log.producers.first_open_txn_offset()}
    return [one for one in records_of(log) if one[0] not in hidden]


def roll(disk, log):
    write(log, 8)
    log.flush(sealed_only=True)


def retain(disk, log):
    log.advance_log_start(11)
    assert delete_old_segments(log, 0, log.log_end_offset)
    log.checkpointer.unlink_removed(disk.clock.now_ms())


def delete_records(disk, log):
    log.advance_log_start(11)
    assert asyncio.run(disk.manager.housekeeping.save_log_starts([log]))


def truncate(disk, log):
    log.truncate_to(7)
    log.flush()


def begin_anew(disk, log):
    log.reset_to(40)
    log.advance_log_start(40)
    log.flush()


def stop(disk, log):
    write(log, 1)
    disk.manager.close()


def finalize(disk, log):
    disk.manifests = True
    disk.manager.enable_manifests()
    disk.keep_house()
    assert log.recorder.has_manifest


@dataclass
class Change:
    run: object
    kept: range = range(19)
    """The offsets that no crash may cost."""
    compacts: bool = False


CHANGES = {
    "roll": Change(roll),
    "retention": Change(retain, range(11, 19)),
    "DeleteRecords": Change(delete_records, range(11, 19)),
    "truncation": Change(truncate, range(7)),
    "reset": Change(begin_anew, range(0)),
    "compaction": Change(compact, compacts=True),
    "stop": Change(stop),
    "import": Change(finalize),
}


def crashes(disk, work, step):
    disk.vfs.crash_after(step)
    try:
        work()
    except SimulatedCrash:
        return True
    finally:
        disk.vfs.heal()
    return False


def start(disk, *, loses_power):
    disk.vfs.power_cut() if loses_power else disk.vfs.process_crash()
    disk.start()
    return disk.open(is_replicated=True)


@pytest.mark.slow
@pytest.mark.parametrize("loses_power", [False, True], ids=["kill", "power cut"])
@pytest.mark.parametrize("name", CHANGES)
def test_a_crash_at_any_step_loses_nothing(name, loses_power):
    """The start after it crashes too, at another step each time."""
    change = CHANGES[name]
    for step in count():
        disk, log = prepared(step, manifests=name != "import")
        before, removed = committed(log), log.deletions.removed
        has_crashed = crashes(disk, lambda: change.run(disk, log), step)  # noqa: B023
        crashes(disk, lambda: start(disk, loses_power=loses_power), step * 7 % 60)  # noqa: B023
        log = start(disk, loses_power=loses_power)
        check_recorded(log)
        after = committed(log)
        assert b"aborted" not in [value for _, _, value in after], step
        if change.compacts:
            assert last_of_each(after) == last_of_each(before), step
        else:
            assert {*after} >= {one for one in before if one[0] in change.kept}, step
        assert log.deletions.removed == removed, step
        assert log.deleted_below in (0, log.log_start_offset), step
        scrub(log)
        assert not ranges(log), step
        if not has_crashed:
            break
    assert step > 3
    assert name != "DeleteRecords" or log.deleted_below == 11


@pytest.mark.slow
@pytest.mark.parametrize("loses_power", [False, True], ids=["kill", "power cut"])
@pytest.mark.parametrize("offset", [2, 4], ids=["inside a segment", "at its end"])
def test_a_crash_at_any_step_of_a_repair_with_other_batches_costs_no_intact_one(
    offset, loses_power
):
    for step in count():
        disk, log = prepared(step)
        intact = [one for one in records_of(log) if one[0] != offset]
        flip(disk, *place_of(log, offset, -1))
        scrub(log)
        has_crashed = crashes(disk, lambda: asyncio.run(give_up(log, offset, offset + 1)), step)  # noqa: B023
        scrub(log := start(disk, loses_power=loses_power))
        if ranges(log):
            assert has_crashed
            assert asyncio.run(give_up(log, offset, offset + 1)), step
        assert records_of(log) == intact, step
        check_recorded(log)
        if not has_crashed:
            break


def test_the_import_removes_the_marker_files_and_keeps_their_facts():
    disk, log = prepared(0, manifests=False)
    log.facts.set_refilling_from_leader(True)
    flip(disk, *place_of(log, 2, -1))
    scrub(log)
    assert {"refilling", "compaction.state", "2.damage", "10.txnsum"} <= {*disk.files()}
    removed = log.deletions.removed
    finalize(disk, log)
    kinds = {name.rsplit(".")[-1] for name in disk.files()}
    assert kinds == {"log", "index", "timeindex", "txnindex", "metadata", "manifest"}
    disk.store.values.clear()
    log = disk.power_cut()
    assert (log.facts.is_refilling, log.deletions.removed, ranges(log)) == (True, removed, [(2, 3)])


def test_below_level_29_no_manifest_is_written():
    disk, log = prepared(0, manifests=False)
    for change in (roll, compact, retain, stop):
        change(disk, log)
    assert not disk.vfs.exists(f"{FOLDER}/manifest")


@pytest.mark.parametrize("is_imported", [False, True])
def test_retention_frees_a_full_disk_and_is_remembered_without_the_checkpoints(is_imported):
    disk, log = prepared(0, manifests=is_imported)
    disk.manifests = True
    disk.manager.enable_manifests()
    disk.vfs.capacity = used = disk.vfs.used_bytes()
    delete_records(disk, log)
    log.checkpointer.unlink_removed(disk.clock.now_ms())
    assert disk.vfs.used_bytes() < used
    disk.vfs.capacity = None
    if is_imported:
        disk.store.values.clear()
    log = start(disk, loses_power=True)
    check_recorded(log)
    assert (log.log_start_offset, log.deleted_below) == (11, 11)


def test_a_power_cut_after_the_reset_of_a_new_log_does_not_look_like_a_removed_folder():
    for seed in range(20):
        disk = Disk(CONFIG, seed)
        disk.keep_house()  # or the first log syncs the directory, with meta.properties
        log = disk.open()
        log.reset_to(5)
        disk.commit(log)
        check_recorded(disk.power_cut())


@pytest.mark.parametrize("has_file", [False, True], ids=["new file", "other slot"])
def test_a_manifest_that_a_killed_process_did_not_sync_survives_a_later_power_cut(has_file):
    for step, seed in product(range(12), range(10)):
        disk = Disk(CONFIG, seed)
        log = disk.open()
        if has_file:
            log.reset_to(0)
        crashes(disk, partial(log.reset_to, 0), step)
        disk.commit(disk.process_crash())
        check_recorded(disk.power_cut())
