from __future__ import annotations

import pytest

from ottla.core.checks import InvariantError
from tests.support.storage.disk import TOPIC_ID, Disk, fill


def test_a_failed_directory_makes_all_its_logs_unusable_and_a_failed_log_only_itself() -> None:
    disk = Disk()
    logs = [disk.manager.open_log("t", index, TOPIC_ID, disk.config) for index in range(3)]
    logs[0].abandon("it is deleted")
    assert [log.health.usable for log in logs] == [False, True, True]
    logs[1].directory.fail(OSError("broken"))
    assert not any(log.health.usable for log in logs)


def test_a_directory_is_unable_while_it_is_full_or_stuck() -> None:
    directory = Disk().open().directory
    directory.free_space.refused()
    assert directory.is_full_or_stuck
    directory.is_stuck = True
    directory.free_space.retry_now()
    assert directory.is_full_or_stuck
    directory.is_stuck = False
    assert not directory.is_full_or_stuck


def test_the_checked_mode_finds_a_log_that_missed_the_failure_of_its_directory() -> None:
    log = Disk().open()
    fill(log, 2)
    log.health.recompute_is_usable = lambda: None
    log.directory.fail(OSError("broken"))
    with pytest.raises(InvariantError, match="stale state"):
        fill(log, 1)
