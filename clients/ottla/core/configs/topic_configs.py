"""The settings of a topic: Kafka's names, types, bounds, defaults and meaning (4.4's TopicConfig).

The controller validates with this table, DescribeConfigs shows it, and each log is configured from
it. As in Kafka, the combination of the settings for tiered storage (KIP-405, KIP-950) is validated
only if the topic is tiered. A *fault* is the error message for an invalid value.

A declaration (`TopicSetting`) also states the lowest `metadata.version` that accepts the setting.
It further states how the setting is copied when a topic is restored from a backup or mirrored from
another cluster. A topic's *own value* is one that is set on the topic, not inherited from a
default.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import KW_ONLY, dataclass
from enum import Enum, auto
from typing import Final

from ottla.core.configs.config_spec import (
    LONG_MAX,
    ConfigSpec,
    ConfigType,
    boolean_config,
    choice_config,
    default_only_config,
    int_config,
    list_config,
    long_config,
    number_fault,
    parse_int,
    shown,
    split_list,
)
from ottla.core.levels import Level

_DAY_MS: Final = 24 * 3600 * 1000

BACKUP_ENABLE: Final = "ottla.backup.enable"
DEAD_LETTER_GROUP_ENABLE: Final = "errors.deadletterqueue.group.enable"
DELETION_PROTECTION: Final = "ottla.deletion.protection"
LEADER_THROTTLED_REPLICAS: Final = "leader.replication.throttled.replicas"
FOLLOWER_THROTTLED_REPLICAS: Final = "follower.replication.throttled.replicas"
REMOTE_STORAGE_ENABLE: Final = "remote.storage.enable"
RETENTION_BASIS: Final = "ottla.retention.basis"
_REMOTE_COPY_DISABLE_KEY: Final = "remote.log.copy.disable"
_REMOTE_DELETE_ON_DISABLE_KEY: Final = "remote.log.delete.on.disable"


class RestoreDefaultPolicy(Enum):
    """What a restored topic uses if the old and the new cluster have different defaults.

    A topic's own value is always restored.
    """

    USE_NEW_DEFAULT = auto()
    KEEP_OLD_DEFAULT = auto()
    """The old default becomes the topic's own value.

    This is for settings that decide which records are deleted or accepted.
    """


class SettingMirrorPolicy(Enum):
    """How a mirrored topic gets the value of a setting.

    Users cannot change a value that follows the source.

    The *source* is the topic in the other cluster, and the *copy* is the mirrored topic in this
    one.
    """

    FOLLOW_OWN = auto()
    """The copy follows the source topic's own value, and ignores the source's default."""
    FOLLOW_IF_DIFFERENT = auto()
    """The copy also follows the source's default, if that differs from this cluster's."""
    FOLLOW_ALWAYS = auto()
    """The copy always has the source's value as its own, so that a later change of this cluster's
    default cannot delete records."""
    COPY_ONCE = auto()
    """A new copy starts with the source topic's own value, because the setting protects records.

    Later changes at the source are not copied, and users of this cluster may change the value.
    """
    LOCAL = auto()
    """Each cluster chooses its own value."""


@dataclass(frozen=True, slots=True)
class TopicSetting:
    """The declaration of one setting of topics."""

    spec: ConfigSpec
    _: KW_ONLY
    level: int
    """The lowest `metadata.version` that accepts the setting and its `broker_setting`.

    Certain values may need a higher version (controller/metadata/rules.py).
    """
    restore: RestoreDefaultPolicy = RestoreDefaultPolicy.USE_NEW_DEFAULT
    mirror: SettingMirrorPolicy = SettingMirrorPolicy.FOLLOW_OWN


def _cleanup_policy_fault(value: str) -> str | None:
    entries = split_list(value)
    unknown = [entry for entry in entries if entry not in ("compact", "delete")]
    if unknown:
        return f"'{shown(unknown[0])}' is not known"
    return None if entries or not value.strip() else "its entries are empty"


def _throttled_replicas_fault(entries: list[str]) -> str | None:
    if entries in ([], ["*"]):
        return None
    for entry in entries:
        partition, _, broker = entry.partition(":")
        if not (partition.isdecimal() and broker.isdecimal()):
            return f"'{shown(entry)}' is not partition:broker"
    return None


_THROTTLED_REPLICAS_FORMAT = "'*', or a list of partition:broker"

SUBJECT_STRATEGIES: Final = ("TopicNameStrategy", "RecordNameStrategy", "TopicRecordNameStrategy")
_SUBJECT_STRATEGY_JAVA_PACKAGE: Final = "io.confluent.kafka.serializers.subject."


def _schema_configs(part: str) -> tuple[ConfigSpec, ...]:
    """Return the settings with which a topic demands a schema for the `part` "key" or "value"."""

    def strategy_fault(value: str) -> str | None:
        is_known = value.strip().removeprefix(_SUBJECT_STRATEGY_JAVA_PACKAGE) in SUBJECT_STRATEGIES
        return None if is_known else f"'{shown(value)}' is not known"

    return (
        choice_config(
            f"ottla.{part}.schema.validation",
            "none",
            f"With id, each {part} must name a schema of the topic's subject. With full, its "
            "content must also fit that schema.",
            ("none", "id", "full"),
        ),
        boolean_config(
            f"confluent.{part}.schema.validation",
            f"Confluent's name for ottla.{part}.schema.validation=id. The stricter one applies.",
        ),
        ConfigSpec(
            f"confluent.{part}.subject.name.strategy",
            ConfigType.STRING,
            _SUBJECT_STRATEGY_JAVA_PACKAGE + SUBJECT_STRATEGIES[0],
            f"The subject of a {part}'s schema: TOPIC-{part}, the name of the record type, or the "
            "topic and that name.",
            None,
            f"one of {', '.join(SUBJECT_STRATEGIES)}, also with Confluent's Java package",
            strategy_fault,
        ),
    )


SCHEMA_CONFIGS: Final = (*_schema_configs("key"), *_schema_configs("value"))

_ALL_SETTINGS: Final = (
    *(TopicSetting(spec, level=Level.SCHEMAS) for spec in SCHEMA_CONFIGS),
    TopicSetting(
        ConfigSpec(
            "cleanup.policy",
            ConfigType.LIST,
            "delete",
            "How old records are removed: delete removes them by age and size, compact keeps the "
            "last record of each key. An empty list keeps all records for ever.",
            "log.cleanup.policy",
            "a list of compact and delete, which may be empty",
            _cleanup_policy_fault,
        ),
        level=Level.FIRST,
        restore=RestoreDefaultPolicy.KEEP_OLD_DEFAULT,
        mirror=SettingMirrorPolicy.FOLLOW_ALWAYS,
    ),
    TopicSetting(
        ConfigSpec(
            "compression.gzip.level",
            ConfigType.INT,
            "-1",
            "Level of the broker's own gzip compression; -1 is the library's default.",
            "compression.gzip.level",
            "-1, or a whole number from 1 to 9",
            lambda value: None if value.strip() == "-1" else number_fault(parse_int, 1, 9)(value),
        ),
        level=Level.FIRST,
    ),
    TopicSetting(
        int_config(
            "compression.lz4.level",
            9,
            "Level of the broker's own lz4 compression.",
            minimum=1,
            maximum=17,
            broker_setting="compression.lz4.level",
        ),
        level=Level.FIRST,
    ),
    TopicSetting(
        choice_config(
            "compression.type",
            "producer",
            "Compression of stored batches. producer keeps the compression of the client.",
            ("uncompressed", "zstd", "lz4", "snappy", "gzip", "producer"),
            broker_setting="compression.type",
        ),
        level=Level.FIRST,
        mirror=SettingMirrorPolicy.FOLLOW_IF_DIFFERENT,
    ),
    TopicSetting(
        int_config(
            "compression.zstd.level",
            3,
            "Level of the broker's own zstd compression.",
            minimum=-131072,
            maximum=22,
            broker_setting="compression.zstd.level",
        ),
        level=Level.FIRST,
    ),
    TopicSetting(
        long_config(
            "delete.retention.ms",
            _DAY_MS,
            "How long a compacted topic keeps tombstones.",
            minimum=0,
            broker_setting="log.cleaner.delete.retention.ms",
        ),
        level=Level.FIRST,
        restore=RestoreDefaultPolicy.KEEP_OLD_DEFAULT,
        mirror=SettingMirrorPolicy.FOLLOW_IF_DIFFERENT,
    ),
    TopicSetting(
        boolean_config(
            DEAD_LETTER_GROUP_ENABLE,
            "Whether share groups may use the topic as their dead letter topic.",
        ),
        level=Level.KAFKA_SETTINGS,
    ),
    TopicSetting(
        long_config(
            "file.delete.delay.ms",
            60_000,
            "How long a deleted file stays on disk, so that running reads can finish.",
            minimum=0,
            broker_setting="log.segment.delete.delay.ms",
        ),
        level=Level.FIRST,
    ),
    TopicSetting(
        long_config(
            "flush.messages",
            LONG_MAX,
            "On a node with ottla.log.write.caching: the number of records after which the log is "
            "synced. With 1, acks=all waits for the sync. Other nodes sync every record.",
            minimum=1,
            broker_setting="log.flush.interval.messages",
        ),
        level=Level.FIRST,
        mirror=SettingMirrorPolicy.COPY_ONCE,
    ),
    TopicSetting(
        long_config(
            "flush.ms",
            LONG_MAX,
            "On a node with ottla.log.write.caching: the time after which the log is synced. Other "
            "nodes sync every record.",
            minimum=0,
            broker_setting="log.flush.interval.ms",
        ),
        level=Level.FIRST,
        mirror=SettingMirrorPolicy.COPY_ONCE,
    ),
    TopicSetting(
        list_config(
            FOLLOWER_THROTTLED_REPLICAS,
            "",
            "Followers that obey follower.replication.throttled.rate until they are in sync.",
            _THROTTLED_REPLICAS_FORMAT,
            _throttled_replicas_fault,
        ),
        level=Level.FIRST,
        mirror=SettingMirrorPolicy.LOCAL,
    ),
    TopicSetting(
        int_config(
            "index.interval.bytes",
            4096,
            "Bytes of the log between two entries in its offset index.",
            minimum=0,
            broker_setting="log.index.interval.bytes",
        ),
        level=Level.FIRST,
    ),
    TopicSetting(
        list_config(
            LEADER_THROTTLED_REPLICAS,
            "",
            "Leaders that obey leader.replication.throttled.rate towards followers that are not in "
            "sync.",
            _THROTTLED_REPLICAS_FORMAT,
            _throttled_replicas_fault,
        ),
        level=Level.FIRST,
        mirror=SettingMirrorPolicy.LOCAL,
    ),
    TopicSetting(
        long_config(
            "local.retention.bytes",
            -2,
            "For a tiered topic: bytes of a partition that stay on local disks. -2 means "
            "retention.bytes.",
            minimum=-2,
            broker_setting="log.local.retention.bytes",
        ),
        level=Level.KAFKA_SETTINGS,
        mirror=SettingMirrorPolicy.LOCAL,
    ),
    TopicSetting(
        long_config(
            "local.retention.ms",
            -2,
            "For a tiered topic: time that records stay on local disks. -2 means retention.ms.",
            minimum=-2,
            broker_setting="log.local.retention.ms",
        ),
        level=Level.KAFKA_SETTINGS,
        mirror=SettingMirrorPolicy.LOCAL,
    ),
    TopicSetting(
        long_config(
            "max.compaction.lag.ms",
            LONG_MAX,
            "Longest time that a record stays uncompacted.",
            minimum=1,
            broker_setting="log.cleaner.max.compaction.lag.ms",
        ),
        level=Level.FIRST,
        restore=RestoreDefaultPolicy.KEEP_OLD_DEFAULT,
        mirror=SettingMirrorPolicy.FOLLOW_IF_DIFFERENT,
    ),
    TopicSetting(
        default_only_config(
            "max.decompressed.message.bytes",
            ConfigType.INT,
            "2147483639",
            "Largest record after decompression. Ottla limits the decompressed size of each batch.",
        ),
        level=Level.KAFKA_SETTINGS,
    ),
    TopicSetting(
        int_config(
            "max.message.bytes",
            1_048_588,
            "Largest record batch, as it is sent.",
            minimum=0,
            broker_setting="message.max.bytes",
        ),
        level=Level.FIRST,
        restore=RestoreDefaultPolicy.KEEP_OLD_DEFAULT,
        mirror=SettingMirrorPolicy.FOLLOW_IF_DIFFERENT,
    ),
    TopicSetting(
        long_config(
            "message.timestamp.after.max.ms",
            3_600_000,
            "How far in the future the timestamp of a record may be.",
            minimum=0,
            broker_setting="log.message.timestamp.after.max.ms",
        ),
        level=Level.FIRST,
        restore=RestoreDefaultPolicy.KEEP_OLD_DEFAULT,
        mirror=SettingMirrorPolicy.FOLLOW_IF_DIFFERENT,
    ),
    TopicSetting(
        long_config(
            "message.timestamp.before.max.ms",
            LONG_MAX,
            "How far in the past the timestamp of a record may be.",
            minimum=0,
            broker_setting="log.message.timestamp.before.max.ms",
        ),
        level=Level.FIRST,
        restore=RestoreDefaultPolicy.KEEP_OLD_DEFAULT,
        mirror=SettingMirrorPolicy.FOLLOW_IF_DIFFERENT,
    ),
    TopicSetting(
        choice_config(
            "message.timestamp.type",
            "CreateTime",
            "Whether a record keeps the producer's timestamp or gets the broker's.",
            ("CreateTime", "LogAppendTime"),
            broker_setting="log.message.timestamp.type",
        ),
        level=Level.FIRST,
        restore=RestoreDefaultPolicy.KEEP_OLD_DEFAULT,
        mirror=SettingMirrorPolicy.FOLLOW_IF_DIFFERENT,
    ),
    TopicSetting(
        ConfigSpec(
            "min.cleanable.dirty.ratio",
            ConfigType.DOUBLE,
            "0.5",
            "Uncompacted share of a log at which its compaction starts.",
            "log.cleaner.min.cleanable.ratio",
            "a number from 0 to 1",
            number_fault(float, 0, 1),
        ),
        level=Level.FIRST,
    ),
    TopicSetting(
        long_config(
            "min.compaction.lag.ms",
            0,
            "Shortest time that a record stays uncompacted.",
            minimum=0,
            broker_setting="log.cleaner.min.compaction.lag.ms",
        ),
        level=Level.FIRST,
        restore=RestoreDefaultPolicy.KEEP_OLD_DEFAULT,
        mirror=SettingMirrorPolicy.FOLLOW_IF_DIFFERENT,
    ),
    TopicSetting(
        int_config(
            "min.insync.replicas",
            1,
            "Replicas in sync below which acks=all is refused and nothing new becomes readable. A "
            "partition with fewer replicas needs all of them. If it is not set, a partition with "
            "three or more replicas needs 2, unless the cluster was created before 0.9.0.",
            minimum=1,
            broker_setting="min.insync.replicas",
        ),
        level=Level.FIRST,
        # A restored topic and a new mirrored topic keep the original's value if it is higher and
        # they have enough replicas for it.
        mirror=SettingMirrorPolicy.LOCAL,
    ),
    TopicSetting(
        boolean_config(
            "preallocate",
            "Has no effect: files grow when they are written.",
            broker_setting="log.preallocate",
        ),
        level=Level.FIRST,
    ),
    TopicSetting(
        long_config(
            "remote.copy.lag.bytes",
            -1,
            "Has no effect: ottla.archive.lag.max.ms decides when records are uploaded.",
            minimum=-1,
        ),
        level=Level.KAFKA_SETTINGS,
        mirror=SettingMirrorPolicy.LOCAL,
    ),
    TopicSetting(
        long_config(
            "remote.copy.lag.ms",
            0,
            "Has no effect: ottla.archive.lag.max.ms decides when records are uploaded.",
            minimum=-1,
        ),
        level=Level.KAFKA_SETTINGS,
        mirror=SettingMirrorPolicy.LOCAL,
    ),
    TopicSetting(
        boolean_config(
            _REMOTE_COPY_DISABLE_KEY,
            "For a tiered topic: suspend local retention, so that new records stay on local disks.",
        ),
        level=Level.KAFKA_SETTINGS,
        mirror=SettingMirrorPolicy.LOCAL,
    ),
    TopicSetting(
        boolean_config(
            _REMOTE_DELETE_ON_DISABLE_KEY,
            "Allow turning remote.storage.enable off, which deletes the records that only the "
            "archive has.",
        ),
        level=Level.KAFKA_SETTINGS,
        mirror=SettingMirrorPolicy.LOCAL,
    ),
    TopicSetting(
        boolean_config(
            REMOTE_STORAGE_ENABLE,
            "Tiered storage: brokers keep only recent records, and read older ones from the "
            "archive.",
        ),
        level=Level.KAFKA_SETTINGS,
        mirror=SettingMirrorPolicy.LOCAL,
    ),
    TopicSetting(
        long_config(
            "retention.bytes",
            -1,
            "Size of a partition above which its oldest segments are deleted. -1 means no limit.",
            minimum=-1,
            broker_setting="log.retention.bytes",
        ),
        level=Level.FIRST,
        restore=RestoreDefaultPolicy.KEEP_OLD_DEFAULT,
        mirror=SettingMirrorPolicy.FOLLOW_ALWAYS,
    ),
    TopicSetting(
        long_config(
            "retention.ms",
            7 * _DAY_MS,
            "Age at which a segment is deleted (see ottla.retention.basis). -1 is never.",
            minimum=-1,
            broker_setting="log.retention.ms",
        ),
        level=Level.FIRST,
        restore=RestoreDefaultPolicy.KEEP_OLD_DEFAULT,
        mirror=SettingMirrorPolicy.FOLLOW_ALWAYS,
    ),
    TopicSetting(
        int_config(
            "segment.bytes",
            1 << 30,
            "Size at which a segment is closed and a new one begun.",
            minimum=14,
            broker_setting="log.segment.bytes",
        ),
        level=Level.FIRST,
    ),
    TopicSetting(
        int_config(
            "segment.index.bytes",
            10 << 20,
            "Largest size of a segment's index. A full index closes the segment.",
            minimum=4,
            broker_setting="log.index.size.max.bytes",
        ),
        level=Level.FIRST,
    ),
    TopicSetting(
        long_config(
            "segment.jitter.ms",
            0,
            "Largest random reduction of segment.ms, so that not all segments close at the same "
            "time.",
            minimum=0,
            broker_setting="log.roll.jitter.ms",
        ),
        level=Level.FIRST,
    ),
    TopicSetting(
        long_config(
            "segment.ms",
            7 * _DAY_MS,
            "Age at which a segment is closed even if it is not full.",
            minimum=1,
            broker_setting="log.roll.ms",
        ),
        level=Level.FIRST,
    ),
    TopicSetting(
        boolean_config(
            BACKUP_ENABLE,
            "Back the topic up, if the cluster has an archive.",
            default="true",
            broker_setting="ottla.log.backup.enable",
        ),
        level=Level.ARCHIVE,
        mirror=SettingMirrorPolicy.LOCAL,
    ),
    TopicSetting(
        boolean_config(
            DELETION_PROTECTION, "Refuse to delete the topic, or its records by DeleteRecords."
        ),
        level=Level.DELETED_TOPICS,
        mirror=SettingMirrorPolicy.COPY_ONCE,
    ),
    TopicSetting(
        choice_config(
            RETENTION_BASIS,
            "arrival",
            "From when retention.ms counts. With arrival, it is the later of a record's timestamp "
            "and its arrival. With timestamp, as in Kafka, an old record can expire at once.",
            ("arrival", "timestamp"),
            broker_setting="ottla.log.retention.basis",
        ),
        level=Level.ARRIVAL_TIMES,
        restore=RestoreDefaultPolicy.KEEP_OLD_DEFAULT,
        mirror=SettingMirrorPolicy.FOLLOW_IF_DIFFERENT,
    ),
    TopicSetting(
        boolean_config(
            "unclean.leader.election.enable",
            "If no in-sync replica is left, elect another one. Acknowledged records can then be "
            "lost.",
            broker_setting="unclean.leader.election.enable",
        ),
        level=Level.FIRST,
        restore=RestoreDefaultPolicy.KEEP_OLD_DEFAULT,
        mirror=SettingMirrorPolicy.LOCAL,
    ),
)

TOPIC_SETTINGS: Final[Mapping[str, TopicSetting]] = {
    setting.spec.name: setting for setting in _ALL_SETTINGS
}
TOPIC_CONFIGS: Final[Mapping[str, ConfigSpec]] = {
    setting.spec.name: setting.spec for setting in _ALL_SETTINGS
}


def topic_config_fault(name: str, value: str) -> str | None:
    """Return why a topic cannot have this setting, as a sentence for people, or None if it can."""
    config = TOPIC_CONFIGS.get(name)
    if config is None:
        return f"Unknown topic config name: {shown(name)}"
    return config.fault(value)


def canonical_topic_configs(values: Mapping[str, str]) -> dict[str, str]:
    """Return the settings in the form in which they are stored and reported."""
    return {
        name: TOPIC_CONFIGS[name].canonical(value) if name in TOPIC_CONFIGS else value
        for name, value in values.items()
    }


def topic_configs_fault(values: Mapping[str, str]) -> str | None:
    """Validate a topic's settings and their combination. Return the first error, or None."""
    for name, value in values.items():
        fault = topic_config_fault(name, value)
        if fault is not None:
            return fault
    shortest = _effective_int(values, "min.compaction.lag.ms")
    longest = _effective_int(values, "max.compaction.lag.ms")
    if shortest > longest:
        return (
            f"min.compaction.lag.ms ({shortest}) is above max.compaction.lag.ms ({longest}); "
            "lower the first or raise the second"
        )
    return _tiered_settings_fault(values) if is_tiered(values) else None


