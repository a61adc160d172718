"""SaslHandshake (key 17, versions 0–1) and SaslAuthenticate (key 36, versions 0–2).

    SaslHandshake    0   tokens follow as bare frames, and a failure closes the connection
                     1   tokens follow in SaslAuthenticate (KIP-152)
    SaslAuthenticate 1   the lifetime of the session (KIP-368)

The connection's state decides when a client may send these requests
(broker/api/security/sasl/authentication.py). A listener without SASL responds with
ILLEGAL_SASL_STATE, as in Kafka, so that a client that is set to SASL can show its user what is
wrong.
"""

from __future__ import annotations

import asyncio
from typing import Final

from broker.api.handlers.spec import (
    CloseConnection,
    EncodedResponse,
    HandlerSpec,
    Reply,
    RequestContext,
)
from broker.api.security.password_logins import limit_session_to_password, remaining_ms
from broker.api.security.sasl.authentication import Authentication, State
from broker.api.security.sasl.exchange import (
    AuthenticationFailed,
    AuthenticationUnavailable,
    Challenge,
    Exchange,
    VerifiedIdentity,
)
from broker.api.security.sasl.plain import PlainExchange
from ottla.core.clock import client_timestamp_ms, node_timestamp_ms
from ottla.core.errors import ErrorCode
from ottla.protocol.api import ApiKey
from ottla.protocol.messages.sasl_authenticate_request import SaslAuthenticateRequest
from ottla.protocol.messages.sasl_authenticate_response import SaslAuthenticateResponse
from ottla.protocol.messages.sasl_handshake_request import SaslHandshakeRequest
from ottla.protocol.messages.sasl_handshake_response import SaslHandshakeResponse
lazy from broker.api.handlers.services import BrokerServices

_CORRELATION_ID_BYTES: Final = 4


def handshake(
    services: BrokerServices, context: RequestContext, request: SaslHandshakeRequest
) -> Reply[SaslHandshakeResponse]:
    sasl = context.session.sasl
    if sasl is None:
        context.session.warn(
            "was refused: it uses SASL, but this listener does not; remove SASL_ from its "
            "security.protocol"
        )
        return SaslHandshakeResponse(int(ErrorCode.ILLEGAL_SASL_STATE))
    error = sasl.on_handshake(request.mechanism, context.api_version, services.clock.now_ms())
    response = SaslHandshakeResponse(int(error), list(sasl.listener.mechanisms))
    return _delay_failure(sasl, response) if sasl.state is State.FAILED else response


def authenticate(
    services: BrokerServices, context: RequestContext, request: SaslAuthenticateRequest
) -> Reply[SaslAuthenticateResponse | _HeaderlessSaslToken | None]:
    sasl = context.session.sasl
    if sasl is None:
        return SaslAuthenticateResponse(
            int(ErrorCode.ILLEGAL_SASL_STATE),
            f"listener {context.session.listener_name} does not authenticate clients by SASL",
        )
    exchange = sasl.exchange()
    if exchange is not None:
        step = _process_headerless_token if sasl.has_bare_tokens else _process_token
        return step(sasl, exchange, request.auth_bytes, services, context.session.host)
    response = SaslAuthenticateResponse(
        int(ErrorCode.ILLEGAL_SASL_STATE), "SaslAuthenticate has to follow SaslHandshake"
    )
    return _delay_failure(sasl, response) if sasl.state is State.FAILED else response


class _HeaderlessSaslToken(EncodedResponse):
    """A SASL token for the client, sent as a frame without a response header."""

    def encode_into(self, out: bytearray, version: int) -> None:
        del out[-_CORRELATION_ID_BYTES:]  # the dispatcher has just written a correlation id
        out += self.body


async def _process_headerless_token(
    sasl: Authentication, exchange: Exchange, token: bytes, services: BrokerServices, host: str
) -> _HeaderlessSaslToken | None:
    """Process a token that came without a request header. A failure gets no response."""
    response = await _process_token(sasl, exchange, token, services, host)
    return None if response.error_code else _HeaderlessSaslToken(response.auth_bytes)


