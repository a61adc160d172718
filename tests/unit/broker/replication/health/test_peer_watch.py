"""Broker 1 and its two peers, with streams that carry something only when a test says so."""

from __future__ import annotations

import asyncio
from dataclasses import replace
from typing import Any, cast

import pytest

from broker.control.metadata_cache import MetadataCache
from broker.replication.health.peer_watch import TICK_MS, PeerLivenessMonitor
from broker.replication.partition import Partition
from broker.replication.settings import ReplicationSettings
from broker.replication.state.progress import BrokerView, PartitionView
from controller.metadata.state import BrokerRegistration
from ottla.core.health.problems import ProblemKind
from tests.support.broker.partitions import BROKERS, TOPIC_ID, Host, fill

SETTINGS = ReplicationSettings(1, "cluster")
SILENCE_MS = SETTINGS.follower_silence_ms_max


class Broker:
    """Also the service and the streams of the watch."""

    def __init__(self) -> None:
        self.host = Host()
        self.responding = {2, 3}
        self.reachable = {2, 3}
        self.kept_open: set[int] = set()
        self.is_opening = False
        self.partitions: dict[Any, Partition] = {}
        metadata = self.metadata = MetadataCache()
        for peer in (1, 2, 3):
            metadata.state.brokers[peer] = BrokerRegistration(
                peer, peer * 10, bytes(16), (), f"host-{peer}", 9093, None, False, False, ()
            )
        fake = cast("Any", self)
        self.watch = PeerLivenessMonitor(
            metadata, self.partitions, fake, fake, SETTINGS, lambda: self.is_opening
        )

    def pop_heard_followers(self) -> set[int]:
        return self.responding

    def close_stream(self, follower_id: int) -> bool:
        for partition in self.partitions.values():
            partition.machine.on_unsubscribed(follower_id)
        return True

    def poll_silence(self, leader_id: int) -> bool:
        return leader_id not in self.reachable

    def keep_open(self, leader_id: int) -> None:
        self.kept_open.add(leader_id)

    def lead(self, *, min_insync: int = 2, **options: Any) -> Partition:
        partition = self.host.partition(min_insync=min_insync, **options)
        self.partitions[TOPIC_ID, 0] = partition
        self.watch.on_leader(partition)
        return partition

    def watch_for(self, duration_ms: int) -> None:
        """The clock of the partitions stands still, so that no follower lags."""

        async def ticks() -> None:
            for _ in range(duration_ms // TICK_MS):
                await self.watch.tick()

        asyncio.run(ticks())

    @property
    def proposed(self) -> list[tuple[int, ...]]:
        return [tuple(member for member, _ in change.isr) for change in self.host.proposals]


def subscribe(partition: Partition, *followers: int) -> None:
    for follower in followers:
        partition.run(partition.machine.on_subscribed(follower, follower * 10, 0, 0))


def leading(**options: Any) -> tuple[Broker, Partition]:
    broker = Broker()
    partition = broker.lead(**options)
    subscribe(partition, 2, 3)
    broker.watch_for(2 * SILENCE_MS)
    return broker, partition


def test_a_silent_follower_leaves_after_three_seconds() -> None:
    broker, _ = leading()
    broker.responding = {2}
    broker.watch_for(3_000 - TICK_MS)
    assert broker.proposed == []
    broker.watch_for(TICK_MS)
    assert broker.proposed == [(1, 2)]


def test_a_leader_without_followers_resigns_and_commits_nothing_alone() -> None:
    broker, partition = leading()
    broker.responding = set()
    broker.watch_for(SILENCE_MS)
    assert broker.proposed == [(2,)]
    fill(partition, b"unconfirmed")
    assert partition.machine.maximal_isr == {1, 2, 3}
    assert partition.high_watermark == 0


def test_the_successor_is_the_follower_that_was_in_sync_longest() -> None:
    broker = Broker()
    subscribe(broker.lead(isr=(1, 3)), 3)
    broker.responding = set()
    broker.watch_for(2 * SILENCE_MS)
    assert broker.proposed == [(3,)]


def test_a_successor_that_nobody_reaches_keeps_the_partition() -> None:
    broker = Broker()
    broker.lead(isr=(1,))
    broker.responding = set()
    broker.watch_for(10 * SILENCE_MS)
    assert broker.proposed == []


def elect(broker: Broker, partition: Partition, leader_id: int, elr: tuple[int, ...]) -> None:
    """Make this replica the leader and the whole ISR."""
    machine = partition.machine
    epochs = machine.leader_epoch + 1, machine.partition_epoch + 1
    partition.apply(PartitionView(leader_id, *epochs, (1, 2, 3), (leader_id,), elr=elr))
    if leader_id == 1:
        broker.watch.on_leader(partition)


@pytest.mark.parametrize(("responding", "proposed"), [(set(), [(3,)]), ({2}, [])])
def test_a_leader_that_is_alone_resigns_to_an_eligible_replica_if_no_follower_can_rejoin(
    responding: set[int], proposed: list[tuple[int, ...]]
) -> None:
    broker = Broker()
    elect(broker, broker.lead(), 1, elr=(3,))
    broker.responding = responding
    broker.watch_for(2 * SILENCE_MS)
    assert broker.proposed == proposed


@pytest.mark.parametrize(("reachable", "proposed"), [({2}, [(2,)]), (set(), [])])
def test_a_leader_resigns_to_its_only_live_follower_if_it_can_follow_that_replica(
    reachable: set[int], proposed: list[tuple[int, ...]]
) -> None:
    broker = Broker()
    partition = broker.lead()
    partition.brokers_changed({**BROKERS, 3: BrokerView(30, False)})
    elect(broker, partition, 1, elr=(2,))
    broker.responding, broker.reachable = set(), reachable
    broker.watch_for(2 * SILENCE_MS)
    assert broker.proposed == proposed


@pytest.mark.parametrize(("min_insync", "proposed"), [(2, [(1, 2)]), (1, [])])
def test_an_unreachable_preferred_leader_joins_only_an_isr_below_its_minimum(
    min_insync: int, proposed: list[tuple[int, ...]]
) -> None:
    broker = Broker()
    broker.reachable = {3}
    broker.watch_for(SILENCE_MS)
    subscribe(broker.lead(replicas=(2, 1, 3), isr=(1,), min_insync=min_insync), 2)
    broker.watch_for(SILENCE_MS)
    assert broker.proposed == proposed


def test_resignations_to_eligible_replicas_back_off() -> None:
    broker = Broker()
    partition = broker.lead()
    broker.responding = set()
    waited_seconds = []
    for _ in range(4):
        elect(broker, partition, 1, elr=(2, 3))
        broker.watch_for(2 * SILENCE_MS)
        waited_seconds.append(0)
        while partition.machine.pending_isr_change is None and waited_seconds[-1] < 100:
            waited_seconds[-1] += 1
            broker.host.clock.advance(1_000)
            partition.tick()
        elect(broker, partition, 2, elr=(1, 3))
    assert waited_seconds == [0, 10, 20, 40]


def test_a_broker_stays_unreachable_although_it_was_fenced_meanwhile() -> None:
    broker = Broker()
    broker.reachable = {3}
    broker.watch_for(SILENCE_MS)
    brokers = broker.metadata.state.brokers
    for is_fenced in (True, False):
        brokers[2] = replace(brokers[2], fenced=is_fenced)
        broker.watch_for(TICK_MS)
        assert [*broker.watch.problems()] == []
    subscribe(broker.lead(replicas=(2, 1, 3), isr=(1,), min_insync=1), 2)
    assert broker.proposed == []


@pytest.mark.parametrize("min_insync", [1, 3])
def test_a_leader_stays_if_it_needs_no_follower_or_they_need_it(min_insync: int) -> None:
    broker, _ = leading(min_insync=min_insync)
    broker.responding = set()
    broker.watch_for(SILENCE_MS)
    assert broker.proposed == [(1,)]


def test_a_leader_stays_if_one_of_its_silent_followers_is_fenced() -> None:
    broker, partition = leading()
    partition.brokers_changed({**BROKERS, 3: BrokerView(30, False)})
    broker.responding = set()
    broker.watch_for(SILENCE_MS)
    assert broker.proposed == [(1,)]


def test_a_leader_stays_if_its_followers_only_lag() -> None:
    broker, partition = leading()
    fill(partition, b"slow")
    broker.host.clock.advance(60_000)
    partition.tick()
    assert broker.proposed == [(1,)]


def test_followers_that_respond_may_take_long_to_subscribe() -> None:
    broker = Broker()
    broker.lead()
    broker.watch_for(10 * SILENCE_MS)
    assert broker.proposed == []


def test_a_new_leader_gives_followers_without_a_stream_the_whole_time() -> None:
    broker = Broker()
    broker.responding = {2}
    broker.watch_for(10 * SILENCE_MS)
    broker.lead()
    broker.watch_for(SILENCE_MS)
    assert broker.proposed == []
    broker.watch_for(TICK_MS)
    assert broker.proposed == [(1, 2)]


def test_a_broker_that_opens_logs_keeps_streams_to_all_others() -> None:
    broker = Broker()
    broker.watch_for(SILENCE_MS)
    assert broker.kept_open == set()
    broker.is_opening = True
    broker.watch_for(TICK_MS)
    assert broker.kept_open == {2, 3}


def test_the_preferred_leader_joins_only_once_it_can_be_followed() -> None:
    broker = Broker()
    broker.reachable = {3}
    broker.watch_for(SILENCE_MS)
    subscribe(broker.lead(replicas=(2, 1, 3), isr=(1,), min_insync=1), 2)
    broker.watch_for(10 * SILENCE_MS)
    assert broker.proposed == []
    broker.reachable = {2, 3}
    broker.watch_for(TICK_MS)
    assert broker.proposed == [(1, 2)]


def test_a_leader_that_cannot_be_followed_is_a_problem_while_that_lasts() -> None:
    broker = Broker()
    broker.reachable = {3}
    broker.watch_for(SILENCE_MS)
    assert [*broker.watch.problems()] == []
    broker.watch_for(2 * TICK_MS)
    (problem,) = broker.watch.problems()
    assert problem.kind is ProblemKind.BROKER_UNREACHABLE
    assert "broker 2 at host-2:9093" in problem.cause
    assert broker.kept_open == {2}
    broker.reachable = {2, 3}
    broker.watch_for(TICK_MS)
    assert [*broker.watch.problems()] == []


def test_the_tolerated_silence_follows_the_lease_and_the_lag_time() -> None:
    assert replace(SETTINGS, lease_ms=9_000).follower_silence_ms_max == 9_000
    assert replace(SETTINGS, replica_lag_ms_max=4_000).follower_silence_ms_max == 2_000
    assert replace(SETTINGS, replica_lag_ms_max=1).follower_silence_ms_max == 1_500
