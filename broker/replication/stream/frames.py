"""Encodes and decodes the frames of a replication stream.

A *stream* is the connection on which a leader pushes batches to a follower. Each message on it is a
sequence of *frames*, such as SUBSCRIBE, DATA or ACKNOWLEDGE. proto/replication.proto specifies the
format. Receivers skip frames of unknown kinds, so that newer brokers can add kinds. They also
accept extra fields at the end of a body (layout.py).

`deleted_below` is the offset below which the leader's records were deleted on purpose.
"""

from __future__ import annotations

import struct
from collections.abc import Iterator
from dataclasses import dataclass
from itertools import chain
from typing import Any, NamedTuple

from broker.generated import replication_pb2
from broker.replication.state.disk_delay import NO_DELAY, DiskWriteLatency
from broker.replication.stream.layout import Buffer as Buffer
from broker.replication.stream.layout import FrameLayout
from ottla.core.errors import DecodeError
from ottla.core.identifiers import Uuid
from ottla.core.levels import Level

SUBSCRIBE = int(replication_pb2.SUBSCRIBE)
ACKNOWLEDGE = int(replication_pb2.ACKNOWLEDGE)
UNSUBSCRIBE = int(replication_pb2.UNSUBSCRIBE)
CANNOT_APPEND = int(replication_pb2.CANNOT_APPEND)
LOG_START = int(replication_pb2.LOG_START)
DISK_DELAY = int(replication_pb2.DISK_DELAY)
COMPACTED = int(replication_pb2.COMPACTED)
READERS = int(replication_pb2.READERS)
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
LONG_DATA = int(replication_pb2.LONG_DATA)

FRAME_HEADER_STRUCT = struct.Struct(">BII")
SUBSCRIBE_EPOCHS_MAX = 4
SUBSCRIBE_BODY = FrameLayout(
    "16siiqqiq", optional="II", trailing=("?qiI", "B" + "iq" * SUBSCRIBE_EPOCHS_MAX)
)
"""The fields of Subscribe.

The optional part is DiskWriteLatency. The first trailing part is a flag for whether `last_batch`
is set, followed by LastBatchIdentity. The second is the number of `epochs`, followed by them.
"""
OFFSET_BODY = FrameLayout("q")
DISK_DELAY_BODY = FrameLayout("II")
ERROR_CODE_BODY = FrameLayout("h")
SUBSCRIBED_BODY = FrameLayout("Iqq", optional="qq??", trailing=("q",))
"""The subscription's number, the fields of STATE, LeaderCompactionState (compaction.py), and the
size of the leader's log if the follower is not in the ISR."""
COMPACTED_BODY = FrameLayout("qq")
READERS_BODY = FrameLayout("?")
COMPACTION_LIMITS_BODY = FrameLayout("qqqq")
DIVERGING_BODY = FrameLayout("iq")
STATE_BODY = FrameLayout("qq")
DAMAGED_BODY = FrameLayout("qqi")
DATA_PREFIX = struct.Struct(">qqq")
"""The start of a DATA frame's body: the offset at which the follower must append, then the leader's
high watermark and `deleted_below`. Whole record batches follow."""
DATA_FIELDS = FrameLayout("", trailing=("?I", "q"))
"""The trailing fields of DATA: whether the leader has checked the batches, and then the CRC-32C of
all their bytes. From metadata.version 32 on, the age of the batches in ms follows, since their
arrival. An age, unlike a time, does not depend on the brokers' clocks agreeing. A frame with these
fields is sent as the kind LONG_DATA, in which the fields precede the batches.
"""

_FIELDS_SIZE_STRUCT = struct.Struct(">H")
_ACKNOWLEDGE_FRAME_STRUCT = struct.Struct(FRAME_HEADER_STRUCT.format + OFFSET_BODY.format)
_STATE_FRAME_STRUCT = struct.Struct(FRAME_HEADER_STRUCT.format + STATE_BODY.format)
_DATA_HEADER_STRUCT = struct.Struct(FRAME_HEADER_STRUCT.format + DATA_PREFIX.format[1:])
_NO_EPOCH = -1
"""Sent as the leader epoch of a follower's last record if its log is empty."""


class LastBatchIdentity(NamedTuple):
    """Identifies the last batch of a follower's log (last_batch.py)."""

    base_offset: int
    leader_epoch: int
    crc: int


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
    disk: DiskWriteLatency = NO_DELAY
    """How long the follower's disk writes take. Sent only if non-zero."""
    last_batch: LastBatchIdentity | None = None
    """The follower's last batch.

    It is sent after a crash until a leader accepts the log.
    """
    epochs: tuple[tuple[int, int], ...] = ()
    """The newest (leader epoch, start offset) entries of the log, ascending, for a leader on
    probation. At most SUBSCRIBE_EPOCHS_MAX are sent, from metadata.version 32 on.
    """


