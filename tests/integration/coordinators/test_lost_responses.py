"""A transactional producer whose responses get lost, against a real broker: it asks again with what
it knows, and goes on. Each request is written out, since every client repeats others."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import pytest

from ottla.client import Consumer
from ottla.client.admin import Admin
from ottla.client.connections.cluster import Cluster as ClientCluster
from ottla.client.connections.coordinator import TRANSACTION, GroupCoordinatorLink
from ottla.client.options import ClientOptions, ignore
from ottla.core.errors import ErrorCode
from ottla.protocol.api import ApiKey
from ottla.protocol.messages.describe_configs_request import (
    DescribeConfigsRequest,
    DescribeConfigsResource,
)
from ottla.protocol.messages.describe_configs_response import DescribeConfigsResponse
from ottla.protocol.messages.end_txn_request import EndTxnRequest
from ottla.protocol.messages.end_txn_response import EndTxnResponse
from ottla.protocol.messages.init_producer_id_request import InitProducerIdRequest
from ottla.protocol.messages.init_producer_id_response import InitProducerIdResponse
from ottla.protocol.messages.produce_request import (
    PartitionProduceData,
    ProduceRequest,
    TopicProduceData,
)
from ottla.protocol.messages.produce_response import ProduceResponse
from ottla.record.build import build_batch
from ottla.testing import Cluster
from tests.support.waiting import attempts, wait_until

WAIT_S = 30.0
PASSING = (
    ErrorCode.CONCURRENT_TRANSACTIONS,
    ErrorCode.COORDINATOR_LOAD_IN_PROGRESS,
    ErrorCode.NOT_COORDINATOR,
)
Identity = tuple[int, int]


class RawProducer:
    """Speaks transaction.version 2 and remembers nothing."""

    def __init__(self, client: ClientCluster, transactional_id: str) -> None:
        self.client = client
        self._id = transactional_id

    def ask(self, key: ApiKey, request: Any, answer: Any) -> Any:
        """The first answer that says more than to come back."""
        for _ in attempts(f"a final response to {key.name}"):
            response = self.client.connection(1).request(key, request, answer)
            if response.error_code not in PASSING:
                break
        return response

    def init(self, identity: Identity = (-1, -1)) -> tuple[int, Identity]:
        request = InitProducerIdRequest(self._id, 60_000, *identity)
        response = self.ask(ApiKey.INIT_PRODUCER_ID, request, InitProducerIdResponse)
        return response.error_code, (response.producer_id, response.producer_epoch)

    def end(self, identity: Identity, *, commit: bool) -> tuple[int, Identity]:
        request = EndTxnRequest(self._id, *identity, commit)
        response = self.ask(ApiKey.END_TXN, request, EndTxnResponse)
        return response.error_code, (response.producer_id, response.producer_epoch)

    def produce(self, identity: Identity, sequence: int, value: bytes) -> int:
        producer_id, producer_epoch = identity
        batch = build_batch(
            [(None, value, (), 1_700_000_000_000)],
            producer_id=producer_id,
            producer_epoch=producer_epoch,
            base_sequence=sequence,
            transactional=True,
        )
        data = [PartitionProduceData(0, memoryview(batch))]
        topics = [TopicProduceData(name="orders", partition_data=data)]
        request = ProduceRequest(self._id, -1, 30_000, topics)
        connection = self.client.connection(1)
        pending = connection.send(ApiKey.PRODUCE, request, version=12)
        response = connection.receive(pending, ProduceResponse)
        return int(response.responses[0].partition_responses[0].error_code)


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    settings = {"unclean.leader.election.enable": True, "message.max.bytes": 20_000}
    with Cluster(brokers=1, settings=settings) as started, Admin(started.bootstrap) as admin:
        admin.create_topic("orders", partitions=1)
        yield started


@pytest.fixture
def producer(cluster: Cluster, request: pytest.FixtureRequest) -> Iterator[RawProducer]:
    with ClientCluster(cluster.bootstrap, ClientOptions.make(WAIT_S, None, ignore)) as client:
        client.refresh(["orders"])
        client.retry("finding the coordinator", lambda: _find(client, request.node.name))
        yield RawProducer(client, request.node.name)


def _find(client: ClientCluster, name: str) -> None:
    link = GroupCoordinatorLink(client, name, TRANSACTION)
    link.connection()
    link.forget()


def test_a_producer_outlives_the_loss_of_every_response(
    cluster: Cluster, producer: RawProducer
) -> None:
    code, first = producer.init()
    assert code == 0
    # Its transaction is open, and it starts anew: the transaction is aborted.
    assert producer.produce(first, 0, b"aborted") == 0
    second = (first[0], first[1] + 1)
    assert producer.init(first) == (0, second)
    assert producer.init(first) == (0, second)
    # The end of a transaction, and the start after it.
    assert producer.produce(second, 0, b"committed") == 0
    third = (first[0], first[1] + 2)
    assert producer.end(second, commit=True) == (0, third)
    assert producer.end(second, commit=True) == (0, third)
    assert producer.init(second) == (0, third)
    assert producer.end(third, commit=False)[0] == 0
    # Somebody else has started.
    assert producer.init()[0] == 0
    assert producer.init(third)[0] == ErrorCode.PRODUCER_FENCED
    with Consumer(cluster.bootstrap, isolation="read_committed") as reader:
        reader.assign_topic("orders", "earliest")
        values = wait_until(lambda: [r.value for r in reader.records(idle_seconds=0.5)])
        assert values == [b"committed"]


def test_the_first_batch_of_a_transaction_comes_first(producer: RawProducer) -> None:
    _, identity = producer.init()
    assert producer.produce(identity, 1, b"2") == ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER
    assert producer.produce(identity, 0, b"1") == 0
    assert producer.produce(identity, 1, b"2") == 0
    assert producer.end(identity, commit=False)[0] == 0


def test_the_transactions_topic_does_not_follow_the_cluster(producer: RawProducer) -> None:
    producer.init()
    request = DescribeConfigsRequest([DescribeConfigsResource(2, "__transaction_state", None)])
    response = producer.client.connection(1).request(
        ApiKey.DESCRIBE_CONFIGS, request, DescribeConfigsResponse
    )
    values = {config.name: config.value for config in response.results[0].configs}
    assert values["unclean.leader.election.enable"] == "false"
    assert values["min.insync.replicas"] == "2"
    assert values["cleanup.policy"] == "compact"
    assert int(values["max.message.bytes"] or 0) > 1_000_000
