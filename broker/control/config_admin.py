"""Changes settings, feature levels and quotas on behalf of this broker's clients.

Settings belong to a topic, a broker, a group or a client metrics subscription.

A call returns once every live broker has applied the change, or when the timeout expires. This
broker has then applied the change too, unless it is cut off from the controller. A repeated change
has no further effect. Values are stored in their canonical form
(ottla/core/configs/config_spec.py). The broker rejects a value that can never be valid before it
sends the command. The metadata log stores refused commands too, and the value may be a password
given by mistake.
"""

from __future__ import annotations

import contextlib
from collections.abc import Mapping, Sequence
from typing import Final, TypeAlias

from broker.control.admin import LOCAL_METADATA_WAIT_MS
from broker.control.commands import CommandSender
from broker.control.metadata_cache import MetadataCache
from controller.decisions.bounds import check_config_sizes
from controller.decisions.config_commands import validate_config_change
from controller.decisions.features import (
    CONSTANT_FEATURE_LEVELS,
    DEPENDENT_FEATURES,
    dependent_levels,
)
from controller.generated import metadata_pb2 as pb
from controller.metadata.codec import quota_entity_message
from controller.metadata.rules import METADATA_VERSION_FEATURE
from controller.metadata.state import BROKER, CLIENT_METRICS, GROUP, TOPIC, QuotaEntity
from ottla.core.configs.broker_configs import RUN_TIME_BROKER_CONFIGS
from ottla.core.configs.client_metrics_configs import CLIENT_METRICS_CONFIGS
from ottla.core.configs.config_changes import ConfigChange, ConfigOperation
from ottla.core.configs.config_spec import ConfigSpec
from ottla.core.configs.group_configs import GROUP_CONFIGS
from ottla.core.configs.topic_configs import TOPIC_CONFIGS
from ottla.core.errors import ErrorCode, ProtocolError
from storage.process.slicing import paced, pause

_OPERATIONS: Final = {
    ConfigOperation.APPEND: pb.CONFIG_OPERATION_APPEND,
    ConfigOperation.SUBTRACT: pb.CONFIG_OPERATION_SUBTRACT,
}


_CONFIG_SPECS_BY_RESOURCE_TYPE: Final[Mapping[str, Mapping[str, ConfigSpec]]] = {
    TOPIC: TOPIC_CONFIGS,
    BROKER: RUN_TIME_BROKER_CONFIGS,
    GROUP: GROUP_CONFIGS,
    CLIENT_METRICS: CLIENT_METRICS_CONFIGS,
}
QuotaChanges: TypeAlias = Mapping[str, float | None]
"""New values by Kafka's names of the quotas; None removes the quota."""


