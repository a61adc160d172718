"""The copier with real logs, against a model of its source."""

from __future__ import annotations

import asyncio
import random

import pytest

from broker.mirror.copying.batches import renumber_producer_id
from broker.mirror.copying.fetcher import BACKLOG_PARTITIONS_MAX, RESPONSE_BYTES_MAX, WAIT_MS_MAX
from broker.mirror.copying.partition_copy import (
    IDLE_FETCH_WAIT_MS_MAX,
    PARTITION_FETCH_BYTES_MAX,
    UNCOMMITTED_BYTES_MAX,
)
from controller.metadata.mirror_state import MirrorState
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.record.build import build_batch, empty_batch
from ottla.record.compression import Compression
from tests.support.broker.partitions import batch_of
from tests.support.mirror.model_source import ModelLog, mirroring
from tests.support.virtual_time import on_virtual_time

COMPACTED = {"cleanup.policy": "compact"}
DAY_MS = 86_400_000


def log_of(batches, records=1, *, start=0, size=0):
    log = ModelLog(start)
    for _ in range(batches):
        log.write(records, size=size)
    return log


async def assert_stops(target, reason):
    kept = target.records()
    await target.wait(8)
    assert target.mirrored.state is MirrorState.STOPPED
    assert reason in target.mirrored.reason
    assert target.records() == kept


@on_virtual_time
async def test_a_copy_starts_where_its_source_does():
    inside_batch = log_of(3, 5, start=100)
    inside_batch.start = 102
    async with mirroring(
        log_of(3, start=1 << 45), ModelLog(70), inside_batch, ModelLog()
    ) as target:
        await target.wait()
        for index in range(4):
            target.assert_equal(index)
            assert target.report(index).lag_ms == 0


@on_virtual_time
async def test_rules_for_producers_do_not_change_or_refuse_a_copy():
    log = log_of(2, size=5_000)
    log.write(3, log_append_time=77, compression=Compression.GZIP)
    settings = {"max.message.bytes": "100", "message.timestamp.type": "LogAppendTime"}
    async with mirroring(log, settings=settings | {"compression.type": "lz4"}) as target:
        await target.wait()
        target.assert_equal()


@pytest.mark.parametrize("settings", [COMPACTED, {}])
@on_virtual_time
async def test_gaps_and_empty_and_cut_batches_do_not_stall_a_copy(settings):
    log = ModelLog()
    for gap in (4, 1, 5 << 31):
        log.end += gap
        log.write(2)
        log.add(empty_batch(0, 6, 0))
    async with mirroring(log, settings=settings) as target:
        target.source.bytes_max = 130
        await target.wait()
        target.assert_equal()


@on_virtual_time
async def test_a_gap_at_the_end_of_a_compacted_source_is_filled():
    log = log_of(9)
    log.remove(4, 9)
    async with mirroring(log, settings=COMPACTED) as target:
        await target.wait(15)
        target.assert_equal()
        target.elect()
        await target.wait(15)
        target.assert_equal()


@pytest.mark.parametrize(("settings", "silent"), [(COMPACTED, range(2)), ({}, range(9))])
@on_virtual_time
async def test_empty_responses_never_skip_records(settings, silent):
    log = log_of(9)
    log.silent_offsets = silent
    async with mirroring(log, settings=settings) as target:
        await target.wait(15)
        assert target.report().position == 0
        assert "returns no records at offset 0" in target.report().problem
        log.silent_offsets = range(0)
        await target.wait()
        target.assert_equal()


@on_virtual_time
async def test_a_local_producer_with_a_copied_id_loses_nothing_after_promotion():
    log, producer = ModelLog(), {"producer_id": 0, "producer_epoch": 0, "base_sequence": 0}
    log.write(**producer)
    async with mirroring(log) as target:
        await target.wait()
        with pytest.raises(ProtocolError, match="is mirrored"):
            target.partition().append(batch_of(b"early"), acks=1)
        target.set_state(MirrorState.PROMOTED)
        batch = memoryview(build_batch([(None, b"new", (), 1)], **producer))
        target.partition().append(batch, acks=1)
        assert target.records()[-1].value == b"new"


