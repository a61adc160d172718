"""Finds the partitions of a compacted topic that have a key, before a record is written for it.

Compaction works within one partition. A tombstone in another partition deletes nothing, and a value
there starts a second history of the key. A hash cannot tell where a key is: Java and librdkafka
hash differently, a producer may choose partitions itself, and a topic may have gained partitions.
"""

from __future__ import annotations

import hashlib
import sqlite3
from collections.abc import Callable, Iterator
from copy import copy
from typing import Final

from ottla.client.model import IsolationLevel
from ottla.core.errors import ConfigError
from ottla.core.hashing import JAVA_HASH, best_fitting_hash
from ottla.tools.search.scan import WINDOW_BYTES_MAX, Scan
from ottla.tools.search.topic_log import TopicLog

_SAMPLE_RECORDS: Final = 200
"""How many of the newest records decide which partitioner the topic's producers use."""
_SAMPLE_BYTES: Final = 1024 * 1024


class KeyIndex:
    """The partitions of each key of one topic. Call `read` once, and `close` at the end.

    The index is a temporary SQLite database, which keeps about 2 MB in memory and the rest in a
    file. It stores a hash of each key, so its size does not depend on the length of the keys.
    """

    def __init__(self) -> None:
        self._database = sqlite3.connect("")
        self._database.execute(
            "CREATE TABLE keys (digest, number, has_value, PRIMARY KEY (digest, number)) "
            "WITHOUT ROWID"
        )
        self.partition_count = 0
        self._hash = JAVA_HASH

    def close(self) -> None:
        self._database.close()

    def read(
        self, log: TopicLog, only_key: bytes | None, on_progress: Callable[[int, int], None]
    ) -> None:
        """Read the keys of the whole topic from a log with READ_COMMITTED.

        With `only_key`, other keys are skipped, which is much faster. `on_progress` receives the
        searched and the total number of offsets, and may raise an error to end the search.
        """
        self.partition_count = len(log.partitions)
        ranges = log.ranges(range(self.partition_count))
        parts = [(log, number, offsets) for number, offsets in ranges.items()]
        # An open transaction may still commit, so its keys count.
        undecided_log = copy(log)
        undecided_log.isolation = IsolationLevel.READ_UNCOMMITTED
        for number, count in log.held_back.items():
            stable_offset = ranges[number].stop
            parts.append((undecided_log, number, range(stable_offset, stable_offset + count)))
        searched, total = 0, sum(len(offsets) for _, _, offsets in parts)
        for part_log, number, offsets in parts:
            for count, keys in _keys_by_window(part_log, number, offsets, only_key):
                # An undecided tombstone may still be aborted, so its key counts as present.
                rows = [
                    (_digest(key), number, has_value or part_log is undecided_log)
                    for key, has_value in keys.items()
                ]
                self._store(rows)
                searched += count
                on_progress(searched, total)
        newest = Scan(log, ranges, newest_first=True).step(_SAMPLE_RECORDS, bytes_max=_SAMPLE_BYTES)
        placements = {(record.key, record.partition) for record in newest if record.key}
        self._hash = best_fitting_hash(placements, self.partition_count)

    def partitions_of(self, key: bytes) -> dict[int, bool]:
        """Return the partitions that have the key, and whether its last record there is a value."""
        query = "SELECT number, has_value FROM keys WHERE digest = ? ORDER BY number"
        rows = self._database.execute(query, (_digest(key),))
        return {number: bool(has_value) for number, has_value in rows}

    def has_value(self, key: bytes) -> bool:
        """Return whether the key has a value in some partition, which a tombstone would erase."""
        return any(self.partitions_of(key).values())

    def add(self, key: bytes, partition: int) -> None:
        """Remember a partition that receives the key, unless the index already has both."""
        if partition not in self.partitions_of(key):
            self._store([(_digest(key), partition, False)])

    def route(self, key: bytes, *, is_tombstone: bool) -> list[int]:
        """Return the partitions to which a new record with this key goes.

        A tombstone goes to each partition that has the key, and a value to the one that has it. A
        new key goes where the topic's producers would put it. Raises ConfigError for a value whose
        key has values in several partitions.
        """
        places = self.partitions_of(key)
        if not places:
            return [self._hashed_partition(key)]
        if is_tombstone:
            if len(places) > 1:  # A later value with this key is no longer ambiguous.
                self._store([(_digest(key), number, False) for number in places])
            return [*places]
        with_value = [number for number, has_value in places.items() if has_value]
        if len(with_value) > 1:
            raise ConfigError(
                f"the key has values in partitions {', '.join(map(str, with_value))}, and a new "
                "value would replace only one of them; a tombstone deletes them all"
            )
        if with_value:
            return with_value
        hashed = self._hashed_partition(key)
        return [hashed if hashed in places else min(places)]

    def _hashed_partition(self, key: bytes) -> int:
        known_hash = self._hash if key else JAVA_HASH  # librdkafka does not hash an empty key
        return known_hash.partitioner(key, self.partition_count) or 0

    def _store(self, rows: list[tuple[bytes, int, bool]]) -> None:
        try:
            self._database.executemany("REPLACE INTO keys VALUES (?, ?, ?)", sorted(rows))
        except sqlite3.Error as error:
            raise ConfigError(
                f"cannot keep the topic's keys in a temporary file: {error}"
            ) from None


def _keys_by_window(
    log: TopicLog, number: int, offsets: range, only_key: bytes | None
) -> Iterator[tuple[int, dict[bytes, bool]]]:
    """Read a partition in steps. Yield the number of offsets of each step, and its keys.

    A key maps to whether its last record in the step is a value.
    """
    passes = None if only_key is None else lambda data: only_key in data
    while offsets:
        fetched = log.fetch(number, offsets, WINDOW_BYTES_MAX, passes)
        for batch in fetched.batches:
            plain = bytes(log.unpack(batch))
            if passes is None or passes(plain):
                records = log.records(number, batch, plain, offsets, passes=passes)
                yield 0, {r.key: r.value is not None for r in records if r.key is not None}
        yield fetched.offsets.stop - offsets.start, {}
        offsets = range(fetched.offsets.stop, offsets.stop)


def _digest(key: bytes) -> bytes:
    return hashlib.blake2b(key, digest_size=16).digest()
