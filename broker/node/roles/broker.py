"""Starts, serves and stops the broker of a node.

`Node` (broker/node/node.py) calls `logs`, `open_broker` and `serve_clients`, in this order.

A broker is *confirmed* while the controller or the other brokers promise that nobody has replaced
it (broker/confirmation). Without that promise, the *gate* delays or refuses client requests. A
broker that is cut off from the cluster is *isolated*, and refers its clients to other brokers.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager
from dataclasses import replace

from broker.api import resolved
from broker.api.audit.audit_queue import run_queues
from broker.api.discovery.endpoints import has_left
from broker.api.discovery.referral import CLOSE_DELAY_MS
from broker.api.handlers import handlers, preload_handlers
from broker.api.handlers.services import BrokerServices
from broker.api.lasting_refusals import PersistentErrorTracker
from broker.api.network.cut_offs import disconnect_blocked_users
from broker.api.network.descriptors import FileDescriptorBudget
from broker.api.network.dispatch import Dispatcher
from broker.api.network.listener import Listener, Server
from broker.api.network.opening import open_listeners, warn_of_unresolved_hosts
from broker.api.network.usage_tracker import usage_tracker
from broker.api.security.sasl.credentials import CredentialLookup
from broker.api.security.sasl.super_users import OwnSuperUsers
from broker.confirmation.verdict import UNCONFIRMED_BROKER_MESSAGE
from broker.control.metadata_cache import MetadataCache
from broker.control.missing_mounts import MissingMounts
from broker.control.session import low_level_reason
from broker.coordinators.transactions.producer_limit import ProducerStateLimit
from broker.http.gateway.gateway import Gateway
from broker.http.readiness import FENCED_REASON, broker_not_ready_reasons, replica_not_ready_reasons
from broker.node.load import BrokerLoadMonitor, CpuReader
from broker.node.output import announce
from broker.node.recovery.copy_writer import MetadataCopyWriter
from broker.node.recovery.returning_logs import rename_logs_on_first_metadata
from broker.node.roles.parts import STOPPING_STAGE, RunningBroker, SharedNodeComponents
from broker.replication.health.disk_headroom import headroom_of
from broker.rpc.server import GrpcServer
from broker.rpc.tls import NodeTls
from broker.server.broker import Broker, create_compactor
from broker.server.settings import NodeSettings
from broker.server.settings.admission import admits_only_passwords
from broker.tls.certificates import ReloadingPemValue, is_hostname_mismatch
from ottla.core.health.problems import Problem, ProblemKind
from ottla.core.health.steps import Action, manual_step
from storage.manager.manager import LogDirectory, LogManager
from storage.scrubbing.scrubber import Scrubber
from storage.work_counts import WorkCounts
lazy from broker.api.handlers.calls.scrub import damaged_range_problems

logger = logging.getLogger(__name__)

SERVE_AFTER_HANDOVER_SECONDS = 0.5
"""How long a stopping broker still responds, so that its clients learn the new leaders from it.

