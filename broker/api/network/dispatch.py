"""Decode the request in a frame, call its handler, and encode the response.

Response frame: size int32 · correlation_id int32 · tagged fields (version 1 only) · body.

A `Router` decodes the header (router.py), and `AccessControl` authorizes the request
(access_control.py). Typical Produce and Fetch requests take a *direct* path, which creates no
message objects (direct_produce.py, direct_fetch.py). An exception that a handler raises becomes an
error response or a closed connection, and affects no other connection. An unexpected exception
leaves one log line.

A small request is served by plain calls. A large one is served in slices (`_CooperativeRequest`),
and so is every request of an API whose work can be large
(`HandlerSpec.always_runs_in_time_slices`), or that waits until this broker is confirmed (gate.py).

Serving *in slices* means that the code runs in a `Work`, a greenlet that regularly *pauses* so that
other tasks of the event loop can run. Meanwhile the session is *busy*, and its connection serves no
further request. A broker is *confirmed* while it has the promise of the controller or of other
brokers that nobody has replaced it. An `Exchange` is one request with its *reply*, which is the
response or an awaitable of it.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable, Coroutine, Iterable, Sequence
from functools import partial
from struct import Struct
from time import perf_counter_ns
from typing import Any, Final, cast

from broker.api.handlers.spec import (
    CloseConnection,
    EncodedResponse,
    Handler,
    HandlerSpec,
    Reply,
    RequestContext,
    Response,
)
from broker.api.lasting_refusals import coordinator_key
from broker.api.network import gate
from broker.api.network.access_control import AccessControl
from broker.api.network.direct_fetch import DirectFetch, DirectRequestContext
from broker.api.network.direct_produce import DirectProduce
from broker.api.network.exchange import Exchange
from broker.api.network.framing import SIZE_PREFIX_BYTES
from broker.api.network.refusals import error_response
from broker.api.network.router import CLIENT_ID_POSITION, Router
from broker.api.network.transfer import ResponsePart, read_if_in_page_cache
from broker.api.network.usage_tracker import usage_tracker
from broker.api.quotas.client_quotas import ClientQuotas
from broker.api.quotas.table import QuotaKind
from broker.api.security.session import Session
from broker.control.commands import run_with_disconnect_check
from ottla.core import checked
from ottla.core.errors import DecodeError, ErrorCode, ProtocolError
from ottla.core.health.client_usage import Usage
from ottla.protocol.api import ApiKey
from ottla.protocol.message import Message
from ottla.protocol.messages.fetch_response import FetchResponse
from ottla.protocol.stepwise import TEXT_BYTES_MAX, Stepwise, decode_if_short, has_more_elements
from storage.process.slicing import Work, paced, pause, run_coroutine
lazy from broker.api.audit.audit import Audit
lazy from broker.api.handlers.services import BrokerServices

logger = logging.getLogger(__name__)

_API_AND_CORRELATION_ID_STRUCT: Final = Struct(">ii")
"""The first eight bytes of a request.

