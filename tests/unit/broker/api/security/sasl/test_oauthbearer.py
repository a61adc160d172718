"""Which OAuth tokens prove a user."""

from __future__ import annotations

import asyncio
import hmac
import json
import time
from typing import Any

import jwt
import pytest
from cryptography.hazmat.primitives.asymmetric import ec, rsa

from broker.api.security.sasl.exchange import AuthenticationFailed, VerifiedIdentity
from broker.api.security.sasl.key_sets import parse_keys
from broker.api.security.sasl.oauthbearer import BearerTokenValidator, OAuthBearerExchange
from broker.api.security.sasl.settings import OAuthSettings
from broker.api.security.sasl.token_keys import TokenKeys
from tests.support.security.identity_provider import (
    AUDIENCE,
    ISSUER,
    IdentityProvider,
    message,
    unsecured,
)

PROVIDER = IdentityProvider()


def check(token: bytes, provider: IdentityProvider = PROVIDER, **settings: Any) -> VerifiedIdentity:
    return asyncio.run(OAuthBearerExchange(issuer_of(provider.key_set(), **settings)).step(token))


def issuer_of(key_set: bytes, **settings: Any) -> BearerTokenValidator:
    wanted = OAuthSettings(
        **{"keys_source": "keys.json", "issuer": ISSUER, "audience": (AUDIENCE, "b"), **settings}
    )
    keys = None
    if wanted.keys_source is not None:
        keys = TokenKeys(wanted, read=lambda source: parse_keys(key_set))
    return BearerTokenValidator(wanted, keys)


@pytest.mark.parametrize("algorithm", ["RS256", "ES256"])
@pytest.mark.parametrize("key_id", ["k", None])
def test_a_signed_token_proves_its_subject_until_it_expires(
    algorithm: str, key_id: str | None
) -> None:
    provider = IdentityProvider(key_id, algorithm)
    expires_s = int(time.time()) + 99
    proof = check(message(provider.token(exp=expires_s, iat=7)), provider, clock_skew_seconds=5)
    assert proof == VerifiedIdentity(
        "User:alice", expires_timestamp_ms=(expires_s + 5) * 1000, issued_timestamp_ms=7_000
    )
    other = check(message(provider.token(email="a@b.c")), provider, name_claim="email")
    assert other.principal == "User:a@b.c"


@pytest.mark.parametrize(
    ("claims", "cause"),
    [
        ({"exp": 1_000}, "has expired"),
        ({"nbf": 2**33}, "not valid yet"),
        ({"iat": 2**33}, "not valid yet"),
        ({"aud": "other"}, f"another audience: 'other', expected '{AUDIENCE}' or 'b'"),
        ({"iss": ISSUER + "/"}, f"another issuer: '{ISSUER}/', expected '{ISSUER}'"),
        ({"sub": 17}, "sub is 17, which is not a string"),
        ({"iss": "https://evil.example"}, "another issuer"),
        ({"exp": None}, "lacks a claim: exp"),
        ({"aud": None}, "lacks a claim"),
        ({"iss": None}, "lacks a claim"),
        ({"sub": None}, "no claim sub"),
        ({"sub": ""}, "no claim sub"),
        ({"exp": "soon"}, "malformed"),
    ],
)
def test_a_token_with_a_wrong_claim_is_refused(claims: dict[str, Any], cause: str) -> None:
    with pytest.raises(AuthenticationFailed, match="the token is not valid") as refused:
        check(message(PROVIDER.token(**claims)))
    assert cause in refused.value.cause


@pytest.mark.parametrize("flag", [False, "false"])
def test_an_address_that_is_not_verified_names_no_user(flag: object) -> None:
    token = message(PROVIDER.token(email="boss@example.com", email_verified=flag))
    assert check(token).principal == "User:alice"
    with pytest.raises(AuthenticationFailed) as refused:
        check(token, name_claim="email")
    assert "email_verified is false" in refused.value.cause


def test_the_clocks_may_differ_a_little() -> None:
    token = message(PROVIDER.token(exp=int(time.time()) - 20))
    assert check(token, clock_skew_seconds=60).principal == "User:alice"
    with pytest.raises(AuthenticationFailed):
        check(token, clock_skew_seconds=0)


def test_only_a_known_key_signs() -> None:
    for provider, cause in (
        (IdentityProvider("k-1"), "signature is wrong"),
        (IdentityProvider("k-2"), "no known key"),
        (IdentityProvider("k-1", "RS256"), "algorithm does not fit"),
    ):
        with pytest.raises(AuthenticationFailed) as refused:
            check(message(provider.token()))
        assert cause in refused.value.cause


@pytest.mark.parametrize("order", [1, -1])
@pytest.mark.parametrize("headers", [{"kid": "k"}, None])
def test_keys_may_share_an_id(order: int, headers: dict[str, str] | None) -> None:
    """One key for several algorithms, other types and curves, and two keys of one kind."""
    one = rsa.generate_private_key(65537, 2048)
    signers: list[tuple[Any, str]] = [
        *((one, name) for name in ("RS256", "RS512", "PS256")),
        (ec.generate_private_key(ec.SECP384R1()), "ES384"),
        *((ec.generate_private_key(ec.SECP256R1()), "ES256") for _ in range(2)),
    ]
    entries = [  # with their private parts, as some tools write them
        {**jwt.get_algorithm_by_name(name).to_jwk(key, as_dict=True), "kid": "k"}
        | ({"alg": name} if key is one else {})
        for key, name in signers
    ]
    tokens = issuer_of(json.dumps({"keys": entries[::order]}).encode())
    claims = jwt.decode(PROVIDER.token(), options={"verify_signature": False})

    def step(key: Any, name: str) -> VerifiedIdentity:
        token = message(jwt.encode(claims, key, name, headers))
        return asyncio.run(OAuthBearerExchange(tokens).step(token))

    assert {step(*signer).principal for signer in signers} == {"User:alice"}
    for signer in ((one, "RS384"), (ec.generate_private_key(ec.SECP256R1()), "ES256")):
        with pytest.raises(AuthenticationFailed):
            step(*signer)


