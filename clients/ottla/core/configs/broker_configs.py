"""The settings of brokers that can be changed while they run (KIP-226), and their allowed values.

The cluster's metadata stores the changed values, for one broker or as the default of all brokers.
This is the order of precedence:

    this broker  →  all brokers  →  the node's file or environment  →  the default

All other settings are read when a node starts. The settings here include the defaults of topics,
under the broker's names for them. Two of these, `unclean.leader.election.enable` and
`min.insync.replicas`, apply to the whole cluster, so no broker can have its own value.

*Healing* is the controller's automatic reassignment of replicas away from dead brokers and onto new
ones. A *fault* is the error message for an invalid value.
"""

from __future__ import annotations

import dataclasses
import posixpath
import re
from collections.abc import Iterable, Mapping
from typing import Final

from ottla.core.configs.config_spec import (
    INT_MAX,
    LONG_MAX,
    ConfigSpec,
    ConfigType,
    boolean_config,
    default_only_config,
    int_config,
    list_config,
    long_config,
    shown,
    split_list,
)
from ottla.core.configs.topic_configs import TOPIC_CONFIGS, topic_configs_fault, topic_defaults

_HOST_CONNECTION_LIMIT_PATTERN: Final = re.compile(
    r"(?:\[(?P<bracketed>[\w.:%-]+)\]|(?P<host>[\w.-]+|[\w.%-]*:[\w.%-]*:[\w.:%-]*))"
    r"\s*:\s*(?P<limit>\d{1,10})",
    re.ASCII,
)
_HOST_LIMIT_LENGTH_MAX: Final = 280


def limits_by_host(value: str) -> dict[str, int]:
    """Read ``host:limit,host:limit``. ValueError names the first entry that has another form.

    The limit follows the last colon, so an IPv6 address needs no brackets.
    """
    limits = {}
    for entry in filter(None, map(str.strip, value.split(","))):
        entry_match = (
            _HOST_CONNECTION_LIMIT_PATTERN.fullmatch(entry)
            if len(entry) <= _HOST_LIMIT_LENGTH_MAX
            else None
        )
        if entry_match is None or int(entry_match["limit"]) > INT_MAX:
            raise ValueError(f"'{shown(entry)}' is not a host with a number of connections")
        limits[entry_match["bracketed"] or entry_match["host"]] = int(entry_match["limit"])
    return limits


def _host_limits_fault(value: str) -> str | None:
    try:
        limits_by_host(value)
    except ValueError as error:
        return str(error)
    return None


