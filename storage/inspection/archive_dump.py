"""Turns a topic or an object of an archive into rows for `ottla log dump --archive`.

The *archive* is the folder or bucket with a cluster's backups and tiered records. Its manifest
lists the records of each partition as *extents*: ranges of offsets, each stored in one object. A
*page* is a stored list of further extents. The other metadata objects (heads, pins and members; see
storage/archive) are only decoded and printed.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from typing import Final

from google.protobuf.json_format import MessageToDict
from google.protobuf.message import Message

from ottla.core.errors import DecodeError
from ottla.record.batch import crc_matches, iter_headers
from storage.archive import layout
from storage.archive.manifests import (
    latest_manifest,
    read_bytes_at_location,
    read_message,
    read_page,
)
from storage.archive.points import find_restore_point, select_cluster_ids, unknown_point_error
from storage.archive.store import ArchiveError, Store
from storage.generated.archive_pb2 import Extent, Head, Manifest, Member, Partition, Pin
from storage.inspection.batches import StoredBatch
from storage.inspection.dump import DumpError, Row, batch_rows

_MESSAGE_TYPES: Final[dict[str, type[Message]]] = {
    "manifests": Manifest,
    "heads": Head,
    "pins": Pin,
}


def dump_archive(
    store: Store,
    name: str,
    *,
    cluster_id: str | None,
    point: str | None,
    from_offset: int,
    records: bool,
) -> Iterator[Row]:
    """Yield the rows of `name`: a topic, `TOPIC-PARTITION`, or an object's key, which has a slash.

    Raises ArchiveError or DumpError, but only after the rows before the problem.
    """
    with asyncio.Runner() as runner:
        if "/" in name:
            data = runner.run(store.get(name))
            kind = (
                Member
                if name.startswith(layout.CLUSTER_KEYS_PREFIX)
                else _MESSAGE_TYPES.get(name.split("/")[1])
            )
            if kind is None:
                yield from batch_rows(
                    name, _iter_batches(name, data, 0), from_offset, records=records
                )
            else:
                content = MessageToDict(
                    layout.decode(kind, name, data), preserving_proto_field_name=True
                )
                yield {"type": "object", "key": name, "content": content}
            return
        manifest = runner.run(_read_manifest(store, cluster_id, point))
        for topic, index, partition in _select_partitions(manifest, name):
            first = max(from_offset, partition.start_offset)
            yield {
                "type": "partition",
                "topic": topic,
                "partition": index,
                "start_offset": partition.start_offset,
                "end_offset": partition.end_offset,
            }
            for extent in _iter_extents(runner, store, partition, first):
                location = extent.location
                batches = _iter_batches(
                    location.key,
                    runner.run(read_bytes_at_location(store, location)),
                    location.position,
                )
                yield {
                    "type": "extent",
                    "key": location.key,
                    "base_offset": extent.base_offset,
                    "end_offset": extent.end_offset,
                }
                yield from batch_rows(location.key, batches, first, records=records)


async def _read_manifest(store: Store, cluster_id: str | None, point: str | None) -> Manifest:
    """Return the cluster's latest manifest, or that of the restore point named `point`."""
    clusters = await select_cluster_ids(store, cluster_id)
    if len(clusters) > 1:
        raise ArchiveError(f"{store.url} has {', '.join(clusters)}; choose one with --cluster-id")
    latest = await latest_manifest(store, clusters[0])
    if latest is None:
        raise ArchiveError(f"{store.url} has no manifest yet")
    if point is None:
        return latest[1]
    restore_point = find_restore_point(latest[1], point)
    if restore_point is None:
        raise unknown_point_error(store, point)
    return await read_message(store, Manifest, restore_point.manifest_key)


def _select_partitions(manifest: Manifest, name: str) -> list[tuple[str, int, Partition]]:
    """Return the partitions that `name` selects.

    If `name` could mean a topic or a partition, it means the topic.
    """
    all_partitions = [
        (topic.name, index, partition)
        for topic in manifest.topics
        for index, partition in enumerate(topic.partitions)
    ]
    selected = [
        (topic, index, partition) for topic, index, partition in all_partitions if topic == name
    ]
    if not selected:
        selected = [
            (topic, index, partition)
            for topic, index, partition in all_partitions
            if f"{topic}-{index}" == name
        ]
    if not selected:
        raise ArchiveError(f"generation {manifest.generation} has no topic or partition '{name}'")
    return selected


def _iter_extents(
    runner: asyncio.Runner, store: Store, partition: Partition, first: int
) -> Iterator[Extent]:
    """Yield the partition's extents that end above the offset `first`, including those in pages."""
    for entry in partition.extents:
        if entry.end_offset > first:
            inner = runner.run(read_page(store, entry)).extents if entry.is_page else (entry,)
            yield from (extent for extent in inner if extent.end_offset > first)


def _iter_batches(key: str, data: bytes, start: int) -> Iterator[StoredBatch]:
    """Yield the batches in `data`, which begins at byte `start` of its object."""
    end = 0
    try:
        for position, header in iter_headers(data):
            end = position + header.size
            is_valid = crc_matches(data, position, header)
            yield StoredBatch(start + position, header, is_valid, memoryview(data)[position:end])
    except DecodeError as error:
        raise DumpError(
            f"{key}, byte {start + end}: no batch begins here ({error}); the object has pages or "
            "settings, or it is damaged"
        ) from error
