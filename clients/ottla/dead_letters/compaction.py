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

_Values = dict[bytes, tuple[int, bytes | None] | None]
"""For the digest of each key: the offset of its newest record, and the digest of that value."""


class UncheckedError(Exception):
    """The newest value of a key cannot be read. The message is the reason."""


@dataclass(slots=True)
class _WatchedPartition:
    next_offset: int
    committed: _Values = field(default_factory=dict)
    undecided: _Values = field(default_factory=dict)
    """The values above the last stable offset, which may still be committed."""
    end_offset: int = 0
    is_current: bool = False
    fault: str | None = None


class NewestValues:
    """The newest values of some keys. Call `watch` for all keys first, and then `is_superseded`.

    Each partition is read once, from the oldest watched record on. `uncommitted_reader` must read
    with `read_uncommitted`.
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
        self, partition: TopicPartition, key: bytes, value: bytes | None, offset: int | None
    ) -> bool:
        """Return whether sending a record again would change its key. Raises UncheckedError."""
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
        value_digest = None if value is None else _digest(value)
        return any(at != offset and newest != value_digest for at, newest in found)

    def _catch_up(self, partition: TopicPartition, watched: _WatchedPartition) -> None:
        try:
            stable = self._reader.ranges(*partition)[partition]
            offsets = self._uncommitted_reader.ranges(*partition)[partition]
            unread = starting_at(stable, watched.next_offset)
            watched.committed |= _newest(self._reader.read(partition, unread), watched.committed)
            undecided = self._uncommitted_reader.read(partition, starting_at(offsets, stable.stop))
            watched.undecided = _newest(undecided, watched.committed)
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
        key_digest: (record.offset, None if record.value is None else _digest(record.value))
        for record in records
        if record.key is not None and (key_digest := _digest(record.key)) in watched
    }


def _digest(data: bytes) -> bytes:
    return hashlib.blake2b(data, digest_size=16).digest()
