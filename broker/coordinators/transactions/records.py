"""Records of __transaction_state in Kafka's schemas, so that Kafka's tools read them.

    key     version int16 = 0 | TransactionLogKey
    value   version int16 | TransactionLogValue      null is a tombstone

Values are written in version 1, which has the fields of KIP-890, as Kafka does with
transaction.version 2. Version 0 can also be read.

Restoring another cluster's backup (a *restore point*) adds one
`BackupRestoreMarker` record to each partition, which Kafka's tools skip:

    key     version int16 = 30000
    value   end of the old producer ids int64 | key of the manifest, UTF-8
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final

from broker.control.restore_mark import RESTORE_MARK_KEY
from broker.coordinators.runtime.machine import VERSION_STRUCT, read_version
from broker.coordinators.runtime.partitions import by_topic
from broker.coordinators.transactions.interfaces import TopicPartition
from broker.coordinators.transactions.states import TransactionState
from ottla.core.errors import DecodeError
from ottla.protocol.messages.transaction_log_key import TransactionLogKey
from ottla.protocol.messages.transaction_log_value import PartitionsSchema, TransactionLogValue

NO_PRODUCER_ID: Final = -1
NO_EPOCH: Final = -1
EPOCH_MAX: Final = 2**15 - 1
USABLE_EPOCH_MAX: Final = EPOCH_MAX - 1
"""The last epoch that a producer gets. The one above it is reserved for fencing the producer."""
TRANSACTIONAL_ID_BYTES_MAX: Final = 32_767
"""Limit for a transactional id, because the key's format has an int16 for its length."""
RESTORED_ID_TIMEOUT_SENTINEL: Final = 0
"""The time-out value that marks an id as restored from a backup. No producer may request it."""

TRANSACTION_VERSION_0: Final = 0
TRANSACTION_VERSION_2: Final = 2
"""transaction.version 2 (KIP-890): every end of a transaction gives the producer a new epoch."""
_KEY_VERSION: Final = 0
_VALUE_VERSION: Final = 1


@dataclass(frozen=True, slots=True)
class StoredTransaction:
    """A transactional id: its producer, and its transaction if one is under way."""

    producer_id: int
    producer_epoch: int
    """The highest epoch that the producer received or, in PREPARE_*, that the markers carry."""
    timeout_ms: int
    state: TransactionState
    update_timestamp_ms: int
    start_timestamp_ms: int = -1
    """Wall time at which the transaction began; -1 without one."""
    partitions: frozenset[TopicPartition] = frozenset()
    """The partitions of the transaction, in ONGOING and PREPARE_*."""
    client_version: int = TRANSACTION_VERSION_0
    """The version of the transaction protocol that the client uses."""
    previous_producer_id: int = NO_PRODUCER_ID
    """The id that the current one replaced, because it was stale or had used up its epochs."""
    next_producer_id: int = NO_PRODUCER_ID
    """In PREPARE_*, the new producer id that takes effect once the markers are written, if any.

    In EMPTY, the field has a second use. It equals `producer_id` if the producer sent its previous
    id and epoch in InitProducerId. That producer may then repeat the request without being fenced.
    """

    @property
    def is_restored(self) -> bool:
        """Whether the id was restored from another cluster's backup (see restored.py)."""
        return self.timeout_ms == RESTORED_ID_TIMEOUT_SENTINEL

    @property
    def is_epoch_exhausted(self) -> bool:
        """Whether no producer may get a further epoch of this producer id."""
        return self.producer_epoch >= USABLE_EPOCH_MAX

    @property
    def has_fencing_epoch(self) -> bool:
        """Whether the epoch is `EPOCH_MAX`, which is reserved for fencing.

        No producer may use it.
        """
        return self.producer_epoch > USABLE_EPOCH_MAX


@dataclass(frozen=True, slots=True)
class BackupRestoreMarker:
    """Marks that the partition has all its transactional ids from this restore point."""

    producer_id_end: int = 0
    """The end of the old cluster's producer ids (exclusive). Unknown ids below it belong to that
    cluster.
    """
    manifest_key: str = ""


@dataclass(frozen=True, slots=True)
class Record:
    transactional_id: str
    transaction: StoredTransaction | None
    """The id's state, or None for a tombstone."""
    mark: BackupRestoreMarker | None = None
    """The mark of a restore. If it is set, the other fields are empty."""


def encode(record: Record) -> tuple[bytes, bytes | None]:
    """Returns key and value. Raises ValueError for a transactional id longer than 32,767 bytes."""
    if (mark := record.mark) is not None:
        return RESTORE_MARK_KEY, mark.producer_id_end.to_bytes(8) + mark.manifest_key.encode()
    key = VERSION_STRUCT.pack(_KEY_VERSION) + TransactionLogKey(record.transactional_id).encode(
        _KEY_VERSION
    )
    return key, None if record.transaction is None else _encode_value(record.transaction)


def _encode_value(transaction: StoredTransaction) -> bytes:
    value = TransactionLogValue(
        producer_id=transaction.producer_id,
        previous_producer_id=transaction.previous_producer_id,
        next_producer_id=transaction.next_producer_id,
        producer_epoch=transaction.producer_epoch,
        transaction_timeout_ms=transaction.timeout_ms,
        transaction_status=int(transaction.state),
        # As in Kafka, null while there is no transaction that could have partitions.
        transaction_partitions=(
            None
            if transaction.state is TransactionState.EMPTY
            else [PartitionsSchema(*topic) for topic in by_topic(transaction.partitions)]
        ),
        transaction_last_update_timestamp_ms=transaction.update_timestamp_ms,
        transaction_start_timestamp_ms=transaction.start_timestamp_ms,
        client_transaction_version=transaction.client_version,
    )
    return VERSION_STRUCT.pack(_VALUE_VERSION) + value.encode(_VALUE_VERSION)


def decode(key: bytes, value: bytes | None) -> Record | None:
    """Decode what `encode` returned. Returns None for unknown kinds of keys.

    Raises DecodeError for damaged data, and for a version or a state that this release does not
    know.
    """
    if key == RESTORE_MARK_KEY and value is not None:
        manifest_key = value[8:].decode(errors="replace")
        return Record("", None, BackupRestoreMarker(int.from_bytes(value[:8]), manifest_key))
    if read_version(key) != _KEY_VERSION:
        return None
    transactional_id = TransactionLogKey.decode(key, _KEY_VERSION, 2).transactional_id
    if value is None:
        return Record(transactional_id, None)
    stored = TransactionLogValue.decode(value, read_version(value), 2)
    try:
        state = TransactionState(stored.transaction_status)
    except ValueError as error:
        raise DecodeError(f"a transaction in state {stored.transaction_status}") from error
    if state is TransactionState.DEAD:
        return Record(transactional_id, None)
    partitions: set[TopicPartition] = {
        (topic.topic, index)
        for topic in stored.transaction_partitions or ()
        for index in topic.partition_ids
    }
    return Record(
        transactional_id,
        StoredTransaction(
            producer_id=stored.producer_id,
            producer_epoch=stored.producer_epoch,
            timeout_ms=stored.transaction_timeout_ms,
            state=state,
            update_timestamp_ms=stored.transaction_last_update_timestamp_ms,
            start_timestamp_ms=stored.transaction_start_timestamp_ms,
            partitions=frozenset(partitions),
            client_version=stored.client_transaction_version,
            previous_producer_id=stored.previous_producer_id,
            next_producer_id=stored.next_producer_id,
        ),
    )
