"""Reading one partition for a fetch: the result, and the check for a diverging log."""

from __future__ import annotations

from ottla.core.errors import ErrorCode, ProtocolError
from ottla.protocol.messages.fetch_response import EpochEndOffset
lazy from broker.api.fetching.fetched_partitions import FetchedPartition
lazy from broker.api.fetching.message_sets import MessageSet
lazy from broker.replication.partition import Partition
lazy from ottla.protocol.messages.fetch_response import AbortedTransaction
lazy from storage.log.log import LogSlice


class PartitionRead:
    """The result of reading one partition: its records, or the reason why there are none.

    The fetch sets the attributes.
    """

    __slots__ = (
        "aborted",
        "backlog_bytes",
        "diverging",
        "error",
        "is_gap",
        "offsets",
        "out_of_range_replica",
        "partition",
        "preferred_replica",
        "records",
        "requested",
        "start_offset",
    )

    def __init__(self, requested: FetchedPartition) -> None:
        self.requested = requested
        self.partition: Partition | None = None
        self.offsets = (-1, -1, -1)
        """High watermark, last stable offset and log start offset for the response."""
        self.records: LogSlice | MessageSet | None = None
        self.start_offset = requested.fetch_offset
        """The fetch offset, or the end of the empty batches that the read has skipped."""
        self.is_gap = False
        """Whether `records` is only the last skipped empty batch, which does not end the wait."""
        self.backlog_bytes: int | None = None
        """If the log has more records for the client than this read returns, the bytes that count
        towards `min_bytes`. Otherwise None. Waiting for new records would not enlarge such a read.
        """
        self.aborted: list[AbortedTransaction] = []
        self.error: ProtocolError | None = None
        """The error of the read.

        If `partition` is set too, the records are temporarily unavailable, because a download from
        the archive or a repair has not finished. The fetch then still waits, so that the client
        does not retry at once.
        """
        self.out_of_range_replica: tuple[Partition, int] | None = None
        """The replica and its leader epoch, if the fetch offset is beyond the log end."""
        self.preferred_replica: int | None = None
        """The replica from which the client should fetch instead. There are then no records."""
        self.diverging: EpochEndOffset | None = None
        """Where the client's log diverges from this log. There are then no records."""

    @property
    def needs_immediate_response(self) -> bool:
        """Whether the response must be sent at once, even without records."""
        return (
            (self.error is not None and self.partition is None)
            or self.preferred_replica is not None
            or self.diverging is not None
        )

    @property
    def size(self) -> int:
        return self.records.size if self.records is not None else 0

    @property
    def counted_bytes(self) -> int:
        """The bytes that the partition adds towards `min_bytes`."""
        if self.backlog_bytes is not None:
            return self.backlog_bytes
        return 0 if self.is_gap else self.size


def diverging_epoch(
    partition: Partition, requested: FetchedPartition, *, may_follow: bool
) -> EpochEndOffset | None:
    """Return the largest epoch at or below the client's, and its end offset (exclusive).

    Returns None if the log has the client's records, or if the client sent no epoch. Raises
    OFFSET_OUT_OF_RANGE if the log knows no such epoch, or if the fetch offset is below the log
    start. Also raises the errors of `ConsumerView.offset_for_leader_epoch`.

    The request contains the leader epoch of the client's last record (`last_fetched_epoch`) and the
    offset after this record. If the log does not have the record, the response reports where the
    two logs diverge (`diverging_epoch`), and contains no records. The client then truncates its log
    and fetches again. Consumers do not send the epoch. They use OffsetForLeaderEpoch instead.
    """
    if requested.last_fetched_epoch < 0:
        return None
    epoch_end = partition.consumer_view.offset_for_leader_epoch(
        requested.last_fetched_epoch, may_follow=may_follow
    )
    if epoch_end is None or requested.fetch_offset < partition.consumer_view.start_offset:
        raise ProtocolError(ErrorCode.OFFSET_OUT_OF_RANGE)
    leader_epoch, end_offset = epoch_end
    if leader_epoch == requested.last_fetched_epoch and requested.fetch_offset <= end_offset:
        return None
    return EpochEndOffset(leader_epoch, end_offset)
