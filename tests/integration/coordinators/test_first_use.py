"""The topics that a cluster creates at first use work while one of its three brokers is down."""

import json
import urllib.request
from collections import Counter
from contextlib import closing

import confluent_kafka
import pytest

from ottla.client import Admin, Consumer, TransactionalProducer
from ottla.testing import Cluster
from tests.support.shares.confluent_share_worker import work, worker
from tests.support.shares.queue_commands import Queue
from tests.support.waiting import SECONDS_MAX, wait_until


@pytest.fixture(scope="module")
def cluster():
    with Cluster(3) as running:
        running.stop(3)
        yield running


@pytest.fixture
def bootstrap(cluster):
    return f"{cluster.address(1)},{cluster.address(2)}"


def partitions_of(bootstrap, topic):
    with Admin(bootstrap) as admin:
        return admin.describe_topic(topic).partitions


def has_all_replicas(bootstrap, topic):
    return {frozenset(one.replicas) for one in partitions_of(bootstrap, topic)} == {
        frozenset({1, 2, 3})
    }


def test_the_first_transaction_commits_and_the_first_group_reads_it(cluster, bootstrap):
    topic = cluster.fresh_topic(partitions=1, replication_factor=3)
    with TransactionalProducer(bootstrap, transactional_id="first") as producer:
        producer.init_transactions()
        producer.begin()
        producer.send(topic, b"one")
        producer.commit()
    settings = {"bootstrap.servers": bootstrap, "group.id": "g", "auto.offset.reset": "earliest"}
    with closing(confluent_kafka.Consumer(settings)) as consumer:
        consumer.subscribe([topic])
        assert wait_until(lambda: consumer.poll(0.1)).value() == b"one"
        consumer.commit(asynchronous=False)
    for name in ("__consumer_offsets", "__transaction_state"):
        assert has_all_replicas(bootstrap, name)
        preferred = Counter(one.replicas[0] for one in partitions_of(bootstrap, name))
        assert preferred == {1: 2, 2: 2, 3: 2}


def test_the_first_share_group_receives_a_record(bootstrap):
    queue = Queue(bootstrap, "jobs")
    queue.produce(1)
    with worker(queue) as consumer:
        assert work(consumer, 1) == [(0, 1)]
    assert has_all_replicas(bootstrap, "__share_group_state")


def test_the_first_schema_is_registered(cluster, bootstrap):
    request = urllib.request.Request(
        f"{cluster.schema_registry_url}/subjects/orders-value/versions",
        json.dumps({"schema": '"int"'}).encode(),
        {"Content-Type": "application/vnd.schemaregistry.v1+json"},
    )
    with urllib.request.urlopen(request, timeout=SECONDS_MAX) as response:
        assert json.load(response)["id"] == 1
    assert has_all_replicas(bootstrap, "_schemas")


def test_the_first_audit_entry_is_written():
    with Cluster(3, settings={"audit.log.topic": "audit"}) as cluster:
        cluster.stop(3)
        with Admin(cluster.address(1)) as admin:
            assert "audit" not in [topic.name for topic in admin.list_topics()]
            admin.create_topic("orders", 1)
            wait_until(lambda: "audit" in [topic.name for topic in admin.list_topics()])
        with Consumer(cluster.address(1)) as consumer:
            consumer.assign_topic("audit", "earliest")
            assert b"CREATE_TOPICS" in wait_until(consumer.poll)[0].value
        assert has_all_replicas(cluster.address(1), "audit")
