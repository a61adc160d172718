"""The broker's settings for streams groups. They are a part of `GroupSettings`."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from typing import NamedTuple

from ottla.core.configs import group_configs
from ottla.core.configs.broker_configs import ASSIGNMENT_INTERVAL_CONFIGS
from ottla.core.configs.config_spec import INT_MAX, split_list
from storage.process.setting_fields import run_time_setting, setting


class StreamsGroupSettings(NamedTuple):
    """The values of the settings that apply to one streams group."""

    session_timeout_ms: int
    heartbeat_interval_ms: int
    assignment_interval_ms: int
    initial_rebalance_delay_ms: int
    standby_replicas: int
    zone_tags: tuple[str, ...]
    max_size: int


@dataclass(frozen=True, slots=True)
class StreamsSettings:
    """Streams groups."""

    streams_session_timeout_ms: int = setting(
        "group.streams.session.timeout.ms",
        45_000,
        "A streams group removes a member that sends no heartbeat for this time. A group may have"
        " its own value.",
        minimum=1,
        maximum=INT_MAX,
    )
    streams_min_session_timeout_ms: int = setting(
        "group.streams.min.session.timeout.ms",
        45_000,
        "The shortest session timeout that a streams group may have as its own.",
        minimum=1,
        maximum=INT_MAX,
    )
    streams_max_session_timeout_ms: int = setting(
        "group.streams.max.session.timeout.ms",
        60_000,
        "The longest session timeout that a streams group may have as its own.",
        minimum=1,
        maximum=INT_MAX,
    )
    streams_heartbeat_interval_ms: int = setting(
        "group.streams.heartbeat.interval.ms",
        5_000,
        "How often the members of a streams group send a heartbeat. A group may have its own "
        "value.",
        minimum=1,
        maximum=INT_MAX,
    )
    streams_min_heartbeat_interval_ms: int = setting(
        "group.streams.min.heartbeat.interval.ms",
        5_000,
        "The shortest heartbeat interval that a streams group may have as its own.",
        minimum=1,
        maximum=INT_MAX,
    )
    streams_max_heartbeat_interval_ms: int = setting(
        "group.streams.max.heartbeat.interval.ms",
        15_000,
        "The longest heartbeat interval that a streams group may have as its own.",
        minimum=1,
        maximum=INT_MAX,
    )
    streams_assignment_interval_ms: int = run_time_setting(ASSIGNMENT_INTERVAL_CONFIGS["streams"])
    streams_min_assignment_interval_ms: int = setting(
        "group.streams.min.assignment.interval.ms",
        0,
        "The shortest assignment interval that can be set for a streams group at run time.",
        minimum=0,
        maximum=INT_MAX,
    )
    streams_max_assignment_interval_ms: int = setting(
        "group.streams.max.assignment.interval.ms",
        15_000,
        "The longest assignment interval that can be set for a streams group at run time.",
        minimum=0,
        maximum=INT_MAX,
    )
    streams_initial_rebalance_delay_ms: int = setting(
        "group.streams.initial.rebalance.delay.ms",
        3_000,
        "How long an empty streams group waits for more members before it assigns tasks. A group "
        "may have its own value.",
        minimum=0,
        maximum=INT_MAX,
    )
    streams_num_standby_replicas: int = setting(
        "group.streams.num.standby.replicas",
        0,
        "The number of standby copies of each task with state. A group may have its own value.",
        minimum=0,
        maximum=INT_MAX,
    )
    streams_max_standby_replicas: int = setting(
        "group.streams.max.standby.replicas",
        2,
        "The most standby copies that a streams group may ask for.",
        minimum=0,
        maximum=INT_MAX,
    )
    streams_rack_aware_assignment_tags: tuple[str, ...] = setting(
        "group.streams.rack.aware.assignment.tags",
        (),
        "The client tags that name the zone of an instance. Standby copies are placed in other "
        "zones. A group may have its own value.",
    )
    streams_max_size: int = setting(
        "group.streams.max.size",
        INT_MAX,
        "The most members that one streams group may have.",
        minimum=1,
        maximum=INT_MAX,
    )

    def streams_group_settings(self, configs: Mapping[str, str]) -> StreamsGroupSettings:
        """Return the settings of one group, with its overrides from `configs` applied.

        Each override is clamped to this broker's minimum and maximum.
        """

        def clamped_value(name: str, default: int, least: int = 0, most: int = INT_MAX) -> int:
            return max(least, min(int(configs[name]), most)) if name in configs else default

        tags = configs.get(group_configs.STREAMS_RACK_AWARE_ASSIGNMENT_TAGS)
        return StreamsGroupSettings(
            clamped_value(
                group_configs.STREAMS_SESSION_TIMEOUT_MS,
                self.streams_session_timeout_ms,
                self.streams_min_session_timeout_ms,
                self.streams_max_session_timeout_ms,
            ),
            clamped_value(
                group_configs.STREAMS_HEARTBEAT_INTERVAL_MS,
                self.streams_heartbeat_interval_ms,
                self.streams_min_heartbeat_interval_ms,
                self.streams_max_heartbeat_interval_ms,
            ),
            clamped_value(
                group_configs.STREAMS_ASSIGNMENT_INTERVAL_MS,
                self.streams_assignment_interval_ms,
                self.streams_min_assignment_interval_ms,
                self.streams_max_assignment_interval_ms,
            ),
            clamped_value(
                group_configs.STREAMS_INITIAL_REBALANCE_DELAY_MS,
                self.streams_initial_rebalance_delay_ms,
            ),
            clamped_value(
                group_configs.STREAMS_NUM_STANDBY_REPLICAS,
                self.streams_num_standby_replicas,
                most=self.streams_max_standby_replicas,
            ),
            self.streams_rack_aware_assignment_tags if tags is None else tuple(split_list(tags)),
            self.streams_max_size,
        )
