"""Outages, pauses, rates and orders on a cluster. The stories mostly wait, so they run together."""

from __future__ import annotations

import asyncio
import random
import time
from concurrent.futures import ThreadPoolExecutor
from functools import partial

import pytest
from prometheus_client import REGISTRY

from ottla.app import Record
from ottla.testing import Cluster
from tests.support.app.app_stories import (
    Scene,
    assert_complete_and_in_key_order,
    assert_story_passed,
)
from tests.support.waiting import async_wait_until


def gauge(scene, name):
    return REGISTRY.get_sample_value(f"ottla_app_{name}", {"app": scene.name, "listener": "handle"})


async def an_outage_keeps_its_backlog(scene, keys=20, error=RuntimeError, **options):
    scene.fill((str(n % keys), n) for n in range(100))
    app, calls, seen, is_down = scene.app(), [], [], True

    def handle(value):
        numbers = [int(one) for one in (value if "batch" in options else [value])]
        calls.append(numbers)
        if is_down:
            raise error(f"the database is down: card-{numbers[0]}")
        assert 50 not in numbers
        seen.extend(numbers)

    app.listener(scene.name, **{"retry": [0], **options})(handle)
    async with app:
        await async_wait_until(
            lambda: "the database is down" in "".join(app.problems()), pause_seconds=0.05
        )
        assert gauge(scene, "outage") == 1
        assert "down: card-…;" in "".join(app.problems())
        assert len(calls) < 50
        is_down = False
        await async_wait_until(
            lambda: len(seen) + dead_letters(scene) == 100, lambda: str(calls), pause_seconds=0.05
        )
        await async_wait_until(app.healthy, pause_seconds=0.05)
        assert gauge(scene, "outage") == 0
    dead = scene.numbers(scene.dlt)
    assert 50 in dead
    assert len(dead) <= (1 if error is ConnectionError else 3)  # and the two that began it
    if not options.get("queue"):
        expected = [n for n in range(100) if n not in dead]
        assert sorted(seen, key=lambda n: n % keys) == sorted(expected, key=lambda n: n % keys)


async def two_bad_records_use_up_their_retries(scene, **options):
    scene.fill([("ann", 0), ("bob", 1)])
    app, seen = scene.app(), []

    class UnknownProduct(Exception):
        pass

    @app.listener(scene.name, retry=[0.2], workers=2, **options)
    def handle(value):
        if int(value[0] if "batch" in options else value) < 2:
            raise UnknownProduct
        seen.append(value)

    async with app:
        await async_wait_until(lambda: dead_letters(scene) == 2, pause_seconds=0.05)
        await app.send(scene.name, 2, key="ann")
        await async_wait_until(lambda: seen and app.healthy(), pause_seconds=0.05)


def dead_letters(scene):
    return gauge(scene, "dead_letter_records_total")


