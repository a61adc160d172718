"""A broker that was paused or cut off, and that clients still reach, misleads none of them."""

import time
import urllib.error
import urllib.request
from contextlib import closing

import confluent_kafka
import pytest

from broker.confirmation.confirmation import RESPONSE_TIMEOUT_MS_MIN
from ottla.client import Admin, Producer
from ottla.client.connections.connection import Connection
from ottla.client.model import NewTopic
from ottla.client.options import ClientOptions
from ottla.core.addresses import Address
from ottla.core.errors import ErrorCode, OttlaError
from ottla.protocol.api import ApiKey, api_spec
from ottla.protocol.messages.create_topics_request import CreatableTopic, CreateTopicsRequest
from ottla.protocol.messages.fetch_request import FetchPartition, FetchRequest, FetchTopic
from ottla.protocol.messages.heartbeat_request import HeartbeatRequest
from ottla.protocol.messages.list_offsets_request import (
    ListOffsetsPartition,
    ListOffsetsRequest,
    ListOffsetsTopic,
)
from ottla.protocol.messages.metadata_request import MetadataRequest, MetadataRequestTopic
from ottla.protocol.messages.offset_fetch_request import OffsetFetchRequest
from ottla.protocol.messages.produce_request import (
    PartitionProduceData,
    ProduceRequest,
    TopicProduceData,
)
from ottla.record.build import build_batch
from ottla.testing import Cluster
from tests.support.waiting import SECONDS_MAX, wait_until

pytestmark = pytest.mark.default_leases

SETTINGS = {"auto.leader.rebalance.enable": False, "offsets.topic.num.partitions": 1}
NOT_LEADER = ErrorCode.NOT_LEADER_OR_FOLLOWER


def connect(cluster, node_id):
    host, _, port = cluster.address(node_id).partition(":")
    return closing(Connection.open(Address(host, int(port)), ClientOptions.make(SECONDS_MAX)))


def ask(cluster, node_id, key, request, version=12):
    """As a client that sends no leader epochs, and retries nothing."""
    with connect(cluster, node_id) as broker:
        return broker.request(key, request, api_spec(key).response_type, version_max=version)


def produce_request(topic, acks):
    batch = memoryview(build_batch([(None, b"late", (), 1)]))
    data = TopicProduceData(name=topic, partition_data=[PartitionProduceData(0, batch)])
    return ProduceRequest(acks=acks, timeout_ms=10_000, topic_data=[data])


def produce_error(cluster, node_id, topic, acks):
    response = ask(cluster, node_id, ApiKey.PRODUCE, produce_request(topic, acks))
    return response.responses[0].partition_responses[0].error_code


def fetch_request(topic, offset):
    partition = FetchPartition(partition=0, fetch_offset=offset, partition_max_bytes=1_000)
    return FetchRequest(topics=[FetchTopic(topic=topic, partitions=[partition])])


def fetch_error(cluster, node_id, topic, offset):
    response = ask(cluster, node_id, ApiKey.FETCH, fetch_request(topic, offset))
    return response.responses[0].partitions[0].error_code


def end_offset(cluster, node_id, topic):
    wanted = ListOffsetsTopic(topic, [ListOffsetsPartition(0, timestamp=-1)])
    response = ask(cluster, node_id, ApiKey.LIST_OFFSETS, ListOffsetsRequest(-1, topics=[wanted]))
    (result,) = response.topics[0].partitions
    return ErrorCode(result.error_code) if result.error_code else result.offset


def serving_status(cluster, node_id):
    try:
        with urllib.request.urlopen(f"http://{cluster.http_address(node_id)}/health/serving"):
            return 200
    except urllib.error.HTTPError as error:
        with error:
            return error.code


def create(cluster, **replicas):
    """Each topic has one record."""
    with Admin(cluster.bootstrap) as admin, Producer(cluster.bootstrap) as producer:
        admin.create_topics([NewTopic(name, assignments={0: on}) for name, on in replicas.items()])
        for name in replicas:
            producer.send(name, b"first")