LEADER_THROTTLED_RATE: Final = long_config(
    "leader.replication.throttled.rate",
    LONG_MAX,
    "The most bytes per second that a broker sends to followers that are not in sync, for all "
    "replicas in leader.replication.throttled.replicas together. 0 pauses them.",
    minimum=0,
)
FOLLOWER_THROTTLED_RATE: Final = long_config(
    "follower.replication.throttled.rate",
    LONG_MAX,
    "The most bytes per second that a broker receives for followers that are not in sync, for "
    "all replicas in follower.replication.throttled.replicas together. 0 pauses them.",
    minimum=0,
)
ALTER_LOG_DIRS_RATE: Final = long_config(
    "replica.alter.log.dirs.io.max.bytes.per.second",
    LONG_MAX,
    "The most bytes per second that a broker copies between its log directories. 0 pauses the "
    "moves.",
    minimum=0,
)
THROTTLE_RATE_CONFIGS: Final = (LEADER_THROTTLED_RATE, FOLLOWER_THROTTLED_RATE, ALTER_LOG_DIRS_RATE)
MAX_CONNECTIONS: Final = int_config(
    "max.connections", 10_000, "The most client connections of a node.", minimum=1
)
MAX_CONNECTIONS_PER_IP: Final = int_config(
    "max.connections.per.ip", 10_000, "The most client connections from one address.", minimum=0
)
MAX_CONNECTIONS_PER_IP_OVERRIDES: Final = ConfigSpec(
    "max.connections.per.ip.overrides",
    ConfigType.STRING,
    "",
    "Limits for single addresses or host names, in place of max.connections.per.ip.",
    broker_setting=None,
    allowed="a list such as 'gateway.example:500,10.0.0.7:0,[::1]:20'",
    find_fault=_host_limits_fault,
)
LOG_CLEANER_BACKOFF_MS: Final = long_config(
    "log.cleaner.backoff.ms", 15_000, "How long compaction pauses if no log needs it.", minimum=1
)
LOG_CLEANER_DEDUPE_BUFFER_SIZE: Final = long_config(
    "log.cleaner.dedupe.buffer.size",
    134_217_728,
    "The memory that a compaction uses for keys, in bytes.",
    minimum=1_048_576,
)
PRODUCER_ID_EXPIRATION_MS: Final = int_config(
    "producer.id.expiration.ms",
    86_400_000,
    "How long a partition remembers an idle producer.",
    minimum=1,
)
TRANSACTION_PARTITION_VERIFICATION: Final = boolean_config(
    "transaction.partition.verification.enable",
    "Ask the coordinator before a transaction's first batch is appended (KIP-890).",
    default="true",
)
DEAD_LETTER_AUTO_CREATE: Final = boolean_config(
    "errors.deadletterqueue.auto.create.topics.enable",
    "Create the dead letter topic of a share group if it does not exist.",
    default="true",
)
DEAD_LETTER_TOPIC_PREFIX: Final = ConfigSpec(
    "errors.deadletterqueue.topic.name.prefix",
    ConfigType.STRING,
    "dlq.",
    "How the names of dead letter topics must begin. An empty prefix allows all names.",
    broker_setting=None,
    allowed="any text",
    find_fault=lambda value: None,
)
ASSIGNMENT_INTERVAL_CONFIGS: Final[Mapping[str, ConfigSpec]] = {
    kind: int_config(
        f"group.{kind}.assignment.interval.ms",
        1_000,
        f"The shortest time between two assignments of a {kind} group, so that a burst of joins "
        "needs only one. A group may have its own value.",
        minimum=0,
    )
    for kind in ("consumer", "share", "streams")
}
"""The setting of the assignment interval for each kind of group."""
DEMOTED: Final = boolean_config(
    "ottla.broker.demoted",
    "The broker leads a partition only if no other in-sync replica can.",
)
"""The setting that makes a broker the last choice in leader elections."""
DRAINED: Final = boolean_config(
    "ottla.broker.drained", "The broker receives no replicas of new topics, and none from healing."
)
"""The setting that excludes a broker when new replicas are placed."""
ALL_DIRECTORIES: Final = "*"
CORDONED_LOG_DIRS: Final = list_config(
    "cordoned.log.dirs",
    "",
    "The log directories of one broker that receive no new replicas (KIP-1066).",
    "'*', or a list of entries of log.dirs",
    lambda entries: (
        "'*' must be the only entry" if ALL_DIRECTORIES in entries and len(entries) > 1 else None
    ),
)
HEALING_ENABLE: Final = boolean_config(
    "ottla.healing.enable", "Replace the replicas of dead brokers, and fill new brokers."
)
HEALING_PAUSED: Final = boolean_config("ottla.healing.paused", "Healing begins no further move.")
HEALING_DELAY_MS: Final = long_config(
    "ottla.healing.delay.ms",
    900_000,
    "How long a broker must be down before healing replaces its replicas.",
    minimum=1_000,
)
HEALING_RATE: Final = long_config(
    "ottla.healing.bytes.per.second",
    50 * 1024 * 1024,
    "The most bytes per second that a broker sends, and receives, for the moves of healing.",
    minimum=1,
)
HEALING_DISK_PERCENT: Final = int_config(
    "ottla.healing.disk.max.percent",
    80,
    "Healing moves no replica to a broker if that would fill a disk further than this.",
    minimum=1,
    maximum=99,
)
_HEALING_FILE_CONFIGS: Final = (
    HEALING_ENABLE,
    HEALING_DELAY_MS,
    HEALING_RATE,
    HEALING_DISK_PERCENT,
)
"""The healing settings that may also appear in a node's settings file."""
HEALING_CONFIGS: Final = (*_HEALING_FILE_CONFIGS, HEALING_PAUSED)
POLICY_FACTOR_MIN: Final = int_config(
    "ottla.topic.policy.min.replication.factor",
    1,
    "The least replication factor of a new topic, and after a reassignment that removes replicas.",
    minimum=1,
)
POLICY_ADMIN_SETTINGS: Final = list_config(
    "ottla.topic.policy.admin.settings",
    "",
    "The topic settings that only a user with AlterConfigs on the cluster may change.",
    "a list of names of topic settings",
    lambda names: next(
        (f"'{shown(name)}' is not a topic setting" for name in names if name not in TOPIC_CONFIGS),
        None,
    ),
)
TOPIC_POLICY_CONFIGS: Final = (POLICY_FACTOR_MIN, POLICY_ADMIN_SETTINGS)

