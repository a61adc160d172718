"""The parts behind the handlers, each of which does at once what it is asked and notes changes."""

from __future__ import annotations

import asyncio
from types import SimpleNamespace
from typing import Any

from broker.control.requests import NewTopic, PartitionResult, TopicResult
from broker.control.security_admin import AclResult
from broker.coordinators.groups.consumer.records import StoredMemberMetadata
from broker.coordinators.groups.consumer.requests import (
    ConsumerGroupDescription,
    ConsumerHeartbeatResult,
    DescribeConsumerGroupRequest,
    DescribedConsumer,
)
from broker.coordinators.groups.kind import TopicsView
from broker.coordinators.groups.requests import (
    FetchedOffset,
    GroupDescription,
    GroupListing,
    JoinResult,
    SyncResult,
)
from broker.coordinators.groups.stored import CommittedOffset
from broker.coordinators.groups.streams.configuration import ConfiguredTopology, Status
from broker.coordinators.groups.streams.group import StreamsGroup
from broker.coordinators.groups.streams.requests import (
    DescribeStreamsGroupRequest,
    StreamsHeartbeat,
    StreamsHeartbeatResult,
)
from broker.coordinators.groups.streams.topology import StreamsInternalTopic, Subtopology, Topology
from broker.coordinators.runtime.internal_topic import TOPIC as OFFSETS_TOPIC
from broker.coordinators.transactions.connections import NewestProducerConnections
from broker.coordinators.transactions.records import StoredTransaction
from broker.coordinators.transactions.requests import ProducerIdentity, TransactionListing
from broker.coordinators.transactions.states import TransactionState
from broker.shares.groups.records import CurrentAssignment, StoredMember
from broker.shares.groups.requests import DescribeShareGroup, ShareGroupDescription
from broker.shares.lazy import LazyShareLeader
from broker.shares.state.interfaces import SharePartitionKey, ShareState
from controller.generated import control_pb2 as pb
from controller.metadata.rules import METADATA_VERSION_FEATURE
from controller.metadata.state import DelegationToken
from ottla.core.errors import ErrorCode
from ottla.core.identifiers import NIL_UUID
from ottla.core.levels import Level
from ottla.core.security.scram import ScramMechanism
from tests.support.broker.fake_broker import NO_DEAD_LETTERS, FakeBroker
from tests.support.broker.node_settings import node_settings

TOPIC, GROUP, TRANSACTION = "orders", "billing", "pay"
"""The only topic, group and transactional id of the broker."""
MEMBER = "m"
OWNER, TOKEN = "User:alice", "alices-token"
"""The owner and the id of the only delegation token."""


class Part:
    """A part of a broker.

    `reads` and `changes` have the results of its methods by name, or functions that return them.
    Each call of the latter is added to `changed`, unless its last argument is an empty list or it
    commits no offsets, which leaves nothing to do. `others` are plain attributes.
    """

    def __init__(
        self,
        changed: list[str],
        reads: dict[str, Any] | None = None,
        changes: dict[str, Any] | None = None,
        **others: Any,
    ) -> None:
        self._changed = changed
        self._reads = reads or {}
        self._changes = changes or {}
        self.__dict__.update(others)

    def __getattr__(self, name: str) -> Any:
        if name not in self._reads and name not in self._changes:
            raise AttributeError(name)

        def call(*asked: Any, **options: Any) -> asyncio.Future[Any]:
            is_empty = asked[-1:] == ([],) or any(getattr(a, "offsets", 1) == () for a in asked)
            if name in self._changes and not is_empty:
                self._changed.append(name)
            result = self._changes[name] if name in self._changes else self._reads[name]
            done: asyncio.Future[Any] = asyncio.get_running_loop().create_future()
            done.set_result(result(*asked) if callable(result) else result)
            return done

        return call


