"""Reads everything that the restore points of an archive need, and checks it. Writes nothing.

Manifests are checked oldest first. An extent stays in the manifests from its upload until its
removal, so the findings of one manifest are enough to read each extent once. Memory therefore grows
with one manifest and with the faults, and not with the number of points.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field
from itertools import groupby
from typing import Final, NamedTuple, TypeAlias

from ottla.core.errors import DecodeError
from storage.archive.manifests import (
    StoredManifest,
    latest_manifest,
    read_location,
    read_message,
    read_page,
)
from storage.archive.packing import Scanner
from storage.archive.points import (
    chosen_clusters,
    find_point,
    incomplete_histories,
    list_points,
    unknown_point,
)
from storage.archive.store import ArchiveError, DamagedObject, Store
from storage.generated.archive_pb2 import Extent, Manifest, Partition, RestorePoint

__all__ = ["Fault", "Verification", "Verified", "list_points", "verify"]

LATEST: Final = "the latest manifest"
"""The name of the latest manifest, which is checked like a point.

That manifest also has the tiered topics that are not backed up.
"""
_READS_AT_ONCE: Final = 8


@dataclass(frozen=True, slots=True)
class Fault:
    """The first fault of an object."""

    key: str
    message: str
    points: tuple[str, ...]
    """The points that need the damaged bytes: names, generations, and ranges such as "4 to 9"."""

    def sentence(self) -> str:
        return f"{self.message}; affected: {', '.join(self.points)}"


@dataclass(frozen=True, slots=True)
class Verified:
    """The points of one cluster that were checked."""

    cluster_id: str
    point_count: int
    newest_timestamp_ms: int | None


@dataclass(frozen=True, slots=True)
class Verification:
    point_count: int
    object_count: int
    size: int
    """The bytes of the extents and pages that were read."""
    faults: tuple[Fault, ...]
    clusters: tuple[Verified, ...] = ()


async def verify(
    store: Store,
    *,
    cluster_id: str | None = None,
    point: str | None = None,
    on_progress: Callable[[int, int], None] | None = None,
) -> Verification:
    """Check all kept points, or only the point with this name or generation.

    `on_progress` receives the bytes checked so far, and the total. Damage is returned, not raised.
    Raises ArchiveError if the store fails, has no such cluster or point, or has nothing to check.
    """
    tally = _Tally(on_progress)
    checks = [_ClusterCheck(store, one, tally) for one in await chosen_clusters(store, cluster_id)]
    for check in checks:
        await check.plan(point)
    is_all = cluster_id is None and point is None
    incomplete = await incomplete_histories(store) if is_all else []
    if not (incomplete or any(check.has_work for check in checks)):
        if point is not None:
            raise unknown_point(store, point)
        raise ArchiveError(f"{store.url} has no restore point yet")
    faults = [fault for check in checks for fault in await check.run()]
    faults += [Fault(error.key, str(error), ("all its points",)) for error in incomplete]
    clusters = tuple(check.summary() for check in checks if check.points)
    point_count = sum(one.point_count for one in clusters)
    return Verification(point_count, len(tally.keys), tally.size, tuple(faults), clusters)


@dataclass(slots=True)
class _Tally:
    on_progress: Callable[[int, int], None] | None
    done: int = 0
    total: int = 0
    size: int = 0
    keys: set[str] = field(default_factory=set)

    def advance(self, size: int) -> None:
        self.done += size
        if self.on_progress is not None:
            self.on_progress(min(self.done, self.total), self.total)


class _Finding(NamedTuple):
    key: str
    message: str
    end_offset: int
    """A point whose partition starts here or later is not affected."""


_Identity: TypeAlias = tuple[str, int, int, int, int, int]
"""The key, position, size and CRC of an extent's location, and its base and end offset."""


def _identity(extent: Extent) -> _Identity:
    at = extent.location
    return at.key, at.position, at.size, at.crc32c, extent.base_offset, extent.end_offset


def _partitions(manifest: Manifest) -> Iterator[tuple[tuple[bytes, int], str, Partition]]:
    for topic in manifest.topics:
        for index, partition in enumerate(topic.partitions):
            yield (topic.topic_id, index), f"{topic.name}-{index}", partition


