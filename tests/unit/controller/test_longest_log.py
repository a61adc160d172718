"""The election of the longest log keeps committed records (SAFETY.md, rule 68)."""

from __future__ import annotations

from dataclasses import replace

import pytest

from controller.generated import metadata_pb2 as pb
from controller.metadata.codec import decode_snapshot, encode_snapshot, epoch_start_messages
from controller.metadata.state import FormerDirectory, LogEnd, PartitionMetadata
from controller.partitions.longest_log import longest_log
from tests.support.controller.cluster_states import Cluster

WAITING = PartitionMetadata(bytes(16), 0, (3, 1, 2), (), None, 9, 9, last_known_elr=(1, 2))
"""Brokers 1 and 2 are members. Broker 3 is an outsider, and the preferred leader."""


def log(broker_id: int, epoch_starts: dict[int, int], end: int, *, start: int = 0) -> LogEnd:
    entries = tuple(epoch_starts.items())
    last_epoch = max((epoch for epoch, offset in entries if offset < end), default=-1)
    return LogEnd(broker_id, 0, last_epoch, end, log_start_offset=start, epoch_starts=entries)


def winner(*logs: LogEnd, partition: PartitionMetadata = WAITING) -> int:
    return longest_log(partition, logs).broker_id


@pytest.mark.parametrize("end", [2, 3, 50])
def test_a_former_leader_does_not_win_with_uncommitted_records_of_a_higher_epoch(end: int) -> None:
    assert winner(log(1, {0: 0}, 2), log(2, {0: 0}, 2), log(3, {0: 0, 1: 1}, end)) == 1


def test_a_longer_outsider_loses_if_it_lacks_the_last_epoch_of_the_best_member() -> None:
    assert winner(log(1, {0: 0, 1: 5}, 8), log(3, {0: 0}, 20)) == 1
    assert winner(log(1, {0: 0, 1: 5}, 8), log(3, {0: 0, 2: 9}, 20)) == 1


@pytest.mark.parametrize("epoch_starts", [{0: 0}, {0: 0, 1: 8}, {0: 0, 1: 9, 4: 10}])
def test_an_outsider_wins_with_the_records_that_the_members_have_lost(
    epoch_starts: dict[int, int],
) -> None:
    assert winner(log(1, {0: 0}, 5), log(2, {0: 0}, 8), log(3, epoch_starts, 12)) == 3


def test_an_outsider_wins_if_all_that_the_members_still_have_was_deleted() -> None:
    assert winner(log(1, {0: 0}, 8), log(3, {2: 9}, 12, start=10)) == 3
    assert winner(log(1, {}, 0), log(3, {2: 0}, 12)) == 3


def test_a_member_wins_among_equal_logs_since_it_knows_the_latest_deletion() -> None:
    assert winner(log(1, {0: 0}, 8, start=4), log(3, {0: 0}, 8)) == 1


def test_an_outsider_loses_if_its_reported_epochs_do_not_reach_back_far_enough() -> None:
    assert winner(log(1, {0: 0}, 8), log(3, {5: 9}, 12)) == 1


@pytest.mark.parametrize("epoch_starts", [{}, {1: 50}])
@pytest.mark.parametrize("outdated_id", [2, 3])
@pytest.mark.parametrize("end", [10, 100])
def test_an_emptied_log_beats_a_log_that_ends_at_or_below_its_start(
    epoch_starts: dict[int, int], outdated_id: int, end: int
) -> None:
    assert winner(log(1, epoch_starts, 100, start=100), log(outdated_id, {0: 0}, end)) == 1


def test_an_emptied_log_loses_to_a_log_that_continues_it() -> None:
    assert winner(log(1, {}, 100, start=100), log(2, {0: 0}, 101)) == 2
    assert winner(log(1, {0: 0}, 100, start=100), log(3, {0: 0}, 101)) == 3


def test_an_emptied_log_with_its_epoch_beats_a_longer_log_of_another_history() -> None:
    assert winner(log(1, {1: 10}, 100, start=100), log(3, {0: 0}, 120)) == 1


def test_an_emptied_outsider_of_an_earlier_history_does_not_replace_records() -> None:
    assert winner(log(1, {5: 0}, 50), log(3, {}, 100, start=100)) == 1
    assert winner(log(1, {5: 0}, 50), log(3, {3: 0}, 100, start=100)) == 1


def test_a_member_with_an_old_copy_of_its_directory_counts_as_an_outsider() -> None:
    partition = replace(WAITING, former_directories=(FormerDirectory(2, bytes(16), (1, 1)),))
    assert winner(log(1, {0: 0}, 2), log(2, {0: 0, 1: 1}, 2), partition=partition) == 1


@pytest.mark.parametrize(
    ("level", "outsider", "leader_id"),
    [
        (31, log(3, {0: 0, 1: 1}, 3), 3),
        (32, log(3, {0: 0, 1: 1}, 3), 1),
        (32, log(3, {0: 0, 1: 2}, 3), 3),
        (32, log(3, {1: 2}, 4, start=3), 3),
    ],
)
def test_from_level_32_on_the_reported_history_decides_also_after_a_snapshot(
    level: int, outsider: LogEnd, leader_id: int
) -> None:
    cluster = Cluster(3)
    cluster.state.features["metadata.version"] = level
    topic_id = cluster.topic("t", [1, 2, 3]).topic_id
    cluster.set_isr(1, 2)
    for broker_id in (3, 2, 1):
        cluster.start(broker_id, stop=pb.STOP_STATE_UNCLEAN)
    for end in (outsider, log(1, {0: 0}, 2), log(2, {0: 0}, 1)):
        assert cluster.partition().leader_id is None
        report = pb.ReportLogEnds(
            broker_id=end.broker_id, broker_epoch=cluster.epoch(end.broker_id)
        )
        report.partitions.add(
            topic_id=topic_id,
            last_epoch=end.last_epoch,
            log_end_offset=end.log_end_offset,
            log_start_offset=end.log_start_offset,
            epoch_starts=epoch_start_messages(end.epoch_starts),
        )
        cluster.do(report_log_ends=report)
        cluster.state, _ = decode_snapshot(encode_snapshot(cluster.state, 0))
    assert cluster.partition().leader_id == leader_id
