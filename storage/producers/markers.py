"""Applies batches to a log's producer state. Pure.

A batch has either data or a *marker*: the control record that commits or aborts a transaction.
"""

from __future__ import annotations

from dataclasses import dataclass
from struct import Struct

from ottla.record.batch import COMPRESSION_MASK, CONTROL_BIT, HEADER_SIZE, BatchHeader, iter_records
from ottla.record.compression import Buffer
from ottla.record.control import ControlRecordType, control_record_type, coordinator_epoch_of
from storage.producers.state import ProducerState
from storage.segments.transaction_index import AbortedTransaction

_MARKER_CONTROL_TYPES = frozenset({ControlRecordType.ABORT, ControlRecordType.COMMIT})

# The record that coordinators write: its first 12 bytes, the coordinator epoch, the header count.
_USUAL_RECORD_STRUCT = Struct(">12siB")
_USUAL_BATCH_BYTES = HEADER_SIZE + _USUAL_RECORD_STRUCT.size
# Length 16, no attributes, both deltas 0, a key of version 0 with the type, a value of version 0.
_CONTROL_TYPE_BY_USUAL_START = {
    bytes.fromhex("20 00 00 00 08 0000 0000 0c 0000"): ControlRecordType.ABORT,
    bytes.fromhex("20 00 00 00 08 0000 0001 0c 0000"): ControlRecordType.COMMIT,
}


@dataclass(slots=True)  # a frozen one takes three times as long to create
class Marker:
    """The end of a producer's transaction."""

    control_type: ControlRecordType
    coordinator_epoch: int
    offset: int


def read_marker(batch: Buffer, position: int, header: BatchHeader) -> Marker | None:
    """Return the marker in a control batch, or None for data and other control batches.

    Raises DecodeError if the control record violates its format.
    """
    if not header.attributes & CONTROL_BIT or header.producer_id < 0:
        return None
    if (
        header.size == _USUAL_BATCH_BYTES <= len(batch) - position
        and header.record_count == 1
        and header.last_offset_delta == 0
        and not header.attributes & COMPRESSION_MASK
    ):
        start, coordinator_epoch, header_count = _USUAL_RECORD_STRUCT.unpack_from(
            batch, position + HEADER_SIZE
        )
        usual_type = _CONTROL_TYPE_BY_USUAL_START.get(start)
        if usual_type is not None and not header_count:
            return Marker(usual_type, coordinator_epoch, header.base_offset)
    for record in iter_records(batch, position, header):
        control_type = control_record_type(record.key)
        if control_type in _MARKER_CONTROL_TYPES:
            return Marker(control_type, coordinator_epoch_of(record.value), record.offset)
    return None


def is_abort(marker: Marker | None) -> bool:
    return marker is not None and marker.control_type is ControlRecordType.ABORT


def note_batch(
    producers: ProducerState, header: BatchHeader, marker: Marker | None, seen_ms: int
) -> AbortedTransaction | None:
    """Apply a batch to the producer state.

    Returns the transaction that the batch aborts, if any.
    """
    if header.producer_id < 0:
        return None
    if marker is None:
        if not header.attributes & CONTROL_BIT:
            producers.update(header, seen_ms)
        return None
    marker_offset = header.base_offset + header.last_offset_delta
    first_offset = producers.end_transaction(
        header.producer_id,
        header.producer_epoch,
        marker.coordinator_epoch,
        marker_offset,
        seen_ms,
    )
    if first_offset is None:
        return None
    if marker.control_type is not ControlRecordType.ABORT:
        producers.note_commit(header.producer_id)
        return None
    oldest_open_offset = producers.first_open_txn_offset()
    last_stable_offset = marker_offset + 1 if oldest_open_offset is None else oldest_open_offset
    return AbortedTransaction(header.producer_id, first_offset, marker_offset, last_stable_offset)
