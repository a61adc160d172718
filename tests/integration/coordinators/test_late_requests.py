"""A proxy delays a request of librdkafka, which keeps one epoch for all its transactions
(KAFKA-17754; tests/SAFETY.md, rule 57)."""

from __future__ import annotations

import socket
from collections import deque
from collections.abc import Iterator

import confluent_kafka as ck
import pytest

from broker.api.network.proxy_protocol import POOLS_CONNECTIONS_SETTING
from broker.coordinators.transactions.connections import REFUSALS_BEFORE_POOLED
from ottla.protocol.api import ApiKey
from ottla.testing import Cluster
from tests.support.kafka.proxy import HOST, KafkaProxy
from tests.support.waiting import SECONDS_MAX, wait_until


def exchange(connection: socket.socket, frame: bytes) -> bytes:
    """Return the response, or nothing if the broker closes the connection."""
    connection.sendall(len(frame).to_bytes(4) + frame)
    with connection.makefile("rb") as stream:
        return stream.read(int.from_bytes(stream.read(4)))


class SerialProxy(KafkaProxy):
    """Passes one request at a time. It withholds the first one with the key `delayed`, and drops
    its client. The requests with the keys `pooled` take turns on `size` shared connections."""

    def __init__(
        self, broker: str, delayed: ApiKey | None = None, pooled=(), size: int = 2
    ) -> None:
        super().__init__(broker)
        self._delayed, self._pooled = delayed, pooled
        self._pool = deque(self._connect() for _ in range(size))
        self.withheld: tuple[socket.socket, bytes] | None = None
        self.refusals = 0
        """How many pooled connections the broker has closed."""
        self.pooled_requests = 0

    def _connect(self) -> socket.socket:
        self._sockets.append(connection := socket.create_connection((HOST, self._broker_port)))
        return connection

    def _pass_responses(self, broker, client, asked) -> None: ...

    def _pass_requests(self, client, broker, asked) -> None:
        ports = [HOST.encode() + port.to_bytes(4) for port in (self._broker_port, self._port)]
        with client.makefile("rb") as stream:
            while frame := stream.read(int.from_bytes(stream.read(4))):
                key = int.from_bytes(frame[:2])
                if key == self._delayed and self.withheld is None:
                    self.withheld = broker, frame
                    break
                response = (
                    self._pass_pooled(frame) if key in self._pooled else exchange(broker, frame)
                )
                if not response:
                    break
                client.sendall(len(response).to_bytes(4) + response.replace(*ports))
        client.shutdown(socket.SHUT_RDWR)

    def _pass_pooled(self, frame: bytes) -> bytes:
        response = exchange(connection := self._pool.popleft(), frame)
        self._pool.append(connection if response else self._connect())
        self.refusals += not response
        self.pooled_requests += 1
        return response


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    with Cluster(brokers=1) as started:
        yield started


def start_producer(proxy: KafkaProxy, name: str) -> ck.Producer:
    settings = {"bootstrap.servers": proxy.bootstrap, "transactional.id": name, "log_level": 0}
    producer = ck.Producer(settings | {"reconnect.backoff.max.ms": 100})
    producer.init_transactions(SECONDS_MAX)
    return producer


def begin(producer: ck.Producer, topic: str, value: str) -> None:
    producer.begin_transaction()
    producer.produce(topic, value)
    assert producer.flush(SECONDS_MAX) == 0


def test_a_late_commit_does_not_commit_half_of_the_next_transaction(cluster: Cluster) -> None:
    topic = cluster.fresh_topic(partitions=1)
    with SerialProxy(cluster.bootstrap, delayed=ApiKey.END_TXN) as proxy:
        producer = start_producer(proxy, topic)
        begin(producer, topic, "first")
        producer.commit_transaction(SECONDS_MAX)
        begin(producer, topic, "debit without its credit")
        assert exchange(*proxy.withheld) == b""
        producer.abort_transaction(SECONDS_MAX)
        begin(producer, topic, "last")  # it waits for the markers of the abort
        assert [record.value for record in cluster.records(topic)] == ["first"]
        producer.abort_transaction(SECONDS_MAX)


