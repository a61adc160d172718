"""The settings that storage obeys, with Kafka's names and defaults."""

from __future__ import annotations

import math
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field, replace
from enum import Enum

from ottla.core.configs.broker_configs import (
    LOG_CLEANER_BACKOFF_MS,
    LOG_CLEANER_DEDUPE_BUFFER_SIZE,
    PRODUCER_ID_EXPIRATION_MS,
)
from ottla.core.configs.topic_configs import RETENTION_BASIS
from ottla.core.errors import ConfigError
from ottla.record.compression import Compression
from storage.process.setting_fields import ANY_ROLE, run_time_setting, setting

NEVER = 2**63 - 1
_DAY_MS = 24 * 3600 * 1000


class TimestampType(Enum):
    """Whether the producer or the broker sets a record's timestamp (`message.timestamp.type`)."""

    CREATE_TIME = "CreateTime"
    LOG_APPEND_TIME = "LogAppendTime"


@dataclass(frozen=True, slots=True)
class SchemaRule:
    """The schema validation that a topic requires for keys or values. The Produce handler applies
    it.
    """

    part: str
    """Either "key" or "value"."""
    is_full: bool = False
    """Whether the content must fit the schema. Otherwise only the schema's id is checked."""
    strategy: str = "TopicNameStrategy"


