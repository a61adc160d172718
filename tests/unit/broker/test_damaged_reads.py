"""No reader of a replica uses a damaged batch, and each continues after the repair."""

import asyncio
import contextlib
from itertools import count
from types import SimpleNamespace

import pytest

from broker.api.handlers import fetch
from broker.archive.uploads import uploader
from broker.coordinators.runtime import loading
from broker.coordinators.runtime.runtime import CONCURRENT_LOADS_MAX, CoordinatorRuntime
from broker.generated import archiving_pb2 as pb
from broker.replication.leader.cold_reads import ThreadedSliceReader
from broker.shares.delivery import reading
from ottla.core.errors import ErrorCode
from ottla.record.build import build_batch
from storage.archive.manifests import read_bytes_at_location
from storage.damage.log_damage import READER_WAIT_MS
from storage.failing_work import REPORT_AFTER_FIRST_FAILURE_MS
from storage.generated.archive_pb2 import Partition as Archived
from storage.segments.slices import SKIP_CRC_AFTER_APPEND_MS, LogSlice
from tests.support.archive.tiered_broker import TieredBroker, settled, write
from tests.support.broker.damaged_replica import DamagedBatchOf
from tests.support.coordinators.counting_machine import CountingMachine
from tests.support.in_loop import in_loop, turns
from tests.support.shares.share_broker import ShareBroker, Worker, acquired
from tests.support.storage.rot import FIELDS
from tests.support.waiting import async_wait_until

each_field = pytest.mark.parametrize("field", FIELDS)


def filled(partitions=1, size=100):
    """A broker, its logs with ten batches each, and the bytes of those batches."""
    broker = TieredBroker()
    replicas = [broker.partition({}, index) for index in range(partitions)]
    for replica in replicas:
        write(replica, 10, size=size)
    logs = [replica.log for replica in replicas]
    return broker, logs, [logs[0].read(n, 1, end_offset=10).read() for n in range(10)]


def sent(data):
    records = data.records
    if isinstance(records, LogSlice):
        return records.file.pread(records.size, records.position)
    return bytes(records)


@each_field
@pytest.mark.parametrize(("offset", "size"), [(4, 100), (9, 100), (7, 30_000)])
@in_loop
async def test_a_fetch_returns_the_records_before_damage_and_then_waits(field, offset, size):
    broker, (log,), batches = filled(size=size)
    damage = DamagedBatchOf(log, offset, field)
    assert sent(await broker.fetch(0)) == b"".join(batches[:offset])
    waiting = asyncio.ensure_future(broker.fetch(offset))
    await turns()
    assert not waiting.done()
    await damage.repair()
    assert sent(await waiting) == b"".join(batches[offset:])


@in_loop
async def test_lasting_damage_fails_one_partition_and_does_not_end_the_wait():
    broker, logs, batches = filled(2)
    damage = DamagedBatchOf(logs[0], 4)
    first, other = (await settled(broker.begin_fetch(4, 0))).responses[0].partitions
    assert (first.error_code, sent(first), sent(other)) == (0, b"", b"".join(batches))
    await damage.found()
    broker.host.clock.advance(READER_WAIT_MS)
    waiting = broker.begin_fetch(4, max_wait_ms=20)
    assert isinstance(waiting, asyncio.Future)
    assert (await waiting).responses[0].partitions[0].error_code == ErrorCode.REPLICA_NOT_AVAILABLE
    assert sent(await broker.fetch(5)) == b"".join(batches[5:])


@pytest.mark.parametrize("version", [0, 3])
@in_loop
async def test_damage_receives_no_new_checksum_in_an_old_format(version):
    broker, (log,), _ = filled()
    intact = sent(await broker.fetch(4, version=version))
    damage = DamagedBatchOf(log, 4)
    waiting = asyncio.ensure_future(broker.fetch(4, version=version))
    await damage.repair()
    assert sent(await waiting) == intact


@in_loop
async def test_the_tail_is_not_checked_and_a_waiting_fetch_checks_once(monkeypatch):
    broker, _, _ = filled()
    checks = []
    monkeypatch.setattr(fetch, "check_slice", lambda found: checks.append(found) or found)
    await broker.fetch(0)
    broker.host.clock.advance(SKIP_CRC_AFTER_APPEND_MS + 1)
    waiting = broker.begin_fetch(0, min_bytes=3_000)
    while not waiting.done():
        write(broker.fake_broker.partitions["topic", 0], 1)
        await turns()
    assert len(checks) == 1


@in_loop
async def test_a_slow_check_leaves_further_partitions_to_the_next_fetch(monkeypatch):
    broker, _, _ = filled(3)
    broker.host.clock.advance(SKIP_CRC_AFTER_APPEND_MS + 1)
    monkeypatch.setattr(fetch, "_CHECKED_BYTES_MIN", 1)
    monkeypatch.setattr(
        fetch, "check_slice", lambda one: broker.fake_broker.clock.advance(200) or one
    )
    partitions = (await settled(broker.begin_fetch(0, 0, 0))).responses[0].partitions
    assert [bool(sent(one)) for one in partitions] == [True, True, False]


@each_field
@in_loop
async def test_a_search_by_time_waits_for_the_repair(field):
    broker, (log,), _ = filled()
    damage = DamagedBatchOf(log, 5, field)
    waiting = asyncio.ensure_future(broker.list_offset(1_005))
    await damage.repair()
    found = await waiting
    assert (found.offset, found.timestamp, found.leader_epoch) == (5, 1_005, 0)


