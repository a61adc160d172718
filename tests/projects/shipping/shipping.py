"""Announces a parcel for each payment. Each instance also responds to pings."""

import os

from faststream import FastStream
from faststream.kafka import KafkaBroker

broker = KafkaBroker(os.environ["KAFKA_URL"])
app = FastStream(broker)


@broker.subscriber("payments", group_id="shipping")
@broker.publisher("parcels")
async def ship(order: int, express: bool = False):
    return {"order": order, "days": 1 if express else 3}


@broker.subscriber("pings")
@broker.publisher("pongs")
async def respond(text: str):
    return text.upper()
