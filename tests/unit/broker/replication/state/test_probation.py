"""Broker 1 crashed and is elected. Broker 2 is eligible too, and broker 3 is not."""

from __future__ import annotations

import asyncio
from dataclasses import replace
from itertools import count

import pytest

from broker.control.metadata_cache import MetadataCache
from broker.control.requests import ReplicaState
from broker.replication.health.unproven_replicas import UnprovenReplicas
from broker.replication.interfaces import partition_view_of
from broker.replication.leader.subscription import Subscription
from broker.replication.state.probation import WAIT_MS
from broker.replication.stream.frames import Subscribe
from controller.metadata.state import (
    BrokerRegistration,
    ClusterState,
    PartitionMetadata,
    TopicMetadata,
)
from ottla.core.errors import ErrorCode, ProtocolError
from storage.directories.directory import StopState
from tests.support.broker.partitions import TOPIC_ID, Host, fill, leader_session

END = 3


class RestartedLeader:
    def __init__(self, stop_state: StopState = StopState.PROCESS_CRASH) -> None:
        self.host = Host()
        self.host.logs.directories[0].stop_state = stop_state
        self.replica = self.host.partition(min_insync=2)
        fill(self.replica, *[b"record"] * END)
        self.cache = MetadataCache()
        self.changed = asyncio.Event()
        self.numbers = count(1)
        self.unproven = UnprovenReplicas(
            1, self.cache, lambda: 10, lambda *_: self.replica, self.changed
        )
        self.publish(isr=(), elr=(1, 2))
        self.publish(isr=(1,), elr=(2,))

    def publish(self, *, isr: tuple[int, ...], elr: tuple[int, ...], applied: bool = True) -> None:
        """New metadata, in which the first member of the ISR leads."""
        number, leader_id = next(self.numbers), next(iter(isr), None)
        leader_epoch = self.replica.leader_epoch + (leader_id != self.replica.leader_id)
        info = PartitionMetadata(TOPIC_ID, 0, (1, 2, 3), isr, leader_id, leader_epoch, number, elr)
        state = ClusterState()
        state.replay(BrokerRegistration(1, 10, bytes(16), (), "", 0, None, False, False, ()))
        state.topics[TOPIC_ID] = TopicMetadata("topic", TOPIC_ID, (info,), False)
        self.cache.install(state, number, 1)
        if applied:
            self.replica.apply(partition_view_of(info))

    def refuses(self, follower_id: int, log_end_offset: int, *, differs=False, epochs=()) -> bool:
        """Whether the follower must ask again, and is told neither to append nor to truncate."""
        replica = self.replica
        ask = Subscribe(TOPIC_ID, 0, replica.leader_epoch, follower_id * 10, log_end_offset, 0, 0)
        if epochs:
            ask = replace(ask, last_epoch=epochs[-1][0], epochs=epochs)
        subscription = Subscription(leader_session(self.host), 1, replica, follower_id, 0)
        try:
            subscription.admit(ask, next(self.numbers), has_other_batch=differs)
        except ProtocolError as error:
            return error.code is ErrorCode.NOT_LEADER_OR_FOLLOWER
        return False


def test_a_leader_with_a_shorter_log_than_an_eligible_replica_resigns() -> None:
    leader = RestartedLeader()
    assert leader.refuses(2, END + 1)
    assert leader.unproven.states() == {(TOPIC_ID, 0): ReplicaState.OFFLINE}
    assert leader.changed.is_set()
    leader.host.clock.advance(WAIT_MS)
    assert leader.refuses(3, 1)
    leader.publish(isr=(2,), elr=())
    assert leader.unproven.states() == {}
    leader.replica.serving.check_leader(-1, may_follow=True)


def test_a_leader_that_resigned_truncates_nobody_until_it_applies_the_change() -> None:
    leader = RestartedLeader()
    assert leader.refuses(2, END + 1)
    leader.publish(isr=(2,), elr=(), applied=False)
    assert leader.refuses(2, END + 1)


def test_readers_and_other_followers_wait_for_an_eligible_replica() -> None:
    leader = RestartedLeader()
    assert leader.refuses(3, 1)
    with pytest.raises(ProtocolError):
        leader.replica.serving.check_leader(-1)
    assert not leader.refuses(2, END)
    assert not leader.refuses(3, END + 1)
    leader.replica.serving.check_leader(-1)
    assert leader.unproven.states() == {}


def test_the_wait_ends_if_no_log_is_longer() -> None:
    leader = RestartedLeader()
    leader.host.clock.advance(WAIT_MS)
    leader.replica.serving.check_leader(-1)
    assert not leader.refuses(3, END)


@pytest.mark.parametrize(
    "epochs", [((0, 0),), ((0, 0), (1, END)), ((1, END),)], ids=["same", "later", "deleted"]
)
def test_after_the_wait_a_leader_hands_over_to_a_log_that_extends_its_own(epochs) -> None:
    leader = RestartedLeader()
    assert leader.refuses(3, END + 1, epochs=epochs)
    assert leader.host.proposals == []
    leader.host.clock.advance(WAIT_MS)
    assert leader.refuses(3, END + 1, epochs=epochs)
    assert leader.refuses(3, END + 1, epochs=epochs)
    assert [change.isr for change in leader.host.proposals] == [((3, 30),)]


def test_after_the_wait_a_longer_log_that_lacks_a_record_of_the_leader_is_truncated() -> None:
    leader, epochs = RestartedLeader(), ((0, 0), (1, END - 1))
    assert leader.refuses(3, END + 1, epochs=epochs)
    leader.host.clock.advance(WAIT_MS)
    assert not leader.refuses(3, END + 1, epochs=epochs)
    assert leader.host.proposals == []


def test_a_longer_log_of_unknown_history_is_kept_while_another_replica_is_eligible() -> None:
    leader = RestartedLeader()
    leader.host.clock.advance(100 * WAIT_MS)
    fill(leader.replica, b"acks=1", b"hides nothing")
    assert leader.refuses(3, END + 1)
    assert leader.unproven.states() == {}
    leader.publish(isr=(1,), elr=())
    assert not leader.refuses(3, END + 1)


def test_a_leader_resigns_if_both_followers_have_another_last_batch() -> None:
    leader = RestartedLeader()
    assert leader.refuses(2, END, differs=True)
    assert leader.unproven.states() == {}
    assert leader.refuses(3, END, differs=True)
    assert leader.unproven.states() == {(TOPIC_ID, 0): ReplicaState.OFFLINE}


def test_one_follower_with_another_last_batch_only_delays_the_leader() -> None:
    leader = RestartedLeader()
    assert leader.refuses(2, END, differs=True)
    assert leader.refuses(3, END)
    leader.host.clock.advance(WAIT_MS)
    assert not leader.refuses(2, END, differs=True)
    assert leader.unproven.states() == {}


def test_a_clean_stop_needs_no_probation() -> None:
    assert not RestartedLeader(StopState.CLEAN).refuses(3, END + 1)


def test_a_replica_that_was_in_sync_since_the_crash_needs_no_probation() -> None:
    leader = RestartedLeader()
    leader.publish(isr=(2, 1), elr=())
    leader.publish(isr=(1,), elr=(2,))
    assert not leader.refuses(3, END + 1)
