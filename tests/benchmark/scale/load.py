"""A closed loop that keeps every broker busy, and costs little itself.

Each partition has one connection, which repeats one produce request with acks=all. A cluster has
the same number of requests in flight for each of its brokers.
"""

from __future__ import annotations

import asyncio
import itertools
import os
import time
from collections.abc import Sequence
from dataclasses import dataclass

import uvloop

from ottla.core.errors import ErrorCode, ProtocolError
from ottla.record.build import build_batch
from tests.benchmark.requests import produce_request
from tests.benchmark.scale.cluster import GrowingCluster

RECORD_BYTES = 1_000
IN_FLIGHT = 144
"""For each broker. A broker runs once in a period of its quota, and needs work for all of it."""
_WARM_UP_SECONDS = 1.5
_DRAIN_SECONDS_MAX = 30.0
_BEFORE_ERROR_CODE = 12  # bytes of a response, without its length and the name of its topic


@dataclass(frozen=True, slots=True)
class Throughput:
    mb_per_second: float
    cores: float
    """What the brokers used together."""


@dataclass(frozen=True, slots=True)
class _Totals:
    at: float
    megabytes: float
    cpu_seconds: float


def _between(old: _Totals, new: _Totals) -> Throughput:
    seconds = new.at - old.at
    return Throughput(
        (new.megabytes - old.megabytes) / seconds, (new.cpu_seconds - old.cpu_seconds) / seconds
    )


class Load:
    """The load on one topic. Each request has one batch of `records`."""

    def __init__(self, cluster: GrowingCluster, topic: str, records: int) -> None:
        self._cluster, self._topic, self._records = cluster, topic, records
        self._partitions = cluster.partitions(topic)
        self._acknowledged = 0
        self.is_ending = False

    def totals(self) -> _Totals:
        megabytes = self._acknowledged * self._records * RECORD_BYTES / 1e6
        return _Totals(
            time.monotonic(), megabytes, self._cluster.cpu_seconds(self._cluster.brokers)
        )

    def start(self, tasks: asyncio.TaskGroup) -> None:
        record = (None, os.urandom(RECORD_BYTES), (), time.time_ns() // 1_000_000)
        batch = bytes(build_batch([record] * self._records))
        in_flight = IN_FLIGHT * len(self._cluster.brokers) // len(self._partitions)
        for partition in self._partitions:
            assert partition.leader_id is not None
            request = bytes(produce_request(self._topic, partition.index, -1, batch))
            port = self._cluster.plan.node(partition.leader_id).client_port
            tasks.create_task(self._repeat(port, request, in_flight))

    async def _repeat(self, port: int, request: bytes, in_flight: int) -> None:
        reader, writer = await asyncio.open_connection("127.0.0.1", port)
        at = _BEFORE_ERROR_CODE + len(self._topic)
        received = bytearray()
        try:
            writer.writelines([request] * in_flight)
            while in_flight:
                if not (more := await reader.read(1 << 16)):
                    raise RuntimeError("a broker closed a connection")
                received += more
                count = 0
                while len(received) >= (end := 4 + int.from_bytes(received[:4])):
                    if code := int.from_bytes(received[4 + at : 6 + at]):
                        raise ProtocolError(ErrorCode(code), "a broker refused a request")
                    del received[:end]
                    count += 1
                self._acknowledged += count
                if self.is_ending:
                    in_flight -= count
                else:
                    writer.writelines([request] * count)
        finally:
            writer.close()


def measure(loads: Sequence[Load], seconds: float, tries: int) -> list[list[Throughput]]:
    """Run the loads at the same time, and return their throughputs in each try."""
    return uvloop.run(_measure(loads, seconds, tries))


async def _measure(loads: Sequence[Load], seconds: float, tries: int) -> list[list[Throughput]]:
    async with asyncio.timeout(tries * seconds + _DRAIN_SECONDS_MAX), asyncio.TaskGroup() as tasks:
        for load in loads:
            load.start(tasks)
        marks = []
        for pause in (_WARM_UP_SECONDS, *[seconds] * tries):
            await asyncio.sleep(pause)
            marks.append([load.totals() for load in loads])
        for load in loads:
            load.is_ending = True
    return [[*map(_between, before, after)] for before, after in itertools.pairwise(marks)]
