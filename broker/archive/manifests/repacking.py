"""Copies live records out of archive objects that also contain deleted records.

An object can only be deleted whole, so its deleted records would otherwise stay in the archive. A
*survey* finds the objects of which the committed manifest refers to only a part. The next manifests
then refer to copies of these parts, with one topic in each new object. The old objects stay until
the last restore point that refers to them is deleted.

An *extent* is a range of one partition's batches inside an object of the archive. A *page* is a
stored list of extents, which the manifest refers to with a single entry. An *entry* is an extent or
a page.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections import defaultdict
from collections.abc import Callable, Sequence

from broker.archive.manifests.extent_address import ExtentAddress
from ottla.core.errors import DecodeError
from ottla.record.batch import HEADER_SIZE, iter_headers, read_header
from ottla.record.compression import RewriteError
from storage.archive.manifests import read_bytes_at_location, read_page
from storage.archive.packing import ObjectPacker, store_page
from storage.archive.store import DamagedObject, Store, StoreError
from storage.compaction.erasure import without_records_below
from storage.generated.archive_pb2 import Extent, Manifest, Partition
from storage.process.slicing import for_each_in_slices


class Repacker:
    """Copies the needed records out of partly deleted objects.

    Only `survey` raises ArchiveError.
    """

    def __init__(self, store: Store) -> None:
        self.error: str | None = None
        """Why an object of the last survey was not copied."""
        self._store = store
        self._partly_deleted_keys: set[str] = set()
        """The keys of the objects that contain deleted bytes."""
        self._finished_pages: set[ExtentAddress] = set()
        """The pages that refer to no object in `_partly_deleted_keys`."""

    @property
    def has_work(self) -> bool:
        return bool(self._partly_deleted_keys)

    async def survey(self, manifest: Manifest) -> None:
        """Find the objects of which the manifest refers to only a part.

        Objects that another cluster wrote are skipped unless that cluster is retired, because this
        cluster may not delete them.
        """
        # By an object's key and a byte position in it: how many bytes are still needed there.
        needed_sizes: defaultdict[str, dict[int, int]] = defaultdict(dict)
        # The keys of the objects that each page refers to.
        pages: dict[ExtentAddress, set[str]] = {}
        for partition in (partition for topic in manifest.topics for partition in topic.partitions):
            for entry in partition.extents:
                extents = await self._read_extents(entry)
                if entry.is_page:
                    pages[_address_of(entry)] = {extent.location.key for extent in extents}
                for extent in extents:
                    location = extent.location
                    is_kept = not await self._has_deleted_records(partition, extent)
                    needed_sizes[location.key][location.position] = location.size if is_kept else 0
            await asyncio.sleep(0)
        partly_deleted_keys = {
            key
            for owner_id in (manifest.cluster_id, *manifest.retired_cluster_ids)
            async for key, size in self._store.list(f"{owner_id}/data/")
            if key in needed_sizes and sum(needed_sizes[key].values()) < size
        }
        finished_pages: set[ExtentAddress] = set()

        def check_page(place: ExtentAddress) -> None:
            if (
                partly_deleted_keys
                and place.key not in partly_deleted_keys
                and partly_deleted_keys.isdisjoint(pages[place])
            ):
                finished_pages.add(place)

        await for_each_in_slices(pages, check_page)
        self._partly_deleted_keys, self._finished_pages, self.error = (
            partly_deleted_keys,
            finished_pages,
            None,
        )

    async def _has_deleted_records(self, partition: Partition, extent: Extent) -> bool:
        """Return whether the extent has records below the partition's start offset.

        An upload that begins at that offset includes the whole batch that contains it.
        """
        start_offset, location = partition.start_offset, extent.location
        if extent.base_offset != start_offset or not start_offset:
            return extent.base_offset < start_offset
        with contextlib.suppress(DamagedObject, DecodeError):  # a sweep reports lost objects
            header = read_header(
                await self._store.get(location.key, location.position, HEADER_SIZE)
            )
            return header.record_count > header.next_offset - start_offset
        return False

    async def repack(
        self, committed: Manifest, new_key: Callable[[], str], has_time: Callable[[], bool]
    ) -> Manifest:
        """Return a repacked copy of `committed`, from which the next manifest is made.

        `new_key` returns keys for the objects of the next manifest.

        After the first change, copying stops as soon as `has_time` returns False.
        """
        manifest, surveyed, is_changed = Manifest(), self._partly_deleted_keys, False
        manifest.CopyFrom(committed)
        # An `ObjectPacker` collects byte strings and stores them together in new objects.
        record_packer, page_packer = (
            ObjectPacker(self._store, new_key),
            ObjectPacker(self._store, new_key),
        )
        try:
            if manifest.cluster_settings.key in surveyed:
                manifest.ClearField("cluster_settings")  # the coordinator stores them anew
            for topic in manifest.topics:
                for partition in topic.partitions:
                    for entry in partition.extents:
                        if self._is_repack_candidate(entry) and (not is_changed or has_time()):
                            start_offset = partition.start_offset
                            is_changed |= await self._repack_entry(
                                entry, start_offset, record_packer, page_packer
                            )
                    await asyncio.sleep(0)
                await record_packer.end_object()
            await record_packer.finish()
            await page_packer.finish()
        except (StoreError, RewriteError) as error:
            # The backup continues, and the next survey tries again.
            self.error, manifest, is_changed = str(error), committed, False
        finally:
            record_packer.close()
            page_packer.close()
        # Nothing more can be copied, unless a new survey has run meanwhile.
        if not is_changed and surveyed is self._partly_deleted_keys:
            self._partly_deleted_keys, self._finished_pages = set(), set()
        return manifest

    def _is_repack_candidate(self, entry: Extent) -> bool:
        if entry.is_page:
            return _address_of(entry) not in self._finished_pages
        return entry.location.key in self._partly_deleted_keys

    async def _repack_entry(
        self,
        entry: Extent,
        start_offset: int,
        record_packer: ObjectPacker,
        page_packer: ObjectPacker,
    ) -> bool:
        """Copy an entry's records out of the surveyed objects. Return whether the entry has
        changed.
        """
        try:
            extents = await self._read_extents(entry)
            is_moved = any(
                extent.location.key in self._partly_deleted_keys for extent in (entry, *extents)
            )
            kept_extents = [extent for extent in extents if extent.end_offset > start_offset]
            for extent in kept_extents:
                if extent.location.key in self._partly_deleted_keys:
                    data = await read_bytes_at_location(self._store, extent.location)
                    if start_offset and extent.base_offset <= start_offset:
                        data = await asyncio.to_thread(
                            _trim_extent_start, extent, data, start_offset
                        )
                    extent.location.CopyFrom(await record_packer.add(data))
            if is_moved and entry.is_page:
                entry.CopyFrom(await store_page(kept_extents, page_packer))
        except DamagedObject as error:
            self.error = f"{error}, see 'ottla backup repair'"
            self._partly_deleted_keys.discard(error.key)
            is_moved = False
        if entry.is_page:
            self._finished_pages.add(_address_of(entry))
        return is_moved

    async def _read_extents(self, entry: Extent) -> Sequence[Extent]:
        return (await read_page(self._store, entry)).extents if entry.is_page else [entry]


def _trim_extent_start(extent: Extent, batches: bytes, start_offset: int) -> bytes:
    """Move the start of an extent to `start_offset`, and return the `batches` that it keeps.

    The first batch loses its records below that offset. The caller stores the batches, and sets the
    location. Blocks. Raises RewriteError.
    """
    kept = [
        (position, header)
        for position, header in iter_headers(batches)
        if header.next_offset > start_offset
    ]
    if not kept:  # the start lies in a gap at its end, and an extent needs a batch
        return batches
    first_position, _ = kept[0]
    batches = without_records_below(batches[first_position:], start_offset)
    extent.base_offset, extent.records_bytes = start_offset, len(batches)
    extent.max_timestamp = max(header.max_timestamp for _, header in iter_headers(batches))
    return batches


def _address_of(entry: Extent) -> ExtentAddress:
    return ExtentAddress(entry.location.key, entry.location.position)
