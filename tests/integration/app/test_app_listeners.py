"""The stories of listeners on Ottla."""

from __future__ import annotations

import asyncio

import pytest

from ottla.testing import Cluster, ErrorCode
from tests.support.app.app_stories import (
    BROKER_SETTINGS,
    STORIES,
    Scene,
    assert_story_passed,
    run_selected,
)
from tests.support.waiting import async_wait_until


@pytest.fixture(scope="module")
def cluster():
    with Cluster(1, settings=BROKER_SETTINGS) as cluster:
        yield cluster


@pytest.fixture(scope="module")
def outcomes(request, cluster):
    return run_selected(request, cluster.client_config)


@pytest.mark.parametrize("story", STORIES)
def test_listeners(outcomes, story):
    assert_story_passed(outcomes[story])


@pytest.mark.parametrize("exactly_once", [False, True])
def test_no_offset_is_committed_before_its_answer_is_acknowledged(cluster, exactly_once):
    scene = Scene(cluster.client_config, f"unacknowledged-{exactly_once}")
    scene.fill(("k", n) for n in range(3))
    app = scene.app()
    app.listener(scene.name, to=scene.out, exactly_once=exactly_once)(lambda value: value)

    async def run():
        fault = cluster.fail("Produce", ErrorCode.TOPIC_AUTHORIZATION_FAILED, times=1000)
        async with app:
            with fault:
                await async_wait_until(lambda: fault.hits >= 2, pause_seconds=0.05)
                assert scene.committed() < 0
            await async_wait_until(lambda: scene.committed() == 3, pause_seconds=0.05)

    asyncio.run(run())
    assert scene.numbers(scene.out) == [0, 1, 2]


@pytest.mark.parametrize("exactly_once", [False, True])
def test_transactions_continue_after_every_broker_was_down(exactly_once):
    """The outage makes librdkafka's next `send_offsets_to_transaction` wait forever."""
    with Cluster(1) as cluster:
        scene = Scene(cluster.client_config, "outage")
        scene.fill([("k", 0), ("k", "undecodable")])
        app, seen = scene.app({"transaction.timeout.ms": 2000}), []

        @app.listener(scene.name, to=scene.out, exactly_once=exactly_once)
        async def handle(n: int):
            seen.append(n)
            return n

        async def run():
            async with app:
                await async_wait_until(lambda: scene.committed() == 2, pause_seconds=0.05)
                cluster.kill(1)
                await asyncio.to_thread(cluster.start, 1)
                await app.send(scene.name, b"undecodable too", key="k")
                await app.send(scene.name, 1, key="k")
                await async_wait_until(lambda: scene.committed() == 4, pause_seconds=0.05)

        asyncio.run(run())
        assert scene.numbers(scene.out) == seen == [0, 1]
        assert [one.value() for one in scene.read(scene.dlt)] == [
            b"undecodable",
            b"undecodable too",
        ]
