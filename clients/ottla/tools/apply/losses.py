"""Determines whether a change of settings can lose records, such as a shorter retention. `ottla
apply` requires `--allow-data-loss` for such a change. This module does no I/O.

It compares a topic's effective settings before and after the change. It therefore does not matter
whether a value is set on the topic, on a broker or for the whole cluster.
"""

from __future__ import annotations

import math
from collections.abc import Iterable, Iterator
from typing import Final, NamedTuple

from ottla.core.configs import topic_configs
from ottla.core.configs.config_spec import split_list
from ottla.core.text.units import setting_text
from ottla.tools.apply.model import BrokerDefaults, Settings

_RISKY_SETTING_VALUES: Final = (
    (topic_configs.REMOTE_STORAGE_ENABLE, "false", "records that only the archive has are removed"),
    (topic_configs.BACKUP_ENABLE, "false", "the backup ends"),
    (topic_configs.DELETION_PROTECTION, "false", "the protection against deletion ends"),
    ("unclean.leader.election.enable", "true", "an election can lose acknowledged records"),
)


class Layers(NamedTuple):
    """The two levels of settings that a file can change: a topic's, and the cluster's defaults."""

    topic: Settings
    cluster: Settings


def loss(before: Layers, after: Layers, brokers: Iterable[BrokerDefaults]) -> str | None:
    """Return a description of how the settings `after` can lose records that the settings `before`
    keep.

    Returns None if no records can be lost on any broker.
    """
    if before == after:
        return None
    reasons: list[str] = []
    for broker in brokers:
        reasons += _data_loss_reasons(
            _effective_settings(before, broker), _effective_settings(after, broker)
        )
    return ", and ".join(dict.fromkeys(reasons)) or None


def _effective_settings(layers: Layers, broker: BrokerDefaults) -> Settings:
    cluster = topic_configs.topic_defaults(layers.cluster)
    return topic_configs.effective_topic_configs(
        layers.topic, broker.run_time, cluster, broker.file
    )


def _data_loss_reasons(old: Settings, new: Settings) -> Iterator[str]:
    for name in ("retention.ms", "retention.bytes"):
        if _retention_limit(new, name) < _retention_limit(old, name):
            yield f"records beyond a retention of {setting_text(name, new[name])} are removed"
    timestamp_type, basis = "message.timestamp.type", topic_configs.RETENTION_BASIS
    if new[basis] == "timestamp" and _retention_limit(new, "retention.ms") < math.inf:
        if old[basis] != new[basis]:
            yield "records age from their timestamp alone, so old ones can be removed at once"
        elif old[timestamp_type] != new[timestamp_type] == "CreateTime":
            yield "new records age from their producer's timestamp, so they can be removed at once"
    if _has_cleanup_policy(new, "compact") and not _has_cleanup_policy(old, "compact"):
        yield "compaction removes all but the last record of each key"
    elif _has_cleanup_policy(new, "compact"):
        for name in ("min.compaction.lag.ms", "delete.retention.ms"):
            if int(new[name]) < int(old[name]):
                yield f"compaction removes records sooner with a lower {name}"
    yield from (
        reason for name, value, reason in _RISKY_SETTING_VALUES if old[name] != new[name] == value
    )


def _has_cleanup_policy(settings: Settings, policy: str) -> bool:
    return policy in split_list(settings["cleanup.policy"])


def _retention_limit(settings: Settings, name: str) -> float:
    limit = int(settings[name])
    return limit if limit >= 0 and _has_cleanup_policy(settings, "delete") else math.inf
