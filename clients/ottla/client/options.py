"""The options that Producer, Consumer and Admin share."""

from __future__ import annotations

import ssl
from collections.abc import Callable
from dataclasses import dataclass, field

from ottla.client.network import Network, SocketNetwork
from ottla.client.security import Security
from ottla.core.clock import Clock, SystemClock
from ottla.core.errors import ConfigError

DEFAULT_BOOTSTRAP = "127.0.0.1:9092"
CONNECT_TIMEOUT_MS = 3_000
REQUEST_TIMEOUT_MS = 10_000
BACKOFF_MS_MIN = 20
BACKOFF_MS_MAX = 1_000


def ignore(_: str) -> None:
    """Do nothing. This is the default of `on_retry`."""


@dataclass(frozen=True, slots=True)
class ClientOptions:
    """Time limits, the client's id, its user, and its access to network and clock.

    `timeout_ms` is the deadline of one operation with all its retries. One request waits at most
    `request_timeout_ms`, so that time remains to ask another broker if one hangs. `on_retry` is
    called with a message at every retry. `security` has the user or the token; `network` has the
    TLS context.
    """

    client_id: str = "ottla"
    timeout_ms: int = 30_000
    request_timeout_ms: int = REQUEST_TIMEOUT_MS
    connect_timeout_ms: int = CONNECT_TIMEOUT_MS
    on_retry: Callable[[str], None] = ignore
    network: Network = field(default_factory=SocketNetwork)
    clock: Clock = field(default_factory=SystemClock)
    security: Security | None = None

    @classmethod
    def make(
        cls,
        timeout_seconds: float,
        ssl_context: ssl.SSLContext | None = None,
        on_retry: Callable[[str], None] = ignore,
        security: Security | None = None,
    ) -> ClientOptions:
        """Return options for the real network. No step may take longer than the whole deadline.

        Raises ConfigError if `ssl_context` and `security` both have a TLS context.
        """
        if security is not None and security.tls:
            if ssl_context is not None:
                raise ConfigError("use either ssl_context or the tls of security")
            ssl_context = security.ssl_context()
        timeout_ms = max(1, round(timeout_seconds * 1000))
        return cls(
            timeout_ms=timeout_ms,
            request_timeout_ms=min(REQUEST_TIMEOUT_MS, timeout_ms),
            connect_timeout_ms=min(CONNECT_TIMEOUT_MS, timeout_ms),
            on_retry=on_retry,
            network=SocketNetwork(ssl_context),
            security=security,
        )
