"""Listeners in their group: where they begin, topics that change, and handovers with slow calls."""

from __future__ import annotations

import asyncio
import re
from concurrent.futures import ThreadPoolExecutor
from functools import partial

import pytest

from ottla.app import Record
from ottla.app.engine import session
from ottla.app.engine.bookmark import Bookmark
from ottla.client.admin import Admin
from ottla.core.errors import OttlaError
from ottla.testing import Cluster
from tests.support.app.app_stories import BROKER_SETTINGS, Scene, assert_story_passed
from tests.support.waiting import async_wait_until, attempts

LATEST = {"auto.offset.reset": "latest"}
QUICK = {"heartbeat.interval.ms": 200}
STORIES = {}


def story(**variants):
    def register(function):
        for variant, options in (variants or {"default": {}}).items():
            STORIES[f"{function.__name__}-{variant}"] = partial(function, **options)

    return register


@pytest.fixture(scope="module")
def outcomes(request):
    names = [
        item.callspec.params["name"]
        for item in request.session.items
        if item.path == request.path and "name" in item.fixturenames
    ]

    def run(name):
        with Admin(cluster.bootstrap) as admin:
            asyncio.run(STORIES[name](Scene(cluster.client_config, name), admin))

    with Cluster(1, settings=BROKER_SETTINGS) as cluster, pytest.MonkeyPatch.context() as patch:
        patch.setattr(session, "HANDOVER_SECONDS", 0.5)
        with ThreadPoolExecutor(8) as pool:
            return {name: pool.submit(run, name) for name in names}


def collecting(scene, config, *topics, **options):
    app, seen = scene.app(config), []

    @app.listener(*(topics or [scene.name]), **options)
    async def collect(n: int):
        seen.append(n)

    return app, seen


async def slow_handover(scene, config, **options):
    """Start an instance with a call in each of two partitions, which lasts until `gate` is set."""
    scene.fill([], partitions=2)
    scene.create(fast := f"{scene.name}.fast", 2)
    apps, calls, paid, gate = [scene.app(config), scene.app(config)], [], set(), asyncio.Event()
    for index, app in enumerate(apps):

        @app.listener(scene.name, to=scene.out, workers=2, **options)
        async def report(n: int, index=index):
            calls.append((index, n))
            if index == 0:
                await gate.wait()
            return n

        @app.listener(fast)
        async def pay(record: Record[int], index=index):
            paid.add((index, record.value))

    await apps[0].start()
    for n in range(4):
        await apps[0].send(scene.name, n, key="k", partition=n % 2)
    await async_wait_until(lambda: len(calls) == 2, pause_seconds=0.05)
    return apps, calls, paid, gate


@story(
    default={"config": QUICK},
    exactly_once={"config": QUICK, "exactly_once": True},
    eager={"config": {**QUICK, "partition.assignment.strategy": "range"}},
    consumer_protocol={"config": {"group.protocol": "consumer"}},
)
async def a_slow_call_delays_only_its_partition(scene, admin, config, **options):
    (first, second), calls, paid, gate = await slow_handover(scene, config, **options)
    async with second:
        await async_wait_until(
            lambda: f"the handover of {scene.name}-" in "".join(second.problems()),
            pause_seconds=0.05,
        )
        for _ in attempts("records of both fast partitions", pause_seconds=0):
            if {(0, 1), (1, 1)} <= paid:
                break
            for partition in (0, 1):
                await first.send(f"{scene.name}.fast", 1, partition=partition)
            await asyncio.sleep(0.2)
        assert sorted(calls) == [(0, 0), (0, 1)]
        gate.set()
        await async_wait_until(lambda: len(calls) >= 4 and second.healthy(), pause_seconds=0.05)
        assert await first.stop()
    assert sorted(n for _, n in calls) == [0, 1, 2, 3]
    assert sorted(scene.numbers(scene.out), key=lambda n: n % 2) == [0, 2, 1, 3]


@story()
async def the_next_owner_repeats_a_call_that_a_stop_gave_up(scene, admin):
    (first, second), calls, _, _ = await slow_handover(scene, QUICK, exactly_once=True)
    stop = asyncio.create_task(first.stop(timeout=120))
    async with second:
        await async_wait_until(
            lambda: "the handover of" in "".join(second.problems()), pause_seconds=0.05
        )
        stop.cancel()
        await async_wait_until(lambda: len(calls) == 6, pause_seconds=0.05)
    assert sorted(scene.numbers(scene.out), key=lambda n: n % 2) == [0, 2, 1, 3]