@platformatic/kafka looks for a new leader after NOT_LEADER_OR_FOLLOWER, but not after a refused
connection. If the close interrupts librdkafka's search for the leaders, it retries at this broker.
Its reconnect delay then grows to seconds, and still applies when the broker leads again.
"""
DRAIN_WITHOUT_QUORUM_MS_MAX = 300
"""How long a stopping broker waits for open requests if it could not hand over its leaderships."""


class BrokerRole:
    """The role of a broker: its logs, its components, and the listeners for clients.

    A node opens the logs, then the components, and then serves clients."""

    def __init__(self, parts: SharedNodeComponents) -> None:
        self._parts = parts
        self._gateway: Gateway | None = None
        self._cache = MetadataCache()
        self._copy_writer = MetadataCopyWriter(parts.vfs, self._cache, parts.clock)
        self._mounts = MissingMounts(parts.settings.node_id, self._cache)
        self.has_data = False
        """Whether the log directories had records or metadata when they were opened."""

    @asynccontextmanager
    async def logs(self) -> AsyncIterator[LogManager]:
        """Open the record logs. When the block ends, flush them and mark them as
        cleanly stopped."""
        settings = self._parts.settings

        def open_logs() -> LogManager:
            return LogManager.open(
                settings.identity.log_dirs,
                cluster_id=settings.cluster_id,
                node_id=settings.node_id,
                clock=self._parts.clock,
                vfs=self._parts.vfs,
                producer_expiration_ms=settings.storage.producer_expiration_ms,
                retention_interval_ms=settings.storage.retention_interval_ms,
                producer_check_interval_ms=settings.storage.producer_check_interval_ms,
                min_free_bytes=settings.storage.min_free_bytes,
                has_write_caching=settings.storage.has_write_caching,
            )

        logs = await asyncio.to_thread(open_logs)
        try:
            await asyncio.to_thread(self._copy_writer.open, logs.directories)
            await asyncio.to_thread(
                self._mounts.find_empty_directories, self._parts.vfs, logs.directories
            )
            self.has_data = bool(logs.sampled_topic_ids or self._copy_writer.controller_epoch_min)
            yield logs
        finally:
            # Tasks that use the logs must be gone before they are closed.
            await self._parts.cancel_and_await_tasks()
            await self._copy_writer.write_changes()
            await asyncio.to_thread(logs.close)

    def open_broker(
        self,
        logs: LogManager,
        internal: GrpcServer,
        tls: ReloadingPemValue[NodeTls],
        undo: contextlib.AsyncExitStack,
    ) -> Broker:
        """Create the components of this broker, and add their services to the `internal` listener.

        Their cleanup is registered in `undo`.
        """
        settings = self._parts.settings
        cache = self._cache
        cache.controller_epoch = self._copy_writer.controller_epoch_min
        # Subscribe before the replicas do. Otherwise they would create empty logs under the names
        # to which the logs of recovered topics are about to be renamed.
        rename_logs_on_first_metadata(self._parts.vfs, logs.directories, cache, settings.node_id)
        broker = Broker(settings, logs, cache, self._parts.clock, tls)
        # The check of callers' certificates reads from the metadata whether node names are
        # required.
        internal.proof.states.append(lambda: cache.state)
        broker.replicas.add_to_server(internal)
        broker.transaction_service.add_to_server(internal.registry)
        broker.high_watermarks.add_to_server(internal.registry)
        for service in broker.link_services:
            service.add_to_server(internal)
        self._gateway = Gateway(broker, tls)
        self._gateway.add_to_server(internal)
        undo.callback(self._gateway.close)
        undo.callback(broker.close_writers_and_links)
        undo.push_async_callback(broker.channels.close)
        undo.callback(broker.channel.close)
        self._parts.readiness.add(
            lambda: (
                broker_not_ready_reasons(broker.client, cache.state, settings.node_id)
                if (level := broker.client.withheld_level) is None
                else iter((low_level_reason(level),))
            )
        )
        self._parts.readiness.add_serving_check(
            lambda: iter(() if broker.client.unfenced.is_set() else (FENCED_REASON,))
        )
        self._parts.readiness.add_serving_check(broker.confirmation.not_serving_reasons)
        self._parts.readiness.add_catch_up_check(
            lambda: (
                replica_not_ready_reasons(cache.state, settings.node_id, able_only=True)
                if broker.client.caught_up
                else iter(())
            )
        )
        self._parts.ok_to_stop.metadata = lambda: cache.state if broker.client.caught_up else None
        broker.services.problems = self._parts.readiness.problems
        refusals = PersistentErrorTracker(broker.services)
        broker.services.errors.on_error = refusals.note
        for part in (broker.client, broker.confirmation, logs, broker.replicas, refusals):
            self._parts.readiness.add_problem_source(part.problems)
        self._parts.readiness.add_problem_source(self._mounts.problems)
        self._parts.readiness.add_problem_source(broker.dead_letters.problems)
        self._parts.readiness.add_problem_source(broker.groups.problems)
        for coordinator in (broker.groups, broker.transactions, broker.share_coordinator):
            self._parts.readiness.add_problem_source(coordinator.topic.problems)
        self._parts.has_controller = lambda: (
            broker.client.caught_up or broker.client.withheld_level is not None
        )

        def reload(reloaded: NodeSettings) -> None:
            broker.services.settings = reloaded
            broker.live_settings.reload(reloaded)

        self._parts.on_reload = reload
        return broker

    async def serve_clients(
        self, group: asyncio.TaskGroup, broker: Broker, logs: LogManager, stop: asyncio.Event
    ) -> None:
        """Register, and serve clients until `stop` is set. Then leaders move to other brokers, and
        the connections drain."""
        warn_of_unresolved_hosts(self._parts.settings.addresses)
        self._parts.start(group, broker.client.run(waits_for_id=self._parts.was_superseded))
        if not await _wait_unless_stopped(broker.client.registered, stop):
            return
        self._mounts.check(broker.client.broker_epoch or 0)
        if not await _wait_unless_stopped(self._mounts.checked, stop):
            return
        await asyncio.to_thread(logs.mark_running, broker.client.broker_epoch or 0)
        self._parts.start(group, logs.run_writers())
        logs.housekeeping.delay_syncs_until_logs_open(broker.replicas.opened)
        self._parts.start(group, logs.housekeeping.run())
        if len(logs.directories) > 1:
            self._parts.start(group, broker.directory_reports.run())
        self._parts.start(group, self._copy_writer.run())
        compaction = WorkCounts()
        cleaner = None
        if self._parts.settings.storage.compaction:
            cleaner = create_compactor(
                broker.live_settings.now, broker.replicas, self._parts.vfs, self._parts.clock
            )
            broker.live_settings.subscribe(
                lambda settings: cleaner.configure(
                    backoff_ms=settings.storage.compaction_backoff_ms,
                    dedupe_buffer_bytes=settings.storage.dedupe_buffer_bytes,
                )
            )
            compaction = cleaner.counts
            self._parts.start(group, cleaner.run())
        self._parts.start(group, broker.replicas.run())
        self._parts.start(group, broker.repair.run())
        broker.client.wait_for_new_logs = broker.replicas.wait_until_open
        self._parts.start(group, broker.groups.run())
        self._parts.start(group, broker.transactions.run())
        self._parts.start(group, broker.prefetch_producer_ids())
        self._parts.start(group, broker.share_coordinator.run())
        self._parts.start(group, broker.shares.run())
        self._parts.start(group, broker.topic_settings.run())
        self._parts.start(group, broker.remote_ends.run())
        self._parts.start(group, run_queues(broker.audit_queues))
        for queue in broker.audit_queues:
            self._parts.readiness.add_problem_source(queue.problems)
        if broker.archive is not None:
            self._parts.start(group, broker.archive.run())
            self._parts.readiness.add_problem_source(broker.archive.problems)
        self._parts.start(group, broker.mirror.run())
        self._parts.readiness.add_problem_source(broker.mirror.problems)
        self._start_scrubber(group, broker, logs)
        producer_limit = broker.services.producer_limit = ProducerStateLimit(
            lambda: broker.replicas.partitions,
            logs.housekeeping.ageing,
            self._parts.settings.transactions,
            self._parts.clock,
        )
        self._parts.start(group, producer_limit.run())
        self._parts.readiness.add_problem_source(producer_limit.problems)
        api_handlers = handlers(telemetry=broker.services.telemetry is not None)
        if broker.history is not None:
            api_handlers = broker.history.wrap_handlers(api_handlers)
        server = Server(
            self._open_client_listeners(group, broker.services),
            Dispatcher(
                self._parts.wrap_handlers(api_handlers),
                broker.services,
                broker.quotas,
                broker.audit,
            ),
            broker.live_settings.now.network,
            self._parts.clock,
            FileDescriptorBudget(lambda: len(logs.logs())),
        )
        broker.live_settings.subscribe(lambda now: server.set_connection_limits(now.network))
        self._parts.readiness.add_problem_source(server.problems)
        self._parts.memory.clients = server
        server.connection_delay_ms = broker.connection_rates.delay_ms
        # A cut-off revokes a principal's access.
        disconnect_blocked_users(
            server, broker.services.metadata, broker.services.closed_by_user_block
        )
        broker.confirmation.on_refusals = lambda: _on_refused_requests_changed(server)
        broker.confirmation.on_isolation = lambda: _close_clients_on_isolation(server, broker)
        usage_tracker.start(server.sessions)
        self._start_load_monitor(group, broker.services)
        self._parts.metrics.add_broker(broker, logs, server, compaction, self._parts.clock)
        self._parts.metrics.add_disks(
            lambda: (
                headroom_of(logs, directory, self._cache.state, self._parts.settings.node_id)
                for directory in logs.directories
                if not directory.offline
            )
        )
        self._parts.on_broker_running(RunningBroker(broker, logs, server, cleaner))
        await server.start()
        # Once unfenced, the broker may be elected, so its replicas must be open first.
        if not await _wait_unless_stopped(broker.replicas.opened, stop):
            await server.close()
            return
        broker.ready.set()
        if not await _wait_unless_stopped(broker.client.unfenced, stop):
            await server.close()
            return
        # A controller on a node of its own cannot refuse such a cluster: it knows no listeners.
        if admits_only_passwords(self._parts.settings):
            self._parts.readiness.add(self._no_user_reasons)
            for reason in self._no_user_reasons():
                logger.warning("%s", reason)
        self._parts.start(group, server.run())
        self._parts.start(group, broker.confirmation.run())
        if self._gateway is not None:
            self._gateway.open(server)
            self._parts.readiness.add_serving_check(self._gateway.not_serving_reasons)
            self._parts.web.open(self._gateway)
        if self._parts.preloads_handlers:
            self._parts.start(group, preload_handlers())
        listener_text = ", ".join(
            str(listener) for listener in self._parts.settings.addresses.listeners
        )
        logger.info("ottla-server node %d serves %s", self._parts.settings.node_id, listener_text)
        line = f"ottla-server node {self._parts.settings.node_id} serves {listener_text}"
        if not self._parts.settings.process_log.is_json_output:
            self._parts.start(group, asyncio.to_thread(announce, line))
        self._parts.readiness.stage = None
        await stop.wait()
        self._parts.readiness.stage = STOPPING_STAGE
        logger.info("draining")
        # Flush before the handover, while this broker still leads a partition of the audit topic.
        await asyncio.gather(*(queue.flush() for queue in broker.audit_queues))
        if broker.archive is not None:
            await broker.archive.flush()
        timeout_ms = self._parts.settings.control.shutdown_ms_max
        handed_over = await broker.client.controlled_shutdown(timeout_ms)
        has_successor = not all(map(has_left, self._cache.state.brokers.values()))
        if handed_over and has_successor and server.connection_count:
            await asyncio.sleep(SERVE_AFTER_HANDOVER_SECONDS)
        # If the handover failed, the whole cluster is probably stopping. Waiting requests would
        # never be acknowledged, so the drain is short.
        await server.close(None if handed_over else DRAIN_WITHOUT_QUORUM_MS_MAX)

    def _start_load_monitor(self, group: asyncio.TaskGroup, services: BrokerServices) -> None:
        """Start measuring the broker's CPU load, and publish it in the metrics."""
        watch = BrokerLoadMonitor(CpuReader(self._parts.lag).read, usage_tracker)
        services.load = watch.report
        services.recent_usage = usage_tracker.recent
        self._parts.metrics.add_load(watch.report, is_open=services.authorizer.allows_all)
        self._parts.start(group, watch.run())

    def _start_scrubber(self, group: asyncio.TaskGroup, broker: Broker, logs: LogManager) -> None:
        """Start the scrubber, which reads the stored files in the background to find damage."""
        parts = self._parts
        scrubber = Scrubber(
            logs,
            parts.clock,
            interval_ms=parts.settings.storage.scrub_interval_ms,
            bytes_per_second=parts.settings.storage.scrub_bytes_per_second,
        )

        async def scrub_other_files(directory: LogDirectory) -> list[str]:
            if parts.scrub_voter is not None:
                await parts.scrub_voter()
            return await self._copy_writer.scrub(directory)

        def problems() -> Iterator[Problem]:
            if ranges := broker.repair.ranges():
                yield from damaged_range_problems(ranges)
            yield from broker.repair.set_aside_review.problems()
            yield from scrubber.problems(parts.settings.node_id)

        scrubber.other_files = scrub_other_files
        broker.services.scrubber, broker.services.repair = scrubber, broker.repair
        parts.readiness.add_problem_source(problems)
        parts.start(group, scrubber.run(broker.replicas.opened))

    def _no_user_reasons(self) -> Iterator[str]:
        """Yield why a broker that admits only passwords is not ready, if no user has one."""
        if not self._cache.state.scram_credentials:
            yield (
                "nobody can log in here: every listener asks for a password, and the cluster has "
                "no user; create a new cluster with --add-user on its controllers, or follow 'If "
                "no administrator can log in' in docs/deploy/security.md"
            )

    def _open_client_listeners(
        self, group: asyncio.TaskGroup, services: BrokerServices
    ) -> list[Listener]:
        """Return the listeners for clients, and start renewing their certificates and keys."""
        opened = open_listeners(
            self._parts.settings.client_listeners(),
            CredentialLookup(services.metadata, services.tokens, services.clock),
            OwnSuperUsers(services.metadata, self._parts.settings.access.super_principals()),
            ipv6_loopback=self._parts.settings.addresses.ipv6_loopback,
        )
        for certificate in opened.certificates:
            self._parts.certificates.append(certificate)
            self._parts.start(group, certificate.run())

        def wrong_names() -> Iterator[Problem]:
            for certificate in opened.certificates:
                for fault in filter(is_hostname_mismatch, certificate.faults):
                    cause, _, remedy = fault.rpartition("; ")
                    node_ids = [self._parts.settings.node_id]
                    step = manual_step(Action.REPAIR_HOST, remedy, node_ids=node_ids)
                    yield Problem.with_steps(ProblemKind.CERTIFICATE_REFUSED, cause, step)

        self._parts.readiness.add_problem_source(wrong_names)
        self._parts.readiness.add_serving_check(lambda: map(str, wrong_names()))
        for keys in opened.token_keys:
            self._parts.start(group, keys.run())
            self._parts.readiness.add(keys.reasons)
            self._parts.readiness.add_serving_check(keys.reasons)
        proxies, overrides = (
            self._parts.settings.network.proxies,
            self._parts.settings.listener_overrides,
        )
        return [
            replace(
                listener,
                proxies=proxies.networks(overrides.get(listener.name, {})),
                is_pooled=proxies.is_pooled(overrides.get(listener.name, {})),
            )
            for listener in opened.listeners
        ]


