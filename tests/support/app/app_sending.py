"""Checks which records an app has sent and committed."""

import os
import subprocess
import sys

from confluent_kafka import Consumer, KafkaError, TopicPartition

from tests.support.app import app_surroundings
from tests.support.waiting import attempts

SLOW_SURROUNDINGS = [
    "child_of_listeners",
    "children_in_transaction",
    "first_at_exit",
    "first_during_shutdown",
    "gevent_forks",
    "gevent_later",
]


def committed(cluster, topic, count):
    """All committed records of a topic, once it has at least `count`."""
    settings = {"group.id": "reader", "enable.partition.eof": True, "fetch.wait.max.ms": 20}
    consumer = Consumer({"bootstrap.servers": cluster.bootstrap, **settings})
    partitions = consumer.list_topics(topic, 30).topics[topic].partitions
    consumer.assign([TopicPartition(topic, index, 0) for index in partitions])
    records, ended = [], set()
    for _ in attempts(lambda: f"{count} records in {topic}, not {len(records)}", pause_seconds=0):
        if len(ended) == len(partitions) and len(records) >= count:
            break
        if (record := consumer.poll(0.1)) is None:
            continue
        if record.error() is None:
            records.append(record)
            ended.discard(record.partition())
        elif record.error().code() == KafkaError._PARTITION_EOF:
            ended.add(record.partition())
    consumer.close()
    return records


def values(cluster, topic, count):
    return [record.value().decode() for record in committed(cluster, topic, count)]


def check_surroundings(cluster, name):
    """Run one program of app_surroundings.py, and compare the records that it sent."""
    result = subprocess.run(
        [sys.executable, app_surroundings.__file__, name],
        env={**os.environ, "OTTLA_BOOTSTRAP": cluster.bootstrap},
        capture_output=True,
        text=True,
        timeout=120,
    )
    assert result.returncode == 0, result.stderr
    # gevent logs a KeyError when a thread ends that began before the patch.
    assert name == "gevent_later" or "Traceback" not in result.stderr, result.stderr
    expected = app_surroundings.EXPECTED[name]
    found = values(cluster, name, len(expected))
    assert found == expected, found
