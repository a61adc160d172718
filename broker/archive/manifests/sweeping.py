"""Runs *sweeps*, which delete the archive objects that no kept manifest refers to.

A sweep covers this cluster's *history* (its chain of manifests under one key prefix) and the
*retired* histories, which belong to clusters that an operator has declared gone. A *generation* is
the sequence number of a manifest. An object's key contains the generation for which it was written.
A *pin* is an object by which one cluster stops another from deleting a manifest and its objects. A
*page* is a stored list of extents, which the manifest refers to with a single entry.

A sweep starts from a committed manifest, and deletes only objects of that generation or below. This
is safe while new manifests are written: a later manifest can refer to such an object only if the
committed manifest, one of its restore points or the source of a running restore does. The same rule
removes expired objects, and the leftovers of a crash or of a coordinator that failed to commit.
Objects with records stay at least until their generation is older than the deletion delay
(expiry.py).

Reading all restore points for each sweep would cost thousands of requests. The sweeper therefore
remembers, for each object, the last generation that referred to it. An object is needed if the
generation of a kept manifest lies between the object's own generation and that last one.
"""

from __future__ import annotations

import contextlib
from bisect import bisect_left
from collections import Counter
from collections.abc import Iterable
from dataclasses import dataclass
from functools import partial
from typing import Final, NamedTuple

from broker.archive.manifests.extent_address import ExtentAddress
from broker.archive.membership import list_pins
from storage.archive import layout
from storage.archive.layout import cluster_id_of_key
from storage.archive.manifests import cluster_ids, read_message, read_page
from storage.archive.store import DamagedObject, Store, StoreError
from storage.generated.archive_pb2 import Extent, Manifest, Pin
from storage.process.slicing import Work, for_each_in_slices, paced

DELETE_GRACE_GENERATIONS: Final = 2
"""An object stays for this many generations after the last manifest that refers to it, because
brokers may still read an older manifest.
"""
DELETE_BATCH_KEYS: Final = 1_000
FAILED_DELETES_MAX: Final = 3
"""A sweep stops deleting after this many refused requests. One refusal does not stop it, because
the bucket may have locked only some of the objects.
"""


class PruneResult(NamedTuple):
    """The number of deleted objects, and their total size in bytes."""

    objects: int
    size: int


@dataclass(slots=True)
class _ExtentPageReferences:
    """A page, the last generation that refers to it, and the keys of the objects that it lists.

    `keys` is None until the page is read.
    """

    extent: Extent
    last_generation: int = 0
    keys: frozenset[str] | None = None


class _NeededKeys(NamedTuple):
    """The keys of the objects that a sweep does not delete."""

    required: set[str]
    """The objects that must exist."""
    kept: set[str]
    """The required objects, and those that are kept but may be missing."""


class _ObjectReferences:
    """Records, for each object, the last generation whose manifest refers to it."""

    def __init__(self) -> None:
        self.objects: dict[str, int] = {}
        self.pages: dict[ExtentAddress, _ExtentPageReferences] = {}

    def note(self, key: str, generation: int) -> None:
        self.objects[key] = max(generation, self.objects.get(key, 0))

    def add_page_references(self, page: _ExtentPageReferences) -> None:
        for key in page.keys or ():
            self.note(key, page.last_generation)

    def add_extent_references(self, extents: Iterable[Extent], generation: int) -> None:
        for extent in paced(extents):
            location = extent.location
            if self.objects.get(key := location.key, 0) < generation:
                self.objects[key] = generation
            if extent.is_page:
                address = ExtentAddress(location.key, location.position)
                if (page := self.pages.get(address)) is None:
                    # A copy, which does not keep the whole manifest in memory.
                    page = self.pages[address] = _ExtentPageReferences(Extent(location=location))
                page.last_generation = max(page.last_generation, generation)