@on_virtual_time
async def test_a_chain_keeps_the_transactions_of_its_producers_apart():
    log, ids = (
        ModelLog(),
        [7, renumber_producer_id(7), renumber_producer_id(renumber_producer_id(7)), 8 | 1 << 62],
    )
    for producer_id in ids:
        log.begin(producer_id)
    async with mirroring(log) as target:
        for offset, producer_id in enumerate(ids):
            await target.wait(1)
            target.partition().log.snapshots.expire_producers(1 << 60, 1)
            report = target.report()
            assert (report.stable_offset, report.open_transactions) == (offset, 4 - offset)
            log.finish(producer_id, is_commit=offset != 1)
        await target.wait(1)
        assert [
            one.first_offset for one in target.partition().consumer_view.aborted_transactions(0, 8)
        ] == [1]


@pytest.mark.parametrize("rewritten", [0, 3, 4, 9])
@pytest.mark.parametrize("event", ["election", "reconnection", "local election"])
@on_virtual_time
async def test_a_truncated_source_stops_the_topic_and_the_copy_stays(event, rewritten):
    log = log_of(10)
    async with mirroring(log) as target:
        await target.wait(1)
        if event == "reconnection":
            target.source.is_down = True
            await target.wait(1)
            target.source.is_down = False
        elif event == "local election":
            async with target.without_leader():
                pass
        log.truncate(6)
        if event == "election":
            log.elect()
        for _ in range(rewritten):
            log.write()
        await assert_stops(target, "truncated")


@pytest.mark.parametrize("is_truncated", [False, True])
@on_virtual_time
async def test_a_new_leader_compares_earlier_records_if_compaction_removed_the_last(is_truncated):
    log = log_of(40)
    async with mirroring(log, settings=COMPACTED) as target:
        await target.wait(1)
        async with target.without_leader():
            log.truncate(10 if is_truncated else 40)
            while log.end < 50:
                log.write()
            log.remove(11, 45)
        target.source.bytes_max = 200
        if is_truncated:
            await assert_stops(target, "other records at offset 10")
        else:
            await target.wait()
            assert target.report().position == 50


@on_virtual_time
async def test_the_leader_epoch_reveals_a_truncation_that_compaction_has_hidden():
    log = log_of(10)
    async with mirroring(log, settings=COMPACTED) as target:
        await target.wait(1)
        log.truncate(6)
        log.elect()
        log.end = 20
        log.write()
        await assert_stops(target, "truncated to offset 6")


@on_virtual_time
async def test_a_high_watermark_that_falls_after_a_restart_only_delays_the_copy():
    log = log_of(10)
    async with mirroring(log) as target:
        await target.wait(1)
        log.elect()
        log.high_watermark = 3
        await target.wait(20)
        assert "high watermark 3" in target.report().problem
        assert not target.report().is_verified
        log.high_watermark = None
        log.write()
        await target.wait()
        target.assert_equal()


@pytest.mark.parametrize("is_emptied", [False, True])
@on_virtual_time
async def test_retention_that_overtakes_the_copy_stops_the_topic(is_emptied):
    log = log_of(5)
    async with mirroring(log) as target:
        await target.wait(1)
        log.start = 5 if is_emptied else 0
        await target.wait(2)
        log.write(3)
        log.write()
        log.start = 8
        await assert_stops(target, "deleted offsets 5 to 7 before they were copied")


@on_virtual_time
async def test_retention_that_overtakes_a_copy_without_records_stops_the_topic():
    log = ModelLog()
    async with mirroring(log) as target:
        await target.wait(1)
        target.source.is_down = True
        await target.wait(20)
        log.write(3)
        log.write()
        log.start, target.source.is_down = 3, False
        await assert_stops(target, "deleted offsets 0 to 2 before they were copied")


@on_virtual_time
async def test_an_empty_source_that_is_a_copy_itself_may_begin_at_any_offset():
    async with mirroring(ModelLog()) as target:
        await target.wait(20)
        target.source.logs = [log_of(2, start=70)]
        await target.wait()
        target.assert_equal()


@on_virtual_time
async def test_a_topic_without_an_id_that_is_recreated_during_a_local_fault_stops(monkeypatch):
    async with mirroring(log_of(5)) as target:
        target.source.topic_id = bytes(16)
        await target.wait()
        with monkeypatch.context() as fault:
            fault.setattr(type(target.partition()), "full", True)
            await target.wait(1)
            target.source.logs = [log_of(9)]
        await assert_stops(target, "other records at offset 4")


@on_virtual_time
async def test_a_recreated_topic_stops_its_copy():
    async with mirroring(log_of(5)) as target:
        await target.wait(1)
        target.source.logs, target.source.topic_id = [log_of(9)], b"n" * 16
        await assert_stops(target, "deleted and recreated")


