"""A damaged range is repaired from whichever replicas have the same records intact."""

import asyncio
import random
from dataclasses import replace
from functools import partialmethod

import pytest

from broker.control.requests import ReplicaState
from broker.generated.repair_pb2 import Copy
from broker.repair import attempt, log_source, repairer, sources
from broker.repair.status import RangeState
from storage.config import LogConfig
from storage.damage import log_damage as damage
from storage.manager.manager import LogManager
from tests.support.broker.replication_harness import TOPIC_ID, produce
from tests.support.in_loop import in_loop
from tests.support.storage.rot import FIELDS, batches, flip
from tests.support.waiting import async_wait_until
from tests.unit.broker.repair.repairing_brokers import brokers_of

NEVER_MS = 10**9


@pytest.mark.parametrize("seed", range(8))
@in_loop
async def test_replicas_become_whole_if_each_batch_is_intact_somewhere(tmp_path, monkeypatch, seed):
    rng = random.Random(seed)
    monkeypatch.setattr(log_source, "PIECE_BYTES", rng.choice([1, 400, 1 << 20]))
    monkeypatch.setattr(attempt, "WRITE_BYTES_MAX", rng.choice([1, 1 << 20]))
    async with brokers_of(tmp_path, batches=0) as brokers:
        for leader in (1, 2, 3, 1):
            brokers.cluster.elect(leader)
            for _ in range(2):
                await brokers.fill(2, leader)
                log = brokers.log(rng.choice((1, 2, 3)))
                log.seal(log.active_segment)
        whole = brokers.content(1)
        for offset in range(30, -1, -2):
            for node_id in rng.sample((1, 2, 3), rng.randint(0, 2)):
                brokers.flip(node_id, offset, field=rng.choice([*FIELDS]))
        await brokers.repaired(1, 2, 3)
        assert [brokers.content(node_id) for node_id in (1, 2, 3)] == [whole] * 3
        await brokers.fill(1)
        assert brokers.cluster.isr == (1, 2, 3)


@in_loop
async def test_a_source_that_hangs_delays_nothing(tmp_path, monkeypatch):
    monkeypatch.setattr(sources, "REPLICA_TIMEOUT_MS", NEVER_MS)
    async with brokers_of(tmp_path) as brokers:
        brokers.hanging.add(2)
        brokers.flip(1, 18)
        await brokers.repaired(1)
        assert brokers.content(1) == brokers.content(3)
        (counts,) = brokers.repair[1].counts.values()
        assert (counts.repaired, counts.given_up) == (1, 0)


@pytest.mark.parametrize("byte", [7, 15, 70], ids=["offset", "epoch", "record"])
@in_loop
async def test_a_wrong_copy_is_refused_and_another_source_is_used(tmp_path, byte):
    def spoil(response):
        copy = Copy.FromString(response)
        data = bytearray(copy.batches)
        data[byte] ^= 1
        copy.batches = bytes(data)
        return copy.SerializeToString()

    async with brokers_of(tmp_path) as brokers:
        brokers.change_response[2] = spoil
        brokers.absent.add(3)
        brokers.flip(1, 4)
        assert (await brokers.stuck(1)).state is RangeState.WAITING
        brokers.absent.clear()
        await brokers.repaired(1)
        assert brokers.content(1) == brokers.content(3)


@in_loop
async def test_a_broker_that_returns_is_asked_at_once(tmp_path, monkeypatch):
    monkeypatch.setattr(repairer, "PAUSE_MS_MIN", NEVER_MS)
    monkeypatch.setattr(repairer, "PAUSE_MS_MAX", NEVER_MS)
    async with brokers_of(tmp_path) as brokers:
        brokers.absent.add(3)
        brokers.flip(1, 4)
        brokers.flip(2, 4)
        status = await brokers.stuck(1)
        await brokers.stuck(2)
        assert (status.base_offset, status.end_offset, status.absent) == (4, 6, (3,))
        assert status.reason == "broker 2 has the same damage, broker 3 does not respond"
        brokers.absent.clear()
        brokers.cluster.publish(replace(brokers.cluster.state.brokers[3], rack="back"))
        await brokers.repaired(1, 2)


@in_loop
async def test_a_replica_outside_the_isr_is_a_source_only_for_the_common_history(tmp_path):
    async with brokers_of(tmp_path, (1, 2), batches=2) as brokers:
        brokers.cluster.nodes[1].metadata.deaf = True
        brokers.cluster.elect(2, isr=(2,))
        await produce(brokers.partition(1), b"old", acks=1)
        await produce(brokers.partition(2), b"new", acks=1)
        brokers.flip(2, 2, 4)
        status = await brokers.stuck(2)
        assert (status.base_offset, status.end_offset, status.state) == (4, 5, RangeState.NO_COPY)
        assert status.reason == "broker 1 has other records there"


@pytest.mark.parametrize("node_ids", [(1, 2), (2,)])
@in_loop
async def test_a_batch_with_the_log_start_inside_is_repaired(tmp_path, node_ids):
    async with brokers_of(tmp_path, (1, 2), configs={"retention.ms": "-1"}) as brokers:
        for node_id in node_ids:
            brokers.log(node_id).advance_log_start(5)
        whole = brokers.content(1)
        brokers.flip(1, 4)
        await brokers.repaired(1)
        assert brokers.content(1) == whole


