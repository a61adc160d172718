"""Quix Streams adds each number to the sum of its key, and writes the sum exactly once."""

import os
import tempfile

from quixstreams import Application, State

app = Application(
    broker_address=os.environ["OTTLA_BOOTSTRAP"],
    consumer_group="adders",
    auto_offset_reset="earliest",
    processing_guarantee="exactly-once",
    commit_interval=0.2,
    state_dir=tempfile.mkdtemp(dir="."),  # each start must restore the sums from the changelog
    consumer_extra_config={"session.timeout.ms": 6_000, "heartbeat.interval.ms": 1_000},
    producer_extra_config={"transaction.timeout.ms": 10_000},
)


def add(number: int, state: State) -> int:
    total = state.get("sum", 0) + number
    state.set("sum", total)
    return total


app.dataframe(app.topic("input")).apply(add, stateful=True).to_topic(app.topic("output"))
app.run()
