"""Describes and changes the settings of topics, brokers, groups and metrics subscriptions."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from enum import IntEnum
from functools import partial
from typing import Final

from ottla.client.connections.cluster import Cluster
from ottla.client.errors import check_code, protocol_error
from ottla.client.model import ConfigEntry
from ottla.core.configs.config_changes import ConfigChange, ConfigOperation
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.protocol.api import ApiKey
from ottla.protocol.messages import incremental_alter_configs_request as altered
from ottla.protocol.messages.describe_configs_request import (
    DescribeConfigsRequest,
    DescribeConfigsResource,
)
from ottla.protocol.messages.describe_configs_response import (
    DescribeConfigsResourceResult,
    DescribeConfigsResponse,
)
from ottla.protocol.messages.incremental_alter_configs_response import (
    IncrementalAlterConfigsResponse,
)

__all__ = [
    "ConfigChange",
    "ConfigOperation",
    "ConfigResource",
    "ResourceKind",
    "alter_configs",
    "describe_configs",
    "describe_own_configs",
]

_CONFIG_SOURCE_NAMES: Final = {
    1: "topic",
    2: "broker (dynamic)",
    3: "cluster (dynamic)",
    4: "broker",
    5: "default",
    7: "client metrics",
    8: "group",
}
"""The name for each number of Kafka's ConfigSource, which says where a value is set."""
_DEFAULT_CONFIG_SOURCE: Final = 5
_RESOURCE_LEVEL_SOURCES: Final = (1, 7, 8)
"""The sources of values that are set on a topic, metrics subscription or group itself."""
_RESOURCES_PER_REQUEST: Final = 200
_AUTHORIZATION_ERRORS: Final = (
    ErrorCode.TOPIC_AUTHORIZATION_FAILED,
    ErrorCode.GROUP_AUTHORIZATION_FAILED,
)


class ResourceKind(IntEnum):
    """The kinds of resources that have settings, with Kafka's numbers."""

    TOPIC = 2
    BROKER = 4
    CLIENT_METRICS = 16
    GROUP = 32


@dataclass(frozen=True, slots=True)
class ConfigResource:
    """A resource that has settings. A broker's name is its id; an empty name means all brokers."""

    kind: ResourceKind
    name: str

    def __str__(self) -> str:
        match self.kind:
            case ResourceKind.TOPIC:
                return f"topic '{self.name}'"
            case ResourceKind.GROUP:
                return f"group '{self.name}'"
            case ResourceKind.CLIENT_METRICS:
                return f"the subscription to metrics '{self.name}'"
        return f"broker {self.name}" if self.name else "the default of all brokers"


def describe_configs(
    cluster: Cluster,
    resource: ConfigResource,
    names: Sequence[str] | None = None,
    *,
    broker_id: int | None = None,
) -> list[ConfigEntry]:
    """Return the settings `names` of a resource, or all its settings, sorted by name.

    For the default of all brokers, only the settings that were set are returned. `broker_id` is the
    broker to ask, whose defaults then apply. Raises ProtocolError UNKNOWN_TOPIC_OR_PARTITION.
    """
    request = DescribeConfigsRequest(
        [
            DescribeConfigsResource(
                resource.kind, resource.name, None if names is None else [*names]
            )
        ],
        include_synonyms=True,
    )

    def attempt() -> list[ConfigEntry] | ProtocolError:
        # Only the broker itself knows its settings.
        if resource.kind is ResourceKind.BROKER and resource.name:
            cluster.metadata([])
            connection = cluster.connection(int(resource.name))
        elif broker_id is not None:
            cluster.metadata([])
            connection = cluster.connection(broker_id)
        else:
            connection = cluster.control()
        request.include_documentation = connection.version_of(ApiKey.DESCRIBE_CONFIGS) >= 3
        response = connection.request(ApiKey.DESCRIBE_CONFIGS, request, DescribeConfigsResponse)
        entries: list[ConfigEntry] = []
        for result in response.results:
            # The broker that the caller chose may not have a new topic in its metadata yet. An
            # unknown topic is therefore retried with `broker_id`, and final without it.
            if result.error_code == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION and broker_id is None:
                return protocol_error(result.error_code, str(resource))
            check_code(result.error_code, str(resource), result.error_message)
            entries += [_to_config_entry(config) for config in result.configs]
        return sorted(entries, key=lambda entry: entry.name)

    outcome = cluster.retry(f"describing the settings of {resource}", attempt)
    if isinstance(outcome, ProtocolError):
        raise outcome
    return outcome