@story()
async def latest_skips_only_what_precedes_the_first_start(scene, admin):
    scene.fill([("k", -1)], partitions=2)
    app, failed = scene.app(LATEST), []

    @app.listener(scene.name, retry=[3600])
    async def fail(n: int):
        failed.append(n)
        raise OSError

    async with app:
        await app.send(scene.name, 0, partition=0)
        await async_wait_until(lambda: failed, pause_seconds=0.05)
        assert len(admin.committed_offsets(scene.name)) == 2  # a kill would lose nothing
    admin.create_partitions(scene.name, 3)
    app, seen = collecting(scene, LATEST)
    for partition in (1, 2):
        await app.send(scene.name, partition, partition=partition)
    async with app:
        await async_wait_until(lambda: len(seen) >= 3, pause_seconds=0.05)
    assert (failed, sorted(seen)) == ([0], [0, 1, 2])


@story(
    longer={"count": 15},
    as_long={"count": 10, "config": LATEST},
    shorter={"count": 5, "config": LATEST, "exactly_once": True},
)
async def a_new_topic_of_the_same_name_is_read_whole(scene, admin, count, config=None, **options):
    scene.create(scene.name)
    app, seen = collecting(scene, config, **options)
    async with app:
        # Not with `app.send`: a live producer creates a deleted topic again, as with Kafka.
        scene.write((None, -1 - n) for n in range(10))
        await async_wait_until(lambda: scene.committed() == 10, pause_seconds=0.05)
        admin.delete_topics([scene.name])
        scene.out += "2"
        scene.fill(("k", n) for n in range(count))
        await async_wait_until(lambda: len(seen) >= 10 + count, pause_seconds=0.05)
    assert (seen[10:], scene.committed()) == (list(range(count)), count)


@story()
async def a_position_in_a_deleted_topic_is_not_committed_to_the_new_one(scene, admin):
    scene.fill(("k", -1) for _ in range(2_000))
    app, seen, gate = scene.app({"topic.metadata.refresh.interval.ms": 10_000}), [], asyncio.Event()

    @app.listener(scene.name)
    async def handle(n: int):
        seen.append(n)
        await gate.wait()

    async with app:
        await async_wait_until(lambda: seen, pause_seconds=0.05)
        await asyncio.sleep(2)  # the consumer pauses, so no fetch shows that the topic is gone
        admin.delete_topics([scene.name])
        scene.out += "2"
        scene.fill(("k", n) for n in range(3_000))
        gate.set()
        await async_wait_until(lambda: 2_999 in seen, pause_seconds=0.05)
    assert [n for n in seen if n >= 0] == list(range(3_000))


@story()
async def a_listener_creates_its_topic_only_at_the_start(scene, admin):
    def exists():
        return scene.name in [topic.name for topic in admin.list_topics()]

    app, _ = collecting(scene, {"topic.metadata.refresh.interval.ms": 200})
    async with app:
        await async_wait_until(exists, pause_seconds=0.05)
        admin.delete_topics([scene.name])
        await asyncio.sleep(5)
        assert not exists()


@story()
async def a_pattern_finds_new_topics_but_not_dead_letters(scene, admin):
    pattern = re.compile(rf"(?i){scene.name.upper()}\.(?!other).*")  # only Python's dialect
    app, seen = collecting(scene, LATEST, pattern)
    async with app:
        await app.send(f"{scene.name}.other", -1)
        await app.send(f"{scene.name}.a", b"poison")
        await app.send(f"{scene.name}.a", 1)
        await async_wait_until(lambda: seen, pause_seconds=0.05)
        await app.send(f"{scene.name}.a.dlt", -2)
        await app.send(f"{scene.name}.b", 2)
        await async_wait_until(lambda: 2 in seen, pause_seconds=0.05)
    await app.send(f"{scene.name}.c", 3)
    async with app:
        await async_wait_until(lambda: 3 in seen, pause_seconds=0.05)
    assert seen == [1, 2, 3]


@story(
    strategy={
        "configs": [{"partition.assignment.strategy": "range"}, {}],
        "advice": "choose another name with group=",
    },
    instance={"configs": [{"group.instance.id": "a"}] * 2, "advice": "a different one in each"},
    instance_with_consumer_protocol={
        "configs": [{"group.instance.id": "a", "group.protocol": "consumer"}] * 2,
        "advice": "a different one in each",
    },
)
async def members_in_conflict_get_advice(scene, admin, configs, advice):
    scene.fill([("k", 1)])
    (first, seen), (second, _) = (collecting(scene, config) for config in configs)
    async with first:
        await async_wait_until(lambda: seen, pause_seconds=0.05)
        refusal = ""
        try:
            await second.start()
        except OttlaError as error:
            refusal = str(error)
        await async_wait_until(
            lambda: advice in "".join([refusal, *first.problems(), *second.problems()]),
            pause_seconds=0.05,
        )
        await second.stop()


@pytest.mark.parametrize("name", STORIES)
def test_group(outcomes, name):
    assert_story_passed(outcomes[name])


@pytest.mark.parametrize("unfinished", [(), (3, 40)])
def test_the_metadata_of_a_bookmark_names_its_holder(unfinished):
    bookmark = Bookmark(50, unfinished, holder="0123456789abcdef")
    assert Bookmark.parse(bookmark.offset, bookmark.metadata()) == bookmark
