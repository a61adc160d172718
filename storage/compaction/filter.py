"""Decides what compaction keeps of one batch. Pure.

A *marker* is the record that commits or aborts a transaction. A batch's *delete horizon* is the
time after which its tombstones or its marker may be removed (KIP-534). The rules are Kafka's:

- A record stays if no later record has its key.
- A tombstone stays until the delete horizon of its batch has passed. The first pass that finds the
  tombstone sets the horizon to now + `delete.retention.ms`.
- A marker gets its horizon when the log has no batch of its transaction. Until the horizon,
  consumers that lag need the marker to learn that the transaction ended.
- After their horizon, tombstones and markers stay for as long as the `TombstoneRemovalLimits` of
  the other replicas demand.
- Records of aborted transactions and records without a key are removed.
- The base offset, last offset, producer and sequence of a batch never change.
- A batch without records is removed. The last batch of an active producer keeps its header, because
  the producer's sequence would otherwise be forgotten. After the producer has expired, that header
  is removed only when the `TombstoneRemovalLimits` allow it.

Two rules are Ottla's own:

- A rebuilt batch is read back and compared with the original.
- A batch is *unreadable* if its codec fails, or if its records are malformed or too large. It is
  kept unchanged, and its keys cause no removal of older records. Its CRC is valid, so no repair
  would help. All later tombstones stay too: consumers may be able to read a part of the batch, and
  without the tombstones they would see deleted keys again.

A `RecordSpan` describes one record of a batch. Its items are: 0 its first byte, 1 its end, 2 its
offset delta, 3 its timestamp delta, 4 its key, and 5 whether it has a value (false for a
tombstone).
"""

from __future__ import annotations

import re
from collections.abc import Container, Iterable, Mapping, Sequence

from ottla.core.errors import DecodeError
from ottla.record.batch import (
    COMPRESSION_MASK,
    DELETE_HORIZON_BIT,
    HEADER_SIZE,
    BatchHeader,
    iter_records,
    read_header,
    read_varint,
)
from ottla.record.build import append_varint, empty_batch, pack_batch
from ottla.record.compression import (
    DECOMPRESSED_BYTES_MAX,
    Buffer,
    Compression,
    RewriteError,
    compress,
    decompress_to_view,
)
from ottla.record.control import ControlRecordType, control_record_type
from ottla.record.spans import RecordSpan, iter_spans
from storage.compaction.job import ProducerLastBatch
from storage.config import NEVER
from storage.manifest.deletions import NO_REPLICA_LIMITS, PendingTombstones, TombstoneRemovalLimits
from storage.segments.transaction_index import AbortedTransaction

_CODECS = {codec.value: codec for codec in Compression}
_EXPECTED_COMPRESSION_RATIO = 16  # sizes the first output buffer, which costs time even if unused
_DECOMPRESSED_SIZE_HINT_MAX = 64 << 10
_RECORD_COUNT_POSITION = HEADER_SIZE - 4
_STANDARD_MARKER_PATTERN = re.compile(
    rb"""
    \x00\x00\x00\x01                           # one record
    . \x00 [\x80-\xff]{0,6}[\x00-\x7f] \x00    # length, attributes, timestamp and offset delta
    \x08 \x00\x00 \x00 (?P<type>[\x00\x01])    # the key, of version 0
    \x0c \x00\x00 ....                         # the value, of version 0
    \x00                                       # no headers
    """,
    re.VERBOSE | re.DOTALL,
)
_MARKER_TYPES = {b"\x00": ControlRecordType.ABORT, b"\x01": ControlRecordType.COMMIT}


