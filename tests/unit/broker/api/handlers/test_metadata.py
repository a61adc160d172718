from __future__ import annotations

import asyncio
from types import SimpleNamespace
from typing import Any, cast

import pytest

from broker.api.discovery.departures import FENCED_BROKER_LISTED_MS
from broker.api.handlers import describe_cluster, metadata
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.protocol.api import ApiKey
from ottla.protocol.messages.describe_cluster_request import DescribeClusterRequest
from ottla.protocol.messages.metadata_request import MetadataRequest, MetadataRequestTopic
from ottla.protocol.messages.metadata_response import MetadataResponse
from tests.support.broker.fake_broker import FakeBroker

LIBRDKAFKA = "librdkafka/2.16.0"
OTHER_CLIENTS = ("", "sarama/1.62.0", "apache-kafka-java/4.4.0", "kgo/1.22.3")


def request(*topics: str | bytes, **fields: Any) -> MetadataRequest:
    return MetadataRequest(
        topics=[
            MetadataRequestTopic(name=topic)
            if isinstance(topic, str)
            else MetadataRequestTopic(topic_id=topic, name=None)
            for topic in topics
        ],
        **fields,
    )


def call(
    fake_broker: FakeBroker,
    asked: MetadataRequest,
    version: int = 12,
    listener: str = "CLIENTS",
    software: str = "",
) -> MetadataResponse:
    context = fake_broker.context(ApiKey.METADATA, version, listener)
    context.session.client_software = software
    reply = metadata.handle(fake_broker.services, context, asked)
    if asyncio.iscoroutine(reply):
        reply = asyncio.run(reply)
    out = bytearray()
    reply.encode_into(out, version)
    return MetadataResponse.decode(out, version)


def test_brokers_the_cluster_and_its_controller(fake_broker: FakeBroker) -> None:
    response = call(fake_broker, request())
    assert [(b.node_id, b.host, b.port, b.rack) for b in response.brokers] == [
        (number, f"host{number}", 9000 + number, f"rack{number}") for number in (1, 2, 3)
    ]
    assert response.cluster_id == fake_broker.services.cluster_id
    assert response.controller_id == 1
    assert response.topics == []


def test_only_live_brokers_of_the_listener_are_told(fake_broker: FakeBroker) -> None:
    fake_broker.state.add_broker(4, ("CLIENTS", "OTHER"))
    fake_broker.state.brokers[2].fenced = True
    assert [b.node_id for b in call(fake_broker, request()).brokers] == [1, 3, 4]
    assert [b.node_id for b in call(fake_broker, request(), listener="OTHER").brokers] == [4]


@pytest.mark.parametrize(
    ("controller", "fenced", "told"),
    [(2, (), 1), (2, (1,), 2), (9, (1,), 2), (None, (1,), 2), (1, (1, 2, 3), -1)],
)
def test_the_responding_broker_takes_admin_requests_while_it_is_alive(
    fake_broker: FakeBroker, controller: int | None, fenced: tuple[int, ...], told: int
) -> None:
    fake_broker.state.controller_id = controller
    for broker_id in fenced:
        fake_broker.state.brokers[broker_id].fenced = True
    assert call(fake_broker, request()).controller_id == told


def test_null_and_in_version_0_an_empty_list_mean_all_topics(fake_broker: FakeBroker) -> None:
    fake_broker.add_topic("b")
    fake_broker.add_topic("a")
    assert [t.name for t in call(fake_broker, MetadataRequest(topics=None)).topics] == ["a", "b"]
    assert [t.name for t in call(fake_broker, request(), version=0).topics] == ["a", "b"]
    assert call(fake_broker, request(), version=1).topics == []


def test_a_topic_and_its_partitions(fake_broker: FakeBroker) -> None:
    fake_broker.add_topic("t", 2, internal=True)
    fake_broker.state.brokers[3].fenced = True
    fake_broker.state.topic_named("t").partitions[1].offline_replicas = (1,)
    (topic,) = call(fake_broker, request("t")).topics
    assert (topic.name, topic.topic_id, topic.is_internal, topic.error_code) == (
        "t",
        b"t".ljust(16, b"."),
        True,
        0,
    )
    first, second = topic.partitions
    assert second.offline_replicas == [1, 3]
    assert (first.partition_index, second.partition_index) == (0, 1)
    assert (first.leader_id, first.leader_epoch, first.error_code) == (1, 5, 0)
    assert (first.replica_nodes, first.isr_nodes, first.offline_replicas) == (
        [1, 2, 3],
        [1, 2],
        [3],
    )


