"""A web service that sends orders, and learns from a topic which of them are paid."""

import asyncio
import contextlib
import json
import os

from aiokafka import AIOKafkaConsumer, AIOKafkaProducer
from fastapi import FastAPI, Request

BROKERS = os.environ["SHOP_BROKERS"]


async def note_payments(consumer, paid):
    async for message in consumer:
        paid.add(json.loads(message.value)["order"])
        await consumer.commit()


@contextlib.asynccontextmanager
async def lifespan(api):
    consumer = AIOKafkaConsumer(
        "payments", bootstrap_servers=BROKERS, group_id="shop", enable_auto_commit=False
    )
    async with AIOKafkaProducer(bootstrap_servers=BROKERS) as producer, consumer:
        paid = set()
        task = asyncio.create_task(note_payments(consumer, paid))
        yield {"producer": producer, "paid": paid}
        task.cancel()


api = FastAPI(lifespan=lifespan)


@api.put("/orders/{order}")
async def place(order: int, product: str, request: Request):
    value = json.dumps({"id": order, "product": product}).encode()
    await request.state.producer.send("orders", value)


@api.get("/paid")
async def paid_orders(request: Request):
    return sorted(request.state.paid)
