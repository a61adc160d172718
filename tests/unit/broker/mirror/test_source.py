"""The source is a fake Kafka behind pairs of sockets."""

from __future__ import annotations

import asyncio
import contextlib
import socket
import threading
from dataclasses import replace
from itertools import count
from types import SimpleNamespace

import pytest

from broker.coordinators.groups.mirrored_offsets import MirroredOffsetUpdate
from broker.mirror.source import Source, SourceError
from broker.mirror.syncing import groups
from broker.mirror.syncing.clients import RECENT_ACTIVITY_WINDOW_MS, ChangeTracker, find_clients
from broker.mirror.syncing.source_groups import read_groups
from broker.mirror.syncing.topics import read_settings, unreadable_topics
from controller.metadata.mirror_state import MirrorLink, MirrorSourceCredentials
from ottla.client import network
from ottla.client.administration.group_admin import committed_offsets
from ottla.client.network import SocketNetwork, SocketTransport
from ottla.core.errors import ErrorCode, InvariantError
from ottla.protocol.api import ApiKey, api_spec
from ottla.protocol.messages import describe_share_group_offsets_response as shared
from ottla.protocol.messages.metadata_request import MetadataRequest
from ottla.protocol.messages.metadata_response import MetadataResponse
from ottla.record.build import build_batch
from tests.support.client.fake_kafka import FakeKafka
from tests.support.in_loop import in_loop
from tests.support.waiting import async_wait_until

KAFKA_2_1 = {
    ApiKey.API_VERSIONS: 2,
    ApiKey.FETCH: 10,
    ApiKey.LIST_OFFSETS: 4,
    ApiKey.METADATA: 7,
    ApiKey.OFFSET_FETCH: 5,
    ApiKey.DESCRIBE_GROUPS: 2,
    ApiKey.LIST_GROUPS: 2,
    ApiKey.DESCRIBE_CONFIGS: 2,
}


class Kafka(FakeKafka):
    versions = None
    hangs = False
    accepted = ()

    @property
    def link(self) -> MirrorLink:
        return MirrorLink("l", tuple(self.bootstrap.split(",")), "fake")

    def _api_versions(self, request, node_id):
        response = super()._api_versions(request, node_id)
        if self.versions:
            served = (one for one in response.api_keys if one.api_key in self.versions)
            response.api_keys = [replace(k, max_version=self.versions[k.api_key]) for k in served]
        return response

    def accept(self, host, port, timeout_ms):
        fake = self.connect(host, port, timeout_ms)
        near, far = socket.socketpair()
        self.accepted += (far,)

        def serve() -> None:
            with far, contextlib.suppress(OSError):
                while True:
                    self.serve(fake, bytes(SocketTransport(far).receive(90_000)))
                    if not self.hangs:
                        response = fake.receive(90_000)
                        far.sendall(len(response).to_bytes(4) + response)

        threading.Thread(target=serve, daemon=True).start()
        return SocketTransport(near)


@pytest.fixture
def kafka(monkeypatch) -> Kafka:
    kafka = Kafka()
    kafka.create("t", 2)
    kafka.committed = {("t", 0): 0, ("t", 1): -1}
    monkeypatch.setattr(SocketNetwork, "connect", kafka.accept)
    return kafka


@pytest.fixture
def source(kafka):
    with contextlib.closing(Source(kafka.link)) as source:
        yield source


@in_loop
async def test_nothing_is_changed_or_created_at_the_source(kafka, source) -> None:
    kafka.auto_create = True
    assert (await source.topics(["new"])).errors == {"new": ErrorCode.UNKNOWN_TOPIC_OR_PARTITION}
    kafka.seen.clear()
    for name in (
        "PRODUCE",
        "METADATA",
        "DELETE_TOPICS",
        "OFFSET_COMMIT",
        "INCREMENTAL_ALTER_CONFIGS",
    ):
        spec = api_spec(ApiKey[name])
        with pytest.raises(InvariantError):
            await source.request(None, spec.key, spec.request_type(), spec.response_type)
    with pytest.raises(InvariantError):
        await source.call(committed_offsets, "readers")
    assert (kafka.seen, [*kafka.topics]) == ([], ["t"])


