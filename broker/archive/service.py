"""Assembles a broker's parts for backups and tiered storage, and reports their problems.

The *archive* is the folder or bucket that stores a cluster's backups and tiered records. The
*archive coordinator* is the one broker that writes the manifests. For each manifest it takes a
*cut*, the offsets of all partitions at one consistent moment. A *restore point* is a manifest from
which the cluster can be restored.

`view` is this broker's copy of the committed manifest. In a *refill*, a leader copies records that
it lacks from the archive.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import random
from collections.abc import AsyncIterator, Iterator, Sequence
from dataclasses import dataclass
from typing import Final, NamedTuple

from broker.archive.cuts import CATCH_UP_MS_MAX
from broker.archive.manifests.coordinator import (
    ArchiveCoordinator,
    CoordinatorDependencies,
    coordinator_id,
)
from broker.archive.manifests.maintenance import Maintenance
from broker.archive.membership import (
    STEPS_AFTER_DOWNLOAD,
    ArchiveBehindCluster,
    ForeignArchive,
    history_id,
)
from broker.archive.refill.refill_transactions import (
    TransactionCoordinatorLike,
    list_unfinished_producers,
)
from broker.archive.refill.refilling import ArchiveRefillManager
from broker.archive.remedies import ABANDON_OBJECTS_STEPS
from broker.archive.remote import RemoteTier
from broker.archive.restore.restoring import RestoreDependencies, Restorer
from broker.archive.uploads.continuity import LogArchiveComparer
from broker.archive.uploads.early_uploads import EarlyUploads
from broker.archive.uploads.uploader import TransactionCommitHold, Uploader
from broker.archive.view import CommittedManifestCache
from broker.generated import archiving_pb2 as pb
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.health.problems import Problem, ProblemKind, named
from ottla.core.health.remedies import inspection_step
from ottla.core.health.steps import Action, command_step, manual_step
from storage.archive import layout
from storage.archive.store import (
    ArchiveError,
    DamagedObject,
    ListedObject,
    MissingObject,
    Store,
    StoreError,
)
from storage.vfs import Buffer
lazy from broker.control.client import ControllerClient
lazy from broker.control.metadata_cache import MetadataCache
lazy from broker.replication.leader.cold_reads import SliceReader
lazy from broker.replication.manager import ReplicaManager
lazy from broker.rpc.links import InterBrokerTransport
lazy from broker.settings.archive import ArchiveSettings
lazy from ottla.core.clock import Clock
lazy from storage.generated.archive_pb2 import RestorePoint

logger = logging.getLogger(__name__)

SHUTDOWN_POINT_TIMEOUT_MS: Final = 5_000
REPORTED_OUTAGE_MS_MIN: Final = 5_000
"""The shortest interruption of the archive that is reported as a problem. A failover interrupts the
archive for a moment.
"""
_PROBED_FOLDERS: Final = ("heads", "pins", "clusters")


@dataclass(slots=True)
class StoreRequestCounts:
    """Counts this broker's requests to the store."""

    requests: int = 0
    errors: int = 0
    uploaded_bytes: int = 0
    downloaded_bytes: int = 0


class Status(NamedTuple):
    is_coordinator: bool
    """Whether this broker is the archive coordinator. If not, the other fields are empty."""
    lag: int
    """How many offsets of the last cut are not in the archive."""
    obstacle: str | None
    """Why the last attempt made no complete restore point or left records out of the archive, or
    None.
    """


