"""A bit flips in a replica. Every kind of reader still receives what was written."""

import json
import socket
import subprocess
import time

import confluent_kafka
import pytest

from ottla.client import Admin, ShareConsumer
from ottla.protocol.api import ApiKey
from ottla.protocol.header import RequestHeader
from ottla.protocol.messages.fetch_request import FetchPartition, FetchRequest, FetchTopic
from ottla.testing import Cluster
from storage.segments.slices import SKIP_CRC_AFTER_APPEND_MS
from tests.support.http import web
from tests.support.storage import rot
from tests.support.waiting import SECONDS_MAX, wait_until
from tests.upgrade.releases import PRESENT

VALUES = [b"amount=%d00" % number for number in range(1, 9)]
READERS = ("consumer", "old", "follower", "queue", "http", "search")
SETTINGS = {
    "offsets.topic.num.partitions": 1,
    "transaction.state.log.num.partitions": 1,
    "share.coordinator.state.topic.num.partitions": 1,
    "auto.leader.rebalance.enable": False,
    "broker.session.timeout.ms": 60_000,
}


@pytest.fixture(scope="module")
def cluster():
    with Cluster(brokers=3, settings=SETTINGS) as made:
        producer = confluent_kafka.Producer({**made.client_config, "batch.num.messages": 1})
        with Admin(made.bootstrap) as admin:
            for topic in READERS:
                admin.create_topic(topic, 1, 3)
        for topic in READERS:
            for value in VALUES:
                producer.produce(topic, value)
        assert producer.flush(SECONDS_MAX) == 0
        del producer
        time.sleep(SKIP_CRC_AFTER_APPEND_MS / 1000)  # younger records are sent unchecked
        yield made
        web.check_no_errors(made)


def damage(cluster, topic, content=VALUES[3], node=None):
    """Returns a function that waits for the repair."""
    folder = rot.replica_folder(cluster, node or cluster.leader(topic, 0), topic)
    path, position, _ = rot.flip_in(folder, content)
    return lambda: wait_until(lambda: path.read_bytes()[position] == content[-1], "the repair")


def move_to_damaged_replica(cluster, topic, content):
    cluster.wait_in_sync(topic)
    with Admin(cluster.bootstrap) as admin:
        state = admin.describe_topic(topic).partitions[0]
    successor = next(node for node in state.replicas if node != state.leader_id)
    repaired = damage(cluster, topic, content, successor)
    cluster.restart(state.leader_id)
    assert cluster.leader(topic, 0) == successor
    return repaired


def test_a_consumer_that_checks_no_crc(cluster):
    repaired = damage(cluster, "consumer")
    consumer = confluent_kafka.Consumer({**cluster.client_config, "group.id": "g"})
    consumer.assign([confluent_kafka.TopicPartition("consumer", 0, 0)])
    values = [one.value() for one in consumer.consume(len(VALUES), SECONDS_MAX)]
    consumer.close()
    assert values == VALUES
    repaired()


@pytest.mark.parametrize(("topic", "version"), [("old", 2), ("follower", 11)])
def test_a_fetch_in_an_old_format_or_from_a_follower(cluster, topic, version):
    leader = cluster.leader(topic, 0)
    node = leader % 3 + 1 if topic == "follower" else leader
    repaired = damage(cluster, topic, node=node)
    wanted = FetchTopic(topic, partitions=[FetchPartition(fetch_offset=3, partition_max_bytes=999)])
    header = RequestHeader(request_api_key=int(ApiKey.FETCH), request_api_version=version)
    request = FetchRequest(max_wait_ms=60_000, min_bytes=1, topics=[wanted])
    body = header.encode(1) + request.encode(version)
    host, _, port = cluster.address(node).partition(":")
    with socket.create_connection((host, port), SECONDS_MAX) as peer, peer.makefile("rb") as stream:
        peer.sendall(len(body).to_bytes(4) + body)
        assert VALUES[3] in stream.read(int.from_bytes(stream.read(4)))
    repaired()


@pytest.mark.parametrize(("topic", "query"), [("http", {}), ("search", {"text": "00"})])
def test_the_http_api(cluster, topic, query):
    repaired = damage(cluster, topic)
    with web.client(cluster) as http:
        assert [one["value"].encode() for one in web.read_all(http, topic, **query)] == VALUES
    repaired()


def test_a_share_group_and_its_state(cluster):
    def work(count):
        with ShareConsumer(cluster.bootstrap, group="workers") as worker:
            worker.subscribe(["queue"])
            for record in worker.records(idle_seconds=SECONDS_MAX, max_records=count):
                worker.accept(record)
                yield record.value, record.delivery_count

    command = "config set share.auto.offset.reset=earliest --group workers --bootstrap"
    subprocess.run([PRESENT, *command.split(), cluster.bootstrap], check=True)
    repaired = damage(cluster, "queue")
    assert [*work(5)] == [(value, 1) for value in VALUES[:5]]
    repaired()
    repaired = move_to_damaged_replica(cluster, "__share_group_state", b"workers")
    assert [*work(3)] == [(value, 1) for value in VALUES[5:]]
    repaired()


def test_a_committed_offset(cluster):
    with Admin(cluster.bootstrap) as admin:
        admin.set_offsets("billing", {("consumer", 0): 123456})
    repaired = move_to_damaged_replica(cluster, "__consumer_offsets", (123456).to_bytes(8))
    with Admin(cluster.bootstrap) as admin:
        assert admin.committed_offsets("billing") == {("consumer", 0): 123456}
    repaired()


def test_an_open_transaction(cluster):
    topic = cluster.fresh_topic(partitions=1)
    producer = confluent_kafka.Producer({**cluster.client_config, "transactional.id": "payments"})
    producer.init_transactions(SECONDS_MAX)
    producer.begin_transaction()
    producer.produce(topic, b"paid")
    assert producer.flush(SECONDS_MAX) == 0
    repaired = move_to_damaged_replica(cluster, "__transaction_state", topic.encode())
    producer.commit_transaction(SECONDS_MAX)
    with web.client(cluster) as http:  # it reads committed records, so the marker must arrive
        assert wait_until(lambda: web.read_all(http, topic))[0]["value"] == "paid"
    repaired()


def test_a_schema(cluster):
    schema = {"type": "enum", "name": "Currency", "symbols": ["EUR"]}
    with web.client(cluster, base_url=cluster.schema_registry_url) as http:
        made = web.ok(http.post("/subjects/money/versions", json={"schema": json.dumps(schema)}))
    repaired = move_to_damaged_replica(cluster, "_schemas", b"EUR")
    with web.client(cluster, base_url=cluster.schema_registry_url) as http:
        found = web.ok(http.get("/subjects/money/versions/latest"))
    assert (found["id"], json.loads(found["schema"])) == (made["id"], schema)
    repaired()
