from __future__ import annotations

import json
import logging
import os
import struct
from pathlib import Path
from types import SimpleNamespace
from typing import Any, cast

import pytest

from broker.api.handlers.api_versions import api_versions_handler
from broker.api.handlers.services import BrokerServices
from broker.api.handlers.spec import CloseConnection, EncodedResponse, HandlerSpec, RequestContext
from broker.api.network.dispatch import Dispatcher, Exchange
from broker.api.network.transfer import INLINE_SLICE_BYTES_MAX
from broker.api.quotas.table import QuotaClient, QuotaKind
from broker.api.security.authorizer import AllowAll
from broker.api.security.session import Session
from ottla.core.errors import DecodeError, ErrorCode, ProtocolError
from ottla.core.system.logs import JsonFormatter, TextFormatter
from ottla.protocol.api import ApiKey
from ottla.protocol.header import RequestHeader
from ottla.protocol.messages.api_versions_response import ApiVersionsResponse
from ottla.protocol.messages.fetch_request import FetchRequest
from ottla.protocol.messages.fetch_response import (
    FetchableTopicResponse,
    FetchResponse,
    PartitionData,
)
from ottla.protocol.messages.heartbeat_request import HeartbeatRequest
from ottla.protocol.messages.heartbeat_response import HeartbeatResponse
from ottla.protocol.messages.metadata_request import MetadataRequest
from ottla.protocol.messages.metadata_response import MetadataResponse
from ottla.protocol.messages.produce_request import ProduceRequest
from ottla.protocol.messages.produce_response import ProduceResponse
from storage.process.measures import ErrorCounts

SERVICES = cast(
    BrokerServices, SimpleNamespace(errors=ErrorCounts(), authorizer=AllowAll(), confirmation=None)
)


def request(
    key: int, version: int, body: bytes, *, flexible: bool, client_id: str | None = "client"
) -> memoryview:
    header = RequestHeader(key, version, 77, client_id).encode(2 if flexible else 1)
    return memoryview(bytearray(header + body))


def serve(dispatcher: Dispatcher, frame: memoryview, session: Session | None = None) -> Exchange:
    return dispatcher.dispatch(
        session or Session("c-1", "PLAINTEXT", "127.0.0.1"), frame, 0, len(frame)
    )


class Heartbeats:
    """A handler that notes what it was called with."""

    def __init__(self, response: Any = None, error: Exception | None = None) -> None:
        self.calls: list[tuple[RequestContext, HeartbeatRequest]] = []
        self._response = response if response is not None else HeartbeatResponse(throttle_time_ms=5)
        self._error = error

    def __call__(self, services: Any, context: RequestContext, asked: HeartbeatRequest) -> Any:
        self.calls.append((context, asked))
        if self._error is not None:
            raise self._error
        return self._response


def heartbeat(version: int = 4, **options: Any) -> memoryview:
    body = HeartbeatRequest(group_id="g", generation_id=3, member_id="m").encode(version)
    return request(ApiKey.HEARTBEAT, version, body, flexible=version >= 4, **options)


@pytest.mark.parametrize("version", [0, 3, 4])
@pytest.mark.parametrize("client_id", ["client", "", None])
def test_a_request_reaches_its_handler_and_its_response_leaves(
    version: int, client_id: str | None
) -> None:
    handler = Heartbeats()
    dispatcher = Dispatcher([HandlerSpec(ApiKey.HEARTBEAT, 0, 4, handler, access=())], SERVICES)
    exchange = serve(dispatcher, heartbeat(version, client_id=client_id))
    context, asked = handler.calls[0]
    assert (asked.group_id, asked.generation_id, asked.member_id) == ("g", 3, "m")
    assert (context.api_key, context.api_version) == (ApiKey.HEARTBEAT, version)
    assert (context.correlation_id, context.client_id) == (77, client_id)
    assert (context.session.host, context.session.principal) == ("127.0.0.1", "User:ANONYMOUS")
    assert exchange.has_response
    out = bytearray(b"before")
    assert dispatcher.encode(exchange, out) is None
    assert out[:6] == b"before"
    size, correlation_id = struct.unpack_from(">ii", out, 6)
    assert (size, correlation_id) == (len(out) - 10, 77)
    assert HeartbeatResponse.decode(out, version, 15 if version >= 4 else 14) == (
        HeartbeatResponse(throttle_time_ms=5 if version else 0)
    )


