from __future__ import annotations

import asyncio

import pytest

from controller.generated.control_pb2 import SessionResponse
from controller.image import MetadataImage, Signal
from controller.metadata.state import BrokerRegistration, ControllerActivated, ProducerIdsAllocated
from controller.state_machine import CommandApplied, SnapshotRestored
from tests.support.controller.cluster_states import Cluster


def applied(index: int, *numbers: int) -> CommandApplied:
    return CommandApplied(index, tuple(ProducerIdsAllocated(number) for number in numbers))


def test_changes_are_replayed_and_numbered() -> None:
    image = MetadataImage()
    image.receive(applied(4, 10, 20))
    image.receive(applied(6))
    assert image.state.next_producer_id == 20
    assert (image.offset, image.applied_index) == (4, 6)


def test_what_came_after_an_offset() -> None:
    image = MetadataImage()
    for index in (4, 6, 9):
        image.receive(applied(index, index))
    changes = image.changes_since(4)
    assert changes is not None
    assert [change.offset for change in changes] == [6, 9]
    chunks = [SessionResponse.FromString(chunk) for change in changes for chunk in change.chunks]
    records = [one for chunk in chunks for one in chunk.records]
    assert [one.producer_ids.next_producer_id for one in records] == [6, 9]
    assert image.changes_since(9) == []
    assert image.changes_since(50) == []
    everything = image.changes_since(0)
    assert everything is not None
    assert len(everything) == 3


def test_a_backup_that_reaches_an_offset_in_a_later_epoch_has_not_passed_it() -> None:
    image = MetadataImage()
    image.receive(CommandApplied(2, (ControllerActivated(1, 1, 1, False),)))
    image.receive(applied(5, 1))
    image.receive(CommandApplied(7, (ControllerActivated(1, 2, 1, False),)))
    image.receive(applied(20, 2))
    assert image.was_at_offset_in_epoch(0, 0)
    assert image.was_at_offset_in_epoch(1, 5)
    assert not image.was_at_offset_in_epoch(1, 6)
    assert not image.was_at_offset_in_epoch(1, 12)
    assert image.was_at_offset_in_epoch(2, 20)
    assert not image.was_at_offset_in_epoch(2, 21)


@pytest.mark.xfail(
    strict=True,
    raises=AssertionError,
    reason="Brokers accept controllers from an outdated backup once those have made as many "
    "changes as they lack, and have restarted from a snapshot.",
)
def test_a_backup_that_restarts_from_a_later_snapshot_still_lacks_its_changes() -> None:
    """The backup ends at offset 5 of epoch 1, and the broker has seen offset 12."""
    image = MetadataImage()
    image.receive(SnapshotRestored(20, (ControllerActivated(1, 2, 1, False),)))
    assert not image.was_at_offset_in_epoch(1, 12)


def test_history_is_bounded_in_bytes() -> None:
    image = MetadataImage(history_bytes_max=10)
    for index in range(1, 50):
        image.receive(applied(index, index))
    assert image.changes_since(0) is None
    changes = image.changes_since(48)
    assert changes is not None
    assert [change.offset for change in changes] == [49]
    known = [offset for offset in range(50) if image.changes_since(offset) is not None]
    assert known == list(range(known[0], 50))
    assert sum(change.size for change in image.changes_since(known[0]) or ()) <= 10


def test_history_of_tiny_changes_is_bounded_in_number() -> None:
    image = MetadataImage()
    for index in range(1, 10_003):
        image.receive(applied(index, index))
    assert image.changes_since(1) is None
    assert len(image.changes_since(2)) == 10_000


def test_a_snapshot_replaces_everything_and_has_no_history() -> None:
    cluster = Cluster(2)
    image = MetadataImage()
    image.receive(applied(4, 10))
    image.receive(SnapshotRestored(30, tuple(cluster.state.to_records())))
    assert image.state == cluster.state
    assert (image.offset, image.applied_index) == (30, 30)
    assert image.changes_since(4) is None
    assert image.changes_since(30) == []


def test_listeners_see_a_registration_with_all_of_its_change() -> None:
    cluster = Cluster(2)
    image = MetadataImage()
    seen: list[tuple[BrokerRegistration, int]] = []
    image.add_broker_listener(lambda broker: seen.append((broker, image.state.next_producer_id)))
    broker = cluster.state.brokers[1]
    image.receive(CommandApplied(3, (broker, ProducerIdsAllocated(5))))
    assert seen == [(broker, 5)]


def test_waiting_for_an_index_and_an_offset() -> None:
    async def test() -> None:
        image = MetadataImage()
        index = asyncio.ensure_future(image.wait_for_log_index(5))
        offset = asyncio.ensure_future(image.wait_offset(5))
        await asyncio.sleep(0)
        image.receive(applied(4, 1))
        image.receive(applied(5))
        await index
        assert not offset.done()
        image.receive(applied(6, 1))
        await offset

    asyncio.run(test())


def test_a_signal_tells_all_who_wait_now_and_nobody_later() -> None:
    async def test() -> None:
        signal = Signal()
        signal.fire()
        waiting = [asyncio.ensure_future(signal.wait()) for _ in range(3)]
        await asyncio.sleep(0)
        waiting[0].cancel()
        await asyncio.sleep(0)
        signal.fire()
        done, pending = await asyncio.wait(waiting)
        assert len(done) == 3
        assert not pending
        late = asyncio.ensure_future(signal.wait())
        await asyncio.sleep(0)
        assert not late.done()
        late.cancel()

    asyncio.run(test())
