"""Only offsets without any intact copy are given up, and all replicas then agree."""

import pytest

from broker.repair.status import RangeState
from broker.replication.interfaces import TransactionMarker
from ottla.core.errors import ProtocolError
from ottla.record.build import build_batch
from storage.damage import log_damage as damage
from tests.support.broker.replication_harness import TOPIC
from tests.support.in_loop import in_loop
from tests.support.waiting import async_wait_until
from tests.unit.broker.repair.repairing_brokers import brokers_of

WITHOUT_4_AND_5 = [*range(4), *range(6, 20)]


@in_loop
async def test_only_the_part_without_a_copy_is_given_up_on_all_replicas(tmp_path):
    async with brokers_of(tmp_path) as brokers:
        brokers.flip(1, 2, 4, 6)
        brokers.flip(2, 2, 4)
        brokers.flip(3, 4, 6)
        assert (await brokers.stuck(1)).state is RangeState.NO_COPY
        assert await brokers.repair[1].give_up(TOPIC, 0, 5, is_trial=True) == [range(4, 6)]
        assert brokers.repair[1].ranges()
        assert await brokers.repair[1].give_up(TOPIC, 0, 5) == [range(4, 6)]
        assert not any(brokers.log(node_id).damage.at(4) for node_id in (1, 2, 3))
        await brokers.repaired(1, 2, 3)
        assert brokers.content(1) == brokers.content(2) == brokers.content(3)
        assert brokers.offsets(1) == WITHOUT_4_AND_5
        assert len([*tmp_path.glob("*/events-0/*.given-up")]) == 3


@in_loop
async def test_a_range_with_a_copy_is_repaired_instead(tmp_path):
    async with brokers_of(tmp_path, (1, 2)) as brokers:
        brokers.absent.add(2)
        brokers.flip(1, 4)
        await brokers.stuck(1)
        with pytest.raises(ProtocolError, match="broker 2 does not respond.*--force"):
            await brokers.repair[1].give_up(TOPIC, 0, 4)
        brokers.absent.clear()
        assert await brokers.repair[1].give_up(TOPIC, 0, 4, force=True) == []
        assert brokers.offsets(1) == [*range(20)]


@pytest.mark.parametrize("is_intact", [True, False])
@in_loop
async def test_empty_batches_are_copied_only_if_no_source_has_the_records(tmp_path, is_intact):
    async with brokers_of(tmp_path) as brokers:
        brokers.absent |= {2, 3}
        for node_id in (1, 2) if is_intact else (1, 2, 3):
            brokers.flip(node_id, 4)
        await brokers.stuck(1)
        assert await brokers.repair[1].give_up(TOPIC, 0, 4, force=True) == [range(4, 6)]
        status = await brokers.stuck(2)
        assert status.reason == "broker 1 has given them up, broker 3 does not respond"
        brokers.absent.clear()
        await brokers.repaired(2, 3)
        expected = [*range(20)] if is_intact else WITHOUT_4_AND_5
        assert brokers.offsets(2) == brokers.offsets(3) == expected


@pytest.mark.parametrize("is_commit", [True, False])
@in_loop
async def test_a_lost_marker_keeps_its_outcome_on_a_new_replica(tmp_path, monkeypatch, is_commit):
    monkeypatch.setattr(damage, "READER_WAIT_MS", 0)
    async with brokers_of(tmp_path, (1,), batches=1) as brokers:
        records = [(None, b"value", (), 1_700_000_000_000)]
        batch = build_batch(
            records, producer_id=7, producer_epoch=0, base_sequence=0, transactional=True
        )
        brokers.partition(1).append(memoryview(batch), acks=-1)
        brokers.partition(1).append_marker(TransactionMarker(7, 0, 0, is_commit))
        await brokers.fill(1)
        brokers.flip(1, 3)
        brokers.change(replicas=(1, 2))
        await async_wait_until(lambda: 2 in brokers.cluster.isr)
        assert await brokers.repair[2].give_up(TOPIC, 0, 3) == [range(3, 4)]
        await brokers.repaired(1, 2)
        assert brokers.content(1) == brokers.content(2)
        for log in (brokers.log(1), brokers.log(2)):
            assert log.producers.first_open_txn_offset() is None
            assert len(log.aborted_transactions(0, 6)) == (not is_commit)