def test_the_client_id_may_change_on_a_connection() -> None:
    handler = Heartbeats()
    dispatcher = Dispatcher([HandlerSpec(ApiKey.HEARTBEAT, 0, 4, handler, access=())], SERVICES)
    session = Session("c-1", "PLAINTEXT", "127.0.0.1")
    for name in ("a", "a", None, "a", "bb", ""):
        serve(dispatcher, heartbeat(client_id=name), session)
        assert handler.calls[-1][0].client_id == name


def test_unknown_tagged_fields_of_the_header_are_skipped() -> None:
    handler = Heartbeats()
    dispatcher = Dispatcher([HandlerSpec(ApiKey.HEARTBEAT, 0, 4, handler, access=())], SERVICES)
    header = struct.pack(">hhih", ApiKey.HEARTBEAT, 4, 1, -1)
    tags = bytes([2, 0, 3]) + b"abc" + bytes([0x81, 0x01, 1]) + b"x"
    body = HeartbeatRequest(group_id="tagged").encode(4)
    serve(dispatcher, memoryview(bytearray(header + tags + body)))
    assert handler.calls[0][1].group_id == "tagged"


@pytest.mark.parametrize(
    "content",
    [
        struct.pack(">hhi", ApiKey.HEARTBEAT, 4, 1),  # no client id
        struct.pack(">hhih", ApiKey.HEARTBEAT, 4, 1, 5) + b"ab",  # client id longer than the rest
        struct.pack(">hhih", ApiKey.HEARTBEAT, 4, 1, -2),
        struct.pack(">hhih", ApiKey.HEARTBEAT, 4, 1, 1) + b"\xff\x00",  # not UTF-8
        struct.pack(">hhih", ApiKey.HEARTBEAT, 4, 1, -1),  # no tagged fields, no body
        struct.pack(">hhih", ApiKey.HEARTBEAT, 4, 1, -1) + b"\xff\xff\xff\xff\xff\xff",
        struct.pack(">hhih", ApiKey.HEARTBEAT, 4, 1, -1) + b"\x01\x00\x7f",  # tag beyond the end
        struct.pack(">hhih", ApiKey.HEARTBEAT, 4, 1, -1) + b"\x00\x05ab",  # body cut short
        struct.pack(">hhih", ApiKey.HEARTBEAT, 5, 1, -1) + b"\x00",  # unsupported version
        struct.pack(">hhih", ApiKey.HEARTBEAT, -1, 1, -1) + b"\x00",
        struct.pack(">hhih", ApiKey.FETCH, 4, 1, -1) + b"\x00",  # an API without a handler
        struct.pack(">hhih", 4711, 4, 1, -1) + b"\x00",
        b"GET / HTTP/1.1\r\n\r\n",
    ],
)
def test_what_breaks_the_protocol_is_a_decode_error(content: bytes) -> None:
    handler = Heartbeats()
    dispatcher = Dispatcher([HandlerSpec(ApiKey.HEARTBEAT, 0, 4, handler, access=())], SERVICES)
    with pytest.raises(DecodeError):
        serve(dispatcher, memoryview(bytearray(content)))
    assert handler.calls == []


def test_a_body_is_not_read_beyond_its_frame() -> None:
    handler = Heartbeats()
    dispatcher = Dispatcher([HandlerSpec(ApiKey.HEARTBEAT, 0, 4, handler, access=())], SERVICES)
    whole = heartbeat()
    with pytest.raises(DecodeError):
        dispatcher.dispatch(Session("c", "P", ""), whole, 0, len(whole) - 3)


def test_an_expected_error_becomes_the_responses_error_code() -> None:
    handler = Heartbeats(error=ProtocolError(ErrorCode.NOT_COORDINATOR))
    dispatcher = Dispatcher([HandlerSpec(ApiKey.HEARTBEAT, 0, 4, handler, access=())], SERVICES)
    assert serve(dispatcher, heartbeat()).reply == HeartbeatResponse(error_code=16)
    assert dispatcher.unexpected_errors == 0


def test_an_unexpected_error_is_one_log_line_and_an_unknown_server_error(
    caplog: pytest.LogCaptureFixture,
) -> None:
    handler = Heartbeats(error=RuntimeError("boom"))
    dispatcher = Dispatcher([HandlerSpec(ApiKey.HEARTBEAT, 0, 4, handler, access=())], SERVICES)
    with caplog.at_level(logging.INFO):
        assert serve(dispatcher, heartbeat()).reply == HeartbeatResponse(error_code=-1)
        serve(dispatcher, heartbeat())
    who = "connection c-1 (PLAINTEXT, client 'client' at 127.0.0.1:0)"
    assert [record.getMessage() for record in caplog.records] == [
        f"HEARTBEAT version 4 of {who} failed unexpectedly (1 such errors so far)",
        f"HEARTBEAT version 4 of {who} failed unexpectedly (2 such errors so far)",
    ]


