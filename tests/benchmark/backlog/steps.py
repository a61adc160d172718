"""What is done with a backlog, in the same way on Ottla and on Kafka."""

from __future__ import annotations

import contextlib
import os
import re
import statistics
import threading
import time
from array import array
from bisect import bisect_right
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path

import confluent_kafka
from confluent_kafka.admin import (
    AdminClient,
    AlterConfigOpType,
    ConfigEntry,
    ConfigResource,
    NewTopic,
)

from ottla.client.admin import Admin
from ottla.client.consuming.fetcher import fetch_request, fetched_partitions
from ottla.client.security import Security
from ottla.core.errors import OttlaError
from ottla.protocol.api import ApiKey
from ottla.protocol.messages.fetch_response import FetchResponse
from tests.benchmark.backlog.logs import Case, append_batches, partition_batches
from tests.benchmark.compare.system import NODES, System
from tests.support.waiting import wait_until

FETCH_BYTES = 1 << 20
ROLL_SECONDS = 1.5
_SECONDS_MAX = 900
_QUIET = "quiet"


class Backlogs:
    """Topics whose only replicas are on broker 1. Each round needs one, since it is compacted."""

    def __init__(
        self, system: System, folder: Path, config: dict[str, str], security: Security | None
    ) -> None:
        self._system = system
        self._folder = folder
        self._config = config | {"log_level": "0"}
        self._admin = Admin(config["bootstrap.servers"], timeout_seconds=120, security=security)
        self._client = AdminClient(self._config)
        self._ends: dict[str, list[array[int]]] = {}

    def close(self) -> None:
        self._admin.close()

    def create(self, topics: Sequence[str], case: Case) -> None:
        """The batches are added to a killed broker's files. Sending them would take minutes."""
        _wait(lambda: len(self._client.list_topics(timeout=300).brokers) == len(NODES))
        alone = {"min.insync.replicas": "1"}
        assignment = [[1]] * case.partitions
        new = [
            NewTopic(one, case.partitions, replica_assignment=assignment, config=alone)
            for one in topics
        ]
        new.append(NewTopic(_QUIET, 1, replica_assignment=[[2, 1, 3]]))
        for created in self._client.create_topics(new).values():
            created.result(120)
        for topic in topics:
            self._send(topic, case.partitions)
        self._system.kill(1)
        batches = [*partition_batches(case, int(time.time() * 1000))]
        for topic in topics:
            segments = (self._first_segment(topic, index) for index in range(case.partitions))
            self._ends[topic] = [append_batches(segment, batches) for segment in segments]
        os.sync()
        self._system.spawn(1)
        for topic in topics:
            _wait(lambda topic=topic: self._is_served(topic), pause_seconds=0.5)
        _wait(lambda: len(self._admin.describe_topic(_QUIET).partitions[0].isr) == len(NODES))

    def size(self, topic: str) -> int:
        return sum(ends[-1] for ends in self._ends[topic])

    def _first_segment(self, topic: str, index: int) -> Path:
        (segment,) = self._folder.glob(f"node-1/*/{topic}-{index}/{0:020d}.log")
        return segment

    def _send(self, topic: str, partitions: int) -> None:
        producer = confluent_kafka.Producer(self._config)
        for index in range(partitions):
            producer.produce(topic, b"value", b"key", partition=index)
        assert producer.flush(120) == 0

    def _is_served(self, topic: str) -> bool:
        last = {(topic, index): len(ends) - 1 for index, ends in enumerate(self._ends[topic])}
        try:
            self._admin.cluster.refresh([topic])
            return all(size for _, size in self._fetch(last))
        except OttlaError:
            self._admin.close()
            return False

    def _fetch(self, offsets: dict[tuple[str, int], int]) -> list[tuple[tuple[str, int], int]]:
        request = fetch_request(
            offsets, partition_bytes=FETCH_BYTES, max_bytes=50 * FETCH_BYTES, max_wait_ms=100
        )
        response = self._admin.cluster.connection(1).request(ApiKey.FETCH, request, FetchResponse)
        return [(key, len(data.records or b"")) for key, data in fetched_partitions(response)]

    def read(self, topic: str) -> None:
        """Like a consumer that decodes nothing."""
        offsets = {(topic, index): 1 for index in range(len(self._ends[topic]))}
        while offsets:
            for key, size in self._fetch(offsets):
                ends = self._ends[topic][key[1]]
                offsets[key] = bisect_right(ends, ends[offsets[key] - 1] + size)
                if offsets[key] == len(ends):
                    del offsets[key]

    def reassign(self, topic: str, replicas: list[int]) -> None:
        def is_done() -> bool:
            if self._admin.list_reassignments():
                return False
            partitions = self._admin.describe_topic(topic).partitions
            return all(sorted(one.isr) == replicas for one in partitions)

        indexes = range(len(self._ends[topic]))
        self._admin.alter_reassignments({(topic, index): replicas for index in indexes})
        _wait(is_done)

    def compact(self, topic: str) -> None:
        """This includes ROLL_SECONDS."""
        settings = {
            "cleanup.policy": "compact",
            "segment.ms": "1000",
            "min.cleanable.dirty.ratio": "0.01",
        }
        entries = [
            ConfigEntry(*pair, incremental_operation=AlterConfigOpType.SET)
            for pair in settings.items()
        ]
        resource = ConfigResource("topic", topic, incremental_configs=entries)
        self._client.incremental_alter_configs([resource])[resource].result(60)
        time.sleep(ROLL_SECONDS)
        self._send(topic, len(self._ends[topic]))
        for index, ends in enumerate(self._ends[topic]):
            _wait(lambda index=index, ends=ends: self._is_smaller(topic, index, ends[-1] // 2))

    def _is_smaller(self, topic: str, index: int, size: int) -> bool:
        with contextlib.suppress(OSError, ValueError):  # during the swap
            return 0 < self._first_segment(topic, index).stat().st_size < size
        return False

    def delete(self, topic: str) -> None:
        self._admin.delete_topic(topic)

    def quiet_median_ms(self, work: Callable[[], object]) -> float:
        """The delay of one record with `acks=all` every 10 ms, while `work` runs."""
        producer = confluent_kafka.Producer(self._config | {"linger.ms": "0", "acks": "all"})
        delays: list[float] = []
        is_done = threading.Event()

        def send() -> float:
            began = time.monotonic()
            producer.produce(_QUIET, b"value")
            assert producer.flush(60) == 0
            return 1_000 * (time.monotonic() - began)

        def keep_sending() -> None:
            while not is_done.wait(0.01):
                delays.append(send())

        send()
        thread = threading.Thread(target=keep_sending)
        thread.start()
        try:
            work()
        finally:
            is_done.set()
            thread.join()
        return statistics.median(delays)

    @contextlib.contextmanager
    def watching_memory(self) -> Iterator[list[float]]:
        """Yield a list that receives the anonymous memory of the largest node, in MiB."""
        samples, is_done = [], threading.Event()

        def watch() -> None:
            while not is_done.wait(0.1):
                texts = (Path(f"/proc/{pid}/status").read_text() for pid in self._system.pids())
                samples.append(
                    max(int(re.findall(r"RssAnon:\s*(\d+)", one)[0]) for one in texts) / 1024
                )

        thread = threading.Thread(target=watch)
        thread.start()
        try:
            yield samples
        finally:
            is_done.set()
            thread.join()


def _wait(is_done: Callable[[], object], pause_seconds: float = 0.05) -> None:
    wait_until(is_done, "the end of a step", seconds_max=_SECONDS_MAX, pause_seconds=pause_seconds)
