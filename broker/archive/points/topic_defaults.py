"""Keeps the settings that a restored topic had from the defaults of its old cluster.

The backup stores the old cluster's defaults once for all topics. The new cluster may have another
default for a setting that controls which records are deleted or accepted, such as `retention.ms`.
The restored topic then gets the old value as a topic-level setting.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from broker.archive.notes import OperatorNotes
from ottla.core.configs.config_spec import split_list
from ottla.core.configs.topic_configs import (
    TOPIC_CONFIGS,
    TOPIC_SETTINGS,
    RestoreDefaultPolicy,
    is_tiered,
    topic_configs_fault,
)
from storage.generated.archive_pb2 import Topic

_CLEANUP_POLICY_SETTING: Final = "cleanup.policy"
_MIN_ISR_SETTING: Final = "min.insync.replicas"
_RETENTION_SETTINGS: Final = ("retention.ms", "retention.bytes")
_KEEP_OLD_DEFAULT_SETTINGS: Final = frozenset(
    name
    for name, setting in TOPIC_SETTINGS.items()
    if setting.restore is RestoreDefaultPolicy.KEEP_OLD_DEFAULT
)
BUILT_IN_DEFAULTS: Final = {
    name: setting.default for name, setting in TOPIC_CONFIGS.items() if setting.broker_setting
}


def restored_topic_settings(
    source: Topic,
    *,
    name: str,
    old: Mapping[str, str],
    new: Mapping[str, str],
    has_all_replicas: bool,
    notes: OperatorNotes,
) -> dict[str, str]:
    """Return the topic-level settings in the new cluster.

    `old` and `new` are the defaults of the two clusters. `old` lacks the defaults that are unknown.
    """
    configs, new = dict(source.settings), {**BUILT_IN_DEFAULTS, **new}
    policies = split_list(
        old.get(_CLEANUP_POLICY_SETTING, "compact" if source.is_compacted else "delete")
    )
    if source.is_compacted != ("compact" in policies):  # a tiered topic ignores that default
        policies = ["compact"] if source.is_compacted else [*set(policies) - {"compact"}]
    old = {**old, _CLEANUP_POLICY_SETTING: ",".join(policies)}
    deletes = "delete" in split_list(
        configs.get(_CLEANUP_POLICY_SETTING, old[_CLEANUP_POLICY_SETTING])
    )
    for key in sorted(BUILT_IN_DEFAULTS.keys() - configs.keys()):
        value = old.get(key, "-1" if deletes and key in _RETENTION_SETTINGS else new[key])
        if sorted(split_list(value)) == sorted(split_list(new[key])):
            continue
        is_kept = key in _KEEP_OLD_DEFAULT_SETTINGS or (
            key == _MIN_ISR_SETTING and has_all_replicas and int(value) > int(new[key])
        )
        if (
            key in _RETENTION_SETTINGS
            and is_tiered(configs)
            and topic_configs_fault(configs | {key: value})
        ):
            configs.pop(f"local.{key}", None)  # a local retention above the total one has no effect
        if not is_kept or topic_configs_fault(configs | {key: value}):
            notes.add(f"{key} was {value}, and is {new[key]} by the default here: {{}}.", name)
            continue
        configs[key] = value
        reason = "the default differs here" if key in old else "its old value is unknown"
        notes.add(f"{key} is set to {value or 'none'}, since {reason}: {{}}.", name)
    if not old.keys() >= BUILT_IN_DEFAULTS.keys():
        notes.add(
            "The point lacks the defaults of the old settings files. Check the retention and "
            "max.message.bytes of the topics, and change them with 'ottla config set'."
        )
    return configs