def test_each_issuer_has_its_own_keys_and_names() -> None:
    partner = IdentityProvider()
    issuers = (
        issuer_of(PROVIDER.key_set()),
        issuer_of(partner.key_set(), issuer="partner", name_prefix="p:"),
    )

    def step(token: str, header: str = "n,,") -> str:
        return asyncio.run(OAuthBearerExchange(*issuers).step(message(token, header))).principal

    assert step(PROVIDER.token("admin")) == "User:admin"
    for header in ("n,,", "n,a=admin,", "n,a=p:admin,"):
        assert step(partner.token("admin", iss="partner"), header) == "User:p:admin"
    for token, cause in (
        (partner.token(), "signature is wrong"),
        (PROVIDER.token(iss="partner"), "signature is wrong"),
        (PROVIDER.token(iss="third"), f"another issuer: 'third', expected '{ISSUER}' or 'partner'"),
        (PROVIDER.token(iss="\n" + "a" * 999), "another issuer: '\\n" + "a" * 95 + "..."),
        (partner.token(iss="partner", aud="x"), "another audience: 'x'"),
        (PROVIDER.token(iss=None), "another issuer"),
        (unsecured(iss="partner"), "algorithm does not fit"),
        ("a.b.c", "malformed"),
    ):
        with pytest.raises(AuthenticationFailed) as refused:
            step(token)
        assert cause in refused.value.cause


@pytest.mark.parametrize(
    ("claims", "is_valid"),
    [
        ({"scope": "openid kafka write"}, True),
        ({"scp": "write kafka"}, True),
        ({"scp": ["kafka", "write"]}, True),
        ({"scope": "kafka"}, False),
        ({"scope": "kafka-admin write"}, False),
        ({"scope": {"kafka": 1, "write": 1}}, False),
        ({}, False),
    ],
)
def test_a_token_needs_every_required_scope(claims: dict[str, Any], is_valid: bool) -> None:
    token = message(PROVIDER.token(**claims))
    if is_valid:
        assert check(token, required_scopes=("kafka", "write")).principal == "User:alice"
        return
    with pytest.raises(AuthenticationFailed) as refused:
        check(token, required_scopes=("kafka", "write"))
    assert "lacks the scope" in refused.value.cause


def test_a_public_key_is_no_password() -> None:
    """An attacker signs by HMAC with the public key, which a careless check would accept."""
    _, claims, _ = PROVIDER.token("admin").split(".")
    signed = jwt.utils.base64url_encode(b'{"alg":"HS256","kid":"k-1"}') + b"." + claims.encode()
    signature = jwt.utils.base64url_encode(hmac.digest(PROVIDER.public_pem(), signed, "sha256"))
    with pytest.raises(AuthenticationFailed) as refused:
        check(message(f"{signed.decode()}.{signature.decode()}"))
    assert "algorithm does not fit" in refused.value.cause


def test_a_token_without_a_signature_needs_a_setting() -> None:
    token = message(unsecured())
    for settings in ({}, {"keys_source": None}):
        with pytest.raises(AuthenticationFailed):
            check(token, **settings)
    assert check(token, keys_source=None, allow_unsecured=True).principal == "User:alice"
    with pytest.raises(AuthenticationFailed):
        check(message(unsecured(exp=1_000)), keys_source=None, allow_unsecured=True)


def test_nobody_acts_as_another_user() -> None:
    token = PROVIDER.token("a,b")
    assert check(message(token, "n,a=a=2Cb,")).principal == "User:a,b"
    with pytest.raises(AuthenticationFailed, match="authorization id that is different"):
        check(message(token, "n,a=alice,"))


@pytest.mark.parametrize(
    "token",
    [
        b"",
        b"\xff",
        b"\x01",
        b"n,,\x01\x01",
        b"n,,\x01auth=Basic abc\x01\x01",
        b"n,,\x01auth=Bearer abc\x01",
        b"n,,\x01auth=Bearer a.b.c\x01auth=Bearer a.b.c\x01\x01",
        b"n,,\x01auth=Bearer a.b.c\x01\x01",
        b"n,,\x01auth=Bearer \x01\x01",
        b"n,,\x01auth=Bearer " + b"a" * 500_000 + b"\x01\x01",
        b"n,,\x01auth=Bearer " + jwt.utils.base64url_encode(b"[" * 40_000) + b".a.b\x01\x01",
        b"n,,\x01auth=Bearer " + jwt.utils.base64url_encode(b"[]") + b".a.b\x01\x01",
    ],
    ids=range(12),
)
def test_a_malformed_message_fails(token: bytes) -> None:
    with pytest.raises(AuthenticationFailed, match="the token is not valid"):
        check(token)
