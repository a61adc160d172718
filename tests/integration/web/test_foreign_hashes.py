"""The HTTP API and `ottla.app` refuse tombstones that would miss the keys of librdkafka."""

import asyncio
import uuid

import confluent_kafka
import pytest

from ottla.app import Answer, App, Record, SendError
from ottla.client import Admin
from tests.support.http.web import ok, problem
from tests.support.waiting import SECONDS_MAX, wait_until


def compacted_topic(cluster, **settings):
    """Return a new topic, and the partitions to which librdkafka has written its three keys."""
    topic, places = f"customers-{uuid.uuid4().hex}", {}
    with Admin(cluster.bootstrap) as admin:
        admin.create_topic(topic, 6, configs={"cleanup.policy": "compact"})
    producer = confluent_kafka.Producer({**cluster.client_config, **settings})
    for key in ("alice", "bob", "carol"):
        producer.produce(
            topic, b"v", key, on_delivery=lambda _, m: places.update({m.key(): m.partition()})
        )
    assert producer.flush(SECONDS_MAX) == 0
    return topic, places


def test_the_http_api_refuses_a_request_with_a_tombstone_that_needs_a_partition(cluster, http):
    topic, places = compacted_topic(cluster)
    url, value = f"/v1/topics/{topic}/batches", {"key": "dave", "value": "v"}
    tombstone = {"key": "alice", "value": None}
    detail = problem(http.post(url, json={"records": [value, tombstone]}), 422)
    assert detail.startswith("records[1]: ")
    assert "`partition`" in detail
    assert len(cluster.records(topic)) == 3
    ok(http.post(url, json={"records": [value, {**tombstone, "partition": places[b"alice"]}]}))


@pytest.mark.parametrize("partitioner", ["consistent_random", "fnv1a_random"])
def test_an_app_names_the_partitioner_with_which_its_tombstones_arrive(cluster, partitioner):
    topic, places = compacted_topic(cluster, partitioner=partitioner)
    app = App("eraser", bootstrap=cluster.bootstrap)
    with pytest.raises(SendError, match=partitioner):
        app.send_sync(topic, None, key="bob")
    with pytest.raises(SendError, match=partitioner):
        asyncio.run(app.send(topic, None, key="bob"))
    with pytest.raises(SendError, match=partitioner), app.transaction():
        app.send_sync(topic, None, key="bob")
    app.send_sync(topic, "a value", key="dave")
    app = App("eraser", bootstrap=cluster.bootstrap, config={"partitioner": partitioner})
    assert app.send_sync(topic, None, key="bob").partition == places[b"bob"]


def test_a_value_does_not_overtake_a_tombstone_that_waits_for_its_sample(cluster):
    topic, _ = compacted_topic(cluster, partitioner="murmur2_random")
    app = App("eraser", bootstrap=cluster.bootstrap)

    async def send_both():
        return await asyncio.gather(*(app.send(topic, value, key="bob") for value in (None, "new")))

    tombstone, value = asyncio.run(send_both())
    assert tombstone.offset < value.offset


def test_a_listeners_refused_tombstone_makes_a_dead_letter_and_spares_the_values(cluster, topic):
    customers, _ = compacted_topic(cluster)
    app = App(f"eraser-{topic}", bootstrap=cluster.bootstrap)

    @app.listener(topic, to=customers, dead_letters=f"{topic}-letters")
    def apply(change: Record[str]) -> Answer[str | None]:
        return Answer(None if change.value == "erase" else change.value)

    async def run():
        await app.send(topic, "erase", key="bob", partition=0)
        await app.send(topic, "new", key="dave", partition=0)
        async with app:
            await asyncio.to_thread(wait_until, lambda: len(cluster.records(customers)) > 3)

    asyncio.run(run())
    assert sorted(record.raw_value for record in cluster.records(customers)) == [
        b"new",
        *[b"v"] * 3,
    ]
    assert [record.raw_key for record in cluster.records(f"{topic}-letters")] == [b"bob"]
