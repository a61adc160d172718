"""Creates the components of a broker and connects them to each other.

This module contains only the wiring. Request handlers reach the components through
`Broker.services`. Several components send requests to their counterparts on other brokers: a
`BrokerLinks` (a *link*) is the client for one such internal method, and an `InterBrokerCallService`
is its server. Optional features, such as the archive for backups and tiered storage, are imported
only if they are used.

`tls.current()` returns the node's current TLS material, which can be reloaded. Its `dialling` part
is for outgoing connections. The *share* components serve share groups (KIP-932).
"""

from __future__ import annotations

import asyncio
import random
from collections.abc import Sequence
from dataclasses import replace
from functools import partial

from broker.api.audit.audit_queue import AuditQueue
from broker.api.audit.history import ChangeHistory
from broker.api.audit.topic import AuditTopic
from broker.api.audit.unwritten import UnwrittenCountFile
from broker.api.discovery.departures import DepartedBrokerTracker
from broker.api.discovery.peer_check import (
    CONNECT_WAIT_MS_MAX,
    CachingRefusalProbe,
    LeaderLivenessCheck,
)
from broker.api.fetching.sessions import FetchSessionCache
from broker.api.handlers.lazy_mirror import LazyMirror
from broker.api.handlers.services import BrokerServices
from broker.api.quotas.client_quotas import ClientQuotas
from broker.api.quotas.connection_rates import ConnectionRateLimiter
from broker.api.security.authorizer import AclAuthorizer, AllowAll, Authorizer
from broker.api.security.delegation_tokens import DelegationTokens
from broker.api.security.settings import AccessSettings
from broker.confirmation import questions
from broker.confirmation.confirmation import RESPONSE_TIMEOUT_MS_MIN, Confirmation
from broker.control.client import ControllerClient
from broker.control.directory_reports import ReplicaDirectoryReporter
from broker.control.disk_reports import measure_disks
from broker.control.locator import make_channel_opener
from broker.control.metadata_cache import MetadataCache, MetadataDelta
from broker.control.move_rates import ReassignmentThrottles
from broker.control.requests import BrokerIdentity, DirectoryStopReport
from broker.control.set_aside_reports import SetAsideFolderReporter
from broker.coordinators.groups.group_coordinator import GroupCoordinator
from broker.coordinators.runtime.topic_settings import MissingTopicSettingsAdder
from broker.coordinators.transactions.admission import TransactionVerifier
from broker.coordinators.transactions.channel import TransactionChannel
from broker.coordinators.transactions.marker_writer import MarkerWriter
from broker.coordinators.transactions.service import TransactionService
from broker.coordinators.transactions.transaction_coordinator import (
    ProducerIdBlock,
    TransactionCoordinator,
)
from broker.repair.service import RepairService
from broker.replication.health.unproven_replicas import UnprovenReplicas
from broker.replication.leader.cold_reads import ThreadedSliceReader
from broker.replication.manager import ReplicaManager
from broker.replication.remote_ends import HighWatermarkService, RemoteOffsetCache
from broker.rpc.channels import InternalChannels
from broker.rpc.link_service import InterBrokerCallService
from broker.rpc.links import BrokerLinks
from broker.rpc.tls import NodeTls
from broker.server.settings import NodeSettings
from broker.server.settings.exposure import SchemaRegistryUrlBuilder
from broker.server.settings.live import LiveSettings
from broker.shares.delivery.dead_letters.writer import DeadLetterWriter
from broker.shares.lazy import LazyShareGroups, LazyShareLeader
from broker.shares.state.client import ShareStateClient
from broker.shares.state.share_coordinator import ShareCoordinator
from broker.tls.certificates import ReloadingPemValue
from controller.active.fencing import make_refusal_probe
from controller.metadata.rules import finalized_level
from controller.metadata.state import Endpoint
from controller.partitions.cordons import cordon_setting
from ottla.core.clock import Clock
from ottla.core.configs.broker_configs import cordoned_paths
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.identifiers import AUDIT_TOPIC, random_uuid
from ottla.core.security.authorization import AccessRules
from ottla.core.system.operating_system import elapsed_ms
from storage.compaction.compactor import Compactor
from storage.manager.manager import LogManager
from storage.vfs import OsVfs
lazy from broker.api.audit.audit import Audit, open_audit
lazy from broker.api.configs.group_bounds import GroupBounds
lazy from broker.api.telemetry.receiver import TelemetryReceiver
lazy from broker.archive.restore.restoring import RestoreDependencies
lazy from broker.archive.service import Archive
lazy from broker.coordinators.restoring import RestoredCoordinators
lazy from broker.mirror.admin import MirrorAdmin
lazy from broker.mirror.context import MirrorContext
lazy from broker.mirror.service import MirrorService
lazy from storage.archive.stores import open_store