TOPIC_DEFAULTS: Final[Mapping[str, ConfigSpec]] = {
    config.broker_setting: dataclasses.replace(config, name=config.broker_setting)
    for config in TOPIC_CONFIGS.values()
    if config.broker_setting is not None
}
"""The defaults of topics, by the broker's names for them."""

_BROKER_LEVEL_CONFIGS: Final = (
    LEADER_THROTTLED_RATE,
    FOLLOWER_THROTTLED_RATE,
    ALTER_LOG_DIRS_RATE,
    MAX_CONNECTIONS,
    MAX_CONNECTIONS_PER_IP,
    MAX_CONNECTIONS_PER_IP_OVERRIDES,
    LOG_CLEANER_BACKOFF_MS,
    LOG_CLEANER_DEDUPE_BUFFER_SIZE,
    PRODUCER_ID_EXPIRATION_MS,
    TRANSACTION_PARTITION_VERIFICATION,
    DEAD_LETTER_AUTO_CREATE,
    DEAD_LETTER_TOPIC_PREFIX,
    *ASSIGNMENT_INTERVAL_CONFIGS.values(),
    *_HEALING_FILE_CONFIGS,
)

DYNAMIC_BROKER_CONFIGS: Final[Mapping[str, ConfigSpec]] = {
    **TOPIC_DEFAULTS,
    **{config.name: config for config in _BROKER_LEVEL_CONFIGS},
}
"""The settings that a node's file can set and that can also be changed at run time."""

_THREAD_POOL_DOCUMENTATION: Final = "Size of a thread pool. Ottla has none."
_TIERED_DOCUMENTATION: Final = "A detail of Kafka's tiered storage."
_INT, _LONG, _DOUBLE = ConfigType.INT, ConfigType.LONG, ConfigType.DOUBLE

