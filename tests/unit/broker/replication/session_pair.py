"""A leader's session and a follower's session, connected without a network."""

from __future__ import annotations

from collections.abc import Callable
from itertools import count

from broker.replication.follower.follower_session import FollowerSession
from broker.replication.leader.leader_session import LeaderSession
from broker.replication.partition import Partition
from broker.replication.settings import ReplicationSettings
from broker.replication.throttle import UNLIMITED, Throttle
from tests.unit.broker.replication.replication_support import Host, Woken, lead, leader_session

SETTINGS = ReplicationSettings(2, "cluster")


class Pair:
    """Broker 1 leads, broker 2 follows; messages travel when `talk` is called."""

    def __init__(self, **configs: str) -> None:
        names = {name.replace("_", "."): value for name, value in configs.items()}
        self.leader_host, self.host = Host(1), Host(2)
        self.leader = self.leader_host.partition(replicas=(1, 2), configs=names)
        self.partition = self.host.partition(replicas=(1, 2), configs=names)
        self.requests = count(1)
        self.sent_elsewhere: list[Partition] = []
        self.connect()

    def connect(self) -> None:
        self.at_leader: LeaderSession = leader_session(self.leader_host, self.leader)
        self.session = self.follower_session(lambda: 20)

    def follower_session(self, broker_epoch: Callable[[], int | None]) -> FollowerSession:
        return FollowerSession(
            1,
            broker_epoch=broker_epoch,
            settings=SETTINGS,
            clock=self.host.clock,
            wake=Woken(),
            requests=self.requests,
            elsewhere=self.sent_elsewhere.append,
            throttle=Throttle(UNLIMITED),
        )

    def talk(self) -> None:
        for _ in range(50):
            to_leader, to_follower = self.session.next_message(), self.at_leader.next_message()
            if to_leader is None and to_follower is None:
                return
            if to_leader is not None:
                self.at_leader.receive(b"".join(to_leader))
            if to_follower is not None:
                self.session.receive(b"".join(to_follower))
        raise AssertionError("no end of talk")

    def both_lead(self, leader_id: int, leader_epoch: int) -> None:
        lead(self.leader, leader_id, leader_epoch)
        lead(self.partition, leader_id, leader_epoch)