class Archive:
    """Builds and runs all parts of a broker that use the archive.

    `transport` calls `serve` on other brokers.
    """

    def __init__(
        self,
        *,
        settings: ArchiveSettings,
        store: Store,
        cluster_id: str,
        node_id: int,
        metadata: MetadataCache,
        client: ControllerClient,
        replicas: ReplicaManager,
        commits: TransactionCommitHold,
        transport: InterBrokerTransport,
        reader: SliceReader,
        clock: Clock,
        chance: random.Random,
        restore_host: RestoreDependencies,
        transactions: TransactionCoordinatorLike | None = None,
    ) -> None:
        self.settings = settings
        self.counts = StoreRequestCounts()
        self.store: Store = _RequestCountingStore(store, self.counts)
        self.view = CommittedManifestCache(self.store, self._committed_key)
        self.view.is_owned = False  # until `run` has checked it
        self._catch_up = client.catch_up.wait
        self._comparisons = LogArchiveComparer(self.store, reader)
        self.remote = RemoteTier(
            self.view, metadata, clock, settings.cache_bytes, self._comparisons
        )
        replicas.use_archive(self.remote)
        self._refills = ArchiveRefillManager(
            self.remote, reader, clock, self._call, replicas.resume
        )
        replicas.set_leader_suspension_check(self._refills.must_wait)
        self._transactions = transactions
        self._node_id = node_id
        self._metadata = metadata
        self._transport = transport
        self._clock = clock
        cluster = CoordinatorDependencies(
            cluster_id=cluster_id,
            node_id=node_id,
            state=lambda: metadata.state,
            log_config=replicas.log_config,
            catch_up=client.catch_up.wait,
            commit=client.archive.commit,
            call=self._call,
            topic_defaults=lambda: self.restorer.topic_defaults(),
        )
        self.coordinator = ArchiveCoordinator(cluster, self.view, settings, clock, chance)
        self.maintenance = Maintenance(cluster, self.coordinator, self.view, clock)
        self.restorer = Restorer(
            maintenance=self.maintenance,
            node_id=node_id,
            view=self.view,
            metadata=metadata,
            controller=client,
            replicas=replicas,
            links=transport,
            host=restore_host,
        )
        self._uploader = Uploader(
            self.store,
            replicas,
            commits,
            reader,
            clock,
            self.coordinator.new_data_key,
            self._check_store,
            self._refills.begin_late_refill,
        )
        self._early_uploads = EarlyUploads(
            self._uploader, self.view, replicas, cluster.state, clock, settings.lag_ms_max
        )

    async def run(self) -> None:
        """Run all background tasks of the archive until cancelled."""
        unsubscribe = self._metadata.subscribe(self._note_metadata)
        try:
            async with asyncio.TaskGroup() as group:
                group.create_task(self.view.run())
                lag_ms_max = self.settings.lag_ms_max
                group.create_task(self.view.watch(self.coordinator.check_owner, lag_ms_max))
                group.create_task(self.coordinator.run())
                group.create_task(self.maintenance.run())
                group.create_task(self._early_uploads.run())
                group.create_task(self.restorer.run())
                group.create_task(self._refills.run())
                group.create_task(self._comparisons.run())
        finally:
            unsubscribe()
            self.remote.close()

    async def serve(self, request: bytes) -> bytes:
        """Serve another broker's encoded request, and return the encoded response."""
        message = pb.Request.FromString(request)
        if message.HasField("restoring"):
            return await self.restorer.serve(message.restoring)
        return await self._serve(message)

    async def _serve(self, request: pb.Request) -> bytes:
        if request.HasField("flush"):
            await self.coordinator.flush()
            return b""
        head = self._metadata.state.archive_head
        if request.upload.generation > (head.generation if head else 0) + 1:
            # The request is for a later manifest than this broker expects, so its metadata is
            # stale. The metadata determines the key prefix under which the upload is stored.
            await self._catch_up(CATCH_UP_MS_MAX)
        if request.HasField("unfinished"):
            return await list_unfinished_producers(self._transactions, request.unfinished)
        return await self._early_uploads.serve(request)

    async def flush(self) -> None:
        """Ask for a restore point before this broker stops, since the whole cluster may stop."""
        state = self._metadata.state
        if state.archive_head is None or (broker_id := coordinator_id(state)) is None:
            return
        try:
            await self._call(broker_id, pb.Request(flush=True), SHUTDOWN_POINT_TIMEOUT_MS)
        except ProtocolError as error:
            logger.warning("the archive may lack the last records: %s", error)

    async def create_point(self, name: str) -> RestorePoint:
        return await self.coordinator.create_point(name)

    def status(self) -> Status:
        coordinator = self.coordinator
        if not coordinator.is_archive_coordinator:
            return Status(False, 0, None)
        error = coordinator.error
        return Status(True, coordinator.lag, str(error) if error else coordinator.obstacle)

    def problems(self) -> Iterator[Problem]:
        """Yield the archive's current problems, each with the steps that resolve it."""
        yield from self.remote.problems()
        yield from self.restorer.problems()
        yield from self._refills.problems()
        coordinator = self.coordinator
        own_error = coordinator.error if coordinator.is_archive_coordinator else None
        error = self.view.refusal or own_error or self.view.error
        missing_keys = coordinator.sweeper.missing if coordinator.is_archive_coordinator else []
        since_ms = coordinator.failing_since_ms
        tolerated_outage_ms = max(self.settings.lag_ms_max // 2, REPORTED_OUTAGE_MS_MIN)
        now_ms = self._clock.now_ms()
        is_late = now_ms - coordinator.succeeded_ms > self.settings.lag_ms_max + tolerated_outage_ms
        is_late |= since_ms is not None and now_ms - since_ms > tolerated_outage_ms
        if isinstance(error, ForeignArchive):
            yield Problem.with_steps(
                ProblemKind.ARCHIVE_FOREIGN,
                f"{error}, so nothing is backed up and retention deletes nothing",
                *(
                    STEPS_AFTER_DOWNLOAD
                    if self.restorer.reservations.is_restore_drill
                    else error.steps
                ),
            )
        elif isinstance(error, ArchiveBehindCluster):
            yield Problem.with_steps(ProblemKind.ARCHIVE_DAMAGED, str(error), *error.steps)
        elif isinstance(error, DamagedObject) or missing_keys:
            lacks = f"the archive lacks {named('object', missing_keys)}, or they are damaged"
            yield Problem.with_steps(
                ProblemKind.ARCHIVE_DAMAGED,
                str(error) if isinstance(error, DamagedObject) else lacks,
                manual_step(
                    Action.REPAIR_ARCHIVE,
                    f"check that ottla.archive.url ({self.store.url}) is right, and that all "
                    "brokers see the same files there",
                ),
                manual_step(Action.REPAIR_ARCHIVE, "bring missing objects back"),
                *ABANDON_OBJECTS_STEPS,
            )
        elif isinstance(self.view.error, StoreError) or is_late:
            cause = error or coordinator.obstacle or "the store or a leader is very slow"
            yield Problem.with_steps(
                ProblemKind.ARCHIVE_BEHIND,
                f"the archive is behind: {cause}",
                manual_step(
                    Action.REPAIR_ARCHIVE,
                    "mend that before the disks fill, since retention keeps all that is not "
                    "archived",
                ),
                inspection_step("{} shows the progress", "backup", "status"),
            )
        elif coordinator.is_archive_coordinator and (failure := self.maintenance.failure):
            yield Problem.with_steps(
                ProblemKind.ARCHIVE_BEHIND,
                f"expired and deleted records stay in the archive: {failure}",
                manual_step(
                    Action.REPAIR_ARCHIVE,
                    "let the brokers read and delete objects, or set ottla.archive.delete.delay.ms "
                    "to the time for which the bucket locks them",
                ),
                command_step("run {}", "backup", "prune"),
            )

    def _committed_key(self) -> str | None:
        head = self._metadata.state.archive_head
        return None if head is None else head.manifest_key

    def _note_metadata(self, _delta: object) -> None:
        self.view.note_metadata()
        self.coordinator.note_metadata()

    async def _check_store(self) -> None:
        """Raise ArchiveError unless this broker sees its cluster's archive.

        A folder that is not mounted, or not shared, looks like an empty archive.
        """
        if self.view.manifest is None or self.view.error is not None:
            await self.store.get(layout.cluster_member_key(history_id(self._metadata.state)))

    async def _call(self, broker_id: int, request: pb.Request, timeout_ms: int) -> bytes:
        """Send a request to a broker, which may be this one. Raises ProtocolError."""
        try:
            async with asyncio.timeout(timeout_ms / 1000):
                if broker_id == self._node_id:
                    return await self._serve(request)
                return await self._transport.call(broker_id, request.SerializeToString())
        except TimeoutError:
            raise ProtocolError(ErrorCode.REQUEST_TIMED_OUT, "it did not respond in time") from None


class _RequestCountingStore:
    """A `Store` that counts its requests, errors and bytes."""

    def __init__(self, store: Store, counts: StoreRequestCounts) -> None:
        self._store = store
        self._counts = counts
        self.object_bytes_max = store.object_bytes_max

    @property
    def url(self) -> str:
        return self._store.url

    async def put(self, key: str, parts: Sequence[Buffer]) -> None:
        with self._request():
            await self._store.put(key, parts)
        self._counts.uploaded_bytes += sum(map(len, parts))

    async def get(self, key: str, position: int = 0, size: int | None = None) -> bytes:
        with self._request():
            data = await self._store.get(key, position, size)
        self._counts.downloaded_bytes += len(data)
        return data

    async def delete(self, keys: Sequence[str]) -> None:
        with self._request():
            await self._store.delete(keys)

    async def list(self, prefix: str) -> AsyncIterator[ListedObject]:
        with self._request():
            async for listed in self._store.list(prefix):
                yield listed

    @contextlib.contextmanager
    def _request(self) -> Iterator[None]:
        self._counts.requests += 1
        try:
            yield
        except ArchiveError as error:
            # Some small objects (see layout.py) are read only to test whether they exist, for
            # example before they are written. A missing one is normal, and is not counted as an
            # error.
            is_probe = (
                isinstance(error, MissingObject) and error.key.split("/")[-2] in _PROBED_FOLDERS
            )
            self._counts.errors += not is_probe
            raise
