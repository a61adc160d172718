"""Accepts the connections of a client listener, and does their TLS handshakes.

`loop.create_server` could do the same, but has two drawbacks. It closes a connection whose
handshake fails without a log line, so nobody can see why a client cannot connect. And it spins
while the process has no file descriptor for a waiting connection.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import os
import socket
import ssl
from collections.abc import Callable, Coroutine
from functools import partial
from typing import Any, Final, Protocol

from broker.api.network.client_log import ClientFailureLog
from broker.api.network.proxy_protocol import (
    Network,
    is_trusted,
    read_client_address,
    reject_unexpected_header,
)
from broker.ports.addresses import Address
from broker.ports.fair_share import ItemsByOwner
from broker.ports.listening import BacklogAcceptor
from broker.tls.transport import accept as accept_tls
from ottla.core.errors import DecodeError

logger = logging.getLogger(__name__)

HANDSHAKE_SECONDS_MAX: Final = 10.0
_ACCEPT_RETRY_SECONDS: Final = 1.0
"""The pause after a failed accept. Most often, the process has no file descriptors left."""
_CLOSE_LOOP_ITERATIONS: Final = 3
"""How many iterations of the event loop a closed connection needs to release its descriptor."""

StartTask = Callable[[Coroutine[Any, Any, Any]], "asyncio.Future[Any] | None"]
"""Runs a coroutine as a task of the server. Returns None if the server starts no more tasks."""


class PendingHandshake:
    """An accepted socket that has no `Connection` yet, because its PROXY header or its TLS
    handshake is unfinished.
    """

    task: asyncio.Future[Any]

    def displace(self) -> None:
        """Abort the handshake, so that another client can connect."""
        # Cancel in the next loop iteration. A task that is cancelled before its first step never
        # runs the code that closes its socket.
        self.task.get_loop().call_soon(self.task.cancel)


class DescriptorLimit(Protocol):
    """The server's limit on file descriptors, which all its listeners share."""

    def descriptor_shortage_reason(self, handshakes: int) -> str | None:
        """Return why no descriptor is left while `handshakes` handshakes are open, or None if one
        is left.
        """
        ...

    def evict_for(self, address: str) -> bool:
        """Close a connection to make space for a new one from this address.

        Returns False if no connection may be closed.
        """
        ...

    def set_handshake_address(self, handshake: PendingHandshake, address: str | None) -> None:
        """Count a handshake for an address. An `address` of None means that the handshake has
        ended.
        """
        ...


