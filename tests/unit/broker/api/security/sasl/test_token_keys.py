"""The key set of an identity provider, and when it is read."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from broker.api.security.sasl.exchange import AuthenticationFailed, AuthenticationUnavailable
from broker.api.security.sasl.key_sets import KeysById, parse_keys, read_keys
from broker.api.security.sasl.oauthbearer import BearerTokenValidator, OAuthBearerExchange
from broker.api.security.sasl.settings import OAuthSettings
from broker.api.security.sasl.token_keys import REFRESH_INTERVAL_MS_MIN, TokenKeys
from ottla.core.clock import ManualClock
from tests.support.in_loop import in_loop
from tests.support.security.identity_provider import AUDIENCE, ISSUER, IdentityProvider, message

ONE, TWO = IdentityProvider("one"), IdentityProvider("two")


class Source:
    """A key set that changes, and counts how often it is read."""

    def __init__(self) -> None:
        self.text: bytes | None = ONE.key_set()
        self.reads = 0

    def read(self, source: str) -> KeysById:
        self.reads += 1
        if self.text is None:
            raise ConnectionRefusedError("nobody listens")
        return parse_keys(self.text)


@in_loop
async def test_an_unknown_key_is_looked_for_but_not_at_each_attempt() -> None:
    source, clock = Source(), ManualClock()
    keys = TokenKeys(OAuthSettings(keys_source="https://a/keys"), clock, source.read)
    assert await keys.find("one")
    source.text = ONE.key_set(TWO.entry())
    assert await keys.find("two") == ()
    assert source.reads == 1
    clock.advance(REFRESH_INTERVAL_MS_MIN)
    assert await keys.find("two")
    assert await keys.find("three") == ()
    assert source.reads == 2


@in_loop
async def test_known_keys_stay_when_the_set_cannot_be_read() -> None:
    source, clock = Source(), ManualClock()
    keys = TokenKeys(OAuthSettings(keys_source="https://a/keys"), clock, source.read)
    assert await keys.find("one")
    source.text = None
    clock.advance(REFRESH_INTERVAL_MS_MIN)
    assert await keys.find("two") == ()
    assert await keys.find("one")


@in_loop
async def test_without_any_keys_no_token_is_called_invalid() -> None:
    source = Source()
    source.text = None
    keys = TokenKeys(OAuthSettings(keys_source="https://a/keys"), ManualClock(), source.read)
    for _ in range(2):
        with pytest.raises(AuthenticationUnavailable):
            await keys.find("one")
    assert source.reads == 1


def test_a_file_may_be_a_path_or_an_address(tmp_path: Path) -> None:
    file = tmp_path / "key set.json"
    file.write_bytes(ONE.key_set())
    assert read_keys(str(file)).keys() == read_keys(file.as_uri()).keys() == {"one", None}


def test_only_public_keys_for_signatures_are_used() -> None:
    secret = {"kty": "oct", "k": "c2VjcmV0", "kid": "secret"}
    encryption = {**TWO.entry(), "use": "enc"}
    broken = {"kty": "EC", "kid": "broken"}
    assert parse_keys(ONE.key_set(secret, encryption, broken, {})).keys() == {"one", None}
    only = json.dumps({"keys": [secret]}).encode()
    with pytest.raises(ValueError, match="no public key"):
        parse_keys(only)


@pytest.mark.parametrize("text", [b"", b"<html>", b"[]", b'{"keys": {}}', b"[" * 100_000])
def test_what_is_no_key_set_is_named(text: bytes) -> None:
    with pytest.raises(ValueError, match="it is no JSON Web Key Set"):
        parse_keys(text)


@in_loop
async def test_a_broker_is_not_ready_before_it_has_read_the_keys_once() -> None:
    source, clock = Source(), ManualClock()
    settings = OAuthSettings(keys_source="https://a/keys?code=secret", issuer="idp")
    keys = TokenKeys(settings, clock, source.read)
    (reason,) = keys.reasons()
    assert "the tokens of idp" in reason
    assert "secret" not in reason
    await keys.find("one")
    source.text = None
    clock.advance(REFRESH_INTERVAL_MS_MIN)
    await keys.find("two")
    assert (source.reads, list(keys.reasons())) == (2, [])


@in_loop
async def test_a_key_that_is_replaced_under_its_id_is_found() -> None:
    source, clock, newer = Source(), ManualClock(), IdentityProvider("one")
    settings = OAuthSettings(keys_source="https://a/keys", issuer=ISSUER, audience=(AUDIENCE,))
    tokens = BearerTokenValidator(settings, TokenKeys(settings, clock, source.read))
    await tokens.check(ONE.token())
    source.text = newer.key_set()
    clock.advance(REFRESH_INTERVAL_MS_MIN)
    assert (await tokens.check(newer.token())).principal == "User:alice"
    with pytest.raises(AuthenticationFailed):
        await OAuthBearerExchange(tokens).step(message(ONE.token()))
    assert source.reads == 2


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig"])
def test_a_file_may_have_a_byte_order_mark(encoding: str) -> None:
    assert parse_keys(ONE.key_set().decode().encode(encoding))["one"]
