"""Serves the HTTP API: routes and decodes a request, calls its handler, encodes the response.

This code runs in the broker's web process, with one thread for each request. An `Exchange` is one
request and its connection to the broker, and `Problem` is the exception for an HTTP error response.
"""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from functools import cache
from typing import Any, Final
from urllib.parse import parse_qsl, unquote

import msgspec

from broker.http.routes import OPENAPI_PATH
from broker.http.site.messages import Settings
from broker.http.site.problems import EXPECTED_ERRORS, Problem, problem_from_exception
from broker.web.api import consuming, groups, openapi, polling, producing, topics
from broker.web.api.models import NAME_CHARACTERS_MAX
from broker.web.api.operation import (
    EVENT_STREAM_MEDIA_TYPE,
    JSON_MEDIA_TYPE,
    Operation,
    ValidatedApiRequest,
)
from broker.web.exchange import ConcurrencyLimit, Exchange, Response, Router, problem_response
from broker.web.records.writing import IdempotentRecordWriter
from broker.web.user_request import UserRequestPool
from ottla.tools.search import Schemas

READ_REQUESTS_PER_USER_MAX: Final = 128
"""The most requests of one user that read records at once. Each keeps a batch in memory, and a
response from each broker.
"""
MEMORY_PER_READER_BYTES: Final = 4 * 1024 * 1024
"""The memory that is budgeted for each request that reads records."""
CLIENT_ID: Final = "ottla-http"
OPERATIONS: Final = (
    *producing.OPERATIONS,
    *consuming.OPERATIONS,
    *polling.OPERATIONS,
    *topics.OPERATIONS,
    *groups.OPERATIONS,
)
JSON_OBJECTS_PER_BODY_MAX: Final = 100_000
"""The most JSON objects in a body, estimated by counting opening braces.

msgspec decodes all objects of a list before it checks the list's length, so that check alone would
not limit memory.
"""
_BOM: Final = b"\xef\xbb\xbf"


class Api:
    def __init__(self, settings: Settings, writer: IdempotentRecordWriter) -> None:
        self._settings = settings
        self._writer = writer
        self._schemas = Schemas(settings.schemas_topic)
        self._user_pool = UserRequestPool(CLIENT_ID)
        readers_that_fit = settings.readers_bytes_max // MEMORY_PER_READER_BYTES
        self._reader_limit = ConcurrencyLimit(
            min(READ_REQUESTS_PER_USER_MAX, readers_that_fit), "readers"
        )
        by_path: dict[str, dict[str, Operation]] = {}
        for operation in OPERATIONS:
            by_path.setdefault(operation.path, {})[operation.method] = operation
        self._router = Router(by_path.items())

    def serve(self, exchange: Exchange) -> None:
        try:
            if exchange.request.path == OPENAPI_PATH:
                exchange.respond(self._openapi_response(exchange.request.method))
            else:
                self._serve_operation(exchange)
        except EXPECTED_ERRORS as error:
            exchange.respond(problem_response(problem_from_exception(error)))

    def _openapi_response(self, method: str) -> Response:
        if method not in ("GET", "HEAD"):
            raise Problem(405, "this path accepts only GET", headers={"allow": "GET, HEAD"})
        settings = self._settings
        schemes = ["basic"] * settings.accepts_passwords + ["bearer"] * settings.accepts_tokens
        if settings.needs_login and not schemes:
            schemes = ["mutualTLS"]
        document = openapi.build_openapi_document(OPERATIONS, schemes)
        if settings.base_path:
            document["servers"] = [{"url": settings.base_path}]
        return Response(msgspec.json.encode(document), JSON_MEDIA_TYPE)

    def _serve_operation(self, exchange: Exchange) -> None:
        request = exchange.request
        # A route is (operations by HTTP method, percent-encoded path parameters by name).
        route = self._router.find(request.path)
        if route is None:
            raise Problem(404, f"there is no such path; {OPENAPI_PATH} lists all of them")
        operation = route[0].get(request.method)
        if operation is None:
            allowed = ", ".join(route[0])
            raise Problem(405, f"this path accepts only {allowed}", headers={"allow": allowed})
        path = {name: _decode_path_name(name, text) for name, text in route[1].items()}
        if request.query and operation.query is None and request.method != "GET":
            advice = "send the parameters as fields of the body" if operation.body else "remove it"
            raise Problem(400, f"this operation accepts no query; {advice}")
        query = _decode_query(operation.query, request.query)
        body = operation.body and _decode_body(
            operation.body, exchange.body(operation.body_bytes_max)
        )
        slot = (
            self._reader_limit.acquire(request)
            if operation.reads_records
            else contextlib.nullcontext()
        )
        with slot, self._user_pool.borrow(exchange) as user:
            call = ValidatedApiRequest(
                user, self._writer, self._schemas, path, request.headers, query, body
            )
            result = operation.handler(call)
            if operation.media_type == EVENT_STREAM_MEDIA_TYPE:
                exchange.respond(
                    Response(
                        _stream_with_error_event(result),
                        EVENT_STREAM_MEDIA_TYPE,
                        200,
                        {"x-accel-buffering": "no"},
                    )
                )
                return
        if result is None:
            exchange.respond(Response(status=operation.status))
        else:
            exchange.respond(
                Response(msgspec.json.encode(result) + b"\n", JSON_MEDIA_TYPE, operation.status)
            )


