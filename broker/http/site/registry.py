"""The node's entry point for requests to the schema registry.

The registry runs in the node's child process, the *web process*. To save that round trip, the node
responds itself to simple look-ups (look_ups.py) and to requests whose response it has cached.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Awaitable, Callable, Mapping
from typing import Any, Final

from broker.http.gateway.gateway import Gateway
from broker.http.routes import REGISTRY_ID_PATH, REGISTRY_VERSION_PATH
from broker.http.site import look_ups
from broker.http.site.messages import Reply, Request, Respond
from broker.http.site.problems import EXPECTED_ERRORS, Problem
from broker.http.site.process import WebProcess
from ottla import __version__
from ottla.core.security.acls import Operation, ResourceType

CACHE_BYTES_MAX: Final = 8 * 1024 * 1024
CACHE_ENTRY_OVERHEAD_BYTES: Final = 1_000
"""The memory that a cached response and its key use besides their texts."""
LOG_END_QUERY_SECONDS_MAX: Final = 2.0


def is_registry_client_probe(headers: Mapping[str, str]) -> bool:
    """Whether a request for `/` is a client's test of the registry, not a visit to the console."""
    accept = headers.get("accept", "").lower()
    return ("json" in accept and "html" not in accept) or "json" in headers.get("content-type", "")


class RegistryRelay:
    """Relays the registry's requests to the web process, and caches the responses.

    A response depends only on the request, its user, the schemas topic and the metadata. It is
    cached until the topic or the metadata changes. A request that writes changes the topic, so its
    response is never used again. Error responses are not cached, because every denied request must
    reach the audit log.
    """

    def __init__(self, gateway: Gateway, process: WebProcess, listener_name: str) -> None:
        self._listener_name = listener_name
        self._gateway = gateway
        self._process = process
        self._cache_version: object = None
        self._cache: dict[object, Respond] = {}
        self._cache_bytes = 0

    async def relay(
        self,
        request: Request,
        serve: Callable[[Any], Awaitable[Reply]],
        respond: Callable[[Respond], Awaitable[None]],
    ) -> None:
        is_simple_lookup = look_ups.is_simple_lookup(request.method, request.path, request.query)
        body = self._server_info_response(request)
        if body is None:
            with contextlib.suppress(
                *EXPECTED_ERRORS
            ):  # on a failure, the web process retries and reports the cause
                async with asyncio.timeout(LOG_END_QUERY_SECONDS_MAX):
                    request.schemas_end = await self._gateway.schemas.end()
                    body = await self._simple_lookup_response(request) if is_simple_lookup else None
        accept = request.headers.get("accept", "")
        if body is not None:
            headers = {"content-type": look_ups.negotiate_media_type(accept)}
            await respond(Respond(200, headers, body, has_more=False))
            return
        cache_version = (request.schemas_end, request.metadata_offset)
        if cache_version != self._cache_version or self._cache_bytes > CACHE_BYTES_MAX:
            self._cache_version = cache_version
            self._cache, self._cache_bytes = {}, 0
        cache = self._cache
        user = (request.principal, request.groups, request.host)
        key = (user, request.method, request.path, request.query, accept, request.body)
        if (cached := cache.get(key)) is not None:
            await respond(cached)
            return

        async def keep_and_respond(part: Respond) -> None:
            if part.status == 200 and request.schemas_end is not None and cache is self._cache:
                cache[key] = part
                texts = (part.body, request.body, request.path, request.query, accept)
                self._cache_bytes += CACHE_ENTRY_OVERHEAD_BYTES + sum(map(len, texts))
            await respond(part)

        await self._process.relay(request, serve, keep_and_respond)

    def _server_info_response(self, request: Request) -> bytes | None:
        """Return the response to a request about the registry itself, or None for
        other requests."""
        path = request.path.strip("/")
        if path not in ("", REGISTRY_ID_PATH, REGISTRY_VERSION_PATH):
            return None
        if request.method not in ("GET", "HEAD"):
            raise Problem(405, "HTTP 405 Method Not Allowed; this path accepts GET")
        fields: dict[str, object] = {}
        if path == REGISTRY_VERSION_PATH:
            fields = {"version": __version__, "commitId": "unknown"}
        elif path == REGISTRY_ID_PATH:
            cluster_id = self._gateway.broker.settings.cluster_id
            clusters = {"kafka-cluster": cluster_id, "schema-registry-cluster": "schema-registry"}
            fields = {"id": "", "scope": {"path": [], "clusters": clusters}}
        return look_ups.encode_compact_json(fields).encode()

    async def _simple_lookup_response(self, request: Request) -> bytes | None:
        """Return the response to a simple look-up, or None if the web process must respond.

        The round trip to the web process would add two thirds to the cost of a consumer's look-up.
        """
        services = self._gateway.broker.services
        assert services.schemas is not None
        # The follower is this node's in-memory copy of the schemas topic. It is not a replica.
        follower = services.schemas()

        def may(operation: Operation, subject: str) -> bool:
            if operation is not Operation.READ and self._gateway.broker.settings.web.read_only:
                return False
            session = self._gateway.session(
                request.principal or "", request.host, self._listener_name, request.groups
            )
            return services.authorizer.allows(session, operation, ResourceType.SUBJECT, subject)

        def response() -> bytes | None:
            return look_ups.simple_lookup_response(follower.state, request.path, request.body, may)

        if follower.position != request.schemas_end:
            if request.method == "POST" and follower.position is not None and response() is None:
                return None  # probably a new schema, which catching up would not find
            await follower.catch_up()
        return response()
