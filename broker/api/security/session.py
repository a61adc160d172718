"""The state of one client connection: who the client is, and the data cached for its requests.

A `Session` is unrelated to Kafka's fetch sessions and group sessions. *Groups* here are groups of
users, as ACLs refer to them.
"""

from __future__ import annotations

import itertools
from collections import defaultdict
from collections.abc import Callable
from typing import Any, Final, TypeAlias
lazy import asyncio

from broker.api.quotas.client_quotas import quota_client_of
from broker.api.quotas.table import QuotaClient
from broker.api.security.access import Operation, ResourceType
from broker.ports.addresses import Address
lazy from broker.api.security.sasl.authentication import Authentication
lazy from ottla.core.security.authorization import ClientRules

ANONYMOUS: Final = "User:ANONYMOUS"
"""The principal of a client that did not authenticate."""
OperationAndResourceType: TypeAlias = tuple[Operation, ResourceType]
"""An operation and a resource type: a right without the name of the resource."""
_connection_numbers: Final = itertools.count()


def client_log_label(client_id: str | None, host: str, port: int) -> str:
    """Return a client as log lines name it: ``client 'billing' at 10.0.0.7:51234``."""
    name = f"client {client_id!r}" if client_id else "client"
    return f"{name} at {Address(host, port)}"


def _ignore(what: str) -> None:
    """Do nothing, because a session without a connection has nothing to log or to end."""


class CachedAccessDecisions:
    """The cached access decisions for clients with the same principal, address and groups."""

    __slots__ = (
        "__weakref__",
        "allowed",
        "any_allowed",
        "denied",
        "fingerprint",
        "groups",
        "host",
        "prefixes",
        "principal",
        "rules",
    )

    def __init__(self, principal: str, host: str, groups: frozenset[str] = frozenset()) -> None:
        self.principal = principal
        self.host = host
        self.groups = groups
        """The groups that the client's token names, as in `Session.groups`."""
        self.rules: ClientRules | None = None
        """The client's ACL rules. None from a change of ACLs or groups until the next decision."""
        self.allowed: defaultdict[OperationAndResourceType, set[str]] = defaultdict(set)
        """The names of the resources to which access was allowed, by operation and type."""
        self.denied: defaultdict[OperationAndResourceType, set[str]] = defaultdict(set)
        self.any_allowed: dict[OperationAndResourceType, bool] = {}
        self.prefixes: dict[ResourceType, tuple[str, ...]] = {}
        """The results of `ClientRules.allowed_prefixes`."""
        self.fingerprint: bytes | None = None
        """The result of `Authorizer.rights_fingerprint`, or None if it is not computed yet."""

    def forget(self) -> None:
        self.rules = self.fingerprint = None
        self.allowed.clear()
        self.denied.clear()
        self.any_allowed.clear()
        self.prefixes.clear()


