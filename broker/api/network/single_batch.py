"""A short path for the most frequent request: Produce with one batch, outside a transaction.

It needs one object, where the codec and the handler need a dozen and a future. The rules for the
batch are the handler's (`produce.admit`). A request with any other layout, or one that would have
to wait before its append, is left to the handler, with nothing changed.

    request                              response
    transactional id: null
    acks · time-out
    1 topic · name or id  ┐ the target   the same bytes
    1 partition · index   ┘
    length · batch                       no error · base offset · append time · log start offset
    no tagged fields                     no record errors, message, throttle time or tagged fields
"""

from __future__ import annotations

import asyncio
import struct
from struct import Struct
from typing import TYPE_CHECKING, Final

from broker.api.handlers import produce
from broker.api.handlers.produce_acks import TIMED_OUT, write_error
from broker.api.network.exchange import Exchange
from broker.api.security.access import Operation, ResourceType
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.slicing import TooLong, no_pauses
from ottla.protocol.api import ApiKey
from ottla.protocol.messages.produce_request import (
    PartitionProduceData,
    ProduceRequest,
    TopicProduceData,
)
from ottla.protocol.messages.produce_response import (
    PartitionProduceResponse,
    ProduceResponse,
    TopicProduceResponse,
)
from ottla.record.batch import ATTRIBUTES_POSITION, HEADER_SIZE, TRANSACTIONAL_BIT

if TYPE_CHECKING:
    from broker.api.handlers.services import BrokerServices
    from broker.api.security.authorizer import Authorizer
    from broker.replication.partition import Partition

VERSIONS: Final = range(5, 14)

_CLASSIC_START: Final = Struct(">hhiiH").unpack_from
_CLASSIC_PARTITION: Final = Struct(">iii").unpack_from
_FLEXIBLE_START: Final = Struct(">BhiBB").unpack_from
_FLEXIBLE_PARTITION: Final = Struct(">BiBBB").unpack_from
_NO_TAGS: Final = bytes(3)
_RESULT: Final = Struct(">2xqqq").pack
_RESPONSE_ENDS: Final = (
    *[bytes(4)] * 8,
    bytes(4) + b"\xff\xff" + bytes(4),
    *[b"\x01" + bytes(8)] * 5,
)
"""By version: what follows the log start offset."""


class SingleBatch(Exchange):
    """An exchange that waits in its partition, and in the node's deadlines."""

    __slots__ = ("_body", "_deadline_s", "_partition", "_services", "_waiter")

    def serve(
        self,
        services: BrokerServices,
        authorizer: Authorizer | None,
        frame: memoryview,
        start: int,
        end: int,
    ) -> bool:
        """Serve the request with the body `frame[start:end]`. False if the handler has to."""
        version = self.version
        try:
            if (decoded := _decode(frame, start, end, version)) is None:
                return False
            acks, timeout_ms, topic, index, target, batch = decoded
            if isinstance(topic, str):
                partition = services.replicas.partition(topic, index)
                name = topic
            else:
                partition = services.replicas.partition_by_id(topic, index)
                name = services.metadata.state.topics[topic].name
        except (struct.error, UnicodeDecodeError, ProtocolError, KeyError):
            return False
        if authorizer is not None and not authorizer.allows(
            self.session, Operation.WRITE, ResourceType.TOPIC, name
        ):
            return False
        if (log := partition.log) is None or (writer := log.directory.writer).is_behind:
            return False
        try:
            prepared = produce.admit(services, self.session, partition, topic, batch, None)
            appended = partition.append(batch, acks=acks, prepared=prepared)
        except TooLong:
            return False
        except ProtocolError as error:
            request = _request(partition, acks, batch)
            self.reply = produce.refuse(services, self.session, request, version, error)
            self.is_done = True
            return True
        if writer.write_if_alone():
            partition.feed.flush()
        if not acks:
            self.is_done = True
            return True
        result = _RESULT(
            appended.base_offset, appended.log_append_time_ms, appended.log_start_offset
        )
        self._body = b"".join((target, result, _RESPONSE_ENDS[version]))
        self._services, self._partition, self._deadline_s = services, partition, 0.0
        self._waiter = partition.notify(self, acks, appended.last_offset + 1, appended.leader_epoch)
        if self._waiter is not None:
            self._deadline_s = asyncio.get_running_loop().time() + timeout_ms / 1000
            services.deadlines.add(self, self._deadline_s)
        return True

    def finish(self, result: None) -> None:
        self._services.deadlines.discard(self, self._deadline_s)
        self.complete(self._body)

    @no_pauses
    def fail(self, error: ProtocolError) -> None:
        self._services.deadlines.discard(self, self._deadline_s)
        self._services.errors.note(ApiKey.PRODUCE, error.code)
        partition = self._partition
        result = PartitionProduceResponse(partition.index)
        write_error(result, error.code, error.message, self.version)
        topic = TopicProduceResponse(partition.topic, partition.topic_id, [result])
        self.complete(ProduceResponse([topic]))

    def expire(self) -> None:
        if not self.is_done and self._waiter is not None:
            self._partition.forget(self._waiter)
            self.fail(ProtocolError(ErrorCode.REQUEST_TIMED_OUT, TIMED_OUT))

    def cancel(self) -> None:
        if not self.is_done and self._waiter is not None:
            self._partition.forget(self._waiter)
            self._services.deadlines.discard(self, self._deadline_s)
            self.complete(None)


