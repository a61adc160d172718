"""Recreates the ABORT markers that were in a lost object of the archive.

An *extent* is a range of one partition's batches inside an object of the archive. Its entry in the
manifest lists its aborted transactions in `Extent.aborted`, so they are known even if the object is
lost.

A log derives its aborted transactions from its markers. Without the markers, a producer's next
commit would include its aborted records.
"""

from __future__ import annotations

from collections.abc import Callable

from ottla.record.batch import patch_offset_and_epoch
from ottla.record.control import end_transaction_batch
from storage.generated.archive_pb2 import Extent
lazy from storage.log.log import Log


def lost_abort_markers(
    log: Log, extent: Extent, leader_epoch_at: Callable[[int], int], id_bits: int = 0
) -> bytes:
    """Return the markers to append once `log` has all remaining batches of `extent`.

    A restore changes producer ids by setting bits in them (seeding.py). `id_bits` are those bits,
    which the ids in `extent` lack.
    """
    batches, end_offset = bytearray(), log.log_end_offset
    for aborted in extent.aborted:
        producer_id, offset = aborted.producer_id | id_bits, aborted.last_offset
        producer = log.producers.get(producer_id)
        # Skip a transaction of which the log has no record. Its marker would abort the producer's
        # previous transaction.
        if producer is not None and aborted.first_offset < end_offset <= offset:
            marker = end_transaction_batch(
                producer_id,
                producer.producer_epoch,
                0,
                is_commit=False,
                timestamp_ms=extent.retention_timestamp_ms,
            )
            leader_epoch = leader_epoch_at(offset)
            patch_offset_and_epoch(marker, 0, base_offset=offset, leader_epoch=leader_epoch)
            batches += marker
    return bytes(batches)
