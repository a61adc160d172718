"""What listeners promise, as stories for any cluster. They mostly wait, so they run together."""

from __future__ import annotations

import asyncio
import signal
import sys
import threading
from collections import Counter
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import asynccontextmanager
from dataclasses import dataclass
from subprocess import PIPE, Popen

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition

from ottla.app import Answer, App, Record, Reject, SendError, Sent
from ottla.client.admin import Admin
from tests.support.paths import program_text
from tests.support.waiting import async_wait_until, attempts

SECONDS_MAX = 60
STORIES = {}
BROKER_SETTINGS = {
    "group.min.session.timeout.ms": "1000",
    "group.consumer.min.heartbeat.interval.ms": "500",
    "group.consumer.heartbeat.interval.ms": "500",
}


@dataclass
class Order:
    id: int


class Scene:
    """The topics and the group of one story."""

    def __init__(self, config, name, security=None):
        self.config, self.name, self.security = config, name, security
        self.out, self.dlt = f"{name}.out", f"{name}.dlt"

    def app(self, config=None, **options):
        quick = {"topic.metadata.refresh.interval.ms": 1000}
        return App(self.name, config={**self.config, **quick, **(config or {})}, **options)

    def create(self, topic, partitions=1, configs=None):
        with Admin(self.config["bootstrap.servers"], security=self.security) as admin:
            admin.create_topic(topic, partitions, configs=configs)

    def fill(self, records, partitions=1, out_configs=None):
        """Create input and output, and write (key, value) pairs."""
        self.create(self.name, partitions)
        self.create(self.out, 1, out_configs)
        self.write(records)

    def write(self, records):
        producer = Producer({**self.config, "enable.idempotence": True})
        for key, value in records:
            producer.produce(self.name, None if value is None else str(value), key)
        assert producer.flush(SECONDS_MAX) == 0

    def read(self, topic):
        """The committed records of partition 0."""
        settings = {"group.id": "reader", "enable.auto.commit": False, "fetch.wait.max.ms": 20}
        found = []
        dirty = {**self.config, **settings, "isolation.level": "read_uncommitted"}
        with Consumer(dirty) as consumer:
            _, end = consumer.get_watermark_offsets(TopicPartition(topic, 0), SECONDS_MAX)
        with Consumer({**self.config, **settings, "enable.partition.eof": True}) as consumer:
            consumer.assign([TopicPartition(topic, 0, 0)])
            for _ in attempts(f"the end of all transactions in {topic}", pause_seconds=0):
                if (message := consumer.poll(0.1)) is None:
                    continue
                if message.error() is None:
                    found.append(message)
                elif (message.offset() or 0) >= end:
                    break
        return found

    def numbers(self, topic):
        return [int(message.value()) for message in self.read(topic)]

    def committed(self):
        with Consumer({**self.config, "group.id": self.name}) as consumer:
            return consumer.committed([TopicPartition(self.name, 0)], SECONDS_MAX)[0].offset


def story(**variants):
    def register(function):
        for variant, options in (variants or {"default": {}}).items():
            STORIES[f"{function.__name__}-{variant}"] = lambda s, o=options: function(s, **o)

    return register


in_both_modes = story(default={}, exactly_once={"exactly_once": True})


def run_selected(request, config) -> dict[str, Future[None]]:
    """Run the stories that pytest has selected in the module of `request`."""
    names = [
        item.callspec.params["story"]
        for item in request.session.items
        if item.path == request.path and "story" in item.fixturenames
    ]
    with ThreadPoolExecutor(8) as pool:
        return {one: pool.submit(asyncio.run, STORIES[one](Scene(config, one))) for one in names}


def assert_story_passed(outcome: Future[None]) -> None:
    """Wait for a story that runs in another thread, and raise its failure with the traceback."""
    outcome.result()


def assert_complete_and_in_key_order(numbers, count, keys):
    assert sorted(numbers, key=lambda n: n % keys) == sorted(range(count), key=lambda n: n % keys)


ZOMBIE = program_text(__file__, "app_stories_zombie.py")


