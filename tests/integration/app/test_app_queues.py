"""Listeners with `queue=True`, and listeners with a schema registry, on three nodes."""

from __future__ import annotations

import asyncio
import itertools
import subprocess
import sys
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from typing import Annotated

import pytest
from confluent_kafka import Consumer, TopicPartition

from ottla.app import App, Avro, JsonSchema, Record
from ottla.client import Admin, Producer
from ottla.core.errors import ConfigError
from ottla.dead_letters.headers import EXCEPTION_MESSAGE, ORIGINAL_OFFSET, ORIGINAL_TOPIC
from ottla.testing import Cluster
from tests.support.http.schema_registry import local_registry
from tests.support.shares.queue_commands import ottla
from tests.support.waiting import SECONDS_MAX, wait_until

SETTINGS = {
    "group.share.min.heartbeat.interval.ms": 100,
    "group.share.heartbeat.interval.ms": 100,
    "group.share.min.record.lock.duration.ms": 1_000,
    "group.initial.rebalance.delay.ms": 0,
}
SHORT_LOCK = "share.record.lock.duration.ms=1000"
_numbers = itertools.count()


@dataclass
class Order:
    id: int


class Scene:
    """A topic with an app of the same name, and topics for its answers and dead letters."""

    def __init__(self, cluster: Cluster, partitions: int = 1, **options) -> None:
        self.name = f"jobs{next(_numbers)}"
        self.out, self.dlt = f"{self.name}.out", f"{self.name}.dlt"
        self.bootstrap = cluster.bootstrap
        self.app = App(self.name, bootstrap=self.bootstrap, **options)
        with Admin(self.bootstrap) as admin:
            for topic, count in ((self.name, partitions), (self.out, 1), (self.dlt, 1)):
                admin.create_topic(topic, count)

    def listener(self, queue=True, **options):
        return self.app.listener(self.name, to=self.out, queue=queue, **options)

    def configure(self, settings: str) -> None:
        for group in (self.name, f"{self.name}.retry"):
            ottla(self.bootstrap, f"config set --group {group} {settings}")

    def send(self, values) -> None:
        """In one batch for each partition, which a broker delivers as a whole."""
        with Producer(self.bootstrap) as producer:
            for text in map(str, values):
                producer.send(self.name, text.encode(), text.encode(), headers=[("from", b"test")])

    def read(self, topic: str) -> list:
        settings = {"group.id": "reader", "enable.partition.eof": True, "fetch.wait.max.ms": 1}
        with Consumer(
            {"bootstrap.servers": self.bootstrap, "enable.auto.commit": False, **settings}
        ) as consumer:
            consumer.list_topics(topic, SECONDS_MAX)  # else the first fetch waits for a timer
            consumer.assign([TopicPartition(topic, 0, 0)])
            polled = iter(lambda: consumer.poll(SECONDS_MAX), None)
            return list(itertools.takewhile(lambda one: not one.error(), polled))

    def values(self, topic: str) -> set[str]:
        return {one.value().decode() for one in self.read(topic)}

    def expect(self, topic: str, values) -> None:
        wait_until(lambda: self.values(topic) == set(map(str, values)), lambda: self.values(topic))

    def lag(self) -> list[int]:
        shown = ottla(self.bootstrap, f"group describe {self.name} --json").json
        return [row["lag"] for row in shown["offsets"]]

    @contextmanager
    def running(self) -> Iterator[None]:
        loop = asyncio.new_event_loop()
        thread = threading.Thread(target=loop.run_forever, daemon=True)
        thread.start()
        try:
            asyncio.run_coroutine_threadsafe(self.app.start(), loop).result()
            yield
        finally:
            is_clean = asyncio.run_coroutine_threadsafe(self.app.stop(), loop).result()
            loop.call_soon_threadsafe(loop.stop)
            thread.join()
            loop.close()
        assert is_clean


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    with Cluster(3, settings=SETTINGS) as running:
        yield running


def test_a_queue_refuses_exactly_once():
    with pytest.raises(ConfigError, match="either exactly_once or queue"):
        App("a").listener("jobs", queue=True, exactly_once=True)(lambda job: None)


def test_retries_outlast_the_lock_and_the_delivery_limit_and_end_in_a_dead_letter(cluster):
    scene = Scene(cluster)
    scene.configure(SHORT_LOCK)
    scene.send([0, 1, "two", 3, 4])
    sizes, attempts = [], {}

    @scene.listener(batch=3, retry=[1.1] + [0] * 10)
    async def work(jobs: list[Record[int]]) -> list[int]:
        sizes.append(len(jobs))
        for job in jobs:
            assert (job.topic, job.offset, job.headers) == (
                scene.name,
                job.value,
                {"from": b"test"},
            )
            if job.value == 1:
                attempts.setdefault(job.attempt, time.time())
                raise ValueError("no luck")
        return [job.value for job in jobs]

    with scene.running():
        scene.expect(scene.dlt, [1, "two"])
        scene.expect(scene.out, [0, 3, 4])
    assert (list(attempts), max(sizes)) == (list(range(1, 13)), 2)
    assert attempts[2] - attempts[1] >= 1.1
    headers = {one.key(): dict(one.headers()) for one in scene.read(scene.dlt)}[b"1"]
    assert (headers[ORIGINAL_TOPIC].decode(), headers["from"]) == (scene.name, b"test")
    assert int.from_bytes(headers[ORIGINAL_OFFSET]) == 1
    assert b"no luck" in headers[EXCEPTION_MESSAGE]


