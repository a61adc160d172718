"""The entries of DescribeConfigs: each setting with its value and its synonyms.

The synonyms are all values that a setting has, in order of precedence. The first one applies. The
sources are (org.apache.kafka.clients.admin.ConfigEntry):

    1  the resource's own value (topics, groups and subscriptions, but not brokers)
    2  this broker's run-time value
    3  the run-time value for all brokers
    4  this broker's settings file
    5  the default

A topic's setting may fall back to a broker's setting with another name. The synonyms that come from
the broker then carry the name of the broker's setting. Values are reported in their canonical form,
even if an earlier release stored them as they were typed. A value that is too long for Kafka's
clients is truncated.
"""

from __future__ import annotations

import dataclasses
from collections.abc import Iterable, Mapping
from typing import Final

from broker.settings.declared import declared_settings, format_setting_value, values
from broker.settings.kafka import KAFKA_ALIASES
from controller.generated import control_pb2
from controller.metadata.state import ALL_BROKERS, BROKER, MIN_INSYNC_REPLICAS, ClusterState
from ottla import __version__
from ottla.core.configs.broker_configs import (
    ALTER_LOG_DIRS_RATE,
    CORDONED_LOG_DIRS,
    FOLLOWER_THROTTLED_RATE,
    LEADER_THROTTLED_RATE,
    RUN_TIME_BROKER_CONFIGS,
)
from ottla.core.configs.config_spec import VALUE_CHARACTERS_MAX, ConfigSpec, ConfigType
from ottla.core.configs.topic_configs import TOPIC_CONFIGS
from ottla.core.health.definitions import default_min_isr
from ottla.core.text.redaction import without_secrets
from ottla.protocol.messages.describe_configs_response import (
    DescribeConfigsResourceResult,
    DescribeConfigsSynonym,
)

SOURCE_TOPIC: Final = 1
SOURCE_CLIENT_METRICS: Final = 7
SOURCE_GROUP: Final = 8
_SOURCE_DYNAMIC_BROKER: Final = 2
_SOURCE_DYNAMIC_DEFAULT_BROKER: Final = 3
_SOURCE_STATIC_BROKER: Final = 4
_SOURCE_DEFAULT: Final = 5
VERSION_SETTING: Final = "ottla.version"
METADATA_LEVEL_MIN_SETTING: Final = "ottla.level.min"
METADATA_LEVEL_MAX_SETTING: Final = "ottla.level.max"
"""The names of pseudo-settings that report a node's software, for which Kafka's protocol has no
other field.

A *level* is a value of `metadata.version`. Brokers report their supported levels in ApiVersions, so
only the levels of controllers are reported here.
"""
_STRING_TYPE: Final = 2
_PASSWORD_TYPE: Final = 9  # ConfigEntry's type of values that are never reported
_TRUNCATED_CHARACTERS: Final = 1_000  # the part that is shown of a value that is too long to report
_INT_MAX: Final = 2**31 - 1
_CANONICAL_NAME_BY_ALIAS: Final = {
    name: ours
    for name, (ours, factor) in KAFKA_ALIASES.items()
    if factor > 1 or name == "broker.id"
}
"""Maps Kafka's alternative names of numeric settings, such as log.retention.hours, to the canonical
names. Monitoring tools read the alternative names.
"""
_DEFAULT_FACTOR_SETTING: Final = "default.replication.factor"
_THROTTLE_SETTINGS: Final = frozenset(
    config.name for config in (LEADER_THROTTLED_RATE, FOLLOWER_THROTTLED_RATE, ALTER_LOG_DIRS_RATE)
)

Synonyms = list[DescribeConfigsSynonym]


def node_status_entry(name: str, text: str) -> DescribeConfigsResourceResult:
    """Return a piece of this node's status, in the form of a read-only setting."""
    return DescribeConfigsResourceResult(
        name=name,
        value=text,
        read_only=True,
        config_source=_SOURCE_STATIC_BROKER,
        config_type=_STRING_TYPE,
    )


def controller_version_entries(
    software: control_pb2.Software, names: Iterable[str] | None
) -> list[DescribeConfigsResourceResult]:
    """Return the version and the range of `metadata.version` of a controller-only node.

    The real settings of such a node are only in its file, and are not reported.
    """
    entries = (
        (
            VERSION_SETTING,
            software.version,
            ConfigType.STRING,
            "The version of Ottla that this node runs.",
        ),
        (
            METADATA_LEVEL_MIN_SETTING,
            software.level_min,
            ConfigType.INT,
            "The lowest metadata.version that it supports.",
        ),
        (
            METADATA_LEVEL_MAX_SETTING,
            software.level_max,
            ConfigType.INT,
            "The highest metadata.version that it supports.",
        ),
    )
    return [
        DescribeConfigsResourceResult(
            name=name,
            value=str(value),
            read_only=True,
            config_source=_SOURCE_STATIC_BROKER,
            synonyms=[DescribeConfigsSynonym(name, str(value), _SOURCE_STATIC_BROKER)],
            config_type=kind.value,
            documentation=documentation,
        )
        for name, value, kind, documentation in entries
        if names is None or name in names
    ]


