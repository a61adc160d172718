"""The broker's settings for delivering records to share groups, and for dead letter topics."""

from __future__ import annotations

from dataclasses import dataclass

from ottla.core.configs.broker_configs import DEAD_LETTER_AUTO_CREATE, DEAD_LETTER_TOPIC_PREFIX
from storage.process.setting_fields import run_time_setting, setting


@dataclass(frozen=True, slots=True)
class ShareSettings:
    """The broker's defaults for share groups, and the bounds of each group's own values."""

    lock_duration_ms: int = setting(
        "group.share.record.lock.duration.ms",
        30_000,
        "How long a member of a share group has to acknowledge a record before it is delivered "
        "again.",
        minimum=1_000,
        maximum=3_600_000,
    )
    lock_duration_ms_min: int = setting(
        "group.share.min.record.lock.duration.ms",
        15_000,
        "The lowest share.record.lock.duration.ms that a group may set.",
        minimum=1_000,
        maximum=30_000,
    )
    lock_duration_ms_max: int = setting(
        "group.share.max.record.lock.duration.ms",
        60_000,
        "The highest share.record.lock.duration.ms that a group may set.",
        minimum=30_000,
        maximum=3_600_000,
    )
    delivery_count_limit: int = setting(
        "group.share.delivery.count.limit",
        5,
        "How often a record is delivered to a share group at most.",
        minimum=2,
        maximum=10,
    )
    delivery_count_limit_min: int = setting(
        "group.share.min.delivery.count.limit",
        2,
        "The lowest share.delivery.count.limit that a group may set.",
        minimum=2,
        maximum=5,
    )
    delivery_count_limit_max: int = setting(
        "group.share.max.delivery.count.limit",
        10,
        "The highest share.delivery.count.limit that a group may set.",
        minimum=5,
        maximum=25,
    )
    record_locks: int = setting(
        "group.share.partition.max.record.locks",
        2_000,
        "How many records of a partition may be in flight for one share group: delivered, and not "
        "yet finished.",
        minimum=100,
        maximum=10_000,
    )
    record_locks_min: int = setting(
        "group.share.min.partition.max.record.locks",
        100,
        "The lowest share.partition.max.record.locks that a group may set.",
        minimum=100,
        maximum=2_000,
    )
    record_locks_max: int = setting(
        "group.share.max.partition.max.record.locks",
        4_000,
        "The highest share.partition.max.record.locks that a group may set.",
        minimum=2_000,
        maximum=10_000,
    )
    sessions_max: int = setting(
        "group.share.max.share.sessions",
        2_000,
        "How many share sessions the broker keeps. A member needs one on each broker from which "
        "it fetches.",
        minimum=1,
    )


@dataclass(frozen=True, slots=True)
class DeadLetterSettings:
    """Settings for the dead letter topics of share groups."""

    creates_topics: bool = run_time_setting(DEAD_LETTER_AUTO_CREATE)
    topic_prefix: str = run_time_setting(DEAD_LETTER_TOPIC_PREFIX)
