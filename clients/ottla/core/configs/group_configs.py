"""The settings of a group: Kafka's names, types, defaults and meaning (4.4's GroupConfig).

The defaults of the isolation level and of dead letters are safer than Kafka's.

The cluster's metadata stores them, even before the group has members. A cluster may have narrower
bounds: its brokers read settings such as `group.share.min.session.timeout.ms` when they start.

A *fault* is the error message for an invalid value.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Final

from ottla.core.configs.config_spec import (
    LONG_MAX,
    ConfigSpec,
    ConfigType,
    boolean_config,
    choice_config,
    int_config,
    shown,
)
from ottla.core.identifiers import topic_name_fault

SESSION_TIMEOUT_MS: Final = "consumer.session.timeout.ms"
HEARTBEAT_INTERVAL_MS: Final = "consumer.heartbeat.interval.ms"
ASSIGNMENT_INTERVAL_MS: Final = "consumer.assignment.interval.ms"
SHARE_ASSIGNMENT_INTERVAL_MS: Final = "share.assignment.interval.ms"
SHARE_SESSION_TIMEOUT_MS: Final = "share.session.timeout.ms"
SHARE_HEARTBEAT_INTERVAL_MS: Final = "share.heartbeat.interval.ms"
SHARE_RECORD_LOCK_DURATION_MS: Final = "share.record.lock.duration.ms"
SHARE_DELIVERY_COUNT_LIMIT: Final = "share.delivery.count.limit"
SHARE_PARTITION_MAX_RECORD_LOCKS: Final = "share.partition.max.record.locks"
SHARE_AUTO_OFFSET_RESET: Final = "share.auto.offset.reset"
SHARE_ISOLATION_LEVEL: Final = "share.isolation.level"
SHARE_RENEW_ACKNOWLEDGE_ENABLE: Final = "share.renew.acknowledge.enable"
STREAMS_SESSION_TIMEOUT_MS: Final = "streams.session.timeout.ms"
STREAMS_HEARTBEAT_INTERVAL_MS: Final = "streams.heartbeat.interval.ms"
STREAMS_ASSIGNMENT_INTERVAL_MS: Final = "streams.assignment.interval.ms"
STREAMS_NUM_STANDBY_REPLICAS: Final = "streams.num.standby.replicas"
STREAMS_INITIAL_REBALANCE_DELAY_MS: Final = "streams.initial.rebalance.delay.ms"
STREAMS_RACK_AWARE_ASSIGNMENT_TAGS: Final = "streams.rack.aware.assignment.tags"
STREAMS_ASSIGNOR_NAME: Final = "streams.assignor.name"
DEAD_LETTER_TOPIC_NAME: Final = "errors.deadletterqueue.topic.name"
DEAD_LETTER_COPY_RECORD_ENABLE: Final = "errors.deadletterqueue.copy.record.enable"

DEAD_LETTER_TOPIC_SETTINGS: Final[Mapping[str, str]] = {
    "errors.deadletterqueue.group.enable": "true",
    "cleanup.policy": "delete",
    "retention.ms": "-1",
    "retention.bytes": "-1",
    "message.timestamp.type": "CreateTime",
    "max.message.bytes": str(8 * 2**20),
}
"""The settings with which the dead letter topic of a share group is created.

