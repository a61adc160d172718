"""Lets the web process use `ottla.client`, the Kafka client, without opening any connection.

The *web process* is the node's child process that serves the console and the HTTP API. Its clients
hand each Kafka request to the node, which forwards it to the right broker as the HTTP user. No
password is kept, and the advertised addresses need not be reachable.

The command line uses the same client, so both have the same retries and error messages.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Sequence
from typing import Final

from broker.http.site.messages import PLACEHOLDER_BOOTSTRAP_ADDRESS, Forward
from broker.http.site.problems import Problem
from broker.web.exchange import Exchange
from ottla.client.admin import Admin
from ottla.client.connections.cluster import Cluster
from ottla.client.connections.connection import Connection
from ottla.client.network import Transport
from ottla.client.options import ClientOptions
from ottla.core.addresses import Address
from ottla.core.errors import ErrorCode

OPERATION_MS_MAX: Final = 8_000
"""The time limit for one operation of a client, with its retries. A failover takes about a second.
"""
REQUEST_MS_MAX: Final = 5_000


class NetworkViaNode:
    """Implements the client's `Network` by sending each Kafka request as a call to the node.

    `exchange` is the current HTTP request. It is replaced when a later request reuses the client.
    """

    def __init__(self, exchange: Exchange) -> None:
        self.exchange = exchange

    def connect(self, host: str, port: int, timeout_ms: int) -> Transport:
        return _Transport(self, str(Address(host, port)))

    def wait(self, transports: Sequence[Transport], timeout_ms: int) -> list[Transport]:
        by_next_call_id = {
            transport.pending[0]: transport
            for transport in transports
            if isinstance(transport, _Transport)
        }
        return [
            by_next_call_id[call_id]
            for call_id in self.exchange.wait(by_next_call_id, timeout_ms / 1000)
        ]


class _Transport:
    """Stands in for a connection to one broker.

    `pending` has the ids of its open calls, in order.
    """

    def __init__(self, network: NetworkViaNode, address: str) -> None:
        self._network = network
        self._address = address
        self.pending: deque[int] = deque()

    def send(self, frame: bytes | bytearray, timeout_ms: int) -> None:
        call = Forward(self._address, bytes(memoryview(frame)[4:]))
        self.pending.append(self._network.exchange.start(call))

    def receive(self, timeout_ms: int) -> bytearray:
        if not self._network.wait([self], timeout_ms):
            raise TimeoutError
        try:
            frame: bytearray = self._network.exchange.result(self.pending.popleft(), bytearray)
        except Problem as problem:
            if problem.code == ErrorCode.NETWORK_EXCEPTION.name:
                raise OSError(0, problem.detail) from None
            raise
        return frame

    def close(self) -> None:
        while self.pending:
            self._network.exchange.abandon(self.pending.popleft())


class LocalBrokerFirstCluster(Cluster):
    """A `Cluster` that sends to the local broker every request that any broker can serve.

    Another broker might not have applied the user's latest change yet, and a page would omit it.
    """

    parallel_calls_max = 1
    """All connections share one `Exchange`, in which a thread would consume another's reply."""

    def __init__(self, options: ClientOptions) -> None:
        super().__init__(PLACEHOLDER_BOOTSTRAP_ADDRESS, options)

    def control(self) -> Connection:
        """Return the connection for requests that any broker can serve."""
        if self._control is None or self._control.closed:
            self._control = self.open(self.bootstrap[0])
        return self._control


class NodeAdmin(Admin):
    def __init__(self, cluster: LocalBrokerFirstCluster) -> None:
        super().__init__(PLACEHOLDER_BOOTSTRAP_ADDRESS, options=cluster.options)
        self._cluster = cluster
