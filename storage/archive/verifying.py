"""Reads everything that the restore points of an archive need, and checks it. Writes nothing.

A *restore point*, or point, is a manifest from which the cluster can be restored. An *extent* is a
range of one partition's batches inside an object of the archive. A *page* is a stored list of
extents, which the manifest refers to with a single entry. An *entry* is an extent or a page, and a
*finding* is a fault in an entry.

Manifests are checked oldest first. An extent appears in every manifest from its upload until its
removal. To read each extent only once, it is therefore enough to remember the findings for the
previous manifest. Memory grows with the size of one manifest and with the faults, and not with the
number of points.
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
    read_bytes_at_location,
    read_message,
    read_page,
)
from storage.archive.packing import ExtentScanner
from storage.archive.points import (
    find_incomplete_histories,
    find_restore_point,
    list_restore_points,
    select_cluster_ids,
    unknown_point_error,
)
from storage.archive.store import ArchiveError, DamagedObject, Store
from storage.generated.archive_pb2 import Extent, Manifest, Partition, RestorePoint

__all__ = ["Fault", "VerificationResult", "VerifiedCluster", "list_restore_points", "verify"]

LATEST_MANIFEST_NAME: Final = "the latest manifest"
"""The name of the latest manifest, which is checked like a point.

That manifest also has the tiered topics that are not backed up.
"""
_CONCURRENT_READS_MAX: Final = 8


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
class VerifiedCluster:
    """A summary of the restore points of one cluster that were checked."""

    cluster_id: str
    point_count: int
    newest_timestamp_ms: int | None


@dataclass(frozen=True, slots=True)
class VerificationResult:
    """The result of `verify`: how much was checked, and which faults were found."""

    point_count: int
    object_count: int
    size: int
    """The bytes of the extents and pages that were read."""
    faults: tuple[Fault, ...]
    clusters: tuple[VerifiedCluster, ...] = ()


async def verify(
    store: Store,
    *,
    cluster_id: str | None = None,
    point: str | None = None,
    on_progress: Callable[[int, int], None] | None = None,
) -> VerificationResult:
    """Check all kept points, or only the point with this name or generation.

    `on_progress` receives the bytes checked so far, and the total. Damage is returned, not raised.
    Raises ArchiveError if the store fails, has no such cluster or point, or has nothing to check.
    """
    tally = _Progress(on_progress)
    checks = [
        _ClusterCheck(store, chosen_id, tally)
        for chosen_id in await select_cluster_ids(store, cluster_id)
    ]
    for check in checks:
        await check.plan(point)
    is_all = cluster_id is None and point is None
    incomplete = await find_incomplete_histories(store) if is_all else []
    if not (incomplete or any(check.has_work for check in checks)):
        if point is not None:
            raise unknown_point_error(store, point)
        raise ArchiveError(f"{store.url} has no restore point yet")
    faults = [fault for check in checks for fault in await check.run()]
    faults += [Fault(error.key, str(error), ("all its points",)) for error in incomplete]
    clusters = tuple(check.summary() for check in checks if check.points)
    point_count = sum(cluster.point_count for cluster in clusters)
    return VerificationResult(point_count, len(tally.keys), tally.size, tuple(faults), clusters)


@dataclass(slots=True)
class _Progress:
    """Counts the work of a verification.

    `done` and `total` are estimated bytes, for `on_progress`. `size` and `keys` are the bytes and
    the objects that were really read.
    """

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


_ExtentIdentity: TypeAlias = tuple[str, int, int, int, int, int]
"""The key, position, size and CRC of an extent's location, and its base and end offset."""


def _extent_identity(extent: Extent) -> _ExtentIdentity:
    location = extent.location
    return (
        location.key,
        location.position,
        location.size,
        location.crc32c,
        extent.base_offset,
        extent.end_offset,
    )


def _iter_partitions(manifest: Manifest) -> Iterator[tuple[tuple[bytes, int], str, Partition]]:
    for topic in manifest.topics:
        for index, partition in enumerate(topic.partitions):
            yield (topic.topic_id, index), f"{topic.name}-{index}", partition


def _new_entries_with_sizes(
    manifest: Manifest, before: Manifest
) -> Iterator[tuple[str, Partition, Extent, int]]:
    """Yield the entries that `before` lacks, each with an estimate of the bytes to read for it."""
    earlier = {key: partition.extents for key, _, partition in _iter_partitions(before)}
    for key, name, partition in _iter_partitions(manifest):
        old = earlier.get(key, ())
        old_identities = set(map(_extent_identity, old))
        for entry in partition.extents:
            if _extent_identity(entry) not in old_identities:
                moved_bytes = sum(  # the bytes that moved into this page were read before
                    extent.records_bytes
                    for extent in (old if entry.is_page else ())
                    if entry.base_offset <= extent.base_offset < entry.end_offset
                )
                yield name, partition, entry, max(0, entry.records_bytes - moved_bytes)


