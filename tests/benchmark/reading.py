"""`make bench WHAT=reading`: what the checks against damage cost, beside the release without them.

Two single brokers take each load in short turns, as in release.py. The logs are in the page cache,
where a check weighs most. A bare socket discards the records, and so shows the broker's own limit.
"""

from __future__ import annotations

import argparse
import os
import socket
import sys
import time
from functools import partial
from pathlib import Path

import confluent_kafka

from ottla.client import Admin
from ottla.protocol.api import ApiKey
from ottla.protocol.header import RequestHeader
from ottla.protocol.messages.fetch_request import FetchPartition, FetchRequest, FetchTopic
from ottla.record.build import build_batch
from tests.benchmark.release import cluster, report, requests_per_second
from tests.benchmark.requests import produce_request, read_response
from tests.benchmark.small import Connection
from tests.upgrade.releases import released

UNCHECKED_RELEASE = "6a00cea"
LOGS = {
    "1 MB": (990, 1000, 100),
    "15 KB": (15, 1000, 6_000),
    "1 KB": (1, 1000, 50_000),
    "170 bytes": (1, 100, 100_000),
}
"""By the size of a batch: its records, the bytes of each, and the number of batches."""
TAIL, BUSY = len(LOGS), len(LOGS) + 1
"""Partitions."""
FETCH_BYTES = 1 << 20
_CLUSTER = f"""
import json, sys
from ottla.client import Admin
from ottla.testing import Cluster
with Cluster(1) as cluster, Admin(cluster.bootstrap) as admin:
    admin.create_topic("t", {BUSY + 1}, 1)
    print(json.dumps(dict(address=cluster.bootstrap, pid=cluster.pid(1))), flush=True)
    sys.stdin.read()
"""