def coordinator(cluster):
    with Admin(cluster.bootstrap) as admin:
        admin.committed_offsets("billing")
    return cluster.leader("__consumer_offsets", 0)


def write_to_successor(cluster, other):
    with Admin(cluster.address(other)) as admin:
        wait_until(lambda: len(admin.describe_topics(["orders"])[0].partitions[0].isr) == 2)
    with Producer(cluster.address(other)) as producer:
        producer.send("orders", b"second")


@pytest.fixture
def cluster():
    with Cluster(settings=SETTINGS) as cluster:
        yield cluster


def test_a_resumed_leader_serves_none_of_the_requests_that_have_waited_in_its_sockets(cluster):
    create(cluster, orders=(1, 2, 3))
    with connect(cluster, 1) as producer, connect(cluster, 1) as consumer:
        with connect(cluster, 1) as admin:
            cluster.pause(1)
            creation = CreateTopicsRequest([CreatableTopic("late", 1, 1)], timeout_ms=60_000)
            admin.send(ApiKey.CREATE_TOPICS, creation)
        write_to_successor(cluster, 2)
        produced = producer.send(ApiKey.PRODUCE, produce_request("orders", acks=1), version=12)
        fetched = consumer.send(ApiKey.FETCH, fetch_request("orders", offset=2), version=12)
        cluster.resume(1)
        response = producer.receive(produced, api_spec(ApiKey.PRODUCE).response_type)
        assert response.responses[0].partition_responses[0].error_code == NOT_LEADER
        response = consumer.receive(fetched, api_spec(ApiKey.FETCH).response_type)
        assert response.responses[0].partitions[0].error_code in (NOT_LEADER, ErrorCode.NONE)
    cluster.wait_in_sync("orders")
    with Admin(cluster.address(1)) as admin:
        admin.create_topic("later")
        assert "late" not in {topic.name for topic in admin.list_topics()}


def test_a_broker_that_is_cut_off_contradicts_nothing_and_sends_its_clients_away(cluster):
    cut = coordinator(cluster)
    other, third = {1, 2, 3} - {cut}
    create(cluster, orders=(cut, other, third), single=(cut,))
    cluster.partition(cut)
    write_to_successor(cluster, other)
    try:
        assert fetch_error(cluster, cut, "orders", offset=2) == NOT_LEADER
    except OttlaError:
        assert serving_status(cluster, cut) == 503  # the isolation has closed the connection
    wait_until(lambda: serving_status(cluster, cut) == 503)

    assert end_offset(cluster, cut, "orders") == NOT_LEADER
    assert fetch_error(cluster, cut, "orders", offset=1) == NOT_LEADER
    assert [produce_error(cluster, cut, "orders", acks) for acks in (1, -1)] == [NOT_LEADER] * 2
    heartbeat = ask(cluster, cut, ApiKey.HEARTBEAT, HeartbeatRequest("billing"))
    offsets = ask(cluster, cut, ApiKey.OFFSET_FETCH, OffsetFetchRequest("billing"), version=7)
    assert heartbeat.error_code == offsets.error_code == ErrorCode.NOT_COORDINATOR
    named = [MetadataRequestTopic(name="orders"), MetadataRequestTopic(name="new")]
    metadata = ask(cluster, cut, ApiKey.METADATA, MetadataRequest(named))
    assert {broker.node_id for broker in metadata.brokers} == {cut, other, third}  # for `single`
    assert metadata.topics[0].partitions[0].leader_id == -1
    assert metadata.topics[1].error_code == ErrorCode.LEADER_NOT_AVAILABLE
    assert produce_error(cluster, cut, "single", acks=1) == ErrorCode.NONE

    cluster.heal()
    cluster.wait_in_sync("orders")
    assert serving_status(cluster, cut) == 200
    assert [record.raw_value for record in cluster.records("orders")] == [b"first", b"second"]


