"""Registers a broker with the active controller, keeps its session, and sends its commands.

The *session* is the stream on which the broker sends heartbeats and receives metadata (session.py).
A *command* is a request to change the metadata. An *incarnation* is one run of the broker, from its
registration until it stops.
"""

from __future__ import annotations

import asyncio
import logging
import random
from collections.abc import Awaitable, Callable, Iterator, Sequence
from functools import partial
from typing import Final

import grpc

from broker.control import producer_ranges
from broker.control.admin import TopicAdmin
from broker.control.archive_admin import ArchiveAdmin
from broker.control.commands import CommandSender, split_for_commands
from broker.control.config_admin import ConfigAdmin, FeatureAdmin, QuotaAdmin
from broker.control.errors import RegistrationSuperseded
from broker.control.locator import (
    ControllerLocator,
    KnownController,
    OpenChannel,
    make_channel_opener,
)
from broker.control.log_end_reports import GetLogPositions
from broker.control.metadata_cache import MetadataCache, MetadataCatchUp, MetadataDelta
from broker.control.partition_admin import PartitionAdmin
from broker.control.partition_reports import PartitionReporter
from broker.control.replica_reports import GetUnhealthyReplicaStates
from broker.control.requests import (
    BrokerIdentity,
    DirectoryStopReport,
    IsrProposal,
    LogEndPosition,
    NewPartitions,
    NewTopic,
    TopicResult,
)
from broker.control.security_admin import AclAdmin, DelegationTokenAdmin, ScramUserAdmin
from broker.control.session import ConfirmationListener, ControlSession
from broker.control.set_aside_reports import SetAsideFolderReporter
from broker.control.settings import ControlSettings
from broker.control.time_receiver import ClusterTimeReceiver
from broker.control.voters import VoterAdmin
from controller.active.registrations import NO_SESSION_ERROR_SUFFIX, refusal_problem
from controller.generated import control_pb2
from controller.generated import metadata_pb2 as pb
from controller.metadata.codec import endpoint_messages, missed_marker_message
from controller.metadata.state import MissedMarker, PartitionMetadata
from controller.timeouts import PeerDelayEstimator
from ottla.core.clock import Clock
from ottla.core.errors import ConfigError, ErrorCode, ProtocolError
from ottla.core.health.problems import Problem
from ottla.core.identifiers import Uuid
from storage.directories.directory import StopState
from storage.process.tasks import unwrap_single_error

__all__ = [
    "BrokerIdentity",
    "ControllerClient",
    "DirectoryStopReport",
    "IsrProposal",
    "LogEndPosition",
    "NewPartitions",
    "NewTopic",
    "TopicResult",
]

logger = logging.getLogger(__name__)

REGISTER_TIMEOUT_MS: Final = 5_000
PRODUCER_IDS_TIMEOUT_MS: Final = 5_000
MISSED_MARKERS_TIMEOUT_MS: Final = 5_000
_STOP_STATE_TO_PROTO: Final = {
    StopState.CLEAN: pb.STOP_STATE_CLEAN,
    StopState.PROCESS_CRASH: pb.STOP_STATE_PROCESS_CRASH,
    StopState.UNCLEAN: pb.STOP_STATE_UNCLEAN,
}
DUPLICATE_ID_RETRY_MS_MAX: Final = 15_000
"""How long a broker retries its registration while a live process has the same id.

After a crash, the dead process keeps the id until its lease (the session timeout) expires, and this
time is longer than the usual leases. The retries must end, though. Otherwise a second process that
was given the same id by mistake would take it over when the first one restarts.
"""
REGISTRATION_RETRY_MS: Final = 250


