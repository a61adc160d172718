from __future__ import annotations

import asyncio
import threading
from pathlib import Path

import pytest

from broker.replication.leader import cold_reads
from broker.replication.leader.cold_reads import ThreadedSliceReader
from storage.segments.slices import LogSlice
from storage.vfs import OsVfs
from storage.vfs.interface import OpenMode, Vfs, VfsFile
from tests.support.storage.memory_vfs import MemoryVfs
from tests.support.waiting import SECONDS_MAX


def file_of(vfs: Vfs, path: str) -> VfsFile:
    file = vfs.open(path, OpenMode.CREATE)
    file.write(b"0123456789")
    return file


async def read(reads: ThreadedSliceReader, found: LogSlice) -> cold_reads.CheckedBatches | OSError:
    future: asyncio.Future[cold_reads.CheckedBatches | OSError] = (
        asyncio.get_running_loop().create_future()
    )
    reads.read(found, future.set_result)
    async with asyncio.timeout(SECONDS_MAX):
        return await future


def test_reads_in_a_thread_and_answers_on_the_loop(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    threads: list[threading.Thread] = []
    plain = cold_reads._read

    def watched(found: LogSlice) -> cold_reads.CheckedBatches | OSError:
        threads.append(threading.current_thread())
        return plain(found)

    monkeypatch.setattr(cold_reads, "_read", watched)
    file = file_of(OsVfs(), str(tmp_path / "file"))

    async def story() -> None:
        reads = ThreadedSliceReader()
        found = LogSlice(file, 2, 5, 0, 0)
        assert reads.is_cached(found)  # just written
        assert (await read(reads, found)).batches == [b"23456"]
        reads.close()

    asyncio.run(story())
    assert threads != [threading.main_thread()]
    assert len(threads) == 1


def test_an_error_of_the_disk_is_answered(tmp_path: Path) -> None:
    file = file_of(OsVfs(), str(tmp_path / "file"))
    file.close()

    async def story() -> None:
        reads = ThreadedSliceReader()
        found = LogSlice(file, 0, 5, 0, 1)
        assert not reads.is_cached(found)
        assert isinstance(await read(reads, found), OSError)
        reads.close()

    asyncio.run(story())


def test_a_file_in_memory_needs_no_thread() -> None:
    vfs = MemoryVfs()
    vfs.mkdirs("/logs")
    assert ThreadedSliceReader().is_cached(LogSlice(file_of(vfs, "/logs/file"), 0, 5, 0, 1))