The first number combines the API key and the version, and is called the request's *kind*.
"""
_FRAME_SIZE_STRUCT: Final = Struct(">i")
SMALL_REQUEST_BYTES_MAX: Final = 4096
"""A larger request is served in slices, unless it consists of a few batches of records."""
ELEMENTS_MAX: Final = 250_000
"""The most array elements and tagged fields in a request. A client that names each of 100,000
topics and its partition needs 200,000.
"""
_TEXT_BYTES_MAX_BY_API: Final = dict.fromkeys(
    (ApiKey.ALTER_CONFIGS, ApiKey.INCREMENTAL_ALTER_CONFIGS, ApiKey.CREATE_TOPICS), 16 << 20
)
"""The longest text, in bytes, for the APIs that carry settings. Real clients send settings that are
too long, and get INVALID_CONFIG up to this size.
"""
_SMALL_RESPONSE_ELEMENTS_MAX: Final = 256
"""A response with more elements is encoded in slices."""
_COPIED_RESPONSE_BYTES_MAX: Final = 1 << 20
"""A larger encoded response is sent from its own buffer, instead of being copied into the
connection's buffer.
"""


class Dispatcher:
    """Decodes each request, calls its handler, and encodes its response.

    All connections share one dispatcher.
    """

    def __init__(
        self,
        handlers: Sequence[Handler],
        services: BrokerServices,
        quotas: ClientQuotas | None = None,
        audit: Audit | None = None,
    ) -> None:
        """Create the dispatcher. Without `audit`, nothing is written to the audit log."""
        self._services = services
        self._quotas = quotas
        self._audit = audit
        self.router = Router(handlers, services, quotas, audit, request_logger=logger)
        self._access = AccessControl(services, audit)
        self._direct = DirectRequestContext(
            services, self._access.is_permitted, self._audit_and_encode_fetch
        )
        self.errors = services.errors
        self._authorizer = None if services.authorizer.allows_all else services.authorizer
        self.unexpected_errors = 0
        """How many handlers raised an unexpected exception. Each is a bug in Ottla."""

    def note_login(self, session: Session) -> None:
        """Audit that the client of a new connection authenticated with its certificate."""
        if self._audit is not None:
            self._audit.note_login(session, "TLS")

    def note_refused_login(self, session: Session, api_key: int, reason: str) -> None:
        """Audit that a connection refused a request, since its client has not authenticated."""
        if self._audit is not None and self.router.has_handler(api_key):
            self._audit.note_refused_login(session, ApiKey(api_key), reason)

    def dispatch(
        self,
        session: Session,
        frame: memoryview,
        start: int,
        end: int,
        *,
        direct: bool = False,
    ) -> Exchange:
        """Serve the request in ``frame[start:end]``. The caller must keep these bytes unchanged
        until this method has returned and `session.busy` is None.

        `direct` allows the fast paths, whose reply may be encoded bytes instead of a message. The
        caller must then wait for `Exchange.on_done`, and pass the exchange to `encode` without
        inspecting its reply.

        Raises DecodeError or CloseConnection, with the reason, if the connection must be closed.
        """
        if end - start < CLIENT_ID_POSITION:
            raise DecodeError(f"a request of {end - start} bytes is too short for its header")
        kind, correlation_id = _API_AND_CORRELATION_ID_STRUCT.unpack_from(frame, start)
        route = session.routes.get(kind)
        if route is None or not route.matches(frame, start, end):
            route = self.router.resolve(session, kind, frame[start:end])
        elif checked.is_on:
            # The checked mode verifies caches: compare the cached route with a new one.
            self.router.compare(route)
        session.requests += 1
        session.bytes_in += SIZE_PREFIX_BYTES + end - start
        body = frame[start + route.header_bytes : end]
        if direct and route.direct is not None:
            exchange: DirectProduce | DirectFetch = route.direct(route, correlation_id)
            if self._try_serve_on_fast_path(exchange, body):
                return exchange
        return self._serve_decoded(Exchange(route, correlation_id), body)

    def _try_serve_on_fast_path(
        self, exchange: DirectProduce | DirectFetch, body: memoryview
    ) -> bool:
        """Serve on the fast path. Return False if the request needs the codec and its handler."""
        route = exchange.route
        route.api_entry.requests[route.version] += 1
        try:
            if not exchange.serve(self._direct, body):
                route.api_entry.requests[route.version] -= 1
                return False
        except Exception as error:
            exchange.cancel()
            exchange.request = decode_if_short(route.api_entry.request_type, body, 0, route.version)
            exchange.complete(self.failure(exchange, error))
        if route.has_quota:
            self._charge_quotas(
                exchange, len(body), (perf_counter_ns() - exchange.started_ns) / 1e9
            )
        return True

    def _serve_decoded(self, exchange: Exchange, body: memoryview) -> Exchange:
        """Decode the request into a message and call its handler, in slices if necessary.

        While `exchange.request` is None, the request is not decoded yet.
        """
        route, context = exchange.route, exchange.context()
        entry, spec, version = route.api_entry, route.api_entry.spec, route.version
        if not spec.min_version <= version <= spec.max_version:
            exchange.complete(_unsupported_version_response(spec, version, body))
            return exchange
        if route.is_logged:
            _log_request(exchange, len(body))
        if (
            route.header_bytes + len(body) <= SMALL_REQUEST_BYTES_MAX
            and not spec.always_runs_in_time_slices
        ):
            exchange.request, _ = entry.request_type.decode_from(body, 0, version)
        elif spec.borrows_receive_buffer:  # usually a few large batches
            exchange.request = decode_if_short(entry.request_type, body, 0, version)
        services = self._services
        if (
            exchange.request is None
            or (
                spec.runs_in_time_slices_if is not None
                and spec.runs_in_time_slices_if(services, exchange.request)
            )
            or gate.must_wait(services, context, exchange.request)
        ):
            _CooperativeRequest(self, exchange, context, len(body)).start(body)
        elif route.has_quota:
            begun_ns = perf_counter_ns()
            exchange.reply = self._handle(exchange, context, services)
            self._charge_quotas(exchange, len(body), (perf_counter_ns() - begun_ns) / 1e9)
        else:
            exchange.reply = self._handle(exchange, context, services)
        exchange.is_done = exchange.has_response
        return exchange

    def _confirm_leadership_and_handle(
        self, exchange: Exchange, context: RequestContext
    ) -> Reply[Response]:
        """Call `_handle` inside a `Work`, where the request may wait for the confirmation."""
        try:
            services = gate.admit(self._services, context, exchange.request)
        except ProtocolError as error:
            exchange.route.api_entry.requests[exchange.route.version] += 1
            return self.failure(exchange, error)
        return self._handle(exchange, context, services)

    def _handle(
        self, exchange: Exchange, context: RequestContext, services: BrokerServices
    ) -> Reply[Response]:
        """Authorize a decoded request, and call its handler."""
        entry, authorizer, request = exchange.route.api_entry, self._authorizer, exchange.request
        version = exchange.route.version
        entry.requests[version] += 1
        try:
            if authorizer is not None and entry.is_forwarded:
                reply = self._access.handle_forwarded(authorizer, exchange, context)
            elif authorizer is None or self._access.is_permitted(exchange.route, request):
                reply = entry.spec.handle(services, context, request)
            else:
                reply = self._access.handle_permitted(services, exchange, context)
        except Exception as error:
            return self.failure(exchange, error)
        if entry.needs_controller and isinstance(reply, Coroutine):
            # Send no command to the controller once the client has disconnected.
            return run_with_disconnect_check(context.session.has_client_disconnected, reply)
        return reply

    def _audit_and_encode_fetch(self, exchange: Exchange, response: FetchResponse) -> Response:
        """Audit the handler's response to a `DirectFetch`, and encode it if it is large."""
        context = exchange.context()
        if self._audit is not None and self._authorizer is not None:
            self._audit.note_fetch_refusals(
                self._services, context, exchange.route.api_entry.spec, response
            )
        if (
            sum(len(topic.partitions) for topic in response.responses)
            <= _SMALL_RESPONSE_ELEMENTS_MAX
        ):
            return response
        return _CooperativeRequest(self, exchange, context, 0)._encode(_ReplyHolder(response))

    def _charge_quotas(self, exchange: Exchange, body_bytes: int, used_s: float) -> None:
        """Charge a request to its client's quotas, and store the throttle time in the exchange."""
        route, quotas = exchange.route, self._quotas
        if quotas is None or not route.has_quota:
            return
        client, byte_quota_kind = (
            route.session.quota_client(route.client_id),
            route.api_entry.spec.quota,
        )
        if byte_quota_kind is not None and byte_quota_kind in quotas.kinds:
            exchange.throttle_ms = quotas.charge(
                byte_quota_kind, client, route.header_bytes + body_bytes
            )
        if QuotaKind.REQUEST in quotas.kinds:
            # The request quota is a percentage of one thread's time. Here that is the time for
            # which the handler occupied the process's only event loop.
            throttle_ms = quotas.charge(QuotaKind.REQUEST, client, used_s * 100)
            exchange.throttle_ms = max(exchange.throttle_ms, throttle_ms)

    def failure(self, exchange: Exchange, error: BaseException) -> Message:
        """Return the response to a request whose handler failed as a whole.

        Raises CloseConnection if the API's response has no field for such an error. A DecodeError
        is raised again, since the request holds bytes that the handler cannot read.
        """
        spec = exchange.route.api_entry.spec
        if isinstance(error, CloseConnection | DecodeError):
            raise error
        if isinstance(error, ProtocolError):
            code, message = error.code, error.message
        else:
            self.unexpected_errors += 1
            code, message = ErrorCode.UNKNOWN_SERVER_ERROR, "the broker's log has the cause"
            logger.error(
                "%s version %d of %s failed unexpectedly (%d such errors so far)",
                spec.api_key.name,
                exchange.route.version,
                exchange.route.session,
                self.unexpected_errors,
                exc_info=error,
                extra=exchange.log_fields(),
            )
        self.errors.note(spec.api_key, code, coordinator_key(spec.api_key, exchange.request))
        exchange.route.session.errors += 1
        exchange.is_error_counted = True
        return error_response(spec, exchange.request, exchange.route.version, code, message)

    def encode(self, exchange: Exchange, out: bytearray) -> list[ResponsePart] | None:
        """Append the frame of the response to `out`. If it holds slices of files, return its parts.

        `out` is then the first part. Raises CloseConnection if the response cannot be encoded, and
        leaves `out` unchanged.
        """
        took_ns = perf_counter_ns() - exchange.started_ns
        durations = exchange.route.api_entry.durations
        # The histogram has one bucket for each power of two.
        durations.buckets[took_ns.bit_length()] += 1
        durations.total_ns += took_ns
        if exchange.reply.__class__ is not bytes:
            start = len(out)
            parts = self._encode_or_fail(exchange, out)
            # The frame's size includes the slices of files.
            (size,) = _FRAME_SIZE_STRUCT.unpack_from(out, start)
            exchange.route.session.bytes_out += SIZE_PREFIX_BYTES + size
            return parts
        header = exchange.route.response_header
        body = exchange.body_with_throttle_time() if exchange.throttle_ms else exchange.reply
        size = header.size - _FRAME_SIZE_STRUCT.size + len(body)
        out += header.pack(size, exchange.correlation_id) + body
        exchange.route.session.bytes_out += SIZE_PREFIX_BYTES + size
        return None

    def _encode_or_fail(self, exchange: Exchange, out: bytearray) -> list[ResponsePart] | None:
        """Encode the response like `encode`. If that fails, encode an error response instead."""
        entry = exchange.route.api_entry
        size_before = len(out)
        try:
            parts = self._encode(exchange, out)
            if entry.has_error_code and exchange.reply.__class__ is entry.response_type:
                code = exchange.reply.error_code
                if code and not exchange.is_error_counted:
                    key = coordinator_key(entry.spec.api_key, exchange.request)
                    self.errors.note(entry.spec.api_key, code, key)
                    exchange.route.session.errors += 1
            return parts
        except Exception as error:
            del out[size_before:]
            try:
                exchange.reply = self.failure(exchange, error)
                return self._encode(exchange, out)
            except CloseConnection:
                raise
            except Exception as second_error:
                del out[size_before:]
                name = exchange.route.api_entry.spec.api_key.name
                raise CloseConnection(f"the response of {name} cannot be encoded") from second_error

    @staticmethod
    def _encode(exchange: Exchange, out: bytearray) -> list[ResponsePart] | None:
        entry, version, response = exchange.route.api_entry, exchange.route.version, exchange.reply
        if exchange.throttle_ms and response.__class__ is entry.response_type:
            _set_throttle_time(response, exchange.throttle_ms)
        elif exchange.throttle_ms and entry.spec.api_key is ApiKey.METADATA and version >= 3:
            # The cached body is shared, so change a copy. The throttle time is its first field.
            response = EncodedResponse(exchange.throttle_ms.to_bytes(4) + response.body[4:])
        start = len(out)
        out += exchange.route.response_header.pack(0, exchange.correlation_id)
        if response.__class__ is EncodedResponse:
            _FRAME_SIZE_STRUCT.pack_into(
                out, start, len(out) - start - SIZE_PREFIX_BYTES + response.size
            )
            if response.rest or response.size > _COPIED_RESPONSE_BYTES_MAX:
                return [out, response.body, *response.rest]
            out += response.body
            return None
        if not entry.spec.sends_file_ranges:
            response.encode_into(out, version)
            _FRAME_SIZE_STRUCT.pack_into(out, start, len(out) - start - SIZE_PREFIX_BYTES)
            return None
        header_bytes = len(out) - start - SIZE_PREFIX_BYTES
        rest, size = _append_parts(out, response.encode_parts(version))
        _FRAME_SIZE_STRUCT.pack_into(out, start, header_bytes + size)
        return [out, *rest] if rest else None


