"""A reassignment never deletes the only intact copy of a batch."""

from broker.repair import handover
from tests.support.in_loop import in_loop
from tests.support.waiting import async_wait_until
from tests.unit.broker.repair.repairing_brokers import brokers_of


@in_loop
async def test_the_leader_finds_and_repairs_its_damage_before_the_other_log_goes(tmp_path):
    async with brokers_of(tmp_path, (1, 2)) as brokers:
        whole = brokers.content(1)
        brokers.flip(1, 4, 18)
        brokers.change(replicas=(1,), isr=(1,), leader_epoch=1)
        await async_wait_until(lambda: not (tmp_path / "2" / "events-0").exists())
        assert brokers.content(1) == whole
        assert not [*tmp_path.glob("2/*-stray")]


@in_loop
async def test_the_log_is_set_aside_if_the_leader_does_not_confirm(tmp_path, monkeypatch):
    monkeypatch.setattr(handover, "STALLED_MS_MAX", 0)
    async with brokers_of(tmp_path, (1, 2)) as brokers:
        brokers.absent.add(1)
        brokers.change(replicas=(1,), isr=(1,), leader_epoch=1)
        await async_wait_until(lambda: [*tmp_path.glob("2/*-stray/*.log")])


@in_loop
async def test_a_replica_that_returns_meanwhile_keeps_its_log(tmp_path):
    async with brokers_of(tmp_path, (1, 2)) as brokers:
        whole = brokers.content(1)
        brokers.absent.add(1)
        brokers.flip(1, 4)
        brokers.change(replicas=(1,), isr=(1,), leader_epoch=1)
        brokers.change(replicas=(1, 2))
        await async_wait_until(lambda: 2 in brokers.cluster.isr)
        assert brokers.content(2) == whole


@in_loop
async def test_a_new_topic_can_take_the_name_meanwhile(tmp_path):
    async with brokers_of(tmp_path, (1, 2)) as brokers:
        brokers.absent.add(1)
        brokers.change(replicas=(1,), isr=(1,), leader_epoch=1)
        brokers.cluster.delete_topic()
        await brokers.cluster.create_topic((2,), topic_id=b"n" * 16)
        await async_wait_until(lambda: brokers.cluster.nodes[2].manager.partitions)
        assert brokers.log(2).log_end_offset == 0
