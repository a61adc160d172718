"""The requests of a transactional producer, written out one by one, to any broker."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any

from ottla.client.connections.cluster import Cluster
from ottla.client.connections.coordinator import TRANSACTION, GroupCoordinatorLink
from ottla.client.options import ClientOptions, ignore
from ottla.core.errors import ErrorCode
from ottla.protocol.api import ApiKey
from ottla.protocol.messages import (
    add_offsets_to_txn_request,
    add_offsets_to_txn_response,
    add_partitions_to_txn_request,
    add_partitions_to_txn_response,
    describe_transactions_request,
    describe_transactions_response,
    end_txn_request,
    end_txn_response,
    init_producer_id_request,
    init_producer_id_response,
    produce_request,
    produce_response,
    txn_offset_commit_request,
    txn_offset_commit_response,
)
from ottla.record.build import build_batch

TOPIC = "orders"
GROUP = "group"
_TRIES = 1_000
_PASSING = frozenset(
    {
        ErrorCode.CONCURRENT_TRANSACTIONS,
        ErrorCode.COORDINATOR_LOAD_IN_PROGRESS,
        ErrorCode.COORDINATOR_NOT_AVAILABLE,
        ErrorCode.NOT_COORDINATOR,
        ErrorCode.NOT_ENOUGH_REPLICAS,
    }
)
"""A client sends the request again after these."""


@dataclass(frozen=True)
class Step:
    """One request. `behind`: how far its epoch is behind the latest; None: no id and epoch."""

    kind: str
    behind: int | None = 0
    is_stranger: bool = False
    """With the id of another producer."""
    partition: int = 0
    sequence: int = 0
    commit: bool = True
    is_classic: bool = False
    """As a client before KIP-890 sends it."""


class RawProducer:
    """One transactional id at the only broker of a cluster. Remembers its latest id and epoch."""

    def __init__(self, bootstrap: str, transactional_id: str) -> None:
        self._client = Cluster(bootstrap, ClientOptions.make(30.0, None, ignore))
        self._client.refresh([TOPIC])
        leader = self._client.leader(TOPIC, 0)
        assert leader is not None
        assert leader.leader_id is not None
        self._node_id = leader.leader_id
        for name, kind in ((transactional_id, TRANSACTION), (GROUP, 0)):
            link = GroupCoordinatorLink(self._client, name, kind)
            self._client.retry("finding a coordinator", link.connection)
            link.forget()
        self.transactional_id = transactional_id
        self.latest: tuple[int, int] = (-1, -1)
        self._first_id = -1

    def close(self) -> None:
        self._client.close()

    def run(self, step: Step) -> tuple[str, object]:
        """The first answer that says more than to come back: its code, and what came with it. Ids
        are counted from the producer's first one."""
        for _ in range(_TRIES):
            code, more = self._once(step)
            if code not in _PASSING:
                if step.kind in ("init", "end"):
                    self._wait_complete()
                return ErrorCode(code).name, more
            self._client.pause(10)
        raise AssertionError(f"{step}: still {ErrorCode(code).name}")

    def _ask(self, key: ApiKey, request: Any, answer: Any, version: int) -> Any:
        connection = self._client.connection(self._node_id)
        return connection.receive(connection.send(key, request, version=version), answer)

    def _wait_complete(self) -> None:
        """Markers are written after the answer; until then some requests race with them."""
        for _ in range(_TRIES):
            if not str(self.describe()[0]).startswith("Prepare"):
                return
            self._client.pause(5)
        raise AssertionError("a transaction does not end")

    def describe(self) -> tuple[object, ...]:
        """State, partitions."""
        m, a = describe_transactions_request, describe_transactions_response
        request = m.DescribeTransactionsRequest([self.transactional_id])
        answer = self._ask(ApiKey.DESCRIBE_TRANSACTIONS, request, a.DescribeTransactionsResponse, 0)
        (one,) = answer.transaction_states
        topics = sorted((topic.topic, sorted(topic.partitions)) for topic in one.topics)
        return one.transaction_state, one.producer_epoch, topics

    def _identity(self, step: Step) -> tuple[int, int]:
        if step.behind is None:
            return -1, -1
        producer_id, producer_epoch = self.latest
        return producer_id + 500 * step.is_stranger, max(0, producer_epoch - step.behind)

    def _told(self, answer: Any) -> object:
        if answer.producer_id < 0:
            return None
        self.latest = (answer.producer_id, answer.producer_epoch)
        if self._first_id < 0:
            self._first_id = answer.producer_id
        return answer.producer_id - self._first_id, answer.producer_epoch

    def _once(self, step: Step) -> tuple[int, object]:
        name, identity = self.transactional_id, self._identity(step)
        match step.kind:
            case "init":
                request: Any = init_producer_id_request.InitProducerIdRequest(
                    name, 60_000, *identity
                )
                response = init_producer_id_response.InitProducerIdResponse
                answer = self._ask(ApiKey.INIT_PRODUCER_ID, request, response, 5)
                return answer.error_code, self._told(answer)
            case "end":
                request = end_txn_request.EndTxnRequest(name, *identity, step.commit)
                version = 4 if step.is_classic else 5
                answer = self._ask(
                    ApiKey.END_TXN, request, end_txn_response.EndTxnResponse, version
                )
                return answer.error_code, None if step.is_classic else self._told(answer)
            case "add":
                m = add_partitions_to_txn_request
                topics = [m.AddPartitionsToTxnTopic(TOPIC, [step.partition])]
                request = m.AddPartitionsToTxnRequest([], name, *identity, topics)
                add_response = add_partitions_to_txn_response.AddPartitionsToTxnResponse
                answer = self._ask(ApiKey.ADD_PARTITIONS_TO_TXN, request, add_response, 3)
                (topic,) = answer.results_by_topic_v3_and_below
                return topic.results_by_partition[0].partition_error_code, None
            case "add offsets":
                request = add_offsets_to_txn_request.AddOffsetsToTxnRequest(name, *identity, GROUP)
                offsets_response = add_offsets_to_txn_response.AddOffsetsToTxnResponse
                answer = self._ask(ApiKey.ADD_OFFSETS_TO_TXN, request, offsets_response, 3)
                return answer.error_code, None
            case "offsets":
                return self._commit_offsets(step, identity), None
            case _:
                return self._produce(step, identity), None

    def _commit_offsets(self, step: Step, identity: tuple[int, int]) -> int:
        m = txn_offset_commit_request
        partition = m.TxnOffsetCommitRequestPartition(step.partition, 7)
        request = m.TxnOffsetCommitRequest(
            transactional_id=self.transactional_id,
            group_id=GROUP,
            producer_id=identity[0],
            producer_epoch=identity[1],
            topics=[m.TxnOffsetCommitRequestTopic(TOPIC, [partition])],
        )
        response = txn_offset_commit_response.TxnOffsetCommitResponse
        version = 4 if step.is_classic else 5
        answer = self._ask(ApiKey.TXN_OFFSET_COMMIT, request, response, version)
        return int(answer.topics[0].partitions[0].error_code)

    def _produce(self, step: Step, identity: tuple[int, int]) -> int:
        m = produce_request
        batch = build_batch(
            [(None, b"x", (), self._client.now_ms())],
            producer_id=identity[0],
            producer_epoch=identity[1],
            base_sequence=step.sequence,
            transactional=True,
        )
        data = [m.PartitionProduceData(step.partition, memoryview(batch))]
        topics = [m.TopicProduceData(name=TOPIC, partition_data=data)]
        request = m.ProduceRequest(self.transactional_id, -1, 5_000, topics)
        version = 11 if step.is_classic else 12
        answer = self._ask(ApiKey.PRODUCE, request, produce_response.ProduceResponse, version)
        return int(answer.responses[0].partition_responses[0].error_code)
