"""Starts and stops the components of one node, in the right order.

A *node* is one process with the role of a broker, a controller, or both (roles/). "Rule N" refers
to tests/SAFETY.md.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import time
from collections.abc import Coroutine, Sequence
from typing import Any

from broker.http.readiness import ProblemLog, health_routes
from broker.http.server import HttpServer
from broker.node.replaced_files import InstalledFilesMonitor
from broker.node.roles.parts import STOPPING_STAGE, SharedNodeComponents
from broker.node.systemd import ServiceManagerReporter
from broker.rpc.server import GrpcServer
from broker.rpc.tls import NodeTls, load_node_tls
from broker.server.settings import NodeSettings
from controller.channels import MESSAGE_BYTES_MAX
from ottla.core.errors import ConfigError
from ottla.core.system.installed_files import files_at_start
from storage.process.memory import budget
lazy from broker.node.roles.broker import BrokerRole
lazy from broker.node.roles.controller import ControllerRole
lazy from controller.quorum.first_users import FirstUsersLoader

logger = logging.getLogger(__name__)

INTERNAL_MESSAGE_BYTES_MAX = MESSAGE_BYTES_MAX
_SERVER_GRACE_SECONDS = 0.2


class Node:
    """One node. It starts its components in order, and stops them in reverse.

    At the start, the HTTP listener serves first. Then the log directories and the Raft log are
    opened, the internal listener serves, and a controller joins the quorum. A broker registers
    under a new incarnation id (rule 1), records in its log directories that they are in use, and
    opens its replicas. It opens its client listeners only after it is unfenced.

    At SIGTERM, leaders move to other brokers and client connections drain. Then the logs are
    flushed and marked as cleanly stopped, and a controller leaves the quorum. Each step has a time
    limit, even without a quorum (rule 14).

    With `join`, a controller without metadata waits to be added to the quorum.
    `first_users` is called if a controller prepares the folder of a new cluster.
    """

    def __init__(
        self,
        settings: NodeSettings,
        *,
        initialize: bool,
        join: bool = False,
        first_users: FirstUsersLoader | None = None,
    ) -> None:
        self._parts = SharedNodeComponents(settings)
        self._broker: BrokerRole | None = None
        self._controller: ControllerRole | None = None
        if settings.identity.is_broker:
            self._broker = BrokerRole(self._parts)
        if settings.identity.is_controller:
            self._controller = ControllerRole(
                self._parts, initialize=initialize, join=join, first_users=first_users
            )
        elif first_users is not None:
            logger.info("--add-user has no effect, because this node is no controller")

    @property
    def parts(self) -> SharedNodeComponents:
        return self._parts

    async def run(
        self, stop: asyncio.Event, beside: Sequence[Coroutine[Any, Any, None]] = ()
    ) -> None:
        """Serve until `stop` is set. The coroutines in `beside` run meanwhile, and are cancelled
        when the node stops.

        Raises a ConfigError of one sentence if the node cannot serve as it is configured. Any other
        failure of a component also ends the node.
        """
        try:
            async with asyncio.TaskGroup() as group:
                for work in beside:
                    self._parts.start(group, work)
                group.create_task(self._serve(group, stop))
        except BaseExceptionGroup as errors:
            config_errors, others = errors.split(ConfigError)
            if config_errors is None:
                raise
            if others is not None:
                logger.error("another failure came with it", exc_info=others)
            raise _first_config_error(config_errors) from None

    async def report(self, service: ServiceManagerReporter) -> None:
        """Report the node's status to the service manager (systemd) until cancelled."""
        readiness = self._parts.readiness
        while True:
            waits = not self._parts.has_controller()
            status = "waiting for the controllers" if waits else readiness.stage or "serving"
            service.update(
                "; ".join([status, *map(str, readiness.problems()[:1])]),
                time.monotonic(),
                serves=readiness.stage is None,
                waits=waits,
            )
            await asyncio.sleep(1.0 if service.is_ready else 0.1)

    async def _serve(self, group: asyncio.TaskGroup, stop: asyncio.Event) -> None:
        """Start the components, and serve until `stop` is set.

        The exit stack stops them in reverse.
        """
        parts, settings = self._parts, self._parts.settings
        # Check first, so that a refused start leaves the partitions' logs untouched.
        if self._controller is not None:
            self._controller.check_folder()
        internal_server = GrpcServer(
            message_bytes_max=INTERNAL_MESSAGE_BYTES_MAX,
            node_name_required=settings.node_tls.node_name_required,
            admits=parts.admits_call,
        )
        async with contextlib.AsyncExitStack() as cleanup:
            budget.log_directories = max(len(settings.identity.log_dirs), 1)
            await parts.memory.check()
            parts.start(group, parts.memory.run())
            parts.readiness.add_problem_source(parts.memory.problems)
            if files := files_at_start():
                replaced = InstalledFilesMonitor(files, settings.node_id)
                parts.start(group, replaced.run())
                parts.readiness.add_problem_source(replaced.problems)
            parts.start(group, parts.lag.run())
            parts.start(
                group,
                ProblemLog(parts.has_joined_cluster).run(parts.readiness.problems, parts.clock),
            )
            parts.metrics.add_node(settings.node_id, parts.readiness, parts.lag)
            parts.metrics.add_certificates(parts.certificates)
            tls = load_node_tls(settings.node_tls, settings.local_node_for_tls())
            parts.certificates.append(tls)
            await self._serve_http(group)
            logs = broker = None
            if self._broker is not None:
                logs = await cleanup.enter_async_context(self._broker.logs())
            if self._controller is not None:
                has_data = self._broker is not None and self._broker.has_data
                await cleanup.enter_async_context(
                    self._controller.serve(group, internal_server, tls, has_broker_data=has_data)
                )
            if self._broker is not None and logs is not None:
                broker = self._broker.open_broker(logs, internal_server, tls, cleanup)
                broker.services.revocations = tls.current().revocations
            await self._listen_internally(internal_server, tls.current())
            cleanup.push_async_callback(internal_server.stop, _SERVER_GRACE_SECONDS)
            parts.start(
                group, tls.run(lambda renewed: internal_server.renew_tls(renewed.listening))
            )
            cleanup.callback(parts.cancel_tasks)
            if self._broker is not None and broker is not None and logs is not None:
                await self._broker.serve_clients(group, broker, logs, stop)
            else:
                logger.info("ottla-server node %d serves as controller", settings.node_id)
                parts.readiness.stage = None
                await stop.wait()
            parts.readiness.stage = STOPPING_STAGE
            logger.info("stopping")

    async def _serve_http(self, group: asyncio.TaskGroup) -> None:
        parts = self._parts
        address = parts.settings.addresses.http()
        if address is not None:
            routes = {
                **health_routes(parts.readiness, parts.monitoring_access.may_health_name_topics),
                "/health/ok-to-stop": parts.ok_to_stop.respond,
                "/metrics": parts.metrics.respond,
            }
            ipv6_loopback = parts.settings.addresses.ipv6_loopback
            server = HttpServer(
                address.host, address.port, routes, parts.web, ipv6_loopback=ipv6_loopback
            )
            await server.start()
            parts.start(group, server.run())
            parts.start(group, parts.web.run())

    async def _listen_internally(self, server: GrpcServer, tls: NodeTls) -> None:
        address = self._parts.settings.addresses.internal()
        try:
            await server.start(
                address.host, address.port, tls.listening, accepts_plaintext=tls.accepts_plaintext
            )
        except OSError as error:
            raise ConfigError(
                f"internal.listener: cannot bind {address} ({error.strerror or error}); the port "
                "is taken by another program, or the address is not of this machine"
            ) from None


def _first_config_error(errors: BaseExceptionGroup[ConfigError]) -> ConfigError:
    error: BaseException = errors
    while isinstance(error, BaseExceptionGroup):
        error = error.exceptions[0]
    assert isinstance(error, ConfigError)
    return error
