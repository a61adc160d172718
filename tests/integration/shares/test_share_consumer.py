"""confluent-kafka's ShareConsumer on a cluster of three nodes."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import closing

import pytest
from confluent_kafka import AcknowledgeType

from ottla.client import Admin, TransactionalProducer
from ottla.client.connections.connection import Connection
from ottla.client.options import ClientOptions
from ottla.core.addresses import Address
from ottla.protocol.api import ApiKey
from ottla.protocol.messages.share_fetch_request import (
    FetchPartition,
    FetchTopic,
    ShareFetchRequest,
)
from ottla.protocol.messages.share_fetch_response import ShareFetchResponse
from ottla.testing import Cluster
from tests.support.shares.confluent_share_worker import work, worker
from tests.support.shares.queue_commands import Queue
from tests.support.waiting import SECONDS_MAX, wait_until

SETTINGS = {
    "group.share.min.heartbeat.interval.ms": 200,
    "group.share.heartbeat.interval.ms": 200,
    # Longer than any test waits, so that no expired lock hides a missing release.
    "group.share.record.lock.duration.ms": 600_000,
    "group.share.max.record.lock.duration.ms": 600_000,
}


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    with Cluster(3, settings=SETTINGS) as running:
        yield running
        assert not [node for node in running.node_ids if "Traceback" in running.log(node)]


def test_only_a_released_record_returns_until_its_limit(cluster: Cluster) -> None:
    queue = Queue(cluster.bootstrap, "outcomes")
    queue.produce(3_000)
    outcomes = {7: AcknowledgeType.RELEASE, 8: AcknowledgeType.REJECT}
    with worker(queue) as consumer:
        seen = work(consumer, 3_004, lambda offset: outcomes.get(offset, AcknowledgeType.ACCEPT))
    assert set(seen) == {(offset, 1) for offset in range(3_000)} | {(7, n) for n in range(2, 6)}
    # The two failed records are finished once their dead letters are committed.
    wait_until(lambda: queue.column("start_offset") == [3_000])


def test_a_group_receives_no_aborted_record_by_default(cluster: Cluster) -> None:
    queue = Queue(cluster.bootstrap, "committed")
    with TransactionalProducer(cluster.bootstrap, transactional_id="committed") as producer:
        producer.init_transactions()
        for end in (producer.commit, producer.abort) * 2:
            producer.begin()
            producer.send("committed", b"value")
            producer.flush()
            end()
    with worker(queue) as consumer:
        assert work(consumer, 2) == [(0, 1), (4, 1)]
        wait_until(lambda: (len(consumer.poll(0.1)), queue.column("lag")) == (0, [0]))


def test_a_lost_connection_releases_its_records(cluster: Cluster) -> None:
    queue = Queue(cluster.bootstrap, "lost")
    queue.produce(1)
    with Admin(cluster.bootstrap) as admin:
        topics = [FetchTopic(admin.describe_topic("lost").topic_id, [FetchPartition(0)])]
    request = ShareFetchRequest("lost", "member", max_wait_ms=30_000, max_records=1, topics=topics)
    host, _, port = cluster.address(cluster.leader("lost", 0)).rpartition(":")
    options = ClientOptions.make(SECONDS_MAX)
    with closing(Connection.open(Address(host, int(port)), options)) as connection:
        sent = connection.send(ApiKey.SHARE_FETCH, request, version=1)
        response = connection.receive(sent, ShareFetchResponse)
        assert response.responses[0].partitions[0].acquired_records
    with worker(queue) as consumer:
        assert work(consumer, 1) == [(0, 2)]


def test_a_new_leader_continues_with_the_stored_counts(cluster: Cluster) -> None:
    queue = Queue(cluster.bootstrap, "failover")
    queue.produce(4)
    with queue.worker() as first:
        for record in first.poll(SECONDS_MAX, 3):
            (first.accept if record.offset == 1 else first.release)(record)
        assert first.commit() == []
    cluster.kill(cluster.leader("failover", 0))
    with worker(queue) as consumer:
        assert work(consumer, 3) == [(0, 2), (2, 2), (3, 1)]
