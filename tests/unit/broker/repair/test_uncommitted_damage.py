"""Damage that was never committed ends with a failover, wherever it is in the leader's log."""

import contextlib
import errno
from dataclasses import replace
from pathlib import Path

import pytest

from broker.control.requests import ReplicaState
from broker.replication.leader import subscription, uncommitted_damage
from broker.replication.leader.uncommitted_damage import Action, decide_damaged_range_action
from ottla.core.clock import ManualClock
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.record.build import build_batch
from storage.damage import log_damage
from storage.losses import REPORT_DURATION_MS
from storage.producers.replayer import UnreplayedRange
from storage.producers.state import DERIVED_ID_MIN
from storage.segments.cut_files import RemovedBytesSaver
from tests.support.broker.replication_harness import TOPIC_ID, produce, wait_written
from tests.support.in_loop import in_loop
from tests.support.waiting import async_wait_until
from tests.unit.broker.repair.repairing_brokers import brokers_of

NEVER_MS = 10**9
MIN_ISR = {"min.insync.replicas": "2"}


@pytest.fixture(autouse=True)
def no_wait_for_repairs(monkeypatch):
    monkeypatch.setattr(log_damage, "READER_WAIT_MS", 0)


def send(leader, sequence, acks=-1, *, timestamp_ms=1_700_000_000_000, count=1, producer_id=7):
    records = [(None, b"sequence %d" % sequence, (), timestamp_ms)] * count
    batch = build_batch(records, producer_id=producer_id, producer_epoch=0, base_sequence=sequence)
    return leader.append(memoryview(batch), acks=acks)


def cut_off(brokers, *node_ids, **fields):
    """Begin a leader epoch of broker 1 that these followers do not learn of."""
    for node_id in node_ids:
        brokers.cluster.nodes[node_id].metadata.deaf = True
    brokers.change(leader_epoch=brokers.partition(1).leader_epoch + 1, **fields)


async def written(leader):
    await wait_written(leader, leader.log_end_offset, leader.leader_epoch)


async def fail_over(brokers):
    """Wait until broker 1 resigns, and then act as the controller."""
    states = brokers.cluster.nodes[1].manager.replica_states
    await async_wait_until(lambda: states() == {(TOPIC_ID, 0): ReplicaState.DAMAGED})
    leader_epoch = brokers.partition(1).leader_epoch + 1
    brokers.change(leader_id=2, leader_epoch=leader_epoch, isr=(2,), elr=(), offline_replicas=(1,))
    await async_wait_until(lambda: not states())
    brokers.change(offline_replicas=())
    await async_wait_until(lambda: 1 in brokers.cluster.isr)


def segment_bytes(log):
    return b"".join(path.read_bytes() for path in sorted(Path(log.folder).glob("*.log")))


def kept(brokers):
    """The content of broker 1's `.cut` files, by their first offsets."""
    paths = [*Path(brokers.log(1).folder).glob("*.cut")]
    assert {one.path for one in brokers.log(1).cut_files} == {*map(str, paths)}
    return {int(path.stem.split("-")[1]): path.read_bytes() for path in paths}


@pytest.mark.parametrize(
    ("damaged", "first_offsets"),
    [((2,), [2, 3, 4]), ((3,), [3, 4]), ((5,), [5]), ((2, 3, 5), [2, 4, 5])],
    ids=["first", "end of a segment", "last", "several"],
)
@in_loop
async def test_a_producer_continues_without_gaps_or_duplicates(tmp_path, damaged, first_offsets):
    async with brokers_of(tmp_path, (1, 2), batches=1) as brokers:
        leader, log = brokers.partition(1), brokers.log(1)
        cut_off(brokers, 2)
        for sequence in range(4):
            send(leader, sequence)
            if sequence == 1:
                log.seal(log.active_segment)
        committed = leader.wait_committed(6, leader.leader_epoch)
        await written(leader)
        brokers.flip(1, *damaged)
        stored = segment_bytes(log)
        await brokers.notice(1)
        brokers.cluster.nodes[2].metadata.hear()
        await fail_over(brokers)
        assert committed.exception().code is ErrorCode.KAFKA_STORAGE_ERROR
        files = kept(brokers)
        assert sorted(files) == first_offsets
        assert brokers.content(2) + b"".join(map(files.get, first_offsets)) == stored

        successor = brokers.partition(2)
        retries = [send(successor, sequence) for sequence in range(4)]
        assert [one.base_offset for one in retries] == [2, 3, 4, 5]
        await successor.wait_committed(6, successor.leader_epoch)
        assert brokers.content(1) == brokers.content(2)
        assert not brokers.log(1).damage.ranges


