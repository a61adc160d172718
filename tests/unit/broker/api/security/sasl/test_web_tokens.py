"""A listener accepts the same tokens and keys as PyJWT, an independent implementation."""

import asyncio
import base64
import json

import jwt
import pytest
from cryptography.hazmat.primitives.asymmetric import ec, ed448, ed25519, rsa

from broker.api.security.sasl.exchange import AuthenticationFailed
from broker.api.security.sasl.key_sets import parse_keys
from broker.api.security.sasl.oauthbearer import BearerTokenValidator, OAuthBearerExchange
from broker.api.security.sasl.settings import OAuthSettings
from broker.api.security.sasl.token_keys import TokenKeys
from broker.api.security.sasl.web_tokens import check_signed_token_claims
from tests.support.security.identity_provider import message

pytestmark = pytest.mark.filterwarnings("error:EdDSA", "ignore:Key size", "ignore:The RSA key")

SETTINGS = OAuthSettings(
    keys_source="keys.json",
    issuer="idp",
    audience=("kafka", "b"),
    name_claim="name",
    clock_skew_seconds=30,
)
CLAIMS = {"name": "alice", "iss": "idp", "aud": "kafka", "iat": 1, "exp": 2**33}
RSA = rsa.generate_private_key(65537, 2048)
P256 = ec.generate_private_key(ec.SECP256R1())
SIGNERS = [
    *((f"{kind}{bits}", RSA) for kind in ("RS", "PS") for bits in (256, 384, 512)),
    ("ES256", P256),
    ("ES384", ec.generate_private_key(ec.SECP384R1())),
    ("ES512", ec.generate_private_key(ec.SECP521R1())),
    ("EdDSA", ed25519.Ed25519PrivateKey.generate()),
    ("EdDSA", ed448.Ed448PrivateKey.generate()),
]
VALUES = [
    *(None, True, False, 0, -1, 1.5, 2**33, 2**33 + 0.5, 10**400, float("inf"), float("nan")),
    *("", "1", str(2**33), "idp", "id", "kafka", "kafka b", "none", "HS256", "Ed25519", "X25519"),
    *([], ["idp"], ["x", "b"], ["kafka", 1], [["kafka"]], ["b64"], ["sign"], ["a" * 9_000]),
    *({}, {"kafka": 1}),
]


def signed(
    algorithm="ES256", key=P256, *, header=(), claims=CLAIMS, encode=jwt.utils.base64url_encode
):
    parts = ({"alg": algorithm, **dict(header)}, claims)
    text = b".".join(encode(json.dumps(part).encode()) for part in parts)
    return (text + b"." + encode(jwt.get_algorithm_by_name(algorithm).sign(text, key))).decode()


def entry_of(algorithm, key):
    return jwt.get_algorithm_by_name(algorithm).to_jwk(key.public_key(), as_dict=True)


def ottla_accepts(token, entry):
    try:
        keys = parse_keys(json.dumps({"keys": [entry]}).encode())
    except ValueError:
        return False
    tokens = BearerTokenValidator(SETTINGS, TokenKeys(SETTINGS, read=lambda source: keys))
    try:
        asyncio.run(OAuthBearerExchange(tokens).step(message(token)))
    except AuthenticationFailed:
        return False
    return True


def pyjwt_accepts(token, entry, algorithm):
    options = {"require": ["exp", "iat", "iss", "aud"]}
    try:
        key = jwt.PyJWK(entry, algorithm).key
        jwt.decode(token, key, [algorithm], options, audience=SETTINGS.audience, issuer="idp")
    except jwt.PyJWTError, ValueError:  # the latter: a key too short for the digest
        return False
    return True


def verdict(token, algorithm="ES256", key=P256, **attributes):
    """Whether the token is accepted. Fails if the two disagree."""
    entry = entry_of(algorithm, key) | attributes
    accepted = ottla_accepts(token, entry)
    assert accepted == pyjwt_accepts(token, entry, algorithm), (token, entry)
    return accepted


@pytest.mark.parametrize(("algorithm", "key"), SIGNERS)
def test_each_algorithm_checks_the_signature(algorithm, key):
    token = signed(algorithm, key)
    assert verdict(token, algorithm, key)
    other = signed(algorithm, key, claims=CLAIMS | {"name": "admin"}).rpartition(".")[0]
    for signature in ("", token.rpartition(".")[2]):
        assert not verdict(f"{other}.{signature}", algorithm, key)


def test_an_algorithm_needs_its_own_curve():
    assert not verdict(signed("ES384", P256), "ES384", P256)


@pytest.mark.parametrize("name", ["exp", "nbf", "iat", "iss", "aud", "sub", "jti"])
def test_both_accept_the_same_claims(name):
    assert {verdict(signed(claims=CLAIMS | {name: value})) for value in VALUES} == {True, False}
    verdict(signed(claims={key: value for key, value in CLAIMS.items() if key != name}))


@pytest.mark.slow
@pytest.mark.parametrize("name", ["alg", "kid", "typ", "crit", "b64", "x5c", "jku", "nonce"])
@pytest.mark.parametrize("others", [{}, {"b64": True}, {"crit": ["b64"]}])
def test_both_accept_the_same_headers(name, others):
    for value in VALUES:
        verdict(signed(header=others | {name: value}), kid=value)


def test_both_accept_the_same_encodings():
    assert verdict(signed(encode=base64.urlsafe_b64encode))
    assert not verdict(signed(claims=CLAIMS | {"a": "?????"}, encode=base64.b64encode))
    token = signed()
    assert not verdict(token[:-1] + chr(ord(token[-1]) + 1))  # the same bytes, with spare bits set
    for end in ("=", "===", "======", ".", ".a.b", "!", "é", "AA"):
        assert not verdict(token + end)


@pytest.mark.slow
@pytest.mark.parametrize(("algorithm", "key"), SIGNERS[::3])
def test_both_accept_the_same_keys(algorithm, key):
    token, entry = signed(algorithm, key), entry_of(algorithm, key)
    for name in ("key_ops", "x5c", "x5u", "crv", "n", "x"):
        for value in VALUES:
            verdict(token, algorithm, key, **{name: value})
    name = "n" if key is RSA else "x"
    number = jwt.utils.base64url_decode(entry[name])
    assert verdict(token, algorithm, key, **{name: base64.b64encode(number).decode()})
    verdict(token, algorithm, key, **{name: base64.b64encode(b"\0" + number).decode()})


@pytest.mark.parametrize(
    ("name", "valid", "invalid"), [("exp", 971, 970), ("nbf", 1030, 1031), ("iat", 1030, 1031)]
)
def test_the_allowed_clock_skew_ends_exactly(name, valid, invalid):
    check_signed_token_claims(CLAIMS | {name: valid}, SETTINGS, now_s=1000)
    with pytest.raises(AuthenticationFailed):
        check_signed_token_claims(CLAIMS | {name: invalid}, SETTINGS, now_s=1000)