async def a_pause_stops_after_the_current_call(scene, count=3_000, **options):
    scene.fill((str(n % 7), n) for n in range(count))
    app, seen = scene.app(), []

    @app.listener(scene.name, **options)
    def handle(n: int):
        seen.append(n)
        if len(seen) == count // 2:
            app.pause(handle)

    async with app:
        await async_wait_until(
            lambda: gauge(scene, "paused"), lambda: f"call {len(seen) + 1}", pause_seconds=0.05
        )
        await asyncio.sleep(0.5)
        assert (len(seen), app.problems()) == (count // 2, [])
        app.resume(handle)
        await async_wait_until(lambda: len(seen) >= count, pause_seconds=0.05)
    assert_complete_and_in_key_order(sorted(seen) if options else seen, count, 7)


async def a_rate_limits_all_workers_together(scene, **options):
    scene.fill((str(n), n) for n in range(20))
    app, times = scene.app(), []

    @app.listener(scene.name, rate=20, workers=4, **options)
    async def handle(n: int):
        times.append(time.monotonic())

    began_at = time.monotonic()
    async with app:
        await async_wait_until(lambda: len(times) == 20, pause_seconds=0.05)
    assert times[-1] - began_at > 0.85
    assert times[-1] - times[0] > 0.3


async def a_retry_holds_its_whole_partition(scene):
    scene.fill((str(n), n) for n in range(30))
    app, seen = scene.app(), []

    @app.listener(scene.name, order="partition", workers=4, retry=[0.1])
    async def handle(record: Record[int]):
        await asyncio.sleep(0.001 * (record.value % 3))
        assert record.value % 10 or record.attempt > 1
        seen.append(record.value)

    async with app:
        await async_wait_until(lambda: len(seen) == 30, pause_seconds=0.05)
    assert seen == list(range(30))


async def a_batch_waits_until_it_is_full(scene):
    scene.fill([("k", 0)])
    app, batches = scene.app(), []

    @app.listener(scene.name, batch=3, batch_wait=600)
    async def handle(numbers: list[int]):
        batches.append(numbers)

    async with app:
        for n in (1, 2):
            await asyncio.sleep(0.3)
            await app.send(scene.name, n)
        await async_wait_until(lambda: batches, pause_seconds=0.05)
    assert batches == [[0, 1, 2]]


async def ignored_records_do_not_end_an_outage(scene, **options):
    scene.create(scene.name)
    app, seen, is_down = scene.app(), [], True
    for n in range(20):
        await app.send(scene.name, n, key=n, headers={"type": "known" if n % 2 else "other"})

    @app.listener(
        scene.name, when={"type": "known"}, ignore_unknown=True, retry=[1, ...], **options
    )
    async def handle(n: int):
        assert not is_down
        seen.append(n)

    async with app:
        await async_wait_until(lambda: "outage" in "".join(app.problems()), pause_seconds=0.05)
        is_down = False
        await async_wait_until(lambda: len(seen) == 10, pause_seconds=0.05)


async def a_mix_of_bad_records_and_outages_needs_no_person(scene, **options):
    """The first handler has two outages, and the last records are all bad."""
    pick = random.Random(scene.name).choice
    outage_on, error = pick([(None, ConnectionRefusedError), (EOFError, EOFError)])
    errors = [KeyError, TypeError, *([RuntimeError] if outage_on else [])]
    bad = {n: pick(errors) for n in range(2, 40) if n >= 34 or (n % 20 > 1 and pick([0, 0, 1]))}
    handlers = 1 if "batch" in options else 2
    options.update(retry=pick([[], [0.1]]), workers=pick([1, 2]), outage_on=outage_on)
    scene.create(scene.name)
    app, seen, is_down = scene.app(), set(), True

    def handle(value):
        numbers = {int(one) for one in (value if "batch" in options else [value])}
        if is_down and min(numbers) % handlers == 0:
            raise error("the database is down")
        for n in numbers & bad.keys():
            raise bad[n]
        seen.update(numbers)

    for index in range(handlers):
        when = {"type": str(index)} if handlers > 1 else None
        app.listener(scene.name, when=when, **options)(handle)
    wait = partial(async_wait_until, pause_seconds=0.05)
    async with app:
        for numbers in (range(20), range(20, 40)):
            is_down, good = True, {*numbers} - {*bad}
            for n in numbers:
                await app.send(scene.name, n, key=n % 8, headers={"type": str(n % handlers)})
            await wait(lambda: gauge(scene, "outage"))
            if "order" not in options:
                await wait(partial(seen.issuperset, {n for n in good if n % handlers}))
            is_down = False
            await wait(lambda end=numbers.stop: len(seen) + dead_letters(scene) >= end)
            await wait(app.healthy)
    assert (seen, sorted(scene.numbers(scene.dlt))) == ({*range(40)} - {*bad}, [*bad])


KINDS = {
    "group": {},
    "exactly-once": {"exactly_once": True},
    "partition": {"order": "partition"},
    "batch": {"batch": 8},
    "queue": {"queue": True},
    "queue-batch": {"queue": True, "batch": 8},
}
STORIES = {
    **{
        f"mix-{kind}": partial(a_mix_of_bad_records_and_outages_needs_no_person, **its)
        for kind, its in KINDS.items()
    },
    **{
        f"two-bad-{kind}": partial(two_bad_records_use_up_their_retries, **KINDS[kind])
        for kind in ("group", "exactly-once", "batch", "queue")
    },
    "ignored": ignored_records_do_not_end_an_outage,
    "ignored-queue": partial(ignored_records_do_not_end_an_outage, queue=True),
    "outage": partial(an_outage_keeps_its_backlog, workers=8, retry=[1], exactly_once=True),
    "outage-one-key": partial(an_outage_keeps_its_backlog, keys=1, error=ConnectionError),
    "outage-batch": partial(an_outage_keeps_its_backlog, batch=50),
    "outage-queue": partial(an_outage_keeps_its_backlog, queue=True, retry=[1]),
    "pause": a_pause_stops_after_the_current_call,
    "pause-queue": partial(a_pause_stops_after_the_current_call, count=20, queue=True),
    "rate": a_rate_limits_all_workers_together,
    "rate-queue": partial(a_rate_limits_all_workers_together, queue=True),
    "order": a_retry_holds_its_whole_partition,
    "batch-wait": a_batch_waits_until_it_is_full,
}


@pytest.fixture(scope="module")
def outcomes(request):
    items = [item for item in request.session.items if item.path == request.path]
    names = [item.callspec.params["story"] for item in items]
    with Cluster(1) as cluster, ThreadPoolExecutor(6) as pool:
        scenes = [Scene(cluster.client_config, f"failures-{name}") for name in names]
        return {
            name: pool.submit(asyncio.run, STORIES[name](scene))
            for name, scene in zip(names, scenes, strict=True)
        }


@pytest.mark.parametrize("story", STORIES)
def test_outages(outcomes, story):
    assert_story_passed(outcomes[story])
