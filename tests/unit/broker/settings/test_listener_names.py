"""Settings of single listeners, from a file and from variables."""

from __future__ import annotations

from dataclasses import dataclass

import pytest

from broker.server.settings import NodeSettings
from broker.server.settings.check import validate
from broker.server.settings.loading import load_node_settings
from broker.settings.declared import declared_settings
from broker.settings.listener_names import listener_variables
from broker.settings.loading import load
from ottla.core.errors import ConfigError
from storage.process.setting_fields import setting
from tests.support.broker.node_settings import CLUSTER_ID

ENVIRONMENT = {
    "OTTLA_NODE_ID": "1",
    "OTTLA_CLUSTER_ID": CLUSTER_ID,
    "OTTLA_CONTROLLER_QUORUM_VOTERS": "1@127.0.0.1:29092",
    "OTTLA_CONTROLLER_QUORUM_BOOTSTRAP_SERVERS": "127.0.0.1:19092",
    "OTTLA_LISTENERS": "SASL_PLAINTEXT://127.0.0.1:9092,OUT_SIDE://127.0.0.1:9093",
    "OTTLA_LISTENER_SECURITY_PROTOCOL_MAP": "OUT_SIDE:SASL_PLAINTEXT",
}


def test_a_listener_has_its_own_value_or_else_the_general_one() -> None:
    loaded = load_node_settings(
        "",
        {
            **ENVIRONMENT,
            "OTTLA_SASL_ENABLED_MECHANISMS": "SCRAM-SHA-512",
            "OTTLA_LISTENER_NAME_OUT_SIDE_SASL_ENABLED_MECHANISMS": "PLAIN",
            "OTTLA_LISTENER_NAME_OUT_SIDE_SSL_KEY_PASSWORD": "hunter2",
        },
    )
    first, second = loaded.settings.client_listeners()
    assert first.sasl.mechanisms == ("SCRAM-SHA-512",)
    assert second.sasl.mechanisms == ("PLAIN",)
    assert (first.tls.key_password, second.tls.key_password) == (None, "hunter2")
    assert loaded.unknown_variables == ()
    shown = "\n".join(loaded.describe())
    assert "listener.name.out_side.sasl.enabled.mechanisms = PLAIN  (OTTLA_LISTENER_NAME" in shown
    assert "listener.name.out_side.ssl.key.password = [hidden]" in shown
    assert "hunter2" not in shown


@dataclass(frozen=True)
class Example:
    password: str | None = setting("ssl.key.password", None, secret=True, per_listener=True)
    log: str = setting("log.dir", "x")


@pytest.mark.parametrize(
    "text",
    [
        '"listener.name.in.ssl.key.password" = 3',
        "listener.name.in.ssl.key.password = 3",
        "[listener.name.in]\nssl.key.password = 3",
    ],
)
def test_a_wrong_value_in_a_file_is_named_but_no_secret_is_shown(text: str) -> None:
    with pytest.raises(ConfigError, match=r"line \d: ssl.key.password must be a string$"):
        load(Example, text=text, file_name="n.toml")


def test_a_listener_has_no_value_of_a_setting_that_is_the_nodes() -> None:
    with pytest.raises(ConfigError, match=r"unknown setting 'listener.name.in.log.dir'"):
        load(Example, text='listener.name.in.log.dir = "y"', file_name="n.toml")


def test_a_setting_of_a_listener_that_does_not_exist_is_refused() -> None:
    settings = load_node_settings(
        "", {**ENVIRONMENT, "OTTLA_LISTENER_NAME_INSIDE_SASL_ENABLED_MECHANISMS": "PLAIN"}
    ).settings
    with pytest.raises(
        ConfigError,
        match=r"listener.name.inside.sasl.enabled.mechanisms: there is no listener INSIDE",
    ):
        validate(settings)


def test_the_rules_of_one_listener_are_checked() -> None:
    settings = load_node_settings(
        "", {**ENVIRONMENT, "OTTLA_LISTENER_NAME_OUT_SIDE_SSL_PRINCIPAL_MAPPING_RULES": "X"}
    ).settings
    with pytest.raises(ConfigError, match="'X' is not a rule"):
        validate(settings)


def test_every_variable_stands_for_one_setting() -> None:
    known = declared_settings(NodeSettings)
    names = [name for name, spec in known.items() if spec.per_listener]
    assert names
    for name in names:
        variable = f"OTTLA_LISTENER_NAME_A_{name.replace('.', '_').upper()}"
        ((_, own),) = listener_variables({variable: "x"}, known)
        assert (own.listener, own.spec.name) == ("A", name)