@dataclass(frozen=True, slots=True)
class LogConfig:
    """The settings of one log. Sizes are in bytes, times in ms.

    None means "without limit", where Kafka writes -1. `NEVER`, Kafka's largest long, is a limit
    that is never reached.
    """

    segment_bytes: int = 1 << 30
    segment_ms: int = 7 * _DAY_MS
    segment_index_bytes: int = 10 << 20
    index_interval_bytes: int = 4096
    max_message_bytes: int = 1048588  # of a batch, not of a record, as in Kafka; inclusive
    timestamp_type: TimestampType = TimestampType.CREATE_TIME
    flush_messages: int = NEVER
    flush_ms: int = NEVER
    retention_ms: int | None = 7 * _DAY_MS
    retention_bytes: int | None = None
    file_delete_delay_ms: int = 60_000
    cleanup_policy: frozenset[str] = frozenset({"delete"})
    compression_type: str = "producer"
    compression_gzip_level: int = -1  # the library's default
    compression_lz4_level: int = 9
    compression_zstd_level: int = 3
    timestamp_before_max_ms: int = NEVER
    timestamp_after_max_ms: int = 3_600_000
    min_cleanable_dirty_ratio: float = 0.5
    delete_retention_ms: int = _DAY_MS
    min_compaction_lag_ms: int = 0
    max_compaction_lag_ms: int = NEVER
    segment_jitter_ms: int = 0
    is_backed_up: bool = True
    """Whether the topic is backed up. This has an effect only if the cluster has an archive."""
    is_tiered: bool = False
    """Whether the topic is tiered. A tiered topic is never compacted, whatever the default policy
    is.
    """
    is_copy_disabled: bool = False
    """Whether a tiered topic has stopped copying to the archive (`remote.log.copy.disable`)."""
    local_retention_ms: int | None = 7 * _DAY_MS
    local_retention_bytes: int | None = None
    schema_rules: tuple[SchemaRule, ...] = ()
    counts_arrival: bool = True
    """Whether `retention_ms` also counts from a record's arrival (`ottla.retention.basis`)."""
    roll_bytes: int = NEVER
    """The log rolls when the active segment reaches this size. Unlike `segment_bytes`, this limits
    neither a batch nor the segments that compaction makes. Users cannot set it.
    """
    is_mirrored: bool = False
    """Whether only a mirror may append. Users cannot set it."""
    codec: Compression | None = field(init=False, compare=False)
    """The codec that `compression_type` names; None keeps the producer's codec."""
    compacts: bool = field(init=False, compare=False)
    """Whether compaction keeps only the last record of each key."""
    has_flush_limit: bool = field(init=False, compare=False)
    """Whether `flush.messages` or `flush.ms` is set."""
    unread_ahead_ms_max: float = field(init=False, compare=False)
    """The threshold above which a rule of the topic needs the records of a batch.

    They are needed if the batch's timestamp is more than this many ms ahead of the clock
    (`must_read_records`). -inf means always, and inf means never.
    """

    def __post_init__(self) -> None:
        codec = None
        if self.compression_type != "producer":
            try:
                codec = Compression.named(self.compression_type.replace("uncompressed", "none"))
            except ValueError as error:
                raise ConfigError(f"compression.type: {error}") from None
        object.__setattr__(self, "codec", codec)
        object.__setattr__(self, "compacts", "compact" in self.cleanup_policy)
        has_flush_limit = min(self.flush_messages, self.flush_ms) < NEVER
        object.__setattr__(self, "has_flush_limit", has_flush_limit)
        has_client_time = self.timestamp_type is TimestampType.CREATE_TIME
        ahead_ms = self.timestamp_after_max_ms if has_client_time else math.inf
        if self.compacts or (has_client_time and self.timestamp_before_max_ms != NEVER):
            ahead_ms = -math.inf
        object.__setattr__(self, "unread_ahead_ms_max", ahead_ms)

    def syncing_every_batch(self) -> LogConfig:
        """Return these settings for a node without write caching (SAFETY.md, rule 67)."""
        return replace(self, flush_messages=1, flush_ms=NEVER)

    @property
    def deletes(self) -> bool:
        """Whether old segments are deleted by time and size."""
        return "delete" in self.cleanup_policy

    @classmethod
    def from_topic_configs(cls, configs: Mapping[str, str]) -> LogConfig:
        """Read the settings of a topic.

        An absent setting gets Kafka's default, and a setting that storage does not use is ignored.
        The values were validated when the topic was created or altered. Raises ConfigError if a
        value is invalid nevertheless.
        """
        default = cls()

        def number(name: str, otherwise: int) -> int:
            return _parse_number(
                configs.get(name), otherwise, int, f"{name} must be a whole number"
            )

        def ratio(name: str, otherwise: float) -> float:
            return _parse_number(configs.get(name), otherwise, float, f"{name} must be a number")

        def limit(name: str, otherwise: int | None) -> int | None:
            value = number(name, -1 if otherwise is None else otherwise)
            return None if value < 0 else value

        def local_limit(name: str, total: int | None) -> int | None:
            # As in Kafka, -2 means that the local limit equals the total limit.
            return total if number(name, -2) == -2 else limit(name, None)

        def flag(name: str, otherwise: bool = False) -> bool:
            return configs.get(name, str(otherwise)).strip().lower() == "true"

        def schema_rules(part: str) -> tuple[SchemaRule, ...]:
            level = configs.get(f"ottla.{part}.schema.validation", "none").strip()
            if level == "none" and not flag(f"confluent.{part}.schema.validation"):
                return ()
            strategy = configs.get(f"confluent.{part}.subject.name.strategy", "TopicNameStrategy")
            return (SchemaRule(part, level == "full", strategy.strip().rpartition(".")[2]),)

        try:
            timestamp_type = TimestampType(
                configs.get("message.timestamp.type", default.timestamp_type.value)
            )
        except ValueError as error:
            raise ConfigError(
                f"message.timestamp.type must be CreateTime or LogAppendTime: {error}"
            ) from None
        policies = {policy.strip() for policy in configs.get("cleanup.policy", "delete").split(",")}
        is_tiered = flag("remote.storage.enable")
        retention_ms = limit("retention.ms", default.retention_ms)
        retention_bytes = limit("retention.bytes", default.retention_bytes)
        return cls(
            segment_bytes=number("segment.bytes", default.segment_bytes),
            segment_ms=number("segment.ms", default.segment_ms),
            segment_index_bytes=number("segment.index.bytes", default.segment_index_bytes),
            index_interval_bytes=number("index.interval.bytes", default.index_interval_bytes),
            max_message_bytes=number("max.message.bytes", default.max_message_bytes),
            timestamp_type=timestamp_type,
            flush_messages=number("flush.messages", default.flush_messages),
            flush_ms=number("flush.ms", default.flush_ms),
            retention_ms=retention_ms,
            retention_bytes=retention_bytes,
            counts_arrival=configs.get(RETENTION_BASIS, "").strip() != "timestamp",
            file_delete_delay_ms=number("file.delete.delay.ms", default.file_delete_delay_ms),
            cleanup_policy=frozenset(policies - ({"", "compact"} if is_tiered else {""})),
            compression_type=configs.get("compression.type", default.compression_type),
            compression_gzip_level=number("compression.gzip.level", default.compression_gzip_level),
            compression_lz4_level=number("compression.lz4.level", default.compression_lz4_level),
            compression_zstd_level=number("compression.zstd.level", default.compression_zstd_level),
            timestamp_before_max_ms=number(
                "message.timestamp.before.max.ms", default.timestamp_before_max_ms
            ),
            timestamp_after_max_ms=number(
                "message.timestamp.after.max.ms", default.timestamp_after_max_ms
            ),
            min_cleanable_dirty_ratio=ratio(
                "min.cleanable.dirty.ratio", default.min_cleanable_dirty_ratio
            ),
            delete_retention_ms=number("delete.retention.ms", default.delete_retention_ms),
            min_compaction_lag_ms=number("min.compaction.lag.ms", default.min_compaction_lag_ms),
            max_compaction_lag_ms=number("max.compaction.lag.ms", default.max_compaction_lag_ms),
            segment_jitter_ms=number("segment.jitter.ms", default.segment_jitter_ms),
            is_backed_up=flag("ottla.backup.enable", default.is_backed_up),
            is_tiered=is_tiered,
            is_copy_disabled=flag("remote.log.copy.disable"),
            local_retention_ms=local_limit("local.retention.ms", retention_ms),
            local_retention_bytes=local_limit("local.retention.bytes", retention_bytes),
            schema_rules=schema_rules("key") + schema_rules("value"),
        )


