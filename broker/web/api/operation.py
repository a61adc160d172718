"""How an operation of the HTTP API is declared, and what its handler receives."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import Any, Final

from broker.web.records.writing import IdempotentRecordWriter
from broker.web.user_request import UserRequest
from ottla.tools.search import Schemas

JSON_MEDIA_TYPE: Final = "application/json"
EVENT_STREAM_MEDIA_TYPE: Final = "text/event-stream"


@dataclass(frozen=True, slots=True)
class ValidatedApiRequest[Q, B]:
    """A checked request. `path` has the decoded parameters of the path."""

    user: UserRequest
    """Kafka clients that act with the rights of the request's user."""
    writer: IdempotentRecordWriter
    schemas: Schemas
    path: Mapping[str, str]
    headers: Mapping[str, str]
    """The request's headers, by their names in lower case."""
    query: Q
    body: B


Handler = Callable[[ValidatedApiRequest[Any, Any]], Any]


@dataclass(frozen=True, slots=True)
class Operation:
    """The declaration of one operation of the HTTP API.

    `query`, `body` and `response` are msgspec types. If `body` is `bytes`, any content is accepted.
    The handler returns a value of `response`, None for status 204, or an iterator for
    `EVENT_STREAM_MEDIA_TYPE`.
    """

    name: str
    method: str
    path: str
    summary: str
    handler: Handler
    description: str = ""
    query: type | None = None
    body: type | None = None
    response: type | None = None
    status: int = 200
    media_type: str = JSON_MEDIA_TYPE
    headers: Mapping[str, str] = field(default_factory=dict)
    """Optional request headers, with their meaning."""
    body_bytes_max: int = 512 * 1024
    reads_records: bool = False
    """Whether requests count against `READ_REQUESTS_PER_USER_MAX` in app.py, the limit on
    concurrent readers.
    """