@in_both_modes
async def a_zombie_is_fenced_and_joins_again(scene, exactly_once=False):
    scene.fill(("k", n) for n in range(3))
    app, seen = scene.app(), []

    @app.listener(scene.name, to=scene.out, retry=[], exactly_once=exactly_once)
    async def handle(n: int):
        seen.append(n)
        assert n
        return n

    arguments = [scene.name, scene.config["bootstrap.servers"], str(exactly_once)]
    command = [sys.executable, "-c", ZOMBIE, *arguments]
    with Popen(command, stdout=PIPE, stderr=PIPE) as zombie:  # noqa: ASYNC220
        try:
            assert zombie.stdout.readline()
            async with app:
                await async_wait_until(lambda: 2 in seen)
            zombie.send_signal(signal.SIGCONT)
            assert any(b"joins its group again" in line for line in zombie.stderr)
            await app.send(scene.name, 3)
            await app.stop()
            assert zombie.wait(SECONDS_MAX) == 0
        finally:
            zombie.kill()
    assert scene.numbers(scene.out) == [1, 2, 3]
    assert scene.numbers(scene.dlt) == [0]


@story()
async def a_call_longer_than_the_poll_interval_keeps_the_membership(scene):
    scene.fill(("k", n) for n in range(12_000))
    app, seen = scene.app({"max.poll.interval.ms": 10_000, "session.timeout.ms": 10_000}), []
    gate = threading.Event()

    @app.listener(scene.name)
    def handle(n: int):
        assert n != 5 or gate.wait(SECONDS_MAX)
        seen.append(n)

    async with app:
        await async_wait_until(lambda: "offset 5 has lasted over 10 s" in "".join(app.problems()))
        await asyncio.sleep(1.5)
        gate.set()
        await async_wait_until(lambda: len(seen) >= 12_000 and app.healthy())
    assert seen == list(range(12_000)), f"{len(seen)} calls for {len(set(seen))} records"


@story(
    default={},
    exactly_once={"exactly_once": True},
    eager={"config": {"partition.assignment.strategy": "range"}},
    consumer_protocol={"config": {"group.protocol": "consumer"}, "exactly_once": True},
)
async def members_join_and_leave_without_a_repeated_call(scene, config=None, **options):
    scene.fill(((str(n % 40), n) for n in range(10_000)), partitions=4)
    first, second, seen, members = scene.app(config), scene.app(config), [], set()
    for app in (first, second):

        async def handle(n: int, app=app):
            members.add(app)
            if len(members) < 2 or first.healthy():
                await asyncio.sleep(0.02 * (n % 5))
            seen.append(n)
            return n

        app.listener(scene.name, to=scene.out, workers=4, **options)(handle)

    async with first:
        await async_wait_until(lambda: seen)
        async with second:
            await async_wait_until(lambda: len(members) == 2)
            assert await first.stop()
            await async_wait_until(lambda: len(seen) >= 10_000)
    assert_complete_and_in_key_order(seen, 10_000, 40)
    assert_complete_and_in_key_order(scene.numbers(scene.out), 10_000, 40)


@in_both_modes
async def a_retry_holds_only_its_key_and_a_restart_repeats_nothing_else(scene, **options):
    scene.fill([("a", 0), ("b", 1), ("a", 2), ("c", "poison"), ("b", 4)])
    app, seen = scene.app(), []

    @app.listener(scene.name, to=scene.out, retry=[3600], **options)
    async def handle(n: int):
        seen.append(n)
        if seen == [0]:
            raise OSError
        return n

    async with app:
        await async_wait_until(lambda: 4 in seen)
        assert app.healthy()
    assert (seen, scene.committed(), app.healthy()) == ([0, 1, 4], 0, False)
    async with app:
        await async_wait_until(lambda: 2 in seen)
    assert (scene.numbers(scene.out), scene.committed()) == ([1, 4, 0, 2], 5)
    assert [letter.value() for letter in scene.read(scene.dlt)] == [b"poison"]


