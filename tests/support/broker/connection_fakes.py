"""A client's connection with a fake host, transport and quotas."""

from __future__ import annotations

import asyncio
import struct
from collections.abc import Callable, Coroutine
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from types import SimpleNamespace
from typing import Any, cast

from broker.api.handlers.services import BrokerServices
from broker.api.handlers.spec import HandlerSpec
from broker.api.network.accounts import NodeInFlightBudget
from broker.api.network.buffer_pool import BufferPool
from broker.api.network.client_log import ClientFailureLog
from broker.api.network.connection import Connection
from broker.api.network.dispatch import Dispatcher
from broker.api.network.limits import NetworkLimits
from broker.api.network.socket_buffers import SocketBuffers
from broker.api.network.unsent import UnsentResponses
from broker.api.quotas.table import QuotaClient, QuotaKind
from broker.api.security.authorizer import AllowAll
from ottla.core.clock import ManualClock
from ottla.protocol.api import ApiKey
from storage.process.measures import ErrorCounts
from storage.process.memory import MemoryBudget
from tests.support.broker.transport import FakeTransport

SERVICES = cast(
    BrokerServices, SimpleNamespace(errors=ErrorCounts(), authorizer=AllowAll(), confirmation=None)
)


class FakeHost:
    def __init__(
        self, handler: Callable[..., Any], limits: NetworkLimits, quotas: FakeQuotas | None
    ) -> None:
        self.limits = limits
        self.dispatcher = Dispatcher(
            [HandlerSpec(ApiKey.HEARTBEAT, 0, 4, handler, access=())], SERVICES, cast(Any, quotas)
        )
        self.pool = BufferPool(4)
        self.account = NodeInFlightBudget(limits.node_requests_max, limits.node_bytes_max)
        self.guests = NodeInFlightBudget(limits.node_requests_max, limits.unauthenticated_bytes_max)
        self.unsent = UnsentResponses(MemoryBudget())
        self.clock = ManualClock()
        self.socket_buffers = SocketBuffers(limits, MemoryBudget(), self.clock)
        self.executor = ThreadPoolExecutor(1)
        self.client_log = ClientFailureLog(self.clock)
        self.refusal: str | None = None
        self.forgotten: list[str] = []

    def admit(self, connection: Connection, address: str) -> str | None:
        return self.refusal

    def admits(self, principal: str) -> bool:
        return True

    def assign(self, connection: Connection, owner: str) -> None:
        pass

    def forget(self, connection: Connection, address: str) -> None:
        self.forgotten.append(address)

    def start_task(self, reply: Coroutine[Any, Any, Any]) -> asyncio.Future[Any] | None:
        reply.close()
        return None


class Fixture:
    """A connection; `handler` gets the number of each heartbeat."""

    def __init__(
        self, handler: Callable[[int], Any], quotas: FakeQuotas | None = None, **limits: int
    ) -> None:
        self.host = FakeHost(
            lambda services, context, asked: handler(asked.generation_id),
            replace(NetworkLimits(), **limits),
            quotas,
        )
        self.transport = FakeTransport()
        self.connection = Connection(self.host, "CLIENTS", "c-1")

    def connect(self) -> Fixture:
        self.connection.connection_made(self.transport)
        return self

    def feed(self, data: bytes) -> None:
        while data:
            space = self.connection.get_buffer(-1)
            count = min(len(space), len(data))
            space[:count] = data[:count]
            self.connection.buffer_updated(count)
            data = data[count:]

    @property
    def responded(self) -> list[int]:
        """Correlation ids of what was written."""
        numbers = []
        data = b"".join(self.transport.written)
        while data:
            size, number = struct.unpack_from(">ii", data)
            numbers.append(number)
            data = data[4 + size :]
        return numbers


class FakeQuotas:
    """Every produce or request of a client costs a pause."""

    def __init__(self, kind: QuotaKind, throttle_ms: int) -> None:
        self.kinds = frozenset({kind})
        self.throttle_ms = throttle_ms
        self.charged: list[QuotaClient] = []

    def limits(self, kind: QuotaKind, client: QuotaClient) -> bool:
        return kind in self.kinds

    def charge(self, kind: QuotaKind, client: QuotaClient, amount: float) -> int:
        assert kind in self.kinds
        assert amount > 0
        self.charged.append(client)
        return self.throttle_ms


def free_buffer_count(pool):
    """Return how many buffers a BufferPool keeps for reuse."""
    return len(pool._free) + (pool.spare is not None)
