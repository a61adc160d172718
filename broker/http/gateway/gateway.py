"""The gateway, through which the console and the HTTP API reach every broker of the cluster.

It sends calls on behalf of HTTP users, and serves the calls of other brokers' gateways
(proto/gateway.proto).

Calls to other brokers use the internal listener, where nodes prove that they belong to the cluster.
No password is therefore kept or sent on, and the advertised addresses need not be reachable.

A *pulse* is a broker's report of its traffic counters, group lags, disks and problems. A broker is
*confirmed* while other nodes vouch that it has not been replaced. If no controller does, a
`Verdict` holds the other brokers' responses, including whether the broker's metadata is still
current.
"""

from __future__ import annotations

import asyncio
import math
import time
from collections import OrderedDict
from collections.abc import Callable, Iterator
from typing import Final, NamedTuple

from broker.api.network.listener import Server
from broker.confirmation.verdict import UNCONFIRMED_BROKER_MESSAGE, Verdict
from broker.generated.gateway_pb2 import (
    ConsoleSession,
    Forward,
    Forwarded,
    GatewayRequest,
    Logs,
    LogsRequest,
    Pulse,
    PulseRequest,
    SchemasRequest,
    SchemasResponse,
)
from broker.http.gateway import reports
from broker.http.gateway.forwarding import ForwardedRequestHandler, not_serving_error
from broker.rpc.link_service import InterBrokerCallService
from broker.rpc.links import BrokerLinks
from broker.rpc.server import GrpcServer
from broker.rpc.tls import NodeTls
from broker.server.broker import Broker
from broker.tls.certificates import ReloadingPemValue
from ottla.core.errors import ErrorCode, ProtocolError
from storage.process.slicing import Work, run_coroutine
lazy from broker.api.security.session import Session
lazy from broker.schemas.follower import SchemasTopicReplayer
lazy from broker.schemas.store import SchemaStore

CONCURRENT_CALLS_PER_BROKER_MAX: Final = 4_096
"""The most calls of one other broker that are served at once. Many wait for replicas or records."""
THROTTLE_SECONDS_MAX: Final = 2.0
"""The longest time for which a throttled request is delayed.

If the user's throttle time is longer, the request fails with `QuotaExceeded`.
"""
THROTTLE_ENTRIES_MAX: Final = 10_000


class QuotaExceeded(Exception):
    """The user has to pause for `seconds`. The request was not sent."""

    def __init__(self, seconds: float) -> None:
        super().__init__(seconds)
        self.seconds = math.ceil(seconds)


class _SchemaStoreAndFollower(NamedTuple):
    store: SchemaStore
    follower: SchemasTopicReplayer


