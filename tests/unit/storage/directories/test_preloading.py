"""A start asks the kernel for the files of its logs, if the page cache lacks them."""

from __future__ import annotations

import os
from collections.abc import Iterator
from pathlib import Path
from unittest import mock

import pytest

from ottla.core.clock import ManualClock
from storage import names
from storage.directories import preloading
from storage.directories.preloading import (
    LOGS_PER_PAGE_CACHE_PROBE,
    PRELOAD_BYTES_PER_FILE_END,
    PRELOADED_FILES_PER_LOG_MAX,
)
from storage.manager.manager import LogManager
from storage.vfs import OsVfs

Advice = list[tuple[int, int]]
"""(inode, position) of each call."""


@pytest.fixture
def advice() -> Iterator[Advice]:
    calls: Advice = []

    def note(descriptor: int, position: int, size: int) -> None:
        calls.append((os.fstat(descriptor).st_ino, position))

    with mock.patch.object(preloading, "read_ahead", note):
        yield calls


def write(folder: Path, name: str, size: int = 1) -> int:
    """Returns the inode."""
    folder.mkdir(exist_ok=True)
    (folder / name).write_bytes(bytes(size))
    return (folder / name).stat().st_ino


def start(directory: Path, *, is_cached: bool) -> None:
    with mock.patch.object(preloading, "is_cached", return_value=is_cached):
        LogManager.open(
            [str(directory)], cluster_id="c", node_id=1, clock=ManualClock(), vfs=OsVfs()
        ).close()


def test_the_ends_of_the_newest_files_are_requested(tmp_path: Path, advice: Advice) -> None:
    folder, size = tmp_path / "t-0", 5 * PRELOAD_BYTES_PER_FILE_END
    small = [write(folder, name) for name in (names.PARTITION_METADATA, names.MANIFEST_FILE)]
    segments = [
        write(folder, names.segment_name(offset) + names.LOG_SUFFIX, size)
        for offset in range(PRELOADED_FILES_PER_LOG_MAX + 2)
    ]
    write(folder, names.segment_name(9) + names.TORN_SUFFIX)
    start(tmp_path, is_cached=False)
    ends = [
        (inode, position)
        for inode in segments[2:]
        for position in (0, size - PRELOAD_BYTES_PER_FILE_END)
    ]
    assert sorted(advice) == sorted([*ends, *((inode, 0) for inode in small)])


def test_nothing_is_requested_for_cached_logs(tmp_path: Path, advice: Advice) -> None:
    write(tmp_path / "t-0", names.PARTITION_METADATA)
    start(tmp_path, is_cached=True)
    assert advice == []


def test_logs_that_lack_files_do_not_stop_the_requests(tmp_path: Path, advice: Advice) -> None:
    inodes = [
        write(tmp_path / f"t-{index}", names.PARTITION_METADATA)
        for index in range(2 * LOGS_PER_PAGE_CACHE_PROBE)
    ]
    (tmp_path / "t-0-0").write_text("a file with the name of a log")
    start(tmp_path, is_cached=False)
    assert sorted(advice) == sorted((inode, 0) for inode in inodes)