def test_a_call_that_outlasts_its_lock_is_not_repeated_and_its_batch_moves_on(cluster):
    scene = Scene(cluster)
    scene.configure(SHORT_LOCK)
    scene.send(range(20))
    calls, may_end = [], threading.Event()

    @scene.listener()
    def work(job: int) -> int:
        calls.append(job)
        may_end.wait(SECONDS_MAX)
        return job

    with scene.running():
        wait_until(lambda: "its lock" in str(scene.app.problems()))
        wait_until(lambda: len(scene.values(f"{scene.name}.{scene.name}.retry")) >= 19)
        time.sleep(0.5)
        may_end.set()
        scene.expect(scene.out, range(20))
        wait_until(lambda: scene.lag() == [0], scene.lag)
    assert sorted(calls) == list(range(20))


def test_workers_share_a_partition_and_accept_only_after_the_answer_or_dead_letter(cluster):
    scene = Scene(cluster)
    together = threading.Barrier(2, timeout=SECONDS_MAX)

    @scene.listener(workers=2, retry=[])
    def work(job: int) -> int:
        together.wait()
        return 1 // job

    with scene.running():
        with (
            cluster.fail("Produce", "NOT_ENOUGH_REPLICAS", topic=scene.out) as answers,
            cluster.fail("Produce", "NOT_ENOUGH_REPLICAS", topic=scene.dlt) as letters,
        ):
            scene.send([0])
            wait_until(lambda: together.n_waiting == 1)
            scene.send([1])
            wait_until(lambda: min(answers.hits, letters.hits) > 1)
            assert scene.lag() == [2]
        wait_until(lambda: scene.lag() == [0], scene.lag)
    assert (scene.values(scene.out), scene.values(scene.dlt)) == ({"1"}, {"0"})


@pytest.mark.parametrize("queue", [False, True])
def test_a_listener_waits_for_the_schema_registry(cluster, queue):
    with local_registry() as registry:
        scene = Scene(cluster, schema_registry=registry.url)
        scene.configure(SHORT_LOCK)

        @scene.listener(queue, retry=[])
        async def bill(order: Annotated[Order, Avro()]) -> Annotated[Order, JsonSchema()]:
            return order

        sender = App("sender", bootstrap=cluster.bootstrap, schema_registry=registry.url)
        sender.send_sync(scene.name, Order(7), format=Avro())
        asyncio.run(sender.stop())
        registry.failure, registry.requests = (503, {}), 0
        with scene.running():
            wait_until(lambda: registry.requests >= 2)
            registry.failure = None
            wait_until(lambda: len(scene.values(scene.out)) == 1)
    assert scene.values(scene.out).pop().replace(" ", "") == '\0\0\0\0\2{"id":7}'
    assert scene.read(scene.dlt) == []


def test_an_oversized_answer_and_a_foreign_copy_are_dead_letters(cluster):
    scene = Scene(cluster)
    scene.send(["small", "large"])
    scene.listener()(lambda job: job * 500_000 if job == b"large" else job)
    with scene.running():
        scene.app.send_sync(f"{scene.name}.{scene.name}.retry", "foreign")
        scene.expect(scene.dlt, ["large", "foreign"])
        scene.expect(scene.out, ["small"])


def test_a_record_that_kills_its_workers_is_the_only_dead_letter(cluster):
    scene = Scene(cluster)
    scene.configure("share.delivery.count.limit=4")
    scene.send(["fatal", 1, 2, 3])
    command = [
        sys.executable,
        "-m",
        "tests.support.app.queue_worker",
        cluster.bootstrap,
        scene.name,
    ]
    for _ in range(2):
        with subprocess.Popen(command, stdin=subprocess.PIPE) as worker:
            assert worker.wait(SECONDS_MAX) == -9
    scene.listener()(lambda job: job)
    with scene.running():
        scene.expect(scene.out, [1, 2, 3])
        scene.expect(scene.dlt, ["fatal"])
    assert b"2 deliveries" in dict(scene.read(scene.dlt)[0].headers())[EXCEPTION_MESSAGE]


def test_no_record_is_lost_when_a_broker_is_killed(cluster, monkeypatch):
    """It ends the cluster, so it is the last test."""
    monkeypatch.setattr("ottla.app.queues.runner._CLUSTER_PROBE_SECONDS", 0.3)
    scene = Scene(cluster, partitions=3)
    scene.send(range(200))
    calls, killed = [], threading.Event()

    @scene.listener(workers=2, retry=[0.05])
    def work(job: Record[int]) -> int:
        calls.append(job.partition)
        if len(calls) > 30:
            killed.wait(SECONDS_MAX)
        assert job.value % 10 or job.attempt == 2
        return job.value

    with scene.running():
        wait_until(lambda: len(calls) > 30)
        cluster.kill(cluster.leader(scene.name, calls[30]))
        killed.set()
        scene.expect(scene.out, range(200))
        wait_until(lambda: scene.lag() == [0, 0, 0], scene.lag)
        assert scene.read(scene.dlt) == []
        wait_until(lambda: scene.app.problems() == [], scene.app.problems)
        cluster.kill_all()
        wait_until(lambda: "no broker responds" in str(scene.app.problems()))
