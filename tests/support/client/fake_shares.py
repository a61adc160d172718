"""`FakeKafka` with one share group: it checks session epochs, and keeps acknowledgements."""

from __future__ import annotations

from collections import Counter
from typing import Any

from ottla.client.shares.share_records import AcknowledgeType
from ottla.core.errors import ErrorCode
from ottla.protocol.api import ApiKey
from ottla.protocol.message import Message
from ottla.protocol.messages import (
    share_acknowledge_response,
    share_fetch_response,
    share_group_heartbeat_response,
)
from ottla.record.build import build_batch
from tests.support.client.fake_kafka import FakeKafka

TOPIC = "jobs"
TOPIC_ID = b"jobs".ljust(16, b"_")


class FakeShares(FakeKafka):
    """The topic has a partition on each of the brokers 1 and 2, with one batch of three records."""

    def __init__(self) -> None:
        super().__init__()
        more: Any = (ApiKey.SHARE_GROUP_HEARTBEAT, ApiKey.SHARE_FETCH, ApiKey.SHARE_ACKNOWLEDGE)
        self.served += more
        self.assigned = [0, 1]
        self.obeys_record_limit = True
        self.sessions: dict[int, tuple[int, set[int]]] = {}
        """Broker → (next epoch, partitions)"""
        self.locks: dict[tuple[int, int], int] = {}
        """(partition, offset) → broker"""
        self.deliveries: Counter[tuple[int, int]] = Counter()
        self.finished: dict[tuple[int, int], AcknowledgeType] = {}
        for index, _ in enumerate(self.create(TOPIC, 2)):
            values = [b"%d-%d" % (index, offset) for offset in range(3)]
            self.append(TOPIC, index, build_batch([(None, value, (), 0) for value in values]))

    def _share_group_heartbeat(self, request: Any, node_id: int) -> Message:
        m = share_group_heartbeat_response
        code = self._error(ApiKey.SHARE_GROUP_HEARTBEAT)
        return m.ShareGroupHeartbeatResponse(
            error_code=code if node_id == self.coordinator_id else ErrorCode.NOT_COORDINATOR,
            member_epoch=7,
            heartbeat_interval_ms=5_000,
            assignment=m.Assignment([m.TopicPartitions(TOPIC_ID, self.assigned)]),
        )

    def _session(self, request: Any, node_id: int) -> set[int]:
        if request.share_session_epoch <= 0:
            self.locks = {key: at for key, at in self.locks.items() if at != node_id}
            self.sessions[node_id] = (request.share_session_epoch, set())
        session_epoch, partitions = self.sessions.pop(node_id)
        assert request.share_session_epoch == session_epoch
        if session_epoch >= 0:
            self.sessions[node_id] = (session_epoch + 1, partitions)
        return partitions

    def _share_fetch(self, request: Any, node_id: int) -> Message:
        m = share_fetch_response
        if code := self._error(ApiKey.SHARE_FETCH):
            return m.ShareFetchResponse(error_code=code)
        indexes = self._session(request, node_id)
        indexes |= {p.partition_index for topic in request.topics for p in topic.partitions}
        indexes -= {index for topic in request.forgotten_topics_data for index in topic.partitions}
        is_limited = self.obeys_record_limit and request.share_acquire_mode == 1
        results, count = [], 0
        for index in sorted(indexes):
            partition, code = self._partition(TOPIC, index, node_id)
            results.append(data := m.PartitionData(index, code, records=b""))
            if partition is None:
                continue
            data.records = b"".join(batch for _, batch in partition.batches)
            for offset in range(partition.end_offset):
                key = (index, offset)
                is_free = key not in self.finished and self.locks.get(key) != node_id
                if is_free and (count < request.max_records or not is_limited):
                    count += 1
                    self.locks[key] = node_id
                    self.deliveries[key] += 1
                    acquired = m.AcquiredRecords(offset, offset, self.deliveries[key])
                    data.acquired_records.append(acquired)
        self.clock.advance(0 if count else request.max_wait_ms)
        return m.ShareFetchResponse(responses=[m.ShareFetchableTopicResponse(TOPIC_ID, results)])

    def _share_acknowledge(self, request: Any, node_id: int) -> Message:
        m = share_acknowledge_response
        self._session(request, node_id)
        results = []
        for one in (p for topic in request.topics for p in topic.partitions):
            index = one.partition_index
            _, code = self._partition(TOPIC, index, node_id)
            code = code or self._error(ApiKey.SHARE_ACKNOWLEDGE)
            results.append(m.PartitionData(index, code))
            for batch in () if code else one.acknowledgement_batches:
                (kind,) = map(AcknowledgeType, batch.acknowledge_types)
                assert request.is_renew_ack == (kind is AcknowledgeType.RENEW)
                for offset in range(batch.first_offset, batch.last_offset + 1):
                    if kind is not AcknowledgeType.RENEW:
                        del self.locks[index, offset]
                    if kind not in (AcknowledgeType.RELEASE, AcknowledgeType.RENEW):
                        self.finished[index, offset] = kind
        return m.ShareAcknowledgeResponse(
            responses=[m.ShareAcknowledgeTopicResponse(TOPIC_ID, results)]
        )