def test_what_is_logged_of_a_request_names_it_and_tells_nothing_of_its_content(
    caplog: pytest.LogCaptureFixture,
) -> None:
    handler = Heartbeats(error=RuntimeError("boom"))
    body = HeartbeatRequest(group_id="g", member_id="what the client sent").encode(4)
    dispatcher = Dispatcher([HandlerSpec(ApiKey.HEARTBEAT, 0, 4, handler, access=())], SERVICES)
    with caplog.at_level(logging.DEBUG):  # as if the level changed at run time
        serve(dispatcher, request(ApiKey.HEARTBEAT, 4, body, flexible=True))
    seen, failed = caplog.records
    assert seen.getMessage().startswith("HEARTBEAT version 4 of connection c-1 (PLAINTEXT, client")
    assert ", user 'User:ANONYMOUS', " in seen.getMessage()
    for record in (seen, failed):
        event = JsonFormatter().format(record)
        assert json.loads(event)["request_id"] == "c-1:77"
        assert (json.loads(event)["api"], json.loads(event)["api_version"]) == ("HEARTBEAT", 4)
        assert "what the client sent" not in event + TextFormatter().format(record)


def test_requests_are_logged_only_when_that_is_asked_for(caplog: pytest.LogCaptureFixture) -> None:
    with caplog.at_level(logging.INFO):
        dispatcher = Dispatcher(
            [HandlerSpec(ApiKey.HEARTBEAT, 0, 4, Heartbeats(), access=())], SERVICES
        )
        serve(dispatcher, heartbeat())
    assert caplog.records == []


def metadata() -> memoryview:
    return request(ApiKey.METADATA, 12, MetadataRequest().encode(12), flexible=True)


def failing(*_: Any) -> Any:
    raise ProtocolError(ErrorCode.REQUEST_TIMED_OUT, "why")


def test_a_handler_may_shape_the_response_to_its_own_failure() -> None:
    def fail(asked: Any, version: int, code: ErrorCode, message: str | None) -> MetadataResponse:
        return MetadataResponse(cluster_id=f"{version} {code.name} {message}")

    dispatcher = Dispatcher(
        [HandlerSpec(ApiKey.METADATA, 0, 13, failing, fail, access=())], SERVICES
    )
    assert serve(dispatcher, metadata()).reply.cluster_id == "12 REQUEST_TIMED_OUT why"


def test_an_api_without_a_place_for_an_error_closes_the_connection() -> None:
    def produce_like(*_: Any) -> Any:
        raise ProtocolError(ErrorCode.REQUEST_TIMED_OUT)

    from ottla.protocol.messages.list_offsets_request import ListOffsetsRequest

    dispatcher = Dispatcher(
        [HandlerSpec(ApiKey.LIST_OFFSETS, 1, 9, produce_like, access=())], SERVICES
    )
    frame = request(ApiKey.LIST_OFFSETS, 7, ListOffsetsRequest().encode(7), flexible=True)
    with pytest.raises(CloseConnection, match="LIST_OFFSETS failed with REQUEST_TIMED_OUT"):
        serve(dispatcher, frame)


def test_a_handler_may_close_the_connection() -> None:
    handler = Heartbeats(error=CloseConnection("enough"))
    dispatcher = Dispatcher([HandlerSpec(ApiKey.HEARTBEAT, 0, 4, handler, access=())], SERVICES)
    with pytest.raises(CloseConnection, match="enough"):
        serve(dispatcher, heartbeat())


def test_an_encoded_response_leaves_as_it_is() -> None:
    handler = Heartbeats(response=EncodedResponse(b"body"))
    dispatcher = Dispatcher([HandlerSpec(ApiKey.HEARTBEAT, 0, 4, handler, access=())], SERVICES)
    exchange = serve(dispatcher, heartbeat())
    out = bytearray()
    assert exchange.has_response
    assert dispatcher.encode(exchange, out) is None
    assert out == struct.pack(">iib", 9, 77, 0) + b"body"


def test_a_response_that_cannot_be_encoded_becomes_an_error_and_leaves_no_trace() -> None:
    handler = Heartbeats(response=HeartbeatResponse(throttle_time_ms=2**40))
    dispatcher = Dispatcher([HandlerSpec(ApiKey.HEARTBEAT, 0, 4, handler, access=())], SERVICES)
    out = bytearray(b"before")
    assert dispatcher.encode(serve(dispatcher, heartbeat()), out) is None
    assert out[:6] == b"before"
    assert struct.unpack_from(">i", out, 6) == (len(out) - 10,)
    assert HeartbeatResponse.decode(out, 4, 15).error_code == ErrorCode.UNKNOWN_SERVER_ERROR
    assert dispatcher.unexpected_errors == 1