async def _process_token(
    sasl: Authentication, exchange: Exchange, token: bytes, services: BrokerServices, host: str
) -> SaslAuthenticateResponse:
    """Pass the client's token to the mechanism, and return the challenge, the success or the
    failure.
    """

    async def slow_down(*, is_right: bool) -> None:
        """Delay the response if wrong passwords were recently tried for this user or address."""
        if not (user := exchange.user):
            return
        now_ms, base_ms = clock.now_ms(), sasl.listener.failure_delay_ms
        if delay_ms := services.guesses.delay_ms(
            host, user, is_right=is_right, now_ms=now_ms, base_ms=base_ms
        ):
            await asyncio.sleep(delay_ms / 1000)

    clock = services.clock
    if isinstance(exchange, PlainExchange):
        exchange.host = host
    try:
        outcome = await exchange.step(token)
        if isinstance(outcome, Challenge):
            return SaslAuthenticateResponse(error_message=None, auth_bytes=outcome.token)
        await slow_down(is_right=True)
        _check_user_not_blocked(services, outcome)
        timestamp_ms = clock.timestamp_ms() if outcome.by_token else client_timestamp_ms(clock)
        lifetime_ms = sasl.on_identity_verified(outcome, clock.now_ms(), timestamp_ms)
        limit_session_to_password(sasl, services.metadata.state, clock)
    except AuthenticationUnavailable as error:
        # Clients treat every error code as a wrong password. If the connection closes instead, they
        # reconnect and try again.
        raise CloseConnection(f"cannot authenticate clients at the moment: {error}") from None
    except AuthenticationFailed as error:
        await slow_down(is_right=False)
        sasl.on_failure(error)
        response = SaslAuthenticateResponse(int(ErrorCode.SASL_AUTHENTICATION_FAILED), str(error))
        return await _delay_failure(sasl, response)
    return SaslAuthenticateResponse(
        error_message=None, auth_bytes=outcome.token, session_lifetime_ms=lifetime_ms
    )


def _check_user_not_blocked(services: BrokerServices, proof: VerifiedIdentity) -> None:
    """Raise AuthenticationFailed if the user is cut off, or the credential has ended.

    A *cut-off* is an administrator's order that ends and blocks all access of a user. `proof` is
    the identity that the SASL exchange has verified.

    Do not await between this check and the login. A cut-off in between would neither refuse the
    login nor end the session.
    """
    state = services.metadata.state
    if not state.admits(proof.principal):
        raise AuthenticationFailed(
            "Authentication failed: an administrator has cut this user off",
            f"{proof.principal!r} is cut off",
        )
    if proof.password and remaining_ms(proof.password, state, services.clock.timestamp_ms()) == 0:
        raise AuthenticationFailed(
            "Authentication failed: the password has just been replaced",
            f"the password of {proof.principal!r} ended while the client authenticated",
        )
    if proof.token_id is not None and proof.token_id not in state.delegation_tokens:
        raise AuthenticationFailed(
            "Authentication failed: the delegation token has just been removed",
            "its delegation token was removed while the client authenticated",
        )
    issued_ms = proof.issued_timestamp_ms
    if issued_ms is not None and not proof.by_token:
        issued_ms = node_timestamp_ms(services.clock, issued_ms)
    if not state.admits(proof.principal, issued_ms):
        raise AuthenticationFailed(
            "Authentication failed: the token is older than a cut-off of its user; get a new one",
            f"the token of {proof.principal!r} was issued before its cut-off",
        )


async def _delay_failure[ResponseT: (SaslHandshakeResponse, SaslAuthenticateResponse)](
    sasl: Authentication, response: ResponseT
) -> ResponseT:
    """Return a failure's response after a delay, which slows password guessing and retries."""
    await asyncio.sleep(sasl.listener.failure_delay_ms / 1000)
    return response


HANDLERS = (
    HandlerSpec(ApiKey.SASL_HANDSHAKE, 0, 1, handshake, access=()),
    HandlerSpec(ApiKey.SASL_AUTHENTICATE, 0, 2, authenticate, access=()),
)
