"""A copy of a log keeps the age of its batches (SAFETY.md, rule 73)."""

import pytest

from controller.metadata.rules import METADATA_VERSION_FEATURE
from ottla.core.levels import Level
from tests.support.broker.partitions import fill
from tests.support.broker.two_disks import TWO, Broker
from tests.support.storage.disk import batch
from tests.unit.broker.replication.session_pair import Pair

DAY_MS = 86_400_000


@pytest.mark.parametrize(("level", "age_ms"), [(Level.ARRIVAL_TIMES, DAY_MS), (31, 0)])
def test_a_new_follower_learns_the_age_although_the_clocks_differ(level, age_ms):
    pair = Pair()
    pair.leader_host.compaction.metadata.state.features[METADATA_VERSION_FEATURE] = level
    fill(pair.leader, b"a", b"b")
    pair.leader_host.clock.advance(DAY_MS)
    pair.session.follow(pair.partition)
    pair.talk()
    assert pair.partition.log_end_offset == 2
    assert pair.partition.usable_log.age_ms_below(2) == age_ms


def test_a_move_to_another_directory_keeps_the_age():
    broker = Broker()
    broker.open()
    broker.log.append_as_leader(batch(), leader_epoch=0, timestamp_ms=broker.clock.timestamp_ms())
    broker.clock.advance(DAY_MS)
    broker.request()
    broker.move()
    assert broker.where() == TWO
    assert broker.log.age_ms_below(1) == DAY_MS
    broker.manager.close()
    broker.start()
    assert broker.open().age_ms_below(1) == DAY_MS
