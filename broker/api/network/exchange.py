"""The state of a request from its dispatch until its response is encoded.

An `Exchange` is one request. Similar requests of one connection share a `Route`, and all requests
of one API share an `ApiEntry`.

A request's *reply* is whatever its handler returned: the response, or an awaitable of it. The
*generated codec* is the general message classes, which the fast paths of Produce and Fetch bypass.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from dataclasses import dataclass
from struct import Struct
from time import perf_counter_ns
from typing import Any, Final, TypeAlias

from broker.api import resolved
from broker.api.handlers.spec import CloseConnection, EncodedResponse, HandlerSpec, RequestContext
from broker.api.network.accounts import OwnerInFlightBudget
from broker.api.network.needs import AnyRequest
from broker.api.network.pending import CapturedException
from broker.api.security.permissions import AccessCheck
from broker.api.security.session import Session
from ottla.core.errors import InvariantError
from ottla.core.system.logs import request_fields
from storage.process.direct_future import DirectFuture
from storage.process.measures import DurationHistogram
lazy from broker.api.handlers.fetch_reader import FetchReader

CLIENT_ID_LENGTH_POSITION: Final = 8
_CLASSIC_RESPONSE_HEADER_STRUCT: Final = Struct(">ii")
_FLEXIBLE_RESPONSE_HEADER_STRUCT: Final = Struct(">iix")


MessageType: TypeAlias = Any
"""The generated class of a request or a response. Its fields differ from API to API."""
ExchangeReply: TypeAlias = Any
"""A message, an EncodedResponse or its bytes, None for no response, an awaitable, or an exception.
The alias is `Any` because the hot path tests `__class__` for speed, and type checkers do not narrow
a union on that test.
"""


@dataclass(frozen=True, slots=True)
class ApiEntry:
    """An API that was requested, with the properties of its versions that dispatch needs."""

    spec: HandlerSpec
    request_type: MessageType
    response_type: MessageType
    is_flexible_request_by_version: tuple[bool, ...]
    """Whether the request header ends with tagged fields, by version."""
    is_flexible_response_by_version: tuple[bool, ...]
    has_error_code: bool
    """Whether the response has an error code for the whole request."""
    access_checks: tuple[tuple[AccessCheck, ...], ...]
    """The authorization checks of a request, by version."""
    requests: list[int]
    """How many requests were received, by version."""
    durations: DurationHistogram
    """Times from the dispatch of a request until its response is encoded."""
    is_forwarded: bool
    """Whether the controller makes the changes that the request asks for."""
    needs_controller: bool
    """Whether the request needs the controller at all."""


class Route:
    """The cached result of decoding a request header: which handler serves the request, and how.

    It applies to all requests of a connection with the same API, version and client id, whose
    headers differ only in the correlation id. The session keeps its routes until the client
    authenticates or changes its client id. `resolved.invalidate` makes the routes of all sessions
    stale.
    """

    __slots__ = (
        "_generation",
        "_header_end",
        "api_entry",
        "client_id",
        "direct",
        "has_quota",
        "header_bytes",
        "is_logged",
        "reader",
        "response_header",
        "session",
        "version",
    )

    def __init__(
        self, session: Session, api_entry: ApiEntry, version: int, header: memoryview
    ) -> None:
        self.session = session
        self.api_entry = api_entry
        self.version = version
        self.client_id = session.client_id
        self.header_bytes = len(header)
        self._header_end = header[CLIENT_ID_LENGTH_POSITION:].tobytes()
        # A process-wide counter that changes when rights, quotas or log levels change.
        self._generation = resolved.generation
        is_flexible = (
            0 <= version < len(api_entry.is_flexible_response_by_version)
            and api_entry.is_flexible_response_by_version[version]
        )
        self.response_header = (
            _FLEXIBLE_RESPONSE_HEADER_STRUCT if is_flexible else _CLASSIC_RESPONSE_HEADER_STRUCT
        )
        """Packs the response's size and correlation id.

        For an unsupported version, it is the header without tagged fields.
        """
        self.direct: Callable[[Route, int], Any] | None = None
        """The class that serves the usual request without the generated codec: `DirectProduce` or
        `DirectFetch`. Their modules import this one, so the annotation cannot name them.
        """
        self.has_quota = False
        """Whether the size or the time of a request counts against a quota."""
        self.is_logged = False
        self.reader: FetchReader | None = None
        """The client's rights and options as computed for its latest Fetch, for reuse by the next.
        """

    def matches(self, frame: memoryview, start: int, end: int) -> bool:
        """Return whether this route is current, and the request in `frame[start:end]` has its
        header.
        """
        header_end = frame[start + CLIENT_ID_LENGTH_POSITION : min(start + self.header_bytes, end)]
        return header_end == self._header_end and self._generation == resolved.generation

    def context(self, correlation_id: int) -> RequestContext:
        key = self.api_entry.spec.api_key
        return RequestContext(key, self.version, correlation_id, self.client_id, self.session)


class Exchange:
    """One request in progress, and its reply. The class attributes are defaults, for speed."""

    request: AnyRequest = None
    reply: ExchangeReply = None
    is_done = False
    """Whether `reply` is final. After a wait it can also be an exception."""
    on_done: Callable[[Exchange], object] | None = None
    """Called when the exchange completes.

    The call is synchronous, so it may run in the middle of unrelated code, such as the advance of a
    high watermark.
    """
    is_error_counted = False
    """Whether the metrics have counted the request's error."""
    throttle_ms = 0
    """How long the client has to pause because of its quotas."""
    account: OwnerInFlightBudget | None = None
    request_bytes = 0
    """The connection may set `account` and `request_bytes` if the response has to wait."""
    _future: asyncio.Future[ExchangeReply] | None = None

    def __init__(self, route: Route, correlation_id: int) -> None:
        self.route = route
        self.correlation_id = correlation_id
        self.started_ns = perf_counter_ns()

    def context(self) -> RequestContext:
        return self.route.context(self.correlation_id)

    def body_with_throttle_time(self) -> bytes:
        """Return `reply` with `throttle_ms` in it. Only an exchange that encodes its own response
        implements this.
        """
        raise InvariantError("this exchange has no bytes as its reply")

    @property
    def has_response(self) -> bool:
        """Whether `reply` is final and not an awaitable. None is final: no response is sent."""
        kind = self.reply.__class__
        return (
            kind is self.route.api_entry.response_type
            or kind is EncodedResponse
            or self.reply is None
        )

    def complete(self, reply: ExchangeReply) -> None:
        """Store the final reply, and call `on_done`."""
        self.reply, self.is_done = reply, True
        if self.on_done is not None:
            self.on_done(self)

    def wait_for(self, future: asyncio.Future[ExchangeReply]) -> None:
        """Complete this exchange with the outcome of `future`, but never before this method
        returns.
        """
        self.reply, self._future = None, future
        if isinstance(future, DirectFuture) and not future.done():
            # A `DirectFuture` calls this at once, and not in the next iteration of the loop.
            future.on_done = self._on_future_done
        else:
            future.add_done_callback(self._on_future_done)

    def _on_future_done(self, future: asyncio.Future[ExchangeReply]) -> None:
        self._future = None
        if future.cancelled():
            # Only a node that shuts down cancels requests. The peer sees a closed connection.
            self.complete(CloseConnection("the request was cancelled by the shutdown"))
        elif (error := future.exception()) is not None:
            self.complete(error)
        else:
            reply = future.result()
            # A handler's task returns its exception wrapped in `CapturedException` (pending.py).
            self.complete(reply.error if reply.__class__ is CapturedException else reply)

    def expire_fetch_wait(self) -> None:
        """Let a Fetch respond as if its `max_wait_ms` had expired."""
        if (expire := self.route.session.expire_fetch) is not None:
            expire()

    def cancel(self) -> None:
        """Stop waiting, since nobody reads the response. `on_done` is still called.

        A plain future is cancelled. A handler's task is not, because it must not stop with its work
        half done.
        """
        if self._future is not None and not isinstance(self._future, asyncio.Task):
            self._future.cancel()

    def log_fields(self) -> dict[str, Any]:
        """Return the fields of a log line about this request."""
        return request_fields(
            self.route.session.connection_id,
            self.correlation_id,
            self.route.client_id,
            self.route.api_entry.spec.api_key.name,
            self.route.version,
        )
