"""A test's apps and child processes stay away from the developer's own cluster."""

import asyncio
import os
import queue
import subprocess
import sys
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
from confluent_kafka.schema_registry import SchemaRegistryClient
from fastapi import FastAPI
from fastapi.testclient import TestClient
from sqlalchemy import MetaData, create_engine, text

from ottla.app import App, Avro, SendError
from ottla.app.sqlalchemy import Outbox
from ottla.client import Admin
from ottla.core.errors import OttlaError
from ottla.testing import Cluster
from ottla.testing.redirection import redirect_apps
from tests.support.app.registry_app import Order
from tests.support.cluster.shell import INSTALLED


@pytest.fixture(scope="module")
def clusters():
    with Cluster(1) as regular, Cluster(1, secure=True) as tested:
        yield regular, tested


@pytest.fixture(autouse=True)
def regular(clusters, monkeypatch):
    clusters[0].reset()
    monkeypatch.setenv("OTTLA_BOOTSTRAP", clusters[0].bootstrap)
    monkeypatch.setenv("OTTLA_SCHEMA_REGISTRY", clusters[0].schema_registry_url)
    return clusters[0]


@pytest.fixture
def tested(clusters):
    clusters[1].reset()
    return clusters[1]


def topics(cluster):
    with Admin(cluster.bootstrap, security=cluster.security) as admin:
        return {one.name for one in admin.list_topics() if not one.name.startswith("_")}


def subjects(cluster):
    return set(SchemaRegistryClient(cluster.schema_registry_config).get_subjects())


def test_a_second_app_follows_the_test_although_it_has_connected(regular, tested, caplog):
    """In pytest-dev/pytest-django#176 and #182, an open connection kept the real database."""
    web, own = App("web"), App("own", bootstrap=regular.bootstrap)
    with web.transaction():
        web.send_sync("before", Order(1), format=Avro())
    with App("billing").on(tested), ThreadPoolExecutor() as pool:
        with web.transaction():
            web.send_sync("during", Order(2), format=Avro())
        pool.submit(lambda: App("new").send_sync("new", 3)).result()
        own.send_sync("own", Order(4), format=Avro())
    web.send_sync("after", 5)
    for app in (web, own):  # a producer would create its topics again after the reset
        asyncio.run(app.stop())
    assert (topics(tested), topics(regular)) == ({"during", "new"}, {"before", "own", "after"})
    assert (subjects(tested), subjects(regular)) == (
        {"during-value"},
        {"before-value", "own-value"},
    )
    assert "a test has ended, so web uses its regular cluster" in caplog.text


def test_the_innermost_block_applies_and_the_variables_return(regular, tested):
    app, before = App("web"), dict(os.environ)
    with redirect_apps(tested):
        with redirect_apps(regular):
            app.send_sync("inner", 1)
        app.send_sync("outer", 1)
    assert (topics(tested), topics(regular)) == ({"outer"}, {"inner"})
    assert os.environ == before


def test_a_running_app_moves_and_stays_until_it_stops(regular, tested):
    web, seen = App("web"), queue.Queue()

    @web.listener("orders")
    async def note(order: str) -> None:
        seen.put(order)

    with TestClient(FastAPI(lifespan=web.lifespan)):
        with App("billing").on(tested) as run:
            run.send("orders", "one")
            assert seen.get(timeout=60) == "one"
        web.send_sync("late", 1)
    assert not web.ready()
    assert (topics(tested), topics(regular)) == ({"orders", "late"}, {"orders"})


def test_an_app_on_a_resting_loop_moves_and_one_on_a_blocked_loop_is_an_error(regular, tested):
    web = App("web")

    async def block():
        with pytest.raises(OttlaError, match="async with"), redirect_apps(tested):
            pass

    with asyncio.Runner() as runner:
        runner.run(web.start())
        runner.run(block())
        with redirect_apps(tested):
            runner.run(web.send("orders", 1))
        runner.run(web.stop())
    assert (topics(tested), topics(regular)) == ({"orders"}, set())


def test_the_outbox_of_a_second_app_follows_and_stays_unbound(regular, tested, tmp_path):
    """In spring-projects/spring-kafka#2750, users forgot to pass on the test's address."""
    web, engine, metadata = App("web"), create_engine(f"sqlite:///{tmp_path}/db"), MetaData()
    outbox = Outbox(web, engine, metadata)
    metadata.create_all(engine)
    with redirect_apps(tested), TestClient(FastAPI(lifespan=web.lifespan)):
        with App("billing").on(tested) as run:
            with engine.begin() as connection:
                outbox.send(connection, "orders", "one")
            assert run.next("orders", timeout=60).value == b"one"
        with engine.connect() as connection:
            assert connection.scalar(text("SELECT beat FROM ottla_outbox_relay")) < 1_000
    engine.dispose()
    assert not topics(regular)


def test_a_thread_or_task_that_outlives_the_test_cannot_send(regular, tested):
    web, ended = App("web"), threading.Event()

    async def send_later():
        await asyncio.to_thread(ended.wait, 60)
        await web.send("orders", Order(1), format=Avro())

    async def main(pool):
        async with App("billing").on(tested):
            task = asyncio.create_task(send_later())
            thread = pool.submit(lambda: ended.wait(60) and web.send_sync("orders", 1))
        ended.set()
        for late in (task, asyncio.wrap_future(thread)):
            with pytest.raises(SendError, match="outlived a test"):
                await late

    with ThreadPoolExecutor() as pool:
        asyncio.run(main(pool))
    assert not topics(regular) | subjects(regular)


def test_child_processes_inherit_the_cluster_and_its_login(regular, tested, monkeypatch):
    monkeypatch.setenv("OTTLA_CLUSTER", str(regular.directory))
    program = "from ottla.app import App; App('child').send_sync('orders', 'app')"
    with App("billing").on(tested) as run:
        subprocess.run([sys.executable, "-c", program], check=True, timeout=60)
        command = [INSTALLED / "ottla", "produce", "orders"]
        subprocess.run(command, input=b"command\n", check=True, timeout=60)
        assert {run.next("orders", timeout=60).value for _ in range(2)} == {b"app", b"command"}
    assert not topics(regular)
