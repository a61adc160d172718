"""A setting that a node accepts takes effect, or the node warns."""

from __future__ import annotations

import pytest

from broker.server.settings import NodeSettings
from broker.server.settings.check import validate
from broker.server.settings.effect import no_effect_warnings
from broker.server.settings.loading import load_node_settings
from broker.settings.declared import declared_settings, is_settings_class, typed_fields
from storage.process.setting_fields import (
    NEEDS_OAUTH_LISTENER,
    NEEDS_SASL_LISTENER,
    NEEDS_TLS_LISTENER,
    SECTION_METADATA_KEY,
)
from tests.support.broker.node_settings import CLUSTER_ID

SASL = "SASL_PLAINTEXT://127.0.0.1:9092"


def node(roles: str, **given: object) -> NodeSettings:
    given |= {"node_id": 1, "cluster_id": CLUSTER_ID, "process_roles": roles}
    given["controller_quorum_voters"] = "1@127.0.0.1:29092"
    if "broker" in roles:
        given["controller_quorum_bootstrap_servers"] = "127.0.0.1:19092"
    variables = {f"OTTLA_{name.upper()}": str(value) for name, value in given.items()}
    return load_node_settings("", variables).settings


def test_a_broker_warns_about_the_settings_of_controllers_in_one_line() -> None:
    settings = node("broker", min_insync_replicas=2, delete_topic_enable="false")
    assert validate(settings) == [
        "delete.topic.enable, min.insync.replicas: no effect, since only nodes with the role "
        "controller read this; set it there"
    ]


@pytest.mark.parametrize("name", ["log_retention_ms", "group_max_size", "log_dirs", "broker_rack"])
def test_a_controller_warns_about_a_setting_of_brokers(name: str) -> None:
    (warning,) = no_effect_warnings(node("controller", **{name: 7}))
    assert warning.startswith(f"{name.replace('_', '.')}: no effect")
    assert not no_effect_warnings(node("broker,controller", **{name: 7}))
    assert not no_effect_warnings(node("controller", settings_shared="true", **{name: 7}))


def test_the_flush_settings_need_write_caching() -> None:
    (warning,) = no_effect_warnings(node("broker", log_flush_interval_messages=10_000))
    assert warning.startswith("log.flush.interval.messages: no effect, since every record is")
    caching = node("broker", log_flush_interval_ms=5, ottla_log_write_caching="true")
    assert not no_effect_warnings(caching)


@pytest.mark.parametrize("role", ["broker", "controller"])
def test_settings_that_both_roles_read_cause_no_warning(role: str) -> None:
    both = {"broker_session_timeout_ms": 9_000, "broker_heartbeat_interval_ms": 900}
    folders_of_the_image = {"log_dirs": "log", "metadata_log_dir": "metadata"}
    assert not no_effect_warnings(
        node(role, ottla_scrub_interval_ms=0, **both, **folders_of_the_image)
    )


@pytest.mark.parametrize(
    ("given", "cause", "remedy"),
    [
        ({"log_file_backups": 9}, "log.file is not set", {"log_file": "server.log"}),
        ({"http_read_only": "true"}, "http.listener is not set", {"http_listener": "[::1]:1"}),
        ({"ssl_client_auth": "required"}, NEEDS_TLS_LISTENER, {"listeners": "SSL://127.0.0.1:1"}),
        ({"sasl_enabled_mechanisms": "PLAIN"}, NEEDS_SASL_LISTENER, {"listeners": SASL}),
        (
            {"listeners": SASL, "sasl_oauthbearer_expected_issuer": "me"},
            NEEDS_OAUTH_LISTENER,
            {"listener_name_sasl_plaintext_sasl_enabled_mechanisms": "OAUTHBEARER"},
        ),
        (
            {"log_cleaner_enable": "false", "log_cleaner_backoff_ms": 1},
            "log.cleaner.enable is false",
            {"log_cleaner_enable": "true"},
        ),
    ],
)
def test_a_setting_that_needs_another_warns_until_it_has_that(
    given: dict[str, object], cause: str, remedy: dict[str, object]
) -> None:
    (warning,) = no_effect_warnings(node("broker", settings_shared="true", **given))
    assert warning.endswith(cause)
    assert not no_effect_warnings(node("broker", **{**given, **remedy}))


def test_a_default_or_an_empty_value_asks_for_nothing() -> None:
    assert not no_effect_warnings(node("broker", log_file_backups=3, ssl_key_location=""))
    assert not no_effect_warnings(node("controller", ottla_archive_url=""))


def test_a_listener_warns_about_its_own_setting_even_if_another_could_use_it() -> None:
    settings = node(
        "broker",
        listeners="PLAINTEXT://127.0.0.1:1,SSL://127.0.0.1:2",
        listener_name_plaintext_ssl_client_auth="required",
    )
    (warning,) = no_effect_warnings(settings)
    assert warning.startswith("listener.name.plaintext.ssl.client.auth: no effect")


def test_a_broker_uses_only_the_sizes_of_new_topics_that_it_was_given() -> None:
    assert node("broker").auto_topic_partitions_and_rf() == (-1, -1)
    assert node("broker", default_replication_factor=1).auto_topic_partitions_and_rf() == (-1, 1)
    assert node("broker", num_partitions=5).auto_topic_partitions_and_rf() == (5, -1)
    (warning,) = no_effect_warnings(node("broker", num_partitions=5))
    assert warning.endswith("for topics that clients create, set it on the controllers")


def test_every_class_names_its_role_and_every_need_exists() -> None:
    for field, hint in typed_fields(NodeSettings):
        assert not is_settings_class(hint) or SECTION_METADATA_KEY in field.metadata, field.name
    specs = declared_settings(NodeSettings)
    for name, spec in specs.items():
        assert spec.needs in {
            "",
            NEEDS_TLS_LISTENER,
            NEEDS_SASL_LISTENER,
            NEEDS_OAUTH_LISTENER,
            *specs,
        } - {name}