def _parse_number[N: (int, float)](
    text: str | None, fallback: N, convert: Callable[[str], N], rule: str
) -> N:
    if text is None:
        return fallback
    try:
        return convert(text)
    except ValueError:
        raise ConfigError(f"{rule}, not '{text}'") from None


# The settings of a broker that apply to all its record logs.


@dataclass(frozen=True, slots=True)
class StorageSettings:
    """Retention, compaction and free space of the record logs."""

    retention_interval_ms: int = setting(
        "log.retention.check.interval.ms",
        300_000,
        "How often the broker looks for segments to delete.",
        minimum=1,
    )
    compaction: bool = setting(
        "log.cleaner.enable", True, "Compact the topics whose cleanup.policy contains compact."
    )
    compaction_backoff_ms: int = run_time_setting(
        LOG_CLEANER_BACKOFF_MS, needs="log.cleaner.enable"
    )
    dedupe_buffer_bytes: int = run_time_setting(
        LOG_CLEANER_DEDUPE_BUFFER_SIZE, needs="log.cleaner.enable"
    )
    min_free_bytes: int = setting(
        "ottla.log.min.free.bytes",
        67_108_864,
        "The free space that appends leave on the disk of each log directory. 0 leaves none, "
        "and keeps no ballast files there.",
        minimum=0,
    )
    has_write_caching: bool = setting(
        "ottla.log.write.caching",
        False,
        "Acknowledge records before they are synced, as Kafka does. A power cut can then lose "
        "acknowledged records and parts of transactions.",
    )
    scrub_interval_ms: int = setting(
        "ottla.scrub.interval.ms",
        604_800_000,
        "How often a broker reads all its replicas from the disk to find damage. A controller "
        "checks its files at least each minute. 0: only when 'ottla scrub' asks for it.",
        minimum=0,
        role=ANY_ROLE,
    )
    scrub_bytes_per_second: int = setting(
        "ottla.scrub.bytes.per.second",
        16_777_216,
        "The highest rate at which a scrub reads each log directory.",
        minimum=1_024,
    )
    producer_expiration_ms: int = run_time_setting(PRODUCER_ID_EXPIRATION_MS)
    producer_check_interval_ms: int = setting(
        "producer.id.expiration.check.interval.ms",
        600_000,
        "How often the broker looks for producers that producer.id.expiration.ms lets it forget. "
        "It looks at most once a second.",
        minimum=1,
    )
