"""The order in which a client may authenticate, without a connection."""

from __future__ import annotations

from typing import Any

import pytest

from broker.api.security.sasl.authentication import Authentication, SaslListener, State
from broker.api.security.sasl.exchange import AuthenticationFailed, VerifiedIdentity
from broker.api.security.sasl.mechanisms import SaslMechanismFactory
from broker.api.security.sasl.settings import SaslSettings
from broker.api.security.session import Session
from ottla.core.errors import ErrorCode
from ottla.protocol.api import ApiKey
from tests.support.security.sasl import credentials

ALICE = VerifiedIdentity("User:alice")


def authentication(**settings: Any) -> tuple[Authentication, Session]:
    offered = SaslSettings(mechanisms=("PLAIN", "SCRAM-SHA-512"), **settings)
    listener = SaslListener(
        "SAFE", "SASL_SSL", offered, SaslMechanismFactory(credentials({})).offered(offered)
    )
    session = Session("c-1", "SAFE")
    return Authentication(listener, session), session


def test_before_authentication_only_three_apis_are_served() -> None:
    for key in ApiKey:
        sasl, _ = authentication()
        is_refused = sasl.refusal(key, 0) is not None
        expected = {ApiKey.API_VERSIONS, ApiKey.SASL_HANDSHAKE, ApiKey.SASL_AUTHENTICATE}
        assert is_refused is (key not in expected), key


def test_the_session_ends_with_the_credential_or_the_limit_whichever_is_first() -> None:
    for limit_ms, expires_ms, lifetime_ms in [
        (0, None, 0),
        (500, None, 500),
        (0, 10_300, 300),
        (500, 10_300, 300),
        (200, 10_300, 200),
        (0, 9_000, 0),
    ]:
        sasl, session = authentication(reauth_ms_max=limit_ms)
        sasl.on_handshake("PLAIN", 1, 7)
        assert (
            sasl.on_identity_verified(VerifiedIdentity("User:a", b"", expires_ms), 7, 10_000)
            == lifetime_ms
        )
        has_end = bool(limit_ms or expires_ms)
        assert session.expires_ms == (7 + lifetime_ms if has_end else None)
        assert (sasl.refusal(ApiKey.PRODUCE, 7 + lifetime_ms) is not None) is has_end
        assert sasl.refusal(ApiKey.SASL_HANDSHAKE, 7 + lifetime_ms) is None


def test_a_session_knows_whether_it_began_with_a_delegation_token() -> None:
    for by_token in (False, True):
        sasl, session = authentication()
        sasl.on_handshake("SCRAM-SHA-512", 1, 0)
        sasl.on_identity_verified(
            VerifiedIdentity("User:a", token_id="id" if by_token else None), 0, 0
        )
        assert session.by_token is by_token


def test_a_session_without_an_end_is_not_renewed() -> None:
    sasl, _ = authentication()
    sasl.on_handshake("PLAIN", 1, 0)
    sasl.on_identity_verified(ALICE, 0, 0)
    assert sasl.on_handshake("PLAIN", 1, 5_000) is ErrorCode.ILLEGAL_SASL_STATE
    assert sasl.state is State.AUTHENTICATED


def test_while_a_client_authenticates_again_it_may_do_nothing_else() -> None:
    sasl, session = authentication(reauth_ms_max=2_000)
    sasl.on_handshake("PLAIN", 1, 0)
    sasl.on_identity_verified(ALICE, 0, 0)
    assert sasl.on_handshake("PLAIN", 1, 1_000) is ErrorCode.NONE
    assert session.principal == "User:alice"
    assert sasl.refusal(ApiKey.PRODUCE, 1_000) is not None


@pytest.mark.parametrize(
    ("mechanism", "principal", "message"),
    [
        ("SCRAM-SHA-512", "User:alice", "not supported for re-authentication of mechanism 'PLAIN'"),
        ("PLAIN", "User:bob", "Cannot change principals during re-authentication"),
    ],
)
def test_neither_the_mechanism_nor_the_user_of_a_connection_changes(
    mechanism: str, principal: str, message: str
) -> None:
    sasl, session = authentication(reauth_ms_max=2_000)
    sasl.on_handshake("PLAIN", 1, 0)
    sasl.on_identity_verified(ALICE, 0, 0)
    sasl.on_handshake(mechanism, 1, 1_000)
    with pytest.raises(AuthenticationFailed, match=message):
        sasl.on_identity_verified(VerifiedIdentity(principal), 1_000, 0)
    assert (session.principal, session.mechanism) == ("User:alice", "PLAIN")


def test_a_reported_lifetime_fits_the_nanoseconds_of_a_client() -> None:
    sasl, _ = authentication(reauth_ms_max=2**63 - 1)
    sasl.on_handshake("PLAIN", 1, 0)
    assert 0 < sasl.on_identity_verified(ALICE, 0, 0) * 10**6 < 2**62