@in_loop
async def test_damage_below_the_log_start_needs_no_copy(tmp_path):
    async with brokers_of(tmp_path, (1,)) as brokers:
        brokers.flip(1, 4)
        await brokers.stuck(1)
        brokers.log(1).advance_log_start(8)
        await brokers.repaired(1)
        assert brokers.offsets(1) == [*range(8, 20)]


@in_loop
async def test_a_less_compacted_copy_counts_only_if_it_is_provably_the_same(tmp_path, monkeypatch):
    """The segments are old ones, without the block checksums that would prove any copy."""
    enable = partialmethod(LogManager.enable_manifests, with_blocks=False)
    monkeypatch.setattr(LogManager, "enable_manifests", enable)
    async with brokers_of(tmp_path, (1, 2)) as brokers:
        brokers.log(1).rewrites.note_clean_offset(12)
        brokers.flip(1, 4)
        brokers.flip(1, 8, field="crc")
        await brokers.repaired(1)
        path, position, size, _ = [*batches(brokers.log(1).folder)][2]
        with path.open("r+b") as file:
            file.seek(position)
            file.write(bytes(size))
        assert "compacted differently" in (await brokers.stuck(1)).reason
        brokers.log(2).rewrites.note_clean_offset(12)
        await brokers.repaired(1)
        assert brokers.content(1) == brokers.content(2)


@pytest.mark.parametrize("piece_bytes", [1, 1 << 20])
@in_loop
async def test_batches_that_compaction_removed_do_not_return(tmp_path, monkeypatch, piece_bytes):
    monkeypatch.setattr(log_source, "PIECE_BYTES", piece_bytes)
    async with brokers_of(tmp_path, (1, 2)) as brokers:
        brokers.cluster.elect(None)
        whole, log = brokers.content(1), brokers.log(2)
        size = len(whole) // 10
        compacted = b"".join(whole[number * size :][:size] for number in (0, 4, 8, 9))
        log.configure(LogConfig.from_topic_configs({"cleanup.policy": "compact"}))
        log.reset_to(0)
        log.append_as_follower(memoryview(compacted))
        await asyncio.to_thread(log.flush)
        log.rewrites.note_clean_offset(20)
        brokers.flip(2, 8)
        await brokers.repaired(2)
        assert brokers.content(2) == compacted


@pytest.mark.parametrize("field", ["last_offset_delta", "base_offset"])
@in_loop
async def test_a_wrong_header_does_not_turn_records_into_a_gap(tmp_path, field):
    async with brokers_of(tmp_path, configs={"retention.ms": "-1"}) as brokers:
        log = brokers.log(1)
        log.configure(LogConfig.from_topic_configs({"cleanup.policy": "compact"}))
        brokers.absent.add(3)
        brokers.flip(2, 4)
        if field == "base_offset":
            brokers.flip(1, 4)
            flip(log.folder, 4, field, bit=3)
        else:
            log.advance_log_start(5)
            brokers.flip(1, 4, field=field)
        await brokers.notice(1)
        await brokers.repair[1].give_up(log.topic, 0, 5, force=True, is_trial=True)
        brokers.absent.clear()
        await brokers.repaired(1)
        assert 5 in brokers.offsets(1)


@in_loop
async def test_a_new_follower_joins_without_a_range_and_receives_it_later(tmp_path, monkeypatch):
    monkeypatch.setattr(damage, "READER_WAIT_MS", 0)
    async with brokers_of(tmp_path, (1, 2)) as brokers:
        brokers.absent.add(2)
        brokers.flip(1, 4)
        brokers.change(replicas=(1, 2, 3))
        await async_wait_until(lambda: 3 in brokers.cluster.isr)
        await brokers.fill(1)
        status = await brokers.stuck(3)
        assert (status.base_offset, status.end_offset) == (4, 6)
        brokers.absent.clear()
        await brokers.repaired(1, 3)
        assert brokers.content(1) == brokers.content(2) == brokers.content(3)


@in_loop
async def test_a_log_is_replaced_if_the_repaired_segment_would_be_too_large(tmp_path, monkeypatch):
    monkeypatch.setattr("storage.repair.ranges.RELATIVE_OFFSET_MAX", 10)
    monkeypatch.setattr(repairer, "PAUSE_MS_MAX", 2 * repairer.PAUSE_MS_MIN)
    async with brokers_of(tmp_path, (1, 2)) as brokers:
        states = brokers.cluster.nodes[2].manager.replica_states
        brokers.flip(2, 4)
        await brokers.notice(2)
        await async_wait_until(lambda: states() == {(TOPIC_ID, 0): ReplicaState.DAMAGED})


@in_loop
async def test_a_copy_is_dropped_if_the_log_was_truncated_meanwhile(tmp_path):
    async with brokers_of(tmp_path, (1, 2)) as brokers:
        brokers.cluster.elect(None)
        responded = asyncio.Event()

        def truncate(response):
            brokers.log(2).truncate_to(16)
            responded.set()
            return response

        brokers.change_response[1] = truncate
        brokers.flip(2, 18)
        await brokers.repaired(2)
        assert responded.is_set()
        assert brokers.offsets(2) == [*range(16)]
