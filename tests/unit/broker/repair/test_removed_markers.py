"""A source that is compacted further may lack a marker that the damaged log still needs."""

import asyncio
from types import SimpleNamespace

import pytest

from broker.generated.repair_pb2 import Request
from broker.repair.attempt import RepairAttempt
from broker.repair.log_source import read_copy
from broker.repair.sources import RepairSources
from broker.repair.status import RepairCounts
from tests.support.storage.disk import marker, read_all
from tests.unit.broker.replication.compacting_replicas import EXPIRY_MS, Replicas


async def repair_from(source, replica):
    async def call(_, request, on_transit):
        return (await read_copy(source.log, Request.FromString(request).read)).SerializeToString()

    log = replica.log
    sources = RepairSources(
        1, replica.host.compaction.metadata, SimpleNamespace(call=call), None, None
    )
    (damage,) = log.damage.ranges
    assert await RepairAttempt(sources, log, damage, RepairCounts()).run([2], (), None) is None
    await log.damage.settled()


@pytest.mark.parametrize("commits", [False, True])
def test_a_repair_leaves_no_transaction_without_its_marker(commits):
    replicas = Replicas()
    replicas.write(b"a", b"1", producer_id=7, sequence=0, transactional=True)
    replicas.append(marker(7, commit=commits))
    replicas.write(b"b", b"1")
    for node in (1, 2, 3):
        replicas.compact(node)
    log, source = replicas.of[1].log, replicas.of[2]
    for _ in range(4):
        replicas.pass_time(EXPIRY_MS)
        replicas.write(b"a", b"2")
        source.log.snapshots.expire_producers(source.host.clock.timestamp_ms(), 0)
        replicas.compact(2)
    assert not any(one.is_control for one in read_all(source.log))
    log.segments[0].file.pwrite(b"\xff", read_all(log)[0].size + 65)
    log.damage.suspect(0, 3)
    asyncio.run(repair_from(source, replicas.of[1]))
    replicas.disconnect(3)
    replicas.restart_without_checkpoints(3, loses_disk=True)
    replicas.check_all_have({b"a": b"2", b"b": b"1"})
    assert bool(replicas.of[3].log.aborted_transactions(0, 3)) is not commits
