"""Clients read a tiered topic, through the real handlers."""

from __future__ import annotations

import asyncio
import logging
from types import SimpleNamespace
from typing import Any

import pytest

from broker.api.handlers import delete_records
from broker.archive.uploads import planning
from broker.replication.follower.followed_partition import FollowedPartition
from broker.replication.without_archive import NoRemoteTier
from broker.shares.state.interfaces import DeadLetterCause, SharePartitionKey
from controller.metadata.state import GROUP, ConfigsChanged, TopicRestore
from ottla.core.backoff import Backoff
from ottla.core.configs.group_configs import DEAD_LETTER_COPY_RECORD_ENABLE, DEAD_LETTER_TOPIC_NAME
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.health.problems import ProblemKind
from ottla.protocol.api import ApiKey
from ottla.protocol.messages import delete_records_request as deleting
from ottla.protocol.messages.fetch_response import FetchResponse
from ottla.record.batch import iter_headers, iter_records
from storage.archive.reading_cache import READER_WAIT_MS_MAX
from storage.archive.store import StoreError
from storage.config import LogConfig
from tests.support.archive.tiered_broker import TIERED, TieredBroker, bytes_of, settled, write
from tests.support.broker.partitions import TOPIC_ID, lead, make_logs, replicate
from tests.support.in_loop import in_loop, turns
from tests.support.shares.share_broker import ShareBroker, Worker, acquired
from tests.support.shares.share_brokers import id_of, share_brokers
from tests.support.storage.disk import batch, marker, replicated

RETRY = ErrorCode.REPLICA_NOT_AVAILABLE
EARLIEST, MAX_TIMESTAMP, EARLIEST_LOCAL, LATEST_TIERED, EARLIEST_PENDING = -2, -3, -4, -5, -6


async def tiered(count: int = 23, uploaded: int = 21) -> tuple[TieredBroker, Any]:
    """The local log begins at 20, unless the arguments differ."""
    broker = TieredBroker()
    partition = broker.partition()
    write(partition, count)
    await broker.tier_all(partition, uploaded)
    return broker, partition


def transact(partition: Any, producer_id: int, sequence: int = 0) -> None:
    partition.append(batch(producer_id=producer_id, sequence=sequence, transactional=True), acks=1)


def end(partition: Any, producer_id: int, *, commit: bool) -> None:
    partition.append(marker(producer_id, commit=commit), acks=1, internal=True)


async def aborted(broker: TieredBroker, offset: int, **fields: Any) -> list[tuple[int, int]]:
    data = await broker.fetch(offset, isolation_level=1, **fields)
    assert bytes_of(data)
    return [(one.producer_id, one.first_offset) for one in data.aborted_transactions or ()]


# Fetch


@pytest.mark.parametrize("bytes_max", [1, 400, 1 << 20])
@in_loop
async def test_a_consumer_reads_every_batch_once_from_pages_extents_and_the_log(bytes_max) -> None:
    broker, partition = await tiered(103, 101)
    assert partition.log_start_offset == 100
    assert broker.archived().extents[0].is_page
    assert await broker.read_all(0, 103, partition_max_bytes=bytes_max) == [*range(103)]


@in_loop
async def test_every_version_of_fetch_receives_tiered_records() -> None:
    broker, partition = await tiered()
    broker.fake_broker.partitions[TOPIC_ID, 0] = partition
    for version in range(19):
        response = await settled(broker.begin_fetch(4, version=version))
        decoded = FetchResponse.decode(response.encode(version), version)
        data = decoded.responses[0].partitions[0]
        assert int.from_bytes(bytes_of(data)[:8]) == 4
        assert data.log_start_offset == (0 if version >= 5 else -1)
    assert partition.append(batch(), acks=1).log_start_offset == 0


@in_loop
async def test_only_the_first_partition_of_a_response_may_exceed_its_limit() -> None:
    broker, _ = await tiered()
    second = broker.partition(index=1)
    write(second, 5)
    await broker.tier_all(second)
    await settled(broker.begin_fetch(0, 0, min_bytes=10_000))
    response = await settled(broker.begin_fetch(0, 0, max_bytes=10))
    assert [len(bytes_of(one)) for one in response.responses[0].partitions] == [171, 0]


