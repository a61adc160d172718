"""Records of __share_group_state in Kafka's schemas, so that Kafka's tools read them.

key     type int16 = 0 | ShareSnapshotKey       value   version int16 = 0 | ShareSnapshotValue
key     type int16 = 0 | ShareSnapshotKey       value   null: the state is deleted
key     type int16 = 1 | ShareUpdateKey         value   version int16 = 0 | ShareUpdateValue
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final, NamedTuple, TypeAlias

from broker.coordinators.runtime.machine import VERSION_STRUCT, read_version
from broker.shares.state.interfaces import DeliveryState, SharePartitionKey, ShareState, StateBatch
from ottla.core.errors import DecodeError
from ottla.protocol.messages.share_snapshot_key import ShareSnapshotKey
from ottla.protocol.messages.share_snapshot_value import ShareSnapshotValue
from ottla.protocol.messages.share_snapshot_value import StateBatch as SnapshotBatch
from ottla.protocol.messages.share_update_key import ShareUpdateKey
from ottla.protocol.messages.share_update_value import ShareUpdateValue
from ottla.protocol.messages.share_update_value import StateBatch as UpdateBatch

_SNAPSHOT_KEY_TYPE: Final = 0
_UPDATE_KEY_TYPE: Final = 1
_VALUE_VERSION: Final = 0


class Snapshot(NamedTuple):
    """A record that replaces the state, so that all earlier records of the key are outdated."""

    key: SharePartitionKey
    snapshot_epoch: int
    state: ShareState
    timestamp_ms: int


class Update(NamedTuple):
    """A record that is merged into the state. It changes no epoch."""

    key: SharePartitionKey
    snapshot_epoch: int
    leader_epoch: int | None
    start_offset: int | None
    delivery_complete_count: int
    batches: Sequence[StateBatch]


class Tombstone(NamedTuple):
    key: SharePartitionKey


Record: TypeAlias = Snapshot | Update | Tombstone


def encode(record: Record) -> tuple[bytes, bytes | None]:
    """Return key and value."""
    if isinstance(record, Update):
        key = VERSION_STRUCT.pack(_UPDATE_KEY_TYPE) + ShareUpdateKey(*record.key).encode(
            _UPDATE_KEY_TYPE
        )
        update = ShareUpdateValue(
            snapshot_epoch=record.snapshot_epoch,
            leader_epoch=_none_to_minus_one(record.leader_epoch),
            start_offset=_none_to_minus_one(record.start_offset),
            delivery_complete_count=_clamp_to_int32(record.delivery_complete_count),
            state_batches=[UpdateBatch(*batch) for batch in record.batches],
        )
        return key, VERSION_STRUCT.pack(_VALUE_VERSION) + update.encode(_VALUE_VERSION)
    key = VERSION_STRUCT.pack(_SNAPSHOT_KEY_TYPE) + ShareSnapshotKey(*record.key).encode(
        _SNAPSHOT_KEY_TYPE
    )
    if isinstance(record, Tombstone):
        return key, None
    state = record.state
    snapshot = ShareSnapshotValue(
        snapshot_epoch=record.snapshot_epoch,
        state_epoch=state.state_epoch,
        leader_epoch=_none_to_minus_one(state.leader_epoch),
        start_offset=_none_to_minus_one(state.start_offset),
        delivery_complete_count=_clamp_to_int32(state.delivery_complete_count),
        create_timestamp=record.timestamp_ms,
        write_timestamp=record.timestamp_ms,
        state_batches=[SnapshotBatch(*batch) for batch in state.batches],
    )
    return key, VERSION_STRUCT.pack(_VALUE_VERSION) + snapshot.encode(_VALUE_VERSION)


def decode(key: bytes, value: bytes | None) -> Record | None:
    """Decode what `encode` returned. Returns None for unknown kinds of keys.

    Raises DecodeError for damaged data, and for a version or a state that this release does not
    know.
    """
    kind = read_version(key)
    if kind not in (_SNAPSHOT_KEY_TYPE, _UPDATE_KEY_TYPE):
        return None
    fields = ShareSnapshotKey.decode(
        key, _SNAPSHOT_KEY_TYPE, VERSION_STRUCT.size
    )  # both keys have this layout
    share_key = SharePartitionKey(fields.group_id, fields.topic_id, fields.partition)
    if value is None:
        return Tombstone(share_key) if kind == _SNAPSHOT_KEY_TYPE else None
    if kind == _UPDATE_KEY_TYPE:
        update = ShareUpdateValue.decode(value, read_version(value), VERSION_STRUCT.size)
        return Update(
            share_key,
            update.snapshot_epoch,
            _negative_to_none(update.leader_epoch),
            _negative_to_none(update.start_offset),
            update.delivery_complete_count,
            _decode_batches(update.state_batches),
        )
    snapshot = ShareSnapshotValue.decode(value, read_version(value), VERSION_STRUCT.size)
    state = ShareState(
        snapshot.state_epoch,
        _negative_to_none(snapshot.start_offset),
        _decode_batches(snapshot.state_batches),
        _negative_to_none(snapshot.leader_epoch),
    )
    return Snapshot(share_key, snapshot.snapshot_epoch, state, snapshot.write_timestamp)


def _decode_batches(stored: Sequence[SnapshotBatch | UpdateBatch]) -> tuple[StateBatch, ...]:
    try:
        return tuple(
            StateBatch(
                b.first_offset, b.last_offset, DeliveryState(b.delivery_state), b.delivery_count
            )
            for b in stored
        )
    except ValueError as error:
        raise DecodeError(str(error)) from error


def _clamp_to_int32(count: int) -> int:
    """Limit a count to int32. A gap that compaction left counts as finished, and may be larger."""
    return min(count, 2**31 - 1)


def _none_to_minus_one(value: int | None) -> int:
    return -1 if value is None else value


def _negative_to_none(number: int) -> int | None:
    return None if number < 0 else number