class Broker:
    """All components of a broker. The caller provides the logs, the metadata and the clock."""

    def __init__(
        self,
        settings: NodeSettings,
        logs: LogManager,
        cache: MetadataCache,
        clock: Clock,
        tls: ReloadingPemValue[NodeTls],
    ) -> None:
        departures = DepartedBrokerTracker()
        self.settings = settings
        """The settings as they were at the start. `live_settings` has the current values."""
        self.live_settings = LiveSettings(settings, cache)
        self.quotas = ClientQuotas(
            cache,
            clock,
            windows=settings.quotas.windows,
            window_ms=settings.quotas.window_seconds * 1_000,
            mutation_burst_seconds=settings.quotas.mutation_windows
            * settings.quotas.mutation_window_seconds,
        )
        self.connection_rates = ConnectionRateLimiter(
            cache,
            clock,
            windows=settings.quotas.windows,
            window_ms=settings.quotas.window_seconds * 1_000,
        )
        self.telemetry = _open_telemetry(settings, cache, clock)
        self.ready = asyncio.Event()
        self._logs = logs
        self._archive_parts: tuple[BrokerLinks | ThreadedSliceReader, ...] = ()
        replicas_changed = asyncio.Event()
        cache.subscribe(
            lambda delta: departures.note_metadata(cache.state, delta.brokers, clock.now_ms())
        )
        self.client = ControllerClient(
            _broker_identity(settings, logs),
            cache,
            # gRPC dials an IPv6 address only with brackets around it.
            replace(
                settings.control, controllers=tuple(map(str, settings.addresses.controllers()))
            ),
            clock,
            channels=lambda address: make_channel_opener(tls.current().credentials)(address),
            ready=self.ready,
            log_positions=lambda keys: self.replicas.log_positions(keys),
            replica_states=lambda: {**self.replicas.replica_states(), **self._unproven.states()},
            replicas_changed=replicas_changed,
            set_aside=SetAsideFolderReporter(settings.node_id, cache, logs.diverged),
            default_replication_factor=lambda: settings.default_replication_factor(cache.state),
        )
        self.replicas = ReplicaManager(
            logs,
            cache,
            self.client,
            settings.replication,
            clock,
            tls=lambda: tls.current().dialling,
            replicas_changed=replicas_changed,
        )
        self._unproven: UnprovenReplicas = UnprovenReplicas(
            settings.node_id,
            cache,
            lambda: self.client.broker_epoch,
            self.replicas.maybe_partition,
            replicas_changed,
        )
        self._open_share_state(settings, cache, clock, tls)
        self._open_audit(settings, cache, clock, tls)
        self.confirmation = self._create_leadership_confirmation(settings, cache, tls)
        self.groups = GroupCoordinator(
            self.replicas,
            cache,
            self.client,
            settings.groups,
            clock,
            node_id=settings.node_id,
        )
        share_groups = LazyShareGroups(self.groups, cache, self.share_states)
        self.shares = LazyShareLeader(
            self.replicas, cache, self.share_states, self.dead_letters, settings.shares, clock
        )
        markers = MarkerWriter(
            self.replicas,
            self.groups,
            lambda topic: cache.state.is_mirrored(cache.state.topic_ids.get(topic, b"")),
        )
        self.channels = InternalChannels(cache, lambda: tls.current().credentials)
        self.channel = TransactionChannel(
            settings.node_id, settings.cluster_id, markers, self.channels
        )
        self.remote_ends = RemoteOffsetCache(
            settings.node_id, settings.cluster_id, cache, self.channels
        )
        self.high_watermarks = HighWatermarkService(
            settings.node_id, settings.cluster_id, self.replicas
        )
        producer_ids = ProducerIdBlock(
            self.client.needs_new_producer_id_range, lambda: cache.state.stale_producer_id_end
        )
        self.transactions = TransactionCoordinator(
            self.replicas,
            cache,
            self.client,
            lambda: producer_ids.take(self.client.allocate_producer_ids),
            self.channel,
            settings.transactions,
            clock,
            node_id=settings.node_id,
            note_missed=self.client.note_missed_markers,
        )
        self.channel.coordinator = self.transactions
        self.topic_settings = MissingTopicSettingsAdder(
            settings.node_id,
            cache,
            self.client.configs,
            settings.transactions.topic_min_isr,
            settings.share_state.topic_min_isr,
        )
        self.transaction_service = TransactionService(
            settings.node_id, settings.cluster_id, markers, self.transactions
        )
        self.archive = self._open_archive(settings, cache, clock, tls)
        self.repair = self._create_log_repair(settings, cache, clock, tls)
        self.mirror = self._open_mirror(settings, cache, clock, tls)
        secret_key = settings.delegation_tokens.secret_key
        fetch_sessions = FetchSessionCache(
            random.SystemRandom(),
            sessions_max=settings.fetching.sessions_max,
            now_ms=clock.now_ms(),
        )
        self.services = BrokerServices(
            node_id=settings.node_id,
            cluster_id=settings.cluster_id,
            settings=settings,
            registry_address=SchemaRegistryUrlBuilder(settings).entries,
            clock=clock,
            metadata=cache,
            controller=self.client,
            replicas=self.replicas,
            groups=self.groups,
            transactions=self.transactions,
            transaction_gate=self.channel,
            markers=markers,
            admissions=TransactionVerifier(
                self.channel, verifies=settings.transactions.verifies_partitions
            ),
            shares=self.shares,
            share_groups=share_groups,
            share_coordinator=self.share_coordinator,
            share_states=self.share_states,
            producer_ids=producer_ids,
            confirmation=self.confirmation,
            quotas=self.quotas,
            telemetry=self.telemetry,
            tokens=DelegationTokens(cache, secret_key, clock) if secret_key else None,
            departures=departures,
            remote_ends=self.remote_ends,
            peers=LeaderLivenessCheck(
                settings.node_id,
                cache,
                departures,
                CachingRefusalProbe(make_refusal_probe(CONNECT_WAIT_MS_MAX), clock),
                clock,
            ),
            fetch_sessions=fetch_sessions,
            authorizer=_create_authorizer(settings.access, cache, fetch_sessions),
            archive=self.archive,
            mirror=self.mirror,
        )
        self.services.topic_creation.size = settings.auto_topic_partitions_and_rf()
        if isinstance(self.services.authorizer, AclAuthorizer):
            self.dead_letters.access_rules = self.services.authorizer.rules
        self.transactions.on_offsets_sent = self.services.txn_offsets_watchdog.forget
        self.services.topic_creation.mirrored = self.mirror.reserved_topic_names
        if self.archive is not None:
            reservations = self.archive.restorer.reservations
            self.services.topic_creation.reserved = reservations.names_among
            producer_ids.before_block = reservations.check_producer_ids

        self.client.measure_disks = partial(
            measure_disks, settings.node_id, logs, cache, self.repair.needed
        )
        self.client.is_full = lambda: all(d.offline or d.is_full_or_stuck for d in logs.directories)
        self.client.unreachable_brokers = self.replicas.unreachable_brokers
        self.directory_reports = ReplicaDirectoryReporter(
            settings.node_id, logs, cache, self.client.reports.report_directories
        )
        self._move_rates = ReassignmentThrottles(
            settings.node_id, cache, lambda: self._apply_dynamic_settings(self.live_settings.now)
        )
        self.live_settings.subscribe(self._apply_dynamic_settings)
        cache.subscribe(partial(_apply_cordoned_log_dirs, settings.node_id, cache, logs))

    def _open_share_state(
        self,
        settings: NodeSettings,
        cache: MetadataCache,
        clock: Clock,
        tls: ReloadingPemValue[NodeTls],
    ) -> None:
        """Create the share coordinator and the dead letter writer, with their clients for other
        brokers.
        """
        node_id, cluster_id = settings.node_id, settings.cluster_id
        self._state_links, self._dead_letter_links = (
            BrokerLinks(method, node_id, cluster_id, cache, lambda: tls.current().dialling)
            for method in ("ShareStates", "DeadLetters")
        )
        self.share_coordinator: ShareCoordinator = ShareCoordinator(
            self.replicas,
            cache,
            self.client,
            settings.share_state,
            clock,
            replication_factor=settings.groups.offsets_topic_replication_factor,
        )
        self.share_states: ShareStateClient = ShareStateClient(
            node_id, self.share_coordinator, self._state_links, clock
        )
        self.dead_letters: DeadLetterWriter = DeadLetterWriter(
            node_id,
            self.replicas,
            cache,
            self.client,
            self._dead_letter_links,
            settings.dead_letters,
            clock,
        )
        self.link_services: tuple[InterBrokerCallService, ...] = (
            InterBrokerCallService(
                "ShareStates", node_id, cluster_id, self.share_coordinator.serve
            ),
            InterBrokerCallService("DeadLetters", node_id, cluster_id, self.dead_letters.serve),
        )

    def _open_audit(
        self,
        settings: NodeSettings,
        cache: MetadataCache,
        clock: Clock,
        tls: ReloadingPemValue[NodeTls],
    ) -> None:
        """Create the audit log unless it is off, and the link that carries its entries.

        With the default settings, `history` is set in place of `audit`.
        """
        node_id, cluster_id = settings.node_id, settings.cluster_id
        self._audit_links = BrokerLinks(
            "AuditEntries", node_id, cluster_id, cache, lambda: tls.current().dialling
        )
        topic = None
        if settings.audit.topic is not None:
            topic = AuditTopic(
                settings.audit.topic,
                self.client.default_replication_factor,
                node_id,
                self.replicas,
                cache,
                self.client,
                clock,
                self._audit_links,
            )
        self.audit: Audit | None = None
        self.history: ChangeHistory | None = None
        if topic is not None and settings.audit.records_only_changes(settings.given):
            directories = self._logs.directories
            count_file = UnwrittenCountFile(
                self._logs.vfs, lambda: [each.path for each in directories if not each.offline]
            )
            self.history = ChangeHistory(
                topic.write, lambda: finalized_level(cache.state), clock, node_id, count_file
            )
        elif topic is not None or settings.audit.file is not None:
            self.audit = open_audit(settings.audit, clock, node_id, topic)
        serve = _refuse_audit_entries if topic is None else topic.serve
        self.link_services += (InterBrokerCallService("AuditEntries", node_id, cluster_id, serve),)

    @property
    def audit_queues(self) -> Sequence[AuditQueue]:
        """The queues of the audit log, one for each destination."""
        if self.history is not None:
            return (self.history.queue,)
        return () if self.audit is None else self.audit.queues

    def _create_leadership_confirmation(
        self, settings: NodeSettings, cache: MetadataCache, tls: ReloadingPemValue[NodeTls]
    ) -> Confirmation:
        """Create the component that asks other nodes whether this broker has been replaced as a
        leader.
        """
        node_id, cluster_id = settings.node_id, settings.cluster_id
        self._role_links = BrokerLinks(
            "Roles", node_id, cluster_id, cache, lambda: tls.current().dialling, reaches_fenced=True
        )
        serve = partial(questions.respond, cache)
        self.link_services += (InterBrokerCallService("Roles", node_id, cluster_id, serve),)
        confirmation = self.client.confirmation = Confirmation(
            node_id,
            cache,
            self.client,
            self._role_links,
            refuses=make_refusal_probe(settings.controller.redial_ms),
            now_ms=elapsed_ms,
            heartbeat_ms=settings.control.heartbeat_ms,
            patience_ms=max(RESPONSE_TIMEOUT_MS_MIN, settings.controller.lease_ms),
        )
        return confirmation

    def _open_archive(
        self,
        settings: NodeSettings,
        cache: MetadataCache,
        clock: Clock,
        tls: ReloadingPemValue[NodeTls],
    ) -> Archive | None:
        """Create the archive, or return None if `ottla.archive.url` is not set."""
        node_id, cluster_id = settings.node_id, settings.cluster_id
        if settings.archive.url is None:
            self.link_services += (
                InterBrokerCallService("Archiving", node_id, cluster_id, _refuse_archive_request),
            )
            return None
        links = BrokerLinks("Archiving", node_id, cluster_id, cache, lambda: tls.current().dialling)
        reads = ThreadedSliceReader()
        self._archive_parts = (links, reads)
        access = settings.access
        rules = partial(
            AccessRules,
            super_users=frozenset(access.super_principals()),
            allow_if_no_acl=access.allow_if_no_acl,
        )
        coordinators = RestoredCoordinators(node_id, self.groups, self.transactions)
        archive = Archive(
            settings=settings.archive,
            store=open_store(settings.archive.url),
            cluster_id=cluster_id,
            node_id=node_id,
            metadata=cache,
            client=self.client,
            replicas=self.replicas,
            commits=self.transactions.commit_hold,
            transport=links,
            reader=reads,
            clock=clock,
            chance=random.SystemRandom(),
            transactions=self.transactions,
            restore_host=RestoreDependencies(
                coordinators.groups_with_offsets,
                rules if access.has_authorizer else None,
                settings.replication.topic_defaults,
                settings.audit.topic,
                coordinators,
            ),
        )
        self.link_services += (
            InterBrokerCallService("Archiving", node_id, cluster_id, archive.serve),
        )
        return archive

    def _create_log_repair(
        self,
        settings: NodeSettings,
        cache: MetadataCache,
        clock: Clock,
        tls: ReloadingPemValue[NodeTls],
    ) -> RepairService:
        """Create the service that repairs damaged logs."""
        node_id, cluster_id = settings.node_id, settings.cluster_id
        self._repair_links = links = BrokerLinks(
            "Repair", node_id, cluster_id, cache, lambda: tls.current().dialling
        )
        view = None if self.archive is None else self.archive.view
        repair = RepairService(
            node_id, self.replicas, cache, links, clock, self.client.reports.release_replicas, view
        )
        self.link_services += (InterBrokerCallService("Repair", node_id, cluster_id, repair.serve),)
        return repair

    def _open_mirror(
        self,
        settings: NodeSettings,
        cache: MetadataCache,
        clock: Clock,
        tls: ReloadingPemValue[NodeTls],
    ) -> LazyMirror:
        """Set up the mirroring of topics from other clusters.

        Its service is created at first use.
        """
        node_id, cluster_id = settings.node_id, settings.cluster_id
        self._mirror_links = links = BrokerLinks(
            "Mirror", node_id, cluster_id, cache, lambda: tls.current().dialling
        )

        def create() -> MirrorService:
            context = MirrorContext(
                node_id=node_id,
                cluster_id=cluster_id,
                clock=clock,
                metadata=cache,
                controller=self.client,
                admin=MirrorAdmin(self.client.commands, cache),
                transport=links,
                replicas=self.replicas,
                groups=self.groups,
                share_groups=self.services.share_groups,
                remote_ends=self.remote_ends,
                has_authorizer=settings.access.has_authorizer,
                allows_if_no_acl=settings.access.allow_if_no_acl,
                check_group_settings=GroupBounds(settings).check,
                topic_defaults=settings.replication.topic_defaults,
                schemas_topic=settings.web.schemas_topic,
                audit_topic=settings.audit.topic,
            )
            return MirrorService(context)

        mirror = LazyMirror(cache, create)
        self.link_services += (InterBrokerCallService("Mirror", node_id, cluster_id, mirror.serve),)
        return mirror

    async def prefetch_producer_ids(self) -> None:
        """Fetch a block of producer ids before it is needed, and repeat that until cancelled.

        Nothing is fetched while the cluster has only internal topics. Such a cluster needs no ids
        yet, and it may be waiting for a restore from a backup, which moves the counter of producer
        ids.
        """
        cache, producer_ids = self.services.metadata, self.services.producer_ids

        def is_wanted() -> bool:
            topics = cache.state.topics.values()
            return self.client.unfenced.is_set() and any(
                not topic.internal and topic.name != AUDIT_TOPIC for topic in topics
            )

        unsubscribe = cache.subscribe(lambda _delta: producer_ids.wake())
        try:
            await producer_ids.prefetch_blocks(self.client.allocate_producer_ids, is_wanted)
        finally:
            unsubscribe()

    def close_writers_and_links(self) -> None:
        """Cancel the writes of share state and dead letters, and close all links."""
        for archive_part in self._archive_parts:
            archive_part.close()
        self._audit_links.close()
        self._role_links.close()
        self._repair_links.close()
        self._mirror_links.close()
        for part in (
            self.share_states,
            self.dead_letters,
            self._state_links,
            self._dead_letter_links,
        ):
            part.close()

    def _apply_dynamic_settings(self, settings: NodeSettings) -> None:
        """Apply the settings that can change at run time, except the defaults of topics."""
        healing_rate = settings.controller.healing_rate
        self.replicas.set_throttled_rates(
            rate_out=self._move_rates.rate_out(
                settings.replication.throttled_rate_out, healing_rate
            ),
            rate_in=self._move_rates.rate_in(settings.replication.throttled_rate_in, healing_rate),
        )
        self.replicas.set_log_dir_move_rate(settings.replication.log_dir_move_rate)
        self.dead_letters.settings = settings.dead_letters
        self.services.admissions.verifies = settings.transactions.verifies_partitions
        ageing = self._logs.housekeeping.ageing
        ageing.producer_expiration_ms = settings.storage.producer_expiration_ms