def is_tiered(values: Mapping[str, str]) -> bool:
    """Return whether a topic's own settings turn tiered storage on."""
    return _is_true(values, REMOTE_STORAGE_ENABLE)


_UNMIRRORED_PREFIXES: Final = (
    "flush.",
    "follower.",
    "leader.",
    "local.",
    "min.insync.replicas",
    "ottla.backup.",
    "ottla.deletion.",
    "remote.",
    "unclean.",
)
"""Name prefixes of settings that a mirror never copies.

They are used for settings that the source cluster has and this file does not declare.
"""


def is_followed(setting: str) -> bool:
    """Return whether a mirrored topic keeps copying this setting from its source topic.

    Settings that protect replicas are not copied, because each cluster chooses them for itself.
    """
    declared = TOPIC_SETTINGS.get(setting)
    if declared is None:
        return not setting.startswith(_UNMIRRORED_PREFIXES)
    return declared.mirror not in (SettingMirrorPolicy.COPY_ONCE, SettingMirrorPolicy.LOCAL)


def topic_change_fault(before: Mapping[str, str], after: Mapping[str, str]) -> str | None:
    """Return why a topic's settings cannot change from `before` to `after`, or None if they can."""
    if (
        is_tiered(before)
        and not is_tiered(after)
        and not _is_true(after, _REMOTE_DELETE_ON_DISABLE_KEY)
    ):
        return (
            f"turning {REMOTE_STORAGE_ENABLE} off deletes the records that only the archive has, "
            "which in a restored topic may be all; "
            f"confirm that with {_REMOTE_DELETE_ON_DISABLE_KEY}=true, or keep them with "
            f"{_REMOTE_COPY_DISABLE_KEY}=true"
        )
    return topic_configs_fault(after)