@pytest.mark.parametrize(
    ("leader", "fenced", "version", "code"),
    [(None, False, 12, 5), (2, True, 12, 72), (2, True, 5, 5)],
)
def test_a_partition_without_a_leader_for_this_listener(
    fake_broker: FakeBroker, leader: int | None, fenced: bool, version: int, code: int
) -> None:
    fake_broker.add_topic("t", leader_id=leader)
    fake_broker.state.brokers[2].fenced = fenced
    (partition,) = call(fake_broker, request("t"), version).topics[0].partitions
    assert (partition.error_code, partition.leader_id) == (code, -1)


@pytest.mark.parametrize(("version", "code", "replicas"), [(0, 9, [1, 3]), (1, 0, [1, 2, 3])])
def test_only_version_0_omits_the_replicas_of_a_fenced_broker(fake_broker, version, code, replicas):
    fake_broker.add_topic("t")
    fake_broker.state.brokers[2].fenced = True
    (partition,) = call(fake_broker, request("t"), version).topics[0].partitions
    assert (partition.error_code, partition.replica_nodes) == (code, replicas)


def test_a_java_client_receives_no_topic_without_a_name(fake_broker):
    (partition,) = fake_broker.add_topic("t")
    asked = request(b"?" * 16, partition.topic_id)
    response = call(fake_broker, asked, software="apache-kafka-java/4.4.0")
    assert [topic.name for topic in response.topics] == ["t"]


def test_topics_by_id(fake_broker: FakeBroker) -> None:
    (partition,) = fake_broker.add_topic("t")
    found, missing = call(fake_broker, request(partition.topic_id, b"?" * 16)).topics
    assert (found.name, found.topic_id) == ("t", partition.topic_id)
    assert (missing.name, missing.topic_id, missing.error_code) == (None, b"?" * 16, 100)


@pytest.mark.parametrize("name", ["", "other"])
def test_a_topic_id_takes_precedence_over_the_name_beside_it(fake_broker, name):
    (partition,) = fake_broker.add_topic("t")
    asked = MetadataRequest([MetadataRequestTopic(topic_id=partition.topic_id, name=name)])
    (found,) = call(fake_broker, asked).topics
    assert (found.error_code, found.name, found.topic_id) == (0, "t", partition.topic_id)
    assert fake_broker.controller.calls == []


@pytest.mark.parametrize(("name", "code"), [("nothing", 3), ("a/b", 17), ("", 17)])
def test_unknown_and_illegal_names(fake_broker: FakeBroker, name: str, code: int) -> None:
    (topic,) = call(fake_broker, request(name, allow_auto_topic_creation=False)).topics
    assert (topic.name, topic.error_code) == (name, code)
    assert fake_broker.controller.calls == []


def creates(fake_broker: FakeBroker) -> None:
    """The controller creates what it is asked for, and this broker sees it."""

    def reply(topics: Any) -> Any:
        results = []
        for topic in topics:
            code = ErrorCode.NONE
            if topic.name.startswith("bad"):
                code = ErrorCode.INVALID_REPLICATION_FACTOR
            elif topic.name.startswith("race"):
                code = ErrorCode.TOPIC_ALREADY_EXISTS
            elif not topic.name.startswith("slow"):
                fake_broker.add_topic(topic.name)
            results.append(SimpleNamespace(name=topic.name, code=code, message=None))
        fake_broker.metadata.offset += 1
        return results

    fake_broker.controller.respond = reply


@pytest.mark.parametrize(
    ("enabled", "version", "allowed", "created"),
    [
        (True, 12, True, True),
        (True, 12, False, False),
        (False, 12, True, False),
        (True, 3, True, True),  # the request has no flag yet: it is implied
    ],
)
def test_unknown_topics_are_created_where_both_sides_allow_it(
    fake_broker: FakeBroker, enabled: bool, version: int, allowed: bool, created: bool
) -> None:
    creates(fake_broker)
    fake_broker.settings.auto_create_topics = enabled
    asked = request("new", allow_auto_topic_creation=allowed)
    (topic,) = call(fake_broker, asked, version).topics
    assert topic.error_code == (0 if created else 3)
    assert len(fake_broker.controller.calls) == created


