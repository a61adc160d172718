"""The interfaces of replication: what other packages implement for it, and what it reports."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Protocol

from broker.replication.state.progress import PartitionView
from controller.metadata.state import PartitionMetadata
from ottla.core.identifiers import Uuid
lazy from storage.log.log import Log, LogSlice
lazy from storage.log.retention import ArchiveRetentionConstraint
lazy from storage.segments.epochs import LeaderEpochCache
lazy from storage.segments.search import TimestampAndOffset
lazy from storage.segments.transaction_index import AbortedTransaction

ConsumerVisibleOffsets = tuple[int, int, int]
"""The high watermark, the last stable offset and the log start offset."""


@dataclass(frozen=True, slots=True)
class IsrProposal:
    """An ISR change that a leader asks the controller to make (KIP-497, KIP-841).

    The controller rejects it if the leader epoch, the partition epoch or a broker epoch is stale.
    """

    topic_id: Uuid
    partition: int
    leader_epoch: int
    partition_epoch: int
    isr: tuple[tuple[int, int], ...]
    """(broker id, broker epoch) of every member."""


@dataclass(frozen=True, slots=True)
class LeadershipChange:
    """Notifies listeners that this broker began or ceased to lead a partition.

    Listeners receive the changes in order, on the event loop.
    """

    topic: str
    topic_id: Uuid
    index: int
    leader_epoch: int
    is_leader: bool


@dataclass(slots=True)  # not frozen, which would cost a microsecond per batch
class LeaderAppendResult:
    """The result of a leader's append.

    `duplicate` means that a producer resent a batch that the log already contains. Nothing is then
    appended, and the offsets are those of the original batch.
    """

    base_offset: int
    last_offset: int
    log_append_time_ms: int
    log_start_offset: int
    leader_epoch: int
    duplicate: bool


class ReadPosition(Protocol):
    """Where a consumer reads in one partition."""

    fetch_offset: int
    current_leader_epoch: int
    """The leader epoch that the consumer knows, or -1 to skip the check."""


class ReadOptions(Protocol):
    committed_only: bool
    may_follow: bool
    """Whether a follower may serve the consumer (KIP-392)."""


class FetchWaiter(Protocol):
    """A reader that waits for new data in a partition."""

    def wake(self) -> None:
        """Called when the high watermark, last stable offset or leader changes. Must not raise."""
        ...


class ReadableLog(Protocol):
    """The read methods that `Log` and `TieredLog` share. `Log` documents them."""

    @property
    def log_start_offset(self) -> int: ...
    @property
    def epochs(self) -> LeaderEpochCache: ...
    def read(
        self, offset: int, max_bytes: int, *, end_offset: int, at_least_one: bool = True
    ) -> LogSlice | None: ...
    def aborted_transactions(self, offset: int, end_offset: int) -> list[AbortedTransaction]: ...
    def offset_for_timestamp(
        self, timestamp_ms: int, end_offset: int
    ) -> TimestampAndOffset | None: ...
    def max_timestamp_offset(self, end_offset: int) -> TimestampAndOffset | None: ...


class TieredLog(ReadableLog, Protocol):
    """A local log together with its archived records (broker/archive/remote.py)."""

    def check_start_offset_known(self) -> None: ...
    def archived_end_offset(self) -> int | None: ...


class RemoteTier(Protocol):
    """Replication's access to tiered storage (broker/archive/remote.py)."""

    def hold(self, log: Log) -> ArchiveRetentionConstraint: ...
    def open(self, log: Log, *, is_leader: bool = False) -> TieredLog: ...
    def is_tiered(self, log: Log) -> bool: ...
    def call_after_next_manifest(self, waiter: Callable[[], object]) -> None: ...


class IsrController(Protocol):
    """The part of ControllerClient that replication uses."""

    @property
    def broker_epoch(self) -> int | None: ...
    @property
    def unfenced(self) -> asyncio.Event: ...
    async def alter_partition(self, proposal: IsrProposal) -> PartitionMetadata: ...
    async def report_erased_replicas(self, topic_id: Uuid, indexes: Sequence[int]) -> None: ...


def partition_view_of(info: PartitionMetadata) -> PartitionView:
    return PartitionView(
        info.leader_id,
        info.leader_epoch,
        info.partition_epoch,
        info.replicas,
        info.isr,
        info.adding_replicas,
        info.full_replicas,
        info.elr,
    )


class TransactionVerification:
    """A pending check with the coordinator that a producer's transaction is open (KIP-890)."""

    __slots__ = ("is_valid", "leader_epoch", "producer_epoch", "producer_id")

    def __init__(self, producer_id: int, producer_epoch: int, leader_epoch: int) -> None:
        self.producer_id = producer_id
        self.producer_epoch = producer_epoch
        self.leader_epoch = leader_epoch
        self.is_valid = True
        """False if a marker has ended the producer's transaction since the check began."""

    def may_be_ended_by(self, marker: TransactionMarker) -> bool:
        """Whether `marker` may end the transaction that is being checked.

        If the coordinator raised the producer epoch for the marker (`is_bumped`), the marker ends
        only a transaction of a lower epoch. The exception is a transaction with the highest
        possible epoch, which cannot be raised.
        """
        if marker.is_bumped and marker.producer_epoch <= self.producer_epoch < 2**15 - 1:
            return False
        return marker.producer_id == self.producer_id


@dataclass(frozen=True, slots=True)
class TransactionMarker:
    """The commit or abort marker that a coordinator writes to each partition of a transaction."""

    producer_id: int
    producer_epoch: int
    """The epoch of the transaction's batches, plus one if `is_bumped`."""
    coordinator_epoch: int
    """The leader epoch of the coordinator's partition. It fences markers of former coordinators."""
    is_commit: bool
    is_bumped: bool = False
    """Whether the coordinator raised `producer_epoch` to end the transaction (KIP-890). If so, the
    marker can end only a transaction of a lower epoch."""
