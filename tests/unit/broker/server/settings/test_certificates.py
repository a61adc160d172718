"""Certificates that `--check` looks at as clients and other nodes do."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import pytest

from broker.server.settings import NodeSettings
from broker.server.settings.check import validate
from ottla.core.errors import ConfigError
from tests.support.broker.node_settings import changed, node_settings
from tests.support.security.certificates import Authority, Signed

pytestmark = pytest.mark.process

BASE = node_settings()


@pytest.fixture(scope="module")
def signed(tmp_path_factory: pytest.TempPathFactory) -> Signed:
    return Authority(tmp_path_factory.mktemp("a")).sign(
        "node", "DNS:broker.example", f"DNS:node-{BASE.node_id}", "IP:127.0.0.1"
    )


@pytest.fixture(scope="module")
def stranger(tmp_path_factory: pytest.TempPathFactory) -> Signed:
    return Authority(tmp_path_factory.mktemp("b"), "stranger").sign(
        "node", f"DNS:node-{BASE.node_id}", "IP:127.0.0.1"
    )


def for_clients(signed: Signed, host: str) -> NodeSettings:
    return changed(
        BASE,
        listeners=("SSL://127.0.0.1:9092",),
        advertised_listeners=(f"SSL://{host}:9092",),
        ssl_certificate_location=str(signed.certificate),
        ssl_key_location=str(signed.key),
    )


def between_nodes(signed: Signed, authority: Path) -> NodeSettings:
    return changed(
        BASE,
        internal_ssl_certificate_location=str(signed.certificate),
        internal_ssl_key_location=str(signed.key),
        internal_ssl_ca_location=str(authority),
    )


def test_a_certificate_without_the_advertised_name_is_a_warning(signed: Signed) -> None:
    assert validate(for_clients(signed, "broker.example")) == []
    (warning,) = validate(for_clients(signed, "elsewhere.example"))
    assert "connect to elsewhere.example and refuse" in warning
    assert "Hostname mismatch" in warning


def test_encryption_alone_keeps_nobody_out(signed: Signed) -> None:
    settings = changed(for_clients(signed, "broker.example"), listeners=("SSL://0.0.0.0:9092",))
    (warning,) = validate(changed(settings, allow_plaintext=True))
    assert "all who reach it can read" in warning
    asking = changed(settings, ssl_client_auth="required", ssl_ca_location=str(signed.authority))
    assert validate(asking) == []


def test_a_certificate_that_other_nodes_do_not_trust_is_a_warning(
    signed: Signed, stranger: Signed
) -> None:
    assert validate(between_nodes(signed, signed.authority)) == []
    (warning,) = validate(between_nodes(stranger, signed.authority))
    assert "other nodes connect to 127.0.0.1 and refuse" in warning


def test_files_that_are_missing_or_do_not_fit_are_refused(signed: Signed, stranger: Signed) -> None:
    missing = Path("/nowhere/node.pem")
    with pytest.raises(
        ConfigError, match="^ssl.certificate.location: cannot read /nowhere/node.pem"
    ):
        validate(for_clients(replace(signed, certificate=missing), "broker.example"))
    with pytest.raises(ConfigError, match="^ssl.key.location: .* does not belong to the cert"):
        validate(for_clients(replace(signed, key=stranger.key), "broker.example"))
    with pytest.raises(ConfigError, match="^internal.ssl.certificate.location: cannot read /now"):
        validate(between_nodes(replace(signed, certificate=missing), signed.authority))
    with pytest.raises(ConfigError, match="^internal.ssl.key.location: .* does not belong to"):
        validate(between_nodes(replace(signed, key=stranger.key), signed.authority))
