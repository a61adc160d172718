"""An app that sends, and is then dropped without a stop, leaves no producer behind."""

import asyncio
import gc
import weakref

import pytest
from confluent_kafka import Producer

from ottla.app import App, batch_producer, sender
from ottla.testing import Cluster
from ottla.testing.redirection import redirect_apps
from tests.support.waiting import wait_until


@pytest.fixture(scope="module")
def cluster():
    with Cluster(1) as cluster:
        yield cluster


@pytest.fixture
def producers(monkeypatch):
    """The producers of apps that still exist."""
    alive = weakref.WeakSet()

    class Watched(Producer):
        def __init__(self, settings):
            super().__init__(settings)
            alive.add(self)

    monkeypatch.setattr(sender, "Producer", Watched)
    monkeypatch.setattr(batch_producer, "Producer", Watched)
    return alive


def send_with_two_producers(app, topic):
    app.send_sync(topic, "alone")
    with app.transaction():
        app.send_sync(topic, "in a transaction")


def test_a_dropped_app_disconnects(cluster, producers):
    """In dpkp/kafka-python#727, the handler for the exit kept each producer alive."""
    app = App("web", bootstrap=cluster.bootstrap)
    send_with_two_producers(app, cluster.fresh_topic())
    gc.collect()
    assert len(producers) == 2
    del app
    gc.collect()
    wait_until(lambda: not producers)


def test_a_dropped_app_first_delivers_its_queued_record(cluster, producers):
    """In Parsely/pykafka#352, the finalizer of a producer lost its queue."""
    topic = cluster.fresh_topic()

    async def send_without_waiting():
        app = App("web", bootstrap=cluster.bootstrap, config={"linger.ms": 3_000})
        with pytest.raises(TimeoutError):
            await asyncio.wait_for(app.send(topic, 1, key="late"), 0.01)

    asyncio.run(send_without_waiting())
    gc.collect()
    wait_until(lambda: not producers)
    assert cluster.wait_for_record(topic, key="late").value == 1


def test_a_dropped_app_has_disconnected_when_its_test_ends(cluster, producers, monkeypatch):
    """Otherwise, its producer could create its topic again after `reset`."""
    monkeypatch.setattr(sender, "_POLL_SECONDS", 2.0)  # its thread notices the drop late
    with redirect_apps(cluster):
        send_with_two_producers(App("web"), cluster.fresh_topic())
        gc.collect()
    assert not producers
