"""Authenticates a connection by SASL (KIP-43, KIP-152), and explains why it failed."""

from __future__ import annotations

import hmac
import re
import secrets
from base64 import b64decode, b64encode
from collections.abc import Callable, Generator
from contextlib import suppress
from dataclasses import replace
from typing import Protocol, Self, TypeAlias

from ottla.client.errors import AuthenticationError, ClientError, LoginRefusedError
from ottla.client.options import ClientOptions
from ottla.client.security import PASSWORD_MECHANISM, Security
from ottla.core.addresses import Address
from ottla.core.errors import ConfigError, DecodeError, ErrorCode
from ottla.core.security import scram
from ottla.protocol.api import ApiKey
from ottla.protocol.message import Message
from ottla.protocol.messages.sasl_authenticate_request import SaslAuthenticateRequest
from ottla.protocol.messages.sasl_authenticate_response import SaslAuthenticateResponse
from ottla.protocol.messages.sasl_handshake_request import SaslHandshakeRequest
from ottla.protocol.messages.sasl_handshake_response import SaslHandshakeResponse

Exchange: TypeAlias = Generator[bytes, bytes]
"""A generator that yields the client's SASL messages, and receives the broker's responses."""

_OAUTHBEARER_SEPARATOR = "\x01"
_SCRAM_ITERATIONS_MAX = 10_000_000  # bounds the CPU time that a broker can demand
_SCRAM_CHALLENGE_PATTERN = (
    rf"r=(?P<nonce>{scram.NONCE_PATTERN}),s=(?P<salt>{scram.BASE64_PATTERN}),"
    rf"i=(?P<iterations>[1-9][0-9]{{0,9}}){scram.EXTENSIONS_PATTERN}"
)


class Connection(Protocol):
    """The part of `connection.Connection` that authentication uses."""

    address: Address
    options: ClientOptions
    is_accepted: bool

    def open(self, address: Address, options: ClientOptions, /) -> Self: ...
    def request[Response: Message](
        self, key: ApiKey, message: Message, kind: type[Response], /
    ) -> Response: ...
    def close(self) -> None: ...


def authenticate(connection: Connection, security: Security) -> int:
    """Prove the client's identity, for the first time or again (KIP-368).

    Return how long the session lasts in ms, or 0 if it has no end. Raises AuthenticationError,
    ConfigError, and the errors of `Connection.request`.
    """
    broker = f"the broker at {connection.address}"
    mechanism = str(security.mechanism)
    handshake = _handshake(connection, mechanism)
    if handshake.error_code == ErrorCode.UNSUPPORTED_SASL_MECHANISM:
        raise AuthenticationError(
            f"{broker} does not accept {mechanism}; it accepts "
            f"{_format_mechanisms(handshake.mechanisms)}"
        )
    if handshake.error_code == ErrorCode.ILLEGAL_SASL_STATE:
        raise AuthenticationError(
            f"{broker} does not authenticate users on this port; connect without a user or a "
            "token, or to another port"
        )
    if handshake.error_code:
        raise AuthenticationError(f"{broker} refused {mechanism}: error {handshake.error_code}")
    messages = exchange(security)
    message = next(messages)
    try:
        while True:
            response = connection.request(
                ApiKey.SASL_AUTHENTICATE, SaslAuthenticateRequest(message), SaslAuthenticateResponse
            )
            if response.error_code:
                who = "the token" if security.user is None else f"the user '{security.user}'"
                reason = response.error_message or "the user or the password is wrong"
                raise LoginRefusedError(f"{broker} refused {who}: {reason}")
            message = messages.send(response.auth_bytes)
    except StopIteration:
        return response.session_lifetime_ms
    except SaslError as error:
        raise AuthenticationError(f"{broker} cannot be trusted: {error}") from None


def why_closed(connection: Connection) -> AuthenticationError | None:
    """Explain why a broker closed `connection` at its first request, or return None.

    None means that SASL is not the cause. A broker closes the connection of a client that does not
    authenticate, without a response. This function therefore asks on a new connection whether the
    broker expects SASL.
    """
    options = replace(connection.options, security=None)
    with suppress(ClientError, DecodeError):
        probe = connection.open(connection.address, options)
        probe.is_accepted = True  # prevents `why_closed` from running for the probe too
        try:
            handshake = _handshake(probe, PASSWORD_MECHANISM)
        finally:
            probe.close()
        if handshake.error_code in (ErrorCode.NONE, ErrorCode.UNSUPPORTED_SASL_MECHANISM):
            return AuthenticationError(
                f"the broker at {connection.address} expects a user or a token; it accepts "
                f"{_format_mechanisms(handshake.mechanisms)}"
            )
    return None


