"""Every setting of Apache Kafka's topics and groups is known here, with its type and default."""

from __future__ import annotations

from collections.abc import Mapping

import pytest

from ottla.core.configs.config_spec import ConfigSpec
from ottla.core.configs.group_configs import GROUP_CONFIGS, STREAMS_ASSIGNOR_NAME
from ottla.core.configs.topic_configs import SCHEMA_CONFIGS, TOPIC_CONFIGS
from tests.support.kafka.apache_kafka import documented_settings


@pytest.mark.parametrize(
    ("source", "configs"),
    [
        ("org.apache.kafka.storage.internals.log.LogConfig", TOPIC_CONFIGS),
        ("org.apache.kafka.coordinator.group.GroupConfig", GROUP_CONFIGS),
    ],
)
def test_settings_have_kafkas_names_types_and_defaults(
    source: str, configs: Mapping[str, ConfigSpec]
) -> None:
    documented = documented_settings(source)
    if documented.get(STREAMS_ASSIGNOR_NAME) == ("string", "null"):
        # Null selects the first assignor of the broker, and Ottla reports its name.
        documented[STREAMS_ASSIGNOR_NAME] = ("string", "sticky")
    if configs is TOPIC_CONFIGS:
        documented["ottla.deletion.protection"] = ("boolean", "false")  # Ottla's own
        documented["ottla.backup.enable"] = ("boolean", "true")
        for config in SCHEMA_CONFIGS:
            documented[config.name] = (config.config_type.name.lower(), config.default)
    assert {
        name: (config.config_type.name.lower(), config.default) for name, config in configs.items()
    } == documented
    assert not [name for name, config in configs.items() if config.fault(config.default)]