class ConfigAdmin:
    """Changes the settings of topics, brokers, groups and subscriptions.

    `topic_defaults` maps names of topic settings to this node's defaults.
    """

    def __init__(
        self, commands: CommandSender, cache: MetadataCache, topic_defaults: Mapping[str, str]
    ) -> None:
        self._commands = commands
        self._cache = cache
        self._topic_defaults = topic_defaults

    async def alter(
        self,
        resource_type: str,
        resource_name: str,
        changes: Sequence[ConfigChange],
        *,
        replace_all: bool = False,
        validate_only: bool = False,
        timeout_ms: int,
    ) -> None:
        """Apply all changes to the settings of one resource, or none.

        `replace_all` removes the resource's other settings. Raises ProtocolError if the controller
        refuses the change (controller/decisions/config_commands.py) or does not respond in time
        (REQUEST_TIMED_OUT).
        """
        command = pb.Command(
            alter_configs=pb.AlterConfigs(
                resource_type=resource_type,
                resource_name=resource_name,
                validate_only=validate_only,
                replace_all=replace_all,
            )
        )
        for change in changes:
            command.alter_configs.changes.append(
                self._config_change_to_proto(resource_type, change)
            )
        response = await self._commands.execute(
            command, timeout_ms, wait_for_brokers=not validate_only
        )
        if not validate_only:
            with contextlib.suppress(ProtocolError):
                await self._cache.wait_offset(response.offset, LOCAL_METADATA_WAIT_MS)

    def _config_change_to_proto(self, resource_type: str, change: ConfigChange) -> pb.ConfigChange:
        value = change.value or ""
        # Check the size first, because a long value takes long to parse.
        check_config_sizes({change.key: value})
        # Count this work, so that a long request yields to the event loop.
        pause(1 + len(value) // 256)
        spec = _CONFIG_SPECS_BY_RESOURCE_TYPE.get(resource_type, {}).get(change.key)
        if spec is not None and change.operation is ConfigOperation.SET:
            value = spec.canonical(value)
        validate_config_change(resource_type, change.key, value, change.operation)
        match change.operation:
            case ConfigOperation.SET:
                return pb.ConfigChange(key=change.key, value=value)
            case ConfigOperation.DELETE:
                return pb.ConfigChange(key=change.key)
            case _:
                return pb.ConfigChange(
                    key=change.key,
                    value=value,
                    operation=_OPERATIONS[change.operation],
                    list_default=self._default_of_list_setting(resource_type, change.key),
                )

    def _default_of_list_setting(self, resource_type: str, key: str) -> str:
        """Return the list that APPEND or SUBTRACT starts from if the setting has no value yet.

        That is the list in the node's settings file, or else the built-in default.
        """
        for config in TOPIC_CONFIGS.values():
            if (resource_type, key) in ((TOPIC, config.name), (BROKER, config.broker_setting)):
                return self._topic_defaults.get(config.name, config.default)
        return ""


class FeatureAdmin:
    """Changes the levels of features on behalf of this broker's clients.

    `update` returns once every live broker has applied the levels, or at the timeout.
    """

    def __init__(self, commands: CommandSender, cache: MetadataCache) -> None:
        self._commands = commands
        self._cache = cache

    async def update(
        self, wanted: Sequence[tuple[str, int, bool]], *, validate_only: bool, timeout_ms: int
    ) -> None:
        """Apply all changes, or none. Each is (name, level, whether it is a downgrade).

        Raises INVALID_UPDATE_VERSION, INVALID_REQUEST or REQUEST_TIMED_OUT.
        """
        self._check_dependent_features(wanted)
        for name, level, _ in wanted:
            if CONSTANT_FEATURE_LEVELS.get(name, level) != level:
                raise ProtocolError(
                    ErrorCode.INVALID_UPDATE_VERSION,
                    f"{name} is always {CONSTANT_FEATURE_LEVELS[name]} and cannot be set to "
                    f"{level}",
                )
        command = pb.Command(
            update_features=pb.UpdateFeatures(
                updates=[
                    pb.FeatureUpdate(name=name, level=level, downgrade=downgrade)
                    for name, level, downgrade in paced(wanted)
                    if name not in DEPENDENT_FEATURES and name not in CONSTANT_FEATURE_LEVELS
                ],
                validate_only=validate_only,
            )
        )
        response = await self._commands.execute(
            command, timeout_ms, wait_for_brokers=not validate_only
        )
        if not validate_only:
            with contextlib.suppress(ProtocolError):
                await self._cache.wait_offset(response.offset, LOCAL_METADATA_WAIT_MS)

    def _check_dependent_features(self, updates: Sequence[tuple[str, int, bool]]) -> None:
        """Reject a requested level of a dependent feature if it contradicts `metadata.version`.

        The level of a dependent feature, such as share.version, is derived from `metadata.version`
        and cannot be set. A request to upgrade to a level below the derived one is accepted,
        because Kafka's tool asks for share.version 1 when it upgrades to release 4.2.
        """
        requested_levels = {name: level for name, level, _ in updates}
        downgraded = {name for name, _, downgrade in updates if downgrade}
        for name, level in dependent_levels(
            {**self._cache.state.features, **requested_levels}
        ).items():
            lowest = level if name in downgraded else min(level, 1)
            if not lowest <= requested_levels.get(name, level) <= level:
                remedy = "" if level else ": run 'ottla upgrade finalize'"
                raise ProtocolError(
                    ErrorCode.INVALID_UPDATE_VERSION,
                    f"{name} cannot be set to {requested_levels[name]}. It is 0 below "
                    f"{METADATA_VERSION_FEATURE} 26 and {DEPENDENT_FEATURES[name]} from then "
                    f"on{remedy}",
                )


class QuotaAdmin:
    """Changes quotas on behalf of this broker's clients.

    `alter` returns once every live broker has applied the change, or at the timeout.
    """

    def __init__(self, commands: CommandSender, cache: MetadataCache) -> None:
        self._commands = commands
        self._cache = cache

    async def alter(
        self,
        wanted: Sequence[tuple[QuotaEntity, QuotaChanges]],
        *,
        validate_only: bool,
        timeout_ms: int,
    ) -> list[tuple[ErrorCode, str | None]]:
        """Change quotas, and return (code, message) for each entity, in order.

        May raise REQUEST_TIMED_OUT.
        """
        command = pb.Command(alter_quotas=pb.AlterQuotas(validate_only=validate_only))
        # Add the entities one by one. A protobuf constructor would copy all of them in one call,
        # and block the event loop meanwhile.
        for entity, changes in wanted:
            command.alter_quotas.entities.add(
                entity=quota_entity_message(entity),
                changes=[
                    pb.QuotaChange(key=key, value=value) for key, value in paced(changes.items())
                ],
            )
        response = await self._commands.execute(
            command, timeout_ms, wait_for_brokers=not validate_only
        )
        if not validate_only:
            with contextlib.suppress(ProtocolError):
                await self._cache.wait_offset(response.offset, LOCAL_METADATA_WAIT_MS)
        return [
            (ErrorCode(result.error_code), result.message or None)
            for result in response.result.quotas
        ]
