"""The advice after a removal of files knows what the broker has written again (rule 63)."""

import errno

from broker.replication.logs.rescued_logs import rescued_logs_problem
from ottla.core.health.steps import Action
from storage.config import LogConfig
from tests.support.storage.disk import FOLDER, Disk, fill, read_all


def remove_folder(disk):
    """Return an open log with 50 records, whose folder is removed."""
    fill(disk.open(), 49)
    log = disk.restart()
    fill(log, 1)
    disk.vfs.rmtree(FOLDER)
    return log


def problem_of(disk, log):
    disk.keep_house()
    return rescued_logs_problem(1, [disk.manager.housekeeping.rescue_of(log)])


def test_a_restart_is_the_whole_remedy_if_all_segments_were_open():
    disk = Disk(LogConfig())
    assert problem_of(disk, remove_folder(disk)).remedy == "restart broker 1"
    assert len(read_all(disk.restart())) == 50


def test_a_restart_needs_no_removed_file_if_only_some_segments_were_open():
    disk = Disk()
    log = remove_folder(disk)
    problem = problem_of(disk, log)
    put_back, _, restart = problem.steps
    assert (put_back.action, put_back.path) == (Action.REPAIR_DISK, FOLDER)
    assert (restart.action, restart.condition) == (Action.RESTART_NODE, "if that is impossible")
    log = disk.restart()
    assert f"but {len(log.damage.ranges)} more are missing" in problem.cause
    assert log.damage.ranges[-1].end_offset < log.log_end_offset == 50


def test_what_a_full_disk_has_refused_is_written_at_the_stop():
    disk = Disk(LogConfig())
    log = remove_folder(disk)
    disk.vfs.fail("write", errno.ENOSPC, path=disk.path(0), times=2)
    steps = problem_of(disk, log).steps
    assert [(step.action, step.loses_records) for step in steps] == [
        (Action.ENLARGE_DISK, False),
        (Action.RESTART_NODE, False),
        (Action.RESTART_NODE, True),
    ]
    assert len(read_all(disk.restart())) == 50


def test_a_rescued_folder_that_is_removed_again_is_written_at_the_stop():
    disk = Disk(LogConfig())
    problem_of(disk, remove_folder(disk))
    disk.vfs.rmtree(FOLDER)
    assert len(read_all(disk.restart())) == 50
