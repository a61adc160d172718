"""Reads the batches for a repair from the archive. Only a broker with an archive imports it.

The *archive* is the folder or bucket with the cluster's backups and tiered records. An *extent* is
a range of a partition's offsets that is stored in one place there. A `Copy` is the result of a
read: the batches, or the reason why there are none.

A *restore point* is the state of a backup from which a topic can be restored. A *page* is an object
that lists further extents. A `Read` is the request for the damaged offsets.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterable

from broker.generated.repair_pb2 import DAMAGED, INTACT, Copy, Read
from broker.repair.copies import (
    common_history_end,
    epoch_ends,
    extract_copy,
    missing_copy,
    unavailable_copy,
)
from ottla.core.errors import DecodeError
from storage.archive.manifests import read_bytes_at_location, read_message, read_page
from storage.archive.seeding import with_derived_producer_ids
from storage.archive.store import ArchiveError, DamagedObject, Store
from storage.generated.archive_pb2 import Extent, Manifest, Topic
lazy from broker.archive.view import CommittedManifestCache
lazy from controller.metadata.state import TopicRestore
lazy from storage.log.log import Log


async def read_archived(
    view: CommittedManifestCache,
    restore: TopicRestore | None,
    log: Log,
    read: Read,
    *,
    allows_gaps: bool,
) -> Copy:
    """Return the batches of at most one extent, or why there are none.

    A topic that was downloaded by `restore` also has a copy in the restore point. With
    `allows_gaps`, a copy continues across offsets that have no batch.
    """
    try:
        copy = await _read_from_topic(view.store, view.topic(log.topic_id), log, read, allows_gaps)
        if copy.outcome != INTACT and restore is not None and restore.is_download:
            restored = await _read_restored(view.store, restore, log, read, allows_gaps)
            copy = restored if restored.outcome == INTACT else copy
    except ArchiveError as error:
        return unavailable_copy(read, f"cannot be read ({error})")
    if copy.outcome != INTACT and not view.is_current:
        return unavailable_copy(read, "has a manifest that this broker has not read yet")
    return copy


async def _read_restored(
    store: Store, restore: TopicRestore, log: Log, read: Read, allows_gaps: bool
) -> Copy:
    try:
        manifest = await read_message(store, Manifest, restore.manifest_key)
    except DamagedObject:  # the restore point has expired
        return missing_copy(read.end_offset)
    topic = next(
        (
            candidate
            for candidate in manifest.topics
            if candidate.topic_id == restore.source_topic_id
        ),
        None,
    )
    copy = await _read_from_topic(store, topic, log, read, allows_gaps)
    try:
        copy.batches = bytes(
            await asyncio.to_thread(with_derived_producer_ids, copy.batches, read.base_offset)
        )
    except DecodeError:
        return missing_copy(copy.end_offset)
    return copy


async def _read_from_topic(
    store: Store, topic: Topic | None, log: Log, read: Read, allows_gaps: bool
) -> Copy:
    if topic is None or log.partition >= len(topic.partitions):
        return missing_copy(read.end_offset)
    archived, offset = topic.partitions[log.partition], read.base_offset
    entries = [(entry.leader_epoch, entry.start_offset) for entry in archived.epochs]
    common_end_offset = common_history_end(
        epoch_ends(entries, archived.end_offset), read.epoch_ends
    )
    end_offset = min(read.end_offset, common_end_offset)
    extent = _first_extent_ending_after(archived.extents, offset)
    try:
        if extent is not None and extent.is_page and offset < end_offset:
            end_offset = min(end_offset, extent.end_offset)
            extent = _first_extent_ending_after((await read_page(store, extent)).extents, offset)
        if extent is None or offset >= end_offset:
            return missing_copy(read.end_offset)
        if extent.base_offset > offset:
            return missing_copy(min(extent.base_offset, end_offset))
        end_offset = min(end_offset, extent.end_offset)
        data = await read_bytes_at_location(store, extent.location) if extent.location.size else b""
        copy = await asyncio.to_thread(extract_copy, data, offset, end_offset, compacts=allows_gaps)
    except (DamagedObject, DecodeError) as error:
        return Copy(outcome=DAMAGED, end_offset=end_offset, reason=f"is damaged too ({error})")
    # A gap in the archive may be an object that the archive has lost. Report it as missing, so that
    # the repair does not replace the damaged records with nothing.
    return (
        copy if data and (copy.outcome == INTACT or copy.batches) else missing_copy(copy.end_offset)
    )


def _first_extent_ending_after(extents: Iterable[Extent], offset: int) -> Extent | None:
    return next((extent for extent in extents if extent.end_offset > offset), None)
