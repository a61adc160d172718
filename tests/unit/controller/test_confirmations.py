"""While a broker is confirmed, no other broker learns that it leads in its place."""

import asyncio

import pytest

from controller.active.confirmations import (
    CONFIRMATION_DURATION_MS_MAX,
    HANDOVER_ASSUMED_DELIVERED_MS,
    Confirmations,
    ReceivedHeartbeat,
)
from controller.active.leases import PING_AFTER_SILENCE_MS
from controller.generated import control_pb2 as pb
from controller.generated import metadata_pb2
from controller.settings import ControllerSettings
from tests.support.controller.service_harness import new_topic, running_service
from tests.support.virtual_time import on_virtual_time


def duration_ms(lease_ms=3_000, contact_ms=1_000):
    granted = Confirmations(lease_ms).confirm(5, [ReceivedHeartbeat(1, 1_000)], 9, contact_ms)
    return granted and granted.duration_ms


@pytest.mark.parametrize("lease_ms", [100, 1_000, 3_000, 30_000])
def test_a_confirmation_ends_before_a_silent_broker_is_fenced(lease_ms):
    settings = ControllerSettings(1, "cluster", lease_ms=lease_ms)
    assert 0 < duration_ms(lease_ms) < min(lease_ms, PING_AFTER_SILENCE_MS + settings.ping_ms)


def test_the_duration_counts_from_the_last_contact_with_the_majority():
    assert [duration_ms(contact_ms=one) for one in (2_000, 800, 500)] == [900, 700, None]


def test_on_a_long_line_an_earlier_heartbeat_is_confirmed():
    heartbeats = [
        ReceivedHeartbeat(1, 1_000),
        ReceivedHeartbeat(2, 1_500),
        ReceivedHeartbeat(3, 2_000),
    ]
    assert Confirmations(3_000).confirm(5, heartbeats, 9, contact_ms=1_400).number == 2


def test_a_new_active_controller_delays_the_recent_handovers_of_its_predecessor():
    confirmations = Confirmations(3_000)
    confirmations.on_handover(5, offset=8, now_ms=0)
    confirmations.on_handover(6, offset=9, now_ms=HANDOVER_ASSUMED_DELIVERED_MS)
    confirmations.on_active([5, 6], now_ms=HANDOVER_ASSUMED_DELIVERED_MS)
    assert confirmations.waiting_handovers(
        HANDOVER_ASSUMED_DELIVERED_MS + CONFIRMATION_DURATION_MS_MAX - 1
    ) == {6: 9}
    assert (
        confirmations.waiting_handovers(
            HANDOVER_ASSUMED_DELIVERED_MS + CONFIRMATION_DURATION_MS_MAX
        )
        == {}
    )


class Broker:
    """A session whose messages a test sends and reads."""

    def __init__(self, harness, broker_id, context):
        self._harness, self._id, self._context = harness, broker_id, context

    async def beat(self, **fields):
        image = self._harness.service.image
        broker_epoch = image.state.brokers[self._id].broker_epoch
        self._context.up.put_nowait(self._harness.hello(self._id, broker_epoch, **fields))
        return await self.received()

    async def received(self):
        await asyncio.sleep(0.1)
        down = self._context.down
        return [down.get_nowait() for _ in range(down.qsize())]

    async def leave(self):
        self._context.up.put_nowait(None)
        await asyncio.sleep(0.1)


async def confirmed_brokers(harness):
    """Broker 5 leads a partition that 6 follows."""
    brokers = [Broker(harness, one, await harness.live_broker(one)) for one in (5, 6)]
    created = new_topic("t")
    created.topics[0].assignments.add(replicas=[5, 6])
    await harness.execute(create_topics=created)
    for broker in brokers:
        messages = await broker.beat(number=1, applied_offset=harness.service.image.offset)
        offset = harness.service.image.offset
        assert messages[-1].confirmation == pb.Confirmation(
            number=1, offset=offset, duration_ms=900
        )
    return brokers


async def hand_over(harness):
    broker_epoch = harness.service.image.state.brokers[5].broker_epoch
    stop = metadata_pb2.ShutDownBroker(broker_id=5, broker_epoch=broker_epoch)
    return (await harness.execute(shut_down_broker=stop)).offset


@on_virtual_time
async def test_a_handover_waits_until_the_old_leader_has_given_up_its_confirmation():
    async with running_service() as harness:
        old, new = await confirmed_brokers(harness)
        offset = await hand_over(harness)
        assert [one.handover_offset for one in await old.beat(number=2)] == [offset]
        assert await new.beat(number=2) == []
        await old.beat(handover_offset=offset)
        change, *_, last = await new.received()
        assert (change.offset, bool(change.records)) == (offset, True)
        assert (last.confirmation.number, last.confirmation.offset) == (2, offset)


@on_virtual_time
async def test_a_handover_from_a_silent_leader_waits_until_its_confirmation_has_expired():
    async with running_service() as harness:
        _, new = await confirmed_brokers(harness)
        offset = await hand_over(harness)
        harness.clock.advance(CONFIRMATION_DURATION_MS_MAX - 1)
        assert await new.received() == []
        harness.clock.advance(1)
        assert (await new.received())[0].offset == offset


@on_virtual_time
async def test_the_failover_of_a_dead_leader_does_not_wait():
    async def refuses(host, port):
        return True

    async with running_service() as harness:
        old, new = await confirmed_brokers(harness)
        harness.service.active._refuses = refuses
        await old.leave()
        assert harness.service.image.state.brokers[5].fenced
        assert (await new.received())[0].offset == harness.service.image.offset


@on_virtual_time
async def test_a_controller_without_its_majority_confirms_nobody():
    async with running_service() as harness:
        old, _ = await confirmed_brokers(harness)
        harness.quorum.voters[1].majority_silence_ms = lambda term: 600
        assert [one.HasField("confirmation") for one in await old.beat(number=2)] == [False]
        harness.quorum.voters[1].majority_silence_ms = lambda term: 0
        assert [one.confirmation.number for one in await old.received()] == [2]


@on_virtual_time
async def test_a_creation_is_acknowledged_only_when_no_confirmed_broker_can_deny_it():
    async with running_service() as harness:
        cut_off, other = await confirmed_brokers(harness)
        await cut_off.leave()
        creation = asyncio.create_task(harness.execute(wait=True, create_topics=new_topic("u")))
        await other.beat(applied_offset=(await other.received())[-1].offset)
        assert not creation.done()
        harness.clock.advance(CONFIRMATION_DURATION_MS_MAX)
        await other.received()
        assert creation.done()
