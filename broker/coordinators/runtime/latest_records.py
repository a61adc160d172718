"""Finds the records of a log that compaction would keep, without decoding any of them.

A coordinator with a compacted topic must load the same state whether or not compaction has run. A
load therefore replays only the latest record of each key. Nearly all of the log consists of offset
commits that later commits replace. Skipping such a record costs a tenth of replaying it.

The *machine* is the coordinator's state machine, which replays the records. `pause` and `paced` let
the event loop run during long loops.
"""

from __future__ import annotations

import contextlib
import struct
from collections import defaultdict, deque
from collections.abc import Iterator
from functools import partial
from typing import Final, TypeAlias

from ottla.record.batch import (
    COMPRESSION_MASK,
    CONTROL_BIT,
    HEADER_SIZE,
    LENGTH_OVERHEAD,
    MAGIC,
    TRANSACTIONAL_BIT,
    BatchHeader,
    iter_records,
    read_header,
)
from ottla.record.control import ControlRecordType, control_record_type
from storage.process.slicing import STEPS_BEFORE_FIRST_PAUSE, paced, pause

ReplayEntry: TypeAlias = tuple[int, bytes | None, bytes | None, int | None, int]
"""A record to replay: (base offset of its batch, key, value, producer id, timestamp). The producer
id is None unless the record's transaction is open.
"""
_ValuesByKey: TypeAlias = dict[bytes | None, tuple[int, bytes | None, int]]

_BATCH_HEADER_STRUCT: Final = struct.Struct(">qi4xb4xhiq8xq6xi")
"""Base offset, length, magic, attributes, last offset delta, timestamp, producer id, count."""
_SLOW_PATH_ATTRIBUTES: Final = COMPRESSION_MASK | CONTROL_BIT
_BYTES_BETWEEN_YIELDS: Final = 8 * 1024
OLD_VALUES_PER_KEY_MAX: Final = 4


