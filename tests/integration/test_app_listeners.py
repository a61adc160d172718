"""The stories of listeners on Ottla."""

from __future__ import annotations

import asyncio

import pytest

from ottla.testing import Cluster, ErrorCode
from tests.support.app_stories import BROKER_SETTINGS, STORIES, Scene, run_selected, until


@pytest.fixture(scope="module")
def cluster():
    with Cluster(1, settings=BROKER_SETTINGS) as cluster:
        yield cluster


@pytest.fixture(scope="module")
def outcomes(request, cluster):
    return run_selected(request, cluster.client_config)


@pytest.mark.parametrize("story", STORIES)
def test_listeners(outcomes, story):
    outcomes[story].result()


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
                await until(lambda: fault.hits >= 2)
                assert scene.committed() < 0
            await until(lambda: scene.committed() == 3)

    asyncio.run(run())
    assert scene.numbers(scene.out) == [0, 1, 2]
