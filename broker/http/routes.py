"""The types and paths that the HTTP server shares with its handlers.

A *route* is a small handler of one path, for health probes or Prometheus. The *site* is the web
console, the HTTP API and the schema registry. This module imports neither Starlette nor uvicorn, so
that a node can start without loading them.
"""

from __future__ import annotations

import json
import ssl
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass, field
from typing import Final, Protocol

lazy from starlette.types import Receive, Scope, Send

CONSOLE_PATH: Final = "/console"
API_PATH: Final = "/v1"
OPENAPI_PATH: Final = "/openapi.json"
REGISTRY_MEDIA_TYPE: Final = "application/vnd.schemaregistry.v1+json"
REGISTRY_ID_PATH: Final = "v1/metadata/id"
REGISTRY_VERSION_PATH: Final = "v1/metadata/version"
_REGISTRY_ROOTS: Final = frozenset(
    {"subjects", "schemas", "config", "mode", "compatibility", "contexts"}
    # Ottla does not implement these paths, but registry clients try them and expect a 404 in the
    # registry's error format.
    | {"associations", "exporters", "dek-registry"}
)


def is_schema_registry_path(path: str) -> bool:
    """Whether a path, without the base path, belongs to the schema registry.

    A client whose URL ends with a slash may send a double slash, so outer slashes are ignored.
    """
    path = path.strip("/")
    return path.partition("/")[0] in _REGISTRY_ROOTS or path in (
        REGISTRY_ID_PATH,
        REGISTRY_VERSION_PATH,
    )


def schema_registry_error_body(code: int, message: str) -> bytes:
    """Return the body of an error, as the clients of a schema registry expect it."""
    return json.dumps({"error_code": code, "message": message}, separators=(",", ":")).encode()


@dataclass(frozen=True, slots=True)
class HttpRequest:
    """A request. `path` has no query, and the names in `headers` are in lower case."""

    method: str
    path: str
    headers: Mapping[str, str] = field(default_factory=dict)
    host: str = ""
    """The address of the peer."""
    query: str = ""


@dataclass(frozen=True, slots=True)
class HttpResponse:
    """The response of a route. A HEAD request receives it without the body."""

    status: int
    body: bytes
    content_type: str = "text/plain; charset=utf-8"


Route = Callable[[HttpRequest], Awaitable[HttpResponse]]
"""Serves GET and HEAD of one path, to everyone who can connect."""


class WebSiteApp(Protocol):
    """An ASGI application beside the routes: the console and the HTTP API."""

    @property
    def connections_max(self) -> int:
        """How many connections may use the site, besides those that the routes may have.

        The value is 0 if the site is closed. It then refuses every request itself.
        """
        ...

    @property
    def is_ready(self) -> bool:
        """Whether the site has started. Until then, a request may have to wait."""
        ...

    def tls(self) -> ssl.SSLContext | None:
        """Return the context for a new connection that begins with TLS, or None without TLS."""
        ...

    def serves(self, path: str) -> bool: ...

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Serve a request. The site limits the size of its body."""
        ...


@dataclass(frozen=True, slots=True)
class HttpLimits:
    """The limits of a connection; server.py describes them. All are inclusive."""

    head_bytes_max: int
    body_bytes_max: int
    request_seconds_max: float
    response_seconds_max: float
    startup_response_seconds_max: float
    send_seconds_max: float
    idle_seconds_max: float
