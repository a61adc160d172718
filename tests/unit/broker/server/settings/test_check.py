from pathlib import Path

import pytest

from broker.ports.addresses import Address, is_loopback
from broker.server.settings.check import validate
from ottla.core.errors import ConfigError
from tests.support.broker.node_settings import changed, node_settings
from tests.support.security.certificates import Authority

BASE = node_settings()


def test_the_defaults_of_a_node_alone_are_valid_and_silent() -> None:
    assert validate(BASE) == []


def test_defaults_of_topics_must_fit_each_other() -> None:
    defaults = {
        "log_cleaner_min_compaction_lag_ms": 5,
        "log_cleaner_max_compaction_lag_ms": 4,
    }
    with pytest.raises(ConfigError, match=r"min.compaction.lag.ms \(5\) is above"):
        validate(changed(BASE, **defaults))


def test_listeners_and_addresses_are_parsed() -> None:
    settings = changed(
        BASE,
        listeners=("INSIDE://[::1]:9092", "SSL://0.0.0.0:9093"),
        listener_security_protocol_map=("INSIDE:PLAINTEXT",),
        controller_quorum_voters=("1@a:1", "2@[::1]:2"),
    )
    assert [str(listener.address) for listener in settings.addresses.client_listeners()] == [
        "[::1]:9092",
        "0.0.0.0:9093",
    ]
    assert settings.addresses.voters() == {1: Address("a", 1), 2: Address("::1", 2)}


@pytest.mark.parametrize(
    ("changes", "message"),
    [
        ({"process_roles": ()}, "process.roles is empty"),
        ({"listeners": ()}, "listeners is empty"),
        ({"log_dirs": ()}, "log.dirs is empty"),
        ({"metadata_log_dir": ""}, "metadata.log.dir is empty"),
        ({"cluster_id": "short"}, "cluster.id must be 22 characters"),
        ({"node_id": 9}, "node 9 has the role controller but is not among"),
        ({"controller_quorum_voters": ("x",)}, "expected id@host:port, not 'x'"),
        ({"controller_quorum_bootstrap_servers": ()}, "bootstrap.servers is empty"),
        ({"listeners": ("9092",)}, "expected NAME://host:port, not '9092'"),
        ({"listeners": ("FOO://127.0.0.1:1",)}, "listener 'FOO' has no security protocol"),
        ({"listeners": ("PLAINTEXT://127.0.0.1:99999",)}, "port 99999 is not between"),
        ({"listeners": ("PLAINTEXT://0.0.0.0:9092",)}, "clients cannot connect to '0.0.0.0:9092'"),
        ({"listeners": ("SSL://127.0.0.1:9092",)}, "set ssl.certificate.location"),
        ({"super_users": "User:a; b"}, "super.users: 'b' is no principal; write it as User:name"),
        (
            {"ssl_principal_mapping_rules": "RULE:CN=(.*)/$1/l,DEFAULT"},
            r"ssl.principal.mapping.rules: 'RULE:CN=\(.*\)/\$1/l' is not a rule",
        ),
        (
            {"listeners": ("PLAINTEXT://127.0.0.1:1", "PLAINTEXT://127.0.0.1:2")},
            "listeners: 127.0.0.1:1 and 127.0.0.1:2 are both called PLAINTEXT",
        ),
        (
            {"advertised_listeners": ("PLAINTEXT://a:1", "PLAINTEXT://b:1")},
            "advertised.listeners: a:1 and b:1 are both called PLAINTEXT",
        ),
        ({"advertised_listeners": ("SSL://a:1",)}, "the names must be the same"),
        (
            {
                "listeners": ("PLAINTEXT://127.0.0.1:1", "X://127.0.0.1:2"),
                "advertised_listeners": ("PLAINTEXT://a:1", "X://a:1"),
                "listener_security_protocol_map": ("X:PLAINTEXT",),
            },
            "a:1 stands for 2 listeners",
        ),
        (
            {"internal_listener": "0.0.0.0:19092", "allow_plaintext": True},
            "other nodes cannot dial '0.0.0.0:19092'",
        ),
        ({"listeners": ("PLAINTEXT://10.0.0.1:9092",)}, "set allow.plaintext=true"),
        ({"internal_listener": "0.0.0.0:1"}, "internal.listener on 0.0.0.0:1 is beyond loopback"),
        ({"raft_listener": "10.0.0.1:1"}, "raft.listener on 10.0.0.1:1 is beyond loopback"),
        ({"internal_ssl_ca_location": "ca.pem"}, "TLS between nodes needs all of"),
        ({"internal_ssl_migration": "accept"}, "TLS between nodes needs all of"),
        ({"broker_heartbeat_interval_ms": 2000}, "at most half"),
        ({"group_share_session_timeout_ms": 5_000}, "must be below group.share.session"),
        ({"group_coordinator_rebalance_protocols": "consumer"}, "classic protocol cannot be"),
        ({"group_coordinator_rebalance_protocols": "classic,new"}, "'new' is unknown"),
        ({"group_min_session_timeout_ms": 2_000_000}, "must not exceed"),
    ],
)
def test_what_cannot_work_is_refused(changes: dict[str, object], message: str) -> None:
    with pytest.raises(ConfigError, match=message):
        validate(changed(BASE, **changes))


