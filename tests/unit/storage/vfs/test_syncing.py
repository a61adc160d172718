"""Syncing many files or folders at once."""

import os
from types import SimpleNamespace

import pytest

from ottla.core.system import operating_system
from storage.vfs import OpenMode, OsVfs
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
