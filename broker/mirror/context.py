"""The broker components and the messaging between brokers that all mirroring code shares."""

from __future__ import annotations

import asyncio
import contextlib
import json
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, Final

from broker.control.client import ControllerClient
from broker.control.metadata_cache import MetadataCache
from broker.coordinators.groups.group_coordinator import GroupCoordinator
from broker.mirror.admin import MirrorAdmin
from broker.mirror.calls import AdminHandler, BrokerHandler, encode_json
from broker.replication.manager import ReplicaManager
from broker.replication.remote_ends import RemoteOffsetCache
from broker.rpc.links import InterBrokerTransport
from broker.shares.lazy import LazyShareGroups
from controller.decisions.mirror_commands import link_named
from ottla.core.clock import Clock
from ottla.core.errors import ErrorCode, OttlaError, ProtocolError
lazy from controller.metadata.mirror_state import MirrorLink
lazy from controller.metadata.state import ClusterState
lazy from ottla.core.configs.config_changes import ConfigChange

CALL_MS_MAX: Final = 10_000


def link_runner_broker_id(state: ClusterState) -> int | None:
    """Return the id of the broker that runs the links, or None if no broker is active.

    The runner is the active broker with the lowest id. While a metadata change spreads, two brokers
    may both act as the runner. Each change that a runner makes is therefore a compare-and-set.
    """
    return min((i for i, broker in state.brokers.items() if broker.active), default=None)


@dataclass(slots=True, kw_only=True)
class MirrorContext:
    """The broker's components, and the tables in which each part registers its calls."""

    node_id: int
    cluster_id: str
    clock: Clock
    metadata: MetadataCache
    controller: ControllerClient
    admin: MirrorAdmin
    transport: InterBrokerTransport
    """The transport that delivers calls to `respond` on other brokers."""
    replicas: ReplicaManager
    groups: GroupCoordinator
    share_groups: LazyShareGroups
    remote_ends: RemoteOffsetCache
    has_authorizer: bool
    allows_if_no_acl: bool
    check_group_settings: Callable[[Sequence[ConfigChange], Mapping[str, str]], None]
    """Raises INVALID_CONFIG if changes of a group's settings exceed this broker's bounds."""
    topic_defaults: Mapping[str, str]
    """The defaults of topic settings from the node's settings file."""
    schemas_topic: str
    audit_topic: str | None
    actions: dict[str, AdminHandler] = field(default_factory=dict)
    """The handlers of administrators' calls, by name."""
    _handlers: dict[str, BrokerHandler] = field(default_factory=dict)
    """The handlers of calls between brokers, by name."""

    @property
    def state(self) -> ClusterState:
        return self.metadata.state

    @property
    def is_link_runner(self) -> bool:
        return link_runner_broker_id(self.state) == self.node_id

    def link(self, name: str) -> MirrorLink:
        """Return the mirror link with this name. Raises RESOURCE_NOT_FOUND if there is none."""
        return link_named(self.state, name)

    async def changed(self, timeout_ms: int) -> None:
        """Return at the next change of the metadata, or after the timeout."""
        event = asyncio.Event()
        unsubscribe = self.metadata.subscribe(lambda _delta: event.set())
        try:
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(timeout_ms / 1000):
                    await event.wait()
        finally:
            unsubscribe()

    def serve(self, name: str, handler: BrokerHandler) -> None:
        """Register the handler of a call between brokers.

        `handler` receives the arguments as parsed JSON, and must enforce its own timeout.
        """
        self._handlers[name] = handler

    async def call(
        self, broker_id: int, name: str, arguments: object = None, timeout_ms: int = CALL_MS_MAX
    ) -> Any:
        """Call any broker, also this one, and return parsed JSON. Raises ProtocolError."""
        request = await encode_json((name, arguments))
        try:
            async with asyncio.timeout(timeout_ms / 1000):
                if broker_id == self.node_id:
                    return json.loads(await self.respond(request))
                return json.loads(await self.transport.call(broker_id, request))
        except TimeoutError:
            raise ProtocolError(
                ErrorCode.REQUEST_TIMED_OUT, f"broker {broker_id} did not respond in time"
            ) from None

    async def call_link_runner(
        self, name: str, arguments: object = None, timeout_ms: int = CALL_MS_MAX
    ) -> Any:
        """Call the broker that runs the links. Raises NOT_CONTROLLER if there is none."""
        if (broker_id := link_runner_broker_id(self.state)) is None:
            raise ProtocolError(ErrorCode.NOT_CONTROLLER, "no broker runs the mirrors at present")
        return await self.call(broker_id, name, arguments, timeout_ms)

    async def respond(self, request: bytes) -> bytes:
        """Serve an encoded call from a broker, and return the encoded result."""
        try:
            name, arguments = json.loads(request)
            handler = self._handlers[name]
        except ValueError, TypeError, KeyError, RecursionError:
            raise ProtocolError(
                ErrorCode.INVALID_REQUEST, f"the mirror of broker {self.node_id} has no such call"
            ) from None
        try:
            return await encode_json(await handler(arguments))
        except ProtocolError:
            raise
        except OttlaError as error:
            raise ProtocolError(ErrorCode.INVALID_REQUEST, str(error)) from error
