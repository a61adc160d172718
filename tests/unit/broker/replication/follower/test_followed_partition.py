from __future__ import annotations

import pytest

from broker.replication.follower.followed_partition import Diverged, FollowedPartition
from broker.replication.partition import Partition
from broker.replication.stream.truncation import Diverging
from ottla.core.backoff import Backoff
from tests.support.broker.partitions import (
    Host,
    batch_of,
    fill,
    lead,
    make_logs,
    replicate,
)


def follow(partition: Partition) -> FollowedPartition:
    return FollowedPartition(partition, Backoff(0, 0))


def test_describes_the_log_by_its_last_record() -> None:
    host = Host(2)
    partition = host.partition(leader_id=1, leader_epoch=3)
    ask = follow(partition).describe(20)
    assert (ask.leader_epoch, ask.broker_epoch) == (3, 20)
    assert (ask.log_end_offset, ask.last_epoch, ask.log_start_offset) == (0, None, 0)
    replicate(partition, 0, batch_of(b"a", leader_epoch=2), 0, 0)
    ask = follow(partition).describe(20)
    assert (ask.log_end_offset, ask.last_epoch) == (1, 2)


def test_a_flipped_epoch_of_the_last_batch_is_not_reported_to_the_leader() -> None:
    host = Host(2)
    replicate(host.partition(), 0, batch_of(b"a", leader_epoch=1 ^ 8), 0, 0)
    host.vfs.process_crash()
    host.logs = make_logs(2, host.vfs, host.clock)
    partition = host.partition(leader_id=1, leader_epoch=3)
    ask = follow(partition).describe(20)
    assert (ask.log_end_offset, ask.last_epoch) == (1, 1)
    assert partition.usable_log.damage.at(0)


def test_appends_at_its_end_and_nowhere_else() -> None:
    partition = Host(2).partition(leader_id=1)
    batch = batch_of(b"a", leader_epoch=0)
    replicate(partition, 0, batch, 5, 0)
    assert partition.high_watermark == 1
    replicate(partition, 0, batch, 5, 0)
    replicate(partition, 2, batch_of(b"a", base_offset=2, leader_epoch=0), 5, 0)
    assert partition.log_end_offset == 1


def test_cuts_by_epoch_and_never_by_high_watermark() -> None:
    partition = Host(2).partition(leader_id=2)
    fill(partition, b"a", b"b", b"c")
    lead(partition, 1, 1)
    assert partition.high_watermark == 0
    follow(partition).truncate(Diverging(0, 2))
    assert partition.log_end_offset == 2


def test_a_high_watermark_that_the_log_no_longer_reaches_is_not_kept() -> None:
    host = Host(2)
    partition = host.partition(leader_id=1)
    replicate(partition, 0, batch_of(b"a", leader_epoch=0), 1, 0)
    replicate(partition, 1, batch_of(b"b", base_offset=1, leader_epoch=0), 2, 0)
    assert host.logs.high_watermark(partition.log) == 2
    partition.usable_log.advance_log_start(2)
    follow(partition).truncate(Diverging(0, 1))
    replicate(partition, 1, batch_of(b"c", base_offset=1, leader_epoch=0), 1, 0)
    assert (partition.high_watermark, host.logs.high_watermark(partition.log)) == (1, 1)


@pytest.mark.parametrize(("high_watermark", "is_unmatched"), [(2, False), (0, True)])
def test_a_log_is_never_cut_below_what_may_be_committed(
    high_watermark: int, is_unmatched: bool
) -> None:
    partition = Host(2).partition(leader_id=1)
    partition.is_unmatched = is_unmatched
    replicate(partition, 0, batch_of(b"a", b"b", leader_epoch=0), high_watermark, 0)
    with pytest.raises(Diverged, match="offsets 1 to 1"):
        follow(partition).truncate(Diverging(0, 1))
    with pytest.raises(Diverged, match="offsets 0 to 1"):
        follow(partition).reset(0)
    assert partition.log_end_offset == 2
    follow(partition).reset(2)  # the leader has deleted these records
    assert partition.log_start_offset == 2


def test_starts_anew_at_the_leaders_log_start() -> None:
    partition = Host(2).partition(leader_id=2)
    fill(partition, b"a")
    lead(partition, 1, 1)
    follow(partition).reset(7)
    assert (partition.log_start_offset, partition.log_end_offset) == (7, 7)


def test_log_start_reaches_no_further_than_the_log() -> None:
    partition = Host(2).partition(leader_id=1)
    replicate(partition, 0, batch_of(b"a", leader_epoch=0), 0, 9)
    assert partition.log_start_offset == 1


def test_a_failed_append_is_told() -> None:
    host = Host(2)
    partition = host.partition(leader_id=1)
    assert partition.log is not None
    partition.log.directory.fail(OSError(5, "EIO"))
    replicate(partition, 0, batch_of(b"a", leader_epoch=0), 0, 0)
    assert host.failed == [partition]
