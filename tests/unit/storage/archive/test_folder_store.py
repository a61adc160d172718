"""What the folder store adds to the contract: crashes, faults of the disk, and mounts."""

from __future__ import annotations

import contextlib
import errno
import threading
import time

import pytest

from storage.archive import folder_store
from storage.archive.folder_store import (
    INCOMPLETE_FILE_AGE_SECONDS_MAX,
    INCOMPLETE_FOLDER,
    FolderStore,
)
from storage.archive.store import MissingObject, StoreError
from storage.vfs import OpenMode
from tests.support.in_loop import in_loop
from tests.support.storage.memory_vfs import MemoryVfs, SimulatedCrash

KEY = "id/data/1"
PARTS = [b"a" * 200, b"b" * 200]


def disk(seed: int = 0) -> tuple[MemoryVfs, FolderStore]:
    vfs = MemoryVfs(seed)
    vfs.mkdirs("/archive")
    vfs.fsync_dir("/")
    return vfs, FolderStore(vfs, "/archive")


async def contents(store: FolderStore) -> dict[str, bytes]:
    return {key: await store.get(key) async for key, _ in store.list("")}


@in_loop
async def test_after_a_power_cut_an_object_is_whole_or_absent_and_an_acknowledged_one_is_there():
    outcomes = set()
    for operations in range(14):
        for seed in range(6):
            vfs, store = disk(seed)
            vfs.crash_after(operations)
            is_acknowledged = False
            with contextlib.suppress(SimulatedCrash):
                await store.put(KEY, PARTS)
                is_acknowledged = True
            vfs.power_cut()
            found = await contents(FolderStore(vfs, "/archive"))
            assert found == {KEY: b"".join(PARTS)} or not (found or is_acknowledged)
            outcomes.add((is_acknowledged, bool(found)))
    assert outcomes == {(False, False), (False, True), (True, True)}


@in_loop
async def test_what_a_crash_left_is_removed_after_an_hour_and_a_running_put_is_not():
    vfs, store = disk()
    folder, now = f"/archive/{INCOMPLETE_FOLDER}", int(time.time())
    old, running = (f"{at:012d}-x" for at in (now - INCOMPLETE_FILE_AGE_SECONDS_MAX - 5, now - 5))
    vfs.mkdirs(folder)
    for name in (old, running):
        vfs.open(f"{folder}/{name}", OpenMode.CREATE_NEW)
    assert await contents(store) == {}
    await store.put(KEY, PARTS)
    assert vfs.listdir(folder) == [running]


@pytest.mark.parametrize(
    ("operation", "code"), [("write", errno.ENOSPC), ("fsync", errno.EIO), ("rename", errno.EACCES)]
)
@in_loop
async def test_a_failed_put_leaves_nothing_and_can_be_repeated(operation, code):
    vfs, store = disk()
    vfs.fail(operation, code)
    with pytest.raises(StoreError, match=f"cannot write {KEY} in the archive /archive: "):
        await store.put(KEY, PARTS)
    assert vfs.used_bytes() == 0
    vfs.shorten_writes(7)
    await store.put(KEY, PARTS)
    assert await contents(store) == {KEY: b"".join(PARTS)}


@pytest.mark.parametrize("operation", ["open", "pread", "listdir"])
@in_loop
async def test_a_read_error_is_not_a_missing_object(operation):
    vfs, store = disk()
    await store.put(KEY, PARTS)
    vfs.fail(operation, errno.ESTALE, path="/id/")
    with pytest.raises(StoreError):
        await contents(store)


@pytest.mark.parametrize("leaves_mount_point", [False, True])
@pytest.mark.parametrize("has_written", [False, True])
@in_loop
async def test_a_folder_that_is_gone_fails_every_call_until_it_returns(
    leaves_mount_point, has_written
):
    vfs, store = disk()
    await store.put(KEY, PARTS)
    if not has_written:
        store = FolderStore(vfs, "/archive")
        await store.get(KEY)
    vfs.rename("/archive", "/away")
    if leaves_mount_point:
        vfs.mkdirs("/archive")
    for call in (store.put(KEY, PARTS), store.get(KEY), store.delete([KEY]), contents(store)):
        with pytest.raises(StoreError, match="mount it"):
            await call
    if leaves_mount_point:
        assert vfs.listdir("/archive") == []
        vfs.rmtree("/archive")
    vfs.rename("/away", "/archive")
    await store.delete([KEY])
    with pytest.raises(MissingObject):
        await store.get(KEY)


@in_loop
async def test_a_mount_that_hangs_ends_the_call(monkeypatch):
    vfs, store = disk()
    responds = threading.Event()
    monkeypatch.setattr(vfs, "is_dir", lambda path: responds.wait(60))
    monkeypatch.setattr(folder_store, "CALL_SECONDS_MAX", 0.01)
    try:
        with pytest.raises(StoreError, match="no response within"):
            await store.get(KEY)
    finally:
        responds.set()