No default of the cluster may delete a letter. A letter is not compressed, so it can exceed the size
limit of its record's topic.
"""

_GROUP_TYPES: Final = ("consumer", "share", "streams")
_RESET_BY_DURATION_PATTERN: Final = (
    r"by_duration:(?ai:\+?P(?=.)(?:(\d{1,19})D)?"
    r"(?:T(?=.)(?:(\d{1,19})H)?(?:(\d{1,19})M)?(?:(\d{1,19})(?:[.,](\d{0,9}))?S)?)?)"
)
"""ISO 8601 as java.time.Duration reads it (PnDTnHnMn.nS), but without negative parts."""


def reset_duration_ms(value: str) -> int | None:
    """Return the duration in a value such as `by_duration:PT1H`, or None for other text.

    The result is at most LONG_MAX.
    """
    duration_match = re.fullmatch(_RESET_BY_DURATION_PATTERN, value)
    if duration_match is None:
        return None
    *whole_units, fraction = duration_match.groups("0")
    days, hours, minutes, seconds = map(int, whole_units)
    seconds += ((days * 24 + hours) * 60 + minutes) * 60
    return min(seconds * 1000 + int(fraction.ljust(3, "0")[:3]), LONG_MAX)


def _offset_reset_fault(value: str) -> str | None:
    is_valid = value in ("earliest", "latest") or reset_duration_ms(value) is not None
    return None if is_valid else f"'{shown(value)}' is not known"


def _dead_letter_topic_fault(value: str) -> str | None:
    if value.startswith("__"):
        return f"'{shown(value)}' starts with '__'"
    return topic_name_fault(value) if value else None


def _tags_fault(value: str) -> str | None:
    has_empty_tag = value.strip() and not all(tag.strip() for tag in value.split(","))
    return "a tag is empty" if has_empty_tag else None


def _int_group_config(
    name: str, default: int, documentation: str, *, minimum: int = 1
) -> ConfigSpec:
    """Declare an integer setting of groups.

    The broker setting `group.NAME` supplies its default.
    """
    return int_config(name, default, documentation, minimum=minimum, broker_setting=f"group.{name}")


_CONSUMER_CONFIGS: Final = (
    _int_group_config(
        SESSION_TIMEOUT_MS,
        45_000,
        "Silence after which a member of the consumer protocol is taken out of its group.",
    ),
    _int_group_config(
        HEARTBEAT_INTERVAL_MS,
        5_000,
        "Interval between the heartbeats of a member (consumer protocol).",
    ),
    _int_group_config(
        ASSIGNMENT_INTERVAL_MS,
        1_000,
        "Shortest time between two assignments of a consumer group. A small group never waits.",
        minimum=0,
    ),
)

_SHARE_CONFIGS: Final = (
    _int_group_config(
        SHARE_SESSION_TIMEOUT_MS, 45_000, "Silence after which a share group removes a member."
    ),
    _int_group_config(
        SHARE_HEARTBEAT_INTERVAL_MS,
        5_000,
        "Interval between the heartbeats of a member of a share group.",
    ),
    _int_group_config(
        SHARE_ASSIGNMENT_INTERVAL_MS,
        1_000,
        "Shortest time between two assignments of a share group. A small group never waits.",
        minimum=0,
    ),
    _int_group_config(
        SHARE_RECORD_LOCK_DURATION_MS,
        30_000,
        "Time that a member has to acknowledge a record before the record is delivered again.",
        minimum=1_000,
    ),
    _int_group_config(
        SHARE_DELIVERY_COUNT_LIMIT, 5, "The most deliveries of one record.", minimum=2
    ),
    _int_group_config(
        SHARE_PARTITION_MAX_RECORD_LOCKS,
        2_000,
        "The most records of one partition that are in flight for a share group.",
        minimum=100,
    ),
    ConfigSpec(
        SHARE_AUTO_OFFSET_RESET,
        ConfigType.STRING,
        "latest",
        "Where a share group starts in a partition that it has not read before.",
        None,
        "earliest, latest, or a duration in ISO 8601 such as by_duration:P1DT12H",
        _offset_reset_fault,
    ),
    choice_config(
        SHARE_ISOLATION_LEVEL,
        "read_committed",
        "With read_committed, a share group receives no records of open or aborted transactions.",
        ("read_committed", "read_uncommitted"),
    ),
    boolean_config(
        SHARE_RENEW_ACKNOWLEDGE_ENABLE,
        "Whether a member may renew its lock on a record.",
        default="true",
    ),
    ConfigSpec(
        DEAD_LETTER_TOPIC_NAME,
        ConfigType.STRING,
        "",
        "The dead letter topic of a share group, for rejected records and those past the delivery "
        "limit. If it is not set, the topic is dlq.GROUP. An empty name turns dead letters off.",
        None,
        "empty, or a topic name that does not start with two underscores",
        _dead_letter_topic_fault,
    ),
    boolean_config(
        DEAD_LETTER_COPY_RECORD_ENABLE,
        "Whether a dead letter has the key, value and headers of its record. With an authorizer, "
        "the default is shown as false, but a record is copied if all readers of the letters may "
        "read its topic.",
        default="true",
    ),
)

_STREAMS_CONFIGS: Final = (
    _int_group_config(
        STREAMS_SESSION_TIMEOUT_MS, 45_000, "Silence after which a streams group removes a member."
    ),
    _int_group_config(
        STREAMS_HEARTBEAT_INTERVAL_MS,
        5_000,
        "Interval between the heartbeats of a member of a streams group.",
    ),
    _int_group_config(
        STREAMS_ASSIGNMENT_INTERVAL_MS,
        1_000,
        "Shortest time between two assignments of a streams group.",
        minimum=0,
    ),
    _int_group_config(
        STREAMS_NUM_STANDBY_REPLICAS,
        0,
        "Number of standby tasks for each task with state.",
        minimum=0,
    ),
    _int_group_config(
        STREAMS_INITIAL_REBALANCE_DELAY_MS,
        3_000,
        "How long an empty streams group waits for more members before it assigns tasks.",
        minimum=0,
    ),
    ConfigSpec(
        STREAMS_RACK_AWARE_ASSIGNMENT_TAGS,
        ConfigType.LIST,
        "",
        "Client tags, such as a zone, in which a standby task should differ from its active task.",
        f"group.{STREAMS_RACK_AWARE_ASSIGNMENT_TAGS}",
        "a list of tag names, which may be empty",
        _tags_fault,
    ),
    choice_config(
        STREAMS_ASSIGNOR_NAME, "sticky", "The task assignor of a streams group.", ("sticky",)
    ),
)

_ALL_CONFIGS: Final = (*_CONSUMER_CONFIGS, *_SHARE_CONFIGS, *_STREAMS_CONFIGS)

GROUP_CONFIGS: Final[Mapping[str, ConfigSpec]] = {config.name: config for config in _ALL_CONFIGS}


def group_configs_fault(values: Mapping[str, str]) -> str | None:
    """Validate a group's settings and their combination. Return the first error, or None."""
    for name, value in values.items():
        config = GROUP_CONFIGS.get(name)
        fault = (
            f"Unknown group config name: {shown(name)}" if config is None else config.fault(value)
        )
        if fault is not None:
            return fault
    for kind in _GROUP_TYPES:
        session = values.get(f"{kind}.session.timeout.ms")
        heartbeat = values.get(f"{kind}.heartbeat.interval.ms")
        if session is not None and heartbeat is not None and int(heartbeat) >= int(session):
            return (
                f"{kind}.session.timeout.ms must be greater than {kind}.heartbeat.interval.ms: "
                f"with {session} and {heartbeat}, a member would be late at once"
            )
    return None
