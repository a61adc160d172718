"""A program in which librdkafka and aiokafka each write and read every partition of one topic.

The clients have their defaults, except for acks=all. The program prints a line for each record that
is acknowledged or read: the client, the action, the partition and the monotonic time. It runs until
it is killed, because a client with a silent connection takes long to close.

A further producer writes with acks=1, because such records can keep a leader from resigning. Its
lines have `LEADER_ONLY`, the record's key, the partition, the offset and the time.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import os
import sys
import threading
import time

import aiokafka
import confluent_kafka

TOPIC = "lasting"
PARTITIONS = range(3)
WAIT_SECONDS = {"librdkafka": 60.0, "aiokafka": 3 * 40.0}
"""How long each client waits for a silent broker: `socket.timeout.ms` and `request_timeout_ms`.
After a request has timed out, aiokafka may wait for two new connections to the same broker, one
for metadata and one for records. It opens only one connection at a time."""
ACTIONS = ("writes", "reads")
LEADER_ONLY = "acks=1"
_PAUSE_SECONDS = 0.25
_RECORD = os.urandom(2000)


def _note(client: str, action: str, partition: int) -> None:
    os.write(sys.stdout.fileno(), f"{client} {action} {partition} {time.monotonic()}\n".encode())


def _librdkafka(bootstrap: str) -> None:
    def delivered(error, record) -> None:
        if error is None:
            _note("librdkafka", "writes", record.partition())

    producer = confluent_kafka.Producer({"bootstrap.servers": bootstrap, "acks": "all"})
    # The library demands a group id, but a consumer that assigns its partitions joins no group.
    consumer = confluent_kafka.Consumer({"bootstrap.servers": bootstrap, "group.id": "unused"})
    end = confluent_kafka.OFFSET_END
    consumer.assign([confluent_kafka.TopicPartition(TOPIC, index, end) for index in PARTITIONS])
    while True:
        for index in PARTITIONS:
            producer.produce(TOPIC, _RECORD, partition=index, on_delivery=delivered)
        time.sleep(_PAUSE_SECONDS)
        producer.poll(0)
        for record in consumer.consume(1000, 0):
            if record.error() is None:
                _note("librdkafka", "reads", record.partition())


def _write_with_acks_1(bootstrap: str) -> None:
    def delivered(error, record) -> None:
        if error is None:
            place = f"{record.key().decode()} {record.partition()} {record.offset()}"
            os.write(sys.stdout.fileno(), f"{LEADER_ONLY} {place} {time.monotonic()}\n".encode())

    producer = confluent_kafka.Producer({"bootstrap.servers": bootstrap, "acks": 1})
    while True:
        for index in PARTITIONS:
            key = os.urandom(8).hex()
            producer.produce(TOPIC, _RECORD, key, partition=index, on_delivery=delivered)
        time.sleep(_PAUSE_SECONDS)
        producer.poll(0)


async def _aiokafka(bootstrap: str) -> None:
    def delivered(sent) -> None:
        if sent.exception() is None:
            _note("aiokafka", "writes", sent.result().partition)

    async def write(index: int) -> None:
        while True:
            with contextlib.suppress(aiokafka.errors.KafkaTimeoutError):  # its buffer is full
                (await producer.send(TOPIC, _RECORD, partition=index)).add_done_callback(delivered)
            await asyncio.sleep(_PAUSE_SECONDS)

    async def read() -> None:
        consumer.assign([aiokafka.TopicPartition(TOPIC, index) for index in PARTITIONS])
        async for record in consumer:
            _note("aiokafka", "reads", record.partition)

    async with (
        aiokafka.AIOKafkaProducer(bootstrap_servers=bootstrap, acks="all") as producer,
        aiokafka.AIOKafkaConsumer(bootstrap_servers=bootstrap) as consumer,
    ):
        await asyncio.gather(read(), *(write(index) for index in PARTITIONS))


if __name__ == "__main__":
    logging.basicConfig(format="%(asctime)s %(name)s %(message)s")
    for client in (_librdkafka, _write_with_acks_1):
        threading.Thread(target=client, args=(sys.argv[1],), daemon=True).start()
    asyncio.run(_aiokafka(sys.argv[1]))
