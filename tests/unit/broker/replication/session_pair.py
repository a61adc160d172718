"""A leader's session and a follower's session, connected without a network."""

from __future__ import annotations

from collections.abc import Callable
from itertools import count

from broker.replication.follower.follower_session import FollowerSession
from broker.replication.leader.leader_session import LeaderSession
from broker.replication.partition import Partition
from broker.replication.settings import ReplicationSettings
from tests.support.broker.partitions import (
    Host,
    cross_messages,
    follower_session,
    lead,
    leader_session,
)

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
        return follower_session(
            self.host,
            broker_epoch=broker_epoch,
            settings=SETTINGS,
            requests=self.requests,
            elsewhere=self.sent_elsewhere.append,
        )

    def talk(self) -> None:
        for _ in range(50):
            if not cross_messages(self.session, self.at_leader):
                return
        raise AssertionError("no end of talk")

    def both_lead(self, leader_id: int, leader_epoch: int) -> None:
        lead(self.leader, leader_id, leader_epoch)
        lead(self.partition, leader_id, leader_epoch)