def make_willing(fake_broker: FakeBroker, forwarded: list[str] | None = None) -> list[str]:
    """Give `fake_broker` a topic, a group and a transaction, and parts that do everything.

    Returns the list to which each change is added. If `forwarded` is given, it receives the changes
    of the controller instead.
    """
    changed: list[str] = []
    fake_broker.services.settings = node_settings()
    topic_id = _add_topics(fake_broker, changed)
    fake_broker.__dict__["log_moves"] = Part(
        changed, reads={"save": None}, changes={"request": None}, confirm=lambda *_: True
    )
    fake_broker.__dict__["log_manager"] = SimpleNamespace(
        directories=[SimpleNamespace(path="/a", offline=False, is_cordoned=False)],
        logs=list,
        moving=SimpleNamespace(pending=SimpleNamespace(all=list)),
        disk_space=lambda directory: (2, 1),
    )
    fake_broker.__dict__["maybe_partition"] = lambda name, index: fake_broker.partitions.get(
        (name, index)
    )
    fake_broker.state.features["metadata.version"] = 26
    credential = SimpleNamespace(iterations=4096)
    scram_credentials = {("alice", ScramMechanism.SCRAM_SHA_256): credential}
    token = DelegationToken(TOKEN, OWNER, OWNER, (), 1, 2, 3)
    fake_broker.state.__dict__.update(
        acls={}, scram_credentials=scram_credentials, delegation_tokens={TOKEN: token}
    )
    services: Any = fake_broker.services
    services.groups = _groups(changed, topic_id)
    share_groups = _share_groups(changed, topic_id)
    services.share_groups = SimpleNamespace(open=lambda: share_groups)
    services.transactions = _transactions(changed)
    services.share_coordinator = SimpleNamespace(
        topic=services.groups.topic, partition_of=services.groups.partition_of
    )
    fake_broker.state.features[METADATA_VERSION_FEATURE] = Level.LATEST
    fake_broker.metadata.subscribe = lambda listener: None
    services.shares = LazyShareLeader(
        services.replicas,
        services.metadata,
        services.share_states,
        NO_DEAD_LETTERS,
        services.settings.shares,
        fake_broker.clock,
    )
    services.admissions = SimpleNamespace(
        append=lambda partition, batch, *_: partition.append(batch, acks=-1), verifies=True
    )
    services.markers = Part(changed, changes={"write": {(TOPIC, 0): ErrorCode.NONE}})
    services.controller = _controller(changed if forwarded is None else forwarded, topic_id, token)
    services.tokens = SimpleNamespace(hmac_of=lambda token_id: b"hmac")
    return changed


def _add_topics(fake_broker: FakeBroker, changed: list[str]) -> bytes:
    fake_broker.add_topic(OFFSETS_TOPIC, internal=True)
    fake_broker.state.topics.clear()  # lists of all topics have only the other
    fake_broker.state.topic_ids.clear()
    (partition,) = fake_broker.add_topic(TOPIC)
    log: Any = partition.usable_log
    log.config = SimpleNamespace(compacts=False, is_tiered=False)
    log.advance_log_start = lambda offset: changed.append("advance_log_start")
    log.producers = {}
    unused = SimpleNamespace(save_log_start=lambda _: None, state_changed=lambda: None)
    unused.remote_tier = SimpleNamespace(is_tiered=lambda _: False)
    append = partition.append

    def noted(batch: memoryview, **options: Any) -> Any:
        changed.append("append")
        return append(batch, **options)

    def done(*_: int) -> asyncio.Future[None]:
        future: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        future.set_result(None)
        return future

    partition.__dict__.update(
        append=noted,
        host=unused,
        feed=unused,
        wait_deleted=done,
        wait_committed=done,
        notify=lambda waiter, *_: waiter.finish(None),
        machine=SimpleNamespace(low_watermark_offset=0, low_watermark_of_followers=0),
    )
    for each in fake_broker.partitions.values():
        each.__dict__["begin_admission"] = lambda *_, **__: None
    for topic in fake_broker.state.topics.values():
        for info in topic.partitions:
            info.__dict__.update(elr=(), last_known_elr=(), is_reassigning=True)
            info.__dict__.update(joining_replicas=(), removing_replicas=(), last_leader_id=None)
    return partition.topic_id


