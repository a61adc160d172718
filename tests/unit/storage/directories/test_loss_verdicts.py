"""A verdict of loss belongs to one log, and outlives its evidence (SAFETY.md, rule 77)."""

import contextlib
import errno
import itertools

import pytest

from storage import names
from storage.directories.loss_verdicts import parse_verdict_name
from storage.errors import LogDamaged
from storage.manifest.trust import LogTrust
from storage.vfs import OpenMode
from tests.support.storage.disk import FOLDER, TOPIC_ID, fill
from tests.support.storage.journaled import CONFIG, disk_with_journal, fill_through_journal
from tests.support.storage.memory_vfs import SimulatedCrash

OTHER_TOPIC_ID = bytes(range(16, 32))
JOURNAL = f"/data/{names.JOURNAL_FILE}"


def killed(harm=lambda disk: None):
    """Return a disk whose log had 4 records, of which 3 are in the journal, after `harm`."""
    disk = disk_with_journal()
    fill_through_journal(disk.open())
    disk.vfs.process_crash()
    harm(disk)
    return disk


def empty_the_segment(disk):
    file = disk.vfs.open(disk.path(0), OpenMode.WRITE)
    file.truncate(0)
    file.fsync()


def leave_a_hole(disk):
    """Cut the file within its synced batch, and remove the manifest that would show that."""
    file = disk.vfs.open(disk.path(0), OpenMode.WRITE)
    file.truncate(100)
    file.fsync()
    disk.vfs.unlink(f"{FOLDER}/{names.MANIFEST_FILE}")
    disk.vfs.fsync_dir(FOLDER)


def remove_the_journal(disk):
    disk.vfs.unlink(JOURNAL)
    disk.vfs.fsync_dir("/data")


def resume_offset(disk, topic_id=TOPIC_ID):
    return disk.manager.absent.resume_offset(topic_id, 0)


def verdicts(disk):
    return [*filter(parse_verdict_name, disk.vfs.listdir("/data"))]


def kept_folder():
    return "/data/" + names.retired_folder_name("t", 0, TOPIC_ID, names.KEPT_FOLDER_SUFFIX)


def test_a_new_topic_with_the_name_of_a_deleted_one_has_lost_nothing():
    disk = killed(lambda disk: disk.vfs.rename(FOLDER, kept_folder()))
    log = disk.start().open_log("t", 0, OTHER_TOPIC_ID, CONFIG)
    assert (log.facts.trust, resume_offset(disk, OTHER_TOPIC_ID)) == (LogTrust.SOUND, 0)
    assert verdicts(disk) == []


def test_an_undeleted_topic_has_lost_nothing():
    disk = killed(lambda disk: disk.vfs.rename(FOLDER, kept_folder()))
    disk.start()
    log = disk.open()
    assert (log.log_end_offset, log.facts.trust, resume_offset(disk)) == (4, LogTrust.SOUND, 0)


def test_a_verdict_does_not_concern_another_topic_of_the_same_name():
    disk = killed(empty_the_segment)
    log = disk.start().open_log("t", 0, OTHER_TOPIC_ID, CONFIG)
    assert (log.facts.trust, resume_offset(disk, OTHER_TOPIC_ID)) == (LogTrust.SOUND, 0)
    disk.manager.open_log("renamed", 0, TOPIC_ID, CONFIG)
    assert resume_offset(disk) > 4


def test_a_folder_that_somebody_has_removed_is_still_missed():
    disk = killed(lambda disk: disk.vfs.rmtree(FOLDER))
    for _ in range(2):
        disk.start()
        with pytest.raises(LogDamaged, match="is missing"):
            disk.open()
        disk.vfs.power_cut()


@pytest.mark.parametrize("crash", ["process_crash", "power_cut"])
@pytest.mark.parametrize("harm", [leave_a_hole, remove_the_journal])
def test_a_second_crash_at_any_step_hides_no_loss(harm, crash):
    for operations in itertools.count():
        disk = killed(harm)
        disk.vfs.crash_after(operations)
        is_complete = False
        with contextlib.suppress(SimulatedCrash):
            disk.start()
            disk.open()
            is_complete = True
        log = getattr(disk, crash)()
        assert resume_offset(disk) > 4, operations
        assert harm is remove_the_journal or log.facts.trust is not LogTrust.SOUND
        assert verdicts(disk) == []
        if is_complete:
            break


@pytest.mark.parametrize("harm", [empty_the_segment, remove_the_journal])
def test_a_recorded_loss_is_not_reported_again(harm):
    disk = killed(harm)
    disk.start()
    log = disk.open()
    first_offset = resume_offset(disk)
    fill(log, 5)
    log.flush()
    disk.power_cut()
    assert resume_offset(disk) == first_offset


def test_a_loss_that_full_checkpoints_cannot_record_is_found_again():
    disk = disk_with_journal()
    log = disk.open()
    fill(log, 4)
    log.flush()
    disk.commit(log)
    disk.vfs.process_crash()
    disk.vfs.unlink(disk.path(0))
    disk.start()
    disk.store.failure = OSError(errno.ENOSPC, "full")
    disk.open().flush()
    assert resume_offset(disk) > 4
    disk.store.failure = None
    disk.power_cut()
    assert resume_offset(disk) > 4


def test_a_full_disk_gives_up_ballast_for_a_verdict():
    disk = killed(leave_a_hole)
    disk.vfs.mkdirs("/data/ballast")
    disk.vfs.open("/data/ballast/0", OpenMode.CREATE)
    disk.vfs.fail("open", errno.ENOSPC, path=".shortened")
    disk.start()
    assert len(verdicts(disk)) == 1


def test_the_verdict_of_a_log_that_is_set_aside_is_removed():
    disk = killed(leave_a_hole)
    disk.start().set_log_aside("t", 0, TOPIC_ID)
    assert verdicts(disk) == []
