"""Which folders an inspection takes for what."""

from __future__ import annotations

import pytest

from ottla.core.errors import ConfigError
from storage.inspection.selection import LogFolder, LogSelection, select_logs
from storage.vfs import OpenMode
from tests.support.storage.memory_vfs import MemoryVfs

LOG = "00000000000000000000.log"


@pytest.fixture
def vfs() -> MemoryVfs:
    vfs = MemoryVfs()
    for folder in (
        "/d/t-0",
        "/d/t-1",
        "/d/t-1.aa-delete",
        "/d/x-2.bb-stray",
        "/copy",
        "/other/a-1",
    ):
        vfs.mkdirs(folder)
    for file in (
        "/d/meta.properties",
        f"/d/t-0/{LOG}",
        "/d/t-1/partition.metadata",
        f"/copy/{LOG}",
    ):
        vfs.open(file, OpenMode.CREATE)
    return vfs


def test_a_log_directory_and_its_logs(vfs: MemoryVfs) -> None:
    logs = (LogFolder("/d/t-0", "t", 0), LogFolder("/d/t-1", "t", 1))
    assert select_logs(vfs, ["/d/"]) == [LogSelection("/d", True, logs)]
    assert select_logs(vfs, ["/d", "/d/t-0"]) == [LogSelection("/d", True, logs)]
    assert select_logs(vfs, ["/d/t-0", "/d/t-0", "/d/t-1"]) == [LogSelection("/d", False, logs)]
    assert select_logs(vfs, ["/d/t-0", "/d"]) == [LogSelection("/d", True, logs)]


def test_a_log_whose_folder_has_another_name(vfs: MemoryVfs) -> None:
    assert select_logs(vfs, ["/copy"]) == [LogSelection("/", False, (LogFolder("/copy", "", 0),))]


def test_a_deleted_log_is_compared_only_with_its_own_partition(vfs: MemoryVfs) -> None:
    vfs.mkdirs(path := f"/d/t-7.{'a' * 32}-delete")
    vfs.open(f"{path}/{LOG}", OpenMode.CREATE)
    assert select_logs(vfs, [path]) == [LogSelection("/d", False, (LogFolder(path, "", 7),))]


@pytest.mark.parametrize("path", ["/other", "/gone", "/d/meta.properties"])
def test_what_is_neither_is_refused_in_a_sentence(vfs: MemoryVfs, path: str) -> None:
    with pytest.raises(ConfigError, match=path):
        select_logs(vfs, [path])


def test_a_log_directory_that_was_missed_by_a_folder_is_named(vfs: MemoryVfs) -> None:
    vfs.mkdirs("/node/log")
    vfs.open("/node/log/meta.properties", OpenMode.CREATE)
    with pytest.raises(ConfigError, match="; /node/log is a log directory"):
        select_logs(vfs, ["/node"])
