"""A distant source costs a fixed number of round trips, and a slow one fails no command."""

import asyncio

import pytest

from broker.mirror import long_calls
from broker.mirror.syncing.clients import find_consuming_groups
from broker.mirror.syncing.source_groups import read_groups
from broker.mirror.syncing.topics import read_settings
from ottla.client.connections.cluster import Cluster
from ottla.client.connections.connection import Connection
from ottla.core.errors import ProtocolError
from tests.support.client.fake_kafka import FakeKafka
from tests.support.mirror.virtual_clusters import sleep, with_two_sites
from tests.support.virtual_time import on_virtual_time


@pytest.mark.parametrize("is_old", [False, True])
def test_500_groups_and_topics_need_as_many_round_trips_as_one(is_old, monkeypatch):
    """KAFKA-14842: MirrorMaker made one call for each group, even for unrelated ones."""
    monkeypatch.setattr(Connection, "serves", lambda *_: not is_old)
    round_trips = []
    for count in (1, 500):
        kafka, names = FakeKafka(), [f"name-{n}" for n in range(count)]
        kafka.groups = [(name, "consumer", "Stable", "classic") for name in names]
        kafka.committed, started_ms = {("t", 0): 1}, kafka.clock.now_ms()
        with Cluster(kafka.bootstrap, kafka.options()) as cluster:
            assert len(read_groups(cluster, bool).offsets) == count
            find_consuming_groups(cluster, ["t"])
            read_settings(cluster, names)
        round_trips.append(kafka.clock.now_ms() - started_ms)  # each takes 1 ms
    assert round_trips[0] == round_trips[1]


@pytest.mark.slow
@with_two_sites
def test_offsets_and_commands_are_quick_at_100_ms(east, west):
    def round_trips(command):
        started_ms = west.clock.now_ms()
        command("main")
        return (west.clock.now_ms() - started_ms) // 100

    for number in range(10):
        east.admin.create_topic(f"t{number}", 2)
        east.write(f"t{number}", 3)
    for number in range(50):
        east.admin.set_offsets(f"g{number}", {("t0", 0): 0})
    east.round_trip_seconds = 0.1
    west.follow(east)
    for offset in (1, 2, 3):
        east.admin.set_offsets("g49", {("t0", 0): offset})
        sleep(2)
        assert west.admin.committed_offsets("g49") == {("t0", 0): offset}
    assert round_trips(west.admin.verify_mirror) < 100
    assert round_trips(west.admin.promote_mirror) < 60


@with_two_sites
def test_a_promotion_outlasts_its_requests(east, west):
    east.admin.create_topic("t", 1)
    west.follow(east)
    east.round_trip_seconds, started_ms = 4, west.clock.now_ms()
    assert west.admin.promote_mirror("main").topics
    assert west.clock.now_ms() - started_ms > 100_000


@on_virtual_time
async def test_work_ends_when_its_caller_does_not_return():
    work = asyncio.get_running_loop().create_future()
    with pytest.raises(ProtocolError, match="repeat the command"):
        await long_calls.LongCalls().result("key", lambda: work)
    assert not work.done()
    await asyncio.sleep(long_calls.ABANDONED_SECONDS_MAX + 1)
    assert work.cancelled()
