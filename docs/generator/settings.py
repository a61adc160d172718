"""Generates docs/reference/settings.md from the declarations of all settings."""

from __future__ import annotations

import re
from collections import Counter, defaultdict
from collections.abc import Iterable, Mapping

from broker.server.settings import NodeSettings
from broker.settings.declared import declared_settings, format_setting_value
from broker.settings.kafka import SETTINGS_RAISED_TO_MINIMUM
from docs.generator.tables import NOTICE, table, table_without_empty_columns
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
- Values can have units: `7d`, `50MB`. A range admits whole numbers, unless it says otherwise.

"""

NODES_INTRODUCTION = """## Nodes

A node [warns](../operate/operating.md#settings-without-effect) about a setting if it lacks the role
that reads it, or what the setting needs. The headings name both. *Dynamic* settings can change
while the node runs.

If listeners can differ, `listener.name.NAME.SETTING` is the value for one listener, with its name
in lower case: `listener.name.internet.ssl.client.auth`.

"""

TOPICS_INTRODUCTION = """## Topics

A topic without a value of its own uses the broker setting in the last column. Nodes accept these
broker settings too, and all of them are dynamic. In a node's file, controllers read those that are
marked "cluster", and brokers read the others.

"""

GROUP_DEFAULTS_INTRODUCTION = """
### Defaults and bounds for all groups

The broker setting `group.share.session.timeout.ms` is the default of a group's
`share.session.timeout.ms`, and likewise for the others. With `min.` or `max.` after the group's
type, a setting bounds the values that can be set at run time. The interval between assignments lets
a burst of joins share one assignment.

"""

DEFAULT_ONLY_INTRODUCTION = """## Settings without effect

Ottla accepts these settings of Kafka, but only with Kafka's default value.

"""

BELOW_MINIMUM_INTRODUCTION = """## Values below the minimum

Kafka admits lower values for these settings. In a node's file or variables, such a value counts as
the minimum. A change at run time must be within the range. A few other
[ranges are narrower than Kafka's](differences.md#ranges-that-are-narrower).

"""


HEAD = ("setting", "default", "allowed", "meaning")
ROLE_TITLES = {"": "All nodes", "controller": "Controllers", "broker": "Brokers"}
LISTENERS_DIFFER = "Listeners can differ"
OWN_SECTION_SETTINGS_MIN = 4
"""Settings with the same need get a section if there are so many. Otherwise each row names it."""


def settings() -> str:
    topics = _effective_configs(TOPIC_CONFIGS.values())
    return "".join(
        (
            NOTICE + INTRODUCTION + NODES_INTRODUCTION,
            "\n".join(_node_sections()),
            "\n" + TOPICS_INTRODUCTION,
            table(
                (*HEAD, "default for all topics"), (_topic_setting_row(config) for config in topics)
            ),
            "\n## Groups\n\n",
            table(HEAD, map(_config_row, _effective_configs(GROUP_CONFIGS.values()))),
            GROUP_DEFAULTS_INTRODUCTION,
            table((*HEAD[:3], "dynamic"), _group_default_rows()),
            "\n## Metrics subscriptions\n\n",
            table(HEAD, map(_config_row, CLIENT_METRICS_CONFIGS.values())),
            "\n" + BELOW_MINIMUM_INTRODUCTION,
            *(f"- `{name}`\n" for name in sorted(SETTINGS_RAISED_TO_MINIMUM)),
            "\n" + DEFAULT_ONLY_INTRODUCTION,
            table(("settings, with their defaults", "of", "meaning"), _no_effect_rows()),
        )
    )


def _node_settings() -> list[SettingSpec]:
    return [
        spec for name, spec in declared_settings(NodeSettings).items() if name not in TOPIC_DEFAULTS
    ]


def _node_sections() -> Iterable[str]:
    """Return a section for each role, for its dynamic settings, and for each frequent need."""
    specs = [spec for spec in _node_settings() if not _is_for_group_setting(spec)]
    counts = Counter((spec.role, spec.needs) for spec in specs)
    sections: dict[tuple[str, str, bool], list[SettingSpec]] = defaultdict(list)
    for spec in specs:
        is_frequent = counts[spec.role, spec.needs] >= OWN_SECTION_SETTINGS_MIN
        need = spec.needs if spec.needs and is_frequent else ""
        sections[spec.role or "", need, _is_dynamic(spec)].append(spec)
    for role, need, is_dynamic in sorted(
        sections, key=lambda key: ([*ROLE_TITLES].index(key[0]), bool(key[1]), key[2])
    ):
        title = (
            ROLE_TITLES[role] + (f" that have {need}" if need else "") + ": dynamic" * is_dynamic
        )
        yield _node_section(title, sections[role, need, is_dynamic], names_need=bool(need))


def _node_section(title: str, specs: list[SettingSpec], *, names_need: bool) -> str:
    all_per_listener = all(spec.per_listener for spec in specs)
    rows = []
    for spec in specs:
        meaning = spec.documentation
        if spec.per_listener and not all_per_listener:
            meaning += f" {LISTENERS_DIFFER}."
        if spec.needs and not names_need:
            meaning += f" It needs {spec.needs}."
        rows.append((*_value_cells(spec), meaning))
    note = f"{LISTENERS_DIFFER} in all these settings.\n\n" if all_per_listener else ""
    return f"### {title}\n\n{note}{table_without_empty_columns(HEAD, rows)}"


def _group_default_rows() -> Iterable[tuple[str, ...]]:
    for spec in filter(_is_for_group_setting, _node_settings()):
        yield *_value_cells(spec), "yes" if _is_dynamic(spec) else ""


def _is_for_group_setting(spec: SettingSpec) -> bool:
    """Return whether a broker setting is the default or a bound of a group's setting."""
    match = re.fullmatch(r"group\.(\w+)\.(?:min\.|max\.)?(.+)", spec.name)
    return match is not None and f"{match[1]}.{match[2]}" in GROUP_CONFIGS


def _is_dynamic(spec: SettingSpec) -> bool:
    return spec.update_mode is not UpdateMode.READ_ONLY


def _value_cells(spec: SettingSpec) -> tuple[str, str, str]:
    default = "required" if spec.required else format_setting_value(spec.default) or ""
    return f"`{spec.name}`", default, _allowed_values_text(spec)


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
    """Return a setting's row. Its allowed values have the form of a node's setting."""
    allowed = re.sub(r"^(one of|a whole number from) |^true or false$", "", config.allowed)
    allowed = allowed.replace("a whole number of at least", "from")
    return f"`{config.name}`", config.default, allowed, config.documentation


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
    names = defaultdict(list)
    for kind, configs in tables.items():
        for config in filter(_has_no_effect, configs.values()):
            names[kind, config.documentation].append(f"`{config.name}={config.default}`")
    return ((", ".join(settings), *cells) for cells, settings in names.items())