def _on_refused_requests_changed(server: Server) -> None:
    """Make each consumer fetch again when the requests that the gate refuses may have changed.

    The gate then checks all partitions of each fetch session.
    """
    resolved.invalidate()
    server.expire_fetch_waits()


def _close_clients_on_isolation(server: Server, broker: Broker) -> None:
    """Close the clients' connections shortly after the broker becomes isolated.

    Their waiting requests would never complete. Does nothing when the isolation ends.
    """
    if not broker.confirmation.is_isolated:
        return
    # The delay lets the broker first refer its clients to other brokers: in the responses to the
    # requests that wait in the gate, and to each consumer's next fetch.
    reasons = dict.fromkeys(server.sessions(), UNCONFIRMED_BROKER_MESSAGE)
    asyncio.get_running_loop().call_later(CLOSE_DELAY_MS / 1000, server.disconnect, reasons.get)


async def _wait_unless_stopped(event: asyncio.Event, stop: asyncio.Event) -> bool:
    """Wait for `event` or `stop`. Returns False if `stop` is set."""
    waits = [asyncio.ensure_future(event.wait()), asyncio.ensure_future(stop.wait())]
    try:
        await asyncio.wait(waits, return_when=asyncio.FIRST_COMPLETED)
    finally:
        for wait in waits:
            wait.cancel()
    return event.is_set() and not stop.is_set()