def test_plaintext_beyond_loopback_is_allowed_loudly() -> None:
    settings = changed(
        BASE,
        allow_plaintext=True,
        listeners=("PLAINTEXT://10.0.0.1:9092",),
        internal_listener="10.0.0.1:19092",
    )
    warnings = validate(settings)
    assert len(warnings) == 2
    assert "anyone who reaches it can read, write and delete every topic" in warnings[0]


@pytest.mark.parametrize(
    ("host", "loopback"),
    [("127.0.0.1", True), ("::1", True), ("localhost", True), ("0.0.0.0", False), ("db", False)],
)
def test_loopback(host: str, loopback: bool) -> None:
    assert is_loopback(host) is loopback


def test_a_rack_that_was_not_filled_in_is_a_warning() -> None:
    assert validate(changed(BASE, broker_rack="eu-1a")) == []
    (warning,) = validate(changed(BASE, broker_rack="$(ZONE)"))
    assert warning.startswith("broker.rack: '$(ZONE)' is a placeholder")


def test_a_heartbeat_interval_above_the_session_time_out_is_a_warning() -> None:
    (warning,) = validate(changed(BASE, group_consumer_heartbeat_interval_ms=50_000))
    assert warning.startswith("group.consumer.heartbeat.interval.ms is not below")


def test_a_short_key_for_delegation_tokens_is_a_warning_that_does_not_show_it() -> None:
    (warning,) = validate(changed(BASE, delegation_token_secret_key="fifteen letters"))
    assert "fewer than 16 characters" in warning
    assert "fifteen" not in warning
    assert validate(changed(BASE, delegation_token_secret_key="sixteen  letters")) == []


def test_http_beyond_loopback_warns_of_what_can_be_seen() -> None:
    assert validate(changed(BASE, http_listener="127.0.0.1:8080")) == []
    (warning,) = validate(changed(BASE, http_listener="0.0.0.0:8080"))
    assert "names of topics and groups" in warning
    with pytest.raises(ConfigError, match=r"http\.listener: expected host:port, not 'x'"):
        validate(changed(BASE, http_listener="x"))


def test_sasl_without_tls_beyond_loopback_has_to_be_allowed() -> None:
    settings = changed(BASE, listeners=("SASL_PLAINTEXT://10.0.0.1:9092",))
    with pytest.raises(ConfigError, match="set allow.plaintext=true"):
        validate(settings)
    (warning,) = validate(changed(settings, allow_plaintext=True))
    assert "passwords if clients use PLAIN; use SASL_SSL" in warning
    assert validate(changed(BASE, listeners=("SASL_PLAINTEXT://127.0.0.1:9092",))) == []


@pytest.mark.process
def test_a_sasl_listener_with_tls_needs_a_certificate_and_no_warning(tmp_path: Path) -> None:
    settings = changed(
        BASE,
        listeners=("SASL_SSL://0.0.0.0:9092",),
        advertised_listeners="SASL_SSL://localhost:9092",
    )
    with pytest.raises(ConfigError, match="uses SASL_SSL: set ssl.certificate.location"):
        validate(settings)
    files = Authority(tmp_path).sign("localhost")
    secure = changed(
        settings,
        ssl_certificate_location=files.certificate,
        ssl_key_location=files.key,
    )
    assert validate(secure) == []
