"""FastStream copies each number from the topic input to the topic output, at least once."""

import asyncio
import os

from faststream import AckPolicy, FastStream
from faststream.confluent import KafkaBroker, KafkaMessage

broker = KafkaBroker(os.environ["OTTLA_BOOTSTRAP"].split(","), acks="all", enable_idempotence=True)


@broker.subscriber(
    "input",
    group_id="copiers",
    auto_offset_reset="earliest",
    ack_policy=AckPolicy.NACK_ON_ERROR,  # the default can commit before the handler has run
    session_timeout_ms=6_000,
    heartbeat_interval_ms=1_000,
)
async def copy(number: int, message: KafkaMessage) -> None:
    await broker.publish(number, "output", key=message.raw_message.key())


asyncio.run(FastStream(broker).run())
