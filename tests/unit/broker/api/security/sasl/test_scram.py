"""SCRAM against the client of another library."""

from __future__ import annotations

import asyncio
import base64
import hashlib
import hmac
from dataclasses import dataclass

import pytest

from broker.api.security.sasl.credentials import CredentialLookup, TokenCredential
from broker.api.security.sasl.exchange import (
    AuthenticationFailed,
    AuthenticationUnavailable,
    Challenge,
    VerifiedIdentity,
)
from broker.api.security.sasl.scram import ScramExchange
from broker.control.metadata_cache import MetadataCache
from controller.metadata.state import ScramCredentialChanged
from ottla.core.security.scram import ScramCredential, ScramMechanism
from tests.support.security.sasl import converse, credential, credentials, metadata, scram_client

SHA_256, SHA_512 = ScramMechanism


@pytest.mark.parametrize("mechanism", ScramMechanism)
def test_the_right_password_proves_the_user(mechanism: ScramMechanism) -> None:
    known = CredentialLookup(metadata({"alice": "secret"}, mechanism))
    proof = converse(ScramExchange(mechanism, known), scram_client(mechanism, "alice", "secret"))
    assert proof.principal == "User:alice"
    assert proof.expires_timestamp_ms is None
    assert not proof.by_token


@pytest.mark.parametrize("name", ["a,b=c", "=2C", "Zoë", "🙂"])
def test_a_name_may_have_any_characters(name: str) -> None:
    exchange = ScramExchange(SHA_256, credentials({name: "secret"}))
    client = scram_client(SHA_256, "x", "secret")
    client.username.username = name  # past SASLprep, which Kafka's clients do not use
    assert converse(exchange, client).principal == f"User:{name}"


async def with_header(
    name: str,
    header: str,
    repeated: str,
    *,
    before_nonce: str = "",
    after_nonce: str = "",
    proof_bytes: int = 32,
) -> Challenge | VerifiedIdentity:
    """An exchange by hand, since scramp sends no authorization id."""
    exchange = ScramExchange(SHA_256, credentials({name: "secret"}))
    first = f"n={name.replace(',', '=2C')},r=abc"
    challenge = (await exchange.step((header + first).encode())).token.decode()
    given = dict(part.split("=", 1) for part in challenge.split(","))
    salted = hashlib.pbkdf2_hmac("sha256", b"secret", base64.b64decode(given["s"]), int(given["i"]))
    key = hmac.digest(salted, b"Client Key", "sha256")
    nonce = before_nonce + given["r"] + after_nonce
    last = f"c={base64.b64encode(repeated.encode()).decode()},r={nonce}"
    signed = f"{first},{challenge},{last}".encode()
    signature = hmac.digest(hashlib.sha256(key).digest(), signed, "sha256")
    proof = bytes(a ^ b for a, b in zip(key, signature, strict=True)) + b"?"
    return await exchange.step(f"{last},p=".encode() + base64.b64encode(proof[:proof_bytes]))


@pytest.mark.parametrize(
    "fault",
    [
        {"before_nonce": "abc"},
        {"after_nonce": "x"},
        {"after_nonce": ",m=mandatory"},
        *({"proof_bytes": size} for size in (0, 31, 33)),
    ],
    ids=str,
)
def test_the_right_password_does_not_excuse_a_wrong_last_message(fault: dict) -> None:
    assert isinstance(
        asyncio.run(with_header("a", "n,,", "n,,", after_nonce=",x=optional")), VerifiedIdentity
    )
    with pytest.raises(AuthenticationFailed, match="invalid credentials"):
        asyncio.run(with_header("a", "n,,", "n,,", **fault))


def test_an_exchange_cannot_begin_again() -> None:
    exchange = ScramExchange(SHA_256, credentials({"alice": "secret"}))
    converse(exchange, scram_client(SHA_256, "alice", "secret"))
    with pytest.raises(AuthenticationFailed):
        asyncio.run(exchange.step(b"n,,n=alice,r=abc"))


@pytest.mark.parametrize(
    ("name", "header"), [("alice", "n,a=alice,"), ("a,b", "y,a=a=2Cb,"), ("Zoë", "n,a=Zoë,")]
)
def test_an_authorization_id_must_equal_the_user(name: str, header: str) -> None:
    proof = asyncio.run(with_header(name, header, header))
    assert isinstance(proof, VerifiedIdentity)
    assert proof.principal == f"User:{name}"
    with pytest.raises(AuthenticationFailed, match="authorization id that is different"):
        asyncio.run(with_header(name, "n,a=bob,", "n,a=bob,"))
    with pytest.raises(AuthenticationFailed, match="invalid credentials"):
        asyncio.run(with_header(name, header, "n,,"))