@dataclasses.dataclass(frozen=True, slots=True)
class BrokerSetting:
    """One setting of this node's file as text. `value` is None if the setting is not set."""

    name: str
    documentation: str
    config_type: int
    value: str | None
    default: str | None
    required: bool = False
    secret: bool = False


class BrokerConfigView:
    """The settings that apply to this broker: those of its file, and those changed at run time.

    `factor` is the default.replication.factor in effect, which is derived if it is not set.
    """

    def __init__(self, node_id: int, settings: object, state: ClusterState, factor: int) -> None:
        self._file_settings = broker_settings(settings)
        factor_setting = self._file_settings[_DEFAULT_FACTOR_SETTING]
        self._file_settings[_DEFAULT_FACTOR_SETTING] = dataclasses.replace(
            factor_setting,
            value=str(factor),
            default=str(factor if factor_setting.value is None else 1),
        )
        # The run-time values of this broker, and those for all brokers.
        self._broker_overrides = _dynamic_broker_values(state, str(node_id))
        self._cluster_values = _dynamic_broker_values(state, ALL_BROKERS)
        # As in Kafka (KIP-966), the cluster always has this default.
        # If it follows the replica count, report that of a topic with the default factor.
        min_isr = state.default_min_insync_replicas or default_min_isr(factor)
        self._cluster_values.setdefault(MIN_INSYNC_REPLICAS, str(min_isr))
        for name in (*self._broker_overrides, *self._cluster_values, CORDONED_LOG_DIRS.name):
            # The file's settings lack a setting that exists only at run time, or only in Kafka. Add
            # it with its default.
            if name not in self._file_settings:
                self._file_settings[name] = _default_setting(RUN_TIME_BROKER_CONFIGS[name])
        self._file_settings[VERSION_SETTING] = BrokerSetting(
            VERSION_SETTING,
            "The version of Ottla that this node runs.",
            _STRING_TYPE,
            __version__,
            None,
        )
        # Elections use the settings file of the active controller, not that of this node.
        self._election_defaults = state.election_defaults()

    def resource_entry(
        self, config: ConfigSpec, values: Mapping[str, str], source: int
    ) -> DescribeConfigsResourceResult:
        """Return the entry for one setting of a topic, a group or a subscription.

        `values` has the settings that are set on the resource itself. `source` is the config source
        to report for such a value.
        """
        synonyms: Synonyms = []
        if config.name in values:
            value = _reported_value(config, values[config.name])
            synonyms.append(DescribeConfigsSynonym(config.name, value, source))
        synonyms += self._synonyms(config.broker_setting or config.name, config.default)
        first = synonyms[0]
        if source == SOURCE_CLIENT_METRICS:
            synonyms.pop()  # Kafka lists no default for subscriptions
        return DescribeConfigsResourceResult(
            name=config.name,
            value=first.value,
            config_source=first.source,
            synonyms=synonyms,
            config_type=config.config_type.value,
            documentation=config.documentation,
        )

    def derived_min_isr_entry(self, replica_count: int) -> DescribeConfigsResourceResult:
        """Return the min.insync.replicas entry of a topic for which nobody has set a value."""
        entry = self.resource_entry(TOPIC_CONFIGS[MIN_INSYNC_REPLICAS], {}, SOURCE_TOPIC)
        entry.value = entry.synonyms[0].value = str(default_min_isr(replica_count))
        return entry

    def broker_entries(self, names: Iterable[str] | None) -> list[DescribeConfigsResourceResult]:
        """Return the settings of this broker: all, or those of `names` that exist.

        As in Kafka, the full list omits a throttle that nobody has set. Otherwise tools would
        mistake the default value for a throttle that somebody forgot to remove.
        """
        known_names = self._file_settings.keys() | {
            name
            for name, canonical_name in _CANONICAL_NAME_BY_ALIAS.items()
            if canonical_name in self._file_settings
        }
        selected_names = (
            known_names if names is None else [name for name in names if name in known_names]
        )
        entries = [
            self._alias_entry(name)
            if name in _CANONICAL_NAME_BY_ALIAS
            else self._broker_entry(self._file_settings[name])
            for name in sorted(selected_names)
        ]
        if names is not None:
            return entries
        return [
            entry
            for entry in entries
            if entry.name not in _THROTTLE_SETTINGS or entry.config_source != _SOURCE_DEFAULT
        ]

    def cluster_default_entries(
        self, names: Iterable[str] | None
    ) -> list[DescribeConfigsResourceResult]:
        """Return only the settings that were changed for all brokers at run time."""
        selected_names = (
            self._cluster_values
            if names is None
            else [name for name in names if name in self._cluster_values]
        )
        entries = []
        for name in sorted(selected_names):
            config = RUN_TIME_BROKER_CONFIGS[name]
            value = self._cluster_values[name]
            entries.append(
                DescribeConfigsResourceResult(
                    name=name,
                    value=value,
                    config_source=_SOURCE_DYNAMIC_DEFAULT_BROKER,
                    synonyms=[DescribeConfigsSynonym(name, value, _SOURCE_DYNAMIC_DEFAULT_BROKER)],
                    config_type=config.config_type.value,
                    documentation=config.documentation,
                )
            )
        return entries

    def _broker_entry(self, setting: BrokerSetting) -> DescribeConfigsResourceResult:
        """Return the entry for one setting of this broker. The value of a secret is omitted."""
        default = None if setting.required else setting.default
        synonyms = self._synonyms(setting.name, default)
        if setting.required:
            synonyms.pop()
        value, source = synonyms[0].value, synonyms[0].source
        if setting.secret:
            value = None
            synonyms = [dataclasses.replace(synonym, value=None) for synonym in synonyms]
        return DescribeConfigsResourceResult(
            name=setting.name,
            value=value,
            read_only=setting.name not in RUN_TIME_BROKER_CONFIGS,
            config_source=source,
            is_sensitive=setting.secret,
            synonyms=synonyms,
            config_type=setting.config_type,
            documentation=setting.documentation,
        )

    def _alias_entry(self, name: str) -> DescribeConfigsResourceResult:
        """Return the entry for an alternative name of a setting, such as log.retention.hours.

        The entry is read-only, and its source is never a run-time value. A tool that changes one
        setting sends all run-time values back, and would then include this name.
        """
        canonical_name, factor = KAFKA_ALIASES[name]
        entry = self._broker_entry(self._file_settings[canonical_name])
        value = str(min(int(entry.value or 0) // factor, _INT_MAX))  # -1 stays -1
        # The sources of run-time values have lower numbers than that of the file.
        source = max(entry.config_source, _SOURCE_STATIC_BROKER)
        return DescribeConfigsResourceResult(
            name=name,
            value=value,
            read_only=True,
            config_source=source,
            synonyms=[DescribeConfigsSynonym(name, value, source)],
            config_type=ConfigType.INT.value,
            documentation=f"Derived from {canonical_name}, for tools that read this name.",
        )

    def _synonyms(self, name: str, default: str | None) -> Synonyms:
        """Return the values of a broker's setting, in order of precedence.

        The last is the default.
        """
        synonyms: Synonyms = []
        if name in self._broker_overrides:
            synonyms.append(
                DescribeConfigsSynonym(name, self._broker_overrides[name], _SOURCE_DYNAMIC_BROKER)
            )
        if name in self._cluster_values:
            synonyms.append(
                DescribeConfigsSynonym(
                    name, self._cluster_values[name], _SOURCE_DYNAMIC_DEFAULT_BROKER
                )
            )
        file_setting = self._file_settings.get(name)
        value = self._election_defaults.get(
            name, None if file_setting is None else file_setting.value
        )
        if value is not None and value != default:
            synonyms.append(DescribeConfigsSynonym(name, value, _SOURCE_STATIC_BROKER))
        synonyms.append(DescribeConfigsSynonym(name, default, _SOURCE_DEFAULT))
        return synonyms


def _redacted_text(value: object) -> str | None:
    """Return a setting's value as text, without any secrets in it."""
    text = format_setting_value(value)
    return text and without_secrets(text)


def _dynamic_broker_values(state: ClusterState, name: str) -> dict[str, str]:
    """Return the run-time settings of the broker `name`, or of `ALL_BROKERS`.

    Settings that only a later release of Ottla defines are omitted.
    """
    return {
        key: _reported_value(RUN_TIME_BROKER_CONFIGS[key], value)
        for key, value in state.configs.get((BROKER, name), {}).items()
        if key in RUN_TIME_BROKER_CONFIGS
    }


def _reported_value(config: ConfigSpec, value: str) -> str:
    """Return the value in its canonical form, or truncated if it is too long."""
    if len(value) > VALUE_CHARACTERS_MAX:
        return f"{value[:_TRUNCATED_CHARACTERS]}…"
    return config.canonical(value)


def broker_settings(settings: object) -> dict[str, BrokerSetting]:
    """Return all settings of the node's file, by name.

    `settings` is an object of a settings class.
    """
    configured_values = values(settings)
    return {
        name: BrokerSetting(
            name,
            spec.documentation,
            _PASSWORD_TYPE if spec.secret else spec.config_type.value,
            _redacted_text(configured_values.get(name, spec.default)),
            format_setting_value(spec.default),
            spec.required,
            spec.secret,
        )
        for name, spec in declared_settings(type(settings)).items()
    }


def _default_setting(config: ConfigSpec) -> BrokerSetting:
    return BrokerSetting(
        config.name,
        config.documentation,
        config.config_type.value,
        config.default,
        config.default,
    )
