"""A Kafka cluster in memory whose brokers authenticate clients by SASL.

As in Kafka, a broker closes the connection of a client that sends other requests before it is
authenticated, or after its session has ended.
"""

from __future__ import annotations

from collections.abc import Generator
from dataclasses import dataclass

import scramp

from ottla.core.errors import ErrorCode
from ottla.core.security.scram import ScramCredential, ScramMechanism, new_salt, salted_password
from ottla.protocol.api import ApiKey
from ottla.protocol.message import Message
from ottla.protocol.messages.sasl_authenticate_request import SaslAuthenticateRequest
from ottla.protocol.messages.sasl_authenticate_response import SaslAuthenticateResponse
from ottla.protocol.messages.sasl_handshake_request import SaslHandshakeRequest
from ottla.protocol.messages.sasl_handshake_response import SaslHandshakeResponse
from tests.support.client.fake_kafka import SERVED, FakeKafka, FakeTransport

BEFORE_AUTHENTICATION = (
    ApiKey.API_VERSIONS,
    ApiKey.SASL_HANDSHAKE,
    ApiKey.SASL_AUTHENTICATE,
)
Server = Generator[bytes, bytes, bytes]
"""The broker's side of an exchange. It returns the last response."""


class Refused(Exception):
    """The credentials are wrong."""


@dataclass
class Session:
    """What a broker knows of one connection."""

    server: Server | None = None
    ends_ms: float = 0
    """When the client has to authenticate again; in the past before the first time."""


class SaslKafka(FakeKafka):
    """`passwords` by user, accepted `tokens`, and how long a session lasts (0: without end)."""

    def __init__(self, brokers: int = 3) -> None:
        super().__init__(brokers)
        self.served = (*SERVED, ApiKey.SASL_HANDSHAKE, ApiKey.SASL_AUTHENTICATE)
        self.mechanisms = ["PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512", "OAUTHBEARER"]
        self.passwords = {"alice": "secret"}
        self.tokens = {"good"}
        self.session_ms = 0
        self.lies = False
        """Whether the brokers pretend to know a password."""
        self._sessions: dict[FakeTransport, Session] = {}
        self._current = Session()

    def serve(self, transport: FakeTransport, frame: bytes) -> None:
        key = ApiKey(int.from_bytes(frame[:2], "big"))
        self._current = self._sessions.setdefault(transport, Session())
        if key not in BEFORE_AUTHENTICATION and self.clock.now_ms() >= self._current.ends_ms:
            transport.answers.append((self.clock.now_ms(), None))
            return
        super().serve(transport, frame)

    def _sasl_handshake(self, request: SaslHandshakeRequest, node_id: int) -> Message:
        if code := self._error(ApiKey.SASL_HANDSHAKE):
            return SaslHandshakeResponse(code)
        if request.mechanism not in self.mechanisms:
            code = int(ErrorCode.UNSUPPORTED_SASL_MECHANISM)
            return SaslHandshakeResponse(code, self.mechanisms)
        server = {"PLAIN": self._plain, "OAUTHBEARER": self._bearer}.get(request.mechanism)
        self._current.server = self._scram(request.mechanism) if server is None else server()
        next(self._current.server)
        return SaslHandshakeResponse(0, self.mechanisms)

    def _sasl_authenticate(self, request: SaslAuthenticateRequest, node_id: int) -> Message:
        assert self._current.server is not None
        try:
            return SaslAuthenticateResponse(
                auth_bytes=self._current.server.send(bytes(request.auth_bytes))
            )
        except StopIteration as done:
            self._current.ends_ms = self.clock.now_ms() + (self.session_ms or float("inf"))
            return SaslAuthenticateResponse(
                auth_bytes=done.value, session_lifetime_ms=self.session_ms
            )
        except Refused, scramp.ScramException:
            return SaslAuthenticateResponse(
                int(ErrorCode.SASL_AUTHENTICATION_FAILED), "Authentication failed"
            )

    def _plain(self) -> Server:
        zone, user, password = (yield b"").decode().split("\0")
        if zone or self.passwords.get(user) != password:
            raise Refused
        return b""

    def _bearer(self) -> Server:
        start, value, *rest = (yield b"").decode().split("\x01")
        assert (start, rest) == ("n,,", ["", ""])
        if value.removeprefix("auth=Bearer ") not in self.tokens:
            assert (yield b'{"status":"invalid_token"}') == b"\x01"
            raise Refused
        return b""

    def _scram(self, name: str) -> Server:
        mechanism = next(one for one in ScramMechanism if one.sasl_name == name)

        def credential(user: str) -> tuple[bytes, bytes, bytes, int]:
            salt = new_salt()
            salted = salted_password(mechanism, self.passwords[user], salt, 4096)
            found = ScramCredential.from_salted_password(mechanism, salted, salt, 4096)
            return found.salt, found.stored_key, found.server_key, found.iterations

        server = scramp.ScramMechanism(name).make_server(credential)
        server.set_client_first((yield b"").decode())
        server.set_client_final((yield server.get_server_first().encode()).decode())
        proof = server.get_server_final().encode()
        return b"v=AAAA" if self.lies else proof
