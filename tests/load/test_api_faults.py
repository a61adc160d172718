"""Many producers, connections that break, and brokers that die: each record is stored once."""

import asyncio
import json
import random
import resource
from collections import Counter

import pytest

from ottla.testing import Cluster
from tests.support.http import web
from tests.support.http.web import read_all
from tests.support.waiting import async_wait_until

PRODUCERS = 1_000
RECORDS_EACH = 3


@pytest.fixture(scope="module", autouse=True)
def _descriptors():
    before = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (min(before[1], max(before[0], 4096)), before[1]))
    yield
    resource.setrlimit(resource.RLIMIT_NOFILE, before)


def request(topic, value, query=""):
    return (
        f"POST /v1/topics/{topic}/records{query} HTTP/1.1\r\nhost: localhost\r\n"
        f"idempotency-key: {value}\r\ncontent-length: {len(value)}\r\n\r\n{value}"
    ).encode()


async def connect(cluster, node_id):
    return await asyncio.open_connection(*cluster.http_address(node_id).split(":"))


async def response(reader):
    head = (await reader.readuntil(b"\r\n\r\n")).decode().lower()
    length = int(head.partition("content-length: ")[2].split()[0])
    return int(head.split()[1]), await reader.readexactly(length)


async def send_until_stored(cluster, data, source):
    """What a careful script does: it sends the same request again, to any broker."""
    async with asyncio.timeout(120):
        while True:
            try:
                reader, writer = await connect(cluster, source.choice(cluster.node_ids))
                try:
                    writer.write(data)
                    status, body = await response(reader)
                finally:
                    writer.close()
                assert status in (200, 503), body
                if status == 200:
                    return json.loads(body)
            except OSError, asyncio.IncompleteReadError:
                pass
            await asyncio.sleep(0.05)


def check_stored_once(cluster, topic, places):
    with web.client(cluster, cluster.running[0]) as http:
        records = read_all(http, topic)
    assert Counter(one["value"] for one in records) == Counter(places.keys())
    for one in records:
        assert places[one["value"]] == {"partition": one["partition"], "offset": one["offset"]}


def test_a_thousand_producers_at_once_on_one_broker(cluster, http, topic):
    places = {}

    async def produce(number, reader, writer):
        for count in range(RECORDS_EACH):
            value = f"{number}-{count}"
            writer.write(request(topic, value, f"?key={number}"))
            status, body = await response(reader)
            assert status == 200, body
            places[value] = json.loads(body)

    async def all_at_once():
        connections = await asyncio.gather(*(connect(cluster, 1) for _ in range(PRODUCERS)))
        async with asyncio.timeout(120):
            await asyncio.gather(*(produce(n, *one) for n, one in enumerate(connections)))
        assert (await asyncio.to_thread(http.get, "/health/live")).is_success
        for _, writer in connections:
            writer.close()

    asyncio.run(all_at_once())
    assert len(places) == PRODUCERS * RECORDS_EACH
    check_stored_once(cluster, topic, places)


def test_a_client_that_is_cut_off_and_sends_again_leaves_no_duplicate(cluster, http, topic):
    source, places = random.Random(1), {}

    async def cut_off(value, sent_bytes, *, waits):
        reader, writer = await connect(cluster, source.choice(cluster.node_ids))
        writer.write(request(topic, value)[:sent_bytes])
        await (reader.readexactly(1) if waits else asyncio.sleep(source.uniform(0, 0.003)))
        writer.transport.abort()

    async def story():
        cuts = {
            "head": (30, False),
            "body": (-2, False),
            "wait": (None, False),
            "end": (None, True),
        }
        for number in range(25):
            for name, (sent_bytes, waits) in cuts.items():
                value = f"{name}-{number}"
                await cut_off(value, sent_bytes, waits=waits)
                places[value] = await send_until_stored(cluster, request(topic, value), source)

    asyncio.run(story())
    check_stored_once(cluster, topic, places)


def test_the_brokers_own_retry_doubles_no_record_without_a_key(cluster, http, topic):
    url = f"/v1/topics/{topic}/records?partition=0"
    web.ok(http.post(url, content=b"first"))
    with cluster.delay("Produce", 60, times=1, topic=topic):  # the first attempt is appended
        assert web.ok(http.post(url, content=b"late"))["offset"] == 1
    assert [one["value"] for one in read_all(http, topic)] == ["first", "late"]


def test_keys_are_remembered_through_killed_brokers_and_a_restart():
    source, places = random.Random(2), {}
    with Cluster(brokers=3) as cluster:
        topic = cluster.fresh_topic(partitions=3)

        async def produce(number, stop):
            while not stop.is_set():
                value = f"{number}-{len(places)}"
                places[value] = await send_until_stored(cluster, request(topic, value), source)
                await asyncio.sleep(0.02)

        async def progress():
            before = len(places)
            await async_wait_until(lambda: len(places) >= before + 100)

        async def story():
            stop = asyncio.Event()
            async with asyncio.timeout(200), asyncio.TaskGroup() as tasks:
                for number in range(20):
                    tasks.create_task(produce(number, stop))
                for node_id in (1, 2):
                    await progress()
                    await asyncio.to_thread(cluster.kill, node_id)
                    await progress()
                    await asyncio.to_thread(cluster.start, node_id)
                    await asyncio.to_thread(cluster.wait_in_sync, topic)
                stop.set()
            await asyncio.to_thread(cluster.stop_all)
            await asyncio.to_thread(cluster.start_all)
            for value in source.sample(sorted(places), 50):
                again = await send_until_stored(cluster, request(topic, value), source)
                assert again == places[value]

        asyncio.run(story())
        check_stored_once(cluster, topic, places)
        web.check_no_errors(cluster)
