"""A healthy cluster gives clients no reason to log anything."""

from __future__ import annotations

import subprocess
import sys

import pytest

from ottla.testing import Cluster

SECONDS_MAX = 120

PROGRAM = """
import sys
import confluent_kafka
from confluent_kafka.admin import AdminClient, NewTopic

bootstrap = {"bootstrap.servers": sys.argv[1]}
admin = AdminClient(bootstrap)
admin.create_topics([NewTopic("t", 3, 3)])["t"].result(30)
producer = confluent_kafka.Producer(bootstrap)
for number in range(100):
    producer.produce("t", str(number))
assert producer.flush(30) == 0
transactional = confluent_kafka.Producer({**bootstrap, "transactional.id": "one"})
transactional.init_transactions(30)
transactional.begin_transaction()
transactional.produce("t", "in a transaction")
transactional.commit_transaction(30)
for protocol in ("classic", "consumer"):
    consumer = confluent_kafka.Consumer(
        {
            **bootstrap,
            "group.id": protocol,
            "group.protocol": protocol,
            "auto.offset.reset": "earliest",
        }
    )
    consumer.subscribe(["t"])
    count = 0
    while count < 101:
        message = consumer.poll(30)
        assert message is not None and message.error() is None, message
        count += 1
    consumer.close()
print("done")
"""

# The first of these create the topics of the coordinators, while the others ask other brokers.
AT_ONCE = """
import sys
from concurrent.futures import ThreadPoolExecutor
import confluent_kafka

servers = sys.argv[1].split(",")

def begin(number):
    bootstrap = {"bootstrap.servers": servers[number % len(servers)]}
    producer = confluent_kafka.Producer({**bootstrap, "transactional.id": f"x{number}"})
    producer.init_transactions(30)
    group = {"group.id": f"g{number}", "group.protocol": ("classic", "consumer")[number % 2]}
    consumer = confluent_kafka.Consumer({**bootstrap, **group})
    consumer.committed([confluent_kafka.TopicPartition("t", 0)], 30)
    consumer.close()

with ThreadPoolExecutor(12) as threads:
    list(threads.map(begin, range(12)))
print("done")
"""


@pytest.mark.parametrize("program", [PROGRAM, AT_ONCE], ids=["one", "many at once"])
def test_librdkafka_logs_nothing_while_it_connects_produces_consumes_and_closes(
    program: str,
) -> None:
    with Cluster(brokers=3) as cluster:
        done = subprocess.run(
            [sys.executable, "-c", program, cluster.bootstrap],
            capture_output=True,
            text=True,
            timeout=SECONDS_MAX,
            check=False,
        )
    assert (done.returncode, done.stdout, done.stderr) == (0, "done\n", "")
