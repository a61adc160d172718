"""What every store of the archive promises."""

from __future__ import annotations

import asyncio
import mmap
import random
import secrets
from pathlib import Path

import pytest

from storage.archive.store import ArchiveError, ListedObject, MissingObject, Store, StoreError
from storage.archive.stores import open_store
from tests.support.archive.memory_store import MemoryStore
from tests.support.archive.object_stores import BUCKET
from tests.support.in_loop import in_loop


async def listed(store: Store, prefix: str = "") -> list[ListedObject]:
    return sorted([one async for one in store.list(prefix)])


class StoreContract:
    """A test module subclasses this and defines the fixture `server`; None stands for memory."""

    @pytest.fixture
    def store(self, server, monkeypatch) -> Store:
        if server is None:
            return MemoryStore()
        server.use(monkeypatch)
        url = f"{server.url}/{secrets.token_hex(4)}"
        if server.pid is None:
            Path(url).mkdir()
        return open_store(url)

    @in_loop
    async def test_an_object_is_its_joined_parts_and_a_second_put_replaces_it(self, store):
        await store.put("-_id/data/1", [b"abc", b"", b"def"])
        data = await store.get("-_id/data/1")
        assert (type(data), data) == (bytes, b"abcdef")
        await store.put("-_id/data/1", [b"x"])
        assert await store.get("-_id/data/1") == b"x"
        await store.put("-_id/data/2", [])
        assert await store.get("-_id/data/2") == b""

    @in_loop
    async def test_a_part_may_be_a_view_of_a_larger_buffer(self, store):
        buffer = mmap.mmap(-1, 20_000)
        buffer.write(content := random.Random(0).randbytes(20_000))
        await store.put("id/data/1", [memoryview(buffer)[:10_000]])
        assert await store.get("id/data/1") == content[:10_000]

    @in_loop
    async def test_a_range_ends_where_the_object_ends(self, store):
        content = b"0123456789"
        await store.put("id/data/1", [content])
        for position, size in (
            (0, 10),
            (2, 3),
            (8, 5),
            (10, 1),
            (15, 5),
            (3, 0),
            (4, None),
            (12, None),
        ):
            expected = content[position:][:size]
            assert await store.get("id/data/1", position, size) == expected, (position, size)
        await store.put("id/data/emptied", [])
        assert await store.get("id/data/emptied", 0, 5) == b""

    @in_loop
    async def test_a_large_object_returns_whole(self, store):
        parts = [random.Random(number).randbytes(3 << 20) for number in range(4)]
        await store.put("id/data/1", parts)
        assert await store.get("id/data/1") == b"".join(parts)
        assert await store.get("id/data/1", 3 << 20, 6 << 20) == parts[1] + parts[2]

    @in_loop
    async def test_a_missing_object_is_named(self, store):
        for arguments in ((), (5, 10)):
            with pytest.raises(MissingObject) as raised:
                await store.get("id/data/1", *arguments)
            assert raised.value.key == "id/data/1"

    @in_loop
    async def test_a_listing_has_all_objects_below_its_prefix_and_no_others(self, store):
        assert await listed(store) == []
        keys = ["id/data/1", "id/heads/1", "id2/data/1"]
        for key in keys:
            await store.put(key, [key.encode()])
        everything = [ListedObject(key, len(key)) for key in keys]
        assert await listed(store) == everything
        assert await listed(store, "id/") == everything[:2]
        assert await listed(store, "id/heads/") == everything[1:2]
        assert await listed(store, "id/pins/") == []

    @in_loop
    async def test_a_missing_key_does_not_stop_a_deletion(self, store):
        for key in ("id/a", "id/b", "id/c"):
            await store.put(key, [b"x"])
        await store.delete([])
        await store.delete(["id/missing", "id/a", "other/missing", "id/c"])
        assert await listed(store) == [ListedObject("id/b", 1)]

    @in_loop
    async def test_no_key_leads_out_of_the_archive(self, store):
        for key in ("../outside", "/outside", "id/../../outside", "id//a", ""):
            for call in (store.put(key, [b"x"]), store.get(key), store.delete([key])):
                with pytest.raises(ArchiveError, match="is not the key"):
                    await call

    @in_loop
    async def test_more_objects_than_fit_into_one_response_are_listed_and_deleted(self, store):
        keys = [f"id/data/{number:04d}" for number in range(1050)]
        for first in range(0, len(keys), 15):
            await asyncio.gather(*(store.put(key, [b"x"]) for key in keys[first : first + 15]))
        assert [key for key, _ in await listed(store)] == keys
        await store.delete(keys[1:])
        assert await listed(store) == [ListedObject(keys[0], 1)]


async def assert_missing_location_fails(server, monkeypatch):
    server.use(monkeypatch)
    url = server.url.replace(f"//{BUCKET}", "//absent") + "/absent"
    store = open_store(url)
    for call in (store.get("id/data/1"), listed(store)):
        with pytest.raises(StoreError):
            await call