def _apply_cordoned_log_dirs(
    node_id: int, cache: MetadataCache, logs: LogManager, delta: MetadataDelta
) -> None:
    """Tell the log manager which log directories are cordoned, that is, closed to new replicas."""
    if delta.snapshot or delta.configs:
        paths = (directory.path for directory in logs.directories)
        logs.cordon(cordoned_paths(cordon_setting(cache.state, node_id), paths))


async def _refuse_archive_request(_request: bytes) -> bytes:
    raise ProtocolError(ErrorCode.INVALID_CONFIG, "it has no setting ottla.archive.url")


def _create_authorizer(
    settings: AccessSettings, cache: MetadataCache, sessions: FetchSessionCache
) -> Authorizer:
    if not settings.has_authorizer:
        return AllowAll()
    return AclAuthorizer(
        cache,
        super_users=settings.super_principals(),
        allow_if_no_acl=settings.allow_if_no_acl,
        on_change=sessions.wake_all,
    )


def create_compactor(
    settings: NodeSettings, replicas: ReplicaManager, vfs: OsVfs, clock: Clock
) -> Compactor:
    """Create the compactor that compacts this broker's logs in the background."""
    return Compactor(
        replicas.log_manager,
        vfs,
        clock,
        limits=replicas.compaction_limits,
        backoff_ms=settings.storage.compaction_backoff_ms,
        dedupe_buffer_bytes=settings.storage.dedupe_buffer_bytes,
    )


