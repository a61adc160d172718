"""Damage in the leader's files never reaches a follower."""

from __future__ import annotations

import pytest

from storage.damage.log_damage import READER_WAIT_MS
from storage.vfs import read_file
from tests.unit.broker.replication.two_streams import Pair

SEGMENT = f"/logs/topic-0/{0:020}.log"
RECORDS = 6


@pytest.mark.parametrize("cold", [False, True])
@pytest.mark.parametrize("number", range(RECORDS))
@pytest.mark.parametrize("byte", [7, 11, 15, 100], ids=["offset", "length", "epoch", "record"])
def test_a_leader_that_reads_a_flipped_bit_keeps_leading(
    byte: int, number: int, cold: bool
) -> None:
    pair = Pair(records=RECORDS)
    pair.reads.cold = cold
    log = pair.leader.usable_log
    whole = read_file(pair.leader_host.vfs, SEGMENT)
    position = len(whole) // RECORDS * number + byte
    log.segments[0].file.pwrite(bytes([whole[position] ^ 2]), position)
    pair.follow()
    for _ in range(2 * RECORDS):
        pair.pass_time(100)
        pair.reads.complete()
    assert whole.startswith(read_file(pair.host.vfs, SEGMENT))
    assert [(one.base_offset, one.end_offset) for one in log.damage.ranges] == [
        (number, number + 1)
    ]
    assert pair.partition.log_end_offset == number
    assert pair.leader.is_leader
    assert not log.directory.offline


@pytest.mark.parametrize("has_level", [False, True])
@pytest.mark.parametrize("number", [0, 2, RECORDS - 1])
def test_the_follower_gets_a_placeholder_if_no_repair_comes(number: int, has_level: bool) -> None:
    pair = Pair(records=RECORDS)
    pair.leader_host.sends_placeholders = has_level
    segment = pair.leader.usable_log.segments[0]
    segment.file.pwrite(b"?", segment.size // RECORDS * number + 100)
    pair.follow()
    pair.pass_time(READER_WAIT_MS + 1_000)
    log = pair.partition.usable_log
    assert log.log_end_offset == (RECORDS if has_level else number)
    assert [one.base_offset for one in log.damage.ranges] == [number] * has_level
    assert bool(pair.leader_host.proposals) or not has_level
