"""The ballast is filled while there is space, and lets essential writes pass a full disk."""

import errno
import zlib
from functools import partial

import pytest

from controller.quorum.raft_log import RaftLog
from storage.ballast import (
    BALLAST_FILE_BYTES,
    BALLAST_FILES_MAX,
    fill_ballast,
    retry_freeing_ballast,
)
from storage.directories.directory import StopState
from storage.directories.marks import MarkState, read_stop_state, write_mark
from storage.manifest.file import ManifestFile
from storage.manifest.manifest import Manifest
from storage.vfs import OpenMode, read_file, replace_file
from storage.vfs.syncing import run_alone
from tests.support.storage.memory_vfs import MemoryVfs


def disk(capacity=1 << 30):
    vfs = MemoryVfs(capacity=capacity)
    vfs.mkdirs("/data/t-0")
    fill_ballast(vfs, "/data")
    return vfs


def pieces(vfs):
    return len(vfs.listdir("/data/ballast"))


def test_a_small_disk_gets_a_small_ballast_that_cannot_be_compressed():
    assert pieces(disk()) == BALLAST_FILES_MAX
    assert pieces(vfs := disk(64 << 20)) == 4
    assert len(zlib.compress(read_file(vfs, "/data/ballast/0"))) >= BALLAST_FILE_BYTES


def test_a_write_takes_only_the_pieces_that_it_needs_and_they_return_with_ample_space():
    vfs = disk()
    vfs.fail("write", errno.ENOSPC, times=2)
    retry_freeing_ballast(vfs, "/data", partial(replace_file, vfs, "/data/file", b"x"))
    assert (pieces(vfs), read_file(vfs, "/data/file")) == (BALLAST_FILES_MAX - 2, b"x")
    fill_ballast(vfs, "/data", reserve_bytes=1 << 29)
    assert pieces(vfs) == BALLAST_FILES_MAX - 2
    vfs.open("/data/ballast/3", OpenMode.WRITE).truncate(0)
    fill_ballast(vfs, "/data")
    assert vfs.used_bytes() > BALLAST_FILES_MAX * BALLAST_FILE_BYTES


@pytest.mark.parametrize(
    ("error", "is_routine", "left"),
    [
        (errno.ENOSPC, True, BALLAST_FILES_MAX // 2),
        (errno.EDQUOT, False, 0),
        (errno.EIO, False, BALLAST_FILES_MAX),
    ],
)
def test_a_write_that_keeps_failing_raises_its_error(error, is_routine, left):
    vfs = disk()
    vfs.fail("write", error, times=1000)
    work = partial(replace_file, vfs, "/data/file", b"x")
    with pytest.raises(OSError, match=f"Errno {error}"):
        retry_freeing_ballast(vfs, "/data", work, is_routine=is_routine)
    assert pieces(vfs) == left


def test_the_raft_log_the_manifest_and_the_mark_survive_a_refused_overwrite():
    vfs = disk()
    raft_log = RaftLog.create(vfs, "/data", 1, bytes(16), preallocated_bytes=8192)
    file = ManifestFile(vfs, "/data/t-0")
    run_alone(file._vfs, file.write(Manifest(bytes(16), 0, generation=1), is_durable=True))
    write_mark(vfs, "/data", MarkState.RUNNING, 1)
    for name, times in (("journal", 1), ("manifest", 1), ("stop.mark", 2)):
        vfs.fail("write", errno.ENOSPC, path=name, times=times)
    raft_log.setCurrentTerm(7, 1)
    run_alone(file._vfs, file.write(Manifest(bytes(16), 0, generation=2), is_durable=True))
    write_mark(vfs, "/data", MarkState.CLEAN, 1)
    assert RaftLog.read(vfs, "/data")[0] == 7
    assert file.read().generation == 2
    assert read_stop_state(vfs, "/data")[0] is StopState.CLEAN
    assert pieces(vfs) == BALLAST_FILES_MAX - 3


def test_a_raft_log_grows_by_its_records_if_no_more_fits():
    vfs = MemoryVfs(capacity=12_000)
    vfs.mkdirs("/data")
    raft_log = RaftLog.create(vfs, "/data", 1, bytes(16), preallocated_bytes=8192)
    raft_log.add(bytes(9000), 1, 1)
    raft_log.sync()
    assert RaftLog.read(vfs, "/data")[1] == [(bytes(9000), 1, 1)]
