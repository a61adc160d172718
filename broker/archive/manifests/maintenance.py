"""The archive coordinator's work between manifests: sweeps, and the commands of operators.

Terms:

- A *restore point*, or point, is a manifest from which the cluster can be restored.
- A *sweep* deletes the objects that no kept manifest refers to. A *prune* is a sweep that an
  operator requests.
- A *history* is the chain of manifests that one cluster writes under one key prefix. A cluster must
  be a *member* of the archive to write to it.
- A *head* is a small object that publishes the key of a committed manifest, so that other clusters
  can find the manifest.
- A *pin* is an object by which one cluster stops another from deleting a manifest and its objects.
  A restored cluster pins the manifest that it was restored from.
- To *retire* a history is to delete the restore points of a cluster that is gone (retiring.py). A
  cluster is *silent* while it writes no manifest.
- In a *take-over*, a cluster that may not continue its history begins a new history in the same
  archive.

With `is_trial`, a command only reports what it would do.

A manifest's *generation* is its sequence number, and `coordinator.advance()` commits the next
manifest. To *repack* is to copy live records out of objects that also contain deleted records. A
*cut* is the set of all partitions' offsets at one consistent moment.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections.abc import Sequence
from functools import partial
from typing import Final, NamedTuple

from broker.archive import membership
from broker.archive.manifests import losses, retiring
from broker.archive.manifests.coordinator import (
    ArchiveCoordinator,
    CoordinatorDependencies,
    check_point_name,
)
from broker.archive.manifests.repairing import ManifestRepair
from broker.archive.manifests.sweeping import DELETE_GRACE_GENERATIONS, PruneResult
from broker.archive.manifests.takeover import find_source_manifests, plan_inherited_tiered_records
from broker.archive.membership import ArchiveBehindCluster, ForeignArchive
from broker.archive.points import expiry
from broker.archive.uploads import planning
from broker.archive.view import CommittedManifestCache
from ottla.core.clock import Clock
from ottla.core.configs.config_spec import shown
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.health.problems import named
from storage.archive.manifests import cluster_ids, latest_manifest, read_message
from storage.archive.points import MissingObjectFinder
from storage.archive.store import ArchiveError, DamagedObject
from storage.generated.archive_pb2 import Manifest, Retirement, Topic

logger = logging.getLogger(__name__)

TAKE_OVER_PAUSE_MS: Final = 5_000
RETIREMENT_SILENCE_WAIT_MS_MAX: Final = 5_000
UNUSED_PIN_RETENTION_MS: Final = 600_000
"""How long an unused pin is kept.

