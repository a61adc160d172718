"""A running leader does not give up acknowledged records to gain availability (rule 65)."""

from __future__ import annotations

import pytest

from broker.replication.follower.followed_partition import FollowedPartition
from broker.replication.partition import Partition
from broker.replication.state.progress import PartitionView
from broker.replication.stream.truncation import Diverging
from ottla.core.backoff import Backoff
from ottla.core.errors import ErrorCode, ProtocolError
from tests.support.broker.partitions import Host, batch_of

FOLLOWERS = frozenset({2, 3})


class Response:
    """The outcome of a write. `code` is None while the write waits."""

    code: ErrorCode | None = None

    def finish(self, result: None) -> None:
        self.code = ErrorCode.NONE

    def fail(self, error: ProtocolError) -> None:
        self.code = error.code


class Leader:
    """Broker 1, which needs one follower to commit."""

    def __init__(self) -> None:
        self.host = Host()
        self.partition: Partition = self.host.partition(min_insync=2)
        self.machine = self.partition.machine

    def elect(self, leader_id: int) -> None:
        """Make this replica the whole ISR. The others are eligible."""
        epochs = self.machine.leader_epoch + 1, self.machine.partition_epoch + 1
        elr = tuple({1, 2, 3} - {leader_id})
        self.partition.apply(PartitionView(leader_id, *epochs, (1, 2, 3), (leader_id,), elr=elr))

    def wait(self, next_offset: int, acks: int = 1) -> Response:
        response = Response()
        self.partition.requests.notify(response, acks, next_offset, self.machine.leader_epoch)
        return response

    def write(self, acks: int = 1) -> Response:
        appended = self.partition.append(batch_of(b"record"), acks=acks)
        return self.wait(appended.last_offset + 1, acks)

    def replicate(self) -> None:
        end_offset = self.partition.log_end_offset
        for follower in FOLLOWERS:
            self.partition.run(self.machine.on_subscribed(follower, follower * 10, end_offset, 0))

    def resigns_when_cut_off(self) -> bool:
        for follower in FOLLOWERS:
            self.machine.on_unsubscribed(follower)
        self.machine.on_silent_followers(FOLLOWERS)
        self.machine.on_silent_brokers(FOLLOWERS)
        self.partition.tick()
        return self.machine.is_resigning

    def truncate(self, end_offset: int) -> list[str]:
        """Truncate as a follower, and return the causes of the reported losses."""
        FollowedPartition(self.partition, Backoff(0, 0)).truncate(Diverging(0, end_offset))
        losses = self.partition.usable_log.directory.losses
        return [problem.cause for problem in losses.problems(1, self.host.clock.now_ms())]


@pytest.fixture
def leader() -> Leader:
    return Leader()


@pytest.mark.parametrize("is_written_at_once", [True, False])
def test_a_leader_with_an_uncommitted_acknowledged_record_stays(leader, is_written_at_once):
    leader.elect(1)
    if is_written_at_once:
        response = leader.write()
    else:
        response = leader.wait(1)
        leader.partition.append(batch_of(b"record"), acks=1)
    assert response.code is ErrorCode.NONE
    assert not leader.resigns_when_cut_off()
    assert leader.machine.stays_for_acknowledged_records
    assert leader.write().code is ErrorCode.NONE


def test_records_that_nobody_was_promised_do_not_keep_a_leader(leader):
    leader.write()
    leader.replicate()
    leader.write(acks=-1)
    leader.partition.append(batch_of(b"record"), acks=0)
    leader.partition.append(batch_of(b"record"), acks=1, internal=True)
    leader.elect(1)
    assert leader.resigns_when_cut_off()
    assert not leader.machine.stays_for_acknowledged_records


def test_a_reelected_leader_stays_for_the_records_of_its_earlier_epoch(leader):
    leader.write()
    leader.elect(2)
    leader.elect(1)
    assert not leader.resigns_when_cut_off()


def test_truncated_records_do_not_keep_a_leader(leader):
    leader.write()
    leader.elect(2)
    leader.truncate(0)
    leader.elect(1)
    assert leader.resigns_when_cut_off()


def test_a_leader_acknowledges_nothing_until_its_resignation_is_refused(leader):
    leader.partition.append(batch_of(b"record"), acks=-1)
    leader.elect(1)
    queued = leader.wait(2)
    assert leader.resigns_when_cut_off()
    assert queued.code is ErrorCode.NOT_LEADER_OR_FOLLOWER
    retry_of_stored_batch = leader.wait(1)
    assert retry_of_stored_batch.code is ErrorCode.NOT_ENOUGH_REPLICAS_AFTER_APPEND
    with pytest.raises(ProtocolError, match="NOT_ENOUGH_REPLICAS"):
        leader.write()
    assert leader.partition.log_end_offset == 1
    leader.partition.on_isr_refused(leader.host.proposals[-1])
    assert leader.write().code is ErrorCode.NONE
    leader.host.clock.advance(60_000)
    assert not leader.resigns_when_cut_off()


def test_a_leader_that_resigns_within_its_isr_acknowledges_only_committed_records(leader):
    assert leader.write().code is ErrorCode.NONE
    assert leader.resigns_when_cut_off()
    replicated = leader.write()
    assert replicated.code is None
    leader.replicate()
    assert replicated.code is ErrorCode.NONE
    unreplicated = leader.write()
    leader.elect(2)
    assert unreplicated.code is ErrorCode.NOT_LEADER_OR_FOLLOWER


def test_a_broker_reports_the_truncation_of_records_that_it_has_acknowledged(leader):
    for acks in (1, 1, 1, -1):
        leader.write(acks)
    leader.elect(2)
    assert leader.truncate(3) == []
    (cause,) = leader.truncate(1)
    assert "topic-0 has discarded offsets 1 to 2" in cause
