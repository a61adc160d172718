import pytest

from broker.server.settings.exposure import SchemaRegistryUrlBuilder, decide_web_access_policy
from ottla.core.errors import ConfigError, ProtocolError
from tests.support.broker.node_settings import node_settings

LOOPBACK, BEYOND = "127.0.0.1:1", "0.0.0.0:1"


def exposure(http, *protocols, **more):
    listeners = [f"{name}://127.0.0.1:{port}" for port, name in enumerate(protocols, 9092)]
    return decide_web_access_policy(node_settings(http_listener=http, listeners=listeners, **more))


@pytest.mark.parametrize(
    ("protocol", "client_auth", "on_loopback", "beyond"),
    [
        ("PLAINTEXT", "required", "anonymous", "closed"),
        ("SSL", "none", "anonymous", "closed"),
        ("SSL", "requested", "anonymous", "tls login"),
        ("SSL", "required", "tls login", "tls login"),
        ("SASL_PLAINTEXT", "none", "login", "closed"),
        ("SASL_SSL", "none", "login", "tls login"),
    ],
)
def test_http_opens_no_more_than_the_listener(protocol, client_auth, on_loopback, beyond):
    def words(http):
        found = exposure(http, protocol, ssl_client_auth=client_auth)
        needs = ["tls"] * found.needs_tls + ["login"] * found.needs_login
        return "closed" if found.closed else " ".join(needs) or "anonymous"

    assert (words(LOOPBACK), words(BEYOND)) == (on_loopback, beyond)


def test_the_listener_that_protects_most_is_chosen_unless_one_is_named():
    protocols = ("PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL")
    assert exposure(LOOPBACK, *protocols).listener_name == "SASL_SSL"
    assert exposure(LOOPBACK, *protocols[:3]).listener_name == "SASL_PLAINTEXT"
    assert exposure(BEYOND, *protocols, http_client_listener_name="plaintext").closed
    with pytest.raises(ConfigError, match="no listener 'other'; choose PLAINTEXT, SSL"):
        exposure(LOOPBACK, *protocols, http_client_listener_name="other")


def test_allowing_plaintext_does_not_open_the_console():
    assert exposure(BEYOND, "PLAINTEXT", allow_plaintext=True).closed
    opened = exposure(BEYOND, "PLAINTEXT", http_published_on_loopback=True)
    assert not opened.closed
    assert "without a login" in opened.warnings[0]


def test_a_controller_and_a_broker_with_both_switches_off_serve_nobody():
    assert exposure(LOOPBACK, "PLAINTEXT", process_roles="controller").closed
    assert exposure(LOOPBACK, "PLAINTEXT", http_console_enable=False, http_api_enable=False).closed


def test_unsigned_tokens_close_the_console_if_others_can_reach_it():
    unsigned = {
        "sasl_enabled_mechanisms": "OAUTHBEARER",
        "sasl_oauthbearer_allow_unsecured_tokens": True,
    }
    assert not exposure(LOOPBACK, "SASL_SSL", **unsigned).closed
    for http, more in (
        (BEYOND, {}),
        (LOOPBACK, {"http_allowed_hosts": "kafka.example"}),
        (LOOPBACK, {"http_trusted_proxies": "127.0.0.1"}),
    ):
        found = exposure(http, "SASL_SSL", **unsigned, **more)
        assert "allow.unsecured.tokens" in found.closed
        assert found.listener_name == "SASL_SSL"  # whose certificate HTTPS needs to say so


SIGN_ON = {"http_oidc_issuer": "https://login.example", "http_oidc_client_id": "console"}


def test_a_proxy_can_provide_the_tls_but_not_the_login():
    proxy = {"http_trusted_proxies": ["10.0.0.0/24"]}
    assert exposure(BEYOND, "PLAINTEXT", **proxy).closed
    assert exposure(BEYOND, "PLAINTEXT", **SIGN_ON).closed
    for found in (
        exposure(BEYOND, "SASL_PLAINTEXT", **proxy),
        exposure(BEYOND, "PLAINTEXT", **proxy, **SIGN_ON),
    ):
        assert (found.closed, found.needs_tls, found.needs_login) == (None, True, True)
    assert "without a login" in exposure(LOOPBACK, "PLAINTEXT", **proxy).warnings[0]
    assert exposure(LOOPBACK, "PLAINTEXT", **SIGN_ON).needs_login
    assert "may do everything" in exposure(LOOPBACK, "PLAINTEXT", **SIGN_ON).warnings[0]


@pytest.mark.parametrize(
    ("name", "value"),
    [
        ("http.trusted.proxies", ["proxy.example"]),
        ("http.trusted.proxies", ["10.0.0.1/8"]),
        ("http.base.path", "https://example.com/kafka"),
        ("http.base.path", "/a/../b"),
        ("http.base.path", "/a;b"),
        ("http.base.path", "/console"),
        ("http.oidc.issuer", "http://login.example"),
        ("http.oidc.issuer", "login.example"),
        ("http.oidc.client.secret.file", "/no/file"),
        ("http.oidc.issuer", "https://login.example/.well-known/openid-configuration"),
        ("http.oidc.client.id", ""),
        ("http.oidc.ca.location", __file__),
    ],
)
def test_a_setting_that_cannot_work_is_named(name, value):
    with pytest.raises(ConfigError, match=name):
        exposure(LOOPBACK, "SASL_SSL", **SIGN_ON | {name.replace(".", "_"): value})


def test_a_broker_reports_the_address_of_its_registry_or_why_it_has_none():
    def reported(http, protocol, **more):
        settings = node_settings(http_listener=http, listeners=[f"{protocol}://:9092"], **more)
        return list(SchemaRegistryUrlBuilder(settings).entries().values())

    assert reported(LOOPBACK, "PLAINTEXT") == ["http://127.0.0.1:1", "false"]
    assert reported(BEYOND, "SASL_SSL", http_advertised_url="http://a:2/", http_base_path="k") == [
        "https://a:2,https://0.0.0.0:1/k",
        "true",
    ]
    with pytest.raises(ProtocolError, match="beyond loopback"):
        reported(BEYOND, "PLAINTEXT")
    with pytest.raises(ProtocolError, match="set http.advertised.url"):
        reported(BEYOND, "SASL_PLAINTEXT", http_trusted_proxies=["10.0.0.1"])
    with pytest.raises(ConfigError, match="http.advertised.url has to be one URL"):
        reported(LOOPBACK, "PLAINTEXT", http_advertised_url="a:2")
