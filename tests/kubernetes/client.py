"""Runs in a pod. Writes until its input ends, then reads what this and all earlier runs wrote.

    python client.py BOOTSTRAP

It prints one line when all partitions accept writes, and its result as JSON at the end.
"""

import json
import select
import sys
import time
from collections import Counter
from pathlib import Path

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, Producer, TopicPartition

TOPIC, PARTITION_COUNT = "orders", 12
PAUSE_SECONDS = 0.05
SECONDS_MAX = 180
ACKNOWLEDGED = Path("/tmp/acknowledged")
LOGIN = {
    "security.protocol": "SASL_SSL",
    "ssl.ca.location": "/tmp/ca.crt",
    "sasl.mechanism": "SCRAM-SHA-512",
    "sasl.username": "admin",
}
QUICK_FAILOVER = {  # docs/develop/clients.md
    "socket.timeout.ms": 3000,
    "socket.connection.setup.timeout.ms": 3000,
    "topic.metadata.refresh.interval.ms": 3000,
    "reconnect.backoff.max.ms": 500,
}


def write(connection):
    """Return the acknowledged values, the longest write with the time of its end, and errors."""
    producer = Producer(connection | QUICK_FAILOVER | {"enable.idempotence": True})
    values, durations, errors = [], [], []

    def on_delivery(error, record):
        if error:
            errors.append(str(error))
        else:
            values.append(record.value().decode())
            durations.append(((time.monotonic_ns() - int(record.value())) / 1e9, time.ctime()))

    def send(number):
        value = str(time.monotonic_ns())
        producer.produce(TOPIC, value, partition=number % PARTITION_COUNT, on_delivery=on_delivery)
        producer.poll(0)

    for number in range(PARTITION_COUNT):
        send(number)
    assert producer.flush(SECONDS_MAX) == 0
    durations.clear()  # these include the logins
    print("writing", flush=True)  # noqa: T201
    while not select.select([sys.stdin], [], [], PAUSE_SECONDS)[0]:
        send(number := number + 1)
    assert producer.flush(SECONDS_MAX) == 0
    return values, max(durations, default=(0, "")), errors


def read(connection):
    options = {"group.id": "check", "enable.auto.commit": False, "enable.partition.eof": True}
    consumer = Consumer(connection | options)
    unread = set(range(PARTITION_COUNT))
    consumer.assign([TopicPartition(TOPIC, index, OFFSET_BEGINNING) for index in unread])
    found, deadline = Counter(), time.monotonic() + SECONDS_MAX
    while unread:
        assert time.monotonic() < deadline, f"cannot read the partitions {unread}"
        for record in consumer.consume(10_000, 0.5):
            if not record.error():
                found[record.value().decode()] += 1
            elif record.error().code() == KafkaError._PARTITION_EOF:
                unread.discard(record.partition())
    consumer.close()
    return found


if __name__ == "__main__":
    connection = LOGIN | {
        "bootstrap.servers": sys.argv[1],
        "sasl.password": Path("/tmp/password").read_text(),
    }
    values, (seconds, ended), errors = write(connection)
    with ACKNOWLEDGED.open("a") as file:
        print(*values, file=file)
    found = read(connection)
    result = {
        "written": len(values),
        "longest_write_seconds": round(seconds, 2),
        "longest_write_ended": ended,
        "failed": errors[:10],
        "lost": sum(value not in found for value in ACKNOWLEDGED.read_text().split()),
        "doubled": found.total() - len(found),
    }
    json.dump(result, sys.stdout)