class TransactionFilter:
    """Finds the batches of aborted transactions, and the markers that no batch needs.

    It receives the batches of a pass in order, from `first_offset` (inclusive) on.
    """

    __slots__ = ("_aborted", "_committed", "_next_aborted_offset", "_upcoming_aborted")

    def __init__(self, aborted: Iterable[AbortedTransaction], first_offset: int) -> None:
        relevant = [
            transaction for transaction in aborted if transaction.last_offset >= first_offset
        ]
        self._upcoming_aborted = sorted(
            relevant, key=lambda transaction: transaction.first_offset, reverse=True
        )
        self._next_aborted_offset = 0  # no upcoming aborted transaction begins below it
        self._aborted: dict[int, bool] = {}  # producer id -> whether the pass has found a record
        self._committed: set[int] = set()  # producers with records, before their marker

    def is_aborted(self, producer_id: int, last_offset: int) -> bool:
        """Whether a transactional data batch is aborted. The same batch may be passed twice."""
        if self._next_aborted_offset <= last_offset:
            self._begin_aborted_up_to(last_offset)
        if producer_id in self._aborted:
            self._aborted[producer_id] = True
            return True
        self._committed.add(producer_id)
        return False

    def is_marker_obsolete(
        self, producer_id: int, last_offset: int, control_type: ControlRecordType | None
    ) -> bool:
        """Whether the log has no records of the transaction that this marker ends.

        An obsolete marker may be passed twice.
        """
        if self._next_aborted_offset <= last_offset:
            self._begin_aborted_up_to(last_offset)
        if control_type is ControlRecordType.ABORT:
            return not self._aborted.pop(producer_id, False)
        if control_type is ControlRecordType.COMMIT:
            has_records = producer_id in self._committed
            self._committed.discard(producer_id)
            return not has_records
        return False

    def _begin_aborted_up_to(self, offset: int) -> None:
        """Open the aborted transactions that begin at or below `offset`."""
        upcoming = self._upcoming_aborted
        while upcoming and upcoming[-1].first_offset <= offset:
            self._aborted[upcoming.pop().producer_id] = False
        self._next_aborted_offset = upcoming[-1].first_offset if upcoming else NEVER


