"""Extracts record keys for compaction from chunks of verified batches. Pure.

For speed, the scan creates no object per batch, and its inner loop parses only well-formed records
that have a key. A batch with any other record is passed to `read_record_spans`, which the
compaction filter uses too. So the scan and the filter always agree on which batches are readable.
The loop decodes varints of one or two bytes inline, since a call for each would double its time.

Each key is returned with the *mark* of its record: twice the offset, plus one for a tombstone.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from struct import Struct
from typing import Final

from ottla.core.errors import DecodeError
from ottla.record.batch import (
    COMPRESSION_MASK,
    CONTROL_BIT,
    HEADER_SIZE,
    LENGTH_OVERHEAD,
    TRANSACTIONAL_BIT,
    BatchHeader,
    read_header,
    read_varint,
)
from ottla.record.control import ControlRecordType
from storage.compaction.filter import (
    TransactionFilter,
    decompress_records,
    read_record_spans,
    standard_marker_type,
)
from storage.compaction.latest_offsets import OffsetWithTombstoneBit, encode_offset_and_tombstone
from storage.compaction.unreadable import UnreadableBatches

# base offset, length, attributes, last offset delta, producer id, record count
_BATCH_HEADER_STRUCT: Final = Struct(">qi9xhi16xq6xi")
_SLOW_PATH_ATTRIBUTE_BITS: Final = COMPRESSION_MASK | TRANSACTIONAL_BIT | CONTROL_BIT
_DECOMPRESSED_BYTES_MAX: Final = 256 << 10  # for the batches whose keys are yielded together
_ZIGZAG_NULL_LENGTH: Final = 1  # the varint -1
_VARINT_FIRST_BYTE_VALUES: Final = tuple(
    -(1 << 40) if byte & 1 else (byte & 0x7F) >> 1 for byte in range(256)
)
"""Maps the first byte of a zigzag varint to its contribution to the value.

