"""An empty cluster keeps the way free for a restore, and loses no record of its own by one."""

import asyncio
from types import SimpleNamespace

import pytest

from broker.archive.restore import reservations
from broker.archive.restore.empty_topics import delete_topics_if_all_empty
from broker.archive.restore.reservations import (
    RESERVE_AFTER_JOIN_MS,
    RESERVE_ALL_AFTER_START_MS,
    RestoreReservations,
)
from broker.control.producer_ranges import estimate_producer_id_bound
from controller.metadata.state import TOPIC, ArchiveHead, ConfigsChanged
from ottla.core.clock import ManualClock
from ottla.core.errors import ErrorCode, ProtocolError
from storage.archive import layout
from storage.generated.archive_pb2 import Head, Manifest
from tests.support.archive.memory_store import MemoryStore
from tests.support.controller.cluster_states import Cluster
from tests.support.in_loop import in_loop

NAMES = {"orders", "new"}


class EmptyCluster:
    """It is the metadata and the controller. The archive has a backup of `orders`."""

    def __init__(self):
        self.cluster, self.clock, self.store = Cluster(1), ManualClock(), MemoryStore()
        self.state = self.cluster.state
        self.archive = self.configs = self
        self.catch_up = SimpleNamespace(wait=lambda _: asyncio.sleep(0))
        self.changes = []
        manifest, key = Manifest(next_producer_id=5), layout.manifest_key("old", 1, "x")
        manifest.topics.add(name="orders", topic_id=b"o" * 16, is_backed_up=True)
        self.store.objects = {
            layout.cluster_member_key("old"): b"",
            key: layout.encode(manifest),
            layout.head_key("old", 1): layout.encode(Head(manifest_key=key)),
            layout.head_key("old", 2): b"damaged",
        }
        self.reserved = RestoreReservations(self.store, self, self, self.clock)

    def subscribe(self, listener):
        self.notify = listener

    async def restore_topics(self, topics, next_producer_id):
        self.changes.append(next_producer_id)

    async def alter(self, kind, name, changes, timeout_ms):
        self.changes.append(changes[0].value)


@in_loop
async def test_names_and_producer_ids_are_reserved_until_the_cluster_has_a_backup():
    new = EmptyCluster()
    await new.reserved.run()
    (next_producer_id,) = new.changes
    assert next_producer_id >= estimate_producer_id_bound(5)
    assert not [*new.reserved.problems()]
    new.clock.advance(10 * RESERVE_ALL_AFTER_START_MS)
    assert await new.reserved.names_among(NAMES) == {"orders"}
    assert "orders" in str(*new.reserved.problems())
    new.state.replay(ArchiveHead(1, "key"))
    new.notify(None)
    assert await new.reserved.names_among(NAMES) == {"orders"}
    new.clock.advance(RESERVE_AFTER_JOIN_MS + 1)
    assert not await new.reserved.names_among(NAMES)


@in_loop
async def test_before_the_first_look_everything_waits_for_a_bounded_time(monkeypatch):
    monkeypatch.setattr(reservations, "WAIT_MS_MAX", 0)
    new = EmptyCluster()
    assert await new.reserved.names_among(NAMES) == NAMES
    with pytest.raises(ProtocolError) as caught:
        await new.reserved.check_producer_ids()
    assert caught.value.retriable
    new.clock.advance(RESERVE_ALL_AFTER_START_MS)
    assert not await new.reserved.names_among(NAMES)
    await new.reserved.check_producer_ids()


@in_loop
async def test_a_topic_that_gets_a_record_at_the_last_moment_stays_as_it_was():
    new = EmptyCluster()
    topic = new.cluster.topic("orders", [1])
    new.state.replay(ConfigsChanged(TOPIC, "orders", {"max.message.bytes": "77"}))

    async def check_empty():
        assert new.changes == ["0"]
        raise ProtocolError(ErrorCode.INVALID_REQUEST)

    with pytest.raises(ProtocolError):
        await delete_topics_if_all_empty([topic], new.state, new, check_empty)
    assert new.changes == ["0", "77"]
