"""A leader and its followers, whose messages and time a test controls."""

from __future__ import annotations

from broker.replication.state.disk_delay import DiskWriteLatency
from broker.replication.state.progress import PartitionView
from tests.support.broker.partitions import (
    Host,
    follower_session,
    leader_session,
    round_trip,
)


class Brokers:
    """Broker 1 leads two partitions, the others follow. Messages travel in `talk`."""

    def __init__(self, replicas=(1, 2, 3), min_insync=2, **credit) -> None:
        self.hosts = {node: Host(node) for node in replicas}
        self.all = {
            node: [host.partition(i, replicas=replicas, min_insync=min_insync) for i in (0, 1)]
            for node, host in self.hosts.items()
        }
        self.of = {node: partitions[0] for node, partitions in self.all.items()}
        self.leader = self.of[1]
        self.leader.machine.replica_lag_ms_max = 30_000
        self.proposals = self.hosts[1].proposals
        self.streams = {}
        for node in replicas[1:]:
            session = follower_session(self.hosts[node])
            at_leader = leader_session(self.hosts[1], *self.all[1], follower_id=node, **credit)
            self.streams[node] = (session, at_leader)
            for partition in self.all[node]:
                session.follow(partition)
        self.talk()

    def talk(self) -> None:
        for _ in range(6):
            for session, at_leader in self.streams.values():
                round_trip(session, at_leader)

    def measure(self, delay: DiskWriteLatency, *nodes: int) -> None:
        for node in nodes:
            self.hosts[node].delay = delay
            if node != 1:
                self.streams[node][0].report_disk_delay(self.of[node])
        self.wait(0)

    def wait(self, milliseconds: int) -> None:
        for host in self.hosts.values():
            host.clock.advance(milliseconds)
        self.talk()
        self.leader.tick()

    def proposed(self) -> list[list[int]]:
        return [[member for member, _ in change.isr] for change in self.proposals]

    def accept(self, leader_epoch=0) -> None:
        machine, isr = self.leader.machine, tuple(self.proposed()[-1])
        view = PartitionView(1, leader_epoch, machine.partition_epoch + 1, machine.replicas, isr)
        self.leader.on_isr_accepted(self.proposals.pop(), view)
