from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable

import pytest

from broker.control.locator import KnownController
from broker.control.metadata_cache import MetadataCache
from broker.control.session import ControlSession, MetadataReceiver
from controller import distance
from controller.active.sessions import BrokerSession
from controller.channels import HEARTBEAT_PADDING
from controller.decisions.upgrades import THIS_RELEASE
from controller.generated import control_pb2 as pb
from controller.generated import control_pb2_grpc
from controller.image import MetadataImage
from controller.metadata.codec import record_message
from controller.metadata.state import FeatureChanged, ProducerIdsAllocated
from controller.state_machine import CommandApplied
from controller.timeouts import PeerDelayEstimator
from ottla.core.errors import DecodeError, ErrorCode, ProtocolError
from storage.process.slicing import run_steps_without_pausing
from tests.support.broker.fake_controller import CLUSTER, FakeCall, FakeController
from tests.support.controller.cluster_states import Cluster
from tests.support.virtual_time import run_on_virtual_time
from tests.support.waiting import SECONDS_MAX, async_wait_until


def ids(number: int) -> pb.SessionResponse:
    return pb.SessionResponse(
        controller_epoch=1,
        offset=number,
        records=[record_message(ProducerIdsAllocated(number))],
    )


def test_changes_are_applied_as_a_whole() -> None:
    cache = MetadataCache()
    receiver = MetadataReceiver(cache)
    half = ids(4)
    half.more = True
    assert not run_steps_without_pausing(receiver.receive(half))
    assert cache.offset == 0
    assert run_steps_without_pausing(receiver.receive(ids(4)))
    assert (cache.offset, cache.state.next_producer_id) == (4, 4)


def test_metadata_is_withheld_until_the_level_is_31(caplog: pytest.LogCaptureFixture) -> None:
    cluster, cache = Cluster(2, level=30), MetadataCache()
    cluster.topic("t", [1, 2])
    receiver, deltas = MetadataReceiver(cache), []
    cache.subscribe(deltas.append)
    records = map(record_message, cluster.state.to_records())
    snapshot = pb.SessionResponse(
        controller_epoch=1, offset=3, records=records, snapshot_start=True
    )
    for message in (snapshot, ids(4), pb.SessionResponse(controller_epoch=1, offset=4)):
        assert not run_steps_without_pausing(receiver.receive(message))
    assert (receiver.withheld_level, cache.offset, deltas) == (30, 0, [])
    assert caplog.text.count("ottla upgrade finalize") == 1

    raised = FeatureChanged("metadata.version", 31)
    message = pb.SessionResponse(controller_epoch=1, offset=5, records=[record_message(raised)])
    assert run_steps_without_pausing(receiver.receive(message))
    for record in (ProducerIdsAllocated(4), raised):
        cluster.state.replay(record)
    assert (receiver.withheld_level, cache.offset, cache.state) == (None, 5, cluster.state)
    assert [delta.snapshot for delta in deltas] == [True]


def test_a_snapshot_replaces_the_state_when_its_last_chunk_came() -> None:
    cluster = Cluster(2)
    cluster.topic("t", [1, 2])
    cache = MetadataCache()
    receiver = MetadataReceiver(cache)
    run_steps_without_pausing(receiver.receive(ids(4)))
    left_over = ids(5)
    left_over.more = True
    run_steps_without_pausing(receiver.receive(left_over))
    records = [record_message(record) for record in cluster.state.to_records()]
    for position, record in enumerate(records):
        last = position == len(records) - 1
        assert cache.offset == 4
        steps = receiver.receive(
            pb.SessionResponse(
                controller_epoch=2,
                offset=9,
                records=[record],
                snapshot_start=position == 0,
                more=not last,
            )
        )
        done = run_steps_without_pausing(steps)
        assert done is last
    assert cache.state == cluster.state
    assert (cache.offset, cache.controller_epoch) == (9, 2)


def test_what_is_older_is_refused() -> None:
    cache = MetadataCache()
    receiver = MetadataReceiver(cache)
    run_steps_without_pausing(receiver.receive(ids(4)))
    for message in (ids(3), pb.SessionResponse(controller_epoch=0, offset=4)):
        with pytest.raises(ProtocolError) as error:
            run_steps_without_pausing(receiver.receive(message))
        assert error.value.code == ErrorCode.STALE_CONTROLLER_EPOCH
    assert not run_steps_without_pausing(
        receiver.receive(pb.SessionResponse(controller_epoch=1, offset=4))
    )


class Harness:
    def __init__(self, *, silence_ms: int = 1_000, heartbeat_ms: int = 10) -> None:
        self.cache = MetadataCache()
        controller = FakeController()
        stub = control_pb2_grpc.ControlStub(controller)  # type: ignore[call-overload]
        self.ready = False
        self.delay = PeerDelayEstimator()
        self.searching = asyncio.Event()
        self.replaced = asyncio.Event()
        self.session = ControlSession(
            KnownController(1, 1, "a", stub, asyncio.Event()),
            self.cache,
            cluster_id=CLUSTER,
            broker_id=5,
            broker_epoch=6,
            heartbeat_ms=heartbeat_ms,
            silence_ms=silence_ms,
            delay=self.delay,
            is_ready=lambda: self.ready,
            has_successor=self._has_successor,
        )
        self.running = asyncio.ensure_future(self.session.run())
        self._sessions = controller.sessions

    async def _has_successor(self) -> bool:
        self.searching.set()
        try:
            return await self.replaced.wait()
        finally:
            self.searching.clear()

    async def call(self) -> FakeCall:
        return await self._sessions.get()


