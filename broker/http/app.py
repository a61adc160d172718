"""The ASGI application of a node's HTTP listener. It routes requests and limits their duration.

A request goes either to a *route*, a small handler for health probes or Prometheus, or to the
*site*, which is the web console, the HTTP API and the schema registry. A *turn* is one iteration of
the event loop.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections import deque
from collections.abc import Mapping

from starlette.requests import ClientDisconnect, Request
from starlette.responses import Response
from starlette.types import Message, Receive, Scope, Send

from broker.http.connection import CONNECTION_STATE_KEY, HttpConnection
from broker.http.routes import HttpLimits, HttpRequest, HttpResponse, Route, WebSiteApp

logger = logging.getLogger(__name__)

REQUESTS_PER_LOOP_ITERATION = 16
"""The most site requests that begin in one turn of the loop. Probes and scrapes never wait."""
_READ_METHODS = ("GET", "HEAD")


class RequestPacer:
    """Lets at most `per_turn` tasks continue in one event loop iteration, in arrival order.

    Without this limit, a thousand requests that arrive together would all run in one iteration.
    That would delay the broker's heartbeats for so long that the controller fences the broker.
    """

    def __init__(self, per_turn: int) -> None:
        self._per_turn = per_turn
        self._passed = 0
        self._waiting: deque[asyncio.Future[None]] = deque()

    async def enter(self) -> None:
        """Wait until the calling task may continue, in this turn of the loop or a later one."""
        loop = asyncio.get_running_loop()
        if self._passed < self._per_turn:
            if not self._passed:
                loop.call_soon(self._resume_waiting_tasks)
            self._passed += 1
        else:
            self._waiting.append(loop.create_future())
            await self._waiting[-1]

    def _resume_waiting_tasks(self) -> None:
        self._passed = 0
        while self._waiting and self._passed < self._per_turn:
            if not (future := self._waiting.popleft()).done():
                future.set_result(None)
                self._passed += 1
        if self._passed:
            asyncio.get_running_loop().call_soon(self._resume_waiting_tasks)


class HttpApp:
    """Passes each HTTP request to its route or to the site, and responds if either fails.

    A GET or HEAD request is cancelled when the client disconnects.
    """

    def __init__(
        self, routes: Mapping[str, Route], site: WebSiteApp | None, limits: HttpLimits
    ) -> None:
        self._routes = routes
        self._site = site
        self._limits = limits
        self._pacer = RequestPacer(REQUESTS_PER_LOOP_ITERATION)

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        connection: HttpConnection = scope["state"][CONNECTION_STATE_KEY]
        if connection.closed.is_set():
            return
        deadline = asyncio.timeout(self._response_seconds_max(scope["path"]))
        response_has_begun = False

        async def send_response(message: Message) -> None:
            nonlocal response_has_begun
            if not response_has_begun and not deadline.expired() and not connection.closed.is_set():
                # The time limit applies only until the response begins.
                deadline.reschedule(None)
            response_has_begun = True
            await send(message)

        def cancel() -> None:
            with contextlib.suppress(RuntimeError):  # the deadline has passed already
                deadline.reschedule(0)

        connection.on_lost = cancel if scope["method"] in _READ_METHODS else None
        try:
            async with deadline:
                await self._serve(connection, scope, receive, send_response)
            return
        except ClientDisconnect, asyncio.CancelledError:
            connection.abandon()  # uvicorn would log the stop of the node as an error
            return
        except TimeoutError:
            failure = HttpResponse(503, b"the response took too long; try again later\n")
        except Exception:
            logger.exception("%r failed", scope["path"])
            failure = HttpResponse(500, b"the request failed; the node's log has the cause\n")
        # Part of a response has been sent, so an error response cannot follow.
        if response_has_begun:
            connection.transport.abort()
            await connection.closed.wait()
        else:
            await _to_starlette_response(failure)(scope, receive, send)

    def _response_seconds_max(self, path: str) -> float:
        """Return the time limit of a response. A separate limit applies until the site is ready."""
        site = self._site
        if site is not None and not site.is_ready and site.serves(path):
            return self._limits.startup_response_seconds_max
        return self._limits.response_seconds_max

    async def _serve(
        self, connection: HttpConnection, scope: Scope, receive: Receive, send: Send
    ) -> None:
        site = self._site
        if site is None or not site.serves(scope["path"]):
            response = await self._route(Request(scope, receive))
        elif self._try_take_site_slot(connection, site):
            await self._pacer.enter()
            await site(scope, receive, send)
            return
        else:
            text = f"{site.connections_max} connections are open (http.max.connections)\n"
            response = _to_starlette_response(HttpResponse(503, text.encode()), close=True)
        await response(scope, receive, send)

    def _try_take_site_slot(self, connection: HttpConnection, site: WebSiteApp) -> bool:
        """Count the connection against the site's limit. Returns False if the site is full.

        The site has its own limit so that connections remain available for probes and scrapes.
        """
        slot, connections_max = connection.slot, site.connections_max
        return not connections_max or slot.slots.try_take_site_slot(slot, connections_max)

    async def _route(self, request: Request) -> Response:
        """Discard the request's body, and return the response of the route for its path."""
        body_bytes = 0
        async for piece in request.stream():
            body_bytes += len(piece)
            if body_bytes > self._limits.body_bytes_max:
                text = f"the body exceeds {self._limits.body_bytes_max} bytes\n"
                return _to_starlette_response(HttpResponse(413, text.encode()), close=True)
        path = request.scope["raw_path"].decode("ascii")
        route = self._routes.get(path)
        if route is None:
            text = f"there is no {path}; known paths: {', '.join(sorted(self._routes))}\n"
            return _to_starlette_response(HttpResponse(404, text.encode()))
        if request.method not in _READ_METHODS:
            return _to_starlette_response(HttpResponse(405, b"only GET and HEAD are supported\n"))
        host = "" if request.client is None else request.client.host
        query = request.scope["query_string"].decode("latin-1")
        return _to_starlette_response(
            await route(HttpRequest(request.method, path, dict(request.headers), host, query))
        )


def _to_starlette_response(result: HttpResponse, *, close: bool = False) -> Response:
    headers = {"content-type": result.content_type, "cache-control": "no-store"}
    if result.status == 405:
        headers["allow"] = "GET, HEAD"
    if result.status == 401:
        headers["www-authenticate"] = 'Bearer realm="Ottla"'
    if close:
        headers["connection"] = "close"
    return Response(result.body, result.status, headers)