def test_an_unsupported_version_of_api_versions_gets_a_response_in_version_0() -> None:
    dispatcher = Dispatcher([api_versions_handler(())], SERVICES)
    frame = memoryview(bytearray(struct.pack(">hhih", ApiKey.API_VERSIONS, 99, 77, -1) + b"\0any"))
    out = bytearray()
    assert dispatcher.encode(serve(dispatcher, frame), out) is None
    assert struct.unpack_from(">ii", out) == (len(out) - 4, 77)
    response, end = ApiVersionsResponse.decode_from(out, 8, 0)
    assert end == len(out)
    assert response.error_code == ErrorCode.UNSUPPORTED_VERSION
    assert [(k.api_key, k.min_version, k.max_version) for k in response.api_keys] == [(18, 0, 5)]


class Slice:
    """A range of a file, as the log gives it."""

    def __init__(self, path: Path, position: int, size: int) -> None:
        self._descriptor = os.open(path, os.O_RDONLY)
        self.position = position
        self.size = size

    def fileno(self) -> int:
        return self._descriptor

    def __del__(self) -> None:
        os.close(self._descriptor)


def fetch_response(*sizes: int, path: Path) -> FetchResponse:
    partitions = []
    position = 0
    for index, size in enumerate(sizes):
        records = Slice(path, position, size) if size else b""
        partitions.append(PartitionData(partition_index=index, records=records))
        position += size
    return FetchResponse(responses=[FetchableTopicResponse(partitions=partitions)])


@pytest.mark.parametrize(
    "sizes",
    [
        (0,),
        (10,),
        (10, 0, 20),
        (INLINE_SLICE_BYTES_MAX + 1,),
        (10, INLINE_SLICE_BYTES_MAX + 1, 20, INLINE_SLICE_BYTES_MAX + 2),
    ],
)
def test_small_slices_travel_in_the_response_and_large_ones_as_slices(
    sizes: tuple[int, ...], tmp_path: Path
) -> None:
    path = tmp_path / "log"
    content = os.urandom(sum(sizes))
    path.write_bytes(content)
    response = fetch_response(*sizes, path=path)
    dispatcher = Dispatcher(
        [
            HandlerSpec(
                ApiKey.FETCH,
                4,
                17,
                lambda *_: response,
                access=(),
                sends_file_ranges=True,
                throttles_in_response=True,
            )
        ],
        SERVICES,
    )
    frame = request(ApiKey.FETCH, 12, FetchRequest().encode(12), flexible=True)
    out = bytearray(b"before")
    parts = dispatcher.encode(serve(dispatcher, frame), out)
    if max(sizes) <= INLINE_SLICE_BYTES_MAX:
        assert parts is None
        whole = bytes(out)
    else:
        assert parts is not None
        assert parts[0] is out
        pieces = []
        for part in parts:
            if isinstance(part, bytes | bytearray | memoryview):
                pieces.append(bytes(part))
            else:
                assert part.size > INLINE_SLICE_BYTES_MAX
                pieces.append(os.pread(part.fileno(), part.size, part.position))
        whole = b"".join(pieces)
    size, correlation_id = struct.unpack_from(">ii", whole, 6)
    assert (whole[:6], size, correlation_id) == (b"before", len(whole) - 10, 77)
    decoded = FetchResponse.decode(whole, 12, 15)
    records = [bytes(p.records) for p in decoded.responses[0].partitions]  # type: ignore[arg-type]
    assert records == [content[sum(sizes[:i]) : sum(sizes[: i + 1])] for i in range(len(sizes))]


class FakeQuotas:
    """Remembers what was charged, and responds with a pause."""

    def __init__(self, *kinds: QuotaKind) -> None:
        self.kinds = frozenset(kinds)
        self.charged: list[tuple[QuotaKind, QuotaClient, float]] = []

    def limits(self, kind: QuotaKind, client: QuotaClient) -> bool:
        return kind in self.kinds

    def charge(self, kind: QuotaKind, client: QuotaClient, amount: float) -> int:
        self.charged.append((kind, client, amount))
        return {QuotaKind.PRODUCE: 30, QuotaKind.REQUEST: 40}[kind]


