"""Decode the header of a request, and find its handler.

Request header (KIP-482 for version 2):

    api_key int16 · api_version int16 · correlation_id int32
    client_id       nullable string with an int16 length, in version 2 too
    tagged fields   only in version 2: count, then (tag, size, bytes), all unsigned varints

A header is decoded once per connection. The result, which includes the handler and the quota and
logging decisions, is cached as a `Route` for later requests with the same header. Unknown tagged
fields are skipped.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import replace
from functools import partial
from struct import Struct
from typing import Final, NamedTuple, TypeAlias

from broker.api import resolved
from broker.api.fetching import wire
from broker.api.handlers import fetch, produce
from broker.api.handlers.spec import (
    Handler,
    HandlerSpec,
    Reply,
    RequestContext,
    Response,
)
from broker.api.network import direct_produce
from broker.api.network.direct_fetch import DirectFetch
from broker.api.network.direct_produce import DirectProduce
from broker.api.network.exchange import ApiEntry, Route
from broker.api.network.needs import REQUIRED_CONFIRMATION_BY_API, AnyRequest, RequiredConfirmation
from broker.api.network.usage_tracker import usage_tracker
from broker.api.quotas.client_quotas import ClientQuotas
from broker.api.quotas.table import QuotaKind
from broker.api.security.forwarded import FORWARDED_APIS
from broker.api.security.permissions import access_checks
from broker.api.security.session import Session
from ottla.core import checked
from ottla.core.errors import DecodeError
from ottla.protocol.api import ApiKey, api_spec, request_header_version, response_header_version
from storage.process.measures import DurationHistogram
lazy from broker.api.audit.audit import Audit
lazy from broker.api.handlers.services import BrokerServices

_REQUEST_HEADER_STRUCT: Final = Struct(">hhih")
CLIENT_ID_POSITION: Final = 10
_HEADER_TAGGED_FIELDS_MAX: Final = 64
_CACHED_ROUTES_MAX: Final = 16
_ROUTED_HEADER_BYTES_MAX: Final = 512
"""A session keeps at most _CACHED_ROUTES_MAX routes, and no route for a header that is longer than
this.
"""

Interceptor: TypeAlias = Callable[
    [HandlerSpec, "BrokerServices", RequestContext, AnyRequest], Reply[Response]
]
"""Serves a request in place of the handler whose spec it receives."""


class RequestCount(NamedTuple):
    """How many requests of one API version the broker has received."""

    api_key: ApiKey
    version: int
    total: int


class Router:
    """Owns the table of handlers, with an `ApiEntry` for each API that was requested.

    A handler is loaded at its first request. While `request_logger` is enabled for DEBUG, new
    routes log each request.
    """

    def __init__(
        self,
        handlers: Sequence[Handler],
        services: BrokerServices,
        quotas: ClientQuotas | None,
        audit: Audit | None,
        *,
        request_logger: logging.Logger,
    ) -> None:
        self._services = services
        self._quotas = quotas
        self._audit = audit
        self._request_logger = request_logger
        self._handlers = {int(handler.api_key): handler for handler in handlers}
        self._entries: dict[int, ApiEntry] = {}
        self._intercepted: dict[int, ApiEntry] = {}  # the original entries of the intercepted APIs
        self._fetch_entry: ApiEntry | None = None
        resolved.invalidate()  # a route refers to the entries of one router

    def has_handler(self, api_key: int) -> bool:
        return api_key in self._handlers

    def intercept(
        self,
        api_keys: Iterable[int],
        serve: Interceptor,
    ) -> None:
        """Call `serve` in place of the handlers of these APIs, and undo any earlier interception.

        Tests use this to inject faults.
        """
        self._entries |= self._intercepted
        self._intercepted = {
            key: self._entries.get(key) or self._load_entry(key)
            for key in api_keys
            if key in self._handlers
        }
        for key, entry in self._intercepted.items():
            self._entries[key] = replace(
                entry, spec=replace(entry.spec, handle=partial(serve, entry.spec))
            )
        resolved.invalidate()

    def requests(self) -> Iterator[RequestCount]:
        """Yield the number of requests for each API version that was requested."""
        for entry in self._entries.values():
            for version, count in enumerate(entry.requests):
                if count:
                    yield RequestCount(entry.spec.api_key, version, count)

    def durations(self) -> Iterator[tuple[ApiKey, DurationHistogram]]:
        """Yield how long requests took, for each API that was requested. Requests without a
        response (Produce with acks=0) are not included.
        """
        for entry in self._entries.values():
            if entry.durations.total_ns:
                yield entry.spec.api_key, entry.durations

    def resolve(self, session: Session, kind: int, request: memoryview) -> Route:
        """Decode a header, and decide how this connection's requests with it are served.

        `kind` is the API key and the version as one number. The session caches the route under it.
        """
        key, version, _, _ = _REQUEST_HEADER_STRUCT.unpack_from(request)
        entry = self._entries.get(key) or self._load_entry(key)
        body_position = _read_client_id(session, request)
        if not entry.spec.min_version <= version <= entry.spec.max_version:
            return Route(session, entry, version, request[:body_position])
        if entry.is_flexible_request_by_version[version]:
            body_position = _skip_tags(request, body_position, len(request))
        route = Route(session, entry, version, request[:body_position])
        route.is_logged = self._request_logger.isEnabledFor(logging.DEBUG)
        route.direct = self._fast_path_exchange_type(route)
        route.has_quota = self._has_quota(route)
        if len(session.routes) >= _CACHED_ROUTES_MAX:
            session.routes.clear()
        if body_position <= _ROUTED_HEADER_BYTES_MAX:
            session.routes[kind] = route
        return route

    def compare(self, route: Route) -> None:
        """Check that a cached route equals a freshly computed one.

        This is called only while `checked.is_on`, a mode that verifies caches.
        """
        checked.compare(
            route.session, id(route.api_entry), id(self._entries[route.api_entry.spec.api_key])
        )
        checked.compare(
            route.session, route.is_logged, self._request_logger.isEnabledFor(logging.DEBUG)
        )
        checked.compare(route.session, route.direct, self._fast_path_exchange_type(route))
        checked.compare(route.session, route.has_quota, self._has_quota(route))

    def _fast_path_exchange_type(self, route: Route) -> type[DirectProduce | DirectFetch] | None:
        """Return the fast-path class for this route, or None if its requests must go through the
        handler.

        The fast path bypasses the handler, so it is not used if something wraps the handler, such
        as a fault that a test has injected.
        """
        confirmation = self._services.confirmation
        if route.is_logged or (confirmation is not None and confirmation.is_refusing):
            return None
        if route.api_entry.spec is produce.HANDLER and route.version in direct_produce.VERSIONS:
            return DirectProduce
        if route.api_entry is self._fetch_entry and route.version in wire.VERSIONS:
            is_audited = self._audit is not None and self._audit.audits_http_reads_of(route.session)
            return None if is_audited else DirectFetch
        return None

    def _has_quota(self, route: Route) -> bool:
        """Return whether the client has a quota for request time, or for the bytes of this API."""
        if (quotas := self._quotas) is None or not quotas.kinds:
            return False
        client, byte_quota_kind = (
            route.session.quota_client(route.client_id),
            route.api_entry.spec.quota,
        )
        return quotas.limits(QuotaKind.REQUEST, client) or (
            byte_quota_kind is not None and quotas.limits(byte_quota_kind, client)
        )

    def _load_entry(self, key: int) -> ApiEntry:
        """Import the handler of an API key, and create its entry.

        Raises DecodeError for an unknown key.
        """
        handler = self._handlers.get(key)
        if handler is None:
            raise DecodeError(f"unknown API key {key}")
        spec = loaded = handler.load()
        if self._audit is not None:
            has_authorizer = not self._services.authorizer.allows_all
            spec = self._audit.wrap(spec, has_authorizer=has_authorizer)
        entry = self._entries[key] = _new_entry(spec)
        if loaded is fetch.HANDLER:
            self._fetch_entry = entry
        return entry


def _new_entry(spec: HandlerSpec) -> ApiEntry:
    key = spec.api_key
    api = api_spec(key)
    has_error_code = hasattr(api.response_type(), "error_code")
    versions = range(spec.max_version + 1)
    return ApiEntry(
        spec,
        api.request_type,
        api.response_type,
        is_flexible_request_by_version=tuple(
            v >= spec.min_version and request_header_version(key, v) >= 2 for v in versions
        ),
        is_flexible_response_by_version=tuple(
            v >= spec.min_version and response_header_version(key, v) >= 1 for v in versions
        ),
        has_error_code=has_error_code,
        access_checks=tuple(
            tuple(access_checks(spec.access, api.request_type, v)) for v in versions
        ),
        requests=[0] * len(versions),
        durations=DurationHistogram(),
        is_forwarded=key in FORWARDED_APIS,
        needs_controller=REQUIRED_CONFIRMATION_BY_API[key] is RequiredConfirmation.COMMAND,
    )


def _read_client_id(session: Session, request: memoryview) -> int:
    """Note the client id in the session, and return the position after it."""
    length: int
    _, _, _, length = _REQUEST_HEADER_STRUCT.unpack_from(request)
    if length < -1:
        raise DecodeError(f"the client id has a negative length: {length}")
    end = CLIENT_ID_POSITION + max(length, 0)
    if end > len(request):
        raise DecodeError("the client id is longer than the request")
    try:
        client_id = None if length == -1 else str(request[CLIENT_ID_POSITION:end], "utf-8")
    except UnicodeDecodeError as error:
        raise DecodeError("the client id is not UTF-8") from error
    if client_id != session.client_id:
        # The work before the first request belongs to the client that this request names.
        if session.requests or session.client_id is not None:
            usage_tracker.collect(session)
        session.client_id = client_id
        session.routes.clear()
    return end


def _skip_tags(frame: memoryview, position: int, end: int) -> int:
    count, position = _read_varint(frame, position, end)
    if count > _HEADER_TAGGED_FIELDS_MAX:
        raise DecodeError(f"a request header has {count} tagged fields, which are too many")
    for _ in range(count):
        _, position = _read_varint(frame, position, end)
        size, position = _read_varint(frame, position, end)
        position += size
    if position > end:
        raise DecodeError("a tagged field is longer than the request")
    return position


def _read_varint(frame: memoryview, position: int, end: int) -> tuple[int, int]:
    value = shift = 0
    while position < end and shift < 35:
        byte = frame[position]
        position += 1
        value |= (byte & 0x7F) << shift
        if byte < 0x80:
            return value, position
        shift += 7
    raise DecodeError("a variable-length integer has no end")
