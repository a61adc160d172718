"""The same requests about groups and nodes, good and bad, get the same errors as from Kafka."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import fields, is_dataclass
from pathlib import Path
from typing import Any

from ottla.client import Admin
from ottla.client.connections.connection import Address, Connection
from ottla.client.options import ClientOptions
from ottla.core.errors import ErrorCode
from ottla.protocol.api import ApiKey, api_spec
from ottla.protocol.messages import (
    api_versions_request,
    consumer_group_describe_request,
    consumer_group_heartbeat_request,
    delete_groups_request,
    describe_groups_request,
    find_coordinator_request,
    heartbeat_request,
    init_producer_id_request,
    join_group_request,
    leave_group_request,
    metadata_request,
    offset_commit_request,
    offset_delete_request,
    offset_fetch_request,
    share_group_describe_request,
    sync_group_request,
    txn_offset_commit_request,
    unregister_controller_request,
)
from ottla.testing import Cluster
from tests.support.coordinators.consumer_driver import subscription
from tests.support.kafka.apache_kafka import ApacheKafka
from tests.support.shares.share_group_requests import (
    alter_starts,
    delete_starts,
    describe_starts,
    share_beat,
)
from tests.support.waiting import attempts

PASSING = {
    ErrorCode.COORDINATOR_LOAD_IN_PROGRESS,
    ErrorCode.COORDINATOR_NOT_AVAILABLE,
    ErrorCode.NOT_COORDINATOR,
}
KEYS = (
    *range(ApiKey.OFFSET_COMMIT, ApiKey.DESCRIBE_GROUPS + 1),
    ApiKey.METADATA,
    ApiKey.API_VERSIONS,
    ApiKey.INIT_PRODUCER_ID,
    ApiKey.TXN_OFFSET_COMMIT,
    ApiKey.UNREGISTER_CONTROLLER,
    ApiKey.DELETE_GROUPS,
    ApiKey.OFFSET_DELETE,
    ApiKey.CONSUMER_GROUP_HEARTBEAT,
    ApiKey.CONSUMER_GROUP_DESCRIBE,
    ApiKey.SHARE_GROUP_HEARTBEAT,
    ApiKey.SHARE_GROUP_DESCRIBE,
    *range(ApiKey.DESCRIBE_SHARE_GROUP_OFFSETS, ApiKey.DELETE_SHARE_GROUP_OFFSETS + 1),
)
SPECS = {spec.request_type: spec for spec in map(api_spec, map(ApiKey, KEYS))}

OURS: dict[str, list[str]] = {
    # Kafka's GROUP_ID_NOT_FOUND ends Java's consumer; a member that is unknown joins again.
    "consumer: heartbeat to an unknown group": ["UNKNOWN_MEMBER_ID"],
    "consumer: heartbeat to a classic group": ["UNKNOWN_MEMBER_ID"],
    "share: heartbeat to an unknown group": ["UNKNOWN_MEMBER_ID"],
}


class Broker:
    """One broker with topic "t"; every answer is reduced to its error codes."""

    def __init__(self, bootstrap: str) -> None:
        with Admin(bootstrap) as admin:
            admin.create_topic("t", partitions=3)
        host, port = bootstrap.rsplit(":", 1)
        self._connection = Connection.open(Address(host, int(port)), ClientOptions.make(30))
        self.last: Any = None
        """The whole answer."""
        self.ask(3, find_coordinator_request.FindCoordinatorRequest(key="g"))

    def ask(self, version: int, request: Any) -> list[str]:
        """Repeated while the coordinator is not ready."""
        spec = SPECS[type(request)]
        for _ in attempts(lambda: f"a ready coordinator, not {self.last}"):
            pending = self._connection.send(spec.key, request, version=version)
            self.last = self._connection.receive(pending, spec.response_type, 30_000)
            codes = list(codes_in(self.last))
            if not PASSING & set(codes):
                break
        return [code.name for code in codes]


def codes_in(message: Any) -> Iterator[ErrorCode]:
    for field in fields(message):
        value = getattr(message, field.name)
        if field.name == "error_code":
            yield ErrorCode(value)
        elif isinstance(value, list):
            for item in value:
                if is_dataclass(item):
                    yield from codes_in(item)


def commit(group: str, member: str = "", generation: int = -1, partition: int = 0) -> Any:
    m = offset_commit_request
    partitions = [m.OffsetCommitRequestPartition(partition, 5, committed_metadata="")]
    topics = [m.OffsetCommitRequestTopic(name="t", partitions=partitions)]
    return m.OffsetCommitRequest(
        group_id=group,
        member_id=member,
        generation_id_or_member_epoch=generation,
        topics=topics,
    )


def fetch(group: str, member: str | None = None, epoch: int = -1) -> Any:
    m = offset_fetch_request
    topics = [m.OffsetFetchRequestTopics(name="t", partition_indexes=[0])]
    asked = m.OffsetFetchRequestGroup(group, member, epoch, topics)
    return m.OffsetFetchRequest(groups=[asked])


def beat(group: str, member: str, generation: int) -> Any:
    return heartbeat_request.HeartbeatRequest(group, generation, member)


def leave(group: str, member: str, instance: str | None = None) -> Any:
    m = leave_group_request
    return m.LeaveGroupRequest(group, members=[m.MemberIdentity(member, instance)])


def join(group: str, member: str = "", kind: str = "consumer", protocol: str = "range") -> Any:
    m = join_group_request
    protocols = [m.JoinGroupRequestProtocol(protocol, subscription())] if protocol else []
    return m.JoinGroupRequest(group, 10_000, 5_000, member, None, kind, protocols)


def sync(group: str, member: str, generation: int) -> Any:
    return sync_group_request.SyncGroupRequest(group, generation, member)


def delete(group: str) -> Any:
    return delete_groups_request.DeleteGroupsRequest([group])


def delete_offset(group: str) -> Any:
    m = offset_delete_request
    partitions = [m.OffsetDeleteRequestPartition(0)]
    return m.OffsetDeleteRequest(group, [m.OffsetDeleteRequestTopic("t", partitions)])


def describe(group: str) -> Any:
    return describe_groups_request.DescribeGroupsRequest([group])


def describe_consumers(group: str) -> Any:
    return consumer_group_describe_request.ConsumerGroupDescribeRequest([group])


def step(group: str, member: str, epoch: int, **more: Any) -> Any:
    """Of the consumer protocol."""
    if epoch == 0:
        joining = {
            "rebalance_timeout_ms": 5_000,
            "subscribed_topic_names": ["t"],
            "topic_partitions": [],
        }
        more = joining | more
    return consumer_group_heartbeat_request.ConsumerGroupHeartbeatRequest(
        group_id=group, member_id=member, member_epoch=epoch, **more
    )


def unknown_groups(broker: Broker) -> Iterator[tuple[str, list[str]]]:
    for version in (2, 8, 9):
        yield f"member commits, {version}", broker.ask(version, commit("none", "m", 3))
    yield "fetch", broker.ask(9, fetch("none", "m", 3))
    yield "heartbeat", broker.ask(4, beat("none", "m", 1))
    yield "sync", broker.ask(3, sync("none", "m", 1))
    yield "leave", broker.ask(5, leave("none", "m"))
    yield "member joins", broker.ask(5, join("none", "m"))
    for version in (2, 3):
        yield f"delete, {version}", broker.ask(version, delete("none"))
    yield "delete offset", broker.ask(0, delete_offset("none"))
    yield "describe, old", broker.ask(5, describe("none"))
    yield "describe", broker.ask(6, describe("none"))
    yield "describe consumers", broker.ask(1, describe_consumers("none"))
    yield "consumer: heartbeat to an unknown group", broker.ask(1, step("none", "m", 5))


def groups_without_members(broker: Broker) -> Iterator[tuple[str, list[str]]]:
    for group in ("offsets", ""):
        yield f"commit {group!r}", broker.ask(9, commit(group))
        yield f"member commits {group!r}", broker.ask(9, commit(group, "m", 3))
        yield f"partition {group!r}", broker.ask(9, commit(group, partition=9))
        yield f"fetch {group!r}", broker.ask(9, fetch(group))
        yield f"heartbeat {group!r}", broker.ask(4, beat(group, "m", 1))
        yield f"sync {group!r}", broker.ask(3, sync(group, "m", 1))
        yield f"leave {group!r}", broker.ask(5, leave(group, "", "i"))
        yield f"member joins {group!r}", broker.ask(5, join(group, "m"))
        yield f"describe {group!r}", broker.ask(6, describe(group))
        yield f"describe consumers {group!r}", broker.ask(1, describe_consumers(group))
        yield f"step {group!r}", broker.ask(1, step(group, "m", 0, topic_partitions=None))
        yield f"delete offset {group!r}", broker.ask(0, delete_offset(group))
        yield f"commit again {group!r}", broker.ask(9, commit(group))
        yield f"delete {group!r}", broker.ask(2, delete(group))
        yield f"delete again {group!r}", broker.ask(2, delete(group))


def a_classic_group(broker: Broker) -> Iterator[tuple[str, list[str]]]:
    yield "no protocol", broker.ask(3, join("classic", protocol=""))
    yield "no protocol type", broker.ask(3, join("classic", kind=""))
    yield "join", broker.ask(3, join("classic"))
    member, generation = broker.last.member_id, broker.last.generation_id
    for state in ("completing", "stable"):
        for who, of in ((member, 0), (member, 1), ("x", 0), ("x", 1), ("", -1 - generation)):
            name = f"{state}: {'member' if who == member else repr(who)} in {of:+}"
            yield f"{name} commits", broker.ask(9, commit("classic", who, generation + of))
            yield f"{name} is alive", broker.ask(4, beat("classic", who, generation + of))
        yield f"{state}: delete", broker.ask(2, delete("classic"))
        yield f"{state}: delete offset", broker.ask(0, delete_offset("classic"))
        yield f"{state}: other type", broker.ask(3, join("classic", kind="connect"))
        yield f"{state}: other protocol", broker.ask(3, join("classic", "x", protocol="other"))
        yield f"{state}: unknown member joins", broker.ask(3, join("classic", "x"))
        yield f"{state}: sync of another", broker.ask(3, sync("classic", "x", generation + 1))
        yield f"{state}: sync for another", broker.ask(3, sync("classic", member, generation + 1))
        yield f"{state}: sync", broker.ask(3, sync("classic", member, generation))
    yield "consumer: heartbeat to a classic group", broker.ask(1, step("classic", "m", 5))
    yield "leave as an instance", broker.ask(5, leave("classic", member, "i"))
    yield "leave", broker.ask(5, leave("classic", member))
    yield "gone, and commits", broker.ask(9, commit("classic", member, generation))
    yield "gone, without generation", broker.ask(9, commit("classic", member, -1))


def a_consumer_group(broker: Broker) -> Iterator[tuple[str, list[str]]]:
    for name, fault in {
        "assignor": {"server_assignor": "other"},
        "no assignor": {"server_assignor": ""},
        "instance": {"instance_id": ""},
        "rack": {"rack_id": " "},
        "time-out": {"rebalance_timeout_ms": -1},
        "no topics": {"subscribed_topic_names": None},
        "regex": {"subscribed_topic_names": None, "subscribed_topic_regex": "((("},
    }.items():
        yield name, broker.ask(1, step("consumers", "m", 0, **fault))
    yield "no member id", broker.ask(1, step("consumers", "", 0))
    yield "join", broker.ask(1, step("consumers", "m", 0))
    epoch = broker.last.member_epoch
    for who, of in (("m", 0), ("m", 1), ("m", -1 - epoch), ("x", 0), ("", -1 - epoch)):
        name = f"{who!r} in {of if epoch + of >= 0 else 'none'}"
        for version in (8, 9):
            request = commit("consumers", who, epoch + of)
            yield f"{name} commits, {version}", broker.ask(version, request)
        yield f"{name} fetches", broker.ask(9, fetch("consumers", who, epoch + of))
    yield "anonymous fetch", broker.ask(9, fetch("consumers"))
    yield "later epoch", broker.ask(1, step("consumers", "m", epoch + 1))
    yield "unknown member", broker.ask(1, step("consumers", "x", epoch))
    yield "as an instance", broker.ask(1, step("consumers", "m", epoch, instance_id="i"))
    yield "classic heartbeat", broker.ask(4, beat("consumers", "m", epoch))
    yield "classic sync", broker.ask(3, sync("consumers", "m", epoch))
    yield "other type", broker.ask(3, join("consumers", kind="connect"))
    yield "delete", broker.ask(2, delete("consumers"))
    yield "delete offset", broker.ask(0, delete_offset("consumers"))
    yield "describe", broker.ask(6, describe("consumers"))
    yield "leave", broker.ask(1, step("consumers", "m", -1))
    yield "leave again", broker.ask(1, step("consumers", "m", -1))


def a_share_group(broker: Broker) -> Iterator[tuple[str, list[str]]]:
    def tools(group: str, state: str) -> Iterator[tuple[str, list[str]]]:
        described = share_group_describe_request.ShareGroupDescribeRequest([group])
        yield f"{state}: describe", broker.ask(1, described)
        yield f"{state}: all offsets", broker.ask(1, describe_starts(group))
        yield f"{state}: some offsets", broker.ask(1, describe_starts(group, t=[0], absent=[0]))
        yield f"{state}: delete offsets", broker.ask(0, delete_starts(group, "t", "absent"))
        yield f"{state}: alter", broker.ask(0, alter_starts(group, "t", {0: 0, 1: 0, 2: 0, 3: 0}))

    yield "share: heartbeat to an unknown group", broker.ask(1, share_beat("shared", "m", 1))
    yield from tools("shared", "unknown")
    yield from tools("consumers", "consumer group")
    broker.ask(9, commit("committed"))
    for other in ("", "classic", "consumers", "committed"):
        yield f"join {other!r}", broker.ask(1, share_beat(other, "m", 0, "t"))
    yield "no member id", broker.ask(1, share_beat("shared", "", 0, "t"))
    yield "no topics", broker.ask(1, share_beat("shared", "m", 0))
    yield "rack", broker.ask(1, share_beat("shared", "m", 0, "t", rack=" "))
    yield "join", broker.ask(1, share_beat("shared", "m", 0, "t"))
    for member, epoch in (("m", 99), ("m", -2), ("x", 1)):
        yield f"{member} in {epoch}", broker.ask(1, share_beat("shared", member, epoch))
    yield "delete with a member", broker.ask(2, delete("shared"))
    for state in ("stable", "empty"):
        yield from tools("shared", state)
        for version, request in (
            (3, join("shared")),
            (3, sync("shared", "m", 1)),
            (4, beat("shared", "m", 1)),
            (5, leave("shared", "m")),
            (1, step("shared", "c", 0)),
            (8, commit("shared")),
            (9, commit("shared")),
            (9, fetch("shared")),
            (0, delete_offset("shared")),
            (6, describe("shared")),
            (1, describe_consumers("shared")),
        ):
            yield f"{state}: {type(request).__name__} {version}", broker.ask(version, request)
        yield f"{state}: leave", broker.ask(1, share_beat("shared", "m", -1))
    yield "delete", broker.ask(2, delete("shared"))
    yield "delete again", broker.ask(2, delete("shared"))


def offsets_in_a_transaction(broker: Broker) -> Iterator[tuple[str, list[str]]]:
    broker.ask(12, metadata_request.MetadataRequest(topics=None))
    known = next(one.topic_id for one in broker.last.topics if one.name == "t")
    broker.ask(3, find_coordinator_request.FindCoordinatorRequest(key="tx", key_type=1))
    broker.ask(5, init_producer_id_request.InitProducerIdRequest("tx", 60_000))
    producer = broker.last.producer_id, broker.last.producer_epoch
    broker.ask(1, step("exact", "m", 0))
    epoch = broker.last.member_epoch
    m = txn_offset_commit_request
    for name, (group, member, member_epoch, topic_id, index) in {
        "member": ("exact", "m", epoch, known, 0),
        "other epoch": ("exact", "m", epoch + 1, known, 0),
        "unknown member": ("exact", "x", epoch, known, 0),
        "unknown group": ("nobody", "m", epoch, known, 0),
        "unknown topic id": ("exact", "m", epoch, b"x" * 16, 0),
        "unknown partition": ("exact", "m", epoch, known, 9),
    }.items():
        partitions = [m.TxnOffsetCommitRequestPartition(index, 5)]
        topics = [m.TxnOffsetCommitRequestTopic("t", partitions, topic_id)]
        request = m.TxnOffsetCommitRequest(
            "tx", group, *producer, member_epoch, member, None, topics
        )
        for version in (5, 6):
            yield f"{name}, {version}", broker.ask(version, request)
        assert broker.last.topics[0].topic_id == topic_id


def ids_of_nodes(broker: Broker) -> Iterator[tuple[str, list[str]]]:
    broker.ask(12, metadata_request.MetadataRequest(topics=[]))
    clusters = {"this": broker.last.cluster_id, "another": "other", "no": None}
    nodes = {"this": broker.last.brokers[0].node_id, "another": 77, "no": -1}
    for node, node_id in nodes.items():
        unregister = unregister_controller_request.UnregisterControllerRequest(node_id)
        yield f"unregister {node} controller", broker.ask(0, unregister)
        for cluster, cluster_id in clusters.items():
            request = api_versions_request.ApiVersionsRequest("test", "1", cluster_id, node_id)
            yield f"expect {node} node of {cluster} cluster", broker.ask(5, request)


STORIES = (
    unknown_groups,
    groups_without_members,
    a_classic_group,
    a_consumer_group,
    a_share_group,
    offsets_in_a_transaction,
    ids_of_nodes,
)


def test_every_request_has_the_error_that_kafka_gives(tmp_path: Path) -> None:
    told: list[dict[tuple[str, str], list[str]]] = []
    with Cluster(brokers=1) as ottla, ApacheKafka(tmp_path / "kafka") as kafka:
        for bootstrap in (ottla.bootstrap, kafka.bootstrap):
            broker = Broker(bootstrap)
            told.append({(s.__name__, name): codes for s in STORIES for name, codes in s(broker)})
    ours, kafkas = told
    assert ours.keys() == kafkas.keys()
    assert len(ours) > 100
    expected = {key: OURS.get(key[1], codes) for key, codes in kafkas.items()}
    assert {key: codes for key, codes in ours.items() if codes != expected[key]} == {}
