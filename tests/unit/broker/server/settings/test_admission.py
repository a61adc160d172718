"""Settings that admit everyone, more clients than intended, or nobody."""

from __future__ import annotations

from typing import Any

import pytest

from broker.api.security.settings import STANDARD_AUTHORIZER
from broker.node.reloading import RELOADABLE_SETTINGS
from broker.server.settings import NodeSettings
from broker.server.settings.admission import admits_only_passwords
from broker.server.settings.check import validate
from broker.server.settings.kafka.conversion import convert
from broker.server.settings.loading import load_node_settings
from ottla.core.configs.broker_configs import RUN_TIME_BROKER_CONFIGS
from ottla.core.errors import ConfigError
from tests.support.broker.node_settings import CLUSTER_ID
from tests.support.security.certificates import Authority

AUTHORIZER = {"authorizer_class_name": STANDARD_AUTHORIZER}
TOKENS = {
    "sasl_enabled_mechanisms": "SCRAM-SHA-512,OAUTHBEARER",
    "sasl_oauthbearer_jwks_endpoint_url": "https://login.example/keys",
    "sasl_oauthbearer_expected_issuer": "https://login.example",
    "sasl_oauthbearer_expected_audience": "kafka",
}
SIGN_ON = {"http_oidc_issuer": "https://login.example", "http_oidc_client_id": "console"}
OPEN_HTTP = {"http_listener": "0.0.0.0:10092", "http_metrics_token": "t" * 16}
OWN_CLIENT_AUTH = "listener.name.sasl_ssl.ssl.client.auth"


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    """Return a function that builds the settings of a node with these TLS listeners."""
    files = Authority(tmp_path_factory.mktemp("certificates")).sign("localhost")

    def build(*protocols: str, host: str = "0.0.0.0", **values: Any) -> NodeSettings:
        def listeners(host: str) -> str:
            return ",".join(f"{name}://{host}:{port}" for port, name in enumerate(protocols, 9092))

        values |= {
            "node_id": 1,
            "cluster_id": CLUSTER_ID,
            "controller_quorum_voters": "1@127.0.0.1:29092",
            "controller_quorum_bootstrap_servers": "127.0.0.1:19092",
            "listeners": listeners(host),
            "advertised_listeners": listeners("localhost"),
            "ssl_certificate_location": files.certificate,
            "ssl_key_location": files.key,
            "ssl_ca_location": files.authority,
        }
        variables = {f"OTTLA_{name.upper()}": str(value) for name, value in values.items()}
        return load_node_settings("", variables).settings

    return build


@pytest.mark.parametrize("client_auth", ["none", "requested"])
def test_a_tls_listener_that_admits_everyone_has_to_be_allowed(node, client_auth):
    given = {"ssl_client_auth": client_auth}
    with pytest.raises(ConfigError, match="neither a login nor an authorizer.*allow.plaintext"):
        validate(node("SASL_SSL", "SSL", **given))
    (warning,) = validate(node("SSL", **given, allow_plaintext=True))
    assert "can read, write and delete every topic" in warning
    (warning,) = validate(node("SSL", **given, **AUTHORIZER))
    assert "the rights of User:ANONYMOUS" in warning
    assert validate(node("SSL", **given, host="127.0.0.1")) == []


def test_a_listeners_own_setting_cannot_open_it_unnoticed(node):
    assert validate(node("SSL", ssl_client_auth="required")) == []
    with pytest.raises(ConfigError, match="neither a login nor an authorizer"):
        validate(node("SSL", ssl_client_auth="required", listener_name_ssl_ssl_client_auth="none"))


@pytest.mark.parametrize(
    ("host", "given"),
    [
        ("0.0.0.0", TOKENS),
        ("127.0.0.1", TOKENS | OPEN_HTTP),
        ("127.0.0.1", SIGN_ON | OPEN_HTTP),
        (
            "127.0.0.1",
            SIGN_ON | OPEN_HTTP | {"http_listener": "[::1]:1", "http_trusted_proxies": "::1"},
        ),
    ],
)
def test_a_providers_login_for_other_machines_needs_an_authorizer(node, host, given):
    with pytest.raises(ConfigError, match="all users of the provider.*authorizer.class.name"):
        validate(node("SASL_SSL", host=host, **given))
    assert validate(node("SASL_SSL", host=host, **given, **AUTHORIZER)) == []
    validate(node("SASL_SSL", host=host, **given, allow_plaintext=True))