class _ReplyHolder:
    """The only reference to a handler's reply, which passes from stage to stage.

    The last stage removes the reply, so that a large response can be freed in slices.
    """

    __slots__ = ("reply",)

    def __init__(self, reply: Reply[Response]) -> None:
        self.reply: Any = reply
        """An awaitable, its result or its exception. It is None after `pop`."""

    def pop(self) -> Any:
        reply, self.reply = self.reply, None
        return reply


class _CooperativeRequest:
    """A request that is decoded, authorized, handled, encoded and freed in slices.

    Each stage begins at once. Only a stage that pauses makes the reply an awaitable.

    `Work.advance` runs one slice, and returns True if the work has finished.
    """

    __slots__ = ("_codec", "_context", "_dispatcher", "_exchange", "_size", "_task")

    def __init__(
        self, dispatcher: Dispatcher, exchange: Exchange, context: RequestContext, size: int
    ) -> None:
        self._dispatcher = dispatcher
        self._exchange = exchange
        self._context = context
        self._size = size
        text_bytes_max = _TEXT_BYTES_MAX_BY_API.get(context.api_key, TEXT_BYTES_MAX)
        # A codec that calls `pause` regularly, and counts the elements that it decodes.
        self._codec = Stepwise(pause, ELEMENTS_MAX, text_bytes_max)

    def start(self, body: memoryview) -> None:
        """Run the first slice, and set the exchange's reply.

        If the work pauses, the session is busy.
        """
        exchange = self._exchange
        work = Work(partial(self._decode_and_handle, body))
        if work.advance():
            exchange.reply = self._respond(self._charge_and_wrap_reply(work, work.result()))
        else:
            busy = asyncio.get_running_loop().create_future()
            handler_busy, exchange.route.session.busy = exchange.route.session.busy, busy
            exchange.reply = self._resume_work(work, busy, handler_busy)

    def _decode_and_handle(self, body: memoryview) -> Reply[Response]:
        exchange = self._exchange
        kind = exchange.route.api_entry.request_type
        exchange.request = self._codec.decode(kind, body, 0, exchange.route.version)
        return self._dispatcher._confirm_leadership_and_handle(exchange, self._context)

    def _charge_and_wrap_reply(
        self, work: Work[Reply[Response]], reply: Reply[Response]
    ) -> _ReplyHolder:
        """Charge the request to its quotas, and return a holder with its reply."""
        self._dispatcher._charge_quotas(self._exchange, self._size, work.used_seconds)
        return _ReplyHolder(reply)

    async def _resume_work(
        self,
        work: Work[Reply[Response]],
        busy: asyncio.Future[None],
        handler_busy: asyncio.Future[None] | None,
    ) -> Response:
        """Finish the paused work, and return the response.

        `busy` is resolved when the connection may serve its next request. If the handler has also
        set `session.busy`, that future is `handler_busy`, and `busy` is resolved only after it.
        After an error in decoding, the session stays busy until the error closes its connection.
        """
        counted_seconds = work.used_seconds  # the connection has counted the first slice
        holder = self._charge_and_wrap_reply(work, await work)
        session = self._exchange.route.session
        # The connection may have closed meanwhile, and then nothing would collect its counters.
        usage_tracker.add(session, Usage(loop_ns=(work.used_seconds - counted_seconds) * 1e9))
        if session.busy is not busy:
            handler_busy, session.busy = session.busy, busy
        if handler_busy is None:
            busy.set_result(None)
        else:
            handler_busy.add_done_callback(lambda _: busy.set_result(None))
        if isinstance(holder.reply, asyncio.Future):
            session.cancel_on_close(holder.reply)
        return await self._finish(holder)

    def _respond(self, holder: _ReplyHolder) -> Reply[Response]:
        """Return the reply of a handler that ran without a pause, arranging that a large response
        is encoded in slices.
        """
        spec = self._exchange.route.api_entry.spec
        if self._codec.elements <= _SMALL_RESPONSE_ELEMENTS_MAX and not (
            spec.always_runs_in_time_slices or spec.runs_in_time_slices_if
        ):
            # Few elements need no slices, even if the request has many bytes of records.
            return cast(Reply[Response], holder.pop())
        if isinstance(holder.reply, asyncio.Future):
            # If the connection is lost, it cancels `response`, which in turn cancels the handler's
            # future.
            response: asyncio.Future[Response] = holder.reply.get_loop().create_future()

            def pass_cancellation_on(_: object) -> None:
                if holder.reply is not None and response.cancelled():
                    holder.reply.cancel()

            response.add_done_callback(pass_cancellation_on)
            holder.reply.add_done_callback(lambda _: self._on_done(holder, response))
            return response
        if isinstance(holder.reply, Awaitable):
            return self._finish(holder)
        work = Work(partial(self._encode, holder))
        return work.result() if work.advance() else _await_work(work)

    def _on_done(self, holder: _ReplyHolder, response: asyncio.Future[Response]) -> None:
        """Encode the result of the handler's future, and complete `response` with it."""
        if holder.reply.cancelled() or response.done():
            response.cancel()
            return
        holder.reply = holder.reply.exception() or holder.reply.result()
        work = Work(partial(self._encode, holder))
        if work.advance():
            _complete_future(response, work.result)
        else:
            self._task = asyncio.ensure_future(_await_work(work))
            self._task.add_done_callback(lambda task: _complete_future(response, task.result))

    async def _finish(self, holder: _ReplyHolder) -> Response:
        """Await the held reply, and encode the response in slices."""
        try:
            if isinstance(holder.reply, Coroutine):
                holder.reply = await run_coroutine(holder.reply)
            elif isinstance(holder.reply, Awaitable):
                holder.reply = await holder.reply
        except Exception as error:
            holder.reply = error
        return await Work(partial(self._encode, holder))

    def _encode(self, holder: _ReplyHolder) -> Response:
        """Return the held response, or the response to the held error. Encode it if it is large."""
        exchange, codec = self._exchange, self._codec
        response = holder.pop()
        if isinstance(response, Exception):
            response = self._dispatcher.failure(exchange, response)
        if isinstance(response, Message):
            if codec.elements <= _SMALL_RESPONSE_ELEMENTS_MAX and not has_more_elements(
                response, _SMALL_RESPONSE_ELEMENTS_MAX
            ):
                return response
            try:
                response = self._encode_in_slices(response)
            except Exception as error:
                response = self._encode_in_slices(self._dispatcher.failure(exchange, error))
        exchange.request = None
        codec.release()
        return cast(Response, response)

    def _encode_in_slices(self, response: Message) -> EncodedResponse:
        exchange = self._exchange
        _set_throttle_time(response, exchange.throttle_ms)
        first, *parts = self._codec.encode(response, exchange.route.version)
        body = first if isinstance(first, bytearray) else bytearray(cast(bytes, first))
        encoded = EncodedResponse(body)
        encoded.rest, size = _append_parts(body, paced(parts))
        encoded.size += size
        encoded.throttle_time_ms = getattr(response, "throttle_time_ms", 0)
        if (code := getattr(response, "error_code", 0)) and not exchange.is_error_counted:
            self._dispatcher.errors.note(exchange.route.api_entry.spec.api_key, code)
            exchange.route.session.errors += 1
        return encoded