A restore writes its pins before it creates its topics, so a new pin looks unused at first.
"""


class _ObservedGeneration(NamedTuple):
    """The latest generation of a history, and the time at which this process first saw it."""

    generation: int
    first_seen_ms: int


class _RepairedManifest(NamedTuple):
    """A manifest without its lost objects, and a sentence for each change."""

    manifest: Manifest
    sentences: list[str]


class Maintenance:
    """Sweeps the archive, and runs the operators' commands on it.

    Its methods raise the same errors as those of `ArchiveCoordinator`.
    """

    def __init__(
        self,
        cluster: CoordinatorDependencies,
        coordinator: ArchiveCoordinator,
        view: CommittedManifestCache,
        clock: Clock,
    ) -> None:
        self._sweep_errors: list[str] = []
        """The errors of the last two sweeps. A successful sweep clears the list."""
        self._pruned_total = PruneResult(0, 0)
        """The number and size of the objects that all sweeps of this process have deleted."""
        self._cluster = cluster
        self._coordinator = coordinator
        self._view = view
        self._store = view.store
        self._clock = clock
        self._lock = asyncio.Lock()
        self._last_repack_scan_ms: int | None = None
        # The time at which each of this cluster's pins was first seen unused, by the pin's key.
        self._unused_pins: dict[str, int] = {}
        self._seen_heads: dict[str, _ObservedGeneration] = {}
        """The latest head of each history, by the history's id."""
        self._pins_freeable_at_ms: dict[str, int] = {}
        """By the id of a retired history: the time from which a prune can delete that history's
        pins. Only histories whose pins the last prune had to keep are listed.
        """

    @property
    def failure(self) -> str | None:
        """Why deleted records cannot be removed from the archive, or None.

        A single failed sweep is not reported.
        """
        errors = self._sweep_errors
        return errors[-1] if len(errors) > 1 else self._coordinator.repacker.error

    async def run(self) -> None:
        """Sweep the archive whenever a sweep is due, until cancelled."""
        coordinator = self._coordinator
        while True:
            await coordinator.maintenance_due.wait()
            coordinator.maintenance_due.clear()
            is_displaced = coordinator.is_displaced_by_cluster_copy
            try:
                if is_displaced:
                    logger.error("a copy of this cluster has written to its archive")
                    await self.take_over(is_trial=False)
                await self._sweep()
                await self._scan_for_repacking_if_due()
            except (ArchiveError, ProtocolError) as error:
                logger.warning("the archive was not swept: %s", error)
                if is_displaced:  # pause, or the next attempt would start at once
                    await asyncio.sleep(TAKE_OVER_PAUSE_MS / 1000)

    # ---- deleting

    async def forget_point(self, name: str) -> None:
        """Remove the name of a restore point, so that the point expires like an unnamed one."""

        def forget(manifest: Manifest) -> None:
            named_points = [point for point in manifest.points if point.name == name]
            if not (name and named_points):
                raise _not_found(f"no restore point has the name '{name}'")
            named_points[0].name, named_points[0].forgotten_name = "", name

        await self._coordinator.advance(change=forget)
        self._coordinator.maintenance_due.set()

    async def retire(self, cluster_id: str, *, is_trial: bool) -> None:
        """Begin to delete the restore points of a cluster that is gone (retiring.py)."""
        coordinator = self._coordinator
        async with self._lock:
            own_manifest = (
                (await coordinator.current()).manifest if is_trial else await coordinator.advance()
            )
            state = self._cluster.state()
            planned = await retiring.plan_retirement(
                self._store, state, own_manifest, cluster_id, self._manifest_age_ms
            )
            if planned is not None and not is_trial:
                await coordinator.advance(change=lambda m: m.deletions.retirements.append(planned))
                logger.warning("cluster %s is retired: its points will be deleted", cluster_id)

    async def retirement_losses(self, cluster_id: str) -> list[str]:
        """Describe the data that is lost if the cluster `cluster_id` is retired."""
        _, own_manifest = await self._coordinator.current()
        return await losses.describe_retirement_losses(self._store, own_manifest, cluster_id)

    def ms_until_pins_deletable(self, cluster_id: str) -> int:
        """Return the ms until `prune` can delete the pins of the retired cluster, or 0."""
        now_ms = self._clock.now_ms()
        return max(self._pins_freeable_at_ms.get(cluster_id, now_ms) - now_ms, 0)

    def _manifest_age_ms(self, latest: Manifest) -> int:
        """Return the age of a history's latest manifest.

        The age is at least the time since this process first read the manifest. A manifest with a
        timestamp in the future therefore also grows older.
        """
        return max(
            self._coordinator.timestamp_ms() - latest.timestamp_ms, self._head_unchanged_ms(latest)
        )

    def _head_unchanged_ms(self, latest: Manifest) -> int:
        """Return for how long this process has seen `latest` as its history's last manifest."""
        now_ms, seen_head = self._clock.now_ms(), self._seen_heads.get(latest.cluster_id)
        if seen_head is None or seen_head.generation != latest.generation:
            seen_head = self._seen_heads[latest.cluster_id] = _ObservedGeneration(
                latest.generation, now_ms
            )
        return now_ms - seen_head.first_seen_ms

    async def undelete(self, subject: str, *, is_trial: bool) -> str:
        """Cancel the deletion of a retired cluster or of a restore point.

        `subject` is the cluster's id, or the point's former name or generation. Returns a sentence
        for the operator.
        """
        sentence = ""

        def change(manifest: Manifest) -> None:
            nonlocal sentence
            for retirement in manifest.deletions.retirements:
                if retirement.cluster_ids[0] == subject:
                    retiring.finalize_or_cancel_retirement(manifest, retirement, is_cancelled=True)
                    sentence = f"The restore points of cluster {subject} are kept."
                    return
            points = [*manifest.deletions.expired_points, *manifest.points]
            matches = [point for point in points if subject and point.forgotten_name == subject]
            matches = matches or [
                point for point in points if not point.name and str(point.generation) == subject
            ]
            if not matches:
                raise _not_found(
                    f"no restore point or cluster '{shown(subject)}' waits for its deletion; see "
                    "'ottla backup list --expired' and 'ottla backup status'"
                )
            generation, name = matches[-1].generation, matches[-1].forgotten_name
            if not name or any(point.name == name for point in points):
                name = f"undeleted-{generation}"
            check_point_name(manifest, name)
            expiry.undelete(manifest, generation, name)
            sentence = f"The restore point {generation} is kept, with the name '{name}'."

        if is_trial:
            change(planning.next_manifest((await self._coordinator.current()).manifest))
        else:
            await self._coordinator.advance(change=change)
        if subject in await cluster_ids(self._store):
            _, latest = await latest_manifest(self._store, subject) or ("", Manifest())
            partitions = (partition for topic in latest.topics for partition in topic.partitions)
            if missing := await MissingObjectFinder(self._store).missing(partitions):
                sentence += f" But they lack {named('object', missing)}: 'prune' frees its pins."
        return sentence

    async def prune(self, *, is_hurried: bool = False) -> PruneResult:
        """Delete the objects that are due. With `is_hurried`, also delete the objects whose
        deletion an operator could still cancel, and upload the compacted logs anew. Later restore
        points then lack the records that compaction has removed.

        This call commits manifests, which can trigger a background sweep. The result includes the
        objects that such a sweep deletes.
        """
        coordinator, before = self._coordinator, self._pruned_total
        async with self._lock:
            await self._complete_due_retirements(is_hurried=is_hurried)
        manifest = await coordinator.advance(is_hurried=is_hurried, is_erasing=is_hurried)
        upload_error = coordinator.erasure_error if is_hurried else None
        await self._find_objects_to_repack(manifest)
        while coordinator.repacker.has_work:
            await coordinator.advance(repacks=True)
        # A sweep keeps the objects of the most recent manifests, so commit enough new ones.
        for _ in range(DELETE_GRACE_GENERATIONS + 1):
            await coordinator.advance(is_hurried=is_hurried)
        await self._sweep(await self._retirements_of_silent_clusters())
        pruned = PruneResult(
            self._pruned_total.objects - before.objects, self._pruned_total.size - before.size
        )
        if (error := coordinator.repacker.error or upload_error) is not None:
            raise ArchiveError(f"{pruned.objects} objects are deleted, but others stay: {error}")
        return pruned

    async def _retirements_of_silent_clusters(self) -> list[Retirement]:
        """Return the pending retirements whose clusters have written no manifest for long enough.

        This process measures the silence itself, by its monotonic clock. If a cluster's silence is
        too short by at most RETIREMENT_SILENCE_WAIT_MS_MAX, the call sleeps for that time. The
        manifests' timestamps are not enough: with a wrong wall clock, a running cluster also seems
        silent.
        """
        silent_retirements, wait_ms, left_ms, self._pins_freeable_at_ms = [], 0, 0, {}
        for retirement in (self._view.manifest or Manifest()).deletions.retirements:
            keyed_manifest = await latest_manifest(self._store, retirement.cluster_ids[0])
            _, latest = keyed_manifest or ("", Manifest())
            # `left_ms` carries over to later retirements, because a cluster that was retired
            # earlier may read objects that only the pins of a later one protect.
            left_ms = max(
                left_ms,
                retiring.silence_before_retirement_ms(latest) - self._head_unchanged_ms(latest),
            )
            if left_ms > RETIREMENT_SILENCE_WAIT_MS_MAX:
                due_ms = self._clock.now_ms() + left_ms
                self._pins_freeable_at_ms |= dict.fromkeys(retirement.cluster_ids, due_ms)
            else:
                silent_retirements.append(retirement)
                wait_ms = left_ms
        await asyncio.sleep(wait_ms / 1000)
        return silent_retirements

    async def _sweep(self, silent_retirements: Sequence[Retirement] = ()) -> None:
        """Delete the objects that are not needed.

        Also delete the pins that the clusters of `silent_retirements` have written, unless their
        retirement is cancelled.
        """
        async with self._lock:
            try:
                await self._complete_due_retirements(is_hurried=False)
                key, manifest = await self._coordinator.current()
                restores = self._cluster.state().restores.values()
                restore_source_keys = [
                    restore.manifest_key for restore in restores if not restore.is_finished
                ]
                if not key:
                    return
                uncancelled_retirements = [
                    retirement
                    for retirement in silent_retirements
                    if retirement in manifest.deletions.retirements
                ]
                silent_cluster_ids = [
                    cluster_id
                    for retirement in uncancelled_retirements
                    for cluster_id in retirement.cluster_ids
                ]
                pruned = await self._coordinator.sweeper.sweep(
                    key, manifest, restore_source_keys, silent_cluster_ids
                )
                total = self._pruned_total
                self._pruned_total = PruneResult(
                    total.objects + pruned.objects, total.size + pruned.size
                )
                await self._delete_unused_pins(manifest, is_restoring=bool(restore_source_keys))
            except ArchiveError as error:
                self._sweep_errors = [*self._sweep_errors[-1:], str(error)]
                raise
        self._sweep_errors = []
        if pruned.objects:
            logger.info("removed %d objects with %d bytes from the archive", *pruned)

    async def _complete_due_retirements(self, *, is_hurried: bool) -> None:
        """Complete the retirements that are due, and cancel those of histories still in use.

        Retirements complete in order, because an earlier cluster may read the objects of a later
        one.
        """
        manifest, has_waiting = self._view.manifest or Manifest(), False
        for retirement in [*manifest.deletions.retirements]:
            state = self._cluster.state()
            reason = await retiring.reason_still_in_use(self._store, state, manifest, retirement)
            if reason is not None:
                logger.warning("a retirement is cancelled: %s", reason)
            elif has_waiting or not (
                is_hurried or retirement.due_ms < manifest.expiry_timestamp_ms
            ):
                has_waiting = True
                continue
            end = partial(
                retiring.finalize_or_cancel_retirement,
                retirement=retirement,
                is_cancelled=reason is not None,
            )
            manifest = await self._coordinator.advance(change=end)

    async def _delete_unused_pins(self, manifest: Manifest, *, is_restoring: bool) -> None:
        """Delete the pins that this cluster has written, once it has not needed them for
        UNUSED_PIN_RETENTION_MS.
        """
        own_ids, now_ms = (
            (manifest.cluster_id, *manifest.retired_cluster_ids),
            self._clock.now_ms(),
        )
        reads_others = bool(self._coordinator.sweeper.owner_ids.difference(own_ids))
        pins = await membership.list_pins(self._store, await cluster_ids(self._store))
        # A pin with the seeding suffix is needed only during a restore. The other pins are needed
        # while this cluster reads another history's objects.
        self._unused_pins = {
            pin.key: self._unused_pins.get(pin.key, now_ms)
            for pin in pins
            if pin.reader(own_ids)
            and not is_restoring
            and (pin.name.endswith(membership.UNFINISHED_RESTORE_PIN_SUFFIX) or not reads_others)
        }
        if deletable_keys := [
            key
            for key, unused_since_ms in self._unused_pins.items()
            if now_ms - unused_since_ms >= UNUSED_PIN_RETENTION_MS
        ]:
            # A bucket may refuse to delete locked objects. The archive's status then lists these
            # pins.
            with contextlib.suppress(ArchiveError):
                await self._store.delete(deletable_keys)

    async def _scan_for_repacking_if_due(self) -> None:
        if (manifest := self._view.manifest) is not None:
            period_ms = min(manifest.deletions.policy.delete_delay_ms, expiry.DAY_MS)
            if (
                self._last_repack_scan_ms is None
                or self._coordinator.repacker.error
                or self._clock.now_ms() - self._last_repack_scan_ms >= period_ms
            ):
                await self._find_objects_to_repack(manifest)

    async def _find_objects_to_repack(self, manifest: Manifest) -> None:
        """Find the objects that contain deleted records, so that later manifests repack them."""
        async with self._lock:  # a sweep could delete pages that are being read
            await self._coordinator.repacker.survey(self._view.manifest or manifest)
        self._last_repack_scan_ms = self._clock.now_ms()

    # ---- histories

    async def is_member(self) -> bool:
        """Return whether this cluster may write to the archive. Any broker can call this method."""
        try:
            await self._coordinator.check_owner()
        except ForeignArchive:
            return False
        return True

    async def join(self) -> None:
        """Make this cluster a member of the archive, for a restore. Any broker can call this
        method.
        """
        coordinator, cluster_id = self._coordinator, self._cluster.cluster_id
        async with coordinator.writing:
            try:
                await coordinator.check_owner()
            except ForeignArchive:
                if self._cluster.state().archive_head is not None:
                    raise
                if await membership.is_history_id_used(self._store, cluster_id):
                    await self._begin_history(coordinator.new_history_id(), [])
                else:
                    await membership.join(self._store, cluster_id, coordinator.timestamp_ms())

    async def take_over(self, *, is_trial: bool) -> list[str]:
        """Begin a new history if this cluster may not continue its current one (takeover.py).
        Returns a sentence for each change.
        """
        coordinator, store = self._coordinator, self._store
        async with self._lock, coordinator.writing:
            await coordinator.check_role()
            own_manifest, is_behind = Manifest(), False
            try:
                await coordinator.check_owner()
            except ArchiveBehindCluster:
                own_manifest = self._view.manifest or own_manifest
            except ForeignArchive as error:
                is_behind = isinstance(error, membership.DivergedHistory)
            else:
                return []
            state, new_id = self._cluster.state(), coordinator.new_history_id()
            cut, sources = (
                await coordinator.read_consistent_cut(),
                await find_source_manifests(store, state),
            )
            if (head := state.archive_head) is not None:
                own_manifest = sources.get(head.manifest_key, own_manifest)
            if not is_trial:  # pin the source manifests first, so that their objects stay
                await self._replace_pins([*sources], new_id)
            tiered = [t for t in state.topics.values() if self._cluster.log_config(t).is_tiered]
            inheritance = await plan_inherited_tiered_records(
                store, state, tiered, cut, own_manifest, sources
            )
            sentences = [
                f"This cluster backs up as {'a new cluster' if is_trial else new_id}, and uploads "
                "its brokers' records anew.",
                "The restore points in the archive stay, until you retire their cluster.",
            ]
            if is_behind and sources:
                first_source = next(iter(sources.values()))
                sentences.append(losses.describe_take_over_losses(first_source))
            sentences.extend(inheritance.sentences)
            if not is_trial:
                await self._begin_history(new_id, inheritance.topics)
                logger.warning("%s", " ".join(sentences))
            return sentences

    async def _replace_pins(self, keys: list[str], reader_id: str) -> None:
        """Pin these manifests, and delete the pins that a failed attempt has left."""
        store, old_id = self._store, membership.history_id(self._cluster.state())
        await membership.join(store, reader_id, self._coordinator.timestamp_ms())
        for key in keys:
            await membership.pin(store, key, reader_id)
        wanted_pin_keys = {membership.pin_key(key, reader_id) for key in keys}
        pins = [
            pin
            for pin in await membership.list_pins(store, [old_id])
            if pin.key not in wanted_pin_keys
        ]
        with contextlib.suppress(ArchiveError):
            await store.delete([pin.key for pin in pins if pin.reader([reader_id])])

    async def _begin_history(self, new_id: str, topics: Sequence[Topic]) -> None:
        head = self._cluster.state().archive_head
        generation = 1 if head is None else head.generation + 1
        await membership.join(self._store, new_id, self._coordinator.timestamp_ms())
        await self._coordinator.replace(new_id, Manifest(generation=generation, topics=topics))

    # ---- repairing

    async def repair(self, *, is_trial: bool) -> list[str]:
        """Remove lost objects from the manifest (repairing.py).

        Returns a sentence for each change.
        """
        try:
            return await self._repair(is_trial=is_trial)
        except ArchiveBehindCluster:  # another cluster may be continuing the history
            sentences = await self.take_over(is_trial=is_trial)
        return sentences if is_trial else sentences + await self._repair(is_trial=False)

    async def _repair(self, *, is_trial: bool) -> list[str]:
        coordinator, repair = self._coordinator, ManifestRepair(self._store)
        async with self._lock:
            # This pass reads all objects and is slow, so it runs without `coordinator.writing`,
            # which would block new manifests.
            _, sentences = await self._build_repaired_manifest(repair)
            if not sentences:
                coordinator.sweeper.missing = []  # the objects are back
            if is_trial or not sentences:
                return sentences
            async with coordinator.writing:
                manifest, sentences = await self._build_repaired_manifest(repair)
                own_id = membership.history_id(self._cluster.state())
                await membership.join(self._store, own_id, coordinator.timestamp_ms())
                await coordinator.replace(own_id, manifest)
        logger.warning("the archive is repaired. %s", " ".join(sentences))
        return sentences

    async def _build_repaired_manifest(self, repair: ManifestRepair) -> _RepairedManifest:
        await self._coordinator.check_role()
        state, previous, sentences = self._cluster.state(), self._view.manifest, []
        try:
            await self._coordinator.check_owner()
        except DamagedObject as error:
            if isinstance(error, ArchiveBehindCluster):
                raise
        if (head := self._cluster.state().archive_head) is None:
            return _RepairedManifest(Manifest(), [])
        try:
            previous = await read_message(self._store, Manifest, head.manifest_key)
        except DamagedObject:
            sentences.append("The latest manifest is lost, and is written anew.")
            if previous is None:
                latest = await latest_manifest(self._store, membership.history_id(state))
                _, previous = latest or ("", Manifest())
            if not previous.generation:
                sentences.append("Tiered topics lose all records that the brokers do not have.")
        manifest = planning.next_manifest(previous)
        manifest.generation = head.generation + 1
        manifest.topics.extend(previous.topics)
        changes = await repair.apply(manifest, await self._coordinator.read_consistent_cut())
        return _RepairedManifest(manifest, sentences + changes)


def _not_found(message: str) -> ProtocolError:
    return ProtocolError(ErrorCode.RESOURCE_NOT_FOUND, message)
