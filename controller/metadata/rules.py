"""The levels of metadata.version: what each release decides and writes differently.

A *level* is a value of `metadata.version`, and the *finalized* level is the one that the cluster
uses.

The metadata log contains commands, not their effects. Every controller *decides* each command,
which means that it computes the effect, and does so again when it reads its log after a restart.
All of them must reach the same state, also while two releases run side by side. A release therefore
behaves as the finalized level prescribes, even if it supports a higher level. `Level`
(ottla/core/levels.py) names the features of each level.

A new cluster begins at the latest level. An existing one keeps its level until somebody finalizes a
higher one with UpdateFeatures. The active controller proposes that only while every node supports
the level (upgrades.py). A level cannot be lowered, because the log may contain commands that older
releases decide differently.

Brokers serve only from `Level.SERVING_MIN` on, so a new active controller raises a lower level to
that one. The decisions keep their rules for lower levels, because the log may have such commands.

**How a release adds a level.** Raise `Level.LATEST` by one; Kafka's tools name each number. Give
each new feature a name in `Level`. Wherever a decision changes, or a new record, field, internal
topic or message between nodes is written, compare `finalized_level(state)` with that name and keep
the old way below it. Add the decisions of the previous level to
tests/unit/controller/test_first_release.py. Raise the version in the file `voter.mark`
(quorum/bootstrap.py), so that an earlier release refuses to start before it changes anything on the
disk.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from controller.metadata.state import (
    BROKER,
    GROUP,
    INTERNAL_TOPICS,
    SHARE_STATE_TOPIC,
    TOPIC,
    ClusterState,
)
from ottla.core.configs.broker_configs import (
    ASSIGNMENT_INTERVAL_CONFIGS,
    CORDONED_LOG_DIRS,
    DEFAULT_ONLY_BROKER_CONFIGS,
    DEMOTED,
    DRAINED,
    HEALING_CONFIGS,
    THROTTLE_RATE_CONFIGS,
    TOPIC_POLICY_CONFIGS,
)
from ottla.core.configs.config_spec import split_list
from ottla.core.configs.group_configs import (
    ASSIGNMENT_INTERVAL_MS,
    GROUP_CONFIGS,
    HEARTBEAT_INTERVAL_MS,
    SESSION_TIMEOUT_MS,
    SHARE_ASSIGNMENT_INTERVAL_MS,
)
from ottla.core.configs.topic_configs import TOPIC_SETTINGS, is_tiered
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.levels import Level

METADATA_VERSION_FEATURE: Final = "metadata.version"
LEVEL_MIN: Final = 7
"""The lowest level that clients see. No cluster of Ottla is below `Level.FIRST`."""

_LEVEL_BY_TOPIC_SETTING: Final[Mapping[tuple[str, str], int]] = {
    (kind, name): setting.level
    for setting in TOPIC_SETTINGS.values()
    for kind, name in ((TOPIC, setting.spec.name), (BROKER, setting.spec.broker_setting))
    if name is not None
}
"""The levels of topic settings and of their defaults. The tables below have all other settings."""
_PER_IP_OVERRIDES_SETTING: Final = "max.connections.per.ip.overrides"
_KAFKA_SETTINGS_LEVEL_KEYS: Final[Mapping[str, frozenset[str]]] = {
    BROKER: frozenset(
        {
            "errors.deadletterqueue.auto.create.topics.enable",
            "errors.deadletterqueue.topic.name.prefix",
            _PER_IP_OVERRIDES_SETTING,
            *DEFAULT_ONLY_BROKER_CONFIGS,
        }
    ),
    GROUP: frozenset(GROUP_CONFIGS) - {SESSION_TIMEOUT_MS, HEARTBEAT_INTERVAL_MS},
}
"""The settings that need `Level.KAFKA_SETTINGS`, by the kind of resource."""
_LEVEL_BY_RUN_TIME_SETTING: Final[Mapping[str, int]] = {
    DEMOTED.name: Level.DEMOTED_BROKERS,
    CORDONED_LOG_DIRS.name: Level.CORDONED_DIRECTORIES,
    **{config.name: Level.HEALING for config in (DRAINED, *HEALING_CONFIGS)},
    **{config.name: Level.ASSIGNMENT_INTERVALS for config in ASSIGNMENT_INTERVAL_CONFIGS.values()},
    **{config.name: Level.TOPIC_POLICY for config in TOPIC_POLICY_CONFIGS},
}
"""The level that each broker setting needs, for the run-time settings that were added after the
first release.
"""
_ASSIGNMENT_INTERVAL_SETTINGS: Final = frozenset(
    {ASSIGNMENT_INTERVAL_MS, SHARE_ASSIGNMENT_INTERVAL_MS}
)
_CLEANUP_POLICY_SETTINGS: Final = frozenset({"cleanup.policy", "log.cleanup.policy"})
REPLICATED_DEFAULTS_FEATURE: Final = "ottla.replicated.defaults"
"""A feature flag of clusters that were created at level 32 or later. Clients neither see nor change
the flag.
"""


def replicates_by_default(state: ClusterState) -> bool:
    """Return whether the cluster derives default.replication.factor and min.insync.replicas where
    they are not set. In a cluster that was created below level 32, both default to 1.
    """
    return REPLICATED_DEFAULTS_FEATURE in state.features


def finalized_level(state: ClusterState) -> int:
    """Return the finalized level, which determines how commands are decided."""
    return state.features.get(METADATA_VERSION_FEATURE, Level.FIRST)


def is_internal_topic(state: ClusterState, name: str) -> bool:
    """Return whether a new topic of this name belongs to a coordinator."""
    return name in INTERNAL_TOPICS and (
        name != SHARE_STATE_TOPIC or finalized_level(state) >= Level.SHARE_GROUPS
    )


def level_too_low_message(state: ClusterState, level: int, subject: str) -> str | None:
    """Return an error message if the cluster is below `level`, or else None.

    `subject` begins the message, and ends with "needs" or "need".
    """
    if finalized_level(state) >= level:
        return None
    return (
        f"{subject} {METADATA_VERSION_FEATURE} {level}, and the cluster has "
        f"{finalized_level(state)}: run 'ottla upgrade finalize' first"
    )


def check_level_for_access_control(state: ClusterState) -> None:
    """Raise UNSUPPORTED_VERSION if the cluster's level is too low for users, access control entries
    and tokens.
    """
    subject = "users, access control entries and tokens need"
    if fault := level_too_low_message(state, Level.ACCESS_CONTROL, subject):
        raise ProtocolError(ErrorCode.UNSUPPORTED_VERSION, fault)


def newer_settings_fault(state: ClusterState, kind: str, values: Mapping[str, str]) -> str | None:
    """Return a message about the first setting that needs a higher level than the cluster has.

    Returns None if there is no such setting.
    """
    for name, value in values.items():
        fault = level_too_low_message(
            state, _required_level_of_setting(kind, name, value), f"{name} = '{value}' needs"
        )
        if fault is not None:
            return fault
    return None


def _required_level_of_setting(kind: str, name: str, value: str) -> int:
    """Return the first level that accepts this value of a setting."""
    return max(_required_level_of_name(kind, name), _required_level_of_value(name, value))


def _required_level_of_name(kind: str, name: str) -> int:
    """Return the first level that knows a setting."""
    if name in _LEVEL_BY_RUN_TIME_SETTING:
        return _LEVEL_BY_RUN_TIME_SETTING[name]
    if name in _KAFKA_SETTINGS_LEVEL_KEYS.get(kind, ()):
        return Level.KAFKA_SETTINGS
    return _LEVEL_BY_TOPIC_SETTING.get((kind, name), Level.FIRST)


def _required_level_of_value(name: str, value: str) -> int:
    """Return the level that this value needs, which can be later than the level of its setting."""
    if name in _ASSIGNMENT_INTERVAL_SETTINGS and value.strip() != GROUP_CONFIGS[name].default:
        return Level.ASSIGNMENT_INTERVALS
    if any(name == rate.name and rate.canonical(value) == "0" for rate in THROTTLE_RATE_CONFIGS):
        return Level.PAUSING_THROTTLES
    if is_tiered({name: value}):
        return Level.ARCHIVE
    if name == _PER_IP_OVERRIDES_SETTING and value.strip():
        return Level.ADDRESS_LIMITS
    if name in _CLEANUP_POLICY_SETTINGS and not split_list(value):
        return Level.KAFKA_SETTINGS
    return Level.FIRST
