"""A request, from its dispatch until its response is encoded."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from dataclasses import dataclass
from time import perf_counter_ns
from typing import Any

from broker.api.handlers.spec import CloseConnection, EncodedResponse, HandlerSpec
from broker.api.network.accounts import OwnerAccount
from broker.api.network.pending import Failed
from broker.api.security.permissions import AccessCheck
from broker.api.security.session import Session
from broker.common.direct_future import DirectFuture
from broker.common.measures import Durations
from ottla.core.logs import request_fields


@dataclass(frozen=True, slots=True)
class Row:
    """An API that was requested, with the properties of its versions that dispatch needs."""

    spec: HandlerSpec
    request_type: Any
    response_type: Any
    flexible_request: tuple[bool, ...]
    """By version: whether the request header ends with tagged fields."""
    flexible_response: tuple[bool, ...]
    has_error_code: bool
    """Whether the response has an error code for the whole request."""
    access_checks: tuple[tuple[AccessCheck, ...], ...]
    """By version: what the authorizer is asked about a request."""
    requests: list[int]
    """How many requests were received, by version."""
    durations: Durations
    """Times from the dispatch of a request until its response is encoded."""
    is_forwarded: bool
    """Whether the controller makes the changes that the request asks for."""


class Exchange:
    """One request, and what its response needs."""

    __slots__ = (
        "_future",
        "account",
        "correlation_id",
        "is_counted",
        "is_done",
        "on_done",
        "reply",
        "request",
        "request_bytes",
        "row",
        "session",
        "started_ns",
        "throttle_ms",
        "version",
    )
    account: OwnerAccount
    request_bytes: int
    """The connection sets these two if the response has to wait."""
    _future: asyncio.Future[Any] | None

    def __init__(
        self,
        session: Session,
        row: Row,
        version: int,
        correlation_id: int,
        request: Any,
        reply: Any,
    ) -> None:
        self.session = session
        self.row = row
        self.started_ns = perf_counter_ns()
        self.is_counted = False  # as an error
        self.version = version
        self.correlation_id = correlation_id
        self.request = request
        self.reply = reply
        """A message, an EncodedResponse or its bytes, None for no response, or an awaitable."""
        self.is_done = False
        """Whether `reply` is final. After a wait it can also be an exception."""
        self.on_done: Callable[[Exchange], object] | None = None
        """May run in the middle of other work, as that of a DirectFuture."""
        self.throttle_ms = 0
        """How long the client has to pause because of its quotas."""

    @property
    def has_response(self) -> bool:
        kind = self.reply.__class__
        return kind is self.row.response_type or kind is EncodedResponse or self.reply is None

    def complete(self, reply: Any) -> None:
        self.reply, self.is_done = reply, True
        if self.on_done is not None:
            self.on_done(self)

    def wait_for(self, future: asyncio.Future[Any]) -> None:
        """Complete this exchange with the outcome of `future`, at the earliest after the return."""
        self.reply, self._future = None, future
        if isinstance(future, DirectFuture) and not future.done():
            future.on_done = self._on_future_done
        else:
            future.add_done_callback(self._on_future_done)

    def _on_future_done(self, future: asyncio.Future[Any]) -> None:
        self._future = None
        if future.cancelled():
            # Only a node that shuts down cancels requests. The peer sees a closed connection.
            self.complete(CloseConnection("the request was cancelled by the shutdown"))
        elif (error := future.exception()) is not None:
            self.complete(error)
        else:
            reply = future.result()
            self.complete(reply.error if reply.__class__ is Failed else reply)

    def cancel(self) -> None:
        """Stop waiting, since nobody reads the response. `on_done` is still called.

        A task runs to its end, since half of its work is of no use.
        """
        if self._future is not None and not isinstance(self._future, asyncio.Task):
            self._future.cancel()

    def log_fields(self) -> dict[str, Any]:
        """The fields of a log line about this request."""
        return request_fields(
            self.session.connection_id,
            self.correlation_id,
            self.session.client_id,
            self.row.spec.api_key.name,
            self.version,
        )
