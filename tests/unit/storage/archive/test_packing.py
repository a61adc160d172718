import os

from crc32c import crc32c

from storage.archive.folder_store import FolderStore
from storage.archive.packing import ObjectPacker, SpareBuffers
from storage.archive.store import StoreError
from storage.vfs import OsVfs
from tests.support.archive.memory_store import MemoryStore
from tests.support.in_loop import in_loop


@in_loop
async def test_objects_that_share_buffers_are_whole_in_a_real_folder(tmp_path) -> None:
    store, keys = FolderStore(OsVfs(), str(tmp_path)), (f"c/data/{n}" for n in range(99))
    store.object_bytes_max = 20_000
    packer = ObjectPacker(store, keys.__next__, SpareBuffers())
    parts = [os.urandom(size) for size in (1, 4_095, 15_000, 8_192, 50_001, 12_289, 9_000, 7)]
    locations = [await packer.add(part) for part in parts]
    await packer.finish()
    for part, at in zip(parts, locations, strict=True):
        assert await store.get(at.key, at.position, at.size) == part
        assert at.crc32c == crc32c(part)
    assert sum([size async for _, size in store.list("c/data/")]) == sum(map(len, parts))


@in_loop
async def test_the_bytes_of_a_put_that_timed_out_stay_as_they_are() -> None:
    late = []

    class Slow(MemoryStore):
        object_bytes_max = 5

        async def put(self, key, parts) -> None:
            if not late:
                late.extend(parts)
                raise StoreError("no response")
            await super().put(key, parts)

    packer = ObjectPacker(Slow(), (f"c/data/{n}" for n in range(9)).__next__, SpareBuffers())
    for part in (b"first", b"other", b"third", b"again"):
        await packer.add(part)
    await packer.finish()
    assert b"".join(late) == b"first"