@on_virtual_time
async def test_the_start_of_an_idle_copy_follows_exactly_also_with_a_new_leader():
    log = log_of(10, 2)
    async with mirroring(log) as target:
        await target.wait(1)
        async with target.without_leader():
            log.start = 3
        for log.start in (3, 7, 20):
            await target.wait(2)
            target.assert_equal()


@on_virtual_time
async def test_local_retention_waits_for_the_promotion():
    async with mirroring(
        log_of(5), settings={"retention.ms": "1", "retention.bytes": "1"}
    ) as target:
        await target.wait(1)
        for state in MirrorState:
            target.set_state(state)
            await target.node.logs.housekeeping.apply_retention()
            assert len(target.records()) == (0 if state is MirrorState.PROMOTED else 5)


@pytest.mark.parametrize("has_new_leader", [False, True])
@on_virtual_time
async def test_a_copy_that_may_have_missed_an_abort_marker_stops_until_it_is_resumed(
    has_new_leader,
):
    log = ModelLog()
    log.begin(7)
    async with mirroring(log, settings=COMPACTED) as target:
        await target.wait(1)
        target.set_link(is_paused=True)
        log.finish(7, is_commit=False)
        log.begin(7)
        log.finish(7, is_commit=True)
        log.remove(0, 2)
        target.clock.advance(2 * DAY_MS)
        if has_new_leader:
            async with target.without_leader():
                pass
        await target.wait(1)
        target.set_link(is_paused=False)
        await assert_stops(target, "delete.retention.ms")
        assert target.report().stable_offset == 0
        target.set_state()
        await target.wait()
        assert target.report().position == 4


@on_virtual_time
async def test_a_long_outage_is_reported_and_heals_if_nothing_was_compacted():
    log = log_of(3)
    async with mirroring(log, settings=COMPACTED) as target:
        await target.wait(1)
        target.source.is_down = True
        await target.wait(1)
        target.clock.advance(2 * DAY_MS)
        assert target.report().problem == "the source is unreachable"
        assert target.report().lag_ms > 2 * DAY_MS
        log.write()
        target.source.is_down = False
        await target.wait()
        target.assert_equal()


@on_virtual_time
async def test_an_old_message_format_stops_the_topic_at_its_offset():
    log = log_of(3)
    log.batches[2] = log.batches[2][:16] + b"\1" + log.batches[2][17:]
    async with mirroring(log) as target:
        await target.wait()
        assert "offset 1 has a message format from before Kafka 0.11" in target.mirrored.reason
        assert target.report().position == 1


@on_virtual_time
async def test_bad_partitions_say_why_and_do_not_stall_the_others():
    damaged, denied = log_of(1), log_of(1)
    damaged.begin(7)
    intact = damaged.batches[2]
    damaged.batches[2], denied.error = intact[:-1] + b"!", ErrorCode.TOPIC_AUTHORIZATION_FAILED
    async with mirroring(damaged, denied, log_of(20)) as target:
        target.source.bytes_max = 1
        await target.wait()
        target.assert_equal(2)
        assert "offset 1 has a wrong CRC" in target.report(0).problem
        assert "lacks the right Read" in target.report(1).problem
        damaged.batches[2], denied.error = intact, 0
        await target.wait()
        target.assert_equal(0)
        target.assert_equal(1)


@on_virtual_time
async def test_one_request_serves_all_partitions_and_a_large_batch_gets_its_turn():
    async with mirroring(log_of(200), log_of(1, size=900), log_of(200)) as target:
        target.source.bytes_max = 200
        await target.wait(0.5)
        target.assert_equal(1)
        assert all(0 < target.report(index).position < 200 for index in (0, 2))
        last = target.source.requests[-1]
        assert (len(last.topics[0].partitions), last.max_bytes) == (3, RESPONSE_BYTES_MAX)


@on_virtual_time
async def test_a_backlog_is_fetched_without_the_idle_partitions_which_still_get_their_turn():
    idle = [ModelLog() for _ in range(BACKLOG_PARTITIONS_MAX)]
    async with mirroring(log_of(50, size=270_000), *idle) as target:
        target.source.bytes_max = 1
        await target.wait(0.4)
        idle[0].write()
        await target.wait(0.6)
        target.assert_equal(1)
        assert target.report().position < 50
        counts = [len(one.topics[0].partitions) for one in target.source.requests]
        assert counts.count(1) > len(counts) / 2


