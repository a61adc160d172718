"""Finds the records of a log that compaction would keep, without decoding any of them.

A coordinator with a compacted topic must load the same state whether or not compaction has run. A
load therefore replays only the latest record of each key. Nearly all of the log is commits that
later ones replace, and passing over one costs a tenth of replaying it.
"""

from __future__ import annotations

from collections import defaultdict, deque
from collections.abc import Iterator
from functools import partial
from struct import Struct
from typing import Final, TypeAlias

from ottla.core.errors import DecodeError
from ottla.core.slicing import paced, pause
from ottla.record.batch import HEADER_SIZE, iter_records, read_header
from ottla.record.control import ControlRecordType, control_record_type

Entry: TypeAlias = tuple[int, bytes | None, bytes | None, int | None]
"""(base offset of the batch, key, value, producer id if the record's transaction is open)."""
_Values: TypeAlias = dict[bytes | None, tuple[int, bytes | None]]

_HEADER: Final = Struct(">qi4xb4xhi16xq6xi")
"""Base offset, length, magic, attributes, last offset delta, producer id, record count."""
_LENGTH_END: Final = 12
_CODEC: Final = 0x07
_TRANSACTIONAL: Final = 0x10
_CONTROL: Final = 0x20
_RECORDS_PER_PAUSE: Final = 128
HISTORY_MAX: Final = 4


class LatestRecords:
    """The latest record of each key, and the records of open transactions.

    A key that starts with one of `with_history` also keeps up to `HISTORY_MAX` earlier values. They
    are replayed just before the latest one. A machine may gain from them, but must not need them.
    """

    def __init__(self, with_history: tuple[bytes, ...] = ()) -> None:
        self._with_history = with_history
        self._history: defaultdict[bytes | None, deque[bytes | None]] = defaultdict(
            partial(deque, maxlen=HISTORY_MAX)
        )
        self.record_count = 0
        self._latest: _Values = {}
        self._open: dict[int, _Values] = {}

    def add(self, data: bytes, offset: int) -> int:
        """Take the records from `offset` on out of whole batches. Return the offset after them.

        DecodeError: a batch is damaged.
        """
        position = unpaused = 0
        while position < len(data):
            if len(data) - position < HEADER_SIZE:
                raise DecodeError(f"the batch after offset {offset} is incomplete")
            base, length, magic, attributes, last_delta, producer_id, count = _HEADER.unpack_from(
                data, position
            )
            end = position + _LENGTH_END + length
            if attributes & _CONTROL:
                if producer_id in self._open:
                    self._end_transaction(data, position)
            else:
                values = self._latest
                if attributes & _TRANSACTIONAL:
                    values = self._open.setdefault(producer_id, {})
                is_usual = magic == 2 and base >= offset and not attributes & _CODEC
                if (
                    is_usual
                    and self._scan(data, position + HEADER_SIZE, count, base, values) == end
                ):
                    self.record_count += count
                else:
                    self._add_unusual(data, position, offset, values)
            if end < position + HEADER_SIZE:
                raise DecodeError(f"the batch at offset {base} has a length of {length} bytes")
            offset = max(offset, base + last_delta + 1)
            position = end
            unpaused += 1 + count
            if unpaused >= _RECORDS_PER_PAUSE:
                pause(unpaused)
                unpaused = 0
        return offset

    def _scan(
        self, data: bytes, cursor: int, count: int, base_offset: int, values: _Values
    ) -> int | None:
        """Put `count` records into `values`, and return their end. None if one is unusual.

        A usual record has a key, no headers, and the timestamp of its batch. Varints are read in
        place, since a call for each would double the time.
        """
        with_history = self._with_history
        try:
            for number in range(1, count + 1):
                while data[cursor] > 127:  # length
                    cursor += 1
                if data[cursor + 2]:  # timestamp delta
                    return None
                cursor += 3
                while data[cursor] > 127:  # offset delta
                    cursor += 1
                size = data[cursor + 1]
                cursor += 2
                if size > 127:
                    size, cursor = _rest_of_varint(data, cursor, size)
                if size & 1:  # negative: there is no key
                    return None
                end = cursor + (size >> 1)
                key = data[cursor:end]
                size = data[end]
                cursor = end + 1
                if size > 127:
                    size, cursor = _rest_of_varint(data, cursor, size)
                end = cursor + (size >> 1)
                if data[end]:  # headers
                    return None
                former = values.pop(key, None)  # keeps the order of the log
                if former and key.startswith(with_history):
                    self._history[key].append(former[1])
                values[key] = base_offset, None if size & 1 else data[cursor:end]
                cursor = end + 1
                if not number % _RECORDS_PER_PAUSE:
                    pause(_RECORDS_PER_PAUSE)
        except IndexError:
            return None
        return cursor

    def _add_unusual(self, data: bytes, position: int, offset: int, values: _Values) -> None:
        """The general decoder also reports what is damaged."""
        header = read_header(data, position)
        for record in paced(iter_records(data, position, header)):
            if record.offset >= offset:
                self._history.pop(record.key, None)  # it must have no gaps
                values.pop(record.key, None)
                values[record.key] = header.base_offset, record.value
                self.record_count += 1

    def _end_transaction(self, data: bytes, position: int) -> None:
        header = read_header(data, position)
        for record in iter_records(data, position, header):
            kind = control_record_type(record.key)
            if kind is ControlRecordType.ABORT:
                del self._open[header.producer_id]
            elif kind is ControlRecordType.COMMIT:
                for key, later in paced(self._open.pop(header.producer_id).items()):
                    # The position of the record decides, not that of its marker.
                    if self._latest.get(key, later)[0] <= later[0]:
                        self._latest.pop(key, None)
                        self._latest[key] = later

    def entries(self) -> Iterator[Entry]:
        """Yield what a machine must replay, in order."""
        for key, (offset, value) in self._latest.items():
            for earlier in self._history.get(key, ()) if value is not None else ():
                yield offset, key, earlier, None
            yield offset, key, value, None
        undecided = [
            (offset, key, value, producer_id)
            for producer_id, values in self._open.items()
            for key, (offset, value) in paced(values.items())
        ]
        for entry in sorted(undecided, key=lambda entry: entry[0]):
            yield entry
            offset, value = self._latest.get(entry[1], (-1, None))
            if offset > entry[0]:  # it replaces the record of the transaction
                yield offset, entry[1], value, None


def _rest_of_varint(data: bytes, cursor: int, first_byte: int) -> tuple[int, int]:
    """Return the zigzag value and its end."""
    value = first_byte & 127
    for shift in range(7, 35, 7):
        value |= (data[cursor] & 127) << shift
        cursor += 1
        if data[cursor - 1] < 128:
            break
    return value, cursor
