"""A placeholder that loads the *site* (console, HTTP API and schema registry) on first use.

The HTTP server passes the site's requests to `LazySite`. The first request imports the rest of this
package. A broker that gets no such request saves the time and the memory for it.
"""

from __future__ import annotations

import asyncio
import gc
import json
import logging
import ssl
from http import HTTPStatus

lazy from starlette.types import Receive, Scope, Send

from broker.http.routes import (
    API_PATH,
    CONSOLE_PATH,
    OPENAPI_PATH,
    REGISTRY_MEDIA_TYPE,
    is_schema_registry_path,
    schema_registry_error_body,
)
from broker.http.site.base_path import without_base
from broker.http.site.sessions import SessionSynchronizer
from broker.server.settings import NodeSettings
from broker.server.settings.exposure import decide_web_access_policy
from ottla.core.system.installed_files import FilesReplaced, require_unchanged_files
from storage.process.interpreter import compute_in_thread
lazy from broker.api.network.listener import Listener
lazy from broker.http.gateway.gateway import Gateway
lazy from broker.http.site.site import WebSite

logger = logging.getLogger(__name__)


class LazySite:
    """Implements `broker.http.routes.WebSiteApp`.

    `_exposure` has the conditions under which the site is served. If the site is not served at all,
    `_exposure.closed` is the reason.
    """

    def __init__(self, settings: NodeSettings) -> None:
        self._settings = settings
        self._exposure = decide_web_access_policy(settings)
        self._base = settings.web.base()
        self._opened: tuple[Gateway, Listener, SessionSynchronizer] | None = None
        self._is_requested = asyncio.Event()
        self._is_loaded = asyncio.Event()
        self._site: WebSite | None = None
        self._failure = 500, "the node's log has the cause"

    @property
    def connections_max(self) -> int:
        return self._settings.web.connections_max if self._exposure.closed is None else 0

    @property
    def is_ready(self) -> bool:
        return self._site is not None and self._site.is_ready

    def open(self, gateway: Gateway) -> None:
        """Start accepting requests. Called once the broker serves clients."""
        for listener in gateway.server.listeners:
            if listener.name == self._exposure.listener_name:
                self._opened = gateway, listener, SessionSynchronizer(gateway)

    def tls(self) -> ssl.SSLContext | None:
        if self._opened is None:
            return None
        _, listener, _ = self._opened
        return None if listener.ssl_context is None else listener.ssl_context()

    def serves(self, path: str) -> bool:
        path = without_base(path, self._base)
        return (
            is_schema_registry_path(path)
            or path in ("/", CONSOLE_PATH, OPENAPI_PATH)
            or path.startswith((CONSOLE_PATH + "/", API_PATH + "/"))
        )

    async def run(self) -> None:
        """Load the site at its first request, and do its background work until cancelled."""
        await self._is_requested.wait()
        try:
            self._site = await compute_in_thread(self._load)
        except Exception as error:  # the broker keeps running without the site
            logger.exception("the console and the HTTP API cannot be loaded; restart the node")
            if isinstance(error, FilesReplaced):
                self._failure = 503, str(error)
            return
        finally:
            self._is_loaded.set()
        # Exclude the loaded modules from garbage collection. That shortens each full collection by
        # about 25 ms, which can be measured by timing gc.collect().
        gc.freeze()
        await self._site.run()

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        if self._exposure.closed is not None:
            await self._refuse(scope, send, 404, self._exposure.closed)
            return
        if self._opened is None:
            await self._refuse(scope, send, 503, "the broker is starting; try again")
            return
        self._is_requested.set()
        await self._is_loaded.wait()
        if self._site is None:
            await self._refuse(scope, send, *self._failure)
        else:
            await self._site(scope, receive, send)

    def _load(self) -> WebSite:
        require_unchanged_files()
        assert self._opened is not None
        return WebSite(*self._opened, self._exposure, self._settings)

    async def _refuse(self, scope: Scope, send: Send, status: int, detail: str) -> None:
        if is_schema_registry_path(without_base(scope["path"], self._base)):
            media_type, body = REGISTRY_MEDIA_TYPE, schema_registry_error_body(status, detail)
        else:
            fields = {"title": HTTPStatus(status).phrase, "status": status, "detail": detail}
            media_type, body = "application/problem+json", json.dumps(fields).encode() + b"\n"
        headers = [
            (b"content-type", media_type.encode()),
            (b"content-length", b"%d" % len(body)),
            (b"cache-control", b"no-store"),
        ]
        await send({"type": "http.response.start", "status": status, "headers": headers})
        await send({"type": "http.response.body", "body": body})