@pytest.mark.parametrize(
    ("change", "text"),
    [
        ({"source_cluster_id": "former"}, "belongs to cluster fake"),
        ({"security": MirrorSourceCredentials(is_tls=True, ca_pem="secret")}, "authority"),
        (
            {"security": MirrorSourceCredentials(is_tls=True, certificate_pem="secret")},
            "certificate",
        ),
        ({"security": MirrorSourceCredentials(password="secret")}, "user"),
    ],
)
@in_loop
async def test_a_wrong_link_is_explained_without_its_secret(kafka, change, text) -> None:
    with (
        contextlib.closing(Source(replace(kafka.link, **change))) as source,
        pytest.raises(SourceError, match=text) as raised,
    ):
        await source.topics()
    assert "secret" not in str(raised.value)


@in_loop
async def test_an_unreachable_source_is_read_once_it_returns(kafka, source) -> None:
    kafka.down = {1, 2, 3}
    with pytest.raises(SourceError, match="unreachable at .*connection refused"):
        await source.topics()
    kafka.down.clear()
    assert [*(await source.topics()).found] == ["t"]


@in_loop
async def test_closing_interrupts_a_request(kafka, source) -> None:
    await source.topics()
    kafka.hangs, spec = True, api_spec(ApiKey.LIST_GROUPS)
    call = source.request(None, spec.key, spec.request_type(), spec.response_type, 80_000)
    task = asyncio.create_task(call)
    await async_wait_until(lambda: kafka.requests(spec.key))
    source.close()
    with pytest.raises(SourceError, match="closed"):
        await task


@in_loop
async def test_kafka_2_1_is_the_oldest_source(kafka, source) -> None:
    kafka.old_api_versions, kafka.versions = True, KAFKA_2_1 | {ApiKey.FETCH: 8}
    with pytest.raises(SourceError, match="older than Kafka 2.1"):
        await source.topics()
    kafka.versions, kafka.topic_configs["t"] = KAFKA_2_1, {"cleanup.policy": "compact"}
    assert await source.offsets([("t", 1)]) == {("t", 1): 0}
    assert (await source.call(read_settings, ["t"]))["t"].values["cleanup.policy"] == "compact"
    assert await source.call(unreadable_topics, ["t"]) == []
    assert (await source.call(read_groups, bool, require_stable=True)).offsets
    clients = await source.call(
        find_clients, ["t"], grown={("t", 0): 5}, committed={("g", "t"): 7}, timestamp_ms=0
    )
    assert [(c.kind, c.name, c.idle_ms) for c in clients] == [
        ("group", "g", 7),
        ("producer", "", 5),
    ]


@in_loop
async def test_a_committed_offset_0_is_read(source) -> None:
    found = await source.call(read_groups, bool)
    assert (found.offsets, found.faults) == ({"readers": {("t", 0): (0, "")}}, [])


@in_loop
async def test_a_failing_broker_or_group_is_reported_and_stops_no_other(kafka, source) -> None:
    kafka.groups.insert(0, ("hidden", "consumer", "Empty", "classic"))
    listing, codes = kafka._list_groups, {1: ErrorCode.COORDINATOR_LOAD_IN_PROGRESS}
    kafka._list_groups = lambda *asked: replace(listing(*asked), error_code=codes.get(asked[1], 0))
    kafka.errors[ApiKey.OFFSET_FETCH].append(ErrorCode.GROUP_AUTHORIZATION_FAILED)
    kafka.create("__consumer_offsets", 3)
    kafka.down = {2}
    found = await source.call(read_groups, bool)
    assert "readers" in found.offsets
    texts = ("broker 1", "no coordinator", "Describe on group 'hidden'")
    assert all(text in fault for text, fault in zip(texts, found.faults, strict=True))


@pytest.mark.parametrize("partitions", [1, 3])
@in_loop
async def test_a_failing_broker_counts_only_if_it_is_a_coordinator(kafka, source, partitions):
    kafka.create("__consumer_offsets", partitions)
    topic = (await source.topics()).found["__consumer_offsets"]
    failing = min({1, 2, 3} - {topic.partitions[0].leader_id})
    listing, codes = kafka._list_groups, {failing: ErrorCode.COORDINATOR_NOT_AVAILABLE}
    kafka._list_groups = lambda *asked: replace(listing(*asked), error_code=codes.get(asked[1], 0))
    assert len((await source.call(read_groups, bool)).faults) == (partitions == 3)