def _tiered_settings_fault(values: Mapping[str, str]) -> str | None:
    """Return the fault of a tiered topic's settings, or None.

    Only the topic's own values are compared. If a default makes the local retention longer than the
    total retention, that is harmless and is not reported.
    """
    if "compact" in split_list(values.get("cleanup.policy", "")):
        return f"a compacted topic cannot be tiered; turn {REMOTE_STORAGE_ENABLE} off"
    for name in ("retention.ms", "retention.bytes"):
        local, total = _effective_int(values, f"local.{name}"), _effective_int(values, name)
        # A local retention of -2 means the total retention. A retention of -1 means no limit.
        if local in (-2, total):
            continue
        if _is_true(values, _REMOTE_COPY_DISABLE_KEY):
            return f"local.{name} has no effect with {_REMOTE_COPY_DISABLE_KEY}=true; set it to -2"
        if name in values and total != -1 and not 0 <= local <= total:
            return f"local.{name} ({local}) keeps more than {name} ({total}); lower it"
    return None


def effective_topic_configs(*layers: Mapping[str, str]) -> dict[str, str]:
    """Return every setting with the value that applies. `layers` are in order of precedence, the
    highest first.
    """
    return {
        name: next((layer[name] for layer in layers if name in layer), config.default)
        for name, config in TOPIC_CONFIGS.items()
    }


def topic_defaults(broker_settings: Mapping[str, str]) -> dict[str, str]:
    """Return the topic defaults that a broker's settings define, keyed by topic setting name."""
    return {
        config.name: broker_settings[config.broker_setting]
        for config in TOPIC_CONFIGS.values()
        if config.broker_setting is not None and config.broker_setting in broker_settings
    }


def _is_true(values: Mapping[str, str], name: str) -> bool:
    return values.get(name, "").strip().lower() == "true"


def _effective_int(values: Mapping[str, str], name: str) -> int:
    return int(values.get(name, TOPIC_CONFIGS[name].default))