def test_a_providers_login_on_loopback_needs_no_authorizer(node):
    settings = node("SASL_SSL", host="127.0.0.1", **TOKENS, **SIGN_ON, http_listener="[::1]:1")
    (warning,) = validate(settings)
    assert "set authorizer.class.name" in warning


def test_names_that_a_provider_shares_with_certificates_cause_a_warning(node):
    given = TOKENS | AUTHORIZER | {"super_users": "User:CN=ops"}
    given["listener_name_ssl_ssl_client_auth"] = "required"
    (warning,) = validate(node("SSL", "SASL_SSL", **given))
    assert "set ottla.oauthbearer.name.prefix" in warning
    assert validate(node("SSL", "SASL_SSL", **given, ottla_oauthbearer_name_prefix="sso:")) == []


def test_required_certificates_that_no_listener_asks_for_are_refused(node):
    with pytest.raises(ConfigError, match=OWN_CLIENT_AUTH):
        validate(node("SASL_SSL", ssl_client_auth="required"))


@pytest.mark.parametrize(
    ("protocols", "value"), [(("SSL", "SASL_SSL"), "required"), (("SASL_SSL",), "requested")]
)
def test_a_listener_that_ignores_the_general_client_auth_is_named(node, protocols, value):
    (warning,) = validate(node(*protocols, ssl_client_auth=value))
    assert OWN_CLIENT_AUTH in warning


@pytest.mark.parametrize("value", ["none", "required"])
def test_a_listener_with_its_own_client_auth_causes_no_warning(node, value):
    own = {OWN_CLIENT_AUTH.replace(".", "_"): value}
    assert validate(node("SASL_SSL", ssl_client_auth="required", **own)) == []


@pytest.mark.parametrize(
    ("name", "value"),
    [
        ("ssl.crl.location", "/revoked.crl"),
        ("listener.name.sasl_ssl.ssl.crl.location", "/revoked.crl"),
        ("ssl.principal.mapping.rules", "RULE:CN=(.*)/$1/"),
    ],
)
def test_a_setting_for_certificates_that_nobody_is_asked_for_causes_a_warning(node, name, value):
    (warning,) = validate(node("SASL_SSL", **{name.replace(".", "_"): value}))
    assert warning.startswith(f"{name}: no effect")


def test_no_setting_that_decides_who_gets_in_changes_while_a_node_runs():
    words = ("listener", "ssl.", "sasl.", "oauth", "oidc", "authorizer", "super.users", "allow.")
    changeable = {*RELOADABLE_SETTINGS, *RUN_TIME_BROKER_CONFIGS}
    assert [name for name in changeable if any(word in name for word in words)] == []


def test_only_a_broker_without_another_kind_of_login_needs_a_first_user(node):
    assert admits_only_passwords(node("SASL_SSL"))
    assert not admits_only_passwords(node("SASL_SSL", "SSL"))
    assert not admits_only_passwords(node("SASL_SSL", **TOKENS))
    assert not admits_only_passwords(node("SASL_SSL", **SIGN_ON))
    assert not admits_only_passwords(node("SASL_SSL", process_roles="controller"))


@pytest.mark.parametrize(
    ("protocol", "client_auth", "added", "note"),
    [
        ("SSL", "none", ("allow.plaintext", "true"), "neither a login nor an authorizer"),
        ("SASL_SSL", "required", (OWN_CLIENT_AUTH, "none"), "has no effect on SASL_SSL"),
    ],
)
def test_converted_settings_admit_the_clients_that_kafka_admits(protocol, client_auth, added, note):
    properties = {
        "node.id": "1",
        "cluster.id": CLUSTER_ID,
        "listeners": f"{protocol}://:9093",
        "ssl.keystore.location": "/node.jks",
        "ssl.client.auth": client_auth,
        "sasl.enabled.mechanisms": "SCRAM-SHA-512",
    }
    result = convert(properties, hostname="kafka")
    assert not result.problems
    assert added in result.settings.items()
    assert any(note in text for text in result.notes)