def _broker_identity(settings: NodeSettings, logs: LogManager) -> BrokerIdentity:
    internal = settings.addresses.advertised_internal()
    return BrokerIdentity(
        cluster_id=settings.cluster_id,
        broker_id=settings.node_id,
        incarnation_id=random_uuid(random.SystemRandom()),
        endpoints=tuple(
            Endpoint(
                listener.name,
                listener.address.host,
                listener.address.port,
                listener.security_protocol,
            )
            for listener in settings.addresses.advertised()
        ),
        internal_host=internal.host,
        internal_port=internal.port,
        rack=settings.identity.rack,
        directories=tuple(
            DirectoryStopReport(
                directory.directory_id,
                directory.reported_stop_state,
                directory.last_broker_epoch,
                directory.path,
                directory.mount_point,
            )
            for directory in logs.directories
            if not directory.offline
        ),
        topic_ids=logs.sampled_topic_ids,
        offline_paths=tuple(directory.path for directory in logs.directories if directory.offline),
    )


def _open_telemetry(
    settings: NodeSettings, cache: MetadataCache, clock: Clock
) -> TelemetryReceiver | None:
    """Create the receiver of client metrics, or return None if no HTTP listener can show them."""
    if settings.addresses.http() is None:
        return None
    return TelemetryReceiver(cache, clock, bytes_max=settings.telemetry.bytes_max)


async def _refuse_audit_entries(batch: bytes) -> bytes:
    """Replaces `AuditTopic.serve` on a broker without an audit topic."""
    raise ProtocolError(
        ErrorCode.INVALID_CONFIG, "the leader has no audit.log.topic: set it on all brokers"
    )