class Sweeper:
    """Deletes unneeded objects for one coordinator. One sweep runs at a time."""

    def __init__(self, store: Store, history_id: str) -> None:
        self.history_id = history_id
        self.owner_ids: set[str] = set()
        """The histories whose objects the last sweep needed."""
        self.missing: list[str] = []
        """The objects that the last sweep needed, and found missing or damaged."""
        self._store = store
        self._backup_references = _ObjectReferences()
        """The objects used by backed-up topics. Every restore point keeps these objects."""
        self._tiered_references = _ObjectReferences()
        """The objects used by tiered topics that are not backed up.

        A restore point keeps these objects only during the deletion delay, or while the point is
        pinned.
        """
        self._scanned_manifest_keys: set[str] = set()

    async def note(self, key: str, manifest: Manifest) -> None:
        """Remember which objects a committed manifest refers to."""
        await Work(partial(self._record_references, key, manifest))

    def _record_references(self, key: str, manifest: Manifest) -> None:
        generation = manifest.generation
        self._backup_references.note(key, generation)
        if manifest.HasField("cluster_settings"):
            self._backup_references.note(manifest.cluster_settings.key, generation)
        for topic in manifest.topics:
            references = self._backup_references if topic.is_backed_up else self._tiered_references
            for partition in paced(topic.partitions):
                references.add_extent_references(partition.extents, generation)
        self._scanned_manifest_keys.add(key)

    async def sweep(
        self, key: str, manifest: Manifest, sources: Iterable[str], gone: Iterable[str] = ()
    ) -> PruneResult:
        """Delete the objects that are not needed.

        `manifest` is committed and published under `key`. `sources` are the manifest keys of
        restores. The pins that the retired histories and the histories in `gone` have written are
        deleted.

        Raises ArchiveError and deletes nothing if the sweep cannot determine all needed objects.
        """
        # The deletion delay has passed for the generations below `settled_generation`.
        retired, settled_generation = (
            {*manifest.retired_cluster_ids},
            manifest.deletions.settled_generation,
        )
        stored_sizes = {
            stored.key: stored.size async for stored in self._store.list(f"{self.history_id}/")
        }
        recent_generations = range(
            manifest.generation - DELETE_GRACE_GENERATIONS, manifest.generation + 1
        )
        gone_reader_ids, unneeded, pinned = retired.union(gone), [], {key, *sources}
        # The highest generation of a pinned manifest that is lost. That manifest may have referred
        # to any object up to this generation.
        lost_generation = -1
        try:
            for pin in await list_pins(self._store, [self.history_id]):
                # `pin.reader` returns which of these histories wrote the pin, if any.
                if pin.reader(gone_reader_ids):
                    unneeded.append(pin.key)
                else:
                    target = (await read_message(self._store, Pin, pin.key)).manifest_key
                    try:
                        await self._scan_new_manifests({target})
                        pinned.add(target)
                    except DamagedObject:
                        lost_generation = max(lost_generation, _generation_of_key(target))
            required, needed = await self._find_needed_keys(manifest, pinned, recent_generations)
        except DamagedObject as error:
            self.missing = [error.key]
            raise
        self.owner_ids = {*map(cluster_id_of_key, needed)}
        for owner_id in sorted((retired | self.owner_ids) - {self.history_id}):
            stored_sizes |= {
                stored.key: stored.size async for stored in self._store.list(f"{owner_id}/")
            }
        absent_keys = required - stored_sizes.keys()
        self.missing = sorted(
            absent_key
            for absent_key in absent_keys
            if self._first_referring_generation(absent_key) < recent_generations.stop
        )
        # Unneeded objects without records, such as old manifests, whose delay has not passed yet.
        young_keys: list[str] = []
        # If a generation has two manifests, one may belong to a copy of the cluster. The copy needs
        # that manifest to begin its own history (takeover.py), so neither is deleted early.
        prefix = f"{self.history_id}/manifests/"
        manifest_counts = Counter(
            _generation_of_key(name) for name in stored_sizes if name.startswith(prefix)
        )

        def classify(name: str) -> None:
            generation, owner_id = layout.generation_of(name), cluster_id_of_key(name)
            is_data = name.startswith(f"{owner_id}/data/")
            if is_data and self._first_referring_generation(name) <= lost_generation:
                return
            if owner_id in retired:
                if generation is not None or name.startswith(layout.pins_prefix(owner_id)):
                    unneeded.append(name)
            elif owner_id == self.history_id and generation is not None:
                if generation < min(settled_generation, recent_generations.start):
                    unneeded.append(name)
                elif (
                    generation < recent_generations.start
                    and not is_data
                    and manifest_counts[generation] < 2
                ):
                    young_keys.append(name)

        await for_each_in_slices(sorted(stored_sizes.keys() - needed), classify)
        archived_ids = await cluster_ids(self._store) if retired else ()
        if members := retired.intersection(archived_ids):
            # Delete the objects that list the retired histories as members of the archive first, so
            # that no new restore from these histories begins.
            await self._store.delete([*map(layout.cluster_member_key, sorted(members))])
        await self._delete(unneeded, FAILED_DELETES_MAX)
        with contextlib.suppress(StoreError):  # a bucket may lock objects during the deletion delay
            await self._delete(young_keys, 1)
            unneeded += young_keys
        return PruneResult(
            objects=len(unneeded), size=sum(stored_sizes.get(name, 0) for name in unneeded)
        )

    async def _delete(self, keys: list[str], refusals_max: int) -> None:
        errors: list[StoreError] = []
        for first in range(0, len(keys), DELETE_BATCH_KEYS):
            if len(errors) < refusals_max:
                try:
                    await self._store.delete(keys[first : first + DELETE_BATCH_KEYS])
                except StoreError as error:
                    errors.append(error)
        if errors:
            raise errors[0]

    async def _find_needed_keys(
        self, manifest: Manifest, pinned: set[str], recent: range
    ) -> _NeededKeys:
        """Return the keys of the objects that must exist, and the keys of all objects that are
        kept.
        """
        points = [*manifest.points, *manifest.deletions.expired_points]
        settled_generation = manifest.deletions.settled_generation
        kept_with_tiered = {key for key in pinned if cluster_id_of_key(key) == self.history_id}
        kept_with_tiered |= {
            p.manifest_key for p in points if p.keeps_tiered or p.generation >= settled_generation
        }
        kept = kept_with_tiered.union(point.manifest_key for point in points)
        await self._scan_new_manifests(kept)
        self._scanned_manifest_keys = {
            key
            for key in self._scanned_manifest_keys
            if key in kept or _generation_of_key(key) >= recent.stop
        }
        required_generations = {manifest.generation, *(point.generation for point in points)}
        backed_up = await self._retain_needed_references(
            self._backup_references, required_generations, {*recent, *map(_generation_of_key, kept)}
        )
        tiered = await self._retain_needed_references(
            self._tiered_references,
            {manifest.generation},
            {*recent, *map(_generation_of_key, kept_with_tiered)},
        )
        return _NeededKeys(backed_up.required | tiered.required, backed_up.kept | tiered.kept)

    async def _scan_new_manifests(self, keys: set[str]) -> None:
        for key in sorted(keys - self._scanned_manifest_keys):
            await self.note(key, await read_message(self._store, Manifest, key))

    async def _retain_needed_references(
        self, references: _ObjectReferences, required: set[int], kept: set[int]
    ) -> _NeededKeys:
        """Return the objects that manifests of the `required` and `kept` generations may refer to.
        Remove all other objects from `references`.

        An object that only a pinned manifest refers to is kept but not required. It may be missing
        for good, because a repair cannot change a pinned manifest.
        """

        # Whether one of the sorted `generations` may refer to the object.
        def is_named(generations: list[int], key: str, last_generation: int) -> bool:
            at = bisect_left(generations, self._first_referring_generation(key))
            return at == len(generations) or generations[at] <= last_generation

        is_required, is_kept = (
            partial(is_named, sorted(generations)) for generations in (required, kept)
        )
        for address, page in [*references.pages.items()]:
            use = address.key, page.last_generation
            if not (is_required(*use) or is_kept(*use)):
                del references.pages[address]
            elif page.keys is None:
                try:
                    extents = (await read_page(self._store, page.extent)).extents
                    page.keys = frozenset(extent.location.key for extent in extents)
                except DamagedObject:
                    if is_required(*use):
                        raise
        await for_each_in_slices(references.pages.values(), references.add_page_references)
        needed = _NeededKeys(required=set(), kept=set())

        def classify(key: str) -> None:
            if is_required(key, references.objects[key]):
                needed.required.add(key)
            elif not is_kept(key, references.objects[key]):
                del references.objects[key]
                return
            needed.kept.add(key)

        await for_each_in_slices(references.objects, classify)
        return needed

    def _first_referring_generation(self, key: str) -> int:
        """Return the first generation of this history that can refer to the object.

        The result is 0 for an object of another history, because any generation may refer to it.
        """
        return _generation_of_key(key) if cluster_id_of_key(key) == self.history_id else 0


def _generation_of_key(key: str) -> int:
    return layout.generation_of(key) or 0
