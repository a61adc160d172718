"""Counts the instructions of a fixed sequence of requests. Other load hardly changes the result.

In each step, three consumers wait, an idempotent producer sends one request with acks=all, and all
four receive their responses. Each function counts with its lower quartile over all steps, which
leaves out periodic work.
"""

from __future__ import annotations

import argparse
import contextlib
import ssl
import sys
import time
from collections import Counter
from dataclasses import dataclass

from ottla.client import Admin, Security
from ottla.client.connections.connection import Address, Connection
from ottla.client.options import ClientOptions
from ottla.client.quotas import QuotaEntity
from ottla.protocol.api import ApiKey
from ottla.protocol.messages.fetch_request import FetchPartition, FetchRequest, FetchTopic
from ottla.protocol.messages.fetch_response import FetchResponse
from ottla.protocol.messages.find_coordinator_request import FindCoordinatorRequest
from ottla.protocol.messages.find_coordinator_response import FindCoordinatorResponse
from ottla.protocol.messages.init_producer_id_request import InitProducerIdRequest
from ottla.protocol.messages.init_producer_id_response import InitProducerIdResponse
from ottla.protocol.messages.metadata_request import MetadataRequest, MetadataRequestTopic
from ottla.protocol.messages.metadata_response import MetadataResponse
from ottla.protocol.messages.produce_request import (
    PartitionProduceData,
    ProduceRequest,
    TopicProduceData,
)
from ottla.protocol.messages.produce_response import ProduceResponse
from ottla.record.batch import Compression
from ottla.record.build import build_batch
from tests.benchmark.instructions.counts import CountedCluster, Counts, counted_cluster
from tests.support.waiting import attempts
from tests.upgrade.releases import RELEASES, released

CONSUMERS = 3
STEPS = 60
SETTINGS = {"broker.session.timeout.ms": 30_000, "transaction.state.log.num.partitions": 1}
_PRODUCE_VERSION, _FETCH_VERSION = 13, 16
_PARTITIONS = 12
_WARM_UP_STEPS = 10


@dataclass(frozen=True, slots=True)
class Case:
    name: str
    batches: int = 1
    """In each request, for as many partitions."""
    has_sessions: bool = True
    min_bytes: int = 1
    reads_follower: bool = False
    is_transactional: bool = False
    has_quota: bool = False


CASES = (
    Case("plain"),
    Case("two-partitions", batches=2),
    Case("no-sessions", has_sessions=False),
    Case("min-bytes", min_bytes=50),
    Case("follower", reads_follower=True),
    Case("transaction", is_transactional=True),
    Case("quota", has_quota=True),
)


class _Consumer:
    def __init__(self, connection: Connection, case: Case, topic_id: bytes, indexes) -> None:
        self._connection, self._case, self._topic_id = connection, case, topic_id
        self.offsets = dict.fromkeys(indexes, 0)
        self._changed = [*indexes]
        self._session_id, self._session_epoch = 0, 0 if case.has_sessions else -1

    def ask(self) -> None:
        partitions = [
            FetchPartition(index, fetch_offset=self.offsets[index], partition_max_bytes=1 << 20)
            for index in (self._changed if self._session_id else self.offsets)
        ]
        request = FetchRequest(
            max_wait_ms=20_000,
            min_bytes=self._case.min_bytes,
            session_id=self._session_id,
            session_epoch=self._session_epoch,
            topics=[FetchTopic(topic_id=self._topic_id, partitions=partitions)],
            rack_id="a" if self._case.reads_follower else "",
        )
        self._pending = self._connection.send(ApiKey.FETCH, request, version=_FETCH_VERSION)

    def receive(self) -> None:
        response = self._connection.receive(self._pending, FetchResponse)
        assert not response.error_code
        self._session_id = response.session_id
        self._session_epoch += bool(response.session_id)
        partitions = [one for topic in response.responses for one in topic.partitions]
        self._changed = [one.partition_index for one in partitions if one.records]
        for index in self._changed:
            self.offsets[index] += 1