@in_both_modes
async def a_refused_answer_makes_only_its_record_a_dead_letter(scene, **options):
    scene.fill([("k", 0), ("k", "1" + " " * 9000), ("k", 2)], 1, {"max.message.bytes": "4000"})
    scene.create(scene.dlt, 1, {"max.message.bytes": "4000"})
    app, seen = scene.app(), []

    @app.listener(scene.name, to=scene.out, **options)
    def handle(value: bytes):
        seen.append(value)
        return value

    async with app:
        await async_wait_until(lambda: len(seen) == 3)
    assert (scene.numbers(scene.out), scene.committed()) == ([0, 2], 3)
    (letter,) = scene.read(scene.dlt)
    assert dict(letter.headers())["ottla_dlt-omitted"] == b"value"


@story(threads={"blocking": True}, tasks={"blocking": False})
async def a_slow_record_among_fast_ones_delays_only_its_key(scene, blocking):
    scene.fill((str(n % 50), n) for n in range(10_000))
    app, seen, gate = scene.app(), [], threading.Event()

    def on_thread(n: int):
        assert n != 5_000 or gate.wait(SECONDS_MAX)
        seen.append(n)
        return n

    async def on_loop(n: int):
        if n == 5_000:
            await async_wait_until(gate.is_set)
        return on_thread(n)

    app.listener(scene.name, to=scene.out, workers=4)(on_thread if blocking else on_loop)
    async with app:
        await async_wait_until(lambda: len(seen) == 9_900)
        await async_wait_until(lambda: scene.committed() == 5_000, pause_seconds=0.05)
        gate.set()
        await async_wait_until(lambda: len(seen) == 10_000)
    assert_complete_and_in_key_order(scene.numbers(scene.out), 10_000, 50)


@story()
async def failing_records_become_dead_letters_after_their_attempts(scene):
    scene.fill(("k", value) for value in ['{"id":0}', '{"id":1}', "{", None, '{"id":4}'])
    app, seen = scene.app(), []

    @app.listener(scene.name, retry=[0, 0.1])
    async def handle(order: Record[Order]):
        seen.append((order.offset, order.attempt))
        if order.value.id == 0:
            raise [asyncio.CancelledError, BaseException, ValueError("no stock")][order.attempt - 1]
        if order.value.id == 1:
            raise Reject("fraud")

    async with app:
        await async_wait_until(lambda: (4, 1) in seen)
    assert seen == [(0, 1), (0, 2), (0, 3), (1, 1), (4, 1)]
    reasons = [b"no stock", b"fraud", b"not a valid Order", b"tombstone"]
    for letter, reason in zip(scene.read(scene.dlt), reasons, strict=True):
        assert reason in dict(letter.headers())["kafka_dlt-exception-message"]


@in_both_modes
async def poison_in_a_batch_takes_no_other_record_along(scene, **options):
    scene.fill(("k", "x" if n == 170 else n) for n in range(300))
    app, batches = scene.app(), []

    @app.listener(scene.name, to=scene.out, batch=50, retry=[0], **options)
    def handle(numbers: list[int]):
        batches.append(numbers)
        assert 77 not in numbers
        return numbers

    async with app:
        await async_wait_until(lambda: batches and 299 in batches[-1])
    assert (max(map(len, batches)), batches.count([77])) == (50, 2)
    assert scene.numbers(scene.out) == [n for n in range(300) if n not in (77, 170)]
    assert [letter.value() for letter in scene.read(scene.dlt)] == [b"77", b"x"]


@story(threads={"blocking": True}, tasks={"blocking": False})
async def exactly_once_discards_the_sends_of_failed_attempts(scene, blocking):
    scene.fill((str(n % 10), n) for n in range(1, 101))
    app, seen = scene.app(), []

    def answer(record):
        assert record.value % 25 or record.attempt > 1
        seen.append(record.value)
        return record.value

    def on_thread(record: Record[int]):
        app.send_sync(scene.out, -record.value)
        return answer(record)

    async def on_loop(record: Record[int]):
        await asyncio.create_task(app.send(scene.out, -record.value))
        return answer(record)

    listen = app.listener(scene.name, to=scene.out, workers=4, retry=[0], exactly_once=True)
    listen(on_thread if blocking else on_loop)
    async with app:
        await async_wait_until(lambda: len(seen) == 100)
    assert Counter(scene.numbers(scene.out)) == Counter(n for n in range(-100, 101) if n)


