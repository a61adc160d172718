"""Finds restore points in an archive, without a cluster. All functions may raise ArchiveError.

A *restore point*, or point, is a manifest from which the cluster can be restored. A *history* is
the chain of manifests that one cluster writes under one key prefix. A `Member` object registers
each cluster, and a *head* points to a manifest (layout.py). A *page* is a stored list of extents,
which the manifest refers to with a single entry.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterable
from itertools import batched
from typing import Final, NamedTuple

from storage.archive import layout
from storage.archive.manifests import cluster_ids, latest_manifest, read_page
from storage.archive.store import ArchiveError, DamagedObject, Store
from storage.generated.archive_pb2 import Extent, Location, Manifest, Partition, RestorePoint

_CONCURRENT_READS_MAX: Final = 16
_UNRELATED_KEYS_LISTED_MAX: Final = 10_000
"""The most unrelated keys that are listed. A wrong URL may name a huge folder that is not an
archive.
"""


async def select_cluster_ids(store: Store, cluster_id: str | None) -> list[str]:
    """Return `cluster_id` alone, or all clusters of the archive if it is None. The result is never
    empty.
    """
    member_ids = await cluster_ids(store)
    if not member_ids or cluster_id not in (None, *member_ids):
        await check_archive_copy_complete(store, cluster_id)
    if not member_ids:
        raise ArchiveError(f"no cluster has written to {store.url}; check the name of the archive")
    if cluster_id is not None and cluster_id not in member_ids:
        raise ArchiveError(
            f"{store.url} has no cluster {cluster_id}; it has {', '.join(member_ids)}"
        )
    return member_ids if cluster_id is None else [cluster_id]


async def check_archive_copy_complete(store: Store, cluster_id: str | None) -> None:
    """Raise DamagedObject if the archive is an incomplete copy that lacks a part of a backup.

    Call this when `cluster_id` seems to have no backup, to report the real cause. None stands for
    any cluster.
    """
    for fault in await find_incomplete_histories(store):
        if cluster_id is None or fault.key == layout.cluster_member_key(cluster_id):
            raise fault


async def find_incomplete_histories(store: Store) -> list[DamagedObject]:
    """Return a fault for each cluster that lacks either its manifests or its `Member` object."""
    unregistered_ids, faults = await _list_history_ids(store), []
    for member in await cluster_ids(store):
        _, latest = await latest_manifest(store, member) or ("", Manifest())
        unregistered_ids -= {member, *latest.retired_cluster_ids}
        if not latest.generation:
            cause = (
                f"names a cluster without a readable manifest: copy {member}/ again, or run 'ottla "
                "backup retire' if that cluster never made a backup"
            )
            faults.append(DamagedObject(layout.cluster_member_key(member), cause))
    return [*map(_missing_member_error, sorted(unregistered_ids)), *faults]


async def _list_history_ids(store: Store) -> set[str]:
    """Return the ids of the histories that have a head or a manifest.

    This lists the whole store.
    """
    history_ids, other_count = set(), 0
    async for key, _ in store.list(""):
        if layout.generation_of(key) is None:
            if (other_count := other_count + 1) > _UNRELATED_KEYS_LISTED_MAX:
                break
        elif "/data/" not in key:
            history_ids.add(layout.cluster_id_of_key(key))
    return history_ids


def _missing_member_error(cluster_id: str) -> DamagedObject:
    cause = (
        f"is missing, although {cluster_id}/ has a backup: copy {layout.CLUSTER_KEYS_PREFIX} too"
    )
    return DamagedObject(layout.cluster_member_key(cluster_id), cause)


def find_restore_point(manifest: Manifest, point: str) -> RestorePoint | None:
    """Return the kept restore point with this name or generation, or None. If one point has this
    name and another has this generation, the named point is returned.
    """
    named = [candidate for candidate in manifest.points if point and candidate.name == point]
    matches = named or [
        candidate for candidate in manifest.points if str(candidate.generation) == point
    ]
    return matches[0] if matches else None


def unknown_point_error(store: Store, point: str) -> ArchiveError:
    return ArchiveError(f"{store.url} has no restore point '{point}'; see 'ottla backup list'")


class ClusterRestorePoints(NamedTuple):
    """The restore points that the archive keeps for one cluster, oldest first."""

    cluster_id: str
    points: list[RestorePoint]


async def list_restore_points(
    store: Store, cluster_id: str | None = None
) -> list[ClusterRestorePoints]:
    """Return each cluster's id and its kept restore points, oldest first."""
    points_by_cluster = []
    faults: list[DamagedObject] = []
    for chosen_id in await select_cluster_ids(store, cluster_id):
        latest = await latest_manifest(store, chosen_id, faults)
        points_by_cluster.append(
            ClusterRestorePoints(chosen_id, [] if latest is None else list(latest.manifest.points))
        )
    if faults and not any(points for _, points in points_by_cluster):
        raise faults[0]
    return points_by_cluster


class MissingObjectFinder:
    """Finds objects that are missing or cut short. It lists each history once, reads each page
    once, and reads no records."""

    def __init__(self, store: Store) -> None:
        self._store = store
        self._sizes: dict[str, dict[str, int]] = {}
        self._listing_lock = asyncio.Lock()
        self._pages: dict[tuple[str, int, int], set[str]] = {}

    async def missing(self, partitions: Iterable[Partition], *more: Location) -> list[str]:
        """Return the keys of the missing or short objects that `partitions` and the locations in
        `more` refer to.
        """
        missing_keys = await self._missing_keys(more)
        pages = []
        for partition in partitions:
            missing_keys |= await self._missing_keys(entry.location for entry in partition.extents)
            pages += [
                (entry, partition.start_offset) for entry in partition.extents if entry.is_page
            ]
            await asyncio.sleep(0)
        for chunk in batched(pages, _CONCURRENT_READS_MAX):
            reads = (self._missing_keys_of_page(*page) for page in chunk)
            missing_keys.update(*await asyncio.gather(*reads))
        return sorted(missing_keys)

    async def _missing_keys_of_page(self, entry: Extent, start_offset: int) -> set[str]:
        page_key = (
            entry.location.key,
            entry.location.position,
            max(start_offset, entry.base_offset),
        )
        if page_key not in self._pages:
            try:
                extents = (await read_page(self._store, entry)).extents
            except DamagedObject as error:
                return {error.key}
            needed = (extent.location for extent in extents if extent.end_offset > start_offset)
            self._pages[page_key] = await self._missing_keys(needed)
        return self._pages[page_key]

    async def _missing_keys(self, locations: Iterable[Location]) -> set[str]:
        missing_keys = set()
        async with self._listing_lock:
            for location in (location for location in locations if location.size):
                if (owner_id := layout.cluster_id_of_key(location.key)) not in self._sizes:
                    listed = self._store.list(f"{owner_id}/data/")
                    self._sizes[owner_id] = {key: size async for key, size in listed}
                if self._sizes[owner_id].get(location.key, 0) < location.position + location.size:
                    missing_keys.add(location.key)
        return missing_keys
