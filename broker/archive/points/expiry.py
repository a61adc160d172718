"""Decides which restore points an archive manifest keeps, and when deletions are final. Pure.

    kept ──retention──▶ expired ──delay──▶ deleted
      ▲                    │
      └─────undelete───────┘

A *restore point* is an earlier manifest from which the cluster can be restored. It is *partial* if
some of its partitions are incomplete. *Thinning* drops points so that older points lie further
apart.

Ages are not measured by the wall clock, which may jump. They are measured by
`Manifest.expiry_timestamp_ms`, which advances by the time that a coordinator has run since the
previous manifest. A point's computed age is therefore never above its true age.

The *policy* (retention and deletion delay) is stored in the manifest. If a broker's settings have
lower values, these apply only after the deletion delay, so one wrong settings file cannot delete
points at once.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Final, NamedTuple

from broker.settings.archive import ArchiveSettings
from storage.generated.archive_pb2 import Deletions, Manifest, Policy, RestorePoint

MINUTE_MS: Final = 60_000
HOUR_MS: Final = 60 * MINUTE_MS
DAY_MS: Final = 24 * HOUR_MS


class ThinningRule(NamedTuple):
    """Among the points older than `age_ms`, one is kept in each `interval_ms`."""

    age_ms: int
    interval_ms: int


THINNING_RULES: Final = (
    ThinningRule(age_ms=DAY_MS, interval_ms=HOUR_MS),
    ThinningRule(age_ms=2 * HOUR_MS, interval_ms=30 * MINUTE_MS),
    ThinningRule(age_ms=15 * MINUTE_MS, interval_ms=5 * MINUTE_MS),
)
"""The rules for thinning, from old points to young. Each interval divides the longer ones."""
UNTHINNED_POINTS_MAX: Final = 3_000
"""At most this many young points escape thinning, however short the interval between them."""
NEWEST_POINTS_KEPT: Final = 3
"""This many of the newest complete points never expire."""
PRE_DELETION_POINTS_MAX: Final = 20
"""The last point before a topic's deletion is not thinned.

