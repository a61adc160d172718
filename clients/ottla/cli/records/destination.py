"""Prepares the topic that `ottla produce` writes to.

Records in JSON, as `ottla consume --json` prints them, may specify their original topic, partition
and timestamp. Such *copied* records keep their partition numbers, so the destination topic needs
enough partitions.
"""

from __future__ import annotations

import contextlib
import time

from ottla.cli.terminal.output import note
from ottla.core.configs.topic_configs import RETENTION_BASIS
from ottla.core.errors import ConfigError, ErrorCode, ProtocolError
lazy from ottla.client.admin import Admin
lazy from ottla.client.configs import ConfigResource, ResourceKind
lazy from ottla.client.producer import Producer
lazy from ottla.record.json_format import NewRecord


class Destination:
    """The topic that `ottla produce` writes to.

    The class creates the partitions that copied records need, and warns if the topic will not keep
    the records as they are. With `has_fixed_partition`, the user has chosen one partition for all
    records.
    """

    def __init__(self, admin: Admin, topic: str, *, has_fixed_partition: bool) -> None:
        self._has_fixed_partition = has_fixed_partition
        self._admin = admin
        self.topic = topic
        self._topic_partitions = self._partition_count(topic)
        self._is_new = self._topic_partitions == 0
        self._creation_text = "the cluster's defaults"
        self._expired_before_ms = 0
        self._has_begun = False

    def require(self, partitions: int) -> None:
        """Raise ConfigError if the topic existed before this command and has too few partitions."""
        if (
            not self._is_new
            and self._topic_partitions is not None
            and partitions > self._topic_partitions
        ):
            add = f"ottla topic add-partitions {self.topic} --total {partitions}"
            raise ConfigError(
                f"the records need {partitions} partitions to stay in theirs, and topic "
                f"'{self.topic}' has {self._topic_partitions}: run '{add}', or add --repartition"
            )

    def prepare(self, record: NewRecord, producer: Producer, *, is_checked: bool) -> None:
        """Prepare the topic for a record that was read from JSON. Call this before it is sent.

        `is_checked` means that `require` has been called for all records. Raises ConfigError if the
        topic existed before, and lacks the record's partition.
        """
        if not self._has_begun:
            self._has_begun = True
            keeps_partition = record.partition is not None and not self._has_fixed_partition
            if record.source_topic is not None and keeps_partition:
                self._match_source_partitions(record.source_topic, is_checked=is_checked)
            count = producer.partition_count(self.topic)
            self._topic_partitions = max(self._topic_partitions or 0, count)
            if record.timestamp_ms is not None:
                self._read_settings()
        if record.partition is not None and record.partition >= (self._topic_partitions or 0):
            self.require(record.partition + 1)
            self._topic_partitions = record.partition + 1
            self._admin.create_partitions(self.topic, self._topic_partitions)
            producer.partition_count(self.topic, at_least=self._topic_partitions)
            self._creation_text = f"{self._topic_partitions} partitions, as the records need"
        timestamp_ms = record.timestamp_ms
        if timestamp_ms is not None and 0 <= timestamp_ms < self._expired_before_ms:
            self._expired_before_ms = 0
            keep_command = f"ottla config set {RETENTION_BASIS}=arrival --topic {self.topic}"
            note(
                f"warning: some records are older than retention.ms of topic '{self.topic}', and "
                f"may be deleted within minutes; '{keep_command}' keeps them"
            )

    def report(self) -> None:
        """Report on standard error that the topic was created, if it is new."""
        if self._is_new:
            note(f"Created topic {self.topic} with {self._creation_text}.")

    def _match_source_partitions(self, source: str, *, is_checked: bool) -> None:
        """Create the topic with as many partitions as `source`, if this cluster has that topic.

        Copied records keep their partition numbers. If the two topics had different partition
        counts, later producers would hash a key to another partition than the one with its older
        records. If the topic already exists with a different count, this prints a warning or raises
        ConfigError.
        """
        count = self._partition_count(source)
        if not count or self._topic_partitions in (None, count):
            return
        if self._is_new:
            # If the user may not create topics, sending the first record reports the error.
            with contextlib.suppress(ProtocolError):
                self._admin.create_topic(self.topic, count)
                self._creation_text = f"as many partitions as {source} ({count})"
            return
        if not is_checked:
            self.require(count)  # Fail now, and not after half of the records.
        note(
            f"warning: the records keep their partitions, but topic '{source}' has {count} and "
            f"'{self.topic}' has {self._topic_partitions}; --repartition chooses partitions by key"
        )

    def _read_settings(self) -> None:
        """Warn if the topic replaces timestamps.

        Otherwise note before which timestamp its retention deletes records.
        """
        try:
            entries = self._admin.describe_configs(ConfigResource(ResourceKind.TOPIC, self.topic))
        except ProtocolError:  # A user who may produce need not be allowed to read the settings.
            return
        settings = {entry.name: entry.value or "" for entry in entries}
        retention = settings.get("retention.ms", "")
        if settings.get("message.timestamp.type") == "LogAppendTime":
            note(
                f"warning: topic '{self.topic}' replaces the records' timestamps, because its "
                "message.timestamp.type is LogAppendTime"
            )
        elif (
            "delete" in settings.get("cleanup.policy", "")
            and retention.isdigit()
            and settings.get(RETENTION_BASIS) != "arrival"
        ):
            self._expired_before_ms = round(time.time() * 1000) - int(retention)

    def _partition_count(self, topic: str) -> int | None:
        """Return a topic's number of partitions.

        Returns 0 if the topic does not exist, and None if the user may not describe it.
        """
        try:
            return len(self._admin.describe_topic(topic).partitions)
        except ProtocolError as error:
            return 0 if error.code is ErrorCode.UNKNOWN_TOPIC_OR_PARTITION else None