def frame(kind: int, number: int, body: bytes = b"") -> bytes:
    return FRAME_HEADER_STRUCT.pack(kind, number, len(body)) + body


def encode_subscribe(request: int, subscribe: Subscribe, level: int = 0) -> bytes:
    """Encode a SUBSCRIBE frame for a cluster at metadata.version `level`."""
    epochs = subscribe.epochs if level >= Level.LONGER_SUCCESSORS else ()
    body = SUBSCRIBE_BODY.pack(
        subscribe.topic_id,
        subscribe.partition,
        subscribe.leader_epoch,
        subscribe.broker_epoch,
        subscribe.log_end_offset,
        _NO_EPOCH if subscribe.last_epoch is None else subscribe.last_epoch,
        subscribe.log_start_offset,
        *subscribe.disk,
        subscribe.last_batch is not None,
        *(subscribe.last_batch or LastBatchIdentity(0, 0, 0)),
        len(epochs),
        *chain.from_iterable(epochs),
    )
    return frame(SUBSCRIBE, request, body)


def decode_subscribe(body: Buffer) -> Subscribe:
    fields = SUBSCRIBE_BODY.unpack(body)
    topic_id, partition, leader_epoch, broker_epoch, log_end, last_epoch, log_start = fields[:7]
    return Subscribe(
        topic_id,
        partition,
        leader_epoch,
        broker_epoch,
        log_end,
        None if last_epoch == _NO_EPOCH else last_epoch,
        log_start,
        DiskWriteLatency(*fields[7:9]),
        LastBatchIdentity(*fields[10:13]) if fields[9] else None,
        tuple(zip(fields[14::2], fields[15::2], strict=True))[: fields[13]],
    )


def encode_data_header(
    subscription: int,
    position: int,
    high_watermark: int,
    deleted_below: int,
    size: int,
    fields: bytes = b"",
) -> bytes:
    """Encode the start of a DATA frame. `size` bytes of batches must follow, which the follower
    appends at offset `position`. `fields` is the result of `DATA_FIELDS.pack`."""
    size += DATA_PREFIX.size
    prefix = position, high_watermark, deleted_below
    if not fields:
        return _DATA_HEADER_STRUCT.pack(DATA, subscription, size, *prefix)
    fields = _FIELDS_SIZE_STRUCT.pack(len(fields)) + fields
    return _DATA_HEADER_STRUCT.pack(LONG_DATA, subscription, size + len(fields), *prefix) + fields


def split_long_data_frame(body: memoryview) -> tuple[tuple[Any, ...], int]:
    """Return the DATA_FIELDS of a LONG_DATA frame, and the position of its batches in `body`."""
    start = DATA_PREFIX.size + _FIELDS_SIZE_STRUCT.size
    end = start + int.from_bytes(body[DATA_PREFIX.size : start])
    if end > len(body):
        raise DecodeError(f"a data frame of {len(body)} bytes whose fields end at byte {end}")
    return DATA_FIELDS.unpack(body[start:end]), end


def encode_acknowledgement(subscription: int, log_end: int) -> bytes:
    return _ACKNOWLEDGE_FRAME_STRUCT.pack(ACKNOWLEDGE, subscription, OFFSET_BODY.size, log_end)


def decode_acknowledged_offset(body: Buffer) -> int:
    """Decode the body of ACKNOWLEDGE, and ignore trailing fields."""
    if len(body) < OFFSET_BODY.size:
        raise DecodeError(f"a frame body of {len(body)} bytes where {OFFSET_BODY.size} are due")
    return int.from_bytes(body[: OFFSET_BODY.size], signed=True)


def state(subscription: int, high_watermark: int, deleted_below: int) -> bytes:
    return _STATE_FRAME_STRUCT.pack(
        STATE, subscription, STATE_BODY.size, high_watermark, deleted_below
    )


def iter_frames(message: Buffer) -> Iterator[tuple[int, int, memoryview]]:
    """Yield (kind, number, body) for each frame. Bodies are views into `message`.

    In SUBSCRIBE and its response, the number identifies the request. In later frames about that
    partition, it identifies the subscription that the leader has accepted.

    Raises DecodeError if a header or a body is incomplete.
    """
    view, end = memoryview(message), 0
    while (start := end + FRAME_HEADER_STRUCT.size) <= len(view):
        kind, number, size = FRAME_HEADER_STRUCT.unpack_from(view, end)
        if (end := start + size) > len(view):
            left = len(view) - start
            raise DecodeError(f"a frame of kind {kind} claims {size} bytes; {left} are left")
        yield kind, number, view[start:end]
    if end < len(view):
        raise DecodeError(f"a torn frame header at byte {end} of {len(message)}")