def _groups(changed: list[str], topic_id: bytes) -> Part:
    assigned = frozenset({(topic_id, 0)})
    subscriber = StoredMemberMetadata(None, None, "client", "/127.0.0.1", (TOPIC,), 1, None)
    members = (DescribedConsumer(MEMBER, subscriber, 1, assigned, assigned),)
    description = ConsumerGroupDescription(GROUP, "Stable", 1, 1, "uniform", members)
    beat = ConsumerHeartbeatResult(MEMBER, 1, 5_000, assigned)
    committed = CommittedOffset(5, -1, "", 0, topic_id=topic_id)
    ok = [ErrorCode.NONE]
    worker = StoredMember(None, "client", "/127.0.0.1", (TOPIC,)), CurrentAssignment(1, 0, assigned)
    streams = StreamsGroup(GROUP)
    streams.topology = Topology(0, (Subtopology("0", (TOPIC,)),))
    lacks_topic = StreamsHeartbeatResult(
        1,
        5_000,
        {Status.MISSING_INTERNAL_TOPICS: ""},
        missing_topics=(StreamsInternalTopic("invoices", 1),),
    )
    groups = Part(
        changed,
        reads={
            "describe_streams": (streams, ConfiguredTopology(0)),
            "describe": GroupDescription(GROUP, "Stable", "consumer", "range"),
            "list_groups": [GroupListing(GROUP, "consumer", "Stable", "classic")],
            "fetch": [FetchedOffset(TOPIC, 0, committed)],
            "wait_partition": SimpleNamespace(index=0),
            "describe_consumers": description,
            "describe_share_group": ShareGroupDescription("Stable", 1, 1, "", {MEMBER: worker}),
        },
        changes={
            "join": JoinResult(MEMBER, 1, "consumer", "range", MEMBER),
            "sync": SyncResult("consumer", "range", b""),
            "heartbeat": None,
            "consumer_heartbeat": beat,
            "streams_heartbeat": lacks_topic,
            "leave": ok,
            "commit": ok,
            "commit_in_transaction": ok,
            "delete": None,
            "delete_offsets": ok,
        },
        new_member_id=lambda prefix: MEMBER,
        is_current=lambda fetched: True,
        peek_offsets=lambda group_id, partitions: {(TOPIC, 0): committed},
        partition_of=lambda group_id: SimpleNamespace(index=0, leader_id=1),
        topics_view=lambda: TopicsView({TOPIC: (topic_id, 1)}),
        topic=Part(changed, changes={"ensure": None}, metadata=None),
    )
    calls = {
        DescribeStreamsGroupRequest: groups.describe_streams,
        StreamsHeartbeat: groups.streams_heartbeat,
        DescribeConsumerGroupRequest: groups.describe_consumers,
        DescribeShareGroup: groups.describe_share_group,
    }
    groups.__dict__["ask"] = lambda request: calls.get(type(request), groups.consumer_heartbeat)()
    return groups


def _share_groups(changed: list[str], topic_id: bytes) -> Part:
    beat = ConsumerHeartbeatResult(MEMBER, 1, 5_000, frozenset({(topic_id, 0)}))
    return Part(
        changed,
        reads={"read_states": {SharePartitionKey(GROUP, topic_id, 0): ShareState(0, 5)}},
        changes={"heartbeat": beat, "reset": None, "delete_offsets": {topic_id}},
    )


def _transactions(changed: list[str]) -> Part:
    identity = ProducerIdentity(7, 0)
    return Part(
        changed,
        reads={
            "describe": StoredTransaction(
                7, 0, 1, TransactionState.ONGOING, 1, partitions=frozenset({(TOPIC, 0)})
            ),
            "list_transactions": [TransactionListing(TRANSACTION, 7, "Ongoing", 1)],
        },
        changes={
            "init_producer_id": identity,
            "add_partitions": [ErrorCode.NONE],
            "end": identity,
        },
        partition_of=lambda transactional_id: SimpleNamespace(index=0, leader_id=1),
        topic=Part(changed, changes={"ensure": None}, metadata=None),
        connections=NewestProducerConnections(),
        offset_connections=NewestProducerConnections(),
    )


def _controller(changed: list[str], topic_id: bytes, token: DelegationToken) -> Part:
    def created(topics: list[NewTopic]) -> list[TopicResult]:
        return [_topic_result(topic.name, topic_id) for topic in topics]

    def deleted(names: list[str], timeout_ms: int, deleted_by: str) -> list[TopicResult]:
        code = ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
        return [
            _topic_result(TOPIC, topic_id)
            if name in (TOPIC, topic_id)
            else TopicResult(name, code, f"no topic '{name}'", NIL_UUID, 0, 0, {})
            for name in names
        ]

    partitions = [PartitionResult(TOPIC, 0, ErrorCode.NONE, None)]
    done = [AclResult(ErrorCode.NONE, None)]
    return Part(
        changed,
        changes={
            "create_topics": created,
            "delete_topics": deleted,
            "create_partitions": [_topic_result(TOPIC, topic_id)],
            "allocate_producer_ids": (1_000, 10),
        },
        catch_up=Part(changed, reads={"wait": None}),
        acls=Part(changed, changes={"create": done, "delete": done}),
        configs=Part(changed, changes={"alter": None}),
        features=Part(changed, changes={"update": None}),
        partitions=Part(
            changed,
            changes={
                "reassign": partitions,
                "elect_leaders": partitions,
                "unregister_broker": None,
            },
        ),
        quotas=Part(changed, changes={"alter": [(ErrorCode.NONE, None)]}),
        tokens=Part(changed, changes={"create": token}),
        users=Part(changed, changes={"alter": {"alice": (ErrorCode.NONE, None)}}),
        voters=Part(
            changed,
            reads={"describe": pb.DescribeQuorumResponse(leader_id=1)},
            changes={"add": None, "remove": None, "unregister": None},
        ),
    )


def _topic_result(name: str, topic_id: bytes) -> TopicResult:
    return TopicResult(name, ErrorCode.NONE, None, topic_id, 1, 1, {"retention.ms": "1"})
