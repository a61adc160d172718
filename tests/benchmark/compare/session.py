"""What a family of measures is given: a running system, and where to note what it measured."""

from __future__ import annotations

import contextlib
import itertools
import os
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field, replace

import confluent_kafka
from confluent_kafka.admin import AdminClient
from confluent_kafka.cimpl import NewTopic

from tests.benchmark.compare.samples import COMPILER_CORES_MAX, Sample
from tests.benchmark.compare.system import PARTITIONS, System

GB = 1e9
_TOPICS = itertools.count(1)
QUIET: dict[str, str | int | bool] = {"log_level": 0}
"""Of librdkafka: a cluster that is not up yet is expected, and not worth a line a try."""
_DELETION_SECONDS = 1.5  # more than log.segment.delete.delay.ms


@dataclass(slots=True)
class WarmUp:
    """The time that one system may still spend on warming up."""

    seconds_left: float = 0.0


@dataclass(slots=True)
class Session:
    system: System
    is_short: bool
    warm_up: WarmUp = field(default_factory=WarmUp)
    samples: list[Sample] = field(default_factory=list)
    _topics: list[str] = field(default_factory=list)

    @property
    def bootstrap(self) -> str:
        return self.system.bootstrap

    def note(self, row: str, value: float, unit: str) -> None:
        self.samples.append(Sample(self.system.name, row, value, unit))
        print(f"  {self.system.name:6} {row}: {value:.4g} {unit}", flush=True)

    def when_warm(self, step: Callable[[], object], attempts: int = 3) -> None:
        """Run `step`, which notes samples. If they are cold, they count as warm-up, and it repeats.

        The samples of the last attempt stay, with the cores that the JIT compilers used.
        """
        samples = self.samples
        first = len(samples)
        for attempt in range(1, attempts + 1):
            del samples[first:]
            compilers, began = cores_from_now(self.system.compiler_seconds), time.monotonic()
            step()
            cores, seconds = compilers(), time.monotonic() - began
            samples[first:] = [replace(one, compiler_cores=cores) for one in samples[first:]]
            if cores <= COMPILER_CORES_MAX:
                return
            print(f"  {self.system.name:6} was cold: compilers {cores:.2f} cores", flush=True)
            if attempt == attempts or seconds > self.warm_up.seconds_left:
                return
            self.warm_up.seconds_left -= seconds

    def scaled(self, count: int) -> int:
        """Of messages: a tenth in the short form."""
        return max(1, count // 10) if self.is_short else count

    def new_topic(self, settings: dict[str, str] | None = None) -> str:
        """A topic of its own name with a leader of every partition and all replicas in sync."""
        self._topics.append(name := f"compare-{next(_TOPICS)}")
        create_topics(self.bootstrap, [NewTopic(name, PARTITIONS, 3, config=settings or {})])
        self.system.leaders(name)
        self.system.wait_in_sync(name)
        return name

    def delete_topics(self, *, settle: bool = True) -> None:
        """With `settle`, wait until the disk is idle, so that the next measure inherits no work."""
        if not self._topics:
            return
        admin = AdminClient({"bootstrap.servers": self.bootstrap, **QUIET})
        for future in admin.delete_topics(self._topics, request_timeout=60).values():
            future.exception(60)  # a measure that failed may not have created its topic
        self._topics.clear()
        if settle and not self.is_short:
            time.sleep(_DELETION_SECONDS)
            os.sync()

    @contextlib.contextmanager
    def cpu_per_gb(self, row: str, payload: int) -> Iterator[None]:
        """Notes the CPU seconds of all nodes for `payload` bytes that the block moves."""
        before = self.system.cpu_seconds()
        yield
        used = self.system.cpu_seconds() - before
        self.note(f"{row}: CPU of the nodes", used / (payload / GB), "s/GB")


def cores_from_now(cpu_seconds: Callable[[], float]) -> Callable[[], float]:
    """Return a function that reports the mean number of busy cores since this call."""
    before, began = cpu_seconds(), time.monotonic()
    return lambda: max(0.0, cpu_seconds() - before) / (time.monotonic() - began)


def create_topics(bootstrap: str, topics: list[NewTopic], seconds_max: float = 60.0) -> None:
    """One request; KafkaException when one of them was refused."""
    admin = AdminClient({"bootstrap.servers": bootstrap, **QUIET})
    for future in admin.create_topics(topics, request_timeout=seconds_max).values():
        future.result(seconds_max)


def acknowledged_everywhere(bootstrap: str, topic: str, partitions: int) -> None:
    """One record with acks=all to each partition: every replica in sync has all before it."""
    producer = confluent_kafka.Producer(
        {"bootstrap.servers": bootstrap, "acks": "all", "retry.backoff.max.ms": 100,
         "reconnect.backoff.max.ms": 100, "topic.metadata.refresh.fast.interval.ms": 50, **QUIET}
    )  # fmt: skip
    for partition in range(partitions):
        producer.produce(topic, b"?", partition=partition)
    if producer.flush(120):
        raise RuntimeError(f"records to {topic} are not acknowledged")
