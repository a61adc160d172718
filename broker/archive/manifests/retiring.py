"""Decides whether this cluster may *retire* the archived history of a cluster that is gone.

A *history* is the chain of manifests that one cluster writes under one key prefix. A restored
cluster reads the objects of the old cluster's history, and nobody else would ever delete them. Once
the old history is retired, this cluster deletes those objects when it does not need them, just as
it deletes its own.

A retirement first waits for the deletion delay that the old cluster had configured. The retirement
is cancelled if the old cluster writes again, or if a third cluster begins to read the history. A
reader announces itself with a *pin*, an object that protects a manifest from deletion.

`own` is this cluster's manifest, and `latest` is the old history's last manifest. All functions may
raise ArchiveError.
"""

from __future__ import annotations

from collections.abc import Callable
from itertools import pairwise

from broker.archive.membership import list_pins
from broker.archive.points import expiry
from broker.settings.archive import ArchiveSettings
from controller.metadata.state import ClusterState
from ottla.core.configs.config_spec import shown
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.text.units import time_text
from storage.archive import layout
from storage.archive.manifests import cluster_ids, latest_manifest, newest_head_generation
from storage.archive.store import Store
from storage.generated.archive_pb2 import Manifest, Policy, Retirement


async def plan_retirement(
    store: Store,
    state: ClusterState,
    own: Manifest,
    cluster_id: str,
    age_ms: Callable[[Manifest], int],
) -> Retirement | None:
    """Plan the retirement of a history. Returns None if the history is already retired.

    Raises ProtocolError with the reason if the history cannot be retired.
    """
    if cluster_id in retired_history_ids(own):
        return None
    if cluster_id == (own.cluster_id or state.cluster_id):
        raise _invalid_request(
            f"{cluster_id} is this cluster; name the one that it was restored from"
        )
    if cluster_id not in await cluster_ids(store):
        raise _invalid_request(f"the archive has no cluster '{shown(cluster_id)}'")
    generation = await newest_head_generation(store, cluster_id)
    _, latest = await latest_manifest(store, cluster_id) or ("", Manifest())
    policy, silence_ms = _deletion_policy(latest), silence_before_retirement_ms(latest)
    if age_ms(latest) < silence_ms:
        raise _invalid_request(
            f"cluster {cluster_id} has just written to the archive; stop it for good, and try "
            f"again after {time_text(silence_ms / 1000)}, twice its ottla.archive.lag.max.ms"
        )
    known_ids = (own.cluster_id, *retired_history_ids(own))
    retirement = Retirement(
        cluster_ids=[
            history_id
            for history_id in (cluster_id, *latest.retired_cluster_ids)
            if history_id not in known_ids
        ],
        generation=generation,
        due_ms=own.expiry_timestamp_ms + max(policy.delete_delay_ms, silence_ms),
    )
    if (reason := await reason_still_in_use(store, state, own, retirement)) is not None:
        raise _invalid_request(reason)
    return retirement


async def reason_still_in_use(
    store: Store, state: ClusterState, own: Manifest, retirement: Retirement
) -> str | None:
    """Return why the history is still in use, or None if it is not."""
    cluster_id = retirement.cluster_ids[0]
    if await newest_head_generation(store, cluster_id) != retirement.generation:
        return f"cluster {cluster_id} has written to the archive again"
    for restore in state.restores.values():
        if not restore.is_finished and layout.cluster_id_of_key(restore.manifest_key) == cluster_id:
            return f"a restore from cluster {cluster_id} is not finished"
    known_ids = (own.cluster_id, *retired_history_ids(own), *retirement.cluster_ids)
    for pin in await list_pins(store, [cluster_id]):
        if pin.reader(known_ids) is None:
            return (
                f"another cluster still reads from cluster {cluster_id}, by the pin {pin.key}; if "
                "that cluster is gone too, retire it first"
            )
    return None


def silence_before_retirement_ms(latest: Manifest) -> int:
    """Return how long a cluster must write no manifest to count as gone."""
    return 2 * _deletion_policy(latest).lag_ms_max


def retired_history_ids(own: Manifest) -> list[str]:
    """Return the ids of the retired histories, including those whose retirement still waits."""
    waiting = (
        cluster_id
        for retirement in own.deletions.retirements
        for cluster_id in retirement.cluster_ids
    )
    return [*own.retired_cluster_ids, *waiting]


def finalize_or_cancel_retirement(
    manifest: Manifest, retirement: Retirement, *, is_cancelled: bool
) -> None:
    """Make a waiting retirement final, or cancel it."""
    if retirement in manifest.deletions.retirements:
        manifest.deletions.retirements.remove(retirement)
        if not is_cancelled:
            manifest.retired_cluster_ids.extend(retirement.cluster_ids)


def _deletion_policy(latest: Manifest) -> Policy:
    """Return the deletion policy of a manifest.

    A manifest of release 0.3.0 has no policy, so its lag limit is estimated from the intervals
    between its last points.
    """
    if latest.deletions.HasField("policy"):
        return latest.deletions.policy
    policy = expiry.retention_policy_of(ArchiveSettings())
    times = [point.timestamp_ms for point in latest.points[-10:]]
    intervals = sorted(later - earlier for earlier, later in pairwise(times))
    median_ms = intervals[len(intervals) // 2] if intervals else 0
    policy.lag_ms_max = min(2 * median_ms, expiry.DAY_MS)
    return policy


def _invalid_request(message: str) -> ProtocolError:
    return ProtocolError(ErrorCode.INVALID_REQUEST, message)
