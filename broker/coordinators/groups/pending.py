"""The *pending* offsets of open transactions, which take effect when the transaction commits.

If two transactions have offsets for one partition, the record that is later in the log wins,
whichever transaction ended first. The reason is that compaction keeps only the later record, and
loading the compacted log must produce the same state. Only `replay`, `overwrite` and `end` change
this state.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from itertools import islice
from typing import Final, TypeAlias

from broker.coordinators.groups.stored import CommittedOffset, OffsetRecord

_Key: TypeAlias = tuple[str, int]  # topic, partition
OFFSETS_PER_TRANSACTION_END_CALL: Final = 1_000
"""The most offsets that one call of `end` removes. Applying them takes about 2 ms."""


class PendingTransactionalOffsets:
    """Maps producer → (group, partition) → its newest record, or None if it was overwritten."""

    __slots__ = ("_next_number", "_producers_by_group", "_records")

    def __init__(self) -> None:
        self._records: dict[int, dict[tuple[str, _Key], tuple[int, OffsetRecord | None]]] = {}
        """The pending records of each producer, each with its position in the order of the log."""
        self._producers_by_group: dict[str, dict[_Key, set[int]]] = {}
        """By group and partition: the producers whose open transactions have an offset for it."""
        self._next_number = 0

    def replay(self, record: OffsetRecord, producer_id: int) -> None:
        self._next_number += 1
        key = (record.topic, record.partition)
        records = self._records.setdefault(producer_id, {})
        records[record.group_id, key] = (self._next_number, record)
        partitions = self._producers_by_group.setdefault(record.group_id, {})
        partitions.setdefault(key, set()).add(producer_id)

    def overwrite(self, record: OffsetRecord, number: int | None = None) -> None:
        """Discard older pending offsets for the partition of `record`, which has just taken effect.

        `number` is the position of `record` in the order of the log, or None if it is the newest
        record. A tombstone removes all pending offsets of the partition.
        """
        key = (record.topic, record.partition)
        if record.committed is None:
            self._forget(record.group_id, key)
            return
        for producer_id in self._producers_by_group.get(record.group_id, {}).get(key, ()):
            records = self._records[producer_id]
            pending_number, _ = records[record.group_id, key]
            if number is None or pending_number < number:
                records[record.group_id, key] = (pending_number, None)

    def _forget(self, group_id: str, key: _Key) -> None:
        partitions = self._producers_by_group.get(group_id, {})
        for producer_id in partitions.pop(key, ()):
            records = self._records[producer_id]
            del records[group_id, key]
            if not records:
                del self._records[producer_id]
        if not partitions:
            self._producers_by_group.pop(group_id, None)

    def end(self, producer_id: int) -> list[tuple[int, OffsetRecord]]:
        """Remove and return up to `OFFSETS_PER_TRANSACTION_END_CALL` offsets of a producer's
        transaction.

        Each comes with its position in the order of the log. Overwritten offsets are removed but
        not returned. Call this again while `is_open` returns True.
        """
        remaining = self._records.pop(producer_id, {})
        records = {
            key: remaining.pop(key)
            for key in [*islice(remaining, OFFSETS_PER_TRANSACTION_END_CALL)]
        }
        if remaining:
            self._records[producer_id] = remaining
        for group_id, key in records:
            partitions = self._producers_by_group[group_id]
            partitions[key].discard(producer_id)
            if not partitions[key]:
                del partitions[key]
                if not partitions:
                    del self._producers_by_group[group_id]
        return [(n, record) for n, record in records.values() if record is not None]

    def is_open(self, producer_id: int) -> bool:
        return producer_id in self._records

    @property
    def groups(self) -> Mapping[str, object]:
        """The groups whose offsets an open transaction may change, by id."""
        return self._producers_by_group

    def of_group(self, group_id: str) -> Mapping[_Key, set[int]]:
        """Return (topic, partition) of every offset that an open transaction may change."""
        return self._producers_by_group.get(group_id, {})

    def of_topic(self, topic: str) -> Iterator[tuple[str, int, CommittedOffset]]:
        """Yield (group, partition, offset) for each pending offset of `topic`."""
        for records in self._records.values():
            for (group_id, key), (_, record) in records.items():
                if key[0] == topic and record is not None and record.committed is not None:
                    yield group_id, key[1], record.committed