def describe_own_configs(
    cluster: Cluster, kind: ResourceKind, names: Sequence[str]
) -> dict[str, dict[str, str] | None]:
    """Return the settings that are set on each topic or group itself, without inherited defaults.

    The value is None if the user may not describe the resource. A topic that does not exist is left
    out.
    """
    settings: dict[str, dict[str, str] | None] = {}

    def attempt(batch: Sequence[str]) -> None:
        request = DescribeConfigsRequest(
            [DescribeConfigsResource(kind, name, None) for name in batch]
        )
        for result in cluster.ask(
            ApiKey.DESCRIBE_CONFIGS, request, DescribeConfigsResponse
        ).results:
            name = result.resource_name
            if result.error_code in _AUTHORIZATION_ERRORS:
                settings[name] = None
            elif result.error_code != ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
                check_code(result.error_code, str(ConfigResource(kind, name)), result.error_message)
                own_entries = (
                    entry
                    for entry in result.configs
                    if entry.config_source in _RESOURCE_LEVEL_SOURCES
                )
                settings[name] = {entry.name: entry.value or "" for entry in own_entries}

    for start in range(0, len(names), _RESOURCES_PER_REQUEST):
        batch = names[start : start + _RESOURCES_PER_REQUEST]
        cluster.retry("describing settings", partial(attempt, batch))
    return settings


def alter_configs(
    cluster: Cluster,
    resource: ConfigResource,
    changes: Sequence[ConfigChange],
    *,
    validate_only: bool = False,
) -> None:
    """Change settings of one resource, all or none.

    Raises ProtocolError UNKNOWN_TOPIC_OR_PARTITION, BROKER_ID_NOT_REGISTERED, INVALID_CONFIG or
    INVALID_REQUEST. The last one means, for example, that a setting is given twice.
    """
    request = altered.IncrementalAlterConfigsRequest(
        [
            altered.AlterConfigsResource(
                resource.kind,
                resource.name,
                [
                    altered.AlterableConfig(change.key, change.operation, change.value)
                    for change in changes
                ],
            )
        ],
        validate_only,
    )

    def attempt() -> ProtocolError | None:
        response = cluster.ask(
            ApiKey.INCREMENTAL_ALTER_CONFIGS, request, IncrementalAlterConfigsResponse
        )
        for result in response.responses:
            if result.error_code == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
                return protocol_error(result.error_code, str(resource))
            check_code(result.error_code, str(resource), result.error_message)
        return None

    failure = cluster.retry(f"changing the settings of {resource}", attempt)
    if failure is not None:
        raise failure


def _to_config_entry(config: DescribeConfigsResourceResult) -> ConfigEntry:
    return ConfigEntry(
        name=config.name,
        value=config.value,
        source=_source_name(config.config_source),
        is_default=config.config_source == _DEFAULT_CONFIG_SOURCE,
        read_only=config.read_only,
        sensitive=config.is_sensitive,
        documentation=config.documentation or None,
        synonyms=tuple((s.name, s.value, _source_name(s.source)) for s in config.synonyms),
    )


def _source_name(number: int) -> str:
    return _CONFIG_SOURCE_NAMES.get(number, "unknown")


def is_compacted(cluster: Cluster, topic: str) -> bool | None:
    """Return whether a topic exists and is compacted.

    Returns None if the user may not read the topic's settings.
    """
    resource = ConfigResource(ResourceKind.TOPIC, topic)
    try:
        entries = describe_configs(cluster, resource, ["cleanup.policy"])
    except ProtocolError as error:
        if error.code is ErrorCode.TOPIC_AUTHORIZATION_FAILED:
            return None
        if error.code is ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
            return False
        raise
    settings = {entry.name: entry.value or "" for entry in entries}
    return "compact" in settings.get("cleanup.policy", "")
