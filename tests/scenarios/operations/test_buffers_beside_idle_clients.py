"""The kernel grows a busy connection's buffers, even if idle clients came before and after it."""

import contextlib
import re
import socket
import struct
import subprocess

import confluent_kafka
import pytest

from ottla.testing import Cluster

MIB = 1 << 20


def busiest_buffer(port, buffer, counter):
    command = ["ss", "-HOtmin", "state", "established", f"sport = :{port}"]
    text = subprocess.run(command, capture_output=True, text=True, check=True).stdout
    found = re.findall(rf"\b{buffer}(\d+).*? {counter}:(\d+)", text)
    return max((int(count), int(size)) for size, count in found)[1]


@pytest.mark.needs("ss")
def test_a_producer_and_a_consumer_regain_large_buffers():
    settings = {"ottla.memory.limit.bytes": 2048 * MIB}
    with Cluster(brokers=1, settings=settings) as cluster, contextlib.ExitStack() as stack:
        topic, port = cluster.fresh_topic(partitions=1), int(cluster.bootstrap.rpartition(":")[2])
        producer = confluent_kafka.Producer(cluster.client_config)
        consumer = confluent_kafka.Consumer(cluster.client_config | {"group.id": "far"})
        stack.callback(consumer.close)
        consumer.assign([confluent_kafka.TopicPartition(topic, 0, 0)])
        for count, size in ((1, 1), (300, 100_000)):
            for _ in range(140):
                idle = stack.enter_context(socket.create_connection(("127.0.0.1", port)))
                idle.sendall(struct.pack(">ihhih", 10, 18, 0, 1, -1))  # ApiVersions
                idle.recv(10_000)
            for _ in range(count):
                producer.produce(topic, bytes(size))
            assert producer.flush(60) == 0
            assert len(consumer.consume(count, 60)) == count
        assert busiest_buffer(port, "tb", "bytes_sent") >= MIB
        assert busiest_buffer(port, "rb", "bytes_received") > 200 * 1024