async def _await_work(work: Work[Response]) -> Response:
    return await work


def _complete_future(future: asyncio.Future[Response], result: Callable[[], Response]) -> None:
    """Complete `future` with what `result` returns or raises, unless it is already done."""
    try:
        response = result()
        if not future.done():
            future.set_result(response)
    except asyncio.CancelledError:
        future.cancel()
    except Exception as error:
        if not future.done():
            future.set_exception(error)


def _append_parts(out: bytearray, parts: Iterable[Any]) -> tuple[list[ResponsePart], int]:
    """Append parts to `out`, up to the first slice of a file that is not copied. Return the rest,
    and the size of all parts."""
    rest: list[ResponsePart] = []
    size = 0
    for part in parts:
        if not isinstance(part, bytes | bytearray | memoryview):
            size += part.size
            cached_bytes = read_if_in_page_cache(part)
            if cached_bytes is None:
                rest.append(part)
                continue
            part = cached_bytes
        else:
            size += len(part)
        if rest:
            rest.append(part)
        else:
            out += part
    return rest, size


def _set_throttle_time(response: Message, throttle_ms: int) -> None:
    if hasattr(response, "throttle_time_ms"):
        response.throttle_time_ms = max(response.throttle_time_ms, throttle_ms)


def _unsupported_version_response(
    spec: HandlerSpec, version: int, body: memoryview
) -> EncodedResponse:
    """Return the response to a version that is not supported."""
    if spec.refuse is None:
        raise DecodeError(
            f"{spec.api_key.name} version {version} is not supported "
            f"(supported: {spec.min_version} to {spec.max_version})"
        )
    return EncodedResponse(spec.refuse(body, version))


def _log_request(exchange: Exchange, body_bytes: int) -> None:
    route = exchange.route
    logger.debug(
        "%s version %d of %s, user %r, %d bytes",
        route.api_entry.spec.api_key.name,
        route.version,
        route.session,
        route.session.principal,
        route.header_bytes + body_bytes,
        extra=exchange.log_fields(),
    )