class BatchFilter:
    """Applies the rules of compaction to the batches of one pass, in offset order.

    The pass has collected the keys from the dirty offset to `keys_end` (exclusive). All records
    from `keys_end` on are kept, since it is unknown whether later records replace them. The batches
    whose base offsets are in `unreadable` are kept too.
    """

    __slots__ = (
        "_delete_retention_ms",
        "_expired_offset",
        "_first_horizon_ms",
        "_keys_end",
        "_last_horizon_ms",
        "_limits",
        "_new_delete_horizon_ms",
        "_pending_end_offset",
        "_producers",
        "_timestamp_ms",
        "_unreadable",
        "producers_with_kept_batches",
        "records_after",
        "records_before",
        "removed_offset",
        "transactions",
        "unreadable_offset",
    )

    def __init__(
        self,
        keys_end: int,
        transactions: TransactionFilter,
        producers: Mapping[int, ProducerLastBatch],
        *,
        timestamp_ms: int,
        delete_retention_ms: int,
        limits: TombstoneRemovalLimits = NO_REPLICA_LIMITS,
        unreadable: Container[int] = (),
    ) -> None:
        self._unreadable = unreadable
        self._limits = limits
        self.producers_with_kept_batches: set[int] = (
            set()
        )  # producers whose current transaction keeps a batch
        self._keys_end = keys_end
        self.transactions = transactions
        self._producers = producers
        self._timestamp_ms = timestamp_ms
        self._delete_retention_ms = delete_retention_ms
        self._new_delete_horizon_ms = min(timestamp_ms + delete_retention_ms, NEVER)
        self.records_before = 0
        self.records_after = 0
        (
            self._pending_end_offset,
            self._expired_offset,
            self._first_horizon_ms,
            self._last_horizon_ms,
        ) = PendingTombstones()
        self.removed_offset = 0
        """The offset after the last batch that has lost an expired tombstone or marker."""
        self.unreadable_offset: int | None = None
        """The base offset of the last batch with unreadable records."""

    @property
    def pending(self) -> PendingTombstones:
        """The tombstones and markers that this pass keeps, but that a later pass may remove."""
        return PendingTombstones(
            self._pending_end_offset,
            self._expired_offset,
            self._first_horizon_ms,
            self._last_horizon_ms,
        )

    def apply(
        self, batch: bytes, header: BatchHeader, latest: Container[int], *, must_stay: bool
    ) -> Buffer | None:
        """Return what stays of a batch: the batch itself, a smaller copy, or None.

        `latest` has the offsets of the records that have a key, and no later record with that key.
        With `must_stay`, at least an empty batch keeps the offsets and the leader epoch. Raises
        RewriteError if the copy is wrong.
        """
        self.records_before += header.record_count
        keeps_header = must_stay and (header.is_control or header.producer_id < 0)
        kept_batch = self._apply(
            batch, header, latest, keeps_header or self._is_last_of_producer(header)
        )
        if kept_batch is None and must_stay:
            # The empty batch gets no producer id. With one, it could open a transaction whose
            # marker the other replicas remove.
            offsets = header.base_offset, header.last_offset
            return empty_batch(*offsets, header.leader_epoch, max_timestamp=header.max_timestamp)
        if kept_batch is batch:
            self.records_after += header.record_count
        if kept_batch is not None and header.is_transactional and not header.is_control:
            self.producers_with_kept_batches.add(header.producer_id)
        return kept_batch

    def _apply(
        self, batch: bytes, header: BatchHeader, latest: Container[int], must_stay: bool
    ) -> Buffer | None:
        if header.base_offset >= self._keys_end:
            return batch
        if header.is_control:
            return self._apply_to_marker(batch, header, must_stay)
        if header.is_transactional and self.transactions.is_aborted(
            header.producer_id, header.last_offset
        ):
            return self._remove_all_records(batch, header, must_stay)
        data, spans = read_record_spans(batch, header)
        if header.record_count and (not spans or header.base_offset in self._unreadable):
            self.unreadable_offset = header.base_offset
            return batch
        base_offset, keys_end_delta = header.base_offset, self._keys_end - header.base_offset
        kept_spans = [
            span for span in spans if base_offset + span[2] in latest or span[2] >= keys_end_delta
        ]
        if self.unreadable_offset is None and not all(span[5] for span in kept_spans):
            if self._removes_deletions(header):
                kept_spans = [span for span in kept_spans if span[5]]
            elif header.delete_horizon_ms is None:
                return self._rebuild_batch(header, data, kept_spans, self._new_delete_horizon_ms)
        if not kept_spans:
            return self._remove_all_records(batch, header, must_stay)
        return (
            batch
            if len(kept_spans) == len(spans)
            else self._rebuild_batch(header, data, kept_spans, None)
        )

    def keeps_marker(
        self,
        producer_id: int,
        last_offset: int,
        control_type: ControlRecordType,
        *,
        must_stay: bool,
    ) -> bool:
        """End a transaction, and return whether its records make its marker stay unchanged.

        If not, the marker may still be passed to `apply`.
        """
        keeps_batches = producer_id in self.producers_with_kept_batches
        self.producers_with_kept_batches.discard(producer_id)
        if self.transactions.is_marker_obsolete(producer_id, last_offset, control_type):
            return False
        if not (keeps_batches or must_stay):  # the next pass will set its horizon
            self._note_pending_deletions(last_offset + 1, self._new_delete_horizon_ms)
        return True

    def _apply_to_marker(self, batch: bytes, header: BatchHeader, must_stay: bool) -> Buffer | None:
        """Return what stays of a control batch: the batch, a copy with a delete horizon,
        or None.
        """
        control_type = control_type_of(batch, header)
        if control_type not in (ControlRecordType.ABORT, ControlRecordType.COMMIT):
            return batch
        if self.keeps_marker(
            header.producer_id, header.last_offset, control_type, must_stay=must_stay
        ):
            return batch
        if not must_stay and self._removes_deletions(header):
            return None
        if header.delete_horizon_ms is not None:
            return batch
        data, spans = read_record_spans(batch, header)
        return (
            self._rebuild_batch(header, data, spans, self._new_delete_horizon_ms)
            if spans
            else batch
        )

    def _removes_deletions(self, header: BatchHeader) -> bool:
        """Return whether the batch's tombstones or marker may be removed.

        If so, this updates `removed_offset`. Otherwise it adds the batch to `pending`.
        """
        horizon_ms = header.delete_horizon_ms
        if (
            horizon_ms is not None
            and horizon_ms <= self._timestamp_ms
            and header.next_offset <= self._keys_end
            and self._replicas_allow_removal(header, horizon_ms)
        ):
            self.removed_offset = header.next_offset
            return True
        self._note_pending_deletions(
            header.next_offset, self._new_delete_horizon_ms if horizon_ms is None else horizon_ms
        )
        return False

    def _replicas_allow_removal(self, header: BatchHeader, horizon_ms: int) -> bool:
        """Whether the other replicas no longer need the batch's deletions, or were waited for too
        long.
        """
        limits = self._limits
        return header.next_offset <= limits.removable_below_offset or (
            header.next_offset <= limits.removable_if_overdue_offset
            and self._timestamp_ms - horizon_ms >= limits.wait_ms_max
        )

    def _note_pending_deletions(self, next_offset: int, horizon_ms: int) -> None:
        """Add the batch that ends at `next_offset` to `pending`: it waits for a later pass."""
        if next_offset <= self._keys_end:
            self._pending_end_offset = next_offset
            if horizon_ms <= self._timestamp_ms:
                self._expired_offset = next_offset
            self._first_horizon_ms = min(self._first_horizon_ms, horizon_ms)
            self._last_horizon_ms = max(self._last_horizon_ms, horizon_ms)

    def _is_last_of_producer(self, header: BatchHeader) -> bool:
        """Whether the batch's header must stay, so that the state of its producer is not lost."""
        last = self._producers.get(header.producer_id)
        if last is None:
            is_emptied = header.producer_id >= 0 and not header.record_count
            horizon_ms = header.max_timestamp + self._delete_retention_ms
            return is_emptied and not self._replicas_allow_removal(header, horizon_ms)
        if last.last_offset is None:
            return header.is_control and header.producer_epoch == last.producer_epoch
        return header.last_offset == last.last_offset

    def _remove_all_records(
        self, batch: bytes, header: BatchHeader, must_stay: bool
    ) -> Buffer | None:
        """Return None, or the batch without its records if `must_stay` is set."""
        if not must_stay:
            return None
        if not header.record_count:
            return batch
        return emptied_batch(header)

    def _rebuild_batch(
        self,
        header: BatchHeader,
        data: bytes,
        spans: Sequence[RecordSpan],
        new_horizon_ms: int | None,
    ) -> Buffer:
        self.records_after += len(spans)
        return rebuild_batch(header, data, spans, new_horizon_ms)