def test_late_offsets_do_not_replace_those_of_the_next_transaction(cluster: Cluster) -> None:
    topic = cluster.fresh_topic(partitions=1)
    consumer = ck.Consumer({"bootstrap.servers": cluster.bootstrap, "group.id": topic})
    with SerialProxy(cluster.bootstrap, delayed=ApiKey.TXN_OFFSET_COMMIT) as proxy:
        producer = start_producer(proxy, topic)
        for offset in (1, 2):
            producer.begin_transaction()
            producer.send_offsets_to_transaction(
                [ck.TopicPartition(topic, 0, offset)],
                consumer.consumer_group_metadata(),
                SECONDS_MAX,
            )
            if offset == 2:
                exchange(*proxy.withheld)
            producer.commit_transaction(SECONDS_MAX)
    assert consumer.committed([ck.TopicPartition(topic, 0)], SECONDS_MAX)[0].offset == 2
    consumer.close()


def test_a_producer_behind_a_pool_of_connections_commits_everything(cluster: Cluster) -> None:
    topic, values = cluster.fresh_topic(partitions=1), ["a", "b", "c"]
    pooled = ApiKey.ADD_PARTITIONS_TO_TXN, ApiKey.END_TXN
    with SerialProxy(cluster.bootstrap, pooled=pooled) as proxy:
        producer = start_producer(proxy, topic)
        for value in values:
            begin(producer, topic, value)
            producer.commit_transaction(SECONDS_MAX)
        begin(producer, topic, "last")  # it waits for the markers of the commit
        assert [record.value for record in cluster.records(topic)] == values
        producer.abort_transaction(SECONDS_MAX)
    assert proxy.refusals


TRANSACTION_APIS = (
    ApiKey.INIT_PRODUCER_ID,
    ApiKey.ADD_PARTITIONS_TO_TXN,
    ApiKey.ADD_OFFSETS_TO_TXN,
    ApiKey.TXN_OFFSET_COMMIT,
    ApiKey.END_TXN,
)


def commit_through_a_pool(cluster: Cluster, count: int) -> SerialProxy:
    """Commit records and offsets through four pooled connections, and check that they count."""
    topic, values = cluster.fresh_topic(partitions=1), [f"v{index}" for index in range(count)]
    consumer = ck.Consumer({"bootstrap.servers": cluster.bootstrap, "group.id": topic})
    with SerialProxy(cluster.bootstrap, pooled=TRANSACTION_APIS, size=4) as proxy:
        producer = start_producer(proxy, topic)
        for offset, value in enumerate(values, start=1):
            begin(producer, topic, value)
            producer.send_offsets_to_transaction(
                [ck.TopicPartition(topic, 0, offset)],
                consumer.consumer_group_metadata(),
                SECONDS_MAX,
            )
            producer.commit_transaction(SECONDS_MAX)
        wait_until(lambda: [record.value for record in cluster.records(topic)] == values)
    assert consumer.committed([ck.TopicPartition(topic, 0)], SECONDS_MAX)[0].offset == count
    consumer.close()
    return proxy


def test_a_pool_keeps_its_connections_and_the_log_names_the_setting(cluster: Cluster) -> None:
    # Each close doubles librdkafka's pause before it connects again, by default up to 10 s.
    assert commit_through_a_pool(cluster, 4).refusals <= 2 * REFUSALS_BEFORE_POOLED
    assert f"listener.name.plaintext.{POOLS_CONNECTIONS_SETTING}=true" in cluster.log(1)


def test_a_listener_for_a_pool_needs_no_retries() -> None:
    settings = {f"listener.name.plaintext.{POOLS_CONNECTIONS_SETTING}": True}
    with Cluster(brokers=1, settings=settings) as cluster:
        proxy = commit_through_a_pool(cluster, 30)
        assert proxy.refusals == 0
        assert proxy.pooled_requests < 30 * len(TRANSACTION_APIS)
        assert "may be late" not in cluster.log(1)