class Acceptor:
    """One listener. It duplicates the sockets of `bound`, and closes `bound`.

    `make_protocol` receives the client's address, which comes from the PROXY header if the peer is
    one of `proxies`. `context` returns the TLS context of a new connection, and is None for
    plaintext. If `handshakes_max` handshakes are unfinished, the address with the most of them
    loses its oldest one.
    """

    def __init__(
        self,
        bound: asyncio.Server,
        make_protocol: Callable[[Address], asyncio.BaseProtocol],
        context: Callable[[], ssl.SSLContext] | None,
        listener_name: str,
        *,
        backlog: int,
        handshakes_max: int,
        descriptors: DescriptorLimit,
        proxies: tuple[Network, ...],
        start_task: StartTask,
        client_log: ClientFailureLog,
    ) -> None:
        self.sockets = tuple(
            socket.socket(fileno=os.dup(listening.fileno())) for listening in bound.sockets
        )
        bound.close()
        for listening in self.sockets:
            listening.setblocking(False)
        self._make_protocol = make_protocol
        self._context = context
        self._listener_name = listener_name
        self._backlog = backlog
        self._handshakes_max = handshakes_max
        self._descriptors = descriptors
        self._proxies = proxies
        self._has_handshakes = context is not None or bool(proxies)
        self._handshakes: ItemsByOwner[PendingHandshake] = ItemsByOwner()
        self._start_task = start_task
        self._client_log = client_log
        self._accepting: list[asyncio.Future[Any]] = []

    async def start_serving(self) -> None:
        for listening in self.sockets:
            listening.listen(self._backlog)
            task = self._start_task(self._accept(listening))
            if task is not None:
                task.add_done_callback(partial(_close, listening))
                self._accepting.append(task)

    def close(self) -> None:
        """Accept no more connections. Open connections and handshakes continue."""
        for task in self._accepting:
            task.cancel()  # `_close` closes its socket once the loop does not use it
        if not self._accepting:
            for listening in self.sockets:
                listening.close()

    async def _accept(self, listening: socket.socket) -> None:
        # Unlike `sock_accept`, this accepts many connections in one iteration of the loop.
        backlog = BacklogAcceptor(listening)
        has_failed = False
        while True:
            try:
                client, (host, port, *_) = await backlog.accept()
            except Exception as error:
                if not has_failed:
                    logger.error(
                        "listener %s cannot accept connections: %s", self._listener_name, error
                    )
                has_failed = True
                await asyncio.sleep(_ACCEPT_RETRY_SECONDS)
                continue
            has_failed = False
            peer = Address(str(host), int(port))
            refusal = self._descriptors.descriptor_shortage_reason(len(self._handshakes))
            if refusal is not None and not self._descriptors.evict_for(peer.host):
                client.close()
                self._warn(peer, f"refused: {refusal}")
                continue
            if self._has_handshakes and len(self._handshakes) >= self._handshakes_max:
                oldest = next(iter(self._handshakes.items_of_largest_owner()))
                self._track_handshake(oldest, None)
                oldest.displace()
            handshake = PendingHandshake()
            if (task := self._start_task(self._run_handshake(handshake, client, peer))) is None:
                client.close()
                return
            handshake.task = task
            self._track_handshake(handshake, peer.host)
            for _ in range(0 if refusal is None else _CLOSE_LOOP_ITERATIONS):
                # Wait until the evicted connection has released its descriptor. Otherwise a burst
                # of connections would use up the descriptors that are reserved for logs.
                await asyncio.sleep(0)

    def _track_handshake(self, handshake: PendingHandshake, address: str | None) -> None:
        """Count the handshake for `address`, or stop counting it if `address` is None."""
        if self._has_handshakes:
            self._descriptors.set_handshake_address(handshake, address)
        if address is None:
            self._handshakes.discard(handshake)
        else:
            self._handshakes.add(handshake, address)

    def _warn(self, peer: Address, what: str) -> None:
        client = f"client at {peer} on listener {self._listener_name}:"
        self._client_log.warning(peer.host, client, what)

    async def _run_handshake(
        self, handshake: PendingHandshake, client: socket.socket, peer: Address
    ) -> None:
        """Read the PROXY header and do the TLS handshake, as far as the listener uses them."""
        loop = asyncio.get_running_loop()
        seconds_left = HANDSHAKE_SECONDS_MAX
        try:
            with contextlib.ExitStack() as undo:
                undo.callback(client.close)
                client.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                if is_trusted(peer.host, self._proxies):
                    async with asyncio.timeout(HANDSHAKE_SECONDS_MAX):
                        peer = await read_client_address(client) or peer
                    self._track_handshake(handshake, peer.host)
                elif self._context is not None:
                    deadline = loop.time() + HANDSHAKE_SECONDS_MAX
                    async with asyncio.timeout_at(deadline):
                        await reject_unexpected_header(client)
                    seconds_left = max(deadline - loop.time(), 0.001)
                undo.pop_all()
            context = None if self._context is None else self._context()
            make_protocol = partial(self._make_protocol, peer)
            await accept_tls(make_protocol, client, context, seconds_left)
        except DecodeError as error:
            self._warn(peer, f"refused: {error}")
        except (ssl.SSLError, ssl.CertificateError) as error:
            self._warn(peer, f"the TLS handshake failed: {handshake_failure_reason(error)}")
        except OSError as error:
            # Load balancers connect and disconnect to check whether the port is open.
            logger.debug("client at %s left before its connection was ready: %s", peer, error)
        except Exception:
            logger.exception("client at %s: accepting the connection failed unexpectedly", peer)
        finally:
            self._track_handshake(handshake, None)


def _close(listening: socket.socket, _: asyncio.Future[Any]) -> None:
    listening.close()


_HANDSHAKE_FAILURE_REASONS: Final = {
    "HTTP_REQUEST": "the client speaks HTTP without TLS",
    "WRONG_VERSION_NUMBER": "the client does not speak TLS; set its security.protocol to SSL or "
    "SASL_SSL",
    "PEER_DID_NOT_RETURN_A_CERTIFICATE": "the client sent no certificate, and ssl.client.auth is "
    "required",
    "CERTIFICATE_VERIFY_FAILED": "the client's certificate has expired, or no authority of "
    "ssl.ca.location has signed it",
    "TLSV1_ALERT_UNKNOWN_CA": "the client does not trust the certificate of this node",
    "UNSUPPORTED_PROTOCOL": "the client offers no version of ssl.enabled.protocols",
    "NO_SHARED_CIPHER": "the client offers no suite of ssl.cipher.suites that fits the certificate",
}


def handshake_failure_reason(error: Exception) -> str:
    """Return why the handshake failed.

    Common failures get an explanation for the client's operator, and others get OpenSSL's message.
    """
    return _HANDSHAKE_FAILURE_REASONS.get(getattr(error, "reason", None) or "", str(error))
