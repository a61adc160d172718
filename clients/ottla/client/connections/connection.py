"""One connection to one broker: API versions, correlation ids, requests and responses.

Only one thread may use a connection. It may send several requests before it receives their
responses. Responses arrive in the order of the requests. Those that arrive before the awaited one
are kept. After any failure the connection is closed for good, and its owner opens a new one.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from struct import Struct
from typing import cast

from ottla import __version__
from ottla.client.errors import (
    ClientError,
    ConnectionLostError,
    UnsupportedApiError,
    protocol_error,
)
from ottla.client.network import Transport, reason_of
from ottla.client.options import ClientOptions
from ottla.core.addresses import Address as Address
from ottla.core.checks import check
from ottla.core.errors import DecodeError, ErrorCode, OttlaError
from ottla.protocol.api import (
    ApiKey,
    api_spec,
    request_header_version,
    response_header_version,
)
from ottla.protocol.header import RequestHeader, ResponseHeader
from ottla.protocol.message import Message
from ottla.protocol.messages.api_versions_request import ApiVersionsRequest
from ottla.protocol.messages.api_versions_response import ApiVersionsResponse
lazy from ottla.client.connections.authentication import authenticate, why_closed

SOFTWARE_NAME = "ottla-python"
SOFTWARE_VERSION = __version__

_REAUTHENTICATE_AT_PERCENT = 85
"""The percentage of a SASL session's lifetime after which the client authenticates again.

The remaining time is a margin for slow networks and clocks.
"""
_API_VERSIONS_VERSION = 3  # the first version that names the client's software
# Higher versions name topics by id, accept several groups in one request, or are for brokers. This
# client needs none of these features.
_VERSION_MAX_BY_API: dict[ApiKey, int] = {
    ApiKey.PRODUCE: 12,
    ApiKey.FETCH: 12,
    ApiKey.LIST_OFFSETS: 9,
    ApiKey.OFFSET_COMMIT: 9,
    ApiKey.OFFSET_FETCH: 7,
    ApiKey.FIND_COORDINATOR: 3,
    ApiKey.DELETE_TOPICS: 5,
    ApiKey.LEAVE_GROUP: 5,
    ApiKey.ADD_PARTITIONS_TO_TXN: 3,
    ApiKey.TXN_OFFSET_COMMIT: 5,
}
_CHANGING_VERBS = frozenset(
    {"ALTER", "COMMIT", "CREATE", "DELETE", "ELECT", "END", "REMOVE", "UNREGISTER", "UPDATE"}
)
_CHANGING_APIS = frozenset(
    {key for key in ApiKey if _CHANGING_VERBS.intersection(key.name.split("_"))}
    | {ApiKey.ADD_RAFT_VOTER, ApiKey.OTTLA_CALL, ApiKey.WRITE_TXN_MARKERS}
)
"""The APIs whose requests change the cluster, unless they have `validate_only` set.

Produce is absent, because a producer reports the outcome of each batch.
"""
_PIPELINED_BYTES_MAX = 64 << 10
"""The most bytes of requests in flight in `request_all`.