def _weights(manifest: Manifest, before: Manifest) -> Iterator[tuple[str, Partition, Extent, int]]:
    """The entries that `before` lacks, each with an estimate of the bytes to read for it."""
    earlier = {key: partition.extents for key, _, partition in _partitions(before)}
    for key, name, partition in _partitions(manifest):
        old = earlier.get(key, ())
        known = set(map(_identity, old))
        for entry in partition.extents:
            if _identity(entry) not in known:
                moved = sum(  # the bytes that moved into this page were read before
                    one.records_bytes
                    for one in (old if entry.is_page else ())
                    if entry.base_offset <= one.base_offset < entry.end_offset
                )
                yield name, partition, entry, max(0, entry.records_bytes - moved)


def _gap(extents: Sequence[Extent], start_offset: int, end_offset: int) -> int | None:
    """Return the offset of the first gap or overlap, or None if the extents cover the range
    exactly.
    """
    offset = min(start_offset, extents[0].base_offset) if extents else start_offset
    for extent in extents:
        if extent.base_offset != offset or extent.end_offset <= offset:
            return offset
        offset = extent.end_offset
    return None if offset == end_offset else offset


def _batch_fault(extent: Extent, data: bytes) -> str | None:
    try:
        found = Scanner(extent.base_offset).add(data, 0)
    except DecodeError as error:
        return str(error)
    found.end_offset = max(found.end_offset, extent.end_offset)  # a repair leaves a gap at the end
    for name in ("end_offset", "records_bytes", "max_timestamp"):
        if getattr(found, name) != getattr(extent, name):
            return f"its {name} is {getattr(found, name)}, and not {getattr(extent, name)}"
    return None


