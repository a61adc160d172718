"""The programs that are compared. Each one runs until its process is killed."""

import asyncio
import importlib
import time
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from itertools import islice
from typing import Any

from confluent_kafka import Consumer, KafkaException, Producer

from ottla.app import App
from ottla.app.connection import Connection
from ottla.app.engine.commit_buffer import COMMIT_SECONDS
from tests.benchmark.listener.work import INPUT, MODELS, Job, OrderModel, handler


def loop(job: Job, *, polls: bool = False) -> None:
    """At least once, written for speed. It has the listener's tuned settings of librdkafka.

    With `polls`, it receives each record from `poll`, as the examples of confluent-kafka do.
    """
    connection = Connection(job.group, job.bootstrap, {})
    consumer = Consumer(connection.consumer(job.group) | {"enable.auto.offset.store": True})
    errors = []
    reports = {"delivery.report.only.error": True, "on_delivery": lambda e, _: errors.append(e)}
    producer = Producer(connection.producer() | reports | {"queue.buffering.max.messages": 0})
    decode, encode = MODELS[job.library].decode, MODELS[job.library].encode
    bill, produce, to = handler(job, is_async=False), producer.produce, job.to
    consumer.subscribe([INPUT])
    commit_at = 0.0
    while True:
        polled = iter(partial(consumer.poll, 0.01), None)
        # Lists of over 700 records would start the garbage collector, and slow the loop.
        for message in islice(polled, 500) if polls else consumer.consume(500, 0.01):
            if message.error():
                raise KafkaException(message.error())
            invoice = bill(decode(message.value()))
            if invoice is not None:
                produce(to, encode(invoice), message.key())
        if job.handled and time.monotonic() >= commit_at:
            producer.flush()
            if errors:
                raise KafkaException(errors[0])
            consumer.commit(asynchronous=True)
            commit_at = time.monotonic() + COMMIT_SECONDS


def listener(job: Job) -> None:
    app = App(job.group, bootstrap=job.bootstrap)
    app.listener(INPUT, to=job.to)(handler(job, is_async=True))
    asyncio.run(_serve(app))


def faststream(job: Job, *, flavour: str, is_safe: bool) -> None:
    """Without `is_safe`: FastStream's default commits, and no wait for the results."""
    from faststream import AckPolicy

    tuning = {"config": {"fetch.queue.backoff.ms": 10}} if flavour == "confluent" else {}
    broker = importlib.import_module(f"faststream.{flavour}").KafkaBroker(
        job.bootstrap,
        acks="all",
        enable_idempotence=True,
        linger_ms=0 if is_safe else 5,
        logger=None,  # the default writes two lines for each record
        **tuning,
    )
    bill = handler(job, is_async=False)

    @broker.subscriber(
        INPUT,
        group_id=job.group,
        auto_offset_reset="earliest",
        ack_policy=AckPolicy.NACK_ON_ERROR if is_safe else AckPolicy.ACK_FIRST,
    )
    async def on_order(order: OrderModel):
        if (invoice := bill(order)) is not None:
            key = order.customer.encode()
            await broker.publish(invoice, job.to, key=key, no_confirm=not is_safe)

    asyncio.run(_serve(broker))


async def _serve(service: Any) -> None:
    await service.start()
    await asyncio.Event().wait()


@dataclass(frozen=True, slots=True)
class Program:
    name: str
    library: str
    run: Callable[[Job], None]
    is_at_least_once: bool = True


PROGRAMS = (
    Program("loop with `poll`", "pydantic", partial(loop, polls=True)),
    Program("loop with `consume`", "pydantic", loop),
    Program("listener", "pydantic", listener),
    Program("loop with `consume`", "msgspec", loop),
    Program("listener", "msgspec", listener),
    Program(
        "FastStream, at least once",
        "pydantic",
        partial(faststream, flavour="confluent", is_safe=True),
    ),
    Program(
        "FastStream, may lose records",
        "pydantic",
        partial(faststream, flavour="kafka", is_safe=False),
        is_at_least_once=False,
    ),
)
"""A listener runs directly before or after the loop with `consume`."""