@pytest.mark.parametrize("is_far", [False, True], ids=["near", "on the catch-up stream"])
@in_loop
async def test_an_eligible_replica_first_receives_the_records_before_the_damage(
    tmp_path, monkeypatch, is_far
):
    if is_far:
        monkeypatch.setattr(subscription, "FAR_BEHIND_BYTES", 0)
        monkeypatch.setattr(subscription, "CAUGHT_UP_BYTES", 0)
    async with brokers_of(tmp_path, (1, 2), batches=1, configs=MIN_ISR) as brokers:
        cut_off(brokers, 2, isr=(1,), elr=(2,))
        for number in range(4):
            await produce(brokers.partition(1), b"%d" % number, acks=1)
            brokers.log(1).seal(brokers.log(1).active_segment)
        brokers.flip(1, 4)
        await brokers.notice(1)
        brokers.cluster.nodes[2].metadata.hear()
        await fail_over(brokers)
        assert brokers.offsets(1) == brokers.offsets(2) == [0, 1, 2, 3]
        assert sorted(kept(brokers)) == [4, 5]


@pytest.mark.parametrize("cause", ["no room", "an error"])
@in_loop
async def test_a_copy_that_fails_does_not_keep_the_replica_from_following(
    tmp_path, monkeypatch, caplog, cause
):
    def fail(*_):
        raise OSError(errno.EDQUOT, "quota")

    async with brokers_of(tmp_path, (1, 2), batches=1) as brokers:
        cut_off(brokers, 2)
        await produce(brokers.partition(1), b"damaged", acks=1)
        brokers.flip(1, 2)
        if cause == "no room":
            brokers.log(1).directory.free_space.left = 10
        else:
            monkeypatch.setattr(RemovedBytesSaver, "copy", fail)
        brokers.cluster.nodes[2].metadata.hear()
        await fail_over(brokers)
        assert not kept(brokers)
        assert "the records from offset 2 on are not kept" in caplog.text
        log = brokers.log(1)
        (problem,) = log.directory.losses.problems(1, log.clock.now_ms())
        assert problem.is_warning
        assert "the records from offset 2 on are not kept" in problem.cause
        assert not [*log.directory.losses.problems(1, log.clock.now_ms() + REPORT_DURATION_MS)]


@in_loop
async def test_a_truncation_without_damage_keeps_nothing(tmp_path):
    async with brokers_of(tmp_path, (1, 2), batches=2) as brokers:
        brokers.absent.add(2)
        brokers.flip(1, 2)
        await brokers.notice(1)
        cut_off(brokers, 2)
        await produce(brokers.partition(1), b"intact", acks=1)
        brokers.cluster.elect(2)
        brokers.cluster.nodes[2].metadata.hear()
        await async_wait_until(lambda: brokers.log(1).log_end_offset == 4)
        assert not kept(brokers)


