"""The node's handler for requests to the *site*: the console, HTTP API and schema registry.

For each request it checks the scheme, host and origin, authenticates the user, and receives the
body. It then relays the request to the *web process*, a child process that builds the response.
That process gets all its data through calls back to the node (messages.py), which are served with
the user's rights. `Problem` is the exception for an HTTP error response.
"""

from __future__ import annotations

import asyncio
import contextlib
import hmac
import logging
import secrets
from collections.abc import AsyncIterator, Mapping
from typing import Any, Final

import msgspec
from starlette.requests import Request
from starlette.types import Receive, Scope, Send

from broker.api.network.listener import Listener
from broker.api.security.sasl.exchange import AuthenticationUnavailable
from broker.control.commands import run_with_disconnect_check
from broker.http.connection import CONNECTION_STATE_KEY
from broker.http.gateway.gateway import Gateway, QuotaExceeded
from broker.http.needs import path_needs_current_metadata
from broker.http.routes import (
    API_PATH,
    CONSOLE_PATH,
    OPENAPI_PATH,
    REGISTRY_MEDIA_TYPE,
    is_schema_registry_path,
    schema_registry_error_body,
)
from broker.http.site import messages, read_only
from broker.http.site.base_path import without_base
from broker.http.site.guards import check_host, check_origin
from broker.http.site.history import ClusterSampler
from broker.http.site.logins import Authenticator, Login
from broker.http.site.messages import BODY_BYTES_MAX, SIGN_ON_CALLBACK_PATH, Failure, Reply, Respond
from broker.http.site.problems import (
    EXPECTED_ERRORS,
    PROBLEM_JSON_MEDIA_TYPE,
    Problem,
    problem_from_exception,
)
from broker.http.site.process import WebProcess
from broker.http.site.proxies import (
    RequestClient,
    has_proxy_headers,
    proxy_misconfiguration,
    resolve_request_client,
)
from broker.http.site.registry import RegistryRelay, is_registry_client_probe
from broker.http.site.sessions import SessionSynchronizer
from broker.http.site.views import WebCallHandler
from broker.ports.fair_share import FairShareBudget, fair_share_owner
from broker.server.settings import NodeSettings
from broker.server.settings.exposure import WebAccessPolicy
from ottla.core.clock import client_timestamp_ms
from ottla.protocol.api import ApiKey
from storage.process.memory import BufferKind, budget
lazy from broker.http.site.sign_on import SingleSignOnFlow  # loads Authlib

logger = logging.getLogger(__name__)

ALL_BODIES_BYTES_MAX: Final = 64 * 1024 * 1024
LOGIN_FORM_BYTES_MAX: Final = 64 * 1024
"""The largest body of a request without a login."""
_SECURITY_HEADERS: Final = {
    "content-security-policy": "default-src 'none'; script-src 'self'; style-src 'self'; "
    "img-src 'self'; connect-src 'self'; form-action 'self'; base-uri 'none'; "
    "frame-ancestors 'none'",
    "x-content-type-options": "nosniff",
    "referrer-policy": "same-origin",
    "cache-control": "no-store",
}
_STATIC_PATH_PREFIX: Final = CONSOLE_PATH + "/static/"
_CREDENTIAL_HEADERS: Final = ("authorization", "cookie")


