"""Chooses the error for a produced batch whose sequence gap is the broker's fault.

A producer's sequence numbers can seem to skip for two reasons on the broker's side. The broker may
have rejected the previous batch because its disk is full or slow. Or the previous batch may lie in
an *unreplayed* range: damaged offsets that were skipped when the producer state was rebuilt.
"""

from __future__ import annotations

from ottla.core.errors import ErrorCode, ProtocolError
from ottla.record.batch import BatchHeader
from storage.directories.directory import LogDirectory
from storage.log.state import SharedLogState


def is_explained_by_damage(log: SharedLogState, header: BatchHeader, error: ProtocolError) -> bool:
    """Whether damage explains why the producer state has refused a batch with `error`.

    If so, the caller accepts the batch. On a full or slow disk, this raises the disk's error
    instead. A sequence gap is then not the producer's fault: the broker refused the previous batch.
    If the client received OUT_OF_ORDER_SEQUENCE_NUMBER, it would begin a new epoch and send its
    unconfirmed batches twice.
    """
    if error.code is ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER:
        if log.directory.free_space.full:
            raise log.directory.free_space.error() from error
        if log.directory.writer.is_behind:
            raise overloaded_error(log.directory) from error
        return _may_gap_be_in_unreplayed_range(log, header)
    return False


def _may_gap_be_in_unreplayed_range(log: SharedLogState, header: BatchHeader) -> bool:
    """Whether the sequences that a producer has skipped may lie in unreplayed ranges."""
    producer = log.producers.get(header.producer_id)
    if producer is None:
        return False
    last_offset = producer.batches[-1].last_offset if producer.batches else -1
    ranges = (gap for gap in log.damage.unreplayed if gap.end_offset > last_offset)
    last_sequence = (
        producer.last_sequence if producer.producer_epoch == header.producer_epoch else -1
    )
    # Sequence numbers wrap around at 2**31.
    skipped_sequences = (header.base_sequence - last_sequence - 1) & 0x7FFFFFFF
    return 0 < skipped_sequences <= sum(gap.end_offset - gap.base_offset for gap in ranges)


def overloaded_error(directory: LogDirectory) -> ProtocolError:
    """Return the error for an append while the directory's disk is far behind with its writes."""
    return ProtocolError(
        ErrorCode.KAFKA_STORAGE_ERROR,
        f"the disk of {directory.path} is too slow: "
        f"{directory.writer.unwritten_bytes:,} bytes wait for it",
    )