@in_loop
async def test_a_store_that_hangs_delays_no_local_partition_and_then_gives_an_error() -> None:
    broker, _ = await tiered()
    write(broker.partition({}, 1), 1)
    released = broker.store.hold("get")

    def results() -> list[tuple[int, bool]]:
        partitions = broker.begin_fetch(0, 0).responses[0].partitions  # without waiting
        return [(one.error_code, bool(bytes_of(one))) for one in partitions]

    assert results() == [(0, False), (0, True)]
    await turns()
    broker.host.clock.advance(READER_WAIT_MS_MAX)
    assert results() == [(RETRY, False), (0, True)]
    assert (await broker.list_offset(1_010)).error_code == RETRY
    waiting = broker.begin_fetch(0)
    await turns()
    assert not waiting.done()  # an immediate error would make the client spin
    released.set()
    assert bytes_of((await settled(waiting)).responses[0].partitions[0])


@in_loop
async def test_a_session_reports_the_error_of_a_store_that_is_down() -> None:
    broker, _ = await tiered()
    broker.store.is_down = True
    first = broker.begin_fetch(0, session_epoch=0, max_wait_ms=0)
    await turns()
    for session_epoch in (1, 2):
        response = broker.begin_fetch(
            session_id=first.session_id, session_epoch=session_epoch, max_wait_ms=0
        )
        assert response.responses[0].partitions[0].error_code == RETRY
    assert not [*broker.tier.problems()]
    assert await broker.read_all(20, 23) == [20, 21, 22]
    assert (await broker.list_offset(1_022)).offset == 22


@pytest.mark.parametrize("fault", ["changed", "truncated", "missing"])
@in_loop
async def test_a_damaged_object_is_named_and_never_served(fault: str, caplog) -> None:
    broker, _ = await tiered()
    objects, key = broker.store.objects, broker.archived().extents[0].location.key
    data = objects.pop(key)
    if fault != "missing":
        objects[key] = data[:100] + (b"!" + data[101:] if fault == "changed" else b"")
    with caplog.at_level(logging.ERROR):
        await broker.fetch(0, max_wait_ms=0)
        await turns()
        found = await broker.fetch(0, max_wait_ms=0)
    assert (found.error_code, bytes_of(found)) == (RETRY, b"")
    (problem,) = broker.tier.problems()
    assert problem.kind is ProblemKind.ARCHIVE_DAMAGED
    assert key in problem.cause
    assert key in caplog.text


@in_loop
async def test_a_restart_does_not_raise_the_start_to_the_local_start() -> None:
    """trap 4, while the store does not deliver the manifest."""
    broker, partition = await tiered()
    broker.restart()
    broker.view.error = StoreError("down")
    assert partition.consumer_view.start_offset == 0
    assert (await broker.list_offset(EARLIEST)).error_code == RETRY
    assert (await broker.fetch(3, max_wait_ms=0)).error_code == RETRY
    assert (await broker.fetch(20)).log_start_offset == 0
    waiting = broker.begin_fetch(3)
    broker.read_manifest()
    assert bytes_of((await settled(waiting)).responses[0].partitions[0])
    assert (await broker.list_offset(EARLIEST)).offset == 0


@in_loop
async def test_lost_checkpoints_leave_the_high_watermark_at_the_local_start() -> None:
    """trap 5: a leader whose followers are away serves all that only the archive has."""
    broker, _ = await tiered()
    host = broker.host
    host.logs.close()
    host.logs = make_logs(1, host.vfs, host.clock)
    partition = broker.partition(replicas=(1, 2), leader_epoch=1)
    assert partition.high_watermark == partition.log_start_offset == 20
    assert await broker.read_all(0, 20) == [*range(20)]


@in_loop
async def test_local_deletion_during_a_fetch_gives_no_offset_out_of_range() -> None:
    """trap 9: the segment leaves between the reads of one fetch."""
    broker = TieredBroker()
    partition = broker.partition()
    write(partition, 3)
    waiting = broker.begin_fetch(1, min_bytes=10_000)
    await broker.tier_all(partition)
    assert partition.log_start_offset == 3
    write(partition, 1)
    data = (await settled(waiting)).responses[0].partitions[0]
    assert (data.error_code, int.from_bytes(bytes_of(data)[:8])) == (0, 1)


