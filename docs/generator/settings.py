"""Generates docs/reference/settings.md from the declarations of all settings."""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from broker.server.settings import NodeSettings
from broker.settings.declared import declared_settings, format_setting_value
from broker.settings.kafka import SETTINGS_RAISED_TO_MINIMUM
from docs.generator.tables import NOTICE, table
from ottla.core.configs.broker_configs import (
    CLUSTER_WIDE_ONLY,
    DEFAULT_ONLY_BROKER_CONFIGS,
    TOPIC_DEFAULTS,
)
from ottla.core.configs.client_metrics_configs import CLIENT_METRICS_CONFIGS
from ottla.core.configs.config_spec import ConfigSpec
from ottla.core.configs.group_configs import GROUP_CONFIGS
from ottla.core.configs.topic_configs import TOPIC_CONFIGS
from storage.process.setting_fields import SettingSpec, UpdateMode

INTRODUCTION = """# Settings

- A **node** reads its settings at the start, from a file and from environment variables
  ([operating](../operate/operating.md#start-a-node)). `node.id` is the variable `OTTLA_NODE_ID`.
- `ottla config` changes the settings of **topics**, **groups** and metrics subscriptions, and the
  dynamic settings of brokers, while the cluster runs
  ([topics and groups](../operate/topics-and-groups.md#settings-at-run-time)).
- Values can have units: `7d`, `50MB`.

"""

NODES_INTRODUCTION = """## Nodes

A node [warns](../operate/operating.md#settings-without-effect) about a setting if it lacks the role
that reads it, or what the setting needs. Without a role in the table, every node reads the setting.

"Dynamic" settings can change while the broker runs: for each broker, or only for all brokers
together ("cluster").

Where "Listeners can differ", `listener.name.NAME.SETTING` is the value for one listener, with its
name in lower case: `listener.name.internet.ssl.client.auth`.

"""

TOPICS_INTRODUCTION = """## Topics

A topic without a value of its own uses the broker setting in the last column. Nodes accept these
broker settings too, and all of them are dynamic. In a node's file, controllers read those that are
marked "cluster", and brokers read the others.

"""

DEFAULT_ONLY_INTRODUCTION = """## Settings without effect

Ottla accepts these settings of Kafka, but only with Kafka's default value.

"""

BELOW_MINIMUM_INTRODUCTION = """## Values below the minimum

Kafka admits lower values for these settings. In a node's file or variables, such a value counts as
the minimum. A change at run time must be within the range. A few other
[ranges are narrower than Kafka's](differences.md#ranges-that-are-narrower).

"""


def settings() -> str:
    topics = _effective_configs(TOPIC_CONFIGS.values())
    head = ("setting", "default", "allowed", "meaning")
    return "".join(
        (
            NOTICE + INTRODUCTION + NODES_INTRODUCTION,
            table(
                (*head[:3], "role", "dynamic", head[3]), map(_node_setting_row, _node_settings())
            ),
            "\n" + TOPICS_INTRODUCTION,
            table(
                (*head, "default for all topics"), (_topic_setting_row(config) for config in topics)
            ),
            "\n## Groups\n\n",
            table(head, map(_config_row, _effective_configs(GROUP_CONFIGS.values()))),
            "\n## Metrics subscriptions\n\n",
            table(head, map(_config_row, CLIENT_METRICS_CONFIGS.values())),
            "\n" + BELOW_MINIMUM_INTRODUCTION,
            *(f"- `{name}`\n" for name in sorted(SETTINGS_RAISED_TO_MINIMUM)),
            "\n" + DEFAULT_ONLY_INTRODUCTION,
            table(("setting", "of", "default", "meaning"), _no_effect_rows()),
        )
    )


def _node_settings() -> list[SettingSpec]:
    return [
        spec for name, spec in declared_settings(NodeSettings).items() if name not in TOPIC_DEFAULTS
    ]


def _node_setting_row(spec: SettingSpec) -> tuple[str, ...]:
    default = "required" if spec.required else format_setting_value(spec.default) or ""
    dynamic = "" if spec.update_mode is UpdateMode.READ_ONLY else "yes"
    meaning = spec.documentation + (" Listeners can differ." if spec.per_listener else "")
    if spec.needs:
        meaning += f" It needs {spec.needs}."
    return f"`{spec.name}`", default, _allowed_values_text(spec), spec.role or "", dynamic, meaning


def _allowed_values_text(spec: SettingSpec) -> str:
    if spec.choices:
        return ", ".join(choice or "empty" for choice in spec.choices)
    match spec.minimum, spec.maximum:
        case None, None:
            return ""
        case _, None:
            return f"from {spec.minimum}"
    return f"{spec.minimum} to {spec.maximum}"


def _topic_setting_row(config: ConfigSpec) -> tuple[str, ...]:
    broker = config.broker_setting
    if broker is None:
        return *_config_row(config), ""
    return *_config_row(config), f"`{broker}`" + (
        " (cluster)" if broker in CLUSTER_WIDE_ONLY else ""
    )


def _config_row(config: ConfigSpec) -> tuple[str, ...]:
    return f"`{config.name}`", config.default, config.allowed, config.documentation


def _has_no_effect(config: ConfigSpec) -> bool:
    return config.allowed.startswith("Kafka's default")


def _effective_configs(configs: Iterable[ConfigSpec]) -> list[ConfigSpec]:
    return [config for config in configs if not _has_no_effect(config)]


def _no_effect_rows() -> Iterable[tuple[str, ...]]:
    tables: Mapping[str, Mapping[str, ConfigSpec]] = {
        "brokers": DEFAULT_ONLY_BROKER_CONFIGS,
        "topics": {
            name: config for name, config in TOPIC_CONFIGS.items() if name not in TOPIC_DEFAULTS
        },
        "groups": GROUP_CONFIGS,
    }
    for kind, configs in tables.items():
        for config in configs.values():
            if _has_no_effect(config):
                yield f"`{config.name}`", kind, config.default, config.documentation