class WebSite:
    """The ASGI application of the site.

    The constructor runs in a worker thread, so it must not read the cluster's metadata.

    `exposure` describes how clients reach the site, such as whether they need TLS and a login.
    """

    def __init__(
        self,
        gateway: Gateway,
        listener: Listener,
        sessions: SessionSynchronizer,
        exposure: WebAccessPolicy,
        settings: NodeSettings,
    ) -> None:
        self.gateway = gateway
        self.exposure = exposure
        self.settings = settings
        self.base = settings.web.base()
        self.proxies = settings.web.proxy_networks()
        self.logins = Authenticator(gateway, listener)
        self.sessions = sessions
        self.sign_on: SingleSignOnFlow | None = None
        if settings.web.sign_on.issuer:
            self.sign_on = SingleSignOnFlow(
                settings.web.sign_on,
                requires_verified_email=settings.sasl.oauth.requires_verified_email,
            )
        self._secret = secrets.token_hex()
        self.history = ClusterSampler(gateway)
        # Browsers send a cookie to all ports of a host. The cluster id in the name keeps the
        # cookies of several clusters on one host apart.
        self.cookie_name = f"ottla-{settings.cluster_id[:8]}"
        self._body_budget = FairShareBudget(
            max(budget.byte_limit_for(BufferKind.HTTP_BODIES, ALL_BODIES_BYTES_MAX), BODY_BYTES_MAX)
        )
        self._process = WebProcess(
            messages.Settings(
                node_id=settings.node_id,
                needs_login=exposure.needs_login,
                accepts_passwords=self.logins.accepts_passwords,
                accepts_tokens=self.logins.accepts_tokens,
                schemas_topic=settings.web.schemas_topic,
                audit_topic=settings.audit.topic,
                has_audit_file=settings.audit.file is not None,
                read_only=settings.web.read_only,
                base_path=self.base,
                has_sign_on=self.sign_on is not None,
                readers_bytes_max=budget.byte_limit_for(BufferKind.HTTP_READERS),
            )
        )
        self._registry = RegistryRelay(gateway, self._process, exposure.listener_name)

    @property
    def is_ready(self) -> bool:
        return self._process.is_ready

    async def run(self) -> None:
        """Do the background work until cancelled."""
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(self.history.run())
            tasks.create_task(self._process.run())

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        request = Request(scope, receive)
        exchange = _SiteRequest(self, request, send)
        try:
            if (location := self._check_and_find_redirect(request, exchange)) is not None:
                await exchange.respond(Respond(307, {"location": location}, b"", has_more=False))
                return
            if path_needs_current_metadata(exchange.path):
                await self._require_current_metadata(exchange)
            await exchange.authenticate_user()
            bytes_max = LOGIN_FORM_BYTES_MAX if exchange.login is None else BODY_BYTES_MAX
            principal = None if exchange.login is None else exchange.login.principal
            # The owner is the user or address against whose limits the connection and body count.
            owner = fair_share_owner(principal, exchange.sender.address)
            scope["state"][CONNECTION_STATE_KEY].set_owner(owner)
            async with self._receive_body(request, bytes_max, owner) as body:
                relay = self._registry.relay if exchange.is_registry else self._process.relay
                await relay(exchange.message(body), exchange.serve, exchange.respond)
        except Problem as problem:
            if exchange.has_begun:
                scope["state"][CONNECTION_STATE_KEY].abandon()
                return
            media_type, body = PROBLEM_JSON_MEDIA_TYPE, problem.json()
            if exchange.is_registry:
                media_type, body = (
                    REGISTRY_MEDIA_TYPE,
                    schema_registry_error_body(problem.status, problem.detail),
                )
            elif not exchange.is_api and "text/html" in request.headers.get("accept", ""):
                media_type, body = (
                    "text/html; charset=utf-8",
                    problem.page(self.base + CONSOLE_PATH),
                )
            headers = {**problem.headers, "content-type": media_type}
            await exchange.respond(Respond(problem.status, headers, body, False))

    def form_token(self, cookie: str, principal: str | None) -> str:
        """Return the CSRF token that a form has to carry. A page of another site cannot read it.

        A session's token derives from its cookie, and the login form's from the cluster id, so
        every broker accepts both.
        """
        key = self.settings.cluster_id if principal is None else cookie or self._secret
        return hmac.digest(key.encode(), repr(principal).encode(), "sha256").hex()

    async def _require_current_metadata(self, exchange: _SiteRequest) -> None:
        """Raise Problem 503 unless this broker's metadata is known to be current.

        This precedes authentication, because users and credentials are part of the metadata.
        """
        if not await self.gateway.is_current(for_registry=exchange.is_registry):
            raise Problem(
                503,
                f"broker {self.settings.node_id} may be cut off from its cluster, so its data may "
                "be old; ask another broker, or run 'ottla doctor'",
            )

    def _check_and_find_redirect(self, request: Request, exchange: _SiteRequest) -> str | None:
        """Check the request's scheme, host and origin. Returns a URL to redirect to, or None."""
        web, is_api = self.settings.web, exchange.is_api
        if not (web.api if is_api else web.console):
            name = "http.api.enable" if is_api else "http.console.enable"
            raise Problem(404, f"{name} is false on this broker")
        # `direct` is the TCP peer, which may be a proxy. `sender` is the client behind it.
        direct, headers = exchange.sender, request.headers
        sender = exchange.sender = resolve_request_client(
            direct.address, direct.scheme, headers, self.proxies
        )
        if sender.scheme != "https" and self.exposure.needs_tls:
            return self._https_redirect_url(request, exchange)
        # With TLS to this broker, the browser has verified the host name, so the Host header needs
        # no check. A proxy may accept any name, so its TLS replaces the check only if a login is
        # required too.
        if direct.scheme != "https" and not (
            sender.scheme == "https" and self.exposure.needs_login
        ):
            if sender.authority != direct.authority:
                check_host(direct.authority, web.allowed_hosts)
            check_host(sender.authority, web.allowed_hosts)
        check_origin(request.method, {**headers, "host": sender.authority}, is_page=not is_api)
        return (
            f"{self.base}{CONSOLE_PATH}/"
            if exchange.path in ("/", CONSOLE_PATH) and not is_api
            else None
        )

    def _https_redirect_url(self, request: Request, exchange: _SiteRequest) -> str:
        """Return the https:// address to which a browser is redirected.

        Raises Problem 403 for an API request, and whenever the redirect could cause a loop.
        """
        sender = exchange.sender
        if sender.is_forwarded:
            raise Problem(
                403,
                "this broker requires TLS; use https://, and let the proxy send the header "
                "X-Forwarded-Proto: https",
            )
        advice = (
            f"a proxy that ends TLS has to be in http.trusted.proxies (this request comes from "
            f"{sender.address}) and send X-Forwarded-Proto"
        )
        if not self.exposure.has_certificate:
            raise Problem(403, f"this broker is reached only through its proxy; {advice}")
        _, own_port = request.scope["server"]
        is_own_port = sender.authority.endswith(f":{own_port}")
        if (
            exchange.is_api
            or request.method != "GET"
            or has_proxy_headers(request.headers)
            or (exchange.path == CONSOLE_PATH + "/" and not is_own_port)
        ):
            raise Problem(
                403,
                f"this broker requires TLS; use https:// with the same port. Otherwise {advice}",
            )
        return f"https://{sender.authority}{self.base}{CONSOLE_PATH}/"

    @contextlib.asynccontextmanager
    async def _receive_body(
        self, request: Request, bytes_max: int, owner: str
    ) -> AsyncIterator[bytes]:
        """Receive the body, which counts against the memory budget until the block ends.

        Raises Problem 413, 415 or 503.
        """
        encoding = request.headers.get("content-encoding", "identity")
        if encoding.lower() != "identity" and request.method in ("POST", "PUT", "PATCH"):
            raise Problem(415, "send the body without a Content-Encoding")
        too_large = f"the body exceeds {bytes_max} bytes; send less at a time"
        if int(request.headers.get("content-length", "0")) > bytes_max:  # h11 checks the digits
            raise Problem(413, too_large)
        pieces, size_bytes = [], 0
        try:
            async for piece in request.stream():
                pieces.append(piece)
                size_bytes += len(piece)
                self._body_budget.add(owner, len(piece))
                if size_bytes > bytes_max:
                    raise Problem(413, too_large)
                if piece and not self._body_budget.allows(owner, 0):
                    raise Problem(
                        503,
                        f"the broker serves {self._body_budget.total} bytes of requests already; "
                        "try again, or ask another broker",
                    )
            pieces[:] = [b"".join(pieces)]
            yield pieces[0]
        finally:
            self._body_budget.add(owner, -size_bytes)


