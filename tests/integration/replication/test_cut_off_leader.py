"""A leader that no follower reaches keeps its acks=1 records, and names the ways out (rule 65)."""

from __future__ import annotations

import contextlib

import pytest
from confluent_kafka import OFFSET_BEGINNING, Consumer, Producer, TopicPartition

from ottla.client import Admin
from ottla.core.health.steps import Action
from ottla.testing import Cluster
from ottla.tools.local.readiness import problems_at
from tests.support.cluster.readiness import wait_reported
from tests.support.waiting import SECONDS_MAX, attempts, wait_until

pytestmark = pytest.mark.default_leases

LEADER = 4


def write(cluster: Cluster, value: bytes, *, acks: int) -> None:
    errors = []
    producer = Producer({"bootstrap.servers": cluster.bootstrap, "acks": acks, "log_level": 0})
    producer.produce("logs", value, on_delivery=lambda error, _: errors.append(error))
    producer.flush(SECONDS_MAX)
    assert errors == [None]


def read(cluster: Cluster, count: int) -> list[bytes]:
    settings = {"bootstrap.servers": cluster.bootstrap, "group.id": "unused", "log_level": 0}
    with contextlib.closing(Consumer({**settings, "enable.auto.commit": False})) as consumer:
        consumer.assign([TopicPartition("logs", 0, OFFSET_BEGINNING)])
        return [record.value() for record in consumer.consume(count, SECONDS_MAX)]


@pytest.mark.parametrize("action", [Action.REPAIR_NETWORK, Action.STOP_NODE])
def test_each_remedy_for_a_leader_that_stays_lets_acks_all_resume(action: Action) -> None:
    with Cluster(brokers=5) as cluster, Admin(cluster.address(cluster.controller())) as admin:
        followers = (5, min({1, 2, 3} - {cluster.controller()}))
        admin.create_topic("logs", 1, 3, configs={"min.insync.replicas": "2"})
        admin.alter_reassignments({("logs", 0): [LEADER, *followers]})
        for _ in attempts("the first replica leads", pause_seconds=0.1):
            if not admin.list_reassignments() and cluster.leader("logs", 0) == LEADER:
                break
            admin.elect_leaders([("logs", 0)])
        write(cluster, b"committed", acks=-1)
        for follower in followers:
            cluster.stop(follower)
        write(cluster, b"acknowledged", acks=1)
        cut = cluster.partition(LEADER, followers)
        for follower in followers:
            cluster.start(follower)

        wait_reported(cluster, LEADER, "refuses acks=all for logs-0")
        assert cluster.leader("logs", 0) == LEADER
        problems = problems_at(cluster.http_address(LEADER), "")
        (problem,) = (problem for problem in problems if "logs-0" in problem.cause)
        (step,) = (step for step in problem.steps if step.action == action)
        if action is Action.STOP_NODE:
            cluster.stop(*step.node_ids)
        else:
            cut.undo()
        wait_until(lambda: len(admin.describe_topic("logs").partitions[0].isr) >= 2)
        write(cluster, b"resumed", acks=-1)
        kept = [] if step.loses_records else [b"acknowledged"]
        expected = [b"committed", *kept, b"resumed"]
        assert read(cluster, len(expected)) == expected