@pytest.mark.parametrize(
    ("isr", "elr", "position", "wait_ms", "action"),
    [
        ((1, 2), (), 4, NEVER_MS, Action.RESIGN),
        ((1,), (2,), 4, NEVER_MS, Action.RESIGN),
        ((1,), (2,), 5, NEVER_MS, Action.RESIGN),
        ((1,), (2,), 3, 0, Action.WAIT),
        ((1,), (2,), 6, NEVER_MS, Action.SEND_PLACEHOLDER),
        ((1,), (3,), 4, NEVER_MS, Action.WAIT),
        ((1, 3), (), 4, NEVER_MS, Action.WAIT),
        ((1,), (3,), 4, 0, Action.SEND_PLACEHOLDER),
        ((1,), (), 4, NEVER_MS, Action.SEND_PLACEHOLDER),
    ],
    ids=[
        *("in sync", "eligible", "inside", "on its way", "beyond"),
        *("absent", "absent from the ISR", "absent for long", "nobody else is eligible"),
    ],
)
@in_loop
async def test_a_leader_resigns_only_if_an_eligible_replica_lacks_the_records(
    tmp_path, monkeypatch, isr, elr, position, wait_ms, action
):
    monkeypatch.setattr(log_damage, "READER_WAIT_MS", NEVER_MS)
    monkeypatch.setattr(uncommitted_damage, "ELIGIBLE_WAIT_MS", wait_ms)
    async with brokers_of(tmp_path, (1, 2), batches=2) as brokers:
        leader, cluster = brokers.partition(1), brokers.cluster
        cut_off(brokers, 2)
        await produce(leader, b"uncommitted", b"damaged", acks=1)
        await produce(leader, b"intact", acks=1)
        brokers.flip(1, 4)
        await brokers.notice(1)
        cluster.nodes[2].metadata.hear()
        await async_wait_until(lambda: leader.machine.followers[2].log_end_offset == 4)
        cluster.nodes[1].metadata.deaf = True
        found, known = brokers.log(1).damage.at(4), cluster.state.partition(TOPIC_ID, 0)
        cluster.change(replace(known, isr=isr, elr=elr))
        (follower,) = leader.feed.subscriptions
        follower.position, follower.in_flight_bytes = position, 1
        assert decide_damaged_range_action(leader, found, cluster.state) is not Action.RESIGN
        follower.in_flight_bytes = 0
        assert decide_damaged_range_action(leader, found, cluster.state) is action
        committed = replace(found, base_offset=2, end_offset=4)
        assert (
            decide_damaged_range_action(leader, committed, cluster.state) is Action.SEND_PLACEHOLDER
        )
        broker = cluster.state.brokers[2]
        for other in (replace(broker, fenced=True), replace(broker, broker_epoch=99)):
            cluster.publish(other)
            assert decide_damaged_range_action(leader, found, cluster.state) is not Action.RESIGN
        cluster.publish(broker)
        brokers.change()  # the leader has not applied this one
        assert decide_damaged_range_action(leader, found, cluster.state) is Action.WAIT


@in_loop
async def test_without_an_eligible_replica_a_retry_repairs_the_batch(tmp_path):
    async with brokers_of(tmp_path, (1, 2), batches=1) as brokers:
        leader = brokers.partition(1)
        cut_off(brokers, 2, isr=(1,))
        send(leader, 0)
        await produce(leader, b"later", b"records", acks=1)
        brokers.flip(1, 2)
        brokers.cluster.nodes[2].metadata.hear()
        await async_wait_until(lambda: 2 in brokers.cluster.isr)
        with pytest.raises(ProtocolError, match="being repaired"):
            send(leader, 0)
        await brokers.repaired(1, 2)
        assert send(leader, 0).duplicate
        assert brokers.offsets(2) == [0, 1, 2, 3, 4]


@in_loop
async def test_a_producer_that_waits_at_a_placeholder_is_not_acknowledged(tmp_path, monkeypatch):
    monkeypatch.setattr(uncommitted_damage, "ELIGIBLE_WAIT_MS", 0)
    async with brokers_of(tmp_path, batches=1) as brokers:
        leader = brokers.partition(1)
        cut_off(brokers, 2, 3, isr=(1, 3))
        send(leader, 0)
        committed = leader.wait_committed(3, leader.leader_epoch)
        await written(leader)
        brokers.flip(1, 2)
        brokers.cluster.nodes[2].metadata.hear()
        await async_wait_until(committed.done)
        assert committed.exception().code is ErrorCode.KAFKA_STORAGE_ERROR
        assert leader.is_leader


