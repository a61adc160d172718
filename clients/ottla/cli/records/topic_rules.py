"""Checks the records of `ottla produce` against the settings of their topic, before they are sent.

The broker applies the same rules (storage/log/message_rules.py), and has the last word. If the user
may not read the settings, every record passes here.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Final

from ottla.client.configs import ConfigResource, ResourceKind, describe_configs
from ottla.client.connections.cluster import Cluster
from ottla.core.clock import Clock
from ottla.core.errors import ConfigError, ErrorCode, ProtocolError
from ottla.protocol.api import ApiKey
from ottla.protocol.messages.create_topics_request import CreatableTopic, CreateTopicsRequest
from ottla.protocol.messages.create_topics_response import CreateTopicsResponse
from ottla.record.build import build_batch
from ottla.record.compression import Compression
lazy from ottla.record.json_format import NewRecord

COPY_COMPRESSIONS: Final = (Compression.ZSTD, Compression.GZIP, Compression.LZ4, Compression.SNAPPY)
"""The codecs that are tried, in this order, for a copied record that is too large."""

_UNLIMITED: Final = 2**63 - 1
_NO_TIMESTAMP: Final = -1
_FRAMING_BYTES_MAX: Final = 256
"""More than a batch and a codec add to a small record."""
_AFTER_SETTING: Final = "message.timestamp.after.max.ms"
_BEFORE_SETTING: Final = "message.timestamp.before.max.ms"


class TopicRules:
    """The rules of one topic for keys, timestamps and sizes.

    Records are sent with `compression`. A copied record may use `copy_compressions` instead.
    """

    def __init__(
        self,
        settings: Mapping[str, str],
        clock: Clock,
        compression: Compression,
        copy_compressions: Sequence[Compression],
    ) -> None:
        def limit(name: str) -> int:
            return int(settings.get(name) or _UNLIMITED)

        self._clock = clock
        self._compression = compression
        self._copy_compressions = copy_compressions
        self._needs_keys = "compact" in settings.get("cleanup.policy", "")
        self._keeps_timestamps = settings.get("message.timestamp.type") != "LogAppendTime"
        self._after_ms_max, self._before_ms_max = limit(_AFTER_SETTING), limit(_BEFORE_SETTING)
        self._size_setting = min("max.message.bytes", "segment.bytes", key=limit)
        self._batch_bytes_max = limit(self._size_setting)
        self._stores_uncompressed = settings.get("compression.type") == "uncompressed"

    def check(self, record: NewRecord) -> None:
        """Raise ConfigError if the topic would refuse the record.

        The message has no subject, because the caller puts the line number before it.
        """
        if record.key is None and self._needs_keys:
            raise ConfigError(
                "has no key, which a compacted topic needs (see --key, --key-separator and "
                "--key-field)"
            )
        if record.timestamp_ms is not None and self._keeps_timestamps:
            self._check_timestamp(record.timestamp_ms)
        size_bytes = len(record.key or b"") + len(record.value or b"")
        for name, value in record.headers:
            size_bytes += 10 + 4 * len(name) + len(value or b"")  # an upper bound
        # Only a record near the limit is worth encoding.
        if 2 * size_bytes + _FRAMING_BYTES_MAX > self._batch_bytes_max:
            self._check_size(record)

    def _check_timestamp(self, timestamp_ms: int) -> None:
        ahead_ms = timestamp_ms - self._clock.timestamp_ms()
        if ahead_ms > self._after_ms_max:
            raise ConfigError(
                f"has the timestamp {timestamp_ms}, which is further in the future than the "
                f"topic's {_AFTER_SETTING} ({self._after_ms_max}) allows"
            )
        if -ahead_ms > self._before_ms_max and timestamp_ms != _NO_TIMESTAMP:
            raise ConfigError(
                f"has the timestamp {timestamp_ms}, which is older than the topic's "
                f"{_BEFORE_SETTING} ({self._before_ms_max}) allows"
            )

    def _check_size(self, record: NewRecord) -> None:
        def size_with(compression: Compression) -> int:
            if self._stores_uncompressed:
                compression = Compression.NONE
            fields = record.key, record.value, record.headers, 0
            return len(build_batch([fields], compression=compression))

        if (size_bytes := size_with(self._compression)) <= self._batch_bytes_max:
            return
        fitting = next(
            (codec for codec in COPY_COMPRESSIONS if size_with(codec) <= self._batch_bytes_max),
            None,
        )
        if record.source_topic is not None and fitting in self._copy_compressions:
            return
        advice = "" if fitting is None else f"; it fits with --compression {fitting.name.lower()}"
        raise ConfigError(
            f"needs {size_bytes} bytes, and is larger than the topic's {self._size_setting} "
            f"({self._batch_bytes_max}) allows{advice}"
        )


def read_topic_settings(cluster: Cluster, topic: str) -> dict[str, str]:
    """Return the settings of a topic, or those that a missing topic would get.

    Returns no settings if the user lacks a right. This creates no topic.
    """
    try:
        entries = describe_configs(cluster, ConfigResource(ResourceKind.TOPIC, topic))
    except ProtocolError as error:  # Sending reports any error that also concerns the records.
        is_missing = error.code is ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
        return _settings_of_new_topic(cluster, topic) if is_missing else {}
    return {entry.name: entry.value or "" for entry in entries}


def _settings_of_new_topic(cluster: Cluster, topic: str) -> dict[str, str]:
    request = CreateTopicsRequest(
        topics=[CreatableTopic(name=topic, num_partitions=-1, replication_factor=-1)],
        timeout_ms=cluster.options.request_timeout_ms,
        validate_only=True,
    )
    response = cluster.retry(
        f"looking up the settings for topic '{topic}'",
        lambda: cluster.ask(ApiKey.CREATE_TOPICS, request, CreateTopicsResponse),
    )
    return {
        entry.name: entry.value or ""
        for result in response.topics
        for entry in result.configs or ()
    }