def emptied_batch(header: BatchHeader) -> Buffer:
    """Return the batch without records. It keeps its offsets and its producer's sequences."""
    return empty_batch(
        header.base_offset,
        header.last_offset,
        header.leader_epoch,
        attributes=header.attributes & ~(COMPRESSION_MASK | DELETE_HORIZON_BIT),
        max_timestamp=header.max_timestamp,
        producer_id=header.producer_id,
        producer_epoch=header.producer_epoch,
        base_sequence=header.base_sequence,
    )


def rebuild_batch(
    header: BatchHeader, data: bytes, spans: Sequence[RecordSpan], new_horizon_ms: int | None = None
) -> Buffer:
    """Return the batch with only these records, in the same compression.

    Raises RewriteError if the result does not have exactly these records.
    """
    base_timestamp, attributes = header.base_timestamp, header.attributes
    max_timestamp = header.max_timestamp
    if not header.log_append_time:
        max_timestamp = base_timestamp + max(span[3] for span in spans)
    if new_horizon_ms is None:
        records = b"".join([data[span[0] : span[1]] for span in spans])
    else:
        records = _with_base_timestamp(data, spans, base_timestamp, new_horizon_ms)
        base_timestamp = new_horizon_ms
        attributes |= DELETE_HORIZON_BIT
    if header.compression is not Compression.NONE:
        records = compress(records, header.compression)
    rebuilt = pack_batch(
        records,
        base_offset=header.base_offset,
        leader_epoch=header.leader_epoch,
        attributes=attributes,
        last_offset_delta=header.last_offset_delta,
        base_timestamp=base_timestamp,
        max_timestamp=max_timestamp,
        producer_id=header.producer_id,
        producer_epoch=header.producer_epoch,
        base_sequence=header.base_sequence,
        record_count=len(spans),
    )
    if not _matches_original(rebuilt, header, data, spans):
        raise RewriteError(
            f"the compacted batch at offset {header.base_offset} differs from the original; "
            "check the machine's memory, and report this as a bug"
        )
    return rebuilt


