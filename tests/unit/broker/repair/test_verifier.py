"""A verifier releases a replica only if that has nothing which its own log lacks."""

import asyncio
import errno

import pytest

from broker.repair import verifier
from controller.metadata.state import TOPIC, ConfigsChanged
from tests.support.broker.replication_harness import TOPIC_ID
from tests.support.in_loop import in_loop
from tests.support.waiting import async_wait_until
from tests.unit.broker.repair.repairing_brokers import brokers_of


async def needed_by(brokers, node_id):
    entries = brokers.repair[node_id].needed.values()
    await async_wait_until(lambda: any(needed.replicas or needed.failure for needed in entries))
    (needed,) = entries
    assert not brokers.released
    return [*needed.replicas], needed.base_offset, needed.end_offset


@pytest.mark.parametrize("adding", [(), (1,), (2,)], ids=["lower factor", "move", "cancellation"])
@in_loop
async def test_damage_that_nobody_has_read_is_repaired_and_synced_first(tmp_path, adding):
    async with brokers_of(tmp_path, (1, 2)) as brokers:
        whole = brokers.content(1)
        brokers.flip(1, 4, 18)
        brokers.change(adding_replicas=adding, removing_replicas=(2,))
        await async_wait_until(lambda: brokers.released == {2})
        assert (brokers.content(1), brokers.log(1).recovery_point) == (whole, 20)


@in_loop
async def test_an_absent_replica_is_needed_until_the_damage_is_repaired(tmp_path):
    async with brokers_of(tmp_path, (1, 2)) as brokers:
        whole = brokers.content(1)
        brokers.flip(1, 4)
        brokers.absent.add(2)
        brokers.change(removing_replicas=(2,))
        assert await needed_by(brokers, 1) == ([2], 4, 6)
        brokers.absent.clear()
        await async_wait_until(lambda: brokers.released == {2})
        assert (brokers.content(1), brokers.repair[1].needed) == (whole, {})


@in_loop
async def test_an_intact_log_is_synced_and_releases_an_absent_replica(tmp_path):
    async with brokers_of(tmp_path, (1, 2)) as brokers:
        brokers.absent.add(2)
        brokers.change(removing_replicas=(2,))
        await async_wait_until(lambda: brokers.released == {2})
        assert brokers.log(1).recovery_point == 20


@in_loop
async def test_a_replica_that_lacks_the_records_too_is_released(tmp_path):
    async with brokers_of(tmp_path, (1, 2)) as brokers:
        brokers.flip(1, 4)
        brokers.flip(2, 4, 10)
        brokers.change(removing_replicas=(2,))
        await async_wait_until(lambda: brokers.released == {2})
        assert [one.base_offset for one in brokers.log(1).damage.ranges] == [4]


@in_loop
async def test_a_replica_is_needed_for_first_records_whose_deletion_is_not_recorded(tmp_path):
    async with brokers_of(tmp_path, (1, 2)) as brokers:
        brokers.log(1).raise_log_start(6, deleted_below=0)
        brokers.change(removing_replicas=(2,))
        assert await needed_by(brokers, 1) == ([2], 0, 6)
        brokers.log(1).raise_log_start(6, deleted_below=6)
        await async_wait_until(lambda: brokers.released == {2})


@in_loop
async def test_the_log_is_read_again_after_a_move_was_blocked(tmp_path):
    async with brokers_of(tmp_path, (1, 2), configs={"retention.ms": "-1"}) as brokers:
        brokers.log(1).raise_log_start(6, deleted_below=0)
        whole = brokers.content(1)
        brokers.change(removing_replicas=(2,))
        await needed_by(brokers, 1)
        brokers.flip(1, 14)
        brokers.log(1).raise_log_start(6, deleted_below=6)
        await async_wait_until(lambda: brokers.released == {2})
        assert brokers.content(1) == whole


@in_loop
async def test_the_offsets_at_risk_span_all_damaged_ranges(tmp_path):
    async with brokers_of(tmp_path, (1, 2)) as brokers:
        brokers.flip(1, 4, 14)
        brokers.absent.add(2)
        brokers.change(removing_replicas=(2,))
        assert await needed_by(brokers, 1) == ([2], 4, 16)


@in_loop
async def test_the_log_is_read_again_when_another_replica_is_to_leave(tmp_path):
    async with brokers_of(tmp_path) as brokers:
        whole = brokers.content(1)
        brokers.change(removing_replicas=(2,))
        await async_wait_until(lambda: 2 in brokers.released)
        brokers.flip(1, 4)
        brokers.change(removing_replicas=(2, 3))
        await async_wait_until(lambda: 3 in brokers.released)
        assert brokers.content(1) == whole


@pytest.mark.parametrize("fault", ["first removed", "last replaced", "identity removed"])
@in_loop
async def test_files_that_somebody_has_removed_while_they_are_open_return_first(tmp_path, fault):
    async with brokers_of(tmp_path, (1, 2)) as brokers:
        log, folder = brokers.log(1), tmp_path / "1" / "events-0"
        log.seal(log.active_segment)
        await brokers.fill(3)
        await asyncio.to_thread(log.flush)
        whole = brokers.content(1)
        first, last = sorted(folder.glob("*.log"))
        if fault == "first removed":
            first.unlink()
        elif fault == "last replaced":
            (tmp_path / "short").write_bytes(last.read_bytes()[:200])
            (tmp_path / "short").replace(last)
        else:
            (folder / "manifest").unlink()
            (folder / "partition.metadata").unlink()
        brokers.change(removing_replicas=(2,))
        await async_wait_until(lambda: brokers.released == {2})
        assert first.read_bytes() + last.read_bytes() == whole
        assert (folder / "manifest").exists()


@in_loop
async def test_a_proof_that_keeps_failing_is_reported_until_it_succeeds(tmp_path, monkeypatch):
    def fail(*_):
        raise OSError(errno.EACCES, "Permission denied")

    monkeypatch.setattr(verifier, "PAUSE_MS_MIN", 1)
    async with brokers_of(tmp_path, (1, 2)) as brokers:
        with monkeypatch.context() as patch:
            patch.setattr(verifier, "has_all_files", fail)
            brokers.change(removing_replicas=(2,))
            await needed_by(brokers, 1)
            needed = brokers.repair[1].needed[TOPIC_ID, 0]
            await async_wait_until(lambda: "Permission denied" in needed.failure)
            assert (needed.replicas, needed.checked_offset, brokers.released) == ([], 20, set())
        await async_wait_until(lambda: brokers.released == {2})
        assert not brokers.repair[1].needed


@in_loop
async def test_a_proof_begins_when_a_setting_lets_a_replica_leave(tmp_path):
    async with brokers_of(tmp_path) as brokers:
        name = brokers.cluster.state.topics[TOPIC_ID].name
        lower = ConfigsChanged(TOPIC, name, {"min.insync.replicas": "1"})
        higher = ConfigsChanged(TOPIC, name, {"min.insync.replicas": "2"})
        brokers.cluster.publish(higher)
        brokers.absent.add(2)
        brokers.change(removing_replicas=(3,), isr=(1, 3), offline_replicas=(2,))
        await async_wait_until(lambda: brokers.repair[1]._verifier._moving)
        assert not brokers.repair[1]._verifier._watched
        brokers.cluster.publish(lower)
        await async_wait_until(lambda: brokers.released == {3})
