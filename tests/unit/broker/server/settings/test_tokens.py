"""Settings of OAUTHBEARER that cannot work or are dangerous."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from broker.api.security.sasl.issuers import load_issuer_settings
from broker.server.settings.check import validate
from ottla.core.errors import ConfigError
from tests.support.broker.node_settings import changed, node_settings
from tests.support.security.identity_provider import IdentityProvider

BASE = changed(
    node_settings(),
    listeners="SASL_PLAINTEXT://127.0.0.1:9092",
    sasl_enabled_mechanisms="OAUTHBEARER",
    sasl_oauthbearer_jwks_endpoint_url="https://login.example/keys",
    sasl_oauthbearer_expected_issuer="https://login.example",
    sasl_oauthbearer_expected_audience="kafka",
)


def test_an_address_of_keys_is_not_tried() -> None:
    assert validate(BASE) == []


@pytest.mark.parametrize(
    ("changes", "message"),
    [
        ({"jwks_endpoint_url": ""}, "set sasl.oauthbearer.jwks.endpoint.url"),
        ({"expected_issuer": ""}, "set sasl.oauthbearer.expected.issuer"),
        ({"expected_audience": ""}, "set sasl.oauthbearer.expected.audience"),
        ({"jwks_endpoint_url": "/no/such/file"}, "cannot use /no/such/file: .*No such file"),
        ({"jwks_endpoint_url": "https://"}, "expected https://host/path"),
    ],
)
def test_what_cannot_work_is_refused(changes: dict[str, Any], message: str) -> None:
    settings = changed(BASE, **{f"sasl_oauthbearer_{name}": one for name, one in changes.items()})
    with pytest.raises(ConfigError, match=message):
        validate(settings)


def test_a_password_in_the_address_is_refused_and_not_shown() -> None:
    settings = changed(BASE, sasl_oauthbearer_jwks_endpoint_url="https://a:hunter2@b/keys")
    with pytest.raises(ConfigError, match="without a user or a password") as refused:
        validate(settings)
    assert "hunter2" not in str(refused.value)


def test_a_file_has_to_hold_keys(tmp_path: Path) -> None:
    file = tmp_path / "keys.json"
    settings = changed(BASE, sasl_oauthbearer_jwks_endpoint_url=file)
    file.write_bytes(IdentityProvider().key_set())
    assert validate(settings) == []
    file.write_text("{}")
    with pytest.raises(ConfigError, match="it is no JSON Web Key Set"):
        validate(settings)


def test_keys_that_are_not_encrypted_on_the_way_are_a_warning() -> None:
    (warning,) = validate(changed(BASE, sasl_oauthbearer_jwks_endpoint_url="http://login/keys"))
    assert "use https" in warning


def test_tokens_without_a_signature_are_for_loopback() -> None:
    settings = changed(
        BASE,
        sasl_oauthbearer_jwks_endpoint_url="",
        sasl_oauthbearer_allow_unsecured_tokens=True,
    )
    (warning,) = validate(settings)
    assert "whoever reaches it can be any user" in warning
    with pytest.raises(ConfigError, match="each of them could be any user"):
        validate(
            changed(settings, listeners="SASL_PLAINTEXT://10.0.0.1:9092", allow_plaintext=True)
        )
    with pytest.raises(ConfigError, match="each of them could be any user"):
        validate(changed(settings, ottla_proxy_protocol_trusted_proxies="127.0.0.1"))


PARTNER = """
sasl.oauthbearer.expected.issuer = "https://partner.example"
sasl.oauthbearer.jwks.endpoint.url = "https://partner.example/keys"
"""
PREFIX = 'ottla.oauthbearer.name.prefix = "partner:"\n'


def with_issuer(folder: Path, text: str, encoding: str = "utf-8", **changes: Any) -> Any:
    file = folder / "partner.toml"
    file.write_text(text, encoding, newline="\r\n")
    return changed(BASE, ottla_oauthbearer_issuer_files=file, **changes)


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig"])
def test_a_further_issuer_has_the_rules_of_the_first(tmp_path: Path, encoding: str) -> None:
    settings = with_issuer(
        tmp_path, PARTNER + PREFIX, encoding, ottla_oauthbearer_required_scopes="kafka"
    )
    assert validate(settings) == []
    first, second = load_issuer_settings(settings.sasl.oauth)
    assert (first.name_prefix, second.name_prefix) == ("", "partner:")
    assert (second.audience, second.required_scopes) == (("kafka",), ("kafka",))
    assert second.keys_source == "https://partner.example/keys"


@pytest.mark.parametrize("more", ["", PREFIX + 'ottla.oauthbearer.groups.prefix = ""'])
def test_issuers_that_share_names_are_a_warning(tmp_path: Path, more: str) -> None:
    settings = with_issuer(tmp_path, PARTNER + more, ottla_oauthbearer_groups_claim_names="groups")
    (warning,) = validate(settings)
    assert "can name each other's users or groups" in warning
    assert f"different ottla.oauthbearer.{'groups' if more else 'name'}.prefix," in warning


def test_the_prefix_of_a_further_issuer_applies_to_its_groups(tmp_path: Path) -> None:
    settings = with_issuer(tmp_path, PARTNER + PREFIX, ottla_oauthbearer_groups_prefix="staff:")
    prefixes = [one.effective_groups_prefix for one in load_issuer_settings(settings.sasl.oauth)]
    assert prefixes == ["staff:", "partner:"]


@pytest.mark.parametrize(
    ("text", "message"),
    [
        (PARTNER.splitlines()[1], "partner.toml lacks sasl.oauthbearer.jwks.endpoint.url"),
        (PARTNER.replace("partner", "login"), "https://login.example is named twice"),
        (PARTNER + "ottla.oauthbearer.name.prefx = 'a'", "line 4: unknown setting .* did you mean"),
        (PARTNER + "sasl.oauthbearer.allow.unsecured.tokens = true", "line 4: .* of the node"),
        (PARTNER + "listener.name.a.ottla.oauthbearer.name.prefix = 'a'", "line 4: .* of the node"),
        (PARTNER + "sasl.oauthbearer.expected.audience = ''", "set .*expected.audience"),
        (PARTNER + "ottla.oauthbearer.jwks.ca.location = '/no/file'", "cannot use /no/file"),
        (PARTNER + "ottla.oauthbearer.groups.claim.names = '$.a.b'", "is a JSONPath"),
        (PARTNER + "ottla.oauthbearer.required.scopes = 'a b'", "separate scopes by commas"),
        (PARTNER.replace('example"', 'example, https://b"'), "names one issuer"),
    ],
    ids=range(10),
)
def test_an_issuer_that_cannot_work_is_refused(tmp_path: Path, text: str, message: str) -> None:
    with pytest.raises(ConfigError, match=message):
        validate(with_issuer(tmp_path, text))