A broker may stop reading requests until the client has read a response. If the requests in flight
did not fit into the socket buffers, both sides would then block in a write.
"""
# The size of a request header with the frame's length, and without the client id.
_HEADER_BYTES = 15
_FRAME_LENGTH_STRUCT = Struct(">i")
_INT16_STRUCT = Struct(">h")


@dataclass(frozen=True, slots=True)
class Pending:
    """A request whose response has not been received."""

    correlation_id: int
    key: ApiKey
    version: int


class Connection:
    """An open connection with negotiated versions; made by `Connection.open`."""

    def __init__(self, address: Address, transport: Transport, options: ClientOptions) -> None:
        self.address = address
        self.transport = transport
        self.options = options
        self.closed = False
        self.is_accepted = False
        """Whether the broker has responded to a request other than ApiVersions. If it closes the
        connection before that, it may expect the client to authenticate."""
        self.on_change_sent: Callable[[], None] = lambda: None
        """Called for each request that changes the cluster, before its first byte is sent."""
        self._reauthenticate_at_ms: int | None = None
        """When to authenticate again, before the session ends (KIP-368)."""
        self._next_correlation_id = 0
        self._in_flight: deque[Pending] = deque()
        # The frames that were read and not yet decoded, each with the position of its body.
        self._responses: dict[Pending, tuple[bytearray, int]] = {}
        # The lowest and highest version that the broker serves, by API key.
        self._broker_versions: dict[int, tuple[int, int]] = {}
        self.features: dict[str, int] = {}
        """The cluster's finalised features and their levels (KIP-584)."""
        self.serves_ottla_call: bool | None = None
        """Whether the broker serves OttlaCall, the request for Ottla's own admin operations.

        It is None until administration/calls.py has tested this on the connection.
        """

    @classmethod
    def open(cls, address: Address, options: ClientOptions) -> Connection:
        """Connect, negotiate API versions and authenticate.

        Raises AuthenticationError, or a ConnectionLostError whose text has the reason but not the
        broker's address.
        """
        timeout_ms = options.connect_timeout_ms
        try:
            transport = options.network.connect(address.host, address.port, timeout_ms)
        except OSError as error:
            raise ConnectionLostError(reason_of(error, timeout_ms)) from error
        connection = cls(address, transport, options)
        try:
            connection._negotiate(timeout_ms)
            timeout_ms = options.request_timeout_ms
            connection._authenticate()
        except (ConnectionLostError, DecodeError) as error:
            connection.close()
            cause = error.__cause__
            reason = reason_of(cause, timeout_ms) if isinstance(cause, OSError) else str(error)
            raise ConnectionLostError(reason) from error
        return connection

    def version_of(self, key: ApiKey) -> int:
        """Return the highest version of an API that both sides support.

        Raises UnsupportedApiError if there is none.
        """
        spec = api_spec(key)
        offered = self._broker_versions.get(key)
        if offered is None:
            raise UnsupportedApiError(f"the broker at {self.address} does not serve {spec.name}")
        version = min(offered[1], spec.max_version, _VERSION_MAX_BY_API.get(key, spec.max_version))
        if version < max(offered[0], spec.min_version):
            raise UnsupportedApiError(
                f"the broker at {self.address} serves {spec.name} {offered[0]}–{offered[1]}; "
                f"this client speaks {spec.min_version}–{spec.max_version}"
            )
        return version

    def serves(self, key: ApiKey, version: int) -> bool:
        """Return whether `send` may use this version, even if `version_of` chooses a lower one."""
        lowest, highest = self._broker_versions.get(key, (0, -1))
        return lowest <= version <= highest

    def offered_to(self, software_name: str) -> dict[int, tuple[int, int]]:
        """Return the API versions that the broker offers to a client with this software name."""
        if not self.serves(ApiKey.API_VERSIONS, _API_VERSIONS_VERSION):
            return self._broker_versions
        request = ApiVersionsRequest(software_name, SOFTWARE_VERSION)
        was_accepted = self.is_accepted
        response = self.request(
            ApiKey.API_VERSIONS, request, ApiVersionsResponse, version_max=_API_VERSIONS_VERSION
        )
        self.is_accepted = was_accepted  # a response to ApiVersions does not prove a login
        return {api.api_key: (api.min_version, api.max_version) for api in response.api_keys}

    def request[Response: Message](
        self,
        key: ApiKey,
        message: Message,
        response_type: type[Response],
        timeout_ms: int | None = None,
        *,
        version_max: int | None = None,
    ) -> Response:
        """Send a request and wait for the response.

        Raises ConnectionLostError, UnsupportedApiError or DecodeError.
        """
        version = None if version_max is None else min(self.version_of(key), version_max)
        pending = self.send(key, message, version=version, timeout_ms=timeout_ms)
        return self.receive(pending, response_type, timeout_ms)

    def request_all[Response: Message](
        self,
        key: ApiKey,
        messages: Iterable[Message],
        response_type: type[Response],
        version: int | None = None,
    ) -> list[Response]:
        """Send all messages and return their responses in order.

        Up to 64 KiB of requests are pipelined.
        """
        responses: list[Response] = []
        in_flight: deque[tuple[Pending, int]] = deque()
        in_flight_bytes = 0
        for message in messages:
            if version is None:
                version = self.version_of(key)
            size = _HEADER_BYTES + len(self.options.client_id) + len(message.encode(version))
            while in_flight and in_flight_bytes + size > _PIPELINED_BYTES_MAX:
                oldest, oldest_size = in_flight.popleft()
                responses.append(self.receive(oldest, response_type))
                in_flight_bytes -= oldest_size
            in_flight.append((self.send(key, message, version=version), size))
            in_flight_bytes += size
        return responses + [self.receive(pending, response_type) for pending, _ in in_flight]

    def send(
        self,
        key: ApiKey,
        message: Message,
        *,
        version: int | None = None,
        expects_response: bool = True,
        timeout_ms: int | None = None,
    ) -> Pending:
        """Send a request. `expects_response` is False for the only request without a response:
        Produce with acks=0."""
        if version is None:
            version = self.version_of(key)
        if (
            self._reauthenticate_at_ms is not None
            and self.options.clock.now_ms() >= self._reauthenticate_at_ms
        ):
            self._authenticate()
        pending = Pending(self._next_correlation_id, key, version)
        self._next_correlation_id = (self._next_correlation_id + 1) & 0x7FFFFFFF
        # The first four bytes are reserved for the length.
        frame = bytearray(4)
        header = RequestHeader(key, version, pending.correlation_id, self.options.client_id)
        header.encode_into(frame, request_header_version(key, version))
        message.encode_into(frame, version)
        _FRAME_LENGTH_STRUCT.pack_into(frame, 0, len(frame) - 4)
        timeout_ms = timeout_ms or self.options.request_timeout_ms
        if key in _CHANGING_APIS and not getattr(message, "validate_only", False):
            self.on_change_sent()
        try:
            self.transport.send(frame, timeout_ms)
        except OSError as error:
            raise self._close_with_error(error, timeout_ms) from error
        if expects_response:
            self._in_flight.append(pending)
        return pending

    def receive[Response: Message](
        self, pending: Pending, response_type: type[Response], timeout_ms: int | None = None
    ) -> Response:
        """Wait for the response to a request. Responses to earlier requests are kept for their
        `receive`."""
        while pending not in self._responses:
            check(
                pending in self._in_flight,
                "the response to a request is received once",
                correlation_id=pending.correlation_id,
            )
            oldest = self._in_flight[0]
            self._responses[oldest] = self._receive_body(oldest, timeout_ms)
            self._in_flight.popleft()
        body, position = self._responses.pop(pending)
        try:
            message = response_type.decode(memoryview(body), pending.version, position)
        except DecodeError:
            self.close()
            raise
        self.is_accepted = True
        return cast(Response, message)

    @property
    def has_response(self) -> bool:
        """Whether a response has arrived that `receive` has not returned yet."""
        return bool(self._responses)

    def close(self) -> None:
        self.closed = True
        self.transport.close()

    def _receive_body(self, pending: Pending, timeout_ms: int | None) -> tuple[bytearray, int]:
        """Read the next frame, and return it with the position at which its body begins."""
        timeout_ms = timeout_ms or self.options.request_timeout_ms
        try:
            frame = self.transport.receive(timeout_ms)
            header, position = ResponseHeader.decode_from(
                frame, 0, response_header_version(pending.key, pending.version)
            )
        except OSError as error:
            raise self._close_with_error(error, timeout_ms) from error
        except Exception:
            # Otherwise the next response would be matched to this request.
            self.close()
            raise
        if header.correlation_id != pending.correlation_id:
            self.close()
            raise DecodeError(
                f"the broker at {self.address} answered request {header.correlation_id} "
                f"instead of {pending.correlation_id}"
            )
        return frame, position

    def _negotiate(self, timeout_ms: int) -> None:
        """Ask the broker which API versions it serves (KIP-511)."""
        request = ApiVersionsRequest(SOFTWARE_NAME, SOFTWARE_VERSION)
        version = _API_VERSIONS_VERSION
        pending = self.send(ApiKey.API_VERSIONS, request, version=version, timeout_ms=timeout_ms)
        body, position = self._receive_body(pending, timeout_ms)
        self._in_flight.popleft()
        if _error_code(body, position) == ErrorCode.UNSUPPORTED_VERSION:
            # An older broker responds in version 0, whatever the version of the request.
            version = 0
            pending = self.send(
                ApiKey.API_VERSIONS, ApiVersionsRequest(), version=0, timeout_ms=timeout_ms
            )
            body, position = self._receive_body(pending, timeout_ms)
            self._in_flight.popleft()
        response = ApiVersionsResponse.decode(body, version, position)
        if response.error_code:
            raise ConnectionLostError(str(protocol_error(response.error_code, "ApiVersions")))
        self._broker_versions = {
            served.api_key: (served.min_version, served.max_version) for served in response.api_keys
        }
        self.features = {
            feature.name: feature.max_version_level for feature in response.finalized_features
        }

    def _authenticate(self) -> None:
        """Prove the client's identity, if it has one. Requests in flight are not affected."""
        security = self.options.security
        if security is None or security.mechanism is None:
            return
        self._reauthenticate_at_ms = None
        try:
            lifetime_ms = authenticate(self, security)
        except OttlaError:
            self.close()
            raise
        if lifetime_ms > 0:
            usable_ms = lifetime_ms * _REAUTHENTICATE_AT_PERCENT // 100
            self._reauthenticate_at_ms = self.options.clock.now_ms() + usable_ms

    def _close_with_error(self, error: OSError, timeout_ms: int) -> ClientError:
        """Close the connection after a socket error, and return the error to raise.

        A broker that requires SASL closes the connection at the first request of a client without
        credentials. If that is the cause, the result is an AuthenticationError.
        """
        self.close()
        security = self.options.security
        is_anonymous = security is None or security.mechanism is None
        is_first_request = bool(self._broker_versions) and not self.is_accepted
        may_need_login = is_anonymous and is_first_request and isinstance(error, ConnectionError)
        # `why_closed` returns an error if the broker turns out to require a login.
        if may_need_login and (refusal := why_closed(self)) is not None:
            return refusal
        reason = reason_of(error, timeout_ms)
        return ConnectionLostError(f"the broker at {self.address} does not answer ({reason})")


def _error_code(body: bytearray, position: int) -> int:
    if len(body) < position + 2:
        raise DecodeError("a response to ApiVersions is too short for an error code")
    (code,) = _INT16_STRUCT.unpack_from(body, position)
    return int(code)
