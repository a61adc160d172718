"""The SASL state machine of one connection, and the requests that each state allows.

    NEW            ApiVersions, SaslHandshake
    CHOSEN         ApiVersions, SaslAuthenticate
    AUTHENTICATED  everything, until the session expires; then SaslHandshake alone
    CHOSEN_AGAIN   SaslAuthenticate, to authenticate again (KIP-368)
    FAILED         nothing: the connection closes after the response

SaslHandshake selects a mechanism, and leads to CHOSEN. The mechanism's `Exchange` then processes
the client's tokens. When it succeeds, it returns a `VerifiedIdentity`, and the state becomes
AUTHENTICATED. Every error leads to FAILED. The principal and the mechanism of a connection never
change.

This module does no I/O and reads no clock. A mechanism may wait, for example for a derived key. The
connection serves no further request during that time.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping
from enum import Enum
from typing import Final, Protocol

from broker.api.security.sasl.exchange import (
    AuthenticationFailed,
    Exchange,
    ExchangeFactory,
    VerifiedIdentity,
)
from broker.api.security.sasl.settings import SaslSettings
from ottla.core.errors import ErrorCode
from ottla.protocol.api import ApiKey

SESSION_LIFETIME_MS_MAX: Final = 100 * 365 * 86_400_000
"""The longest session lifetime that is reported to a client.

Lifetimes of 292 years or more cause an integer overflow in clients (KAFKA-14604).
"""


class SaslListener:
    """The mechanisms, limits and counters of one SASL listener.

    `security_protocol` is what its clients have to set.
    """

    def __init__(
        self,
        name: str,
        security_protocol: str,
        settings: SaslSettings,
        mechanisms: Mapping[str, ExchangeFactory],
    ) -> None:
        self.name = name
        self.security_protocol = security_protocol
        self.mechanisms = mechanisms
        """The mechanisms that clients may use, in the order in which they are offered."""
        self.reauth_ms_max = settings.reauth_ms_max
        self.failure_delay_ms = settings.failure_delay_ms
        self.receive_bytes_max = settings.receive_bytes_max
        self.outcomes: Counter[tuple[str, bool]] = Counter()
        """Authentications by mechanism, and whether they succeeded. The mechanism is empty if the
        client did not name one that is offered."""


REAUTH_INTERVAL_MS_MIN: Final = 1_000
"""The shortest time between two authentications of a connection, as in Kafka."""
_SASL_APIS: Final = frozenset({ApiKey.SASL_HANDSHAKE, ApiKey.SASL_AUTHENTICATE})


class SessionIdentity(Protocol):
    """The part of a connection's `Session` that authentication reads and sets."""

    principal: str
    mechanism: str | None
    expires_ms: int | None

    def authenticate(
        self,
        principal: str,
        mechanism: str,
        expires_ms: int | None,
        *,
        by_token: bool = False,
        groups: frozenset[str] = frozenset(),
    ) -> None: ...


class State(Enum):
    """How far a connection has come in its authentication."""

    NEW = "new"
    CHOSEN = "chosen"
    AUTHENTICATED = "authenticated"
    CHOSEN_AGAIN = "chosen again"
    FAILED = "failed"


