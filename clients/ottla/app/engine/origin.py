"""Decides where a listener begins in partitions for which its group has no offset.

`auto.offset.reset=latest` means the end of the topics when the listener first starts. librdkafka
would use the end at each assignment, and skip the records that arrived in between. Topics and
partitions that appear later have no old records to skip, so they are read from their beginning.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

from confluent_kafka import (
    Consumer,
    IsolationLevel,
    KafkaError,
    KafkaException,
    TopicCollection,
    TopicPartition,
)
from confluent_kafka.admin import AdminClient, OffsetSpec  # type: ignore[attr-defined]

from ottla.app.engine.partition_queue import Partition
from ottla.app.start_offsets import StartOffsets

_REQUEST_TIMEOUT_SECONDS: Final = 5.0


class StartPositions:
    """The start positions of a listener. Its sessions share this object, one after the other."""

    def __init__(
        self,
        settings: Mapping[str, Any],
        named_topics: tuple[str, ...],
        start_offsets: StartOffsets | None = None,
    ) -> None:
        # These offsets make a listener in a test skip the records of earlier tests.
        self.start_offsets = start_offsets
        self.is_latest = settings["auto.offset.reset"] in ("latest", "largest", "end")
        self.is_prepared = False
        """Whether a session has prepared the listener's first start."""
        self._isolation = IsolationLevel[settings["isolation.level"].upper()]
        self._named_topics = named_topics
        self._ids: dict[str, str] = {}
        self._ends: dict[Partition, int] = {}

    def record_end_offsets(self, admin: AdminClient, consumer: Consumer, topics: list[str]) -> None:
        """Remember the end offsets of the topics.

        This method blocks, and may be repeated after a KafkaException.
        """
        if not (self.is_latest and topics):
            return
        responses = admin.describe_topics(
            TopicCollection(topics), request_timeout=_REQUEST_TIMEOUT_SECONDS
        )
        partitions = []
        for topic, response in responses.items():
            try:
                description = response.result()
            except KafkaException as error:
                if error.args[0].code() != KafkaError.UNKNOWN_TOPIC_OR_PART:
                    raise
            else:
                self._ids[topic] = str(description.topic_id)
                partitions += [
                    TopicPartition(topic, partition.id) for partition in description.partitions
                ]
        committed = consumer.committed(partitions, _REQUEST_TIMEOUT_SECONDS) if partitions else []
        # For each topic, the highest partition index that has a committed offset.
        highest_committed_index: dict[str, int] = {}
        for entry in committed:
            if entry.error is not None:
                raise KafkaException(entry.error)
            if entry.offset >= 0:
                highest_committed_index[entry.topic] = max(
                    entry.partition, highest_committed_index.get(entry.topic, 0)
                )
        # Partitions that were added while the group did not run must be read from their beginning,
        # so they get no end offset. A partition counts as added if its index is above the highest
        # index with a committed offset in its topic. If any topic that only a pattern matches has
        # committed offsets, the other such topics count as added too.
        if highest_committed_index.keys() - self._named_topics:
            highest_committed_index = (
                dict.fromkeys(set(topics).difference(self._named_topics), -1)
                | highest_committed_index
            )
        offset_specs = {
            TopicPartition(entry.topic, entry.partition): OffsetSpec.latest()  # type: ignore[no-untyped-call]
            for entry in committed
            if entry.offset < 0
            and entry.partition <= highest_committed_index.get(entry.topic, entry.partition)
        }
        if offset_specs:
            ends = admin.list_offsets(
                offset_specs,
                isolation_level=self._isolation,
                request_timeout=_REQUEST_TIMEOUT_SECONDS,
            )
            self._ends = {(p.topic, p.partition): end.result().offset for p, end in ends.items()}

    def offset(self, partition: Partition, topic_id: str | None) -> int:
        """Return the first offset to read with `latest`.

        This is the remembered end offset, or 0 if the partition is new or its topic was created
        again. `topic_id` is None if no broker has reported the id.
        """
        is_same_topic = topic_id in (None, self._ids.get(partition[0]))
        return self._ends.get(partition, 0) if is_same_topic else 0
