"""What the committed records of a partition mean to a reader, whatever compaction has removed."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from functools import lru_cache
from typing import NamedTuple

from ottla.record.batch import BatchHeader, Record, iter_headers, iter_records, read_header
from ottla.record.control import ControlRecordType, control_record_type

Table = dict[bytes | None, Record]
"""The latest record of each key that is not deleted."""


class Decoded(NamedTuple):
    header: BatchHeader
    records: tuple[Record, ...]

    @property
    def marker(self) -> ControlRecordType | None:
        is_marker = self.header.is_control and self.records
        return control_record_type(self.records[0].key) if is_marker else None


@lru_cache(maxsize=8_192)
def decode(batch: bytes) -> Decoded:
    header = read_header(batch)
    return Decoded(header, tuple(iter_records(batch, 0, header)))


def split(data: bytes | memoryview) -> list[bytes]:
    return [bytes(data[start : start + header.size]) for start, header in iter_headers(data)]


def read_committed(data: bytes, aborted: Iterable[tuple[int, int]]) -> Iterator[Record]:
    """The records that a consumer returns. `aborted` has (first offset, producer id) of each
    transaction that the response lists."""
    waiting, skipped = sorted(aborted, reverse=True), set()
    for batch in map(decode, split(data)):
        header = batch.header
        while waiting and waiting[-1][0] <= header.last_offset:
            skipped.add(waiting.pop()[1])
        if batch.marker is ControlRecordType.ABORT:
            skipped.discard(header.producer_id)
        if not (header.is_control or (header.is_transactional and header.producer_id in skipped)):
            yield from batch.records


def table_of(records: Iterable[Record]) -> Table:
    latest = {record.key: record for record in records}
    return {key: record for key, record in latest.items() if record.value is not None}


class History:
    """All records that were ever committed to one partition."""

    def __init__(self) -> None:
        self.records: list[Record] = []
        """With markers and aborted records. The index is the offset."""
        self.open: dict[int, list[int]] = {}
        """The offsets of undecided records, by producer id."""
        self._decided_at: dict[int, int] = {}
        """For each record that consumers return: its own offset, or that of its COMMIT marker."""

    def append(self, data: bytes) -> None:
        batch = decode(data)
        header, offsets = batch.header, [record.offset for record in batch.records]
        self.records += batch.records
        if header.is_control:
            ended = self.open.pop(header.producer_id, [])
            if batch.marker is ControlRecordType.COMMIT:
                self._decided_at |= dict.fromkeys(ended, header.base_offset)
        elif header.is_transactional:
            self.open.setdefault(header.producer_id, []).extend(offsets)
        else:
            self._decided_at |= {offset: offset for offset in offsets}

    def visible(self, start: int = 0, end: int | None = None) -> list[Record]:
        """The records in [start, end) that are neither aborted nor undecided."""
        return [record for record in self.records[start:end] if record.offset in self._decided_at]

    def table_at(self, end: int) -> Table:
        """The table of a log that is cut at `end`, and whose open transactions are aborted."""
        return table_of(one for one in self.visible(0, end) if self._decided_at[one.offset] < end)


def difference(found: Table, expected: Table) -> str | None:
    """Describe the first key that differs."""
    for key in found | expected:
        if found.get(key) != expected.get(key):
            has, wants = (
                f"the value of offset {table[key].offset}" if key in table else "no value"
                for table in (found, expected)
            )
            return f"the key {key!r} has {has}, but must have {wants}"
    return None