class Authentication:
    """The state machine of one connection.

    It sets the principal of `session`.
    """

    __slots__ = (
        "_begun_ms",
        "_exchange",
        "_login_expires_ms",
        "_mechanism",
        "_session",
        "failed_user",
        "fault",
        "has_bare_tokens",
        "listener",
        "proof",
        "spared_until_ms",
        "state",
    )

    def __init__(self, listener: SaslListener, session: SessionIdentity) -> None:
        self.listener = listener
        self.state = State.NEW
        self.proof: VerifiedIdentity | None = None
        """The proof of the last successful authentication."""
        self.fault = ""
        """Why the authentication failed, for the log."""
        self.failed_user: str | None = None
        """The name that the client claimed in the failed authentication, if any."""
        self.has_bare_tokens = False
        """Whether the client sends its tokens without the header of a request, as after version 0
        of SaslHandshake."""
        self.spared_until_ms = 0
        """Until this time, the session outlasts its password (security/password_logins.py)."""
        self._session = session
        self._login_expires_ms: int | None = None
        self._mechanism = ""
        self._exchange: Exchange | None = None
        self._begun_ms = 0

    def refusal(self, api_key: int, now_ms: int) -> str | None:
        """Return why the connection must be closed instead of serving this request, or None to
        serve it.
        """
        if self.state is State.AUTHENTICATED:
            expires_ms = self._session.expires_ms
            if expires_ms is None or now_ms < expires_ms or api_key == ApiKey.SASL_HANDSHAKE:
                return None
            return "its session has expired, and the client did not authenticate again"
        if api_key in _SASL_APIS or (
            api_key == ApiKey.API_VERSIONS and self.state in (State.NEW, State.CHOSEN)
        ):
            return None  # a SASL request at the wrong time gets a response that says so
        self._fail(
            "the client sent other requests before it authenticated; set its security.protocol to "
            f"{self.listener.security_protocol} and its sasl.mechanism to "
            f"{' or '.join(self.listener.mechanisms)}"
        )
        return self.fault

    @property
    def claimed_user(self) -> str | None:
        """The name in an authentication that is under way, if the client has sent one."""
        return None if self._exchange is None else self._exchange.user

    @property
    def expects_bare_token(self) -> bool:
        """Whether the next frame is a token instead of a request."""
        return self.has_bare_tokens and self.state in (State.CHOSEN, State.CHOSEN_AGAIN)

    def on_handshake(self, mechanism: str, version: int, now_ms: int) -> ErrorCode:
        """Handle a SaslHandshake for `mechanism`, and return its error code. `version` is the
        request's version.
        """
        if self.state is State.AUTHENTICATED:
            # An unnecessary re-authentication gets an error, but the connection stays open, as in
            # Kafka. It is unnecessary if the session never expires, or has only just begun.
            if self._session.expires_ms is None or now_ms - self._begun_ms < REAUTH_INTERVAL_MS_MIN:
                return ErrorCode.ILLEGAL_SASL_STATE
            state = State.CHOSEN_AGAIN
        elif self.state is State.NEW:
            state = State.CHOSEN
        else:
            self._fail("the client sent SaslHandshake in the middle of an authentication")
            return ErrorCode.ILLEGAL_SASL_STATE
        new_exchange = self.listener.mechanisms.get(mechanism)
        if new_exchange is None:
            self._fail(
                f"the client asked for a mechanism that listener {self.listener.name} does not "
                f"offer; set its sasl.mechanism to {' or '.join(self.listener.mechanisms)}"
            )
            return ErrorCode.UNSUPPORTED_SASL_MECHANISM
        self.state = state
        self._mechanism = mechanism
        self._exchange = new_exchange()
        self.has_bare_tokens = version == 0
        self._begun_ms = now_ms
        return ErrorCode.NONE

    def exchange(self) -> Exchange | None:
        """Return the exchange that receives the next token, or None if the client has not chosen a
        mechanism.
        """
        if self.state in (State.CHOSEN, State.CHOSEN_AGAIN):
            return self._exchange
        if self.state is not State.AUTHENTICATED:
            self._fail("the client sent SaslAuthenticate without SaslHandshake")
        return None

    def on_identity_verified(self, proof: VerifiedIdentity, now_ms: int, timestamp_ms: int) -> int:
        """Accept the mechanism's proof, and return the session's lifetime in ms, or 0 if it is
        unlimited.

        Raises AuthenticationFailed if the client may not use this proof to authenticate again.
        """
        session = self._session
        if self.state is State.CHOSEN_AGAIN:
            if session.mechanism != self._mechanism:
                raise AuthenticationFailed(
                    f"SASL mechanism '{self._mechanism}' requested by client is not supported for "
                    f"re-authentication of mechanism '{session.mechanism}'",
                    "the client changed its mechanism when it authenticated again",
                )
            if session.principal != proof.principal:
                raise AuthenticationFailed(
                    "Cannot change principals during re-authentication from "
                    f"{session.principal}: {proof.principal}",
                    "the client changed its user when it authenticated again",
                )
        lifetimes_ms = [self.listener.reauth_ms_max] if self.listener.reauth_ms_max else []
        if proof.expires_timestamp_ms is not None:
            lifetimes_ms.append(max(proof.expires_timestamp_ms - timestamp_ms, 0))
        lifetime_ms = min(lifetimes_ms, default=None)
        session.authenticate(
            proof.principal,
            self._mechanism,
            None if lifetime_ms is None else now_ms + lifetime_ms,
            by_token=proof.by_token,
            groups=proof.groups,
        )
        self._login_expires_ms = session.expires_ms
        self.proof = proof
        self.state = State.AUTHENTICATED
        self._exchange = None
        self.listener.outcomes[self._mechanism, True] += 1
        return min(lifetime_ms or 0, SESSION_LIFETIME_MS_MAX)

    def limit_session(self, end_ms: int | None) -> None:
        """Let the session expire by `end_ms`. None restores the lifetime that its login had."""
        limits_ms = (self._login_expires_ms, end_ms)
        self._session.expires_ms = min((ms for ms in limits_ms if ms is not None), default=None)

    def on_failure(self, error: AuthenticationFailed) -> None:
        """Record that the mechanism has refused the client."""
        self._fail(f"authentication by {self._mechanism} failed: {error.cause}")

    def _fail(self, fault: str) -> None:
        self.state = State.FAILED
        self.fault = fault
        self.failed_user = self.claimed_user
        self._exchange = None
        self.listener.outcomes[self._mechanism, False] += 1
