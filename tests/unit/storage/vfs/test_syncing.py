"""Syncing many files or folders at once."""

import errno
import os
from types import SimpleNamespace

import pytest

from ottla.core.system import operating_system
from storage.vfs import OpenMode, OsVfs
from storage.vfs.barrier import FileSystem
from storage.vfs.syncing import sync_together


@pytest.fixture
def macos_calls(monkeypatch):
    """The kind and the inode of each sync, on a system that has F_FULLFSYNC."""
    calls = []

    def noting(kind):
        return lambda descriptor, *_: calls.append((kind, os.fstat(descriptor).st_ino))

    monkeypatch.setattr(operating_system, "_FULL_SYNC", 51)
    monkeypatch.setattr(operating_system, "_fcntl", SimpleNamespace(fcntl=noting("full")))
    monkeypatch.setattr(os, "fsync", noting("fsync"))
    return calls


def one_full_sync_after_all(paths):
    inodes = [path.stat().st_ino for path in paths]
    return [*(("fsync", inode) for inode in inodes), ("full", inodes[0])]


def test_macos_empties_the_drives_cache_once_for_all_files(tmp_path, macos_calls):
    paths = [tmp_path / name for name in "abc"]
    sync_together(OsVfs(), [OsVfs().open(str(path), OpenMode.CREATE_NEW) for path in paths])
    assert macos_calls == one_full_sync_after_all(paths)


def test_macos_empties_the_drives_cache_once_for_all_folders(tmp_path, macos_calls):
    paths = [tmp_path / name for name in "abc"]
    for path in paths:
        path.mkdir()
    sync_together(OsVfs(), map(str, paths * 2))
    assert macos_calls == one_full_sync_after_all(paths)


@pytest.fixture
def linux(tmp_path, monkeypatch):
    """A locked directory on a file system that can be synced whole, and a list of the syncs."""
    state = SimpleNamespace(calls=[], dirty_bytes=0, error=None)

    def sync_file_system(_):
        state.calls.append("whole")
        if state.error:
            raise state.error

    monkeypatch.setattr(FileSystem, "_by_device", {})
    monkeypatch.setattr(operating_system, "_FULL_SYNC", None)
    monkeypatch.setattr(operating_system, "can_sync_file_system", lambda _: True)
    monkeypatch.setattr(operating_system, "dirty_bytes", lambda: state.dirty_bytes)
    monkeypatch.setattr(operating_system, "sync_file_system", sync_file_system)
    monkeypatch.setattr(operating_system, "sync", lambda *_, **__: state.calls.append("one"))
    lock = OsVfs().lock(str(tmp_path / ".lock"))
    state.files = [OsVfs().open(str(tmp_path / str(n)), OpenMode.CREATE_NEW) for n in range(30)]
    yield state
    lock.release()


def test_linux_syncs_the_whole_file_system_for_many_targets(linux, tmp_path):
    sync_together(OsVfs(), [*linux.files, str(tmp_path)])
    assert linux.calls == ["whole"]


def test_linux_syncs_each_of_a_few_targets(linux):
    sync_together(OsVfs(), linux.files[:3])
    assert linux.calls == ["one"] * 3


def test_a_barrier_does_not_wait_for_many_dirty_pages(linux):
    linux.dirty_bytes = 1 << 30
    sync_together(OsVfs(), linux.files)
    assert linux.calls == ["one"] * 30


def test_after_an_error_of_the_file_system_each_target_reports_its_own_for_good(linux):
    linux.error = OSError(errno.EIO, "another program's write has failed")
    sync_together(OsVfs(), linux.files)
    linux.error = None
    sync_together(OsVfs(), linux.files)
    assert linux.calls == ["whole", *["one"] * 60]


def test_a_missing_folder_fails_no_other_target(linux, tmp_path):
    missing = str(tmp_path / "missing")
    errors = OsVfs().barrier([*linux.files, missing], lambda: None)
    assert [(target, type(error)) for target, error in errors.items()] == [
        (missing, FileNotFoundError)
    ]
