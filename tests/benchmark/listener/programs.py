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


def listener(job: Job, *, is_async: bool = True, workers: int = 1) -> None:
    app = App(job.group, bootstrap=job.bootstrap)
    app.listener(INPUT, to=job.to, workers=workers)(handler(job, is_async=is_async))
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


LOOP = "loop with consume"
POLL_LOOP = "loop with poll"
PROGRAMS = (
    Program(POLL_LOOP, "pydantic", partial(loop, polls=True)),
    Program("listener, async def", "pydantic", listener),
    Program(LOOP, "pydantic", loop),
    Program("listener, def, 8 workers", "pydantic", partial(listener, is_async=False, workers=8)),
    *(
        Program(
            f"FastStream, {client}, {'at least once' if is_safe else 'may lose records'}",
            "pydantic",
            partial(faststream, flavour=flavour, is_safe=is_safe),
            is_safe,
        )
        for flavour, client in (("confluent", "confluent-kafka"), ("kafka", "aiokafka"))
        for is_safe in (True, False)
    ),
    Program(POLL_LOOP, "msgspec", partial(loop, polls=True)),
    Program("listener, async def", "msgspec", listener),
    Program(LOOP, "msgspec", loop),
)
"""A listener runs directly before or after the loop with `consume`."""
