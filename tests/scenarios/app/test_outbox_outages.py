"""The outbox while its cluster is down, replaced, or silent for one topic."""

import asyncio
from contextlib import closing
from typing import Annotated

import pytest

from ottla.app import Avro
from ottla.app.relay import runner
from ottla.testing import Cluster
from tests.support.app.outbox_shop import Shop
from tests.support.waiting import async_wait_until, wait_until


@pytest.fixture(scope="module")
def cluster():
    with Cluster(1) as cluster:
        yield cluster


@pytest.fixture
def shop(cluster, tmp_path):
    with closing(Shop(cluster, tmp_path / "shop.db")) as shop:
        yield shop


def test_an_app_with_an_outbox_starts_without_the_cluster_and_its_listener_follows(shop):
    app, received = shop.app, []
    app._add_runner("outbox", lambda services: runner.Relay("shop", services, shop.execute))

    @app.listener(shop.topic)
    async def handle(number: Annotated[int, Avro()]) -> None:
        received.append(number)

    async def serve():
        shop.cluster.kill(1)
        try:
            await app.start(0.2)
            assert await app.stop()
            await app.start(0.2)
            shop.add(1, format=Avro())
            shop.add("incompatible", "b", format=Avro())
            shop.add(2, format=Avro())
            assert "has not started yet: no broker responds" in app.problems()[0]
        finally:
            shop.cluster.restart(1)
        try:
            await async_wait_until(lambda: received == [1, 2] and shop.waiting() == 1)
            assert "the row 2" in app.problems()[-1]
            shop.execute("DELETE FROM ottla_outbox")
            await async_wait_until(lambda: not app.problems())
        finally:
            await app.stop()

    asyncio.run(serve())


def test_an_outbox_stays_with_its_cluster_until_an_operator_moves_it(shop, tmp_path, monkeypatch):
    monkeypatch.setattr(runner, "_FAILING_SECONDS", 0)
    with Cluster(1) as second, closing(Shop(second, tmp_path / "shop.db")) as moved:
        moved.add("in a test")
        moved.drain(binds=False)
        shop.add("1")
        shop.drain()
        shop.add("2", topic=moved.topic)
        with closing(Shop(second, tmp_path / "shop.db", "reports")) as reports:
            reports.add("3")
            reports.drain(left=1)
            assert reports.values() == ["3"]
        with moved.relay() as relay:
            wait_until(lambda: "another cluster" in (relay.problem() or ""))
            assert shop.waiting() == 1
            assert shop.execute("SELECT owner FROM ottla_outbox_relay WHERE id = 1") != [
                (relay._candidate._owner_name,)
            ]
            shop.execute(relay.problem().rpartition(": ")[2])
            wait_until(lambda: not shop.waiting())
        assert moved.values() == ["in a test", "2"]


def test_a_write_that_outlasts_the_lease_does_not_stop_the_other_topics(shop, monkeypatch):
    monkeypatch.setattr(runner, "LEASE_SECONDS", 6)
    audit = shop.cluster.fresh_topic(partitions=1)
    shop.add("opened", topic=audit)
    shop.add("1")
    with shop.relay(), shop.relay():
        wait_until(lambda: not shop.waiting())
        with shop.cluster.fail("Produce", "NOT_LEADER_OR_FOLLOWER", topic=audit):
            shop.add("closed", topic=audit)
            shop.add("2")
            wait_until(lambda: shop.waiting() == 1)
        wait_until(lambda: not shop.waiting())
    assert (shop.values(), shop.values(audit)) == (["1", "2"], ["opened", "closed"])
