"""How a client proves who it is, and whether it encrypts its connections."""

from __future__ import annotations

import ssl
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Final, Literal, get_args

from ottla.core.errors import ConfigError

Mechanism = Literal["PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512", "OAUTHBEARER"]

PASSWORD_MECHANISM: Final[Mechanism] = "SCRAM-SHA-512"
TOKEN_MECHANISM: Final[Mechanism] = "OAUTHBEARER"


@dataclass(frozen=True, slots=True)
class Security:
    """The identity of a client and its use of TLS, for every client class::

        Security(user="alice", password=password, tls=True)
        Security(token=fetch_token, tls=ssl.create_default_context(cafile="ca.pem"))

    - `user`, `password`: for PLAIN and SCRAM.
    - `token`: a bearer token for OAUTHBEARER, or a function that returns one. The function is
      called for each new connection, and again before a session ends.
    - `mechanism`: the default is SCRAM-SHA-512 for a password.
    - `tls`: True trusts this machine's certificate authorities. For other authorities, or for a
      certificate of the client, pass an SSLContext.

    Raises ConfigError if the values contradict each other.
    """

    user: str | None = None
    password: str | None = field(default=None, repr=False)
    token: str | Callable[[], str] | None = field(default=None, repr=False)
    mechanism: Mechanism | None = None
    """The SASL mechanism in use, or None if the client does not use SASL."""
    tls: ssl.SSLContext | bool = False

    def __post_init__(self) -> None:
        if (self.user is None) != (self.password is None):
            raise ConfigError("a user and a password belong together; one of them is missing")
        if self.user is not None and self.token is not None:
            raise ConfigError("use either a user and a password, or a token")
        if self.user == "":
            raise ConfigError("the name of the user is empty")
        if self.mechanism is None:
            if self.user is not None:
                object.__setattr__(self, "mechanism", PASSWORD_MECHANISM)
            elif self.token is not None:
                object.__setattr__(self, "mechanism", TOKEN_MECHANISM)
            return
        if self.mechanism not in get_args(Mechanism):
            known = ", ".join(get_args(Mechanism))
            raise ConfigError(f"there is no SASL mechanism '{self.mechanism}'; choose from {known}")
        needed = "a token" if self.mechanism == TOKEN_MECHANISM else "a user and a password"
        if (self.token if self.mechanism == TOKEN_MECHANISM else self.user) is None:
            raise ConfigError(f"the SASL mechanism {self.mechanism} needs {needed}")

    def ssl_context(self) -> ssl.SSLContext | None:
        """Return the TLS context of new connections, or None if they are not encrypted."""
        if isinstance(self.tls, bool):
            return client_context() if self.tls else None
        return self.tls


def client_context(cafile: str | None = None, *, cadata: str | None = None) -> ssl.SSLContext:
    """Return Python's default TLS context, adjusted to accept the certificates that Kafka's clients
    do.

    The strict checks are off, because they reject certificate authorities
    that lack some X.509 extensions. An intermediate authority is trusted even without its root
    certificate.
    """
    context = ssl.create_default_context(cafile=cafile, cadata=cadata)
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    return context