def test_an_unknown_user_sees_what_a_wrong_password_sees() -> None:
    known = credentials({"alice": "secret"})
    messages = []
    for name, password in (("alice", "wrong"), ("bob", "secret")):
        with pytest.raises(AuthenticationFailed) as refused:
            converse(ScramExchange(SHA_256, known), scram_client(SHA_256, name, password))
        messages.append(str(refused.value))
    assert messages[0] == messages[1]
    assert "alice" not in messages[0]


def test_a_client_that_repeats_another_nonce_is_named_in_the_log() -> None:
    """As librdkafka did before 2.6.1."""

    async def test() -> None:
        exchange = ScramExchange(SHA_256, credentials({"alice": "secret"}))
        await exchange.step(b"n,,n=alice,r=abc")
        with pytest.raises(AuthenticationFailed) as refused:
            await exchange.step(b"c=biws,r=abc,p=AAAA")
        assert "librdkafka" in refused.value.cause
        assert "librdkafka" not in str(refused.value)

    asyncio.run(test())


def seen(known: CredentialLookup, name: str) -> tuple[bytes, int]:
    """The salt and the iterations that the broker sends before a client proves anything."""
    exchange = ScramExchange(SHA_256, known)
    challenge = asyncio.run(exchange.step(f"n,,n={name},r=abc".encode()))
    assert isinstance(challenge, Challenge)
    _, salt, iterations = challenge.token.decode().split(",")
    return base64.b64decode(salt.removeprefix("s=")), int(iterations.removeprefix("i="))


def test_the_salt_of_an_unknown_user_is_the_same_at_each_attempt_and_on_each_broker() -> None:
    cache = metadata({"alice": "secret"})
    one, other = CredentialLookup(cache), CredentialLookup(cache)
    assert seen(one, "bob") == seen(one, "bob") == seen(other, "bob")
    assert seen(one, "bob") != seen(one, "eve")


def test_a_salt_may_be_short_as_in_kafka() -> None:
    cache = MetadataCache()
    short = ScramCredential(b"abc", b"a", b"b", 4096)
    cache.apply([ScramCredentialChanged("alice", SHA_256, short)], 1, 1)
    assert seen(CredentialLookup(cache), "alice") == (b"abc", 4096)


def test_unknown_users_look_like_those_that_exist() -> None:
    """Tools differ in the salts and iterations of the users that they create."""
    cache = MetadataCache()
    tools = [(b"1x7vn3qa0l2mbs9d8f4g5h6j7k", 4096), (bytes(range(64)), 10_000)]
    records = [
        ScramCredentialChanged(f"user-{number}", SHA_256, ScramCredential(salt, b"a", b"b", count))
        for number, (salt, count) in enumerate(tools * 4)
    ]
    cache.apply(records, 1, 1)
    known = CredentialLookup(cache)
    unknown = [seen(known, f"nobody-{number}") for number in range(100)]
    assert {(len(salt), salt.isalnum(), count) for salt, count in unknown} == {
        (len(salt), salt.isalnum(), count) for salt, count in tools
    }
    assert len({salt for salt, _ in unknown}) == 100


@pytest.mark.parametrize(
    "first",
    [
        b"",
        b"n,,",
        b"\xff",
        b"n,,n=alice",
        b"n,,n=al=ice,r=a",
        b"n,a=eve,n=alice,r=a",
        b"p=x,,n=a,r=a",
    ],
)
def test_a_malformed_message_fails(first: bytes) -> None:
    with pytest.raises(AuthenticationFailed):
        asyncio.run(ScramExchange(SHA_256, credentials({"alice": "secret"})).step(first))


def test_without_metadata_nobody_has_a_wrong_password() -> None:
    with pytest.raises(AuthenticationUnavailable):
        asyncio.run(ScramExchange(SHA_256, CredentialLookup(MetadataCache())).step(b"n,,n=a,r=a"))


@dataclass
class OneToken:
    """A cluster with the delegation token "t-1" of alice."""

    async def find(self, token_id: str, mechanism: ScramMechanism) -> TokenCredential | None:
        if token_id != "t-1":
            return None
        return TokenCredential(credential(mechanism, "its-hmac"), "User:alice", 99)


def by_token(token_id: str, secret: str) -> VerifiedIdentity:
    return converse(
        ScramExchange(SHA_512, credentials({"t-1": "its-hmac"}, OneToken())),
        scram_client(SHA_512, token_id, secret),
        extensions=",tokenauth=true",
    )


def test_a_delegation_token_proves_its_owner_until_it_expires() -> None:
    proof = by_token("t-1", "its-hmac")
    assert (proof.principal, proof.expires_timestamp_ms, proof.by_token) == ("User:alice", 99, True)


@pytest.mark.parametrize(("token_id", "secret"), [("t-1", "wrong"), ("t-2", "its-hmac")])
def test_an_unknown_token_looks_like_a_wrong_one(token_id: str, secret: str) -> None:
    with pytest.raises(AuthenticationFailed, match="due to invalid credentials"):
        by_token(token_id, secret)