DEFAULT_ONLY_BROKER_CONFIGS: Final[Mapping[str, ConfigSpec]] = {
    name: default_only_config(name, config_type, default, documentation)
    for name, config_type, default, documentation in (
        ("background.threads", _INT, "10", _THREAD_POOL_DOCUMENTATION),
        ("num.io.threads", _INT, "8", _THREAD_POOL_DOCUMENTATION),
        ("num.network.threads", _INT, "3", _THREAD_POOL_DOCUMENTATION),
        ("num.recovery.threads.per.data.dir", _INT, "2", _THREAD_POOL_DOCUMENTATION),
        ("num.replica.fetchers", _INT, "1", _THREAD_POOL_DOCUMENTATION),
        ("log.cleaner.threads", _INT, "1", _THREAD_POOL_DOCUMENTATION),
        ("log.cleaner.io.buffer.load.factor", _DOUBLE, "0.9", "A detail of Kafka's compaction."),
        ("log.cleaner.io.buffer.size", _INT, "524288", "A detail of Kafka's compaction."),
        (
            "log.cleaner.io.max.bytes.per.second",
            _DOUBLE,
            "1.7976931348623157E308",
            "Limit of compaction. Ottla has none.",
        ),
        (
            "max.connection.creation.rate",
            _INT,
            "2147483647",
            "New connections per second. In Ottla, quotas of addresses limit them.",
        ),
        (
            "follower.fetch.last.tiered.offset.enable",
            ConfigType.BOOLEAN,
            "false",
            _TIERED_DOCUMENTATION,
        ),
        ("remote.fetch.max.wait.ms", _INT, "500", _TIERED_DOCUMENTATION),
        ("remote.list.offsets.request.timeout.ms", _LONG, "30000", _TIERED_DOCUMENTATION),
        (
            "remote.log.index.file.cache.total.size.bytes",
            _LONG,
            "1073741824",
            _TIERED_DOCUMENTATION,
        ),
        ("remote.log.manager.copier.thread.pool.size", _INT, "10", _TIERED_DOCUMENTATION),
        (
            "remote.log.manager.copy.max.bytes.per.second",
            _LONG,
            str(LONG_MAX),
            _TIERED_DOCUMENTATION,
        ),
        ("remote.log.manager.expiration.thread.pool.size", _INT, "10", _TIERED_DOCUMENTATION),
        (
            "remote.log.manager.fetch.max.bytes.per.second",
            _LONG,
            str(LONG_MAX),
            _TIERED_DOCUMENTATION,
        ),
        ("remote.log.manager.follower.thread.pool.size", _INT, "2", _TIERED_DOCUMENTATION),
        ("remote.log.reader.threads", _INT, "10", _TIERED_DOCUMENTATION),
    )
}
"""Settings that Kafka's brokers have and Ottla does not implement.

A request may set one to Kafka's default, which changes nothing. Any other value is rejected.
"""

RUN_TIME_BROKER_CONFIGS: Final[Mapping[str, ConfigSpec]] = {
    **DYNAMIC_BROKER_CONFIGS,
    **DEFAULT_ONLY_BROKER_CONFIGS,
    # Only admin commands set these. They cannot appear in a node's settings file.
    **{config.name: config for config in (DEMOTED, DRAINED, CORDONED_LOG_DIRS, HEALING_PAUSED)},
    **{config.name: config for config in TOPIC_POLICY_CONFIGS},
}
"""All settings that can be changed at run time."""

CLUSTER_WIDE_ONLY: Final = frozenset(
    {"min.insync.replicas", "unclean.leader.election.enable"}
    | {config.name for config in HEALING_CONFIGS if config is not HEALING_RATE}
    | {config.name for config in TOPIC_POLICY_CONFIGS}
)
"""Settings that have one value for all brokers. The controller applies most of them."""


def cordoned_paths(value: str, paths: Iterable[str]) -> set[str]:
    """Return those of a broker's log directories that a value of `cordoned.log.dirs` names."""
    entries = {*map(posixpath.normpath, split_list(value))}
    return {path for path in paths if entries & {ALL_DIRECTORIES, posixpath.normpath(path)}}


def broker_configs_fault(values: Mapping[str, str], *, of_one_broker: bool) -> str | None:
    """Validate broker settings that are changed at run time. Return the first error, or None."""
    for name, value in values.items():
        config = RUN_TIME_BROKER_CONFIGS.get(name)
        if config is None:
            return (
                f"Cannot update these configs dynamically: [{shown(name)}]; either there is no "
                "such setting, or it is read at the start from a node's file"
            )
        if of_one_broker and name in CLUSTER_WIDE_ONLY:
            return f"{name} holds for the whole cluster: set it as the default of all brokers"
        fault = config.fault(value)
        if fault is not None:
            return fault
    return topic_configs_fault(topic_defaults(values))