@pytest.mark.parametrize(
    ("unreplayed", "sequence", "code"),
    [
        pytest.param(2, 0, ErrorCode.KAFKA_STORAGE_ERROR, id="uncommitted"),
        pytest.param(1, 0, ErrorCode.KAFKA_STORAGE_ERROR, id="committed without a response"),
        pytest.param(1, 9, ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER, id="a gap is no retry"),
    ],
)
@in_loop
async def test_the_retry_of_a_batch_that_recovery_could_not_read_is_not_fatal(
    tmp_path, unreplayed, sequence, code
):
    async with brokers_of(tmp_path, (1, 2), batches=1) as brokers:
        leader = brokers.partition(1)
        cut_off(brokers, 2)
        await produce(leader, b"stands for sequence 0", acks=1)
        send(leader, 1)
        brokers.log(1).damage.unreplayed.append(UnreplayedRange(unreplayed, unreplayed + 1, None))
        with pytest.raises(ProtocolError) as refusal:
            send(leader, sequence)
        assert refusal.value.code is code


async def append_unreplayed(leader):
    """Append a batch that the log's producers lack, as after a start that could not read it."""
    await produce(leader, b"stands for the next sequence")
    end_offset = leader.log_end_offset
    leader.usable_log.damage.unreplayed.append(UnreplayedRange(end_offset - 1, end_offset, None))


@pytest.mark.parametrize("sequence", [0, 1], ids=["unknown producer", "known producer"])
@in_loop
async def test_a_batch_that_may_be_the_unread_one_waits_for_a_limited_time(tmp_path, sequence):
    async with brokers_of(tmp_path, (1, 2), batches=1) as brokers:
        leader = brokers.partition(1)
        for earlier in range(sequence):
            send(leader, earlier)
        await append_unreplayed(leader)
        clock = brokers.log(1).damage.clock = ManualClock()
        clock.advance(NEVER_MS)  # the other replica may have been down for long

        for wait_ms in (log_damage.OLD_BATCH_REPAIR_WAIT_MS - 1, 1):
            with pytest.raises(ProtocolError, match="being repaired"):
                send(leader, sequence)
            assert all(send(leader, earlier).duplicate for earlier in range(sequence))
            await produce(leader, b"without idempotence")
            clock.advance(wait_ms)
        assert not send(leader, sequence).duplicate


@in_loop
async def test_no_producer_waits_for_the_only_replica(tmp_path):
    async with brokers_of(tmp_path, (1,), batches=1) as brokers:
        leader = brokers.partition(1)
        await append_unreplayed(leader)
        assert not send(leader, 0).duplicate


@in_loop
async def test_a_retry_is_not_appended_again_if_the_repair_is_late(tmp_path, monkeypatch):
    monkeypatch.setattr(log_damage, "PRODUCER_WAIT_MS", 0)
    async with brokers_of(tmp_path, (1, 2), batches=1) as brokers:
        leader = brokers.partition(1)
        await append_unreplayed(leader)
        end_offset = leader.log_end_offset
        with contextlib.suppress(ProtocolError):
            send(leader, 0)
        appended = leader.log_end_offset - end_offset
    assert appended == 0


@pytest.mark.parametrize("cause", ["it is newer", "it has more records"])
@in_loop
async def test_a_batch_that_cannot_be_the_unread_one_does_not_wait(tmp_path, cause):
    async with brokers_of(tmp_path, (1, 2), batches=1) as brokers:
        leader, damage = brokers.partition(1), brokers.log(1).damage
        await append_unreplayed(leader)
        if cause == "it is newer":
            assert not send(leader, 0, timestamp_ms=damage.clock.timestamp_ms() + 1).duplicate
        else:
            assert not send(leader, 0, count=2).duplicate


@pytest.mark.parametrize(
    ("lead_ms", "producer_id"), [(60_000, 7), (1, DERIVED_ID_MIN)], ids=["clock ahead", "HTTP"]
)
@in_loop
async def test_a_batch_of_unknown_age_waits_for_a_short_time(tmp_path, lead_ms, producer_id):
    async with brokers_of(tmp_path, (1, 2), batches=1) as brokers:
        leader, damage = brokers.partition(1), brokers.log(1).damage
        await append_unreplayed(leader)
        fields = {"timestamp_ms": damage.clock.timestamp_ms() + lead_ms, "producer_id": producer_id}
        clock = damage.clock = ManualClock(timestamp_ms=damage.clock.timestamp_ms())
        with pytest.raises(ProtocolError, match="being repaired"):
            send(leader, 0, **fields)
        clock.advance(log_damage.PRODUCER_WAIT_MS)
        assert not send(leader, 0, **fields).duplicate
