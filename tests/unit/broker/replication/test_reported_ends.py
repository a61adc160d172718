"""Fetch reports no end below the records that a replica has inherited (SAFETY.md, rule 71)."""

from __future__ import annotations

from types import SimpleNamespace

import pytest

from broker.replication.partition import Partition
from ottla.record.batch import read_header
from tests.support.broker.partitions import Host, lead
from tests.support.storage.disk import batch, marker, replicated

OFFSET_0 = SimpleNamespace(fetch_offset=0, current_leader_epoch=-1)
READER = SimpleNamespace(committed_only=False, may_follow=True)


def elected(leader_id: int | None, *batches: memoryview) -> Partition:
    """Return broker 1's replica after an election. It knows none of the batches to be committed."""
    partition = Host().partition(leader_id=2)
    partition.usable_log.append_as_follower(replicated(*batches, base_offset=0))
    lead(partition, leader_id, 1)
    return partition


def transactional(sequence: int) -> memoryview:
    return batch(producer_id=7, sequence=sequence, transactional=True)


@pytest.mark.parametrize("leader_id", [1, 3, None], ids=["leader", "follower", "without a leader"])
def test_the_reported_end_includes_the_inherited_records(leader_id: int | None) -> None:
    partition = elected(leader_id, batch(), batch(2))
    view = partition.consumer_view
    assert view.reported_ends == (3, 3)
    assert view.read_from_batch_cache(OFFSET_0, READER, 1_000) is None

    partition.machine.high_watermark = 1
    assert view.reported_ends == (3, 3)
    found = partition.read(0, 1_000, committed_only=False, at_least_one=True, may_follow=True)
    assert read_header(found.read()).size == found.size


def test_the_reported_stable_end_is_the_start_of_the_open_transaction() -> None:
    partition = elected(1, transactional(0), marker(7), transactional(1), batch())
    assert partition.consumer_view.reported_ends == (4, 2)
    assert partition.consumer_view.last_stable_offset == 0
    partition.append(marker(7), acks=1, internal=True)
    assert partition.consumer_view.reported_ends == (4, 2)


def test_records_of_the_current_epoch_count_only_once_they_are_committed() -> None:
    partition = elected(1, batch())
    partition.append(batch(), acks=1)
    assert partition.consumer_view.reported_ends == (1, 1)
    partition.machine.high_watermark = 2
    assert partition.consumer_view.reported_ends == (2, 2)


def test_a_follower_does_not_report_the_records_that_it_has_truncated() -> None:
    partition = elected(3, batch(), batch())
    partition.usable_log.truncate_to(1)
    partition.on_truncated()
    partition.usable_log.append_as_follower(replicated(batch(), base_offset=1, leader_epoch=1))
    assert partition.consumer_view.reported_ends == (1, 1)
