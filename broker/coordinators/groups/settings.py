"""The settings of the group coordinator."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, replace
from typing import Final

from broker.coordinators.groups.streams_settings import StreamsSettings
from ottla.core.configs.broker_configs import ASSIGNMENT_INTERVAL_CONFIGS
from ottla.core.configs.config_spec import INT_MAX
from ottla.core.configs.group_configs import (
    ASSIGNMENT_INTERVAL_MS,
    HEARTBEAT_INTERVAL_MS,
    SESSION_TIMEOUT_MS,
    SHARE_ASSIGNMENT_INTERVAL_MS,
    SHARE_HEARTBEAT_INTERVAL_MS,
    SHARE_SESSION_TIMEOUT_MS,
)
from storage.process.setting_fields import run_time_setting, setting

IDLE_LIMIT_SETTING: Final = "ottla.offsets.idle.max.entries"
IDLE_MS: Final = 7 * 86_400_000
"""A group is idle after this time without a member or a commit. It is Kafka's default retention."""


@dataclass(frozen=True, slots=True)
class GroupSettings(StreamsSettings):
    """Consumer groups and their committed offsets."""

    protocols: tuple[str, ...] = setting(
        "group.coordinator.rebalance.protocols",
        ("classic", "consumer", "streams"),
        "The protocols that groups may use. Without consumer or streams, the broker refuses their "
        "requests. The list must have classic. Share groups are always on.",
    )
    initial_rebalance_delay_ms: int = setting(
        "group.initial.rebalance.delay.ms",
        3_000,
        "How long an empty group waits for more members after the first one has joined.",
        minimum=0,
    )
    min_session_timeout_ms: int = setting(
        "group.min.session.timeout.ms",
        6_000,
        "The shortest session timeout that a member of a classic group may ask for.",
        minimum=0,
    )
    max_session_timeout_ms: int = setting(
        "group.max.session.timeout.ms",
        1_800_000,
        "The longest session timeout that a member of a classic group may ask for.",
        minimum=1,
    )
    max_size: int = setting(
        "group.max.size",
        INT_MAX,
        "The most members that one classic group may have.",
        minimum=1,
        maximum=INT_MAX,
    )
    consumer_session_timeout_ms: int = setting(
        "group.consumer.session.timeout.ms",
        45_000,
        "A member of a consumer group that sends no heartbeat for this time leaves the group. A "
        "group may have its own value.",
        minimum=1,
        maximum=INT_MAX,
    )
    consumer_min_session_timeout_ms: int = setting(
        "group.consumer.min.session.timeout.ms",
        45_000,
        "The shortest session timeout that a consumer group may have as its own.",
        minimum=1,
    )
    consumer_max_session_timeout_ms: int = setting(
        "group.consumer.max.session.timeout.ms",
        60_000,
        "The longest session timeout that a consumer group may have as its own.",
        minimum=1,
    )
    consumer_heartbeat_interval_ms: int = setting(
        "group.consumer.heartbeat.interval.ms",
        5_000,
        "How often the members of a consumer group send a heartbeat. A group may have its own "
        "value.",
        minimum=1,
        maximum=INT_MAX,
    )
    consumer_min_heartbeat_interval_ms: int = setting(
        "group.consumer.min.heartbeat.interval.ms",
        5_000,
        "The shortest heartbeat interval that a consumer group may have as its own.",
        minimum=1,
    )
    consumer_max_heartbeat_interval_ms: int = setting(
        "group.consumer.max.heartbeat.interval.ms",
        15_000,
        "The longest heartbeat interval that a consumer group may have as its own.",
        minimum=1,
    )
    consumer_regex_refresh_interval_ms: int = setting(
        "group.consumer.regex.refresh.interval.ms",
        600_000,
        "How often a consumer group evaluates its regular expressions again, with the rights of "
        "the member that sends the next heartbeat. A change of topics or ACLs has this effect at "
        "once.",
        minimum=10_000,
        maximum=INT_MAX,
    )
    consumer_max_size: int = setting(
        "group.consumer.max.size",
        INT_MAX,
        "The most members that one consumer group may have.",
        minimum=1,
    )
    consumer_assignment_interval_ms: int = run_time_setting(ASSIGNMENT_INTERVAL_CONFIGS["consumer"])
    consumer_min_assignment_interval_ms: int = setting(
        "group.consumer.min.assignment.interval.ms",
        0,
        "The shortest assignment interval that can be set for a consumer group at run time.",
        minimum=0,
    )
    consumer_max_assignment_interval_ms: int = setting(
        "group.consumer.max.assignment.interval.ms",
        15_000,
        "The longest assignment interval that can be set for a consumer group at run time.",
        minimum=0,
    )
    consumer_assignors: tuple[str, ...] = setting(
        "group.consumer.assignors",
        ("uniform", "range"),
        "The assignors that members of a consumer group may ask for. The first is the default.",
        choices=("uniform", "range"),
    )
    consumer_migration_policy: str = setting(
        "group.consumer.migration.policy",
        "bidirectional",
        "Whether a group with members may change from the classic to the consumer protocol "
        "(upgrade), back (downgrade), or both.",
        choices=("bidirectional", "upgrade", "downgrade", "disabled"),
    )
    share_session_timeout_ms: int = setting(
        "group.share.session.timeout.ms",
        45_000,
        "A member of a share group that sends no heartbeat for this time leaves the group. A "
        "group may have its own value.",
        minimum=1,
        maximum=INT_MAX,
    )
    share_min_session_timeout_ms: int = setting(
        "group.share.min.session.timeout.ms",
        45_000,
        "The shortest session timeout that a share group may have as its own.",
        minimum=1,
    )
    share_max_session_timeout_ms: int = setting(
        "group.share.max.session.timeout.ms",
        60_000,
        "The longest session timeout that a share group may have as its own.",
        minimum=1,
    )
    share_heartbeat_interval_ms: int = setting(
        "group.share.heartbeat.interval.ms",
        5_000,
        "How often the members of a share group send a heartbeat. A group may have its own value.",
        minimum=1,
        maximum=INT_MAX,
    )
    share_min_heartbeat_interval_ms: int = setting(
        "group.share.min.heartbeat.interval.ms",
        5_000,
        "The shortest heartbeat interval that a share group may have as its own.",
        minimum=1,
    )
    share_max_heartbeat_interval_ms: int = setting(
        "group.share.max.heartbeat.interval.ms",
        15_000,
        "The longest heartbeat interval that a share group may have as its own.",
        minimum=1,
    )
    share_max_size: int = setting(
        "group.share.max.size",
        200,
        "The most members that one share group may have.",
        minimum=1,
        maximum=1_000,
    )
    share_assignment_interval_ms: int = run_time_setting(ASSIGNMENT_INTERVAL_CONFIGS["share"])
    share_min_assignment_interval_ms: int = setting(
        "group.share.min.assignment.interval.ms",
        0,
        "The shortest assignment interval that can be set for a share group at run time.",
        minimum=0,
    )
    share_max_assignment_interval_ms: int = setting(
        "group.share.max.assignment.interval.ms",
        15_000,
        "The longest assignment interval that can be set for a share group at run time.",
        minimum=0,
    )
    share_assignor: str = setting(
        "group.share.assignors", "simple", "The assignor of share groups.", choices=("simple",)
    )
    offsets_retention_minutes: int | None = setting(
        "offsets.retention.minutes",
        None,
        "How long committed offsets are kept after their group has lost its last member. If it is "
        f"not set, they are kept as long as their topic, up to {IDLE_LIMIT_SETTING}.",
        minimum=1,
    )
    idle_offsets_max: int = setting(
        IDLE_LIMIT_SETTING,
        100_000,
        "The most offsets that a broker keeps for groups that have had no member and no commit for "
        "seven days. Above it, the groups that were used most briefly are deleted. It has no "
        "effect if offsets.retention.minutes is set.",
        minimum=1,
    )
    offsets_retention_check_interval_ms: int = setting(
        "offsets.retention.check.interval.ms",
        600_000,
        "How often the broker looks for committed offsets to delete.",
        minimum=1,
    )
    offset_metadata_max_bytes: int = setting(
        "offset.metadata.max.bytes",
        4_096,
        "The longest note that a client may commit with an offset. As in Kafka, characters are "
        "counted.",
        minimum=0,
    )
    offsets_topic_num_partitions: int = setting(
        "offsets.topic.num.partitions",
        50,
        "How many partitions __consumer_offsets gets. Their number never changes.",
        minimum=1,
    )
    offsets_topic_replication_factor: int = setting(
        "offsets.topic.replication.factor",
        3,
        "How many replicas each partition of __consumer_offsets gets.",
        minimum=1,
        maximum=32767,
    )
    commit_timeout_ms: int = 5_000
    """offsets.commit.timeout.ms: how long a response waits for the high watermark."""
    record_bytes_max: int = 64 * 1024 * 1024
    """The most bytes of subscriptions and assignments in one record. The coordinator lowers it to
    what __consumer_offsets accepts (runtime/topic_settings.py)."""

    def of_group(self, configs: Mapping[str, str]) -> GroupSettings:
        """Return these settings with one group's overrides from `configs` applied.

        ottla/core/configs/group_configs.py defines the overrides.
        """
        if not configs:
            return self
        session_ms = int(configs.get(SESSION_TIMEOUT_MS, self.consumer_session_timeout_ms))
        heartbeat_ms = int(configs.get(HEARTBEAT_INTERVAL_MS, self.consumer_heartbeat_interval_ms))

        def clamped_value(name: str, default: int, low: int, high: int) -> int:
            return min(max(int(configs[name]), low), high) if name in configs else default

        return replace(
            self,
            consumer_session_timeout_ms=session_ms,
            consumer_heartbeat_interval_ms=heartbeat_ms,
            consumer_assignment_interval_ms=clamped_value(
                ASSIGNMENT_INTERVAL_MS,
                self.consumer_assignment_interval_ms,
                self.consumer_min_assignment_interval_ms,
                self.consumer_max_assignment_interval_ms,
            ),
            share_assignment_interval_ms=clamped_value(
                SHARE_ASSIGNMENT_INTERVAL_MS,
                self.share_assignment_interval_ms,
                self.share_min_assignment_interval_ms,
                self.share_max_assignment_interval_ms,
            ),
            share_session_timeout_ms=clamped_value(
                SHARE_SESSION_TIMEOUT_MS,
                self.share_session_timeout_ms,
                self.share_min_session_timeout_ms,
                self.share_max_session_timeout_ms,
            ),
            share_heartbeat_interval_ms=clamped_value(
                SHARE_HEARTBEAT_INTERVAL_MS,
                self.share_heartbeat_interval_ms,
                self.share_min_heartbeat_interval_ms,
                self.share_max_heartbeat_interval_ms,
            ),
        )

    def allows(self, protocol: str) -> bool:
        """Whether `protocols` contains `protocol`. As in Kafka, letter case does not matter."""
        return protocol in map(str.lower, self.protocols)

    @property
    def offsets_retention_ms(self) -> int | None:
        """The retention of offsets, or None if they do not expire."""
        minutes = self.offsets_retention_minutes
        return None if minutes is None else minutes * 60_000

    @property
    def may_upgrade(self) -> bool:
        """Whether a group with members of the classic protocol may become a consumer group."""
        return self.consumer_migration_policy in ("upgrade", "bidirectional")

    @property
    def may_downgrade(self) -> bool:
        """Whether a consumer group that has only classic members may become a classic group."""
        return self.consumer_migration_policy in ("downgrade", "bidirectional")
