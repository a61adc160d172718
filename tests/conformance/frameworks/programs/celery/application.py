"""Celery runs a task for each number at least once. The task writes the number to the topic output.

`application.py worker` runs tasks. `application.py send` sends one for each line of its input.
"""

import os
import sys

from celery import Celery
from confluent_kafka import Producer

BOOTSTRAP = os.environ["OTTLA_BOOTSTRAP"]

app = Celery("copiers", broker=f"confluentkafka://{BOOTSTRAP.split(',')[0]}")
app.conf.update(
    task_default_queue="input",
    # The transport commits all records that it has fetched, so it must fetch only one at a time.
    task_acks_late=True,
    worker_prefetch_multiplier=1,
    worker_enable_remote_control=False,
    broker_transport_options={
        "kafka_common_config": {"bootstrap.servers": BOOTSTRAP},
        "kafka_consumer_config": {"session.timeout.ms": 6_000, "heartbeat.interval.ms": 1_000},
    },
)
producer = Producer({"bootstrap.servers": BOOTSTRAP, "enable.idempotence": True})


@app.task(name="copy")
def copy(number: int) -> None:
    producer.produce("output", str(number))
    producer.flush()


if sys.argv[1] == "send":
    for line in sys.stdin:
        copy.delay(int(line))
else:
    app.worker_main(["worker", "--pool=solo", "--concurrency=1", "--without-heartbeat"])
