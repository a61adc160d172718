"""Authenticates the users of the console and the HTTP API, as a Kafka listener would.

A user presents a password, a token, a client certificate, or a login at an OpenID provider. A
successful check returns a `VerifiedIdentity`, which contains the verified principal and its groups,
and this module turns that identity into a `Login`.

A *cut-off* is an administrator's revocation of a user's access. It also ends the logins and tokens
that the user obtained earlier. `Problem` is the exception for an HTTP error response.
"""

from __future__ import annotations

import asyncio
import base64
import binascii
import hashlib
import hmac
import secrets
import ssl
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from typing import Final

from broker.api.network.listener import Listener
from broker.api.security.sasl.credentials import CredentialLookup, KeyDeriver
from broker.api.security.sasl.exchange import (
    AuthenticationFailed,
    AuthenticationUnavailable,
    Challenge,
    VerifiedIdentity,
)
from broker.api.security.sasl.plain import PlainExchange
from broker.api.security.session import ANONYMOUS, Session
from broker.generated.gateway_pb2 import ConsoleSession
from broker.http.gateway.gateway import Gateway
from broker.http.site.problems import Problem
from broker.ports.fair_share import ItemsByOwner
from ottla.core.clock import client_timestamp_ms, node_timestamp_ms
from ottla.core.security.scram import ScramCredential, ScramMechanism
from ottla.protocol.api import ApiKey

CACHED_LOGINS_MAX: Final = 1_000
"""The most checks of passwords and tokens that are cached. Each check costs milliseconds."""
LOGIN_CACHE_MS: Final = 60_000
SSO_MECHANISM_NAME: Final = "OIDC"
"""The name that single sign-on uses in place of a SASL mechanism's name."""
_ACCESS_REVOKED_MESSAGE: Final = "an administrator has cut this user off"


@dataclass(frozen=True, slots=True)
class Login:
    """An authenticated user.

    `is_valid` turns false after a cut-off, a new password or a logout, or when the login expires.
    """

    principal: str = ANONYMOUS
    is_valid: Callable[[], bool] = lambda: True
    groups: frozenset[str] = frozenset()
    """The user's groups, as an identity provider has named them."""
    cut_off_timestamp_ms: int = 0
    """The time of the principal's last cut-off before the login. A later cut-off ends the login."""
    ends_timestamp_ms: int | None = None
    credential_digest: bytes = b""
    """The digest of the credential that the user's password matched. Empty without a password."""

    def session(self, ends_timestamp_ms: int) -> ConsoleSession:
        """Return the login as a session that other brokers can receive.

        The session ends at `ends_timestamp_ms`, or earlier if the login does.
        """
        return ConsoleSession(
            principal=self.principal,
            groups=self.groups,
            cut_off_timestamp_ms=self.cut_off_timestamp_ms,
            ends_timestamp_ms=min(ends_timestamp_ms, self.ends_timestamp_ms or ends_timestamp_ms),
            credential_digest=self.credential_digest,
        )