@in_loop
async def test_a_follower_needs_no_manifest_to_copy_its_leader() -> None:
    """trap 21: it begins at the leader's local start, and has clients retry what lies below."""
    broker, _ = await tiered()
    broker.host = type(broker.host)()
    broker.restart()
    broker.view.error = StoreError("down")
    follower = broker.partition(leader_id=2, replicas=(1, 2))
    followed = FollowedPartition(follower, Backoff(0, 0))
    followed.reset(20)
    replicate(follower, 20, replicated(batch(), batch(), base_offset=20), 22, 20)
    assert await broker.read_all(20, 22) == [20, 21]
    assert (await broker.fetch(0, max_wait_ms=0)).error_code == RETRY
    broker.read_manifest()
    assert await broker.read_all(0, 22) == [*range(22)]


@in_loop
async def test_a_manifest_that_ends_below_the_local_start_hides_no_records() -> None:
    """trap 9: the leader has a newer manifest, and has raised this replica's local start."""
    broker, partition = await tiered(23, 10)
    await broker.upload(partition, is_seen=False)
    partition.usable_log.advance_log_start(20)
    assert await broker.read_all(0, 10) == [*range(10)]
    broker.view.error = StoreError("down")
    assert (await broker.fetch(10, max_wait_ms=0)).error_code == RETRY
    assert (await broker.list_offset(1_015)).error_code == RETRY


@in_loop
async def test_a_broker_without_an_archive_has_clients_retry_tiered_offsets() -> None:
    broker, partition = await tiered()
    broker.host.remote_tier = tier = NoRemoteTier(broker.fake_broker.metadata)
    assert partition.consumer_view.start_offset == 0
    assert (await broker.fetch(3, max_wait_ms=0)).error_code == RETRY
    assert await broker.read_all(20, 23) == [20, 21, 22]
    for timestamp in (EARLIEST, MAX_TIMESTAMP, LATEST_TIERED, 0):
        assert (await broker.list_offset(timestamp)).error_code == RETRY
    broker.state.archive_head = object()
    broker.state.configs["topic", "plain"] = {"retention.ms": "5"}
    assert not [*tier.problems()]
    broker.state.configs["topic", "topic"] = TIERED
    assert "1 tiered topic (topic)" in str(*tier.problems())


@in_loop
async def test_gaps_of_earlier_compaction_are_skipped() -> None:
    """trap 14: inside an extent, between extents, and where the tiers meet."""
    broker = TieredBroker()
    partition = broker.partition(leader_id=2, replicas=(1, 2))
    log, offsets = partition.usable_log, [0, 5, 6, 20, 21, 40, 41]
    for offset in offsets:
        log.append_as_follower(replicated(batch(timestamp_ms=offset), base_offset=offset))
    partition.run(partition.machine.on_leader_high_watermark(42, 42))
    await broker.upload(partition)
    log.advance_log_start(30)
    for offset in range(42):
        assert (await broker.read_all(offset, 42)) == [one for one in offsets if one >= offset]


@in_loop
async def test_offsets_below_the_start_are_out_of_range_in_both_tiers() -> None:
    broker, _ = await tiered()
    for start_offset in (7, 21):
        planning.raise_start_offset(broker.archived(), start_offset)
        broker.commit()
        found = await broker.fetch(start_offset - 1)
        assert found.error_code == ErrorCode.OFFSET_OUT_OF_RANGE
        assert (await broker.fetch(start_offset)).log_start_offset == start_offset
        assert (await broker.list_offset(0)).offset == start_offset


@in_loop
async def test_a_topic_that_is_not_tiered_starts_with_its_local_log() -> None:
    broker, partition = await tiered()
    partition.usable_log.configure(LogConfig())
    assert (await broker.fetch(19)).error_code == ErrorCode.OFFSET_OUT_OF_RANGE
    await broker.upload(partition)
    partition.usable_log.configure(LogConfig.from_topic_configs(TIERED))
    assert (await broker.list_offset(EARLIEST)).offset == 20  # the archive is only a backup


@in_loop
async def test_a_consumer_is_sent_to_a_follower_for_tiered_offsets_too() -> None:
    broker = TieredBroker()
    partition = broker.partition(replicas=(1, 2))
    write(partition, 5)
    follower = partition.machine.followers[2]
    follower.log_start_offset = follower.log_end_offset = 5
    assert partition.consumer_view.readable_replicas() == [(1, 0, 5), (2, 0, 5)]


# Transactions


