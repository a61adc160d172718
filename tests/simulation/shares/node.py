"""A simulated broker with share partitions, a share coordinator and dead letters."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Any

from broker.api.handlers import share_acknowledge, share_fetch
from broker.api.security.session import Session
from broker.shares.delivery.dead_letters.writer import DeadLetterWriter
from broker.shares.delivery.settings import DeadLetterSettings, ShareSettings
from broker.shares.lazy import LazyShareLeader
from broker.shares.state.client import ShareStateClient
from broker.shares.state.interfaces import SharePartitionKey, ShareState
from broker.shares.state.settings import ShareStateSettings
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.protocol.messages.share_fetch_request import ShareFetchRequest
from tests.simulation.broker_node import BrokerNode, as_sent
from tests.simulation.network import Unreachable
from tests.simulation.shares.oracle import ObservedCoordinator

if TYPE_CHECKING:
    from tests.simulation.shares.world import ShareWorld

_CALL_S = 1.0
_ECHO_S_MAX = 3.0
_VERSION = 2


class Calls:
    """The `Transport` between brokers. Unlike a real link, it repeats and reorders calls."""

    def __init__(self, world: ShareWorld, kind: str) -> None:
        self._world = world
        self._kind = kind

    async def call(self, broker_id: int, request: bytes, on_transit=None) -> bytes:
        world = self._world
        if world.troubled and world.chance.random() < world.group.echo_share:
            world.admin.process.spawn(self._echo(broker_id, (world.barrier, request)))
        try:
            response = await world.network.call(
                f"b{broker_id}", self._kind, (world.barrier, request), _CALL_S
            )
        except TimeoutError, Unreachable:
            world.faults[f"{self._kind}: no response"] += 1
            raise ProtocolError(ErrorCode.NETWORK_EXCEPTION) from None
        if isinstance(response, ErrorCode):
            raise ProtocolError(response)
        return bytes(response)

    async def _echo(self, broker_id: int, message: tuple[int, bytes]) -> None:
        world = self._world
        world.faults[f"{self._kind}: late copy"] += 1
        await asyncio.sleep(world.chance.random() * _ECHO_S_MAX)
        await world.admin.call(f"b{broker_id}", self._kind, message, _CALL_S)


class _States(ShareStateClient):
    world: ShareWorld

    def read(self, key: SharePartitionKey, leader_epoch: int) -> asyncio.Future[ShareState]:
        self.world.leader_reads(key, leader_epoch)
        return super().read(key, leader_epoch)


class ShareNode(BrokerNode):
    """The services are connected as in broker/server/broker.py."""

    world: ShareWorld

    def add_services(self, tasks: asyncio.TaskGroup) -> None:
        super().add_services(tasks)
        world, group, clock = self.world, self.world.group, self.process
        replicas, cache, client = self.replicas, self.cache, self.client
        assert replicas is not None
        stored = ShareStateSettings(
            topic_num_partitions=world.settings.partitions,
            prune_interval_ms=group.prune_interval_ms,
            updates_per_snapshot=group.updates_per_snapshot,
            write_timeout_ms=700,
            topic_segment_bytes=group.state_segment_bytes,
        )
        self.coordinator = ObservedCoordinator(replicas, cache, client, stored, clock)
        self.coordinator.oracle = world.shares
        states = _States(self.broker_id, self.coordinator, Calls(world, "share state"), clock)
        states.world = world
        self._letters = DeadLetterWriter(
            self.broker_id,
            replicas,
            cache,
            client,
            Calls(world, "dead letters"),
            DeadLetterSettings(),
            clock,
        )
        limits = ShareSettings(
            lock_duration_ms=group.lock_duration_ms,
            delivery_count_limit=group.delivery_count_limit,
            record_locks=group.record_locks,
        )
        self._services.shares = LazyShareLeader(
            replicas, cache, states, self._letters, limits, clock
        )
        self._connections: dict[tuple[str, int], Session] = {}
        self._latest: dict[str, int] = {}
        self._served: set[tuple[str, int]] = set()
        tasks.create_task(self.coordinator.run())
        running = tasks.create_task(self._services.shares.run())
        running.add_done_callback(lambda _: states.close())
        running.add_done_callback(lambda _: self._letters.close())

    async def serve(self, kind: str, request: Any) -> Any:
        match kind:
            case "share state" | "dead letters":
                barrier, payload = request
                if barrier != self.world.barrier:
                    return ErrorCode.NETWORK_EXCEPTION
                service = self.coordinator if kind == "share state" else self._letters
                try:
                    return await service.serve(payload)
                except ProtocolError as error:
                    return error.code
            case "share" if self.serving:
                return await self._serve_worker(*request)
            case "disconnect":
                if (session := self._connections.pop(request, None)) is not None:
                    session.close()
                return None
            case _:
                return await super().serve(kind, request)

    async def _serve_worker(self, connection: int, request: Any) -> Any:
        """Each session has a new connection. Requests are repeated only within their session."""
        member_id, session_epoch = request.member_id, request.share_session_epoch
        if connection > self._latest.get(member_id, -1):
            self._latest[member_id] = connection
            self._connections[member_id, connection] = Session(
                f"{member_id}/{connection}", "PLAINTEXT"
            )
        elif connection < self._latest[member_id] or session_epoch == 0:
            return None
        session = self._connections.get((member_id, connection))
        if session is None:
            return None
        is_fetch = isinstance(request, ShareFetchRequest)
        session.has_client_disconnected = lambda: (member_id, connection) not in self._connections
        spec = (share_fetch if is_fetch else share_acknowledge).HANDLER
        response = await self.handle(spec, _VERSION, session, request)
        if response is None:
            return await self.serve("disconnect", (member_id, connection))
        if not response.error_code:
            if (session.connection_id, session_epoch) in self._served:
                self.world.ledger.fail(f"{self.host.name} applies a request of {member_id} twice")
            self._served.add((session.connection_id, session_epoch))
        try:
            for topic in response.responses if is_fetch else ():
                for data in topic.partitions:
                    data.records = as_sent(data.records)
        except OSError, ProtocolError:
            return None  # the connection fails while it sends
        return response