def _is_unsafe_after_disconnect(call: object) -> bool:
    """Whether a call must be rejected because the HTTP client has disconnected (SAFETY.md, rule
    57).

    The web process retries a change at other brokers. A late retry could overwrite a newer change
    that the client made after it gave up. Reads and produce requests overwrite nothing, so they are
    allowed.
    """
    if not isinstance(call, messages.Forward) or read_only.is_read_only_request(call.frame):
        return False
    return int.from_bytes(call.frame[:2]) not in (ApiKey.PRODUCE, ApiKey.INIT_PRODUCER_ID)


class _SiteRequest:
    """One request: its user, the calls of the web process for it, and its response."""

    def __init__(self, site: WebSite, request: Request, send: Send) -> None:
        self._site = site
        self._request = request
        self._send = send
        self._services = site.gateway.broker.services
        self._peer = "" if request.client is None else request.client.host
        self.sender = RequestClient(
            self._peer, request.scope["scheme"], request.headers.get("host", "")
        )
        """The request's sender. It is the peer until `WebSite` has read a trusted proxy's headers.
        """
        self._cookie = ""
        """The request's cookie if it belongs to a valid session, and otherwise empty."""
        self._new_cookies: list[str] = []
        self.path = without_base(request.scope["raw_path"].decode("ascii"), site.base)
        self.is_registry = is_schema_registry_path(self.path) or (
            self.path == "/" and is_registry_client_probe(request.headers)
        )
        self.is_api = (
            self.is_registry or self.path == OPENAPI_PATH or self.path.startswith(API_PATH + "/")
        )
        self.login: Login | None = None
        self.has_begun = False

    @property
    def _host(self) -> str:
        return self.sender.address

    async def authenticate_user(self) -> None:
        """Set `login` to the request's user.

        Raises Problem 401 for an API request without valid credentials. For a console request,
        `login` stays None, and the web process shows the login form.
        """
        site, logins = self._site, self._site.logins
        if self.path == OPENAPI_PATH:
            return
        if not self.sender.is_forwarded:  # a proxy's certificate does not identify its users
            connection = self._request.scope["state"][CONNECTION_STATE_KEY]
            self.login = logins.log_in_by_certificate(connection.certificate(), self._host)
        if self.login is None and not site.exposure.needs_login:
            self.login = logins.anonymous()
        if self.login is not None:
            return
        if not self.is_api:
            cookie = self._request.cookies.get(site.cookie_name, "")
            if (session := await site.sessions.find(cookie)) is not None:
                table = site.sessions.table
                self.login = logins.resume(session, lambda: table.find(session.id) is not None)
                self._cookie = "" if self.login is None else cookie
        else:
            authorization = self._request.headers.get("authorization")
            if authorization is None:
                raise logins.refusal()
            self.login = await logins.log_in_by_auth_header(authorization, self._host)

    def message(self, body: bytes) -> messages.Request:
        """Build the message that passes this request to the web process."""
        request = self._request
        principal = None if self.login is None else self.login.principal
        headers = reversed(request.headers.items())  # of repeated headers, the first wins
        return messages.Request(
            method=request.method,
            path=self.path,
            query=request.scope["query_string"],
            headers={name: value for name, value in headers if name not in _CREDENTIAL_HEADERS},
            body=body,
            host=self._host,
            principal=principal,
            has_session=bool(self._cookie),
            form_token="" if self.is_api else self._site.form_token(self._cookie, principal),
            timestamp_ms=self._services.clock.timestamp_ms(),
            metadata_offset=self._services.metadata.applied_offset,
            groups=frozenset() if self.login is None else self.login.groups,
            has_all_rights=self.login is not None
            and self._services.authorizer.allows_all
            and not self._site.settings.web.read_only,
            has_controller=self._site.gateway.broker.client.caught_up,
        )

    async def serve(self, call: Any) -> Reply:
        """Execute one call of the web process, and return its result or failure."""
        result = failure = None
        try:
            closed = self._request.scope["state"][CONNECTION_STATE_KEY].closed
            if closed.is_set() and _is_unsafe_after_disconnect(call):
                raise Problem(400, "the client has closed its connection")
            result = await run_with_disconnect_check(closed.is_set, self._execute_call(call))
        except QuotaExceeded as error:
            detail = f"you have exceeded your quota; try again in {error.seconds} s"
            failure = Failure(429, detail, code=None, headers={"retry-after": str(error.seconds)})
        except EXPECTED_ERRORS as error:
            problem = problem_from_exception(error)
            failure = Failure(problem.status, problem.detail, problem.code, problem.headers)
        except Exception:
            logger.exception("%s for %r failed", type(call).__name__, self.path)
            detail = "the request failed; the node's log has the cause"
            failure = Failure(500, detail, code=None, headers={})
        encoded = msgspec.Raw(msgspec.msgpack.encode(result))
        return Reply(self._services.metadata.applied_offset, encoded, failure)

    async def _execute_call(self, call: Any) -> object:
        site = self._site
        match call:
            # The part has been sent already. The empty reply lets the web process continue.
            case Respond():
                pass
            case messages.LogIn(user, password, token):
                if token:
                    login = await site.logins.by_token(token, self._host)
                else:
                    login = await site.logins.log_in_by_password(user, password, self._host)
                await self._begin_session(login)
            case messages.BeginSignOn(target):
                return await self._begin_sign_on(target)
            case messages.FinishSignOn():
                return await self._finish_sign_on()
            case messages.LogOut():
                await site.sessions.end(self._request.cookies.get(site.cookie_name, ""))
                self._set_cookie(site.cookie_name, "", seconds=0)
            case _:
                login, listener_name = self._require_valid_login(), site.exposure.listener_name
                session = site.gateway.session(
                    login.principal, self._host, listener_name, login.groups
                )
                view = WebCallHandler(site.gateway, site.history, site.settings, session)
                result = await view.serve(call)
                if self._request.method == "GET" or site.logins.is_cut_off(login):
                    self._require_valid_login()  # the login may have ended while a fetch waited
                return result
        return None

    def _require_valid_login(self) -> Login:
        if self.login is None or not self.login.is_valid():
            raise self._site.logins.refusal("the login has ended; connect again")
        return self.login

    async def _begin_session(self, login: Login) -> None:
        site = self._site
        ends_ms = client_timestamp_ms(self._services.clock) + site.settings.web.session_ms
        self._set_cookie(site.cookie_name, await site.sessions.begin(login.session(ends_ms)))

    async def _begin_sign_on(self, target: str) -> str:
        sign_on, redirect_uri = self._sign_on_and_redirect_uri()
        log, headers = self._site.gateway.server.client_log, self._request.headers
        if fault := proxy_misconfiguration(
            self._peer, headers, self._site.proxies, self.sender.origin()
        ):
            reason = f"begins single sign-on with the redirect URI {redirect_uri}, but {fault}"
            log.warning(self._host, f"client at {self._host}", reason)
        try:
            url, name, value = await sign_on.begin(redirect_uri, target, self._host)
        except AuthenticationUnavailable as error:
            reason = f"single sign-on is not available: {error}"
            log.warning(self._host, f"client at {self._host}", reason)
            raise Problem(503, reason) from None
        self._set_cookie(name, value, SIGN_ON_CALLBACK_PATH, sign_on.ATTEMPT_LIFETIME_SECONDS)
        return url

    async def _finish_sign_on(self) -> str:
        sign_on, redirect_uri = self._sign_on_and_redirect_uri()
        query = dict(self._request.query_params)
        name = sign_on.cookie_name(query.get("state", ""))
        self._set_cookie(name, "", SIGN_ON_CALLBACK_PATH, seconds=0)
        cookie = self._request.cookies.get(name, "")
        proving = sign_on.prove(redirect_uri, query, cookie, self._host)
        await self._begin_session(
            await self._site.logins.log_in_by_openid_provider(proving, self._host)
        )
        return sign_on.target(cookie)

    def _sign_on_and_redirect_uri(self) -> tuple[SingleSignOnFlow, str]:
        """Return the `SingleSignOnFlow` and the redirect URI.

        The URI is built from the request's host. That is safe, because the provider accepts only
        URIs that are registered with it.
        """
        if self._site.sign_on is None:
            raise Problem(404, "this broker has no single sign-on; set http.oidc.issuer")
        return (
            self._site.sign_on,
            f"{self.sender.origin()}{self._site.base}{CONSOLE_PATH}{SIGN_ON_CALLBACK_PATH}",
        )

    def _set_cookie(
        self, name: str, value: str, path: str = "", seconds: int | None = None
    ) -> None:
        """Add a cookie to the response.

        It has SameSite=lax, because the browser would not send a strict cookie on its return from a
        provider.
        """
        cookie = (
            f"{name}={value}; HttpOnly; Path={self._site.base}{CONSOLE_PATH}{path}; SameSite=lax"
        )
        if seconds is not None:
            cookie += f"; Max-Age={seconds}"
        if self.sender.scheme == "https":
            cookie += "; Secure"
        self._new_cookies.append(cookie)

    def _audit_read(self) -> None:
        """Record a successful GET in the audit log, unless it is for a static file."""
        site, login = self._site, self.login
        audit = site.gateway.broker.audit
        if (
            audit is not None
            and login is not None
            and not self.path.startswith(_STATIC_PATH_PREFIX)
        ):
            session = site.gateway.session(login.principal, self._host, site.exposure.listener_name)
            audit.note_read_http(session, self.path)

    async def respond(self, part: Respond) -> None:
        # The web process sends status 0 to abort a response that has begun.
        if not part.status:
            raise Problem(500, "the response has failed")
        if not self.has_begun:
            self.has_begun = True
            if self._request.method == "GET" and part.status < 300:
                self._audit_read()
            headers = {**part.headers, **_SECURITY_HEADERS}
            if not part.has_more and part.status != 204:
                headers["content-length"] = str(len(part.body))
            cookies = [(b"set-cookie", cookie.encode()) for cookie in self._new_cookies]
            start = {"status": part.status, "headers": _encode_headers(headers) + cookies}
            await self._send({"type": "http.response.start", **start})
        body = {"body": part.body, "more_body": part.has_more}
        await self._send({"type": "http.response.body", **body})


def _encode_headers(headers: Mapping[str, str]) -> list[tuple[bytes, bytes]]:
    return [(name.encode(), value.encode("latin-1")) for name, value in headers.items()]
