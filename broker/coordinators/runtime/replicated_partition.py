"""The interface through which the coordinator runtime uses a replicated log.

`broker.replication.partition.Partition` implements it. Tests use an implementation in memory.
"""

from __future__ import annotations

import asyncio
from typing import Any, Final, NoReturn, Protocol

from broker.replication.interfaces import TransactionMarker
from ottla.core.errors import ErrorCode, ProtocolError

_NOT_AVAILABLE_CODES: Final = frozenset(
    {
        ErrorCode.NOT_ENOUGH_REPLICAS,
        ErrorCode.NOT_ENOUGH_REPLICAS_AFTER_APPEND,
        ErrorCode.UNKNOWN_TOPIC_OR_PARTITION,
        ErrorCode.UNKNOWN_TOPIC_ID,
        ErrorCode.REQUEST_TIMED_OUT,
        ErrorCode.COORDINATOR_NOT_AVAILABLE,
    }
)
_NOT_COORDINATOR_CODES: Final = frozenset(
    {
        ErrorCode.NOT_LEADER_OR_FOLLOWER,
        ErrorCode.FENCED_LEADER_EPOCH,
        ErrorCode.UNKNOWN_LEADER_EPOCH,
        ErrorCode.KAFKA_STORAGE_ERROR,
        ErrorCode.NOT_COORDINATOR,
    }
)


class AppendedBatch(Protocol):
    @property
    def last_offset(self) -> int:
        """The offset of the batch's last record (inclusive)."""
        ...


class BatchSlice(Protocol):
    def read(self) -> bytes:
        """Return whole record batches. Raises DamagedBatch if their check fails."""
        ...


class ReplicatedPartition(Protocol):
    """One partition of an internal topic on this broker."""

    @property
    def is_leader(self) -> bool: ...

    @property
    def leader_epoch(self) -> int: ...

    @property
    def high_watermark(self) -> int:
        """The offset below which all records are committed (exclusive)."""
        ...

    @property
    def log_start_offset(self) -> int: ...

    @property
    def log_end_offset(self) -> int: ...

    def append(
        self,
        batch: memoryview,
        *,
        acks: int,
        internal: bool = False,
        expected_leader_epoch: int | None = None,
    ) -> AppendedBatch:
        """Append one batch before returning. After a ProtocolError, nothing is appended."""
        ...

    def append_marker(self, marker: TransactionMarker) -> AppendedBatch:
        """Append the marker that ends a transaction. After a ProtocolError, nothing is appended."""
        ...

    def wait_committed(self, next_offset: int, leader_epoch: int) -> asyncio.Future[None]:
        """Return a future that is done once high_watermark >= `next_offset` in this leader epoch.

        If the leader epoch ends before, the future has a ProtocolError.
        """
        ...

    def read(
        self,
        offset: int,
        max_bytes: int,
        *,
        committed_only: bool,
        at_least_one: bool,
        to_log_end: bool = False,
    ) -> BatchSlice | None:
        """Return whole batches, beginning with the one that contains `offset`."""
        ...

    def fail_reading(self, found: Any, error: OSError) -> NoReturn:
        """Raise the ProtocolError for a disk error while reading `found`, a result of `read`."""
        ...


def to_coordinator_error(error: BaseException) -> ProtocolError:
    """Translate the error of a failed append or commit wait into one that clients can handle.

    Codes that are in neither of the two sets above become UNKNOWN_SERVER_ERROR, because a retry
    would fail in the same way. The main example is a batch that is too large for the topic.

    Clients know few error codes in a coordinator's responses. A raw NOT_ENOUGH_REPLICAS in the
    response to an OffsetCommit is fatal to the Java consumer. COORDINATOR_NOT_AVAILABLE makes it
    retry, and NOT_COORDINATOR makes it look for the coordinator again.
    """
    if isinstance(error, ProtocolError):
        if error.code in _NOT_AVAILABLE_CODES:
            return ProtocolError(ErrorCode.COORDINATOR_NOT_AVAILABLE, str(error))
        if error.code in _NOT_COORDINATOR_CODES:
            return ProtocolError(ErrorCode.NOT_COORDINATOR, str(error))
        return ProtocolError(ErrorCode.UNKNOWN_SERVER_ERROR, str(error))
    if isinstance(error, OSError):
        return ProtocolError(ErrorCode.NOT_COORDINATOR, "the log of the coordinator failed")
    return ProtocolError(
        ErrorCode.UNKNOWN_SERVER_ERROR, "the coordinator failed; see the broker's log"
    )
