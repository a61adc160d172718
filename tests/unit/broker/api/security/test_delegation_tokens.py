from __future__ import annotations

import asyncio
import base64

import pytest

from broker.api.security.delegation_tokens import DelegationTokens
from broker.api.security.sasl.credentials import CredentialLookup, KeyDeriver
from broker.api.security.sasl.exchange import (
    AuthenticationFailed,
    AuthenticationUnavailable,
    VerifiedIdentity,
)
from broker.api.security.sasl.scram import ScramExchange
from broker.control.metadata_cache import MetadataCache
from controller.metadata.state import ClusterState, DelegationToken, DelegationTokenRemoved
from ottla.core.clock import ManualClock
from ottla.core.security.scram import ScramMechanism
from tests.support.security.sasl import converse, scram_client

CLOCK = ManualClock(timestamp_ms=0)


def token(token_id: str, expiry_ms: int = 1_000) -> DelegationToken:
    return DelegationToken(token_id, "User:anna", "User:anna", (), 0, expiry_ms, 2_000)


def test_tokens_are_found_by_their_hmac_while_they_exist() -> None:
    cache = MetadataCache()
    cache.apply([token("a")], 1, 1)
    tokens = DelegationTokens(cache, "key", CLOCK)
    assert tokens.find_by_hmac(tokens.hmac_of("a")) == token("a")
    assert tokens.find_by_hmac(b"") is None
    assert tokens.find_by_hmac(tokens.hmac_of("b")) is None
    cache.apply([token("b"), token("a", 1_500)], 2, 1)
    assert tokens.find_by_hmac(tokens.hmac_of("a")) == token("a", 1_500)
    assert tokens.find_by_hmac(tokens.hmac_of("b")) == token("b")
    cache.apply([DelegationTokenRemoved("a")], 3, 1)
    assert tokens.find_by_hmac(tokens.hmac_of("a")) is None


def test_a_snapshot_replaces_all_tokens() -> None:
    cache = MetadataCache()
    cache.apply([token("a"), token("b")], 1, 1)
    tokens = DelegationTokens(cache, "key", CLOCK)
    state = ClusterState()
    state.replay(token("b"))
    state.replay(token("c"))
    cache.install(state, 2, 1)
    found = {name: tokens.find_by_hmac(tokens.hmac_of(name)) for name in "abc"}
    assert found == {"a": None, "b": token("b"), "c": token("c")}


def test_another_key_gives_other_hmacs() -> None:
    cache = MetadataCache()
    assert DelegationTokens(cache, "x", CLOCK).hmac_of("a") != DelegationTokens(
        cache, "y", CLOCK
    ).hmac_of("a")


def log_in(
    cache: MetadataCache, tokens: DelegationTokens, mechanism: ScramMechanism, password: bytes
) -> VerifiedIdentity:
    client = scram_client(mechanism, "a", base64.b64encode(password).decode())
    exchange = ScramExchange(mechanism, CredentialLookup(cache, tokens))
    return converse(exchange, client, extensions=",tokenauth=true")


@pytest.mark.parametrize("mechanism", ScramMechanism)
def test_a_client_proves_the_owner_by_the_hmac_until_the_token_expires(
    mechanism: ScramMechanism,
) -> None:
    cache, clock = MetadataCache(), ManualClock(timestamp_ms=1_000)
    cache.apply([token("a")], 1, 1)
    tokens = DelegationTokens(cache, "key", clock)
    for _ in range(2):
        proof = log_in(cache, tokens, mechanism, tokens.hmac_of("a"))
        assert (proof.principal, proof.expires_timestamp_ms) == ("User:anna", 1_000)
        assert proof.by_token
        with pytest.raises(AuthenticationFailed):
            log_in(cache, tokens, mechanism, tokens.hmac_of("b"))
    clock.advance(1)
    with pytest.raises(AuthenticationFailed) as failed:
        log_in(cache, tokens, mechanism, tokens.hmac_of("a"))
    assert "does not exist, or has expired" in failed.value.cause
    cache.apply([token("a", 2_000)], 2, 1)
    assert log_in(cache, tokens, mechanism, tokens.hmac_of("a")).expires_timestamp_ms == 2_000
    cache.apply([DelegationTokenRemoved("a")], 3, 1)
    with pytest.raises(AuthenticationFailed):
        log_in(cache, tokens, mechanism, tokens.hmac_of("a"))


def test_many_clients_with_one_token_wait_for_one_derivation(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    derived = 0
    salted = KeyDeriver.salted

    async def counted(*arguments: object) -> bytes:
        nonlocal derived
        derived += 1
        if derived == 1:
            raise AuthenticationUnavailable("too many wait")
        return await salted(*arguments)  # type: ignore[arg-type]

    monkeypatch.setattr(KeyDeriver, "salted", counted)

    async def test() -> None:
        cache = MetadataCache()
        cache.apply([token("a")], 1, 1)
        tokens = DelegationTokens(cache, "key", CLOCK)

        async def find_often() -> set[object]:
            wanted = [tokens.find("a", ScramMechanism.SCRAM_SHA_256) for _ in range(20)]
            return set(await asyncio.gather(*wanted, return_exceptions=True))

        assert {type(one) for one in await find_often()} == {AuthenticationUnavailable}
        assert len(await find_often()) == 1
        assert derived == 2

    asyncio.run(test())