@pytest.mark.parametrize(
    ("kinds", "throttle_ms"),
    [((), 0), ((QuotaKind.FETCH,), 0), ((QuotaKind.PRODUCE,), 30), (tuple(QuotaKind), 40)],
)
def test_a_produce_is_charged_for_its_bytes_and_its_time(
    kinds: tuple[QuotaKind, ...], throttle_ms: int
) -> None:
    quotas = FakeQuotas(*kinds)
    dispatcher = Dispatcher(
        [
            HandlerSpec(
                ApiKey.PRODUCE,
                3,
                13,
                lambda *_: ProduceResponse(),
                access=(),
                quota=QuotaKind.PRODUCE,
            )
        ],
        SERVICES,
        cast(Any, quotas),
    )
    body = ProduceRequest(None, 1, 1_000, []).encode(9)
    frame = request(ApiKey.PRODUCE, 9, body, flexible=True)
    exchange = serve(dispatcher, frame)
    assert exchange.throttle_ms == throttle_ms
    by_kind = {kind: amount for kind, _, amount in quotas.charged}
    assert by_kind.keys() == {QuotaKind.PRODUCE, QuotaKind.REQUEST}.intersection(kinds)
    assert by_kind.get(QuotaKind.PRODUCE, len(frame)) == len(frame)
    assert all(client == QuotaClient("ANONYMOUS", "client") for _, client, _ in quotas.charged)
    out = bytearray()
    dispatcher.encode(exchange, out)
    assert ProduceResponse.decode(out, 9, 9).throttle_time_ms == throttle_ms


@pytest.mark.parametrize(("version", "throttle_ms"), [(2, 0), (3, 40), (8, 40)])
def test_a_cached_metadata_response_reports_the_throttle_time(
    version: int, throttle_ms: int
) -> None:
    cached = EncodedResponse(MetadataResponse(controller_id=7).encode(version))
    spec = HandlerSpec(ApiKey.METADATA, 0, 13, lambda *_: cached, access=())
    dispatcher = Dispatcher([spec], SERVICES, cast(Any, FakeQuotas(QuotaKind.REQUEST)))
    frame = request(ApiKey.METADATA, version, MetadataRequest(None).encode(version), flexible=False)
    out = bytearray()
    dispatcher.encode(serve(dispatcher, frame), out)
    response = MetadataResponse.decode(out, version, 8)
    assert (response.throttle_time_ms, response.controller_id) == (throttle_ms, 7)
    assert MetadataResponse.decode(cached.body, version).throttle_time_ms == 0


def test_requests_errors_and_durations_are_counted() -> None:
    services = cast(
        BrokerServices,
        SimpleNamespace(errors=ErrorCounts(), authorizer=AllowAll(), confirmation=None),
    )
    codes = iter([ErrorCode.NONE, ErrorCode.UNKNOWN_MEMBER_ID, None])

    def handler(*_: object) -> HeartbeatResponse:
        code = next(codes)
        if code is None:
            raise ProtocolError(ErrorCode.NOT_COORDINATOR)
        return HeartbeatResponse(error_code=int(code))

    dispatcher = Dispatcher([HandlerSpec(ApiKey.HEARTBEAT, 0, 4, handler, access=())], services)
    for _ in range(3):
        dispatcher.encode(serve(dispatcher, heartbeat()), bytearray())
    assert list(dispatcher.router.requests()) == [(ApiKey.HEARTBEAT, 4, 3)]
    assert services.errors.counts == {
        (ApiKey.HEARTBEAT, ErrorCode.UNKNOWN_MEMBER_ID): 1,
        (ApiKey.HEARTBEAT, ErrorCode.NOT_COORDINATOR): 1,
    }
    ((api, durations),) = dispatcher.router.durations()
    assert (api, durations.count) == (ApiKey.HEARTBEAT, 3)


def test_an_error_of_a_response_without_a_place_for_it_counts_once() -> None:
    services = cast(
        BrokerServices,
        SimpleNamespace(errors=ErrorCounts(), authorizer=AllowAll(), confirmation=None),
    )

    def failing(*_: object) -> MetadataResponse:
        raise ProtocolError(ErrorCode.UNKNOWN_TOPIC_ID)

    def fail(*_: object) -> MetadataResponse:
        return MetadataResponse()

    dispatcher = Dispatcher(
        [HandlerSpec(ApiKey.METADATA, 0, 13, failing, fail, access=())], services
    )
    frame = request(ApiKey.METADATA, 12, MetadataRequest().encode(12), flexible=True)
    dispatcher.encode(serve(dispatcher, frame), bytearray())
    assert services.errors.counts == {(ApiKey.METADATA, ErrorCode.UNKNOWN_TOPIC_ID): 1}
