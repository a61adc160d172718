"""A folder that the broker may not read is reported with its error, and is never given up."""

from __future__ import annotations

import errno

import pytest

from ottla.core.errors import ProtocolError
from tests.support.storage.disk import FOLDER, TOPIC_ID, Disk, fill


def start_without_right(monkeypatch: pytest.MonkeyPatch, *, is_kept: bool = False) -> Disk:
    disk = Disk()
    fill(disk.open(), 3)
    if is_kept:
        disk.manager.release_log(TOPIC_ID, 0)
        disk.manager.unused.keep(*disk.manager.unused.find_all())
    disk.manager.close()
    exists = disk.vfs.exists  # like os.path.exists, it hides the error
    monkeypatch.setattr(
        disk.vfs, "exists", lambda path: exists(path) and "/" not in path.partition(FOLDER)[2]
    )
    for operation in "open", "listdir":
        disk.vfs.fail(operation, errno.EACCES, path=FOLDER, times=1_000)
    disk.start()
    return disk


@pytest.mark.parametrize("is_kept", [False, True])
def test_an_unreadable_folder_is_not_replaced_by_an_empty_log(
    monkeypatch: pytest.MonkeyPatch, is_kept: bool
) -> None:
    disk = start_without_right(monkeypatch, is_kept=is_kept)
    before = disk.vfs.listdir("/data")
    with pytest.raises(ProtocolError, match="Permission denied"):
        disk.open()
    assert disk.vfs.listdir("/data") == before
    assert not disk.manager.directories[0].offline


def test_an_unreadable_unused_folder_is_named_and_left_alone(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    disk = start_without_right(monkeypatch)
    unused = disk.manager.unused
    unused.unknown = unused.find_all()
    (problem,) = unused.problems()
    assert f"cannot read the logs in {FOLDER}: [Errno 13] Permission denied" in problem.cause
    assert not any(step.loses_records for step in problem.steps)
    unused.set_aside(unused.unknown[0], "a test")
    assert disk.vfs.is_dir(FOLDER)
    assert not disk.manager.directories[0].offline


def test_the_unreadable_folder_of_an_undeleted_topic_does_not_count_as_missing(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    disk = start_without_right(monkeypatch, is_kept=True)
    assert not disk.manager.unused.is_missing("t", 0, TOPIC_ID)