class Gateway:
    """Sends and serves the calls that brokers make to each other on behalf of HTTP users.

    No method has a timeout, so the caller must apply one.

    Calls raise ProtocolError NETWORK_EXCEPTION if the broker does not respond.
    """

    def __init__(self, broker: Broker, tls: ReloadingPemValue[NodeTls]) -> None:
        self.broker = broker
        services = broker.services
        self._node_id = services.node_id
        self._links = BrokerLinks(
            "Gateway",
            services.node_id,
            services.cluster_id,
            services.metadata,
            lambda: tls.current().dialling,
        )
        self._opened: tuple[Server, ForwardedRequestHandler] | None = None
        self._throttled_until: OrderedDict[tuple[str, int, bytes], float] = OrderedDict()
        """When each throttle ends, in monotonic seconds, by (principal, broker id, API key)."""
        self.on_session: Callable[[ConsoleSession], ConsoleSession] | None = None
        """The handler for console sessions that other brokers send with `share_session`."""
        self._lags = reports.LagReporter(broker)
        self._schemas: _SchemaStoreAndFollower | None = None
        services.schemas = lambda: self._load_schemas().follower

    def add_to_server(self, internal: GrpcServer) -> None:
        cluster_id = self.broker.services.cluster_id
        service = InterBrokerCallService(
            "Gateway", self._node_id, cluster_id, self._serve, CONCURRENT_CALLS_PER_BROKER_MAX
        )
        service.add_to_server(internal)

    def open(self, server: Server) -> None:
        """Start serving calls. Called once the broker serves clients."""
        self._opened = server, ForwardedRequestHandler(server, self.broker.services.metadata)

    def close(self) -> None:
        self._links.close()
        if self._schemas is not None:
            self._schemas.follower.close()

    @property
    def schemas(self) -> SchemaStore:
        return self._load_schemas().store

    @property
    def server(self) -> Server:
        return self._require_open()[0]

    def session(
        self, principal: str, host: str, listener_name: str, groups: frozenset[str] = frozenset()
    ) -> Session:
        """Return the session under which this broker serves a user whose token names `groups`."""
        return self._require_open()[1].session(principal, host, listener_name, groups)

    async def is_current(self, *, for_registry: bool = False) -> bool:
        """Whether other nodes confirm that this broker's metadata is current.

        If the broker is not confirmed at the moment, this method waits for their verdict.
        """
        confirmation = self.broker.services.confirmation
        if confirmation is None or confirmation.is_confirmed():
            return True
        verdict = await confirmation.wait(is_read=True)
        if verdict is None:
            return True
        return (
            self._may_serve_schema_registry(verdict)
            if for_registry
            else verdict.is_metadata_current
        )

    def not_serving_reasons(self) -> Iterator[str]:
        """Yield a reason for `/health/serving` if this broker refuses all HTTP requests.

        Yields nothing if the broker is isolated from the other nodes.
        """
        confirmation = self.broker.confirmation
        verdict = confirmation.current_verdict
        if verdict and not (confirmation.is_isolated or self._may_serve_schema_registry(verdict)):
            yield "the broker refuses all HTTP requests, because its metadata may be old"

    def _may_serve_schema_registry(self, verdict: Verdict) -> bool:
        """Whether the registry may be served under this verdict.

        The schema registry reads only the schemas topic, and that topic's leader checks for itself
        that it still leads. Old metadata is therefore harmless if the topic exists and this broker
        is not isolated.
        """
        topic_ids = self.broker.services.metadata.state.topic_ids
        has_topic = self.broker.settings.web.schemas_topic in topic_ids
        is_isolated = self.broker.confirmation.is_isolated
        return verdict.is_metadata_current or (has_topic and not is_isolated)

    async def forward(self, broker_id: int, session: Session, frame: bytes) -> memoryview:
        """Send a Kafka request and return its response, both without a length prefix.

        Raises QuotaExceeded if the user would have to wait too long for its quota.
        """
        # The first two bytes of a request are its API key.
        throttle_key = (session.principal, broker_id, frame[:2])
        await self._wait_for_quota(throttle_key)
        forward = Forward(
            principal=session.principal,
            host=session.host,
            listener_name=session.listener_name,
            frame=frame,
            groups=session.groups,
        )
        if broker_id == self._node_id:
            response, throttle_ms = await self._require_open()[1].serve(forward)
        else:
            request = GatewayRequest(forward=forward)
            forwarded = Forwarded.FromString(await self._call(broker_id, request))
            response, throttle_ms = memoryview(forwarded.frame), forwarded.throttle_ms
        if throttle_ms:
            self._throttled_until[throttle_key] = time.monotonic() + throttle_ms / 1000
            if len(self._throttled_until) > THROTTLE_ENTRIES_MAX:
                self._throttled_until.popitem(last=False)
        return response

    async def pulse(self, broker_id: int) -> Pulse:
        return Pulse.FromString(await self._call(broker_id, GatewayRequest(pulse=PulseRequest())))

    async def logs(self, broker_id: int, request: LogsRequest) -> Logs:
        return Logs.FromString(await self._call(broker_id, GatewayRequest(logs=request)))

    async def share_session(self, broker_id: int, session: ConsoleSession) -> ConsoleSession:
        request = GatewayRequest(session=session)
        return ConsoleSession.FromString(await self._call(broker_id, request))

    def _load_schemas(self) -> _SchemaStoreAndFollower:
        """Return the schema registry's store and follower, which are created on first use."""
        if self._schemas is None:
            services, settings = self.broker.services, self.broker.settings
            store = SchemaStore(
                topic=settings.web.schemas_topic,
                ignored_groups=settings.web.schemas_ignored_groups,
                node_id=self._node_id,
                metadata=services.metadata,
                replicas=services.replicas,
                groups=services.groups,
                controller=services.controller,
                clock=services.clock,
                call=self._call_schemas,
                reserved=services.topic_creation.reserved,
                confirmation=services.confirmation,
            )
            self._schemas = _SchemaStoreAndFollower(store, SchemasTopicReplayer(store))
        return self._schemas

    async def _call_schemas(self, broker_id: int, request: SchemasRequest) -> SchemasResponse:
        payload = await self._call(broker_id, GatewayRequest(schemas=request))
        return SchemasResponse.FromString(payload)

    async def _wait_for_quota(self, key: tuple[str, int, bytes]) -> None:
        """Wait until the throttle of `key` ends.

        Raises QuotaExceeded if that would take too long.
        """
        throttle_end = self._throttled_until.get(key)
        if throttle_end is None:
            return
        seconds = throttle_end - time.monotonic()
        if seconds <= 0 or not self.broker.services.metadata.state.quotas:
            del self._throttled_until[key]
        elif seconds > THROTTLE_SECONDS_MAX:
            raise QuotaExceeded(seconds)
        else:
            await asyncio.sleep(seconds)

    async def _call(self, broker_id: int, request: GatewayRequest) -> bytes:
        if broker_id == self._node_id:
            return await self._respond(request)
        return await self._links.call(broker_id, request.SerializeToString())

    async def _serve(self, payload: bytes) -> bytes:
        return await self._respond(GatewayRequest.FromString(payload))

    async def _respond(self, request: GatewayRequest) -> bytes:
        server, forwarding = self._require_open()
        response: Forwarded | Pulse | Logs | ConsoleSession | SchemasResponse
        match request.WhichOneof("kind"):
            case "forward":
                frame, throttle_ms = await forwarding.serve(request.forward)
                response = Forwarded(frame=bytes(frame), throttle_ms=throttle_ms)
            case "pulse":
                response = await run_coroutine(
                    reports.build_broker_stats_report(self.broker, server.dispatcher, self._lags)
                )
            case "logs":
                if not await self.is_current():  # the caller may not know of a new leader yet
                    raise ProtocolError(
                        ErrorCode.NOT_LEADER_OR_FOLLOWER, UNCONFIRMED_BROKER_MESSAGE
                    )
                response = await Work(lambda: reports.describe_logs(self.broker, request.logs))
            case "session" if self.on_session is not None:
                response = self.on_session(request.session)
            case "schemas":
                response = await self.schemas.serve(request.schemas)
            case _:
                raise ProtocolError(ErrorCode.INVALID_REQUEST, "this release lacks that call")
        return response.SerializeToString()

    def _require_open(self) -> tuple[Server, ForwardedRequestHandler]:
        """Return the Kafka server and the handler of forwarded requests.

        Raises NETWORK_EXCEPTION before `open` is called.
        """
        if self._opened is None:
            raise not_serving_error()
        return self._opened
