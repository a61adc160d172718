"""The archive coordinator, which builds each archive manifest from the previous one.

    cut → upload → store the manifest → commit it → publish its head

The active broker with the lowest id is the coordinator. Two brokers may briefly both act as the
coordinator. Only one of them can commit the next generation, and a sweep deletes the objects that
the losing broker stored. A failure at any step leaves the committed manifest as it is. Before the
upload and before the commit, the coordinator checks that its cluster owns the history
(membership.py).

Terms:

- An archive manifest's *generation* is its sequence number. A manifest is *committed* once the
  cluster's metadata stores its key.
- A *cut* is the set of all partitions' offsets at one consistent moment.
- A *head* is a small object that publishes the key of a committed manifest, so that other clusters
  can find the manifest.
- A *history* is the chain of manifests that one cluster writes under one key prefix.
- A *restore point*, or point, is a manifest from which the cluster can be restored. A point is
  *partial* if some partition does not reach the cut. An *obstacle* is the reason why a manifest is
  no complete point.
- A *sweep* deletes the objects that no kept manifest refers to.
- A manifest is *routine* if the timer started it and no caller waits for it.
- `Work` runs a long function in slices, so that the function does not block the event loop.

To *repack* is to copy live records out of objects that also contain deleted records. The *lag
limit* is `ottla.archive.lag.max.ms`. `CommittedManifestCache` is this broker's in-memory copy of
the committed manifest.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import random
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass
from functools import partial
from typing import Final, NamedTuple

from crc32c import crc32c

from broker.archive import membership, selection
from broker.archive.cuts import CATCH_UP_MS_MAX, BrokerCall, ConsistentCutReader, Cut
from broker.archive.manifests.ancestry import CoordinatorTermHistory
from broker.archive.manifests.draft import ManifestDraft
from broker.archive.manifests.leader_uploads import LAG_LIMIT_TO_THROTTLED_TIME_RATIO, LeaderUploads
from broker.archive.manifests.repacking import Repacker
from broker.archive.manifests.sweeping import Sweeper
from broker.archive.membership import DivergedHistory, ForeignArchive
from broker.archive.points import cluster_settings, expiry
from broker.archive.uploads import planning
from broker.archive.view import CommittedManifestCache, KeyedManifest
from broker.settings.archive import ArchiveSettings
from controller.metadata.state import ClusterState, TopicMetadata
from ottla.core.backoff import Backoff
from ottla.core.clock import Clock, client_timestamp_ms
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.health.problems import named
from storage.archive import layout
from storage.archive.manifests import read_message, write_message
from storage.archive.packing import ObjectPacker, move_extents_to_pages
from storage.archive.store import ArchiveError, DamagedObject
from storage.config import LogConfig
from storage.generated.archive_pb2 import Head, Manifest, RestorePoint, TopicDefaults
from storage.process.slicing import Work, paced

logger = logging.getLogger(__name__)

RETRY_MS_MIN: Final = 250
CUT_ATTEMPTS: Final = 3
SWEEP_GENERATIONS: Final = 20
"""A sweep is due after this many manifests."""
RESTORE_POINT_ATTEMPTS: Final = 20
NAMED_POINTS_MAX: Final = 1_000
POINT_NAME_CHARACTERS_MAX: Final = 100


@dataclass(frozen=True, slots=True, kw_only=True)
class CoordinatorDependencies:
    """The parts of its broker that the coordinator uses."""

    cluster_id: str
    node_id: int
    state: Callable[[], ClusterState]
    log_config: Callable[[TopicMetadata], LogConfig]
    catch_up: Callable[[int], Awaitable[None]]
    """Waits, with a timeout in ms, until this broker's metadata is current."""
    commit: Callable[[int, str], Awaitable[None]]
    """Stores a manifest's generation and key in the cluster's metadata."""
    call: BrokerCall
    topic_defaults: Callable[[], Mapping[str, str]] = dict


class _NextManifestTriggers(NamedTuple):
    """The facts in the metadata that the coordinator watches.

    When one changes, the next manifest begins at once.
    """

    is_archive_coordinator: bool
    restores: frozenset[tuple[bytes, bool]]
    """The topic id of each restore, and whether the restore is finished."""