def _handshake(connection: Connection, mechanism: str) -> SaslHandshakeResponse:
    return connection.request(
        ApiKey.SASL_HANDSHAKE, SaslHandshakeRequest(mechanism), SaslHandshakeResponse
    )


def _format_mechanisms(mechanisms: list[str]) -> str:
    return ", ".join(mechanisms) or "no mechanism"


class SaslError(Exception):
    """The client cannot accept what the broker sent."""


def exchange(security: Security) -> Exchange:
    """Return the exchange of messages for the chosen mechanism.

    An exchange is a generator. It yields the client's messages, and receives the broker's response
    to each of them. It returns when the client has nothing more to send and accepts the last
    response. It raises SaslError, or ConfigError for a user, password or token that the mechanism
    cannot carry.
    """
    if security.token is not None:
        return _bearer_exchange(security.token)
    user, password = security.user or "", security.password or ""
    if security.mechanism == "PLAIN":
        return _plain_exchange(user, password)
    return _scram_exchange(str(security.mechanism), user, password)


def _plain_exchange(user: str, password: str) -> Exchange:
    """Send an empty authorization id, the user and the password, between zero bytes (RFC 4616)."""
    if "\0" in user + password:
        raise ConfigError("PLAIN allows no zero byte in a user or a password")
    yield f"\0{user}\0{password}".encode()


def _scram_exchange(sasl_name: str, user: str, password: str) -> Exchange:
    """Authenticate by SCRAM (RFC 5802).

    The broker also proves that it knows the user's credential, so nobody can impersonate the
    broker. As in Kafka, SASLprep changes neither the name nor the password.
    """
    mechanism = scram.ScramMechanism[sasl_name.replace("-", "_")]
    nonce = secrets.token_hex(32)
    first = f"n={user.replace('=', '=3D').replace(',', '=2C')},r={nonce}"
    challenge = re.fullmatch(_SCRAM_CHALLENGE_PATTERN, _decode_text((yield f"n,,{first}".encode())))
    if challenge is None or not challenge["salt"]:
        raise SaslError("its challenge is malformed")
    if challenge["nonce"] == nonce or not challenge["nonce"].startswith(nonce):
        raise SaslError("its challenge does not extend the client's nonce")
    salt, iterations = b64decode(challenge["salt"]), int(challenge["iterations"])
    if not scram.ITERATIONS <= iterations <= _SCRAM_ITERATIONS_MAX:
        raise SaslError(
            f"its challenge has {iterations} iterations, outside "
            f"{scram.ITERATIONS} to {_SCRAM_ITERATIONS_MAX}"
        )
    salted = scram.salted_password(mechanism, password, salt, iterations)
    final = f"c=biws,r={challenge['nonce']}"  # biws is "n,," in base64
    transcript = f"{first},{challenge[0]},{final}".encode()
    proof = scram.client_proof(mechanism, salted, transcript)
    response = yield f"{final},p=".encode() + b64encode(proof)
    credential = scram.ScramCredential.from_salted_password(mechanism, salted, salt, iterations)
    expected = b"v=" + b64encode(credential.server_proof(mechanism, transcript))
    if not hmac.compare_digest(bytes(response).partition(b",")[0], expected):
        raise SaslError("its proof is wrong")


def _bearer_exchange(token: str | Callable[[], str]) -> Exchange:
    """Authenticate with a bearer token (RFC 7628, KIP-255).

    If the broker rejects the token, it responds with the reason. The client must then send one more
    message, a single separator, before the broker ends the exchange.
    """
    value = token if isinstance(token, str) else token()
    if not value or not value.isascii() or not value.isprintable() or " " in value:
        raise ConfigError("a bearer token has to be text without blanks")
    refusal = yield (
        f"n,,{_OAUTHBEARER_SEPARATOR}auth=Bearer {value}"
        f"{_OAUTHBEARER_SEPARATOR}{_OAUTHBEARER_SEPARATOR}"
    ).encode()
    if refusal:
        yield _OAUTHBEARER_SEPARATOR.encode()
        raise SaslError(f"it refused the token: {_decode_text(refusal)}")


def _decode_text(message: bytes) -> str:
    try:
        return bytes(message).decode()
    except UnicodeDecodeError:
        raise SaslError("its message is not text") from None
