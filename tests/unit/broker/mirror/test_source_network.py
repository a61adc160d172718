"""Round trips and time-outs of the connections to a source."""

from __future__ import annotations

import contextlib
import threading

import pytest

from broker.mirror import source_network
from broker.mirror.source import Source
from broker.mirror.source_network import (
    BUSY_NETWORK_WAIT_MS_MAX,
    InterruptibleSockets,
    ReadOnlyNetwork,
    slow_response_bytes,
)
from controller.metadata.mirror_state import MirrorLink
from ottla.client.connections.cluster import Cluster
from ottla.client.inspection.log_ends import bounds_of
from ottla.client.network import SocketNetwork, SocketTransport
from ottla.protocol.api import ApiKey
from ottla.protocol.messages.metadata_request import MetadataRequest, MetadataRequestTopic
from ottla.protocol.messages.metadata_response import MetadataResponse
from tests.support.client.fake_kafka import FakeKafka, FakeTransport
from tests.support.in_loop import in_loop
from tests.support.waiting import SECONDS_MAX

MEGABIT = 125_000


@pytest.fixture
def kafka():
    kafka = FakeKafka()
    kafka.create("t", 3)
    return kafka


@pytest.fixture
def source(kafka, monkeypatch):
    monkeypatch.setattr(ReadOnlyNetwork, "connect", lambda _, *where: kafka.connect(*where))
    link = MirrorLink("l", tuple(kafka.bootstrap.split(",")), "fake")
    with contextlib.closing(Source(link)) as source:
        yield source


@in_loop
async def test_all_brokers_are_connected_and_asked_at_the_same_time(kafka, source):
    await source.topics()
    barrier, serve = threading.Barrier(3, timeout=SECONDS_MAX), kafka.serve

    def serve_together(transport, frame):
        if frame[1] in (ApiKey.API_VERSIONS, ApiKey.LIST_OFFSETS):
            barrier.wait()
        serve(transport, frame)

    kafka.serve, partitions = serve_together, [("t", index) for index in range(3)]
    assert await source.offsets(partitions) == dict.fromkeys(partitions, 0)
    assert await source.call(bounds_of, partitions) == (dict.fromkeys(partitions, range(0)), set())


@pytest.mark.parametrize(("count", "length", "in_flight"), [(500, 9, 500), (9, 30_000, 2)])
def test_requests_share_a_round_trip_up_to_a_size(kafka, monkeypatch, count, length, in_flight):
    waiting, receive = [], FakeTransport.receive

    def counted(transport, timeout_ms):
        waiting.append(len(transport.answers))
        return receive(transport, timeout_ms)

    monkeypatch.setattr(FakeTransport, "receive", counted)
    names = [str(number).zfill(length) for number in range(count)]
    requests = [MetadataRequest([MetadataRequestTopic(name=name)]) for name in names]
    with Cluster(kafka.bootstrap, kafka.options()) as cluster:
        responses = cluster.control().request_all(ApiKey.METADATA, requests, MetadataResponse)
    assert [one.topics[0].name for one in responses] == names
    assert max(waiting) == in_flight


@pytest.mark.parametrize(("version", "is_named"), [(8, False), (9, True)])
@in_loop
async def test_leader_epochs_of_old_metadata_are_not_sent(kafka, source, version, is_named):
    """kafka-python 2997, linkedin/kafka 61: ListOffsets failed with FENCED_LEADER_EPOCH."""
    offered = kafka._api_versions(None, 1)
    next(one for one in offered.api_keys if one.api_key == ApiKey.METADATA).max_version = version
    kafka._api_versions = lambda *_: offered
    await source.offsets([("t", 0)])
    (request,) = kafka.requests(ApiKey.LIST_OFFSETS)
    assert (request.topics[0].partitions[0].current_leader_epoch >= 0) == is_named


class Line:
    """Stands for the clock and for each socket. `on_silence` runs instead of waiting."""

    def __init__(self):
        self.seconds = 0.0
        self.bytes_per_second = MEGABIT
        self.data = memoryview(b"")
        self.on_silence = lambda: None

    def settimeout(self, seconds):
        pass

    def recv_into(self, view):
        if not self.data:
            self.on_silence()
            raise TimeoutError
        count = min(len(view), len(self.data), 8_192)
        view[:count], self.data = self.data[:count], self.data[count:]
        self.seconds += count / self.bytes_per_second
        return count

    def deliver(self, sockets, size):
        self.data = memoryview(size.to_bytes(4) + bytes(size))
        assert len(connected(sockets).receive(10_000)) == size


def connected(sockets):
    return ReadOnlyNetwork(None, sockets).connect("source", 9092, 3_000)


@pytest.fixture
def line(monkeypatch):
    line = Line()
    monkeypatch.setattr(source_network, "monotonic", lambda: line.seconds)
    monkeypatch.setattr(source_network, "_traffic_by_link", {})
    monkeypatch.setattr(SocketNetwork, "connect", lambda *_: SocketTransport(line))
    return line


def test_the_size_of_responses_follows_the_line(line):
    sockets = InterruptibleSockets("link")
    line.deliver(sockets, 8 << 20)
    line.deliver(sockets, 50)
    assert sockets.response_bytes == pytest.approx(MEGABIT, rel=0.1)
    line.bytes_per_second, before = 1_000 * MEGABIT, slow_response_bytes("link")
    for _ in range(4):
        line.deliver(sockets, sockets.response_bytes)
    assert sockets.response_bytes > 8 << 20
    assert slow_response_bytes("link") == before > 0


@pytest.mark.parametrize(
    ("busy_link", "waited_ms"), [("link", BUSY_NETWORK_WAIT_MS_MAX), ("other", 10_000)]
)
def test_a_call_waits_longer_behind_a_slow_response_of_its_link(line, busy_link, waited_ms):
    line.on_silence = lambda: line.deliver(InterruptibleSockets(busy_link), 10 * MEGABIT)
    with pytest.raises(TimeoutError):
        connected(InterruptibleSockets("link")).receive(10_000)
    assert round(line.seconds) * 1000 == waited_ms


def test_a_connection_opens_behind_a_slow_response(line, monkeypatch):
    def connect(network, host, port, timeout_ms):
        if timeout_ms < 8_000:
            raise TimeoutError
        return SocketTransport(line)

    line.deliver(InterruptibleSockets("link"), 2 * MEGABIT)
    monkeypatch.setattr(SocketNetwork, "connect", connect)
    connected(InterruptibleSockets("link"))
    line.seconds += 5
    with pytest.raises(TimeoutError):
        connected(InterruptibleSockets("link"))
