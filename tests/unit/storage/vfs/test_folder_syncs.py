"""A file system that cannot sync folders is usable, and the operator is warned once."""

import errno
import os
import stat

import pytest

from ottla.core.system import operating_system
from ottla.core.system.private_files import replace_file
from storage.vfs import OsVfs
from storage.vfs.syncing import sync_together


def fail_folder_syncs(monkeypatch, code):
    def fsync(descriptor):
        if stat.S_ISDIR(os.fstat(descriptor).st_mode):
            raise OSError(code, os.strerror(code))

    monkeypatch.setattr(operating_system, "_FULL_SYNC", None)
    monkeypatch.setattr(os, "fsync", fsync)


def test_a_file_system_without_folder_syncs_causes_one_warning(tmp_path, monkeypatch, caplog):
    fail_folder_syncs(monkeypatch, errno.EINVAL)
    monkeypatch.setattr(OsVfs, "mount_point", lambda self, path: str(tmp_path))
    (tmp_path / "log").mkdir()
    OsVfs().fsync_dir(str(tmp_path))
    sync_together(OsVfs(), [str(tmp_path / "log")])
    (warning,) = caplog.messages
    assert f"{tmp_path} cannot sync folders, so a power cut" in warning


def test_a_secret_can_be_written_to_a_file_system_without_folder_syncs(tmp_path, monkeypatch):
    fail_folder_syncs(monkeypatch, errno.EINVAL)
    replace_file(tmp_path / "key", b"secret")
    assert (tmp_path / "key").read_bytes() == b"secret"


def test_a_failed_sync_of_a_folder_is_an_error(tmp_path, monkeypatch):
    fail_folder_syncs(monkeypatch, errno.EIO)
    with pytest.raises(OSError, match="Input/output"):
        OsVfs().fsync_dir(str(tmp_path))
