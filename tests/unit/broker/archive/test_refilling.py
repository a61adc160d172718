"""A log continues from the archive, and is uploaded only if it continues the archived bytes."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator
from types import SimpleNamespace
from typing import Any

import pytest

from broker.archive.cuts import ConsistentCutReader, Cut, LeaderOffsets
from broker.archive.manifests.draft import ManifestDraft
from broker.archive.manifests.repairing import ManifestRepair
from broker.archive.refill import refilling
from broker.archive.refill.refill_copy import RefillCopy
from broker.archive.refill.refilling import ArchiveRefillManager
from broker.archive.uploads.continuity import LogArchiveComparer, first_difference
from broker.archive.uploads.planning import DAY_MS, next_upload_range
from broker.archive.uploads.uploader import Uploader
from broker.generated import archiving_pb2 as pb
from broker.replication.interfaces import TransactionMarker
from broker.replication.partition import Partition
from controller.metadata.rules import METADATA_VERSION_FEATURE
from controller.metadata.state import ClusterState, PartitionMetadata, TopicMetadata
from ottla.core.errors import ProtocolError
from ottla.record.batch import iter_headers
from tests.support.archive.tiered_broker import COMPACTED, TIERED, TieredBroker, compact, write
from tests.support.broker.partitions import TOPIC_ID, lead, lose_start
from tests.support.in_loop import in_loop
from tests.support.storage.compaction import keyed
from tests.support.storage.disk import batch
from tests.support.waiting import async_wait_until

READER: Any = SimpleNamespace(read=lambda found, done: done(found.read()))
TRANSACTION = {"producer_id": 7, "producer_epoch": 0, "sequence": 0, "transactional": True}


def cut(partition: Partition, offset: int) -> None:
    partition.suspend()
    partition.usable_log.truncate_to(offset)
    partition.on_truncated()


def offsets(partition: Partition) -> list[int]:
    """Of the local batches that have records."""
    log, found, offset = partition.usable_log, [], partition.log_start_offset
    while part := log.read(offset, 1 << 20, end_offset=log.log_end_offset):
        found += [one.base_offset for _, one in iter_headers(part.read()) if one.record_count]
        offset = part.end_offset
    return found


@contextlib.asynccontextmanager
async def refills_of(
    broker: TieredBroker, unfinished: tuple = ()
) -> AsyncIterator[ArchiveRefillManager]:
    """The end of the block waits until a leader has resumed."""
    resumed = asyncio.Event()

    def resume(replica: Any) -> None:
        replica.resume()
        resumed.set()

    async def call(*_: object) -> bytes:
        return pb.Unfinished(producer_ids=unfinished).SerializeToString()

    broker.state.archive_head = broker.head
    broker.state.topic_named = lambda _: SimpleNamespace(partitions=[SimpleNamespace(leader_id=1)])
    broker.store.objects[broker.head] = b"manifest"
    refills = ArchiveRefillManager(broker.tier, READER, broker.host.clock, call, resume)
    running = asyncio.create_task(refills.run())
    yield refills
    waiting = asyncio.create_task(resumed.wait())
    await asyncio.wait([running, waiting], timeout=30, return_when=asyncio.FIRST_COMPLETED)
    assert running.cancel(), running.result()
    assert resumed.is_set(), [*refills.problems()]


def elect(refills: ArchiveRefillManager, partition: Partition, leader_epoch: int = 5) -> None:
    info = PartitionMetadata(TOPIC_ID, 0, (1,), (1,), 1, leader_epoch, leader_epoch)
    assert refills.must_wait(partition, info)
    partition.suspend()
    partition.metadata = info
    lead(partition, 1, leader_epoch)


def uploader_of(broker: TieredBroker, partition: Partition) -> Uploader:
    replicas: Any = SimpleNamespace(partition_by_id=lambda *_: partition)
    return Uploader(
        broker.store, replicas, replicas, READER, broker.host.clock, str, lambda: asyncio.sleep(0)
    )


async def upload_next(
    broker: TieredBroker, partition: Partition, uploader: Uploader | None = None, level: int = 28
) -> ManifestDraft:
    """One round of the coordinator, which changes `broker.archived()`."""
    uploader, state = uploader or uploader_of(broker, partition), ClusterState()
    state.features[METADATA_VERSION_FEATURE] = level
    info = PartitionMetadata(TOPIC_ID, 0, (1,), (1,), 1, partition.leader_epoch, 0)
    topics = [TopicMetadata("topic", TOPIC_ID, (info,), False)]
    cutter = ConsistentCutReader(
        call=lambda _id, request, _ms: uploader.serve(request),
        state=lambda: state,
        catch_up=lambda _: asyncio.sleep(0),
        topics=lambda: topics,
        is_backed_up=bool,
    )
    draft, config = ManifestDraft(broker.manifest, broker.store), partition.usable_log.config
    wanted = await draft.begin(state, topics, await cutter.take(0, 0), lambda _: config)
    upload = pb.Upload(ranges=[one.range for one in wanted], duration_ms_max=60_000)
    await draft.add(wanted, (await uploader.upload(upload)).results)
    assert draft.error is None
    broker.archived().CopyFrom(draft.manifest.topics[0].partitions[0])
    return draft


async def repair(broker: TieredBroker, local_start: int) -> None:
    positions = {(TOPIC_ID, 0): LeaderOffsets(1, 0, local_start, broker.archived().end_offset, 0)}
    await ManifestRepair(broker.store).apply(broker.manifest, Cut(0, positions))
    broker.commit()


async def lose_an_abort_marker(broker: TieredBroker, partition: Partition) -> None:
    """Offset 0 is aborted at 2, and 4 is committed. The object with 1 to 3 is lost."""
    write(partition, 1, **TRANSACTION)
    write(partition, 1)
    partition.append_marker(TransactionMarker(7, 0, 0, is_commit=False))
    write(partition, 1)
    write(partition, 1, **TRANSACTION | {"sequence": 1})
    partition.append_marker(TransactionMarker(7, 0, 0, is_commit=True))
    for end_offset in (1, 4, 6):
        await broker.upload(partition, end_offset)
    del broker.store.objects[broker.archived().extents[1].location.key]


@in_loop
async def test_a_refill_lets_followers_drop_the_records_that_stay_tiered(monkeypatch) -> None:
    monkeypatch.setattr("broker.archive.refill.refill_copy.TAIL_BYTES", 1)
    broker = TieredBroker()
    partition = broker.partition()
    write(partition, 8)
    await broker.upload(partition)
    cut(partition, 2)
    broker.manifest.cluster_id = "c"
    broker.commit()
    async with refills_of(broker) as refills:
        elect(refills, partition)
    tail_offset = broker.archived().extents[-1].base_offset
    assert partition.deleted_below == partition.log_start_offset == tail_offset > 2


@in_loop
async def test_a_refill_leaves_no_gap_where_a_full_disk_has_dropped_batches(monkeypatch) -> None:
    monkeypatch.setattr("broker.archive.refill.refill_copy.APPEND_BYTES", 1)
    monkeypatch.setattr("storage.archive.headers.STEP_BYTES", 1)
    broker = TieredBroker()
    partition = broker.partition({})
    write(partition, 3)
    await broker.upload(partition)
    cut(partition, 0)
    log = partition.usable_log
    copying = asyncio.create_task(
        RefillCopy(broker.store, partition, broker.archived(), pytest.fail).run(0, 0)
    )
    while log.log_end_offset < 2:  # noqa: ASYNC110
        await asyncio.sleep(0)
    log.truncate_to(1)
    with pytest.raises(ProtocolError, match="the disk refuses"):
        await copying
    assert offsets(partition) == [0]


@in_loop
async def test_a_refilled_leader_recognises_the_retry_of_an_archived_batch() -> None:
    broker = TieredBroker()
    partition = broker.partition({})
    for sequence in range(8):
        write(partition, 1, producer_id=7, producer_epoch=0, sequence=sequence)
    await broker.upload(partition)
    cut(partition, 2)
    async with refills_of(broker) as refills:
        elect(refills, partition)
        with pytest.raises(ProtocolError):
            partition.serving.check_leader(-1, may_follow=True)
    retry = partition.append(batch(producer_id=7, producer_epoch=0, sequence=7), acks=1)
    assert (retry.duplicate, retry.base_offset, partition.high_watermark) == (True, 7, 8)


@pytest.mark.parametrize("configs", [TIERED, {}])
@pytest.mark.parametrize("unfinished", [(), (7,)])
@in_loop
async def test_a_transaction_is_aborted_unless_its_coordinator_will_end_it(configs, unfinished):
    broker = TieredBroker()
    partition = broker.partition(configs)
    write(partition, 4)
    write(partition, 1, **TRANSACTION)
    await broker.upload(partition)
    cut(partition, 0)
    async with refills_of(broker, unfinished) as refills:
        elect(refills, partition)
    aborted = [one.first_offset for one in partition.consumer_view.aborted_transactions(4, 5)]
    assert (aborted, partition.consumer_view.last_stable_offset) == (
        ([], 4) if unfinished else ([4], 6)
    )


@in_loop
async def test_a_stale_compacted_log_keeps_no_record_that_the_archive_has_removed() -> None:
    broker, stale = TieredBroker(), TieredBroker().partition(COMPACTED)
    partition = broker.partition(COMPACTED)
    for one in [stale] * 2 + [partition] * 6:
        one.append(keyed((b"key", b"value")), acks=1)
    await broker.upload(partition)
    assert await compact(broker, partition) == [4, 5]
    broker.archived().Clear()
    await broker.upload(partition)
    async with refills_of(broker) as refills:
        elect(refills, stale)
    assert offsets(stale) == [4, 5]
    assert stale.usable_log.deletions.removed.end_offset >= 4


@in_loop
async def test_uncommitted_records_of_a_stale_leader_give_way_to_the_archive() -> None:
    broker = TieredBroker()
    partition, stale = broker.partition({}), TieredBroker().partition({}, replicas=(1, 2))
    write(stale, 9)
    write(partition, 3)
    lead(partition, 1, 2)
    write(partition, 3, timestamp_ms=5)
    await broker.upload(partition)
    async with refills_of(broker) as refills:
        elect(refills, stale)
    assert stale.usable_log.epochs.entries == ((0, 0), (2, 3), (5, 6))


@in_loop
async def test_each_lost_object_is_reported_and_awaited_up_to_a_limit(monkeypatch) -> None:
    monkeypatch.setattr(refilling, "LOST_OBJECT_WAITS_MAX", 2)
    broker = TieredBroker()
    partition = broker.partition({})
    for _ in range(5):
        write(partition, 2)
        await broker.upload(partition)
    keys = [extent.location.key for extent in broker.archived().extents[1:4]]
    lost = [*map(broker.store.objects.pop, keys)]
    cut(partition, 0)
    async with refills_of(broker) as refills:
        elect(refills, partition)
        await async_wait_until(lambda: keys[0] in str([*refills.problems()]))
        broker.host.clock.advance(refilling.LOST_OBJECT_WAIT_MS)
        await async_wait_until(lambda: partition.is_leader or keys[1] in str([*refills.problems()]))
        broker.store.objects[keys[1]] = lost[1]
    assert offsets(partition) == [0, 1, 4, 5, 8, 9]


@pytest.mark.parametrize("is_repaired", [False, True])
@in_loop
async def test_a_refill_replaces_a_lost_abort_marker(monkeypatch, is_repaired: bool) -> None:
    monkeypatch.setattr(refilling, "LOST_OBJECT_WAIT_MS", 0)
    broker = TieredBroker()
    partition = broker.partition({})
    await lose_an_abort_marker(broker, partition)
    if is_repaired:
        await repair(broker, local_start=6)
    cut(partition, 0)
    async with refills_of(broker) as refills:
        elect(refills, partition)
    aborted = [
        (one.first_offset, one.last_offset)
        for one in partition.consumer_view.aborted_transactions(0, 6)
    ]
    assert (aborted, partition.consumer_view.last_stable_offset) == ([(0, 2)], 6)


@pytest.mark.parametrize("local_start", [1, 2, 3])
@in_loop
async def test_a_repair_keeps_the_aborts_of_an_extent_that_is_partly_local(local_start) -> None:
    broker = TieredBroker()
    partition = broker.partition()
    await lose_an_abort_marker(broker, partition)
    partition.usable_log.advance_log_start(local_start)
    await repair(broker, local_start)
    await upload_next(broker, partition)
    aborted = [one.first_offset for extent in broker.archived().extents for one in extent.aborted]
    assert (aborted, broker.archived().end_offset) == ([0], 6)


@in_loop
async def test_a_repair_does_not_wait_for_a_leader_that_waits_for_its_manifest() -> None:
    broker = TieredBroker()
    await lose_an_abort_marker(broker, broker.partition())
    waiting, before = Cut(0, refilling={(TOPIC_ID, 0): 0}), str(broker.archived())
    (sentence,) = await ManifestRepair(broker.store).apply(broker.manifest, waiting)
    assert "repair again" in sentence
    assert str(broker.archived()) == before


@in_loop
async def test_a_leader_that_has_not_waited_is_refilled_unless_it_has_appended() -> None:
    broker = TieredBroker()
    partition, diverged = broker.partition({}), TieredBroker().partition({})
    write(partition, 8)
    await broker.upload(partition)
    cut(partition, 2)
    lead(partition, 1, 2)
    partition.resume()
    lead(diverged, 1, 2)
    write(diverged, 1)
    async with refills_of(broker) as refills:
        assert not refills.begin_late_refill(diverged)
        assert refills.begin_late_refill(partition)
    assert partition.usable_log.epochs.entries == ((0, 0), (2, 8))


@in_loop
async def test_other_bytes_at_equal_offsets_and_epochs_are_set_aside_once() -> None:
    broker = TieredBroker()
    partition, twin = broker.partition(), TieredBroker().partition()
    write(partition, 10)
    await broker.upload(partition)
    write(twin, 4)
    write(twin, 6, timestamp_ms=5)
    lead(twin, 1, 2)
    points, ends = [], []
    while broker.archived().compared_leader_epoch != 2:
        points += (await upload_next(broker, twin)).manifest.points
        ends.append(broker.archived().end_offset)
    assert ends[-2:] == [4, 10]
    assert broker.archived().truncated_generation == 2
    assert [(one.name, one.keeps_tiered, bool(one.lacks)) for one in points] == [
        ("before-unclean-election-1", True, True)
    ]


@in_loop
async def test_a_transaction_whose_commit_is_set_aside_is_open_again() -> None:
    broker = TieredBroker()
    partition = broker.partition()
    write(partition, 1, **TRANSACTION)
    partition.append_marker(TransactionMarker(7, 0, 0, is_commit=True))
    await broker.upload(partition)
    cut(partition, 1)
    lead(partition, 1, 2)
    partition.resume()
    partition.append_marker(TransactionMarker(7, 0, 0, is_commit=False))
    for _ in range(2):
        await upload_next(broker, partition)
    assert [one.first_offset for one in broker.archived().extents[-1].aborted] == [0]


@in_loop
async def test_the_archive_keeps_the_records_that_its_leader_has_lost() -> None:
    broker = TieredBroker()
    partition = broker.partition({})
    write(partition, 10)
    await broker.upload(partition)
    write(partition, 2)
    partition.usable_log.advance_log_start(2)
    lose_start(partition.usable_log, 8)
    draft = await upload_next(broker, partition)
    archived = broker.archived()
    assert (archived.start_offset, archived.end_offset, [*draft.manifest.points]) == (2, 12, [])


@in_loop
async def test_one_point_keeps_the_records_that_a_leader_cannot_continue() -> None:
    broker = TieredBroker()
    partition, names = broker.partition({}), []
    write(partition, 10)
    await broker.upload(partition, 4)
    lose_start(partition.usable_log, 8)
    for _ in range(2):
        draft = await upload_next(broker, partition)
        names.append([point.name for point in draft.manifest.points])
        assert (broker.archived().start_offset, broker.archived().end_offset) == (8, 10)
    assert names == [["before-lost-segments-1"], []]


@in_loop
async def test_a_log_with_a_lost_start_does_not_replace_a_compacted_archive() -> None:
    broker = TieredBroker()
    partition = broker.partition(COMPACTED)
    for number in range(6):
        partition.append(keyed((b"%d" % number, b"v")), acks=1)
    await broker.upload(partition)
    lose_start(partition.usable_log, 4)
    position = LeaderOffsets(1, 0, 4, 6, size=0, unexplained_missing_offset_count=4)
    wanted = next_upload_range(broker.archived(), position, compacts=True, timestamp_ms=2 * DAY_MS)
    assert wanted is None or not wanted.is_whole
    whole = pb.Range(topic_id=TOPIC_ID, to_offset=6, archived_offset=6, is_whole=True)
    uploaded = await uploader_of(broker, partition).upload(pb.Upload(ranges=[whole]))
    assert "has lost records" in uploaded.results[0].error


@in_loop
async def test_retention_waits_until_the_bytes_are_compared() -> None:
    broker = TieredBroker()
    partition, twin = broker.partition(), TieredBroker().partition()
    write(partition, 10)
    write(twin, 10, timestamp_ms=5)
    await broker.upload(partition)
    broker.state.partition = lambda *_: SimpleNamespace(leader_epoch=2)
    broker.tier._comparisons = comparisons = LogArchiveComparer(broker.store, READER)
    running = asyncio.create_task(comparisons.run())
    assert [broker.tier.hold(one.log).end_offset for one in (twin, partition)] == [0, 0]
    async with asyncio.timeout(30):
        while not broker.tier.hold(partition.log).end_offset:  # noqa: ASYNC110
            await asyncio.sleep(0)
    assert broker.tier.hold(twin.log).end_offset == 0
    running.cancel()
    broker.store.is_down = True  # equal bytes need no download
    extents = broker.archived().extents
    assert await first_difference(broker.store, READER, partition.log, extents) is None