def batch_of(records: int, size: int) -> bytes:
    return bytes(build_batch([(None, os.urandom(size), (), time.time_ns() // 10**6)] * records))


def fetch_request(partition: int, offset: int) -> bytes:
    wanted = FetchPartition(partition, fetch_offset=offset, partition_max_bytes=FETCH_BYTES)
    request = FetchRequest(
        max_wait_ms=5_000, min_bytes=1, topics=[FetchTopic("t", partitions=[wanted])]
    )
    header = RequestHeader(request_api_key=int(ApiKey.FETCH), request_api_version=11)
    body = header.encode(1) + request.encode(11)
    return len(body).to_bytes(4) + body


class Broker:
    """Each load returns its figures by name."""

    def __init__(self, address: str, pid: int) -> None:
        host, _, port = address.partition(":")
        self._address, self._where = address, (host, int(port))
        self._cpu_seconds = partial(time.clock_gettime, ~pid << 3 | 2)  # clock_getcpuclockid(3)
        self._producer = Connection(self._where, b"").socket
        self._consumer = Connection(self._where, b"").socket
        self._buffer = bytearray(2 * FETCH_BYTES)
        self._tail_offset = 0
        for partition, (records, size, count) in enumerate(LOGS.values()):
            at_once = 1 if records > 100 else 50
            request = produce_request("t", partition, 1, batch_of(records, size)) * at_once
            for _ in range(count // at_once):
                self._producer.sendall(request)
                for _ in range(at_once):
                    read_response(self._producer)

    def _receive(self, size_min: int) -> None:
        size = int.from_bytes(self._consumer.recv(4, socket.MSG_WAITALL))
        assert self._consumer.recv_into(self._buffer, size, socket.MSG_WAITALL) == size > size_min

    def tail(self, records: int, count: int) -> dict[str, float]:
        produce = produce_request("t", TAIL, 1, batch_of(records, 1000))
        began, cpu = time.monotonic(), self._cpu_seconds()
        for _ in range(count):
            self._consumer.sendall(fetch_request(TAIL, self._tail_offset))
            self._producer.sendall(produce)
            self._receive(records * 1000)
            read_response(self._producer)
            self._tail_offset += records
        return {
            "batches/s": count / (time.monotonic() - began),
            "broker's CPU in µs/batch": 1e6 * (self._cpu_seconds() - cpu) / count,
        }

    def bare(self, partition: int, records: int, size: int, count: int) -> dict[str, float]:
        batch_bytes = len(batch_of(records, size))
        step = FETCH_BYTES // batch_bytes
        requests = [fetch_request(partition, n * step * records) for n in range(count // step)]
        began, cpu = time.monotonic(), self._cpu_seconds()
        for request in requests:
            self._consumer.sendall(request)
            self._receive(step * batch_bytes)
        megabytes = len(requests) * step * batch_bytes / 1e6
        return {
            "MB/s": megabytes / (time.monotonic() - began),
            "broker's CPU in ms/MB": 1e3 * (self._cpu_seconds() - cpu) / megabytes,
        }

    def consume(self, partition: int, records: int, size: int, count: int) -> dict[str, float]:
        """By default, librdkafka pauses for a second whenever its queue is full."""
        settings = {"group.id": "g", "enable.auto.commit": False, "fetch.queue.backoff.ms": 1}
        consumer = confluent_kafka.Consumer({"bootstrap.servers": self._address, **settings})
        consumer.assign([confluent_kafka.TopicPartition("t", partition, 0)])
        assert consumer.poll(30).offset() == 0
        began, left = time.monotonic(), records * count - 1
        while left:
            some = consumer.consume(min(left, 500), 30)
            assert some
            left -= len(some)
        rate = records * count / (time.monotonic() - began)
        consumer.close()
        return {"records/s": rate}

    def produce(self, *, scrubs: bool) -> dict[str, float]:
        busy = Connection(self._where, bytes(produce_request("t", BUSY, 1, batch_of(1, 1000))))
        with busy.socket, Admin(self._address) as admin:
            if scrubs:
                admin.start_scrub()
            rate = requests_per_second([busy], 1.5)
            assert admin.scrub_status()[0].is_running == scrubs
            admin.stop_scrub()
        return {"requests/s": rate}


def compare(name: str, loads, pairs: int) -> None:
    sides = [(load, []) for load in loads]
    for number in range(pairs + 1):
        for load, results in sides[:: 1 if number % 2 else -1]:
            results.append(load())
    for figure in sides[0][1][0]:
        report(f"{name}: {figure}", *([one[figure] for one in found[1:]] for _, found in sides))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--pairs", type=int, default=8)
    parser.add_argument("--only", default="old,tail,scrub")
    parser.add_argument("--python", type=Path, help="of another environment with Ottla")
    options = parser.parse_args()
    other = options.python or released(UNCHECKED_RELEASE).with_name("python")
    with cluster(other, _CLUSTER) as old, cluster(Path(sys.executable), _CLUSTER) as new:
        brokers = Broker(**old), Broker(**new)
        os.sync()
        time.sleep(2)  # the last records become old

        def both(name: str, load, *arguments: int) -> None:
            compare(name, [partial(load, one, *arguments) for one in brokers], options.pairs)

        print("| load | without | with | ratio (quartiles) |\n|---|---|---|---|")
        if "old" in options.only:
            for partition, (size, log) in enumerate(LOGS.items()):
                both(f"old batches of {size}, librdkafka", Broker.consume, partition, *log)
                both(f"old batches of {size}, bare socket", Broker.bare, partition, *log)
        if "tail" in options.only:
            both("the tail, batches of 1 KB", Broker.tail, 1, 1_000)
            both("the tail, batches of 100 KB", Broker.tail, 100, 300)
        if "scrub" in options.only:
            loads = [partial(brokers[1].produce, scrubs=scrubs) for scrubs in (False, True)]
            compare("a producer, and `ottla scrub`", loads, options.pairs)


if __name__ == "__main__":
    main()
