"""One attempt to use each service of the cluster. Each raises NotServed if it fails."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Any, Final

from broker.api.handlers import (
    end_txn,
    fetch,
    init_producer_id,
    join_group,
    leave_group,
    list_offsets,
    offset_commit,
    offset_fetch,
    produce,
    share_acknowledge,
    share_fetch,
    sync_group,
)
from ottla.core.errors import ErrorCode
from ottla.protocol.messages import (
    create_topics_request,
    fetch_request,
    join_group_request,
    list_offsets_request,
    offset_commit_request,
    offset_fetch_request,
    produce_request,
    share_acknowledge_request,
    share_fetch_request,
    sync_group_request,
)
from ottla.protocol.messages.end_txn_request import EndTxnRequest
from ottla.protocol.messages.init_producer_id_request import InitProducerIdRequest
from ottla.protocol.messages.leave_group_request import LeaveGroupRequest
from ottla.record.build import build_batch
from tests.simulation.clients import RECORDS_MS
from tests.simulation.lasting.client import NotServed, RoutingClient, check
from tests.simulation.lasting.node import CREATE_TOPICS
from tests.simulation.lasting.settings import TOPIC
from tests.simulation.records import batches_in

if TYPE_CHECKING:
    from tests.simulation.lasting.world import LastingWorld

SHARE_GROUP: Final = "workers"
_KEPT_GROUP: Final = "kept"
_KEPT_OFFSET: Final = 7
_EARLIEST, _LATEST = -2, -1
_GROUP, _TRANSACTION = 0, 1
_ACCEPT: Final = 1
_ENDS_A_PRODUCER: Final = (ErrorCode.PRODUCER_FENCED, ErrorCode.INVALID_PRODUCER_ID_MAPPING)


class User:
    """An application with its own client."""

    def __init__(self, world: LastingWorld) -> None:
        self.client = RoutingClient(world.new_client(f"user{next(world.numbers)}"))
        self._world = world
        self._topic_id = world.oracle.state.topic_ids[TOPIC]

    def _new_name(self) -> str:
        return f"name{next(self._world.numbers)}"

    # ---- records

    async def write(self, index: int, acks: int, count: int = 1) -> None:
        batch = build_batch([(None, self._new_name().encode(), (), RECORDS_MS)] * count)
        await self._produce(index, batch, acks=acks)

    async def _produce(self, index: int, batch: bytearray, **fields: Any) -> None:
        (sent,) = batches_in(memoryview(batch))
        data = produce_request.PartitionProduceData(index, memoryview(batch))
        topic = produce_request.TopicProduceData(topic_id=self._topic_id, partition_data=[data])
        request = produce_request.ProduceRequest(timeout_ms=1_000, topic_data=[topic], **fields)
        host = await self.client.leader(index)
        response = await self.client.send(host, produce.HANDLER, 13, request)
        result = response.responses[0].partition_responses[0]
        check(result.error_code, f"Produce at {host}")
        if request.acks == -1:
            self._world.ledger.acknowledge(
                self._topic_id, index, result.base_offset, sent.crc, sent.next - sent.base
            )

    async def read(self, index: int) -> None:
        offset = await self._list_offset(index, _EARLIEST)
        partition = fetch_request.FetchPartition(
            partition=index, fetch_offset=offset, partition_max_bytes=1 << 10
        )
        topic = fetch_request.FetchTopic(topic_id=self._topic_id, partitions=[partition])
        host = await self.client.leader(index)
        request = fetch_request.FetchRequest(topics=[topic])
        response = await self.client.send(host, fetch.HANDLER, 13, request)
        check(response.error_code, f"Fetch at {host}")
        data = response.responses[0].partitions[0]
        check(data.error_code, f"Fetch at {host}")
        if self._world.ledger.consumed(self._topic_id, index, offset, data.records) == offset:
            raise NotServed(f"Fetch at {host}: no records")

    async def read_end(self, index: int) -> None:
        await self._list_offset(index, _LATEST)

    async def _list_offset(self, index: int, timestamp: int) -> int:
        partition = list_offsets_request.ListOffsetsPartition(index, timestamp=timestamp)
        topic = list_offsets_request.ListOffsetsTopic(TOPIC, [partition])
        request = list_offsets_request.ListOffsetsRequest(-1, topics=[topic])
        host = await self.client.leader(index)
        response = await self.client.send(host, list_offsets.HANDLER, 7, request)
        result = response.topics[0].partitions[0]
        check(result.error_code, f"ListOffsets at {host}")
        return result.offset

    async def find_leader(self, index: int, broker_id: int) -> None:
        """Ask one broker, as a tool does."""
        response = await self.client.describe(f"b{broker_id}", [TOPIC])
        check(response.topics[0].error_code, "Metadata")
        check(response.topics[0].partitions[index].error_code, "Metadata")

    # ---- groups

    async def take_part_in_group(self) -> None:
        group, send = self._new_name(), self.client.send
        host = await self.client.coordinator(group, _GROUP)
        protocols = [join_group_request.JoinGroupRequestProtocol("range", b"")]
        join = join_group_request.JoinGroupRequest(
            group, 10_000, 10_000, "", protocol_type="probe", protocols=protocols
        )
        joined = await send(host, join_group.HANDLER, 3, join)
        check(joined.error_code, f"JoinGroup at {host}")
        member = (joined.generation_id, joined.member_id)
        assignments = [sync_group_request.SyncGroupRequestAssignment(joined.member_id, b"all")]
        sync = sync_group_request.SyncGroupRequest(group, *member, assignments=assignments)
        check((await send(host, sync_group.HANDLER, 3, sync)).error_code, f"SyncGroup at {host}")
        await self._commit(host, group, *member)
        left = await send(host, leave_group.HANDLER, 2, LeaveGroupRequest(group, joined.member_id))
        check(left.error_code, f"LeaveGroup at {host}")

    async def keep_offset(self) -> None:
        await self._commit(await self.client.coordinator(_KEPT_GROUP, _GROUP), _KEPT_GROUP, -1, "")

    async def _commit(self, host: str, group: str, generation: int, member_id: str) -> None:
        partition = offset_commit_request.OffsetCommitRequestPartition(0, _KEPT_OFFSET)
        topic = offset_commit_request.OffsetCommitRequestTopic(TOPIC, partitions=[partition])
        request = offset_commit_request.OffsetCommitRequest(
            group, generation, member_id, topics=[topic]
        )
        response = await self.client.send(host, offset_commit.HANDLER, 8, request)
        check(response.topics[0].partitions[0].error_code, f"OffsetCommit at {host}")

    async def read_kept_offset(self) -> None:
        host = await self.client.coordinator(_KEPT_GROUP, _GROUP)
        topic = offset_fetch_request.OffsetFetchRequestTopic(TOPIC, [0])
        request = offset_fetch_request.OffsetFetchRequest(_KEPT_GROUP, [topic])
        response = await self.client.send(host, offset_fetch.HANDLER, 7, request)
        check(response.error_code, f"OffsetFetch at {host}")
        result = response.topics[0].partitions[0]
        check(result.error_code, f"OffsetFetch at {host}")
        if result.committed_offset != _KEPT_OFFSET:
            self._world.ledger.fail(f"{host} reports the offset {result.committed_offset}")

    # ---- transactions

    async def transact(self, index: int) -> None:
        """The producer that starts afterwards proves that the markers are written."""
        name = self._new_name()
        host, producer_id, producer_epoch = await self._start_producer(name)
        batch = build_batch(
            [(None, name.encode(), (), RECORDS_MS)],
            producer_id=producer_id,
            producer_epoch=producer_epoch,
            base_sequence=0,
            transactional=True,
        )
        await self._produce(index, batch, acks=-1, transactional_id=name)
        request = EndTxnRequest(name, producer_id, producer_epoch, committed=True)
        ended = await self.client.send(host, end_txn.HANDLER, 5, request)
        check(ended.error_code, f"EndTxn at {host}")
        await self._start_producer(name)

    async def end_lost_producer(self) -> None:
        """Use an epoch that the coordinator lacks, as after a power cut. No retry can succeed."""
        name = self._new_name()
        host, producer_id, producer_epoch = await self._start_producer(name)
        request = EndTxnRequest(name, producer_id, producer_epoch + 2, committed=True)
        code = (await self.client.send(host, end_txn.HANDLER, 5, request)).error_code
        if code not in _ENDS_A_PRODUCER:
            raise NotServed(f"EndTxn at {host}: {ErrorCode(code).name}")

    async def _start_producer(self, name: str) -> tuple[str, int, int]:
        host = await self.client.coordinator(name, _TRANSACTION)
        request = InitProducerIdRequest(name, 5_000)
        for _ in range(10):
            response = await self.client.send(host, init_producer_id.HANDLER, 4, request)
            if response.error_code != ErrorCode.CONCURRENT_TRANSACTIONS:
                break
            await asyncio.sleep(0.1)
        check(response.error_code, f"InitProducerId at {host}")
        return host, response.producer_id, response.producer_epoch

    # ---- share groups and commands

    async def accept_record(self, index: int) -> None:
        host, member_id = await self.client.leader(index), self._new_name()
        self.client.disconnect(host)  # a connection has one share session
        wanted = share_fetch_request.FetchTopic(
            self._topic_id, [share_fetch_request.FetchPartition(index)]
        )
        request = share_fetch_request.ShareFetchRequest(
            SHARE_GROUP, member_id, 0, 1_000, 1, 1 << 16, 1, share_acquire_mode=1, topics=[wanted]
        )
        data = await self._share(host, share_fetch.HANDLER, request)
        if not data.acquired_records:
            raise NotServed(f"SHARE_FETCH at {host}: no records")
        offset = data.acquired_records[0].first_offset
        batch = share_acknowledge_request.AcknowledgementBatch(offset, offset, [_ACCEPT])
        accepted = share_acknowledge_request.AcknowledgeTopic(
            self._topic_id, [share_acknowledge_request.AcknowledgePartition(index, [batch])]
        )
        last = share_acknowledge_request.ShareAcknowledgeRequest(
            SHARE_GROUP, member_id, -1, topics=[accepted]
        )
        await self._share(host, share_acknowledge.HANDLER, last)

    async def _share(self, host: str, spec: Any, request: Any) -> Any:
        what = f"{spec.api_key.name} at {host}"
        response = await self.client.send(host, spec, 2, request)
        check(response.error_code, what)
        if not response.responses:
            raise NotServed(f"{what}: no records")
        data = response.responses[0].partitions[0]
        check(data.error_code, what)
        return data

    async def create_topic(self) -> None:
        host = f"b{(await self.client.refresh()).controller_id}"
        if host not in self._world.broker_hosts:
            raise NotServed("Metadata: no broker for commands")
        topic = create_topics_request.CreatableTopic(self._new_name(), 1, 1)
        request = create_topics_request.CreateTopicsRequest([topic], timeout_ms=2_000)
        response = await self.client.send(host, CREATE_TOPICS, 7, request)
        if response.topics[0].error_code == ErrorCode.REQUEST_TIMED_OUT:
            # That broker cannot know whether another one reaches a controller.
            self.client.turn_away(host)
        check(response.topics[0].error_code, f"CreateTopics at {host}")