@in_loop
async def test_aborted_records_stay_hidden_where_the_tiers_meet() -> None:
    """trap 12: the markers lie in a later page, and in the local log."""
    broker = TieredBroker()
    partition = broker.partition()
    for producer_id in (7, 8, 9):
        transact(partition, producer_id)
    write(partition, 100)
    end(partition, 7, commit=False)
    end(partition, 8, commit=True)
    write(partition, 100)
    transact(partition, 9, 1)
    end(partition, 9, commit=False)
    await broker.upload(partition)
    partition.usable_log.advance_log_start(205)
    assert broker.archived().extents[1].is_page
    assert await aborted(broker, 0) == [(7, 0), (9, 2)]
    assert await aborted(broker, 0, partition_max_bytes=1) == [(7, 0)]
    assert await aborted(broker, 204) == [(9, 2)]
    assert [one.first_offset for one in partition.consumer_view.aborted_transactions(200, 207)] == [
        2
    ]


@pytest.mark.parametrize("is_restored", [False, True])
@in_loop
async def test_a_transaction_without_a_marker_in_the_archive_is_not_served_as_committed(
    is_restored: bool,
) -> None:
    """trap 12: the local log of a restored topic, or of a new replica, knows nothing of it."""
    broker = TieredBroker()
    partition = broker.partition()
    transact(partition, 7)
    await broker.upload(partition)
    broker.host = type(broker.host)()
    broker.restart()
    broker.read_manifest()
    partition = broker.partition(leader_id=2, replicas=(1,))
    FollowedPartition(partition, Backoff(0, 0)).reset(1)
    lead(partition, 1, 1)
    end(partition, 7, commit=False)
    if is_restored:
        broker.state.restores[TOPIC_ID] = TopicRestore(TOPIC_ID, "manifest", TOPIC_ID, False)
    else:
        assert bytes_of(await broker.fetch(0))
        assert (await broker.fetch(0, isolation_level=1, max_wait_ms=0)).error_code == RETRY
        await broker.upload(partition)
    assert await aborted(broker, 0) == [(7, 0)]


@in_loop
async def test_a_restored_topic_has_no_start_until_the_manifest_has_it() -> None:
    broker = TieredBroker()
    broker.state.restores[TOPIC_ID] = TopicRestore(TOPIC_ID, "manifest", TOPIC_ID, False)
    partition = broker.partition(leader_id=2, replicas=(1,))
    FollowedPartition(partition, Backoff(0, 0)).reset(50)
    lead(partition, 1, 1)
    assert (await broker.list_offset(EARLIEST)).error_code == RETRY
    assert (await broker.fetch(10, max_wait_ms=0)).error_code == RETRY


# Offsets


@in_loop
async def test_special_timestamps_name_the_bounds_of_the_tiers() -> None:
    broker = TieredBroker()
    partition = broker.partition()

    async def listed() -> list[tuple[int, int]]:
        wanted = (EARLIEST, EARLIEST_LOCAL, LATEST_TIERED, EARLIEST_PENDING)
        return [((found := await broker.list_offset(t)).offset, found.leader_epoch) for t in wanted]

    write(partition, 4)
    assert await listed() == [(0, 0), (0, 0), (-1, -1), (0, 0)]
    for leader_epoch, count in ((2, 4), (5, 4), (6, 3)):
        lead(partition, 1, leader_epoch)
        write(partition, count)
    await broker.tier_all(partition, 12)
    assert await listed() == [(0, 0), (10, 5), (11, 5), (12, 6)]
    ends = [
        partition.consumer_view.offset_for_leader_epoch(leader_epoch) for leader_epoch in range(7)
    ]
    assert ends == [(0, 4), (0, 4), (2, 8), (2, 8), (2, 8), (5, 12), (6, 15)]


@in_loop
async def test_searches_by_time_cover_both_tiers() -> None:
    broker = TieredBroker()
    partition = broker.partition()
    timestamps = [1_000 + (offset * 37) % 101 for offset in range(104)]
    timestamps[2], timestamps[50], timestamps[102] = 9_000, 8_000, 7_000
    for timestamp_ms in timestamps:
        write(partition, 1, timestamp_ms=timestamp_ms)
    await broker.tier_all(partition, 101)
    for start_offset in (0, 3, 51):
        broker.state.archive_floors[TOPIC_ID, 0] = start_offset
        kept = [*enumerate(timestamps)][start_offset:]
        for wanted in (0, 1_050, 1_100, 2_000, 7_500, 9_001):
            first = next((offset for offset, found in kept if found >= wanted), -1)
            assert (await broker.list_offset(wanted)).offset == first
        newest = await broker.list_offset(MAX_TIMESTAMP)
        assert (newest.offset, newest.timestamp) == max(kept, key=lambda one: one[1])