def _first_gap_offset(extents: Sequence[Extent], start_offset: int, end_offset: int) -> int | None:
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
    """Return how the batches in `data` differ from the extent's description, or None."""
    try:
        scanned = ExtentScanner(extent.base_offset).add(data, 0)
    except DecodeError as error:
        return str(error)
    scanned.end_offset = max(
        scanned.end_offset, extent.end_offset
    )  # a repair leaves a gap at the end
    for name in ("end_offset", "records_bytes", "max_timestamp"):
        if getattr(scanned, name) != getattr(extent, name):
            return f"its {name} is {getattr(scanned, name)}, and not {getattr(extent, name)}"
    return None


class _ClusterCheck:
    """Checks the restore points of one cluster. Call `plan`, and then `run`."""

    def __init__(self, store: Store, cluster_id: str, tally: _Progress) -> None:
        self.points: list[RestorePoint] = []
        self._store = store
        self._cluster_id = cluster_id
        self._progress = tally
        self._head_faults: list[Fault] = []
        self._previous_manifest = Manifest()
        self._findings: dict[_ExtentIdentity, list[_Finding]] = {}
        """The findings for each entry of `_previous_manifest`."""
        self._affected: dict[str, tuple[str, list[range]]] = {}
        """The message and the affected indexes in `points`, by the key of the damaged object."""

    @property
    def has_work(self) -> bool:
        return bool(self.points or self._head_faults)

    def summary(self) -> VerifiedCluster:
        times = [point.timestamp_ms for point in self.points if point.name != LATEST_MANIFEST_NAME]
        return VerifiedCluster(self._cluster_id, len(times), times[-1] if times else None)

    async def plan(self, point: str | None) -> None:
        """Choose the points, and add their bytes to the total."""
        latest = await self._read_latest_manifest()
        if latest is not None and point is not None:
            self.points = [
                match for match in [find_restore_point(latest.manifest, point)] if match is not None
            ]
        elif latest is not None:
            self.points = _all_points(*latest)
        before = Manifest()
        for restore_point in self.points:
            try:
                manifest = await self._read_manifest(restore_point)
            except DamagedObject:
                continue
            self._progress.total += sum(
                estimated_bytes for *_, estimated_bytes in _new_entries_with_sizes(manifest, before)
            )
            before = manifest

    async def run(self) -> list[Fault]:
        for point_index in range(len(self.points)):
            await self._check_restore_point(point_index)
        kept_identities = set(map(_point_identity, self.points))
        # A cluster that runs may have let points expire meanwhile, and deleted their objects.
        if self._affected and (latest := await self._read_latest_manifest()) is not None:
            kept_identities = set(map(_point_identity, _all_points(*latest)))
            if (
                self.points[-1].name == LATEST_MANIFEST_NAME
                and _point_identity(self.points[-1]) not in kept_identities
            ):
                self.points.append(RestorePoint(name=LATEST_MANIFEST_NAME, manifest_key=latest.key))
                kept_identities.add(_point_identity(self.points[-1]))
                await self._check_restore_point(len(self.points) - 1)
        faults = list(self._head_faults)
        for key, (message, runs) in sorted(self._affected.items()):
            labels: list[str] = []
            for run in runs:
                points = [
                    p
                    for p in self.points[run.start : run.stop]
                    if _point_identity(p) in kept_identities
                ]
                labels.extend(_point_labels(points))
            if labels:
                faults.append(Fault(key, message, tuple(labels)))
        return faults

    async def _read_latest_manifest(self) -> StoredManifest | None:
        """Return the newest readable manifest, and record a fault for each newer manifest."""
        faults: list[DamagedObject] = []
        latest = await latest_manifest(self._store, self._cluster_id, faults)
        self._head_faults = [
            Fault(error.key, str(error), (LATEST_MANIFEST_NAME,)) for error in faults
        ]
        return latest

    async def _read_manifest(self, point: RestorePoint) -> Manifest:
        """Read the manifest of a point, without the partitions of topics that are not backed up.

        A point does not keep the objects of those topics. The manifest named LATEST_MANIFEST_NAME
        is returned whole.
        """
        manifest = await read_message(self._store, Manifest, point.manifest_key)
        if point.name != LATEST_MANIFEST_NAME:
            for topic in manifest.topics:
                if not topic.is_backed_up:
                    topic.ClearField("partitions")
        return manifest

    async def _check_restore_point(self, point_index: int) -> None:
        key = self.points[point_index].manifest_key
        self._progress.keys.add(key)
        try:
            manifest = await self._read_manifest(self.points[point_index])
        except DamagedObject as error:
            self._record_fault(point_index, key, str(error))
            return
        settings = manifest.cluster_settings
        if manifest.HasField("cluster_settings"):
            self._progress.keys.add(settings.key)
            try:
                await read_bytes_at_location(self._store, settings)
            except DamagedObject as error:
                self._record_fault(point_index, error.key, str(error))
        await self._read_new_entries(manifest)
        findings = {}
        for _, name, partition in _iter_partitions(manifest):
            gap = _first_gap_offset(partition.extents, partition.start_offset, partition.end_offset)
            if gap is not None:
                self._record_fault(
                    point_index,
                    key,
                    str(DamagedObject(key, f"has a gap in {name} at offset {gap}")),
                )
            for identity in map(_extent_identity, partition.extents):
                findings[identity] = self._findings[identity]
                for finding in findings[identity]:
                    if finding.end_offset > partition.start_offset:
                        self._record_fault(point_index, finding.key, finding.message)
        self._previous_manifest, self._findings = manifest, findings

    async def _read_new_entries(self, manifest: Manifest) -> None:
        entries = _new_entries_with_sizes(manifest, self._previous_manifest)

        async def read() -> None:
            for name, partition, entry, estimated_bytes in entries:
                findings = await self._check_extent(name, partition.start_offset, entry)
                self._findings[_extent_identity(entry)] = findings
                self._progress.advance(estimated_bytes)

        readers = [asyncio.create_task(read()) for _ in range(_CONCURRENT_READS_MAX)]
        try:
            await asyncio.gather(*readers)
        finally:
            for reader in readers:
                reader.cancel()

    async def _check_extent(self, name: str, start_offset: int, extent: Extent) -> list[_Finding]:
        if extent.end_offset <= start_offset:  # expired, so its object may be deleted
            return []
        if (earlier_findings := self._findings.get(_extent_identity(extent))) is not None:
            return earlier_findings
        key = extent.location.key
        self._progress.keys.add(key)
        self._progress.size += extent.location.size
        try:
            if not extent.is_page:
                fault = _batch_fault(
                    extent, await read_bytes_at_location(self._store, extent.location)
                )
                if fault is not None:
                    raise DamagedObject(key, f"has a wrong extent: {fault}")
                return []
            page_extents = (await read_page(self._store, extent)).extents
            gap = _first_gap_offset(page_extents, extent.base_offset, extent.end_offset)
            if gap is not None or any(page_extent.is_page for page_extent in page_extents):
                raise DamagedObject(key, "has a page that does not cover its offsets")
        except DamagedObject as error:
            where = f"{name}, offsets {extent.base_offset} to {extent.end_offset - 1}"
            return [_Finding(key, f"{error} ({where})", extent.end_offset)]
        return [
            finding
            for page_extent in page_extents
            for finding in await self._check_extent(name, start_offset, page_extent)
        ]

    def _record_fault(self, point_index: int, key: str, message: str) -> None:
        """Record that the object `key` affects a point.

        Consecutive points are merged into one range.
        """
        _, runs = self._affected.setdefault(key, (message, []))
        start = runs.pop().start if runs and runs[-1].stop >= point_index else point_index
        runs.append(range(start, point_index + 1))


def _all_points(key: str, manifest: Manifest) -> list[RestorePoint]:
    """Return the manifest's points.

    The manifest itself is added unless a point covers all of it.
    """
    points = list(manifest.points)
    is_point = any(point.manifest_key == key for point in points)
    if not is_point or not all(topic.is_backed_up for topic in manifest.topics):
        points.append(RestorePoint(name=LATEST_MANIFEST_NAME, manifest_key=key))
    return points


def _point_identity(point: RestorePoint) -> tuple[str, bool]:
    return point.manifest_key, point.name == LATEST_MANIFEST_NAME


def _point_labels(points: Sequence[RestorePoint]) -> Iterator[str]:
    for name, group in groupby(points, lambda point: point.name):
        first, *rest = (point.generation for point in group)
        yield name or (f"{first} to {rest[-1]}" if rest else str(first))