@pytest.mark.parametrize(("field", "bit"), [*((one, 0) for one in FIELDS), ("attributes", 5)])
@in_loop
async def test_a_share_group_neither_delivers_nor_skips_a_damaged_batch(field, bit):
    broker = ShareBroker()
    broker.produce(1, 1, 1, 1, 1)
    damage, worker = DamagedBatchOf(broker.replicas[0].log, 2, field, bit), Worker(broker)
    response = await worker.fetch(max_records=3)
    await response
    assert acquired(response) == [(0, 1, 1)]
    response = await worker.fetch()
    assert not response.done()
    await damage.repair()
    await response
    assert acquired(response) == [(2, 4, 1)]


@in_loop
async def test_a_share_fetch_checks_a_bounded_number_of_bytes():
    broker = ShareBroker()
    write(broker.replicas[0], 6, size=reading.DAMAGE_CHECK_BYTES_MAX // 4)
    broker.host.clock.advance(SKIP_CRC_AFTER_APPEND_MS + 1)
    assert await Worker(broker).take() == [(0, 3, 1)]


@pytest.mark.parametrize("is_compacted", [False, True])
@in_loop
async def test_damaged_coordinators_wait_and_let_others_load(is_compacted, monkeypatch):
    monkeypatch.setattr(loading, "REPAIR_WAIT_MS", 1)
    broker = TieredBroker()
    clock, replicas = (
        broker.host.clock,
        [broker.partition({}, n) for n in range(CONCURRENT_LOADS_MAX + 1)],
    )
    runtime = CoordinatorRuntime(
        "topic", lambda _: CountingMachine(), replicas.__getitem__, clock, is_compacted=is_compacted
    )
    for index, replica in enumerate(replicas):
        for key, value in ((b"a", b"1"), (b"a", b"2"), (b"b", b"3")):
            replica.append(memoryview(build_batch([(key, value, (), 0)])), acks=1)
        runtime.on_leadership(index, 0, True)
    damage = [DamagedBatchOf(replica.log, 1) for replica in replicas[:-1]]
    running = asyncio.create_task(runtime.run())
    await async_wait_until(
        lambda: runtime.machines() and runtime.load_failures >= CONCURRENT_LOADS_MAX
    )
    assert runtime.machines() == (runtime.active_state_machine(CONCURRENT_LOADS_MAX),)
    await damage[0].repair()
    await damage[1].give_up()
    clock.advance(READER_WAIT_MS)
    await async_wait_until(lambda: len(runtime.machines()) == 3)
    assert runtime.active_state_machine(0).counts == {"a": 2, "b": 3}
    assert runtime.active_state_machine(1).counts == {"a": 1, "b": 3}
    running.cancel()


async def upload(broker, *starts):
    """Upload partition n from (offset, archived offset) n on. Returns their bytes or errors."""
    replicas = SimpleNamespace(
        partition_by_id=lambda _, n: broker.fake_broker.partition("topic", n)
    )
    request, results, keys = pb.Upload(duration_ms_max=60_000), [], count()
    for index, (offset, archived) in enumerate(starts):
        request.ranges.add(index=index, from_offset=offset, archived_offset=archived, to_offset=10)
    broker.store = type(broker.store)()
    with contextlib.closing(ThreadedSliceReader()) as reader:
        response = await uploader.Uploader(
            broker.store,
            replicas,
            None,
            reader,
            broker.host.clock,
            lambda _: f"c/{next(keys)}",
            turns,
        ).upload(request)
    for result in response.results:
        extents = Archived.FromString(result.partition).extents
        parts = [await read_bytes_at_location(broker.store, one.location) for one in extents]
        results.append(result.error or b"".join(parts))
    return results


@each_field
@in_loop
async def test_an_upload_ends_before_damage_and_other_partitions_continue(field, monkeypatch):
    monkeypatch.setattr(uploader, "REPAIR_WAIT_MS", 0)
    broker, logs, batches = filled(2)
    damage, whole = DamagedBatchOf(logs[0], 9, field, bit=1), b"".join(batches)
    first, other = await upload(broker, (0, 0), (0, 0))
    assert isinstance(first, str) or first == b"".join(batches[:9])
    assert other == whole
    await damage.found()
    assert await upload(broker, (0, 0)) == [b"".join(batches[:9])]
    error, other = await upload(broker, (9, 9), (0, 0))
    assert ("damaged" in error, other) == (True, whole)
    await damage.repair()
    assert await upload(broker, (9, 9)) == [batches[9]]


@in_loop
async def test_an_upload_that_keeps_failing_is_reported_until_it_succeeds(monkeypatch):
    def causes():
        now_ms = broker.host.clock.now_ms() + REPORT_AFTER_FIRST_FAILURE_MS
        return [problem.cause for problem in log.directory.failing_work.problems(now_ms)]

    monkeypatch.setattr(uploader, "REPAIR_WAIT_MS", 0)
    broker, (log,), _ = filled()
    damage = DamagedBatchOf(log, 9)
    await upload(broker, (9, 9))
    await damage.found()
    await upload(broker, (9, 9))
    await upload(broker, (9, 9))
    assert causes()[0].startswith("the upload to the archive keeps failing")
    await damage.repair()
    await upload(broker, (9, 9))
    assert not causes()


@in_loop
async def test_damage_to_archived_records_does_not_stop_the_upload_of_new_ones():
    broker, (log,), batches = filled()
    damage = DamagedBatchOf(log, 2)
    await upload(broker, (0, 5))
    await damage.found()
    assert await upload(broker, (0, 5)) == [b"".join(batches[5:])]
