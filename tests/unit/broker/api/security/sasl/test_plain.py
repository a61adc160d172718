"""PLAIN against the stored SCRAM credentials."""

from __future__ import annotations

import asyncio

import pytest

from broker.api.security.sasl.credentials import CredentialLookup, KeyDeriver
from broker.api.security.sasl.exchange import (
    AuthenticationFailed,
    AuthenticationUnavailable,
    MatchedPassword,
    VerifiedIdentity,
)
from broker.api.security.sasl.plain import PlainExchange
from broker.control.metadata_cache import MetadataCache
from ottla.core.security.scram import ScramMechanism
from tests.support.security.sasl import metadata


def check(
    token: bytes,
    cache: MetadataCache | None = None,
    derivations: KeyDeriver | None = None,
) -> VerifiedIdentity:
    known = CredentialLookup(metadata({"alice": "secret"}) if cache is None else cache)
    return asyncio.run(PlainExchange(known, derivations or KeyDeriver()).step(token))


@pytest.mark.parametrize("mechanism", ScramMechanism)
def test_a_password_is_checked_against_either_credential(mechanism: ScramMechanism) -> None:
    cache = metadata({"alice": "sécret 🙂"}, mechanism)
    matched = MatchedPassword("alice", mechanism, cache.state.scram_credentials["alice", mechanism])
    identity = check("\0alice\0sécret 🙂".encode(), cache)
    assert identity == VerifiedIdentity("User:alice", password=matched)
    assert check("alice\0alice\0sécret 🙂".encode(), cache) == identity


def test_an_unknown_user_sees_what_a_wrong_password_sees() -> None:
    messages = []
    for token in (b"\0alice\0wrong", b"\0bob\0secret"):
        with pytest.raises(AuthenticationFailed) as refused:
            check(token)
        messages.append(str(refused.value))
        assert "wrong" not in refused.value.cause.replace("wrong password", "")
        assert "secret" not in refused.value.cause
    assert messages == ["Authentication failed: Invalid username or password"] * 2


@pytest.mark.parametrize(
    "token", [b"", b"\0", b"\0alice", b"\0\0secret", b"\0alice\0", b"\xff\0a\0b", b"\0a\0b\0c"]
)
def test_a_malformed_message_fails(token: bytes) -> None:
    with pytest.raises(AuthenticationFailed, match="expected a username and a password"):
        check(token)


def test_nobody_acts_as_another_user() -> None:
    with pytest.raises(AuthenticationFailed, match="authorization id that is different"):
        check(b"bob\0alice\0secret")


def test_a_full_queue_is_no_wrong_password() -> None:
    with pytest.raises(AuthenticationUnavailable, match="0 passwords wait"):
        check(b"\0alice\0secret", derivations=KeyDeriver(waiting_max=0))


def test_without_metadata_nobody_has_a_wrong_password() -> None:
    with pytest.raises(AuthenticationUnavailable):
        check(b"\0alice\0secret", MetadataCache())