def decompress_records(packed: Buffer, attributes: int) -> bytes:
    """Decompress the records of a batch with these attributes. Raises DecodeError."""
    codec = _CODECS.get(attributes & COMPRESSION_MASK)
    if codec is None:
        raise DecodeError(f"compression type {attributes & COMPRESSION_MASK} does not exist")
    expected_bytes = min(len(packed) * _EXPECTED_COMPRESSION_RATIO, _DECOMPRESSED_SIZE_HINT_MAX)
    return bytes(
        decompress_to_view(packed, codec, DECOMPRESSED_BYTES_MAX, expected_bytes=expected_bytes)
    )


def read_record_spans(batch: Buffer, header: BatchHeader) -> tuple[bytes, list[RecordSpan]]:
    """Return the decompressed records and their spans. An unreadable batch has no spans."""
    if not header.record_count:
        return b"", []
    try:
        data = decompress_records(memoryview(batch)[HEADER_SIZE:], header.attributes)
        return data, list(iter_spans(data, header))
    except DecodeError:
        return b"", []


def _matches_original(
    rebuilt: Buffer, header: BatchHeader, data: bytes, spans: Sequence[RecordSpan]
) -> bool:
    """Whether `rebuilt` has exactly the records at `spans` in `data`.

    `data` and `header` belong to the original batch.
    """
    try:
        new_header = read_header(rebuilt)
        new_data, new_spans = read_record_spans(rebuilt, new_header)
    except DecodeError:
        return False
    if new_header.base_offset != header.base_offset or len(new_spans) != len(spans):
        return False
    pairs = zip(spans, new_spans, strict=True)
    if shift_ms := new_header.base_timestamp - header.base_timestamp:
        return all(
            old[3] == new[3] + shift_ms
            and _bytes_after_timestamp(data, old) == _bytes_after_timestamp(new_data, new)
            for old, new in pairs
        )
    return all(data[old[0] : old[1]] == new_data[new[0] : new[1]] for old, new in pairs)


def _bytes_after_timestamp(data: bytes, span: RecordSpan) -> bytes:
    """Return the bytes of a record's offset delta, key, value and headers."""
    _, body = read_varint(data, span[0])
    return data[read_varint(data, body + 1)[1] : span[1]]


def standard_marker_type(
    data: bytes, start: int, end: int, attributes: int
) -> ControlRecordType | None:
    """Return the type of the marker in the control batch `data[start:end]`, by a fast match.

    Returns None if the marker is not encoded as coordinators usually encode it.
    """
    match = _STANDARD_MARKER_PATTERN.fullmatch(data, start + _RECORD_COUNT_POSITION, end)
    if match is None or attributes & COMPRESSION_MASK:
        return None
    record_start = start + HEADER_SIZE
    has_right_length = data[record_start] == 2 * (end - record_start - 1)
    return _MARKER_TYPES[match["type"]] if has_right_length else None


def control_type_of(batch: bytes, header: BatchHeader) -> ControlRecordType | None:
    """Return the type of a control batch, or None if it is unknown or unreadable."""
    if (control_type := standard_marker_type(batch, 0, len(batch), header.attributes)) is not None:
        return control_type
    try:
        for record in iter_records(batch, 0, header):
            return control_record_type(record.key)
    except DecodeError:  # the CRC is valid, so it was written like this: keep it, report no damage
        pass
    return None


def _with_base_timestamp(
    data: bytes, spans: Sequence[RecordSpan], old_ms: int, new_ms: int
) -> bytes:
    """Return the records with their timestamps relative to another base."""
    out = bytearray()
    for start, end, _, timestamp_delta, _, _ in spans:
        _, body = read_varint(data, start)
        _, rest = read_varint(data, body + 1)
        record = bytearray(data[body : body + 1])
        append_varint(record, old_ms + timestamp_delta - new_ms)
        record += data[rest:end]
        append_varint(out, len(record))
        out += record
    return bytes(out)
