"""What every way to start a cluster must serve: a group and a transaction of confluent-kafka.

This file imports nothing of Ottla, so that it also runs in a pod or on another machine:

    python foreign_client.py SETTINGS_AS_JSON
"""

from __future__ import annotations

import json
import sys
import uuid
from collections.abc import Mapping
from typing import Any

from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient
from confluent_kafka.cimpl import NewTopic

SECONDS_MAX = 90


def check_group_and_transaction(connection: str | Mapping[str, Any]) -> None:
    """A group reads only the committed record, and a transaction commits the group's offset.

    `connection` is an address, or settings of librdkafka. The topic is deleted afterwards.
    """
    given = {"bootstrap.servers": connection} if isinstance(connection, str) else connection
    settings: dict[str, Any] = {"reconnect.backoff.max.ms": 500, **given}
    name = f"foreign-{uuid.uuid4().hex[:8]}"
    admin = AdminClient(settings)
    admin.create_topics([NewTopic(name, 1)], request_timeout=SECONDS_MAX)[name].result()
    producer = Producer(settings | {"transactional.id": name})
    group = {"group.id": name, "auto.offset.reset": "earliest", "enable.auto.commit": False}
    with Consumer(settings | group) as consumer:
        consumer.subscribe([name])
        producer.init_transactions(SECONDS_MAX)
        for value, end in (
            (b"aborted", producer.abort_transaction),
            (b"committed", producer.commit_transaction),
        ):
            producer.begin_transaction()
            producer.produce(name, value)
            assert producer.flush(SECONDS_MAX) == 0
            end(SECONDS_MAX)

        record = consumer.poll(SECONDS_MAX)
        assert record is not None, "the group receives nothing"
        assert record.value() == b"committed", (record.value(), record.error())

        position = consumer.position(consumer.assignment())
        member = consumer.consumer_group_metadata()
        producer.begin_transaction()
        producer.send_offsets_to_transaction(position, member, SECONDS_MAX)
        producer.commit_transaction(SECONDS_MAX)
        (committed,) = consumer.committed([TopicPartition(name, 0)], SECONDS_MAX)
        assert committed.offset == position[0].offset > 0, committed
    admin.delete_topics([name], request_timeout=SECONDS_MAX)[name].result()


if __name__ == "__main__":
    check_group_and_transaction(json.loads(sys.argv[1]))
