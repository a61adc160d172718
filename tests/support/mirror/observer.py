"""What librdkafka sees of a cluster, Kafka or Ottla. It shares no code with the mirror."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Any

import confluent_kafka as ck
from confluent_kafka.admin import AdminClient, OffsetSpec

from tests.support.kafka.kafka_traffic import Read
from tests.support.waiting import SECONDS_MAX, attempts

Offsets = dict[tuple[str, int], int]
QUICK_RETRIES = {"log_level": 0, "reconnect.backoff.max.ms": 500, "retry.backoff.max.ms": 200}


class Observer:
    """Each call has a new client, whose metadata is current."""

    def __init__(self, client_config: Mapping[str, Any]) -> None:
        self.config = {**client_config, **QUICK_RETRIES}

    def partitions(self, topic: str) -> list[int]:
        """Empty if there is no such topic. Asking for it by name could create it."""
        found = AdminClient(self.config).list_topics(timeout=SECONDS_MAX).topics.get(topic)
        return sorted(found.partitions) if found else []

    def ends(self, *topics: str) -> Offsets:
        """The high watermarks. A partition whose leader does not serve it is missing."""
        return self._offsets(topics, OffsetSpec.latest())

    def starts(self, *topics: str) -> Offsets:
        return self._offsets(topics, OffsetSpec.earliest())

    def records(self, topic: str, *, committed: bool = False) -> dict[int, list[Read]]:
        """All records of each partition, with checked CRCs."""
        found: dict[int, list[Read]] = {index: [] for index in self.partitions(topic)}
        assert found, f"there is no topic {topic}"
        left = set(found)
        consumer = ck.Consumer(
            {
                **self.config,
                "group.id": "never-joined",
                "enable.auto.commit": False,
                "enable.partition.eof": True,
                "check.crcs": True,
                "isolation.level": "read_committed" if committed else "read_uncommitted",
                "fetch.wait.max.ms": self.config.get("fetch.wait.max.ms", 20),
                "fetch.error.backoff.ms": 50,
            }
        )
        try:
            consumer.assign([ck.TopicPartition(topic, one, ck.OFFSET_BEGINNING) for one in left])
            for _ in attempts(lambda: f"the ends of {topic} {left}", pause_seconds=0):
                for one in consumer.consume(10_000, 0.02):
                    if one.error() is None:
                        found[one.partition()].append(_read(one))
                    else:
                        assert one.error().code() == ck.KafkaError._PARTITION_EOF, one.error()
                        left.discard(one.partition())
                if not left:
                    break
        finally:
            consumer.close()
        return found

    def committed(self, group: str) -> Offsets:
        admin = AdminClient(self.config)
        found = admin.list_consumer_group_offsets([ck.ConsumerGroupTopicPartitions(group)])
        partitions = found[group].result(SECONDS_MAX).topic_partitions
        return {(one.topic, one.partition): one.offset for one in partitions if one.offset >= 0}

    def write(self, topic: str, values: Iterable[bytes | str], partition: int = 0) -> list[int]:
        """Return the offsets. KafkaException: a record was refused."""
        producer, reports = ck.Producer(self.config), []
        for value in values:
            producer.produce(
                topic, value, partition=partition, on_delivery=lambda *one: reports.append(one)
            )
        assert producer.flush(SECONDS_MAX) == 0
        for error, _ in reports:
            if error is not None:
                raise ck.KafkaException(error)
        return [record.offset() for _, record in reports]

    def _offsets(self, topics: Iterable[str], spec: OffsetSpec) -> Offsets:
        admin = AdminClient(self.config)
        known = admin.list_topics(timeout=SECONDS_MAX).topics
        wanted = {
            ck.TopicPartition(topic, index): spec
            for topic in topics
            if topic in known
            for index in known[topic].partitions
        }
        found = admin.list_offsets(wanted, request_timeout=10) if wanted else {}
        return {
            (one.topic, one.partition): result.result().offset
            for one, result in found.items()
            if result.exception(SECONDS_MAX) is None
        }


def wait_copied(source: Observer, target: Observer, *topics: str) -> None:
    """Wait until the target has all that the source has at this moment."""
    count = sum(len(source.partitions(topic)) for topic in topics)
    assert count, f"the source lacks {topics}"
    for _ in attempts("the ends of the source"):
        if len(wanted := source.ends(*topics)) == count:
            break
    for _ in attempts(lambda: f"{wanted}, not {target.ends(*topics)}", pause_seconds=0.1):
        found = target.ends(*topics)
        if all(found.get(partition, -1) >= end for partition, end in wanted.items()):
            return


def assert_same_records(source: Observer, target: Observer, *topics: str) -> None:
    """Offsets, timestamps, keys, values and headers are equal at both isolation levels."""
    for topic in topics:
        for committed in (False, True):
            expected = source.records(topic, committed=committed)
            assert target.records(topic, committed=committed) == expected, (topic, committed)


def _read(one: ck.Message) -> Read:
    headers = tuple(one.headers() or ())
    return Read(one.offset(), one.timestamp()[1], one.key(), one.value(), headers)