class ArchiveCoordinator:
    """Writes, commits and publishes the manifests of the archive.

    Its methods raise ProtocolError and ArchiveError. They raise NOT_CONTROLLER if another broker is
    the coordinator.
    """

    def __init__(
        self,
        cluster: CoordinatorDependencies,
        view: CommittedManifestCache,
        settings: ArchiveSettings,
        clock: Clock,
        chance: random.Random,
    ) -> None:
        self.obstacle: str | None = None
        """Why the last attempt made no complete restore point or left records out of the archive,
        or None.
        """
        self.error: ArchiveError | ProtocolError | None = None
        """Why the last attempt committed nothing."""
        self.erasure_error: str | None = None
        """Why the last manifest with `is_erasing` has not replaced a compacted log, or None."""
        self.failing_since_ms: int | None = None
        """The time since which each attempt has met an obstacle or an error."""
        self.succeeded_ms = clock.now_ms()
        """The last time at which an attempt met no obstacle and no error, or this broker had no
        attempt to make.
        """
        self.lag = 0
        """How many offsets of the last cut are not in the archive."""
        self.sweeper = Sweeper(view.store, cluster.cluster_id)
        self.repacker = Repacker(view.store)
        self.writing = asyncio.Lock()
        """The lock that is held while a manifest is made and committed."""
        # The task in maintenance.py waits for this event, and then sweeps.
        self.maintenance_due = asyncio.Event()
        self._cluster = cluster
        self._view = view
        self._store = view.store
        self._settings = settings
        self._clock = clock
        self._rng = chance
        self._cut_reader = ConsistentCutReader(
            cluster.call, cluster.state, cluster.catch_up, self._archived_topics, self._is_backed_up
        )
        self._own_key: str | None = None
        """The key of the last manifest that this process has committed and published."""
        self._ages_computed_ms = clock.now_ms()
        """The monotonic time at which the ages of the restore points in the committed manifest were
        computed, or a later time.
        """
        self._history_suffix = ""
        self._ancestry = CoordinatorTermHistory()
        self._flush_lock = asyncio.Lock()
        self._flushed_ms = clock.now_ms() - 1
        self._wakeup = asyncio.Event()
        self._uploads = LeaderUploads(cluster.call, settings)
        self._urgent_request_count = 0
        self._last_triggers = _NextManifestTriggers(
            is_archive_coordinator=False, restores=frozenset()
        )
        view.subscribe(self._note_manifest)

    @property
    def is_archive_coordinator(self) -> bool:
        """Whether this broker is the archive coordinator."""
        return coordinator_id(self._cluster.state()) == self._cluster.node_id

    @property
    def is_displaced_by_cluster_copy(self) -> bool:
        """Whether a copy of this cluster has written a newer manifest on top of the manifest that
        this process published last.
        """
        return (
            isinstance(self.error, DivergedHistory) and self._manifest_published_here() is not None
        )

    def _note_manifest(self) -> None:
        self._ages_computed_ms = self._clock.now_ms()

    def note_metadata(self) -> None:
        """Begin the next manifest at once if this broker's role or the restores have changed."""
        restores = self._cluster.state().restores.values()
        triggers = _NextManifestTriggers(
            self.is_archive_coordinator,
            frozenset((restore.topic_id, restore.is_finished) for restore in restores),
        )
        if triggers != self._last_triggers:
            self._last_triggers = triggers
            self._uploads.hurry.set()
            self._wakeup.set()

    async def run(self) -> None:
        """Commit manifests at intervals while this broker has the role, until cancelled."""
        backoff = Backoff(RETRY_MS_MIN, max_ms=60_000)
        while True:
            self._wakeup.clear()
            interval_ms = self._settings.lag_ms_max // 2
            began_ms = self._clock.now_ms()
            if not self.is_archive_coordinator:
                self._record_commit_outcome(None, None)
            elif await self._try_commit_next_manifest(
                is_routine=self._is_caught_up_without_restore, repacks=not self.lag
            ):
                backoff.reset()
            else:
                interval_ms = min(interval_ms, backoff.next_delay_ms())
            left_ms = began_ms + interval_ms - self._clock.now_ms()
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(max(left_ms, 10) / 1000):
                    await self._wakeup.wait()

    # ---- for operators

    async def create_point(self, name: str) -> RestorePoint:
        """Make a restore point with all records that were acknowledged before the call."""
        if not (0 < len(name) <= POINT_NAME_CHARACTERS_MAX and name.isprintable()):
            raise invalid_request(
                f"the name of a point has 1 to {POINT_NAME_CHARACTERS_MAX} printable characters"
            )
        if self.sweeper.missing:
            raise invalid_request(
                f"the archive lacks {named('object', self.sweeper.missing)}. First bring them "
                "back, from a copy or from the bucket's earlier versions. Then run 'ottla backup "
                "repair', which checks again; add --execute only if they are lost for good"
            )
        for _ in range(RESTORE_POINT_ATTEMPTS):
            manifest = await self.advance(name=name)
            if manifest.points and manifest.points[-1].name == name:
                return manifest.points[-1]
            await asyncio.sleep(RETRY_MS_MIN / 1000)
        raise invalid_request(f"no restore point can be made now: {self.obstacle}")

    async def flush(self) -> None:
        """Make a restore point for a broker that stops.

        Brokers that stop together share one point.
        """
        requested_ms = self._clock.now_ms()
        async with self._flush_lock:
            if self._flushed_ms < requested_ms:
                began_ms = self._clock.now_ms()
                if not await self._try_commit_next_manifest(is_last=True):
                    raise invalid_request(str(self.error or self.obstacle))
                self._flushed_ms = began_ms

    async def current(self) -> KeyedManifest:
        """Check the role and the ownership, and return the committed manifest with its key.

        Both are empty before the first commit.
        """
        await self.check_owner()  # outside the lock, so a slow listing delays no manifest
        async with self.writing:
            await self.check_role()
            return await self._load_committed(is_routine=True)

    async def replace(self, history_id: str, manifest: Manifest) -> None:
        """Commit a manifest that a repair or a take-over has built, in place of the normal
        successor of the committed manifest. The caller holds `writing`.
        """
        self.sweeper = Sweeper(self._store, history_id)
        head = self._cluster.state().archive_head
        key = self._new_manifest_key(history_id, manifest, head.manifest_key if head else "")
        await self._commit(key, manifest)
        self._record_commit_outcome(None, None)
        self._history_suffix = ""
        self._wakeup.set()
        self.maintenance_due.set()

    # ---- one manifest

    @property
    def _is_caught_up_without_restore(self) -> bool:
        """Whether the archive keeps up, and no restore waits for the next manifest."""
        restores = self._cluster.state().restores.values()
        is_restoring = any(not restore.is_finished for restore in restores)
        return self.failing_since_ms is None and not self.lag and not is_restoring

    async def _try_commit_next_manifest(
        self, *, is_routine: bool = False, repacks: bool = False, is_last: bool = False
    ) -> bool:
        """Call `advance`, and record its error instead of raising it.

        Returns whether the attempt met no error and no obstacle.
        """
        try:
            await self.advance(is_routine=is_routine, repacks=repacks, is_last=is_last)
        except (ArchiveError, ProtocolError) as error:
            self._record_commit_outcome(None, error if self.is_archive_coordinator else None)
        except Exception as error:  # the broker keeps serving, and keeps unarchived records
            logger.exception("the archive's next manifest failed")
            self._record_commit_outcome(None, ArchiveError(f"a bug, see the node's log: {error!r}"))
        return self.failing_since_ms is None

    def _record_commit_outcome(
        self, obstacle: str | None, error: ArchiveError | ProtocolError | None
    ) -> None:
        if obstacle is None and error is None:
            self.failing_since_ms, self.succeeded_ms = None, self._clock.now_ms()
        elif self.failing_since_ms is None:
            self.failing_since_ms = self._clock.now_ms()
            logger.info("the archive is behind: %s", obstacle or error)
        self.obstacle, self.error = obstacle, error
        if self.is_displaced_by_cluster_copy:
            self.maintenance_due.set()

    async def advance(
        self,
        name: str = "",
        change: Callable[[Manifest], None] | None = None,
        *,
        is_routine: bool = False,
        repacks: bool = False,
        is_last: bool = False,
        is_hurried: bool = False,
        is_erasing: bool = False,
    ) -> Manifest:
        """Commit the next manifest and return it. If it is a complete restore point, it gets
        `name`.

        `change` edits the draft of the manifest before the upload.

        With `is_routine`, no caller waits, so the upload begins slowly to spare the producers. If
        this process also wrote the previous manifest, the first catch-up with the controller is
        skipped, because each catch-up costs a write of the quorum. The cut still catches up.

        With `repacks`, spend some time on repacking first (repacking.py). `is_last` means that the
        cluster may stop, so even a partial point is worth keeping. `is_hurried` ends the delays of
        all deletions. `is_erasing` uploads the compacted logs whole (draft.py).
        """
        if is_routine:
            self._uploads.hurry.clear()
        else:
            self._urgent_request_count += 1
            self._uploads.hurry.set()
        async with self.writing:
            if not (
                is_routine
                and self.is_archive_coordinator
                and self._manifest_published_here() is not None
            ):
                await self.check_role()
            previous_key, committed = await self._load_committed(is_routine=is_routine)
            if repacks and self.repacker.has_work:
                committed = await self._repack(committed)
            # The draft is a copy of the committed manifest that becomes the next manifest.
            draft = ManifestDraft(committed, self._store, is_erasing=is_erasing)
            draft.manifest.previous_key = previous_key
            if name:
                check_point_name(draft.manifest, name)
            if change is not None:
                change(draft.manifest)
            for _ in range(CUT_ATTEMPTS):
                cut = await self.read_consistent_cut()
                if cut.obstacle is None:
                    break
            # The metadata is current: the cut has waited for it.
            self._require_role()
            state, topics = self._cluster.state(), await Work(self._archived_topics)
            settings = await Work(partial(cluster_settings.encode_current_settings, state))
            defaults = TopicDefaults(values=self._cluster.topic_defaults())
            draft.manifest.topic_defaults.CopyFrom(defaults)
            uploads = await draft.begin(state, topics, cut, self._cluster.log_config)
            await self._uploads.upload_all(draft, uploads, cut, is_routine=is_routine)
            if is_erasing:
                self.erasure_error = await Work(partial(draft.erasure_error, uploads, cut))
            self.lag, upload_obstacle = await Work(partial(draft.finish, cut, self._clock))
            obstacle = cut.obstacle or upload_obstacle or _internal_restore_obstacle(state)
            manifest, history_id = draft.manifest, committed.cluster_id or self._cluster.cluster_id
            if (
                obstacle is None
                and name
                and not any(topic.is_backed_up for topic in manifest.topics)
            ):
                raise invalid_request("no topic is backed up, so there is nothing to restore")
            key = self._new_manifest_key(history_id, manifest, previous_key)
            await Work(partial(_mark_partial_topics, manifest, committed, cut))
            if manifest.topics and (
                obstacle is None or self._is_partial_restore_point_due(manifest, is_last)
            ):
                manifest.points.add(
                    generation=manifest.generation,
                    timestamp_ms=cut.timestamp_ms,
                    name="" if obstacle else name,
                    manifest_key=key,
                    lacks=obstacle or "",
                )
            await self._store_settings_and_pages(manifest, settings)
            await self.check_owner(is_routine=True)
            await self._commit(key, manifest, is_hurried=is_hurried)
            self._record_commit_outcome(obstacle or draft.error, None)
            if draft.has_progressed and self.lag:
                self._wakeup.set()
            return manifest

    def _is_partial_restore_point_due(self, manifest: Manifest, is_last: bool) -> bool:
        """Return whether the manifest should become a partial restore point.

        A partial point is due only after attempts have failed for a quarter of the lag limit, so
        that an ordinary failover can finish first.
        """
        state, since_ms, now_ms = self._cluster.state(), self.failing_since_ms, self._clock.now_ms()
        if _internal_restore_obstacle(state):
            return False
        pause_ms = self._settings.lag_ms_max // 4
        last_ms = expiry.created_ms(manifest.points[-1]) if manifest.points else 0
        # The age of the last point. Ages use the manifest's own clock, `expiry_timestamp_ms`.
        age_ms = manifest.expiry_timestamp_ms + now_ms - self._ages_computed_ms - last_ms
        return is_last or (since_ms is not None and min(now_ms - since_ms, age_ms) >= pause_ms)

    async def _repack(self, committed: Manifest) -> Manifest:
        """Return a repacked copy of `committed`.

        Repacking stops early when its time is over, or when a caller begins to wait for a manifest.
        """
        ends_ms = (
            self._clock.now_ms() + self._settings.lag_ms_max // LAG_LIMIT_TO_THROTTLED_TIME_RATIO
        )
        urgent_count_before = self._urgent_request_count
        return await self.repacker.repack(
            committed,
            partial(self.new_data_key, committed.generation + 1),
            lambda: (
                self._clock.now_ms() < ends_ms and self._urgent_request_count == urgent_count_before
            ),
        )

    async def read_consistent_cut(self) -> Cut:
        """Read the offsets of all archived partitions at one consistent moment."""
        return await self._cut_reader.take(self.timestamp_ms(), self._rng.getrandbits(63))

    async def check_owner(self, *, is_routine: bool = False) -> bool:
        """Check that this cluster may write to the archive, and return whether its head is
        published.

        `membership.check_owner` can refuse wrongly if this broker's metadata is stale. After a
        refusal, this method therefore catches up, and raises the error only if the committed
        manifest is unchanged.
        """
        head = self._cluster.state().archive_head
        if is_routine and head is not None and await membership.is_highest_head(self._store, head):
            return True
        try:
            return await membership.check_owner(self._store, self._cluster.cluster_id, head)
        except (ForeignArchive, DamagedObject) as error:
            await self._cluster.catch_up(CATCH_UP_MS_MAX)
            if self._cluster.state().archive_head != head:
                return True  # a newer manifest is committed, and its check has passed
            self._view.refuse(error)
            if self.is_archive_coordinator:
                self._record_commit_outcome(None, error)
            raise

    async def check_role(self) -> None:
        """Catch up with the controller, and raise unless this broker is the coordinator."""
        await self._cluster.catch_up(CATCH_UP_MS_MAX)
        self._require_role()

    def _require_role(self) -> None:
        if not self.is_archive_coordinator:
            raise ProtocolError(ErrorCode.NOT_CONTROLLER, "another broker maintains the archive")

    def _manifest_published_here(self) -> Manifest | None:
        """Return the committed manifest if this process has committed and published it, and
        otherwise None.
        """
        head = self._cluster.state().archive_head
        is_own = head is not None and head.manifest_key == self._own_key == self._view.key
        return self._view.manifest if is_own else None

    async def _load_committed(self, *, is_routine: bool) -> KeyedManifest:
        """Return the committed manifest with its key, and publish its head if that is missing.

        Before the first commit, register this cluster in the archive and return an empty manifest.
        """
        head, manifest = self._cluster.state().archive_head, self._manifest_published_here()
        is_published = await self.check_owner(is_routine=is_routine and manifest is not None)
        if self._cluster.state().archive_head != head:
            raise ProtocolError(ErrorCode.NOT_CONTROLLER, "another broker maintains the archive")
        if head is None:
            await membership.join(self._store, self._cluster.cluster_id, self.timestamp_ms())
            return KeyedManifest("", Manifest())
        if manifest is None or not is_published:
            manifest = await read_message(self._store, Manifest, head.manifest_key)
            await self._publish(head.manifest_key, manifest, is_published=is_published)
            self.maintenance_due.set()  # a sweep detects an incompletely copied archive
        return KeyedManifest(head.manifest_key, manifest)

    async def _store_settings_and_pages(self, manifest: Manifest, settings: bytes) -> None:
        """Store the cluster's settings and the manifest's new pages, together in one object.

        A page is a stored list of a partition's older extents (ranges of batches), which keeps the
        manifest small.
        """
        packer = ObjectPacker(self._store, partial(self.new_data_key, manifest.generation))
        try:
            stored_settings = manifest.cluster_settings
            if not stored_settings.key or (stored_settings.size, stored_settings.crc32c) != (
                len(settings),
                crc32c(settings),
            ):
                manifest.cluster_settings.CopyFrom(await packer.add(settings))
            for partition in await Work(partial(planning.partitions_due_for_extent_page, manifest)):
                await move_extents_to_pages(
                    partition, packer, kept=planning.count_mergeable_extents(partition)
                )
                await asyncio.sleep(0)
            await packer.finish()
        finally:
            packer.close()

    async def _commit(self, key: str, manifest: Manifest, *, is_hurried: bool = False) -> None:
        """Expire old restore points, and then store, commit and publish the manifest."""
        manifest.cluster_id, manifest.timestamp_ms = (
            layout.cluster_id_of_key(key),
            self.timestamp_ms(),
        )
        manifest.format = 2
        now_ms = self._clock.now_ms()
        expiry.advance_expiry(
            manifest,
            expiry.retention_policy_of(self._settings),
            now_ms - self._ages_computed_ms,
            is_hurried=is_hurried,
            is_damaged=bool(self.sweeper.missing),
        )
        await write_message(self._store, key, manifest)
        self._view.proposed = KeyedManifest(key, manifest)
        try:
            await self._cluster.commit(manifest.generation, key)
        finally:
            self._view.proposed = None
        await self._publish(key, manifest, is_published=False)
        if self._view.key == key:
            self._ages_computed_ms = now_ms
        if manifest.generation % SWEEP_GENERATIONS == 0:
            self.maintenance_due.set()

    async def _publish(self, key: str, manifest: Manifest, *, is_published: bool) -> None:
        """Publish a committed manifest, so that a restore can find it."""
        self._view.install(key, manifest)
        if not is_published:
            head_key = layout.head_key(manifest.cluster_id, manifest.generation)
            await write_message(self._store, head_key, Head(manifest_key=key))
        if self.sweeper.history_id != manifest.cluster_id:
            self.sweeper = Sweeper(self._store, manifest.cluster_id)
        await self.sweeper.note(key, manifest)
        self._own_key = key

    # ---- keys, ids and topics

    def new_data_key(self, generation: int) -> str:
        history_id = membership.history_id(self._cluster.state())
        return layout.data_key(history_id, generation, self._new_key_suffix())

    def _new_manifest_key(self, history_id: str, manifest: Manifest, committed_key: str) -> str:
        unique = self._ancestry.extend(manifest, committed_key, self._new_key_suffix())
        return layout.manifest_key(history_id, manifest.generation, unique)

    def new_history_id(self) -> str:
        """Return an id for a new history.

        The id stays the same until it is used, so that failed attempts leave only one id in the
        archive.
        """
        self._history_suffix = self._history_suffix or f"{self._rng.getrandbits(32):08x}"
        return f"{self._cluster.cluster_id}.{self._history_suffix}"

    def _new_key_suffix(self) -> str:
        return f"{self._cluster.node_id}-{self._rng.getrandbits(64):016x}"

    def timestamp_ms(self) -> int:
        return client_timestamp_ms(self._clock)

    def _archived_topics(self) -> list[TopicMetadata]:
        """Return the topics that belong in the archive."""
        return selection.archived_topics(self._cluster.state(), self._cluster.log_config)

    def _is_backed_up(self, topic: TopicMetadata) -> bool:
        config = self._cluster.log_config(topic)
        return selection.is_backed_up(self._cluster.state(), topic, config)


