"""A node's settings from its file and its environment."""

from pathlib import Path

import pytest

from broker.server.settings import NodeSettings
from broker.server.settings.loading import load_node_settings
from broker.settings.declared import declared_settings
from ottla.core.configs.broker_configs import CLUSTER_WIDE_ONLY, DYNAMIC_BROKER_CONFIGS
from ottla.core.configs.config_spec import ConfigType
from ottla.core.configs.topic_configs import TOPIC_CONFIGS
from ottla.core.errors import ConfigError
from storage.config import LogConfig
from storage.process.setting_fields import UpdateMode, environment_name
from tests.support.broker.node_settings import node_settings


def test_every_declaration_has_what_a_manual_needs() -> None:
    for name, spec in declared_settings(NodeSettings).items():
        assert spec.name == name
        assert spec.documentation[0].isupper(), name
        assert spec.documentation.endswith("."), name
        assert (spec.update_mode is not UpdateMode.READ_ONLY) == (name in DYNAMIC_BROKER_CONFIGS)
        assert (spec.update_mode is UpdateMode.CLUSTER_WIDE) == (name in CLUSTER_WIDE_ONLY)
        if spec.config_type in (ConfigType.INT, ConfigType.LONG):
            assert spec.minimum is not None or spec.allowed, name


def test_components_receive_the_values_that_others_declare() -> None:
    settings = node_settings(
        node_id=7,
        controller_quorum_bootstrap_servers=("a:1", "b:2"),
        min_insync_replicas=2,
        unclean_leader_election_enable=True,
    )
    assert settings.replication.node_id == settings.controller.node_id == settings.node_id == 7
    assert settings.control.controllers == ("a:1", "b:2")
    assert settings.controller.min_insync_replicas == 2
    assert settings.controller.unclean_leader_election


def test_a_quoted_key_serves_where_one_name_begins_another(tmp_path: Path) -> None:
    file = tmp_path / "node.toml"
    file.write_text(
        'node.id = 3\ncluster.id = "x"\nmax.connections = 5\n"max.connections.per.ip" = 2\n'
    )
    settings = load_node_settings(str(file), {}).settings
    limits = settings.network
    assert (limits.connections_max, limits.connections_per_address_max) == (5, 2)


def test_every_default_of_topics_can_be_set_in_the_file_and_by_the_environment(
    tmp_path: Path,
) -> None:
    file = tmp_path / "node.toml"
    file.write_text(
        """node.id = 3
cluster.id = "x"
log.retention.ms = -1
log.cleanup.policy = ["compact", "delete"]
log.preallocate = true
[log.cleaner]
min.cleanable.ratio = 0.25
"""
    )
    loaded = load_node_settings(
        str(file), {"OTTLA_COMPRESSION_TYPE": "zstd", "OTTLA_LOG_RETENTION_MS": "5"}
    )
    defaults = loaded.settings.replication.topic_defaults
    assert defaults == {
        "cleanup.policy": "compact,delete",
        "compression.type": "zstd",
        "min.cleanable.dirty.ratio": "0.25",
        "preallocate": "true",
        "retention.ms": "5",
    }
    assert "log.retention.ms = 5  (OTTLA_LOG_RETENTION_MS)" in loaded.describe()
    assert LogConfig.from_topic_configs(defaults).min_cleanable_dirty_ratio == 0.25
    of_topics = [config for config in TOPIC_CONFIGS.values() if config.broker_setting is not None]
    environment = {
        environment_name(str(config.broker_setting)): config.default for config in of_topics
    }
    settings = load_node_settings(str(file), environment).settings
    assert settings.replication.topic_defaults == {
        config.name: config.default for config in of_topics
    }


@pytest.mark.parametrize(
    ("line", "message"),
    [
        ("log.roll.ms = -2", "line 3: Invalid value -2 for configuration log.roll.ms"),
        ('log.cleanup.policy = "shred"', "'shred' is not known; allowed is a list of compact and"),
        (
            "log.retention.mss = 1",
            "unknown setting 'log.retention.mss'; did you mean log.retention",
        ),
        ('unclean.leader.election.enable = "maybe"', "neither true nor false"),
    ],
)
def test_a_wrong_default_of_topics_is_named(tmp_path: Path, line: str, message: str) -> None:
    file = tmp_path / "node.toml"
    file.write_text(f'node.id = 3\ncluster.id = "x"\n{line}\n')
    with pytest.raises(ConfigError, match=message):
        load_node_settings(str(file), {})
    with pytest.raises(
        ConfigError, match=r"OTTLA_LOG_RETENTION_MS: .* log.retention.ms: 'x' is not a num"
    ):
        load_node_settings("", {"OTTLA_LOG_RETENTION_MS": "x"})


def test_a_file_is_read_and_a_missing_one_named(tmp_path: Path) -> None:
    file = tmp_path / "node.toml"
    file.write_text('node.id = 3\ncluster.id = "x"\n')
    assert load_node_settings(str(file), {}).settings.node_id == 3
    file.write_text('node.id = 3\ncluster.id = "x"\n', "utf-8-sig")  # as Windows saves it
    assert load_node_settings(str(file), {}).settings.node_id == 3
    with pytest.raises(ConfigError, match="cannot read .*missing.toml: No such file"):
        load_node_settings(str(tmp_path / "missing.toml"), {})