class ControllerClient:
    """The broker's link to the active controller: registration, session, commands.

        find the active controller → register (once) → run a session → session ends → find …

    An incarnation registers once. When its session ends, it keeps its broker epoch for the next
    session.

        the controller reports that                  the broker
        a live process has this id                   retries for a limited time, then exits
        it does not know this broker's data          retries until an operator fixes the cause
        another process has registered meanwhile     raises Superseded: the node starts again
        it belongs to another cluster                looks for its own controller (locator.py)
        this release cannot run metadata.version     exits

    `ready` is set when this broker can serve clients. Until then, the broker stays fenced.
    `log_positions` returns where logs end, if the controller asks. `replica_states` returns the
    replicas that do not work, and `replicas_changed` is set when they change. `set_aside` reports
    the log folders that this broker has renamed out of use. `default_replication_factor` returns
    this broker's default for new topics. `channels` replaces gRPC in tests.
    """

    def __init__(
        self,
        identity: BrokerIdentity,
        cache: MetadataCache,
        settings: ControlSettings,
        clock: Clock,
        *,
        credentials: grpc.ChannelCredentials | None = None,
        ready: asyncio.Event | None = None,
        log_positions: GetLogPositions | None = None,
        replica_states: GetUnhealthyReplicaStates | None = None,
        replicas_changed: asyncio.Event | None = None,
        set_aside: SetAsideFolderReporter | None = None,
        default_replication_factor: Callable[[], int] = lambda: 1,
        rng: random.Random | None = None,
        channels: OpenChannel | None = None,
    ) -> None:
        rng = rng or random.SystemRandom()
        self.broker_epoch: int | None = None
        self.registered = asyncio.Event()
        self.unfenced = asyncio.Event()
        """Set while this incarnation is unfenced in this broker's metadata."""
        self._identity = identity
        self._cache = cache
        self._settings = settings
        self._ready = ready
        self._clock = clock
        self._rng = rng
        self._has_producer_id_range = False
        self._refusal: Problem | None = None
        """Why the controller refuses the registration."""
        self._session: ControlSession | None = None
        self._time_receiver = ClusterTimeReceiver(identity.broker_id, clock)
        # Tracks how late the controller's responses usually are, across sessions.
        self._usual_delay = PeerDelayEstimator()
        self._locator = ControllerLocator(
            identity.cluster_id,
            settings,
            channels or make_channel_opener(credentials),
            rng,
            identity.broker_id,
        )
        self.commands = CommandSender(identity.cluster_id, settings, clock, rng)
        self.default_replication_factor = default_replication_factor
        self._admin = TopicAdmin(
            identity.broker_id,
            self.commands,
            cache,
            settings.topic_defaults,
            default_replication_factor,
            rng,
        )
        self.configs = ConfigAdmin(self.commands, cache, settings.topic_defaults)
        self.quotas = QuotaAdmin(self.commands, cache)
        self.acls = AclAdmin(self.commands, cache)
        self.catch_up = MetadataCatchUp(self.commands, cache)
        self.users = ScramUserAdmin(self.commands, cache)
        self.tokens = DelegationTokenAdmin(self.commands, cache, rng)
        self.features = FeatureAdmin(self.commands, cache)
        self.partitions = PartitionAdmin(self.commands, cache)
        self.archive = ArchiveAdmin(self.commands, cache)
        self.voters = VoterAdmin(self.commands, identity.cluster_id, clock)
        self._set_aside = set_aside
        self.reports = PartitionReporter(
            identity,
            self.commands,
            cache,
            broker_epoch=self._require_broker_epoch,
            timeout_ms=settings.alter_partitions_timeout_ms,
            log_positions=log_positions or _no_log_positions,
            replica_states=replica_states or dict,
            replicas_changed=replicas_changed or asyncio.Event(),
            untold_folders=self._unreported_set_aside_folders,
        )
        self.wait_for_new_logs: Callable[[], Awaitable[None]] = partial(asyncio.sleep, 0)
        """Waits until the new logs are open, so that a client's first request finds a created
        topic.
        """
        self.measure_disks: Callable[[], Awaitable[control_pb2.DiskReport]] | None = None
        self.is_full: Callable[[], bool] = lambda: False
        """Whether no log directory can store records. New partitions then avoid this broker."""
        self.unreachable_brokers: Callable[[], frozenset[int]] = frozenset
        """Returns the brokers from which this broker cannot replicate.

        The controller does not move the leadership of this broker's partitions back to those
        brokers.
        """
        # Tracks the controller's promise that no other process has replaced this broker.
        self.confirmation: ConfirmationListener | None = None
        self._disk_report_requested = asyncio.Event()
        cache.subscribe(self._on_delta)

    @property
    def caught_up(self) -> bool:
        """Whether a session with the active controller keeps the metadata up to date."""
        return self._session is not None and self._session.caught_up

    @property
    def withheld_level(self) -> int | None:
        """The cluster's `metadata.version` while it is too low for this broker to serve."""
        return None if self._session is None else self._session.receiver.withheld_level

    def problems(self) -> Iterator[Problem]:
        """Report why this broker has no controller, which partitions wait for a missing log
        directory, and which nodes' clocks differ from the cluster's time.
        """
        if self._refusal is not None and not self.caught_up:
            yield self._refusal
        yield from self._locator.problems()
        yield from self.reports.log_ends.problems()
        yield from self._time_receiver.problems()

    # ---- running

    async def run(self, *, waits_for_id: bool = False) -> None:
        """Run until cancelled.

        With `waits_for_id`, the registration is retried for as long as another process has this
        broker's id. Raises Superseded if the controller has dropped this incarnation's
        registration, and another ConfigError if this node cannot be part of the cluster.
        """
        try:
            with unwrap_single_error():
                async with asyncio.TaskGroup() as group:
                    group.create_task(self._connect(waits_for_id))
                    group.create_task(self.reports.isr.run())
                    group.create_task(self.reports.log_ends.run())
                    group.create_task(self.reports.replicas.run())
                    group.create_task(self._send_heartbeat_when_ready())
                    group.create_task(self._report_disks())
                    if self._set_aside is not None:
                        group.create_task(self._set_aside.run())
        finally:
            self.commands.set_controller(None)
            await self._locator.close()

    async def _connect(self, waits_for_id: bool) -> None:
        """Find the controller, register if necessary, and run a session.

        Repeat when the session ends.
        """
        duplicate_since_ms: int | None = None
        while True:
            controller = await self._locator.find(self._cache.controller_epoch)
            self.commands.set_controller(controller)
            try:
                if self.broker_epoch is None:
                    await self._register()
                end_reason = await self._run_session(controller)
            except ProtocolError as error:
                end_reason = error
            finally:
                self.commands.set_controller(None)
            if end_reason.code is ErrorCode.STALE_BROKER_EPOCH:
                raise RegistrationSuperseded(end_reason.message or str(end_reason))
            if end_reason.code is ErrorCode.INVALID_REGISTRATION:
                raise ConfigError(end_reason.message or str(end_reason))
            self._refusal = refusal_problem(end_reason)
            retries_forever = waits_for_id or (end_reason.message or "").endswith(
                NO_SESSION_ERROR_SUFFIX
            )
            if end_reason.code is not ErrorCode.DUPLICATE_BROKER_REGISTRATION or retries_forever:
                duplicate_since_ms = None
            elif duplicate_since_ms is None:
                duplicate_since_ms = self._clock.now_ms()
            elif self._clock.now_ms() - duplicate_since_ms >= DUPLICATE_ID_RETRY_MS_MAX:
                raise ConfigError(str(self._refusal))
            if self._refusal is not None:
                await asyncio.sleep(REGISTRATION_RETRY_MS / 1000)
                continue
            logger.info(
                "session with controller %d at %s ended: %s",
                controller.node_id,
                controller.address,
                end_reason,
            )
            await asyncio.sleep(self._locator.pause_s())

    async def _register(self) -> None:
        identity = self._identity
        command = pb.Command(
            register_broker=pb.RegisterBroker(
                broker_id=identity.broker_id,
                incarnation_id=identity.incarnation_id,
                cluster_id=identity.cluster_id,
                endpoints=endpoint_messages(identity.endpoints),
                internal_host=identity.internal_host,
                internal_port=identity.internal_port,
                rack=identity.rack,
                directories=[
                    pb.DirectoryReport(
                        directory_id=directory.directory_id,
                        stop_state=_STOP_STATE_TO_PROTO[directory.stop_state],
                        broker_epoch=directory.last_broker_epoch,
                        # Protobuf refuses names of files that are not UTF-8.
                        path=directory.path.encode(errors="replace").decode(),
                        mount_point=directory.mount_point.encode(errors="replace").decode(),
                    )
                    for directory in identity.directories
                ],
                offline_paths=[
                    path.encode(errors="replace").decode() for path in identity.offline_paths
                ],
            )
        )
        controller_epoch, offset = self._cache.previous_process_position
        response = await self.commands.execute(
            command,
            REGISTER_TIMEOUT_MS,
            wait_for_brokers=False,
            topic_ids=identity.topic_ids,
            seen=control_pb2.MetadataPosition(controller_epoch=controller_epoch, offset=offset),
        )
        self._refusal = None
        self.broker_epoch = response.result.broker_epoch
        logger.info("registered as broker %d, epoch %d", identity.broker_id, self.broker_epoch)
        self.registered.set()

    async def _run_session(self, controller: KnownController) -> ProtocolError:
        """Run one session, and return the error that has ended it."""
        logger.info("session with controller %d at %s", controller.node_id, controller.address)
        self._session = ControlSession(
            controller,
            self._cache,
            cluster_id=self._identity.cluster_id,
            broker_id=self._identity.broker_id,
            broker_epoch=self._require_broker_epoch(),
            heartbeat_ms=self._settings.heartbeat_ms,
            silence_ms=self._settings.silence_ms,
            delay=self._usual_delay,
            is_ready=self._is_ready,
            has_successor=lambda: self._locator.has_successor(controller),
            on_response=self._on_response,
            confirmation=self.confirmation,
            is_full=self.is_full,
            unreachable_brokers=self.unreachable_brokers,
        )
        try:
            return await self._session.run()
        finally:
            self._session = None

    def _is_ready(self) -> bool:
        """Return whether heartbeats report this broker as ready.

        A fenced broker must first report its set-aside folders.
        """
        can_serve = self._ready is None or self._ready.is_set()
        return can_serve and (
            self.unfenced.is_set() or self._unreported_set_aside_folders() is None
        )

    def _unreported_set_aside_folders(self) -> pb.SetAsideReport | None:
        return None if self._set_aside is None else self._set_aside.pending_report()

    def _on_response(self, response: control_pb2.SessionResponse) -> None:
        self._time_receiver.receive(response)
        if response.controllers:
            self._locator.on_session_voters(response.controllers)
        if response.wants_disks:
            self._disk_report_requested.set()

    async def _report_disks(self) -> None:
        """Measure and report the disks whenever the controller asks.

        A disk that hangs blocks this task, but not the heartbeats.
        """
        while True:
            await self._disk_report_requested.wait()
            self._disk_report_requested.clear()
            if self.measure_disks is not None and (session := self._session) is not None:
                session.report(await self.measure_disks())

    async def _send_heartbeat_when_ready(self) -> None:
        """Send a heartbeat as soon as the broker can serve clients."""
        if self._ready is not None:
            await self._ready.wait()
            self.beat()

    def beat(self) -> None:
        """Send a heartbeat at once, if there is a session."""
        if self._session is not None:
            self._session.beat()

    def _on_delta(self, delta: MetadataDelta) -> None:
        """Update `unfenced` when this broker's registration changes in the metadata."""
        if self._identity.broker_id not in delta.brokers:
            return
        registration = self._cache.state.brokers.get(self._identity.broker_id)
        if (
            registration is not None
            and registration.broker_epoch == self.broker_epoch
            and not registration.fenced
        ):
            self.unfenced.set()
        else:
            self.unfenced.clear()

    def _require_broker_epoch(self) -> int:
        """Return this broker's epoch, or raise REQUEST_TIMED_OUT if it is not registered yet."""
        if self.broker_epoch is None:
            raise ProtocolError(
                ErrorCode.REQUEST_TIMED_OUT, "this broker is not registered yet; try again"
            )
        return self.broker_epoch

    # ---- replication

    async def alter_partition(self, proposal: IsrProposal) -> PartitionMetadata:
        """Propose an ISR and return the changed partition.

        After REQUEST_TIMED_OUT it is unknown whether the ISR changed. Every other ProtocolError
        means that it did not: INVALID_UPDATE_VERSION, INELIGIBLE_REPLICA, FENCED_LEADER_EPOCH,
        STALE_BROKER_EPOCH, UNKNOWN_TOPIC_ID, …
        """
        return await self.reports.isr.alter(proposal)

    # ---- administration

    async def create_topics(
        self, topics: Sequence[NewTopic], *, validate_only: bool = False, timeout_ms: int
    ) -> list[TopicResult]:
        """Create the topics and return one result per topic, each with its own error code.

        Raises REQUEST_TIMED_OUT if no controller responds.
        """
        results = await self._admin.create_topics(
            topics, validate_only=validate_only, timeout_ms=timeout_ms
        )
        await self.wait_for_new_logs()
        return results

    async def delete_topics(
        self, names: Sequence[str | Uuid], timeout_ms: int, deleted_by: str = ""
    ) -> list[TopicResult]:
        """Delete topics by name or topic id; the results are in the order of `names`."""
        return await self._admin.delete_topics(names, timeout_ms, deleted_by)

    async def create_partitions(
        self, topics: Sequence[NewPartitions], *, validate_only: bool = False, timeout_ms: int
    ) -> list[TopicResult]:
        results = await self._admin.create_partitions(
            topics, validate_only=validate_only, timeout_ms=timeout_ms
        )
        await self.wait_for_new_logs()
        return results

    def needs_new_producer_id_range(self) -> bool:
        """Whether the next block of producer ids needs a new random range (producer_ranges.py).

        If it does, the caller must not hand out ids from the blocks that it received earlier.
        """
        return not self._has_producer_id_range

    async def allocate_producer_ids(self) -> tuple[int, int]:
        """Return (first, count) of a block of producer ids that no other broker receives."""
        broker_epoch = self._require_broker_epoch()
        if self.needs_new_producer_id_range():
            range_start = producer_ranges.random_range_start(
                self._cache.state.next_producer_id, self._rng
            )
            # A RestoreTopics command without topics only raises the producer id counter.
            raise_counter = pb.Command(
                restore_topics=pb.RestoreTopics(next_producer_id=range_start)
            )
            await self.commands.execute(
                raise_counter, PRODUCER_IDS_TIMEOUT_MS, wait_for_brokers=False
            )
            self._has_producer_id_range = True
        command = pb.Command(
            allocate_producer_ids=pb.AllocateProducerIds(
                broker_id=self._identity.broker_id, broker_epoch=broker_epoch
            )
        )
        response = await self.commands.execute(
            command, PRODUCER_IDS_TIMEOUT_MS, wait_for_brokers=False
        )
        return response.result.first_producer_id, response.result.producer_id_count

    async def note_missed_markers(self, markers: Sequence[MissedMarker]) -> None:
        """Store in the metadata the transaction markers that could not be written to deleted
        topics.

        The markers are needed if such a topic is undeleted. May raise REQUEST_TIMED_OUT.
        """
        for part in split_for_commands(markers):
            noted = pb.NoteMissedMarkers(markers=map(missed_marker_message, part))
            command = pb.Command(note_missed_markers=noted)
            await self.commands.execute(command, MISSED_MARKERS_TIMEOUT_MS, wait_for_brokers=True)

    async def report_erased_replicas(self, topic_id: Uuid, indexes: Sequence[int]) -> None:
        """Report the partitions of a deleted topic that this broker lacks. Raises ProtocolError."""
        await self.reports.report_erased_replicas(topic_id, indexes)

    async def controlled_shutdown(self, timeout_ms: int) -> bool:
        """Move this broker's leaderships to other brokers, and return whether that succeeded.

        Returns True once every live broker has applied the new leaders.

        Never raises, because the broker stops even without a controller (SAFETY.md, rule 14). In
        that case the call returns False after at most `timeout_ms`.
        """
        if self.broker_epoch is None:
            return True  # an unregistered broker leads no partition
        if not timeout_ms:
            return False  # the operator has turned the handover off
        command = pb.Command(
            shut_down_broker=pb.ShutDownBroker(
                broker_id=self._identity.broker_id, broker_epoch=self.broker_epoch
            )
        )
        try:
            async with asyncio.timeout(timeout_ms / 1000):
                response = await self.commands.execute(command, timeout_ms, wait_for_brokers=True)
                await self._cache.wait_offset(response.offset, timeout_ms)
        except (ProtocolError, TimeoutError) as error:
            logger.warning(
                "this broker stops, but other brokers may not lead its partitions yet: %s",
                error,
            )
            return False
        return True


def _no_log_positions(wanted: Sequence[tuple[Uuid, int]]) -> Sequence[LogEndPosition]:
    return ()
