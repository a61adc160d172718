"""Damage in the leader's files never reaches a follower."""

from __future__ import annotations

import pytest

from storage.vfs import read_file
from tests.unit.broker.replication.two_streams import Pair

SEGMENT = f"/logs/topic-0/{0:020}.log"
RECORDS = 6


@pytest.mark.parametrize("cold", [False, True])
@pytest.mark.parametrize("number", range(RECORDS))
@pytest.mark.parametrize("byte", [7, 11, 15, 100], ids=["offset", "length", "epoch", "record"])
def test_a_leader_that_reads_a_flipped_bit_goes_offline(byte: int, number: int, cold: bool) -> None:
    pair = Pair(records=RECORDS)
    pair.reads.cold = cold
    log = pair.leader.usable_log
    whole = read_file(pair.leader_host.vfs, SEGMENT)
    position = len(whole) // RECORDS * number + byte
    log.segments[0].file.pwrite(bytes([whole[position] ^ 2]), position)
    pair.follow()
    for _ in range(RECORDS):
        pair.talk()
        pair.reads.complete()
    assert whole.startswith(read_file(pair.host.vfs, SEGMENT))
    assert log.damaged
    assert not log.directory.offline
    assert pair.leader_host.failed == [pair.leader]
