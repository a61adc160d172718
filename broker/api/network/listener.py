"""The server of a node's client ports.

`start()` binds the ports, and raises a ConfigError with one sentence if a port is in use. `run()`
serves clients, owns the tasks of handlers and closes idle connections. `close()` drains: the server
accepts no more connections and requests, and sends the responses to requests in flight. It waits
for them up to `drain_ms_max`.

The server also enforces the connection limits. At a limit, it may *displace* (evict) an existing
connection to admit a new one (eviction.py). A *guest* is a client that has not authenticated yet.
An *account* counts the memory of requests in flight against a limit (accounts.py).
"""

from __future__ import annotations

import asyncio
import logging
import os
import resource
import ssl
from collections import Counter
from collections.abc import Callable, Coroutine, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, replace
from typing import Any, Final, NamedTuple

from broker.api.network.acceptor import Acceptor, PendingHandshake
from broker.api.network.accounts import NodeInFlightBudget
from broker.api.network.address_limits import ConnectionLimitsByAddress
from broker.api.network.buffer_pool import POOLED_BUFFER_BYTES, BufferPool
from broker.api.network.client_log import ClientFailureLog
from broker.api.network.connection import Connection
from broker.api.network.descriptors import GUARANTEED_CONNECTIONS, FileDescriptorBudget
from broker.api.network.dispatch import Dispatcher
from broker.api.network.eviction import ConnectionEvictionPolicy
from broker.api.network.limits import NetworkLimits
from broker.api.network.pending import result_or_captured_exception
from broker.api.network.proxy_protocol import Network
from broker.api.network.socket_buffers import SocketBuffers
from broker.api.network.unsent import UnsentResponses
from broker.api.security.principal_rules import DEFAULT_RULES, PrincipalRules
from broker.api.security.sasl.authentication import SaslListener
from broker.api.security.session import Session
from broker.ports.addresses import Address
from broker.ports.listening import bind_failure_message, hosts_of_listener
from ottla.core.clock import Clock, SystemClock
from ottla.core.errors import ConfigError
from ottla.core.health.problems import Problem, ProblemKind
from ottla.core.health.remedies import LIMIT_CONNECTIONS_STEP, raise_file_limit_step
from ottla.core.health.steps import Action, manual_step
from storage.process.memory import SHORTAGE_REPORT_DURATION_MS, BufferKind, budget
from storage.process.slicing import for_each_in_slices
from storage.process.tasks import start_in_group

logger = logging.getLogger(__name__)

_READ_AHEAD_THREADS: Final = 4
_IDLE_CHECK_INTERVAL_MS_MAX: Final = 5_000
"""The longest time between two checks for idle and expired connections."""
_DESCRIPTOR_SHORTAGE_REPORT_DURATION_MS: Final = 3_000
"""How long a refusal for lack of descriptors is reported as a problem."""
MEMORY_BYTES_PER_CONNECTION: Final = 80 * 1024
"""The memory that an idle connection with TLS uses."""
_LOW_MEMORY_CONNECTIONS_MIN: Final = 256
"""This many connections are accepted even while memory is short."""
_EVICTABLE_MEMORY_BYTES_MIN: Final = 64 * 1024
"""A connection that uses less memory than this is never closed to free memory."""


@dataclass(frozen=True, slots=True)
class Listener:
    """One port for clients. `ssl_context` returns the TLS context of a new connection. If it is
    None, the listener uses plaintext."""

    name: str
    host: str
    port: int
    """The port to bind. With 0, the system chooses a port; see `Server.ports`."""
    ssl_context: Callable[[], ssl.SSLContext] | None = None
    principal_rules: PrincipalRules = DEFAULT_RULES
    """The rules that derive a principal from a client certificate, on a listener without SASL."""
    sasl: SaslListener | None = None
    """How clients authenticate by SASL, or None if the listener does not use SASL."""
    proxies: tuple[Network, ...] = ()
    """The load balancers that send the PROXY protocol."""
    ipv6_loopback: bool = False
    """Whether a listener on 127.0.0.1 also accepts clients on ::1."""
    is_pooled: bool = False
    """Whether a proxy spreads one client's requests over several connections."""


class WaitingRequestTotals(NamedTuple):
    """The number and the total size of the requests that wait for their responses."""

    requests: int
    size_bytes: int


class AuthenticationCount(NamedTuple):
    """How many SASL authentications on one listener had this mechanism and this outcome."""

    listener_name: str
    mechanism: str
    has_succeeded: bool
    total: int