def _decode(
    frame: memoryview, start: int, end: int, version: int
) -> tuple[int, int, str | bytes, int, memoryview, memoryview] | None:
    """Return acks, the time-out, the topic's name or id, the index, the target and the batch.

    This may read past `end`, but only accepts a request whose fields end exactly there.
    """
    if version < 9:
        id_length, acks, timeout_ms, topics, length = _CLASSIC_START(frame, start)
        target_at, topic_at = start + 8, start + 14
        topic_end = topic_at + length
        partitions, index, size = _CLASSIC_PARTITION(frame, topic_end)
        if id_length != -1 or topics != 1 or partitions != 1:
            return None
        target_end, batch_at = topic_end + 8, topic_end + 12
    else:  # counts and lengths are one higher, and varints
        id_length, acks, timeout_ms, topics, length = _FLEXIBLE_START(frame, start)
        target_at = start + 7
        if version >= 13:
            topic_at, topic_end = start + 8, start + 24
        elif 0 < length < 128:
            topic_at, topic_end = start + 9, start + 8 + length
        else:
            return None
        partitions, index, low, middle, high = _FLEXIBLE_PARTITION(frame, topic_end)
        if id_length or topics != 2 or partitions != 2 or frame[end - 3 : end] != _NO_TAGS:
            return None
        target_end, end = topic_end + 5, end - 3
        if low < 128:
            size, batch_at = low - 1, target_end + 1
        elif middle < 128:
            size, batch_at = (low & 127 | middle << 7) - 1, target_end + 2
        elif high < 128:
            size, batch_at = (low & 127 | (middle & 127) << 7 | high << 14) - 1, target_end + 3
        else:
            return None
    if batch_at + size != end or size <= HEADER_SIZE or not -1 <= acks <= 1:
        return None
    batch, raw = frame[batch_at:end], frame[topic_at:topic_end].tobytes()
    if batch[ATTRIBUTES_POSITION + 1] & TRANSACTIONAL_BIT:
        return None
    topic = raw if version >= 13 else raw.decode()
    return acks, timeout_ms, topic, index, frame[target_at:target_end], batch


def _request(partition: Partition, acks: int, batch: memoryview) -> ProduceRequest:
    """The request as the handler's functions for errors need it."""
    data = PartitionProduceData(partition.index, batch)
    topic = TopicProduceData(partition.topic, partition.topic_id, [data])
    return ProduceRequest(acks=acks, topic_data=[topic])