def _stream_with_error_event(stream: Iterator[bytes]) -> Iterator[bytes]:
    """Yield the stream's events. If the stream fails, yield a last event named `problem`."""
    try:
        yield from stream
    except EXPECTED_ERRORS as error:
        yield b"event: problem\ndata: %b\n" % problem_from_exception(error).json()


def _decode_path_name(kind: str, encoded: str) -> str:
    try:
        name = unquote(encoded, errors="strict")
    except UnicodeDecodeError:
        raise Problem(400, f"the name of the {kind} is not UTF-8") from None
    if len(name) > NAME_CHARACTERS_MAX:
        raise Problem(400, f"the name of the {kind} has over {NAME_CHARACTERS_MAX} characters")
    return name


def _decode_query(kind: type | None, query_string: bytes) -> Any:
    if kind is None:
        return None
    values: dict[str, Any] = {}
    try:
        for name, text in parse_qsl(query_string.decode(), keep_blank_values=True, errors="strict"):
            if name in _list_field_names(kind):
                values.setdefault(name, []).append(text)
            elif name in values:
                raise Problem(400, f"the query has '{name}' twice")
            else:
                values[name] = text
        return msgspec.convert(values, kind, strict=False)
    except (msgspec.DecodeError, ValueError) as error:
        raise Problem(400, f"the query is not valid: {error}") from None


@cache
def _list_field_names(kind: type) -> frozenset[str]:
    fields = msgspec.inspect.type_info(kind).fields  # type: ignore[attr-defined]
    return frozenset(
        field.encode_name
        for field in fields
        if isinstance(getattr(field.type, "type", field.type), msgspec.inspect.ListType)
    )


def _decode_body(kind: type, data: bytes) -> Any:
    """Decode a body as JSON, unless `kind` is bytes.

    The Content-Type is ignored, because `curl -d` sends the content type of a form.
    """
    if kind is bytes:
        return data
    if data[:2] in (b"\xff\xfe", b"\xfe\xff"):
        raise Problem(400, "the body is UTF-16; save it as UTF-8")
    if data.count(b"{") > JSON_OBJECTS_PER_BODY_MAX:
        raise Problem(
            413, f"the body has more than {JSON_OBJECTS_PER_BODY_MAX} braces; send less at a time"
        )
    data = data.removeprefix(_BOM)
    try:
        try:
            return msgspec.json.decode(data, type=kind)
        except msgspec.ValidationError as error:
            if "got `float`" not in str(error):
                raise
            # JSON Schema treats 2.0 as an integer.
            return msgspec.json.decode(data, type=kind, strict=False)
    except RecursionError:
        raise Problem(400, "the body is not valid: it is nested too deeply") from None
    except UnicodeDecodeError:
        raise Problem(400, "the body is not valid UTF-8") from None
    except (msgspec.DecodeError, ValueError) as error:
        raise Problem(400, f"the body is not valid: {error}") from None
