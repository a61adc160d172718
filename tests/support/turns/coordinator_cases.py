"""The most expensive work of the group, offset, transaction and share coordinators."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator, Awaitable, Iterable
from dataclasses import replace
from types import SimpleNamespace
from typing import Any, cast

from broker.api.handlers import share_fetch
from broker.api.handlers.spec import RequestContext
from broker.api.security.session import Session
from broker.coordinators.groups.all_kinds import all_kinds
from broker.coordinators.groups.consumer.requests import ConsumerHeartbeat
from broker.coordinators.groups.requests import CommitRequest, OffsetToCommit, SyncRequest
from broker.coordinators.groups.settings import IDLE_MS, GroupSettings
from broker.coordinators.runtime.internal_topic import TOPIC
from broker.coordinators.runtime.runtime import CoordinatorRuntime
from broker.coordinators.transactions.connections import NewestProducerConnections
from broker.coordinators.transactions.marker_writer import MarkerWriter
from broker.coordinators.transactions.records import Record, StoredTransaction
from broker.coordinators.transactions.settings import TransactionSettings
from broker.coordinators.transactions.states import TransactionState
from broker.coordinators.transactions.transaction_coordinator import TransactionCoordinator
from broker.replication.interfaces import TransactionMarker
from broker.shares.delivery.loaded import PARTITIONS_MAX
from broker.shares.groups.requests import ShareHeartbeat
from controller.metadata.state import FeatureChanged
from ottla.protocol.api import ApiKey
from ottla.protocol.messages import add_partitions_to_txn_request as add
from ottla.protocol.messages import alter_share_group_offsets_request as alter
from ottla.protocol.messages import delete_share_group_offsets_request as share_delete
from ottla.protocol.messages import describe_producers_request as producers
from ottla.protocol.messages import describe_share_group_offsets_request as share_offsets
from ottla.protocol.messages import leave_group_request as leave
from ottla.protocol.messages import offset_commit_request as commit
from ottla.protocol.messages import offset_delete_request as delete
from ottla.protocol.messages import offset_fetch_request as fetch
from ottla.protocol.messages import share_acknowledge_request as acknowledging
from ottla.protocol.messages import share_fetch_request as fetching
from ottla.protocol.messages import streams_group_heartbeat_request as streams
from ottla.protocol.messages import streams_group_topology_description_update_request as pushed
from ottla.protocol.messages import txn_offset_commit_request as in_transaction
from ottla.protocol.messages import write_txn_markers_request as markers
from ottla.protocol.messages.add_offsets_to_txn_request import AddOffsetsToTxnRequest
from ottla.protocol.messages.consumer_group_describe_request import ConsumerGroupDescribeRequest
from ottla.protocol.messages.consumer_group_heartbeat_request import ConsumerGroupHeartbeatRequest
from ottla.protocol.messages.delete_groups_request import DeleteGroupsRequest
from ottla.protocol.messages.describe_groups_request import DescribeGroupsRequest
from ottla.protocol.messages.describe_transactions_request import DescribeTransactionsRequest
from ottla.protocol.messages.end_txn_request import EndTxnRequest
from ottla.protocol.messages.heartbeat_request import HeartbeatRequest
from ottla.protocol.messages.init_producer_id_request import InitProducerIdRequest
from ottla.protocol.messages.join_group_request import JoinGroupRequest, JoinGroupRequestProtocol
from ottla.protocol.messages.list_groups_request import ListGroupsRequest
from ottla.protocol.messages.list_transactions_request import ListTransactionsRequest
from ottla.protocol.messages.share_group_describe_request import ShareGroupDescribeRequest
from ottla.protocol.messages.share_group_heartbeat_request import ShareGroupHeartbeatRequest
from ottla.protocol.messages.streams_group_describe_request import StreamsGroupDescribeRequest
from ottla.protocol.messages.sync_group_request import SyncGroupRequest, SyncGroupRequestAssignment
from storage.process.measures import ErrorCounts
from storage.process.slicing import run_coroutine
from tests.support.coordinators.group_cluster import PARTITIONS, GroupCluster, index_of
from tests.support.coordinators.group_driver import join_request
from tests.support.coordinators.group_handlers import services_of
from tests.support.coordinators.memory_partition import MemoryPartition
from tests.support.shares.share_broker import ShareBroker
from tests.support.turns.measuring import Meter, case, exchange, frame_of, serving
from tests.support.waiting import async_wait_until

GROUP = "group"
TOPIC_SIZE = 1_000
SETTINGS = GroupSettings(initial_rebalance_delay_ms=100, share_max_size=1_000, idle_offsets_max=1)


class Broker(GroupCluster):
    """Coordinates all groups, in a cluster with topics of `TOPIC_SIZE` partitions."""

    def __init__(self, partition_count: int) -> None:
        super().__init__(SETTINGS)
        self.apply(FeatureChanged("metadata.version", 27))
        self.create_offsets_topic()
        self.topics = {f"t{n}": bytes([200, n] * 8) for n in range(partition_count // TOPIC_SIZE)}
        for name, topic_id in self.topics.items():
            self.create_topic(name, topic_id, TOPIC_SIZE)
        all_kinds()  # imports are not measured
        self.services: Any = services_of(self)
        vars(self.services).update(quotas=None, errors=ErrorCounts())

    def offsets(self) -> tuple[OffsetToCommit, ...]:
        return tuple(
            OffsetToCommit(name, index, 1, topic_id=topic_id)
            for name, topic_id in self.topics.items()
            for index in range(TOPIC_SIZE)
        )

    async def advance(self, milliseconds: int, runtime: Any = None) -> None:
        """Let time pass, and wait until the work that is due is done."""
        runtime = runtime or self.groups.runtime
        self.clock.advance(milliseconds)
        await idle(runtime)
        while (runtime.next_deadline() or 0) <= self.clock.now_ms():
            runtime.on_deadline(self.clock.now_ms())
            await idle(runtime)

    async def fail_over(self) -> None:
        for partition in self.partitions.values():
            partition.change_epoch()
        await self.lead()
        await async_wait_until(
            lambda: len(self.groups.runtime.machines()) >= PARTITIONS, pause_seconds=0
        )
        await idle(self.groups.runtime)

    @property
    def group(self) -> Any:
        machine = self.groups.runtime.active_state_machine(index_of(GROUP))
        assert machine is not None
        return machine.groups[GROUP]

    @property
    def offset_count(self) -> int:
        return sum(machine.offsets.count for machine in self.groups.runtime.machines())


class MemoryReplica(MemoryPartition):
    def append_marker(self, marker: TransactionMarker) -> Any:
        return SimpleNamespace(
            last_offset=super().append_marker(marker).last_offset, leader_epoch=1
        )


async def idle(runtime: CoordinatorRuntime[Any]) -> None:
    await asyncio.sleep(0)
    await async_wait_until(lambda: not any(map(runtime.is_busy, runtime.indexes)), pause_seconds=0)


@contextlib.asynccontextmanager
async def broker_with(partition_count: int) -> AsyncIterator[Broker]:
    broker = Broker(partition_count)
    async with broker:
        await broker.lead()
        yield broker


async def in_bursts(requests: Iterable[Awaitable[Any]]) -> list[Any]:
    """Send 20 requests in each turn, as the network does. Return the results."""
    sent = []
    for request in requests:
        sent.append(asyncio.ensure_future(request))
        if len(sent) % 20 == 0:
            await asyncio.sleep(0)
    return [await one for one in sent]


@case(ApiKey.OFFSET_COMMIT, ApiKey.OFFSET_FETCH, ApiKey.OFFSET_DELETE)
async def offsets_of_all_partitions(meter: Meter) -> None:
    count = meter.size(100_000)
    indexes = range(TOPIC_SIZE)
    async with broker_with(count) as broker:
        services, names = broker.services, broker.topics
        offsets = [commit.OffsetCommitRequestPartition(index, 1) for index in indexes]
        committed = [commit.OffsetCommitRequestTopic(name, partitions=offsets) for name in names]
        await meter.send(
            services, ApiKey.OFFSET_COMMIT, 9, commit.OffsetCommitRequest(GROUP, topics=committed)
        )
        assert broker.offset_count == count
        everything = fetch.OffsetFetchRequest(GROUP, topics=None)
        assert len((await meter.send(services, ApiKey.OFFSET_FETCH, 7, everything)).frame) > count
        deleted = [delete.OffsetDeleteRequestPartition(index) for index in indexes]
        topics = [delete.OffsetDeleteRequestTopic(name, deleted) for name in names]
        await meter.send(
            services, ApiKey.OFFSET_DELETE, 0, delete.OffsetDeleteRequest(GROUP, topics)
        )
        assert broker.offset_count == 0


@case(ApiKey.TXN_OFFSET_COMMIT, ApiKey.WRITE_TXN_MARKERS)
async def offsets_that_load_and_end(meter: Meter) -> None:
    count = meter.size(100_000, 6_000)
    async with broker_with(count) as broker:
        services = broker.services
        services.replicas, services.admissions = broker, SimpleNamespace(verifies=False)
        services.transactions = SimpleNamespace(offset_connections=NewestProducerConnections())
        logs = SimpleNamespace(partition=lambda *_: MemoryReplica())
        services.markers = MarkerWriter(logs, broker.groups)
        offsets = [in_transaction.TxnOffsetCommitRequestPartition(i, 1) for i in range(TOPIC_SIZE)]
        request = in_transaction.TxnOffsetCommitRequest("id", GROUP, 7, 0)
        request.topics = [
            in_transaction.TxnOffsetCommitRequestTopic(name, partitions=offsets)
            for name in broker.topics
        ]
        await meter.send(services, ApiKey.TXN_OFFSET_COMMIT, 3, request)
        ended = [markers.WritableTxnMarkerTopic(TOPIC, [index_of(GROUP)])]
        ended += [markers.WritableTxnMarkerTopic(n, [*range(TOPIC_SIZE)]) for n in broker.topics]
        ending = markers.WriteTxnMarkersRequest([markers.WritableTxnMarker(7, 0, True, ended, 0)])
        await meter.send(services, ApiKey.WRITE_TXN_MARKERS, 1, ending)
        with meter.measuring("loading"):
            await broker.fail_over()
        assert broker.offset_count == count
        with meter.measuring("deleted topics"):
            for topic_id in [*broker.topics.values()][::2]:
                broker.delete_topic(topic_id)
                await asyncio.sleep(0)
            await idle(broker.groups.runtime)
        assert broker.offset_count == count // 2
        with meter.measuring("expiry"):
            await broker.advance(IDLE_MS)
            await broker.groups.delete_idle_groups()
        assert broker.offset_count == 0


@case(ApiKey.LIST_GROUPS, ApiKey.DESCRIBE_GROUPS, ApiKey.DELETE_GROUPS)
async def many_groups(meter: Meter) -> None:
    names = [f"group-{number}" for number in range(meter.size(100_000, 1_000))]
    async with broker_with(TOPIC_SIZE) as broker:
        services, offset = broker.services, broker.offsets()[:1]
        for name in names:
            await broker.groups.commit(CommitRequest(name, "", None, -1, offset))
        listed = await meter.send(services, ApiKey.LIST_GROUPS, 5, ListGroupsRequest())
        assert len(listed.decode().groups) == len(names)
        await meter.send(services, ApiKey.DESCRIBE_GROUPS, 5, DescribeGroupsRequest(names))
        groups = [fetch.OffsetFetchRequestGroup(name, topics=None) for name in names]
        await meter.send(services, ApiKey.OFFSET_FETCH, 8, fetch.OffsetFetchRequest(groups=groups))
        await meter.send(services, ApiKey.DELETE_GROUPS, 2, DeleteGroupsRequest(names))
        assert broker.offset_count == 0


@case(ApiKey.JOIN_GROUP, ApiKey.SYNC_GROUP, ApiKey.HEARTBEAT, ApiKey.LEAVE_GROUP)
async def a_large_classic_group(meter: Meter) -> None:
    names = [f"member-{number:030}" for number in range(meter.size(5_000, 1_000))]
    async with broker_with(TOPIC_SIZE) as broker:
        services, groups = broker.services, broker.groups
        with meter.measuring("round"):
            joins = []
            for name in names:
                joins.append(groups.join(join_request(fresh_member_id=name)))
                await asyncio.sleep(0)
            await broker.advance(100)
            await broker.advance(100)
            assert len((await joins[0]).members) == len(names)
            await joins[-1]
        protocols = [JoinGroupRequestProtocol("range", b"meta")]
        again = JoinGroupRequest(GROUP, 10_000, 60_000, names[0], None, "consumer", protocols)
        joined = await meter.send(services, ApiKey.JOIN_GROUP, 9, again)
        assert len(joined.decode().members) == len(names)
        syncs = [groups.sync(SyncRequest(GROUP, 1, m, None, None, None, {})) for m in names[1:]]
        assignments = [SyncGroupRequestAssignment(name, b"partitions") for name in names]
        assigning = SyncGroupRequest(GROUP, 1, names[0], assignments=assignments)
        await meter.send(services, ApiKey.SYNC_GROUP, 4, assigning)
        assert (await syncs[-1]).assignment == b"partitions"
        await meter.send(services, ApiKey.HEARTBEAT, 4, HeartbeatRequest(GROUP, 1, names[0]))
        leaving = leave.LeaveGroupRequest(GROUP, members=[*map(leave.MemberIdentity, names)])
        await meter.send(services, ApiKey.LEAVE_GROUP, 5, leaving)
        assert not broker.group.members


@case(ApiKey.CONSUMER_GROUP_HEARTBEAT, ApiKey.CONSUMER_GROUP_DESCRIBE)
async def a_large_consumer_group(meter: Meter) -> None:
    count = meter.size(100_000, 5_000)
    async with broker_with(count) as broker:
        services, names = broker.services, tuple(broker.topics)

        def beat(number: int, member_epoch: int) -> Awaitable[Any]:
            """Every other member subscribes by an expression, and the others to a few topics."""
            topics, regex = ((), "t.*") if number % 2 else (names[number % len(names) :][:3], None)
            fields = None, None, "", "", 10_000, topics, None, frozenset(), regex, bool
            return broker.groups.ask(ConsumerHeartbeat(GROUP, f"m{number}", member_epoch, *fields))

        members = range(meter.size(2_000))
        with meter.measuring("joins"):
            await in_bursts(beat(number, 0) for number in members)
            await broker.advance(0)
            await broker.advance(1_000)
        last = ConsumerGroupHeartbeatRequest(GROUP, "last", 0, None, None, 10_000, [*names])
        last.topic_partitions = []
        await meter.send(services, ApiKey.CONSUMER_GROUP_HEARTBEAT, 1, last)
        assert len(broker.group.targets) == len(members) + 1
        assert sum(map(len, broker.group.targets.values())) == count
        describe = ConsumerGroupDescribeRequest([GROUP])
        await meter.send(services, ApiKey.CONSUMER_GROUP_DESCRIBE, 1, describe)
        with meter.measuring("leaves"):
            await in_bursts(beat(number, -1) for number in members[::2])
        with meter.measuring("expiry"):
            await broker.advance(SETTINGS.consumer_session_timeout_ms)
        assert not broker.group.members


@case(
    ApiKey.SHARE_GROUP_HEARTBEAT,
    ApiKey.SHARE_GROUP_DESCRIBE,
    ApiKey.DESCRIBE_SHARE_GROUP_OFFSETS,
    ApiKey.ALTER_SHARE_GROUP_OFFSETS,
    ApiKey.DELETE_SHARE_GROUP_OFFSETS,
)
async def a_large_share_group(meter: Meter) -> None:
    count = meter.size(PARTITIONS_MAX, 2_000)
    async with broker_with(count) as broker:
        services, names, shares = broker.services, tuple(broker.topics), broker.share_groups.open()
        starts = [alter.AlterShareGroupOffsetsRequestPartition(i, 0) for i in range(TOPIC_SIZE)]
        altered = [alter.AlterShareGroupOffsetsRequestTopic(name, starts) for name in names]
        reset = alter.AlterShareGroupOffsetsRequest(GROUP, altered)
        await meter.send(services, ApiKey.ALTER_SHARE_GROUP_OFFSETS, 0, reset)
        everything = [share_offsets.DescribeShareGroupOffsetsRequestGroup(GROUP, None)]
        read = share_offsets.DescribeShareGroupOffsetsRequest(everything)
        await meter.send(services, ApiKey.DESCRIBE_SHARE_GROUP_OFFSETS, 0, read)
        members = [f"m{number}" for number in range(meter.size(999))]
        with meter.measuring("joins"):
            joins = (ShareHeartbeat(GROUP, member, 0, "", "", None, names) for member in members)
            await in_bursts(map(shares.heartbeat, joins))
            await broker.advance(0)
            await broker.advance(1_000)
        last = ShareGroupHeartbeatRequest(GROUP, "last", 0, None, [*names])
        await meter.send(services, ApiKey.SHARE_GROUP_HEARTBEAT, 1, last)
        assert len(broker.group.targets) == len(members) + 1
        assert sum(map(len, broker.group.targets.values())) == count
        describe = ShareGroupDescribeRequest([GROUP])
        await meter.send(services, ApiKey.SHARE_GROUP_DESCRIBE, 1, describe)
        with meter.measuring("expiry"):
            await broker.advance(SETTINGS.share_session_timeout_ms)
            # The members have started a check of all states. A tool waits only 5 s for it.
            await asyncio.gather(*shares.jobs._tasks.values())
        topics = [*map(share_delete.DeleteShareGroupOffsetsRequestTopic, names)]
        deletion = share_delete.DeleteShareGroupOffsetsRequest(GROUP, topics)
        deleted = await meter.send(services, ApiKey.DELETE_SHARE_GROUP_OFFSETS, 0, deletion)
        assert deleted.decode().error_message is None
        assert not broker.group.topics


@case(
    ApiKey.STREAMS_GROUP_HEARTBEAT,
    ApiKey.STREAMS_GROUP_DESCRIBE,
    ApiKey.STREAMS_GROUP_TOPOLOGY_DESCRIPTION_UPDATE,
)
async def a_large_streams_group(meter: Meter) -> None:
    count = meter.size(10_000, 3_000)
    async with broker_with(count) as broker:
        parts = [streams.Subtopology(name, [name]) for name in broker.topics]

        def join(member_id: str) -> streams.StreamsGroupHeartbeatRequest:
            request = streams.StreamsGroupHeartbeatRequest(GROUP, member_id, process_id=member_id)
            request.rebalance_timeout_ms, request.topology = 10_000, streams.Topology(0, parts)
            request.active_tasks = request.standby_tasks = request.warmup_tasks = []
            request.user_endpoint = streams.Endpoint(member_id, 80)
            return request

        key = ApiKey.STREAMS_GROUP_HEARTBEAT
        frames = [frame_of(key, 0, join(f"m{number}")) for number in range(meter.size(500))]
        await meter.send(broker.services, key, 0, join("first"))
        async with serving(broker.services) as port:
            with meter.measuring("joins"):
                await exchange(port, *frames)
        await broker.advance(SETTINGS.streams_initial_rebalance_delay_ms)
        await meter.send(broker.services, key, 0, join("last"))
        assert sum(map(len, broker.group.targets.values())) == count
        nodes = [pushed.TopologyDescriptionNode(f"n{number}", 2) for number in range(2 * count - 1)]
        drawn = pushed.TopologyDescription([pushed.TopologyDescriptionSubtopology("0", nodes)])
        push = pushed.StreamsGroupTopologyDescriptionUpdateRequest(GROUP, "last", 0, drawn)
        await meter.send(broker.services, ApiKey.STREAMS_GROUP_TOPOLOGY_DESCRIPTION_UPDATE, 0, push)
        assert broker.group.description
        describe = StreamsGroupDescribeRequest([GROUP])
        await meter.send(broker.services, ApiKey.STREAMS_GROUP_DESCRIBE, 0, describe)


@case(
    ApiKey.LIST_TRANSACTIONS,
    ApiKey.DESCRIBE_TRANSACTIONS,
    ApiKey.ADD_PARTITIONS_TO_TXN,
    ApiKey.ADD_OFFSETS_TO_TXN,
    ApiKey.END_TXN,
    ApiKey.INIT_PRODUCER_ID,
)
async def many_transactions(meter: Meter) -> None:
    names = [f"id-{number}" for number in range(meter.size(100_000, 3_000))]
    broker = Broker(meter.size(10_000, 3_000))
    broker.create_topic("__transaction_state", bytes([8] * 16), 1)
    log = MemoryPartition()
    replicas: Any = SimpleNamespace(
        partition=lambda *_: log, add_leadership_listener=lambda _: None
    )
    settings, unused = TransactionSettings(), replicas
    services = broker.services
    services.transactions = TransactionCoordinator(
        replicas, broker.metadata, broker, unused, unused, settings, broker.clock
    )
    runtime = services.transactions.runtime
    running = asyncio.create_task(runtime.run())
    runtime.on_leadership(0, log.leader_epoch, True)
    await async_wait_until(lambda: runtime.is_active(0), pause_seconds=0)
    stored = StoredTransaction(7, 0, 60_000, TransactionState.EMPTY, broker.clock.timestamp_ms())
    runtime.tell(0, lambda _, turn: turn.records.extend(Record(name, stored) for name in names))
    await idle(runtime)
    listed = await meter.send(services, ApiKey.LIST_TRANSACTIONS, 1, ListTransactionsRequest())
    assert len(listed.decode().transaction_states) == len(names)
    topics = [add.AddPartitionsToTxnTopic(name, [*range(TOPIC_SIZE)]) for name in broker.topics]
    adding = add.AddPartitionsToTxnRequest([], names[0], 7, 0, topics)
    await meter.send(services, ApiKey.ADD_PARTITIONS_TO_TXN, 3, adding)
    await meter.send(services, ApiKey.DESCRIBE_TRANSACTIONS, 0, DescribeTransactionsRequest(names))
    with_offsets = AddOffsetsToTxnRequest(names[0], 7, 0, GROUP)
    await meter.send(services, ApiKey.ADD_OFFSETS_TO_TXN, 3, with_offsets)
    ended = await meter.send(services, ApiKey.END_TXN, 3, EndTxnRequest(names[0], 7, 0, True))
    assert not ended.decode().error_code
    await meter.send(services, ApiKey.INIT_PRODUCER_ID, 4, InitProducerIdRequest(names[1], 60_000))
    with meter.measuring("expiry"):
        await broker.advance(settings.id_expiration_ms, runtime)
    assert [*runtime.active_state_machine(0).transactions] == names[:1]
    running.cancel()
    await asyncio.wait([running])


@case(ApiKey.DESCRIBE_PRODUCERS)
async def many_producers(meter: Meter) -> None:
    producer = SimpleNamespace(
        producer_epoch=0,
        last_sequence=0,
        batches=(),
        coordinator_epoch=0,
        transaction_first_offset=0,
    )
    log = SimpleNamespace(producers=dict.fromkeys(range(meter.size(100_000)), producer))
    replica = SimpleNamespace(serving=SimpleNamespace(check_leader=lambda _: None), usable_log=log)
    services = Broker(0).services
    services.replicas = SimpleNamespace(partition=lambda *_: replica)
    request = producers.DescribeProducersRequest([producers.TopicRequest("t", [0])])
    described = await meter.send(services, ApiKey.DESCRIBE_PRODUCERS, 0, request)
    assert len(described.frame) > 30 * len(log.producers)


@case(ApiKey.SHARE_FETCH, ApiKey.SHARE_ACKNOWLEDGE)
async def a_share_session_of_many_partitions(meter: Meter) -> None:
    indexes = range(meter.size(10_000, 500))
    broker = ShareBroker(len(indexes))
    services = broker.fake_broker.services
    topics = [fetching.FetchTopic(broker.topic_id, [*map(fetching.FetchPartition, indexes)])]
    idle_fetch = fetching.ShareFetchRequest("g", "idle", 0, 0, 1, 1 << 30, 500, 1, topics=topics)
    await meter.send(services, ApiKey.SHARE_FETCH, 1, idle_fetch)
    for index in indexes:
        broker.produce(1, index=index)
    # Without a socket, to which logs in memory cannot be sent.
    context = RequestContext(ApiKey.SHARE_FETCH, 1, 1, "", Session("c", "CLIENTS", "127.0.0.1"))
    fetch = replace(idle_fetch, member_id="m", max_records=len(indexes))

    async def acquire() -> Any:
        return await cast(Any, share_fetch.handle(services, context, fetch))

    with meter.measuring("acquisition"):
        (topic,) = (await run_coroutine(acquire())).responses
    acquired = [one.partition_index for one in topic.partitions if one.acquired_records]
    accepted = [acknowledging.AcknowledgementBatch(0, 0, [1])]
    partitions = [acknowledging.AcknowledgePartition(index, accepted) for index in indexes]
    acknowledge = acknowledging.ShareAcknowledgeRequest("g", "m", 1)
    acknowledge.topics = [acknowledging.AcknowledgeTopic(broker.topic_id, partitions)]
    await meter.send(services, ApiKey.SHARE_ACKNOWLEDGE, 1, acknowledge)
    assert broker.states.machine.states[broker.keys[acquired[-1]]].start_offset == 1
