"""The work of a request does not grow with the segments and producers of its log."""

from __future__ import annotations

import random
from collections.abc import Callable

import pytest

from ottla.core.errors import ProtocolError
from storage.log.expiry import delete_old_segments
from storage.log.log import Log
from storage.manager.housekeeping import CHECKPOINT_INTERVAL_MS
from storage.segments import search
from storage.segments.indexing import rebuild_indexes
from storage.segments.transaction_index import AbortedTransaction
from tests.support.steps import Steps
from tests.support.storage.disk import Disk, append, batch, fill, marker


def log_of(segments: int) -> Log:
    log = Disk().open()
    fill(log, segments, size=600)
    assert len(log.segments) == segments
    return log


def begin(log: Log, producer_id: int) -> None:
    append(log, batch(producer_id=producer_id, sequence=0, transactional=True), internal=True)


def test_no_look_up_walks_all_segments() -> None:
    def measure(log: Log) -> list[int]:
        end = log.log_end_offset
        first = log.read(0, 1, end_offset=end)
        assert first is not None
        look_ups: list[Callable[[], object]] = [
            lambda: log.read(0, 1, end_offset=end),
            lambda: log.aborted_transactions(0, 1),
            lambda: log.offset_for_timestamp(1_000 + end - 2, end),
            lambda: log.offset_for_timestamp(10**12, end),
            lambda: log.max_timestamp_offset(end),
            lambda: log.reader.bytes_to_log_end_exceed(first, 10**9),
        ]
        counts = []
        for look_up in look_ups:
            look_up()
            with Steps() as steps:
                look_up()
            counts.append(steps.count)
        return counts

    assert measure(log_of(400)) == pytest.approx(measure(log_of(10)), abs=100)


def test_appends_and_the_last_stable_offset_do_not_walk_the_producers() -> None:
    def measure(producers: int) -> int:
        log = Disk().open()
        for producer_id in range(producers):
            begin(log, producer_id)
            append(log, marker(producer_id), internal=True)
        log.seal(log.active_segment)
        with Steps() as steps:
            begin(log, producers)
            assert log.producers.first_undecided_offset(0) == 0
        return steps.count

    assert measure(300) < measure(3) + 100


def test_a_replica_that_nobody_reads_forgets_only_committed_transactions() -> None:
    disk = Disk()
    log = disk.open()
    for _ in range(3):
        begin(log, 7)
        append(log, marker(7), internal=True)
    disk.manager.note_high_watermark(log.topic_id, 0, 5)
    disk.keep_house(CHECKPOINT_INTERVAL_MS)
    assert log.producers.first_undecided_offset(0) == 4


def test_a_skipped_segment_is_searched_again_after_its_repair() -> None:
    log = log_of(5)
    segment, aborted = log.segments[2], AbortedTransaction(7, 0, 2, 3)
    assert log.aborted_transactions(0, 1) == []
    segment.replace_aborted_transactions(2, 3, [aborted])
    segment.max_timestamp = 0
    assert log.aborted_transactions(0, 1) == [aborted]
    rebuild_indexes(segment, 200)
    assert log.offset_for_timestamp(1_002, 5) == (1_002, 2, 0)


def test_a_skipped_index_that_turns_out_damaged_stops_the_search() -> None:
    log = log_of(5)
    assert log.aborted_transactions(0, 1) == []
    log.segments[2].transactions.note_damaged()
    with pytest.raises(ProtocolError, match="rebuilt"):
        log.aborted_transactions(0, log.log_end_offset)


@pytest.mark.parametrize("seed", range(4))
def test_results_equal_those_of_a_walk_over_all_segments(seed: int) -> None:
    source, log = random.Random(seed), Disk().open()
    for _ in range(250):
        start, end, choice = log.log_start_offset, log.log_end_offset, source.random()
        if choice < 0.04:
            log.truncate_to(max(start, end - source.randrange(8)))
        elif choice < 0.08:
            log.advance_log_start(min(end, start + source.randrange(8)))
        elif choice < 0.12:
            delete_old_segments(log, 0, end)
        elif choice < 0.25:
            begin(log, source.randrange(3))
        elif choice < 0.35:
            append(log, marker(source.randrange(3), commit=choice < 0.28), internal=True)
        else:
            append(log, batch(1, 400, 1_000 + end + source.randrange(60)))
        start, segments = log.log_start_offset, log.segments
        low, high = sorted(source.randint(start, log.log_end_offset) for _ in range(2))
        time = 1_000 + source.randrange(end + 60)
        assert log.aborted_transactions(low, high) == search.find_aborted(segments, low, high)
        assert log.max_timestamp_offset(high) == search.find_max_timestamp(segments, start, high)
        assert log.offset_for_timestamp(time, high) == search.find_timestamp(
            segments, time, start, high
        )