class Session:
    """The identity and the state of one client connection.

    A connection has one session from its first byte to its last. Dispatch and handlers share it.
    Only `authenticate` changes the principal. Requests of one connection may carry different client
    ids, so a handler uses the id of its request and not the latest one.
    """

    __slots__ = (
        "_quota_client",
        "_quota_client_id",
        "_waits",
        "busy",
        "by_token",
        "bytes_in",
        "bytes_out",
        "client_id",
        "client_software",
        "connection_id",
        "end",
        "errors",
        "expire_fetch",
        "expires_ms",
        "groups",
        "has_client_disconnected",
        "host",
        "is_pooled",
        "listener_name",
        "mechanism",
        "metadata_repeats",
        "metadata_requested_ms",
        "new_connections",
        "number",
        "on_close",
        "port",
        "principal",
        "requests",
        "rights",
        "routes",
        "sasl",
        "take_throttled_ms",
        "used_ns",
        "uses_tls",
        "warn",
    )

    def __init__(self, connection_id: str, listener_name: str, host: str = "") -> None:
        self.connection_id = connection_id
        self.number = next(_connection_numbers)
        """The connection's number. A later connection has a higher number, on any listener."""
        self.is_pooled = False
        """Whether the listener's settings say that a proxy pools its connections."""
        self.listener_name = listener_name
        self.host = host
        self.port = 0
        self.uses_tls = False
        self.busy: asyncio.Future[None] | None = None
        """A future for a request whose work continues in later turns of the event loop.

        Until it is done, the connection serves no other request, and keeps the request's bytes.
        """
        self.expire_fetch: Callable[[], None] | None = None
        """Ends the wait of the Fetch that is being served. None if there is no such Fetch."""
        self._waits: tuple[asyncio.Future[Any], ...] | None = ()
        """The futures to cancel when the connection closes, or None once it is closed."""
        self.principal = ANONYMOUS
        """The client's principal in the form ``type:name``, as ACLs name it."""
        self.groups: frozenset[str] = frozenset()
        """The groups that the client's token names, without ``Group:``. The authorizer adds the
        groups that the cluster assigns to the principal."""
        self.mechanism: str | None = None
        """How the client proved its principal, or None if it did not authenticate."""
        self.by_token = False
        """Whether the client authenticated with a delegation token."""
        self.expires_ms: int | None = None
        """The monotonic time by which the client must authenticate again, or None for never."""
        self.sasl: Authentication | None = None
        """The state of the client's SASL authentication, or None if its listener has no SASL."""
        self.warn: Callable[[str], None] = _ignore
        """Logs a mistake of the client, at most once a minute. The connection sets this field."""
        self.end: Callable[[str], None] = _ignore
        """Logs the given reason, and closes the connection after the waiting responses.

        No further request is served. The connection sets this field.
        """
        self.has_client_disconnected: Callable[[], bool] = bool
        """Returns whether the client has closed its connection, even if the event loop has not
        noticed that yet.
        """
        self.on_close: Callable[[str], None] | None = None
        """Is called with the connection id when the connection closes, to end share sessions."""
        self.client_software = ""
        """The client's ``name/version`` from ApiVersions, or empty if the client sent none."""
        self.client_id: str | None = None
        """The client id of the latest request."""
        self.metadata_repeats = 0
        self.metadata_requested_ms = 0
        """The time of the last Metadata request which suggested that the client is stuck in a retry
        loop (discovery/referral.py).

        `metadata_repeats` counts such requests while they follow each other closely.
        """
        self.routes: dict[int, Any] = {}
        """The dispatcher's cached `Route` objects (decoded request headers with their handlers), by
        API and version. They are valid for the current principal and client id.
        """
        # These counters hold what `UsageTracker` has not collected yet.
        self.new_connections = 0
        self.requests = 0
        self.errors = 0
        self.bytes_in = 0
        self.bytes_out = 0
        self.used_ns = 0
        """The event loop's time for this client."""
        self.take_throttled_ms: Callable[[], float] = float
        """Returns how long quotas have paused the connection since the last call."""
        self.rights: CachedAccessDecisions | None = None
        """The authorizer's cached decisions for this client. Only the authorizer uses them."""
        self._quota_client: QuotaClient | None = None
        self._quota_client_id: str | None = None

    def __str__(self) -> str:
        client = client_log_label(self.client_id, self.host, self.port)
        return f"connection {self.connection_id} ({self.listener_name}, {client})"

    def authenticate(
        self,
        principal: str,
        mechanism: str,
        expires_ms: int | None,
        *,
        by_token: bool = False,
        groups: frozenset[str] = frozenset(),
    ) -> None:
        """Record that the client proved to be `principal`. `groups` replace any earlier groups."""
        self.by_token = by_token
        self.principal = principal
        self.groups = groups
        self.mechanism = mechanism
        self.expires_ms = expires_ms
        self.rights = None
        self._quota_client = None
        self.routes.clear()

    def cap_wait_at_login_expiry(self, wait_ms: int, now_ms: int) -> int:
        """Limit a request's wait for records, since none may be sent after the login expires."""
        return wait_ms if self.expires_ms is None else min(wait_ms, self.expires_ms - now_ms)

    def cancel_on_close(self, future: asyncio.Future[Any]) -> None:
        """Cancel `future` when the connection closes, or at once if it is closed."""
        if self._waits is None:
            future.cancel()
        else:
            self._waits = (*(wait for wait in self._waits if not wait.done()), future)

    def close(self) -> None:
        """Cancel the session's waits and call `on_close`, once the connection has closed."""
        self.routes.clear()  # break the reference cycle with each route
        waits, self._waits = self._waits, None
        for future in waits or ():
            future.cancel()
        if self.on_close is not None:
            self.on_close(self.connection_id)

    def quota_client(self, client_id: str | None) -> QuotaClient:
        """Return the client whose quotas apply to a request with this client id."""
        client = self._quota_client
        if client is None or client_id != self._quota_client_id:
            client = self._quota_client = quota_client_of(self.principal, client_id)
            self._quota_client_id = client_id
        return client
