"""Faust copies each number at least once, and keeps the highest number of each key in a table.

If the table lacks the previous number of the key, its recovery from the changelog has lost an
update. The agent then writes the negative number, which fails the verdict.
"""

import os

import faust

KEYS = 3

app = faust.App(
    "copiers",
    broker=[f"kafka://{address}" for address in os.environ["OTTLA_BOOTSTRAP"].split(",")],
    topic_partitions=3,
    topic_replication_factor=3,
    broker_session_timeout=6,
    broker_heartbeat_interval=1,
    web_enabled=False,
)
numbers = app.topic("input", key_type=str, key_serializer="raw")
output = app.topic("output", key_type=str, key_serializer="raw")
highest = app.Table("highest", default=int)


@app.agent(numbers)
async def copy(stream):
    async for key, number in stream.items():
        is_complete = highest[key] >= number - KEYS
        highest[key] = max(highest[key], number)
        await output.send(key=key, value=number if is_complete else -number)


app.main()