@pytest.mark.parametrize(("lags", "expected"), [([0, 0], 3), ([0, 1], 1), ([1], 1), ([-1], 1)])
@in_loop
async def test_a_share_group_without_lag_starts_at_the_end(kafka, source, lags, expected) -> None:
    def describe(request, node_id):
        one = shared.DescribeShareGroupOffsetsResponsePartition(start_offset=1, lag=next(reported))
        topic = shared.DescribeShareGroupOffsetsResponseTopic("t", partitions=[one])
        group = shared.DescribeShareGroupOffsetsResponseGroup("jobs", [topic])
        return shared.DescribeShareGroupOffsetsResponse(groups=[group])

    reported, kafka._describe_share_group_offsets = iter(lags), describe
    kafka.served = [*kafka.served, ApiKey.DESCRIBE_SHARE_GROUP_OFFSETS]
    kafka.groups = [("jobs", "share", "Empty", "share")]
    kafka.append("t", 0, build_batch([(None, b"", (), 0)] * 3))
    assert (await source.call(read_groups, bool)).offsets == {"jobs": {("t", 0): (expected, "")}}


def test_a_value_counts_as_moving_for_a_while_after_its_change() -> None:
    movements = ChangeTracker()
    for now_ms, value in enumerate((1, 2, 2)):
        movements.note({"moved": value, "idle": 1}, now_ms)
    assert (movements.recent(5), movements.recent(1 + RECENT_ACTIVITY_WINDOW_MS)) == (
        {"moved": 4},
        {},
    )


@pytest.mark.parametrize(("count", "size", "length"), [(120, 1, 0), (3, 700, 0), (3, 9, 30_000)])
def test_calls_to_coordinators_are_bounded_and_complete(count, size, length) -> None:
    offsets = [MirroredOffsetUpdate("t", index, 1, 1, "m" * length, 1) for index in range(size)]
    sent = []
    for part in groups.split_into_calls(
        [groups.GroupOffsetsToCopy(str(n), False, offsets) for n in range(count)]
    ):
        rows = [(group.group_id, one.partition) for group in part for one in group.offsets]
        assert len(part) <= groups.GROUPS_PER_CALL
        assert len(rows) <= groups.OFFSETS_PER_CALL
        assert (len(rows) - 1) * length < groups.METADATA_LENGTH_PER_CALL
        sent += rows
    assert sent == [(str(n), index) for n in range(count) for index in range(size)]


@in_loop
async def test_only_silence_ends_a_response_on_a_slow_network(kafka, source, monkeypatch) -> None:
    await source.topics()
    receive, seconds = socket.socket.recv_into, count(step=0.5)
    with monkeypatch.context() as slow:  # 0.5 s for each byte
        slow.setattr(socket.socket, "recv_into", lambda self, view: receive(self, view, 1))
        slow.setattr(network, "time", SimpleNamespace(monotonic=lambda: next(seconds)))
        request = ApiKey.METADATA, MetadataRequest([], allow_auto_topic_creation=False)
        assert (await source.request(None, *request, MetadataResponse)).cluster_id == "fake"
    kafka.hangs = True
    with pytest.raises(SourceError):
        await source.request(None, *request, MetadataResponse, timeout_ms=20)


@pytest.mark.parametrize("broker_id", [None, 2])
@in_loop
async def test_a_connection_that_ends_between_calls_fails_no_call(kafka, source, broker_id):
    async def cluster_id():
        request = MetadataRequest([], allow_auto_topic_creation=False)
        response = await source.request(broker_id, ApiKey.METADATA, request, MetadataResponse)
        return response.cluster_id

    await cluster_id()
    opened = kafka.accepted
    await cluster_id()
    assert kafka.accepted == opened
    for far in opened:
        far.shutdown(socket.SHUT_RDWR)
    assert await cluster_id() == "fake"