class _ClusterCheck:
    def __init__(self, store: Store, cluster_id: str, tally: _Tally) -> None:
        self.points: list[RestorePoint] = []
        self._store = store
        self._cluster_id = cluster_id
        self._tally = tally
        self._head_faults: list[Fault] = []
        self._before = Manifest()
        self._findings: dict[_Identity, list[_Finding]] = {}
        """The findings for each entry of `_before`."""
        self._affected: dict[str, tuple[str, list[range]]] = {}
        """The message and the affected indexes in `points`, by the key of the damaged object."""

    @property
    def has_work(self) -> bool:
        return bool(self.points or self._head_faults)

    def summary(self) -> Verified:
        times = [one.timestamp_ms for one in self.points if one.name != LATEST]
        return Verified(self._cluster_id, len(times), times[-1] if times else None)

    async def plan(self, point: str | None) -> None:
        """Choose the points, and add their bytes to the total."""
        latest = await self._latest()
        if latest is not None and point is not None:
            self.points = [one for one in [find_point(latest.manifest, point)] if one is not None]
        elif latest is not None:
            self.points = _all_points(*latest)
        before = Manifest()
        for one in self.points:
            try:
                manifest = await self._manifest(one)
            except DamagedObject:
                continue
            self._tally.total += sum(weight for *_, weight in _weights(manifest, before))
            before = manifest

    async def run(self) -> list[Fault]:
        for place in range(len(self.points)):
            await self._check(place)
        kept = set(map(_role, self.points))
        # A cluster that runs may have let points expire meanwhile, and deleted their objects.
        if self._affected and (latest := await self._latest()) is not None:
            kept = set(map(_role, _all_points(*latest)))
            if self.points[-1].name == LATEST and _role(self.points[-1]) not in kept:
                self.points.append(RestorePoint(name=LATEST, manifest_key=latest.key))
                kept.add(_role(self.points[-1]))
                await self._check(len(self.points) - 1)
        faults = list(self._head_faults)
        for key, (message, runs) in sorted(self._affected.items()):
            labels: list[str] = []
            for run in runs:
                points = [p for p in self.points[run.start : run.stop] if _role(p) in kept]
                labels.extend(_labels(points))
            if labels:
                faults.append(Fault(key, message, tuple(labels)))
        return faults

    async def _latest(self) -> StoredManifest | None:
        """Return the newest readable manifest, and record a fault for each newer manifest."""
        faults: list[DamagedObject] = []
        latest = await latest_manifest(self._store, self._cluster_id, faults)
        self._head_faults = [Fault(error.key, str(error), (LATEST,)) for error in faults]
        return latest

    async def _manifest(self, point: RestorePoint) -> Manifest:
        """Read the manifest of a point, without the partitions of topics that are not backed up.

        A point does not keep the objects of those topics. LATEST is returned whole.
        """
        manifest = await read_message(self._store, Manifest, point.manifest_key)
        if point.name != LATEST:
            for topic in manifest.topics:
                if not topic.is_backed_up:
                    topic.ClearField("partitions")
        return manifest

    async def _check(self, place: int) -> None:
        key = self.points[place].manifest_key
        self._tally.keys.add(key)
        try:
            manifest = await self._manifest(self.points[place])
        except DamagedObject as error:
            self._note(place, key, str(error))
            return
        settings = manifest.cluster_settings
        if manifest.HasField("cluster_settings"):
            self._tally.keys.add(settings.key)
            try:
                await read_location(self._store, settings)
            except DamagedObject as error:
                self._note(place, error.key, str(error))
        await self._read_new_entries(manifest)
        findings = {}
        for _, name, partition in _partitions(manifest):
            gap = _gap(partition.extents, partition.start_offset, partition.end_offset)
            if gap is not None:
                self._note(
                    place, key, str(DamagedObject(key, f"has a gap in {name} at offset {gap}"))
                )
            for identity in map(_identity, partition.extents):
                findings[identity] = self._findings[identity]
                for found in findings[identity]:
                    if found.end_offset > partition.start_offset:
                        self._note(place, found.key, found.message)
        self._before, self._findings = manifest, findings

    async def _read_new_entries(self, manifest: Manifest) -> None:
        entries = _weights(manifest, self._before)

        async def read() -> None:
            for name, partition, entry, weight in entries:
                found = await self._read(name, partition.start_offset, entry)
                self._findings[_identity(entry)] = found
                self._tally.advance(weight)

        readers = [asyncio.create_task(read()) for _ in range(_READS_AT_ONCE)]
        try:
            await asyncio.gather(*readers)
        finally:
            for reader in readers:
                reader.cancel()

    async def _read(self, name: str, start_offset: int, extent: Extent) -> list[_Finding]:
        if extent.end_offset <= start_offset:  # expired, so its object may be deleted
            return []
        if (known := self._findings.get(_identity(extent))) is not None:
            return known
        key = extent.location.key
        self._tally.keys.add(key)
        self._tally.size += extent.location.size
        try:
            if not extent.is_page:
                fault = _batch_fault(extent, await read_location(self._store, extent.location))
                if fault is not None:
                    raise DamagedObject(key, f"has a wrong extent: {fault}")
                return []
            inner = (await read_page(self._store, extent)).extents
            gap = _gap(inner, extent.base_offset, extent.end_offset)
            if gap is not None or any(one.is_page for one in inner):
                raise DamagedObject(key, "has a page that does not cover its offsets")
        except DamagedObject as error:
            where = f"{name}, offsets {extent.base_offset} to {extent.end_offset - 1}"
            return [_Finding(key, f"{error} ({where})", extent.end_offset)]
        return [found for one in inner for found in await self._read(name, start_offset, one)]

    def _note(self, place: int, key: str, message: str) -> None:
        _, runs = self._affected.setdefault(key, (message, []))
        start = runs.pop().start if runs and runs[-1].stop >= place else place
        runs.append(range(start, place + 1))


def _all_points(key: str, manifest: Manifest) -> list[RestorePoint]:
    points = list(manifest.points)
    is_point = any(one.manifest_key == key for one in points)
    if not is_point or not all(topic.is_backed_up for topic in manifest.topics):
        points.append(RestorePoint(name=LATEST, manifest_key=key))
    return points


def _role(point: RestorePoint) -> tuple[str, bool]:
    return point.manifest_key, point.name == LATEST


def _labels(points: Sequence[RestorePoint]) -> Iterator[str]:
    for name, group in groupby(points, lambda one: one.name):
        first, *rest = (one.generation for one in group)
        yield name or (f"{first} to {rest[-1]}" if rest else str(first))
