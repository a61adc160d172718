"""Chooses the restore point for a restore request, and checks that its objects exist.

A *restore point* is an archive manifest (a list of the archived records at one moment) from which a
cluster can be restored. A point is *partial* if some of its partitions are incomplete, and its
field `lacks` then gives the reason. The *members* of an archive are the clusters that have written
to it.
"""

from __future__ import annotations

import contextlib
from collections.abc import Sequence
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from itertools import accumulate, pairwise
from typing import Final, NamedTuple

from broker.archive.view import CommittedManifestCache
from ottla.core.clock import TOLERANCE_MS
from ottla.core.configs.config_spec import shown
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.health.problems import named
from ottla.protocol.calls.backup import RestoreRequest
from storage.archive.manifests import cluster_ids, latest_manifest, read_message
from storage.archive.points import (
    MissingObjectFinder,
    check_archive_copy_complete,
    find_incomplete_histories,
)
from storage.archive.store import DamagedObject, Store
from storage.generated.archive_pb2 import Manifest, RestorePoint, Topic

SEARCHED_POINTS_MAX: Final = 60
LISTED_TOPICS_MAX: Final = 10
"""An error lists the points of at most this many topics that had one name."""


@dataclass(frozen=True, slots=True)
class RestoreSource:
    """The chosen restore point, with its manifest."""

    point: RestorePoint
    manifest: Manifest
    notes: tuple[str, ...] = ()
    """Notes on what the point lacks, and on why no newer point is chosen."""

    @property
    def key(self) -> str:
        return self.point.manifest_key

    def topic(self, name: str) -> Topic | None:
        return next((topic for topic in self.manifest.topics if topic.name == name), None)


class _CandidatePoints(NamedTuple):
    """The points that a restore may use, and notes on those that are left out."""

    points: list[RestorePoint]
    notes: list[str]


async def read_restore_source(store: Store, key: str) -> RestoreSource:
    """Read the restore point that a restore has begun with, by the key of its manifest."""
    manifest = await read_message(store, Manifest, key)
    point = RestorePoint(
        generation=manifest.generation, timestamp_ms=manifest.timestamp_ms, manifest_key=key
    )
    is_listed = manifest.points and manifest.points[-1].manifest_key == key
    return RestoreSource(manifest.points[-1] if is_listed else point, manifest)


async def kept_restore_points(
    view: CommittedManifestCache, cluster_id: str, faults: list[DamagedObject] | None = None
) -> Sequence[RestorePoint]:
    """Return the points that a cluster keeps at this moment, oldest first."""
    latest = await latest_manifest(view.store, cluster_id, faults)
    manifests: list[Manifest] = []
    if latest is not None:
        _, published = latest
        manifests.append(published)
    if view.is_owned and view.manifest is not None and view.manifest.cluster_id == cluster_id:
        manifests.append(view.manifest)  # committed, but perhaps not yet published
    return max(manifests, key=lambda manifest: manifest.generation).points if manifests else ()


async def choose_point(
    view: CommittedManifestCache, own_id: str, request: RestoreRequest
) -> RestoreSource:
    """Choose the restore point for a request.

    By default, a single topic comes from this cluster, and a whole cluster comes from the only
    other cluster in the archive. Raises RESOURCE_NOT_FOUND if no point fits, INVALID_REQUEST if
    several clusters or several topics of the name fit, and ArchiveError.
    """
    store, members = view.store, await cluster_ids(view.store)
    if request.cluster_id is not None:
        if request.cluster_id not in members:
            await check_archive_copy_complete(store, request.cluster_id)
            raise _not_found(f"the archive {store.url} has no cluster {shown(request.cluster_id)}")
        members = [request.cluster_id]
    elif request.topic is None:
        members = [member for member in members if member != own_id]
    matching_by_cluster: dict[str, list[RestorePoint]] = {}
    points_by_cluster: dict[str, Sequence[RestorePoint]] = {}
    faults: list[DamagedObject] = []
    for member in sorted(members, key=lambda member: member != own_id):
        points_by_cluster[member] = await kept_restore_points(view, member, faults)
        if points := _matching_points(points_by_cluster[member], request):
            matching_by_cluster[member] = points
            if member == own_id:
                break
    if faults and not matching_by_cluster:
        raise faults[0]
    # No cluster has a point. `check_archive_copy_complete` raises if the archive is an incomplete
    # copy.
    if not any(points_by_cluster.values()):
        await check_archive_copy_complete(store, request.cluster_id)
    if not matching_by_cluster:
        whose = " of another cluster" if request.topic is request.cluster_id is None else ""
        raise _not_found(
            f"the archive {store.url} has no restore point{whose}{_describe_criteria(request)}"
        )
    if len(matching_by_cluster) > 1:
        choices = (
            f"{i} (would restore {time_text(points[-1])})"
            for i, points in matching_by_cluster.items()
        )
        raise ProtocolError(
            ErrorCode.INVALID_REQUEST,
            f"the archive has restore points of several clusters: {', '.join(choices)}; choose one "
            "with --cluster-id",
        )
    ((member, points),) = matching_by_cluster.items()
    if request.topic is not None and not _describe_criteria(request):
        await _refuse_ambiguous_topic(store, points, request.topic)
    clock_notes: list[str] = []
    if request.point_name is None and request.timestamp_ms is not None:
        points, clock_notes = _points_certainly_before(
            points_by_cluster[member], points[-1], request.timestamp_ms
        )
    points, notes = await _exclude_partial_points(store, points, request)
    notes += clock_notes
    if request.cluster_id is None and member != own_id:
        faults += await find_incomplete_histories(store)
    if faults:
        notes.append(f"Newer restore points may be lost, since {faults[0]}.")
    object_finder = MissingObjectFinder(store)
    try:
        source = await _read_newest_point(store, points, request)
    except DamagedObject as error:
        raise await _damaged_point_error(
            store, object_finder, points, request, str(error)
        ) from error
    if source.point.lacks:
        notes.append(
            f"This point is partial: {source.point.lacks}. Its last transactions may not be whole, "
            "and groups may be ahead of those partitions."
        )
    if missing := await _find_missing_objects(object_finder, source, request):
        lacks = f"the point of {time_text(source.point)} lacks {named('object', missing)}"
        if not request.allows_partial:
            raise await _damaged_point_error(store, object_finder, points, request, lacks)
        notes.append(f"Consumers stop where {lacks}, until 'ottla backup repair' gives them up.")
    return replace(source, notes=tuple(notes))