class _DescriptorShortage(NamedTuple):
    """When a connection was refused for lack of file descriptors, and why."""

    refused_ms: int
    reason: str


class Server:
    """All listeners of a node, with the resources that their connections share."""

    def __init__(
        self,
        listeners: Sequence[Listener],
        dispatcher: Dispatcher,
        limits: NetworkLimits | None = None,
        clock: Clock | None = None,
        descriptors: FileDescriptorBudget | None = None,
    ) -> None:
        self.limits = limits or NetworkLimits()
        self._address_limits = ConnectionLimitsByAddress(self.limits.per_host_connection_overrides)
        self._descriptors = descriptors or FileDescriptorBudget()
        self._last_shortage: _DescriptorShortage | None = None
        self._memory_short_ms: int | None = None
        """When a new connection last found no memory."""
        self.dispatcher = dispatcher
        self.pool = BufferPool(self.limits.pooled_buffers_max)
        self.account = NodeInFlightBudget(self.limits.node_requests_max, self.limits.node_bytes_max)
        # The executor's threads start with the first read that misses the page cache.
        self.executor = ThreadPoolExecutor(_READ_AHEAD_THREADS, thread_name_prefix="read-ahead")
        # The separate account of the clients that have not authenticated.
        self.guests = NodeInFlightBudget(
            self.limits.node_requests_max, self.limits.unauthenticated_bytes_max
        )
        self._listeners = tuple(listeners)
        self.clock = clock or SystemClock()
        self.client_log = ClientFailureLog(self.clock)
        self._acceptors: list[Acceptor] = []
        self._connections: set[Connection] = set()
        self._by_address: Counter[str] = Counter()
        # Chooses a connection or a handshake to close when file descriptors run out.
        self._eviction: ConnectionEvictionPolicy[Connection | PendingHandshake] = (
            ConnectionEvictionPolicy()
        )
        self._connection_eviction: ConnectionEvictionPolicy[Connection] = ConnectionEvictionPolicy()
        """Like `_eviction`, but without handshakes, which `max.connections` does not count."""
        self._displaced: set[Connection] = set()
        """Evicted connections, until they are closed."""
        self.admits: Callable[[str], bool] = lambda principal: True
        """Returns whether a principal from a client certificate may connect.

        It may not after an administrator has cut off that user (cut_offs.py).
        """
        self._accepted = 0
        self.refused = 0
        """How many connections were refused because of a limit or a quota."""
        self.connection_delay_ms: Callable[[str], int] = lambda address: 0
        """Called with the address of each new connection. If the result is not 0, the connection
        stays open for this time without being served, and is then closed
        (broker/api/quotas/connection_rates.py)."""
        self._tasks: asyncio.TaskGroup | None = None
        self._closing = asyncio.Event()
        self._closed = asyncio.Event()
        self._drain_ms = self.limits.drain_ms_max
        self.ports: dict[str, int] = {}
        """The port of each bound listener, by its name."""
        self.unsent = UnsentResponses(budget)
        self.socket_buffers = SocketBuffers(self.limits, budget, self.clock)
        self.fit_buffer_limits_to_memory()

    @property
    def accepted(self) -> int:
        return self._accepted

    @property
    def listeners(self) -> Sequence[Listener]:
        return self._listeners

    @property
    def is_serving(self) -> bool:
        return self._tasks is not None and not self._closing.is_set()

    @property
    def connection_count(self) -> int:
        return len(self._connections)

    def waiting(self) -> WaitingRequestTotals:
        """Return the number and the bytes of waiting requests.

        Large frames count among the bytes.
        """
        sizes = [
            size
            for connection in self._connections
            if (size := connection.responses.unaccounted_request_bytes)
        ]
        return WaitingRequestTotals(
            self.account.requests + len(sizes), self.account.bytes + sum(sizes)
        )

    def sessions(self) -> list[Session]:
        """Return the sessions of all open connections."""
        return [connection.session for connection in self._connections]

    def principals(self) -> list[str]:
        """Return the principal of each connection."""
        return [connection.session.principal for connection in self._connections]

    def expire_fetch_waits(self) -> None:
        """Let each Fetch that waits for records respond at once."""
        for connection in tuple(self._connections):
            connection.responses.expire_fetch_waits()

    def disconnect(self, reason_of: Callable[[Session], str | None]) -> None:
        """Close at once each connection for which `reason_of` returns a reason.

        The waiting requests of such a connection get no response.
        """
        for connection in tuple(self._connections):
            if (reason := reason_of(connection.session)) is not None:
                connection.end(reason)
                connection.abort()

    def authentications(self) -> Iterator[AuthenticationCount]:
        """Yield the numbers of SASL authentications, by listener, mechanism and outcome."""
        for listener in self._listeners:
            if listener.sasl is not None:
                for (mechanism, succeeded), count in listener.sasl.outcomes.items():
                    yield AuthenticationCount(listener.name, mechanism, succeeded, count)

    def problems(self) -> Iterator[Problem]:
        """Yield the current problems of the client listeners."""
        if (
            self._memory_short_ms is not None
            and self.clock.now_ms() - self._memory_short_ms < SHORTAGE_REPORT_DURATION_MS
        ):
            yield Problem.with_steps(
                ProblemKind.MEMORY_SHORT,
                "the broker has no memory for more connections, so new ones replace old ones of "
                "the client that has most",
                manual_step(Action.REPAIR_HOST, "raise the memory limit, or add brokers"),
                LIMIT_CONNECTIONS_STEP.only_if("if that is impossible"),
            )
        shortage = self._descriptor_shortage()
        if shortage is None and self._last_shortage is not None:
            refused_ms, reason = self._last_shortage
            shortage = (
                reason
                if self.clock.now_ms() - refused_ms < _DESCRIPTOR_SHORTAGE_REPORT_DURATION_MS
                else None
            )
        if shortage is None:
            return
        soft_limit, _ = resource.getrlimit(resource.RLIMIT_NOFILE)
        clients = "".join(
            f"; {count} of {len(self._connections)} client connections are from {address}"
            for address, count in self._by_address.most_common(1)
        )
        yield Problem.with_steps(
            ProblemKind.OUT_OF_DESCRIPTORS,
            f"the broker refuses new connections, because {shortage}{clients}",
            LIMIT_CONNECTIONS_STEP,
            raise_file_limit_step(os.getpid(), soft_limit).only_if("if the connections are needed"),
        )

    def set_connection_limits(self, limits: NetworkLimits) -> None:
        """Apply these limits to new connections. Open connections stay open."""
        self._address_limits.configure(limits.per_host_connection_overrides)
        self.limits = replace(
            self.limits,
            connections_max=limits.connections_max,
            connections_per_address_max=limits.connections_per_address_max,
            per_host_connection_overrides=limits.per_host_connection_overrides,
        )

    def fit_buffer_limits_to_memory(self) -> None:
        """Adjust the buffers and accounts to the node's memory limit and its free memory."""
        self.pool.limit(budget.item_limit_for(BufferKind.RECEIVE_BUFFERS, POOLED_BUFFER_BYTES))
        self.account.resize(budget.cap_by_free_memory(self.limits.node_bytes_max))
        self.unsent.bytes_max = budget.cap_by_free_memory(
            budget.byte_limit_for(BufferKind.RESPONSES)
        )

    async def shed(self, wanted_bytes: int) -> int:
        """Close the connections that occupy most memory, until about `wanted_bytes` are freed.

        Return the freed bytes.
        """
        sizes: dict[Connection, int] = {}
        freed_bytes = 0

        def measure(connection: Connection) -> None:
            if (size := connection.memory_bytes()) >= _EVICTABLE_MEMORY_BYTES_MIN:
                sizes[connection] = size

        def close(connection: Connection) -> None:
            nonlocal freed_bytes
            if freed_bytes < wanted_bytes:
                freed_bytes += sizes[connection]
                connection.shed("memory is short, and this connection is among those that use most")

        await for_each_in_slices(tuple(self._connections), measure)
        await for_each_in_slices(sorted(sizes, key=sizes.__getitem__, reverse=True), close)
        return freed_bytes

    async def start(self) -> None:
        """Bind all listeners. If one cannot be bound, raise ConfigError and leave none bound."""
        await self._address_limits.look_up()
        try:
            for listener in self._listeners:
                await self._bind(listener)
        except BaseException:
            for acceptor in self._acceptors:
                acceptor.close()
            self._acceptors.clear()
            raise

    async def run(self) -> None:
        """Serve until `close()` is called. A cancellation closes all connections at once."""
        try:
            async with asyncio.TaskGroup() as tasks:
                self._tasks = tasks
                tasks.create_task(self._address_limits.run())
                for acceptor in self._acceptors:
                    await acceptor.start_serving()
                while not self._closing.is_set():
                    try:
                        async with asyncio.timeout(self._idle_check_interval_ms() / 1000):
                            await self._closing.wait()
                    except TimeoutError:
                        self._sweep()
                await self._drain()
                self._tasks = None
                # Cancel the handlers' coroutines that still wait: nobody reads their responses.
                raise _StopServer
        except* _StopServer:
            pass
        finally:
            self._tasks = None
            for acceptor in self._acceptors:
                acceptor.close()
            for connection in tuple(self._connections):
                connection.abort()
            self.executor.shutdown(wait=False, cancel_futures=True)
            self._closed.set()

    async def close(self, drain_ms: int | None = None) -> None:
        """Let `run()` drain and end, and wait for it. `drain_ms` can shorten the time that the
        server waits for responses, but not extend it."""
        if drain_ms is not None:
            self._drain_ms = min(self._drain_ms, drain_ms)
        self._closing.set()
        if self._tasks is not None:
            await self._closed.wait()
        for acceptor in self._acceptors:
            acceptor.close()

    # --- for connections ---

    def admit(self, connection: Connection, address: str) -> str | None:
        """Count a new connection as a guest, or return why it is refused."""
        refusal = self._refusal_reason(address)
        if refusal is not None:
            self.refused += 1
            return refusal
        self._connections.add(connection)
        self._by_address[address] += 1
        self._eviction.add_unauthenticated(connection, address)
        self._connection_eviction.add_unauthenticated(connection, address)
        delay_ms = self.connection_delay_ms(address)
        if delay_ms:
            self.refused += 1
            connection.close_after_delay(delay_ms)
        return None

    def _refusal_reason(self, address: str) -> str | None:
        """Return why a new connection is refused, or None.

        This may evict another connection for it.
        """
        if self._closing.is_set():
            return "the node is shutting down"
        limit, setting = (
            self._address_limits.connection_limit_of(address),
            "max.connections.per.ip.overrides",
        )
        if limit is None:
            limit, setting = self.limits.connections_per_address_max, "max.connections.per.ip"
        if self._by_address[address] >= limit:
            return f"{limit} connections from this address are open ({setting})"
        count = len(self._connections) - len(self._displaced)
        memory_connections_max = (
            0
            if budget.is_short
            else budget.item_limit_for(BufferKind.CONNECTIONS, MEMORY_BYTES_PER_CONNECTION)
        )
        if count >= self.limits.connections_max:
            if not self._evict_connection(self._connection_eviction.evict_for(address)):
                return f"{self.limits.connections_max} connections are open (max.connections)"
        elif count >= max(memory_connections_max, _LOW_MEMORY_CONNECTIONS_MIN):
            self._memory_short_ms = self.clock.now_ms()
            # Pass no address, so that a client on the machine with the most connections can still
            # evict one. An operator may need to connect from that machine.
            if not self._evict_connection(self._connection_eviction.evict_for("")):
                return "the broker has no memory for more connections"
        return None

    def assign(self, connection: Connection, owner: str) -> None:
        """Count the connection for its user or address, and not as a guest."""
        if connection not in self._displaced:
            self._eviction.add(connection, owner)
            self._connection_eviction.add(connection, owner)

    def set_handshake_address(self, handshake: PendingHandshake, address: str | None) -> None:
        if address is None:
            self._eviction.discard(handshake)
        else:
            self._eviction.add_unauthenticated(handshake, address)

    def evict_for(self, address: str) -> bool:
        """Close a connection or a handshake to free a descriptor. Return whether one was closed."""
        return self._evict_connection(self._eviction.evict_for(address))

    def _evict_connection(self, victim: Connection | PendingHandshake | None) -> bool:
        """Close the victim of an eviction. Returns False if there is none."""
        if victim is None:
            return False
        self._eviction.discard(victim)
        if not isinstance(victim, PendingHandshake):
            self._connection_eviction.discard(victim)
            self._displaced.add(victim)
        victim.displace()
        return True

    def descriptor_shortage_reason(self, handshakes: int) -> str | None:
        """Return why a connection that was just accepted may not keep its descriptor, or None."""
        if (shortage := self._descriptor_shortage(handshakes)) is not None:
            self.refused += 1
            self._last_shortage = _DescriptorShortage(self.clock.now_ms(), shortage)
        return shortage

    def _descriptor_shortage(self, handshakes: int = 0) -> str | None:
        is_guaranteed = len(self._connections) + handshakes < GUARANTEED_CONNECTIONS
        return self._descriptors.shortage(may_use_reserve=is_guaranteed)

    def forget(self, connection: Connection, address: str) -> None:
        self._connections.discard(connection)
        self._displaced.discard(connection)
        self._eviction.discard(connection)
        self._connection_eviction.discard(connection)
        self._by_address[address] -= 1
        if not self._by_address[address]:
            del self._by_address[address]

    def start_task(self, reply: Coroutine[Any, Any, Any]) -> asyncio.Future[Any] | None:
        """Run a coroutine as a task of the server. Returns None if the server is closing."""
        task = start_in_group(self._tasks, result_or_captured_exception(reply))
        if task is None:
            reply.close()
        else:  # a task that is cancelled before its first step never awaits `reply`
            task.add_done_callback(lambda _: reply.close())
        return task

    # --- internals ---

    async def _bind(self, listener: Listener) -> None:
        loop = asyncio.get_running_loop()
        uses_certificate_principals = listener.ssl_context is not None and listener.sasl is None
        rules = listener.principal_rules if uses_certificate_principals else None

        def accept(peer: Address) -> Connection:
            self._accepted += 1
            name = f"{listener.name}-{self._accepted}"
            return Connection(
                self, listener.name, name, rules, listener.sasl, peer, is_pooled=listener.is_pooled
            )

        try:
            server = await loop.create_server(
                asyncio.Protocol,
                await hosts_of_listener(
                    listener.host, listener.port, ipv6_loopback=listener.ipv6_loopback
                ),
                listener.port,
                backlog=self.limits.backlog,
                start_serving=False,
            )
        except OSError as error:
            raise ConfigError(
                bind_failure_message(listener.host, listener.port, error, "listeners")
            ) from error
        first_socket, *_ = server.sockets
        _, port, *_ = first_socket.getsockname()
        self.ports[listener.name] = port
        self._acceptors.append(
            Acceptor(
                server,
                accept,
                listener.ssl_context,
                listener.name,
                backlog=self.limits.backlog,
                handshakes_max=budget.item_limit_for(
                    BufferKind.CONNECTIONS,
                    4 * MEMORY_BYTES_PER_CONNECTION,
                    self.limits.connections_max,
                ),
                descriptors=self,
                proxies=listener.proxies,
                start_task=self.start_task,
                client_log=self.client_log,
            )
        )
        for listening in self._acceptors[-1].sockets:
            self.socket_buffers.prepare(listening)

    def _idle_check_interval_ms(self) -> float:
        """Return the time between two calls of `_sweep`."""
        limits_ms = (self.limits.idle_ms_max, self.limits.mid_frame_pause_ms_max)
        shortest = min(limit_ms for limit_ms in limits_ms if limit_ms >= 0)
        return min(_IDLE_CHECK_INTERVAL_MS_MAX, max(shortest / 4, 1))

    def _sweep(self) -> None:
        """Close connections that are idle or expired, or that paused too long in a request."""
        now_ms = self.clock.now_ms()
        for connection in tuple(self._connections):
            connection.close_if_credential_expired(now_ms)
            since_ms = connection.quiet_since_ms
            if since_ms is None or not connection.is_idle:
                connection.quiet_since_ms = now_ms
            elif connection.has_partial_frame:
                if now_ms - since_ms > self.limits.mid_frame_pause_ms_max:
                    connection.end("the rest of a request did not arrive")
            elif 0 <= self.limits.idle_ms_max < now_ms - since_ms:
                connection.end(None)  # clients expect this, so it needs no log line

    async def _drain(self) -> None:
        """Stop accepting, and wait a limited time until the connections have sent their
        responses.
        """
        for acceptor in self._acceptors:
            acceptor.close()
        connection_closed = asyncio.Event()
        for connection in tuple(self._connections):
            connection.end(None, connection_closed.set)
        try:
            async with asyncio.timeout(self._drain_ms / 1000):
                while self._connections:
                    connection_closed.clear()
                    await connection_closed.wait()
        except TimeoutError:
            logger.warning(
                "closing %d connections that still wait for a response", len(self._connections)
            )


class _StopServer(Exception):
    """Ends the server's task group, and cancels the handlers' tasks in it."""
