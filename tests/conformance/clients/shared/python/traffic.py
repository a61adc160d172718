"""`CLIENT BOOTSTRAP NAME`: a producer and a group consumer, both with the client's defaults.

NAME is the topic and the group. The producer sends ten records per second. A value is the time of
sending, in milliseconds since 1970. `KAFKA_RACK` may name the rack of librdkafka's consumer. The
program prints these lines until it is killed:

    started               before it creates the clients
    acknowledged VALUE
    read OFFSET
    error TEXT            for each error that reaches the application
"""

from __future__ import annotations

import asyncio
import os
import sys
import threading
import time
from collections.abc import Callable
from functools import partial
from typing import Any

import aiokafka
import confluent_kafka
import kafka

PAUSE_SECONDS = 0.1


def report(line: str) -> None:
    os.write(sys.stdout.fileno(), line.replace("\n", " ").encode() + b"\n")


def report_delivery(value: bytes, error: object) -> None:
    report(f"error producer: {error!r}" if error else f"acknowledged {value.decode()}")


def next_value() -> bytes:
    return str(time.time_ns() // 1_000_000).encode()


def repeat(role: str, step: Callable[[], None]) -> None:
    while True:
        try:
            step()
        except Exception as error:
            report(f"error {role}: {error!r}")
        time.sleep(PAUSE_SECONDS)


def run_librdkafka(bootstrap: str, name: str) -> None:
    settings = {"bootstrap.servers": bootstrap}
    producer = confluent_kafka.Producer(settings)
    rack = os.environ.get("KAFKA_RACK", "")
    consumer = confluent_kafka.Consumer({**settings, "group.id": name, "client.rack": rack})
    consumer.subscribe([name])

    def send() -> None:
        value = next_value()
        producer.produce(name, value, on_delivery=lambda error, _: report_delivery(value, error))
        producer.poll(0)

    def read() -> None:
        for record in consumer.consume(1_000, 0):
            error = record.error()
            report(f"error consumer: {error}" if error else f"read {record.offset()}")

    threading.Thread(target=repeat, args=("producer", send), daemon=True).start()
    repeat("consumer", read)


def run_kafka_python(bootstrap: str, name: str) -> None:
    producer = kafka.KafkaProducer(bootstrap_servers=bootstrap.split(","))
    consumer = kafka.KafkaConsumer(name, bootstrap_servers=bootstrap.split(","), group_id=name)

    def send() -> None:
        value = next_value()
        sent = producer.send(name, value)
        sent.add_callback(lambda _: report_delivery(value, None))
        sent.add_errback(partial(report_delivery, value))

    def read() -> None:
        for record in consumer:
            report(f"read {record.offset}")

    threading.Thread(target=repeat, args=("producer", send), daemon=True).start()
    repeat("consumer", read)


async def run_aiokafka(bootstrap: str, name: str) -> None:
    def delivered(value: bytes, sent: asyncio.Future[Any]) -> None:
        report_delivery(value, sent.exception())

    async def send() -> None:
        async with aiokafka.AIOKafkaProducer(bootstrap_servers=bootstrap) as producer:
            while True:
                value = next_value()
                (await producer.send(name, value)).add_done_callback(partial(delivered, value))
                await asyncio.sleep(PAUSE_SECONDS)

    async def read() -> None:
        consumer = aiokafka.AIOKafkaConsumer(name, bootstrap_servers=bootstrap, group_id=name)
        async with consumer:
            async for record in consumer:
                report(f"read {record.offset}")

    await asyncio.gather(send(), read())


CLIENTS: dict[str, Callable[[str, str], None]] = {
    "librdkafka": run_librdkafka,
    "kafka-python": run_kafka_python,
    "aiokafka": lambda bootstrap, name: asyncio.run(run_aiokafka(bootstrap, name)),
}

if __name__ == "__main__":
    report("started")
    try:
        CLIENTS[sys.argv[1]](*sys.argv[2:])
    except Exception as error:
        report(f"error that ends the program: {error!r}")
        raise