def test_a_pause_of_all_nodes_costs_no_connection_and_no_write(cluster):
    create(cluster, orders=(1, 2, 3))
    with connect(cluster, 1) as leader:
        for node_id in cluster.node_ids:
            cluster.pause(node_id)
        time.sleep(RESPONSE_TIMEOUT_MS_MIN / 1000 + 2)  # as on a laptop that sleeps
        for node_id in cluster.node_ids:
            cluster.resume(node_id)
        response_type = api_spec(ApiKey.PRODUCE).response_type
        request = produce_request("orders", acks=1)
        response = leader.request(ApiKey.PRODUCE, request, response_type, version_max=12)
    assert response.responses[0].partition_responses[0].error_code == ErrorCode.NONE


def test_a_deletion_that_an_http_client_gave_up_spares_the_next_topic_of_that_name(cluster):
    cut = cluster.controller() % 3 + 1
    other = cut % 3 + 1
    create(cluster, orders=(other,))
    url = f"http://{cluster.http_address(cut)}/v1/topics/orders"
    urllib.request.urlopen(url, timeout=SECONDS_MAX).close()  # starts the web process
    cluster.partition(cut)
    with pytest.raises(TimeoutError):
        urllib.request.urlopen(urllib.request.Request(url, method="DELETE"), timeout=1)
    with Admin(cluster.address(other)) as admin:
        admin.delete_topics(["orders"])
        admin.create_topics([NewTopic("orders", 1, 2)])
        wait_until(lambda: serving_status(cluster, cut) == 503)
        cluster.heal()
        wait_until(lambda: serving_status(cluster, cut) == 200)
        time.sleep(3)  # longer than the pause between two attempts of a command
        assert "orders" in {topic.name for topic in admin.list_topics()}


def test_a_consumer_leaves_a_follower_whose_disk_is_full():
    selector = "org.apache.kafka.common.replica.RackAwareReplicaSelector"
    racks = {"broker.rack": "zone-{node.id}", "replica.selector.class": selector}
    with Cluster(settings=SETTINGS | racks) as cluster, Producer(cluster.bootstrap) as producer:
        create(cluster, orders=(1, 2, 3))
        options = {"group.id": "near", "client.rack": "zone-2", "enable.auto.commit": False}
        with closing(confluent_kafka.Consumer(cluster.client_config | options)) as consumer:
            consumer.assign([confluent_kafka.TopicPartition("orders", 0, 0)])
            assert consumer.poll(SECONDS_MAX).value() == b"first"
            cluster.fill_disk(2)
            producer.send("orders", b"second")
            producer.flush()
            assert consumer.poll(SECONDS_MAX).value() == b"second"
        assert fetch_error(cluster, 2, "orders", offset=1) == NOT_LEADER


def test_partitions_serve_without_a_quorum_and_a_lone_survivor_stays_readable():
    with Cluster(5, settings=SETTINGS) as cluster:
        create(cluster, orders=(3, 4, 5))
        cluster.kill(1)
        cluster.kill(2)
        began = time.monotonic()
        count = 1
        while time.monotonic() - began < 3:  # beyond any confirmation
            assert [produce_error(cluster, 3, "orders", acks) for acks in (1, -1)] == [0, 0]
            count += 2
            assert end_offset(cluster, 3, "orders") == count
        assert fetch_error(cluster, 3, "orders", count + 1) == ErrorCode.OFFSET_OUT_OF_RANGE
        cluster.kill(4)
        cluster.kill(5)
        assert end_offset(cluster, 3, "orders") == count
        assert fetch_error(cluster, 3, "orders", offset=0) == ErrorCode.NONE
        assert produce_error(cluster, 3, "orders", acks=1) == NOT_LEADER
        assert serving_status(cluster, 3) == 200