async def _refuse_ambiguous_topic(store: Store, points: list[RestorePoint], name: str) -> None:
    """Raise INVALID_REQUEST if the points have several topics of this name. The error lists the
    last point of each.

    The last point of a deleted topic has the flag `precedes_deletion`. That point may have expired
    or been thinned out, so the search also reads the named points, the oldest and the newest, and
    bisects between two points that differ in the topic.
    """
    topic_ids: dict[int, bytes | None] = {}  # by the index in `points`

    async def read(index: int) -> None:
        topic_ids[index] = None
        with contextlib.suppress(DamagedObject):  # such a point cannot be restored either
            if (topic := (await _read_point(store, points[index])).topic(name)) is not None:
                topic_ids[index] = topic.topic_id

    for index, point in enumerate(points):
        if point.precedes_deletion or point.name or index in (0, len(points) - 1):
            await read(index)
    if len({*topic_ids.values()} - {None}) < 2:
        return
    for low, high in pairwise(sorted(topic_ids)):
        while high - low > 1 and topic_ids[low] not in (None, topic_ids[high]):
            await read(middle := (low + high) // 2)
            low, high = (middle, high) if topic_ids[middle] == topic_ids[low] else (low, middle)
    last_points = {topic_ids[i]: points[i] for i in sorted(topic_ids) if topic_ids[i] is not None}
    choices = [f"--point {p.generation} of {time_text(p)}" for p in last_points.values()]
    if len(choices) > LISTED_TOPICS_MAX:
        choices[LISTED_TOPICS_MAX // 2 : -LISTED_TOPICS_MAX // 2] = ["..."]
    raise ProtocolError(
        ErrorCode.INVALID_REQUEST,
        f"{len(last_points)} topics have had the name '{shown(name)}', since it was deleted and "
        f"created again. Their last restore points are, oldest topic first: {', '.join(choices)}. "
        "Choose one, or name a --time",
    )


def _points_certainly_before(
    points: Sequence[RestorePoint], claimed: RestorePoint, timestamp_ms: int
) -> _CandidatePoints:
    """Return the points that were certainly made by `timestamp_ms`, and notes for the operator.

    A point is left out if its timestamp is lower than that of an earlier point. Either the clock
    was behind for this point or it was ahead for the earlier one, so the point may contain later
    records than its timestamp suggests. `claimed` is the last point with a timestamp up to
    `timestamp_ms`. If it is left out, a note or an INVALID_REQUEST error says so.

    The coordinator cannot simply force the timestamps to rise: one clock that is a year ahead would
    then spoil them for a year.
    """
    highest = [*accumulate((point.timestamp_ms for point in points), max)]
    certain = [
        point
        for point, highest_ms in zip(points, highest, strict=True)
        if highest_ms <= min(timestamp_ms, point.timestamp_ms + TOLERANCE_MS)
    ]
    if certain and certain[-1] == claimed:
        return _CandidatePoints(certain, [])
    doubt = (
        f"clock was wrong: --point {claimed.generation} has the time {time_text(claimed)}, but "
        "follows a point with a later time, and may have later records"
    )
    if certain and highest[-1] <= points[-1].timestamp_ms + TOLERANCE_MS:
        return _CandidatePoints(certain, [f"A {doubt}. This point is an earlier one."])
    other = (
        f"--point {certain[-1].generation} of {time_text(certain[-1])}" if certain else "another"
    )
    raise ProtocolError(
        ErrorCode.INVALID_REQUEST,
        f"a {doubt}. In place of --time, choose that point or {other}; 'ottla backup list --all' "
        "shows the points in their true order",
    )


async def _exclude_partial_points(
    store: Store, points: list[RestorePoint], request: RestoreRequest
) -> _CandidatePoints:
    """Return the points that the request permits, and a note if the newest point is not among them.

    If the request is for one topic, a partial point is permitted as long as that topic is complete
    in it.
    """
    if request.allows_partial:
        return _CandidatePoints(points, [])
    complete, newest = [point for point in points if not point.lacks], points[-1]
    if request.topic is not None and len(complete) < len(points):
        source = await _read_newest_point(store, points, request)
        newest = source.point
        if not (source.topic(request.topic) or Topic()).is_partial:
            return _CandidatePoints(
                [*(point for point in complete if point.generation < newest.generation), newest], []
            )
    if not newest.lacks:
        return _CandidatePoints(complete, [])
    note = (
        f"point of {time_text(newest)} is partial: {newest.lacks}. To restore it all the same, add "
        "--allow-partial"
    )
    if not complete:
        raise ProtocolError(ErrorCode.INVALID_REQUEST, f"the {note}")
    return _CandidatePoints(complete, [f"This is the newest complete point. The newer {note}."])


async def _find_missing_objects(
    object_finder: MissingObjectFinder, source: RestoreSource, request: RestoreRequest
) -> list[str]:
    manifest = source.manifest
    if request.topic is not None:
        return await object_finder.missing((source.topic(request.topic) or Topic()).partitions)
    topics = (topic for topic in manifest.topics if topic.is_backed_up)
    partitions = (partition for topic in topics for partition in topic.partitions)
    return await object_finder.missing(partitions, manifest.cluster_settings)


async def _damaged_point_error(
    store: Store,
    object_finder: MissingObjectFinder,
    points: list[RestorePoint],
    request: RestoreRequest,
    cause: str,
) -> ProtocolError:
    """Build the error for a damaged point.

    It suggests a recent point that has all its objects, if there is one.
    """
    advice = "'ottla backup verify' shows which points are whole"
    for point in reversed(points[-SEARCHED_POINTS_MAX:]):
        with contextlib.suppress(DamagedObject):
            source = await _read_point(store, point)
            has_topic = request.topic is None or source.topic(request.topic) is not None
            if has_topic and not await _find_missing_objects(object_finder, source, request):
                advice = f"--point {point.generation} of {time_text(point)} has all its objects"
                break
    return ProtocolError(
        ErrorCode.INVALID_REQUEST,
        f"{cause}. If the archive is a copy, copy it again. Otherwise {advice}, and "
        "--allow-partial restores what is left of a point",
    )


async def _read_newest_point(
    store: Store, points: list[RestorePoint], request: RestoreRequest
) -> RestoreSource:
    """Read the newest point.

    If it lacks the requested topic and the request names no point or time, read the last point that
    has the topic.
    """
    source = await _read_point(store, points[-1])
    name = request.topic
    if name is None or source.topic(name) is not None:
        return source
    if (
        not _describe_criteria(request)
        and (earlier := await _find_last_point_with_topic(store, points, name)) is not None
    ):
        return earlier
    raise _not_found(
        f"the restore point of {time_text(source.point)} has no topic '{shown(name)}'. Check the "
        "name, and that ottla.backup.enable was true; if the topic is deleted, try 'ottla topic "
        "undelete', or name a --time at which it existed"
    )


async def _find_last_point_with_topic(
    store: Store, points: list[RestorePoint], name: str
) -> RestoreSource | None:
    """Return the last point that contains the topic `name`, or None. The newest point is known to
    lack the topic.

    Beyond the last `SEARCHED_POINTS_MAX` points, the search reads few manifests, and so may miss a
    topic that existed only briefly.
    """
    # Step backwards until a point has the topic, and then bisect.
    low, high, step = 0, len(points) - 1, 1
    source_with_topic = None
    while low < high:
        middle = max(high - step, low) if source_with_topic is None else (low + high) // 2
        source = await _read_point(store, points[middle])
        if source.topic(name) is None:
            high, step = middle, 1 if len(points) - middle < SEARCHED_POINTS_MAX else 2 * step
        else:
            low, source_with_topic = middle + 1, source
    return source_with_topic


async def _read_point(store: Store, point: RestorePoint) -> RestoreSource:
    return RestoreSource(point, await read_message(store, Manifest, point.manifest_key))


def _matching_points(points: Sequence[RestorePoint], request: RestoreRequest) -> list[RestorePoint]:
    if (name := request.point_name) is not None:
        named_points = [point for point in points if name and point.name == name]
        return named_points or [point for point in points if str(point.generation) == name]
    latest_ms = request.timestamp_ms
    return [point for point in points if latest_ms is None or point.timestamp_ms <= latest_ms]


def _describe_criteria(request: RestoreRequest) -> str:
    if request.point_name is not None:
        return f" with the name '{shown(request.point_name)}'"
    return "" if request.timestamp_ms is None else " at or before that time"


def time_text(point: RestorePoint | Manifest) -> str:
    return f"{datetime.fromtimestamp(point.timestamp_ms // 1000, UTC):%Y-%m-%dT%H:%M:%SZ}"


def _not_found(text: str) -> ProtocolError:
    return ProtocolError(
        ErrorCode.RESOURCE_NOT_FOUND, f"{text}; 'ottla backup list' shows the restore points"
    )