@on_virtual_time
async def test_steady_traffic_shares_requests_and_a_backlog_does_not_wait(monkeypatch):
    monkeypatch.setattr("broker.mirror.copying.fetcher.STEADY_INTERVAL_MS", 1_000)
    log = log_of(20)
    async with mirroring(log) as target:
        target.source.bytes_max = 1
        await target.wait(1)
        target.assert_equal()
        target.source.bytes_max, target.source.requests = 1 << 20, []
        for _ in range(50):
            log.write()
            await target.wait(0.1)
        assert len(target.source.requests) <= 6
        await target.wait()
        target.assert_equal()


@on_virtual_time
async def test_many_idle_partitions_are_polled_longer_and_show_no_lag():
    async with mirroring(*(ModelLog() for _ in range(300))) as target:
        await target.wait(1)
        assert target.source.requests[-1].max_wait_ms > WAIT_MS_MAX
        target.clock.advance(IDLE_FETCH_WAIT_MS_MAX)
        assert target.report().lag_ms == 0


@on_virtual_time
async def test_the_rate_limit_holds_and_can_be_lifted():
    async with mirroring(log_of(200, size=1_000), bytes_per_second=10_000) as target:
        await target.wait(10)
        assert 70_000 < target.copier.copied_bytes("link") < 115_000
        assert target.report().lag_ms > 9_000
        target.set_link(bytes_per_second=0)
        await target.wait(1)
        target.assert_equal()


@on_virtual_time
async def test_a_follower_that_does_not_acknowledge_delays_only_its_partition():
    other = ModelLog()
    async with mirroring(log_of(20, size=500_000), other) as target:
        target.elect(replicas=(1, 2))
        await target.wait(1)
        other.write()
        await target.wait(1)
        assert 0 < target.report().copied_bytes <= UNCOMMITTED_BYTES_MAX + PARTITION_FETCH_BYTES_MAX
        target.assert_equal(1)


@on_virtual_time
async def test_a_full_disk_is_reported_and_the_copy_continues_later():
    async with mirroring(log_of(20, size=1_000)) as target:
        target.vfs.capacity = target.vfs.used_bytes() + 5_000
        await target.wait()
        assert "full" in target.report().problem
        target.vfs.capacity = None
        target.clock.advance(60_000)
        space = target.node.logs.directories[0].free_space
        space.note(space.measure())
        await target.wait()
        target.assert_equal()


@on_virtual_time
async def test_a_response_under_way_is_dropped_when_a_promotion_begins():
    async with mirroring(log_of(50)) as target:
        target.source.bytes_max = 1
        await target.wait(0.3)
        target.set_link()  # the copier pauses after a change, so it learns of the next one late
        await asyncio.sleep(0.001)
        position = target.report().position
        target.set_state(MirrorState.PROMOTING)
        await target.wait()
        assert 0 < position == target.report().position < 50
        target.set_state()
        await target.wait()
        target.assert_equal()


@pytest.mark.parametrize("seed", range(8))
@on_virtual_time
async def test_a_copy_equals_its_source_or_stops_with_a_prefix_of_one_history(seed):
    rng = random.Random(seed)
    log = log_of(1, 3, start=rng.choice([0, 1_000]))
    async with mirroring(log, settings=rng.choice([{}, COMPACTED])) as target:
        for _ in range(40):
            match rng.randrange(10):
                case 0:
                    log.elect()
                    log.high_watermark = rng.choice(
                        [None, *(e for e in log.batches if e > log.start)]
                    )
                case 1:
                    async with target.without_leader():
                        target.source.bytes_max = rng.choice([1, 150, 1 << 20])
                case 2:
                    target.source.is_down = rng.random() < 0.4
                case 3:
                    log.high_watermark = None
                    highest = max(log.start, target.partition().log_end_offset)
                    log.start = rng.randint(log.start, highest)
                case 4:
                    log.begin(rng.randrange(3))
                case 5:
                    log.finish(rng.randrange(3), is_commit=rng.random() < 0.5)
                case 6:
                    target.elect()
                case _:
                    log.high_watermark = None
                    log.end += rng.choice([0, 0, 5])
                    log.write(rng.randint(1, 4))
            await target.wait(rng.choice([0, 0.1, 0.7]))
        target.source.is_down, log.high_watermark = False, None
        log.write()
        log.write()
        await target.wait(5)
        target.assert_equal()
        async with target.without_leader():
            log.truncate(rng.choice([end for end in log.batches if log.start <= end < log.end]))
            for _ in range(rng.randrange(20)):
                log.write(rng.randint(1, 4))
        await assert_stops(target, "truncated")
