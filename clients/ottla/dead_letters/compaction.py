"""Finds out whether a retry would replace a newer value in a compacted topic.

A record is *superseded* if its key has another value by now, or has been deleted. Only the keys of
the records to retry are remembered, as digests, so the memory does not depend on the topic's size.
"""

import hashlib
from collections.abc import Iterable
from dataclasses import dataclass, field

from ottla.client.connections.leaders import TopicPartition
from ottla.client.consuming.fetcher import ConsumerRecord
from ottla.core.errors import DecodeError, ErrorCode, ProtocolError
from ottla.dead_letters.reader import Reader, starting_at

_Values = dict[bytes, tuple[int, int, bytes | None] | None]
"""For the digest of each key: the offset, timestamp and value digest of its newest record."""


class UncheckedError(Exception):
    """The newest value of a key cannot be read. The message is the reason."""


@dataclass(slots=True)
class _WatchedPartition:
    next_offset: int
    is_read_from_start: bool = False
    committed: _Values = field(default_factory=dict)
    undecided: _Values = field(default_factory=dict)
    """The values above the last stable offset, which may still be committed."""
    end_offset: int = 0
    is_current: bool = False
    fault: str | None = None

    def has_missing_key(self) -> bool:
        """Return whether no record has been found for one of the watched keys."""
        return any(not (found or key in self.undecided) for key, found in self.committed.items())


class NewestValues:
    """The newest values of some keys. Call `watch` for all keys first, and then `is_superseded`.

    Each partition is read once, from the oldest watched record on. If a key is missing there, the
    partition is read again from its start, because the topic may have been created again.
    `uncommitted_reader` must read with `read_uncommitted`.
    """

    def __init__(self, reader: Reader, uncommitted_reader: Reader) -> None:
        self._reader = reader
        self._uncommitted_reader = uncommitted_reader
        self._partitions: dict[TopicPartition, _WatchedPartition] = {}

    def watch(self, partition: TopicPartition, key: bytes, offset: int | None) -> None:
        """Watch the key of a record, from the record's offset on if that is known."""
        watched = self._partitions.setdefault(partition, _WatchedPartition(offset or 0))
        watched.next_offset = min(watched.next_offset, offset or 0)
        watched.committed[_digest(key)] = None

    def expire(self) -> None:
        """Make the next checks read the records that have arrived in the meantime."""
        for watched in self._partitions.values():
            watched.is_current = False

    def is_superseded(
        self,
        partition: TopicPartition,
        key: bytes,
        value: bytes | None,
        offset: int | None,
        timestamp_ms: int | None,
    ) -> bool:
        """Return whether sending a record again would change its key. Raises UncheckedError.

        `offset` and `timestamp_ms` together identify the original, whose value may be encoded
        differently. The offset alone may belong to another record if the topic was created again.
        """
        watched, key_digest = self._partitions.get(partition), _digest(key)
        if watched is None or key_digest not in watched.committed:
            raise UncheckedError("its topic has changed during this retry")
        if not watched.is_current and watched.fault is None:
            self._catch_up(partition, watched)
        if watched.fault is not None:
            raise UncheckedError(watched.fault)
        found = [*filter(None, (watched.committed[key_digest], watched.undecided.get(key_digest)))]
        if not found:
            # Compaction removes a tombstone too, some time after the records that it deletes.
            return value is not None and offset is not None and offset < watched.end_offset
        # An equal value is usually an earlier retry of the same record.
        value_digest = _value_digest(value)
        return any(
            (newest_offset, newest_ms) != (offset, timestamp_ms) and newest_digest != value_digest
            for newest_offset, newest_ms, newest_digest in found
        )

    def _catch_up(self, partition: TopicPartition, watched: _WatchedPartition) -> None:
        try:
            stable = self._reader.ranges(*partition)[partition]
            offsets = self._uncommitted_reader.ranges(*partition)[partition]
            unread = starting_at(stable, watched.next_offset)
            watched.committed |= _newest(self._reader.read(partition, unread), watched.committed)
            undecided = self._uncommitted_reader.read(partition, starting_at(offsets, stable.stop))
            watched.undecided = _newest(undecided, watched.committed)
            watched.is_read_from_start |= unread.start == stable.start
            if not watched.is_read_from_start and watched.has_missing_key():
                records = self._reader.read(partition, stable)
                watched.committed |= _newest(records, watched.committed)
                watched.is_read_from_start = True
        except DecodeError as error:
            watched.fault = str(error)
        except ProtocolError as error:
            if error.code is not ErrorCode.TOPIC_AUTHORIZATION_FAILED:
                raise
            watched.fault = f"you need read on topic:{partition[0]}"
        else:
            watched.next_offset, watched.end_offset = stable.stop, offsets.stop
            watched.is_current = True


def _newest(records: Iterable[ConsumerRecord], watched: _Values) -> _Values:
    return {
        key_digest: (record.offset, record.timestamp, _value_digest(record.value))
        for record in records
        if record.key is not None and (key_digest := _digest(record.key)) in watched
    }


def _value_digest(value: bytes | None) -> bytes | None:
    return None if value is None else _digest(value)


def _digest(data: bytes) -> bytes:
    return hashlib.blake2b(data, digest_size=16).digest()