def test_each_topic_that_could_not_be_created_says_why(fake_broker: FakeBroker) -> None:
    creates(fake_broker)
    fake_broker.add_topic("old")
    names = ("old", "new", "bad", "slow", "race", "a/b")
    topics = call(fake_broker, request(*names)).topics
    assert {t.name: ErrorCode(t.error_code).name for t in topics} == {
        "old": "NONE",
        "new": "NONE",
        "bad": "INVALID_REPLICATION_FACTOR",
        "slow": "LEADER_NOT_AVAILABLE",
        "race": "LEADER_NOT_AVAILABLE",
        "a/b": "INVALID_TOPIC_EXCEPTION",
    }


def test_responses_are_shared_until_the_metadata_changes(fake_broker: FakeBroker) -> None:
    def ask(topic: str, version: int = 12, listener: str = "CLIENTS") -> Any:
        context = fake_broker.context(ApiKey.METADATA, version, listener)
        return metadata.handle(fake_broker.services, context, request(topic)).body

    fake_broker.add_topic("t")
    fake_broker.add_topic("u")
    first = ask("t")
    assert ask("t") is first
    assert ask("u") is not first
    assert ask("t", version=11) is not first
    assert ask("t", listener="OTHER") is not first
    fake_broker.metadata.offset += 1
    assert ask("t") is not first


def test_a_failure_as_a_whole() -> None:
    for version in range(14):
        asked = request("t", b"?" * 16) if version >= 12 else request("t")
        response = metadata.fail(asked, version, ErrorCode.UNKNOWN_SERVER_ERROR, None)
        assert {t.error_code for t in response.topics} == {-1}
        response.encode(version)


def test_a_controller_that_cannot_be_asked_leaves_topics_for_later(fake_broker: FakeBroker) -> None:
    fake_broker.controller.error = ProtocolError(ErrorCode.NOT_CONTROLLER)
    (topic,) = call(fake_broker, request("new")).topics
    assert topic.error_code == ErrorCode.LEADER_NOT_AVAILABLE


def fence(fake_broker: FakeBroker, broker_id: int) -> None:
    fake_broker.state.brokers[broker_id].broker_epoch = 7
    fake_broker.services.departures.note_metadata(
        fake_broker.services.metadata.state, [broker_id], 0
    )
    fake_broker.state.brokers[broker_id].fenced = True
    fake_broker.services.departures.note_metadata(
        fake_broker.services.metadata.state, [broker_id], fake_broker.clock.now_ms()
    )


def listed(fake_broker: FakeBroker, asked: MetadataRequest, software: str) -> list[int]:
    return [broker.node_id for broker in call(fake_broker, asked, software=software).brokers]


@pytest.mark.parametrize("software", [*OTHER_CLIENTS, "ottla-python/0.7.0"])
@pytest.mark.parametrize("asked", [request("t"), MetadataRequest(topics=None)])
def test_only_librdkafka_still_sees_a_broker_that_has_just_left(
    fake_broker: FakeBroker, asked: MetadataRequest, software: str
) -> None:
    fake_broker.add_topic("t")
    fence(fake_broker, 3)
    for _ in range(2):  # the second responses come from the cache
        assert listed(fake_broker, asked, LIBRDKAFKA) == [1, 2, 3]
        assert listed(fake_broker, asked, software) == [1, 2]


def test_a_stopping_broker_has_left_before_it_is_fenced(fake_broker: FakeBroker) -> None:
    services = fake_broker.services
    for is_stopping in (False, True):
        fake_broker.state.brokers[3].in_controlled_shutdown = is_stopping
        services.departures.note_metadata(services.metadata.state, [3], fake_broker.clock.now_ms())
    fake_broker.add_topic("t")
    assert listed(fake_broker, request("t"), "sarama/1.62.0") == [1, 2]
    assert listed(fake_broker, request("t"), LIBRDKAFKA) == [1, 2, 3]
    context = fake_broker.context(ApiKey.DESCRIBE_CLUSTER, 2)
    described = describe_cluster.handle(services, context, DescribeClusterRequest())
    assert [broker.broker_id for broker in described.brokers] == [1, 2]


