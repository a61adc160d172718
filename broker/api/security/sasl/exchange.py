"""The interface of a SASL mechanism: one exchange of tokens for each authentication.

A *token* is one SASL message of the client or the broker, unless it is called a delegation token.
Each step of an `Exchange` returns either a `Challenge` for the client, or the client's
`VerifiedIdentity`.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from typing import Protocol, TypeAlias

from ottla.core.errors import OttlaError
from ottla.core.security.scram import ScramCredential, ScramMechanism


@dataclass(frozen=True, slots=True)
class Challenge:
    """An intermediate step of an authentication: the client must respond to `token`."""

    token: bytes


@dataclass(frozen=True, slots=True)
class MatchedPassword:
    """The stored credential that a client's password matched."""

    user: str
    mechanism: ScramMechanism
    credential: ScramCredential


@dataclass(frozen=True, slots=True)
class VerifiedIdentity:
    """The result of a successful authentication. `principal` has the form ``type:name``."""

    principal: str
    token: bytes = b""
    """The last token for the client."""
    expires_timestamp_ms: int | None = None
    """The wall time at which the credential expires, or None if it never expires."""
    token_id: str | None = None
    """The id of the delegation token that the client showed, if any."""
    groups: frozenset[str] = frozenset()
    """The client's groups at its identity provider, without ``Group:``."""
    issued_timestamp_ms: int | None = None
    """The wall time at which the client's OAuth or delegation token was issued.

    The value is 0 if the token does not state the time, and None if the client has no token.
    """
    password: MatchedPassword | None = None

    @property
    def by_token(self) -> bool:
        """Whether the client showed a delegation token."""
        return self.token_id is not None


class AuthenticationFailed(OttlaError):
    """The client did not prove its identity.

    The message is sent to the client, and `cause` is logged.

    Clients read the same text for an unknown user and for a wrong password.
    """

    def __init__(self, message: str, cause: str) -> None:
        super().__init__(message)
        self.cause = cause


class AuthenticationUnavailable(OttlaError):
    """This node cannot check credentials at the moment. The client should connect again."""


class Exchange(Protocol):
    """One authentication, from the first token of the client."""

    user: str
    """The name that the client claims. Empty until it is parsed, and for OAUTHBEARER."""

    async def step(self, token: bytes) -> Challenge | VerifiedIdentity:
        """Check the client's next token.

        Raises AuthenticationFailed or AuthenticationUnavailable. After either error, it is not
        called again.
        """
        ...


ExchangeFactory: TypeAlias = Callable[[], Exchange]
