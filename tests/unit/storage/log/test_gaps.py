"""A log finds the offsets that were skipped after a loss, and stores nothing for that."""

import pytest

from ottla.core.health.gaps import GAP_OFFSETS_MIN, count_offsets
from ottla.core.health.lag import lag_of
from storage.config import LogConfig
from storage.recovery.apply import OFFSETS_SINCE_CHECKPOINT_MAX
from storage.segments.placeholders import given_up
from tests.support.storage.disk import Disk, append, batch, marker, replicated

JUMP = 10_000_000_000
PIECE = 1 << 30


def fill(log, count):
    for _ in range(count):
        append(log, batch(1, 100))


def gap_batches(gap):
    return [given_up(start, min(start + PIECE, gap.stop), 0) for start in gap[::PIECE]]


def jump(log, length=JUMP):
    gap = range(log.log_end_offset, log.log_end_offset + length)
    log.append_as_follower(memoryview(b"".join(gap_batches(gap))))
    return gap


def count(log):
    return count_offsets(log.log_start_offset, log.log_end_offset, log.gaps.ranges)


@pytest.mark.parametrize("reopen", [Disk.restart, Disk.process_crash])
@pytest.mark.parametrize("length", [JUMP, OFFSETS_SINCE_CHECKPOINT_MAX, GAP_OFFSETS_MIN + 1])
def test_a_log_knows_all_its_gaps_before_and_after_a_restart(reopen, length):
    disk = Disk(LogConfig())
    log = disk.open()
    fill(log, 200)
    first = jump(log, length)
    fill(log, 200)
    second = jump(log, length)
    assert log.gaps.ranges == (first, second)
    log = reopen(disk)
    assert log.gaps.ranges == (first, second)
    third = jump(log, length)
    fill(log, 1)
    assert log.gaps.ranges == (first, range(second.start, third.stop))
    assert count(log) == 401


@pytest.mark.parametrize("is_checked", [False, True])
def test_a_follower_knows_a_gap_after_each_of_its_batches(is_checked):
    log = Disk(LogConfig()).open()
    fill(log, 3)
    for piece in gap_batches(range(3, 3 + 3 * PIECE + 7)):
        log.append_as_follower(memoryview(piece), is_checked=is_checked)
        assert count(log) == 3


def test_a_gap_whose_batches_compaction_has_removed_is_found():
    disk = Disk(LogConfig.from_topic_configs({"cleanup.policy": "compact"}))
    log = disk.open()
    fill(log, 3)
    log.append_as_follower(replicated(batch(2), base_offset=PIECE))
    assert log.gaps.ranges == disk.restart().gaps.ranges == (range(3, PIECE),)


def test_the_short_end_of_a_gap_is_found_after_retention_has_removed_the_rest():
    disk = Disk(LogConfig())
    log = disk.open()
    fill(log, 3)
    jump(log, 2 * PIECE)
    log.roll(5_000)
    end = jump(log, 50).stop
    fill(log, 2)
    log.advance_log_start(end - 10)
    log.note_high_watermark(log.log_end_offset)
    disk.keep_house(600_000)
    log = disk.restart()
    assert log.segments[0].base_offset == end - 50
    assert count(log) == 2


def test_records_that_replace_a_truncated_gap_count():
    log = Disk(LogConfig()).open()
    fill(log, 3)
    jump(log)
    log.truncate_to(3)
    fill(log, 4)
    assert count(log) == 7
    gap = jump(log)
    assert log.gaps.ranges == (gap,)


def test_a_marker_before_a_gap_is_no_lag():
    def lags(log):
        end, gaps = log.log_end_offset, log.gaps.ranges
        return [lag_of(offset, 0, end, log.skipped.before(end, gaps), gaps) for offset in (0, 3)]

    disk = Disk(LogConfig())
    log = disk.open()
    append(log, batch(3, 1, producer_id=1, sequence=0, transactional=True))
    append(log, marker(1), internal=True)
    jump(log)
    assert lags(log) == [3, 0]
    fill(log, 2)
    assert lags(log) == lags(disk.restart()) == [5, 2]