def test_librdkafkas_admin_client_does_not_see_a_broker_that_has_left(
    fake_broker: FakeBroker,
) -> None:
    fence(fake_broker, 3)
    assert listed(fake_broker, request(), LIBRDKAFKA) == [1, 2]


def test_a_broker_that_has_just_left_is_listed_but_offline(fake_broker: FakeBroker) -> None:
    fake_broker.add_topic("t")
    fence(fake_broker, 3)
    response = call(fake_broker, request("t"), software=LIBRDKAFKA)
    assert [b.node_id for b in response.brokers] == [1, 2, 3]
    assert response.brokers[2].port == 9003
    assert response.topics[0].partitions[0].offline_replicas == [3]
    fake_broker.clock.advance(FENCED_BROKER_LISTED_MS)
    assert listed(fake_broker, request("t"), LIBRDKAFKA) == [1, 2]


def test_admin_clients_get_a_broker_while_all_are_fenced(fake_broker: FakeBroker) -> None:
    for broker_id in (1, 2, 3):
        fence(fake_broker, broker_id)
    response = call(fake_broker, request())
    assert [broker.node_id for broker in response.brokers] == [response.controller_id] == [1]


@pytest.mark.parametrize("software", OTHER_CLIENTS)
def test_other_clients_see_a_dead_leader_until_it_is_fenced(
    fake_broker: FakeBroker, software: str
) -> None:
    fake_broker.add_topic("t", leader_id=2)
    fake_broker.state.brokers[2].broker_epoch = 7
    fake_broker.services.departures.note_dead(2, 7, fake_broker.clock.now_ms())
    call(fake_broker, request("t"), software=LIBRDKAFKA)  # fills the cache
    (partition,) = call(fake_broker, request("t"), software=software).topics[0].partitions
    assert (partition.leader_id, partition.error_code) == (2, ErrorCode.NONE)


@pytest.mark.parametrize("software", [LIBRDKAFKA, "ottla-python/0.7.0", "ottla-python-calls/0.7.0"])
def test_librdkafka_and_ottlas_client_see_no_leader_instead_of_a_dead_one(
    fake_broker: FakeBroker, software: str
) -> None:
    fake_broker.add_topic("t", leader_id=2)
    fake_broker.state.brokers[2].broker_epoch = 7
    assert call(fake_broker, request("t")).topics[0].partitions[0].leader_id == 2
    fake_broker.services.departures.note_dead(2, 7, fake_broker.clock.now_ms())
    response = call(fake_broker, request("t"), software=software)
    (partition,) = response.topics[0].partitions
    assert (partition.leader_id, partition.error_code) == (-1, ErrorCode.LEADER_NOT_AVAILABLE)
    assert partition.leader_epoch == 5
    assert partition.offline_replicas == [2]
    assert [b.node_id for b in response.brokers] == [1, 2, 3]


@pytest.mark.parametrize(
    ("asked", "checked"),
    [
        (request("t"), [2]),
        (request("u"), [3]),
        (request(), []),
        (MetadataRequest(topics=None), [1, 2, 3]),
    ],
)
def test_leaders_are_checked_before_they_are_named(
    fake_broker: FakeBroker, asked: MetadataRequest, checked: list[int]
) -> None:
    fake_broker.add_topic("t", leader_id=2)
    fake_broker.add_topic("u", leader_id=3)
    fake_broker.state.brokers[2].broker_epoch = 7
    seen: list[int] = []

    async def dial() -> None:
        fake_broker.services.departures.note_dead(2, 7, fake_broker.clock.now_ms())

    def check(broker_ids: Any) -> Any:
        seen.extend(sorted(broker_ids))
        return dial() if 2 in seen else None

    fake_broker.services.peers = cast(Any, SimpleNamespace(check=check))
    response = call(fake_broker, asked, software=LIBRDKAFKA)
    assert seen == checked
    leaders = {t.name: t.partitions[0].leader_id for t in response.topics}
    assert leaders.get("t", -1) == -1
    assert leaders.get("u", 3) == 3


def test_a_topic_that_is_asked_for_twice_is_told_once(fake_broker: FakeBroker) -> None:
    fake_broker.add_topic("t")
    assert [topic.name for topic in call(fake_broker, request("t", "u", "t")).topics] == ["t", "u"]