def coordinator_id(state: ClusterState) -> int | None:
    """Return the broker id of the archive coordinator, or None if no broker is active."""
    return min((i for i, broker in state.brokers.items() if broker.active), default=None)


def _mark_partial_topics(manifest: Manifest, previous: Manifest, cut: Cut) -> None:
    """Set `is_partial` on each topic whose archived records do not reach the cut.

    If a topic was backed up in `previous` and is not in `manifest`, also set `precedes_deletion` on
    the last point. The flag protects that topic's last backup from thinning (expiry.py).
    """
    removed_ids = {topic.topic_id for topic in paced(previous.topics) if topic.is_backed_up}
    for topic in manifest.topics:
        if topic.is_backed_up:
            removed_ids.discard(topic.topic_id)
        topic.is_partial = not all(
            (position := cut.positions.get((topic.topic_id, index)))
            and planning.is_caught_up(partition, position)
            for index, partition in enumerate(paced(topic.partitions))
        )
    if removed_ids and manifest.points:
        manifest.points[-1].precedes_deletion = True


def _internal_restore_obstacle(state: ClusterState) -> str | None:
    """Return an obstacle while an internal topic is being restored, or else None.

    A point without the offsets of the groups would be worse than no point.
    """
    for restore in state.restores.values():
        topic = state.topics.get(restore.topic_id)
        if topic is not None and topic.internal and not restore.is_finished:
            return "the cluster is being restored"
    return None


def check_point_name(manifest: Manifest, name: str) -> None:
    names = [point.name for point in manifest.points if point.name]
    if name in names:
        raise invalid_request(f"a restore point has the name '{name}' already")
    if len(names) >= NAMED_POINTS_MAX:
        raise invalid_request(
            f"{len(names)} points have names: forget one with 'ottla backup forget'"
        )


def invalid_request(message: str) -> ProtocolError:
    return ProtocolError(ErrorCode.INVALID_REQUEST, message)
