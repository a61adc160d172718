"""A leader makes followers delete only what it can prove (SAFETY rules 48 and 49)."""

from __future__ import annotations

import pytest

from broker.replication.leader.copied_batches import start_log_at
from broker.replication.leader.record_deletion import delete_before
from broker.replication.state.progress import PartitionView
from broker.replication.stream.truncation import SET_ASIDE_LOG_EPOCH, Diverging, decide_truncation
from ottla.core.errors import ProtocolError
from storage.manifest.trust import LogTrust
from tests.support.archive.tiered_broker import TieredBroker, write
from tests.support.broker.partitions import fill, lose_start
from tests.support.in_loop import in_loop
from tests.support.storage.compaction import records_of
from tests.unit.broker.replication.compacting_replicas import BOUND_MS, deleted_while_3_is_away
from tests.unit.broker.replication.session_pair import Pair


def apart(*, shared: int, more: int = 0) -> Pair:
    """The follower has `shared` records and is disconnected. The leader has `more` after them."""
    pair = Pair()
    fill(pair.leader, *[b"a"] * shared)
    follow(pair)
    pair.at_leader.close()
    machine = pair.leader.machine
    pair.leader.apply(PartitionView(1, 0, machine.partition_epoch + 1, (1, 2), (1,)))
    fill(pair.leader, *[b"b"] * more)
    pair.connect()
    return pair


def follow(pair: Pair) -> None:
    pair.session.follow(pair.partition)
    tell_state(pair)


def tell_state(pair: Pair) -> None:
    pair.talk()
    pair.at_leader.on_tick(0)
    pair.talk()


def span(pair: Pair) -> tuple[int, int]:
    return pair.partition.log.log_start_offset, pair.partition.log.log_end_offset


def is_set_aside(pair: Pair) -> bool:
    return pair.partition.machine.role.name == "OFFLINE"


def test_a_follower_keeps_the_records_that_its_leader_has_lost() -> None:
    pair = apart(shared=6)
    pair.leader.log.advance_log_start(2)
    lose_start(pair.leader.log, 5)
    follow(pair)  # SUBSCRIBED
    fill(pair.leader, b"c")  # DATA
    tell_state(pair)
    pair.leader.feed.state_changed()  # STATE
    tell_state(pair)
    assert (span(pair), pair.partition.deleted_below) == ((2, 7), 2)


@pytest.mark.parametrize("high_watermark", [0, 3])
def test_a_follower_sets_its_log_aside_instead_of_a_reset_over_lost_records(high_watermark) -> None:
    pair = apart(shared=3, more=4)
    pair.partition.machine.high_watermark = high_watermark
    lose_start(pair.leader.log, 5)
    follow(pair)
    assert (span(pair), is_set_aside(pair)) == ((0, 3), True)


def test_an_old_follower_reads_the_demand_as_a_cut_of_its_whole_log() -> None:
    assert decide_truncation(Diverging(SET_ASIDE_LOG_EPOCH, 2), [(0, 1), (4, 3)], 1, 9) == 1


@pytest.mark.parametrize("shared", [0, 3])
def test_a_follower_without_lost_records_starts_at_the_first_offset_of_the_leader(shared) -> None:
    pair = apart(shared=shared, more=7 - shared)
    pair.leader.log.advance_log_start(3)
    lose_start(pair.leader.log, 5)
    follow(pair)
    assert (span(pair), is_set_aside(pair)) == ((5, 7), False)


def test_a_copy_of_a_log_with_a_lost_start_proves_no_more_than_its_source() -> None:
    pair = apart(shared=0, more=7)
    lose_start(pair.leader.log, 5)
    follow(pair)
    assert (span(pair), pair.partition.deleted_below) == ((5, 7), 0)


@in_loop
async def test_a_deletion_below_the_start_of_both_logs_is_saved_and_completes() -> None:
    pair = apart(shared=6)
    follow(pair)
    for replica in (pair.leader, pair.partition):
        lose_start(replica.log, 5)
        replica.log_start_saved(5)
    pair.session.report_saved_log_start(pair.partition)
    done = delete_before(pair.leader, 4)
    tell_state(pair)
    assert (pair.partition.deleted_below, pair.host.log_starts) == (4, [pair.partition])
    assert done.done()


def test_an_outdated_log_with_lost_records_is_kept() -> None:
    replicas = deleted_while_3_is_away()
    replicas.age(BOUND_MS)
    before = records_of(replicas.of[3].log)
    lose_start(replicas.leader.log, 4)
    replicas.connect(3)
    replicas.talk()
    assert (records_of(replicas.of[3].log), replicas.copies()) == (before, 1)


def test_the_first_offset_of_a_mirror_is_a_deletion() -> None:
    pair = Pair()
    start_log_at(pair.leader, 40)
    follow(pair)
    assert (pair.leader.deleted_below, pair.partition.deleted_below) == (40, 40)


@in_loop
async def test_a_mirror_learns_only_the_start_that_its_source_can_prove() -> None:
    source = TieredBroker()
    partition = source.partition({})
    write(partition, 8)
    lose_start(partition.usable_log, 5)
    assert (await source.fetch(7)).log_start_offset == 0
    assert (await source.list_offset(-2)).offset == 5
    partition.usable_log.advance_log_start(6)
    assert (await source.fetch(7)).log_start_offset == 6


@pytest.mark.parametrize(
    ("trust", "leader_start", "stays"),
    [
        (LogTrust.SHORTENED, 0, True),
        (LogTrust.START_UNPROVEN, 3, False),
        (LogTrust.START_UNPROVEN, 4, True),
        (LogTrust.UNPROVEN, 4, False),
    ],
)
def test_a_doubtful_log_is_compared_before_it_joins_the_isr(trust, leader_start, stays) -> None:
    pair = apart(shared=6)
    pair.leader.log.advance_log_start(leader_start)
    lose_start(pair.partition.log, 4)
    pair.partition.log.facts.trust = trust
    follow(pair)
    assert pair.partition.log.facts.trust is (LogTrust.SOUND if stays else trust)
    assert bool(pair.leader_host.proposals) == stays
    assert (span(pair), pair.host.unproven) == ((4, 6), [] if stays else [pair.partition])


def test_a_log_is_not_copied_anew_from_a_leader_that_lacks_the_same_start() -> None:
    pair = apart(shared=6)
    for replica in (pair.leader, pair.partition):
        lose_start(replica.log, 4)
    pair.partition.log.facts.trust = LogTrust.START_UNPROVEN
    follow(pair)
    assert (pair.partition.log.facts.trust, pair.host.unproven) == (LogTrust.SOUND, [])


def test_an_unproven_log_serves_no_consumer_until_it_is_elected() -> None:
    pair = apart(shared=2)
    pair.partition.log.facts.trust = LogTrust.UNPROVEN
    with pytest.raises(ProtocolError, match="NOT_LEADER_OR_FOLLOWER"):
        pair.partition.serving.check_leader(-1, may_follow=True)
    pair.both_lead(2, 1)
    pair.partition.serving.check_leader(-1)
    assert pair.partition.log.facts.trust is LogTrust.SOUND