A negative varint maps to a huge negative number, so that every later bounds check fails.
"""


class KeyScanner:
    """Extracts the record keys from the chunks of a compaction pass, which it receives in order.

    It scans the records from `first_offset` (inclusive) on, in the batches that begin below
    `end_offset`, except for those of aborted transactions. `control_type_of` reads the control
    batches that are not usual markers.
    """

    def __init__(
        self,
        transactions: TransactionFilter,
        control_type_of: Callable[[bytes, BatchHeader], ControlRecordType | None],
        first_offset: int,
        end_offset: int,
    ) -> None:
        self._transactions = transactions
        self._control_type_of = control_type_of
        self._first_offset = first_offset
        self._end_offset = end_offset
        self.next_offset = first_offset
        """The offset after the last batch that was scanned."""
        self.unreadable = UnreadableBatches()

    def iter_keys_and_offsets(
        self, chunk: bytes
    ) -> Iterator[tuple[list[bytes], list[OffsetWithTombstoneBit]]]:
        """Yield keys and the marks of their records. Errors of `control_type_of` propagate."""
        unpack, first_offset, end_offset = (
            _BATCH_HEADER_STRUCT.unpack_from,
            self._first_offset,
            self._end_offset,
        )
        keys: list[bytes] = []
        marks: list[OffsetWithTombstoneBit] = []
        end = decompressed_bytes = 0
        chunk_size, last_offset = len(chunk), self.next_offset - 1
        while end < chunk_size:
            start = end
            base_offset, length, attributes, last_delta, producer_id, count = unpack(chunk, start)
            end = start + length + LENGTH_OVERHEAD
            if base_offset < first_offset and base_offset + last_delta < first_offset:
                continue
            if base_offset >= end_offset:
                break
            last_offset = base_offset + last_delta
            data, at, stop = chunk, start + HEADER_SIZE, end
            if attributes & _SLOW_PATH_ATTRIBUTE_BITS:
                if attributes & CONTROL_BIT:
                    control_type = standard_marker_type(chunk, start, end, attributes)
                    if control_type is None or producer_id < 0:
                        batch = chunk[start:end]
                        control_type = self._control_type_of(batch, read_header(batch))
                    # This call ends the marker's transaction.
                    self._transactions.is_marker_obsolete(producer_id, last_offset, control_type)
                    continue
                if attributes & TRANSACTIONAL_BIT and self._transactions.is_aborted(
                    producer_id, last_offset
                ):
                    continue
                if attributes & COMPRESSION_MASK and count:
                    if decompressed_bytes > _DECOMPRESSED_BYTES_MAX:
                        yield keys, marks
                        keys, marks, decompressed_bytes = [], [], 0
                    try:
                        data = decompress_records(chunk[at:end], attributes)
                    # The slow path retries, and records the batch if it is unreadable.
                    except DecodeError:
                        self._add_keys_slow_path(chunk[start:end], keys, marks)
                        continue
                    at, stop = 0, len(data)
                    decompressed_bytes += stop
            records_left, previous_delta = count, -1
            try:
                while at < stop:
                    byte = data[at]  # the record's length
                    if byte < 0x80:
                        at += 1
                        record_end = at + _VARINT_FIRST_BYTE_VALUES[byte]
                    elif (high := data[at + 1]) < 0x80:
                        at += 2
                        record_end = at + _VARINT_FIRST_BYTE_VALUES[byte] + high * 64
                    else:
                        length, at = read_varint(data, at)
                        record_end = at + length
                    if data[at + 1] < 0x80:  # the timestamp delta, after the attributes
                        at += 2
                    elif data[at + 2] < 0x80:
                        at += 3
                    else:
                        _, at = read_varint(data, at + 1)
                    byte = data[at]  # the offset delta
                    if byte < 0x80:
                        delta = _VARINT_FIRST_BYTE_VALUES[byte]
                        at += 1
                    elif (high := data[at + 1]) < 0x80:
                        delta = _VARINT_FIRST_BYTE_VALUES[byte] + high * 64
                        at += 2
                    else:
                        delta, at = read_varint(data, at)
                    byte = data[at]  # the key's length
                    if byte < 0x80:
                        at += 1
                        key_end = at + _VARINT_FIRST_BYTE_VALUES[byte]
                    else:
                        length, at = read_varint(data, at)
                        key_end = at + length
                    if key_end < at:
                        break
                    mark = (base_offset + delta) * 2
                    byte = data[key_end]  # the value's length
                    if byte == _ZIGZAG_NULL_LENGTH:
                        mark += 1
                        value_end = key_end + 1
                    elif byte < 0x80:
                        value_end = key_end + 1 + _VARINT_FIRST_BYTE_VALUES[byte]
                    elif (high := data[key_end + 1]) < 0x80:
                        value_end = key_end + 2 + _VARINT_FIRST_BYTE_VALUES[byte] + high * 64
                    else:
                        length, value_start = read_varint(data, key_end)
                        value_end = value_start + length if length >= 0 else -1
                    if not (key_end < value_end < record_end and previous_delta < delta):
                        break
                    keys.append(data[at:key_end])
                    marks.append(mark)
                    at, previous_delta = record_end, delta
                    records_left -= 1
                else:
                    is_whole = at == stop and not records_left and previous_delta <= last_delta
                    if is_whole and base_offset >= first_offset:
                        continue
            except IndexError, DecodeError:
                pass
            # The fast loop gave up on this batch. Remove the keys that it added, and parse it
            # again.
            keys_before_batch = len(keys) - (count - records_left)
            del keys[keys_before_batch:], marks[keys_before_batch:]
            self._add_keys_slow_path(chunk[start:end], keys, marks)
        self.next_offset = last_offset + 1
        yield keys, marks

    def _add_keys_slow_path(
        self, batch: bytes, keys: list[bytes], marks: list[OffsetWithTombstoneBit]
    ) -> None:
        """Add the batch's keys and marks with the general parser, or note the batch
        as unreadable.
        """
        header = read_header(batch)
        _, spans = read_record_spans(batch, header)
        if header.record_count and not spans:
            self.unreadable.add(header)
        for _, _, offset_delta, _, key, has_value in spans:
            offset = header.base_offset + offset_delta
            if key is not None and offset >= self._first_offset:
                keys.append(key)
                marks.append(encode_offset_and_tombstone(offset, is_tombstone=not has_value))
