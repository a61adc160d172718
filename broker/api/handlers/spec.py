"""The description of a handler: an API, its supported versions, and the function that serves it.

A handler function returns the response, or an awaitable if the response has to wait. ``None`` means
that no response is sent (Produce with acks=0). When the connection is lost, a returned future is
cancelled, but a returned coroutine runs to its end. For some APIs, the connection starts its next
request while a response is still pending (network/order.py). Such a handler must finish all work
whose order matters before it returns.

The `records` fields of a request are borrowed from the network buffer until the function returns.
The body of a coroutine starts later, so the function first copies what the coroutine needs.

The handler of a large request runs *in slices*: it pauses from time to time, so that other tasks
can run. So do its coroutine and its `fail`. A loop allows such pauses by iterating over
`paced(items)`. Only a loop that could block the event loop for too long needs that
(broker/README.md, "Large requests"). The connection serves its next request only when the function
has returned.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass, field
from importlib import import_module
from typing import Any, TypeAlias, TypeVar

from broker.api.quotas.table import QuotaKind
from broker.api.security.session import Session, client_log_label
from broker.confirmation.verdict import Verdict
from ottla.core.errors import ErrorCode, OttlaError
from ottla.protocol.api import ApiKey, api_spec
from ottla.protocol.message import Message
lazy from broker.api.handlers.services import BrokerServices
lazy from broker.api.quotas.table import QuotaClient
lazy from broker.api.security.access import RequiredAccess


@dataclass(slots=True)  # not frozen, which would cost a microsecond per request
class RequestContext:
    """The header of a request, and the session of its connection."""

    api_key: ApiKey
    api_version: int
    correlation_id: int
    client_id: str | None
    session: Session
    created_topics: tuple[str, ...] = ()
    """The topics that the handler created and that its response does not name, for the audit log.
    """
    verdict: Verdict | None = None
    """The other brokers' responses on whether this broker still leads its partitions.

    It is set only while no controller confirms that (network/gate.py).
    """

    def client(self) -> str:
        """Return the client as log lines name it."""
        return client_log_label(self.client_id, self.session.host, self.session.port)

    def quota_client(self) -> QuotaClient:
        """Return the client whose quotas apply to the request."""
        return self.session.quota_client(self.client_id)


class CloseConnection(OttlaError):
    """Raised by a handler if its API has no other way to report an error. The text is logged."""


class EncodedResponse:
    """The body of a response, encoded for the version of the request. It is shared, and must not
    be changed."""

    __slots__ = ("body", "rest", "size", "throttle_time_ms")

    def __init__(self, body: bytes | bytearray) -> None:
        self.body = body
        self.rest: Sequence[Any] = ()
        """The parts that follow `body`, if the response holds byte ranges of log files."""
        self.size = len(body)
        """The total size of all parts in bytes."""
        self.throttle_time_ms = 0

    def encode_into(self, out: bytearray, version: int) -> None:
        out += self.body


Response: TypeAlias = Message | EncodedResponse | None
"""The response of any API, or None if no response is sent."""
ResponseT = TypeVar("ResponseT", bound=Response)
Reply: TypeAlias = ResponseT | Awaitable[ResponseT]
"""A handler's return type, which names the response of its API: `Reply[FetchResponse]`."""
HandlerFunction: TypeAlias = Callable[["BrokerServices", RequestContext, Any], Reply[Response]]
ErrorResponseFactory: TypeAlias = Callable[[Any, int, ErrorCode, str | None], Message]
UnsupportedVersionResponder: TypeAlias = Callable[[memoryview, int], bytes]


@dataclass(frozen=True, slots=True)
class HandlerSpec:
    """One entry of the table of supported APIs, with the function that serves the API."""

    api_key: ApiKey
    min_version: int
    max_version: int
    """The highest supported version, inclusive."""
    handle: HandlerFunction
    access: tuple[RequiredAccess, ...] = field(kw_only=True)
    """The rights that a client needs. If empty, every client may send the request."""
    fail: ErrorResponseFactory | None = None
    """Creates the response from (request, version, code, message) if `handle` fails as a whole. It
    is not needed if the response has an `error_code` for the whole request. Without either, the
    connection is closed."""
    refuse: UnsupportedVersionResponder | None = None
    """Creates the *encoded* response from (body, version) if the version is not supported. Without
    it, the connection is closed, as in Kafka. The response header has no tagged fields."""
    sends_file_ranges: bool = False
    """Whether the response may hold byte ranges of log files."""
    throttles_in_response: bool = False
    """Whether the quota is charged only when the response is created. The response then contains
    the time for which the client has to pause."""
    borrows_receive_buffer: bool = False
    """Whether the request borrows its records from the receive buffer until the handler returns."""
    quota: QuotaKind | None = None
    """The quota against which the size of the request counts."""
    runs_in_time_slices_if: Callable[[BrokerServices, Any], bool] | None = None
    """Selects the requests that run in slices, for an API whose usual request must stay cheap."""
    always_runs_in_time_slices: bool = False
    """Whether every request of the API runs in slices, and not only large requests.

    Set it if a small request can cause much work, such as a list of all topics.
    """

    def load(self) -> HandlerSpec:
        return self


class LazyHandler:
    """The table entry of an API whose module is loaded by the first request that needs it.

    This saves a third of the CPU time until a node first responds. To measure it, call
    `load_all_handlers` before the node serves (tests/benchmark/start.py). The entry reports all
    versions that the codec supports, so the handler must serve them all.
    """

    __slots__ = ("_module", "api_key", "max_version", "min_version")

    def __init__(self, api_key: ApiKey, module: str = "") -> None:
        """Describe an API without importing its module.

        `module` is in broker.api.handlers, and by default has the name of the API. It defines
        `HANDLER`, or a tuple `HANDLERS`.
        """
        api = api_spec(api_key)
        self.api_key = api_key
        self.min_version = api.min_version
        self.max_version = api.max_version
        self._module = module or api_key.name.lower()

    def load(self) -> HandlerSpec:
        module = import_module(f"broker.api.handlers.{self._module}")
        specs = getattr(module, "HANDLERS", None) or (module.HANDLER,)
        handler_spec: HandlerSpec = next(spec for spec in specs if spec.api_key is self.api_key)
        return handler_spec


Handler: TypeAlias = HandlerSpec | LazyHandler
"""An entry of the table of supported APIs."""
