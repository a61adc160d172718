"""Sends that take long to test: to a paused node, after forks, and under gevent."""

import asyncio
import contextlib
import contextvars
import itertools
import signal
import sys

import pytest
from prometheus_client import REGISTRY

from ottla.app import App
from ottla.app.batch_producer import BatchProducer
from ottla.app.transactions import CommitUnknown
from ottla.testing import Cluster
from tests.support.app.app_sending import SLOW_SURROUNDINGS, check_surroundings, values


@pytest.fixture(scope="module")
def cluster():
    with Cluster(1) as cluster:
        yield cluster


def test_a_commit_without_a_response_is_unknown_and_the_next_one_works(cluster, monkeypatch):
    app, commit = App("frozen", bootstrap=cluster.bootstrap), BatchProducer.commit_records

    def freeze_and_commit(producer):
        cluster.pause(cluster.node_ids[0])
        producer._abandoned.ends_at = 0
        commit(producer)

    def send_two(value):
        with app.transaction():
            app.send_sync("frozen", value, key=1)
            app.send_sync("frozen", value, key=1)

    with monkeypatch.context() as patch:
        patch.setattr(BatchProducer, "commit_records", freeze_and_commit)
        try:
            with pytest.raises(CommitUnknown):
                send_two("unknown")
        finally:
            cluster.resume(cluster.node_ids[0])
    send_two("next")
    asyncio.run(app.stop())
    assert values(cluster, "frozen", 2) in (["next"] * 2, ["unknown"] * 2 + ["next"] * 2)


@pytest.mark.parametrize("outer", ["send_sync", "send"])
def test_a_send_can_interrupt_another_at_any_step(cluster, outer):
    """As a signal handler or a `__del__` does. In ray-project/ray#60014, that was a deadlock."""
    topic = f"nested-{outer}"
    app = App("nested", bootstrap=cluster.bootstrap, config={"linger.ms": 20})
    app.send_sync(topic, "first", key=1)

    async def send_with_interruption(step):
        """Return False if a send has fewer steps."""
        steps = itertools.count()

        def interrupt(*_):
            if next(steps) == step:
                app.send_sync(topic, "inner", key=1)

        sys.setprofile(interrupt)
        try:
            if outer == "send":
                await app.send(topic, "outer", key=1)
            else:
                app.send_sync(topic, "outer", key=1)
        finally:
            sys.setprofile(None)
        return next(steps) > step

    count = 0
    while asyncio.run(send_with_interruption(count)):
        count += 1
    asyncio.run(app.stop())
    expected = ["first"] + ["inner"] * count + ["outer"] * (count + 1)
    assert count > 20
    assert sorted(values(cluster, topic, len(expected))) == expected
    labels = {"app": "nested", "topic": topic}
    assert REGISTRY.get_sample_value("ottla_app_sent_records_total", labels) == len(expected)


@pytest.mark.parametrize("context", ["inherited", "new"])
def test_the_record_of_a_signal_handler_survives_the_transaction_that_it_interrupts(
    cluster, context
):
    topic = f"interrupted-{context}"
    app = App("interrupted", bootstrap=cluster.bootstrap)

    def on_signal(*_):
        if context == "new":
            contextvars.Context().run(app.send_sync, topic, "signal", key=1)
        else:
            app.send_sync(topic, "signal", key=1)

    previous_handler = signal.signal(signal.SIGUSR1, on_signal)
    try:
        with contextlib.suppress(LookupError), app.transaction():
            app.send_sync(topic, "aborted", key=1)
            signal.raise_signal(signal.SIGUSR1)
            raise LookupError
    finally:
        signal.signal(signal.SIGUSR1, previous_handler)
    app.send_sync(topic, "last", key=1)
    asyncio.run(app.stop())
    assert values(cluster, topic, 1) == ["signal", "last"]


@pytest.mark.skipif(sys.platform != "linux", reason="forking threads is safe only on Linux")
@pytest.mark.parametrize("name", SLOW_SURROUNDINGS)
def test_sends_work_or_are_refused_in_unusual_processes(cluster, name):
    check_surroundings(cluster, name)