class _Clients(contextlib.ExitStack):
    """The producer and the consumers of the partitions that one broker leads."""

    def connect(self, config: dict[str, str], case: Case) -> None:
        self._case, self._sequence = case, 0
        self._options = ClientOptions.make(60, security=_security_of(config))
        host, _, port = config["bootstrap.servers"].split(",")[0].partition(":")
        self._producer = self._open(host, int(port))
        asked = MetadataRequest([MetadataRequestTopic(name=case.name)])
        for _ in attempts("the topic"):
            metadata = self._producer.request(ApiKey.METADATA, asked, MetadataResponse)
            if not (topic := metadata.topics[0]).error_code:
                break
        leader, follower, _ = sorted(metadata.brokers, key=lambda one: one.port != int(port))
        led = [one.partition_index for one in topic.partitions if one.leader_id == leader.node_id]
        self._topic_id, self._written = topic.topic_id, led[: case.batches]
        source = follower if case.reads_follower else leader
        self._consumers = [
            _Consumer(self._open(source.host, source.port), case, topic.topic_id, led)
            for _ in range(CONSUMERS)
        ]
        self._transactional_id = case.name if case.is_transactional else None
        self._identity = self._init_producer()

    def _open(self, host: str, port: int) -> Connection:
        connection = Connection.open(Address(host, port), self._options)
        return self.enter_context(contextlib.closing(connection))

    def _init_producer(self) -> InitProducerIdResponse:
        coordinator = self._coordinator() if self._transactional_id else self._producer
        request = InitProducerIdRequest(self._transactional_id, 600_000)
        for _ in attempts("a producer id"):
            found = coordinator.request(ApiKey.INIT_PRODUCER_ID, request, InitProducerIdResponse)
            if not found.error_code:
                break
        return found

    def _coordinator(self) -> Connection:
        asked = FindCoordinatorRequest(self._transactional_id, key_type=1)
        for _ in attempts("a coordinator"):
            found = self._producer.request(ApiKey.FIND_COORDINATOR, asked, FindCoordinatorResponse)
            if not found.error_code:
                break
        return self._open(found.host, found.port)

    def run(self, steps: int) -> None:
        for _ in range(steps):
            for consumer in self._consumers:
                consumer.ask()
                time.sleep(0.002)  # each request arrives in a turn of its own
            for _ in attempts("an open log"):
                if self._produce():
                    break
            self._sequence += 1
            for consumer in self._consumers:
                consumer.receive()
                while any(consumer.offsets[index] < self._sequence for index in self._written):
                    consumer.ask()
                    consumer.receive()

    def _produce(self) -> bool:
        batch = build_batch(
            [(b"12345678", bytes(range(200)) + bytes(300), (), time.time_ns() // 1_000_000)],
            compression=Compression.LZ4,
            producer_id=self._identity.producer_id,
            producer_epoch=self._identity.producer_epoch,
            base_sequence=self._sequence,
            transactional=self._case.is_transactional,
        )
        partitions = [PartitionProduceData(index, batch) for index in self._written]
        topic = TopicProduceData(topic_id=self._topic_id, partition_data=partitions)
        request = ProduceRequest(self._transactional_id, -1, 30_000, [topic])
        pending = self._producer.send(ApiKey.PRODUCE, request, version=_PRODUCE_VERSION)
        (response,) = self._producer.receive(pending, ProduceResponse).responses
        return not any(one.error_code for one in response.partition_responses)


def _security_of(config: dict[str, str]) -> Security | None:
    if "sasl.username" not in config:
        return None
    tls = ssl.create_default_context(cafile=config["ssl.ca.location"])
    return Security(config["sasl.username"], config["sasl.password"], tls=tls)


def _set_quota(config: dict[str, str]) -> None:
    rates = {"producer_byte_rate": 1e9, "consumer_byte_rate": 1e9}
    with Admin(config["bootstrap.servers"], security=_security_of(config)) as admin:
        admin.alter_quotas(QuotaEntity({"client-id": "ottla"}), rates)


def count_step(cluster: CountedCluster, case: Case, rank: int = STEPS // 4) -> Counts:
    """The counts of one step. A quota stays in the cluster.

    Each function counts as in the step with this `rank`, where 0 has the fewest instructions.
    """
    if case.has_quota:
        _set_quota(cluster.target.config)
    cluster.target.provide([case.name], _PARTITIONS)
    with _Clients() as clients:
        clients.connect(cluster.target.config, case)
        clients.run(_WARM_UP_STEPS)
        for _ in attempts("the end of the nodes' imports in the background", seconds_max=120):
            steps = cluster.count_each(lambda: clients.run(1), STEPS)
            if sum(map(_has_imports, steps)) < STEPS // 4:
                break
    instructions = _at_rank([step.instructions for step in steps], rank)
    return Counts(0, instructions, _at_rank([step.calls for step in steps], rank))


def _has_imports(step: Counts) -> bool:
    return any("importlib" in file for file, _ in step.instructions)


def _at_rank(counters: list[Counter], rank: int) -> Counter:
    keys = set().union(*counters)
    return Counter({key: sorted(one[key] for one in counters)[rank] for key in keys})


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--only", default=",".join(one.name for one in CASES), help="%(default)s")
    parser.add_argument("--release", action="store_true", help="count the latest release")
    parser.add_argument("--secure", action="store_true")
    parser.add_argument("--details", action="store_true", help="list files and functions")
    options = parser.parse_args()
    python = released(RELEASES[-1]).with_name("python") if options.release else sys.executable
    with counted_cluster(python, secure=options.secure, settings=SETTINGS) as cluster:
        for case in CASES:
            if case.name in options.only.split(","):
                step = count_step(cluster, case)
                print(f"{case.name}: {step.summary()}", flush=True)
                if options.details:
                    print(step.details(instructions_min=1))


if __name__ == "__main__":
    main()
