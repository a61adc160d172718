"""Encodes and decodes the frames of a replication stream.

Each message on the stream is a sequence of *frames*, such as SUBSCRIBE, DATA or ACKNOWLEDGE.
proto/replication.proto specifies the format. Receivers skip frames of unknown kinds, so that newer
brokers can add kinds.
"""

from __future__ import annotations

import struct
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any, TypeAlias

from broker.generated import replication_pb2
from broker.replication.state.disk_delay import NO_DELAY, DiskDelay
from ottla.core.errors import DecodeError
from ottla.core.identifiers import Uuid

Buffer: TypeAlias = bytes | bytearray | memoryview

SUBSCRIBE = int(replication_pb2.SUBSCRIBE)
ACKNOWLEDGE = int(replication_pb2.ACKNOWLEDGE)
UNSUBSCRIBE = int(replication_pb2.UNSUBSCRIBE)
CANNOT_APPEND = int(replication_pb2.CANNOT_APPEND)
LOG_START = int(replication_pb2.LOG_START)
DISK_DELAY = int(replication_pb2.DISK_DELAY)
COMPACTED = int(replication_pb2.COMPACTED)
SUBSCRIBED = int(replication_pb2.SUBSCRIBED)
DIVERGING = int(replication_pb2.DIVERGING)
RESET = int(replication_pb2.RESET)
REFUSED = int(replication_pb2.REFUSED)
DATA = int(replication_pb2.DATA)
STATE = int(replication_pb2.STATE)
CANCELLED = int(replication_pb2.CANCELLED)
HEARTBEAT = int(replication_pb2.HEARTBEAT)
OTHER_STREAM = int(replication_pb2.OTHER_STREAM)
COMPACTION_LIMITS = int(replication_pb2.COMPACTION_LIMITS)
DAMAGED = int(replication_pb2.DAMAGED)

HEADER = struct.Struct(">BII")
SUBSCRIBE_BODY = struct.Struct(">16siiqqiq")
OFFSET_BODY = struct.Struct(">q")
DELAY_BODY = struct.Struct(">II")
CODE_BODY = struct.Struct(">h")
SUBSCRIBED_BODY = struct.Struct(">Iqq")
LEADER_LOG = struct.Struct(">qq??")
"""The leader's compaction state (LeaderLog), an optional suffix of SUBSCRIBED_BODY. Sent only if
compaction has removed tombstones or transaction markers, and from metadata.version 28 on."""
COMPACTED_BODY = struct.Struct(">qq")
LIMITS_BODY = struct.Struct(">qqqq")
DIVERGING_BODY = struct.Struct(">iq")
STATE_BODY = struct.Struct(">qq")
DAMAGED_BODY = struct.Struct(">qqi")
DATA_PREFIX = struct.Struct(">qqq")
"""The start of a DATA frame's body: the offset at which the follower must append, then the leader's
high watermark and log start offset. Whole record batches follow."""

_ACKNOWLEDGEMENT = struct.Struct(HEADER.format + OFFSET_BODY.format[1:])
_DATA_HEADER = struct.Struct(HEADER.format + DATA_PREFIX.format[1:])
_NO_EPOCH = -1
"""Sent as the leader epoch of a follower's last record if its log is empty."""


@dataclass(frozen=True, slots=True)
class Subscribe:
    """A follower's request to replicate a partition, with the state of its log (SAFETY rule 10)."""

    topic_id: Uuid
    partition: int
    leader_epoch: int
    broker_epoch: int
    log_end_offset: int
    last_epoch: int | None
    """The leader epoch of the last record, or None for an empty log."""
    log_start_offset: int
    """The follower's log start offset as saved on disk."""
    disk: DiskDelay = NO_DELAY
    """How long the follower's disk writes take. Sent only if non-zero, and from metadata.version 27
    on."""


def frame(kind: int, number: int, body: bytes = b"") -> bytes:
    return HEADER.pack(kind, number, len(body)) + body


def encode_subscribe(request: int, ask: Subscribe) -> bytes:
    body = SUBSCRIBE_BODY.pack(
        ask.topic_id,
        ask.partition,
        ask.leader_epoch,
        ask.broker_epoch,
        ask.log_end_offset,
        _NO_EPOCH if ask.last_epoch is None else ask.last_epoch,
        ask.log_start_offset,
    )
    return frame(SUBSCRIBE, request, body + (DELAY_BODY.pack(*ask.disk) if any(ask.disk) else b""))


def decode_subscribe(body: Buffer) -> Subscribe:
    topic_id, partition, leader_epoch, broker_epoch, log_end, last_epoch, log_start = unpack(
        SUBSCRIBE_BODY, body[: SUBSCRIBE_BODY.size]
    )
    delay = body[SUBSCRIBE_BODY.size :]
    return Subscribe(
        topic_id,
        partition,
        leader_epoch,
        broker_epoch,
        log_end,
        None if last_epoch == _NO_EPOCH else last_epoch,
        log_start,
        DiskDelay(*unpack(DELAY_BODY, delay)) if delay else NO_DELAY,
    )


def data_header(
    subscription: int, position: int, high_watermark: int, log_start: int, size: int
) -> bytes:
    """Encode the start of a DATA frame. `size` bytes of batches must follow, which the follower
    appends at offset `position`."""
    size += DATA_PREFIX.size
    return _DATA_HEADER.pack(DATA, subscription, size, position, high_watermark, log_start)


def acknowledgement(subscription: int, log_end: int) -> bytes:
    return _ACKNOWLEDGEMENT.pack(ACKNOWLEDGE, subscription, OFFSET_BODY.size, log_end)


def unpack(layout: struct.Struct, body: Buffer) -> tuple[Any, ...]:
    """Decode a fixed-size body. Raises DecodeError if its size is wrong."""
    if len(body) != layout.size:
        raise DecodeError(f"a frame body of {len(body)} bytes where {layout.size} are due")
    return layout.unpack(body)


def iter_frames(message: Buffer) -> Iterator[tuple[int, int, memoryview]]:
    """Yield (kind, number, body) for each frame. Bodies are views into `message`.

    In SUBSCRIBE and its response, the number identifies the request. In later frames about that
    partition, it identifies the subscription that the leader has accepted.

    Raises DecodeError if a header or a body is incomplete.
    """
    view = memoryview(message)
    size = len(view)
    position = 0
    while position < size:
        start = position + HEADER.size
        if start > size:
            raise DecodeError(f"a torn frame header at byte {position} of {size}")
        kind, number, body_size = HEADER.unpack_from(view, position)
        position = start + body_size
        if position > size:
            raise DecodeError(
                f"a frame of kind {kind} claims {body_size} bytes; {size - start} are left"
            )
        yield kind, number, view[start:position]