class Authenticator:
    """Authenticates requests in the same ways as the chosen client listener.

    Methods raise Problem 401, or 503 if the broker cannot check the credentials at present.
    """

    def __init__(self, gateway: Gateway, listener: Listener) -> None:
        self._gateway = gateway
        self._listener = listener
        self._clock = gateway.broker.services.clock
        self._metadata = gateway.broker.services.metadata
        self._credentials = CredentialLookup(self._metadata, clock=self._clock)
        self._key_deriver = KeyDeriver()
        self._secret = secrets.token_bytes()
        # The cached checks, as (expiry in monotonic ms, task) by a digest of address and header.
        self._checks: dict[bytes, tuple[int, asyncio.Task[Login | Problem]]] = {}
        self._checks_by_host: ItemsByOwner[bytes] = ItemsByOwner()
        offered_mechanisms = {} if listener.sasl is None else listener.sasl.mechanisms
        self._new_bearer_exchange = offered_mechanisms.get("OAUTHBEARER")
        self.accepts_tokens = self._new_bearer_exchange is not None
        self.accepts_passwords = any(name != "OAUTHBEARER" for name in offered_mechanisms)

    def refusal(self, detail: str | None = None) -> Problem:
        """Return the response to a request without a valid login."""
        methods, schemes = [], []
        if self.accepts_passwords:
            methods.append("a user and a password (Basic)")
            schemes.append('Basic realm="Ottla", charset="UTF-8"')
        if self.accepts_tokens:
            methods.append("a token (Bearer)")
            schemes.append('Bearer realm="Ottla"')
        if not detail and not methods and self._listener.ssl_context is None:
            detail = "the HTTP API needs a client listener with authentication; add one"
        detail = detail or f"send {' or '.join(methods) or 'a client certificate'}"
        return Problem(401, detail, headers={"www-authenticate": ", ".join(schemes) or "TLS"})

    def log_in_by_certificate(self, tls: ssl.SSLObject | None, host: str) -> Login | None:
        """Return the login that the client's certificate proves.

        Returns None if there is no certificate, or on a SASL listener, where certificates do not
        identify users.
        """
        if tls is None or self._listener.sasl is not None:
            return None
        try:
            principal = self._listener.principal_rules.principal(tls.getpeercert(True) or b"")
        except ValueError as error:
            raise self.refusal(str(error)) from None
        expiry_seconds = ssl.cert_time_to_seconds(str((tls.getpeercert() or {})["notAfter"]))
        if not self._metadata.state.admits(principal):
            raise self.refusal(_ACCESS_REVOKED_MESSAGE)
        login = self._create_login(
            VerifiedIdentity(principal, expires_timestamp_ms=expiry_seconds * 1000)
        )
        if not login.is_valid():
            raise self.refusal("the client's certificate has expired")
        self._audit_login(principal, "SSL", host)
        return login

    def anonymous(self) -> Login:
        return self._create_login(VerifiedIdentity(ANONYMOUS))

    def resume(self, session: ConsoleSession, is_open: Callable[[], bool]) -> Login | None:
        """Return the login of a session, or None if it has ended.

        The session may have begun on another broker.
        """
        login = Login(
            session.principal,
            lambda: is_open() and self._is_login_valid(login),
            frozenset(session.groups),
            session.cut_off_timestamp_ms,
            session.ends_timestamp_ms,
            session.credential_digest,
        )
        return login if login.is_valid() else None

    def is_cut_off(self, login: Login) -> bool:
        """Whether an administrator has revoked the user's access since this login began."""
        return not self._metadata.state.admits(login.principal, login.cut_off_timestamp_ms + 1)

    async def log_in_by_auth_header(self, authorization: str, host: str) -> Login:
        """Authenticate a request by its Authorization header.

        Requests with the same header and client address share one check, whose result is cached.
        """
        # The cache key includes the client's address. Otherwise an attacker who guesses a password
        # correctly would hit the real user's cache entry, and so avoid the delay that slows
        # guessing.
        key = hmac.digest(self._secret, f"{host} {authorization}".encode(), "sha256")
        now_ms = self._clock.now_ms()
        until_ms, check = self._checks.get(key, (0, None))
        if check is None or now_ms >= until_ms or (check.done() and not _is_valid(check.result())):
            check = asyncio.create_task(self._check_header(authorization, host))
            self._checks[key] = now_ms + LOGIN_CACHE_MS, check
            self._checks_by_host.add(key, host)
            if len(self._checks) > CACHED_LOGINS_MAX:
                oldest = next(iter(self._checks_by_host.items_of_largest_owner()))
                self._checks_by_host.discard(oldest)
                del self._checks[oldest]
        outcome = await asyncio.shield(check)
        if isinstance(outcome, Problem):
            raise Problem(outcome.status, outcome.detail, headers=outcome.headers)
        return outcome

    async def log_in_by_password(self, user: str, password: str, host: str) -> Login:
        if not self.accepts_passwords:
            raise self.refusal()
        exchange = PlainExchange(self._credentials, self._key_deriver, host)
        step = exchange.step(f"\0{user}\0{password}".encode(errors="replace"))
        return self._create_login(await self._authenticate(step, "PLAIN", host, user))

    async def by_token(self, token: str, host: str) -> Login:
        if self._new_bearer_exchange is None:
            raise self.refusal()
        # The client's first message of SASL OAUTHBEARER (RFC 7628).
        message = f"n,,\x01auth=Bearer {token}\x01\x01"
        step = self._new_bearer_exchange().step(message.encode(errors="replace"))
        return self._create_login(await self._authenticate(step, "OAUTHBEARER", host))

    async def log_in_by_openid_provider(
        self, proving: Awaitable[VerifiedIdentity], host: str
    ) -> Login:
        """Return the login of a user of single sign-on.

        `proving` verifies the provider's response.
        """
        return self._create_login(await self._authenticate(proving, SSO_MECHANISM_NAME, host))

    async def _check_header(self, authorization: str, host: str) -> Login | Problem:
        scheme, _, value = authorization.partition(" ")
        try:
            if scheme.lower() == "bearer":
                return await self.by_token(value.strip(), host)
            if scheme.lower() != "basic":
                return self.refusal()
            user, _, password = base64.b64decode(value.strip()).decode().partition(":")
            return await self.log_in_by_password(user, password, host)
        except binascii.Error, ValueError:
            return self.refusal("the Authorization header is not user:password in base64")
        except Problem as problem:
            return problem

    async def _authenticate(
        self,
        step: Awaitable[Challenge | VerifiedIdentity],
        mechanism: str,
        host: str,
        user: str | None = None,
    ) -> VerifiedIdentity:
        """Await an authentication step, apply its delay, and log and count its outcome.

        `user` is the name that came with a password.
        """
        try:
            identity = await step
            assert isinstance(identity, VerifiedIdentity)
            await self._apply_login_delay(host, user, is_right=True)
            self._check_user_not_revoked(identity)
        except AuthenticationUnavailable as error:
            reason = f"the login cannot be checked at present: {error}"
            self._gateway.server.client_log.warning(host, f"client at {host}", reason)
            raise Problem(503, reason) from None
        except AuthenticationFailed as error:
            self._count_outcome(mechanism, is_right=False)
            session = Session("http", self._listener.name, host)
            reason = f"authentication over HTTP failed: {error.cause}"
            server = self._gateway.server
            if (audit := self._gateway.broker.audit) is not None:
                is_user = any(
                    self._credentials.user_credential(user or "", kind) for kind in ScramMechanism
                )
                audit.note_refused_login(
                    session, ApiKey.SASL_AUTHENTICATE, reason, user, is_user=is_user
                )
            server.client_log.warning(host, f"client at {host}", reason)
            await self._apply_login_delay(host, user, is_right=False)
            raise self.refusal(str(error)) from None
        self._count_outcome(mechanism, is_right=True)
        self._audit_login(identity.principal, mechanism, host)
        return identity

    def _check_user_not_revoked(self, identity: VerifiedIdentity) -> None:
        """Raise AuthenticationFailed if the user is cut off, or its token is older than a cut-off.

        The caller must create the `Login` without an await after this check. A cut-off that arrived
        in between would be too late for this check, and the login would record it as an earlier
        one.
        """
        state, issued_ms = self._metadata.state, identity.issued_timestamp_ms
        if not state.admits(identity.principal):
            raise AuthenticationFailed(
                _ACCESS_REVOKED_MESSAGE, f"{identity.principal!r} is cut off"
            )
        if issued_ms is not None and not state.admits(
            identity.principal, node_timestamp_ms(self._clock, issued_ms)
        ):
            raise AuthenticationFailed(
                "the token is older than a cut-off of its user; get a new one",
                f"the token of {identity.principal!r} was issued before its cut-off",
            )

    async def _apply_login_delay(self, host: str, user: str | None, *, is_right: bool) -> None:
        """Sleep to slow down password guessing.

        `is_right` is whether the credentials were correct.
        """
        sasl = self._listener.sasl
        base_ms = 0 if sasl is None else sasl.failure_delay_ms
        delay_ms = 0 if is_right else base_ms
        if user is not None:
            guesses, now_ms = self._gateway.broker.services.guesses, self._clock.now_ms()
            delay_ms += guesses.delay_ms(
                host, user, is_right=is_right, now_ms=now_ms, base_ms=base_ms
            )
        await asyncio.sleep(delay_ms / 1000)

    def _audit_login(self, principal: str, mechanism: str, host: str) -> None:
        if (audit := self._gateway.broker.audit) is not None:
            session = self._gateway.session(principal, host, self._listener.name)
            audit.note_login(session, "HTTP", mechanism)

    def _count_outcome(self, mechanism: str, *, is_right: bool) -> None:
        if self._listener.sasl is not None and mechanism != SSO_MECHANISM_NAME:
            self._listener.sasl.outcomes[mechanism, is_right] += 1

    def _create_login(self, identity: VerifiedIdentity) -> Login:
        login = Login(
            identity.principal,
            lambda: self._is_login_valid(login),
            identity.groups,
            self._metadata.state.cut_off_timestamp_ms(identity.principal),
            identity.expires_timestamp_ms,
            b"" if identity.password is None else _digest(identity.password.credential),
        )
        return login

    def _is_login_valid(self, login: Login) -> bool:
        ends_ms, digest = login.ends_timestamp_ms, login.credential_digest
        return (
            not self.is_cut_off(login)
            and (ends_ms is None or client_timestamp_ms(self._clock) < ends_ms)
            and (not digest or digest in self._password_digests(login.principal))
        )

    def _password_digests(self, principal: str) -> list[bytes]:
        """Return the digests of the passwords with which the user can log in."""
        _, credential = self._credentials.strongest_credential(principal.removeprefix("User:"))
        return [] if credential is None else [*map(_digest, self._credentials.accepted(credential))]


def _digest(credential: ScramCredential) -> bytes:
    return hashlib.sha256(credential.stored_key).digest()


def _is_valid(outcome: Login | Problem) -> bool:
    return isinstance(outcome, Login) and outcome.is_valid()