@story()
async def a_stop_finishes_the_call_in_progress_or_leaves_its_record(scene):
    scene.fill(("k", n) for n in range(3))
    app, seen = scene.app(), []

    @app.listener(scene.name, to=scene.out)
    async def handle(n: int):
        seen.append(n)
        await async_wait_until(lambda: n == 0 and "stopping" in seen)
        return n

    await app.start()
    await async_wait_until(lambda: seen)
    asyncio.get_running_loop().call_later(0.3, seen.append, "stopping")
    assert await app.stop()
    await app.start()
    await async_wait_until(lambda: 1 in seen)
    assert not await app.stop(timeout=0.1)
    assert (seen, scene.numbers(scene.out), scene.committed()) == ([0, "stopping", 1], [0], 1)


@story()
async def listeners_wait_for_their_topics_and_pass_tombstones_on(scene):
    app, seen = scene.app({"allow.auto.create.topics": False}), []

    @app.listener(scene.name, to=scene.out)
    async def first(record: Record[Order | None]):
        return Answer(record.value, key=f"{record.key}!", headers=record.headers)

    @app.listener(scene.out, f"{scene.name}.never")
    def second(record: Record[Order | None]):
        seen.append((record.topic, record.key_bytes, record.value, record.headers))

    async with app:
        scene.fill([])
        await app.send(scene.name, Order(1), key=b"\xff", headers={"h": "ü"})
        await app.send(scene.name, None, key=b"\xff")
        await async_wait_until(lambda: len(seen) == 2)
    assert seen == [
        (scene.out, b"\xff!", Order(1), {"h": "ü".encode()}),
        (scene.out, b"\xff!", None, {}),
    ]


@story()
async def aborted_records_are_skipped_and_markers_are_no_lag(scene):
    scene.create(scene.name)
    producer = Producer({**scene.config, "transactional.id": scene.name})
    producer.init_transactions(SECONDS_MAX)
    for end in (producer.abort_transaction, producer.commit_transaction):
        producer.begin_transaction()
        producer.produce(scene.name, end.__name__)
        producer.flush(SECONDS_MAX)
        end(SECONDS_MAX)

    @asynccontextmanager
    async def lifespan(_):
        seen.append("open")
        yield
        seen.append("close")

    app, seen = scene.app(lifespan=lifespan), []
    app.listener(scene.name)(lambda value: seen.append(value))
    async with app:
        await async_wait_until(lambda: seen[1:] and scene.committed() == 4, pause_seconds=0.05)
    assert seen == ["open", b"commit_transaction", "close"]


@story()
async def a_paused_partition_holds_no_other_and_resumes_without_a_gap(scene):
    scene.fill((("a", n) for n in range(12_000)), partitions=2)
    app, seen, blocked = scene.app(), [], set()

    @app.listener(scene.name, retry=[0.1] * 600)
    async def handle(record: Record[int]):
        if record.value == 0 and not seen:
            blocked.update([record.partition] if record.attempt > 5 else [])
            raise OSError
        seen.append(record.value)

    async with app:
        await async_wait_until(lambda: blocked)
        await app.send(scene.name, -1, partition=1 - min(blocked))
        await async_wait_until(lambda: len(seen) > 12_000)
    assert seen == list(range(-1, 12_000))


@story()
async def send_needs_no_start_and_places_keys_as_java_does(scene):
    scene.create(scene.name, 7)
    app = scene.app()
    for key, java_hash in {"21": -973932308, "foobar": -790332482, "abc": 479470107}.items():
        assert (await app.send(scene.name, 1, key=key)).partition == (java_hash & 0x7FFFFFFF) % 7
    first = app.send_sync(scene.name, 1, partition=3)
    assert app.send_sync(scene.name, 1, partition=3) == Sent(scene.name, 3, first.offset + 1)
    with pytest.raises(SendError, match=f"topic {scene.name} .with a key.*too large"):
        await app.send(scene.name, bytes(2**21), key="big")
    await app.stop()
