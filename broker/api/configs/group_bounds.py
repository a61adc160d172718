"""Checks a group's settings against the minimums and maximums in this broker's settings file.

The controller cannot check these bounds, because its decisions must not depend on a node's settings
file.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from functools import cached_property
from typing import Any, Final

from broker.settings.declared import values
from ottla.core.configs import group_configs
from ottla.core.configs.config_changes import ConfigChange, ConfigOperation
from ottla.core.errors import ErrorCode, ProtocolError


def _min_max_setting_names(name: str) -> tuple[str, str]:
    """Return the names of the broker's settings for the minimum and the maximum of a group's
    setting.
    """
    kind, _, rest = name.partition(".")
    return f"group.{kind}.min.{rest}", f"group.{kind}.max.{rest}"


_BOUND_SETTINGS_BY_CONFIG: Final[Mapping[str, tuple[str | None, str]]] = {
    **{
        name: _min_max_setting_names(name)
        for name in (
            group_configs.SESSION_TIMEOUT_MS,
            group_configs.HEARTBEAT_INTERVAL_MS,
            group_configs.SHARE_SESSION_TIMEOUT_MS,
            group_configs.SHARE_HEARTBEAT_INTERVAL_MS,
            group_configs.SHARE_RECORD_LOCK_DURATION_MS,
            group_configs.SHARE_DELIVERY_COUNT_LIMIT,
            group_configs.SHARE_PARTITION_MAX_RECORD_LOCKS,
            group_configs.ASSIGNMENT_INTERVAL_MS,
            group_configs.SHARE_ASSIGNMENT_INTERVAL_MS,
            group_configs.STREAMS_SESSION_TIMEOUT_MS,
            group_configs.STREAMS_HEARTBEAT_INTERVAL_MS,
            group_configs.STREAMS_ASSIGNMENT_INTERVAL_MS,
        )
    },
    group_configs.STREAMS_NUM_STANDBY_REPLICAS: (None, "group.streams.max.standby.replicas"),
}
"""Maps a group's setting to the broker's settings that hold its inclusive bounds. A lower bound of
None means 0.
"""
_TIMEOUT_AND_HEARTBEAT_NAMES: Final = tuple(
    (f"{kind}.session.timeout.ms", f"{kind}.heartbeat.interval.ms")
    for kind in ("consumer", "share", "streams")
)


class GroupBounds:
    """Checks the changes of one request. `settings` holds the settings from this node's file."""

    def __init__(self, settings: object) -> None:
        self._settings = settings

    @cached_property
    def _values(self) -> Mapping[str, Any]:
        return values(self._settings)

    def check(self, changes: Sequence[ConfigChange], kept: Mapping[str, str]) -> None:
        """Raise INVALID_CONFIG if a change sets a value outside its bounds.

        Also raises INVALID_CONFIG if the session time-out would expire between two heartbeats.
        `kept` has the group's stored settings to which the changes apply. It is empty if the
        request replaces all settings.
        """
        new_settings = dict(kept)
        for change in changes:
            new_settings.pop(change.key, None)
            if change.operation is ConfigOperation.SET and change.key in _BOUND_SETTINGS_BY_CONFIG:
                config = group_configs.GROUP_CONFIGS[change.key]
                new_settings[change.key] = text = config.canonical(change.value or "")
                if config.fault(text) is not None:
                    return  # the value is malformed, and the controller reports that error
                self._check_value(change.key, int(text))
        for names in _TIMEOUT_AND_HEARTBEAT_NAMES:
            if any(change.key in names for change in changes):
                pair = {
                    name: new_settings.get(name, str(self._values[f"group.{name}"]))
                    for name in names
                }
                if (fault := group_configs.group_configs_fault(pair)) is not None:
                    raise ProtocolError(ErrorCode.INVALID_CONFIG, fault)

    def _check_value(self, name: str, value: int) -> None:
        """Raise INVALID_CONFIG if a value is outside its bounds.

        The message begins as Kafka's does, because programs match it.
        """
        min_setting, max_setting = _BOUND_SETTINGS_BY_CONFIG[name]
        low = 0 if min_setting is None else self._values[min_setting]
        high = self._values[max_setting]
        if not low <= value <= high:
            rule = (
                f"greater than or equal to {min_setting}"
                if value < low
                else f"less than or equal to {max_setting}"
            )
            raise ProtocolError(
                ErrorCode.INVALID_CONFIG,
                f"{name} must be {rule}; this broker allows values between {low} and {high}, not "
                f"{value}",
            )
