"""Reads the state of Kafka's coordinators: decided transactions and committed offsets. Pure.

This is part of converting a stopped Kafka cluster into a backup. A transaction is *decided* if its
state is PrepareCommit: it will commit, but some markers may be unwritten.

`__consumer_offsets` is rewritten, because in Ottla this topic always has 50 partitions. The new
topic gets only the latest committed offsets. Group members are not copied, and join again.
"""

from __future__ import annotations

from collections.abc import Callable, Container, Iterable, Iterator
from itertools import islice
from typing import Final, NamedTuple, TypeAlias

from ottla.core.hashing import coordinator_partition
from ottla.protocol.messages.offset_commit_key import OffsetCommitKey
from ottla.protocol.messages.offset_commit_value import OffsetCommitValue
from ottla.protocol.messages.share_group_metadata_key import ShareGroupMetadataKey
from ottla.protocol.messages.transaction_log_value import TransactionLogValue
from ottla.protocol.versioned import decode_versioned, encode_versioned, peek_version
from ottla.record.batch import iter_records, read_header
from ottla.record.build import build_batch
from ottla.record.control import ControlRecordType
from storage.archive.kafka.directories import PartitionKey
from storage.archive.kafka.replicas import Batch
from storage.producers.markers import read_marker

OFFSETS_TOPIC: Final = "__consumer_offsets"
TRANSACTIONS_TOPIC: Final = "__transaction_state"
OFFSETS_PARTITION_COUNT: Final = 50

_PREPARE_COMMIT_STATE: Final = 2
_SHARE_GROUP_KEY_VERSION: Final = 11
_RECORDS_PER_BATCH: Final = 100


class _OffsetKey(NamedTuple):
    """The key of a committed offset."""

    group: str
    topic: str
    partition: int


class _OffsetRecord(NamedTuple):
    """The value of a key's record, and that record's offset. A tombstone has None."""

    offset: int
    value: bytes | None


_OffsetRecords: TypeAlias = dict[_OffsetKey, _OffsetRecord]


class DecidedTransactions:
    """The commits that the coordinator had decided, and whose markers may be missing."""

    def __init__(self) -> None:
        self.commits: dict[PartitionKey, dict[int, int]] = {}
        """The producer epoch of each producer id's marker, by topic and partition."""

    def read(self, batches: Iterable[Batch]) -> Iterable[tuple[bytes, bytes]]:
        """Read one partition of `__transaction_state`, and return the latest record of each id.

        Raises DecodeError.
        """
        latest: dict[bytes, bytes] = {}
        for data, header in batches:
            for record in iter_records(data, 0, header):
                latest.pop(record.key or b"", None)
                if record.key and record.value and peek_version(record.key) == 0:
                    latest[record.key] = record.value
        for value in latest.values():
            state, _ = decode_versioned(TransactionLogValue, value)
            if state.transaction_status != _PREPARE_COMMIT_STATE:
                continue
            for topic in state.transaction_partitions or ():
                for index in topic.partition_ids:
                    producers = self.commits.setdefault((topic.topic, index), {})
                    producers[state.producer_id] = state.producer_epoch
        return latest.items()


class CommittedOffsets:
    """The latest committed offset of each group and partition. All are in memory, as in Kafka."""

    def __init__(self, partition_count: int) -> None:
        self.share_groups: set[str] = set()
        self._partition_count = partition_count
        self._values: dict[_OffsetKey, bytes] = {}

    def read(self, index: int, batches: Iterable[Batch], committing: Container[int]) -> None:
        """Read one of Kafka's partitions.

        `committing` has the producers whose commit is decided.
        """
        latest: _OffsetRecords = {}
        pending: dict[int, _OffsetRecords] = {}
        for data, header in batches:
            if header.is_control:
                values, marker = pending.pop(header.producer_id, {}), read_marker(data, 0, header)
                if marker and marker.control_type is ControlRecordType.COMMIT:
                    _apply_transaction(latest, values)
                continue
            target = (
                pending.setdefault(header.producer_id, {}) if header.is_transactional else latest
            )
            for record in iter_records(data, 0, header):
                # Keys of the versions 0 and 1 belong to committed offsets.
                if record.key and peek_version(record.key) in (0, 1):
                    key, _ = decode_versioned(OffsetCommitKey, record.key)
                    target[_OffsetKey(key.group, key.topic, key.partition)] = _OffsetRecord(
                        record.offset, record.value
                    )
                elif record.key and peek_version(record.key) == _SHARE_GROUP_KEY_VERSION:
                    share_key, _ = decode_versioned(ShareGroupMetadataKey, record.key)
                    group = share_key.group_id
                    (self.share_groups.add if record.value else self.share_groups.discard)(group)
        for producer_id, values in pending.items():
            if producer_id in committing:
                _apply_transaction(latest, values)
        for name, (_, value) in latest.items():
            # If somebody added partitions to the topic, a group also has outdated offsets in its
            # former partition.
            is_owner = coordinator_partition(name.group, self._partition_count) == index
            if value is not None and (is_owner or name not in self._values):
                self._values[name] = value

    def partitions(
        self, is_kept: Callable[[str], bool], timestamp_ms: int
    ) -> Iterator[Iterator[Batch]]:
        """Return the batches of each of Ottla's partitions, for the topics that are kept."""
        keys: list[list[_OffsetKey]] = [[] for _ in range(OFFSETS_PARTITION_COUNT)]
        for key in self._values:
            if is_kept(key.topic):
                keys[coordinator_partition(key.group, OFFSETS_PARTITION_COUNT)].append(key)
        return (self._batches(partition_keys, timestamp_ms) for partition_keys in keys)

    def _batches(self, keys: list[_OffsetKey], timestamp_ms: int) -> Iterator[Batch]:
        pairs = (
            (
                encode_versioned(OffsetCommitKey(*key), 1),
                _with_commit_timestamp(self._values[key], timestamp_ms),
            )
            for key in keys
        )
        return build_log_batches(pairs, timestamp_ms)


def build_log_batches(pairs: Iterable[tuple[bytes, bytes]], timestamp_ms: int) -> Iterator[Batch]:
    """Yield the batches of a log with these keys and values."""
    remaining_pairs, offset = iter(pairs), 0
    while records := [
        (*pair, (), timestamp_ms) for pair in islice(remaining_pairs, _RECORDS_PER_BATCH)
    ]:
        data = build_batch(records, base_offset=offset)
        offset += len(records)
        yield data, read_header(data)


def _apply_transaction(latest: _OffsetRecords, values: _OffsetRecords) -> None:
    """Apply a transaction's offsets to `latest`. If a key already has a value, the record with the
    higher log offset wins, whichever was committed later.
    """
    for key, entry in values.items():
        if key not in latest or latest[key].offset < entry.offset:
            latest[key] = entry


def _with_commit_timestamp(data: bytes, timestamp_ms: int) -> bytes:
    """Return the offset's value with a new commit time.

    The group has no members yet. With its old time, the offset could expire before the consumers
    join again.
    """
    value, version = decode_versioned(OffsetCommitValue, data)
    value.commit_timestamp = timestamp_ms
    return encode_versioned(value, max(version, 3))