This is the limit on the number of such points.
"""
EXPIRY_DELAY_MS_MAX: Final = 1 << 60
"""The longest delay, chosen so that a time plus the delay fits into 64 bits."""
EXTRA_AGING_PER_MANIFEST_MS_MAX: Final = 10 * MINUTE_MS
"""One manifest adds at most `ottla.archive.lag.max.ms` plus this time to the ages."""


def retention_policy_of(settings: ArchiveSettings) -> Policy:
    delay_ms = min(settings.delete_delay_ms, EXPIRY_DELAY_MS_MAX)
    return Policy(
        lag_ms_max=settings.lag_ms_max,
        retention_ms=settings.backup_retention_ms,
        delete_delay_ms=min(DAY_MS, settings.backup_retention_ms) if delay_ms < 0 else delay_ms,
    )


def created_ms(point: RestorePoint) -> int:
    """Return the point's creation time on the clock of `Manifest.expiry_timestamp_ms`, or else its
    wall-clock timestamp.
    """
    return point.created_ms or point.timestamp_ms


def advance_expiry(
    manifest: Manifest,
    wanted: Policy,
    elapsed_ms: int,
    *,
    is_hurried: bool,
    is_damaged: bool = False,
) -> None:
    """Advance the ages in a manifest that is about to be committed, and expire its old points.

    `is_hurried` ends all delays. `is_damaged` means that objects are missing. Old points may then
    be the only intact ones, so they do not expire.
    """
    elapsed_ms = min(elapsed_ms, wanted.lag_ms_max + EXTRA_AGING_PER_MANIFEST_MS_MAX)
    before_ms, deletions = manifest.expiry_timestamp_ms, manifest.deletions
    now_ms = before_ms + elapsed_ms if before_ms else manifest.timestamp_ms
    manifest.expiry_timestamp_ms = now_ms
    for point in manifest.points:
        is_new = point.generation == manifest.generation
        point.created_ms = now_ms if is_new else min(created_ms(point), now_ms)
    _apply_policy(deletions, wanted, now_ms, is_hurried=is_hurried)
    delay_ms = 0 if is_hurried else deletions.policy.delete_delay_ms
    retention_ms = now_ms if is_damaged else deletions.policy.retention_ms
    kept, expired = _split_by_retention(_thin_points(manifest.points, now_ms), retention_ms)
    for point in expired:
        point.due_ms = now_ms + delay_ms
    expired = sorted([*deletions.expired_points, *expired], key=lambda point: point.generation)
    waiting = [] if is_hurried else [point for point in expired if point.due_ms > now_ms]
    _set_points(manifest, kept, _thin_points(waiting, now_ms))
    # Mark the current generation (manifest number). Once the delay has passed, the marked
    # generation is *settled*: unneeded objects of earlier generations may be deleted.
    if not deletions.marked_generation or now_ms - deletions.marked_ms >= delay_ms:
        deletions.settled_generation = deletions.marked_generation
        deletions.marked_generation, deletions.marked_ms = manifest.generation, now_ms


def undelete(manifest: Manifest, generation: int, name: str) -> None:
    """Keep a point under a name, whether it has expired or not."""
    expired = manifest.deletions.expired_points
    kept = [*manifest.points, *(point for point in expired if point.generation == generation)]
    for point in kept:
        if point.generation == generation:
            point.name, point.forgotten_name, point.due_ms = name, "", 0
    kept.sort(key=lambda point: point.generation)
    _set_points(manifest, kept, [point for point in expired if point.generation != generation])


def _apply_policy(
    deletions: Deletions, configured: Policy, now_ms: int, *, is_hurried: bool
) -> None:
    """Apply the configured policy. Higher limits apply at once, and lower ones after the delay."""
    policy = deletions.policy
    policy.lag_ms_max = configured.lag_ms_max
    policy.retention_ms = max(policy.retention_ms, configured.retention_ms)
    policy.delete_delay_ms = max(policy.delete_delay_ms, configured.delete_delay_ms)
    if deletions.lower_policy != configured:
        deletions.lower_policy.CopyFrom(configured)
        deletions.lower_policy_due_ms = now_ms + policy.delete_delay_ms
    if policy == configured or is_hurried or now_ms >= deletions.lower_policy_due_ms:
        policy.CopyFrom(configured)
        deletions.ClearField("lower_policy")
        deletions.lower_policy_due_ms = 0


def _newest_generations(points: Sequence[RestorePoint]) -> set[int]:
    """Return the generations (manifest numbers) of the newest points, which are always kept.

    A point with `lacks` is partial.
    """
    complete = [point for point in points if not point.lacks]
    return {point.generation for point in (*complete[-NEWEST_POINTS_KEPT:], *points[-1:])}


def _thin_points(points: Sequence[RestorePoint], now_ms: int) -> list[RestorePoint]:
    """Return the points that remain after thinning.

    A partial point never replaces a complete one.
    """
    last_of_topics = [point.generation for point in points if point.precedes_deletion]
    exempt = _newest_generations(points).union(last_of_topics[-PRE_DELETION_POINTS_MAX:])
    kept = []
    # The time of the last kept point, separately for partial (True) and complete points.
    last_ms: dict[bool, int] = {}
    for number, point in enumerate(points, 1):
        at_ms, is_partial = point.created_ms, bool(point.lacks)
        step_ms = next((step for age_ms, step in THINNING_RULES if now_ms - at_ms > age_ms), 0)
        if len(points) - number >= UNTHINNED_POINTS_MAX:
            step_ms = step_ms or THINNING_RULES[-1].interval_ms
        if not step_ms or at_ms // step_ms != last_ms.get(is_partial, -1) // step_ms:
            last_ms[is_partial] = at_ms
            kept.append(point)
        elif point.name or point.forgotten_name or point.generation in exempt:
            kept.append(point)
    return kept


class _KeptAndExpired(NamedTuple):
    """The restore points of a manifest, divided by retention."""

    kept: list[RestorePoint]
    expired: list[RestorePoint]


def _split_by_retention(points: Sequence[RestorePoint], retention_ms: int) -> _KeptAndExpired:
    """Return the kept points and the expired points.

    Ages are measured from the newest point and not from the present. If backups stop working, the
    existing points therefore do not expire.
    """
    newest = _newest_generations(points)
    kept: list[RestorePoint] = []
    expired: list[RestorePoint] = []
    for point in points:
        is_young = points[-1].created_ms - point.created_ms <= retention_ms
        (kept if is_young or point.name or point.generation in newest else expired).append(point)
    return _KeptAndExpired(kept, expired)


def _set_points(
    manifest: Manifest, kept: Iterable[RestorePoint], expired: Iterable[RestorePoint]
) -> None:
    copy = Manifest(points=kept, deletions=Deletions(expired_points=expired))
    del manifest.points[:], manifest.deletions.expired_points[:]
    manifest.MergeFrom(copy)
