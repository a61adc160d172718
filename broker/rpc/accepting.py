"""Accepts the connections of the internal listener, the port on which nodes call each other.

A caller that has not finished its TLS handshake can occupy only a little memory, for a short time.
"""

from __future__ import annotations

import asyncio
import errno
import logging
import os
import socket
import ssl
from collections import Counter
from collections.abc import Callable
from functools import partial
from typing import Final

from broker.ports.connecting import PendingConnection
from broker.ports.listening import BacklogAcceptor, hosts_to_bind
from controller.callers import RefusalLog
from controller.channels import HANDSHAKE_MS_MAX
from ottla.core.addresses import Address

logger = logging.getLogger(__name__)

HANDSHAKES_MAX: Final = 128
"""The most handshakes that may be unfinished at once. Each takes up to 100 KB of memory."""
HANDSHAKE_SECONDS_MAX: Final = HANDSHAKE_MS_MAX / 1000
TLS_HANDSHAKE_FIRST_BYTE: Final = b"\x16"
"""The first byte of a TLS connection (RFC 8446, 5.1)."""
_BACKLOG: Final = 128
_OUT_OF_RESOURCES_ERRNOS: Final = frozenset(
    {errno.EMFILE, errno.ENFILE, errno.ENOBUFS, errno.ENOMEM}
)
_ACCEPT_RETRY_SECONDS: Final = 1.0
"""The pause after an accept that failed because the system lacks descriptors or memory."""

_TLS_ERROR_TEXTS: Final = {
    "CERTIFICATE_VERIFY_FAILED": "its certificate has expired, or no authority of "
    "internal.ssl.ca.location has signed it",
    "HTTP_REQUEST": "it does not use TLS",
    "PEER_DID_NOT_RETURN_A_CERTIFICATE": "it shows no certificate",
    "TLSV1_ALERT_UNKNOWN_CA": "it does not trust the certificate of this node",
    "WRONG_VERSION_NUMBER": "it does not use TLS",
}


class Acceptor:
    """Accepts connections, and runs their TLS handshakes.

    With TLS, a caller is unauthenticated until its handshake ends. Until then the node keeps only
    its socket and OpenSSL's state, and creates no `Http2Connection`. Both the number and the
    duration of unfinished handshakes are limited. When too many are unfinished, the address with
    the most of them loses its oldest one. A host that floods the port therefore cannot keep other
    machines out.

    `make_protocol` is called with the caller's host when a connection is ready: with TLS, after the
    handshake.
    """

    def __init__(self, make_protocol: Callable[[str], asyncio.BufferedProtocol]) -> None:
        self.tls: ssl.SSLContext | None = None
        """The TLS context for new connections, or None for plaintext."""
        self.accepts_plaintext = False
        """Whether callers may also connect without TLS, because the cluster is migrating to TLS."""
        self._make_protocol = make_protocol
        self._accept_tasks: list[asyncio.Task[None]] = []
        self._pending_handshakes: dict[asyncio.Task[None], str] = {}
        """Each handshake with the caller's address, the oldest first."""
        self._refusals = RefusalLog(logger)
        self.port = 0

    async def start(self, host: str, port: int) -> None:
        """Begin to listen. Port 0 chooses a free port. Raises OSError if the address is
        unavailable.
        """
        loop = asyncio.get_running_loop()
        hosts = await hosts_to_bind(host)
        bound = await loop.create_server(asyncio.Protocol, hosts, port, start_serving=False)
        # Closing the asyncio server closes its sockets, so duplicate them first.
        sockets = [socket.socket(fileno=os.dup(listening.fileno())) for listening in bound.sockets]
        bound.close()
        try:
            for listening in sockets:
                listening.setblocking(False)
                listening.listen(_BACKLOG)
        except OSError:
            for listening in sockets:
                listening.close()
            raise
        self.port = sockets[0].getsockname()[1]
        self._accept_tasks = [loop.create_task(self._accept(listening)) for listening in sockets]

    async def close(self) -> None:
        """Accept no more connections, and end unfinished handshakes."""
        await _cancel_all(self._accept_tasks)
        await _cancel_all([*self._pending_handshakes])

    async def _accept(self, listening: socket.socket) -> None:
        loop = asyncio.get_running_loop()
        backlog = BacklogAcceptor(listening)
        with listening:
            while True:
                try:
                    caller, name = await backlog.accept()
                except OSError as error:
                    # Any other error concerns one caller, which may have gone already.
                    is_exhausted = error.errno in _OUT_OF_RESOURCES_ERRNOS
                    if is_exhausted:
                        logger.error("the internal listener cannot accept connections: %s", error)
                    await asyncio.sleep(_ACCEPT_RETRY_SECONDS if is_exhausted else 0)
                    continue
                if self.tls is not None and len(self._pending_handshakes) >= HANDSHAKES_MAX:
                    self._cancel_oldest_handshake()
                task = loop.create_task(self._connect(caller, Address(str(name[0]), int(name[1]))))
                self._pending_handshakes[task] = str(name[0])
                task.add_done_callback(lambda ended: self._pending_handshakes.pop(ended, None))
                if len(self._pending_handshakes) >= HANDSHAKES_MAX:
                    # Let the new task start. If it were cancelled before that, its socket would
                    # stay open.
                    await asyncio.sleep(0)

    def _cancel_oldest_handshake(self) -> None:
        """Cancel the oldest handshake of the address that has the most unfinished ones."""
        (busiest, _), *_ = Counter(self._pending_handshakes.values()).most_common(1)
        oldest = next(task for task, host in self._pending_handshakes.items() if host == busiest)
        oldest.cancel()
        del self._pending_handshakes[oldest]

    async def _connect(self, caller: socket.socket, address: Address) -> None:
        """Run the TLS handshake, if any, and connect the protocol. A failure is only logged."""
        loop = asyncio.get_running_loop()
        tls = self.tls
        make_protocol = partial(self._make_protocol, address.host)
        try:
            if self.accepts_plaintext and not await _begins_with_tls(caller):
                tls = None
            with PendingConnection(make_protocol) as pending:
                await loop.connect_accepted_socket(
                    lambda: pending,
                    caller,
                    ssl=tls,
                    ssl_handshake_timeout=HANDSHAKE_SECONDS_MAX if tls else None,
                )
        except ssl.SSLError as error:
            fault = _TLS_ERROR_TEXTS.get(error.reason or "", f"the TLS handshake failed: {error}")
            self._refusals.warn(str(address), fault)
        except OSError as error:
            # Controllers connect and disconnect to see whether a broker's process lives.
            logger.debug("%s did not finish the TLS handshake: %s", address, error)


async def _cancel_all(tasks: list[asyncio.Task[None]]) -> None:
    if tasks:
        await asyncio.sleep(0)  # a task that is cancelled before it begins leaves its socket open
        for task in tasks:
            task.cancel()
        await asyncio.wait(tasks)


def _wake(waiting: asyncio.Future[None]) -> None:
    if not waiting.done():
        waiting.set_result(None)


async def _begins_with_tls(caller: socket.socket) -> bool:
    """Return whether the caller begins a TLS handshake, without consuming any bytes.

    Raises TimeoutError if the caller sends nothing in time.
    """
    loop = asyncio.get_running_loop()
    readable = loop.create_future()
    loop.add_reader(caller, _wake, readable)
    try:
        async with asyncio.timeout(HANDSHAKE_SECONDS_MAX):
            await readable
        return caller.recv(1, socket.MSG_PEEK) == TLS_HANDSHAKE_FIRST_BYTE
    except BaseException:
        caller.close()
        raise
    finally:
        loop.remove_reader(caller)
