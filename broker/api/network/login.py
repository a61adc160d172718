"""How the client of a connection logs in: by its certificate, or by SASL."""

from __future__ import annotations

import asyncio
import ssl
from collections.abc import Callable
from struct import Struct
from typing import Final

from broker.api.network.exchange import Exchange
from broker.api.network.framing import API_KEY_STRUCT, REQUEST_BYTES_MIN, FrameBuffer
from broker.api.network.host import ConnectionServer
from broker.api.security.principal_rules import PrincipalRules
from broker.api.security.sasl.authentication import Authentication, SaslListener, State
from broker.api.security.session import Session
from ottla.core.clock import client_timestamp_ms
from ottla.protocol.api import ApiKey

_SASL_AUTHENTICATE_HEADER: Final = Struct(">hhihi")
"""The header of SaslAuthenticate 0 without a client id, and the length of its token.

Old clients send a bare SASL token, which is wrapped in this header for the dispatcher.
"""
_FAILED_LOGIN_CLOSE_DELAY_MS: Final = 100
"""The time between the response to a failed authentication and the end of the connection. Some
clients discard a response that arrives together with the end."""


def log_in_by_certificate(
    host: ConnectionServer, session: Session, transport: asyncio.Transport, rules: PrincipalRules
) -> None:
    """Set the session's principal from the client's certificate, which the TLS handshake has
    verified.

    A client without a certificate stays anonymous. If the client is refused, its connection is
    closed.
    """
    tls = transport.get_extra_info("ssl_object")
    certificate = tls.getpeercert(binary_form=True)
    if certificate is None:
        return
    try:
        principal = rules.principal(certificate)
    except ValueError as error:
        session.end(str(error))
        return
    if not host.admits(principal):
        session.end(f"an administrator has cut off {principal!r}")
        return
    left_ms = ssl.cert_time_to_seconds(tls.getpeercert()["notAfter"]) * 1000
    left_ms -= client_timestamp_ms(host.clock)
    session.authenticate(principal, "SSL", host.clock.now_ms() + left_ms)
    host.dispatcher.note_login(session)


class SaslLogin:
    """The login of one connection on a SASL listener.

    It owns the state of the authentication and its deadline, and sets the size limits of `frames`.
    Until the client has authenticated, it is a *guest*, and may send only small frames.

    `on_login` is called when the client stops being a guest. `end_later` receives a reason and a
    delay in milliseconds, and closes the connection.
    """

    __slots__ = (
        "_deadline",
        "_end_later",
        "_frames",
        "_host",
        "_on_login",
        "_sasl",
        "_session",
        "is_guest",
    )

    def __init__(
        self,
        host: ConnectionServer,
        listener: SaslListener,
        session: Session,
        frames: FrameBuffer,
        *,
        on_login: Callable[[], None],
        end_later: Callable[[str, int], None],
    ) -> None:
        self._host = host
        self._session = session
        self._frames = frames
        self._on_login = on_login
        self._end_later = end_later
        self._sasl = session.sasl = Authentication(listener, session)
        self._deadline: asyncio.TimerHandle | None = None
        self.is_guest = True
        frames.request_bytes_max = listener.receive_bytes_max
        frames.limit_name = "sasl.server.max.receive.size"

    def start_deadline(self, loop: asyncio.AbstractEventLoop) -> None:
        seconds = self._host.limits.authentication_ms_max / 1000
        self._deadline = loop.call_later(seconds, self._on_deadline)

    def cancel_deadline(self) -> None:
        if self._deadline is not None:
            self._deadline.cancel()

    def _on_deadline(self) -> None:
        if self._session.mechanism is None:
            self._session.end("the client did not authenticate in time")

    def is_complete(self) -> bool:
        """Return whether the client has authenticated, and `advance` has lifted the limits of a
        guest.
        """
        return self._sasl.state is State.AUTHENTICATED and not self.is_guest

    def advance(self, *, has_waiting_request: bool) -> bool:
        """Apply the state of the authentication to the connection.

        Returns whether the client has authenticated, or may send its next request to do so.
        """
        sasl, frames = self._sasl, self._frames
        if sasl.state is State.AUTHENTICATED:
            if self.is_guest:
                self.is_guest = False
                self._on_login()
                frames.request_bytes_min = REQUEST_BYTES_MIN
                frames.request_bytes_max = self._host.limits.request_bytes_max
                frames.limit_name = "socket.request.max.bytes"
            return True
        if has_waiting_request:
            return False  # the connection resumes when it has sent the response
        if sasl.state is State.FAILED:
            self._end_later(sasl.fault, _FAILED_LOGIN_CLOSE_DELAY_MS)
            return False
        if sasl.expects_bare_token:
            self.is_guest = True
            frames.request_bytes_min = 0
        return True

    def dispatch(self, start: int, end: int) -> Exchange | None:
        """Serve a frame of a client whose login is incomplete, or can expire.

        If the client may not send this request, close the connection and return None.
        """
        view, sasl, dispatcher = self._frames.view, self._sasl, self._host.dispatcher
        if sasl.expects_bare_token:
            token = view[start:end]
            request = _SASL_AUTHENTICATE_HEADER.pack(ApiKey.SASL_AUTHENTICATE, 0, 0, -1, len(token))
            frame = memoryview(request + token)
            return dispatcher.dispatch(self._session, frame, 0, len(frame))
        (key,) = API_KEY_STRUCT.unpack_from(view, start)
        reason = sasl.refusal(key, self._host.clock.now_ms())
        if reason is not None:
            dispatcher.note_refused_login(self._session, key, reason)
            # The delay slows down a client that connects again at once.
            self._end_later(reason, sasl.listener.failure_delay_ms)
            return None
        return dispatcher.dispatch(self._session, view, start, end, direct=True)
