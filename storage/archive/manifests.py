"""Reads and writes manifests, and reads the objects that they refer to.

An archive manifest's *generation* is its sequence number. A *head* is a small object that publishes
the key of a committed manifest, so that other clusters can find the manifest. An *extent* is a
range of one partition's batches inside an object of the archive. A *page* is a stored list of
extents, which the manifest refers to with a single entry.

All functions may raise ArchiveError.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator
from typing import Final, NamedTuple

from crc32c import crc32c
from google.protobuf.message import DecodeError, Message

from storage.archive import layout
from storage.archive.packing import put
from storage.archive.store import DamagedObject, MissingObject, Store
from storage.generated.archive_pb2 import Extent, Head, Location, Manifest, Page, Partition

_ON_LOOP_CODING_BYTES_MAX: Final = 64 * 1024
"""A larger message is encoded or decoded in a thread, so that it does not block the event loop."""
_UNPUBLISHED_GENERATIONS_MAX: Final = 2
"""How many generations the newest manifest may be ahead of the newest head in an intact archive.

One manifest may be committed but not yet published, and a repair may have written another.
"""


async def read_message[M: Message](store: Store, kind: type[M], key: str) -> M:
    data = await store.get(key)
    if len(data) > _ON_LOOP_CODING_BYTES_MAX:
        return await asyncio.to_thread(layout.decode, kind, key, data)
    return layout.decode(kind, key, data)


async def write_message(store: Store, key: str, message: Message) -> None:
    if message.ByteSize() > _ON_LOOP_CODING_BYTES_MAX:
        await put(store, key, [await asyncio.to_thread(layout.encode, message)])
    else:
        await put(store, key, [layout.encode(message)])


async def read_bytes_at_location(store: Store, location: Location) -> bytes:
    """Return the bytes at `location`. Raises DamagedObject if their size or CRC is wrong."""
    data = await store.get(location.key, location.position, location.size)
    if len(data) != location.size:
        raise DamagedObject(location.key, f"ends before byte {location.position + location.size}")
    if crc32c(data) != location.crc32c:
        raise DamagedObject(location.key, f"has a wrong CRC after byte {location.position}")
    return data


async def read_page(store: Store, extent: Extent) -> Page:
    try:
        return Page.FromString(await read_bytes_at_location(store, extent.location))
    except DecodeError as error:
        raise DamagedObject(extent.location.key, f"has no valid page: {error}") from error


async def extents_of(store: Store, partition: Partition) -> AsyncIterator[Extent]:
    """Yield the extents that have batches at or after the start offset, with pages resolved."""
    for entry in partition.extents:
        for extent in (await read_page(store, entry)).extents if entry.is_page else (entry,):
            if extent.end_offset > partition.start_offset:
                yield extent


async def cluster_ids(store: Store) -> list[str]:
    """Return the ids of the clusters that write, or wrote, to the archive."""
    return sorted(
        [
            key.removeprefix(layout.CLUSTER_KEYS_PREFIX)
            async for key, _ in store.list(layout.CLUSTER_KEYS_PREFIX)
        ]
    )


class StoredManifest(NamedTuple):
    """An archive manifest, and the key of its object."""

    key: str
    manifest: Manifest


class _ListedKey(NamedTuple):
    """The key of a head or a manifest, and the generation in its name."""

    generation: int
    key: str


async def newest_head_generation(store: Store, cluster_id: str) -> int:
    """Return the generation of the newest head, or 0 if there is no head."""
    heads = await _list_newest_first(store, layout.heads_prefix(cluster_id))
    return heads[0].generation if heads else 0


async def latest_manifest(
    store: Store, cluster_id: str, faults: list[DamagedObject] | None = None
) -> StoredManifest | None:
    """Return the key and content of the newest readable manifest, or None.

    `faults` receives the reason why each newer manifest cannot be read. If no head points to a
    readable manifest, the newest readable one in the store is returned, although its cluster may
    never have committed it.
    """
    prefix = layout.manifests_prefix(cluster_id)
    # List the manifests before the heads. A running cluster adds both, so in the opposite order
    # heads could seem to be missing.
    stored = [] if faults is None else await _list_newest_first(store, prefix)
    faults = [] if faults is None else faults
    heads = await _list_newest_first(store, layout.heads_prefix(cluster_id))
    if heads and stored:
        head_generation, _ = heads[0]
        stored_generation, _ = stored[0]
        if stored_generation > head_generation + _UNPUBLISHED_GENERATIONS_MAX:
            cause = (
                f"is missing: the heads end at generation {head_generation} and the manifests at "
                f"{stored_generation}, as in a copy that is not finished"
            )
            faults.append(DamagedObject(layout.head_key(cluster_id, stored_generation - 1), cause))
    for _, head in heads:
        try:
            key = (await read_message(store, Head, head)).manifest_key
            return StoredManifest(key, await read_message(store, Manifest, key))
        except DamagedObject as error:
            faults.append(error)
    for generation, key in await _list_newest_first(store, prefix):
        with contextlib.suppress(DamagedObject):
            manifest = await read_message(store, Manifest, key)
            if not faults and generation > 1:
                faults.append(MissingObject(layout.head_key(cluster_id, generation)))
            return StoredManifest(key, manifest)
    return None


async def _list_newest_first(store: Store, prefix: str) -> list[_ListedKey]:
    listed_keys = [
        _ListedKey(layout.generation_of(key) or 0, key) async for key, _ in store.list(prefix)
    ]
    return sorted((listed for listed in listed_keys if listed.generation), reverse=True)