@pytest.mark.parametrize("is_stored", [True, False])
@in_loop
async def test_delete_records_is_not_undone_by_the_archive(is_stored: bool) -> None:
    """trap 13: the floor comes first, and applies with any manifest."""
    broker, partition = await tiered()

    async def delete_before(floors: Any, timeout_ms: int) -> None:
        assert partition.log_start_offset == 20
        if not is_stored:
            raise ProtocolError(ErrorCode.REQUEST_TIMED_OUT)
        broker.state.archive_floors.update(floors)

    async def delete(offset: int) -> tuple[int, int]:
        topic = deleting.DeleteRecordsTopic("topic", [deleting.DeleteRecordsPartition(0, offset)])
        context = broker.fake_broker.context(ApiKey.DELETE_RECORDS, 2)
        request = deleting.DeleteRecordsRequest([topic], 30_000)
        reply: Any = delete_records.handle(broker.fake_broker.services, context, request)
        waiting = asyncio.ensure_future(reply)
        await turns()
        partition.log_start_saved(partition.log_start_offset)
        result = (await settled(waiting)).topics[0].partitions[0]
        return result.error_code, result.low_watermark

    broker.fake_broker.controller.archive = SimpleNamespace(delete_before=delete_before)
    if not is_stored:
        assert await delete(22) == (ErrorCode.REQUEST_TIMED_OUT, -1)
        assert (partition.consumer_view.start_offset, partition.log_start_offset) == (0, 20)
        return
    for offset in (7, 22):
        assert await delete(offset) == (0, offset)
        broker.restart()
        assert (await broker.fetch(offset - 1)).error_code == ErrorCode.OFFSET_OUT_OF_RANGE
        broker.read_manifest()
        assert (await broker.list_offset(EARLIEST)).offset == offset
    assert partition.log_start_offset == 22


# Share groups


@in_loop
async def test_a_share_group_waits_for_tiered_records_and_skips_aborted_ones() -> None:
    shares = ShareBroker(start_offset=None)
    shares.configure("share.auto.offset.reset", "earliest")
    shares.configure("share.isolation.level", "read_committed")
    broker, partition = TieredBroker(shares.fake_broker, shares.host), shares.replicas[0]
    partition.usable_log.configure(LogConfig.from_topic_configs(TIERED))
    write(partition, 1)
    transact(partition, 7)
    write(partition, 1)
    end(partition, 7, commit=False)
    await broker.tier_all(partition)
    assert partition.log_start_offset == 4
    released = broker.store.hold("get")
    response = await Worker(shares).fetch()
    await turns()
    assert not response.done()
    released.set()
    await turns(60)
    assert acquired(response) == [(0, 0, 1), (2, 2, 1)]
    assert len(response.result().encode(2)) > 3 * 171


@in_loop
async def test_dead_letters_have_copies_of_records_from_both_tiers() -> None:
    async with share_brokers() as brokers:
        copying = {DEAD_LETTER_TOPIC_NAME: "dlq.jobs", DEAD_LETTER_COPY_RECORD_ENABLE: "true"}
        brokers.apply(ConfigsChanged(GROUP, "workers", copying))
        brokers.add_topic("dlq.jobs", (1,), **{"errors.deadletterqueue.group.enable": "true"})
        brokers.add_topic("tiered", (1,), **TIERED)
        replicas, broker = brokers.one.replicas, TieredBroker()
        replicas.use_archive(broker.tier)
        broker.topic.topic_id = id_of("tiered")
        partition = replicas.partition("tiered", 0)
        for size in range(100, 109):
            write(partition, 1, size=size)
        await broker.upload(partition)
        partition.usable_log.advance_log_start(7)
        key = SharePartitionKey("workers", id_of("tiered"), 0)
        await settled(brokers.one.letters.write(key, 0, 8, 1, DeadLetterCause.REJECTED))
        found = replicas.partition("dlq.jobs", 0).usable_log.read(0, 1 << 20, end_offset=9)
        assert found is not None
        data = found.read()
        letters = [one for at, head in iter_headers(data) for one in iter_records(data, at, head)]
        assert [len(letter.value or b"") for letter in letters] == [*range(100, 109)]