class LatestRecordsByKey:
    """The latest record of each key, and the records of open transactions.

    A key that starts with one of `with_history` also keeps up to `OLD_VALUES_PER_KEY_MAX` earlier
    values. They are replayed just before the latest one. A machine may use these values, but must
    not depend on them, because compaction may have removed them.
    """

    def __init__(self, with_history: tuple[bytes, ...] = ()) -> None:
        self._with_history = with_history
        self._history: defaultdict[bytes | None, deque[bytes | None]] = defaultdict(
            partial(deque, maxlen=OLD_VALUES_PER_KEY_MAX)
        )
        self.record_count = 0
        # Maps each key to (base offset of its batch, value, timestamp).
        self._latest: _ValuesByKey = {}
        # The same mapping for each open transaction, by producer id.
        self._open: dict[int, _ValuesByKey] = {}

    def add(self, data: bytes, offset: int) -> int:
        """Add the records of the batches in `data`, except those below `offset`. Return the next
        offset.

        Raises DecodeError if a batch is damaged.
        """
        position = 0
        while position < len(data):
            position, offset = self._add_batches_fast(data, position, offset)
            if position < len(data):
                header = read_header(data, position)
                self._add_batch_slow(data, position, header, offset)
                position, offset = position + header.size, max(offset, header.next_offset)
        return offset

    def _add_batches_fast(self, data: bytes, position: int, offset: int) -> tuple[int, int]:
        """Add batches until one needs the slow path. Return its position, and the offset reached.

        This fast path handles a batch that is neither compressed nor a transaction marker. Each of
        its records has a key, no headers, and the timestamp of the batch. This is one loop that
        reads varints in place, since a call for each batch or varint would double the time.
        """
        with_history, unpack = self._with_history, _BATCH_HEADER_STRUCT.unpack_from
        pause_at = position + _BYTES_BETWEEN_YIELDS
        with contextlib.suppress(IndexError, struct.error):  # the end of `data`
            while True:
                base, length, magic, attributes, last_delta, timestamp_ms, producer_id, count = (
                    unpack(data, position)
                )
                if (
                    attributes & _SLOW_PATH_ATTRIBUTES
                    or magic != MAGIC
                    or base < offset
                    or count < 1
                ):
                    break
                values = self._latest
                if attributes & TRANSACTIONAL_BIT:
                    values = self._open.setdefault(producer_id, {})
                cursor, left = position + HEADER_SIZE, count
                while left:
                    while data[cursor] > 127:  # length
                        cursor += 1
                    if data[cursor + 2]:  # timestamp delta
                        break
                    cursor += 3
                    while data[cursor] > 127:  # offset delta
                        cursor += 1
                    size = data[cursor + 1]
                    cursor += 2
                    if size > 127:
                        size, cursor = _rest_of_varint(data, cursor, size)
                    if size & 1:  # negative: there is no key
                        break
                    end = cursor + (size >> 1)
                    key = data[cursor:end]
                    size = data[end]
                    cursor = end + 1
                    if size > 127:
                        size, cursor = _rest_of_varint(data, cursor, size)
                    end = cursor + (size >> 1)
                    if data[end]:  # headers
                        break
                    # Inserting the key again keeps the dict in the order of the log.
                    former = values.pop(key, None)
                    if former and key.startswith(with_history):
                        self._history[key].append(former[1])
                    values[key] = base, None if size & 1 else data[cursor:end], timestamp_ms
                    cursor = end + 1
                    left -= 1
                    if cursor > pause_at:
                        pause(STEPS_BEFORE_FIRST_PAUSE)
                        pause_at = cursor + _BYTES_BETWEEN_YIELDS
                if left or cursor != position + LENGTH_OVERHEAD + length:
                    break
                position, offset = cursor, base + last_delta + 1
                self.record_count += count
        return position, offset

    def _add_batch_slow(self, data: bytes, position: int, header: BatchHeader, offset: int) -> None:
        """Add one batch with the general decoder, which also reports damage."""
        pause()
        if header.is_control:
            if header.producer_id in self._open:
                self._end_transaction(data, position, header)
            return
        values = self._latest
        if header.is_transactional:
            values = self._open.setdefault(header.producer_id, {})
        for record in paced(iter_records(data, position, header)):
            if record.offset >= offset:
                # This path does not add to the history. Drop the key's history, which would
                # otherwise have a gap.
                self._history.pop(record.key, None)
                values.pop(record.key, None)
                values[record.key] = header.base_offset, record.value, record.timestamp
                self.record_count += 1

    def _end_transaction(self, data: bytes, position: int, header: BatchHeader) -> None:
        for record in iter_records(data, position, header):
            kind = control_record_type(record.key)
            if kind is ControlRecordType.ABORT:
                del self._open[header.producer_id]
            elif kind is ControlRecordType.COMMIT:
                for key, later in paced(self._open.pop(header.producer_id).items()):
                    # Of two records with one key, the later one in the log wins, regardless of when
                    # its transaction was committed.
                    if self._latest.get(key, later)[0] <= later[0]:
                        self._latest.pop(key, None)
                        self._latest[key] = later

    def entries(self) -> Iterator[ReplayEntry]:
        """Yield what a machine must replay, in order. Earlier values have the latest timestamp."""
        for key, (offset, value, timestamp_ms) in self._latest.items():
            for earlier in self._history.get(key, ()) if value is not None else ():
                yield offset, key, earlier, None, timestamp_ms
            yield offset, key, value, None, timestamp_ms
        undecided = [
            (offset, key, value, producer_id, timestamp_ms)
            for producer_id, values in self._open.items()
            for key, (offset, value, timestamp_ms) in paced(values.items())
        ]
        for entry in sorted(undecided, key=lambda entry: entry[0]):
            yield entry
            offset, value, timestamp_ms = self._latest.get(entry[1], (-1, None, 0))
            if offset > entry[0]:  # A later record replaces the record of the transaction.
                yield offset, entry[1], value, None, timestamp_ms


def _rest_of_varint(data: bytes, cursor: int, first_byte: int) -> tuple[int, int]:
    """Read the rest of a varint. Return its zigzag value and the position after it."""
    value = first_byte & 127
    for shift in range(7, 35, 7):
        value |= (data[cursor] & 127) << shift
        cursor += 1
        if data[cursor - 1] < 128:
            break
    return value, cursor