def run(test: Callable[[], Awaitable[None]]) -> None:
    async def bounded() -> None:
        async with asyncio.timeout(SECONDS_MAX):
            await test()

    run_on_virtual_time(bounded())


def test_heartbeats_tell_what_is_applied_and_a_change_at_once() -> None:
    async def test() -> None:
        harness = Harness(heartbeat_ms=60_000)
        call = await harness.call()
        hello = await call.up.get()
        assert hello == pb.SessionRequest(
            cluster_id=CLUSTER,
            broker_id=5,
            broker_epoch=6,
            software=THIS_RELEASE.message(),
            seen=pb.MetadataPosition(),
            padding=HEARTBEAT_PADDING,
        )
        call.tell(**{field.name: value for field, value in ids(4).ListFields()})
        beat = await call.up.get()
        assert (beat.applied_offset, beat.controller_epoch, beat.ready) == (4, 1, False)
        harness.ready = True
        harness.session.beat()
        assert (await call.up.get()).ready
        call.close()
        assert "closed" in str(await harness.running)
        assert call.cancelled

    run(test)


def test_metadata_is_caught_up_once_the_first_change_is_whole() -> None:
    async def test() -> None:
        harness = Harness(heartbeat_ms=60_000)
        call = await harness.call()
        assert not harness.session.caught_up
        call.tell(controller_epoch=1, offset=4, more=True)
        call.tell(controller_epoch=1, offset=4)
        await call.up.get()
        call.close()
        await harness.running
        assert harness.session.caught_up

    run(test)


@pytest.mark.parametrize(("is_far", "is_large"), [(False, True), (True, False)])
def test_periodic_heartbeats_exceed_an_ethernet_frame_on_a_short_line(
    monkeypatch: pytest.MonkeyPatch, is_far: bool, is_large: bool
) -> None:
    async def test() -> None:
        harness = Harness()
        call = await harness.call()
        await call.up.get()
        assert ((await call.up.get()).ByteSize() > 1500) is is_large
        harness.session.beat()
        assert not (await call.up.get()).padding
        call.close()
        await harness.running

    monkeypatch.setattr(distance, "has_distant_peer", lambda: is_far)
    run(test)


def test_heartbeats_go_on_by_themselves() -> None:
    async def test() -> None:
        harness = Harness(heartbeat_ms=1)
        call = await harness.call()
        for _ in range(5):
            await call.up.get()
        call.reset()
        why = await harness.running
        assert why.code == ErrorCode.NETWORK_EXCEPTION
        assert "UNAVAILABLE" in str(why)

    run(test)


def test_a_silent_controller_is_left() -> None:
    async def test() -> None:
        harness = Harness(silence_ms=20)
        await harness.call()
        assert "silent" in str(await harness.running)

    run(test)


def test_a_refusal_is_the_outcome() -> None:
    async def test() -> None:
        harness = Harness()
        call = await harness.call()
        call.tell(error_code=ErrorCode.STALE_BROKER_EPOCH, message="replaced")
        why = await harness.running
        assert (why.code, why.message) == (ErrorCode.STALE_BROKER_EPOCH, "replaced")

    run(test)


def test_an_overtaken_controller_is_left() -> None:
    async def test() -> None:
        harness = Harness()
        harness.cache.apply([], 4, 9)
        call = await harness.call()
        call.tell(controller_epoch=8, offset=5)
        assert (await harness.running).code == ErrorCode.STALE_CONTROLLER_EPOCH

    run(test)


def test_records_of_a_newer_version_stop_the_node() -> None:
    async def test() -> None:
        harness = Harness()
        call = await harness.call()
        call.tell(controller_epoch=1, offset=5, records=[{}])
        with pytest.raises(ExceptionGroup) as error:
            await harness.running
        assert error.group_contains(DecodeError)

    run(test)


def test_an_overdue_controller_is_left_only_for_a_successor() -> None:
    async def test() -> None:
        harness = Harness(silence_ms=60_000)
        call = await harness.call()
        await harness.searching.wait()
        call.tell(controller_epoch=1, offset=0)
        await async_wait_until(lambda: not harness.searching.is_set(), pause_seconds=0)
        assert not harness.running.done()
        harness.replaced.set()
        assert (await harness.running).code == ErrorCode.NOT_CONTROLLER

    run(test)


def test_a_controller_that_is_usually_late_gets_more_time() -> None:
    async def test() -> None:
        harness = Harness(silence_ms=20)
        for _ in range(2):
            harness.delay.note(1_000, 1000 * asyncio.get_running_loop().time())
        assert "silent for 60 ms" in str(await harness.running)

    run(test)


def test_a_long_change_may_outlast_the_silence_of_its_controller() -> None:
    cluster = Cluster(2)
    cluster.topic("wide", *[[1, 2]] * 500)
    image = MetadataImage()
    run_steps_without_pausing(image.apply(CommandApplied(4, tuple(cluster.state.to_records()))))
    messages = [*BrokerSession(5, 6, 0).next_messages(image, 1)]
    bytes_per_second = 2_000
    assert max(one.ByteSize() for one in messages) > 3 * bytes_per_second

    async def test() -> None:
        harness = Harness(heartbeat_ms=500, silence_ms=3_000)
        call = await harness.call()
        for message in messages:
            await asyncio.sleep(message.ByteSize() / bytes_per_second)
            call.tell(**{field.name: value for field, value in message.ListFields()})
        assert "silent for 3000 ms" in str(await harness.running)
        assert harness.cache.state == cluster.state

    run(test)
