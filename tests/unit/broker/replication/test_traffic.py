from __future__ import annotations

from broker.replication.state.progress import PartitionView
from broker.replication.traffic import TopicTraffic
from tests.support.broker.partitions import fill
from tests.unit.broker.replication.replicating_brokers import Brokers


def test_a_changed_isr_counts_once_in_each_direction() -> None:
    traffic = TopicTraffic()
    traffic.count_isr_change((1, 2, 3), (1, 2, 3))
    traffic.count_isr_change((1, 2, 3), (1,))
    traffic.count_isr_change((1,), (1, 3))
    traffic.count_isr_change((1, 3), (1, 2))
    assert (traffic.isr_shrinks, traffic.isr_expands) == (2, 2)


def test_only_a_shrink_that_the_leader_asked_for_counts_as_proposed() -> None:
    brokers = Brokers(min_insync=1)
    leader, machine = brokers.leader, brokers.leader.machine
    brokers.streams.pop(3)
    fill(leader, b"record")
    brokers.talk()
    brokers.wait(60_000)
    brokers.accept()
    assert (leader.traffic.isr_shrinks, leader.traffic.isr_proposed_shrinks) == (1, 1)
    leader.apply(PartitionView(1, 0, machine.partition_epoch + 1, machine.replicas, (1,)))
    assert (leader.traffic.isr_shrinks, leader.traffic.isr_proposed_shrinks) == (2, 1)
