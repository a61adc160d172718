"""Finds the latest record of each key, with a temporary file instead of memory.

Within a partition, the latest record has the highest offset. A key can be in several partitions,
for example after partitions were added. Offsets do not order those records, so their timestamps do.
"""

from __future__ import annotations

import contextlib
import marshal
import sqlite3
from collections.abc import Iterable, Iterator
from functools import reduce
from itertools import groupby
from operator import attrgetter
from typing import Final

from ottla.client.consuming.fetcher import ConsumerRecord
from ottla.core.errors import ConfigError

_CACHE_KIB: Final = 16 * 1024
# SQLite unlinks the file of a temporary table as it opens it, so even a killed process leaves none.
_SCHEMA: Final = f"""
    PRAGMA temp_store = FILE;
    PRAGMA temp.cache_size = -{_CACHE_KIB};
    PRAGMA temp.journal_mode = OFF;
    CREATE TEMP TABLE records (
        topic, partition, offset, timestamp, key, value, headers, UNIQUE (topic, key, partition)
    );
"""
_UPSERT: Final = """
    INSERT INTO records VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7)
    ON CONFLICT (topic, key, partition)
    DO UPDATE SET offset = ?3, timestamp = ?4, value = ?6, headers = ?7
"""


class LatestRecords:
    """The latest record of each key of some topics. Call `close` at the end.

    Methods raise ConfigError if the temporary file fails, as on a full disk.
    """

    def __init__(self) -> None:
        self._database = sqlite3.connect(":memory:")
        with _file_errors():
            self._database.executescript(_SCHEMA)
        self._log_start_offsets: dict[tuple[str, int], int] = {}
        self.keyless_count = 0
        """How many records `add` has skipped because they have no key."""
        self.hidden_count = 0
        """How many values `values` has skipped for a newer record in another partition."""
        self.first_hidden: ConsumerRecord | None = None

    def close(self) -> None:
        self._database.close()

    def add(self, records: Iterable[ConsumerRecord]) -> None:
        """Store records. The records of each partition must arrive in offset order."""
        with _file_errors():
            self._database.executemany(_UPSERT, self._rows(records))

    def forget_before(self, topic: str, partition: int, log_start_offset: int) -> None:
        """Ignore the records that a partition has deleted since they were added.

        Their tombstones may have been deleted too, before anybody could read them.
        """
        self._log_start_offsets[topic, partition] = log_start_offset

    def values(self, topic: str) -> Iterator[ConsumerRecord]:
        """Yield the latest record of each key that is not deleted, sorted by the keys' bytes."""
        for _, same_key in groupby(self._stored(topic), attrgetter("key")):
            latest = reduce(self._newer, same_key)
            if latest.value is not None:
                yield latest

    def _newer(self, first: ConsumerRecord, second: ConsumerRecord) -> ConsumerRecord:
        """Return the newer of a key's records in two partitions, and count a hidden value."""
        older, newer = sorted((first, second), key=_recency)
        if older.value is not None:
            self.hidden_count += 1
            self.first_hidden = self.first_hidden or older
        return newer

    def _rows(self, records: Iterable[ConsumerRecord]) -> Iterator[tuple[object, ...]]:
        for record in records:
            if record.key is None:
                self.keyless_count += 1
                continue
            place = record.topic, record.partition, record.offset
            yield *place, record.timestamp, record.key, record.value, marshal.dumps(record.headers)

    def _stored(self, topic: str) -> Iterator[ConsumerRecord]:
        with _file_errors():
            rows = self._database.execute(
                "SELECT * FROM records WHERE topic = ? ORDER BY key", (topic,)
            )
            for _, partition, offset, timestamp, key, value, packed in rows:
                if offset >= self._log_start_offsets.get((topic, partition), 0):
                    headers = marshal.loads(packed)  # noqa: S302 (`_rows` wrote these bytes)
                    yield ConsumerRecord(topic, partition, offset, timestamp, key, value, headers)


def _recency(record: ConsumerRecord) -> tuple[int, bool, int]:
    """Order a key's records of different partitions.

    With equal timestamps, a value wins over a tombstone, and then the higher partition.
    """
    return record.timestamp, record.value is not None, record.partition


@contextlib.contextmanager
def _file_errors() -> Iterator[None]:
    try:
        yield
    except sqlite3.Error as error:
        raise ConfigError(
            f"cannot keep the latest values in a temporary file: {error}; free some space, or "
            "set TMPDIR to a folder on another disk"
        ) from None
